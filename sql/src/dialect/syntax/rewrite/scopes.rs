//! The rewrites that must know the columns of `from`: joins with `using`, `order by all`,
//! `summarize`, `after.*` of a struct, and names that an item of the same `select` has given.
//!
//! DataFusion tells the columns, by planning `select *` over the same tables. That is asked only
//! where one of these rewrites may apply.

use std::cell::{Cell, LazyCell};
use std::ops::ControlFlow;

use datafusion::arrow::datatypes::Fields;
use datafusion::common::{DFSchemaRef, DataFusionError, Result, plan_err};
use datafusion::sql::sqlparser::ast::{
    Cte, Expr, GroupByExpr, Ident, OrderBy, OrderByKind, Query, Select, SetExpr, Statement,
    TableFactor, TableWithJoins, With,
};

use super::aliases::{Aliases, COPIED_NODES_MAX};
use super::replacer::replace_names;
use super::summarize::{SUMMARIZED, summarize};
use super::volatile::relations;
use super::{build, naming, shadowed, struct_fields, using};
use crate::dialect::rules::relations::FIRST_TERM;
use crate::dialect::walk::{self, VisitorMut};

/// Returns the columns of a query.
pub(crate) type Describe<'d> = &'d dyn Fn(Box<Query>) -> Result<DFSchemaRef>;

/// Returns the names that users see for the columns of the subquery with this alias.
pub(crate) type NameColumns<'n> = &'n dyn Fn(&Ident, &Fields) -> Vec<String>;

/// Rewrites a statement whose names have their one spelling.
pub(crate) fn resolve(
    tree: &mut Statement,
    describe: Describe<'_>,
    name_columns: NameColumns<'_>,
) -> Result<()> {
    let mut scopes = Scopes {
        describe,
        name_columns,
        common: Vec::new(),
        open_expressions: 0,
        added_nodes: Cell::new(0),
        error: None,
    };
    let _ = walk::visit_mut(tree, &mut scopes);
    scopes.error.map_or(Ok(()), Err)
}

struct Scopes<'d> {
    describe: Describe<'d>,
    name_columns: NameColumns<'d>,
    /// The `with` of each enclosing query, as far as it has been rewritten.
    common: Vec<Option<With>>,
    /// Within an expression, a name may also be a column of an outer query.
    open_expressions: usize,
    added_nodes: Cell<usize>,
    error: Option<DataFusionError>,
}

impl VisitorMut for Scopes<'_> {
    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        let mut with = query.with.take();
        let is_recursive = with.as_ref().is_some_and(|with| with.recursive);
        let tables = with
            .as_mut()
            .map(|with| std::mem::take(&mut with.cte_tables));
        self.common.push(with);

        for (number, mut table) in tables.into_iter().flatten().enumerate() {
            // A recursive table has the columns of its first term.
            if is_recursive && let SetExpr::SetOperation { left, .. } = table.query.body.as_ref() {
                let mut first_term = table.clone();
                first_term.query.body.clone_from(left);
                walk::visit_mut(&mut first_term.query, self)?;
                self.declare(number, first_term);
            }
            walk::visit_mut(&mut table.query, self)?;
            if is_recursive && relations(&table.query).contains(&table.alias.name.value) {
                mark_first_term(&mut table.query.body);
            }
            self.declare(number, table);
        }
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        self.order_by_all(query);
        let rewritten = self
            .body(&mut query.body, &mut query.order_by)
            .map(|()| self.resolve_sort_keys(query));
        query.with = self.common.pop().flatten();
        walk::stop_on_error(rewritten, &mut self.error)
    }

    fn post_visit_table_factor(&mut self, table: &mut TableFactor) -> ControlFlow<()> {
        if let TableFactor::Derived {
            subquery,
            alias: Some(alias),
            ..
        } = table
            && alias.name.value == SUMMARIZED
        {
            return walk::stop_on_error(self.summarize(subquery, &alias.name), &mut self.error);
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, _: &mut Expr) -> ControlFlow<()> {
        self.open_expressions += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, _: &mut Expr) -> ControlFlow<()> {
        self.open_expressions -= 1;
        ControlFlow::Continue(())
    }
}

