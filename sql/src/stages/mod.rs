//! Cuts the plan of a query into stages, where rows must move from one partition to another.
//!
//! DataFusion plans for partitions that run side by side in one process. Here each task runs some
//! neighbouring partitions of one stage, as if they were one. That is right only for operators
//! whose partitions share nothing. `cut` knows them by name; a query with any other runs in one
//! task.

mod buckets;
mod build_side;
mod combiner;
mod cut;
pub(crate) mod exchange;
mod identity;
mod keys;
mod local;
mod merge;
mod node;
mod outline;
mod ranges;
mod share;
mod skew;
mod sort;
mod spilling_join;
mod subqueries;
mod turns;
mod twins;
mod views;

use std::collections::BTreeSet;
use std::fmt::Write;
use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Schema, SchemaRef};
use datafusion::common::Result;
use datafusion::logical_expr::physical_planning_context::{ScalarSubqueryResults, SubqueryIndex};
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::physical_plan::{Partitioning, PhysicalExpr, displayable};
use vivat_shared::stage::{StageInput, StageSpec};
use xxhash_rust::xxh3::xxh3_64;

use self::buckets::Bucketing;
use self::cut::Cutter;
use self::keys::KeyCache;
pub(crate) use self::keys::KeyLists;
pub(crate) use self::local::Local;
use self::merge::MergeStages;
pub(crate) use self::merge::{MergeTask, Phase};
use self::node::{Node, Role};
pub(crate) use self::outline::JoinOutline;
use self::ranges::Ranging;
use crate::choices::Chooser;
use crate::differences::Suspects;
use crate::inspect::has_expression;
use crate::leaf::no_rows;
use crate::merge::Merge;
use crate::plan::has_volatile_call;
use crate::plan::logical::Logical;
use crate::plan::script::{PlanInputs, Script};
use crate::plan::usage::is_look;
use crate::removal::{OldFiles, Removal};
use crate::sink::{Layout, TableLayout};
use crate::trees::Plan;
use crate::tuning::Tuning;

/// The first line of `explain`, if the query is not divided.
pub(crate) const ONE_TASK: &str = "One task on one worker runs:";

/// How many parts the result may have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Parts {
    One,
    Several,
    /// The rows keep their order from part to part.
    Exactly(usize),
    /// The client makes one file of them. They have the rows of [`Self::One`] in the same order,
    /// and all slots encode a large result.
    Joined {
        may_scan_twice: bool,
    },
}

/// How the rows of a stage are divided for the next one.
#[derive(Debug, Clone)]
pub(crate) enum Division {
    None,
    /// By the hash of some keys, into so many partitions.
    Hash(Vec<Arc<dyn PhysicalExpr>>, usize),
    /// Not at all, but the next stage can find rows by their numbers.
    Slices,
    /// Only samples of their keys are written.
    Samples(Ranging),
    Ranges(Ranging),
    Buckets(Bucketing),
    /// Into so many partitions, which the stage of a merge chooses itself.
    Chosen(usize),
}

impl Division {
    /// Returns the number of partitions, if the parts have an index.
    fn partitions(&self) -> Option<usize> {
        match self {
            Self::None | Self::Samples(_) => None,
            Self::Hash(_, count) | Self::Chosen(count) => Some(*count),
            Self::Slices => Some(1),
            Self::Ranges(ranging) => Some(ranging.count),
            Self::Buckets(buckets) => Some(buckets.count),
        }
    }

    /// Returns its words in `explain`.
    fn explained(&self) -> String {
        match self {
            Self::None | Self::Slices => String::new(),
            Self::Hash(keys, count) => {
                format!(
                    ", divides its rows by {}",
                    Partitioning::Hash(keys.clone(), *count)
                )
            }
            Self::Chosen(count) => format!(", divides its rows into {count} partitions"),
            Self::Samples(_) => ", samples its rows".to_owned(),
            Self::Ranges(ranging) => format!(", divides its rows into {} ranges", ranging.count),
            Self::Buckets(buckets) => {
                format!(
                    ", puts its rows into buckets by {}",
                    buckets.columns.names.join(", ")
                )
            }
        }
    }
}

/// The value of a scalar subquery, which a stage has written.
#[derive(Debug, Clone)]
struct Value {
    stage: u32,
    /// Where the plan's expressions look for it.
    results: ScalarSubqueryResults,
    index: SubqueryIndex,
    data_type: DataType,
}

