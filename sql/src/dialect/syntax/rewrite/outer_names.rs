//! Finds the names in subqueries that mean a column of the enclosing query.

use std::cell::LazyCell;
use std::ops::ControlFlow;

use datafusion::common::{DFSchemaRef, Result};
use datafusion::sql::sqlparser::ast::{
    Expr, Ident, Query, Select, SelectItem, SetExpr, TableFactor,
};

use super::scopes::replace_names;
use crate::dialect::walk::{self, VisitorMut};

type Meaning<'m> = &'m dyn Fn(&Ident) -> Option<Expr>;
type DescribeTables<'d> = &'d dyn Fn(Vec<TableFactor>) -> Result<DFSchemaRef>;

/// Replaces the unqualified names in the subqueries of a `select`. A subquery's own columns come
/// first. If `describe` cannot tell them, the subquery stays as it is.
pub(super) fn replace_outer_names(
    select: &mut Select,
    meaning: Meaning<'_>,
    describe: DescribeTables<'_>,
) {
    let mut subqueries = Subqueries {
        meaning,
        describe,
        open_queries: 0,
    };
    let _ = walk::visit_mut(select, &mut subqueries);
}

struct Subqueries<'t> {
    meaning: Meaning<'t>,
    describe: DescribeTables<'t>,
    open_queries: usize,
}

impl VisitorMut for Subqueries<'_> {
    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        // `describe` does not know the subquery's own common tables.
        if self.open_queries == 0 && query.with.is_none() {
            self.body(&mut query.body);
        }
        self.open_queries += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
        self.open_queries -= 1;
        ControlFlow::Continue(())
    }
}

impl Subqueries<'_> {
    fn body(&self, body: &mut SetExpr) {
        match body {
            SetExpr::Select(select) => self.select(select),
            SetExpr::SetOperation { left, right, .. } => {
                self.body(left);
                self.body(right);
            }
            SetExpr::Query(query) if query.with.is_none() => self.body(&mut query.body),
            _ => {}
        }
    }

    fn select(&self, select: &mut Select) {
        let tables: Vec<TableFactor> = select
            .from
            .iter()
            .flat_map(|joined| {
                let later = joined.joins.iter().map(|join| &join.relation);
                std::iter::once(&joined.relation).chain(later).cloned()
            })
            .collect();
        let aliases: Vec<String> = select
            .projection
            .iter()
            .filter_map(|item| match item {
                SelectItem::ExprWithAlias { alias, .. } => Some(alias.value.clone()),
                _ => None,
            })
            .collect();

        let own = LazyCell::new(|| (self.describe)(tables));
        let meaning = |name: &Ident| {
            let outer = (self.meaning)(name)?;
            let is_own = aliases.contains(&name.value)
                || own
                    .as_ref()
                    .ok()?
                    .has_column_with_unqualified_name(&name.value);
            (!is_own).then_some(outer)
        };
        replace_names(select, &meaning);
        replace_outer_names(select, &meaning, self.describe);
    }
}
