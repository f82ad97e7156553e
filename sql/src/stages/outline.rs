//! Says what each stage does, in the words of a query. `explain` has the exact operators.
//!
//! ```text
//! AggregateExec: mode=Partial, gby=[city@0 as city], aggr=[count(*)]    scan people
//!   FilterExec: age@1 > 30                                        =>    filter age > 30
//!     DataSourceExec: file_groups={...}                                 partly group by city
//! ```

use std::sync::{Arc, LazyLock};

use datafusion::common::JoinType;
use datafusion::physical_expr::{LexOrdering, PhysicalExpr};
use datafusion::physical_expr_common::physical_expr::fmt_sql;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::displayable;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::utils::JoinOnRef;
use datafusion::physical_plan::joins::{CrossJoinExec, HashJoinExec, SortMergeJoinExec};
use datafusion::physical_plan::materialized_cte::MaterializedCteScanExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use regex::{Captures, Regex};
use vivat_shared::limits::OPERATORS_BYTES_MAX;
use vivat_shared::shown::{shorten, shown};

use super::{Answer, Division, Node, Plan, Role, Stage, Stages};
use crate::choices::range_join::nested_loop;
use crate::source::Scan;

/// A longer line is cut.
const LINE_BYTES_MAX: usize = 120;
/// These two keep the name of a join within the status of a task.
const SIDE_BYTES_MAX: usize = 45;
const CONDITION_BYTES_MAX: usize = 70;

/// Operators that need no details, by a part of their names. Any other only computes columns or
/// moves rows, and is left out.
const PLAIN: [(&str, &str); 9] = [
    ("CrossJoin", "cross join"),
    ("Join", "join by a condition"),
    ("Window", "window"),
    ("Running", "window"),
    ("Unnest", "unnest"),
    ("Union", "union"),
    ("Interleave", "union"),
    ("Recursive", "recursive query"),
    ("LazyMemory", "generate rows"),
];

/// What DataFusion writes into the names of columns: typed constants, and names of its own.
static GENERATED: LazyLock<Regex> = LazyLock::new(|| {
    let pattern = r#"(?x) \b (?:
          (?:U?Int\d+|Float\d+|Boolean) \( (?<constant>[^()]*) \)
        | Utf8(?:View)? \(" (?<text>[^"]*) "\)
        | (?:alias|group_alias_|__common_expr_|__key_|join_proj_push_down_) \d+ \b
    )"#;
    Regex::new(pattern).expect("the pattern is valid")
});

impl Stages {
    /// Returns a text for each stage, with a line for each operator.
    pub(crate) fn operators(&self) -> Vec<String> {
        let last_line = match (&self.answer, &self.table) {
            (Answer::Lines(_), _) => return vec!["explain".to_owned()],
            (Answer::Nothing, _) if let Some(removal) = &self.removal => {
                return vec![removal.outline()];
            }
            (Answer::Nothing, _) => return vec!["nothing to load".to_owned()],
            (Answer::Rows(_) | Answer::Analysis, Some(_)) => "write the table's files",
            (Answer::Rows(_) | Answer::Analysis, None) => "write the result",
        };
        let mut stages: Vec<Vec<String>> = self.stages.iter().map(lines).collect();
        if let Some(last) = stages.last_mut() {
            last.extend(self.removal.iter().map(|removal| removal.outline()));
            last.extend(self.merge.iter().map(|stages| stages.merge.outline()));
            last.push(last_line.to_owned());
        }

        let mut texts: Vec<String> = stages.iter().map(|lines| lines.join("\n")).collect();
        if texts.iter().map(String::len).sum::<usize>() > OPERATORS_BYTES_MAX {
            for text in &mut texts {
                shorten(text, OPERATORS_BYTES_MAX / stages.len());
            }
        }
        texts
    }
}

/// A join as a remark names it.
#[derive(Debug)]
pub(crate) struct JoinOutline {
    /// Like "the join of `orders` and `rates` on `day = since`".
    pub(crate) name: String,
    pub(crate) has_equality: bool,
}

