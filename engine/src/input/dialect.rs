//! Finds out how a table is written, from what the user says and from its first bytes.

use memchr::memchr2;
use serde::{Deserialize, Serialize};
use vivat_mapreduce::{BYTE_ORDER_MARK, Block, CsvHeader, CsvRow};
use vivat_shared::reading::{Decimal, Reading, Sign};

use super::report_lines::title_lines;
use crate::error::InputProblem;
use crate::scalar::{Numeral, is_ambiguous, time_key, whole};

/// How many records are inspected to find the delimiter.
const SAMPLED_MAX: usize = 64;
/// The delimiters that are recognized if the user names none.
const DELIMITERS: [u8; 4] = *b",;\t|";

/// How a table is written. Plans store it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Dialect {
    pub delimiter: u8,
    /// `None` if quotes are plain text.
    pub quote: Option<u8>,
    pub escape: Option<u8>,
    pub comment: Option<u8>,
    /// The decimal separator, if numbers may have to be rewritten.
    pub decimal: Option<char>,
    /// A space follows every delimiter, to make the file easier to read.
    pub is_spaced: bool,
    /// Lines before the header.
    pub skipped: u32,
    /// These lines were taken for a title, unasked.
    pub has_title: bool,
    /// The number of columns, if the table has no header.
    pub unnamed: usize,
    /// A quoted field with a line end and this many tabs is refused: see [`Dialect::doubt_quotes`].
    pub row_tabs: Option<usize>,
}

/// The dialect that every program reads.
pub(super) const USUAL: Dialect = Dialect {
    delimiter: b',',
    quote: Some(b'"'),
    escape: None,
    comment: None,
    decimal: None,
    is_spaced: false,
    skipped: 0,
    has_title: false,
    unnamed: 0,
    row_tabs: None,
};

impl Dialect {
    /// Finds the dialect from what the user says and from the first bytes of the table. Returns
    /// `None` if every program can read the table unchanged.
    pub fn detect(front: &[u8], reading: &Reading) -> Result<Option<Self>, InputProblem> {
        let mut dialect = Self {
            quote: reading
                .quote
                .map_or(USUAL.quote, |quote| quote.0.map(Sign::byte)),
            escape: reading.escape.map(|sign| sign.byte()),
            comment: reading.comment.map(|sign| sign.byte()),
            decimal: reading.decimal.map(|decimal| match decimal {
                Decimal::Point => '.',
                Decimal::Comma => ',',
            }),
            skipped: reading.skip_lines,
            ..USUAL
        };
        let front = front.strip_prefix(BYTE_ORDER_MARK).unwrap_or(front);
        let lines = usize::try_from(dialect.skipped).unwrap_or(usize::MAX);
        let start = behind_lines(front, lines);
        let mut table = &front[start.min(front.len())..];
        let mut chosen = reading.delimiter.map(|sign| sign.byte());
        // Excel writes the delimiter into a line of its own. Other programs take that line for the
        // header.
        if let Some((sign, bytes)) = separator_line(table) {
            dialect.skipped = dialect.skipped.saturating_add(1);
            table = &table[bytes..];
            chosen = chosen.or(Some(sign));
        }
        let delimiters = if chosen.is_some() {
            chosen.as_slice()
        } else {
            &DELIMITERS
        };
        let is_start_given = reading.no_header || reading.skip_lines > 0 || reading.skips_no_lines;
        if !is_start_given && let Some(lines) = title_lines(table, delimiters, dialect.comment) {
            table = &table[behind_lines(table, lines as usize)..];
            dialect.skipped += lines;
            dialect.has_title = true;
        }
        dialect.delimiter = match chosen {
            Some(sign) => sign,
            None => dialect.guess(table)?,
        };
        dialect.is_spaced = dialect.is_spaced_in(table);
        if dialect.delimiter == b'\t' && reading.quote.is_none() && reading.escape.is_none() {
            dialect.doubt_quotes(table);
        }
        if reading.no_header {
            let widths = dialect.widths(table, dialect.delimiter);
            dialect.unnamed = widths.into_iter().max().unwrap_or(0);
        }
        // Old Macs end lines with `\r` alone.
        let only_returns = table.contains(&b'\r') && !table.contains(&b'\n');
        Ok(Some(dialect).filter(|it| *it != USUAL || only_returns))
    }

    /// Returns how many lines were taken for a title.
    pub fn title_lines(&self) -> u32 {
        if self.has_title { self.skipped } else { 0 }
    }

    /// Returns the dialect of a split that has only records.
    pub fn below_header(self) -> Self {
        Self {
            skipped: 0,
            has_title: false,
            unnamed: 0,
            ..self
        }
    }

