//! Decides for which columns a sample will not do.
//!
//! All values of a column decide its type. Mostly a plan takes the type of a sample, and the scan
//! checks the other values. These rules find the columns for which that is not enough.

use std::collections::BTreeSet;
use std::sync::Arc;

use datafusion::common::{DataFusionError, SchemaError};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use vivat_shared::stage::ReplanReason;

use crate::dialect::syntax::is_unknown_function;
use crate::plan::usage::UsedColumns;
use crate::source::{InspectedInput, Scan, Selection};

/// So many plans may each doubt one more table. A step has only a few plans.
const SINGLE_DOUBTS_MAX: usize = 3;

/// What a plan has learned about its query so far.
#[derive(Debug, Default)]
pub(super) struct Doubts {
    pub(super) used: UsedColumns,
    /// The query shows the types, or has failed with those of the samples.
    pub(super) doubts_all: bool,
    /// The tables in which a task has met another type.
    misfits: BTreeSet<String>,
    /// The tables whose scans a limit may end before they have checked all values.
    pub(super) limited: BTreeSet<String>,
    /// The tables of which the query skips files, and whose samples are in doubt.
    skipping: BTreeSet<String>,
    /// See [`TextUses::needs_all_values`](crate::dialect::text_values::TextUses::needs_all_values).
    pub(super) uses_tags: bool,
    /// See [`is_look`](crate::plan::usage::is_look).
    pub(super) is_look: bool,
    pub(super) is_for_terminal: bool,
}

impl Doubts {
    /// Begins with the errors for which earlier plans were discarded.
    ///
    /// If an error is of a file, only that file's table is doubted, so that the scans of the others
    /// are kept. That is only a hint: if it was wrong, the error returns and all are doubted.
    pub(super) fn new(reasons: &[ReplanReason], tables: &[InspectedInput]) -> Self {
        let mut doubts = Self::default();
        for reason in reasons {
            let ReplanReason::WrongTypes { file, .. } = reason else {
                continue;
            };
            let known = doubts.misfits.len();
            let named = tables.iter().filter(|table| {
                let mut files = table.files().iter();
                files.any(|whole| file.as_ref() == Some(&whole.file.display))
            });
            doubts
                .misfits
                .extend(named.map(|table| table.name().to_owned()));
            doubts.doubts_all |= doubts.misfits.len() == known || known >= SINGLE_DOUBTS_MAX;
        }
        doubts
    }

    /// Returns the columns of a table of which all values must be seen before the query runs.
    pub(super) fn columns(&self, table: &InspectedInput, is_small: bool) -> Option<Selection> {
        let used = self.used.in_table(table.name());
        // The scans of a complete table would not lead to another plan.
        if self.doubts_all || self.misfits.contains(table.name()) || table.is_complete() {
            return Some(used);
        }
        if self.is_look && self.is_for_terminal {
            return None;
        }
        // It costs little, and then the remarks cover all of its records.
        if is_small {
            return Some(Selection::All);
        }

        if self.is_look {
            return (!table.has_only_texts(&used)).then_some(used);
        }

        let is_unchecked = table.is_undecided(&used)
            || self.uses_tags && table.has_tags(&used)
            || self.limited.contains(table.name())
            || self.skipping.contains(table.name());
        is_unchecked.then_some(used)
    }

    /// Notes the large texts that the scans of a plan may not read whole. Returns true if that is
    /// news, so that the query must be planned again.
    pub(super) fn note_scans<'t>(
        &mut self,
        plan: &Arc<dyn ExecutionPlan>,
        texts: impl Iterator<Item = &'t InspectedInput> + Clone,
    ) -> bool {
        let known = self.limited.len() + self.skipping.len();
        let limited = limited_tables(plan, false);
        self.limited.extend(
            texts
                .clone()
                .filter_map(|table| limited.get(table.name()).cloned()),
        );

        // Skipped files usually count only with their samples. But earlier releases read them whole
        // at any doubt, also about a column that is not in use, and their answers must stay.
        let has_doubts = !self.limited.is_empty() || !self.misfits.is_empty();
        for table in texts.filter(|table| !table.is_complete()) {
            let is_doubted = has_doubts
                || table.is_undecided(&Selection::All)
                || self.uses_tags && table.has_tags(&Selection::All);
            let may_change = !table.has_only_texts(&self.used.in_table(table.name()));
            if is_doubted && may_change && !scans_whole(plan, table) {
                self.skipping.insert(table.name().to_owned());
            }
        }
        self.limited.len() + self.skipping.len() > known
    }

    /// Returns true if the result has types of a table's sample that no scan checks.
    pub(super) fn stays_unchecked(&self, table: &InspectedInput) -> bool {
        self.is_look && self.is_for_terminal && !table.is_complete()
    }
}

/// Returns true for mistakes that other types of the columns would not mend.
pub(super) fn is_wrong_name(error: &DataFusionError, tables: &[InspectedInput]) -> bool {
    match error.iter().next().unwrap_or(error).find_root() {
        DataFusionError::SchemaError(problem, _) => {
            tables.iter().all(InspectedInput::has_all_columns)
                || !matches!(**problem, SchemaError::FieldNotFound { .. })
        }
        other => is_unknown_function(other),
    }
}

/// Returns the tables whose scans a limit may end early.
fn limited_tables(plan: &Arc<dyn ExecutionPlan>, is_limited: bool) -> BTreeSet<String> {
    let reads_all = plan.is::<SortExec>() || plan.is::<AggregateExec>();
    let is_limited = !reads_all && (is_limited || plan.fetch().is_some());
    match Scan::from_plan(plan).and_then(Scan::table) {
        Some(table) if is_limited => BTreeSet::from([table.name.clone()]),
        Some(_) | None => plan
            .children()
            .iter()
            .flat_map(|child| limited_tables(child, is_limited))
            .collect(),
    }
}

/// Returns true if some scan of a plan has all files of a table.
fn scans_whole(plan: &Arc<dyn ExecutionPlan>, table: &InspectedInput) -> bool {
    match Scan::from_plan(plan) {
        Some(scan) => {
            scan.table()
                .is_some_and(|scanned| scanned.name == table.name())
                && scan.bytes() == table.bytes()
        }
        None => plan
            .children()
            .iter()
            .any(|child| scans_whole(child, table)),
    }
}
