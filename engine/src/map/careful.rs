//! Maps a split and skips the records on which the program fails.
//!
//! After an error or a panic, the mapper may be in any state, and the output buffer may hold half
//! of the record's output. So nothing of a failed run is kept:
//!
//! 1. The split is mapped as usual. The next steps happen only if that fails because of the
//!    program.
//! 2. A search maps all records one by one and discards their output. A record that fails is tried
//!    once more with a new mapper, and is bad if it fails again. Then the search goes on with a new
//!    mapper, so one pass finds all bad records.
//! 3. The split is mapped from its beginning with a new mapper, record by record, without the bad
//!    ones. A record may still fail because of the records before it. It is bad after it has failed
//!    twice.
//!
//! The result is the output of the split without the bad records. If there are more of them than
//! the job allows, the task fails with the error of the first one above the limit.

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use vivat_mapreduce::{Block, CounterSet, CsvRow, Emit, Key, Mapper, Program, ProgramError, Value};
use vivat_shared::attempt::{SkippedRecord, counters};
use vivat_shared::commands::READS_ROWS;
use vivat_shared::limits::{SKIPPED_BYTES_MAX, SKIPPED_RECORDS_MAX};
use vivat_shared::reading::TableFormat;

use super::report::clipped;
use super::{InputFacts, context, once, open_known, take_chunk};
use crate::error::EngineError;
use crate::input::reported_offset;
use crate::task::{MapReport, MapTask};
use crate::view::mapper;

/// How often a record must fail before it is skipped.
const FAILURES: u32 = 2;
/// How many runs without the known bad records may fail before the task fails.
const RUNS_MAX: u32 = 16;

/// The records to skip, and the record that is being mapped.
#[derive(Debug, Default)]
pub(super) struct Watch {
    bad: BTreeSet<u64>,
    /// Offset of the record that is being mapped.
    current: Cell<Option<u64>>,
    /// Its first bytes.
    front: RefCell<Vec<u8>>,
}

impl Watch {
    /// Maps the records of a chunk one by one, except the bad ones.
    pub fn map<K: Key, V: Value, M: Mapper<K, V>, E: Emit<K, V>>(
        &self,
        mapper: &mut M,
        chunk: &Block<'_>,
        emit: &mut E,
    ) -> Result<u64, ProgramError> {
        let mut mapped = 0;
        for record in singly(chunk) {
            if !self.bad.contains(&record.offset) {
                self.current.set(Some(record.offset));
                let mut front = self.front.borrow_mut();
                front.clear();
                front.extend_from_slice(first(record.bytes));
                drop(front);
                mapped += mapper.map_block(&record, emit)?;
            }
        }
        self.current.set(None);
        Ok(mapped)
    }
}

/// Why a run or a record failed.
enum Trouble {
    /// The program returned an error.
    Error(ProgramError),
    /// It panicked.
    Panic(Box<dyn Any + Send>),
    /// Another error, which no record caused.
    Other(EngineError),
}

impl Trouble {
    fn words(&self) -> String {
        match self {
            Self::Error(error) => error.detail.clone(),
            Self::Panic(payload) => {
                let text = payload.downcast_ref::<&str>().copied();
                let text = text.or_else(|| payload.downcast_ref::<String>().map(String::as_str));
                format!("panicked: {}", text.unwrap_or("without a message"))
            }
            Self::Other(error) => error.to_string(),
        }
    }

    /// Ends the task with this error. A panic is resumed, so the usual handler catches it.
    fn end<T>(self, offset: Option<u64>) -> Result<T, EngineError> {
        match self {
            Self::Error(source) => Err(EngineError::Program {
                source: ProgramError {
                    offset: source.offset.or(offset),
                    ..source
                },
            }),
            Self::Panic(payload) => resume_unwind(payload),
            Self::Other(error) => Err(error),
        }
    }
}