    /// Decides about the quotes of a table with tabs. Spreadsheets quote fields there, but in dumps
    /// of databases a quote is plain text, and two of them would merge the rows between them.
    ///
    /// Quotes are plain text if all the first lines are whole rows, and one leaves a quote open.
    /// Otherwise a stray quote may still come later, so a field that holds a row's worth of tabs
    /// and a line end is refused.
    fn doubt_quotes(&mut self, table: &[u8]) {
        let whole = memchr::memrchr(b'\n', table).map_or(table, |end| &table[..end]);
        let lines = whole.split(|byte| matches!(byte, b'\n' | b'\r'));
        let lines = lines.filter(|line| !line.is_empty() && line.first() != self.comment.as_ref());
        let rows = lines.map(|line| line.split(|byte| *byte == b'\t'));
        let width = rows.clone().next().map_or(0, Iterator::count);
        let is_stray = |field: &[u8]| {
            field.starts_with(b"\"") && !field[1..].trim_ascii_end().ends_with(b"\"")
        };
        if width > 1 && rows.clone().all(|row| row.count() == width) && rows.flatten().any(is_stray)
        {
            self.quote = None;
        }
        self.row_tabs = width.checked_sub(1).filter(|tabs| *tabs > 0);
    }

    /// Returns the delimiter. It must occur in the header and in at least half of the records. If
    /// several qualify, the winner must give every record as many fields as the header. Quotes
    /// break a tie, and then a comma wins.
    fn guess(&self, table: &[u8]) -> Result<u8, InputProblem> {
        let widths = DELIMITERS.map(|delimiter| (delimiter, self.widths(table, delimiter)));
        let separates = |widths: &Vec<usize>| {
            let records = widths.get(1..).unwrap_or_default();
            let cut = records.iter().filter(|width| **width > 1).count();
            widths.first().is_some_and(|header| *header > 1) && cut * 2 >= records.len()
        };
        let fitting: Vec<_> = widths.iter().filter(|(_, it)| separates(it)).collect();
        let is_even = |widths: &Vec<usize>| widths.iter().all(|width| *width == widths[0]);
        let mut even: Vec<_> = fitting.iter().filter(|(_, it)| is_even(it)).collect();
        if even.len() > 1 && even.iter().any(|(sign, _)| self.quotes_fit(table, *sign)) {
            even.retain(|(sign, _)| self.quotes_fit(table, *sign));
        }
        // Names and values often have commas, but hardly more tabs than there are commas.
        if let [(b',', by_commas), (b'\t', by_tabs)] = even.as_slice()
            && by_tabs[0] > by_commas[0]
        {
            return Ok(b'\t');
        }
        match (fitting.as_slice(), even.as_slice()) {
            ([], _) => Ok(b','),
            ([(only, _)], _) | (_, [(only, _)] | [(only @ b',', _), ..]) => Ok(*only),
            _ => Err(InputProblem::Delimiters {
                fitting: fitting.iter().map(|(sign, _)| char::from(*sign)).collect(),
            }),
        }
    }

    /// Returns true if the first quotes enclose whole fields, with this delimiter.
    fn quotes_fit(&self, table: &[u8], delimiter: u8) -> bool {
        let Some(quote) = self.quote else {
            return true;
        };
        memchr::memchr_iter(quote, table)
            .filter(|at| *at == 0 || Some(table[at - 1]) != self.escape)
            .take(SAMPLED_MAX)
            .enumerate()
            .all(|(number, at)| {
                let outside = if number.is_multiple_of(2) {
                    table[..at].iter().rfind(|byte| **byte != b' ')
                } else {
                    table[at + 1..].iter().find(|byte| **byte != b' ')
                };
                outside.is_none_or(|byte| [delimiter, quote, b'\n', b'\r'].contains(byte))
            })
    }

    /// Returns true if a space follows every delimiter in the first lines: `a, "b, c"`.
    fn is_spaced_in(&self, table: &[u8]) -> bool {
        if self.delimiter == b' ' {
            return false;
        }
        let lines = table.split(|byte| matches!(byte, b'\n' | b'\r'));
        let mut lines = lines
            .filter(|line| line.contains(&self.delimiter))
            .take(SAMPLED_MAX);
        let is_spaced = |line: &[u8]| {
            let mut behind = line.split(|byte| *byte == self.delimiter).skip(1);
            behind.all(|field| field.first() == Some(&b' '))
        };
        // A header alone is not enough to tell, and spaces around its names are removed anyway.
        lines.clone().count() > 1 && lines.all(is_spaced)
    }

    /// Counts the fields of each of the first whole records, with this delimiter.
    fn widths(&self, table: &[u8], delimiter: u8) -> Vec<usize> {
        let (mut widths, mut fields, mut bytes) = (Vec::new(), 1, 0);
        let (mut is_quoted, mut is_comment, mut before) = (false, false, b'\n');
        let mut table = table.iter();
        while let Some(byte) = table.next() {
            let begins = matches!(before, b'\n' | b'\r') || before == delimiter;
            match *byte {
                byte if is_quoted && Some(byte) == self.escape => {
                    table.next();
                }
                byte if is_quoted => is_quoted = Some(byte) != self.quote,
                // Two quotes within quotes end the quoted part and begin it again.
                byte if Some(byte) == self.quote && (begins || before == byte) => is_quoted = true,
                b'\n' | b'\r' => {
                    if bytes > 0 && !is_comment {
                        widths.push(fields);
                    }
                    (fields, bytes, is_comment) = (1, 0, false);
                    before = *byte;
                    if widths.len() == SAMPLED_MAX {
                        break;
                    }
                    continue;
                }
                byte if bytes == 0 && Some(byte) == self.comment => is_comment = true,
                byte if byte == delimiter => fields += 1,
                _ => {}
            }
            bytes += 1;
            before = *byte;
        }
        // If the file is a single record without a line end, that is the header.
        if widths.is_empty() && bytes > 0 && !is_comment {
            widths.push(fields);
        }
        widths
    }
}

