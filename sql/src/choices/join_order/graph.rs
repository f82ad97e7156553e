//! Takes a tree of inner joins apart, into its tables and its conditions.
//!
//! It looks through aliases and through projections that compute nothing, so the joins of a view
//! count too. All expressions are restated over the columns of the tables.

use std::collections::HashMap;
use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, DFSchema, JoinType, NullEquality, Result, TableReference};
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Expr, Join, LogicalPlan, Projection};

use crate::choices::expressions::{may_fail, may_overflow, without_overflow};
use crate::trees::RewriteTree;

/// The prefix of the column with which `inherited_order.rs` breaks ties.
const TIE_COLUMN: &str = "vivat:tie";

/// Some tables of a graph, with a bit for each.
pub(super) type TableSet = u64;

/// One side of an equality.
#[derive(Debug, PartialEq)]
pub(super) struct Key {
    pub(super) table: usize,
    pub(super) expr: Expr,
}

/// A condition that is no equality of keys.
#[derive(Debug)]
pub(super) struct Condition {
    pub(super) expr: Expr,
    /// It is tested as soon as these tables are joined. If it may fail or overflow, they are all
    /// that were joined before it in the query: one of them may remove the rows that make it fail.
    pub(super) tables: TableSet,
    pub(super) may_fail: bool,
}

#[derive(Debug)]
pub(super) struct WrittenJoin {
    pub(super) sides: [TableSet; 2],
    pub(super) has_keys: bool,
}

#[derive(Debug, Default)]
pub(super) struct JoinGraph {
    pub(super) tables: Vec<LogicalPlan>,
    /// The keys that are all equal. With `a = b` and `b = c`, `a` can be joined with `c` first.
    pub(super) classes: Vec<Vec<Key>>,
    pub(super) conditions: Vec<Condition>,
    /// Each join follows those below it.
    pub(super) written: Vec<WrittenJoin>,
    pub(super) output: Vec<Column>,
    /// The qualifier and the table of all columns with each name.
    owners: HashMap<String, Vec<(Option<TableReference>, usize)>>,
}

/// The tables below an operator, and which of their columns it gives.
struct Subtree {
    tables: TableSet,
    columns: Vec<Column>,
}

impl JoinGraph {
    /// Returns `None` unless the plan joins three or more tables that may change their order.
    pub(super) fn from_plan(plan: &LogicalPlan) -> Result<Option<Self>> {
        let mut graph = Self::default();
        if !leads_to_join(plan) {
            return Ok(None);
        }
        let Some(all) = graph.add(plan)? else {
            return Ok(None);
        };
        graph.output = all.columns;
        Ok((graph.tables.len() > 2).then_some(graph))
    }

    fn add(&mut self, plan: &LogicalPlan) -> Result<Option<Subtree>> {
        match plan {
            _ if !leads_to_join(plan) => self.add_table(plan),
            LogicalPlan::Join(join) => self.add_join(join),
            LogicalPlan::Projection(projection) => {
                let Some(input) = self.add(&projection.input)? else {
                    return Ok(None);
                };
                let schema = projection.input.schema();
                let columns = projection
                    .expr
                    .iter()
                    .filter_map(plain_column)
                    .map(|column| Ok(input.columns[schema.index_of_column(column)?].clone()))
                    .collect::<Result<_>>()?;
                Ok(Some(Subtree {
                    tables: input.tables,
                    columns,
                }))
            }
            _ => self.add(plan.inputs()[0]),
        }
    }

    fn add_table(&mut self, plan: &LogicalPlan) -> Result<Option<Subtree>> {
        let (number, mut table) = (self.tables.len(), plan.clone());
        let mut columns = plan.schema().columns();
        let is_ordered = columns
            .iter()
            .any(|column| column.name.starts_with(TIE_COLUMN));
        if is_ordered || number == TableSet::BITS as usize {
            return Ok(None);
        }

        // Two views may read the same table under the same name.
        if columns.iter().any(|column| self.owner(column).is_some()) {
            let renamed = columns.iter().enumerate().map(|(index, column)| {
                Expr::Column(column.clone()).alias(format!("{}:{number}:{index}", column.name))
            });
            table =
                LogicalPlan::Projection(Projection::try_new(renamed.collect(), Arc::new(table))?);
            columns = table.schema().columns();
        }
        for column in &columns {
            self.owners
                .entry(column.name.clone())
                .or_default()
                .push((column.relation.clone(), number));
        }
        self.tables.push(table);
        Ok(Some(Subtree {
            tables: 1 << number,
            columns,
        }))
    }

