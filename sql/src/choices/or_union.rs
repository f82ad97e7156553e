//! Runs a join on an `or` of equalities as one hash join for each of them.
//!
//! ```text
//! Join: a.x = b.x or a.y = b.y    =>    Union
//!                                         Join: a.x = b.x
//!                                         Join: a.y = b.y, and (a.x = b.x) is not true
//! ```
//!
//! The rows without a partner pass an anti join for each branch, one after the other. Outer, semi
//! and anti joins are made of those. All branches must see the same rows, so a side is materialized
//! unless it only reads a table.
//!
//! Each branch needs an equality between the sides. In an inner join, it may instead test only one
//! side. A join with a further equality beside the `or` is already a hash join, and is not split.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{DFSchema, JoinType, Result, ScalarValue};
use datafusion::logical_expr::utils::{
    can_hash, conjunction, find_valid_equijoin_key_pair, split_binary, split_conjunction,
};
use datafusion::logical_expr::{
    Expr, ExprSchemable, Filter, Join, LogicalPlan, MaterializedCtePlan, Operator, Union, lit,
};

use super::expressions::{may_fail, short_circuited};
use super::{Chooser, Rule, label};
use crate::trees::{RewritePlan, Rewritten, join_on, materialize, project};

/// Each branch reads both sides again, and may add two stages.
const BRANCHES_MAX: usize = 8;
/// A nested loop tests so many pairs in the time that a hash join needs to read and match a row.
const PAIRS_PER_ROW: u64 = 16;
/// A nested loop over fewer pairs is faster than a further stage.
const PAIRS_MIN: u64 = 1_000_000;

/// Rewrites an optimized plan.
pub(crate) fn split_joins(plan: LogicalPlan, chooser: &Chooser) -> Rewritten<LogicalPlan> {
    if !chooser.is_on(Rule::OrUnion) {
        return Ok(Transformed::no(plan));
    }
    let repeated = recursive_conditions(&plan)?;
    plan.rewrite_up_with_subqueries(|plan| {
        let LogicalPlan::Join(join) = &plan else {
            return Ok(Transformed::no(plan));
        };
        let Some(branches) = find_branches(join).filter(|_| !repeated.contains(&join.filter))
        else {
            return Ok(Transformed::no(plan));
        };
        let [left, right] = [&join.left, &join.right].map(|side| chooser.estimate(side).rows());
        let cost = left
            .saturating_add(right)
            .saturating_mul(PAIRS_PER_ROW * branches.len() as u64);
        let gains = left.saturating_mul(right) > cost.max(PAIRS_MIN);
        if !chooser.accepts(Rule::OrUnion, gains) {
            return Ok(Transformed::no(plan));
        }

        let what = format!(
            "{} with {} in {} branches",
            label(&join.left),
            label(&join.right),
            branches.len()
        );
        chooser.note(Rule::OrUnion, &what, chooser.estimate(&plan).rows());
        split(join, branches).map(Transformed::yes)
    })
}

/// Gives the joins on `or` that were not split the same guards as the branches of those that were.
///
/// A nested loop would compute each part that reads one side for all of its rows, even within a
/// `case`. `hide` makes one call of a condition, which prevents that.
pub(crate) fn guard_unsplit_joins(
    plan: LogicalPlan,
    hide: &dyn Fn(Expr, &DFSchema) -> Result<Expr>,
) -> Rewritten<LogicalPlan> {
    plan.rewrite_up_with_subqueries(|mut plan| {
        if let LogicalPlan::Join(join) = &mut plan
            && let Some(filter) = join.filter.as_ref().filter(|filter| !filter.is_volatile())
            && let Ok(schema) = join.left.schema().join(join.right.schema())
        {
            // The other parts also stay outside, where an index of ranges finds them.
            let (fallible, others): (Vec<_>, Vec<_>) = split_conjunction(filter)
                .into_iter()
                .partition(|part| is_or_with_equality(part) && may_fail(part, &schema));
            if !fallible.is_empty() {
                let mut whole = short_circuited(filter, &schema)?;
                if join.on.is_empty() && parses_or_divides(filter, &schema)? {
                    whole = hide(whole, &schema)?;
                }
                join.filter = conjunction(others.into_iter().cloned().chain([whole]));
                return Ok(Transformed::yes(plan));
            }
        }
        Ok(Transformed::no(plan))
    })
}

/// Other parts that may fail, like calls, seldom do, and cost too much to compute for each pair.
fn parses_or_divides(condition: &Expr, schema: &DFSchema) -> Result<bool> {
    condition.exists(|part| {
        Ok(match part {
            Expr::Cast(cast) => {
                cast.expr.get_type(schema)?.is_string() && !cast.field.data_type().is_string()
            }
            Expr::BinaryExpr(binary) => {
                matches!(binary.op, Operator::Divide | Operator::Modulo)
                    && binary.right.any_column_refs()
            }
            _ => false,
        })
    })
}

fn is_or_with_equality(condition: &Expr) -> bool {
    let operands = operands(condition);
    let mut parts = operands.iter().flat_map(split_conjunction);
    operands.len() > 1
        && parts.any(|part| matches!(part, Expr::BinaryExpr(binary) if binary.op == Operator::Eq))
}

