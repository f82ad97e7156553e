//! Checks that records are sorted, and computes a checksum that does not depend on their order, to
//! compare two sets of records.
//!
//! A map reads one split. It emits the split's first and last key, the errors within the split, and
//! the sum of its records' hashes. The reduce compares neighbouring splits in order, so it also
//! finds errors between two splits or two files. The files are in the order of the input, so the
//! parts of an output must be given in order.
//!
//! Like a sort, it reads all CSV files as one table. So a sort's input and output have the same
//! checksum, even if a file has its columns in another order.

use std::io::{self, Write};

use vivat_engine::program::entry::{Built, Format, OracleInput, ProgramEntry, Steps, built};
use vivat_engine::program::parameters::{Parameters, flag};
use vivat_mapreduce::{
    Block, Emit, EncodedKey, MapContext, Mapper, Output, Program, ProgramError, Record,
    ReduceContext, Reducer, Values,
};
use xxhash_rust::xxh3::xxh3_128;

use super::oracle::united;
use super::sort::key::{self, KeyRule, Keys};
use super::sort::of_format;
use super::sort::oracle::{OracleKeys, is_table, records};
use super::table::rows::Table;

pub(crate) const ENTRY: ProgramEntry = ProgramEntry {
    parameters: &[
        key::COLUMN,
        key::DELIMITER,
        key::CSV_COLUMN,
        key::KEY_START,
        key::KEY_BYTES,
        key::NUMERIC,
        key::REVERSE,
        key::RECORD_BYTES,
        flag(
            "must-be-sorted",
            "fail the job when a record is out of order",
        )
        .or("true"),
    ],
    formats: &[Format::Text, Format::Csv, Format::Fixed],
    example: "vivat run validate-sort data/expected/sort.txt",
    oracle,
    steps: Steps::OfFormat(of_format),
    ..ProgramEntry::new(
        "validate-sort",
        "checks that records are sorted; prints a checksum that ignores their order",
        build,
    )
};

fn build(parameters: &Parameters) -> Built {
    built(ValidateSort {
        rule: KeyRule::from_parameters(parameters)?,
        must_be_sorted: parameters.is_true("must-be-sorted"),
    })
}

struct ValidateSort {
    rule: KeyRule,
    must_be_sorted: bool,
}

/// Counts and checksum as text, first key, last key.
type Summary = (Vec<u8>, Vec<u8>, Vec<u8>);

impl Program for ValidateSort {
    /// The number of the split.
    type Key = u32;
    type Value = Summary;
    type Mapper<'t> = OrderCheck<'t>;
    type Reducer<'t> = Join;

    const DETERMINISTIC: bool = true;

    /// All files are one table.
    fn table_of(&self, _: &str) -> Option<u32> {
        Some(0)
    }

    fn mapper<'t>(&'t self, context: &'t MapContext<'t>) -> Result<OrderCheck<'t>, ProgramError> {
        Ok(OrderCheck {
            keys: Keys::new(&self.rule, context)?,
            context,
            sums: Sums::default(),
            first: None,
            last: Vec::new(),
        })
    }

    fn reducer<'t>(&'t self, context: &'t ReduceContext<'t>) -> Result<Join, ProgramError> {
        Ok(Join {
            is_first: context.partition == 0,
            must_be_sorted: self.must_be_sorted,
            sums: Sums::default(),
            last: None,
        })
    }

    fn partition(&self, _: EncodedKey<'_>, _: &MapContext<'_>) -> u32 {
        0
    }
}

/// The results for some records.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
struct Sums {
    records: u64,
    duplicates: u64,
    out_of_order: u64,
    checksum: u128,
    /// File and offset of the first record out of order.
    first_wrong: Option<String>,
}

impl Sums {
    fn add(&mut self, more: Self) {
        self.records += more.records;
        self.duplicates += more.duplicates;
        self.out_of_order += more.out_of_order;
        self.checksum = self.checksum.wrapping_add(more.checksum);
        self.first_wrong = self.first_wrong.take().or(more.first_wrong);
    }

