//! Replaces the unqualified names of columns, in a query alone or also in its subqueries.

use std::cell::LazyCell;
use std::ops::ControlFlow;

use datafusion::common::{DFSchemaRef, Result};
use datafusion::sql::sqlparser::ast::{
    AccessExpr, Expr, Ident, Query, Select, SetExpr, TableFactor, VisitMut,
};
use datafusion::sql::sqlparser::tokenizer::Span;

use super::build;
use crate::dialect::walk::{self, VisitorMut};

type Meaning<'m> = &'m dyn Fn(&Ident) -> Option<Expr>;
pub(super) type DescribeTables<'d> = &'d dyn Fn(Vec<TableFactor>) -> Result<DFSchemaRef>;

/// Replaces the names, except in subqueries.
pub(super) fn replace_names(tree: &mut impl VisitMut, meaning: Meaning<'_>) {
    let _ = walk::visit_mut(tree, &mut Replacer::new(meaning, None));
}

/// Also replaces the names in the subqueries of a `select`. A subquery's own columns come first.
/// If `describe` cannot tell them, the subquery stays as it is.
pub(super) fn replace_with_subqueries(
    select: &mut Select,
    meaning: Meaning<'_>,
    describe: DescribeTables<'_>,
) {
    let _ = walk::visit_mut(select, &mut Replacer::new(meaning, Some(describe)));
}

struct Replacer<'r> {
    meaning: Meaning<'r>,
    /// Without it, subqueries stay as they are.
    describe: Option<DescribeTables<'r>>,
    open_queries: usize,
    /// The places of names after a dot, which are not columns.
    fields: Vec<Span>,
}

impl<'r> Replacer<'r> {
    fn new(meaning: Meaning<'r>, describe: Option<DescribeTables<'r>>) -> Self {
        Self {
            meaning,
            describe,
            open_queries: 0,
            fields: Vec::new(),
        }
    }
}

impl VisitorMut for Replacer<'_> {
    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        // `describe` does not know the subquery's own common tables.
        if let Some(describe) = self.describe
            && self.open_queries == 0
            && query.with.is_none()
        {
            in_subquery(&mut query.body, self.meaning, describe);
        }
        self.open_queries += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
        self.open_queries -= 1;
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if let Expr::CompoundFieldAccess { access_chain, .. } = expr {
            for step in access_chain {
                if let AccessExpr::Dot(Expr::Identifier(field)) = step {
                    self.fields.push(field.span);
                }
            }
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if self.open_queries == 0
            && let Expr::Identifier(name) = expr
            && !self.fields.contains(&name.span)
            && let Some(meaning) = (self.meaning)(name)
        {
            *expr = meaning;
        }
        ControlFlow::Continue(())
    }
}

/// Replaces the names that mean a column of the enclosing query.
fn in_subquery(body: &mut SetExpr, outer: Meaning<'_>, describe: DescribeTables<'_>) {
    let select = match body {
        SetExpr::Select(select) => select,
        SetExpr::SetOperation { left, right, .. } => {
            in_subquery(left, outer, describe);
            return in_subquery(right, outer, describe);
        }
        SetExpr::Query(query) if query.with.is_none() => {
            return in_subquery(&mut query.body, outer, describe);
        }
        _ => return,
    };
    let tables: Vec<TableFactor> = select
        .from
        .iter()
        .flat_map(|joined| {
            let later = joined.joins.iter().map(|join| &join.relation);
            std::iter::once(&joined.relation).chain(later).cloned()
        })
        .collect();
    let aliases = build::item_aliases(&select.projection);

    let own = LazyCell::new(|| describe(tables));
    let meaning = |name: &Ident| {
        let value = outer(name)?;
        let is_own = aliases.contains(&name.value)
            || own
                .as_ref()
                .ok()?
                .has_column_with_unqualified_name(&name.value);
        (!is_own).then_some(value)
    };
    replace_with_subqueries(select, &meaning, describe);
}
