//! Finds a cheap order for the tables of a graph.
//!
//! The cost of an order is the sum of the rows that its joins give. The search starts from each
//! table in turn, and always adds the one that gives the fewest rows. Ties go to the written order.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use datafusion::common::{DFSchema, Result};

use super::graph::{JoinGraph, TableSet};
use crate::choices::estimate::whole;
use crate::choices::{Chooser, Estimate};

/// Of more tables, only the smallest are tried as the first.
const STARTS_MAX: usize = 16;
/// Reading a row costs this part of joining it. All orders read the same rows, so that cost only
/// keeps a gain from counting where reading takes most of the time.
const READING_DIVISOR: u64 = 4;

/// The keys of a table with up to so many rows are taken to filter the scans below its join.
const KEY_FILTER_ROWS_MAX: u64 = 100_000;
/// Not every such filter reaches its scan, so at least this share of the rows is taken to stay.
const KEY_FILTER_SHARE_MIN: f64 = 0.05;

#[derive(Debug, Default)]
pub(super) struct Order {
    pub(super) steps: Vec<Step>,
    /// Its cost without any key filter, by which the search compares orders.
    plain_cost: u64,
    /// Its cost, to compare with [`CostModel::written_cost`].
    pub(super) cost: u64,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Step {
    pub(super) table: usize,
    pub(super) table_rows: u64,
    /// The rows of this table joined with all before it.
    pub(super) rows: u64,
}

/// What connects a table with those that are joined, the best first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Link {
    Key,
    Condition,
    Nothing,
}

/// The estimate for some tables after their joins.
#[derive(Debug)]
struct Joined {
    tables: TableSet,
    rows: f64,
    /// The distinct values that are left of each class of keys.
    distinct: BTreeMap<usize, f64>,
}

impl Joined {
    fn new() -> Self {
        Self {
            tables: 0,
            rows: 1.0,
            distinct: BTreeMap::new(),
        }
    }
}

pub(super) struct CostModel<'g> {
    graph: &'g JoinGraph,
    rows: Vec<u64>,
    /// For each table, the distinct values of its key in each class.
    distinct: Vec<BTreeMap<usize, f64>>,
    /// For each table, the others with which it shares several keys. Their join has so many times
    /// the rows that it would have if those keys were independent.
    correlations: Vec<Vec<(usize, f64)>>,
    /// The share of rows that pass each condition.
    shares: Vec<f64>,
}

impl<'g> CostModel<'g> {
    pub(super) fn new(graph: &'g JoinGraph, chooser: &Chooser) -> Result<Self> {
        let estimates: Vec<_> = graph
            .tables
            .iter()
            .map(|table| chooser.estimate(table))
            .collect();
        let mut distinct = vec![BTreeMap::new(); estimates.len()];
        for (class, keys) in graph.classes.iter().enumerate() {
            for key in keys {
                distinct[key.table].insert(class, estimates[key.table].distinct(&key.expr) as f64);
            }
        }

        let fields = graph.tables.iter().flat_map(|table| table.schema().iter());
        let fields = fields
            .map(|(relation, field)| (relation.cloned(), field.clone()))
            .collect();
        let schema = DFSchema::new_with_metadata(fields, HashMap::<String, String>::new())?;
        let all = Estimate::product(&estimates, &Arc::new(schema));

        let mut model = Self {
            graph,
            rows: estimates.iter().map(Estimate::rows).collect(),
            distinct,
            correlations: vec![Vec::new(); estimates.len()],
            shares: graph
                .conditions
                .iter()
                .map(|condition| all.share(&condition.expr))
                .collect(),
        };
        for one in 0..estimates.len() {
            for other in 0..one {
                model.correlate([one, other], &estimates);
            }
        }
        Ok(model)
    }

    fn correlate(&mut self, [one, other]: [usize; 2], estimates: &[Estimate]) {
        let (mut shared, mut independent) = (Vec::new(), 1.0);
        for (class, own) in &self.distinct[one] {
            if let Some(others) = self.distinct[other].get(class) {
                shared.push(&self.graph.classes[*class]);
                independent *= own.max(*others);
            }
        }
        if shared.len() < 2 {
            return;
        }

        let groups = [one, other].map(|table| {
            let keys = shared
                .iter()
                .filter_map(|class| class.iter().find(|key| key.table == table));
            estimates[table].groups(&keys.map(|key| key.expr.clone()).collect::<Vec<_>>())
        });
        let factor = independent / groups[0].max(groups[1]) as f64;
        self.correlations[one].push((other, factor));
        self.correlations[other].push((one, factor));
    }

