//! Cuts the plan of a query into stages, where rows must move from one partition to another.
//!
//! DataFusion plans for partitions that run side by side in one process. Here each task runs some
//! neighbouring partitions of one stage, as if they were one. That is right only for operators
//! whose partitions share nothing. `cut` knows them by name; a query with any other runs in one
//! task.

mod cut;
pub(crate) mod exchange;
mod leaf;
mod local;

use std::fmt::Write;
use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::LogicalPlan;
use datafusion::logical_expr::physical_planning_context::{ScalarSubqueryResults, SubqueryIndex};
use datafusion::physical_plan::{ExecutionPlan, Partitioning, displayable};
use vivat_shared::stage::{StageInput, StageSpec};
use xxhash_rust::xxh3::xxh3_64;

use self::cut::Cutter;
pub(crate) use self::local::Local;
use crate::plan::script::{Logical, PlanInputs, Script};
use crate::plan::tuning::Tuning;
use crate::sink::Layout;

type Plan = Arc<dyn ExecutionPlan>;

/// The first line of `explain`, if the query is not divided.
pub(crate) const ONE_TASK: &str = "One task on one worker runs:";

/// How many parts the result may have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Parts {
    One,
    Several,
}

/// An operator in a stage.
#[derive(Debug)]
struct Node {
    plan: Plan,
    role: Role,
    children: Vec<Node>,
}

/// What an operator does in a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Role {
    /// It runs over the task's partitions of its children.
    Each,
    /// The same, but every task reads all of the first child.
    Broadcast,
    /// It needs all of both children, so the first task does all its work.
    FirstTask,
    /// Its partitions are those of its children, one after the other.
    Union,
    /// Each of its partitions is that of all its children.
    Interleave,
    /// It reads splits of a table.
    Scan { is_counted: bool },
    /// It makes its rows itself.
    Source,
    /// It reads the task's partitions of a stage's output.
    Partitions(u32),
    /// It reads the task's share of the parts of a stage's output.
    Parts(u32),
    /// It reads all of a stage's output.
    Whole(u32),
    /// It merges the sorted parts of a stage's output.
    Merge(u32),
    /// It is all of the query, as DataFusion would run it.
    Undivided,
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
    /// How its rows are divided for the next stage; `None` for one partition.
    pub(crate) hashing: Option<Partitioning>,
    values: Vec<Value>,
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
}

/// The stages of a query, in the order in which they run.
#[derive(Debug)]
pub(crate) struct Stages {
    stages: Vec<Stage>,
    whole: Plan,
    pub(crate) tuning: Tuning,
    pub(crate) answer: Answer,
    /// The types of some table come from a sample.
    pub(crate) has_samples: bool,
}

impl Stages {
    /// The thread must be a deep one.
    pub(crate) async fn plan(
        script: &Script,
        plan_inputs: &PlanInputs,
        parts: Parts,
    ) -> Result<Self> {
        let mut stages = match Self::divided(script, plan_inputs, parts).await? {
            Some(stages) => stages,
            None => Self::undivided(script, plan_inputs).await?,
        };
        if let Answer::Lines(_) = stages.answer {
            stages.answer = Answer::Lines(stages.explained());
            stages.stages = vec![Stage::undivided(stages.whole.clone())];
        }
        Ok(stages)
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
        let mut stages = Self::new(&logical, plan_inputs).await?;
        let cutter = Cutter::new(plan_inputs.tuning, is_volatile(&logical.plan)?);
        let cut = cutter.cut(&stages.whole, parts);
        Ok(cut.map(|cut| {
            stages.stages = cut;
            stages
        }))
    }

    async fn undivided(script: &Script, plan_inputs: &PlanInputs) -> Result<Self> {
        let plan_inputs = PlanInputs {
            tuning: plan_inputs.tuning.in_one_task(),
            ..plan_inputs.clone()
        };
        Self::new(&script.logical(&plan_inputs).await?, &plan_inputs).await
    }

    async fn new(logical: &Logical, plan_inputs: &PlanInputs) -> Result<Self> {
        let (plan, answer) = match &logical.plan {
            LogicalPlan::Explain(explain) => (&*explain.plan, Answer::Lines(String::new())),
            plan @ LogicalPlan::Analyze(_) => (plan, Answer::Analysis),
            plan => (plan, Answer::Rows(logical.layout.clone())),
        };
        let whole = logical.physical(plan).await?;
        Ok(Self {
            stages: vec![Stage::undivided(whole.clone())],
            whole,
            tuning: plan_inputs.tuning,
            answer,
            has_samples: plan_inputs.tables.iter().any(|table| !table.is_complete),
        })
    }

