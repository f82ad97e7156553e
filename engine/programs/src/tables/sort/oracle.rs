//! What sort must write, computed with one stable sort in memory.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::io::{self, Write};

use regex::bytes::Regex;
use vivat_engine::program::entry::OracleInput;
use vivat_engine::program::parameters::Parameters;
use vivat_engine::program::splitmix::mixed;

use super::sample::{CELL_BYTES, KEY_BYTES_KEPT, keys_max};
use crate::tables::ask::{self, LIMIT, LIMIT_BY, ORDER_BY};
use crate::tables::oracle::united;
use crate::tables::table::names::name;
use crate::tables::table::rows::Table;

/// A record: its bytes, its length with the line end, its file and its offset.
pub(crate) struct LocatedRecord {
    pub(crate) bytes: Vec<u8>,
    /// The key field of a CSV record.
    csv_key: Option<Vec<u8>>,
    whole: usize,
    file: usize,
    pub(crate) offset: usize,
}

/// Reads all records of all files.
pub(crate) fn records(
    parameters: &Parameters,
    inputs: &[OracleInput],
) -> io::Result<Vec<LocatedRecord>> {
    let fixed_bytes = usize::try_from(parameters.integer("record-bytes")).unwrap_or(0);
    let lines = fixed_bytes == 0;
    if is_table(parameters) {
        return csv_records(parameters, inputs);
    }
    let mut all = Vec::new();
    for (file, input) in inputs.iter().enumerate() {
        let bytes = std::fs::read(&input.path)?;
        let mut offset = 0;
        while offset < bytes.len() {
            let rest = &bytes[offset..];
            let (whole, kept) = if lines {
                let end = rest.iter().position(|&byte| byte == b'\n');
                let whole = end.map_or(rest.len(), |end| end + 1);
                let mut kept = end.unwrap_or(rest.len());
                if end.is_some() && rest[..kept].ends_with(b"\r") {
                    kept -= 1;
                }
                (whole, kept)
            } else {
                (fixed_bytes.min(rest.len()), fixed_bytes.min(rest.len()))
            };
            all.push(LocatedRecord {
                bytes: rest[..kept].to_vec(),
                csv_key: None,
                whole,
                file,
                offset,
            });
            offset += whole;
        }
    }
    Ok(all)
}

/// Returns whether the records are CSV. The parameters show it: there is a named column, or the
/// delimiter is a comma without a numbered column.
pub(crate) fn is_table(parameters: &Parameters) -> bool {
    let has_commas = parameters.text("delimiter") == "comma";
    has_commas && parameters.integer("column") == 0 || !parameters.text("csv-column").is_empty()
}

fn csv_records(parameters: &Parameters, inputs: &[OracleInput]) -> io::Result<Vec<LocatedRecord>> {
    let typed = parameters.text("csv-column").trim();
    let mut all = Vec::new();
    for (file, input) in inputs.iter().enumerate() {
        let table = Table::read(&input.path)?;
        let column = match typed {
            "" => None,
            typed => Some(
                table
                    .column(typed)
                    .or_else(|_| table.column(&name(typed)))?,
            ),
        };
        all.extend(table.rows.into_iter().map(|mut row| LocatedRecord {
            csv_key: column.map(|column| row.fields.swap_remove(column)),
            whole: row.text.len(),
            bytes: row.text,
            file,
            offset: row.offset,
        }));
    }
    Ok(all)
}

/// Returns the names of the columns, which must be the same in all files.
fn header(inputs: &[OracleInput]) -> io::Result<Vec<Vec<u8>>> {
    let tables = inputs.iter().map(|input| Table::read(&input.path));
    let names = tables.map(|table| Ok(table?.names));
    let mut names: Vec<Vec<Vec<u8>>> = names.collect::<io::Result<_>>()?;
    names.dedup();
    match names.len() {
        1 => Ok(names.remove(0)),
        _ => Err(io::Error::other("the tables have different columns")),
    }
}

/// A key that can be compared without an encoding.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum OracleKey {
    NotANumber,
    Number(Decimal),
    Bytes(Vec<u8>),
}

