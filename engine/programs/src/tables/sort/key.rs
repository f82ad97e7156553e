//! The keys that records are sorted by, encoded as bytes that sort in the same way.
//!
//! Plain keys are their own encoding. For `reverse`, the bytes are escaped and inverted, so that a
//! key sorts before its own prefixes. For numbers see [`number_key`].

use vivat_engine::program::parameters::{
    ParameterError, ParameterKind, ParameterSpec, Parameters, flag, integer, text,
};
use vivat_engine::scalar::number_key;
use vivat_mapreduce::{Component, CounterSet, CsvRow, Framing, MapContext, ProgramError, Record};

use crate::tables::ask::kind::Kinds;
use crate::tables::ask::order::{self, FoundKey, OrderKey};
use crate::tables::ask::view::missing_of;
use crate::tables::ask::{LIMIT_BY, ORDER_BY};
use crate::tables::table::{Missing, names};

pub(crate) const COLUMN: ParameterSpec = integer(
    "column",
    0..=1_000_000,
    "sort lines by this column, from 1; 0: by the whole line",
)
.or("0");
pub(crate) const CSV_COLUMN: ParameterSpec = text(
    "csv-column",
    "format csv: sort by the column of this name; empty: by the whole record",
);
pub(crate) const DELIMITER: ParameterSpec = text(
    "delimiter",
    "the character between columns: one byte, or tab, comma, space",
)
.or("tab");
pub(crate) const KEY_START: ParameterSpec = integer(
    "key-start",
    0..=1 << 30,
    "the key's first byte in the record, from 0",
)
.or("0");
pub(crate) const KEY_BYTES: ParameterSpec = integer(
    "key-bytes",
    0..=1 << 30,
    "length of the key in bytes; 0: up to the end of the record",
)
.or("0");
pub(crate) const NUMERIC: ParameterSpec = flag(
    "numeric",
    "sort keys as decimal numbers; other keys sort first",
);
pub(crate) const REVERSE: ParameterSpec = flag("reverse", "sort in descending order");
pub(crate) const RECORD_BYTES: ParameterSpec = integer(
    "record-bytes",
    0..=u32::MAX as i64,
    "length of a record in bytes, 0: lines; set automatically from the format",
)
.or("0");

pub(crate) const TIES: ParameterSpec = ParameterSpec {
    name: "ties",
    kind: ParameterKind::Choice(&["input", "record"]),
    default: Some("input"),
    help: "how records with equal keys are ordered: as in the input, or by their text",
};

/// The reason why `column` is refused for tables.
pub(super) const BY_NAME: &str = "it is for lines of text; a table is sorted by the name of a \
    column: -p csv-column=NAME";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum KeyField {
    Column { before: usize, delimiter: u8 },
    Bytes { start: usize, bytes: usize },
}

/// The rule that says which part of a record is its key, and how keys sort.
#[derive(Debug, Clone)]
pub(crate) struct KeyRule {
    part: KeyField,
    /// Name of the key's column in CSV. If it is empty, `part` is used.
    csv_column: String,
    /// What the rows of a table are ordered by. If it is empty, the other fields are used.
    order: Vec<OrderKey>,
    /// How many leading keys of `order` form the groups that a limit applies to.
    groups: usize,
    /// Whether the record itself comes last in the key.
    by_record: bool,
    missing: Missing,
    numeric: bool,
    reverse: bool,
    /// Length of every record; 0 for lines.
    pub(crate) record_bytes: u32,
}

/// Returns what a table is ordered by, and how many of these keys form groups.
pub(super) fn order_of(parameters: &Parameters) -> Result<(Vec<OrderKey>, usize), ParameterError> {
    let list = |name: &str| {
        let parsed = order::parse(parameters.text(name));
        parsed.map_err(|what| parameters.error(name, what))
    };
    let mut order = list(LIMIT_BY.name)?;
    let groups = order.len();
    order.extend(list(ORDER_BY.name)?);
    let is_set = |name: &&str| !parameters.text(name).is_empty();
    let set = [ORDER_BY.name, LIMIT_BY.name].into_iter().find(is_set);
    let is_said_twice = parameters.is_true("reverse") || parameters.is_true("numeric");
    if let Some(name) = set.filter(|_| is_said_twice) {
        let detail = "it says how each column is sorted: write `COLUMN desc` or `COLUMN numeric` \
                      in place of reverse and numeric";
        return Err(parameters.error(name, detail.to_owned()));
    }
    Ok((order, groups))
}

/// An encoded key.
#[derive(Debug, Clone, Copy)]
pub(crate) struct EncodedPart<'k> {
    pub(crate) key: &'k [u8],
    pub(crate) is_not_number: bool,
}

