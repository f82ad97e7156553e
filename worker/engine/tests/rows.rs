//! Tests that a program sees the same of a Parquet file row by row as in records of CSV.

#![expect(clippy::unwrap_used, reason = "a helper that fails fails its test")]

use std::collections::BTreeMap;
use std::fs;
use std::sync::Arc;

use vivat_engine::local::{self, LocalOptions};
use vivat_engine::{
    Answer, ColumnTest, EngineError, Executable, RowChoice, RowsOfTable, Runner,
    SegmentCompression, TableOutput, TableView, write_table,
};
use vivat_mapreduce::{
    Block, CodedColumn, CodedRows, Counter, CsvFields, CsvHeader, CsvRow, Emit, Framing,
    MapContext, Mapper, Program, ProgramError, Record, ReduceContext, RowBuffer,
};
use vivat_shared::attempt::{Counters, counters};
use vivat_shared::job::InputFormat;
use vivat_shared::reading::{Reading, TableFormat};

use crate::csv::{Copy, Print, copy};
use crate::parquet_pages::files;
use crate::tables::PARQUET;

/// Prints all rows in their order, and refuses records.
struct CopyRows {
    takes_codes: bool,
}

/// Counts the rows that came as codes.
const CODED: &str = "test.coded";

struct Rows {
    coded: Option<Counter>,
    split: u32,
    count: u64,
}

impl Program for CopyRows {
    type Key = (u32, u64);
    type Value = Vec<u8>;
    type Mapper<'t> = Rows;
    type Reducer<'t> = Print;
    const TAKES_ROWS: bool = true;

    fn mapper<'t>(&'t self, context: &'t MapContext<'t>) -> Result<Rows, ProgramError> {
        let coded = self.takes_codes.then(|| context.counter(CODED));
        Ok(Rows {
            coded: coded.transpose()?,
            split: context.split,
            count: 0,
        })
    }

    fn reducer<'t>(&'t self, _: &'t ReduceContext<'t>) -> Result<Print, ProgramError> {
        Ok(Print)
    }
}

impl Mapper<(u32, u64), Vec<u8>> for Rows {
    fn map<E: Emit<(u32, u64), Vec<u8>>>(
        &mut self,
        _: Record<'_>,
        _: &mut E,
    ) -> Result<(), ProgramError> {
        Err(ProgramError::new("the rows came as records"))
    }

    fn map_row<E: Emit<(u32, u64), Vec<u8>>>(
        &mut self,
        row: CsvFields<'_>,
        emit: &mut E,
    ) -> Result<(), ProgramError> {
        self.count += 1;
        copy((self.split, self.count), row, emit);
        Ok(())
    }

    fn map_coded<E: Emit<(u32, u64), Vec<u8>>>(
        &mut self,
        rows: &CodedRows<'_>,
        emit: &mut E,
    ) -> bool {
        let columns: Option<Vec<CodedColumn<'_>>> = rows.columns.iter().copied().collect();
        let (Some(coded), Some(columns)) = (&self.coded, columns) else {
            return false;
        };
        coded.add(rows.chosen.len() as u64);
        for row in rows.chosen {
            let mut fields = RowBuffer::default();
            for column in &columns {
                fields.push(column.entry(column.code(*row)));
            }
            self.map_row(fields.fields(), emit).unwrap();
        }
        true
    }
}

fn run(
    program: &dyn Executable,
    file: &[u8],
    split_bytes: u64,
) -> Result<(String, Counters), EngineError> {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("table");
    fs::write(&path, file).unwrap();
    let mut parameters = BTreeMap::new();
    let reading = Reading {
        table: TableFormat::Parquet,
        ..Reading::default()
    };
    reading.add_to(&mut parameters);
    let options = LocalOptions {
        side_files: vivat_mapreduce::SideFiles::default(),
        format: InputFormat::Csv,
        split_bytes,
        reducers: 1,
        memory_bytes: 1 << 20,
        compression: SegmentCompression::default(),
        skipped_max: 0,
        parameters,
    };
    let mut out = Vec::new();
    let inputs = [(path, "table".to_owned())];
    let counters = local::run(program, &inputs, &options, directory.path(), &mut out)?;
    Ok((String::from_utf8(out).unwrap(), counters))
}

/// Checks that both ways give the same, and returns what they give.
fn check(view: Option<&Arc<dyn TableView>>, file: &[u8], split_bytes: u64, name: &str) -> String {
    let records = Runner::new(Copy { in_blocks: true }).seeing(view.cloned());
    let (expected, of_records) = run(&records, file, split_bytes).unwrap();
    for takes_codes in [false, true] {
        let rows = Runner::new(CopyRows { takes_codes }).seeing(view.cloned());
        let (found, of_rows) = run(&rows, file, split_bytes).unwrap();
        assert!(found == expected, "{name} in splits of {split_bytes}");
        for counter in [counters::MAP_INPUT_RECORDS, counters::MAP_OUTPUT_RECORDS] {
            assert_eq!(of_rows[counter], of_records[counter], "{name}: {counter}");
        }
    }
    expected
}