/// A number as 0.DIGITS times a power of ten, without zeros at either end of the digits.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Decimal {
    /// -1, 0 or 1.
    sign: i64,
    power: i64,
    digits: String,
}

impl Decimal {
    fn from_parts(sign: &str, whole: &str, part: &str, power: i64) -> Self {
        let digits = [whole, part].concat();
        let zeros = digits.len() - digits.trim_start_matches('0').len();
        let power = power + i64::try_from(whole.len()).unwrap_or(0);
        let digits = digits.trim_matches('0').to_owned();
        Self {
            sign: match (digits.as_str(), sign) {
                ("", _) => 0,
                (_, "-") => -1,
                (_, _) => 1,
            },
            power: power - i64::try_from(zeros).unwrap_or(0),
            digits,
        }
    }

    fn compare(&self, other: &Self) -> Ordering {
        let size = |it: &Self| (it.power, it.digits.clone());
        match (self.sign.cmp(&other.sign), self.sign) {
            (Ordering::Equal, 0) => Ordering::Equal,
            (Ordering::Equal, 1) => size(self).cmp(&size(other)),
            (Ordering::Equal, _) => size(other).cmp(&size(self)),
            (order, _) => order,
        }
    }
}

impl OracleKey {
    pub(crate) fn compare(&self, other: &Self) -> Ordering {
        match (self, other) {
            (Self::Number(a), Self::Number(b)) => a.compare(b),
            (Self::Bytes(a), Self::Bytes(b)) => a.cmp(b),
            (Self::NotANumber, Self::NotANumber) => Ordering::Equal,
            (Self::NotANumber, _) => Ordering::Less,
            (_, _) => Ordering::Greater,
        }
    }
}

/// Makes the keys of records.
pub(crate) struct OracleKeys<'p> {
    parameters: &'p Parameters,
    number: Regex,
}

impl<'p> OracleKeys<'p> {
    pub(crate) fn new(parameters: &'p Parameters) -> io::Result<Self> {
        let pattern = r"(?-u)\A([+-]?)([0-9]*)(?:\.([0-9]*))?(?:[eE]([+-]?[0-9]+))?\z";
        Ok(Self {
            parameters,
            number: Regex::new(pattern).map_err(io::Error::other)?,
        })
    }

    fn bytes(&self, record: &[u8]) -> Vec<u8> {
        let number = |name: &str| usize::try_from(self.parameters.integer(name)).unwrap_or(0);
        if number("column") > 0 {
            let delimiter = match self.parameters.text("delimiter") {
                "tab" => b'\t',
                "comma" => b',',
                "space" => b' ',
                other => other.bytes().next().unwrap_or(b'\t'),
            };
            let mut columns = record.split(|&byte| byte == delimiter);
            return columns.nth(number("column") - 1).unwrap_or(b"").to_vec();
        }
        let rest = record.iter().skip(number("key-start"));
        match number("key-bytes") {
            0 => rest.copied().collect(),
            bytes => rest.take(bytes).copied().collect(),
        }
    }

    pub(crate) fn extract(&self, record: &LocatedRecord) -> OracleKey {
        let bytes = match &record.csv_key {
            Some(key) => key.clone(),
            None => self.bytes(&record.bytes),
        };
        if !self.parameters.is_true("numeric") {
            return OracleKey::Bytes(bytes);
        }
        let Some(found) = self.number.captures(bytes.trim_ascii()) else {
            return OracleKey::NotANumber;
        };
        let group = |index| found.get(index).map_or("", |it| ascii(it.as_bytes()));
        let [sign, whole, part, power] = [1, 2, 3, 4].map(group);
        if whole.is_empty() && part.is_empty() {
            return OracleKey::NotANumber;
        }
        OracleKey::Number(Decimal::from_parts(
            sign,
            whole,
            part,
            power.parse().unwrap_or(0),
        ))
    }
}

/// Returns the text of a match. The expression matches only ASCII.
fn ascii(text: &[u8]) -> &str {
    str::from_utf8(text).unwrap_or_default()
}

