//! Why a task failed, sorted by what must be done about it.
//!
//! Every variant has one [`FailureCause`], which is sent to the master. The error itself keeps its
//! sources for the worker's log.

use std::io;
use std::path::{Path, PathBuf};

use derive_more::Display;
use vivat_mapreduce::{Blame, ProgramError};
use vivat_shared::cause::FailureCause;
use vivat_shared::limits::{UNPACKED_BYTES_FREE, UNPACKED_RATIO_MAX};

use crate::compression::Compression;
use crate::disk;
use crate::segment::SegmentError;

/// Why a task did not finish.
#[derive(Debug, thiserror::Error)]
pub enum EngineError {
    /// The task was told to stop.
    #[error("cancelled")]
    Cancelled,
    /// The cause is known already, as when a child process has reported it.
    #[error(transparent)]
    Reported(FailureCause),
    /// A task needs more memory than its slot has, whatever its plan. A larger worker may run it.
    #[error(transparent)]
    OutOfMemory(FailureCause),
    /// The input file could not be opened or read.
    #[error("cannot read input {display}")]
    Input {
        /// The file as the user wrote it.
        display: String,
        /// What the operating system said.
        #[source]
        source: io::Error,
    },
    /// The input's bytes are not as planned or declared.
    #[error("input {display}: {problem}")]
    BadInput {
        /// The file as the user wrote it.
        display: String,
        /// What is wrong.
        problem: InputProblem,
    },
    /// The server or worker that has the input is currently unreachable.
    #[error("input {display} is out of reach: {detail}")]
    InputUnreachable {
        /// The file as the user wrote it.
        display: String,
        /// Which server or worker, and what was tried.
        detail: String,
    },
    /// A split of CSV does not begin where its task has guessed. The results of all splits of the
    /// file are void, and they must be read again without guesses.
    #[error("input {display}: {}", InputProblem::WrongGuess { offset: *offset })]
    WrongGuess {
        /// The file as the user wrote it.
        display: String,
        /// Where the plan has cut it.
        offset: u64,
    },
    /// The program returned an error.
    #[error("the program failed")]
    Program {
        /// Its error.
        #[source]
        source: ProgramError,
    },
    /// A parameter is wrong, which showed only beside the input.
    #[error("parameter `{parameter}` of {program}: {detail}")]
    Parameter {
        /// The program.
        program: &'static str,
        /// The parameter.
        parameter: &'static str,
        /// What is wrong.
        detail: String,
    },
    /// The program emitted a key or value above the size limit.
    #[error("the program emitted a {what} of {bytes} bytes, the limit is {bytes_max}")]
    EmittedTooLarge {
        /// Key or value.
        what: &'static str,
        /// Its size.
        bytes: usize,
        /// The limit.
        bytes_max: usize,
        /// The input as the user wrote it; empty until it is known.
        display: String,
        /// Offset of the input record that produced it, if known. Small records are mapped in
        /// groups of a few KiB, so the record at fault may come after this offset.
        offset: Option<u64>,
    },
    /// The program sent a key to a partition that does not exist.
    #[error("the program chose partition {partition} of {partitions}")]
    NoSuchPartition {
        /// What it chose.
        partition: u32,
        /// How many there are.
        partitions: u32,
    },
    /// The worker's own disk failed.
    #[error("cannot use {usage} at {path}")]
    Storage {
        /// What it was for.
        usage: StorageUse,
        /// The file.
        path: PathBuf,
        /// What the operating system said.
        #[source]
        source: io::Error,
    },
    /// A spilled run is damaged.
    #[error("a spilled run at {path} cannot be read")]
    Spill {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        #[source]
        source: SegmentError,
    },
    /// A segment for a reduce cannot be read: it must be fetched again.
    #[error("the segment of map task {map} cannot be read")]
    Segment {
        /// The map task that it came from.
        map: u32,
        /// What is wrong with it.
        #[source]
        source: SegmentError,
    },
    /// The output could not be written.
    #[error("cannot write the output")]
    Output {
        /// What the operating system said.
        #[source]
        source: io::Error,
    },
    /// Bytes passed their checksum but do not decode as the program's types: a bug, or segments of
    /// another program.
    #[error("a {what} does not decode")]
    Decode {
        /// Key or value.
        what: &'static str,
        /// What was expected.
        #[source]
        source: vivat_mapreduce::DecodeError,
    },
}

/// What the worker's disk was used for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Display)]
#[display("{}", self.word())]
pub enum StorageUse {
    /// A spilled run of a map, or a merge pass of a reduce.
    Spill,
    /// A segment file.
    Segment,
    /// The working directory of a command.
    Command,
}

impl StorageUse {
    /// The text for messages.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Self::Spill => "a spill",
            Self::Segment => "a segment",
            Self::Command => "the files of a command",
        }
    }
}