impl JoinOutline {
    /// Returns `None` for other operators. The plan must not be cut, so that it has its scans.
    pub(crate) fn new(plan: &Plan) -> Option<Self> {
        let (condition, has_equality) = if let Some(join) = plan.downcast_ref::<HashJoinExec>() {
            (Some(equalities(join.on())), true)
        } else if let Some(join) = plan.downcast_ref::<SortMergeJoinExec>() {
            (Some(equalities(join.on())), true)
        } else if let Some(join) = nested_loop(plan) {
            (join.filter().map(|filter| sql(filter.expression())), false)
        } else if plan.is::<CrossJoinExec>() {
            (None, false)
        } else {
            return None;
        };

        let sides: Vec<String> = plan.children().into_iter().map(side_name).collect();
        let mut name = format!("the join of {}", sides.join(" and "));
        if let Some(condition) = condition {
            let mut condition = shown(&as_typed(&condition, plan)).into_owned();
            shorten(&mut condition, CONDITION_BYTES_MAX);
            name = format!("{name} on `{condition}`");
        }
        Some(Self { name, has_equality })
    }
}

/// Lists the tables of a join's side, without their folders.
fn side_name(side: &Plan) -> String {
    let (mut names, mut waiting) = (Vec::new(), vec![side]);
    while let Some(plan) = waiting.pop() {
        waiting.extend(plan.children().into_iter().rev());
        if let Some(table) = Scan::from_plan(plan).and_then(Scan::table) {
            let mut parts = table.name.rsplit('/');
            let last = parts.find(|part| !part.is_empty() && !part.starts_with('*'));
            names.push(last.unwrap_or(&table.name).to_owned());
        } else if plan.is::<MaterializedCteScanExec>() {
            // The operator tells its name only in print.
            let line = displayable(plan.as_ref()).one_line().to_string();
            names.extend(
                line.split_once("name=")
                    .map(|(_, name)| name.trim_end().to_owned()),
            );
        }
    }
    if names.is_empty() {
        return "generated rows".to_owned();
    }
    let mut names = shown(&names.join(", ")).into_owned();
    shorten(&mut names, SIDE_BYTES_MAX);
    format!("`{names}`")
}

fn lines(stage: &Stage) -> Vec<String> {
    let mut lines = Vec::new();
    add_node(&stage.root, &mut lines);
    match &stage.division {
        Division::Buckets(buckets) => {
            lines.push(format!("partition by {}", buckets.columns.names.join(", ")));
        }
        Division::Samples(_) => lines.push("sample the keys of a sort".to_owned()),
        Division::None
        | Division::Hash(..)
        | Division::Slices
        | Division::Ranges(_)
        | Division::Chosen(_) => {}
    }
    for line in &mut lines {
        *line = shown(line).into_owned();
        shorten(line, LINE_BYTES_MAX);
    }
    lines
}

fn add_node(node: &Node, lines: &mut Vec<String>) {
    if node.role == Role::Undivided {
        return add_plan(&node.plan, lines);
    }
    for child in &node.children {
        add_node(child, lines);
    }
    match node.role {
        Role::MergePhase { phase, .. } => lines.push(phase.to_string()),
        Role::KeySets => lines.push("collect the keys of a join".to_owned()),
        Role::Boundaries(_) => lines.push("choose the ranges of a sort".to_owned()),
        Role::Merge(_) | Role::Ranges { .. } => lines.extend(describe(&node.plan)),
        // A node that only reads an earlier stage may have that stage's last operator as its plan.
        role if role.stage().is_some() => {}
        _ => lines.extend(describe(&node.plan)),
    }
}

fn add_plan(plan: &Plan, lines: &mut Vec<String>) {
    for child in plan.children() {
        add_plan(child, lines);
    }
    lines.extend(describe(plan));
}

fn describe(plan: &Plan) -> Option<String> {
    let limit = plan.fetch().map(|rows| format!("limit {rows}"));
    [operator(plan).map(|line| as_typed(&line, plan)), limit]
        .into_iter()
        .flatten()
        .reduce(|operator, limit| format!("{operator}, {limit}"))
}

