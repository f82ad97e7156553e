//! Sorts records. Concatenating the parts in order gives the fully sorted output.
//!
//! With one partition, this step is enough. With several, a step before it takes a sample of the
//! keys and broadcasts cut points, see [`sample`]. The range that a key lies in is its partition.
//! So the sample does not affect the order, only how evenly the parts are filled. With `spread`, a
//! key that is a cut point lies in the ranges on both sides, and its split chooses among them.
//!
//! Sorting is stable: records with equal keys stay in the order of the input. `unique` keeps the
//! first of them. `reverse` reverses the order of the keys, but not that of records with equal
//! keys.
//!
//! CSV records are written unchanged, unless a file's columns differ from the table's. The first
//! part begins with the header, which the first split of every file sends there.
//!
//! If a record begins with its key, the mapper emits only the rest of the record as the value. So a
//! line that is sorted as a whole is sent once.

pub(crate) mod best;
pub(crate) mod key;
pub(crate) mod oracle;
mod sample;

use std::collections::BTreeMap;

use vivat_engine::Runner;
use vivat_engine::program::entry::{Built, Format, ProgramEntry, Steps, check_parameters};
use vivat_engine::program::parameters::{ParameterError, Parameters, flag};
use vivat_mapreduce::{
    Block, Combiner, Counter, CounterSet, CsvHeader, Emit, EmitValue, EncodedKey, MapContext,
    Mapper, Output, PassedOver, Program, ProgramError, Ranges, Record, ReduceContext, Reducer,
    Tally, Values,
};
use vivat_shared::job::{InputFormat, StepSpec};
use vivat_shared::reading::TABLE_OF_STEP;

use super::ask::view::View;
use super::ask::{LIMIT, LIMIT_BY, ORDER_BY, WHERE};
use super::table::sheet::DERIVE;
use super::table::write::fields;
use super::table::{MISSING, USUALLY_MISSING};
use crate::expanded::written_by;
use best::Best;
use key::{KeyRule, Keys};

pub(crate) use sample::ENTRY as SAMPLE_ENTRY;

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
        WHERE,
        DERIVE,
        ORDER_BY,
        LIMIT,
        LIMIT_BY,
        MISSING,
        key::TIES,
        flag(
            "unique",
            "keep only the first of several records with equal keys",
        ),
        flag(
            "spread",
            "let the records of a frequent key fill several parts, if they are in many \
                   splits of the input",
        ),
    ],
    formats: &[Format::Text, Format::Csv, Format::Fixed],
    example: "vivat run sort data/input/*.txt",
    oracle: oracle::sort,
    steps: Steps::Several(expand),
    writes_tables: true,
    ..ProgramEntry::new(
        "sort",
        "sorts records; the parts in order are sorted as a whole",
        build,
    )
};

/// Name of the counter for records whose key should be a number but is not.
const NOT_NUMBERS: &str = "sort.keys.not-numbers";

fn build(parameters: &Parameters) -> Built {
    let rule = KeyRule::from_parameters(parameters)?;
    let limit = usize::try_from(parameters.integer(LIMIT.name)).unwrap_or(0);
    if limit == 0 && !parameters.text(LIMIT_BY.name).is_empty() {
        let detail = "it has an effect only together with a limit: add -p limit=NUMBER";
        return Err(parameters.error(LIMIT_BY.name, detail.to_owned()));
    }
    let view = view_of(parameters)?.shared();
    let spreads = parameters.is_true("spread");
    if !parameters.is_true("unique") {
        let sort = Sort::<false> {
            rule,
            limit,
            spreads,
        };
        return Ok(Box::new(Runner::new(sort).seeing(view)));
    }
    if spreads {
        let detail = "with unique=true a key has only one record: leave one of them out";
        return Err(parameters.error("spread", detail.to_owned()));
    }
    let sort = Sort::<true> {
        rule,
        limit,
        spreads,
    };
    Ok(Box::new(Runner::new(sort).seeing(view)))
}

/// Returns what a sort sees of its tables.
fn view_of(parameters: &Parameters) -> Result<View, ParameterError> {
    let mut view = View::deriving(parameters)?;
    (view.order, view.groups) = key::order_of(parameters)?;
    Ok(view)
}

/// Parameters for tables.
const OF_TABLES: [&str; 4] = [WHERE.name, DERIVE.name, ORDER_BY.name, LIMIT_BY.name];