/// One stage.
#[derive(Debug)]
pub(crate) struct Stage {
    root: Node,
    division: Division,
    values: Vec<Value>,
    /// What it divides its rows by, if it has ranges.
    boundaries: Option<Node>,
    /// Several operators read it.
    is_shared: bool,
    /// The columns for which its tasks write [`KeyLists`].
    pub(crate) listed_keys: BTreeSet<usize>,
}

/// What the result of a statement is.
#[derive(Debug)]
pub(crate) enum Answer {
    /// The rows of the last stage.
    Rows(Layout),
    /// These lines, for `explain`.
    Lines(String),
    /// The lines in the rows of the only stage, for `explain analyze`.
    Analysis,
    /// None, because a load has found no new files, or the job only removes files.
    Nothing,
}

/// The stages of a query, each after those that it reads.
#[derive(Debug)]
pub(crate) struct Stages {
    stages: Vec<Stage>,
    whole: Plan,
    pub(crate) tuning: Tuning,
    pub(crate) answer: Answer,
    /// The table that takes the rows, if they do not become parts.
    pub(crate) table: Option<TableLayout>,
    /// What the tasks of the last stage remove from that table.
    pub(crate) removal: Option<Removal>,
    pub(crate) merge: Option<MergeStages>,
    /// The size of the query's tables.
    input_bytes: u64,
    /// The types of some table come from a sample.
    pub(crate) has_samples: bool,
    /// The query calls a function like `random`, or depends on the order in which rows arrive.
    is_volatile: bool,
    pub(crate) suspects: Suspects,
    /// Has the switches of the rules, and the last lines of `explain`.
    chooser: Chooser,
    key_cache: KeyCache,
}

impl Stages {
    /// The thread must be a deep one.
    pub(crate) async fn plan(
        script: &Script,
        plan_inputs: &PlanInputs,
        parts: Parts,
    ) -> Result<Self> {
        let files = plan_inputs.target.files;
        if files.is_some_and(|files| files.new == 0) {
            return Ok(Self::idle(script, plan_inputs));
        }
        let mut stages = if script.operation().is_some() {
            Self::idle(script, plan_inputs)
        } else if let Some(stages) = Self::divided(script, plan_inputs, parts).await? {
            stages
        } else {
            Self::undivided(script, plan_inputs)
                .await?
                .with_slices(parts)
        };
        stages.removal = Removal::plan(script, plan_inputs, stages.table.as_ref()).await?;
        if let Some(table) = &stages.table {
            if let Some(merge) = Merge::plan(script, plan_inputs, table).await? {
                stages.merge = Some(MergeStages::append(
                    merge,
                    &mut stages.stages,
                    stages.tuning,
                )?);
            }
            if parts == Parts::Several {
                buckets::add_stage(&mut stages.stages, table.planned_partition(), stages.tuning);
            }
        }

        if let Answer::Lines(_) = stages.answer {
            let mut text = new_files(plan_inputs);
            text.extend(
                stages
                    .removal
                    .take()
                    .map(|removal| removal.outline() + "\n"),
            );
            text.extend(
                stages
                    .merge
                    .take()
                    .map(|stages| stages.merge.outline() + "\n"),
            );
            text.extend(script.operation().is_none().then(|| stages.explained()));
            stages.answer = Answer::Lines(text);
            stages.stages = vec![Stage::undivided(stages.whole.clone())];
        }
        Ok(stages)
    }

    /// Returns the plan of a job that has no new rows.
    fn idle(script: &Script, plan_inputs: &PlanInputs) -> Self {
        let whole = no_rows(Arc::new(Schema::empty()));
        Self {
            stages: vec![Stage::undivided(whole.clone())],
            whole,
            tuning: plan_inputs.tuning,
            answer: if script.explains() {
                Answer::Lines(new_files(plan_inputs))
            } else {
                Answer::Nothing
            },
            table: None,
            removal: None,
            merge: None,
            input_bytes: 0,
            has_samples: false,
            is_volatile: false,
            chooser: Chooser::default(),
            key_cache: KeyCache::default(),
            suspects: script.suspects(),
        }
    }

