//! Finds the lines that reports have around their table: a title above it, and totals below.

use vivat_mapreduce::CsvHeader;
use vivat_shared::table_remark::{TableRemark, Topic};

use crate::scalar::{Notation, means_missing, whole};

/// How many lines are inspected for a title and the table below it.
const FIRST_LINES: usize = 40;
/// Totals are looked for in this many lines at the end, because notes may follow them.
const LAST_LINES: usize = 4;
const TOTAL_LABELS: [&str; 11] = [
    "total",
    "totals",
    "grand total",
    "subtotal",
    "sum",
    "overall",
    "summe",
    "gesamt",
    "totaal",
    "totale",
    "итого",
];

/// What a reader has noticed around a table.
#[derive(Debug)]
pub(crate) struct ReportLines {
    /// How many lines were skipped as a title.
    title: u32,
    /// The position and the text of a label like `Total`.
    total: Option<(usize, String)>,
    /// The reader gets the last rows of the table.
    pub(super) reaches_end: bool,
}

impl ReportLines {
    pub(super) fn new(title: u32) -> Self {
        Self {
            title,
            total: None,
            reaches_end: true,
        }
    }

    /// Looks for totals in rows of CSV, which may be the last of their table.
    pub(super) fn see(&mut self, rows: &[u8]) {
        if !self.reaches_end {
            return;
        }
        let lines = rows.trim_ascii_end().rsplit(|byte| *byte == b'\n');
        let lines: Vec<_> = lines.take(LAST_LINES).collect();
        let earlier = self.total.take().filter(|_| lines.len() < LAST_LINES);
        self.total = lines.into_iter().find_map(total_label).or(earlier);
    }

    /// Returns the remarks on these lines.
    pub(crate) fn remarks(&self, header: &CsvHeader) -> Vec<TableRemark> {
        let title = (self.title > 0)
            .then(|| TableRemark::new(Topic::Title, "", [&self.title.to_string(), ""]));
        let total = self.total.as_ref().and_then(|(position, label)| {
            let column = match header.names().get(*position)?.as_slice() {
                [] => format!("column{}", position + 1).into(),
                name => String::from_utf8_lossy(name),
            };
            Some(TableRemark::new(Topic::TotalRow, &column, [label, ""]))
        });
        title.into_iter().chain(total).collect()
    }
}

fn total_label(line: &[u8]) -> Option<(usize, String)> {
    let mut cells = cells(line, b',').enumerate();
    let (position, label) = cells.find(|(_, cell)| !cell.is_empty())?;
    let is_total = is_total_label(label) && cells.any(|(_, cell)| is_value(cell));
    is_total.then(|| (position, label.to_owned()))
}

fn is_total_label(label: &str) -> bool {
    let lower = label.to_lowercase();
    TOTAL_LABELS.contains(&lower.trim_end_matches(':'))
        || lower.starts_with("total ") && !lower.contains(char::is_numeric)
}

/// Returns true for a total, a comment, a count like `(3 rows)`, or the end mark of DOS.
pub(super) fn is_footer(line: &[u8]) -> bool {
    let mut cells = cells(line, b',');
    let Some(label) = cells.find(|cell| !cell.is_empty()) else {
        return true;
    };
    is_total_label(label)
        || line.starts_with(b"#") && !line.contains(&b',')
        || line.starts_with(b"(") && line.ends_with(b")")
        || line == b"\x1a"
}

/// Returns the fields of a line, without the quotes and blanks around them.
fn cells(line: &[u8], delimiter: u8) -> impl Iterator<Item = &str> {
    let mut is_quoted = false;
    line.split(move |byte| {
        is_quoted ^= *byte == b'"';
        *byte == delimiter && !is_quoted
    })
    .map(|cell| {
        let cell = str::from_utf8(cell).unwrap_or("\u{FFFD}").trim();
        cell.strip_prefix('"')
            .and_then(|rest| rest.strip_suffix('"'))
            .unwrap_or(cell)
    })
}

fn is_value(cell: &str) -> bool {
    Notation::ALL
        .iter()
        .any(|notation| notation.plain(cell).is_some())
}

fn filled(row: &[&str]) -> usize {
    row.iter().filter(|cell| !cell.is_empty()).count()
}

