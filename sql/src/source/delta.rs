//! Makes a table of Parquet files of one version of a Delta table, and tells its scans which files
//! and rows to leave out.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::thread;

use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::Session;
use datafusion::common::{DFSchema, Statistics};
use datafusion::datasource::physical_plan::parquet::ParquetRowSelection;
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::expr_rewriter::unnormalize_col;
use datafusion::physical_optimizer::pruning::PruningPredicateBuilder;
use vivat_engine::{EngineError, WholeFile, WholeInput};
use vivat_shared::compat::TABLE_NAME_BYTES_MAX;
use vivat_shared::details::{DeltaVersion, Details};
use vivat_shared::threads;
use xxhash_rust::xxh3::xxh3_64;

use super::inferred::Inferred;
use super::{Inspection, no_table, parquet, stated};
use crate::delta::read::{Bounds, Deletions, DeltaTable};

/// Of a table with more files, the statistics come from the log alone.
const FOOTERS_MAX: usize = 64;
/// The footers of smaller files tell a plan little that the log does not.
const FOOTER_FILE_BYTES_MIN: u64 = 1 << 20;
/// Without its footer, a file is cut this often. A row group belongs to the split where it begins.
const CUT_BYTES: usize = 16 << 20;

/// The version of each table that a job reads if it names none.
#[derive(Debug, Default)]
pub(crate) struct Versions {
    known: BTreeMap<String, u64>,
    /// Those of them that no earlier plan has chosen.
    pub(crate) chosen: Vec<DeltaVersion>,
}

impl Versions {
    pub(crate) fn from_details(details: &Details) -> Self {
        Self {
            known: details
                .all()
                .map(|DeltaVersion { table, version }| (table, version))
                .collect(),
            chosen: Vec::new(),
        }
    }

    /// Opens the version that is asked for, else the job's, else the newest.
    pub(super) fn open(
        &mut self,
        (name, listed): (&str, &[WholeFile]),
        asked: Option<u64>,
        inspection: Inspection<'_>,
    ) -> Result<DeltaTable, EngineError> {
        let key = if name.len() > TABLE_NAME_BYTES_MAX || name.contains(char::is_control) {
            format!("{:016x}", xxh3_64(name.as_bytes()))
        } else {
            name.to_owned()
        };
        let version = asked.or(self.known.get(&key).copied());
        let table = DeltaTable::open(listed, version, inspection.cancel)?;
        if version.is_none() {
            let version = table.facts.version;
            self.known.insert(key.clone(), version);
            self.chosen.push(DeltaVersion {
                table: key,
                version,
            });
        }
        Ok(table)
    }
}

/// Returns the columns and the statistics of a table, and where its files can be cut.
pub(super) fn inspect(
    name: &str,
    table: &DeltaTable,
    inspection: Inspection<'_>,
) -> Result<(Inferred, Vec<Vec<u64>>), EngineError> {
    let DeltaTable {
        schema,
        files,
        rows,
        facts,
    } = table;
    let bytes: u64 = files.iter().map(|whole| whole.file.bytes).sum();
    let is_few = files.len() <= FOOTERS_MAX;
    let are_large = bytes > FOOTER_FILE_BYTES_MIN * files.len() as u64;
    let reads_all = is_few && are_large;
    let needs_footer = |rows: &Option<u64>| reads_all || rows.is_none();
    if let Some(first) = files.first() {
        let mut footers = files
            .iter()
            .zip(rows)
            .filter(|(_, rows)| needs_footer(rows))
            .map(|(whole, _)| (&whole.file, parquet::tail(whole.file.bytes)));
        first.opener.announce(&mut footers);
    }

    let (mut all_rows, mut cuts, mut statistics) = (0_u64, Vec::new(), Vec::new());
    for (whole, rows) in files.iter().zip(rows) {
        if inspection.cancel.is_cancelled() {
            return Err(EngineError::Cancelled);
        }
        // A file that cannot be read fails only a scan that does not skip it.
        let summary = needs_footer(rows)
            .then(|| parquet::summary(whole, facts.mapping.as_ref(), schema, inspection))
            .flatten();
        let rows = summary.as_ref().map(|summary| summary.rows).or(*rows);
        all_rows = all_rows.saturating_add(rows.unwrap_or(0));
        if let Some(summary) = summary {
            cuts.push(summary.cuts);
            statistics.extend(summary.statistics.filter(|_| reads_all));
        } else {
            cuts.push((0..whole.file.bytes).step_by(CUT_BYTES).skip(1).collect());
        }
    }

    let deleted = facts.deletions.values().map(|deletions| deletions.count);
    let all_rows = deleted.fold(all_rows, u64::saturating_sub);
    let mut found = stated(schema.as_ref().clone(), all_rows, files);
    if reads_all
        && statistics.len() == files.len()
        && let Ok(merged) = Statistics::try_merge_iter(&statistics, schema)
    {
        found.statistics = merged.with_num_rows(found.statistics.num_rows);
    } else {
        let bounds = Bounds::decode(&facts.bounds);
        let bounds = bounds.map_err(|error| no_table(name, error.to_string()))?;
        found.statistics.column_statistics = bounds.statistics(schema);
    }
    Ok((found, cuts))
}

/// Returns the columns of a table's history, and its newest `limit` rows in their stored form.
pub(super) fn history(
    input: &WholeInput,
    limit: usize,
    inspection: Inspection<'_>,
) -> Result<(Inferred, Vec<u8>), EngineError> {
    let rows = crate::delta::read::history(input, limit, inspection.cancel)?;
    let found = stated(rows.schema().as_ref().clone(), rows.num_rows() as u64, &[]);
    let encoded = crate::types::ipc::encode(&rows)
        .map_err(|error| no_table(&input.display, error.to_string()))?;
    Ok((found, encoded))
}

/// Returns for each file whether its bounds allow rows that pass a filter, or `None` if they say
/// nothing about it.
pub(super) fn may_pass(
    bounds: &Bounds,
    filter: &Expr,
    schema: &SchemaRef,
    session: &dyn Session,
) -> Option<Vec<bool>> {
    let columns = DFSchema::try_from(schema.clone()).ok()?;
    let filter = session
        .create_physical_expr(unnormalize_col(filter.clone()), &columns)
        .ok()?;
    let pruning = PruningPredicateBuilder::new().with_file_schema(Arc::clone(schema));
    pruning.build(filter)?.prune(bounds).ok()
}

/// Reads which rows of a file remain. The worker's sources refuse to wait on a runtime's thread.
pub(super) fn remaining_rows(
    deletions: &Deletions,
    file: &WholeFile,
) -> Result<ParquetRowSelection, EngineError> {
    thread::scope(|scope| {
        let reading = threads::named("deletions")
            .spawn_scoped(scope, || deletions.remaining(file))
            .map_err(|error| crate::errors::failed(format!("cannot start a thread: {error}")))?;
        reading.join().map(ParquetRowSelection::new)
    })
}