/// What is wrong with an input's bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum InputProblem {
    /// Its size differs from the planned size.
    SizeChanged {
        /// Bytes when it was planned.
        planned: u64,
        /// Bytes now.
        found: u64,
    },
    /// Its modification time differs from the planned time.
    TimeChanged {
        /// Nanoseconds since 1970 when it was planned.
        planned_ns: i64,
        /// Nanoseconds since 1970 now.
        found_ns: i64,
    },
    /// Its version on the server (such as an ETag) differs from the planned one.
    VersionChanged,
    /// Its compressed bytes end too early.
    Truncated {
        /// How they are compressed.
        compression: Compression,
    },
    /// Its compressed bytes do not decode.
    Corrupt {
        /// How they are compressed.
        compression: Compression,
        /// The decoder's message.
        detail: String,
    },
    /// What a reader says for [`EngineError::WrongGuess`].
    WrongGuess {
        /// Where the plan has cut the file.
        offset: u64,
    },
    /// A record is longer than a record may be.
    RecordTooLong {
        /// Where it begins.
        offset: u64,
        /// The limit.
        bytes_max: usize,
    },
    /// A decompressed record is far larger than the compressed bytes that it came from.
    RecordUnpacked {
        /// Where it begins.
        offset: u64,
        /// Compressed bytes that were read until then.
        packed: u64,
    },
    /// The last record of a file of fixed records is short.
    RecordCutShort {
        /// Where it begins.
        offset: u64,
        /// How long it is.
        bytes: u64,
        /// How long it should be.
        wanted: u32,
    },
    /// The header of a CSV file is longer than its limit.
    HeaderTooLong {
        /// The limit.
        bytes_max: usize,
    },
    /// It cannot be read as a table, or as a part of its table.
    NoTable {
        /// Why.
        detail: String,
    },
    /// It is not text, or is text that must be converted first.
    Foreign {
        /// What it is.
        what: &'static str,
        /// What to do.
        advice: &'static str,
    },
    /// Several delimiters fit the table.
    Delimiters {
        /// Those that fit.
        fitting: Vec<char>,
    },
    /// A record is not valid for the format or the program.
    BadRecord {
        /// Where it begins.
        offset: u64,
        /// The line, from 1, if it could be counted.
        line: Option<u64>,
        /// What is wrong with it.
        detail: String,
    },
}

impl std::fmt::Display for InputProblem {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::SizeChanged { planned, found } => {
                write!(f, "it had {planned} bytes and has {found}")
            }
            Self::TimeChanged { .. } | Self::VersionChanged => f.write_str("it was modified"),
            Self::WrongGuess { offset } => {
                write!(f, "the record after byte {offset} was misplaced")
            }
            Self::Truncated { compression } => {
                write!(f, "its {compression} data end too early")
            }
            Self::Corrupt {
                compression,
                detail,
            } => {
                write!(f, "its {compression} data cannot be unpacked: {detail}")
            }
            Self::RecordTooLong { offset, bytes_max } => {
                write!(
                    f,
                    "the record at byte {offset} is longer than {bytes_max} bytes"
                )
            }
            Self::RecordUnpacked { offset, packed } => write!(
                f,
                "the record at byte {offset} has more than {UNPACKED_BYTES_FREE} bytes, and more \
                 than {UNPACKED_RATIO_MAX} times the {packed} compressed bytes read for it: if the \
                 file is meant to be like that, unpack it first"
            ),
            Self::RecordCutShort {
                offset,
                bytes,
                wanted,
            } => {
                write!(
                    f,
                    "the record at byte {offset} has {bytes} bytes instead of {wanted}"
                )
            }
            Self::HeaderTooLong { bytes_max } => {
                write!(
                    f,
                    "its header is longer than {bytes_max} bytes: it has too many columns, or is \
                     not CSV with a header"
                )
            }
            Self::NoTable { detail } => f.write_str(detail),
            Self::Foreign { what, advice } => write!(f, "it is {what}: {advice}"),
            Self::Delimiters { fitting } => {
                let fitting: Vec<String> = fitting.iter().map(|it| format!("{it:?}")).collect();
                write!(
                    f,
                    "its fields may be separated by {}: say which it is, like --delimiter ';'",
                    fitting.join(" or ")
                )
            }
            Self::BadRecord {
                offset,
                line: Some(line),
                detail,
            } => write!(f, "line {line}: {detail} (record at byte {offset})"),
            Self::BadRecord {
                offset,
                line: None,
                detail,
            } => write!(f, "{detail} (record at byte {offset})"),
        }
    }
}

impl EngineError {
    /// Adds the input, and the offset in it if known, to errors that have fields for them.
    pub(crate) fn in_input(mut self, input: &str, place: Option<u64>) -> Self {
        if let Self::EmittedTooLarge {
            display, offset, ..
        } = &mut self
        {
            input.clone_into(display);
            *offset = offset.or(place);
        }
        self
    }

