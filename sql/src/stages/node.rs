//! The operators of a stage, and what each does in a task.

use std::fmt::Write;
use std::sync::Arc;

use datafusion::datasource::physical_plan::ParquetSource;
use datafusion::datasource::source::DataSourceExec;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::displayable;
use vivat_shared::stage::StageInput;

use super::keys::KeyFilter;
use super::{Phase, Plan};
use crate::source::Scan;
use crate::tuning::ScannedColumns;

/// An operator in a stage.
#[derive(Debug, Clone)]
pub(super) struct Node {
    pub(super) plan: Plan,
    pub(super) role: Role,
    pub(super) children: Vec<Node>,
    /// Only scans have some, and the stage that collects their keys.
    pub(super) key_filters: Vec<KeyFilter>,
}

/// What an operator does in a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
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
    /// It reads one of so many slices of a stage's rows, which have no order but that of its parts.
    /// Unless the count is exact, a small output gets fewer slices.
    Slices {
        stage: u32,
        count: usize,
        is_exact: bool,
    },
    /// It sorts the [ranges](super::ranges) of one of so many parts of the result.
    Ranges { stage: u32, count: usize },
    /// It chooses the boundaries of these ranges among a stage's samples.
    Boundaries(u32),
    /// Each task collects the keys of one of its filters, for the scans of later stages.
    KeySets,
    /// It reads its share of so many [buckets](super::buckets), each as a partition.
    Buckets { stage: u32, count: usize },
    /// It is a stage of `--merge-on`. Its children only name the stages that it reads.
    MergePhase { phase: Phase, tasks: usize },
    /// It is all of the query, as DataFusion would run it.
    Undivided,
}

impl Role {
    /// Returns the stage whose output it reads.
    pub(super) fn stage(mut self) -> Option<u32> {
        self.stage_mut().copied()
    }

    pub(super) fn stage_mut(&mut self) -> Option<&mut u32> {
        match self {
            Self::Partitions(stage)
            | Self::Parts(stage)
            | Self::Whole(stage)
            | Self::Merge(stage)
            | Self::Boundaries(stage)
            | Self::Slices { stage, .. }
            | Self::Ranges { stage, .. }
            | Self::Buckets { stage, .. } => Some(stage),
            Self::Each
            | Self::Broadcast
            | Self::FirstTask
            | Self::Union
            | Self::Interleave
            | Self::Scan { .. }
            | Self::Source
            | Self::KeySets
            | Self::MergePhase { .. }
            | Self::Undivided => None,
        }
    }
}

impl Node {
    pub(super) fn new(plan: &Plan, role: Role, children: Vec<Self>) -> Self {
        Self {
            plan: plan.clone(),
            role,
            children,
            key_filters: Vec::new(),
        }
    }

    pub(super) fn leaf(plan: &Plan, role: Role) -> Self {
        Self::new(plan, role, Vec::new())
    }

    /// Returns a node that reads all that a stage has written. It has the columns of `plan`.
    pub(super) fn all_of(stage: u32, plan: &Plan) -> Self {
        let all: Plan = Arc::new(CoalescePartitionsExec::new(plan.clone()));
        Self::leaf(&all, Role::Whole(stage))
    }

    pub(super) fn partitions(&self) -> usize {
        match self.role {
            Role::Undivided | Role::Whole(_) | Role::Merge(_) => 1,
            Role::Slices { count, .. }
            | Role::Ranges { count, .. }
            | Role::Buckets { count, .. } => count,
            Role::MergePhase { tasks, .. } => tasks,
            Role::KeySets => self.key_filters.len(),
            Role::Each if let [input] = &self.children[..] => input.partitions(),
            _ => self.plan.properties().partitioning.partition_count(),
        }
    }

    /// Returns true if its partitions come from hashing alone, and no order of theirs is needed.
    pub(super) fn may_merge(&self) -> bool {
        match self.role {
            Role::Each | Role::Interleave => self.children.iter().all(Self::may_merge),
            Role::Broadcast => self.children.iter().skip(1).all(Self::may_merge),
            Role::Partitions(_) => self.plan.properties().output_ordering().is_none(),
            Role::MergePhase { phase, .. } => phase == Phase::Match,
            _ => false,
        }
    }

    /// Returns true if it reads the parts of one stage, and needs no order of theirs.
    pub(super) fn only_reads_parts(&self) -> bool {
        match (self.role, &self.children[..]) {
            (Role::Each, [input]) => input.only_reads_parts(),
            (Role::Parts(_), _) => self.plan.properties().output_ordering().is_none(),
            _ => false,
        }
    }

    /// Returns true if it writes a stage's rows into files, with as many tasks as their size needs.
    pub(super) fn only_writes(&self) -> bool {
        match (self.role, &self.children[..]) {
            (Role::Buckets { .. }, _) => true,
            (Role::Slices { is_exact, .. }, _) => !is_exact,
            (Role::Each, [input]) => input.only_writes(),
            _ => false,
        }
    }

