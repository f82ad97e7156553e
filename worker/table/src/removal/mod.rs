//! Plans which files of a Delta table `delete`, `optimize` and `--replace-where` remove.
//!
//! The plan decides from the log alone. It gives whole files to the tasks of the last stage, which
//! write the rows that stay into the same partition. So nothing is shuffled, and the attempt that
//! names a file as removed is the one that has written its other rows.

mod condition;
mod shares;
mod subqueries;

use std::collections::BTreeMap;
use std::sync::Arc;

use datafusion::arrow::datatypes::Schema;
use datafusion::common::utils::get_row_at_idx;
use datafusion::common::{DataFusionError, HashMap, Result, ScalarValue, plan_err};
use datafusion::execution::SessionState;
use datafusion::logical_expr::utils::split_conjunction_owned;
use vivat_engine::table_files::{Rewrite, RewriteKind};
use vivat_shared::shown::thousands;
use vivat_shared::table_output::{Operation, TableOutput};

pub(crate) use self::condition::Condition;
pub(crate) use self::subqueries::answer_subqueries;
use crate::delta::read::LoggedFile;
use crate::delta::write::{columns, reach};
use crate::dialect::syntax::{self, SqlError};
use crate::plan::logical::Logical;
use crate::plan::script::{PlanInputs, Script};
use crate::sink::{Layout, TableLayout, Unwritable};
use crate::source::{Extra, RewrittenTable, Table};

/// `optimize` makes files of about this size.
const COMPACTED_BYTES_MAX: u64 = 128 << 20;
/// With little memory it still compacts all files that a load calls small.
const COMPACTED_BYTES_MIN: u64 = 16 << 20;
/// A file is in memory until it is complete, so it gets at most this part of a slot.
const SLOT_SHARE_DIVISOR: u64 = 6;
/// Opening a file costs about as much as reading so many bytes.
const OPENING_BYTES: u64 = 64 << 10;
/// Every task sends the condition to the commit. For a longer one, any new file may match.
const REACH_BYTES_MAX: usize = 64 << 10;

/// What a task does with some files, which it knows by their numbers.
#[derive(Debug)]
pub(crate) enum Work {
    /// All of its rows match, so it is removed unread.
    Drop { file: usize, rows: u64 },
    /// Some of its rows may match.
    Test(usize),
    /// They become one file.
    Compact(Vec<usize>),
}

impl Work {
    fn opened(&self) -> &[usize] {
        match self {
            Self::Drop { .. } => &[],
            Self::Test(file) => std::slice::from_ref(file),
            Self::Compact(files) => files,
        }
    }
}

/// What a job removes.
#[derive(Debug)]
pub(crate) struct Removal {
    pub(crate) condition: Condition,
    /// `None` if `--replace-where` creates the table.
    pub(crate) old: Option<OldFiles>,
}

/// The files of the version that the plan has read.
#[derive(Debug)]
pub(crate) struct OldFiles {
    pub(crate) table: Table,
    pub(crate) logged: Vec<LoggedFile>,
    /// How the rows that stay are written.
    pub(crate) layout: TableLayout,
    /// The size of the files that tasks open.
    pub(crate) read_bytes: u64,
    /// The work of each task.
    pub(crate) shares: Vec<Vec<Work>>,
    /// What each task tells the commit, before it has removed anything.
    pub(crate) report: Rewrite,
}

impl OldFiles {
    fn plan(
        script: &Script,
        plan_inputs: &PlanInputs,
        condition: &Condition,
        text: String,
        state: &SessionState,
    ) -> Result<Option<Self>> {
        let Some(rewritten) = &plan_inputs.rewritten else {
            return Ok(None);
        };
        let settings = script
            .settings(syntax::TARGET)
            .map_err(DataFusionError::Plan)?;
        let table = Table::new(
            rewritten.planned.clone(),
            settings,
            Extra::None,
            Arc::new(|_| 1),
        )?;

        let chooser = Chooser {
            table: &table,
            rewritten,
            condition,
            sizes: rewritten.planned.files().map(|file| file.bytes).collect(),
        };
        let (kind, work) = match script.operation() {
            Some(Operation::Optimize) => (RewriteKind::Optimize, chooser.small_files()?),
            Some(_) => (RewriteKind::Delete, chooser.matching_files(state)?),
            None => (RewriteKind::Replace, chooser.matching_files(state)?),
        };

        Ok(Some(Self {
            read_bytes: work.iter().map(|work| chooser.read_bytes(work)).sum(),
            shares: chooser.divide(work, plan_inputs),
            layout: layout_of_old_rows(&table, plan_inputs)?.with_views(),
            logged: rewritten.logged.clone(),
            table,
            report: Rewrite {
                kind,
                version: rewritten.version,
                condition: text,
                reach: reach(&condition.expression).filter(|json| json.len() <= REACH_BYTES_MAX),
                removed: Vec::new(),
                deleted_rows: 0,
                copied_rows: 0,
            },
        }))
    }
}

impl Removal {
    /// Returns `None` if the job removes nothing by a condition. `new_rows` is the query's layout.
    pub(crate) async fn plan(
        script: &Script,
        plan_inputs: &PlanInputs,
        new_rows: Option<&TableLayout>,
    ) -> Result<Option<Self>> {
        let Some(text) = script.condition_text() else {
            return Ok(None);
        };
        let (condition, logical) = if let Some(layout) = new_rows {
            plan_replace_where(script, &text, &layout.schema, plan_inputs).await?
        } else if let Some(definition) = script
            .operation()
            .and(plan_inputs.target.definition.as_ref())
        {
            let logical = script.logical(plan_inputs).await?;
            let condition =
                Condition::new(&logical, &columns(definition)?, &plan_inputs.subqueries)?;
            (condition, logical)
        } else {
            // `explain analyze` runs only the query.
            return Ok(None);
        };

        let old = OldFiles::plan(script, plan_inputs, &condition, text, &logical.state)?;
        Ok(Some(Self { condition, old }))
    }

