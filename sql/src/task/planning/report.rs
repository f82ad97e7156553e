//! Makes the report of a finished plan: its stages, and the remarks on what it has read.

use vivat_engine::{EngineError, PlanReport};
use vivat_shared::attempt::counters::MAP_INPUT_BYTES;
use vivat_shared::details::{AbsentColumn, Observations};
use vivat_shared::table_remark::{TableRemark, Topic};

use super::Planner;
use crate::leaf::is_always_empty;
use crate::plan::script::PlanInputs;
use crate::plan::usage::UsedColumns;
use crate::stages::Stages;
use crate::task::stored_plan::StoredPlan;

impl Planner<'_> {
    /// Returns the remarks on texts that have become one number, in the columns that are in use.
    fn merged_texts(&self) -> Result<Vec<TableRemark>, EngineError> {
        let remarks_on = |used: &UsedColumns| -> Vec<TableRemark> {
            self.tables
                .iter()
                .flat_map(|table| table.merged_texts(&used.in_table(table.name())))
                .collect()
        };
        // Finding the uses plans the query again, so that is done only for a remark.
        let all = remarks_on(&UsedColumns::default());
        if all.is_empty() || self.script.describes() {
            return Ok(all);
        }
        let logical = self.runtime.plan(self.script.logical(&self.inputs()?))?;
        Ok(logical.map_or(all, |logical| {
            remarks_on(&UsedColumns::from_plan(logical.query()))
        }))
    }

    pub(super) fn report(
        &self,
        plan_inputs: PlanInputs,
        stages: &Stages,
        asked_versions: Vec<(String, Option<u64>)>,
    ) -> Result<PlanReport, EngineError> {
        let mut observed = Observations::default();
        for table in &self.tables {
            observed.merge(&table.observations(self.doubts.is_look));
        }
        if let Some(removal) = &stages.removal
            && let Some(old) = &removal.old
        {
            observed.count(&[(MAP_INPUT_BYTES.to_owned(), old.read_bytes())].into());
        }
        let details = &mut observed.details;
        let remarks = self.script.text_values.uses().remarks;
        details.extend(remarks.into_iter().filter(TableRemark::is_doubt));
        details.merge(&self.as_written.details());
        details.extend(self.merged_texts()?);
        // The optimizer has computed the constants.
        details.extend(stages.suspects.remarks());
        if self
            .tables
            .iter()
            .any(|table| self.doubts.stays_unchecked(table))
        {
            details.add(&TableRemark::new(Topic::FirstRecords, "", ["", ""]));
        }

        if stages.merge.is_none()
            && let Some(table) = &stages.table
        {
            details.extend(table.absent_columns().map(|field| AbsentColumn {
                name: field.name().clone(),
            }));
        }
        if let Some(table) = &stages.table
            && plan_inputs.target.definition.is_none()
            && plan_inputs.target.replaced.is_none()
            && self
                .tables
                .iter()
                .any(|table| table.is_text() && table.bytes() > 0)
        {
            details.merge(&table.guessed_types(&self.guessed_columns));
        }

        let digest = stages.digest();
        Ok(PlanReport {
            stages: stages.specs(),
            operators: stages.operators(),
            keys: stages.keys(&plan_inputs),
            is_survey: false,
            source: None,
            asked_versions,
            is_always_empty: is_always_empty(stages.whole()),
            plan: StoredPlan {
                plan_inputs,
                digest,
            }
            .encode()?,
            counters: observed.counters,
            details: observed.details,
        })
    }
}