/// Returns the conditions of the joins in recursive queries. Those joins must stay, because the
/// rows of a round can be read only once.
fn recursive_conditions(plan: &LogicalPlan) -> Result<Vec<Option<Expr>>> {
    let mut conditions = Vec::new();
    plan.apply_with_subqueries(|operator| {
        let LogicalPlan::RecursiveQuery(query) = operator else {
            return Ok(TreeNodeRecursion::Continue);
        };
        query.recursive_term.apply_with_subqueries(|inner| {
            if let LogicalPlan::Join(join) = inner {
                conditions.push(join.filter.clone());
            }
            Ok(TreeNodeRecursion::Continue)
        })
    })?;
    Ok(conditions)
}

/// One operand of the `or`.
struct Branch {
    whole: Expr,
    on: Vec<(Expr, Expr)>,
    /// Its conditions on the left side alone, and on the right. Only an inner join has them.
    of_sides: [Vec<Expr>; 2],
    /// Its other conditions, and those of the join beside the `or`.
    rest: Vec<Expr>,
}

/// Returns `None` unless the join is a nested loop with an `or` that can be split.
fn find_branches(join: &Join) -> Option<Vec<Branch>> {
    let is_mark = matches!(join.join_type, JoinType::LeftMark | JoinType::RightMark);
    let filter = join.filter.as_ref()?;
    if !join.on.is_empty() || join.null_aware || is_mark || filter.is_volatile() {
        return None;
    }
    let schema = join.left.schema().join(join.right.schema()).ok()?;
    let parts = split_conjunction(filter);
    parts.iter().find_map(|part| {
        let operands = operands(part);
        if !(2..=BRANCHES_MAX).contains(&operands.len()) {
            return None;
        }
        let others: Vec<Expr> = parts
            .iter()
            .filter(|other| *other != part)
            .map(|other| Expr::clone(other))
            .collect();
        let branches: Vec<_> = operands
            .into_iter()
            .map(|operand| Branch::new(operand, &others, join, &schema))
            .collect::<Option<_>>()?;
        let has_keys = branches.iter().any(|branch| !branch.on.is_empty());
        has_keys.then_some(branches)
    })
}

/// Returns the operands of an `or`. `a.id in (b.sender, b.receiver)` has two as well.
fn operands(condition: &Expr) -> Vec<Expr> {
    let mut operands = Vec::new();
    for operand in split_binary(condition, Operator::Or) {
        match operand {
            Expr::InList(list) if !list.negated && list.list.iter().any(Expr::any_column_refs) => {
                operands.extend(
                    list.list
                        .iter()
                        .map(|item| Expr::clone(&list.expr).eq(item.clone())),
                );
            }
            _ => operands.push(operand.clone()),
        }
    }
    operands
}

impl Branch {
    /// Returns `None` if the branch would still have to test all pairs.
    fn new(whole: Expr, others: &[Expr], join: &Join, schema: &DFSchema) -> Option<Self> {
        let (mut on, mut of_sides, mut rest) = (Vec::new(), [Vec::new(), Vec::new()], Vec::new());
        let parts = split_conjunction(&whole);
        let is_alone = parts.len() == 1 && others.is_empty();
        for part in parts {
            let side = [&join.left, &join.right].iter().position(|side| {
                part.column_refs()
                    .iter()
                    .all(|column| side.schema().has_column(column))
            });
            if !is_alone && may_fail(part, schema) {
                // Another condition may keep the bad rows from it.
                rest.push(part.clone());
            } else if let Some(keys) = key_pair(part, join) {
                on.push(keys);
            } else if let Some(side) = side
                && join.join_type == JoinType::Inner
            {
                of_sides[side].push(part.clone());
            } else {
                rest.push(part.clone());
            }
        }
        if on.is_empty() && !rest.is_empty() {
            return None;
        }
        let rest = [others, &rest].concat();
        Some(Self {
            whole,
            on,
            of_sides,
            rest,
        })
    }

    /// Joins two sides, without the pairs that match one of the `earlier` branches.
    fn join(
        &self,
        mut sides: [Arc<LogicalPlan>; 2],
        join_type: JoinType,
        earlier: &[Self],
    ) -> Result<Arc<LogicalPlan>> {
        for (number, side) in sides.iter_mut().enumerate() {
            // In `a.code = 'none' or a.code::int = b.id`, the first branch guards the key.
            let untaken = earlier
                .iter()
                .filter(|branch| branch.on.is_empty() && branch.of_sides[1 - number].is_empty())
                .map(|branch| branch.whole.clone().is_not_true());
            if let Some(condition) = conjunction(untaken.chain(self.of_sides[number].clone())) {
                let condition = short_circuited(&condition, side.schema())?;
                *side = Arc::new(LogicalPlan::Filter(Filter::try_new(
                    condition,
                    side.clone(),
                )?));
            }
        }
        let excluded = earlier
            .iter()
            .map(|branch| branch.whole.clone().is_not_true());
        let [left, right] = sides;
        let schema = left.schema().join(right.schema())?;
        let filter = conjunction(self.rest.iter().cloned().chain(excluded))
            .map(|filter| short_circuited(&filter, &schema))
            .transpose()?;
        join_on([left, right], join_type, self.on.clone(), filter)
    }
}

