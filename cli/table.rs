//! Human-readable tables: no borders, widely spaced columns, coloured states.

use comfy_table::presets::NOTHING;
use comfy_table::{Cell, CellAlignment, Color, ContentArrangement, Table};
use vivat_shared::shown::shown_lines;

use crate::app::App;
use crate::failure::Failure;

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

    /// Aligns a column with its heading.
    pub fn align(&mut self, column: usize, alignment: CellAlignment) {
        if let Some(column) = self.table.column_mut(column) {
            column.set_cell_alignment(alignment);
        }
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
        "failed" | "lost" | "unreachable" => cell.fg(Color::Red),
        "running" | "draining" | "candidate" => cell.fg(Color::Yellow),
        "cancelled" | "stopped" => cell.fg(Color::DarkGrey),
        _ => cell,
    }
}
