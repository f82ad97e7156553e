//! Finds the columns of JSON for programs that read rows of text. Only the records show them, so
//! all records are read. Several files may be one table.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use vivat_shared::attempt::{InputFile, InputOrigin};
use vivat_shared::job::InputFormat;
use vivat_shared::limits::CSV_HEADER_BYTES_MAX;
use vivat_shared::reading::{Reading, TableFormat};
use vivat_shared::threads;

use super::{BadLine, is_cut_off, object, problem};
use crate::error::{EngineError, InputProblem};
use crate::input::layer::Below;
use crate::input::rows::{self, Lines};
use crate::input::split_lines::SplitLines;
use crate::input::{
    Input, InputError, InputOpener, InputOptions, InputReader, is_indivisible, of_input,
};

/// Number of lines read between checks for cancellation.
const LINES_AT_ONCE: u64 = 4 * 1024;
/// A smaller part of a file does not pay for a thread.
const PART_BYTES_MIN: u64 = 4 << 20;

/// The names of columns, in the order of their first appearance.
#[derive(Debug, Default)]
pub(super) struct Names {
    names: Vec<String>,
    positions: HashMap<String, usize>,
    /// Most objects have their keys in the same order, so this column is tried first.
    next: usize,
}

impl Names {
    pub(super) fn find(&mut self, name: &str) -> Option<usize> {
        let found = match self.names.get(self.next) {
            Some(expected) if expected == name => self.next,
            Some(_) | None => *self.positions.get(name)?,
        };
        self.next = (found + 1) % self.names.len();
        Some(found)
    }

    fn add(&mut self, name: String) {
        if !self.positions.contains_key(&name) {
            self.positions.insert(name.clone(), self.names.len());
            self.names.push(name);
        }
    }
}

impl FromIterator<String> for Names {
    fn from_iter<I: IntoIterator<Item = String>>(all: I) -> Self {
        let mut names = Self::default();
        all.into_iter().for_each(|name| names.add(name));
        names
    }
}

/// Returns the CSV header with these columns.
pub(in crate::input) fn header_of(columns: &[String]) -> Result<Vec<u8>, InputError> {
    let header = rows::header(columns.iter().map(String::as_str));
    let Some(last) = columns
        .last()
        .filter(|_| header.len() > CSV_HEADER_BYTES_MAX)
    else {
        return Ok(header);
    };
    let detail = format!("there are too many columns, such as `{last}`: are the keys ids?");
    Err(InputError::Problem(InputProblem::NoTable { detail }))
}

/// Returns the columns of the records that begin in the first `bytes_max` bytes of a file.
pub(in crate::input) fn columns_of(
    file: &InputFile,
    opener: &dyn InputOpener,
    reading: &Reading,
    bytes_max: u64,
    stopped: &dyn Fn() -> bool,
) -> Result<Vec<String>, EngineError> {
    let format = InputFormat::Text;
    let lines = Input::open(
        file,
        opener,
        InputOptions { format, reading },
        0..file.bytes,
    )?;
    let found = read(lines.reader, bytes_max, reading.skips_bad, stopped);
    found.map_err(|error| of_input(&file.display, error))
}

/// Returns the columns that have a string in the first `bytes_max` bytes of a file.
pub(in crate::input) fn string_columns(
    file: &InputFile,
    opener: &dyn InputOpener,
    reading: &Reading,
    bytes_max: u64,
) -> Result<HashSet<String>, EngineError> {
    let format = InputFormat::Text;
    let input = Input::open(
        file,
        opener,
        InputOptions { format, reading },
        0..file.bytes,
    )?;
    let below = Below::new(input.reader);
    let failed = |error: io::Error| of_input(&file.display, below.error(|| problem(&error)));
    let (mut lines, mut path, mut found) =
        (Lines::new(below.clone()), String::new(), HashSet::new());
    while lines.advance().map_err(failed)? && lines.offset() < bytes_max {
        let mut note = |name: &str, value: &str, _| {
            if value.starts_with('"') && !found.contains(name) {
                found.insert(name.to_owned());
            }
        };
        if let Ok(Some(json)) = object::of_line(lines.line()) {
            let _reported_with_the_records = object::leaves(&json, &mut path, &mut note);
        }
    }
    Ok(found)
}

