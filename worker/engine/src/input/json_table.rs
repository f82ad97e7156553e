//! Finds the columns of JSON lines for a plan. Several files may be one table.
//!
//! Only the records show the columns, so a plan reads them, in parts and with several threads. It
//! stops as soon as it has found all columns that the program uses. If only a column with a certain
//! name could still matter, it searches the rest for that name alone. The result does not depend on
//! the number of threads.

use std::collections::{BTreeMap, HashSet};
use std::ops::Range;
use std::panic::resume_unwind;
use std::thread;

use vivat_mapreduce::CsvHeader;
use vivat_shared::attempt::{InputFile, InputOrigin};
use vivat_shared::job::InputFormat;
use vivat_shared::limits::CSV_HEADER_BYTES_MAX;
use vivat_shared::reading::Reading;

use super::json::{self, NameSearch, Shown};
use super::split_lines::SplitLines;
use super::table_plan::json_columns;
use super::{InputError, InputOpener, InputOptions, is_indivisible, of_input, rows};
use crate::error::{EngineError, InputProblem};

/// How the columns of JSON lines are searched.
#[derive(Clone, Copy)]
pub struct ColumnSearch<'t> {
    /// How the input is read, and which columns the program mentions.
    pub reading: &'t Reading,
    /// How many threads may read a local file.
    pub threads: usize,
    /// How much a thread reads at a time.
    pub part_bytes: u64,
    /// Returns the names of further columns that would make a difference to the program, as
    /// [`Executable::names_that_matter`](crate::Executable::names_that_matter) does.
    pub names_that_matter: &'t dyn Fn(&CsvHeader) -> Option<Vec<String>>,
    /// Returns true if the search must end early.
    pub stopped: &'t dyn Fn() -> bool,
}

impl ColumnSearch<'_> {
    /// A part size that is large enough to pay for starting a thread, and small enough that the
    /// last part finishes soon.
    pub const PART_BYTES: u64 = 4 * 1024 * 1024;
}

/// Groups the files' indexes by table. A file for which `table_of` returns `None` is a table of its
/// own.
#[must_use]
pub fn json_tables<'f>(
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

/// The columns of a table of JSON lines, in the order in which its files show them.
#[derive(Debug, Default)]
pub struct JsonTable {
    names: Vec<String>,
    known: HashSet<String>,
    /// The columns do not fit in a plan. That happens if keys are data, such as user names.
    is_too_wide: bool,
    /// The columns that are not found yet and would matter. `None` if any column may matter.
    missed: Option<NameSearch>,
}

impl JsonTable {
    /// Adds the columns of the next file. Does nothing if all columns that the program uses are
    /// found, or if there are too many for a plan. A file may be added again after an error.
    ///
    /// # Errors
    ///
    /// The file cannot be read, or a line before the end of the search is not a JSON object.
    pub fn add(
        &mut self,
        file: &InputFile,
        opener: &dyn InputOpener,
        search: ColumnSearch<'_>,
    ) -> Result<(), EngineError> {
        if self.is_complete() || file.bytes == 0 {
            return Ok(());
        }
        let reading = search.reading;
        let format = InputFormat::Csv;
        if !is_indivisible(file, opener, InputOptions { format, reading })? {
            return self.add_parts(file, opener, search);
        }
        // Such a file can only be read from its beginning.
        let first = (file.bytes > search.part_bytes).then_some(search.part_bytes);
        for bytes_max in first.into_iter().chain([u64::MAX]) {
            let names = json_columns(file, opener, reading, bytes_max, search.stopped)?;
            self.learn(names, search);
            if self.is_complete() {
                break;
            }
        }
        Ok(())
    }

    /// Returns true if no other column makes a difference.
    fn is_complete(&self) -> bool {
        let missed = self.missed.as_ref();
        self.is_too_wide || missed.is_some_and(|missed| missed.names().is_empty())
    }

    fn add_parts(
        &mut self,
        file: &InputFile,
        opener: &dyn InputOpener,
        search: ColumnSearch<'_>,
    ) -> Result<(), EngineError> {
        let failed = |error| of_input(&file.display, error);
        let step = usize::try_from(search.part_bytes.max(1)).unwrap_or(usize::MAX);
        // The first part often has all columns, so it is read alone.
        let (mut next, mut threads, mut lines) = (0, 1, 0);
        while next < file.bytes && !self.is_complete() {
            if (search.stopped)() {
                return Err(failed(InputError::Stopped));
            }
            let starts: Vec<u64> = (next..file.bytes).step_by(step).take(threads).collect();
            let parts = read_parts(file, opener, search, self.missed.as_ref(), &starts);
            for (start, shown) in starts.iter().zip(parts) {
                let shown = shown.map_err(|error| failed(moved(error, 0, lines)))?;
                lines += shown.lines;
                next = start.saturating_add(search.part_bytes.max(1));
                // The set of wanted columns has changed, so discard the other parts of this batch.
                // They were searched for the old set, and would make the result depend on
                // `threads`.
                if self.learn(shown.columns, search) {
                    break;
                }
            }
            threads = match file.origin {
                InputOrigin::FileSystem { .. } => search.threads.max(1),
                // Only the thread of the attempt may wait for other machines.
                InputOrigin::Dataset { .. } | InputOrigin::Remote { .. } => 1,
            };
        }
        Ok(())
    }