    /// Returns the plan before it was cut.
    pub(crate) fn whole(&self) -> &Plan {
        &self.whole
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
        self.stages
            .iter()
            .map(|stage| stage.spec(self.tuning))
            .collect()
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
                "{ONE_TASK}\n{}",
                displayable(self.whole.as_ref()).indent(false)
            );
        }
        let mut text = String::new();
        for (number, stage) in (1..).zip(&self.stages) {
            let spec = stage.spec(self.tuning);
            let tasks = match (spec.tasks_max, spec.merging) {
                (1, _) => "one task".to_owned(),
                (tasks, None) => format!("{tasks} tasks"),
                (tasks, Some(_)) => format!("up to {tasks} tasks"),
            };
            let hashing = stage
                .hashing
                .as_ref()
                .map(|hashing| format!(", divides its rows by {hashing}"))
                .unwrap_or_default();
            let _infallible = writeln!(text, "Stage {number}: {tasks}{hashing}");
            stage.root.explain(1, &mut text);
        }
        text
    }
}

impl Stage {
    fn undivided(plan: Plan) -> Self {
        Self {
            root: Node::leaf(&plan, Role::Undivided),
            hashing: None,
            values: Vec::new(),
        }
    }

    fn spec(&self, tuning: Tuning) -> StageSpec {
        let value = |value: &Value| StageInput {
            stage: value.stage,
            is_whole: true,
        };
        let mut inputs: Vec<StageInput> = self.values.iter().map(value).collect();
        self.root.inputs(false, &mut inputs);
        let partitions = u32::try_from(self.root.partitions()).unwrap_or(u32::MAX);
        StageSpec {
            tasks_max: if self.root.probes_with_scan(false) {
                tuning.probing_tasks(partitions)
            } else {
                partitions
            },
            inputs,
            merging: tuning.merging.filter(|_| self.root.may_merge()),
        }
    }
}

impl Node {
    fn leaf(plan: &Plan, role: Role) -> Self {
        Self {
            plan: plan.clone(),
            role,
            children: Vec::new(),
        }
    }

    fn partitions(&self) -> usize {
        match self.role {
            Role::Undivided | Role::Whole(_) | Role::Merge(_) => 1,
            _ => self.plan.properties().partitioning.partition_count(),
        }
    }

    /// Returns true if its partitions come from hashing alone, and no order of theirs is needed.
    fn may_merge(&self) -> bool {
        match self.role {
            Role::Each | Role::Interleave => self.children.iter().all(Self::may_merge),
            Role::Broadcast => self.children.iter().skip(1).all(Self::may_merge),
            Role::Partitions(_) => self.plan.properties().output_ordering().is_none(),
            _ => false,
        }
    }

    /// Returns true if it joins the splits of one scan with all of another stage's output, and no
    /// order of the splits is needed.
    fn probes_with_scan(&self, has_broadcast: bool) -> bool {
        match (self.role, &self.children[..]) {
            (Role::Each, [input]) => input.probes_with_scan(has_broadcast),
            (Role::Broadcast, [build, probe]) => {
                probe.probes_with_scan(has_broadcast || matches!(build.role, Role::Whole(_)))
            }
            (Role::Scan { .. }, _) => {
                has_broadcast && self.plan.properties().output_ordering().is_none()
            }
            _ => false,
        }
    }

    fn inputs(&self, is_whole: bool, inputs: &mut Vec<StageInput>) {
        if let Role::Partitions(stage)
        | Role::Parts(stage)
        | Role::Whole(stage)
        | Role::Merge(stage) = self.role
        {
            let is_whole = is_whole || self.role != Role::Partitions(stage);
            inputs.push(StageInput { stage, is_whole });
        }
        for (number, child) in self.children.iter().enumerate() {
            let is_broadcast = self.role == Role::Broadcast && number == 0;
            child.inputs(is_whole || is_broadcast, inputs);
        }
    }

    fn explain(&self, depth: usize, text: &mut String) {
        let own = displayable(self.plan.as_ref()).one_line().to_string();
        let (indent, own) = ("  ".repeat(depth), own.trim_end());
        let _infallible = match self.role {
            Role::Partitions(stage) => {
                writeln!(text, "{indent}its partitions of stage {}", stage + 1)
            }
            Role::Parts(stage) => writeln!(text, "{indent}its parts of stage {}", stage + 1),
            Role::Whole(stage) => writeln!(text, "{indent}all of stage {}", stage + 1),
            Role::Merge(stage) => writeln!(text, "{indent}{own}, over stage {}", stage + 1),
            Role::FirstTask => writeln!(text, "{indent}in one task: {own}"),
            _ => writeln!(text, "{indent}{own}"),
        };
        self.children
            .iter()
            .for_each(|child| child.explain(depth + 1, text));
    }
}

/// Returns true if two runs of some part of the query may give other rows.
fn is_volatile(plan: &LogicalPlan) -> Result<bool> {
    let ended = plan.apply_with_subqueries(|plan| {
        plan.apply_expressions(|expr| {
            if expr.is_volatile() {
                Ok(TreeNodeRecursion::Stop)
            } else {
                Ok(TreeNodeRecursion::Continue)
            }
        })
    })?;
    Ok(ended == TreeNodeRecursion::Stop)
}
