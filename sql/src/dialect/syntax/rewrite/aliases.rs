//! Lets an item of `select`, and `where`, use the name of an earlier item. A column of that name
//! wins.
//!
//! A name is replaced by a copy of its expression. In a chain of names, copies of copies would grow
//! exponentially. So there, a subquery computes each large item once:
//!
//! ```text
//! select f(x) as a, a + a as b from t where x > 0
//! select a1 as a, a1 + a1 as b from (select *, f(x) as a1 from t where x > 0)
//! ```

use std::cell::Cell;
use std::collections::{HashMap, HashSet};

use datafusion::sql::sqlparser::ast::{
    BinaryOperator, Expr, Ident, ObjectName, Select, SelectItem, SetExpr, TableFactor, VisitMut,
};

use super::replacer::replace_names;
use super::{build, calls, volatile};
use crate::dialect::walk;

/// A `select` whose copies have more nodes gets subqueries, if it can.
pub(super) const COPIED_NODES_MAX: usize = 1_000;
/// An item with more nodes is then computed by a subquery.
const ITEM_NODES_MAX: usize = 16;

/// The items of one `select`, as far as it has been rewritten.
pub(super) struct Aliases<'c> {
    is_column: &'c dyn Fn(&str) -> bool,
    items: HashMap<String, Expr>,
    copied_nodes: Cell<usize>,
    /// Beyond this, names are no longer replaced.
    copied_nodes_max: usize,
}

impl<'c> Aliases<'c> {
    pub(super) fn new(is_column: &'c dyn Fn(&str) -> bool, copied_nodes_max: usize) -> Self {
        Self {
            is_column,
            items: HashMap::new(),
            copied_nodes: Cell::new(0),
            copied_nodes_max,
        }
    }

    /// Replaces each name by a copy. Returns the number of copied nodes.
    pub(super) fn inline(
        mut self,
        items: &mut [SelectItem],
        condition: &mut Option<Expr>,
    ) -> usize {
        for item in items {
            self.replace(item);
            self.declare(item);
        }
        self.replace(condition);
        self.copied_nodes.get()
    }

    /// Does the same, but moves large items into subqueries. With groups, that may be invalid.
    pub(super) fn compute_once(mut self, select: &mut Select) -> usize {
        let mut items = std::mem::take(&mut select.projection);
        let mut conditions = select.selection.take().map_or_else(Vec::new, conjuncts);
        let mut undeclared = build::item_aliases(&items);
        undeclared.retain(|name| !(self.is_column)(name));

        let mut added = Vec::new();
        for item in &mut items {
            self.replace(item);
            if let SelectItem::ExprWithAlias { expr, alias } = item {
                if build::count_nodes(expr) > ITEM_NODES_MAX && is_of_one_row(expr) {
                    // A condition may guard the item, so it comes as early as it can.
                    let ready = conditions.extract_if(.., |test| !names_any(test, &undeclared));
                    select.selection = self.conjunction(ready.collect());
                    let name = build::name(format!("vivat:item {}", added.len()));
                    let computed = std::mem::replace(expr, Expr::Identifier(name.clone()));
                    add_column(select, computed, name.clone());
                    added.push(ObjectName::from(name));
                }
                undeclared.remove(&alias.value);
            }
            self.declare(item);
        }

        for item in &mut items {
            if let SelectItem::Wildcard(options) = item {
                build::exclude(options, &added);
            }
        }
        select.projection = items;
        select.selection = self.conjunction(conditions);
        self.copied_nodes.get()
    }

    fn declare(&mut self, item: &SelectItem) {
        if let SelectItem::ExprWithAlias { expr, alias } = item
            && !volatile::calls_volatile(expr)
        {
            self.items.insert(alias.value.clone(), expr.clone());
        }
    }

    fn replace(&self, tree: &mut impl VisitMut) {
        replace_names(tree, &|name| {
            let item = self.items.get(&name.value)?;
            if (self.is_column)(&name.value) {
                return None;
            }
            self.copied_nodes
                .update(|nodes| nodes + build::count_nodes(item));
            (self.copied_nodes.get() <= self.copied_nodes_max).then(|| item.clone())
        });
    }

    fn conjunction(&self, conditions: Vec<Expr>) -> Option<Expr> {
        let mut all = build::conjunction(conditions);
        self.replace(&mut all);
        all
    }
}

fn conjuncts(condition: Expr) -> Vec<Expr> {
    match condition {
        Expr::Nested(inner) => conjuncts(*inner),
        Expr::BinaryOp {
            left,
            op: BinaryOperator::And,
            right,
        } => {
            let mut all = conjuncts(*left);
            all.extend(conjuncts(*right));
            all
        }
        other => vec![other],
    }
}

fn names_any(expr: &Expr, names: &HashSet<String>) -> bool {
    walk::has_expr(
        expr,
        |part| matches!(part, Expr::Identifier(name) if names.contains(&name.value)),
    )
}

/// Returns true if an expression gives one value for each row, whatever the other rows are.
fn is_of_one_row(expr: &Expr) -> bool {
    !volatile::calls_volatile(expr)
        && !walk::has_expr(expr, |part| {
            calls::is_aggregate(part)
                || matches!(part, Expr::Function(call)
                    if call.over.is_some() || build::function_name(call).starts_with("unnest"))
        })
}

/// Moves `from` and `where` into a subquery with one more column. The subquery has no name, so the
/// names of its tables stay visible.
fn add_column(select: &mut Select, expr: Expr, alias: Ident) {
    let mut template = build::query("select 1 from (select *)", &[]);
    if let SetExpr::Select(outer) = template.body.as_mut()
        && let TableFactor::Derived { subquery, .. } = &mut outer.from[0].relation
        && let SetExpr::Select(inner) = subquery.body.as_mut()
    {
        if select.from.is_empty() {
            inner.projection.clear();
        }
        inner
            .projection
            .push(SelectItem::ExprWithAlias { expr, alias });
        inner.from = std::mem::take(&mut select.from);
        inner.selection = select.selection.take();
        select.from = std::mem::take(&mut outer.from);
    }
}
