//! Finds the bounds of a join: the inequalities between its sides that every matching pair meets.
//!
//! A bound has an operand on each side, and says that their sum is at most 0. So either side can be
//! the indexed one.
//!
//! | Condition | Left | Right | Tested again |
//! |---|---|---|---|
//! | `a.x <= b.y` | `a.x` | `-b.y` | only for texts |
//! | `a.x <= b.y or b.y is null` | `a.x` | `-b.y`, or the least key | only for texts |
//! | `abs(a.x - b.y) < 5` | `a.x - 5`; `-a.x - 5` | `-b.y`; `b.y` | yes |

use datafusion::arrow::datatypes::DataType;
use datafusion::common::{JoinSide, ScalarValue};
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{BinaryExpr, CastExpr, Literal};
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr::{ScalarFunctionExpr, conjunction_opt, split_conjunction};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::joins::utils::JoinFilter;

use super::keys::{Operand, Term, Value, has_exact_keys, unit};
use super::{ExprRef, LEFT, RIGHT};

/// Enough for a point in a rectangle. Further inequalities are tested pair by pair.
pub(super) const BOUNDS_MAX: usize = 4;
/// Deeper formulas give no bound. This also limits their rounding errors.
pub(super) const DEPTH_MAX: u8 = 8;

type Bound = [Operand; 2];
type Sum = Vec<Term>;

#[derive(Debug)]
pub(super) struct Condition {
    pub(super) filter: JoinFilter,
    pub(super) bounds: Vec<Bound>,
    /// What a pair within the bounds must still pass.
    pub(super) residual: Option<ExprRef>,
    /// The join is [keyed](super::keyed). The residual is then the whole condition.
    pub(super) has_equalities: bool,
}

impl Condition {
    /// Returns `None` if the filter has no bounds.
    pub(super) fn from_filter(filter: &JoinFilter) -> Option<Self> {
        if is_volatile(filter.expression()) {
            return None;
        }
        let (mut bounds, mut residual) = (Vec::new(), Vec::new());
        for conjunct in split_conjunction(filter.expression()) {
            let found = Finder(filter).bounds(conjunct).unwrap_or_default();
            let is_exact = matches!(&found[..], [[left, _]] if left.is_exact());
            bounds.extend(found);
            if !is_exact || bounds.len() > BOUNDS_MAX {
                residual.push(conjunct.clone());
            }
        }
        bounds.truncate(BOUNDS_MAX);
        (!bounds.is_empty()).then(|| Self {
            filter: filter.clone(),
            bounds,
            residual: conjunction_opt(residual),
            has_equalities: false,
        })
    }
}

struct Finder<'f>(&'f JoinFilter);