fn tried<T>(code: impl FnOnce() -> Result<T, EngineError>) -> Result<T, Trouble> {
    // The state that the code changed is discarded, except the progress, which the caller resets.
    match catch_unwind(AssertUnwindSafe(code)) {
        Ok(Ok(done)) => Ok(done),
        Ok(Err(EngineError::Program { source })) => Err(Trouble::Error(source)),
        Ok(Err(error)) => Err(Trouble::Other(error)),
        Err(payload) => Err(Trouble::Panic(payload)),
    }
}

pub(super) fn run<P: Program>(
    program: &P,
    task: &MapTask<'_>,
    known: InputFacts<'_>,
) -> Result<MapReport, EngineError> {
    if task.parameters.contains_key(READS_ROWS) {
        return run_on_readable_rows(program, task, known);
    }

    let (bytes, records) = (task.progress.bytes(), task.progress.records());
    match tried(|| once(program, task, known, None)) {
        Ok(report) => return Ok(report),
        Err(other @ Trouble::Other(_)) => return other.end(None),
        Err(Trouble::Error(_) | Trouble::Panic(_)) => {}
    }
    let mut skips = Skips::new(task);
    search(program, task, known, &mut skips)?;
    let mut failures: BTreeMap<u64, u32> = BTreeMap::new();
    let mut runs = 0;
    loop {
        runs += 1;
        task.progress.put_back(bytes, records);
        let watch = Watch {
            bad: skips.offsets.clone(),
            ..Watch::default()
        };
        let trouble = match tried(|| once(program, task, known, Some(&watch))) {
            Ok(report) => return Ok(skips.report(task, report)),
            Err(trouble) => trouble,
        };
        let (Some(offset), Trouble::Error(_) | Trouble::Panic(_)) = (watch.current.get(), &trouble)
        else {
            return trouble.end(None);
        };
        let times = failures.entry(offset).or_default();
        *times += 1;
        if runs == RUNS_MAX {
            return trouble.end(Some(offset));
        }
        if *times >= FAILURES
            && let Err(trouble) = skips.add(offset, &watch.front.take(), trouble)
        {
            return trouble.end(Some(offset));
        }
    }
}

/// Finds the bad rows without the program, and then runs it once. A command reads ahead, so its
/// failure would not tell which row is bad.
fn run_on_readable_rows<P: Program>(
    program: &P,
    task: &MapTask<'_>,
    known: InputFacts<'_>,
) -> Result<MapReport, EngineError> {
    let mut skips = Skips::new(task);
    // The readers of other formats skip bad lines themselves.
    if known.reading.table == TableFormat::Csv
        && let Some(header) = known.columns.own()
    {
        let mut row = CsvRow::default();
        let mut input = open_known(task, known)?;
        let mut blocks = input.blocks(task.range, task.format, header.end)?;
        while let Some(block) = blocks.next()? {
            task.cancel.check()?;
            for record in block.records() {
                if let Err(error) = row.read(record, header.names().len()) {
                    skips
                        .add(record.offset, record.bytes, Trouble::Error(error))
                        .or_else(|trouble| trouble.end(Some(record.offset)))?;
                }
            }
        }
    }

    let watch = (!skips.offsets.is_empty()).then(|| Watch {
        bad: skips.offsets.clone(),
        ..Watch::default()
    });
    let report = once(program, task, known, watch.as_ref())?;
    Ok(skips.report(task, report))
}

