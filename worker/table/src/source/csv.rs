//! CSV and logs. The engine knows their dialects, and gives rows of text. Files with different
//! columns are united by name.

use std::collections::HashMap;

use datafusion::arrow::datatypes::Field;
use vivat_engine::{EngineError, Rows, WholeFile};
use vivat_mapreduce::CsvFields;
use vivat_shared::reading::{Reading, TableFormat};

use super::text::{Batches, NO_UTF_8, Seen};
use super::values::{Texts, Values};
use super::{Found, Looking};
use crate::names::distinct;

fn names_of(header: &[Vec<u8>]) -> Vec<String> {
    let names = header.iter().map(|name| name.trim_ascii());
    distinct(names.map(|name| String::from_utf8_lossy(name).into_owned()))
}

pub(super) fn look(
    files: &[WholeFile],
    format: Option<TableFormat>,
    looking: &Looking<'_>,
) -> Result<Found, EngineError> {
    let mut columns = Columns {
        all: Vec::new(),
        by_name: HashMap::new(),
        of_file: Vec::new(),
        seen: Seen::new(looking),
    };
    for file in files {
        let read = file.rows(&looking.settings.reading(file, format), &mut columns);
        columns.seen.end(read)?;
    }
    let fields = columns.all.iter();
    let fields = fields.map(|(name, values)| Field::new(name, values.data_type(), true));
    Ok(columns.seen.found(fields.collect(), files))
}

/// The columns of all files so far.
struct Columns<'l> {
    all: Vec<(String, Values)>,
    /// Positions in `all`, by names in lower case.
    by_name: HashMap<String, usize>,
    /// Those of the current file's columns.
    of_file: Vec<usize>,
    seen: Seen<'l>,
}

impl Rows for Columns<'_> {
    fn header(&mut self, header: &[Vec<u8>]) -> Result<(), EngineError> {
        let positions = names_of(header).into_iter().map(|name| {
            *self.by_name.entry(name.to_lowercase()).or_insert_with(|| {
                self.all.push((name, Values::default()));
                self.all.len() - 1
            })
        });
        self.of_file = positions.collect();
        Ok(())
    }

    fn row(&mut self, fields: CsvFields<'_>, _: u64) -> Result<(), EngineError> {
        for (field, position) in fields.iter().zip(&self.of_file) {
            // Bytes that are not UTF-8 matter only if the query needs their column.
            self.all[*position].1.add(&String::from_utf8_lossy(field));
        }
        self.seen.record()
    }
}

pub(super) fn read(
    file: &WholeFile,
    reading: &Reading,
    batches: &mut Batches<'_>,
) -> Result<(), EngineError> {
    let fields = batches.schema.fields().iter();
    let mut reader = Reader {
        columns: fields
            .map(|it| Texts::new(it.data_type().clone()))
            .collect(),
        positions: Vec::new(),
        file,
        reading,
        batches,
    };
    file.rows(reading, &mut reader)?;
    reader.send()
}

struct Reader<'r, 'b> {
    columns: Vec<Texts>,
    /// Where the file has each of them.
    positions: Vec<Option<usize>>,
    file: &'r WholeFile,
    reading: &'r Reading,
    batches: &'r mut Batches<'b>,
}

impl Reader<'_, '_> {
    fn send(&mut self) -> Result<(), EngineError> {
        let columns = self.columns.iter_mut().map(Texts::finish);
        self.batches.send(columns.collect())
    }
}

impl Rows for Reader<'_, '_> {
    fn header(&mut self, header: &[Vec<u8>]) -> Result<(), EngineError> {
        let names = names_of(header).into_iter().map(|name| name.to_lowercase());
        let names: HashMap<String, usize> = names.zip(0..).collect();
        let needed = self.batches.schema.fields().iter();
        let positions = needed.map(|it| names.get(&it.name().to_lowercase()).copied());
        self.positions = positions.collect();
        Ok(())
    }

    fn row(&mut self, fields: CsvFields<'_>, offset: u64) -> Result<(), EngineError> {
        let mut bytes = 0;
        for (number, position) in self.positions.iter().enumerate() {
            let field = position.map_or(&[][..], |position| fields.get(position));
            let text = str::from_utf8(field).map_err(|_| {
                let name = self.batches.schema.field(number).name();
                let detail = format!("column `{name}` {NO_UTF_8}");
                self.file.bad_row(self.reading, offset, detail)
            })?;
            self.columns[number].add_field(text);
            bytes += text.len();
        }
        match self.batches.count(bytes) {
            true => self.send(),
            false => Ok(()),
        }
    }
}
