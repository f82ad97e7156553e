//! Counts the values of a field in the access logs of web servers.
//!
//! The formats are those of [`vivat_engine::log`]. If a line does not have the field, it is `-`.
//!
//! Lines in any other format are skipped and reported to the user.

mod asked;
mod oracle;

use std::borrow::Cow;

use vivat_engine::log::{Columns, Field, JsonLine, LogLine, typical_url, wants_columns};
use vivat_engine::{Executable, Runner};
use vivat_mapreduce::{
    Block, Combiner, Counter, Emit, MapContext, Mapper, Output, PassedOver, Program, ProgramError,
    Record, ReduceContext, Reducer, Tally, Values,
};
use vivat_shared::job::{InputFormat, StepSpec};

use crate::ask::{LIMIT, WHERE};
use crate::entry::{Format, ProgramEntry, Steps};
use crate::parameters::{ParameterError, ParameterKind, ParameterSpec, Parameters};
use crate::sort;
use crate::table::text;
use asked::Asked;

pub(crate) const ENTRY: ProgramEntry = ProgramEntry {
    parameters: &[
        ParameterSpec {
            name: "field",
            kind: ParameterKind::Choice(&["url", "host", "status", "user-agent", "method"]),
            default: Some("url"),
            help: "the field to count",
        },
        ParameterSpec {
            name: "bytes",
            kind: ParameterKind::Boolean,
            default: Some("false"),
            help: "also add up the bytes of the responses",
        },
        KEY,
        QUERY,
        WHERE,
        LIMIT,
    ],
    formats: &[Format::Text],
    example: "vivat run url-count data/input/access.log",
    oracle: oracle::oracle,
    steps: Steps::Several(expand),
    ..ProgramEntry::new(
        "url-count",
        "counts URLs, hosts or other fields of web servers' access logs",
        build,
    )
};

pub(super) const KEY: ParameterSpec = text(
    "key",
    Some(""),
    "an expression to count in place of a field, such as hour(time); names are url, host, status, \
     {user-agent}, method, bytes and time",
);
pub(super) const QUERY: ParameterSpec = ParameterSpec {
    name: "query",
    kind: ParameterKind::Boolean,
    default: Some("true"),
    help: "whether addresses are counted with their query, the text after a question mark",
};

/// Name of the counter for lines that were skipped.
const NOT_LOG_LINES: &str = "url-count.not-log-lines";

fn build(parameters: &Parameters) -> Result<Box<dyn Executable>, ParameterError> {
    Ok(Box::new(Runner::new(UrlCount {
        field: match parameters.text("field") {
            "host" => Field::Host,
            "status" => Field::Status,
            "user-agent" => Field::UserAgent,
            "method" => Field::Method,
            _ => Field::Url,
        },
        bytes: parameters.is_true("bytes"),
        cuts_query: !parameters.is_true(QUERY.name),
        asked: Asked::of(parameters)?,
    })))
}

/// Returns the steps of a count. With a limit, a second step finds the most frequent keys.
///
/// # Errors
///
/// Returns an error that names a parameter if it is invalid.
fn expand(
    step: &StepSpec,
    parameters: &Parameters,
    _: InputFormat,
) -> Result<Vec<StepSpec>, ParameterError> {
    match parameters.text(LIMIT.name) {
        "0" => Ok(vec![step.clone()]),
        limit => sort::most_frequent(step, limit),
    }
}

struct UrlCount {
    field: Field,
    bytes: bool,
    /// Whether addresses are counted without their query.
    cuts_query: bool,
    asked: Option<Asked>,
}

impl UrlCount {
    /// Returns true if only a line's URL is needed.
    fn reads_urls_alone(&self) -> bool {
        self.field == Field::Url && !self.bytes && self.asked.is_none()
    }

    /// Returns how much of a field is counted.
    #[inline]
    fn counted_bytes(&self, field: &[u8]) -> usize {
        match self.cuts_query && self.field == Field::Url {
            true => memchr::memchr2(b'?', b'#', field).unwrap_or(field.len()),
            false => field.len(),
        }
    }
}

/// Number of lines, and bytes of their responses.
type Sums = (u64, u64);

impl Program for UrlCount {
    type Key = Vec<u8>;
    type Value = Sums;
    type Mapper<'t> = ReadLines<'t>;
    type Reducer<'t> = AddUp;

    const DETERMINISTIC: bool = true;
    const COMBINER: Combiner = Combiner::Merge;

    fn mapper<'t>(&'t self, context: &'t MapContext<'t>) -> Result<ReadLines<'t>, ProgramError> {
        Ok(ReadLines {
            program: self,
            key: Vec::new(),
            columns: None,
            is_behind_others: context.split_offset > 0,
            not_log_lines: context.counter(NOT_LOG_LINES)?,
            passed_over: context.passed_over(PassedOver::NoLogLine),
        })
    }

    fn reducer<'t>(&'t self, _: &'t ReduceContext<'t>) -> Result<AddUp, ProgramError> {
        Ok(AddUp { bytes: self.bytes })
    }

    #[inline]
    fn merge(&self, accumulator: &mut Sums, value: Sums) {
        add(accumulator, value);
    }
}