fn read(
    lines: Box<dyn InputReader>,
    bytes_max: u64,
    skips_bad: bool,
    stopped: &dyn Fn() -> bool,
) -> Result<Vec<String>, InputError> {
    let below = Below::new(lines);
    let failed = |error: io::Error| below.error(|| problem(&error));
    let (mut lines, mut names) = (Lines::new(below.clone()), Names::default());
    let (mut path, mut new) = (String::new(), Vec::new());
    // So many names cannot fit a header.
    while names.names.len() <= CSV_HEADER_BYTES_MAX
        && lines.advance().map_err(failed)?
        && lines.offset() < bytes_max
    {
        if lines.number().is_multiple_of(LINES_AT_ONCE) && stopped() {
            return Err(InputError::Stopped);
        }
        let mut note = |name: &str, _: &str, _| {
            new.extend(names.find(name).is_none().then(|| name.to_owned()));
        };
        let read = object::of_line(lines.line()).and_then(|json| match json {
            Some(json) => object::leaves(&json, &mut path, &mut note),
            None => Ok(()),
        });
        match read {
            Ok(()) => new.drain(..).for_each(|name| names.add(name)),
            Err(problem) if skips_bad || is_cut_off(&lines, &problem) => new.clear(),
            Err(problem) => {
                return Err(failed(io::Error::other(BadLine {
                    line: Some(lines.number()),
                    offset: lines.offset(),
                    problem,
                })));
            }
        }
    }
    Ok(names.names)
}

/// How the columns of JSON are searched.
#[derive(Clone, Copy)]
pub struct ColumnSearch<'t> {
    /// How the input is read.
    pub reading: &'t Reading,
    /// How many threads may read a local file.
    pub threads: usize,
    /// Returns true if the search must end early.
    pub stopped: &'t dyn Fn() -> bool,
}

/// Finds the columns of each table of JSON among these files. Returns the indexes of a table's
/// files with the header that the plan gives them, and nothing for other formats. `add` reads the
/// file with an index, and is told whether that is the table's only file.
///
/// # Errors
///
/// Returns the first error of `add`.
pub fn find_json_columns<'f, E>(
    displays: impl Iterator<Item = &'f str>,
    input: InputOptions<'_>,
    table_of: impl Fn(&str) -> Option<u32>,
    mut add: impl FnMut(&mut JsonTable, usize, bool) -> Result<(), E>,
) -> Result<BTreeMap<Vec<usize>, Vec<u8>>, E> {
    let mut headers = BTreeMap::new();
    if !input.is_converted() || input.reading.table != TableFormat::JsonLines {
        return Ok(headers);
    }
    for numbers in json_tables(displays, table_of) {
        let mut table = JsonTable::default();
        for &number in &numbers {
            add(&mut table, number, numbers.len() == 1)?;
        }
        headers.extend(table.header().map(|header| (numbers, header)));
    }
    Ok(headers)
}

/// Groups the files' indexes by table. A file for which `table_of` returns `None` is a table of its
/// own.
fn json_tables<'f>(
    displays: impl Iterator<Item = &'f str>,
    table_of: impl Fn(&str) -> Option<u32>,
) -> Vec<Vec<usize>> {
    let mut tables: BTreeMap<(Option<u32>, usize), Vec<usize>> = BTreeMap::new();
    for (number, display) in displays.enumerate() {
        let table = table_of(display);
        let own = if table.is_none() { number } else { 0 };
        tables.entry((table, own)).or_default().push(number);
    }
    tables.into_values().collect()
}

/// The columns of a table of JSON, in the order in which its files show them.
#[derive(Debug, Default)]
pub struct JsonTable(Names);

