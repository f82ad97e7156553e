//! Collects the remarks on a job, for all that show them. Of the records that the job skipped,
//! ignored or repaired, they say how many, why, and where the first one is.
//!
//! The masters know a record by its byte offset. People look for lines, so lines are counted here,
//! if the file is on this machine.

use std::fmt::Write as _;
use std::fs::{self, File};
use std::io::Read as _;
use std::time::{Duration, Instant};

use serde::{Serialize, Serializer};
use vivat_shared::attempt::SkippedRecord;
use vivat_shared::compat::Figures;
use vivat_shared::files::before_glob;
use vivat_shared::limits::SKIPPED_RECORDS_MAX;
use vivat_shared::passed_over::PassedOver;
use vivat_shared::shown::{shown, thousands};
use vivat_shared::table_remark::TableRemark;
use vivat_shared::view::JobView;

use crate::details::{self, Remark};

/// Time limit for counting the lines of one job's inputs.
const COUNTING_MAX: Duration = Duration::from_secs(2);
const READ_BYTES: usize = 1 << 20;
const MARK: &[u8] = b"\xef\xbb\xbf";

/// Why records were passed over.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// The program fails on them, and the job allows that.
    Skipped,
    Reason(PassedOver),
}

/// Something that the user should know about how a job read its input.
#[derive(Debug, PartialEq, Eq)]
pub enum InputRemark {
    /// Records were passed over.
    Records(PassedRecords),
    /// How a table or a column was read.
    Table(TableRemark),
}

/// All records that were passed over for one reason.
#[derive(Debug, PartialEq, Eq)]
pub struct PassedRecords {
    kind: Kind,
    count: u64,
    /// How many records were read, if each was read only once.
    of: Option<u64>,
    place: Option<RecordPosition>,
}

/// Where one of the records is.
#[derive(Debug, PartialEq, Eq)]
struct RecordPosition {
    record: SkippedRecord,
    /// Whether it is certainly the first one.
    is_first: bool,
    /// The line number, from 1, if it is known.
    line: Option<u64>,
}

/// Returns all remarks on a job. `passed_over` is what [`passed_over`] has returned.
pub fn all(job: &JobView, passed_over: &[InputRemark]) -> Vec<Remark> {
    passed_over
        .iter()
        .filter(|remark| !remark.is_routine())
        .map(|remark| Remark::new(remark.word(), remark.text()))
        .chain(details::remarks(job))
        .chain(crate::commands::remarks(job))
        .chain(crate::commits::remarks(job))
        .chain(crate::slow_joins::remarks(job))
        .chain(crate::vacuum::remarks(&job.details))
        .collect()
}

/// Returns what the job passed over, by reason. Reads the files of this machine to count lines, but
/// only for a limited time. Jobs from `job list` come without the places of records.
pub fn passed_over(job: &JobView) -> Vec<InputRemark> {
    let until = Instant::now() + COUNTING_MAX;
    let reasons = PassedOver::ALL.map(Kind::Reason);
    let kinds = std::iter::once(Kind::Skipped).chain(reasons);
    let remarks = kinds.filter_map(|kind| {
        let count = count(job, kind);
        (count > 0).then(|| PassedRecords {
            kind,
            count,
            of: records(job, kind),
            place: first(job, kind, until),
        })
    });
    let mut of_tables: Vec<TableRemark> = job.details.all().collect();
    of_tables.sort_by_key(|remark| remark.topic().word());
    let of_tables = of_tables.into_iter().map(InputRemark::Table);
    remarks.map(InputRemark::Records).chain(of_tables).collect()
}

/// Returns the bad records that the masters kept. Records that were passed over for another reason
/// are left out, because scripts assume that every listed record is missing from the result.
pub fn skipped(job: &JobView) -> impl Iterator<Item = &SkippedRecord> {
    job.skipped
        .iter()
        .filter(|record| is_of(record, Kind::Skipped))
}

fn is_of(record: &SkippedRecord, kind: Kind) -> bool {
    record.passed_over.map_or(Kind::Skipped, Kind::Reason) == kind
}

fn count(job: &JobView, kind: Kind) -> u64 {
    let count = match kind {
        Kind::Skipped => Figures(&job.counters).records_skipped(),
        Kind::Reason(reason) => Figures(&job.counters).passed_over(reason),
    };
    // The counter counts a bad record again each time that it is read.
    if kind == Kind::Skipped && job.skipped.len() < SKIPPED_RECORDS_MAX && count > 0 {
        let known = skipped(job).count() as u64;
        return if known > 0 { count.min(known) } else { count };
    }
    count
}

/// Returns how many records the job read, if it read its input only once.
fn records(job: &JobView, kind: Kind) -> Option<u64> {
    if job.programs.len() > 1
        || crate::stages::other_rounds(job).len() > 1
        || matches!(kind, Kind::Reason(reason) if !reason.counts_records())
    {
        return None;
    }
    let figures = Figures(&job.counters);
    // Maps do not count the records that they skip.
    let read = figures.records_read() + figures.records_skipped();
    (read > 0).then_some(read)
}

/// Returns the place that comes first in the order of the inputs.
fn first(job: &JobView, kind: Kind, until: Instant) -> Option<RecordPosition> {
    let inputs = &job.submission.inputs;
    let records = job.skipped.iter().filter(|record| is_of(record, kind));
    let first = records.min_by_key(|record| {
        let name = record.display.as_str();
        (rank(inputs, name), name, record.offset)
    })?;
    Some(RecordPosition {
        record: first.clone(),
        is_first: job.skipped.len() < SKIPPED_RECORDS_MAX,
        line: line_of(&first.display, first.offset, until),
    })
}

