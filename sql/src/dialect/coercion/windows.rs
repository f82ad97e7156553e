//! Where a literal of a window meets a column. DataFusion would force it into the column's type.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::{Result, ScalarValue, plan_err};
use datafusion::logical_expr::binary::binary_numeric_coercion;
use datafusion::logical_expr::expr::WindowFunction;
use datafusion::logical_expr::{Expr, WindowFrameBound, cast};

use super::operands::{Coercion, Scope};
use super::table::{Place, number_type};

impl Coercion {
    pub(super) fn window(&mut self, call: &mut WindowFunction, scope: Scope<'_>) -> Result<()> {
        let params = &mut call.params;
        if let ("lag" | "lead", [value, _, default]) = (call.fun.name(), &mut params.args[..]) {
            self.default_value(value, default, scope)?;
        }

        let Some(key) = params.order_by.first() else {
            return Ok(());
        };
        let frame = &mut params.window_frame;
        for (bound, is_start) in [
            (&mut frame.start_bound, true),
            (&mut frame.end_bound, false),
        ] {
            let (offset, is_outer) = match bound {
                WindowFrameBound::Preceding(offset) => (offset, is_start),
                WindowFrameBound::Following(offset) => (offset, !is_start),
                WindowFrameBound::CurrentRow => continue,
            };
            // Only the offsets of `range` are still texts.
            if let ScalarValue::Utf8(Some(number)) = offset
                && number_type(number).is_some()
            {
                *number = range_offset(number, &scope.data_type(&key.expr), is_outer)?;
                self.has_changed = true;
            }
        }
        Ok(())
    }

    /// Widens the values of `lag` or `lead` if their default has more places.
    fn default_value(
        &mut self,
        value: &mut Expr,
        default: &mut Expr,
        scope: Scope<'_>,
    ) -> Result<()> {
        if scope.data_type(value) == DataType::Float16 {
            *value = cast(std::mem::take(value), DataType::Float32);
            self.has_changed = true;
        }
        // Only the default follows the table, so that the values keep their type where they can.
        let mut copy = value.clone();
        self.all([&mut copy, &mut *default], scope, Place::Arguments)?;

        let (own, other) = (scope.data_type(value), scope.data_type(default));
        let is_whole = default.as_literal().is_some_and(|literal| {
            let whole = literal.cast_to(&DataType::Int64);
            whole
                .and_then(|whole| whole.cast_to(&other))
                .is_ok_and(|back| back == *literal)
        });
        let wider = match (places(&own), places(&other)) {
            (Some(_), None) if other.is_floating() => Some(DataType::Float64),
            (Some(has), Some(needs)) if has < needs => binary_numeric_coercion(&own, &other),
            _ => None,
        };
        if let Some(wider) = wider.filter(|_| !is_whole) {
            *value = cast(std::mem::take(value), wider);
            self.has_changed = true;
        }
        Ok(())
    }
}

/// Returns `None` unless it is an integer or a decimal.
fn places(data_type: &DataType) -> Option<usize> {
    match data_type {
        DataType::Decimal128(_, places) => usize::try_from(*places).ok(),
        other => other.is_integer().then_some(0),
    }
}

/// Returns the offset that a bare number means for a key. A greater offset of an outer bound
/// widens the frame.
fn range_offset(number: &str, key: &DataType, is_outer: bool) -> Result<String> {
    // DataFusion would count months.
    if *key == DataType::Date32 && number_type(number) == Some(DataType::Int64) {
        return Ok(format!("{number} days"));
    }
    if key.is_temporal() && number != "0" {
        return plan_err!(
            "a `range` over times needs a unit: write an interval for {number}, like \
             `interval {number} day preceding`"
        );
    }

    // DataFusion would round it, but no key lies between two steps of its type.
    let Some(((whole, fraction), places)) = number.split_once('.').zip(places(key)) else {
        return Ok(number.to_owned());
    };
    let (kept, rest) = fraction.split_at(places.min(fraction.len()));
    if !is_outer && rest.contains(|digit| digit != '0') {
        return plan_err!(
            "the offset {number} of `range` has more places than the key: order by x::double"
        );
    }
    Ok(format!("0{whole}.{kept}").trim_end_matches('.').to_owned())
}
