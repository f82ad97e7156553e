//! `strptime` and `try_strptime`. Unlike DataFusion's `to_timestamp`, they take a part of a date
//! and any year, and the second gives null for a text that does not fit.

use std::sync::Arc;

use chrono::format::{Item, Parsed, StrftimeItems};
use chrono::{NaiveDateTime, TimeDelta};
use datafusion::arrow::array::TimestampMicrosecondArray;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, TimeUnit};
use datafusion::common::{Result, exec_err};
use datafusion::logical_expr::{
    ColumnarValue, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    Volatility,
};
use vivat_shared::shown::shown;

use super::texts_of;

/// The year of a time whose pattern has none.
const DEFAULT_YEAR: i64 = 1900;

pub(super) fn functions() -> [ScalarUDF; 2] {
    [false, true].map(|is_lenient| {
        let signature = Signature::variadic_any(Volatility::Immutable);
        Strptime {
            is_lenient,
            signature,
        }
        .into()
    })
}

/// Takes a text and literal patterns, of which the first that fits counts.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Strptime {
    is_lenient: bool,
    signature: Signature,
}

impl ScalarUDFImpl for Strptime {
    fn name(&self) -> &str {
        if self.is_lenient {
            "try_strptime"
        } else {
            "strptime"
        }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::Timestamp(TimeUnit::Microsecond, None))
    }

    fn return_field_from_args(&self, call: ReturnFieldArgs) -> Result<FieldRef> {
        let has_offset = call
            .scalar_arguments
            .iter()
            .skip(1)
            .flatten()
            .any(|pattern| pattern.to_string().contains("%#z"));
        let data_type =
            DataType::Timestamp(TimeUnit::Microsecond, has_offset.then(|| "+00:00".into()));
        Ok(Field::new(self.name(), data_type, true).into())
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let patterns: Vec<&str> = call.args[1..]
            .iter()
            .filter_map(|pattern| match pattern {
                ColumnarValue::Scalar(pattern) => pattern.try_as_str()?,
                ColumnarValue::Array(_) => None,
            })
            .collect();
        let compiled: Vec<Vec<Item<'_>>> = patterns
            .iter()
            .map(|pattern| StrftimeItems::new(pattern).collect())
            .collect();

        let read = |text: &str| match compiled.iter().find_map(|items| parse(text, items)) {
            Some(time) => Ok(Some(time.and_utc().timestamp_micros())),
            None if self.is_lenient => Ok(None),
            None => exec_err!(
                "'{}' is not a time like '{}'; try_strptime gives null for such texts",
                shown(text),
                patterns.join("' or '")
            ),
        };
        let times: TimestampMicrosecondArray = texts_of(&call.args[0], call.number_rows)?
            .iter()
            .map(|text| text.map_or(Ok(None), read))
            .collect::<Result<_>>()?;
        Ok(ColumnarValue::Array(Arc::new(
            times.with_data_type(call.return_type().clone()),
        )))
    }
}

/// Returns the time in UTC. A field that the pattern lacks has its lowest value.
pub(crate) fn parse(text: &str, pattern: &[Item<'_>]) -> Option<NaiveDateTime> {
    let mut fields = Parsed::new();
    chrono::format::parse(&mut fields, text.trim(), pattern.iter()).ok()?;
    if fields.timestamp().is_some() {
        return fields.to_naive_datetime_with_offset(0).ok();
    }

    // A setter fails for a field that has another value, and leaves that value.
    if fields.year_mod_100().or(fields.isoyear()).is_none() {
        let _kept = fields.set_year(DEFAULT_YEAR);
    }
    // POSIX begins the years of two digits with 1969, and chrono with 1970.
    if fields.year_mod_100() == Some(69) {
        let _kept = fields.set_year_div_100(19);
    }
    if fields.isoweek().or(fields.week_from_mon()).is_some() {
        let _kept = fields.set_weekday(chrono::Weekday::Mon);
    } else if fields.week_from_sun().is_some() {
        let _kept = fields.set_weekday(chrono::Weekday::Sun);
    } else if fields.to_naive_date().is_err() {
        let _kept = (fields.set_month(1), fields.set_day(1));
    }
    let _kept = (
        fields.set_ampm(false),
        fields.set_hour12(12),
        fields.set_minute(0),
        fields.set_second(0),
    );

    let offset = TimeDelta::seconds(fields.offset().unwrap_or(0).into());
    fields
        .to_naive_datetime_with_offset(0)
        .ok()?
        .checked_sub_signed(offset)
}
