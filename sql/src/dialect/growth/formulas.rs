//! Makes one call of an expression that is too high. Its arguments are the columns that it reads.
//!
//! ```text
//! coalesce(coalesce(... a + 1 ...) + 1, b) > 0   =>   formula_5f0c...(b, a) > 0
//! ```
//!
//! A formula holds the top of the expression, and further formulas for the rest. One that every row
//! needs is computed first, and is a column to the top, so a copy of it costs nothing. One in a
//! branch stays a call there, and gets only the rows that take the branch. Projections below the
//! operator could not do that: `case when x <> 0 then 1 / x ...` would fail.

use std::collections::HashMap;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::SessionState;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{
    ColumnarValue, Expr, LogicalPlan, Operator, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl,
    Signature, Volatility,
};
use parking_lot::Mutex;

use super::parts::{Part, PartPlanner, digest, input_column};
use super::{HEIGHT_MAX, is_higher, weight};
use crate::inspect::{is_subquery, pinned};
use crate::trees::{RewritePlan, RewriteTree, Rewritten};

/// A formula holds so many levels of a long chain like `a + b + c`.
const CHAIN_LEVELS_MAX: usize = 8;

/// Removes all pins, and replaces the expressions that are too high. No name changes.
pub(in crate::dialect) fn add(plan: LogicalPlan, state: &SessionState) -> Rewritten<LogicalPlan> {
    let planner = Arc::new(PartPlanner::new(state));
    plan.rewrite_up_with_subqueries(|operator| {
        let names = NamePreserver::new(&operator);
        let mut rewrite = |whole: Expr| -> Rewritten<Expr> {
            if !is_higher(&whole, HEIGHT_MAX) && !whole.exists(|part| Ok(pinned(part).is_some()))? {
                return Ok(Transformed::no(whole));
            }
            let name = names.save(&whole);
            let unpinned = whole.rewrite_up(|part| {
                let plain = pinned(&part).cloned().unwrap_or(part);
                Ok(Transformed::yes(plain.unalias()))
            })?;
            Ok(Transformed::yes(
                name.restore(bound(unpinned.data, &planner)?),
            ))
        };
        operator.rewrite_expressions(|expr| match expr {
            Expr::GroupingSet(_) => expr.rewrite_children(&mut rewrite),
            // Its arguments must stay equal to the keys, with their names.
            Expr::AggregateFunction(ref call) if call.func.name() == "grouping" => {
                expr.rewrite_children(&mut rewrite)
            }
            other => rewrite(other),
        })
    })
}

fn bound(expr: Expr, planner: &Arc<PartPlanner>) -> Result<Expr> {
    if !is_higher(&expr, HEIGHT_MAX) {
        return Ok(expr);
    }
    let top = if is_condition(&expr) || is_argument(&expr) {
        expr
    } else {
        let (formula, arguments) = Formula::new(expr, planner)?;
        ScalarUDF::from(formula).call(arguments)
    };
    Ok(top
        .rewrite_children(|operand| bound(operand, planner).map(Transformed::yes))?
        .data)
}

/// Returns true for the nodes in which the optimizer finds the keys of joins, and filters to move.
fn is_condition(expr: &Expr) -> bool {
    use Operator::{And, Eq, Gt, GtEq, IsNotDistinctFrom, Lt, LtEq, Or};
    match expr {
        Expr::BinaryExpr(binary) => {
            matches!(
                binary.op,
                And | Eq | Gt | GtEq | IsNotDistinctFrom | Lt | LtEq | Or
            )
        }
        other => matches!(other, Expr::Not(_)),
    }
}

/// Returns true for what only the plan can compute, or what a scan reads by itself.
fn is_argument(expr: &Expr) -> bool {
    match expr {
        Expr::ScalarFunction(call) => {
            call.name() == "get_field" && call.args.first().is_some_and(is_argument)
        }
        Expr::Column(_)
        | Expr::OuterReferenceColumn(..)
        | Expr::AggregateFunction(_)
        | Expr::WindowFunction(_)
        | Expr::Unnest(_) => true,
        other => is_subquery(other),
    }
}

/// Where the top of a formula gets one of its columns.
#[derive(Debug, PartialEq, Eq)]
enum Input {
    Argument(usize),
    /// Another formula, over these arguments.
    Formula(Box<Formula>, Vec<usize>),
}

/// Takes an expression apart into the top of a formula and its inputs.
struct Builder<'p> {
    planner: &'p Arc<PartPlanner>,
    arguments: Vec<Expr>,
    positions: HashMap<Expr, usize>,
    inputs: Vec<Input>,
}

