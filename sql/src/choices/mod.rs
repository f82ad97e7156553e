//! Chooses among plans that give the same answer, by estimates of their rows.
//!
//! Every worker must make the same choices. So a rule reads only the query and its
//! [`PlanInputs`](crate::plan::script::PlanInputs). It has no clock, and never depends on the order
//! of a hash set. Each choice is a line of `explain`, and thus a part of the plan's digest.
//!
//! `dialect/passes.rs` calls the rules.

pub(crate) mod distinct_pairs;
mod estimate;
pub(crate) mod expressions;
pub(crate) mod join_order;
pub(crate) mod keys_first;
pub(crate) mod or_union;
pub(crate) mod range_join;
pub(crate) mod rollup_once;
mod samples;
pub(crate) mod shared_with;
mod switches;

use std::sync::Arc;

use datafusion::catalog::Session;
use datafusion::common::Result;
use datafusion::logical_expr::{LogicalPlan, MaterializedCtePlan};
use datafusion::prelude::SessionContext;
use parking_lot::Mutex;
use vivat_shared::shown::thousands;

pub(crate) use self::estimate::Estimate;
use self::estimate::Estimator;
pub(crate) use self::samples::Samples;
use self::switches::Switch;
pub(crate) use self::switches::{Rule, Switches};
use crate::source::SampledCounts;

/// Gives the rules of one plan their switches and estimates, and collects their choices.
#[derive(Debug, Default)]
pub(crate) struct Chooser {
    switches: Switches,
    estimator: Estimator,
    lines: Mutex<Vec<String>>,
}

impl Chooser {
    pub(crate) fn new(switches: Switches, samples: Samples) -> Self {
        Self {
            switches,
            estimator: Estimator::new(samples),
            ..Self::default()
        }
    }

    /// Lets all passes and scans of a session find this chooser.
    pub(crate) fn install(self, session: &SessionContext) {
        let chooser = Arc::new(self);
        let state = session.state_ref();
        let mut state = state.write();
        state.config_mut().set_extension(chooser.clone());
        let counts = SampledCounts(Box::new(move |table, column| {
            chooser.estimator.sampled_distinct(table, column)
        }));
        state.config_mut().set_extension(Arc::new(counts));
    }

    /// Returns the chooser of a script's session. Other sessions get one without samples.
    pub(crate) fn from_state(state: &dyn Session) -> Arc<Self> {
        state.config().get_extension().unwrap_or_default()
    }

    /// Returns what a finished plan keeps: the switches and choices, but no samples or inputs.
    pub(crate) fn finished(&self) -> Self {
        Self {
            switches: self.switches,
            lines: Mutex::new(self.lines.lock().clone()),
            ..Self::default()
        }
    }

    pub(crate) fn is_on(&self, rule: Rule) -> bool {
        self.switches.get(rule) != Switch::Off
    }

    /// Returns true if a rule is to be applied. `gains` is what the estimates say.
    pub(crate) fn accepts(&self, rule: Rule, gains: bool) -> bool {
        match self.switches.get(rule) {
            Switch::Off => false,
            Switch::On => gains,
            Switch::Always => true,
        }
    }

    /// Estimates the output of a plan. In the plan attempt, this may read samples.
    pub(crate) fn estimate(&self, plan: &LogicalPlan) -> Estimate {
        self.estimator.estimate(plan)
    }

    /// Lets the estimates for parts of a plan see the materialized tables around them.
    pub(crate) fn add_common_tables(&self, plan: &LogicalPlan) -> Result<()> {
        self.estimator.add_common_tables(plan)
    }

    /// Records a choice for `explain`.
    pub(crate) fn note(&self, rule: Rule, what: &str, rows: u64) {
        crate::probe::note_choice(rule);
        let unit = if rows == 1 { "row" } else { "rows" };
        let line = format!("  {rule}: {what}, about {} {unit}\n", thousands(rows));
        let mut lines = self.lines.lock();
        if !lines.contains(&line) {
            lines.push(line);
        }
    }

    /// Returns the last lines of `explain`, or nothing if no rule has applied.
    pub(crate) fn explained(&self) -> String {
        let lines = self.lines.lock();
        if lines.is_empty() {
            return String::new();
        }
        format!("Choices:\n{}", lines.concat())
    }
}

/// Returns a name for the rows of a plan: its alias, or that of its first table.
pub(crate) fn label(plan: &LogicalPlan) -> String {
    match plan {
        // DataFusion gives subqueries names like `__correlated_sq_1`.
        LogicalPlan::SubqueryAlias(alias) if !alias.alias.table().starts_with("__") => {
            alias.alias.table().to_owned()
        }
        LogicalPlan::TableScan(scan) => scan.table_name.table().to_owned(),
        LogicalPlan::MaterializedCte(MaterializedCtePlan::Scan(scan)) => scan.name.clone(),
        _ => plan
            .inputs()
            .first()
            .map_or_else(|| "values".to_owned(), |input| label(input)),
    }
}
