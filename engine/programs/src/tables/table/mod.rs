//! What programs over tables share: they read numbers and categories from CSV records, compute
//! exact sums, use code books, and write CSV.

pub(crate) mod codes;
pub(crate) mod exact;
pub(crate) mod names;
pub(crate) mod number;
pub(crate) mod rows;
pub(crate) mod sheet;
pub(crate) mod total;
pub(crate) mod write;

use std::borrow::Cow;

use vivat_engine::program::parameters::{ParameterSpec, flag, text};
use vivat_mapreduce::{Component, MapContext, ProgramError};
use vivat_shared::reading::{Layout, TABLE_OF_STEP, TableFormat};

use codes::Codes;
use number::Number;

pub(crate) use vivat_engine::scalar::USUALLY_MISSING;

/// The texts that mean a missing value. A blank field always does.
pub(crate) const MISSING: ParameterSpec = text(
    "missing",
    "texts that mean a missing value, like an empty field",
)
.or(USUALLY_MISSING);

/// Read by the task that plans the job.
pub(crate) const MULTILINE: ParameterSpec = flag(
    "multiline",
    "whether fields may hold line ends; if not, remote files can be split",
)
.or("true");

/// The texts that mean a missing value.
#[derive(Debug, Clone)]
pub(crate) struct Missing {
    texts: Vec<Vec<u8>>,
    /// Whether one of them, like `999`, looks like a number.
    has_numbers: bool,
    is_named: bool,
}

impl Missing {
    /// Parses the text of the parameter.
    pub(crate) fn from_list(list: &str) -> Self {
        let texts = list.split(',').map(|text| text.trim().as_bytes().to_vec());
        let texts: Vec<_> = texts.collect();
        Self {
            has_numbers: texts.iter().any(|text| Number::parse(text).is_some()),
            is_named: list != USUALLY_MISSING,
            texts,
        }
    }

    /// Returns the parameter's list without its numbers. In a result, numbers are always values: a
    /// count may be 999 even if 999 means missing in the input.
    pub(crate) fn in_results(list: &str) -> String {
        let is_text = |text: &&str| Number::parse(text.trim().as_bytes()).is_none();
        let texts: Vec<&str> = list.split(',').filter(is_text).collect();
        texts.join(",")
    }

    /// Returns whether one of the texts looks like a number.
    #[inline]
    pub(crate) fn has_numbers(&self) -> bool {
        self.has_numbers
    }

    /// Returns whether the user has named the texts. Those are missing everywhere, and the usual
    /// ones only where a number or a date is needed.
    #[inline]
    pub(crate) fn is_named(&self) -> bool {
        self.is_named
    }

    /// Returns whether the value of a field is missing.
    #[inline]
    pub(crate) fn is_missing(&self, field: &[u8]) -> bool {
        let text = field.trim_ascii();
        text.is_empty() || self.texts.iter().any(|it| it == text)
    }
}

/// Returns a number that distinguishes this task's records from other records with the same
/// offsets. It is the file's number or, for tables that are converted split by split, the split's
/// number. Both follow the input's order.
pub(crate) fn origin_of(context: &MapContext<'_>) -> u32 {
    let format = context.parameters.get(TABLE_OF_STEP);
    match format
        .and_then(|format| TableFormat::named(format))
        .map(TableFormat::layout)
    {
        // Workers of 0.1.0 send the file's number, and read only CSV tables.
        None | Some(Layout::Csv) => context.file_index,
        Some(Layout::JsonLines | Layout::Log | Layout::Typed(_)) => context.split,
    }
}

/// Reads the values of one record.
pub(crate) struct Values<'r> {
    pub(crate) missing: &'r Missing,
    /// Names of the file's columns.
    pub(crate) names: &'r [Vec<u8>],
    /// Offset of the record in its file.
    pub(crate) offset: u64,
}