/// Returns the position of the input that a file came from. That is the input with the same name,
/// or else the pattern or directory with the longest matching prefix.
fn rank(inputs: &[String], file: &str) -> usize {
    let typed = |input: &String| input == file;
    inputs.iter().position(typed).unwrap_or_else(|| {
        let plain = |input: &str| {
            let prefix = before_glob(input);
            file.starts_with(prefix).then_some(prefix.len())
        };
        let like = inputs.iter().enumerate().rev();
        let like = like.filter_map(|(at, input)| Some((plain(input)?, at)));
        like.max_by_key(|(length, _)| *length)
            .map_or(usize::MAX, |(_, at)| at)
    })
}

/// Returns the number of the line that begins at a byte of a file on this machine. Returns `None`
/// if no line begins there: then the file is compressed, in another encoding, or not the one that
/// the job read.
fn line_of(path: &str, offset: u64, until: Instant) -> Option<u64> {
    // Opening a pipe would block until it has a writer.
    if !fs::metadata(path).ok()?.is_file() {
        return None;
    }
    let mut file = File::open(path).ok()?.take(offset);
    let mut buffer = vec![0; READ_BYTES];
    let (mut at, mut line, mut ends_line) = (0, 1, true);
    while at < offset {
        let read = file.read(&mut buffer).ok()?;
        let bytes = &buffer[..read];
        let last = *bytes.last()?;
        if memchr::memchr(0, bytes).is_some() || Instant::now() >= until {
            return None;
        }
        line += memchr::memchr_iter(b'\n', bytes).count() as u64;
        ends_line = last == b'\n' || (at == 0 && bytes == MARK);
        at += read as u64;
    }
    ends_line.then_some(line)
}

impl InputRemark {
    /// Returns true if nobody would want the job to do anything else. Only JSON lists it then.
    fn is_routine(&self) -> bool {
        let repeated_header = Kind::Reason(PassedOver::RepeatedHeader);
        matches!(self, Self::Records(records) if records.kind == repeated_header)
    }

    fn word(&self) -> &'static str {
        match self {
            Self::Records(records) => records.fields().reason,
            Self::Table(remark) => remark.topic().word(),
        }
    }

    /// Returns the remark as one line for people.
    pub fn text(&self) -> String {
        match self {
            Self::Records(records) => records.text(),
            Self::Table(remark) => remark.to_string(),
        }
    }
}

impl PassedRecords {
    fn text(&self) -> String {
        let (count, of) = (self.count, self.of);
        let noun = |count| match self.kind {
            Kind::Skipped if count == 1 => "record",
            Kind::Skipped => "records",
            Kind::Reason(reason) => reason.unit(count),
        };
        let mut text = match of {
            Some(of) => format!("{} of {} {}", thousands(count), thousands(of), noun(of)),
            None => format!("{} {}", thousands(count), noun(count)),
        };
        let place = self.place.as_ref();
        if let Some(place) = place.filter(|_| count == 1) {
            match self.kind {
                Kind::Reason(
                    PassedOver::Unsplit | PassedOver::NoLinks | PassedOver::EmptyShard,
                ) => {
                    text = shown(&place.record.display).into();
                }
                Kind::Skipped | Kind::Reason(_) => {
                    let _infallible = write!(text, ", {place},");
                }
            }
        }
        text.push(' ');
        text.push_str(self.what_happened());
        if let Some(place) = place {
            if count > 1 {
                let which = if place.is_first { "the first" } else { "one" };
                let _infallible = write!(text, "; {which} is {place}");
            }
            if self.kind == Kind::Skipped {
                let _infallible = write!(text, ": {}", shown(&place.record.problem));
            }
        }
        if let Kind::Reason(reason) = self.kind
            && let Some(remedy) = reason.remedy()
        {
            let _infallible = write!(text, "; {remedy}");
        }
        text
    }

    fn what_happened(&self) -> &'static str {
        match self.kind {
            Kind::Skipped if self.count == 1 => "was skipped",
            Kind::Skipped => "were skipped, because the program fails on them",
            Kind::Reason(reason) => reason.said(self.count),
        }
    }

    /// Returns the remark for scripts.
    fn fields(&self) -> Fields<'_> {
        let place = self.place.as_ref();
        let record = place.map(|place| &place.record);
        let (reason, problem) = match self.kind {
            Kind::Skipped => ("skipped", record.map_or("", |record| &record.problem)),
            Kind::Reason(reason) => (reason.word(), reason.said(1)),
        };
        Fields {
            reason,
            count: self.count,
            of: self.of,
            input: record.map(|record| &record.display),
            offset: record.map(|record| record.offset),
            line: place.and_then(|place| place.line),
            problem,
        }
    }
}

impl std::fmt::Display for RecordPosition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let name = shown(&self.record.display);
        match (self.line, self.record.offset) {
            (Some(line), _) => write!(f, "{name} line {}", thousands(line)),
            (None, offset) => write!(f, "{name} at byte {}", thousands(offset)),
        }
    }
}

#[derive(Serialize)]
struct Fields<'a> {
    reason: &'static str,
    count: u64,
    of: Option<u64>,
    input: Option<&'a String>,
    offset: Option<u64>,
    line: Option<u64>,
    problem: &'a str,
}

impl Serialize for InputRemark {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Records(records) => records.fields().serialize(out),
            Self::Table(remark) => Fields {
                reason: self.word(),
                count: 1,
                of: None,
                input: None,
                offset: None,
                line: None,
                problem: &remark.to_string(),
            }
            .serialize(out),
        }
    }
}

#[cfg(test)]
#[path = "remarks_tests.rs"]
mod tests;
