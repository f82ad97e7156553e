//! Plans which files of a Delta table `delete`, `optimize` and `--replace-where` remove.
//!
//! The plan decides from the log alone. It gives whole files to the tasks of the last stage, which
//! write the rows that stay into the same partition. So nothing is shuffled, and the attempt that
//! names a file as removed is the one that has written its other rows.

mod comparisons;
mod condition;
mod shares;
pub(crate) mod strict;
mod subqueries;

use std::collections::BTreeMap;
use std::sync::Arc;

use datafusion::arrow::datatypes::Schema;
use datafusion::common::utils::get_row_at_idx;
use datafusion::common::{DataFusionError, HashMap, Result, ScalarValue, plan_err};
use datafusion::execution::SessionState;
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::utils::split_conjunction_owned;
use vivat_engine::table_files::{Merged, Rewrite, RewriteKind};
use vivat_shared::query::REPLACE_WHERE;
use vivat_shared::shown::thousands;
use vivat_shared::table_output::{Operation, TableOutput};

pub(crate) use self::condition::{Condition, describe_row};
pub(crate) use self::subqueries::{answer_subqueries, check_blanks};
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
/// A scan asks for its first bytes when it is made. So many wait for an object store together.
pub(crate) const SCANS_AT_ONCE: usize = 16;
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
    pub(crate) fn opened(&self) -> &[usize] {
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
    pub(crate) sizes: Vec<u64>,
    /// How the rows that stay are written.
    pub(crate) layout: TableLayout,
    /// The work of each task.
    pub(crate) shares: Vec<Vec<Work>>,
    /// What each task tells the commit, before it has removed anything.
    pub(crate) report: Rewrite,
}

impl OldFiles {
    /// Returns the table's files without any work, or `None` if the job creates the table.
    fn open(
        script: &Script,
        plan_inputs: &PlanInputs,
        kind: RewriteKind,
        condition: String,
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
        Ok(Some(Self {
            layout: layout_of_old_rows(&table, plan_inputs)?.with_views(),
            table,
            logged: rewritten.logged.clone(),
            sizes: rewritten.planned.files().map(|file| file.bytes).collect(),
            shares: Vec::new(),
            report: Rewrite {
                kind,
                version: rewritten.version,
                condition,
                reach: None,
                removed: Vec::new(),
                deleted_rows: 0,
                copied_rows: 0,
                merged: Merged::default(),
            },
        }))
    }

    fn plan(
        script: &Script,
        plan_inputs: &PlanInputs,
        condition: &Condition,
        text: String,
        state: &SessionState,
    ) -> Result<Option<Self>> {
        let kind = match script.operation() {
            Some(Operation::Optimize) => RewriteKind::Optimize,
            Some(_) => RewriteKind::Delete,
            None => RewriteKind::Replace,
        };
        let (Some(mut old), Some(rewritten)) = (
            Self::open(script, plan_inputs, kind, text)?,
            &plan_inputs.rewritten,
        ) else {
            return Ok(None);
        };

        let chooser = Chooser {
            table: &old.table,
            rewritten,
            condition,
            sizes: &old.sizes,
        };
        let work = if kind == RewriteKind::Optimize {
            chooser.small_files()?
        } else {
            chooser.matching_files(state)?
        };
        old.divide(work, plan_inputs);
        old.report.reach = bounded_reach(&condition.expression);
        Ok(Some(old))
    }

    /// Divides all files among tasks. Only the changes of the merge can tell which ones it needs.
    pub(crate) fn for_merge(
        script: &Script,
        plan_inputs: &PlanInputs,
        condition: String,
    ) -> Result<Option<Self>> {
        let mut old = Self::open(script, plan_inputs, RewriteKind::Merge, condition)?;
        if let Some(old) = &mut old {
            old.divide((0..old.logged.len()).map(Work::Test).collect(), plan_inputs);
        }
        Ok(old)
    }

    /// Returns the size of the files that tasks open.
    pub(crate) fn read_bytes(&self) -> u64 {
        self.shares
            .iter()
            .flatten()
            .flat_map(Work::opened)
            .map(|file| self.sizes[*file])
            .sum()
    }

    fn divide(&mut self, work: Vec<Work>, plan_inputs: &PlanInputs) {
        let costs: Vec<_> = work
            .into_iter()
            .map(|work| (self.cost(&work), work))
            .collect();
        let tasks = plan_inputs
            .tuning
            .splits(costs.iter().map(|(cost, _)| cost).sum());
        self.shares = shares::divide(costs, usize::try_from(tasks).unwrap_or(1));
    }

    fn cost(&self, work: &Work) -> u64 {
        work.opened()
            .iter()
            .map(|file| self.sizes[*file] + OPENING_BYTES)
            .sum()
    }
}

/// Returns a condition in the form of [`Rewrite::reach`].
pub(crate) fn bounded_reach(condition: &Expr) -> Option<String> {
    reach(condition).filter(|json| json.len() <= REACH_BYTES_MAX)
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
            plan_flag_condition(script, (REPLACE_WHERE, &text), &layout.schema, plan_inputs).await?
        } else if let Some(definition) = script
            .operation()
            .and(plan_inputs.target.definition.as_ref())
        {
            let logical = script.logical(plan_inputs).await?;
            let (table, answers) = (columns(definition)?, &plan_inputs.subqueries);
            let condition = if script.operation() == Some(Operation::Optimize) {
                Condition::lenient(&logical, &table, answers)?
            } else {
                Condition::new(&logical, &table, answers)?
            };
            (condition, logical)
        } else {
            // `explain analyze` runs only the query.
            return Ok(None);
        };

        let old = OldFiles::plan(script, plan_inputs, &condition, text, &logical.state)?;
        Ok(Some(Self { condition, old }))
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
            RewriteKind::Delete | RewriteKind::Replace | RewriteKind::Merge => {
                format!("remove {dropped} of {all} files unread and search {tested} for matches")
            }
        }
    }
}

/// The places in its errors are those of the flag's text, and not of the query.
pub(crate) async fn plan_flag_condition(
    script: &Script,
    (flag, text): (&str, &str),
    table: &Schema,
    plan_inputs: &PlanInputs,
) -> Result<(Condition, Logical), Unwritable> {
    script
        .matching_rows(text, table, plan_inputs)
        .await
        .and_then(|logical| Ok((Condition::new(&logical, table, &[])?, logical)))
        .map_err(|error| SqlError::from_engine(&error, text))
        .map_err(|error| Unwritable(format!("--{flag}: {error}")))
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
    sizes: &'c [u64],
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
}
