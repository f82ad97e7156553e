//! One task of a survey: what it gets, and what it reports.

use std::collections::HashMap;
use std::io::Write;
use std::num::NonZeroUsize;
use std::ops::Range;
use std::thread;

use serde::{Deserialize, Serialize};
use vivat_engine::{
    EngineError, PartReport, ResultKind, SURVEY_MARK, StageEnd, StageTask, WholeFile,
};
use vivat_shared::attempt::counters::REDUCE_INPUT_RECORDS;
use vivat_shared::attempt::{InputFile, PartOutput};
use vivat_shared::binary;
use vivat_shared::compat::Figures;
use vivat_shared::details::Details;
use vivat_shared::stage::ReplanReason;

use crate::errors::failed;
use crate::source::{Depth, Findings, Inspection, Pass, Piece, Settings};
use crate::stored::{self, SampledFile};
use crate::task::runtime::TaskRuntime;

/// The neighbouring pieces of a pass that one task reads.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Share {
    table: String,
    depth: Depth,
    pieces: Vec<StoredPiece>,
    may_guess: bool,
}

#[derive(Debug, Serialize, Deserialize)]
struct StoredPiece {
    file: SampledFile,
    result: Option<ResultKind>,
    range: Range<u64>,
}

/// The part that a task writes.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Report {
    pub(super) share: Share,
    pub(super) findings: Findings,
}

impl Share {
    pub(super) fn new(pass: &Pass, pieces: &[Piece], may_guess: bool) -> Self {
        let pieces = pieces.iter().map(|Piece { whole, range }| StoredPiece {
            file: (&whole.file).into(),
            result: whole.result,
            range: range.clone(),
        });
        Self {
            table: pass.table.clone(),
            depth: pass.depth.clone(),
            pieces: pieces.collect(),
            may_guess,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.pieces.len()
    }

    pub(super) fn is_of(&self, pass: &Pass) -> bool {
        self.table == pass.table && self.depth == pass.depth
    }

    /// Returns the path and the offset at which it begins.
    pub(super) fn start(&self) -> (String, u64) {
        self.pieces
            .first()
            .map(|first| (first.file().path, first.range.start))
            .unwrap_or_default()
    }

    /// Returns true if its pieces have the same records as the first ones of these.
    pub(super) fn begins(&self, pieces: &[Piece], logs: &mut GrownLogs) -> bool {
        let mut pairs = self.pieces.iter().zip(pieces);
        self.len() <= pieces.len() && pairs.all(|(read, piece)| read.has_records_of(piece, logs))
    }

    fn read(
        &self,
        settings: Settings,
        given: &StageTask<'_>,
        runtime: &TaskRuntime<'_>,
    ) -> Result<Findings, EngineError> {
        let pieces = self.pieces.iter().map(|piece| Piece {
            whole: WholeFile {
                file: piece.file(),
                opener: given.opener.clone(),
                result: piece.result,
            },
            range: piece.range.clone(),
        });
        let pass = Pass {
            table: self.table.clone(),
            settings,
            depth: self.depth.clone(),
            pieces: pieces.collect(),
        };
        let inspection = Inspection {
            may_guess: self.may_guess,
            ..runtime.inspection(NonZeroUsize::MIN)
        };
        pass.read(&pass.pieces, inspection)
    }

    /// Says what the task does, for people.
    pub(super) fn outline(&self) -> String {
        match self.depth {
            Depth::Sample => format!("find the columns of {}", self.table),
            Depth::Values { .. } => format!("find the types of {}", self.table),
        }
    }
}

impl StoredPiece {
    fn file(&self) -> InputFile {
        self.file.clone().into()
    }

    fn has_records_of(&self, Piece { whole, range }: &Piece, logs: &mut GrownLogs) -> bool {
        let (read, now) = (self.file(), &whole.file);
        if (&read.path, &read.header, &self.range) != (&now.path, &now.header, range) {
            return false;
        }
        if read == *now {
            return true;
        }
        // A log may have grown. Its sample tells that from a file that was written anew.
        let is_before_end = read.sample.is_some() && range.end < read.bytes;
        is_before_end && read.bytes < now.bytes && logs.has_only_grown(&read, whole)
    }
}

/// Remembers which files have only grown since a survey, so that each is opened once for all of
/// its pieces. The key is the path, the size and the sample that the survey has seen.
#[derive(Default)]
pub(super) struct GrownLogs(HashMap<(String, u64, Option<u32>), bool>);

impl GrownLogs {
    fn has_only_grown(&mut self, read: &InputFile, now: &WholeFile) -> bool {
        let key = (read.path.clone(), read.bytes, read.sample);
        *self.0.entry(key).or_insert_with(|| {
            now.opener
                .open(read)
                .and_then(|mut reader| reader.check())
                .is_ok()
        })
    }
}

/// Each share is compressed apart, so a task unpacks only its own.
pub(super) fn encode(shares: &[Share]) -> Result<Vec<u8>, EngineError> {
    let packed: Vec<Vec<u8>> = shares
        .iter()
        .map(stored::encode)
        .collect::<Result<_, _>>()?;
    let mut bytes = SURVEY_MARK.to_vec();
    postcard::to_extend(&packed, &mut bytes)
        .map_err(|error| failed(format!("the survey cannot be stored: {error}")))?;
    Ok(bytes)
}

/// Returns `None` if another release has stored the plan.
fn decode(plan: &[u8], task: u32) -> Option<Share> {
    let packed: Vec<&[u8]> = binary::decode(plan.strip_prefix(SURVEY_MARK)?).ok()?;
    stored::decode(packed.get(task as usize)?)
}

/// Runs a task of a survey. `settings` gets the name of its table.
pub(in crate::task) fn run(
    given: &StageTask<'_>,
    settings: impl FnOnce(&str) -> Result<Settings, EngineError> + Send,
    output: &mut dyn Write,
) -> Result<StageEnd, EngineError> {
    let Some(share) = decode(given.plan, given.task) else {
        return Ok(StageEnd::Outdated(ReplanReason::OtherVersion));
    };
    let work = |runtime: &TaskRuntime<'_>| share.read(settings(&share.table)?, given, runtime);
    let read = thread::scope(|scope| TaskRuntime::start(scope, (given.setting, ""), work)?.join());
    let findings = match read {
        Err(EngineError::WrongGuess { .. }) => {
            return Ok(StageEnd::Outdated(ReplanReason::WrongGuess));
        }
        read => read?,
    };

    let rows_read = Figures(&findings.observed.counters).records_read();
    let part = stored::encode(&Report { share, findings })?;
    output
        .write_all(&part)
        .and_then(|()| output.flush())
        .map_err(|source| EngineError::Output { source })?;
    Ok(StageEnd::Done(PartReport {
        output: PartOutput {
            records: 1,
            bytes: part.len() as u64,
            crc32c: crc32c::crc32c(&part),
        },
        counters: [(REDUCE_INPUT_RECORDS.to_owned(), rows_read)].into(),
        details: Details::default(),
    }))
}