impl KeyRule {
    /// Reads the rule from the parameters.
    ///
    /// # Errors
    ///
    /// Returns an error that names a parameter if it conflicts with another.
    pub(crate) fn from_parameters(parameters: &Parameters) -> Result<Self, ParameterError> {
        let number = |name: &str| usize::try_from(parameters.integer(name)).unwrap_or(0);
        let (start, bytes) = (number("key-start"), number("key-bytes"));
        let part = match number("column") {
            0 => KeyField::Bytes {
                start,
                bytes: if bytes == 0 { usize::MAX } else { bytes },
            },
            column if start == 0 && bytes == 0 => KeyField::Column {
                before: column - 1,
                delimiter: delimiter(parameters)?,
            },
            _ => {
                let detail = "it cannot be used together with key-start and key-bytes".to_owned();
                return Err(parameters.error("column", detail));
            }
        };
        let csv_column = parameters.text("csv-column").to_owned();
        let whole = KeyField::Bytes {
            start: 0,
            bytes: usize::MAX,
        };
        if !csv_column.is_empty() && part != whole {
            let detail = "it cannot be used together with column, key-start or key-bytes";
            return Err(parameters.error("csv-column", detail.to_owned()));
        }
        let (order, groups) = order_of(parameters)?;
        if !order.is_empty() && (!csv_column.is_empty() || part != whole) {
            let detail = "it cannot be used together with csv-column, column or key-start";
            return Err(parameters.error(ORDER_BY.name, detail.to_owned()));
        }
        Ok(Self {
            part,
            csv_column,
            by_record: parameters.text(TIES.name) == "record",
            missing: missing_of(parameters),
            order,
            groups,
            numeric: parameters.is_true("numeric"),
            reverse: parameters.is_true("reverse"),
            record_bytes: u32::try_from(parameters.integer("record-bytes")).unwrap_or(0),
        })
    }

    /// Checks that the format matches the parameter `record-bytes`.
    ///
    /// # Errors
    ///
    /// Returns an error if records do not end as the parameters say.
    pub(crate) fn check_framing(&self, framing: Framing) -> Result<(), ProgramError> {
        let bytes = match framing {
            Framing::Lines | Framing::Whole | Framing::Csv => 0,
            Framing::Fixed(bytes) => bytes,
        };
        match bytes == self.record_bytes {
            true => Ok(()),
            false => Err(ProgramError::new(format!(
                "parameter record-bytes is {}, but the format has records of {bytes} bytes \
                 (0: lines)",
                self.record_bytes
            ))),
        }
    }

    /// Returns whether every record begins with its encoded key.
    #[inline]
    pub(crate) fn is_in_front(&self) -> bool {
        let first = match self.part {
            KeyField::Column { before, .. } => before == 0,
            KeyField::Bytes { start, .. } => start == 0,
        };
        let is_plain = self.csv_column.is_empty() && self.order.is_empty();
        first && !self.numeric && !self.reverse && is_plain && !self.by_record
    }

    /// Returns how many bytes of an encoded key are the group that a limit applies to.
    #[inline]
    pub(super) fn group_bytes(&self, key: &[u8]) -> usize {
        match self.groups {
            0 => 0,
            groups => order::encoded_bytes(key, groups),
        }
    }

    /// Returns the part of the record that is the key, or nothing if the record is too short.
    #[inline]
    pub(crate) fn part<'r>(&self, record: &'r [u8]) -> &'r [u8] {
        match self.part {
            KeyField::Bytes { start, bytes } => {
                let rest = record.get(start..).unwrap_or_default();
                &rest[..rest.len().min(bytes)]
            }
            KeyField::Column { before, delimiter } => {
                let mut rest = record;
                for _ in 0..before {
                    match memchr::memchr(delimiter, rest) {
                        Some(at) => rest = &rest[at + 1..],
                        None => return &[],
                    }
                }
                &rest[..memchr::memchr(delimiter, rest).unwrap_or(rest.len())]
            }
        }
    }

    /// Encodes a part as a sort key. Uses `buffer`, unless the part is its own encoding.
    #[inline]
    fn encode<'k>(&self, part: &'k [u8], buffer: &'k mut Vec<u8>) -> EncodedPart<'k> {
        let mut is_not_number = false;
        if self.numeric {
            is_not_number = !number_key::encode(part, self.reverse, buffer);
        } else if self.reverse {
            buffer.clear();
            Vec::<u8>::encode_component(part, buffer);
            for byte in &mut *buffer {
                *byte = !*byte;
            }
        } else {
            return EncodedPart {
                key: part,
                is_not_number,
            };
        }
        EncodedPart {
            key: buffer,
            is_not_number,
        }
    }
}

