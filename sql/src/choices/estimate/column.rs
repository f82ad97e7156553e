//! Follows a column to its table, and finds its profile when somebody asks for it.

use std::sync::{Arc, OnceLock};

use datafusion::arrow::array::Array;
use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::{Expr, ExprSchemable, Operator, ident};

use super::profile::{Profile, Range, number};
use super::{Estimate, whole};
use crate::choices::samples::{Measure, Samples};
use crate::differences::is_watch;
use crate::source::Table;
use crate::trees::RewriteTree;

/// The name of the measurement that gives a [`Profile`].
const PROFILE: &str = "profile";
/// A larger expression is not measured. Each projection on the way could double its size.
const FORMULA_NODES_MAX: usize = 200;

/// One scan of a table. The two sides of a self-join have one each.
#[derive(Debug)]
pub(super) struct ScannedTable {
    pub(super) table: Table,
    pub(super) rows: f64,
    pub(super) samples: Samples,
}

/// Some expressions over the columns of one scan.
#[derive(Debug, Clone)]
pub(super) struct Formulas {
    pub(super) scan: Arc<ScannedTable>,
    exprs: Vec<Expr>,
}

#[derive(Debug)]
pub(super) enum Source {
    Stored(Arc<ScannedTable>, String),
    Computed(Box<Expr>, Estimate),
    United(Vec<ColumnEstimate>),
    Known(Profile),
}

/// A source with what has been derived from it, so that nothing is derived twice.
#[derive(Debug)]
struct CachedSource {
    source: Source,
    profile: OnceLock<Profile>,
    formula: OnceLock<Option<Formulas>>,
}

#[derive(Debug, Clone)]
pub(super) struct ColumnEstimate {
    cached: Arc<CachedSource>,
    /// The distinct values that the operators above the source can have left.
    pub(super) distinct_max: f64,
    /// The range that filters have left.
    pub(super) narrowed: Option<Range>,
    /// The share of rows that has passed the equalities and lists over this column alone.
    pub(super) listed_share: f64,
}

impl ColumnEstimate {
    pub(super) fn new(source: Source) -> Self {
        Self {
            cached: Arc::new(CachedSource {
                source,
                profile: OnceLock::new(),
                formula: OnceLock::new(),
            }),
            distinct_max: f64::INFINITY,
            narrowed: None,
            listed_share: 1.0,
        }
    }

    pub(super) fn profile(&self) -> Profile {
        let profile = self
            .cached
            .profile
            .get_or_init(|| match &self.cached.source {
                Source::Stored(scan, name) => self.stored_profile(scan, name),
                Source::Computed(expr, input) => self.computed_profile(expr, input),
                Source::United(columns) => columns
                    .iter()
                    .map(Self::profile)
                    .reduce(unite)
                    .unwrap_or(Profile::UNKNOWN),
                Source::Known(profile) => *profile,
            });
        Profile {
            distinct: profile.distinct.min(self.distinct_max).max(1.0),
            range: self.narrowed.or(profile.range),
        }
    }

    /// Returns the range of its profile. It needs no sample if a footer has the bounds.
    pub(super) fn range(&self) -> Option<Range> {
        let known = self.narrowed.or_else(|| match &self.cached.source {
            Source::Stored(scan, name) => stated_range(&scan.table, name),
            Source::Computed(..) | Source::United(_) | Source::Known(_) => None,
        });
        known.or_else(|| self.profile().range)
    }

    fn stored_profile(&self, scan: &ScannedTable, name: &str) -> Profile {
        if let Some(values) = scan.table.partition_values().column_by_name(name) {
            return Profile::from_sample(values, values.len() as f64).unwrap_or(Profile::UNKNOWN);
        }
        let Some((_, field)) = scan.table.columns().find(name) else {
            return Profile::UNKNOWN;
        };
        let range = stated_range(&scan.table, name);
        let stated = Profile {
            range,
            ..Profile::UNKNOWN
        }
        .within_range(field.data_type());

        // A serial number has as many values as rows. Any other wide range may be mostly gaps.
        if stated.distinct == scan.rows || stated.distinct < scan.rows / 2.0 {
            return stated;
        }
        self.sampled_profile().map_or(stated, |sampled| Profile {
            distinct: sampled.distinct.min(stated.distinct),
            range: range.or(sampled.range),
        })
    }

    fn computed_profile(&self, expr: &Expr, input: &Estimate) -> Profile {
        let range = computed_range(expr, input);
        let mut operands: Vec<_> = expr.column_refs().into_iter().collect();
        operands.sort();
        let distinct = operands
            .into_iter()
            .map(|column| {
                input
                    .column(&Expr::Column(column.clone()))
                    .profile()
                    .distinct
            })
            .product();
        let mut profile = Profile { distinct, range };

        if range.is_none()
            && let Some(sampled) = self.sampled_profile()
        {
            profile.distinct = profile.distinct.min(sampled.distinct);
            profile.range = sampled.range;
        }
        profile.within_range(&expr.get_type(&input.schema).unwrap_or(DataType::Null))
    }

    fn sampled_profile(&self) -> Option<Profile> {
        let formula = self.formula()?;
        let figures = formula.measure(PROFILE, &|values| {
            Profile::from_sample(&values[0], formula.scan.rows).map(Profile::to_figures)
        })?;
        Some(Profile::from_figures(&figures))
    }

    fn formula(&self) -> Option<&Formulas> {
        let formula = self
            .cached
            .formula
            .get_or_init(|| match &self.cached.source {
                Source::Stored(scan, name) => Some(Formulas {
                    scan: scan.clone(),
                    exprs: vec![ident(name)],
                }),
                Source::Computed(expr, input) => {
                    Formulas::new(std::slice::from_ref(expr.as_ref()), input)
                }
                Source::United(_) | Source::Known(_) => None,
            });
        formula.as_ref()
    }
}

