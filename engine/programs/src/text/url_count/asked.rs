//! Expressions over the fields of an access log.

use std::borrow::Cow;

use vivat_engine::log::{Field, Request, Times, escaped};
use vivat_engine::program::parameters::{ParameterError, Parameters};
use vivat_mapreduce::{CsvHeader, ProgramError};

use super::{KEY, QUERY};
use crate::tables::ask::{Expression, WHERE, condition};
use crate::tables::table::Missing;

/// The names that expressions use, and their fields: the columns of a log as a table, and the
/// released name of one of them.
pub(super) fn names() -> impl Iterator<Item = (&'static str, Field)> {
    let columns = Field::ALL.map(|field| (field.column(), field));
    columns
        .into_iter()
        .chain([("user-agent", Field::UserAgent)])
}

const NAMES: usize = Field::ALL.len() + 1;

/// The fields of a line. Those that no expression uses are empty.
type Fields<'l> = [Cow<'l, [u8]>; NAMES];

/// What is asked of each line.
#[derive(Debug)]
pub(super) struct LineQuery {
    pub(super) condition: Option<(Expression, Vec<usize>)>,
    /// What is counted in place of a field.
    pub(super) key: Option<(Expression, Vec<usize>)>,
    /// The fields that they use, at the places of their names.
    used: [Option<Field>; NAMES],
    pub(super) missing: Missing,
}

impl LineQuery {
    /// Reads the parameters, or returns `None` if they have no expression.
    pub(super) fn from_parameters(parameters: &Parameters) -> Result<Option<Self>, ParameterError> {
        let (names, fields): (Vec<_>, Vec<_>) = names().unzip();
        let header = CsvHeader::parse(names.join(",").as_bytes(), true)
            .ok()
            .flatten();
        let mut used = [None; NAMES];
        let mut found = |name: &str| -> Result<_, ParameterError> {
            let (Some(expression), Some(header)) = (condition(parameters, name)?, &header) else {
                return Ok(None);
            };
            let places = expression.places(header);
            let places = places.map_err(|error| parameters.error(name, error.detail))?;
            for place in &places {
                used[*place] = Some(fields[*place]);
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
            used,
            missing: Missing::from_list("-"),
        }))
    }

    /// Returns the fields of a line that the expressions use.
    pub(super) fn fields<'l>(&self, request: &'l Request<'_>, times: &mut Times) -> Fields<'l> {
        self.used.map(|field| match field {
            Some(Field::Time) => times.convert(&request.value(Field::Time)).to_vec().into(),
            Some(field) => request.value(field),
            None => Cow::default(),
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
            // A key must stay on its line.
            text if text.iter().any(u8::is_ascii_control) => *key = escaped(text, b""),
            text => key.extend_from_slice(text),
        }
        Ok(true)
    }
}