    fn add_join(&mut self, join: &Join) -> Result<Option<Subtree>> {
        let Some(left) = self.add(&join.left)? else {
            return Ok(None);
        };
        let Some(right) = self.add(&join.right)? else {
            return Ok(None);
        };
        for (left_key, right_key) in &join.on {
            let left_key = self.key(restate(left_key, join.left.schema(), &left.columns)?);
            let right_key = self.key(restate(right_key, join.right.schema(), &right.columns)?);
            let Some(keys) = left_key.zip(right_key) else {
                return Ok(None);
            };
            self.equate(keys.into());
        }

        let tables = left.tables | right.tables;
        let both = [left.columns.as_slice(), &right.columns].concat();
        if let Some(filter) = &join.filter {
            let Ok(schema) = join.left.schema().join(join.right.schema()) else {
                return Ok(None);
            };
            for part in split_conjunction(filter) {
                let (expr, may_fail) = (restate(part, &schema, &both)?, may_fail(part, &schema));
                let tables = if may_fail || may_overflow(part, &schema) {
                    tables
                } else {
                    self.tables_of(&expr)
                };
                self.conditions.push(Condition {
                    expr,
                    tables,
                    may_fail,
                });
            }
        }

        self.written.push(WrittenJoin {
            sides: [left.tables, right.tables],
            has_keys: !join.on.is_empty(),
        });
        Ok(Some(Subtree {
            tables,
            columns: both,
        }))
    }

    /// Returns `None` unless the expression needs exactly one table.
    fn key(&self, expr: Expr) -> Option<Key> {
        let tables = self.tables_of(&expr);
        let table = tables.trailing_zeros() as usize;
        tables.is_power_of_two().then_some(Key { table, expr })
    }

    fn equate(&mut self, keys: [Key; 2]) {
        let mut united: Vec<Key> = self
            .classes
            .extract_if(.., |class| keys.iter().any(|key| class.contains(key)))
            .flatten()
            .collect();
        for key in keys {
            if !united.contains(&key) {
                united.push(key);
            }
        }
        self.classes.push(united);
    }

    fn tables_of(&self, expr: &Expr) -> TableSet {
        let owners = expr
            .column_refs()
            .into_iter()
            .filter_map(|column| self.owner(column));
        owners.fold(0, |tables, table| tables | (1 << table))
    }

    /// Returns the table that has a column. A name without a qualifier matches all of that name.
    fn owner(&self, column: &Column) -> Option<usize> {
        let found = self.owners.get(&column.name)?.iter().find(|(relation, _)| {
            relation
                .as_ref()
                .zip(column.relation.as_ref())
                .is_none_or(|(one, other)| one.resolved_eq(other))
        });
        found.map(|(_, table)| *table)
    }
}

impl Condition {
    /// Returns true if it is tested by the join that adds `table` to those of `joined`.
    pub(super) fn is_due(&self, joined: TableSet, table: usize) -> bool {
        let was_tested = joined.count_ones() > 1 && self.tables & !joined == 0;
        joined != 0 && !was_tested && self.tables & !(joined | (1 << table)) == 0
    }
}

/// Returns true if an operator is a join that may move, or only passes on the columns of one.
pub(super) fn leads_to_join(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Join(join) => may_move(join),
        LogicalPlan::SubqueryAlias(alias) => leads_to_join(&alias.input),
        LogicalPlan::Projection(projection) => {
            projection
                .expr
                .iter()
                .all(|expr| plain_column(expr).is_some())
                && leads_to_join(&projection.input)
        }
        _ => false,
    }
}

fn may_move(join: &Join) -> bool {
    // An earlier join may remove the rows for which a key fails.
    join.join_type == JoinType::Inner
        && join.null_equality == NullEquality::NullEqualsNothing
        && !join.filter.as_ref().is_some_and(Expr::is_volatile)
        && join.on.iter().all(|(left, right)| {
            are_total([(left, join.left.schema()), (right, join.right.schema())])
        })
}

/// Returns true if two keys can be compared for any rows. Only one may become null by an overflow,
/// because two such values could have been equal.
fn are_total(keys: [(&Expr, &DFSchema); 2]) -> bool {
    keys.iter().any(|(key, schema)| !may_overflow(key, schema))
        && keys.iter().all(|(key, schema)| {
            !may_fail(key, schema)
                && (!may_overflow(key, schema) || without_overflow(key, schema).is_some())
        })
}

fn plain_column(expr: &Expr) -> Option<&Column> {
    match expr {
        Expr::Alias(alias) if alias.metadata.is_none() => plain_column(&alias.expr),
        _ => expr.try_as_col(),
    }
}

/// Replaces each column of `schema` by the one in the same position of `columns`.
fn restate(expr: &Expr, schema: &DFSchema, columns: &[Column]) -> Result<Expr> {
    let restated = expr.clone().rewrite_up(|inner| match &inner {
        Expr::Column(column) => Ok(Transformed::yes(Expr::Column(
            columns[schema.index_of_column(column)?].clone(),
        ))),
        _ => Ok(Transformed::no(inner)),
    });
    Ok(restated?.data)
}