/// Returns how many lines stand above the header, if there are any and they leave no doubt.
pub(super) fn title_lines(table: &[u8], delimiters: &[u8], comment: Option<u8>) -> Option<u32> {
    let mut is_quoted = false;
    let lines: Vec<&[u8]> = table
        .split(|byte| {
            is_quoted ^= *byte == b'"';
            *byte == b'\n' && !is_quoted
        })
        .take(FIRST_LINES)
        // A quote that never ends leaves no rows to judge.
        .take_while(|line| memchr::memchr_iter(b'"', line).count().is_multiple_of(2))
        .map(|line| {
            if line.first() == comment.as_ref() {
                &[]
            } else {
                line
            }
        })
        .collect();

    let mut title = None;
    for delimiter in delimiters {
        let rows: Vec<Vec<&str>> = lines
            .iter()
            .map(|line| cells(line, *delimiter).collect())
            .collect();
        let first = rows.iter().position(|row| filled(row) > 0)?;
        match header_position(&rows[first..]) {
            // A title may have a comma, as may the numbers of a table with semicolons.
            Some(0) if rows.get(first + 1).is_none_or(|row| row.len() > 1) => return None,
            Some(at @ 1..) if is_below_title(&rows[first..], at) => {
                title = title.or(Some(first + at))
            }
            Some(_) | None => {}
        }
    }
    let above = &lines[..title?];
    let quoted_ends = above
        .iter()
        .flat_map(|line| memchr::memchr_iter(b'\n', line));
    (above.len() + quoted_ends.count()).try_into().ok()
}

/// Returns the first row that is as wide as the table, and fills more than half of it.
fn header_position(rows: &[Vec<&str>]) -> Option<usize> {
    let used = |row: &Vec<&str>| row.iter().rposition(|cell| !cell.is_empty());
    let width = rows
        .iter()
        .filter_map(used)
        .max()
        .filter(|last| *last > 0)?
        + 1;
    let is_pair_above_gap = |at: usize| {
        let mut pairs = rows[at..].iter().take_while(|row| filled(row) <= 2);
        width > 2 && pairs.any(|row| filled(row) == 0)
    };
    (0..rows.len()).find(|at| {
        rows[*at].len() >= width && filled(&rows[*at]) * 2 > width && !is_pair_above_gap(*at)
    })
}

/// Returns true if the row at a position names columns, and those above it do not.
fn is_below_title(rows: &[Vec<&str>], at: usize) -> bool {
    let (above, header) = (&rows[..at], &rows[at]);
    let below: Vec<_> = rows[at + 1..]
        .iter()
        .filter(|row| filled(row) > 1)
        .collect();
    let is_set_off = above.last().is_some_and(|row| filled(row) == 0);

    let is_year =
        |cell: &str| whole(cell.as_bytes()).is_some_and(|year| (1800..2200).contains(&year));
    let are_names = header
        .iter()
        .all(|cell| !is_value(cell) || is_set_off && is_year(cell));
    let is_above_values = |(column, name): (usize, &&str)| {
        let mut values = below
            .iter()
            .filter_map(|row| row.get(column))
            .filter(|cell| !means_missing(cell))
            .peekable();
        !means_missing(name) && values.peek().is_some() && values.all(|cell| is_value(cell))
    };
    let fitting = below.iter().filter(|row| row.len() == header.len()).count();
    // Without values below, the first line might be a header that lacks names, as `name,` does.
    let is_heading = is_set_off
        && filled(&above[0]) == 1
        && (above[0].len() == 1 || above[0][0].contains(' ') && header.len() > 2)
        && filled(header) == header.len()
        && header
            .iter()
            .all(|name| name.len() > 1 && name.starts_with(char::is_alphabetic))
        && below
            .iter()
            .all(|row| row.iter().zip(header).all(|(cell, name)| cell != name));
    // `,price` is a header whose first column has no name.
    let is_unnamed_index = at == 1 && matches!(above[0][..], ["", _]);

    are_names
        && !is_unnamed_index
        && fitting * 2 > below.len()
        && (is_heading || header.iter().enumerate().any(is_above_values))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn title_is_found_only_if_the_lines_below_leave_no_doubt() {
        for (table, lines) in [
            ("Sales,,\n,,\nshop,town,qty\na,Oslo,9\n", Some(2)),
            ("Sales, all shops\nshop;sum\na;1,5\n", Some(1)),
            (
                "Account,12,\nPeriod,May,\n,,\nday,text,sum\n1.5.2024,a,3\n",
                Some(3),
            ),
            ("People\n\nland,2023,2024\nNO,5,6\n", Some(2)),
            ("Staff\n\nname,town\nAnn,Oslo\n", Some(2)),
            ("shop,qty\na,many\nb,2\n", None),
            (",qty\na,many\nb,2\n", None),
            ("shop,,\na,n/a,-\nb,2,3\n", None),
            ("name,\n\nAnn,Oslo\n\nBob,Rome\n", None),
            ("tags\na;b\nc;d\n", None),
            ("a,b\n1,2\nx,y,z\n3,4\n", None),
            ("\n\nshop,qty\na,1\n", None),
        ] {
            assert_eq!(title_lines(table.as_bytes(), b",;", None), lines, "{table}");
        }
    }
}
