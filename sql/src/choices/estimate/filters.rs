//! Estimates the share of rows that pass a condition.
//!
//! Numbers and times are taken to be spread evenly over their range. Their tables are often sorted,
//! so the first rows would mislead. Other conditions are tried on a sample.

use datafusion::arrow::array::AsArray;
use datafusion::logical_expr::utils::{split_binary, split_conjunction};
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable, Operator};

use super::Estimate;
use super::column::Formulas;
use super::profile::{is_discrete, number};

/// The share that passes a condition of which nothing is known.
const UNKNOWN_SHARE: f64 = 1.0 / 3.0;
/// The share for a comparison outside the known range, which may be only that of a sample.
const OUTSIDE_SHARE: f64 = 0.01;

impl Estimate {
    /// Returns the estimate of the rows that pass a condition.
    pub(super) fn filtered(&self, condition: &Expr) -> Self {
        let mut rest = self.clone();
        let share = rest.narrow_all(condition);
        rest.with_rows(self.rows * share)
    }

    /// Returns the share of the rows that pass a condition.
    pub(in crate::choices) fn share(&self, condition: &Expr) -> f64 {
        self.clone().narrow_all(condition)
    }

    /// Narrows the ranges with each part, so that the two ends of `between` are not independent.
    fn narrow_all(&mut self, condition: &Expr) -> f64 {
        let mut share = 1.0;
        for part in split_conjunction(condition) {
            let own = self
                .narrow(part)
                .unwrap_or_else(|| self.share_of_part(part))
                .clamp(0.0, 1.0);
            self.note_list(part, own);
            share *= own;
        }
        share
    }

    /// From `a = 1 and b = 2 or a = 3 and b = 4`, DataFusion derives `a = 1 or a = 3` for one side
    /// of a join. Half of that side then has `a = 1`, however rare it is in the table.
    fn note_list(&mut self, part: &Expr, share: f64) {
        let is_list = matches!(
            part,
            Expr::InList(_)
                | Expr::BinaryExpr(BinaryExpr {
                    op: Operator::Or | Operator::Eq,
                    ..
                })
        );
        if is_list
            && share > 0.0
            && let [column] = Vec::from_iter(part.column_refs())[..]
            && let Some(column) = self.column_mut(&Expr::Column(column.clone()))
        {
            column.listed_share *= share;
        }
    }

    /// Applies an inequality with a constant to the range of its column, and returns its share.
    fn narrow(&mut self, part: &Expr) -> Option<f64> {
        let Expr::BinaryExpr(BinaryExpr { left, op, right }) = part else {
            return None;
        };
        let bound = number(right.as_literal()?)?;
        let step = f64::from(is_discrete(&left.get_type(&self.schema).ok()?));
        let (low, high) = match op {
            Operator::Lt => (f64::MIN, bound - step),
            Operator::LtEq => (f64::MIN, bound),
            Operator::Gt => (bound + step, f64::MAX),
            Operator::GtEq => (bound, f64::MAX),
            _ => return None,
        };
        let (min, max) = self.column(left).range().filter(|(min, max)| min < max)?;
        let (low, high) = (low.max(min), high.min(max));
        if low > high {
            return Some(OUTSIDE_SHARE);
        }

        if let Some(column) = self.column_mut(left) {
            column.narrowed = Some((low, high));
            if step > 0.0 {
                column.distinct_max = column.distinct_max.min(high - low + step);
            }
        }
        Some((high - low + step) / (max - min + step)).filter(|share| share.is_finite())
    }

    fn share_of_part(&self, part: &Expr) -> f64 {
        match part {
            Expr::BinaryExpr(binary) if binary.op == Operator::Or => {
                let branches = split_binary(part, Operator::Or).into_iter();
                1.0 - branches
                    .map(|branch| 1.0 - self.share(branch))
                    .product::<f64>()
            }
            Expr::BinaryExpr(BinaryExpr {
                left,
                op: op @ (Operator::Eq | Operator::NotEq),
                right,
            }) => self.share_of_list(
                part,
                left,
                std::slice::from_ref(right.as_ref()),
                *op == Operator::NotEq,
            ),
            Expr::InList(list) => self.share_of_list(part, &list.expr, &list.list, list.negated),
            Expr::Not(inner) => (1.0 - self.share(inner)).max(OUTSIDE_SHARE),
            Expr::IsNotNull(_) | Expr::IsNotTrue(_) => 1.0,
            _ => self.sampled_share(part).unwrap_or(UNKNOWN_SHARE),
        }
    }

    /// Returns the share of `part`, which tests if `value` is one of `items`.
    fn share_of_list(&self, part: &Expr, value: &Expr, items: &[Expr], is_negated: bool) -> f64 {
        let has_range = value
            .get_type(&self.schema)
            .is_ok_and(|data_type| data_type.is_primitive());
        let listed_share = self.column(value).listed_share;
        if !has_range && let Some(share) = self.sampled_share(part) {
            return share / listed_share;
        }
        let distinct = items
            .iter()
            .filter(|item| item.any_column_refs())
            .fold(self.distinct(value), |most, item| {
                most.max(self.distinct(item))
            });
        let share = items.len() as f64 / distinct as f64 / listed_share;
        if is_negated {
            (1.0 - share).max(UNKNOWN_SHARE)
        } else {
            share
        }
    }

    /// Returns `None` also if no row of the sample passes: the others may all be further on.
    fn sampled_share(&self, part: &Expr) -> Option<f64> {
        let formulas = Formulas::new(std::slice::from_ref(part), self)?;
        let figures = formulas.measure("share", &|values| {
            let passes = values[0].as_boolean_opt()?;
            Some(vec![passes.true_count() as f64 / passes.len() as f64])
        })?;
        figures.first().copied().filter(|share| *share > 0.0)
    }
}
