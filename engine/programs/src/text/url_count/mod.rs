//! Counts the values of a field in the access logs of web servers.
//!
//! The formats are those of [`vivat_engine::log`]. If a line does not have the field, it is `-`.
//!
//! Lines in any other format are skipped and reported to the user.

mod asked;
mod oracle;

use vivat_engine::log::{
    AccessLog, Field, Line, LogLine, Request, Times, is_half_line, typical_url,
};
use vivat_engine::program::entry::{Built, Format, ProgramEntry, Steps, built};
use vivat_engine::program::parameters::{
    ParameterError, ParameterKind, ParameterSpec, Parameters, flag, text,
};
use vivat_mapreduce::{
    Block, Combiner, Counter, Emit, MapContext, Mapper, Output, PassedOver, Program, ProgramError,
    Record, ReduceContext, Reducer, Tally, Values,
};
use vivat_shared::job::{InputFormat, StepSpec};

use crate::tables::ask::{LIMIT, WHERE};
use crate::tables::sort;
use asked::LineQuery;

pub(crate) const ENTRY: ProgramEntry = ProgramEntry {
    parameters: &[
        ParameterSpec {
            name: "field",
            kind: ParameterKind::Choice(&[
                "url",
                "host",
                "status",
                "user-agent",
                "method",
                "agent",
                "user",
                "referrer",
            ]),
            default: Some("url"),
            help: "the field to count",
        },
        flag("bytes", "also add up the bytes of the responses"),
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
    "an expression to count in place of a field, such as hour(time); names are time, host, user, \
     method, url, status, bytes, referrer and agent",
);
pub(super) const QUERY: ParameterSpec = flag(
    "query",
    "whether addresses are counted with their query, the text after a question mark",
)
.or("true");

/// Name of the counter for lines that were skipped.
const NOT_LOG_LINES: &str = "url-count.not-log-lines";

fn build(parameters: &Parameters) -> Built {
    let named = asked::names().find(|(name, _)| *name == parameters.text("field"));
    built(UrlCount {
        field: named.map_or(Field::Url, |(_, field)| field),
        bytes: parameters.is_true("bytes"),
        cuts_query: !parameters.is_true(QUERY.name),
        asked: LineQuery::from_parameters(parameters)?,
    })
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
    asked: Option<LineQuery>,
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
            requests: Requests {
                program: self,
                key: Vec::new(),
                times: Times::default(),
            },
            log: AccessLog::new(context.split_offset, b""),
            not_log_lines: context.counter(NOT_LOG_LINES)?,
            passed_over: context.passed_over(PassedOver::NoLogLine),
            cut_off: context.passed_over(PassedOver::CutOff),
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
    requests: Requests<'t>,
    log: AccessLog,
    not_log_lines: Counter,
    passed_over: Tally,
    cut_off: Tally,
}

impl ReadLines<'_> {
    /// Returns true for the last block of a file that ends within a line. It has only that line.
    fn is_cut_off(&mut self, block: &Block<'_>) -> bool {
        if block.offset == 0 || block.bytes.contains(&b'\n') {
            return false;
        }
        let is_match = !matches!(self.log.read(block.bytes), Ok(Line::Other));
        is_half_line(block.bytes, is_match)
    }
}

/// Counts requests.
struct Requests<'t> {
    program: &'t UrlCount,
    key: Vec<u8>,
    times: Times,
}

impl Requests<'_> {
    #[inline]
    fn count<E: Emit<Vec<u8>, Sums>>(
        &mut self,
        request: &Request<'_>,
        emit: &mut E,
    ) -> Result<(), ProgramError> {
        let sums = (
            1,
            if self.program.bytes {
                request.bytes()
            } else {
                0
            },
        );
        if let Some(asked) = &self.program.asked {
            let fields = asked.fields(request, &mut self.times);
            if !asked.takes(&fields)? {
                return Ok(());
            }
            if asked.write_key(&fields, &mut self.key)? {
                emit.emit(&self.key, sums);
                return Ok(());
            }
        }
        let key = request.logged(self.program.field);
        let end = self.program.counted_bytes(&key);
        // Unlike `emit`, this lets the hash table batch its lookups.
        emit.emit_slice(&key, 0..end, sums);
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
        // Most lines have this format, and parsing it here lets the compiler skip unused fields.
        if let Some(line) = LogLine::parse(record.bytes) {
            return self.requests.count(&Request::Common(line), emit);
        }
        let line = self.log.read(record.bytes);
        match line.map_err(|error| ProgramError::at(record.offset, error.to_string()))? {
            Line::Request(request) => self.requests.count(&request, emit)?,
            Line::Remark => {}
            Line::Other => {
                self.not_log_lines.add(1);
                self.passed_over.add(record.offset);
            }
        }
        Ok(())
    }

    fn map_block<E: Emit<Vec<u8>, Sums>>(
        &mut self,
        block: &Block<'_>,
        emit: &mut E,
    ) -> Result<u64, ProgramError> {
        if self.is_cut_off(block) {
            self.cut_off.add(block.offset);
            return Ok(1);
        }
        let program = self.requests.program;
        let reads_urls_alone = program.reads_urls_alone();
        let mut records = 0;
        for record in block.records() {
            records += 1;
            let start = usize::try_from(record.offset - block.offset).unwrap_or(usize::MAX);
            let text = block.bytes.get(start..).filter(|_| reads_urls_alone);
            let url = text.and_then(|text| Some((text, typical_url(text, record.bytes.len())?)));
            if let Some((text, url)) = url {
                let end = url.start + program.counted_bytes(&text[url.clone()]);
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