    /// Adds columns. Returns true if that changes which columns are still wanted.
    fn learn(&mut self, names: Vec<String>, search: ColumnSearch<'_>) -> bool {
        let before = self.names.len();
        for name in names {
            if self.known.insert(name.clone()) {
                self.names.push(name);
            }
        }
        if self.names.len() == before {
            return false;
        }
        let line = self.line();
        if line.len() > CSV_HEADER_BYTES_MAX {
            self.is_too_wide = true;
            return true;
        }
        let header = CsvHeader::parse(&line, true).ok().flatten();
        let missed = header.and_then(|header| {
            let names = (search.names_that_matter)(&header)?;
            NameSearch::new(names, &header)
        });
        let is_changed =
            missed.as_ref().map(NameSearch::names) != self.missed.as_ref().map(NameSearch::names);
        self.missed = missed;
        is_changed
    }

    fn line(&self) -> Vec<u8> {
        rows::header(self.names.iter().map(String::as_str))
    }

    /// Returns the header that the plan gives to all files of the table. Returns `None` if there
    /// are no columns, or too many for a plan: each file is then planned separately.
    #[must_use]
    pub fn header(&self) -> Option<Vec<u8>> {
        (!self.names.is_empty() && !self.is_too_wide).then(|| self.line())
    }
}

/// Reads the parts that begin at `starts`, each in a thread of its own. If `missed` is given, a
/// part without any of those names reports no columns.
fn read_parts(
    file: &InputFile,
    opener: &dyn InputOpener,
    search: ColumnSearch<'_>,
    missed: Option<&NameSearch>,
    starts: &[u64],
) -> Vec<Result<Shown, InputError>> {
    let (reading, part_bytes) = (search.reading, search.part_bytes.max(1));
    let read = |start: u64| -> Result<Shown, InputError> {
        let part = start..start.saturating_add(part_bytes).min(file.bytes);
        if let Some(missed) = missed {
            let mut lines = open_part(file, opener, part.clone())?;
            if let Some(lines) = missed.lines_without(&mut lines)? {
                let columns = Vec::new();
                return Ok(Shown { columns, lines });
            }
        }
        let lines = open_part(file, opener, part)?;
        let start = lines.start();
        let shown = json::columns(Box::new(lines), u64::MAX, reading.skips_bad, &|| false);
        shown.map_err(|error| moved(error, start, 0))
    };
    if let [only] = starts {
        return vec![read(*only)];
    }
    let read = &read;
    thread::scope(|scope| {
        let begin = |start: &u64| {
            let start = *start;
            let thread = thread::Builder::new().name("columns".to_owned());
            (start, thread.spawn_scoped(scope, move || read(start)))
        };
        let begun: Vec<_> = starts.iter().map(begin).collect();
        let ended = begun.into_iter().map(|(start, thread)| match thread {
            Ok(thread) => match thread.join() {
                Ok(shown) => shown,
                Err(panic) => resume_unwind(panic),
            },
            // The system allows no more threads.
            Err(_) => read(start),
        });
        ended.collect()
    })
}

fn open_part(
    file: &InputFile,
    opener: &dyn InputOpener,
    part: Range<u64>,
) -> Result<SplitLines, InputError> {
    let mut reader = opener.open(file)?;
    reader.check()?;
    SplitLines::new(reader, part)
}

/// Converts the position of a bad record from relative to its part to relative to the file.
fn moved(error: InputError, bytes: u64, lines: u64) -> InputError {
    match error {
        InputError::Problem(InputProblem::BadRecord {
            offset,
            line,
            detail,
        }) => InputError::Problem(InputProblem::BadRecord {
            offset: offset + bytes,
            line: line.map(|line| line + lines),
            detail,
        }),
        error => error,
    }
}

#[cfg(test)]
mod tests {
    use vivat_shared::reading::TableFormat;

    use super::super::LocalFiles;
    use super::*;