impl Scopes<'_> {
    fn declare(&mut self, number: usize, table: Cte) {
        if let Some(Some(with)) = self.common.last_mut() {
            with.cte_tables.truncate(number);
            with.cte_tables.push(table);
        }
    }

    /// Returns the columns of a query that may read the enclosing common tables.
    fn columns_of(&self, mut query: Box<Query>) -> Result<DFSchemaRef> {
        for with in self.common.iter().rev().flatten() {
            build::put_below_with(&mut query, with.clone());
        }
        (self.describe)(query)
    }

    fn columns_of_tables(&self, tables: Vec<TableWithJoins>) -> Result<DFSchemaRef> {
        let mut query = build::query("select *", &[]);
        if tables.is_empty() {
            return Ok(datafusion::common::DFSchema::empty().into());
        }
        if let SetExpr::Select(select) = query.body.as_mut() {
            select.from = tables;
        }
        self.columns_of(query)
    }

    /// Tables that read an outer query cannot tell their columns, so they may have any.
    fn may_have_column(&self, select: &Select, name: &str) -> bool {
        self.columns_of_tables(select.from.clone())
            .map_or(true, |columns| {
                columns.has_column_with_unqualified_name(name)
            })
    }

    fn summarize(&self, query: &mut Box<Query>, alias: &Ident) -> Result<()> {
        let schema = self.columns_of(query.clone())?;
        let names = (self.name_columns)(alias, schema.fields());
        summarize(query, &names, schema.fields());
        Ok(())
    }

    fn expand_structs(&self, select: &mut Select) -> Result<()> {
        if !struct_fields::may_have_struct(select) {
            return Ok(());
        }
        let describe = |item| {
            let mut query = build::query("select 1", &[]);
            if let SetExpr::Select(alone) = query.body.as_mut() {
                alone.projection = vec![item];
                alone.from.clone_from(&select.from);
            }
            self.columns_of(query)
        };
        if let Some(items) = struct_fields::expand(&select.projection, &describe)? {
            select.projection = items;
        }
        Ok(())
    }

    fn resolve_having(&self, select: &mut Select) {
        let mut having = select.having.clone();
        let is_column = |name: &str| self.may_have_column(select, name);
        replace_names(&mut having, &|name| {
            shadowed::item_in_having(select, name, &is_column)
        });
        select.having = having;
    }

    fn resolve_sort_keys(&self, query: &mut Query) {
        if let Some(sorted) = self.with_sort_keys(query) {
            *query.body = SetExpr::Query(Box::new(sorted));
            query.order_by = None;
        }
    }

    /// Returns the query with its misread sort keys as items, if it has some and is valid so.
    fn with_sort_keys(&self, query: &Query) -> Option<Query> {
        let typed = query.body.as_select()?;
        let is_column = |name: &str| self.may_have_column(typed, name);
        let mut sorted = shadowed::select_sort_keys(query, &is_column)?;
        if let (SetExpr::Select(select), 0) = (sorted.body.as_mut(), self.open_expressions) {
            self.resolve_aliases(select).ok()?;
        }

        // If the column cannot stand there, as in `sum(x) as x ... order by abs(x)`, the name means
        // the item. The trial lacks the condition, which may read an outer query.
        let mut trial = Box::new(sorted.clone());
        if let SetExpr::Select(select) = trial.body.as_mut() {
            select.selection = None;
        }
        self.columns_of(trial).is_ok().then_some(sorted)
    }

    /// The parser takes `all` for a column. It stays one if there is such a column.
    fn order_by_all(&self, query: &mut Query) {
        if let Some(order_by) = &query.order_by
            && let OrderByKind::Expressions(keys) = &order_by.kind
            && let [key] = keys.as_slice()
            && key.expr.to_string().eq_ignore_ascii_case("all")
            && self.columns_of(Box::new(query.clone())).is_err()
        {
            let kind = OrderByKind::All(key.options.clone());
            query.order_by = Some(OrderBy {
                kind,
                interpolate: None,
            });
        }
    }

    fn body(&self, body: &mut SetExpr, order_by: &mut Option<OrderBy>) -> Result<()> {
        match body {
            SetExpr::Select(select) => {
                self.expand_structs(select)?;
                self.resolve_having(select);
                let describe = |tables: Vec<TableFactor>| {
                    let unjoined = |relation| TableWithJoins {
                        relation,
                        joins: Vec::new(),
                    };
                    self.columns_of_tables(tables.into_iter().map(unjoined).collect())
                };
                using::rewrite(select, order_by, &describe)?;
                if self.open_expressions == 0 {
                    self.resolve_aliases(select)?;
                } else {
                    self.qualify_lateral_names(&mut select.from);
                }
                naming::hide_grouped_numbers(select);
                Ok(())
            }
            SetExpr::SetOperation { left, right, .. } => {
                self.body(left, &mut None)?;
                self.body(right, &mut None)
            }
            _ => Ok(()),
        }
    }

    /// In `from t, unnest(tags)`, DataFusion finds no `tags` if an outer query has one too.
    fn qualify_lateral_names(&self, from: &mut [TableWithJoins]) {
        for position in 1..from.len() {
            let (left, right) = from.split_at_mut(position);
            if let TableFactor::Derived {
                lateral: true,
                subquery,
                ..
            } = &mut right[0].relation
                && let SetExpr::Select(select) = subquery.body.as_mut()
                && select.from.is_empty()
                && let Ok(columns) = self.columns_of_tables(left.to_vec())
            {
                replace_names(select, &|name| {
                    let (table, _) = columns
                        .qualified_field_with_unqualified_name(&name.value)
                        .ok()?;
                    Some(Expr::CompoundIdentifier(vec![
                        build::name(table?.table()),
                        name.clone(),
                    ]))
                });
            }
        }
    }

    /// Rewrites `select a + 1 as b, b * 2 where b > 0`. A column of that name wins.
    fn resolve_aliases(&self, select: &mut Select) -> Result<()> {
        let columns = LazyCell::new(|| self.columns_of_tables(select.from.clone()).ok());
        let is_column = |name: &str| {
            columns
                .as_ref()
                .is_none_or(|columns| columns.has_column_with_unqualified_name(name))
        };
        let nodes_max = build::ADDED_NODES_MAX - self.added_nodes.get();
        let (mut items, mut condition) = (select.projection.clone(), select.selection.clone());
        let nodes = Aliases::new(&is_column, nodes_max).inline(&mut items, &mut condition);

        if nodes > COPIED_NODES_MAX.min(nodes_max) {
            let mut layered = select.clone();
            let fewer = Aliases::new(&is_column, nodes_max).compute_once(&mut layered);
            // If copies are no way out, DataFusion shall report the query's own mistake.
            let is_grouped = select.group_by != GroupByExpr::Expressions(Vec::new(), Vec::new());
            let is_only_way = nodes > nodes_max && !is_grouped;
            if fewer < nodes && fewer <= nodes_max && (is_only_way || self.is_valid(&layered)) {
                self.added_nodes.update(|added| added + fewer);
                *select = layered;
                return Ok(());
            }
        }
        if nodes > nodes_max {
            return plan_err!(
                "the items of `select` repeat earlier items beyond the limit of {} terms: compute \
                 groups and windows in a subquery",
                build::ADDED_NODES_MAX
            );
        }
        self.added_nodes.update(|added| added + nodes);
        select.projection = items;
        select.selection = condition;
        Ok(())
    }

    fn is_valid(&self, select: &Select) -> bool {
        let mut trial = build::query("select 1", &[]);
        *trial.body = SetExpr::Select(Box::new(select.clone()));
        self.columns_of(trial).is_ok()
    }
}

/// Makes a subquery of the first term of a recursive table. See [`FIRST_TERM`].
fn mark_first_term(body: &mut SetExpr) {
    let mut outer = build::query(&format!("select * from (select 1) \"{FIRST_TERM}\""), &[]);
    if let SetExpr::SetOperation { left, .. } = body
        && let SetExpr::Select(select) = &mut *outer.body
        && let TableFactor::Derived { subquery, .. } = &mut select.from[0].relation
    {
        std::mem::swap(&mut subquery.body, left);
        *left = outer.body;
    }
}