impl Values<'_> {
    /// Returns the number in a field, or `NaN` if it is missing.
    #[inline]
    pub(crate) fn number(&self, text: &[u8], column: usize) -> Result<f64, ProgramError> {
        match small(text) {
            Some(number) if !self.missing.has_numbers => Ok(number),
            _ => self.any_number(text, column),
        }
    }

    /// Returns the number in a field with all its digits.
    #[inline]
    pub(crate) fn decimal(&self, text: &[u8], column: usize) -> Result<Number, ProgramError> {
        match Number::short(text) {
            Some(number) if !self.missing.has_numbers => Ok(number),
            _ => self.any_decimal(text, column),
        }
    }

    fn any_decimal(&self, text: &[u8], column: usize) -> Result<Number, ProgramError> {
        if self.missing.is_missing(text) {
            return Ok(Number::MISSING);
        }
        let (text, name) = (text.trim_ascii(), &self.names[column]);
        let number = Number::parse(text).or_else(|| truth_of(text));
        let number = number.ok_or_else(|| self.refused(text, name, &no_number(text)))?;
        self.in_range(number.to_double(), name)?;
        Ok(number)
    }

    fn any_number(&self, text: &[u8], column: usize) -> Result<f64, ProgramError> {
        if self.missing.is_missing(text) {
            return Ok(f64::NAN);
        }
        let text = text.trim_ascii();
        let number = str::from_utf8(text)
            .ok()
            .and_then(vivat_engine::scalar::double);
        match number.or_else(|| truth_of(text).map(Number::to_double)) {
            Some(number) => self.in_range(number, &self.names[column]),
            None => Err(self.refused(text, &self.names[column], &no_number(text))),
        }
    }

    /// Returns the code of a category, or `None` if it is missing.
    pub(crate) fn code(
        &self,
        codes: &Codes,
        text: &[u8],
        column: usize,
    ) -> Result<Option<u32>, ProgramError> {
        if self.missing.is_missing(text) {
            return Ok(None);
        }
        codes.place(text).map(Some).ok_or_else(|| {
            let what = "is not one of the values allowed in this column";
            self.refused(text.trim_ascii(), &self.names[column], what)
        })
    }

    /// Returns the number if it is missing or exact sums can hold it, otherwise an error.
    #[inline]
    pub(crate) fn in_range(&self, number: f64, column: &[u8]) -> Result<f64, ProgramError> {
        let size = number.abs();
        if number.is_nan() || size == 0.0 || (exact::SMALLEST..=exact::LARGEST).contains(&size) {
            return Ok(number);
        }
        let text = format!("{number:e}");
        let what = "is not 0 and not between 1e-100 and 1e100 in size";
        Err(self.refused(text.as_bytes(), column, what))
    }

    /// Makes an error that says what is wrong with a field, and where it is.
    #[cold]
    pub(crate) fn refused(&self, text: &[u8], column: &[u8], what: &str) -> ProgramError {
        /// Maximum number of bytes of a field that a message quotes.
        const SHOWN_BYTES_MAX: usize = 80;
        let column = String::from_utf8_lossy(column);
        let text = String::from_utf8_lossy(&text[..text.len().min(SHOWN_BYTES_MAX)]);
        ProgramError::at(self.offset, format!("column `{column}`: `{text}` {what}"))
    }
}

/// Reads `true` as 1 and `false` as 0, in any case of letters.
pub(crate) fn truth_of(text: &[u8]) -> Option<Number> {
    let is_true = text.eq_ignore_ascii_case(b"true");
    (is_true || text.eq_ignore_ascii_case(b"false")).then(|| Number::whole(is_true.into()))
}

/// Returns whether people often write this text for a missing value.
pub(crate) fn means_missing(text: &str) -> bool {
    const USUAL: [&str; 8] = ["n/a", "#n/a", "n.a.", "none", "nil", "-", "--", "?"];
    const BYTES_MAX: usize = 4;
    text.len() <= BYTES_MAX && USUAL.contains(&text.to_lowercase().as_str())
}

/// Adds to a message what to type, if the text probably means a missing value.
#[cold]
pub(crate) fn with_missing_remedy(what: &str, text: &[u8]) -> String {
    let text = String::from_utf8_lossy(text.trim_ascii());
    let is_usual = |word: &str| word.eq_ignore_ascii_case(&text);
    match means_missing(&text) || USUALLY_MISSING.split(',').any(is_usual) {
        true => format!("{what}; if it means a missing value, add -p missing='{text}'"),
        false => what.to_owned(),
    }
}