    /// If it joins the splits of one scan with all of other stages' outputs, and no order of the
    /// splits is needed, returns the size of the scan, and those stages.
    pub(super) fn probing(&self) -> Option<(u64, Vec<u32>)> {
        let (scan, broadcasts) = self.only_scan()?;
        let bytes = Scan::from_plan(scan)?.bytes();
        (!broadcasts.is_empty()).then_some((bytes, broadcasts))
    }

    /// Returns what it decodes, if a task may take any splits of one scan of Parquet.
    pub(super) fn scanned_columns(&self) -> Option<ScannedColumns> {
        let (scan, _) = self.only_scan()?;
        let (config, _) = scan
            .downcast_ref::<DataSourceExec>()?
            .downcast_to_file_source::<ParquetSource>()?;
        Some(ScannedColumns {
            file_bytes: Scan::from_plan(scan)?.bytes(),
            used: config.file_source().projection()?.column_indices().len() as u64,
            stored: config.file_schema().fields().len() as u64,
        })
    }

    /// If its partitions are those of one scan without an order, returns that scan, and the stages
    /// that are broadcast to it.
    fn only_scan(&self) -> Option<(&Plan, Vec<u32>)> {
        let (mut node, mut broadcasts) = (self, Vec::new());
        loop {
            node = match (node.role, &node.children[..]) {
                (Role::Each, [input]) => input,
                (Role::Broadcast, [build, probe]) => {
                    broadcasts.extend(build.role.stage());
                    probe
                }
                _ => break,
            };
        }
        let is_free = node.plan.properties().output_ordering().is_none();
        (is_free && matches!(node.role, Role::Scan { .. })).then_some((&node.plan, broadcasts))
    }

    /// Returns a copy whose scans do not count their rows once more.
    pub(super) fn uncounted(&self) -> Self {
        Self {
            role: match self.role {
                Role::Scan { .. } => Role::Scan { is_counted: false },
                other => other,
            },
            children: self.children.iter().map(Self::uncounted).collect(),
            plan: self.plan.clone(),
            key_filters: self.key_filters.clone(),
        }
    }

    /// Changes the number of each stage that it reads.
    pub(super) fn renumber(&mut self, change: &dyn Fn(&mut u32)) {
        self.role.stage_mut().into_iter().for_each(change);
        for filter in &mut self.key_filters {
            filter.renumber(change);
        }
        for child in &mut self.children {
            child.renumber(change);
        }
    }

    pub(super) fn inputs(&self, is_whole: bool, inputs: &mut Vec<StageInput>) {
        for filter in &self.key_filters {
            filter.inputs(inputs);
        }
        if let Some(stage) = self.role.stage() {
            let is_divided =
                matches!(self.role, Role::Partitions(_) | Role::Parts(_)) || self.only_writes();
            let is_whole = is_whole || !is_divided;
            let input = StageInput { stage, is_whole };
            if !is_whole || !inputs.contains(&input) {
                inputs.push(input);
            }
        }
        for (number, child) in self.children.iter().enumerate() {
            let is_broadcast = self.role == Role::Broadcast && number == 0;
            child.inputs(is_whole || is_broadcast, inputs);
        }
    }

    pub(super) fn explain(&self, depth: usize, text: &mut String) {
        let own = displayable(self.plan.as_ref()).one_line().to_string();
        let (indent, own) = ("  ".repeat(depth), own.trim_end());
        let _infallible = match self.role {
            Role::Partitions(stage) => {
                writeln!(text, "{indent}its partitions of stage {}", stage + 1)
            }
            Role::Parts(stage) => writeln!(text, "{indent}its parts of stage {}", stage + 1),
            Role::Whole(stage) => writeln!(text, "{indent}all of stage {}", stage + 1),
            Role::Merge(stage) => writeln!(text, "{indent}{own}, over stage {}", stage + 1),
            Role::Slices { stage, .. } => {
                writeln!(text, "{indent}its slice of stage {}", stage + 1)
            }
            Role::Ranges { stage, .. } => {
                writeln!(
                    text,
                    "{indent}{own}, over each of its ranges of stage {}",
                    stage + 1
                )
            }
            Role::Boundaries(stage) => {
                writeln!(
                    text,
                    "{indent}boundaries from the samples of stage {}",
                    stage + 1
                )
            }
            Role::KeySets => {
                for filter in &self.key_filters {
                    let _infallible =
                        writeln!(text, "{indent}the keys {}", filter.source.explained());
                }
                return;
            }
            Role::Buckets { stage, .. } => {
                writeln!(text, "{indent}its buckets of stage {}", stage + 1)
            }
            Role::MergePhase { phase, .. } => writeln!(text, "{indent}{phase}"),
            Role::FirstTask => writeln!(text, "{indent}in one task: {own}"),
            _ => writeln!(text, "{indent}{own}"),
        };
        for filter in &self.key_filters {
            let _infallible = writeln!(text, "{indent}  {}", filter.explained());
        }
        self.children
            .iter()
            .for_each(|child| child.explain(depth + 1, text));
    }
}