/// Finds the records that fail on their own.
fn search<P: Program>(
    program: &P,
    task: &MapTask<'_>,
    known: InputFacts<'_>,
    skips: &mut Skips,
) -> Result<(), EngineError> {
    let counter_set = CounterSet::default();
    let context = context(task, known.columns.seen(), &counter_set);
    let fresh = || {
        tried(|| {
            let mapper = mapper(program, &context, known.columns, known.reading);
            mapper.map_err(|source| EngineError::Program { source })
        })
    };
    let mut input = open_known(task, known)?;
    let mut mapper = fresh().or_else(|trouble| trouble.end(None))?;
    let header_bytes = known.columns.seen().map_or(0, |header| header.end);
    let mut blocks = input.blocks(task.range, task.format, header_bytes)?;
    while let Some(block) = blocks.next()? {
        let mut rest = block;
        while let Some(chunk) = take_chunk(&mut rest) {
            task.cancel.check()?;
            for record in singly(&chunk) {
                for failures in 1.. {
                    let Err(trouble) = try_record(&mut mapper, &record) else {
                        break;
                    };
                    mapper = fresh().or_else(|trouble| trouble.end(None))?;
                    if failures == FAILURES {
                        if let Err(trouble) = skips.add(record.offset, record.bytes, trouble) {
                            return trouble.end(Some(record.offset));
                        }
                        break;
                    }
                }
            }
        }
    }
    Ok(())
}

fn try_record<K: Key, V: Value, M: Mapper<K, V>>(
    mapper: &mut M,
    record: &Block<'_>,
) -> Result<(), Trouble> {
    tried(|| {
        let mapped = mapper.map_block(record, &mut Discard);
        mapped.map_err(|source| EngineError::Program { source })?;
        Ok(())
    })
}

/// Splits a chunk into blocks of one record each, including its line end.
fn singly<'a>(chunk: &Block<'a>) -> impl Iterator<Item = Block<'a>> {
    let chunk = *chunk;
    let mut records = chunk.records().map(|record| record.offset).peekable();
    std::iter::from_fn(move || {
        let offset = records.next()?;
        let end = chunk.offset + chunk.bytes.len() as u64;
        let end = records.peek().copied().unwrap_or(end);
        let place = |at: u64| usize::try_from(at - chunk.offset).unwrap_or(usize::MAX);
        Some(Block {
            bytes: &chunk.bytes[place(offset)..place(end)],
            offset,
            ..chunk
        })
    })
}

/// Discards the output of the search.
struct Discard;

impl<K: Key, V: Value> Emit<K, V> for Discard {
    fn emit(&mut self, _: K::View<'_>, _: V::View<'_>) {}
}

/// The records that are skipped.
struct Skips {
    display: String,
    skipped_max: u64,
    offsets: BTreeSet<u64>,
    told: Vec<SkippedRecord>,
}

impl Skips {
    fn new(task: &MapTask<'_>) -> Self {
        Self {
            display: clipped(&task.file.display),
            skipped_max: task.skipped_max,
            offsets: BTreeSet::new(),
            told: Vec::new(),
        }
    }

    /// Adds a record. Returns `trouble` if no more records may be skipped.
    fn add(&mut self, offset: u64, bytes: &[u8], trouble: Trouble) -> Result<(), Trouble> {
        if self.offsets.len() as u64 >= self.skipped_max {
            return Err(trouble);
        }
        self.offsets.insert(offset);
        if self.told.len() < SKIPPED_RECORDS_MAX {
            self.told.push(SkippedRecord {
                display: self.display.clone(),
                offset,
                bytes: first(bytes).to_vec(),
                problem: clipped(&trouble.words()),
                passed_over: None,
            });
        }
        Ok(())
    }

    fn report(mut self, task: &MapTask<'_>, mut report: MapReport) -> MapReport {
        for record in &mut self.told {
            record.offset = reported_offset(task.file, task.range.offset, record.offset);
        }
        let name = counters::MAP_RECORDS_SKIPPED.to_owned();
        if !self.offsets.is_empty() {
            // Lines that could not be read are counted already.
            *report.counters.entry(name).or_default() += self.offsets.len() as u64;
        }
        // Records on which the program failed come first, because the list is limited.
        let passed_over = std::mem::replace(&mut report.skipped, self.told);
        report.skipped.extend(passed_over);
        report.skipped.truncate(SKIPPED_RECORDS_MAX);
        report
    }
}

/// Returns the part of a record that is reported.
fn first(bytes: &[u8]) -> &[u8] {
    &bytes[..bytes.len().min(SKIPPED_BYTES_MAX)]
}