/// Returns the steps of a sort: with several reducers, a step that samples the keys comes first.
///
/// # Errors
///
/// Returns an error that names a parameter if it does not match the format.
fn expand(
    step: &StepSpec,
    parameters: &Parameters,
    format: InputFormat,
) -> Result<Vec<StepSpec>, ParameterError> {
    let read = step.format(format);
    let is_table = read == InputFormat::Csv;
    let has_column = parameters.integer("column") > 0;
    if !parameters.text("csv-column").is_empty() && !is_table {
        let detail = format!("it is for format csv, not {read}: lines have `column`");
        return Err(parameters.error("csv-column", detail));
    }
    if has_column && is_table {
        return Err(parameters.error("column", key::BY_NAME.to_owned()));
    }
    let delimiter = parameters.text("delimiter");
    if !has_column && delimiter != "tab" && !(is_table && delimiter == "comma") {
        let detail = "it has an effect only together with a column: add -p column=NUMBER";
        return Err(parameters.error("delimiter", detail.to_owned()));
    }
    let asked = OF_TABLES.iter().find(|name| parameters.is_asked(name));
    if let (false, Some(name)) = (is_table, asked) {
        let detail = format!("it is for tables, not for {read}: add --format csv");
        return Err(parameters.error(name, detail));
    }
    let mut sort = of_format(step, format);
    if parameters.integer(LIMIT.name) > 0 {
        // Each map sends no more rows than the limit, so one reduce is enough.
        sort.reducers = 1;
    }
    let given = &sort.parameters;
    if sort.reducers == 1 {
        return Ok(vec![sort]);
    }
    let shared = [
        "column",
        "delimiter",
        "csv-column",
        "key-start",
        "key-bytes",
        "numeric",
    ];
    let shared = shared.iter().chain(&["reverse", "record-bytes", "ties"]);
    let mut sampled: BTreeMap<String, String> = shared
        .chain(&OF_TABLES)
        .chain(&[MISSING.name, TABLE_OF_STEP])
        .filter_map(|&name| Some((name.to_owned(), given.get(name)?.clone())))
        .collect();
    sampled.insert("parts".to_owned(), step.reducers.to_string());
    let sample = StepSpec {
        parameters: sampled,
        input: step.input,
        closes: true,
        ..StepSpec::once(sample::ENTRY.name, 1)
    };
    Ok(vec![sample, sort])
}

/// Returns `steps`, followed by steps that sort their output: lines or a table. An empty parameter
/// counts as not given, except for `missing`, where it means that only empty fields are missing.
///
/// # Errors
///
/// Returns an error that names a parameter if it is invalid.
pub(crate) fn after(
    mut steps: Vec<StepSpec>,
    given: &[(&str, &str)],
    reducers: u32,
    format: InputFormat,
) -> Result<Vec<StepSpec>, ParameterError> {
    let is_given = |(name, value): &&(&str, &str)| match *name == MISSING.name {
        true => *value != USUALLY_MISSING,
        false => !value.is_empty(),
    };
    let given = given.iter().filter(is_given);
    let given = given.map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    let mut step = StepSpec {
        parameters: given.collect(),
        input: written_by(steps.len().saturating_sub(1)),
        ..StepSpec::once(ENTRY.name, reducers)
    };
    let parameters = check_parameters(&ENTRY, &step.parameters)?;
    if format == InputFormat::Csv {
        step.parameters
            .insert(TABLE_OF_STEP.to_owned(), "csv".to_owned());
    }
    steps.extend(expand(&step, &parameters, format)?);
    Ok(steps)
}

/// Returns the step, followed by one that finds the lines with the largest counts in column 2.
///
/// # Errors
///
/// Returns an error that names a parameter if it is invalid.
pub(crate) fn most_frequent(step: &StepSpec, limit: &str) -> Result<Vec<StepSpec>, ParameterError> {
    let given = [
        (key::COLUMN.name, "2"),
        (key::NUMERIC.name, "true"),
        (key::REVERSE.name, "true"),
        (key::TIES.name, "record"),
        (LIMIT.name, limit),
    ];
    after(vec![step.clone()], &given, 1, InputFormat::Text)
}

/// Returns the step with the parameters that depend on the format.
pub(crate) fn of_format(step: &StepSpec, format: InputFormat) -> StepSpec {
    let mut step = step.clone();
    let format = step.format(format);
    let bytes = match format {
        InputFormat::Fixed(bytes) => bytes,
        InputFormat::Text | InputFormat::Csv | InputFormat::WholeFile => 0,
    };
    let column = step.parameters.get(key::COLUMN.name);
    if column.is_none_or(|column| column == "0") {
        // A comma as delimiter without a column tells the oracle that the lines are CSV records.
        let delimiter = if format == InputFormat::Csv {
            "comma"
        } else {
            "tab"
        };
        let name = key::DELIMITER.name.to_owned();
        step.parameters.insert(name, delimiter.to_owned());
    }
    let name = key::RECORD_BYTES.name.to_owned();
    step.parameters.insert(name, bytes.to_string());
    step
}

