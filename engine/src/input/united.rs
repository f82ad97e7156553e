//! Reads files with different columns as one table.
//!
//! Monthly exports get new columns over the years, and some files order their columns differently.
//! A program that sorts or joins such files sees the columns of all of them, matched by name: those
//! of the first file in their order, then new ones. Columns that a file lacks are empty there.
//!
//! Only a plan knows all files, so it reads their headers and adds the columns of the table to each
//! file that differs. Maps rewrite the rows of these files. All others are read as they are.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use memchr::memchr;
use vivat_mapreduce::{Block, CsvHeader, CsvRow, Framing, MapContext, ProgramError};
use vivat_shared::attempt::InputFile;
use vivat_shared::limits::CSV_HEADER_BYTES_MAX;
use vivat_shared::reading::{Layout, TableFormat};

use super::rows::write_row;
use super::{folders, written_row};
use crate::error::{EngineError, InputProblem};

/// Marks a header that holds the table's columns, followed by the file's own. Older workers see an
/// unclosed quote, and fail the task instead of misreading the file.
const MARK: &[u8] = b"\"\"\"";
/// Separates the table's columns from the file's own header.
const BETWEEN: u8 = 2;
/// The bytes that replace quotes in the table's columns and in the file's header. They differ,
/// because the file's header may already use the first one.
pub(super) const QUOTES: [u8; 2] = [1, 3];
/// How much of a list of columns a message quotes.
const SHOWN_BYTES_MAX: usize = 300;

/// The columns of a file.
type Form = Arc<[Vec<u8>]>;

/// The tables that the files of a job form.
#[derive(Debug, Default)]
pub struct UnitedTables {
    tables: BTreeMap<u32, Table>,
    /// The table and the columns of each file, by the file's number.
    files: HashMap<usize, (u32, Form)>,
}

#[derive(Debug)]
struct Table {
    /// The name of the first file, and its columns.
    first: (String, Form),
    columns: Vec<Vec<u8>>,
    /// The columns as they are compared.
    keys: HashSet<String>,
    /// The columns of all files so far.
    forms: HashSet<Form>,
}

/// Returns a name as it is compared. Programs also ignore case when they look for columns.
fn key(name: &[u8]) -> String {
    String::from_utf8_lossy(name).to_lowercase()
}

impl UnitedTables {
    /// Returns true if this module unites the columns of files in this format.
    #[must_use]
    pub fn unite(format: TableFormat) -> bool {
        match format.layout() {
            Layout::Csv | Layout::Log | Layout::Typed(_) => true,
            // The plan finds one set of columns for all JSON files.
            Layout::JsonLines => false,
        }
    }

    /// Adds the file with this number, which a program reads as a part of a table.
    ///
    /// # Errors
    ///
    /// Returns an error if the columns differ so much from those of other files that this is surely
    /// a mistake, or if they cannot be matched. If `names_its_columns` is set, there is no error:
    /// the program reads the file unchanged, and fails only if a column that it needs is missing.
    pub fn add_for(
        &mut self,
        names_its_columns: bool,
        number: usize,
        table: u32,
        file: &InputFile,
        header: &CsvHeader,
    ) -> Result<(), EngineError> {
        match self.add(number, table, file, header) {
            Err(_) if names_its_columns => Ok(()),
            added => added,
        }
    }

    /// Does the same for any program. A file is not added if this returns an error.
    fn add(
        &mut self,
        number: usize,
        table: u32,
        file: &InputFile,
        header: &CsvHeader,
    ) -> Result<(), EngineError> {
        let names = header.names();
        let table_of = || Table::new(&file.display, names);
        let known = self.tables.entry(table).or_insert_with(table_of);
        let form = known.forms.get(names).cloned();
        let form = form.map_or_else(|| known.learn(names), Ok);
        let form = form.map_err(|detail| EngineError::BadInput {
            display: file.display.clone(),
            problem: InputProblem::BadRecord {
                offset: 0,
                line: Some(1),
                detail,
            },
        })?;
        self.files.insert(number, (table, form));
        Ok(())
    }

    /// Adds the columns that the folders of a file name, like `year=2025`. Call it after all files
    /// were added, so that their own columns come first.
    pub fn add_folders(&mut self, number: usize, file: &InputFile) {
        let Some(table) = self
            .files
            .get(&number)
            .and_then(|(table, _)| self.tables.get_mut(table))
        else {
            return;
        };
        for name in folders::names(&file.display) {
            if table.keys.insert(key(name.as_bytes())) {
                table.columns.push(name.into());
            }
        }
    }

    /// Returns about how many bytes these headers add to the plan.
    #[must_use]
    pub fn planned_bytes(&self) -> usize {
        let added = |(table, form): &(u32, Form)| {
            let columns = &self.tables.get(table)?.columns;
            let bytes = columns.iter().map(|name| name.len() + 1).sum::<usize>();
            (columns[..] != form[..]).then_some(bytes)
        };
        self.files.values().filter_map(added).sum()
    }

