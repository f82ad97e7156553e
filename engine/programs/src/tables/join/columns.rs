//! Joins CSV files by columns.
//!
//! An output record holds the key's fields, then the other fields of the left record, then those of
//! the right record. Key columns keep their left names. If the name of a right column is taken,
//! `_right` is appended. The first part begins with the header. The files of a side form one table,
//! whose columns are matched by name before this program sees them.
//!
//! Only mappers know the names of the non-key columns, but reducers need them. So the first split
//! of every file sends the names to every part, where they arrive before all records.

use std::borrow::Cow;

use vivat_engine::program::parameters::{ParameterError, Parameters};
use vivat_mapreduce::{
    Component, CsvRow, Emit, EncodedKey, MapContext, Mapper, Output, PassedOver, Program,
    ProgramError, Record, ReduceContext, Reducer, Tally, Values, partition_of,
};

use super::{Held, RIGHT, Sides};
use crate::tables::table::names::Listed;
use crate::tables::table::write::{fields, keep_blank};
use crate::tables::table::{key_of, texts_of};

/// Returns the key's columns by side, or `None` if the parameters name none.
pub(super) fn from_parameters(
    parameters: &Parameters,
) -> Result<Option<[Listed; 2]>, ParameterError> {
    let left = Listed::from_list(parameters.text("left-columns"));
    let right = Listed::from_list(parameters.text("right-columns"));
    let right = if right.names.is_empty() {
        left.clone()
    } else {
        right
    };
    if left.names.len() != right.names.len() {
        let detail = format!(
            "it names {} columns, left-columns {}",
            right.names.len(),
            left.names.len()
        );
        return Err(parameters.error("right-columns", detail));
    }
    Ok((!left.names.is_empty()).then_some([right, left]))
}

pub(super) struct JoinCsv {
    pub(super) sides: Sides,
    /// The key's columns by side.
    pub(super) columns: [Listed; 2],
    pub(super) keep_left: bool,
    pub(super) missing: Vec<u8>,
}

/// Kind, key, side. The kind is [`NAMES`] or [`RECORD`].
type CsvKey = (u32, Vec<u8>, u32);

/// The record holds names of columns. Its key is the number of the part that it is sent to.
const NAMES: u32 = 0;
const RECORD: u32 = 1;
/// A flag that is added to the side in a [`NAMES`] record. It says that the key parameter is not a
/// list, but a single column name that contains commas.
const IS_ONE: u32 = 2;

impl Program for JoinCsv {
    type Key = CsvKey;
    /// CSV fields, separated by commas. In a [`NAMES`] record, the second value is the file's name.
    type Value = (Vec<u8>, Vec<u8>);
    type Mapper<'t> = ReadRecords<'t>;
    type Reducer<'t> = PairRecords<'t>;

    const DETERMINISTIC: bool = true;

    /// The files of a side are one table.
    fn table_of(&self, display: &str) -> Option<u32> {
        self.sides.side(display).ok()
    }

    fn mapper<'t>(&'t self, context: &'t MapContext<'t>) -> Result<ReadRecords<'t>, ProgramError> {
        let header = context
            .header
            .ok_or_else(|| ProgramError::new("left-columns is for format csv"))?;
        let side = self.sides.side(context.display)?;
        let listed = &self.columns[side as usize];
        let keys = listed.columns(header)?;
        let others = (0..header.names().len()).filter(|column| !keys.contains(column));
        let others: Vec<usize> = others.collect();
        let mut names = Vec::new();
        fields(
            others.iter().map(|it| header.names()[*it].as_slice()),
            &mut names,
        );
        if others.len() == 1 && names.is_empty() {
            // One column with an empty name, as opposed to no column.
            names.extend_from_slice(b"\"\"");
        }
        Ok(ReadRecords {
            display: context.display,
            // A file without records has a first split, too.
            names: (context.split_offset == 0).then_some(names),
            parts: context.partitions,
            side,
            columns: header.names().len(),
            listed: listed.names.len(),
            keys,
            others,
            row: CsvRow::of(context),
            empty_keys: context.passed_over(PassedOver::EmptyKey),
            key: Vec::new(),
            line: Vec::new(),
        })
    }

    fn reducer<'t>(
        &'t self,
        context: &'t ReduceContext<'t>,
    ) -> Result<PairRecords<'t>, ProgramError> {
        Ok(PairRecords {
            join: self,
            context,
            keys: self.columns[1].names.clone(),
            header: context.partition == 0,
            names: [None, None],
            missing: None,
            held: Held::default(),
            line: Vec::new(),
        })
    }

    fn partition(&self, key: EncodedKey<'_>, context: &MapContext<'_>) -> u32 {
        part_of(key.bytes(), context.partitions).unwrap_or(0)
    }
}