/// Says that a text is not a number, and what to do about the usual reasons.
#[cold]
pub(crate) fn no_number(field: &[u8]) -> String {
    const NO_NUMBER: &str = "is not a number";
    let text = String::from_utf8_lossy(field);
    let text = text.trim();
    if text.parse().is_ok_and(f64::is_infinite) {
        return "is too large to compute with: leave such rows out with `where`".to_owned();
    }
    if !text.contains(|it: char| it.is_ascii_digit()) {
        return with_missing_remedy(NO_NUMBER, field);
    }
    let is_of_number = |it: char| it.is_ascii_digit() || " .,'+-\u{A0}\u{202F}".contains(it);
    let unit = text.split(is_of_number).find(|it| !it.is_empty());
    let between = text.chars().find(|it| " '\u{A0}\u{202F}".contains(*it));
    let is_time = text.contains(':') || text.matches(['-', '/']).count() == 2;
    let is_unit = |unit: &str| {
        text.starts_with(unit) || text.ends_with(unit) || !unit.contains(char::is_alphanumeric)
    };
    let remedy = match (unit, text.rsplit_once(','), between) {
        _ if is_time => "; for a date or a time, epoch(COLUMN) gives its seconds".to_owned(),
        (Some(unit), ..) if is_unit(unit) => {
            format!("; replace(COLUMN, '{unit}', '') leaves out the `{unit}`")
        }
        (None, Some((before, behind)), _) => {
            let is_group = behind.len() == 3 || behind.contains('.');
            match (is_group, before.contains('.'), before.contains(',')) {
                (false, _, _) | (_, true, _) => "; add --decimal comma".to_owned(),
                (true, false, true) => "; add --decimal point".to_owned(),
                (true, false, false) if behind.contains('.') => "; add --decimal point".to_owned(),
                (true, false, false) => "; add --decimal comma, or --decimal point if the comma \
                                         is between thousands"
                    .to_owned(),
            }
        }
        (None, None, Some(sign)) => {
            let sign = sign.to_string().replace('\'', "''");
            format!("; replace(COLUMN, '{sign}', '') joins its digits")
        }
        (..) => String::new(),
    };
    format!("{NO_NUMBER}{remedy}")
}

/// The fast path: parses a short unsigned integer, the most common kind of number.
#[inline]
fn small(text: &[u8]) -> Option<f64> {
    number::whole(text)
        .filter(|_| !text.is_empty())
        .map(f64::from)
}

/// Writes the key for some columns. A single column is its own key; several are encoded as a tuple.
/// `listed` is the number of names that were typed. If they turned out to be one column with commas
/// in its name, the key is still a tuple.
pub(crate) fn key_of<'f>(listed: usize, fields: impl Iterator<Item = &'f [u8]>, key: &mut Vec<u8>) {
    key.clear();
    for field in fields {
        match listed {
            1 => key.extend_from_slice(field),
            _ => <Vec<u8> as Component>::encode_component(field, key),
        }
    }
}

/// Decodes a key that [`key_of`] wrote. `columns` is the number of columns that were found, and
/// `listed` the number of names that were typed.
///
/// # Errors
///
/// Returns an error if the key has a different number of texts.
pub(crate) fn texts_of(
    listed: usize,
    columns: usize,
    key: &[u8],
) -> Result<Vec<Cow<'_, [u8]>>, ProgramError> {
    if listed == 1 {
        return Ok(vec![Cow::Borrowed(key)]);
    }
    let mut rest = key;
    let mut texts = Vec::with_capacity(columns);
    while !rest.is_empty() {
        let text = <Vec<u8> as Component>::decode_component(&mut rest);
        texts.push(text.map_err(|error| ProgramError::new(error.to_string()))?);
    }
    match texts.len() == columns {
        true => Ok(texts),
        false => Err(ProgramError::new(
            "a list of columns is one column in some files and several in others: put names with \
             commas in quotes",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_that_is_no_number_is_refused_with_a_remedy() {
        for (text, remedy) in [
            ("1.234,50", "; add --decimal comma"),
            ("2,5", "; add --decimal comma"),
            ("3,769,495", "; add --decimal point"),
            ("1,234.5", "; add --decimal point"),
            ("2,500", "; add --decimal comma, or --decimal point if"),
            ("$1,234.50", "; replace(COLUMN, '$', '') leaves out"),
            ("5%", "; replace(COLUMN, '%', '') leaves out"),
            ("2026-11-21 16:48", "; for a date or a time, epoch(COLUMN)"),
            ("N/A", "; if it means a missing value, add -p missing='N/A'"),
        ] {
            let said = no_number(text.as_bytes());
            let said = said.strip_prefix("is not a number").unwrap_or_default();
            assert!(said.starts_with(remedy), "{text}: {said}");
        }
        for text in ["two", "0x10"] {
            assert_eq!(no_number(text.as_bytes()), "is not a number", "{text}");
        }
    }
}
