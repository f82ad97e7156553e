//! Opens the files of an attempt, wherever they are stored.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use vivat_engine::{EngineError, FileRanges, InputError, InputOpener, InputReader, LocalFiles};
use vivat_files::remote::{ReadAhead, Stores, Waiting};
use vivat_files::rules::Rules;
use vivat_files::source::RemoteOpener;
use vivat_shared::attempt::{InputFile, InputOrigin};
use vivat_shared::cause::FailureCause;
use vivat_shared::commands::runs_commands;
use vivat_shared::dataset::LocatedBlock;
use vivat_shared::ids::DatasetId;

use super::Attempt;
use super::fault::Fault;
use crate::blocks::{Blocks, FailedHolders};
use crate::datasets::{BlockList, BlockLists, DatasetOpener, Served};
use crate::held::Grant;

/// The part of a slot's memory for objects that are fetched ahead, and the most that is of use.
const READ_AHEAD_PART: u64 = 8;
const READ_AHEAD_BYTES_MAX: u64 = 96 << 20;

/// Opens the files of one attempt. It borrows nothing, so that other threads can use it.
#[derive(Debug)]
pub(crate) struct Opener {
    grant: Arc<Grant>,
    rules: Arc<Rules>,
    blocks: Blocks,
    stores: Arc<Stores>,
    waiting: Waiting,
    ahead: Arc<ReadAhead>,
    lists: Arc<BlockLists>,
    /// The blocks that the attempt was given, and the offset of the first in their dataset.
    /// Without them, it asks the leader.
    given_blocks: Option<(Vec<LocatedBlock>, u64)>,
    /// Counts the bytes that came from datasets.
    pub(crate) served: Arc<Served>,
    runs_commands: bool,
    has_opened: AtomicBool,
    failed_holders: FailedHolders,
}

impl Opener {
    /// Returns an opener that looks up the blocks of datasets.
    pub(crate) fn new(attempt: &Attempt<'_>) -> Arc<Self> {
        Arc::new(Self {
            given_blocks: None,
            ..Self::with_blocks(attempt, &[], 0)
        })
    }

    /// Returns an opener that reads a dataset from these blocks. The first begins at `start`.
    pub(crate) fn with_blocks(attempt: &Attempt<'_>, located: &[LocatedBlock], start: u64) -> Self {
        let services = attempt.services;
        Self {
            grant: Arc::clone(attempt.grant),
            rules: Arc::clone(services.rules(attempt.grant)),
            blocks: services.blocks.clone(),
            stores: attempt.stores(),
            waiting: attempt.waiting(),
            ahead: read_ahead(attempt),
            lists: Arc::clone(&services.block_lists),
            given_blocks: Some((located.to_vec(), start)),
            served: Arc::default(),
            runs_commands: !attempt.id.task.kind.is_control() && runs_commands(attempt.step),
            has_opened: AtomicBool::new(false),
            failed_holders: FailedHolders::default(),
        }
    }

    fn remote(&self) -> RemoteOpener<'_> {
        RemoteOpener {
            stores: &self.stores,
            waiting: self.waiting.clone(),
            ahead: Some(self.ahead.clone()),
        }
    }

    /// Returns the parts of an earlier stage or step that are not empty.
    pub(crate) fn parts(&self, dataset: DatasetId, display: &str) -> Result<Vec<InputFile>, Fault> {
        let list = self.list(dataset, &(0..u64::MAX), display);
        Ok(list
            .map_err(|error| reader_fault(display, error))?
            .parts(display))
    }

    /// Returns the blocks of a dataset that the attempt reads. If their holders are away, the
    /// attempt gives up its slot.
    pub(crate) fn list(
        &self,
        dataset: DatasetId,
        needed: &Range<u64>,
        display: &str,
    ) -> Result<Arc<BlockList>, InputError> {
        let key = (self.grant.attempt.job(), dataset);
        loop {
            let listing = self
                .grant
                .leader_waits
                .watch(self.lists.get(key, needed, display));
            let listed = self.blocks.wait(listing, &self.grant.stopped);
            match listed.ok_or(InputError::Stopped)? {
                Ok(Some(list)) => return Ok(list),
                Ok(None) if self.has_run_commands() => {}
                Ok(None) => {
                    self.grant.give_way();
                    return Err(InputError::Stopped);
                }
                Err(FailureCause::InputUnreachable { detail, .. }) => {
                    return Err(InputError::Unreachable { detail });
                }
                Err(other) => return Err(InputError::Io(io::Error::other(other))),
            }
        }
    }

    /// Returns true if another attempt might repeat commands that this one has finished.
    fn has_run_commands(&self) -> bool {
        self.has_opened.load(Ordering::Relaxed) && self.runs_commands
    }
}