impl Finder<'_> {
    /// Returns the one side that an expression reads. A constant counts as left.
    fn side(&self, expr: &ExprRef) -> Option<usize> {
        let columns = collect_columns(expr);
        [JoinSide::Left, JoinSide::Right].iter().position(|side| {
            columns.iter().all(|column| {
                let origin = self.0.column_indices().get(column.index());
                origin.is_some_and(|origin| origin.side == *side)
            })
        })
    }

    fn data_type(&self, expr: &ExprRef) -> Option<DataType> {
        expr.data_type(self.0.schema()).ok()
    }

    fn bounds(&self, condition: &ExprRef) -> Option<Vec<Bound>> {
        if self.side(condition).is_some() {
            return None;
        }
        let binary = condition.downcast_ref::<BinaryExpr>()?;
        let (first, second) = (binary.left(), binary.right());
        match binary.op() {
            Operator::Lt => self.inequality([first, second], true),
            Operator::LtEq => self.inequality([first, second], false),
            Operator::Gt => self.inequality([second, first], true),
            Operator::GtEq => self.inequality([second, first], false),
            Operator::Or => self
                .with_exemption([first, second])
                .or_else(|| self.with_exemption([second, first])),
            _ => None,
        }
    }

    /// Returns the bounds of `condition or exemption`, if the latter reads only one side.
    fn with_exemption(&self, [condition, exemption]: [&ExprRef; 2]) -> Option<Vec<Bound>> {
        let side = self.side(exemption)?;
        let mut bounds = self.bounds(condition)?;
        for bound in &mut bounds {
            bound[side].exemptions.push(exemption.clone());
        }
        Some(bounds)
    }

    fn inequality(&self, [lesser, greater]: [&ExprRef; 2], is_strict: bool) -> Option<Vec<Bound>> {
        let data_type = self.data_type(lesser)?;
        if data_type != self.data_type(greater)? {
            return None;
        }
        let (Some(side), Some(_)) = (self.side(lesser), self.side(greater)) else {
            let sums = added(&self.sums(lesser, 1.0, 0)?, &self.sums(greater, -1.0, 0)?);
            return Some(sums.iter().map(|sum| self.by_side(sum)).collect());
        };

        let is_exact = has_exact_keys(&data_type);
        if !is_exact && !data_type.is_string() {
            return None;
        }
        // Keys are integers, so `x < y` is `x + 1 <= y`.
        let offset = i128::from(is_strict && is_exact);
        let mut bound = [(lesser, 1, offset), (greater, -1, 0)].map(|(expr, sign, offset)| {
            Operand::new(Value::Compared {
                expr: expr.clone(),
                sign,
                offset,
                is_exact,
            })
        });
        bound.swap(LEFT, side);
        Some(vec![bound])
    }

    fn by_side(&self, sum: &[Term]) -> Bound {
        [LEFT, RIGHT].map(|side| {
            let own = sum
                .iter()
                .filter(|term| self.side(&term.expr) == Some(side));
            Operand::new(Value::Sum(own.cloned().collect()))
        })
    }

    /// Returns sums that are at most `factor * expr`, apart from rounding. Each of their terms
    /// reads one side. If a term is null, so is `expr`.
    fn sums(&self, expr: &ExprRef, factor: f64, depth: u8) -> Option<Vec<Sum>> {
        let data_type = self.data_type(expr)?;
        if self.side(expr).is_some() {
            return Some(vec![vec![Term {
                expr: expr.clone(),
                factor: factor * unit(&data_type)?,
            }]]);
        }
        if depth == DEPTH_MAX {
            return None;
        }
        let sums = |operand: &ExprRef, scale: f64| self.sums(operand, factor * scale, depth + 1);

        if let Some(cast) = expr.downcast_ref::<CastExpr>() {
            let is_lossless = keeps_value(&self.data_type(cast.expr())?, cast);
            return sums(cast.expr(), 1.0).filter(|_| is_lossless);
        }
        if let Some(binary) = expr.downcast_ref::<BinaryExpr>() {
            let (first, second) = (binary.left(), binary.right());
            let types = [self.data_type(first)?, self.data_type(second)?];
            return match (binary.op(), constant(second)) {
                (Operator::Plus, _) if is_plain_arithmetic(&types) => {
                    Some(added(&sums(first, 1.0)?, &sums(second, 1.0)?))
                }
                (Operator::Minus, _) if is_plain_arithmetic(&types) => {
                    Some(added(&sums(first, 1.0)?, &sums(second, -1.0)?))
                }
                (Operator::Divide, Some(ScalarValue::Float64(Some(divisor))))
                    if (1.0..=1e12).contains(divisor) =>
                {
                    sums(first, divisor.recip())
                }
                _ => None,
            };
        }
        let call = expr.downcast_ref::<ScalarFunctionExpr>()?;
        match (call.name(), call.args()) {
            ("plus", [first, second]) => Some(added(&sums(first, 1.0)?, &sums(second, 1.0)?)),
            ("minus", [first, second]) => Some(added(&sums(first, 1.0)?, &sums(second, -1.0)?)),
            ("abs", [signed]) if factor > 0.0 => {
                Some([sums(signed, 1.0)?, sums(signed, -1.0)?].concat())
            }
            // Only a term that is not finite can make a NaN, and its row is exempt.
            ("nanvl", [number, _]) => sums(number, 1.0),
            ("interval_length", [interval]) => sums(interval, 1e9),
            ("date_part", [part, duration])
                if constant(part)?.try_as_str()??.eq_ignore_ascii_case("epoch")
                    && matches!(self.data_type(duration)?, DataType::Duration(_)) =>
            {
                sums(duration, 1.0)
            }
            _ => None,
        }
    }
}

fn constant(expr: &ExprRef) -> Option<&ScalarValue> {
    expr.downcast_ref::<Literal>().map(Literal::value)
}

/// Adds each of the first sums to each of the second.
fn added(firsts: &[Sum], seconds: &[Sum]) -> Vec<Sum> {
    firsts
        .iter()
        .flat_map(|first| seconds.iter().map(|second| [&first[..], second].concat()))
        .take(BOUNDS_MAX)
        .collect()
}

/// Returns true if `+` and `-` of these types neither wrap around nor mix units. Integers have the
/// functions `plus` and `minus` for that.
fn is_plain_arithmetic([first, second]: &[DataType; 2]) -> bool {
    match (first, second) {
        (DataType::Decimal128(..), DataType::Decimal128(..)) => true,
        (DataType::Float32 | DataType::Float64 | DataType::Date32 | DataType::Timestamp(..), _) => {
            first == second
        }
        _ => false,
    }
}

/// Returns true if a cast rounds no more than a double does.
fn keeps_value(from: &DataType, cast: &CastExpr) -> bool {
    match (from, cast.cast_type()) {
        (DataType::Decimal128(_, before), DataType::Decimal128(_, places)) => places >= before,
        (DataType::Duration(_), DataType::Interval(_)) => true,
        (_, DataType::Float64) => from.is_numeric(),
        (_, DataType::Int64 | DataType::Decimal128(_, 0..)) => from.is_integer(),
        _ => false,
    }
}
