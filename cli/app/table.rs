//! Human-readable tables: no borders, widely spaced columns, coloured states.

use comfy_table::presets::NOTHING;
use comfy_table::{Cell, CellAlignment, Color, ContentArrangement, Table};
use serde::Serialize;
use vivat_shared::shown::{shown, shown_lines};
use vivat_view::failure::Failure;

use crate::app::App;
use crate::args::Print;

/// Columns and rows.
#[derive(Debug)]
pub struct TextTable {
    table: Table,
}

impl TextTable {
    /// Creates a table with these column headings.
    pub fn new(app: &App, heads: &[&str]) -> Self {
        let mut table = Table::new();
        table
            .load_style(NOTHING)
            .set_content_arrangement(ContentArrangement::Disabled);
        if app.paint_out {
            table.enforce_styling();
        } else {
            table.force_no_tty();
        }
        table.set_header(heads.iter().copied());
        Self { table }
    }

    /// Adds a row.
    pub fn row(&mut self, cells: impl IntoIterator<Item = Cell>) {
        self.table.add_row(cells);
    }

    /// Prints the table, or `when_empty` if it has no rows.
    ///
    /// # Errors
    ///
    /// If standard output cannot be written.
    pub fn print(&self, app: &App, when_empty: &str) -> Result<(), Failure> {
        if self.table.is_empty() {
            app.note(when_empty);
            return Ok(());
        }
        self.print_all(app)
    }

    /// Prints the table, also if it has only its headings.
    ///
    /// # Errors
    ///
    /// If standard output cannot be written.
    pub fn print_all(&self, app: &App) -> Result<(), Failure> {
        let text: String = self
            .table
            .lines()
            .map(|line| format!("{}\n", line.strip_prefix(' ').unwrap_or(&line).trim_end()))
            .collect();
        app.styled(&text)
    }
}

pub fn text(content: impl ToString) -> Cell {
    Cell::new(shown_lines(&content.to_string()))
}

pub fn number(content: impl ToString) -> Cell {
    Cell::new(content.to_string()).set_alignment(CellAlignment::Right)
}

/// A cell with a state's word in its colour.
pub fn state(word: &str) -> Cell {
    let cell = Cell::new(word);
    match word {
        "succeeded" | "live" | "leader" => cell.fg(Color::Green),
        "failed" | "refused" | "overdue" | "lost" | "unreachable" => cell.fg(Color::Red),
        "running" | "paused" | "draining" | "candidate" => cell.fg(Color::Yellow),
        "cancelled" | "stopped" => cell.fg(Color::DarkGrey),
        _ => cell,
    }
}

/// Returns a cell with a dash for a value that is missing or empty.
pub fn or_dash(content: Option<impl ToString>) -> Cell {
    let content = content.map(|it| it.to_string()).filter(|it| !it.is_empty());
    text(content.as_deref().unwrap_or("-"))
}

/// Returns a line for each text that is not empty, after its label.
pub fn facts(lines: Vec<(&str, String)>, width: usize) -> String {
    let lines = lines.iter().filter(|(_, text)| !text.is_empty());
    let lines = lines.map(|(label, text)| format!("{label:<width$}{}", shown(text)));
    lines.collect::<Vec<_>>().join("\n")
}

/// A column of a list. `-o name` prints the first one.
pub enum Column<T> {
    Usual(&'static str, fn(&T) -> Cell),
    /// Only for `-o wide`.
    Wide(&'static str, fn(&T) -> Cell),
    /// Only for `-o name`.
    Id(fn(&T) -> Cell),
}

impl App {
    /// Prints a list in the form that `-o` asks for. `view` returns an item's JSON.
    pub fn list<'a, T, V: Serialize>(
        &self,
        items: &'a [T],
        view: impl Fn(&'a T) -> V,
        columns: &[Column<T>],
        when_empty: &str,
    ) -> Result<(), Failure> {
        match self.print.is_json() {
            true => self.json_list(items.iter().map(view)),
            false => self.table(items, columns, when_empty),
        }
    }

    /// Prints a list as a table, or its ids.
    pub fn table<T>(&self, items: &[T], columns: &[Column<T>], empty: &str) -> Result<(), Failure> {
        if self.print == Print::Name {
            let (Column::Usual(_, id) | Column::Wide(_, id) | Column::Id(id)) = columns[0];
            return self.lines(items.iter().map(|item| id(item).content()));
        }
        let shown = columns.iter().filter_map(|column| match *column {
            Column::Usual(head, cell) => Some((head, cell)),
            Column::Wide(head, cell) => (self.print == Print::Wide).then_some((head, cell)),
            Column::Id(_) => None,
        });
        let (heads, cells): (Vec<_>, Vec<_>) = shown.unzip();
        let mut table = TextTable::new(self, &heads);
        for item in items {
            table.row(cells.iter().map(|cell| cell(item)));
        }
        table.print(self, empty)
    }

    /// Writes a note below a table.
    pub fn footnote(&self, text: &str) {
        if self.print != Print::Name {
            self.note(text);
        }
    }
}