    /// Returns the header to store in the plan for a file whose own header is `own`. Returns `None`
    /// if the file has the columns of its table. If the header would be too long, the file is read
    /// as it is, and programs that need the same columns refuse it.
    #[must_use]
    pub fn header_of(&self, number: usize, own: &[u8]) -> Option<Vec<u8>> {
        let (table, form) = self.files.get(&number)?;
        let columns = &self.tables.get(table)?.columns;
        if columns[..] == form[..] {
            return None;
        }
        let mut line = Vec::new();
        write_row(columns.iter().map(Vec::as_slice), &mut line);
        let signs = [QUOTES[0], BETWEEN, QUOTES[1]];
        let has_signs = line.iter().any(|byte| signs.contains(byte)) || own.contains(&QUOTES[1]);
        let mut header = MARK.to_vec();
        header.extend(replaced(&line, b'"', QUOTES[0]));
        header.push(BETWEEN);
        header.extend(replaced(own, b'"', QUOTES[1]));
        (!has_signs && header.len() <= CSV_HEADER_BYTES_MAX).then_some(header)
    }
}

impl Table {
    fn new(display: &str, names: &[Vec<u8>]) -> Self {
        let form = Form::from(names);
        Self {
            first: (display.to_owned(), Arc::clone(&form)),
            columns: names.to_vec(),
            keys: names.iter().map(|name| key(name)).collect(),
            forms: HashSet::from([form]),
        }
    }

    /// Adds the columns of a file. If they cannot belong to the table, the error says why.
    fn learn(&mut self, names: &[Vec<u8>]) -> Result<Form, String> {
        let own: HashSet<String> = names.iter().map(|name| key(name)).collect();
        let is_new = |name: &&Vec<u8>| !self.keys.contains(&key(name));
        let new: Vec<Vec<u8>> = names.iter().filter(is_new).cloned().collect();
        let common = names.len() - new.len();
        let is_added = names.len() > self.first.1.len() && new.len() < common;
        let has_twins = own.len() < names.len() || self.keys.len() < self.columns.len();
        let problem = if !own
            .iter()
            .any(|it| !it.is_empty() && self.keys.contains(it))
        {
            "the files of a table need a column in common"
        } else if has_twins {
            "columns are matched by name, but several have the same name"
        } else if !is_added && new.iter().any(|name| is_value(name)) {
            "its first line looks like a record, not like the names of columns"
        } else {
            self.keys.extend(own);
            self.columns.extend(new);
            let form = Form::from(names);
            self.forms.insert(Arc::clone(&form));
            return Ok(form);
        };
        let (first, of_first) = &self.first;
        let (names, of_first) = (shown(names), shown(of_first));
        Err(format!("{problem}: it has {names}, {first} has {of_first}"))
    }
}

/// Returns whether a name looks like a number or a date. A column may be named after a year. But if
/// such names replace known columns, the file probably has no header.
fn is_value(name: &[u8]) -> bool {
    let is_of_value = |byte: &u8| byte.is_ascii_digit() || b" .,:/+-%TZ".contains(byte);
    name.iter().any(u8::is_ascii_digit) && name.iter().all(is_of_value)
}

/// Returns the names of columns for a message.
fn shown(names: &[Vec<u8>]) -> String {
    let text = names.join(&b',');
    let text = String::from_utf8_lossy(&text).replace('\n', " ");
    let end = text.floor_char_boundary(SHOWN_BYTES_MAX);
    match end < text.len() {
        true => format!("{}...", &text[..end]),
        false => text,
    }
}

pub(super) fn replaced(text: &[u8], sign: u8, by: u8) -> impl Iterator<Item = u8> {
    let byte = move |byte: &u8| if *byte == sign { by } else { *byte };
    text.iter().map(byte)
}

/// Returns the columns of a file's table, or `None` if the file is read as it is.
#[must_use]
pub fn columns_of_table(file: &InputFile) -> Option<CsvHeader> {
    own_and_table(file).map(|(_, table)| table)
}

/// Splits a planned header: returns the file with only its own header, and the columns of its
/// table. Returns `None` if the file is read as it is.
pub(crate) fn own_and_table(file: &InputFile) -> Option<(InputFile, CsvHeader)> {
    let parts = file.header.strip_prefix(MARK)?;
    let (table, own) = parts.split_at(memchr(BETWEEN, parts)?);
    let table: Vec<u8> = replaced(table, QUOTES[0], b'"').collect();
    let table = CsvHeader::parse(&table, true).ok().flatten()?;
    let own = InputFile {
        header: replaced(&own[1..], QUOTES[1], b'"').collect(),
        ..file.clone()
    };
    Some((own, table))
}

