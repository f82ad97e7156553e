//! Follows a column to its table, and finds its profile when somebody asks for it.

use std::sync::{Arc, OnceLock};

use datafusion::arrow::array::Array;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::{Expr, ExprSchemable, ident};

use super::Estimate;
use super::profile::{Profile, Range, number};
use crate::choices::samples::{Measure, Samples};
use crate::differences::is_watch;
use crate::source::Table;
use crate::trees::RewriteTree;

/// The name of the measurement that gives a [`Profile`].
pub(super) const PROFILE: &str = "profile";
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
            Source::Computed(..) | Source::Known(_) => None,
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
        let mut operands: Vec<_> = expr.column_refs().into_iter().collect();
        operands.sort();
        let distinct: f64 = operands
            .into_iter()
            .map(|column| {
                input
                    .column(&Expr::Column(column.clone()))
                    .profile()
                    .distinct
            })
            .product();
        let mut profile = self.sampled_profile().unwrap_or(Profile::UNKNOWN);
        profile.distinct = profile.distinct.min(distinct);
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
                Source::Known(_) => None,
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
