//! Reads JSON as rows of text: each object is a record, and each field is a column. A field of a
//! nested object has the column `outer.inner`. Missing fields are empty.

mod bad;
mod columns;
mod framing;
pub mod object;
mod plain;

use std::io;
use std::sync::Arc;

use vivat_shared::reading::Reading;

pub(super) use self::bad::BadLines;
use self::columns::Names;
pub use self::columns::{ColumnSearch, JsonTable, find_json_columns};
pub(super) use self::columns::{columns_of, header_of, string_columns};
pub(super) use self::framing::{begins_json, is_not_in_lines, one_a_line};
use self::object::NoObject;
use super::layer::{Below, Layer, Rewrite};
use super::reader::InputReader;
use super::rows::{Lines, PIECE_BYTES, header, write_row};
use crate::error::InputProblem;

/// Converts the records to CSV with these columns. Those that the program does not need are empty.
/// The header ends with `\r` instead of a line end, so that records keep their line numbers.
/// `start` is where the first line begins in the file.
pub(super) fn as_table(
    lines: Box<dyn InputReader>,
    columns: Vec<String>,
    reading: &Reading,
    start: u64,
) -> Layer {
    let below = Below::new(lines);
    let mut begins = header(columns.iter().map(String::as_str));
    begins.push(b'\r');
    let bad = Arc::new(BadLines::default());
    let code = Rows {
        lines: Lines::new(below.clone()),
        start,
        written: begins.len() as u64,
        bad: Arc::clone(&bad),
        skips_bad: reading.skips_bad,
        needed: columns.iter().map(|name| reading.needs(name)).collect(),
        names: columns.into_iter().collect(),
        path: String::new(),
    };
    Layer::rewritten(below, begins, code, problem).with_bad_lines(bad)
}

fn problem(error: &io::Error) -> InputProblem {
    let line = error.get_ref().and_then(|it| it.downcast_ref::<BadLine>());
    InputProblem::BadRecord {
        offset: line.map_or(0, |it| it.offset),
        line: line.and_then(|it| it.line),
        detail: error.to_string(),
    }
}

#[derive(Debug, thiserror::Error)]
#[error("{problem}")]
struct BadLine {
    /// Its number. `None` if the lines before it are not known.
    line: Option<u64>,
    /// Where it begins. If `line` is `None`, this is an offset into the CSV of its split, as in
    /// errors from programs.
    offset: u64,
    problem: NoObject,
}

/// Returns true if the line is the last one, and not completely written.
fn is_cut_off(lines: &Lines, problem: &NoObject) -> bool {
    problem.is_cut && !lines.line().ends_with(b"\n")
}

struct Rows {
    lines: Lines,
    /// Where the first line begins in the file.
    start: u64,
    /// How many bytes of CSV were passed on.
    written: u64,
    bad: Arc<BadLines>,
    skips_bad: bool,
    names: Names,
    needed: Vec<bool>,
    path: String,
}

impl Rows {
    /// Writes the current line as a row, unless it is blank.
    fn write(&mut self, text: &mut Vec<u8>) -> Result<(), NoObject> {
        let Some(json) = object::of_line(self.lines.line())? else {
            return Ok(());
        };
        let (mut cells, mut twice) = (vec![None; self.needed.len()], None);
        object::leaves(&json, &mut self.path, &mut |name, value, has_dot| {
            if let Some(column) = self.names.find(name).filter(|it| self.needed[*it]) {
                // If a key occurs twice, the last value wins.
                let before = cells[column].replace((value, has_dot));
                if before.is_some_and(|(_, had_dot)| had_dot != has_dot) {
                    twice = Some(name.to_owned());
                }
            }
        })?;
        if let Some(name) = twice {
            return Err(NoObject {
                detail: format!("a key and a nested field are both `{name}`: use `vivat sql`"),
                is_cut: false,
            });
        }
        let cells = cells.into_iter().map(|cell| match cell {
            None | Some(("null", _)) => "".into(),
            Some((value, _)) => object::text(value),
        });
        let cells: Vec<_> = cells.collect();
        write_row(cells.iter().map(|cell| cell.as_bytes()), text);
        Ok(())
    }
}

impl Rewrite for Rows {
    fn next(&mut self, text: &mut Vec<u8>) -> io::Result<bool> {
        while text.len() < PIECE_BYTES {
            if !self.lines.advance()? {
                return Ok(false);
            }
            let offset = self.start + self.lines.offset();
            match self.write(text) {
                Ok(()) => {}
                Err(problem) if is_cut_off(&self.lines, &problem) => self.bad.cut_off(offset),
                Err(problem) if self.skips_bad => self.bad.add(offset, self.lines.line(), problem),
                Err(problem) => {
                    let line = (self.start == 0).then(|| self.lines.number());
                    let offset = line.map_or(self.written + text.len() as u64, |_| offset);
                    return Err(io::Error::other(BadLine {
                        line,
                        offset,
                        problem,
                    }));
                }
            }
            text.push(b'\n');
        }
        self.written += text.len() as u64;
        Ok(true)
    }
}
