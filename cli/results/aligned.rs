//! Lays out the first rows of a result for a terminal.
//!
//! A table that is too wide first has its long texts cut, and then loses columns in the middle.
//! Numbers are never cut, because they would look like other numbers. The last lines say what is
//! missing. Widths count the cells of a terminal, of which a character may take two or none.

use std::borrow::Cow;
use std::path::PathBuf;

use console::{Term, measure_text_width as width_of, truncate_str};
use vivat_engine::typed::Preview;
use vivat_shared::shown::{shown, thousands};
use vivat_view::failure::Failure;

use crate::app::App;
use crate::args::Print;

/// More rows than this help nobody in a terminal.
const ROWS_MAX: usize = 1_000;
/// Columns are left out rather than cut to less than this.
const CUT_WIDTH_MIN: usize = 20;
const GAP: &str = "  ";
/// It ends a text that was cut, and stands for the columns that were left out.
const MORE: &str = "…";
const NULL: &str = "null";

/// How rows are laid out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// A table that fits the terminal.
    Table,
    /// A table with all columns and whole values.
    Wide,
    /// A line for each value.
    Line,
}

/// How a command shows results.
#[derive(Debug, Clone, Copy)]
pub struct Style {
    pub mode: Mode,
    /// What the user can type to see what did not fit.
    pub remedy: &'static str,
}

impl Style {
    /// Returns the style that `-o` asks for.
    pub fn new(app: &App) -> Self {
        Self {
            mode: if app.print == Print::Wide {
                Mode::Wide
            } else {
                Mode::Table
            },
            remedy: "-o wide",
        }
    }

    /// Returns the style for one query. The lines of a plan are never cut.
    pub fn for_query(self, explains: bool) -> Self {
        let mode = if explains { Mode::Wide } else { self.mode };
        Self { mode, ..self }
    }
}

/// Prints the first rows of a result in Parquet, and how many it has.
///
/// # Errors
///
/// If the result cannot be read, or standard output cannot be written.
pub fn print(app: &App, parts: &[PathBuf], style: Style) -> Result<(), Failure> {
    let mut preview = Preview::default();
    for part in parts {
        let next = Preview::from_parquet(part, ROWS_MAX - preview.rows.len())
            .map_err(|error| Failure::file("read", part, &error))?;
        preview.columns = next.columns;
        preview.rows.extend(next.rows);
        preview.total += next.total;
    }
    let size = Term::stdout().size_checked();
    let room = size.map_or(usize::MAX, |(_, columns)| columns.into());
    app.styled(&render(&preview, style, room, app.paint_out))
}

fn render(preview: &Preview, style: Style, room: usize, is_painted: bool) -> String {
    let mut columns: Vec<_> = (0..preview.columns.len())
        .map(|number| Column::new(preview, number))
        .collect();
    let left_out = match style.mode {
        Mode::Table => fit(&mut columns, room),
        Mode::Wide | Mode::Line => Vec::new(),
    };

    let rows = 0..preview.rows.len();
    let mut lines = Vec::new();
    if style.mode == Mode::Line {
        let names = columns.iter().map(|column| width_of(&column.name));
        let name_width = names.max().unwrap_or(0);
        for row in rows {
            lines.extend(columns.iter().map(|column| {
                let indent = " ".repeat(name_width - width_of(&column.name));
                format!(
                    "{indent}{} = {}",
                    column.name,
                    column.value(row, is_painted)
                )
            }));
            lines.push(String::new());
        }
    } else {
        lines.push(line(columns.iter().map(|column| column.cell(&column.name))));
        lines.extend(rows.map(|row| {
            line(
                columns
                    .iter()
                    .map(|column| column.cell(column.value(row, is_painted))),
            )
        }));
    }

    let (printed, total) = (preview.rows.len() as u64, thousands(preview.total));
    lines.push(match preview.total {
        1 => "(1 row)".to_owned(),
        all if all == printed => format!("({total} rows)"),
        _ => format!(
            "({} of {total} rows; --output-format csv prints all)",
            thousands(printed)
        ),
    });
    if !left_out.is_empty() {
        let (count, all) = (left_out.len(), preview.columns.len());
        let list = format!(
            "({count} of {all} columns left out: {}",
            left_out.join(", ")
        );
        lines.push(format!("{})", cut(&list, room.saturating_sub(1))));
    }
    if columns.iter().any(Column::is_cut) {
        lines.push(format!("(long texts are cut; {} shows all)", style.remedy));
    } else if !left_out.is_empty() {
        lines.push(format!("({} shows all)", style.remedy));
    }
    lines.join("\n") + "\n"
}

fn line(cells: impl Iterator<Item = String>) -> String {
    cells.collect::<Vec<_>>().join(GAP).trim_end().to_owned()
}

/// A column whose control characters are escaped.
struct Column<'a> {
    name: Cow<'a, str>,
    values: Vec<Option<Cow<'a, str>>>,
    is_numeric: bool,
    width: usize,
    width_min: usize,
    /// With this width nothing is cut.
    width_max: usize,
}

impl<'a> Column<'a> {
    fn new(preview: &'a Preview, number: usize) -> Self {
        let (name, is_numeric) = &preview.columns[number];
        let values = preview
            .rows
            .iter()
            .map(|row| row[number].as_deref().map(shown));
        Self::from_values(shown(name), values.collect(), *is_numeric)
    }

