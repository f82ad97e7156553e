//! Drops rows at their scan if a later join would find no partner for them.
//!
//! One side of a join is often complete before the other is scanned. Its keys then filter that
//! scan, so fewer rows are decoded, hashed and sent:
//!
//! ```text
//! Stage 1: orders where day = today
//! Stage 2: scan lineitem, only l_orderkey in o_orderkey of stage 1
//! Stage 3: join both
//! ```
//!
//! Keys also pass from one broadcast to a larger one that is joined on the same column, and into
//! the optional side of an outer join.
//!
//! If that scan has many tasks, a stage before it collects the keys once, and they read its set.
//! Where the first side is shuffled, that stage reads only the [lists] of its tasks.
//!
//! The join stays in the plan. So a filter may pass too much, and tasks may leave it out.

mod collect;
mod columns;
mod lists;
mod place;
mod predicate;
mod set;
mod stage;

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{BinaryExpr, Column, lit};
use vivat_shared::stage::StageInput;

pub(super) use self::collect::KeyCache;
pub(super) use self::columns::{drops_unmatched, in_input_columns};
pub(crate) use self::lists::KeyLists;
pub(super) use self::place::add_key_filters;
pub(super) use self::predicate::KeyTest;
use self::set::is_ordered;
pub(super) use self::set::{GOLDEN_RATIO, KeySet};
pub(super) use self::stage::add_stages;
use super::{Node, Role};

/// Keys from so few bytes cost next to nothing.
const FEW_BYTES: u64 = 64 << 10;
/// A scan must be this many times larger than the rows from which its keys are collected.
const SCAN_FACTOR: u64 = 16;
/// The same if a condition has reduced them, so that they will surely drop rows.
const SCAN_FACTOR_IF_REDUCED: u64 = 2;

/// A column of a scan whose values matter only if a source has them.
#[derive(Debug, Clone)]
pub(super) struct KeyFilter {
    pub(super) column: Column,
    pub(super) source: KeySource,
    /// The size of the scan, and that of one of its partitions.
    scan_bytes: u64,
    partition_bytes: u64,
    /// Where its set is, unless each task collects it.
    stored: Option<StoredSet>,
    /// Only the copy of a task has it, and not if the keys were too many.
    set: Option<Arc<KeySet>>,
}

#[derive(Debug, Clone, Copy)]
struct StoredSet {
    stage: u32,
    part: usize,
}

/// A column that has all keys of one side of a join, and maybe more.
#[derive(Debug, Clone)]
pub(super) struct KeySource {
    /// It reads all of a stage's output, or a small table.
    node: Node,
    column: usize,
    /// Some condition has dropped rows on the way to it.
    is_reduced: bool,
}

impl KeySource {
    /// Returns the most bytes that are worth reading for a scan of this size.
    fn bytes_max(&self, scan_bytes: u64) -> u64 {
        let factor = match (self.is_reduced, self.node.role.stage()) {
            // A small table may filter a second scan of itself, whose keys then filter a large one.
            (true, None) => 1,
            (true, Some(_)) => SCAN_FACTOR_IF_REDUCED,
            (false, _) => SCAN_FACTOR,
        };
        FEW_BYTES.max(scan_bytes / factor)
    }

    /// Returns its words in `explain`.
    pub(super) fn explained(&self) -> String {
        let schema = self.node.plan.schema();
        let key = schema.field(self.column).name();
        match self.node.role {
            Role::Whole(stage) => format!("{key} of stage {}", stage + 1),
            _ => format!("{key} of a small table"),
        }
    }
}

impl KeyFilter {
    fn set(&self) -> Option<&Arc<KeySet>> {
        self.set.as_ref()
    }

    /// Adds the stages that a task reads for it.
    pub(super) fn inputs(&self, inputs: &mut Vec<StageInput>) {
        let Some(StoredSet { stage, .. }) = self.stored else {
            return self.source.node.inputs(true, inputs);
        };
        let input = StageInput {
            stage,
            is_whole: true,
        };
        if !inputs.contains(&input) {
            inputs.push(input);
        }
    }

    pub(super) fn renumber(&mut self, change: &dyn Fn(&mut u32)) {
        self.source.node.renumber(change);
        if let Some(stored) = &mut self.stored {
            change(&mut stored.stage);
        }
    }

    /// Returns the rows from which its keys come, and their column.
    pub(super) fn origin(&self) -> (&Node, usize) {
        (&self.source.node, self.source.column)
    }

    /// Returns comparisons with the least and the greatest key. Statistics can refute those.
    pub(super) fn bounds(&self, data_type: &DataType) -> Vec<Arc<dyn PhysicalExpr>> {
        let Some(set) = self.set() else {
            return Vec::new();
        };
        let Some((min, max)) = set.bounds() else {
            return vec![lit(false)];
        };
        [(Operator::GtEq, min), (Operator::LtEq, max)]
            .into_iter()
            .filter(|_| is_ordered(data_type))
            .filter_map(|(operator, key)| {
                // The column's type may be too narrow for the key.
                let bound = ScalarValue::Int64(Some(key)).cast_to(data_type).ok()?;
                let column = Arc::new(self.column.clone());
                Some(Arc::new(BinaryExpr::new(column, operator, lit(bound))) as _)
            })
            .collect()
    }

    /// Returns its words in `explain`.
    pub(super) fn explained(&self) -> String {
        format!("only {} in {}", self.column.name(), self.source.explained())
    }
}
