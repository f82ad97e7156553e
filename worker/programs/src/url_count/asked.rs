//! Expressions over the fields of an access log.

use std::borrow::Cow;

use vivat_mapreduce::{CsvHeader, ProgramError};

use super::{KEY, QUERY};
use crate::ask::{Expression, WHERE, condition};
use crate::parameters::{ParameterError, Parameters};
use crate::table::Missing;
use vivat_engine::log::Field;

/// The names that expressions use, and their fields.
pub(super) const NAMES: [(&str, Field); 7] = [
    ("url", Field::Url),
    ("host", Field::Host),
    ("status", Field::Status),
    ("user-agent", Field::UserAgent),
    ("method", Field::Method),
    ("bytes", Field::Bytes),
    ("time", Field::Time),
];

/// The fields of a line. Those that no expression uses are empty.
type Fields<'l> = [Cow<'l, [u8]>; NAMES.len()];

/// What is asked of each line.
#[derive(Debug)]
pub(super) struct Asked {
    pub(super) condition: Option<(Expression, Vec<usize>)>,
    /// What is counted in place of a field.
    pub(super) key: Option<(Expression, Vec<usize>)>,
    is_used: [bool; NAMES.len()],
    pub(super) missing: Missing,
}

impl Asked {
    /// Reads the parameters, or returns `None` if they have no expression.
    pub(super) fn of(parameters: &Parameters) -> Result<Option<Self>, ParameterError> {
        let names = NAMES.map(|(name, _)| name).join(",");
        let header = CsvHeader::parse(names.as_bytes(), true).ok().flatten();
        let mut is_used = [false; NAMES.len()];
        let mut found = |name: &str| -> Result<_, ParameterError> {
            let (Some(expression), Some(header)) = (condition(parameters, name)?, &header) else {
                return Ok(None);
            };
            let places = expression.places(header);
            let places = places.map_err(|error| parameters.error(name, error.detail))?;
            for place in &places {
                is_used[*place] = true;
            }
            Ok(Some((expression, places)))
        };
        let (condition, key) = (found(WHERE.name)?, found(KEY.name)?);
        if key.is_some() && (parameters.text("field") != "url" || !parameters.is_true(QUERY.name)) {
            let detail = "it is counted in place of a field: leave out `field` and `query`; \
                          path(url) is an address without its query";
            return Err(parameters.error(KEY.name, detail.to_owned()));
        }
        let is_asked = condition.is_some() || key.is_some();
        Ok(is_asked.then(|| Self {
            condition,
            key,
            is_used,
            missing: Missing::of("-"),
        }))
    }

    /// Returns the fields of a line that the expressions use.
    pub(super) fn fields<'l>(&self, of: impl Fn(Field) -> Cow<'l, [u8]>) -> Fields<'l> {
        std::array::from_fn(|place| {
            let field = self.is_used[place].then(|| of(NAMES[place].1));
            // Logs write a dash for a missing value.
            let field = field.filter(|field| **field != b"-"[..]);
            field.unwrap_or_default()
        })
    }

    /// Returns whether a line is counted.
    pub(super) fn takes(&self, fields: &Fields<'_>) -> Result<bool, ProgramError> {
        let Some((condition, places)) = &self.condition else {
            return Ok(true);
        };
        condition.holds(places, &self.missing, &fields[..])
    }

    /// Writes what is counted, if that is an expression. Returns false if it is a field.
    pub(super) fn write_key(
        &self,
        fields: &Fields<'_>,
        key: &mut Vec<u8>,
    ) -> Result<bool, ProgramError> {
        let Some((expression, places)) = &self.key else {
            return Ok(false);
        };
        let value = expression.value(places, &self.missing, &fields[..])?;
        key.clear();
        match &*value.text() {
            b"" => key.push(b'-'),
            text => key.extend_from_slice(text),
        }
        Ok(true)
    }
}
