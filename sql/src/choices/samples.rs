//! Measures samples of tables in the plan attempt, and gives tasks the same figures.
//!
//! A sample is read only when a rule asks for it. The plan stores the figures but no rows, because
//! masters keep it. A sample that cannot be read gives no figures: the scan will report the error.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use datafusion::arrow::array::{ArrayRef, RecordBatch};
use datafusion::arrow::compute::concat_batches;
use datafusion::common::DFSchema;
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::execution_props::ExecutionProps;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::physical_expr::create_physical_exprs;
use datafusion::physical_expr_common::utils::evaluate_expressions_to_arrays;
use datafusion::physical_plan::ExecutionPlan;
use futures_util::TryStreamExt;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use vivat_engine::cpu;
use vivat_shared::threads;
use xxhash_rust::xxh3::xxh3_64;

use crate::source::{Access, Table};

const SAMPLE_ROWS: usize = 4_096;
/// If values are long, a scan for a sample ends after this size.
const SCAN_BYTES_MAX: usize = 2 << 20;
/// The time for all samples of a plan. Over a slower store, the plan does without the rest.
const READING_TIME_MAX: Duration = Duration::from_secs(10);
/// Columns are kept for further measurements until they have this size together.
const CACHE_BYTES_MAX: usize = 8 << 20;

/// Computes figures from the values that some expressions have in a sample.
pub(super) type Measure<'m> = &'m dyn Fn(&[ArrayRef]) -> Option<Vec<f64>>;
/// The result of each measurement, by the hash of its description.
type Figures = BTreeMap<u64, Option<Vec<f64>>>;

/// The figures of one plan. Clones share them.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(from = "Figures", into = "Figures")]
pub(crate) struct Samples {
    figures: Arc<Mutex<Figures>>,
    /// Only the plan attempt has one.
    reader: Option<Arc<Mutex<SampleReader>>>,
}

impl From<Figures> for Samples {
    fn from(figures: Figures) -> Self {
        Self {
            figures: Arc::new(Mutex::new(figures)),
            reader: None,
        }
    }
}

impl From<Samples> for Figures {
    fn from(samples: Samples) -> Self {
        samples.figures.lock().clone()
    }
}

impl Samples {
    /// Returns the samples of a plan attempt, which reads what it does not know yet.
    pub(crate) fn from_access(access: Access) -> Self {
        let reader = SampleReader {
            access,
            time_left: READING_TIME_MAX,
            cache: BTreeMap::new(),
            cache_bytes: 0,
        };
        Self {
            figures: Arc::default(),
            reader: Some(Arc::new(Mutex::new(reader))),
        }
    }

    /// Returns the figures of the measurement `name`. The expressions name columns of the table.
    pub(super) fn measure(
        &self,
        name: &str,
        table: &Table,
        exprs: &[Expr],
        measure: Measure<'_>,
    ) -> Option<Vec<f64>> {
        let key = key(name, table, exprs);
        if let Some(known) = self.figures.lock().get(&key) {
            return known.clone();
        }
        let values = self.reader.as_ref()?.lock().evaluate(table, exprs);
        let figures = values.and_then(|values| measure(&values));
        self.figures.lock().insert(key, figures.clone());
        figures
    }

    /// Returns the figures of a measurement only if it has been made.
    pub(super) fn known(&self, name: &str, table: &Table, exprs: &[Expr]) -> Option<Vec<f64>> {
        self.figures.lock().get(&key(name, table, exprs))?.clone()
    }
}

fn key(name: &str, table: &Table, exprs: &[Expr]) -> u64 {
    let mut parts = vec![name.to_owned(), table.name().to_owned()];
    parts.extend(exprs.iter().map(Expr::to_string));
    xxh3_64(parts.join("\0").as_bytes())
}

#[derive(Debug)]
struct SampleReader {
    access: Access,
    time_left: Duration,
    /// Samples by the name of their table and the positions of their columns.
    cache: BTreeMap<(String, Vec<usize>), RecordBatch>,
    cache_bytes: usize,
}

impl SampleReader {
    fn evaluate(&mut self, table: &Table, exprs: &[Expr]) -> Option<Vec<ArrayRef>> {
        let mut columns = exprs
            .iter()
            .flat_map(Expr::column_refs)
            .map(|column| Some(table.columns().find(&column.name)?.0))
            .collect::<Option<Vec<_>>>()?;
        columns.sort_unstable();
        columns.dedup();

        let batch = self
            .sample(table, columns)
            .filter(|batch| batch.num_rows() > 0)?;
        let schema = DFSchema::try_from(batch.schema()).ok()?;
        let (properties, context) = (ExecutionProps::new(), PhysicalPlanningContext::default());
        let physical = create_physical_exprs(exprs, &schema, &properties, &context).ok()?;
        evaluate_expressions_to_arrays(&physical, &batch).ok()
    }

    fn sample(&mut self, table: &Table, columns: Vec<usize>) -> Option<RecordBatch> {
        let key = (table.name().to_owned(), columns);
        if let Some(batch) = self.cache.get(&key) {
            return Some(batch.clone());
        }
        if self.time_left.is_zero() {
            return None;
        }

        // The caller is inside the attempt's runtime, so it cannot run another one.
        let start = Instant::now();
        let batch = thread::scope(|scope| {
            let read = cpu::delegated(|| {
                let scans = table.sample_scans(&key.1, SAMPLE_ROWS, &self.access).ok()?;
                let runtime = tokio::runtime::Builder::new_current_thread()
                    .enable_time()
                    .build()
                    .ok()?;
                runtime.block_on(async {
                    tokio::time::timeout(self.time_left, read_all(scans))
                        .await
                        .ok()?
                })
            });
            threads::named("sample")
                .spawn_scoped(scope, read)
                .ok()?
                .join()
        });
        self.time_left = self.time_left.saturating_sub(start.elapsed());

        let batch = batch?;
        self.cache_bytes += batch.get_array_memory_size();
        if self.cache_bytes <= CACHE_BYTES_MAX {
            self.cache.insert(key, batch.clone());
        }
        Some(batch)
    }
}

async fn read_all(scans: Vec<Arc<dyn ExecutionPlan>>) -> Option<RecordBatch> {
    let mut batches = Vec::new();
    for scan in scans {
        let mut stream = scan.execute(0, Arc::default()).ok()?;
        let mut bytes = 0;
        while bytes < SCAN_BYTES_MAX
            && let Some(batch) = stream.try_next().await.ok()?
        {
            bytes += batch.get_array_memory_size();
            batches.push(batch);
        }
    }
    concat_batches(&batches.first()?.schema(), &batches).ok()
}
