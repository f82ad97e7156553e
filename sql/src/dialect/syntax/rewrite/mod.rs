//! Rewrites the syntax tree to what DataFusion answers rightly.
//!
//! DataFusion ignores clauses that it does not know. So one pass takes every node apart without
//! `..`: a field that the parser gains does not compile until it is honoured, rewritten or refused.
//! A field that is bound to `_` is honoured by DataFusion, or is only a spelling.
//!
//! That pass needs no table, so clients run it too. `scopes` follows when the columns are known.

mod aliases;
pub(in crate::dialect) mod build;
mod calls;
mod expressions;
mod from;
mod macros;
mod naming;
mod patterns;
pub(in crate::dialect) mod precedence;
mod quantiles;
mod queries;
mod replacer;
pub(crate) mod scopes;
mod select;
mod shadowed;
pub(super) mod statements;
mod struct_fields;
mod summarize;
mod using;
pub(crate) mod volatile;

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    Expr, OrderByExpr, Query, Select, Spanned, Statement, TableFactor,
};
use datafusion::sql::sqlparser::tokenizer::Location;

pub(super) use self::expressions::adapt_type;
pub(super) use self::patterns::parsing_pattern;
pub(super) use self::summarize::SUMMARIZED;
use super::error::Refusal;
use crate::dialect::walk::{self, VisitorMut};

type Result<T = ()> = std::result::Result<T, Refusal>;

/// Rewrites a statement. `materialized` are the ends of the common tables with that keyword.
pub(in crate::dialect) fn rewrite(tree: &mut Statement, materialized: &[Location]) -> Result {
    let mut pass = Pass {
        materialized,
        added_nodes: 0,
        refusal: None,
    };
    let _ = walk::visit_mut(tree, &mut pass);
    pass.refusal.map_or(Ok(()), Err)
}

/// Refuses a clause by name if the query has it. `instead` says what works.
fn refuse_if(is_present: bool, clause: &str, instead: &str) -> Result {
    if is_present {
        Err(Refusal::unsupported(clause, instead))
    } else {
        Ok(())
    }
}

/// Returns the names of all functions that a query can call.
pub fn function_names() -> impl Iterator<Item = &'static str> {
    calls::all().map(|(name, _)| name)
}

struct Pass<'t> {
    materialized: &'t [Location],
    added_nodes: usize,
    refusal: Option<Refusal>,
}

impl Pass<'_> {
    /// Ends the pass if the rewrite of a node was refused, and gives the refusal the node's place.
    fn check(&mut self, rewritten: Result, node: &impl Spanned) -> ControlFlow<()> {
        let placed = rewritten.map_err(|refusal| refusal.at(node.span().start));
        walk::stop_on_error(placed, &mut self.refusal)
    }
}

impl VisitorMut for Pass<'_> {
    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        self.check(queries::query(query, self.materialized), query)
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        self.check(select::select(select), select)
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        from::respell_unnest(factor);
        self.check(from::factor(factor), factor)
    }

    fn pre_visit_order_by_expr(&mut self, key: &mut OrderByExpr) -> ControlFlow<()> {
        self.check(queries::sort_key(key), key)
    }

    // Operands come first, so that no rewrite sees the result of another.
    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        let rewritten = expressions::expression(expr, &mut self.added_nodes);
        self.check(rewritten, expr)
    }
}
