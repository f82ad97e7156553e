//! Reads lines of numbers that are separated by commas or white space.

use vivat_engine::scalar::{double, is_not_finite};
use vivat_mapreduce::{MapContext, ProgramError, Record};

/// Numbers of this magnitude or more are refused, so that products of two stay within the range of
/// a double.
pub(crate) const LARGEST: f64 = 1e100;
/// What to do if the first line of a file has names.
const OF_HEADER: &str = "; if the line is a header, add --format csv";
/// Maximum number of characters of a field that a message quotes.
const SHOWN_CHARS_MAX: usize = 40;

/// Appends the numbers of a line and returns how many there were.
///
/// # Errors
///
/// Returns a message about the first column that is not a finite number.
pub(crate) fn read(line: &[u8], numbers: &mut Vec<f64>) -> Result<usize, String> {
    let text = str::from_utf8(line).map_err(|_| "it is not text".to_owned())?;
    let before = numbers.len();
    if text.contains(',') {
        for field in text.split(',') {
            numbers.push(number(field.trim_ascii(), numbers.len() - before)?);
        }
    } else {
        for field in text.split_ascii_whitespace() {
            numbers.push(number(field, numbers.len() - before)?);
        }
    }
    Ok(numbers.len() - before)
}

fn number(field: &str, before: usize) -> Result<f64, String> {
    let problem = match double(field) {
        Some(number) if number.abs() < LARGEST => return Ok(number),
        Some(_) => "which is too large".to_owned(),
        None if is_not_finite(field.as_bytes()) => "but numbers must be finite".to_owned(),
        None if before == 0 && field.starts_with(char::is_alphabetic) => {
            format!("which is not a number{OF_HEADER}")
        }
        None => "which is not a number".to_owned(),
    };
    let shown: String = field.chars().take(SHOWN_CHARS_MAX).collect();
    Err(format!("column {} is `{shown}`, {problem}", before + 1))
}

/// Returns the name of a task's file for errors about records. It is empty for a table, because the
/// engine adds the location to such errors.
pub(crate) fn display_of<'t>(context: &MapContext<'t>) -> &'t str {
    match context.header {
        Some(_) => "",
        None => context.display,
    }
}

/// Counts lines, to name the current one in messages. The number is unknown if the split does not
/// begin at the start of its file, or after records were skipped.
#[derive(Debug)]
pub(crate) struct Lines {
    line: Option<u64>,
    expected: u64,
}

impl Lines {
    /// Starts before the first record of a split.
    pub(crate) fn new(split_offset: u64) -> Self {
        Self {
            line: (split_offset == 0).then_some(0),
            expected: 0,
        }
    }

    /// Counts the next record.
    pub(crate) fn pass(&mut self, record: Record<'_>) {
        // A line may end with `\r\n`.
        let follows = (0..=1).contains(&(record.offset.wrapping_sub(self.expected)));
        self.line = self.line.filter(|_| follows).map(|line| line + 1);
        self.expected = record.offset + record.bytes.len() as u64 + 1;
    }

    /// Returns an error about the last counted record. `display` is the name of its file, or empty
    /// for a table.
    pub(crate) fn refused(&self, display: &str, record: Record<'_>, detail: &str) -> ProgramError {
        let detail = match display {
            "" => {
                // A table's header is already consumed, so this advice does not apply.
                let detail = detail.trim_end_matches(OF_HEADER);
                format!("{detail}; -p columns=... names the columns to read")
            }
            display => format!("{}: {detail}", self.place(display)),
        };
        ProgramError::at(record.offset, detail)
    }

    /// Returns `FILE line N` for the last counted record, or only the file if the line is unknown.
    fn place(&self, display: &str) -> String {
        match self.line {
            Some(line) => format!("{display} line {line}"),
            None => display.to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_stand_between_commas_or_white_space() {
        for line in ["1,-2.5,3e2", " 1 , -2.5 ,\t3e2 ", "1 -2.5\t 3e2 "] {
            let mut numbers = vec![9.0];
            assert_eq!(read(line.as_bytes(), &mut numbers), Ok(3));
            assert_eq!(numbers, [9.0, 1.0, -2.5, 300.0]);
        }
        for (line, problem) in [
            ("1,x,3", "column 2 is `x`, which is not a number"),
            ("1,,3", "column 2 is ``, which is not a number"),
            (
                "x,y",
                "not a number; if the line is a header, add --format csv",
            ),
            ("1 NaN 3", "column 2 is `NaN`"),
            ("inf", "column 1 is `inf`"),
            ("1e300", "column 1 is `1e300`, which is too large"),
        ] {
            let refused = read(line.as_bytes(), &mut Vec::new()).unwrap_err();
            assert!(refused.contains(problem), "{refused}");
        }
    }

    #[test]
    fn line_is_known_as_long_as_none_was_left_out() {
        let mut lines = Lines::new(0);
        for (offset, bytes, place) in [
            (0, "1,2", "f line 1"),
            (4, "3,4", "f line 2"),
            (9, "5", "f line 3"),
            (20, "6", "f"),
            (22, "6", "f"),
        ] {
            let bytes = bytes.as_bytes();
            lines.pass(Record { bytes, offset });
            assert_eq!(lines.place("f"), place);
        }
        assert_eq!(Lines::new(7).place("f"), "f");
    }
}
