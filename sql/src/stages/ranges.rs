//! Sorts a result into several parts: its rows are divided by ranges of their keys, and sorted
//! afterwards.
//!
//! ```text
//! Stage 1: scan the keys, and sample them
//! Stage 2: choose the boundaries among the samples (a stage only if many tasks need them)
//! Stage 3: scan, and divide the rows by the boundaries
//! Stage 4: each task sorts its ranges, one after the other, and writes a part
//! ```
//!
//! Rows are ordered by their key, then by the task that makes them, then by their number in it. So
//! equal keys can be divided too, and keep their order. Any boundaries give the right result:
//! samples decide only how even the parts are.

use std::sync::Arc;

use datafusion::arrow::array::{AsArray, LargeBinaryArray, RecordBatch, UInt64Array};
use datafusion::arrow::compute::take_record_batch;
use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef, UInt64Type};
use datafusion::common::Result;
use datafusion::common::tree_node::TreeNode;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr::{PhysicalExpr, PhysicalSortExpr};
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::{ProjectionExec, remove_unnecessary_projections};
use futures_util::TryStreamExt;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::cut::is_row_by_row;
use super::{Division, Node, Plan, Role, Stage, insert, sort};
use crate::leaf::no_rows;
use crate::source::Scan;
use crate::tuning::Tuning;

/// All tasks together take at least this many samples: in all, and for each part.
const SAMPLES_MIN: usize = 16 << 10;
const SAMPLES_PER_PART: usize = 128;
/// One task holds all samples, so long keys get fewer.
const SAMPLES_BYTES_MAX: usize = 16 << 20;
/// Every task holds all boundaries. The beginning of a key is a boundary, too.
const KEY_BYTES_MAX: usize = 1 << 10;

/// How a stage divides its rows.
#[derive(Debug, Clone)]
pub(crate) struct Ranging {
    pub(super) order: Vec<PhysicalSortExpr>,
    /// The parts of the result.
    pub(super) parts: usize,
    /// The ranges, a multiple of `parts`.
    pub(super) count: usize,
}

/// Adds the stages that find the boundaries, if a stage divides its rows into ranges.
pub(super) fn add_stages(stages: &mut Vec<Stage>, tuning: Tuning) {
    let found = (0..)
        .zip(stages.iter())
        .find_map(|(number, stage)| match &stage.division {
            Division::Ranges(ranging) => Some((number, stage, ranging)),
            _ => None,
        });
    let Some((mut number, dividing, ranging)) = found else {
        return;
    };
    let (root, order) = only_keys(&dividing.root, &ranging.order)
        .unwrap_or_else(|| (dividing.root.uncounted(), ranging.order.clone()));
    let sampling = Stage {
        division: Division::Samples(Ranging {
            order,
            ..ranging.clone()
        }),
        values: dividing.values.clone(),
        ..Stage::new(root)
    };
    let has_many_tasks = tuning.is_worth_a_stage(dividing.tasks_max(tuning));

    insert(stages, number, sampling);
    let mut boundaries = Node::leaf(&no_rows(schema()), Role::Boundaries(number));
    number += 1;
    if has_many_tasks {
        let stored = Node::all_of(number, &boundaries.plan);
        insert(
            stages,
            number,
            Stage::new(std::mem::replace(&mut boundaries, stored)),
        );
        number += 1;
    }
    stages[number as usize].boundaries = Some(boundaries);
}

/// Returns a scan of only the columns that the keys need, and the order of its rows. Returns `None`
/// if the node is more than a scan with conditions.
fn only_keys(root: &Node, order: &[PhysicalSortExpr]) -> Option<(Node, Vec<PhysicalSortExpr>)> {
    let mut columns: Vec<Arc<dyn PhysicalExpr>> =
        order.iter().map(|key| key.expr.clone()).collect();
    // DataFusion moves a projection below a filter only if it has the filter's columns.
    if let Some(filter) = root.plan.downcast_ref::<FilterExec>()
        && filter.projection().is_none()
    {
        let mut tested = Vec::from_iter(collect_columns(filter.predicate()));
        tested.sort_by_key(Column::index);
        columns.extend(tested.into_iter().map(|column| Arc::new(column) as _));
    }

    let name = |number: usize| format!("key {number}");
    let named = columns
        .into_iter()
        .enumerate()
        .map(|(number, expr)| (expr, name(number)));
    let projection: Plan = Arc::new(ProjectionExec::try_new(named, root.plan.clone()).ok()?);
    let narrow = projection
        .transform_down(remove_unnecessary_projections)
        .ok()?
        .data;
    let order = order.iter().enumerate().map(|(number, key)| {
        PhysicalSortExpr::new(Arc::new(Column::new(&name(number), number)), key.options)
    });
    Some((scan_node(&narrow)?, order.collect()))
}

fn scan_node(plan: &Plan) -> Option<Node> {
    match plan.children()[..] {
        [input] if is_row_by_row(plan) => {
            Some(Node::new(plan, Role::Each, vec![scan_node(input)?]))
        }
        _ => Scan::from_plan(plan).map(|_| Node::leaf(plan, Role::Scan { is_counted: false })),
    }
}

/// A row, as it is ordered.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Sample {
    key: Vec<u8>,
    task: u64,
    row: u64,
    /// The rows that it stands for.
    weight: u64,
}

/// Returns the columns of samples and of boundaries.
pub(super) fn schema() -> SchemaRef {
    let numbers = ["task", "row", "weight"].map(|name| Field::new(name, DataType::UInt64, false));
    let key = Field::new("key", DataType::LargeBinary, false);
    Arc::new(Schema::new(Vec::from_iter(
        [key].into_iter().chain(numbers),
    )))
}