#[test]
fn rows_come_as_codes_also_if_values_are_missing() {
    let rows = (0..3_000).map(|row| format!("{row},{}\n", ["a", "", "b"][row % 3]));
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("table");
    fs::write(&path, format!("id,kind\n{}", rows.collect::<String>())).unwrap();
    let mut file = Vec::new();
    write_table(&[path], TableOutput::Parquet, &mut file).unwrap();
    check(None, &file, 4_000, "codes");
    let program = Runner::new(CopyRows { takes_codes: true });
    assert_eq!(run(&program, &file, 4_000).unwrap().1[CODED], 3_000);
}

#[test]
fn rows_have_the_fields_of_the_records_whatever_the_columns_and_pages_are() {
    for split_bytes in [1, 100, 1_000, 1 << 20] {
        let rows = check(None, PARQUET, split_bytes, "all types");
        assert_eq!(rows.lines().count(), 4);
    }
    for (name, file) in files() {
        for split_bytes in [4_000, 1 << 30] {
            let rows = check(None, &file, split_bytes, &name);
            assert_eq!(rows.lines().count(), 5_000);
        }
    }
}

/// The condition `text` contains a 5, and `price` is above 100, and, unless it is short, `id` is
/// even.
#[derive(Debug)]
struct Condition {
    is_short: bool,
}

impl Condition {
    fn holds(&self, row: CsvFields<'_>) -> bool {
        let is_even = row.get(0).last().is_some_and(|digit| digit % 2 == 0);
        let price: Option<f64> = str::from_utf8(row.get(2)).unwrap().parse().ok();
        let is_dear = price.is_some_and(|price| price > 100.0);
        row.get(1).contains(&b'5') && is_dear && (self.is_short || is_even)
    }
}

struct Part {
    column: usize,
    answer: fn(&[u8]) -> Answer,
}

impl ColumnTest for Part {
    fn column(&self) -> usize {
        self.column
    }

    fn answer(&self, field: &[u8]) -> Answer {
        match field {
            [] => Answer::Missing,
            field => (self.answer)(field),
        }
    }
}

fn yes_if(holds: bool) -> Answer {
    if holds { Answer::Yes } else { Answer::No }
}

struct Chosen<'v> {
    row: CsvRow,
    columns: usize,
    condition: &'v Condition,
}

impl TableView for Condition {
    fn header(&self, file: &CsvHeader) -> Result<CsvHeader, ProgramError> {
        Ok(file.clone())
    }

    fn rows<'v>(
        &'v self,
        file: &'v CsvHeader,
    ) -> Result<Option<Box<dyn RowsOfTable + 'v>>, ProgramError> {
        Ok(Some(Box::new(Chosen {
            row: CsvRow::default(),
            columns: file.names().len(),
            condition: self,
        })))
    }

    fn choice(&self, _: &CsvHeader) -> Result<RowChoice<'_>, ProgramError> {
        let text = Part {
            column: 1,
            answer: |text| yes_if(text.contains(&b'5')),
        };
        let price = Part {
            column: 2,
            answer: |price| match price {
                // Only the whole condition can tell.
                [b'1', ..] => Answer::Unclear,
                price => yes_if(str::from_utf8(price).unwrap().parse::<f64>().unwrap() > 100.0),
            },
        };
        Ok(RowChoice {
            tests: vec![Box::new(text), Box::new(price)],
            is_whole: self.is_short,
        })
    }
}

impl RowsOfTable for Chosen<'_> {
    fn each(
        &mut self,
        block: &Block<'_>,
        pass: &mut dyn FnMut(&Block<'_>) -> Result<u64, ProgramError>,
    ) -> Result<u64, ProgramError> {
        self.row.each(block, self.columns, |record, fields| {
            if self.condition.holds(fields) {
                pass(&Block {
                    bytes: record.bytes,
                    offset: record.offset,
                    framing: Framing::Csv,
                })?;
            }
            Ok(())
        })
    }

    fn row<'r>(
        &'r mut self,
        row: CsvFields<'r>,
        is_chosen: bool,
    ) -> Result<Option<CsvFields<'r>>, ProgramError> {
        let holds = self.condition.holds(row);
        assert!(holds || !is_chosen, "a row was chosen wrongly");
        Ok(holds.then_some(row))
    }

    fn keeps_columns(&self) -> bool {
        true
    }
}

#[test]
fn condition_chooses_the_same_rows_before_and_after_their_columns_are_read() {
    for (is_short, count) in [(true, 399), (false, 124)] {
        let view: Arc<dyn TableView> = Arc::new(Condition { is_short });
        for (name, file) in files() {
            for split_bytes in [4_000, 1 << 30] {
                let rows = check(Some(&view), &file, split_bytes, &name);
                assert_eq!(rows.lines().count(), count, "{name}");
            }
        }
    }
}