/// Returns true if the file lacks a column of the table for which `is_needed` is true.
pub(crate) fn lacks(own: &CsvHeader, table: &CsvHeader, is_needed: impl Fn(&str) -> bool) -> bool {
    let own: HashSet<String> = own.names().iter().map(|name| key(name)).collect();
    let mut names = table.names().iter();
    names.any(|name| !own.contains(&key(name)) && is_needed(&String::from_utf8_lossy(name)))
}

/// Writes the rows of a file with the columns of its table.
pub(crate) struct UnitedRows {
    row: CsvRow,
    /// Number of columns in the file.
    columns: usize,
    /// For each column of the table, where its values are.
    places: Vec<Place>,
    line: Vec<u8>,
}

enum Place {
    /// The file has the column at this index.
    Field(usize),
    /// The file lacks it. The value comes from a folder's name, or is empty.
    Constant(String),
}

impl UnitedRows {
    pub fn new(own: &CsvHeader, table: &CsvHeader, context: &MapContext<'_>) -> Self {
        let keys: Vec<String> = own.names().iter().map(|name| key(name)).collect();
        let place = |name: &Vec<u8>| {
            let wanted = key(name);
            match keys.iter().position(|own| *own == wanted) {
                Some(index) => Place::Field(index),
                None => Place::Constant(
                    folders::value(context.display, &String::from_utf8_lossy(name)).into_owned(),
                ),
            }
        };
        Self {
            row: CsvRow::completing(context),
            columns: own.names().len(),
            places: table.names().iter().map(place).collect(),
            line: Vec::new(),
        }
    }

    /// Calls `pass` with each rewritten row of a block. Rows keep their offsets in the file.
    /// Returns the number of rows.
    pub fn each(
        &mut self,
        block: &Block<'_>,
        pass: &mut dyn FnMut(&Block<'_>) -> Result<u64, ProgramError>,
    ) -> Result<u64, ProgramError> {
        let Self {
            row,
            columns,
            places,
            line,
        } = self;
        row.each(block, *columns, |record, fields| {
            line.clear();
            let values = places.iter().map(|place| match place {
                Place::Field(index) => fields.get(*index),
                Place::Constant(value) => value.as_bytes(),
            });
            written_row::fields(values, line);
            written_row::keep_blank(line);
            pass(&Block {
                bytes: line.as_slice(),
                offset: record.offset,
                framing: Framing::Csv,
            })?;
            Ok(())
        })
    }
}

#[cfg(test)]
mod tests {
    use vivat_shared::attempt::InputOrigin;

    use super::*;

    fn file(display: &str) -> InputFile {
        InputFile {
            path: format!("/{display}"),
            display: display.to_owned(),
            bytes: 1,
            origin: InputOrigin::FileSystem { modified_ns: 0 },
            header: Vec::new(),
            sample: None,
        }
    }

    fn header(line: &str) -> CsvHeader {
        let header = CsvHeader::parse(line.as_bytes(), true).expect("it is one");
        header.expect("it is whole")
    }

    fn added(lines: &[&str]) -> Result<UnitedTables, String> {
        let mut tables = UnitedTables::default();
        for (number, line) in lines.iter().enumerate() {
            let file = file(&format!("{number}.csv"));
            let added = tables.add(number, 0, &file, &header(line));
            added.map_err(|error| error.cause().to_string())?;
        }
        Ok(tables)
    }

    #[test]
    fn plan_tells_each_file_that_differs_the_columns_of_its_table() {
        let lines = ["id,\"a \"\"b\"\"\"", "\"A \"\"b\"\"\",id,\"x,y\""];
        let tables = added(&lines).expect("they are one table");
        let own = b"\"A \"\"b\"\"\",id,\"x,y\"";
        let planned = InputFile {
            header: tables.header_of(1, own).expect("its order differs"),
            ..file("1.csv")
        };
        assert!(CsvHeader::parse(&planned.header, true).is_err());
        let (alone, table) = own_and_table(&planned).expect("it has both");
        assert_eq!(alone.header, own);
        assert_eq!(table.names(), [&b"id"[..], b"a \"b\"", b"x,y"]);
        assert!(own_and_table(&alone).is_none());
        let same = added(&["id,a", "id,a"]).expect("they are one table");
        assert_eq!(same.header_of(0, b""), None);
    }

    #[test]
    fn difference_that_is_surely_a_mistake_is_refused_with_both_files_and_their_columns() {
        for (lines, problem) in [
            (["id,day", "name,city"], "need a column in common"),
            ([",day", ",city"], "need a column in common"),
            (["id,day", "id,id"], "several have the same name"),
            (["day,DE,7", "2026-01-02,DE,8"], "like the names of columns"),
            (["id,2025", "id,2026"], "like the names of columns"),
        ] {
            let refused = added(&lines).expect_err("it is a mistake");
            let told = format!("{problem}: it has {}, 0.csv has {}", lines[1], lines[0]);
            assert!(
                refused.contains("1.csv") && refused.contains(&told),
                "{refused}"
            );
        }
        assert!(added(&["id,day,2025", "id,day,2025,2026"]).is_ok());
    }
}