struct Sort<const UNIQUE: bool> {
    rule: KeyRule,
    /// Maximum number of records of the result, or of each group; 0 for all.
    limit: usize,
    /// Whether records with equal keys may be in several parts.
    spreads: bool,
}

impl<const UNIQUE: bool> Program for Sort<UNIQUE> {
    type Key = Vec<u8>;
    type Value = Vec<u8>;
    type Mapper<'t> = Split<'t>;
    type Reducer<'t> = Write<'t>;

    const DETERMINISTIC: bool = true;
    const COMBINER: Combiner = if UNIQUE {
        Combiner::Combine
    } else {
        Combiner::None
    };

    /// All files are one table.
    fn table_of(&self, _: &str) -> Option<u32> {
        Some(0)
    }

    fn mapper<'t>(&'t self, context: &'t MapContext<'t>) -> Result<Split<'t>, ProgramError> {
        if context.partitions > 1 {
            let ranges = Ranges::check(context.broadcast).map_err(|error| {
                ProgramError::new(format!(
                    "sorting into {} parts needs the cut points of a sort-sample step before \
                     it: {error}",
                    context.partitions
                ))
            })?;
            if ranges.cuts() >= context.partitions as usize {
                return Err(ProgramError::new(format!(
                    "{} cut points are too many for {} parts",
                    ranges.cuts(),
                    context.partitions
                )));
            }
        }
        let header = context.header.filter(|_| context.split_offset == 0);
        Ok(Split {
            keys: Keys::new(&self.rule, context)?,
            header: header.map(|header| header_of(header, context.display)),
            counters: context.counters,
            not_numbers: context.counter(NOT_NUMBERS)?,
            passed_over: context.passed_over(PassedOver::NoNumber),
            // `Best` keeps duplicates, so with `unique` it could leave too few records.
            best: (self.limit > 0 && !UNIQUE).then(|| Best::new(self.limit)),
        })
    }

    fn reducer<'t>(&'t self, _: &'t ReduceContext<'t>) -> Result<Write<'t>, ProgramError> {
        Ok(Write {
            rule: &self.rule,
            limit: self.limit,
            group: Vec::new(),
            written: 0,
            is_unique: UNIQUE,
            in_front: self.rule.is_in_front(),
            lines: self.rule.record_bytes == 0,
            header: None,
        })
    }

    fn combine<S: Values<Vec<u8>>, E: EmitValue<Vec<u8>>>(
        &self,
        key: &[u8],
        values: &mut S,
        emit: &mut E,
    ) {
        while let Some(value) = values.next() {
            emit.emit(value);
            if !is_header(key, value) {
                break;
            }
        }
    }

    #[inline]
    fn partition(&self, key: EncodedKey<'_>, context: &MapContext<'_>) -> u32 {
        let ranges = || Ranges::of(context.broadcast);
        match context.partitions {
            1 => 0,
            _ if self.spreads => ranges().spread(key.bytes(), context.split, context.splits),
            _ => ranges().partition(key.bytes()),
        }
    }
}

/// Encodes a file's header: a line end, the name of the file, and the names of the columns. It is
/// sent with the empty key, which sorts before all others. No line and no CSV record begins with a
/// line end, so headers can be told apart.
fn header_of(header: &CsvHeader, display: &str) -> Vec<u8> {
    let mut sent = format!("\n{}\n", display.replace('\n', "?")).into_bytes();
    let before = sent.len();
    fields(header.names().iter().map(Vec::as_slice), &mut sent);
    if sent.len() == before {
        // One column with an empty name must not become a blank line.
        sent.extend_from_slice(b"\"\"");
    }
    sent
}

#[inline]
fn is_header(key: &[u8], value: &[u8]) -> bool {
    key.is_empty() && value.first() == Some(&b'\n')
}

struct Split<'t> {
    keys: Keys<'t>,
    /// The header of a file that begins in this split, until it is sent before the first record.
    header: Option<Vec<u8>>,
    counters: &'t CounterSet,
    not_numbers: Counter,
    passed_over: Tally,
    /// The first records so far, if there is a limit.
    best: Option<Best>,
}