fn batch(samples: &[Sample]) -> Result<RecordBatch> {
    let keys = LargeBinaryArray::from_iter_values(samples.iter().map(|sample| &sample.key));
    let numbers = |number: fn(&Sample) -> u64| {
        Arc::new(UInt64Array::from_iter_values(samples.iter().map(number)))
    };
    Ok(RecordBatch::try_new(
        schema(),
        vec![
            Arc::new(keys),
            numbers(|sample| sample.task),
            numbers(|sample| sample.row),
            numbers(|sample| sample.weight),
        ],
    )?)
}

async fn collect(mut batches: SendableRecordBatchStream) -> Result<Vec<Sample>> {
    let mut samples = Vec::new();
    while let Some(batch) = batches.try_next().await? {
        let keys = batch.column(0).as_binary::<i64>();
        let [tasks, rows, weights] =
            [1, 2, 3].map(|at| batch.column(at).as_primitive::<UInt64Type>());
        samples.extend((0..batch.num_rows()).map(|at| Sample {
            key: keys.value(at).to_vec(),
            task: tasks.value(at),
            row: rows.value(at),
            weight: weights.value(at),
        }));
    }
    Ok(samples)
}

impl Ranging {
    /// Returns samples of the rows of one of so many tasks. A fixed stride would miss the keys that
    /// recur with its period, so a hash of the row's number decides.
    pub(super) async fn sample(
        self,
        mut batches: SendableRecordBatchStream,
        (task, tasks): (u32, u32),
    ) -> Result<RecordBatch> {
        let wanted = SAMPLES_MIN
            .max(SAMPLES_PER_PART * self.parts)
            .div_ceil(tasks as usize);
        let is_kept = |row: u64, weight: u64| {
            xxh3_64_with_seed(&row.to_le_bytes(), task.into()) & (weight - 1) == 0
        };
        let (mut samples, mut weight, mut rows, mut key_bytes) = (Vec::<Sample>::new(), 1, 0, 0);
        while let Some(batch) = batches.try_next().await? {
            let first = rows;
            rows += batch.num_rows() as u64;
            let chosen: Vec<u64> = (first..rows).filter(|row| is_kept(*row, weight)).collect();
            if chosen.is_empty() {
                continue;
            }

            let places = UInt64Array::from_iter_values(chosen.iter().map(|row| row - first));
            let keys = sort::keys(&self.order, &take_record_batch(&batch, &places)?)?;
            for (key, row) in keys.iter().zip(chosen) {
                let key: Vec<u8> = key.data().iter().copied().take(KEY_BYTES_MAX).collect();
                key_bytes += key.len();
                samples.push(Sample {
                    key,
                    task: task.into(),
                    row,
                    weight,
                });
            }
            // Twice the weight keeps every second sample.
            while samples.len() > 2 * wanted
                || (samples.len() > 1 && key_bytes > SAMPLES_BYTES_MAX / tasks as usize)
            {
                weight *= 2;
                samples.retain(|sample| is_kept(sample.row, weight));
                key_bytes = samples.iter().map(|sample| sample.key.len()).sum();
            }
        }
        samples.iter_mut().for_each(|sample| sample.weight = weight);
        batch(&samples)
    }

    /// Returns the first row of each range after the first, from the samples of all tasks.
    pub(super) async fn choose(self, samples: SendableRecordBatchStream) -> Result<RecordBatch> {
        let mut samples = collect(samples).await?;
        samples.sort_unstable();
        let rows: u64 = samples.iter().map(|sample| sample.weight).sum();

        let (mut boundaries, mut before) = (Vec::new(), 0);
        for sample in samples {
            while boundaries.len() + 1 < self.count
                && before >= (rows * (boundaries.len() as u64 + 1)).div_ceil(self.count as u64)
            {
                boundaries.push(sample.clone());
            }
            before += sample.weight;
        }
        batch(&boundaries)
    }
}

/// Finds the range of each row of one task.
pub(crate) struct Boundaries {
    order: Vec<PhysicalSortExpr>,
    boundaries: Vec<Sample>,
    /// The beginnings of their keys, which decide most comparisons.
    prefixes: Vec<u128>,
    task: u64,
    rows: u64,
}

impl Boundaries {
    pub(super) async fn new(
        ranging: &Ranging,
        chosen: SendableRecordBatchStream,
        task: u32,
    ) -> Result<Self> {
        let boundaries = collect(chosen).await?;
        Ok(Self {
            order: ranging.order.clone(),
            prefixes: boundaries
                .iter()
                .map(|boundary| prefix(&boundary.key))
                .collect(),
            boundaries,
            task: task.into(),
            rows: 0,
        })
    }

    pub(super) fn ranges(&mut self, batch: &RecordBatch) -> Result<Vec<usize>> {
        let keys = sort::keys(&self.order, batch)?;
        let ranges = keys
            .iter()
            .zip(self.rows..)
            .map(|(key, row)| self.range(key.data(), row))
            .collect();
        self.rows += batch.num_rows() as u64;
        Ok(ranges)
    }

    fn range(&self, key: &[u8], row: u64) -> usize {
        let own = prefix(key);
        let below = self.prefixes.partition_point(|prefix| *prefix < own);
        if self.prefixes.get(below) != Some(&own) {
            return below;
        }
        below
            + self.boundaries[below..].partition_point(|first| {
                (first.key.as_slice(), first.task, first.row) <= (key, self.task, row)
            })
    }
}

fn prefix(key: &[u8]) -> u128 {
    let mut bytes = [0; size_of::<u128>()];
    let length = key.len().min(bytes.len());
    bytes[..length].copy_from_slice(&key[..length]);
    u128::from_be_bytes(bytes)
}