impl Formulas {
    /// Restates expressions over the output of a plan. Returns `None` unless one scan has them all.
    pub(super) fn new(exprs: &[Expr], input: &Estimate) -> Option<Self> {
        let mut scans = Vec::new();
        let mut restated = Vec::new();
        for expr in exprs {
            if !is_measurable(expr) {
                return None;
            }
            let inlined = expr.clone().rewrite_up(|inner| {
                if inner.try_as_col().is_none() {
                    return Ok(Transformed::no(inner));
                }
                let column = input.column(&inner);
                let formula = column.formula();
                scans.push(formula.map(|formula| formula.scan.clone()));
                Ok(Transformed::yes(
                    formula.map_or(inner, |formula| formula.exprs[0].clone()),
                ))
            });
            restated.push(inlined.ok()?.data);
        }

        let scans: Vec<_> = scans.into_iter().collect::<Option<_>>()?;
        let scan = scans.first()?.clone();
        let is_one_scan = scans.iter().all(|other| Arc::ptr_eq(other, &scan));
        (is_one_scan && restated.iter().all(is_measurable)).then_some(Self {
            scan,
            exprs: restated,
        })
    }

    pub(super) fn measure(&self, name: &str, measure: Measure<'_>) -> Option<Vec<f64>> {
        self.scan
            .samples
            .measure(name, &self.scan.table, &self.exprs, measure)
    }
}

/// Returns the distinct values of a column, if a sample of it has been measured.
pub(in crate::choices) fn sampled_distinct(
    samples: &Samples,
    table: &Table,
    column: &str,
) -> Option<u64> {
    let figures = samples.known(PROFILE, table, &[ident(column)])?;
    Some(whole(Profile::from_figures(&figures).distinct))
}

fn is_measurable(expr: &Expr) -> bool {
    let mut nodes = 0;
    let ended = expr.apply(|inner| {
        nodes += 1;
        // A watch would make remarks on rows that the query may never compute.
        let is_unfit =
            inner.is_volatile_node() || is_watch(inner) || matches!(inner, Expr::ScalarSubquery(_));
        Ok(if is_unfit || nodes > FORMULA_NODES_MAX {
            TreeNodeRecursion::Stop
        } else {
            TreeNodeRecursion::Continue
        })
    });
    matches!(ended, Ok(TreeNodeRecursion::Continue))
}

fn stated_range(table: &Table, column: &str) -> Option<Range> {
    let statistics = table.column_statistics(column)?;
    number(statistics.min_value.get_value()?).zip(number(statistics.max_value.get_value()?))
}

/// The inputs of a union are taken to share their values, as the years of one table do.
fn unite(one: Profile, other: Profile) -> Profile {
    Profile {
        distinct: one.distinct.max(other.distinct),
        range: one
            .range
            .zip(other.range)
            .map(|(one, other)| (one.0.min(other.0), one.1.max(other.1))),
    }
}

fn computed_range(expr: &Expr, input: &Estimate) -> Option<Range> {
    let (left, operator, right) = match expr {
        Expr::Column(_) => return input.column(expr).range(),
        Expr::Alias(alias) => return computed_range(&alias.expr, input),
        Expr::Literal(value, _) => return number(value).map(|value| (value, value)),
        Expr::Cast(cast) => {
            let (min, max) = computed_range(&cast.expr, input)?;
            let from = cast.expr.get_type(&input.schema).ok()?;
            let factor = ticks_per_day(cast.field.data_type())
                .zip(ticks_per_day(&from))
                .map_or(1.0, |(to, from)| to / from);
            return cast
                .field
                .data_type()
                .is_primitive()
                .then_some((min * factor, max * factor));
        }
        Expr::BinaryExpr(binary) => (&*binary.left, binary.op, &*binary.right),
        Expr::ScalarFunction(call) => match (call.name(), &call.args[..]) {
            ("plus", [left, right]) => (left, Operator::Plus, right),
            ("minus", [left, right]) => (left, Operator::Minus, right),
            ("times", [left, right]) => (left, Operator::Multiply, right),
            ("divide", [left, right]) => (left, Operator::Divide, right),
            _ => return None,
        },
        _ => return None,
    };

    let (left, right) = (computed_range(left, input)?, computed_range(right, input)?);
    let apply: fn(f64, f64) -> f64 = match operator {
        Operator::Plus => |left, right| left + right,
        Operator::Minus => |left, right| left - right,
        Operator::Multiply => |left, right| left * right,
        Operator::Divide | Operator::IntegerDivide if right.0 > 0.0 => |left, right| left / right,
        Operator::Modulo if left.0 >= 0.0 && right.0 >= 1.0 => {
            return Some((0.0, left.1.min(right.1 - 1.0)));
        }
        _ => return None,
    };
    let mut corners = [
        apply(left.0, right.0),
        apply(left.0, right.1),
        apply(left.1, right.0),
        apply(left.1, right.1),
    ];
    corners.sort_by(f64::total_cmp);
    corners
        .iter()
        .all(|corner| corner.is_finite())
        .then_some((corners[0], corners[3]))
}

fn ticks_per_day(data_type: &DataType) -> Option<f64> {
    match data_type {
        DataType::Date32 => Some(1.0),
        DataType::Timestamp(TimeUnit::Second, _) => Some(86_400.0),
        DataType::Timestamp(TimeUnit::Millisecond, _) | DataType::Date64 => Some(86_400e3),
        DataType::Timestamp(TimeUnit::Microsecond, _) => Some(86_400e6),
        DataType::Timestamp(TimeUnit::Nanosecond, _) => Some(86_400e9),
        _ => None,
    }
}
