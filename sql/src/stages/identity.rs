//! Gives each stage a key, by which a later plan of the same step recognizes it.
//!
//! Stages with equal keys can stand in for each other. So a key covers the operators, the tables
//! that they scan, the division of the rows, and the keys of the stages that they read. It leaves
//! out what only decides how the rows are computed: the number of tasks, and the use of memory.
//! It also leaves out the lists of join keys, because their reader can do without them.

use std::collections::BTreeMap;
use std::fmt::{self, Display, Write};
use std::sync::Arc;

use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_plan::DisplayFormatType;
use xxhash_rust::xxh3::{Xxh3, xxh3_64};

use super::{Division, Node, Role, Stage, Stages};
use crate::plan::script::PlanInputs;
use crate::source::Scan;
use crate::stored::PLANNER;

impl Stages {
    /// Returns a key for each stage. Returns none if no stage could be kept.
    pub(crate) fn keys(&self, plan_inputs: &PlanInputs) -> Vec<u64> {
        if self.stages.len() == 1 {
            return Vec::new();
        }
        self.distinct_keys(plan_inputs).unwrap_or_default()
    }

    fn distinct_keys(&self, plan_inputs: &PlanInputs) -> Option<Vec<u64>> {
        let tables = plan_inputs
            .tables
            .iter()
            .map(|table| Some((table.name.as_str(), hash(&(table, table.samples()))?)))
            .collect::<Option<BTreeMap<_, _>>>()?;
        let hashes = InputHashes {
            common: hash(&(
                PLANNER,
                plan_inputs.now_ns,
                &plan_inputs.target.definition,
                &plan_inputs.target.source,
            ))?,
            whole_plan: hash(&(
                &tables,
                plan_inputs.tuning.shape(),
                &self.chooser.explained(),
            ))?,
            rewritten: hash(&(&plan_inputs.rewritten, &plan_inputs.target.deleted_keys))?,
            tables,
        };
        let mut texts = Vec::new();
        for stage in &self.stages {
            let mut hasher = StageHasher {
                hashes: &hashes,
                earlier: &texts,
                state: Xxh3::new(),
            };
            hasher.stage(stage)?;
            texts.push(hasher.state.digest());
        }

        // Stages that look alike may differ, as two calls of `random()` do. Only their numbers
        // tell them apart, and those hold only among plans that are the same as a whole.
        let mut keys: Vec<u64> = Vec::new();
        for (text, spec) in texts.iter().zip(self.specs()) {
            let is_ambiguous = texts.iter().filter(|other| *other == text).count() > 1;
            let place = is_ambiguous.then_some((hashes.whole_plan, keys.len()));
            let read: Vec<u64> = spec
                .inputs
                .iter()
                .map(|input| keys[input.stage as usize])
                .collect();
            keys.push(hash(&(hashes.common, text, place, read))?);
        }
        if plan_inputs.rewritten.is_some() {
            let last = keys.last_mut()?;
            *last = hash(&(*last, hashes.rewritten))?;
        }
        Some(keys)
    }
}

fn hash(value: &impl serde::Serialize) -> Option<u64> {
    postcard::to_vec(value).ok().map(|bytes| xxh3_64(&bytes))
}

/// Hashes of what a plan was made from.
struct InputHashes<'p> {
    /// What every stage depends on.
    common: u64,
    tables: BTreeMap<&'p str, u64>,
    /// All tables and the tuning, for operators that do not show all that they do.
    whole_plan: u64,
    /// The version of the table whose files the job rewrites, and its deleted keys.
    rewritten: u64,
}

/// Hashes the description of one stage. Its functions return `None` if they cannot describe it.
struct StageHasher<'p> {
    hashes: &'p InputHashes<'p>,
    /// The hashes of the stages before it. They stand for their numbers, which may change.
    earlier: &'p [u64],
    state: Xxh3,
}

impl Write for StageHasher<'_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.state.update(text.as_bytes());
        Ok(())
    }
}

impl StageHasher<'_> {
    fn add(&mut self, text: impl Display) {
        let _infallible = write!(self, "{text}\0");
    }

    fn stage(&mut self, stage: &Stage) -> Option<()> {
        self.add(stage.division.explained());
        self.add(stage.division.partitions().unwrap_or(0));
        match &stage.division {
            Division::None | Division::Slices | Division::Chosen(_) => {}
            Division::Hash(keys, _) => keys.iter().for_each(|key| self.expression(key)),
            Division::Samples(ranging) | Division::Ranges(ranging) => {
                self.add(ranging.count);
                for key in &ranging.order {
                    self.add(key.options);
                    self.expression(&key.expr);
                }
            }
            Division::Buckets(buckets) => self.add(format_args!("{buckets:?}")),
        }
        for value in &stage.values {
            self.add(format_args!("{:?}", value.index));
            self.add(self.earlier.get(value.stage as usize)?);
        }
        if let Some(boundaries) = &stage.boundaries {
            self.node(boundaries)?;
        }
        self.node(&stage.root)
    }

    fn node(&mut self, node: &Node) -> Option<()> {
        let mut role = node.role;
        if let Some(stage) = role.stage_mut() {
            self.add(self.earlier.get(std::mem::take(stage) as usize)?);
        }
        self.add(format_args!(
            "{role:?} {} {:?}",
            node.partitions(),
            node.plan.fetch()
        ));
        if matches!(role, Role::Source | Role::Undivided) {
            self.add(self.hashes.whole_plan);
        }
        if matches!(role, Role::MergePhase { .. }) {
            self.add(self.hashes.rewritten);
        }
        if let Some(table) = Scan::from_plan(&node.plan).and_then(Scan::table) {
            self.add(self.hashes.tables.get(table.name.as_str())?);
        }

        // Only the verbose text has all splits of a scan.
        self.add(fmt::from_fn(|f| {
            node.plan.fmt_as(DisplayFormatType::Verbose, f)
        }));
        for field in node.plan.schema().fields() {
            self.add(format_args!(
                "{} {} {}",
                field.name(),
                field.data_type(),
                field.is_nullable()
            ));
        }
        node.plan
            .apply_expressions(&mut |expr| {
                self.expression(expr);
                Ok(TreeNodeRecursion::Continue)
            })
            .ok()?;

        for filter in &node.key_filters {
            let (source, column) = filter.origin();
            self.add(format_args!("{} in {column}", filter.column));
            self.node(source)?;
        }
        self.add(node.children.len());
        node.children.iter().try_for_each(|child| self.node(child))
    }

    /// Adds its text, and what that lacks: the types of constants, and the settings of functions.
    fn expression(&mut self, expr: &Arc<dyn PhysicalExpr>) {
        self.add(expr);
        let _infallible = expr.apply(|part| {
            if let Some(call) = part.downcast_ref::<ScalarFunctionExpr>() {
                self.add(format_args!("{:?}", call.fun()));
            } else if part.children().is_empty() {
                self.add(format_args!("{part:?}"));
            }
            Ok(TreeNodeRecursion::Continue)
        });
    }
}