impl JsonTable {
    /// Adds the columns of the next file. Bad lines are left for the maps to report. A file may be
    /// added again after an error.
    ///
    /// # Errors
    ///
    /// The file cannot be read.
    pub fn add(
        &mut self,
        file: &InputFile,
        opener: &dyn InputOpener,
        search: ColumnSearch<'_>,
    ) -> Result<(), EngineError> {
        let reading = &Reading {
            skips_bad: true,
            ..search.reading.clone()
        };
        let (format, threads) = (InputFormat::Csv, search.threads as u64);
        let parts = threads.min(file.bytes / PART_BYTES_MIN);
        // Only the thread of the attempt may wait for other machines.
        let is_divided = matches!(file.origin, InputOrigin::FileSystem { .. })
            && parts > 1
            && !is_indivisible(file, opener, InputOptions { format, reading })?;
        let found = match is_divided {
            true => in_parts(file, opener, parts, search.stopped)
                .map_err(|error| of_input(&file.display, error))?,
            false => columns_of(file, opener, reading, u64::MAX, search.stopped)?,
        };
        found.into_iter().for_each(|name| self.0.add(name));
        Ok(())
    }

    /// Returns the header that the plan gives to all files of the table. Returns `None` if there
    /// are no columns, or too many for a plan: each file is then planned separately.
    fn header(&self) -> Option<Vec<u8>> {
        header_of(&self.0.names)
            .ok()
            .filter(|_| !self.0.names.is_empty())
    }
}

/// Reads each part of a file on a thread of its own.
fn in_parts(
    file: &InputFile,
    opener: &dyn InputOpener,
    parts: u64,
    stopped: &dyn Fn() -> bool,
) -> Result<Vec<String>, InputError> {
    let (step, has_failed) = (file.bytes.div_ceil(parts), AtomicBool::new(false));
    let part = |number: u64, stopped: &dyn Fn() -> bool| {
        let lines = SplitLines::new(opener.open(file)?, number * step..(number + 1) * step)?;
        read(Box::new(lines), u64::MAX, true, stopped)
    };
    thread::scope(|scope| {
        let (part, has_failed) = (&part, &has_failed);
        let start = |number| {
            let work = move || part(number, &|| has_failed.load(Ordering::Relaxed));
            threads::named("json-columns").spawn_scoped(scope, crate::cpu::delegated(work))
        };
        let others: Vec<_> = (1..parts).map(start).collect();
        let mut all =
            part(0, stopped).inspect_err(|_| has_failed.store(true, Ordering::Relaxed))?;
        for (number, other) in (1..).zip(others) {
            all.extend(match other {
                Ok(other) => other.join()?,
                // The system allows no more threads.
                Err(_) => part(number, stopped)?,
            });
        }
        Ok(all)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::input::LocalFiles;

    #[test]
    fn columns_have_the_same_order_in_any_number_of_parts() {
        let lines = "{\"x\":1}\n{\"x\":2,\"user\":{\"city\":\"Oslo\"}}\n\n{\"b\":3,\"x\":4}\r\n\
            {\"user\":{\"id\":1},\"d\":[1]}\n{\"no\":1,}\n{\"e\":5}\n{\"f\":1,";
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("a.jsonl");
        std::fs::write(&path, lines).unwrap();
        let file = LocalFiles::describe(&path, "a.jsonl").unwrap();
        for parts in 1..40 {
            let found = in_parts(&file, &LocalFiles, parts, &|| false).unwrap();
            let names = Names::from_iter(found).names;
            assert_eq!(names, ["x", "user.city", "b", "user.id", "d", "e"]);
        }
    }

    #[test]
    fn files_belong_to_the_table_of_the_program_or_are_one_each() {
        let displays = ["a", "b", "c", "d"];
        let tables = json_tables(displays.into_iter(), |display| match display {
            "b" | "d" => Some(0),
            _ => None,
        });
        assert_eq!(tables, [vec![0], vec![2], vec![1, 3]]);
    }
}
