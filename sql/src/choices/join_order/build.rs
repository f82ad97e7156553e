//! Joins the tables of a graph in a given order.

use std::collections::HashSet;
use std::sync::Arc;

use datafusion::common::{Column, DFSchemaRef, JoinType, Result};
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{Expr, Filter, LogicalPlan, Projection};

use super::graph::{JoinGraph, Key, TableSet};
use super::search::Order;
use crate::choices::expressions::without_overflow;
use crate::trees::{join_on, project};

/// Returns a plan with the columns of `schema`, which are those of the written joins.
pub(super) fn join_in_order(
    graph: &JoinGraph,
    order: &Order,
    schema: &DFSchemaRef,
) -> Result<LogicalPlan> {
    let first = order.steps[0].table;
    let mut chain = Chain {
        graph,
        plan: Arc::new(graph.tables[first].clone()),
        tables: 1 << first,
        keys: graph
            .classes
            .iter()
            .map(|class| keys_of(class, first))
            .collect(),
    };
    for (before, step) in order.steps.iter().zip(&order.steps[1..]) {
        chain.drop_unused_columns()?;
        chain.join(step.table, step.table_rows < before.rows)?;
    }

    let columns = graph
        .output
        .iter()
        .zip(schema.columns())
        .map(|(own, written)| {
            if *own == written {
                Expr::Column(written)
            } else {
                Expr::Column(own.clone()).alias_qualified(written.relation, written.name)
            }
        });
    Projection::try_new_with_schema(columns.collect(), chain.plan, schema.clone())
        .map(LogicalPlan::Projection)
}

/// The tables that are joined so far.
struct Chain<'g> {
    graph: &'g JoinGraph,
    plan: Arc<LogicalPlan>,
    tables: TableSet,
    /// For each class, the keys that the next table must equal. One table may have several. After
    /// a join has compared them, one stands for all.
    keys: Vec<Vec<&'g Expr>>,
}

impl Chain<'_> {
    fn join(&mut self, table: usize, is_smaller: bool) -> Result<()> {
        let mut on = self.equalities(table);
        let (mut left, mut right) = (
            self.plan.clone(),
            Arc::new(self.graph.tables[table].clone()),
        );
        // Where DataFusion has no estimates of its own, the left side becomes the hash table.
        if is_smaller {
            std::mem::swap(&mut left, &mut right);
            on = on.into_iter().map(|(left, right)| (right, left)).collect();
        }

        // A key may now get rows that an earlier join had removed.
        for (left_key, right_key) in &mut on {
            for (key, side) in [(left_key, &left), (right_key, &right)] {
                if let Some(total) = without_overflow(key, side.schema()) {
                    *key = total;
                }
            }
        }

        let (fallible, safe): (Vec<_>, Vec<_>) = self
            .graph
            .conditions
            .iter()
            .filter(|condition| condition.is_due(self.tables, table))
            .partition(|condition| condition.may_fail);
        let mut filters = Vec::from_iter(conjunction(
            safe.iter().map(|condition| condition.expr.clone()),
        ));
        // Each of these sees only the rows that have passed all conditions before it.
        filters.extend(fallible.iter().map(|condition| condition.expr.clone()));

        let mut filters = filters.into_iter();
        self.plan = join_on([left, right], JoinType::Inner, on, filters.next())?;
        for filter in filters {
            self.plan = Arc::new(LogicalPlan::Filter(Filter::try_new(
                filter,
                self.plan.clone(),
            )?));
        }
        self.tables |= 1 << table;
        Ok(())
    }

    /// Returns the keys of the join with a table, and notes those that later joins need.
    fn equalities(&mut self, table: usize) -> Vec<(Expr, Expr)> {
        let mut on = Vec::new();
        for (class, known) in self.graph.classes.iter().zip(&mut self.keys) {
            let added = keys_of(class, table);
            if known.is_empty() {
                *known = added;
            } else if let Some((first, others)) = added.split_first() {
                on.extend(
                    known
                        .iter()
                        .map(|key| (Expr::clone(key), Expr::clone(first))),
                );
                on.extend(
                    others
                        .iter()
                        .map(|key| (known[0].clone(), Expr::clone(key))),
                );
                known.truncate(1);
            }
        }
        on
    }

    fn drop_unused_columns(&mut self) -> Result<()> {
        if self.tables.is_power_of_two() {
            return Ok(());
        }
        let mut used: HashSet<&Column> = self.graph.output.iter().collect();
        for condition in &self.graph.conditions {
            if condition.tables & !self.tables != 0 {
                used.extend(condition.expr.column_refs());
            }
        }
        for (class, known) in self.graph.classes.iter().zip(&self.keys) {
            if class.iter().any(|key| self.tables & (1 << key.table) == 0) {
                used.extend(known.iter().flat_map(|key| key.column_refs()));
            }
        }

        let columns = self.plan.schema().columns().into_iter();
        let kept = columns
            .filter(|column| used.contains(column))
            .map(Expr::Column)
            .collect();
        self.plan = project(kept, self.plan.clone())?;
        Ok(())
    }
}

fn keys_of(class: &[Key], table: usize) -> Vec<&Expr> {
    class
        .iter()
        .filter(|key| key.table == table)
        .map(|key| &key.expr)
        .collect()
}