    const LINES: &str = "{\"x\":1}\n{\"x\":2,\"user\":{\"city\":\"Oslo\"}}\n\n{\"b\":3,\"x\":4}\r\n\
        {\"user\":{\"id\":1},\"d\":[1]}\n{\"e\":5}\n{\"f\":";

    /// Returns the columns of files that are one table, for a program that uses `wanted`.
    fn found(
        files: &[&str],
        wanted: &str,
        (threads, part_bytes): (usize, u64),
    ) -> Result<String, String> {
        let directory = tempfile::tempdir().unwrap();
        let reading = Reading {
            table: TableFormat::JsonLines,
            mentions: (!wanted.is_empty()).then(|| wanted.to_owned()),
            ..Reading::default()
        };
        let search = ColumnSearch {
            reading: &reading,
            threads,
            part_bytes,
            names_that_matter: &|header| header.unsettled([wanted]),
            stopped: &|| false,
        };
        let mut table = JsonTable::default();
        for (number, text) in files.iter().enumerate() {
            let display = format!("{number}.jsonl");
            let path = directory.path().join(&display);
            std::fs::write(&path, text).unwrap();
            let file = LocalFiles::describe(&path, &display).unwrap();
            let added = table.add(&file, &LocalFiles, search);
            added.map_err(|error| error.cause().to_string())?;
        }
        Ok(String::from_utf8(table.header().unwrap_or_default()).unwrap())
    }

    #[test]
    fn columns_have_the_same_order_in_parts_of_any_size_and_with_any_number_of_threads() {
        for part_bytes in (1..=LINES.len() as u64).chain([u64::MAX]) {
            for threads in [1, 2, 5] {
                let columns = found(&[LINES], "", (threads, part_bytes)).unwrap();
                let case = format!("{threads} threads, parts of {part_bytes}");
                assert_eq!(columns, "x,user.city,b,user.id,d,e", "{case}");
            }
        }
    }

    #[test]
    fn first_line_that_is_no_object_is_told_with_its_number_in_the_file() {
        let text = format!("{}no\n\nnothing\n", "{\"x\":1}\n".repeat(20));
        for part_bytes in [1, 7, 8, 9, 50, 1_000] {
            for threads in [1, 3] {
                let refused = found(&[&text], "", (threads, part_bytes)).unwrap_err();
                let place = "line 21: it is not a JSON object";
                assert!(refused.contains(place), "{refused}");
                assert!(refused.contains("record at byte 160"), "{refused}");
            }
        }
    }

    #[test]
    fn search_ends_where_the_program_has_its_columns_and_else_with_the_last_record() {
        let broken = format!("{LINES}\nnothing\n");
        for threads in [1, 4] {
            let shape = (threads, 8);
            // The end of the file, which is broken, is not read.
            let late = found(&[&broken], "user.city", shape).unwrap();
            assert_eq!(late, "x,user.city", "{threads} threads");
            let second = found(&["{\"x\":1}\n", &broken], "user.city", shape).unwrap();
            assert_eq!(second, "x,user.city");
            for never in ["user.name", "USER.CITY"] {
                assert!(found(&[&broken], never, shape).is_err());
                let all = found(&[LINES, "{\"g\":1}"], never, shape).unwrap();
                assert_eq!(all, "x,user.city,b,user.id,d,e,g");
            }
        }
    }

    #[test]
    fn records_are_read_again_only_where_a_column_may_have_the_name() {
        let early = "{\"URL\":1,\"x\":2}\n{\"y\":1}\n".repeat(9);
        for shape in [(1, 8), (4, 8)] {
            // Lines that are not JSON are left for the maps to report.
            let broken = format!("{early}no\n{early}");
            assert_eq!(found(&[&broken], "url", shape).unwrap(), "URL,x");
            let late = format!("{early}no\n{early}{{\"url\":3,\"z\":4}}\nno\n");
            assert_eq!(found(&[&late], "url", shape).unwrap(), "URL,x,url,z");
            let two = [early.as_str(), "{\"url\":3}\n"];
            assert_eq!(found(&two, "url", shape).unwrap(), "URL,x,url");
        }
    }

    #[test]
    fn search_ends_when_there_are_more_columns_than_fit_in_a_plan() {
        let name = "x".repeat(CSV_HEADER_BYTES_MAX);
        let broken = format!("{{\"{name}\":1,\"y\":1}}\nno\n");
        for threads in [1, 4] {
            assert_eq!(found(&[&broken], "", (threads, 8)).unwrap(), "");
        }
    }

    #[test]
    fn search_ends_even_if_every_column_so_far_is_used() {
        let lines = "{\"x\":1}\n{\"x\":2}\n{\"x\":3,\"y\":1}\n{\"z\":1}\n";
        assert_eq!(found(&[lines], "x", (1, 8)).unwrap(), "x");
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