/// Writes `t.n % Int64(7)` as `t.n % 7`, and `alias1` as the expression that it names.
fn as_typed(line: &str, plan: &Plan) -> String {
    let replace = |found: &Captures<'_>| {
        if let Some(constant) = found.name("constant") {
            constant.as_str().to_owned()
        } else if let Some(text) = found.name("text") {
            format!("'{}'", text.as_str())
        } else {
            definition(&found[0], plan).unwrap_or_else(|| found[0].to_owned())
        }
    };
    GENERATED.replace_all(line, replace).into_owned()
}

/// Returns the expression that gets this name in the nearest operator below a plan.
fn definition(name: &str, plan: &Plan) -> Option<String> {
    plan.children().into_iter().find_map(|child| {
        let expression = if let Some(projection) = child.downcast_ref::<ProjectionExec>() {
            let column = projection.expr().iter().find(|column| column.alias == name);
            column.map(|column| &column.expr)
        } else if let Some(aggregate) = child.downcast_ref::<AggregateExec>() {
            let mut keys = aggregate.group_expr().expr().iter();
            keys.find(|(_, alias)| alias == name).map(|(key, _)| key)
        } else {
            None
        };
        match expression {
            Some(expression) if expression.children().is_empty() => {
                Some(as_typed(&sql(expression), child))
            }
            Some(expression) => Some(format!("({})", as_typed(&sql(expression), child))),
            None => definition(name, child),
        }
    })
}

fn operator(plan: &Plan) -> Option<String> {
    if let Some(scan) = Scan::from_plan(plan) {
        Some(format!(
            "scan {}",
            scan.table().map_or("no files", |table| &table.name)
        ))
    } else if let Some(filter) = plan.downcast_ref::<FilterExec>() {
        Some(format!("filter {}", sql(filter.predicate())))
    } else if let Some(aggregate) = plan.downcast_ref::<AggregateExec>() {
        Some(grouping(aggregate))
    } else if let Some(hashed) = plan.downcast_ref::<HashJoinExec>() {
        Some(join(*hashed.join_type(), hashed.on()))
    } else if let Some(merged) = plan.downcast_ref::<SortMergeJoinExec>() {
        Some(join(merged.join_type(), merged.on()))
    } else if let Some(sort) = plan.downcast_ref::<SortExec>() {
        Some(format!("sort by {}", order(sort.expr())))
    } else if let Some(merge) = plan.downcast_ref::<SortPreservingMergeExec>() {
        Some(format!("merge by {}", order(merge.expr())))
    } else {
        let (_, words) = PLAIN.iter().find(|(name, _)| plan.name().contains(name))?;
        Some((*words).to_owned())
    }
}

fn grouping(aggregate: &AggregateExec) -> String {
    let partly = if *aggregate.mode() == AggregateMode::Partial {
        "partly "
    } else {
        ""
    };
    let keys: Vec<String> = aggregate
        .group_expr()
        .expr()
        .iter()
        .map(|(key, _)| sql(key))
        .collect();
    if keys.is_empty() {
        format!("{partly}aggregate")
    } else {
        format!("{partly}group by {}", keys.join(", "))
    }
}

/// A plan may swap the sides, so "left" and "right" would only mislead.
fn join(kind: JoinType, keys: JoinOnRef<'_>) -> String {
    let kind = match kind {
        JoinType::Inner => "join",
        JoinType::Left | JoinType::Right | JoinType::Full => "outer join",
        JoinType::LeftAnti | JoinType::RightAnti => "anti join",
        _ => "semi join",
    };
    format!("{kind} on {}", equalities(keys))
}

fn equalities(keys: JoinOnRef<'_>) -> String {
    let keys: Vec<String> = keys
        .iter()
        .map(|(left, right)| format!("{} = {}", sql(left), sql(right)))
        .collect();
    keys.join(" and ")
}

fn order(keys: &LexOrdering) -> String {
    let keys: Vec<String> = keys
        .iter()
        .map(|key| sql(&key.expr) + if key.options.descending { " desc" } else { "" })
        .collect();
    keys.join(", ")
}

fn sql(expression: &Arc<dyn PhysicalExpr>) -> String {
    fmt_sql(expression.as_ref()).to_string()
}