    /// Returns true if other records might not have led to it.
    pub(crate) fn may_come_from_records(&self) -> bool {
        !matches!(
            self,
            Self::Cancelled
                | Self::WrongGuess { .. }
                | Self::Input { .. }
                | Self::InputUnreachable { .. }
        )
    }

    /// Returns the cause that is reported to the master.
    #[must_use]
    pub fn cause(&self) -> FailureCause {
        match self {
            // The worker reports a cancelled attempt as killed and never asks for a cause. If it
            // does ask, that is a bug.
            Self::Cancelled => FailureCause::Internal {
                detail: "a cancelled attempt was reported as failed".to_owned(),
            },
            Self::WrongGuess { .. } => FailureCause::Internal {
                detail: self.to_string(),
            },
            Self::Reported(cause) | Self::OutOfMemory(cause) => cause.clone(),
            Self::Input { display, source } => input_cause(display, source),
            Self::BadInput { display, problem } => problem_cause(display, problem),
            Self::InputUnreachable { display, detail } => FailureCause::InputUnreachable {
                path: display.clone(),
                detail: detail.clone(),
            },
            Self::Program { source } => program_cause(source),
            Self::Parameter {
                program,
                parameter,
                detail,
            } => FailureCause::InvalidParameter {
                program: (*program).to_owned(),
                parameter: (*parameter).to_owned(),
                detail: detail.clone(),
            },
            // Another worker would get the same size, so a retry does not help.
            Self::EmittedTooLarge {
                display, offset, ..
            } => FailureCause::InvalidInput {
                path: display.clone(),
                detail: match offset {
                    Some(offset) => format!("{self} (record at or after byte {offset})"),
                    None => self.to_string(),
                },
            },
            Self::NoSuchPartition { .. } => FailureCause::Program {
                detail: self.to_string(),
            },
            Self::Storage {
                usage,
                path,
                source,
            } => storage_cause(*usage, path, source),
            Self::Spill { path, source } => match source.io() {
                Some(source) => storage_cause(StorageUse::Spill, path, source),
                None => FailureCause::Storage {
                    detail: format!("{self}: {source}"),
                },
            },
            Self::Segment { source, .. } => FailureCause::Storage {
                detail: format!("{self}: {source}"),
            },
            // The worker knows where the output goes, and names that place.
            Self::Output { source } => disk_cause("the output".to_owned(), source),
            Self::Decode { source, .. } => FailureCause::Internal {
                detail: format!("{self}: {source}"),
            },
        }
    }
}

fn program_cause(error: &ProgramError) -> FailureCause {
    let detail = error.detail.clone();
    match &error.blame {
        Blame::MissingCommand(command) => FailureCause::CommandNotFound {
            command: command.clone(),
            detail,
        },
        Blame::Refused => FailureCause::Refused { detail },
        Blame::Program => FailureCause::Program {
            detail: match error.offset {
                Some(offset) => format!("{detail} (record at byte {offset})"),
                None => detail,
            },
        },
    }
}

fn input_cause(display: &str, source: &io::Error) -> FailureCause {
    let path = display.to_owned();
    match source.kind() {
        io::ErrorKind::NotFound => FailureCause::InputNotFound { path },
        io::ErrorKind::IsADirectory => FailureCause::InputIsDirectory { path },
        _ if disk::is_of_the_machine(source) => FailureCause::InputUnreachable {
            path,
            detail: source.to_string(),
        },
        // All other errors, such as a denied permission, keep the operating system's message.
        _ => FailureCause::InputUnreadable {
            path,
            detail: source.to_string(),
        },
    }
}

fn problem_cause(display: &str, problem: &InputProblem) -> FailureCause {
    let path = display.to_owned();
    let detail = problem.to_string();
    match problem {
        InputProblem::SizeChanged { .. }
        | InputProblem::TimeChanged { .. }
        | InputProblem::VersionChanged => FailureCause::InputChanged { path, detail },
        InputProblem::Truncated { .. }
        | InputProblem::Corrupt { .. }
        | InputProblem::WrongGuess { .. }
        | InputProblem::RecordTooLong { .. }
        | InputProblem::RecordUnpacked { .. }
        | InputProblem::RecordCutShort { .. }
        | InputProblem::HeaderTooLong { .. }
        | InputProblem::NoTable { .. }
        | InputProblem::Foreign { .. }
        | InputProblem::Delimiters { .. }
        | InputProblem::BadRecord { .. } => FailureCause::InvalidInput { path, detail },
    }
}

fn storage_cause(usage: StorageUse, path: &Path, source: &io::Error) -> FailureCause {
    let dir = path.parent().unwrap_or(path);
    disk_cause(format!("{usage} in {}", disk::describe(dir)), source)
}

fn disk_cause(what: String, source: &io::Error) -> FailureCause {
    match source.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
            FailureCause::DiskFull { what }
        }
        // `ErrorKind` may get new variants. All other errors are failures of the disk.
        _ => FailureCause::Storage {
            detail: format!("{what}: {source}"),
        },
    }
}