impl Builder<'_> {
    /// Keeps a node in the top. `above` is the weight of the nodes above it.
    fn keep(&mut self, expr: Expr, above: usize) -> Result<Expr> {
        if is_argument(&expr) {
            let input = Input::Argument(self.position(expr));
            let known = self.inputs.iter().position(|other| *other == input);
            return Ok(known.map_or_else(|| self.add_input(input), input_column));
        }

        let above = above + weight(&expr);
        let is_branch = expr.short_circuits();
        let is_call = matches!(expr, Expr::ScalarFunction(_));
        let kept = expr.rewrite_children(|operand| {
            // The watch of a division must see a call like `round` around it.
            let is_watched = is_call
                && matches!(&operand, Expr::BinaryExpr(binary) if binary.op == Operator::Divide);
            let continues_chain = !is_branch
                && !operand.short_circuits()
                && (above + weight(&operand) <= CHAIN_LEVELS_MAX || is_watched);
            let fits = !is_higher(&operand, HEIGHT_MAX.saturating_sub(above));
            if fits || continues_chain || is_argument(&operand) {
                self.keep(operand, above).map(Transformed::yes)
            } else {
                self.cut(operand, is_branch).map(Transformed::yes)
            }
        });
        Ok(kept?.data)
    }

    /// Makes another formula of an operand, and returns what stands for it in the top.
    fn cut(&mut self, operand: Expr, is_branch: bool) -> Result<Expr> {
        let is_volatile = operand.is_volatile();
        let (formula, arguments) = Formula::new(operand, self.planner)?;
        // A call without arguments becomes a literal, which some functions insist on.
        if is_branch || (arguments.is_empty() && !is_volatile) {
            return self.keep(ScalarUDF::from(formula).call(arguments), 0);
        }
        let positions = arguments
            .into_iter()
            .map(|argument| self.position(argument))
            .collect();
        Ok(self.add_input(Input::Formula(Box::new(formula), positions)))
    }

    fn position(&mut self, argument: Expr) -> usize {
        *self
            .positions
            .entry(argument)
            .or_insert_with_key(|argument| {
                self.arguments.push(argument.clone());
                self.arguments.len() - 1
            })
    }

    fn add_input(&mut self, input: Input) -> Expr {
        self.inputs.push(input);
        input_column(self.inputs.len() - 1)
    }
}

/// An error is kept too. Passes ask again after one, which would double the work at each level.
type Planned = Result<Arc<Part>, Arc<DataFusionError>>;

#[derive(derive_more::Debug)]
#[debug("{name}")]
struct Formula {
    /// It has a hash of the whole expression, because stages and plans are compared by their texts.
    name: String,
    signature: Signature,
    top: Expr,
    inputs: Vec<Input>,
    planner: Arc<PartPlanner>,
    /// The planned top, by the types of the arguments. The analyzer may still change those.
    planned: Mutex<HashMap<Vec<DataType>, Planned>>,
}

impl Formula {
    /// Returns the formula of an expression, and the arguments of its call.
    fn new(expr: Expr, planner: &Arc<PartPlanner>) -> Result<(Self, Vec<Expr>)> {
        let volatility = if expr.is_volatile() {
            Volatility::Volatile
        } else {
            Volatility::Immutable
        };
        let mut builder = Builder {
            planner,
            arguments: Vec::new(),
            positions: HashMap::new(),
            inputs: Vec::new(),
        };
        let top = builder.keep(expr, 0)?;
        let Builder {
            arguments, inputs, ..
        } = builder;

        let hash = digest(&top, &format!("{inputs:?}"))?;
        let formula = Self {
            name: format!("formula_{hash:016x}"),
            signature: match arguments.len() {
                0 => Signature::nullary(volatility),
                count => Signature::any(count, volatility),
            },
            top,
            inputs,
            planner: planner.clone(),
            planned: Mutex::default(),
        };
        Ok((formula, arguments))
    }

    fn plan(&self, arguments: &[DataType]) -> Result<Arc<Part>> {
        if let Some(planned) = self.planned.lock().get(arguments) {
            return planned.clone().map_err(DataFusionError::Shared);
        }
        let types = self.inputs.iter().map(|input| match input {
            Input::Argument(position) => Ok(arguments[*position].clone()),
            Input::Formula(inner, positions) => inner.return_type(&pick(arguments, positions)),
        });
        let part = self.planner.plan(&self.top, types.collect::<Result<_>>()?);
        let planned = part.map(Arc::new).map_err(Arc::new);
        self.planned
            .lock()
            .insert(arguments.to_vec(), planned.clone());
        planned.map_err(DataFusionError::Shared)
    }

    fn evaluate(&self, arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
        let types = Vec::from_iter(arguments.iter().map(|values| values.data_type().clone()));
        let columns = self.inputs.iter().map(|input| match input {
            Input::Argument(position) => Ok(arguments[*position].clone()),
            Input::Formula(inner, positions) => inner.evaluate(&pick(arguments, positions), rows),
        });
        self.plan(&types)?
            .evaluate(columns.collect::<Result<_>>()?, rows)
    }
}

fn pick<T: Clone>(all: &[T], positions: &[usize]) -> Vec<T> {
    positions
        .iter()
        .map(|position| all[*position].clone())
        .collect()
}

impl PartialEq for Formula {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
            || (self.name == other.name && self.top == other.top && self.inputs == other.inputs)
    }
}

impl Eq for Formula {}

impl Hash for Formula {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

impl ScalarUDFImpl for Formula {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, arguments: &[DataType]) -> Result<DataType> {
        Ok(self.plan(arguments)?.data_type.clone())
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let rows = call.number_rows;
        let arguments = call
            .args
            .into_iter()
            .map(|argument| argument.into_array(rows));
        let values = self.evaluate(&arguments.collect::<Result<Vec<_>>>()?, rows)?;
        Ok(ColumnarValue::Array(values))
    }
}