    /// Returns how many tasks it needs.
    pub(crate) fn tasks(&self) -> u32 {
        self.old
            .as_ref()
            .map_or(1, |old| old.shares.len().try_into().unwrap_or(u32::MAX))
    }

    /// Says in one line what it does.
    pub(crate) fn outline(&self) -> String {
        let Some(old) = &self.old else {
            return "create the table".to_owned();
        };
        let (mut dropped, mut tested, mut small, mut compacted) = (0, 0, 0, 0);
        for work in old.shares.iter().flatten() {
            match work {
                Work::Drop { .. } => dropped += 1,
                Work::Test(_) => tested += 1,
                Work::Compact(files) => {
                    small += files.len() as u64;
                    compacted += 1;
                }
            }
        }

        let [all, dropped, tested, small, compacted] =
            [old.logged.len() as u64, dropped, tested, small, compacted].map(thousands);
        match old.report.kind {
            RewriteKind::Optimize => format!("compact {small} of {all} files into {compacted}"),
            RewriteKind::Delete | RewriteKind::Replace => {
                format!("remove {dropped} of {all} files unread and search {tested} for matches")
            }
        }
    }
}

/// The places in its errors are those of the flag's text, and not of the query.
async fn plan_replace_where(
    script: &Script,
    text: &str,
    table: &Schema,
    plan_inputs: &PlanInputs,
) -> Result<(Condition, Logical), Unwritable> {
    script
        .matching_rows(text, table, plan_inputs)
        .await
        .and_then(|logical| Ok((Condition::new(&logical, table, &[])?, logical)))
        .map_err(|error| SqlError::from_engine(&error, text))
        .map_err(|error| Unwritable(format!("--replace-where: {error}")))
}

fn layout_of_old_rows(table: &Table, plan_inputs: &PlanInputs) -> Result<TableLayout> {
    let output = TableOutput {
        is_delta: true,
        ..TableOutput::default()
    };
    let names = table.columns().iter().map(|field| field.name().clone());
    TableLayout::new(
        (&output, "parquet"),
        plan_inputs.target.definition.as_ref(),
        &Layout::new(names.collect(), None),
        &Schema::new(table.columns().clone()),
    )
}

/// Chooses files by what the log says of them.
struct Chooser<'c> {
    table: &'c Table,
    rewritten: &'c RewrittenTable,
    condition: &'c Condition,
    sizes: Vec<u64>,
}

impl Chooser<'_> {
    /// Returns the files of the matching partitions, or `None` if other columns count, too.
    fn by_partitions(&self) -> Result<Option<Vec<usize>>> {
        let values = self.table.partition_values();
        if !self.condition.reads_only(values.schema_ref().fields()) {
            return Ok(None);
        }
        Ok(Some(
            self.condition
                .matches(values)?
                .values()
                .set_indices()
                .collect(),
        ))
    }

    fn matching_files(&self, state: &SessionState) -> Result<Vec<Work>> {
        if let Some(files) = self.by_partitions()? {
            // A task counts the rows that the log does not.
            let work = |file: usize| {
                self.rewritten.logged[file]
                    .rows
                    .map_or(Work::Test(file), |rows| Work::Drop { file, rows })
            };
            return Ok(files.into_iter().map(work).collect());
        }
        let terms = split_conjunction_owned(self.condition.expression.clone());
        let may_match = self.table.wanted(state, &terms)?;
        Ok((0..may_match.len())
            .filter(|file| may_match[*file])
            .map(Work::Test)
            .collect())
    }

    fn small_files(&self) -> Result<Vec<Work>> {
        let Some(files) = self.by_partitions()? else {
            return plan_err!("the condition of `optimize` can name only partition columns");
        };
        // A partition is known by its first file, which gives the same order on every worker.
        let mut first_files = HashMap::<Vec<ScalarValue>, usize>::new();
        let mut partitions = BTreeMap::<usize, Vec<_>>::new();
        for file in files {
            let values = get_row_at_idx(self.table.partition_values().columns(), file)?;
            let first = *first_files.entry(values).or_insert(file);
            partitions
                .entry(first)
                .or_default()
                .push((file, self.sizes[file]));
        }

        let bytes_max = (self.rewritten.slot_bytes / SLOT_SHARE_DIVISOR)
            .clamp(COMPACTED_BYTES_MIN, COMPACTED_BYTES_MAX);
        Ok(partitions
            .values()
            .flat_map(|files| shares::pack(files, bytes_max))
            .map(Work::Compact)
            .collect())
    }

    fn divide(&self, work: Vec<Work>, plan_inputs: &PlanInputs) -> Vec<Vec<Work>> {
        let costs: Vec<_> = work
            .into_iter()
            .map(|work| (self.cost(&work), work))
            .collect();
        let tasks = plan_inputs
            .tuning
            .splits(costs.iter().map(|(cost, _)| cost).sum());
        shares::divide(costs, usize::try_from(tasks).unwrap_or(1))
    }

    fn read_bytes(&self, work: &Work) -> u64 {
        work.opened().iter().map(|file| self.sizes[*file]).sum()
    }

    fn cost(&self, work: &Work) -> u64 {
        self.read_bytes(work) + OPENING_BYTES * work.opened().len() as u64
    }
}