    async fn divided(
        script: &Script,
        plan_inputs: &PlanInputs,
        parts: Parts,
    ) -> Result<Option<Self>> {
        if plan_inputs.tuning.is_one_task() {
            return Ok(None);
        }
        let logical = script.logical(plan_inputs).await?;
        // Each task would read the first rows of its own split, and only one has the wanted ones.
        if is_look(logical.query()) {
            return Ok(None);
        }
        let mut stages = Self::new(script, &logical, plan_inputs).await?;
        let cutter = Cutter::new(plan_inputs.tuning, stages.is_volatile);
        let cut = cutter.cut(&stages.whole, parts);
        Ok(cut.map(|mut cut| {
            keys::add_key_filters(&mut cut);
            ranges::add_stages(&mut cut, plan_inputs.tuning);
            keys::add_stages(&mut cut, plan_inputs.tuning);
            turns::refine_partitions(&mut cut, plan_inputs.tuning);
            subqueries::drop_unused_values(&mut cut);
            stages.stages = cut;
            stages
        }))
    }

    async fn undivided(script: &Script, plan_inputs: &PlanInputs) -> Result<Self> {
        let plan_inputs = PlanInputs {
            tuning: plan_inputs.tuning.in_one_task(),
            ..plan_inputs.clone()
        };
        Self::new(script, &script.logical(&plan_inputs).await?, &plan_inputs).await
    }

    /// Adds a stage that divides the rows of the only task, if a number of parts is wanted.
    fn with_slices(mut self, parts: Parts) -> Self {
        if let (Parts::Exactly(count @ 2..), Answer::Rows(_)) = (parts, &self.answer) {
            self.stages[0].division = Division::Slices;
            let slices = Node::leaf(
                &self.whole,
                Role::Slices {
                    stage: 0,
                    count,
                    is_exact: true,
                },
            );
            self.stages.push(Stage::new(slices));
        }
        self
    }

    async fn new(script: &Script, logical: &Logical, plan_inputs: &PlanInputs) -> Result<Self> {
        let (plan, answer) = match &logical.plan {
            LogicalPlan::Explain(explain) => (&*explain.plan, Answer::Lines(String::new())),
            plan @ LogicalPlan::Analyze(_) => (plan, Answer::Analysis),
            plan => (plan, Answer::Rows(logical.layout.clone())),
        };
        let whole = logical.physical(plan).await?;
        let is_volatile =
            has_expression(&logical.plan, Expr::is_volatile_node)? || has_volatile_call(&whole)?;
        Ok(Self {
            stages: vec![Stage::undivided(whole.clone())],
            table: logical.table_layout(
                script.table.as_ref(),
                &whole.schema(),
                &plan_inputs.target,
            )?,
            whole,
            tuning: plan_inputs.tuning,
            answer,
            removal: None,
            merge: None,
            input_bytes: plan_inputs.tables.iter().map(|table| table.bytes()).sum(),
            has_samples: plan_inputs.tables.iter().any(|table| !table.is_complete),
            is_volatile,
            chooser: Chooser::from_state(&logical.state).finished(),
            key_cache: KeyCache::default(),
            suspects: script.suspects(),
        })
    }

    /// Returns the plan before it was cut.
    pub(crate) fn whole(&self) -> &Plan {
        &self.whole
    }

    /// Returns the files of the table, if the job may remove some of them.
    pub(crate) fn old_files(&self) -> Option<&OldFiles> {
        match &self.merge {
            Some(stages) => stages.merge.old.as_ref(),
            None => self.removal.as_ref()?.old.as_ref(),
        }
    }

    /// Returns a stage, and whether it is the last.
    pub(crate) fn get(&self, number: u32) -> Option<(&Stage, bool)> {
        let stage = self.stages.get(number as usize)?;
        Some((stage, number as usize + 1 == self.stages.len()))
    }

    /// Returns true if several tasks can run with these operators, also at once.
    pub(crate) fn can_be_shared(&self) -> bool {
        self.stages
            .iter()
            .all(|stage| stage.root.role != Role::Undivided)
    }

    /// Returns what masters must know.
    pub(crate) fn specs(&self) -> Vec<StageSpec> {
        let mut specs: Vec<_> = self
            .stages
            .iter()
            .map(|stage| stage.spec(&self.stages, self.tuning))
            .collect();
        if let (Some(merge), Some(last)) = (&self.merge, specs.last_mut()) {
            merge.add_inputs_of_rewrite(&mut last.inputs);
        }
        let (Some(old), Some(last)) = (self.old_files(), specs.last_mut()) else {
            return specs;
        };
        // Each share of the old files needs its task, so masters must not merge them.
        if let tasks @ 2.. = u32::try_from(old.shares.len()).unwrap_or(u32::MAX) {
            last.tasks_max = last.tasks(self.input_bytes).max(tasks);
            last.merging = None;
        }
        specs
    }