    /// Compares the key of a record with that of the record before it.
    fn compare(&mut self, before: &[u8], key: &[u8], place: impl FnOnce() -> String) {
        match before.cmp(key) {
            std::cmp::Ordering::Less => {}
            std::cmp::Ordering::Equal => self.duplicates += 1,
            std::cmp::Ordering::Greater => {
                self.out_of_order += 1;
                self.first_wrong.get_or_insert_with(place);
            }
        }
    }

    /// Encodes the sums as text, followed by the position of the first record.
    fn to_text(&self, first_place: &str) -> Vec<u8> {
        let wrong = self.first_wrong.as_deref().unwrap_or_default();
        let Self {
            records,
            duplicates,
            out_of_order,
            checksum,
            first_wrong: _,
        } = self;
        let numbers = format!("{records} {duplicates} {out_of_order} {checksum}");
        format!("{numbers}\n{wrong}\n{first_place}").into_bytes()
    }

    fn of_text(text: &[u8]) -> Option<(Self, String)> {
        let mut lines = str::from_utf8(text).ok()?.splitn(3, '\n');
        let mut numbers = lines.next()?.split(' ');
        let mut next = || numbers.next()?.parse().ok();
        let [records, duplicates, out_of_order] = [next()?, next()?, next()?];
        let checksum = numbers.next()?.parse().ok()?;
        let wrong = lines.next()?;
        let sums = Self {
            records,
            duplicates,
            out_of_order,
            checksum,
            first_wrong: (!wrong.is_empty()).then(|| wrong.to_owned()),
        };
        Some((sums, lines.next()?.to_owned()))
    }
}

/// Returns a file and an offset as one line, even if the file's name contains line ends.
fn place(display: &str, offset: u64) -> String {
    format!("{}:{offset}", display.replace(['\n', '\t'], "?"))
}

/// Says how many of all records are out of order, and where the first one is.
fn disorder(out_of_order: u64, records: u64, place: &str) -> String {
    format!(
        "{out_of_order} of {records} records are out of order, the first at {place}; for the \
         checksum of unsorted records, add -p must-be-sorted=false"
    )
}

struct OrderCheck<'t> {
    keys: Keys<'t>,
    context: &'t MapContext<'t>,
    sums: Sums,
    /// Key and offset of the first record.
    first: Option<(Vec<u8>, u64)>,
    last: Vec<u8>,
}

impl Mapper<u32, Summary> for OrderCheck<'_> {
    fn map<E: Emit<u32, Summary>>(
        &mut self,
        record: Record<'_>,
        _: &mut E,
    ) -> Result<(), ProgramError> {
        let key = self.keys.extract(record)?.key;
        let display = self.context.display;
        match &self.first {
            None => self.first = Some((key.to_vec(), record.offset)),
            Some(_) => self
                .sums
                .compare(&self.last, key, || place(display, record.offset)),
        }
        self.last.clear();
        self.last.extend_from_slice(key);
        self.sums.records += 1;
        self.sums.checksum = self.sums.checksum.wrapping_add(xxh3_128(record.bytes));
        Ok(())
    }

    fn map_block<E: Emit<u32, Summary>>(
        &mut self,
        block: &Block<'_>,
        emit: &mut E,
    ) -> Result<u64, ProgramError> {
        self.keys.rule.check_framing(block.framing)?;
        let mut records = 0;
        for record in block.records() {
            self.map(record, emit)?;
            records += 1;
        }
        Ok(records)
    }

    fn finish<E: Emit<u32, Summary>>(self, emit: &mut E) -> Result<(), ProgramError> {
        if let Some((first, offset)) = self.first {
            let text = self.sums.to_text(&place(self.context.display, offset));
            emit.emit(self.context.split, (&text, &first, &self.last));
        }
        Ok(())
    }
}