pub(super) fn sort(
    parameters: &Parameters,
    inputs: &[OracleInput],
    _reducers: u32,
    out: &mut dyn Write,
) -> io::Result<()> {
    match is_table(parameters) {
        true => united(
            inputs,
            |_| Ok(0),
            |inputs| of_table(parameters, inputs, out),
        ),
        false => of_table(parameters, inputs, out),
    }
}

fn of_table(
    parameters: &Parameters,
    inputs: &[OracleInput],
    out: &mut dyn Write,
) -> io::Result<()> {
    let view = super::view_of(parameters).map_err(io::Error::other)?;
    ask::oracle::viewed(&view, inputs, |inputs| {
        let is_ordered = [ORDER_BY.name, LIMIT_BY.name]
            .iter()
            .any(|name| !parameters.text(name).is_empty());
        match is_ordered {
            true => ask::oracle::ordered(parameters, &view.missing, inputs, out),
            false => by_key(parameters, inputs, out),
        }
    })
}

fn by_key(parameters: &Parameters, inputs: &[OracleInput], out: &mut dyn Write) -> io::Result<()> {
    let keys = OracleKeys::new(parameters)?;
    let found = records(parameters, inputs)?;
    let mut sorted: Vec<(OracleKey, Vec<u8>)> = found
        .into_iter()
        .map(|found| (keys.extract(&found), found.bytes))
        .collect();
    let by_record = parameters.text("ties") == "record";
    sorted.sort_by(|(a, one), (b, other)| {
        let order = match parameters.is_true("reverse") {
            true => a.compare(b).reverse(),
            false => a.compare(b),
        };
        match by_record {
            true => order.then_with(|| one.cmp(other)),
            false => order,
        }
    });
    if parameters.is_true("unique") {
        sorted.dedup_by(|(later, _), (kept, _)| later.compare(kept) == Ordering::Equal);
    }
    if is_table(parameters) {
        let mut header = csv::Writer::from_writer(&mut *out);
        let names = header.write_record(self::header(inputs)?);
        names.map_err(io::Error::other)?;
        header.flush()?;
    }
    let limit = match parameters.integer(LIMIT.name) {
        0 => sorted.len(),
        limit => usize::try_from(limit).unwrap_or(usize::MAX),
    };
    for (_, record) in sorted.into_iter().take(limit) {
        out.write_all(&record)?;
        if parameters.integer("record-bytes") == 0 {
            out.write_all(b"\n")?;
        }
    }
    Ok(())
}

/// Writes the sample from all drawn positions of all files. The sample holds encoded keys, so this
/// works only for keys that are sorted as plain bytes.
pub(super) fn sample(
    parameters: &Parameters,
    inputs: &[OracleInput],
    _reducers: u32,
    out: &mut dyn Write,
) -> io::Result<()> {
    if parameters.is_true("numeric") || parameters.is_true("reverse") || is_table(parameters) {
        let problem = "the oracle of sort-sample supports only keys that are sorted as plain bytes";
        return Err(io::Error::new(io::ErrorKind::Unsupported, problem));
    }
    let keys = OracleKeys::new(parameters)?;
    let mut drawn: BTreeMap<(u64, usize, u64), Vec<u8>> = BTreeMap::new();
    for found in records(parameters, inputs)? {
        let seed = mixed(found.file as u64);
        for place in found.offset..found.offset + found.whole {
            let cell = place as u64 / CELL_BYTES;
            let rank = mixed(seed ^ cell);
            if rank % CELL_BYTES == place as u64 % CELL_BYTES {
                drawn.insert((rank, found.file, cell), keys.bytes(&found.bytes));
            }
        }
    }
    let parts = u32::try_from(parameters.integer("parts")).unwrap_or(1);
    for key in drawn.values().take(keys_max(parts)) {
        let kept = &key[..key.len().min(KEY_BYTES_KEPT)];
        out.write_all(&u32::try_from(kept.len()).unwrap_or(0).to_le_bytes())?;
        out.write_all(kept)?;
    }
    Ok(())
}