/// Adds sums, saturating at `u64::MAX`.
#[inline]
fn add(sums: &mut Sums, more: Sums) {
    sums.0 = sums.0.saturating_add(more.0);
    sums.1 = sums.1.saturating_add(more.1);
}

struct ReadLines<'t> {
    program: &'t UrlCount,
    key: Vec<u8>,
    /// The columns that the last `#Fields` line named.
    columns: Option<Columns>,
    /// Whether the beginning of the file is in another split.
    is_behind_others: bool,
    not_log_lines: Counter,
    passed_over: Tally,
}

impl ReadLines<'_> {
    /// Counts a line whose fields `of` returns.
    #[inline]
    fn count<'l, E: Emit<Vec<u8>, Sums>>(
        &mut self,
        bytes: u64,
        of: impl Fn(Field) -> Cow<'l, [u8]>,
        emit: &mut E,
    ) -> Result<(), ProgramError> {
        let sums = (1, if self.program.bytes { bytes } else { 0 });
        if let Some(asked) = &self.program.asked {
            let fields = asked.fields(&of);
            if !asked.takes(&fields)? {
                return Ok(());
            }
            if asked.write_key(&fields, &mut self.key)? {
                emit.emit(&self.key, sums);
                return Ok(());
            }
        }
        let key = of(self.program.field);
        let end = self.program.counted_bytes(&key);
        // Unlike `emit`, this lets the hash table batch its lookups.
        emit.emit_slice(&key, 0..end, sums);
        Ok(())
    }

    /// Counts a line in a less common format, or reports it as skipped if no format fits.
    #[cold]
    fn other<E: Emit<Vec<u8>, Sums>>(
        &mut self,
        record: Record<'_>,
        emit: &mut E,
    ) -> Result<(), ProgramError> {
        let line = record.bytes;
        if line.first().is_none_or(|first| *first == b'#') || line.trim_ascii().is_empty() {
            self.columns = Columns::named_by(line).or(self.columns.take());
            return Ok(());
        }
        if let Some(line) = JsonLine::parse(line) {
            let of = |field| Cow::Owned(line.field(field));
            return self.count(line.bytes(), of, emit);
        }
        if let Some(columns) = self.columns.take() {
            let counted = columns.fit(line).then(|| {
                let of = |field| Cow::Owned(columns.field(field, line));
                self.count(columns.bytes(line), of, emit)
            });
            self.columns = Some(columns);
            if let Some(counted) = counted {
                return counted;
            }
        }
        if self.is_behind_others && wants_columns(line) {
            let detail = "only the beginning of the file says what the columns of this log are: \
                read it in one piece, with a --split-size that is larger than the file";
            return Err(ProgramError::at(record.offset, detail));
        }
        self.not_log_lines.add(1);
        self.passed_over.add(record.offset);
        Ok(())
    }
}

impl Mapper<Vec<u8>, Sums> for ReadLines<'_> {
    #[inline]
    fn map<E: Emit<Vec<u8>, Sums>>(
        &mut self,
        record: Record<'_>,
        emit: &mut E,
    ) -> Result<(), ProgramError> {
        match LogLine::parse(record.bytes) {
            Some(line) => {
                let bytes = if self.program.bytes { line.bytes() } else { 0 };
                self.count(bytes, |field| Cow::Borrowed(line.field(field)), emit)
            }
            None => self.other(record, emit),
        }
    }

    fn map_block<E: Emit<Vec<u8>, Sums>>(
        &mut self,
        block: &Block<'_>,
        emit: &mut E,
    ) -> Result<u64, ProgramError> {
        let reads_urls_alone = self.program.reads_urls_alone();
        let mut records = 0;
        for record in block.records() {
            records += 1;
            let start = usize::try_from(record.offset - block.offset).unwrap_or(usize::MAX);
            let text = block.bytes.get(start..).filter(|_| reads_urls_alone);
            let url = text.and_then(|text| Some((text, typical_url(text, record.bytes.len())?)));
            if let Some((text, url)) = url {
                let end = url.start + self.program.counted_bytes(&text[url.clone()]);
                emit.emit_slice(text, url.start..end, (1, 0));
                continue;
            }
            self.map(record, emit)
                .map_err(|error| error.or_at(record.offset))?;
        }
        Ok(records)
    }
}

struct AddUp {
    bytes: bool,
}

impl Reducer<Vec<u8>, Sums> for AddUp {
    fn reduce<S: Values<Sums>>(
        &mut self,
        key: &[u8],
        values: &mut S,
        out: &mut Output<'_>,
    ) -> Result<(), ProgramError> {
        let mut sums = (0, 0);
        while let Some(more) = values.next() {
            add(&mut sums, more);
        }
        if self.bytes {
            out.pair(key, format_args!("{}\t{}", sums.0, sums.1));
        } else {
            out.pair(key, sums.0);
        }
        Ok(())
    }
}