    /// Returns the cost of the joins as the query has them.
    pub(super) fn written_cost(&self) -> u64 {
        let mut cost = self.reading_cost();
        for join in &self.graph.written {
            let [left, right] = join.sides.map(|side| self.join_all(side).rows);
            let inner = self.join_all(join.sides[0] | join.sides[1]);
            let work = if join.has_keys {
                inner.rows
            } else {
                left * right
            };
            cost = cost.saturating_add(whole(work * self.key_filter_share(&inner)));
        }
        cost
    }

    pub(super) fn best_order(&self) -> Order {
        let mut starts: Vec<usize> = (0..self.rows.len()).collect();
        starts.sort_by_key(|table| self.rows[*table]);
        starts
            .into_iter()
            .take(STARTS_MAX)
            .map(|start| self.order_from(start))
            .min_by_key(|order| order.plain_cost)
            .unwrap_or_default()
    }

    fn order_from(&self, start: usize) -> Order {
        let mut order = Order {
            steps: Vec::new(),
            plain_cost: 0,
            cost: self.reading_cost(),
        };
        let mut joined = Joined::new();
        let mut next = Some((Link::Key, 0, start));
        while let Some((_, cost, table)) = next {
            self.add(&mut joined, table);
            order.plain_cost = order.plain_cost.saturating_add(cost);
            let filtered = cost as f64 * self.key_filter_share(&joined);
            order.cost = order.cost.saturating_add(whole(filtered));
            order.steps.push(Step {
                table,
                table_rows: self.rows[table],
                rows: whole(joined.rows),
            });

            next = (0..self.rows.len())
                .filter(|table| joined.tables & (1 << table) == 0)
                .map(|table| match self.join(&joined, table) {
                    (Link::Key, rows) => (Link::Key, whole(rows), table),
                    // Without a key, a join looks at all pairs.
                    (link @ (Link::Condition | Link::Nothing), _) => (
                        link,
                        whole(joined.rows).saturating_mul(self.rows[table]),
                        table,
                    ),
                })
                .min();
        }
        order
    }

    fn reading_cost(&self) -> u64 {
        self.rows.iter().copied().fold(0, u64::saturating_add) / READING_DIVISOR
    }

    /// Returns the share of some joined rows that is left by the keys of small tables further up.
    ///
    /// With those filters (`stages/keys`), the order of a large table's lookups hardly matters.
    fn key_filter_share(&self, joined: &Joined) -> f64 {
        let mut share: f64 = 1.0;
        for (table, keys) in self.distinct.iter().enumerate() {
            if joined.tables & (1 << table) != 0 || self.rows[table] > KEY_FILTER_ROWS_MAX {
                continue;
            }
            for (class, own) in keys {
                share *= joined
                    .distinct
                    .get(class)
                    .map_or(1.0, |others| (own / others).min(1.0));
            }
        }
        share.max(KEY_FILTER_SHARE_MIN)
    }

    fn join_all(&self, tables: TableSet) -> Joined {
        let mut joined = Joined::new();
        for table in (0..self.rows.len()).filter(|table| tables & (1 << table) != 0) {
            self.add(&mut joined, table);
        }
        joined
    }

    fn add(&self, joined: &mut Joined, table: usize) {
        joined.rows = self.join(joined, table).1;
        joined.tables |= 1 << table;
        for (class, own) in &self.distinct[table] {
            let left = joined.distinct.entry(*class).or_insert(*own);
            *left = own.min(*left);
        }
    }

    /// Returns the rows with one more table. Of two keys, the one with fewer values is taken to
    /// find all of them in the other.
    fn join(&self, joined: &Joined, table: usize) -> (Link, f64) {
        let (mut link, mut rows) = (Link::Nothing, joined.rows * self.rows[table] as f64);
        for (condition, share) in self.graph.conditions.iter().zip(&self.shares) {
            if condition.is_due(joined.tables, table) {
                link = Link::Condition;
                rows *= share;
            }
        }
        for (class, own) in &self.distinct[table] {
            if let Some(others) = joined.distinct.get(class) {
                link = Link::Key;
                // The few days that are left of a long calendar may all be among those with sales.
                let has_repeats = self.rows[table] as f64 > 2.0 * own;
                let others = if has_repeats {
                    others.min(joined.rows)
                } else {
                    *others
                };
                rows /= own.max(others);
            }
        }
        let correlation = self.correlations[table]
            .iter()
            .filter(|(other, _)| joined.tables & (1 << other) != 0)
            .fold(1.0, |most, (_, factor)| factor.max(most));
        (link, rows * correlation)
    }
}