/// Returns the left and the right key, if a hash join can test the condition.
fn key_pair(condition: &Expr, join: &Join) -> Option<(Expr, Expr)> {
    let Expr::BinaryExpr(binary) = condition else {
        return None;
    };
    if binary.op != Operator::Eq {
        return None;
    }
    let (left, right) = (join.left.schema(), join.right.schema());
    let keys = find_valid_equijoin_key_pair(&binary.left, &binary.right, left, right).ok()??;
    let data_type = keys.0.get_type(left).ok()?;
    let is_plain = can_hash(&data_type) && !data_type.is_nested();
    (is_plain && keys.1.get_type(right).ok()? == data_type).then_some(keys)
}

fn split(join: &Join, branches: Vec<Branch>) -> Result<LogicalPlan> {
    let mut sides = [join.left.clone(), join.right.clone()];
    let stored = sides.iter_mut().filter(|side| !only_reads(side));
    let declarations = Vec::from_iter(stored.map(|side| materialize(label(side), side)));

    let mut inputs = SplitJoin { sides, branches }.union_inputs(join)?;
    let mut plan = if inputs.len() == 1 {
        Arc::unwrap_or_clone(inputs.remove(0))
    } else {
        LogicalPlan::Union(Union {
            inputs,
            schema: join.schema.clone(),
        })
    };
    for declare in declarations {
        plan = declare(Arc::new(plan));
    }
    Ok(plan)
}

/// Returns true if a plan is cheap to repeat, and gives the same rows each time.
fn only_reads(plan: &LogicalPlan) -> bool {
    let is_plain = match plan {
        LogicalPlan::TableScan(scan) => scan.fetch.is_none(),
        LogicalPlan::Values(_) | LogicalPlan::MaterializedCte(MaterializedCtePlan::Scan(_)) => true,
        LogicalPlan::Projection(_) | LogicalPlan::Filter(_) | LogicalPlan::SubqueryAlias(_) => {
            only_reads(plan.inputs()[0])
        }
        _ => false,
    };
    is_plain && !plan.expressions().iter().any(Expr::is_volatile)
}

struct SplitJoin {
    sides: [Arc<LogicalPlan>; 2],
    branches: Vec<Branch>,
}

impl SplitJoin {
    /// Returns plans that have the rows of the join between them, each row once.
    fn union_inputs(&self, join: &Join) -> Result<Vec<Arc<LogicalPlan>>> {
        let outer_sides: &[usize] = match join.join_type {
            JoinType::LeftSemi => return self.matched(0),
            JoinType::RightSemi => return self.matched(1),
            JoinType::LeftAnti => return Ok(vec![self.unmatched(0, &self.branches)?]),
            JoinType::RightAnti => return Ok(vec![self.unmatched(1, &self.branches)?]),
            JoinType::Left => &[0],
            JoinType::Right => &[1],
            JoinType::Full => &[0, 1],
            _ => &[],
        };
        let mut inputs = Vec::new();
        for (number, branch) in self.branches.iter().enumerate() {
            let earlier = &self.branches[..number];
            inputs.push(branch.join(self.sides.clone(), JoinType::Inner, earlier)?);
        }
        for side in outer_sides {
            inputs.push(with_nulls(self.unmatched(*side, &self.branches)?, join)?);
        }
        Ok(inputs)
    }

    /// Returns for each branch the rows of a side that find their first partner in it.
    fn matched(&self, side: usize) -> Result<Vec<Arc<LogicalPlan>>> {
        let mut inputs = Vec::new();
        for (number, branch) in self.branches.iter().enumerate() {
            let mut sides = self.sides.clone();
            sides[side] = self.unmatched(side, &self.branches[..number])?;
            let semi = [JoinType::LeftSemi, JoinType::RightSemi][side];
            inputs.push(branch.join(sides, semi, &[])?);
        }
        Ok(inputs)
    }

    /// Returns the rows of a side that find a partner in none of these branches.
    fn unmatched(&self, side: usize, branches: &[Branch]) -> Result<Arc<LogicalPlan>> {
        let mut sides = self.sides.clone();
        for branch in branches {
            let anti = [JoinType::LeftAnti, JoinType::RightAnti][side];
            sides[side] = branch.join(sides.clone(), anti, &[])?;
        }
        Ok(sides[side].clone())
    }
}

/// Gives the rows of one side all columns of an outer join.
fn with_nulls(side: Arc<LogicalPlan>, join: &Join) -> Result<Arc<LogicalPlan>> {
    let mut columns = Vec::new();
    for (column, field) in join.schema.columns().into_iter().zip(join.schema.fields()) {
        columns.push(if side.schema().has_column(&column) {
            Expr::Column(column)
        } else {
            lit(ScalarValue::try_from(field.data_type())?)
                .alias_qualified(column.relation, column.name)
        });
    }
    project(columns, side)
}