struct Join {
    is_first: bool,
    must_be_sorted: bool,
    sums: Sums,
    /// The last key so far.
    last: Option<Vec<u8>>,
}

impl Reducer<u32, Summary> for Join {
    fn reduce<S: Values<Summary>>(
        &mut self,
        split: u32,
        values: &mut S,
        _: &mut Output<'_>,
    ) -> Result<(), ProgramError> {
        while let Some((text, first, last)) = values.next() {
            let (sums, first_place) = Sums::of_text(text).ok_or_else(|| {
                ProgramError::new(format!("the summary of split {split} cannot be read"))
            })?;
            if let Some(before) = &self.last {
                self.sums.compare(before, first, || first_place);
            }
            self.sums.add(sums);
            self.last = Some(last.to_vec());
        }
        Ok(())
    }

    fn finish(self, out: &mut Output<'_>) -> Result<(), ProgramError> {
        if !self.is_first {
            return Ok(());
        }
        let sums = self.sums;
        if self.must_be_sorted
            && let Some(place) = &sums.first_wrong
        {
            let problem = disorder(sums.out_of_order, sums.records, place);
            return Err(ProgramError::new(problem));
        }
        out.pair(b"checksum", format_args!("{:032x}", sums.checksum));
        out.pair(b"duplicates", sums.duplicates);
        out.pair(
            b"first-wrong",
            sums.first_wrong.as_deref().unwrap_or("none"),
        );
        out.pair(b"out-of-order", sums.out_of_order);
        out.pair(b"records", sums.records);
        Ok(())
    }
}

fn oracle(
    parameters: &Parameters,
    inputs: &[OracleInput],
    _reducers: u32,
    out: &mut dyn Write,
) -> io::Result<()> {
    if !is_table(parameters) {
        return check(parameters, inputs, &[], out);
    }
    // Rewritten rows are identified by their offsets in the original files.
    let places = inputs.iter().map(|input| {
        let rows = Table::read(&input.path)?.rows;
        Ok(rows.iter().map(|row| row.offset).collect())
    });
    let places: Vec<Vec<usize>> = places.collect::<io::Result<_>>()?;
    let one_table = |inputs: &[OracleInput]| check(parameters, inputs, &places, out);
    united(inputs, |_| Ok(0), one_table)
}

/// Checks all records in one pass. `places` has their original offsets, if files were rewritten.
fn check(
    parameters: &Parameters,
    inputs: &[OracleInput],
    places: &[Vec<usize>],
    out: &mut dyn Write,
) -> io::Result<()> {
    let keys = OracleKeys::new(parameters)?;
    let (mut duplicates, mut wrong, mut sum, mut count) = (0, Vec::new(), 0_u128, 0);
    let mut before = None;
    for (file, input) in inputs.iter().enumerate() {
        let found = records(parameters, std::slice::from_ref(input))?;
        for (number, record) in found.into_iter().enumerate() {
            let place = places.get(file).and_then(|places| places.get(number));
            let place = place.copied().unwrap_or(record.offset);
            let key = keys.extract(&record);
            if let Some(before) = before {
                let order = key.compare(&before);
                let order = match parameters.is_true("reverse") {
                    true => order.reverse(),
                    false => order,
                };
                duplicates += u64::from(order.is_eq());
                if order.is_lt() {
                    wrong.push(format!("{}:{place}", input.display));
                }
            }
            before = Some(key);
            sum = sum.wrapping_add(xxh3_128(&record.bytes));
            count += 1;
        }
    }
    if parameters.is_true("must-be-sorted")
        && let Some(place) = wrong.first()
    {
        return Err(io::Error::other(disorder(wrong.len() as u64, count, place)));
    }
    let first = wrong.first().map_or("none", String::as_str);
    writeln!(out, "checksum\t{sum:032x}\nduplicates\t{duplicates}")?;
    writeln!(out, "first-wrong\t{first}\nout-of-order\t{}", wrong.len())?;
    writeln!(out, "records\t{count}")
}