    fn from_values(
        name: Cow<'a, str>,
        values: Vec<Option<Cow<'a, str>>>,
        is_numeric: bool,
    ) -> Self {
        let widths = values
            .iter()
            .map(|value| width_of(value.as_deref().unwrap_or(NULL)));
        let widest = widths.max().unwrap_or(0);
        let width_max = widest.max(width_of(&name));
        let uncut = if is_numeric { widest } else { 0 };
        Self {
            name,
            values,
            is_numeric,
            width: width_max,
            width_min: width_max.min(CUT_WIDTH_MIN).max(uncut),
            width_max,
        }
    }

    fn is_cut(&self) -> bool {
        self.width < self.width_max
    }

    fn value(&self, row: usize, is_painted: bool) -> &str {
        let null = if is_painted {
            "\x1b[90mnull\x1b[0m"
        } else {
            NULL
        };
        self.values[row].as_deref().unwrap_or(null)
    }

    /// Cuts or pads a text to the column's width.
    fn cell(&self, text: &str) -> String {
        let text = cut(text, self.width);
        let padding = " ".repeat(self.width - width_of(&text));
        if self.is_numeric {
            format!("{padding}{text}")
        } else {
            format!("{text}{padding}")
        }
    }
}

fn cut(text: &str, width: usize) -> Cow<'_, str> {
    // The library adds up single characters, but an emoji of several may be wider than their sum.
    (0..=width)
        .rev()
        .map(|tried| truncate_str(text, tried, MORE))
        .find(|shorter| width_of(shorter) <= width)
        .unwrap_or_default()
}

/// Makes the columns fit into `room`, and returns the names of those that it has removed. The first
/// column always stays.
fn fit<'a>(columns: &mut Vec<Column<'a>>, room: usize) -> Vec<Cow<'a, str>> {
    // Each column counts with the gap after it, which the last one does not need.
    let room = room.saturating_add(GAP.len());
    let needed = |column: &Column<'_>| column.width_min + GAP.len();

    let mut left_out = Vec::new();
    if columns.len() > 1 && columns.iter().map(needed).sum::<usize>() > room {
        let marks = vec![Some(MORE.into()); columns[0].values.len()];
        let marker = Column::from_values(MORE.into(), marks, false);
        let mut free = room.saturating_sub(needed(&columns[0]) + needed(&marker));
        let mut take = |column: &Column<'_>| {
            let fits = needed(column) <= free;
            if fits {
                free -= needed(column);
            }
            fits
        };
        // Not all columns fit, so the two ends never meet.
        let mut hidden = 1..columns.len();
        loop {
            let before = hidden.len();
            hidden.end -= usize::from(take(&columns[hidden.end - 1]));
            hidden.start += usize::from(take(&columns[hidden.start]));
            if hidden.len() == before {
                break;
            }
        }
        left_out.extend(columns.splice(hidden, [marker]).map(|column| column.name));
    }

    // Columns share the rest equally. Those that want less come first, and leave more to others.
    let mut free = room.saturating_sub(columns.iter().map(needed).sum());
    let mut by_want: Vec<_> = columns.iter_mut().collect();
    by_want.sort_by_key(|column| column.width_max - column.width_min);
    for (waiting, column) in (1..=by_want.len()).rev().zip(by_want) {
        let share = (column.width_max - column.width_min).min(free / waiting);
        column.width = column.width_min + share;
        free -= share;
    }
    left_out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn laid_out(values: &[&str], mode: Mode, room: usize) -> String {
        let names = ('a'..).zip(values);
        let preview = Preview {
            columns: names
                .map(|(name, value)| (name.into(), value.parse::<f64>().is_ok()))
                .collect(),
            rows: vec![
                values
                    .iter()
                    .map(|value| Some((*value).to_owned()))
                    .collect(),
            ],
            total: 1,
        };
        let remedy = "-o wide";
        render(&preview, Style { mode, remedy }, room, false)
    }

    #[test]
    fn table_that_just_fits_is_whole_and_aligned_by_cells() {
        let table = laid_out(&["東京", "e\u{301}", "100"], Mode::Table, 12);
        assert_eq!(table, "a     b    c\n東京  e\u{301}  100\n(1 row)\n");
    }

    #[test]
    fn columns_in_the_middle_are_left_out_and_named() {
        assert_eq!(
            laid_out(&["abcdefghij"; 6], Mode::Table, 40),
            "a           b           …  f\nabcdefghij  abcdefghij  …  abcdefghij\n(1 row)\n\
             (3 of 6 columns left out: c, d, e)\n(-o wide shows all)\n"
        );
    }

    #[test]
    fn no_line_is_too_wide_and_no_number_is_cut() {
        let texts =
            ["雪", "9", "❤\u{fe0f}", "\x1b", "x", "👩\u{200d}🔬"].map(|text| text.repeat(30));
        let values = texts.each_ref().map(String::as_str);
        for room in 0..500 {
            let table = laid_out(&values, Mode::Table, room);
            assert!(
                table.lines().all(|line| width_of(line) <= room.max(40)),
                "{room}\n{table}"
            );
            assert!(!table.contains("9…") && !table.contains('\x1b'), "{table}");
            assert_eq!(table.contains(MORE), table.contains("shows all"), "{table}");
        }
        for mode in [Mode::Wide, Mode::Line] {
            assert!(!laid_out(&values, mode, 40).contains(MORE));
        }
    }
}