impl Split<'_> {
    #[inline]
    fn send<E: Emit<Vec<u8>, Vec<u8>>>(
        &mut self,
        record: Record<'_>,
        emit: &mut E,
    ) -> Result<(), ProgramError> {
        if self.keys.rule.is_in_front() {
            let key = self.keys.rule.part(record.bytes);
            let rest = &record.bytes[key.len()..];
            match &mut self.best {
                None => emit.emit(key, rest),
                Some(best) => offer(best, key, 0, rest, emit),
            }
            return Ok(());
        }
        let rule = self.keys.rule;
        let encoded = self.keys.extract(record)?;
        if encoded.is_not_number {
            self.not_numbers.add(1);
            self.passed_over.add(record.offset);
        }
        match &mut self.best {
            None => emit.emit(encoded.key, record.bytes),
            Some(best) => {
                let group = rule.group_bytes(encoded.key);
                offer(best, encoded.key, group, record.bytes, emit);
            }
        }
        Ok(())
    }

    fn send_header<E: Emit<Vec<u8>, Vec<u8>>>(&mut self, emit: &mut E) {
        if let Some(header) = self.header.take() {
            emit.emit(&[], &header);
        }
    }
}

/// Keeps a record if it is among the first. Flushes the kept records if they use too much memory.
#[inline]
fn offer<E: Emit<Vec<u8>, Vec<u8>>>(
    best: &mut Best,
    key: &[u8],
    prefix: usize,
    record: &[u8],
    emit: &mut E,
) {
    if best.offer(key, prefix, record) {
        best.take(|key, record| emit.emit(key, record));
    }
}

impl Mapper<Vec<u8>, Vec<u8>> for Split<'_> {
    fn map<E: Emit<Vec<u8>, Vec<u8>>>(
        &mut self,
        record: Record<'_>,
        emit: &mut E,
    ) -> Result<(), ProgramError> {
        self.send_header(emit);
        self.send(record, emit)
    }

    fn map_block<E: Emit<Vec<u8>, Vec<u8>>>(
        &mut self,
        block: &Block<'_>,
        emit: &mut E,
    ) -> Result<u64, ProgramError> {
        self.keys.rule.check_framing(block.framing)?;
        self.send_header(emit);
        let mut records = 0;
        for record in block.records() {
            self.send(record, emit)?;
            records += 1;
        }
        Ok(records)
    }

    fn finish<E: Emit<Vec<u8>, Vec<u8>>>(mut self, emit: &mut E) -> Result<(), ProgramError> {
        self.send_header(emit);
        self.keys.report(self.counters);
        if let Some(best) = &mut self.best {
            best.take(|key, record| emit.emit(key, record));
        }
        Ok(())
    }
}

struct Write<'t> {
    rule: &'t KeyRule,
    /// Maximum number of records, or 0 for all.
    limit: usize,
    /// The group of the last record.
    group: Vec<u8>,
    /// How many records of the group were written.
    written: usize,
    is_unique: bool,
    in_front: bool,
    lines: bool,
    /// The first header that arrived, once it is written.
    header: Option<Vec<u8>>,
}

impl Write<'_> {
    /// Returns whether the limit allows another record with this key.
    #[inline]
    fn is_within_limit(&mut self, key: &[u8]) -> bool {
        if self.limit == 0 {
            return true;
        }
        let group = &key[..self.rule.group_bytes(key)];
        if group != self.group {
            self.group = group.to_vec();
            self.written = 0;
        }
        self.written += 1;
        self.written <= self.limit
    }

    /// Writes the names of the columns once. Returns an error if a file has other columns.
    #[cold]
    fn write_header(&mut self, sent: &[u8], out: &mut Output<'_>) -> Result<(), ProgramError> {
        fn parts(sent: &[u8]) -> (&[u8], &[u8]) {
            let sent = &sent[1..];
            let end = memchr::memchr(b'\n', sent).unwrap_or(0);
            (&sent[..end], &sent[end + 1..])
        }
        let (file, names) = parts(sent);
        let Some(first) = &self.header else {
            out.raw(names);
            out.raw(b"\n");
            self.header = Some(sent.to_vec());
            return Ok(());
        };
        let (first_file, first_names) = parts(first);
        if first_names == names {
            return Ok(());
        }
        let shown = String::from_utf8_lossy;
        Err(ProgramError::new(format!(
            "tables that are sorted together need the same columns: {} has {}, {} has {}",
            shown(first_file),
            shown(first_names),
            shown(file),
            shown(names)
        )))
    }
}

impl Reducer<Vec<u8>, Vec<u8>> for Write<'_> {
    #[inline]
    fn reduce<S: Values<Vec<u8>>>(
        &mut self,
        key: &[u8],
        values: &mut S,
        out: &mut Output<'_>,
    ) -> Result<(), ProgramError> {
        while let Some(value) = values.next() {
            if self.lines && is_header(key, value) {
                self.write_header(value, out)?;
                continue;
            }
            if !self.is_within_limit(key) {
                break;
            }
            if self.in_front {
                out.raw(key);
            }
            if self.lines {
                out.line(value);
            } else {
                out.record(value);
            }
            if self.is_unique {
                break;
            }
        }
        Ok(())
    }
}