impl InputOpener for Opener {
    fn announce(&self, reads: &mut dyn Iterator<Item = (&InputFile, Range<u64>)>) {
        self.remote().announce(reads);
    }

    fn gather(&self, reads: &[FileRanges]) -> Result<Vec<u8>, InputError> {
        let mut lists = Vec::with_capacity(reads.len());
        for FileRanges { file, .. } in reads {
            let InputOrigin::Dataset { dataset, start } = file.origin else {
                let detail = "it is not a file of a dataset".to_owned();
                return Err(InputError::Unreachable { detail });
            };
            let whole = start..start.saturating_add(file.bytes);
            lists.push((self.list(dataset, &whole, &file.display)?, start));
        }
        let pieces = reads.iter().zip(&lists).flat_map(|(read, (list, start))| {
            read.ranges
                .iter()
                .flat_map(move |range| list.pieces(start + range.start..start + range.end))
        });

        let grant = &self.grant;
        let gathering = self.blocks.gather(
            pieces,
            &grant.tickets,
            grant.attempt.task.index,
            &self.failed_holders,
        );
        let (bytes, traffic) = self
            .blocks
            .wait(gathering, &grant.stopped)
            .ok_or(InputError::Stopped)?
            .map_err(|error| InputError::Unreachable {
                detail: error.to_string(),
            })?;
        self.served.add(traffic);
        Ok(bytes)
    }

    fn open(&self, file: &InputFile) -> Result<Box<dyn InputReader>, InputError> {
        let reader = match file.origin {
            InputOrigin::FileSystem { .. } => {
                // A link may lead elsewhere than it did when the files were listed.
                match self
                    .rules
                    .checked_file(Path::new(&file.path), &file.display)
                {
                    Ok(Some(open)) => LocalFiles::reader(open, file),
                    // This finds out why it cannot be opened.
                    Ok(None) => LocalFiles.open(file),
                    Err(cause) => Err(InputError::Io(io::Error::other(cause))),
                }
            }
            InputOrigin::Remote { .. } => self.remote().open(file),
            InputOrigin::Dataset { dataset, start } => {
                let range = start..start.saturating_add(file.bytes);
                let list;
                let (located, start) = if let Some((located, start)) = &self.given_blocks {
                    (located.as_slice(), *start)
                } else {
                    list = self.list(dataset, &range, &file.display)?;
                    list.spanning(&range)
                };
                let opener = DatasetOpener {
                    blocks: &self.blocks,
                    located,
                    start,
                    tickets: &self.grant.tickets,
                    stopped: &self.grant.stopped,
                    served: Arc::clone(&self.served),
                };
                opener.open(file)
            }
        };
        self.has_opened.store(true, Ordering::Relaxed);
        reader
    }
}

/// Returns the objects that all openers of an attempt fetch ahead together.
fn read_ahead(attempt: &Attempt<'_>) -> Arc<ReadAhead> {
    let mut shared = attempt.grant.read_ahead.lock();
    shared.upgrade().unwrap_or_else(|| {
        let bytes_max = (attempt.memory_bytes() as u64 / READ_AHEAD_PART).min(READ_AHEAD_BYTES_MAX);
        let ahead = Arc::new(ReadAhead::new(attempt.waiting(), bytes_max));
        *shared = Arc::downgrade(&ahead);
        ahead
    })
}

/// Returns a reader of these blocks, one after the other.
pub(crate) fn block_reader(
    attempt: &Attempt<'_>,
    bytes: u64,
    blocks: &[LocatedBlock],
) -> Result<Box<dyn InputReader>, InputError> {
    let opener = Opener::with_blocks(attempt, blocks, 0);
    opener.open(&InputFile {
        header: Vec::new(),
        path: String::new(),
        display: String::new(),
        bytes,
        origin: InputOrigin::Dataset {
            dataset: DatasetId(0),
            start: 0,
        },
        sample: None,
    })
}

/// Converts the error of a reader of a file that the user knows as `display`.
pub(crate) fn reader_fault(display: &str, error: InputError) -> Fault {
    match error {
        InputError::Stopped => Fault::Stopped,
        InputError::Io(error) => input_cause(display, error).into(),
        InputError::Unreachable { detail } => FailureCause::InputUnreachable {
            path: display.to_owned(),
            detail,
        }
        .into(),
        InputError::Problem(problem) => input_changed(display, problem.to_string()),
    }
}

/// Converts a file's I/O error as if the file were an input of the job.
pub(super) fn input_cause(display: &str, source: io::Error) -> FailureCause {
    let display = display.to_owned();
    EngineError::Input { display, source }.cause()
}

pub(super) fn input_changed(display: &str, detail: String) -> Fault {
    FailureCause::InputChanged {
        path: display.to_owned(),
        detail,
    }
    .into()
}