/// The keys of one task's records.
#[derive(Debug)]
pub(crate) struct Keys<'t> {
    pub(crate) rule: &'t KeyRule,
    csv: Option<CsvKey>,
    buffer: Vec<u8>,
    /// One of several keys, while it is encoded.
    part: Vec<u8>,
}

#[derive(Debug)]
struct CsvKey {
    row: CsvRow,
    columns: usize,
    part: CsvPart,
}

/// What the key of a row is made of.
#[derive(Debug)]
enum CsvPart {
    Column(usize),
    Order(Vec<(FoundKey, Kinds)>),
}

impl<'t> Keys<'t> {
    /// Prepares the keys of a task's file.
    ///
    /// # Errors
    ///
    /// Returns an error if the file does not have the column.
    pub(crate) fn new(rule: &'t KeyRule, context: &MapContext<'_>) -> Result<Self, ProgramError> {
        let csv = match (rule.csv_column.as_str(), context.header) {
            (_, Some(header)) if !rule.order.is_empty() => {
                let found = rule.order.iter().map(|key| key.found(header));
                let found = found.map(|key| key.map(|key| (key, Kinds::default())));
                Some(CsvKey {
                    row: CsvRow::of(context),
                    columns: header.names().len(),
                    part: CsvPart::Order(found.collect::<Result<_, _>>()?),
                })
            }
            (_, None) if !rule.order.is_empty() => {
                return Err(ProgramError::new("order-by is for format csv"));
            }
            ("", Some(_)) if matches!(rule.part, KeyField::Column { .. }) => {
                return Err(ProgramError::new(format!("column: {BY_NAME}")));
            }
            ("", _) => None,
            (_, None) => {
                let problem = "csv-column is for format csv: use column for lines";
                return Err(ProgramError::new(problem));
            }
            (name, Some(header)) => Some(CsvKey {
                row: CsvRow::of(context),
                columns: header.names().len(),
                part: CsvPart::Column(names::column(header, name)?),
            }),
        };
        Ok(Self {
            rule,
            csv,
            buffer: Vec::new(),
            part: Vec::new(),
        })
    }

    #[cfg(test)]
    pub(super) fn of_lines(rule: &'t KeyRule) -> Self {
        Self {
            rule,
            csv: None,
            buffer: Vec::new(),
            part: Vec::new(),
        }
    }

    /// Tells the user about the values that may not be where they belong in the order.
    pub(super) fn report(&self, counters: &CounterSet) {
        if let Some(CsvPart::Order(keys)) = self.csv.as_ref().map(|csv| &csv.part) {
            // The keys of `limit-by` only tell groups apart.
            for (_, kinds) in &keys[self.rule.groups..] {
                kinds.report(counters, self.rule.missing.is_named());
            }
        }
    }

    /// Returns the encoded key of a record.
    ///
    /// # Errors
    ///
    /// Returns an error if the record's fields do not match the header.
    #[inline]
    pub(crate) fn extract<'k>(
        &'k mut self,
        record: Record<'k>,
    ) -> Result<EncodedPart<'k>, ProgramError> {
        let part = match &mut self.csv {
            None => self.rule.part(record.bytes),
            Some(csv) => {
                let fields = csv.row.read(record, csv.columns)?;
                match &mut csv.part {
                    CsvPart::Column(column) => fields.get(*column),
                    CsvPart::Order(keys) => {
                        self.buffer.clear();
                        for (key, kinds) in keys {
                            let (missing, out) = (&self.rule.missing, &mut self.buffer);
                            let kind = key.encode(missing, fields, &mut self.part, out)?;
                            kinds.see(kind, record.offset);
                        }
                        if self.rule.by_record {
                            self.buffer.extend_from_slice(record.bytes);
                        }
                        return Ok(EncodedPart {
                            key: &self.buffer,
                            is_not_number: false,
                        });
                    }
                }
            }
        };
        if !self.rule.by_record {
            return Ok(self.rule.encode(part, &mut self.buffer));
        }
        let encoded = self.rule.encode(part, &mut self.part);
        self.buffer.clear();
        Vec::<u8>::encode_component(encoded.key, &mut self.buffer);
        self.buffer.extend_from_slice(record.bytes);
        Ok(EncodedPart {
            key: &self.buffer,
            is_not_number: encoded.is_not_number,
        })
    }
}

fn delimiter(parameters: &Parameters) -> Result<u8, ParameterError> {
    match parameters.text("delimiter") {
        "tab" => Ok(b'\t'),
        "comma" => Ok(b','),
        "space" => Ok(b' '),
        text if text.len() == 1 => Ok(text.as_bytes()[0]),
        text => Err(parameters.error(
            "delimiter",
            format!("it takes one byte, or tab, comma, space, not `{text}`"),
        )),
    }
}