    /// Tells whether two workers have made the same plan.
    pub(crate) fn digest(&self) -> u64 {
        // A task that is alone has nobody to agree with.
        if self.can_be_shared() {
            xxh3_64(self.explained().as_bytes())
        } else {
            0
        }
    }

    fn explained(&self) -> String {
        if !self.can_be_shared() {
            return format!(
                "{ONE_TASK}\n{}{}",
                displayable(self.whole.as_ref()).indent(false),
                self.chooser.explained()
            );
        }
        let mut text = String::new();
        for (number, stage) in (1..).zip(&self.stages) {
            let spec = stage.spec(&self.stages, self.tuning);
            let tasks = match (spec.tasks_max, spec.merging) {
                (1, _) => "one task".to_owned(),
                (tasks, None) => format!("{tasks} tasks"),
                (tasks, Some(_)) => format!("up to {tasks} tasks"),
            };
            let division = stage.division.explained();
            let _infallible = writeln!(text, "Stage {number}: {tasks}{division}");
            stage.root.explain(1, &mut text);
        }
        text + &self.chooser.explained()
    }
}

impl Stage {
    fn new(root: Node) -> Self {
        Self {
            root,
            division: Division::None,
            values: Vec::new(),
            boundaries: None,
            is_shared: false,
            listed_keys: BTreeSet::new(),
        }
    }

    fn undivided(plan: Plan) -> Self {
        Self::new(Node::leaf(&plan, Role::Undivided))
    }

    pub(crate) fn schema(&self) -> SchemaRef {
        self.root.plan.schema()
    }

    pub(crate) fn merge_phase(&self) -> Option<Phase> {
        if let Role::MergePhase { phase, .. } = self.root.role {
            Some(phase)
        } else {
            None
        }
    }

    pub(crate) fn tasks_max(&self, tuning: Tuning) -> u32 {
        let partitions = u32::try_from(self.root.partitions()).unwrap_or(u32::MAX);
        // The samples of a sort have fewer columns than its rows, and need the same tasks for ties.
        let is_of_sort = matches!(self.division, Division::Samples(_) | Division::Ranges(_));
        let columns = self.root.scanned_columns().filter(|_| !is_of_sort);
        let tasks = columns.map_or(partitions, |columns| {
            tuning.column_tasks(partitions, columns)
        });
        if self.root.probing().is_some() {
            tasks.min(tuning.probing_tasks(partitions))
        } else {
            tasks
        }
    }

    fn spec(&self, all: &[Self], tuning: Tuning) -> StageSpec {
        let value = |value: &Value| StageInput {
            stage: value.stage,
            is_whole: true,
        };
        let mut inputs: Vec<StageInput> = self.values.iter().map(value).collect();
        self.root.inputs(false, &mut inputs);
        if let Some(boundaries) = &self.boundaries {
            boundaries.inputs(true, &mut inputs);
        }
        let parts = inputs
            .iter()
            .filter(|input| !input.is_whole)
            .map(|input| all[input.stage as usize].tasks_max(tuning))
            .sum();
        StageSpec {
            tasks_max: self.tasks_max(tuning),
            inputs,
            merging: if self.root.only_writes() {
                Some(tuning.writing())
            } else {
                tuning
                    .merging(parts)
                    .filter(|_| self.root.may_merge() || self.root.only_reads_parts())
            },
        }
    }
}

/// Puts a stage before the one with this number.
fn insert(stages: &mut Vec<Stage>, number: u32, stage: Stage) {
    let change = |read: &mut u32| *read += u32::from(*read >= number);
    for later in &mut stages[number as usize..] {
        later.root.renumber(&change);
        later
            .boundaries
            .iter_mut()
            .for_each(|node| node.renumber(&change));
        later
            .values
            .iter_mut()
            .for_each(|value| change(&mut value.stage));
    }
    stages.insert(number as usize, stage);
}

/// Returns the first line of `explain` for a load of only new files.
fn new_files(plan_inputs: &PlanInputs) -> String {
    let files = plan_inputs.target.files;
    files.map_or_else(String::new, |files| {
        vivat_shared::table_output::new_files(files.new, files.loaded) + "\n"
    })
}