/// Returns the delimiter of a text if it is a table. It is one if `is_named` or the user's settings
/// say so, or if it has several columns and nearly all records are as wide as the first.
pub(super) fn delimiter_of(
    front: &[u8],
    reading: &Reading,
    is_named: bool,
) -> Result<Option<u8>, InputProblem> {
    let is_said = reading.says_csv();
    let dialect = match Dialect::detect(front, reading) {
        Ok(dialect) => dialect.unwrap_or(USUAL),
        Err(_) if !is_named && !is_said => return Ok(None),
        Err(problem) => return Err(problem),
    };
    let skipped = usize::try_from(dialect.skipped).unwrap_or(usize::MAX);
    let table = &front[behind_lines(front, skipped)..];
    let widths = dialect.widths(table, dialect.delimiter);
    let same = widths.iter().filter(|width| **width == widths[0]).count();
    let is_table = widths.len() > 1 && widths[0] > 1 && same * 10 >= widths.len() * 9;
    Ok((is_named || is_said || is_table).then_some(dialect.delimiter))
}

/// Returns the offset after this many lines.
pub(super) fn behind_lines(text: &[u8], lines: usize) -> usize {
    let mut ends = memchr::memchr_iter(b'\n', text);
    match lines.checked_sub(1) {
        None => 0,
        Some(last) => ends.nth(last).map_or(text.len(), |end| end + 1),
    }
}

/// Returns the delimiter that a line like `sep=;` names, and the length of that line.
fn separator_line(text: &[u8]) -> Option<(u8, usize)> {
    let end = memchr2(b'\n', b'\r', text)?;
    let line = text[..end].trim_ascii_start();
    let line = line.strip_prefix(b"\"").unwrap_or(line);
    let line = line.strip_suffix(b"\"").unwrap_or(line);
    match line {
        [s, e, p, b'=', sign] if [s, e, p].map(u8::to_ascii_lowercase) == *b"sep" => {
            let is_pair = text[end..].starts_with(b"\r\n");
            Some((*sign, end + 1 + usize::from(is_pair)))
        }
        _ => None,
    }
}

/// Returns true if the header of CSV looks like a record: it has a number or a date, and
/// has them in the same columns as the first rows, if there are any.
pub(crate) fn looks_like_record(header: &CsvHeader, first: Option<&Block<'_>>) -> bool {
    #[derive(Clone, Copy, PartialEq)]
    enum Class {
        Number,
        Time,
    }
    let class = |text: &[u8]| match Numeral::parse(text.trim_ascii()) {
        Some(_) => Some(Class::Number),
        None => (time_key(text).is_some() || is_ambiguous(text)).then_some(Class::Time),
    };
    let names = header.names();
    // A header that ends at 0 is that of another file.
    if header.end == 0 || names.iter().all(|name| class(name).is_none()) {
        return false;
    }
    let mut columns = vec![Vec::new(); names.len()];
    let mut row = CsvRow::default();
    for record in first.into_iter().flat_map(Block::records).take(SAMPLED_MAX) {
        let Ok(fields) = row.read(record, names.len()) else {
            continue;
        };
        for (column, field) in columns.iter_mut().zip(fields.iter()) {
            column.extend((!field.is_empty()).then(|| field.to_vec()));
        }
    }
    // Columns of numbers are often named after years, or numbered from 0.
    let is_year = |text: &[u8]| whole(text).is_some_and(|year| (1800..2200).contains(&year));
    let numbers = names.iter().filter(|name| class(name).is_some());
    let is_numbered = numbers.clone().count() > 1
        && (0..)
            .zip(numbers)
            .all(|(number, it)| whole(it) == Some(number));
    let mut is_alike = columns.iter().all(Vec::is_empty)
        && names
            .iter()
            .any(|name| class(name).is_some() && !is_year(name));
    for (name, values) in names.iter().zip(&columns) {
        let share = |of| values.iter().filter(|value| class(value) == of).count();
        match class(name) {
            _ if name.is_empty() || values.is_empty() => {}
            None if share(None) == 0 => return false,
            None => {}
            own if share(own) == 0 => return false,
            Some(_) => is_alike |= !is_year(name) || values.iter().all(|value| is_year(value)),
        }
    }
    is_alike && !is_numbered
}