/// Returns the part of an encoded key, or `None` if it cannot be decoded; then the reducer reports
/// the error.
fn part_of(mut encoded: &[u8], partitions: u32) -> Option<u32> {
    let kind = <u32 as Component>::decode_component(&mut encoded).ok()?;
    let key = <Vec<u8> as Component>::decode_component(&mut encoded).ok()?;
    if kind == RECORD {
        return Some(partition_of(&key, partitions));
    }
    let part = key.as_ref().try_into().ok().map(u32::from_be_bytes)?;
    Some(part.min(partitions - 1))
}

pub(super) struct ReadRecords<'t> {
    display: &'t str,
    /// Names of the non-key columns, if they still have to be sent.
    names: Option<Vec<u8>>,
    parts: u32,
    side: u32,
    /// Number of columns in the file.
    columns: usize,
    /// Number of names in the parameter's list of key columns.
    listed: usize,
    keys: Vec<usize>,
    others: Vec<usize>,
    row: CsvRow,
    empty_keys: Tally,
    key: Vec<u8>,
    line: Vec<u8>,
}

impl Mapper<CsvKey, (Vec<u8>, Vec<u8>)> for ReadRecords<'_> {
    fn map<E: Emit<CsvKey, (Vec<u8>, Vec<u8>)>>(
        &mut self,
        record: Record<'_>,
        emit: &mut E,
    ) -> Result<(), ProgramError> {
        let row = self.row.read(record, self.columns)?;
        let keys = self.keys.iter().map(|column| row.get(*column));
        if keys.clone().any(<[u8]>::is_empty) {
            self.empty_keys.add(record.offset);
        }
        key_of(self.listed, keys, &mut self.key);
        self.line.clear();
        fields(
            self.others.iter().map(|column| row.get(*column)),
            &mut self.line,
        );
        emit.emit((RECORD, &self.key, self.side), (&self.line, &[]));
        Ok(())
    }

    fn finish<E: Emit<CsvKey, (Vec<u8>, Vec<u8>)>>(self, emit: &mut E) -> Result<(), ProgramError> {
        let Some(names) = self.names else {
            return Ok(());
        };
        for part in 0..self.parts {
            let key = (NAMES, &part.to_be_bytes()[..], self.side);
            emit.emit(key, (&names, self.display.as_bytes()));
            if self.keys.len() != self.listed {
                let key = (NAMES, &part.to_be_bytes()[..], self.side + IS_ONE);
                emit.emit(key, (&[], &[]));
            }
        }
        Ok(())
    }
}

pub(super) struct PairRecords<'t> {
    join: &'t JoinCsv,
    context: &'t ReduceContext<'t>,
    /// Names of the key's columns.
    keys: Vec<String>,
    /// Whether the header still has to be written.
    header: bool,
    /// For each side, the names of the non-key columns and the file that they came from.
    names: [Option<(Vec<u8>, Vec<u8>)>; 2],
    /// The fields that stand in for a missing right record. `None` until the first record arrives.
    missing: Option<Vec<u8>>,
    held: Held,
    line: Vec<u8>,
}

