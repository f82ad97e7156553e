//! Gives `timestamptz` a zone.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field, FieldRef, TimeUnit};
use datafusion::common::Result;
use datafusion::logical_expr::planner::TypePlanner;
use datafusion::sql::sqlparser::ast::{DataType as SqlType, TimezoneInfo};

use crate::dialect::coercion::UTC;

/// Plans `timestamptz`. DataFusion's own setting for that would also change `now()` and others.
#[derive(Debug)]
pub(crate) struct ZonedTimestamps;

impl TypePlanner for ZonedTimestamps {
    fn plan_type_field(&self, sql_type: &SqlType) -> Result<Option<FieldRef>> {
        let SqlType::Timestamp(places, TimezoneInfo::Tz | TimezoneInfo::WithTimeZone) = sql_type
        else {
            return Ok(None);
        };
        let unit = match places {
            Some(0) => TimeUnit::Second,
            Some(3) => TimeUnit::Millisecond,
            Some(6) => TimeUnit::Microsecond,
            Some(9) | None => TimeUnit::Nanosecond,
            Some(_) => return Ok(None),
        };
        let zoned = DataType::Timestamp(unit, Some(UTC.into()));
        Ok(Some(Arc::new(Field::new("", zoned, true))))
    }
}