impl PairRecords<'_> {
    fn learn(&mut self, side: u32, names: &[u8], file: &[u8]) -> Result<(), ProgramError> {
        let known = &mut self.names[side as usize];
        let (before, other) = known.get_or_insert_with(|| (names.to_vec(), file.to_vec()));
        if before == names {
            return Ok(());
        }
        let name = |text: &[u8]| String::from_utf8_lossy(text).into_owned();
        Err(ProgramError::new(format!(
            "files of one side need the same non-key columns: {} has {}, {} has {}",
            name(other),
            name(before),
            name(file),
            name(names)
        )))
    }

    /// Writes the header. Called when all names are known.
    fn begin(&mut self, out: &mut Output<'_>) {
        let none = || (Vec::new(), Vec::new());
        let [right, left] = [0, 1].map(|side| self.names[side].clone().unwrap_or_else(none).0);
        let (right, left) = (split(&right), split(&left));
        let holes = right.iter().map(|_| self.join.missing.as_slice());
        let mut missing = Vec::new();
        fields(holes, &mut missing);
        self.missing = Some(missing);
        if !std::mem::take(&mut self.header) {
            return;
        }
        let keys = self.keys.iter();
        let mut names: Vec<Vec<u8>> = keys.map(|name| name.as_bytes().to_vec()).collect();
        names.extend(left);
        for mut name in right {
            while names.contains(&name) {
                name.extend_from_slice(b"_right");
            }
            names.push(name);
        }
        let mut line = Vec::new();
        fields(names.iter().map(Vec::as_slice), &mut line);
        line.push(b'\n');
        out.raw(&line);
    }

    fn print(&mut self, key: &[u8], pair: [&[u8]; 2], out: &mut Output<'_>) {
        self.line.clear();
        self.line.extend_from_slice(key);
        for (side, others) in [1, 0].into_iter().zip(pair) {
            // Without other columns there is no comma; with one empty column there is.
            let has_columns = self.names[side]
                .as_ref()
                .is_some_and(|(it, _)| !it.is_empty());
            if has_columns {
                self.line.push(b',');
                self.line.extend_from_slice(others);
            }
        }
        keep_blank(&mut self.line);
        out.line(&self.line);
    }
}

/// Splits a CSV line of names. An empty line has no names.
fn split(line: &[u8]) -> Vec<Vec<u8>> {
    let mut reader = csv::ReaderBuilder::new();
    let mut reader = reader.has_headers(false).from_reader(line);
    let first = reader.byte_records().next().and_then(Result::ok);
    let names = first.map(|names| names.iter().map(<[u8]>::to_vec).collect());
    names.unwrap_or_default()
}

impl Reducer<CsvKey, (Vec<u8>, Vec<u8>)> for PairRecords<'_> {
    fn reduce<S: Values<(Vec<u8>, Vec<u8>)>>(
        &mut self,
        (kind, key, side): (u32, Cow<'_, [u8]>, u32),
        values: &mut S,
        out: &mut Output<'_>,
    ) -> Result<(), ProgramError> {
        if kind == NAMES && side >= IS_ONE {
            self.keys = self.join.columns[1].found(1);
            return Ok(());
        }
        if kind == NAMES {
            while let Some((names, file)) = values.next() {
                self.learn(side, names, file)?;
            }
            return Ok(());
        }
        if self.missing.is_none() {
            self.begin(out);
        }
        self.held.begin(&key, side);
        let listed = self.join.columns[1].names.len();
        let texts = texts_of(listed, self.keys.len(), &key)?;
        let mut shown = Vec::new();
        fields(texts.iter().map(AsRef::as_ref), &mut shown);
        while let Some((line, _)) = values.next() {
            if side == RIGHT {
                self.held.hold(line)?;
                continue;
            }
            let mut held = std::mem::take(&mut self.held);
            for right in held.lines() {
                self.print(&shown, [line, right], out);
            }
            if held.lacks_partner() && self.join.keep_left {
                let missing = self.missing.take().unwrap_or_default();
                self.print(&shown, [line, &missing], out);
                self.missing = Some(missing);
            }
            self.held = held;
        }
        Ok(())
    }

    fn finish(mut self, out: &mut Output<'_>) -> Result<(), ProgramError> {
        if self.header {
            self.begin(out);
        }
        self.held.report(self.context);
        Ok(())
    }
}
