//! Sends one input to a process, and takes its results.

use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rustix::io::Errno;
use vivat_engine::{EngineError, Results, StorageUse};
use vivat_mapreduce::{CounterSet, ProgramError};
use vivat_shared::binary;

use crate::child::{Child, Process};
use crate::frames::{
    self, BROKEN, DATA, DONE, Decoder, END, FAILED, FILE, LAST, LEFT, MODE, REPORT, no_frame,
};
use crate::left_files;
use crate::mapper::PIECE_BYTES;
use crate::mask::Mask;
use crate::settings::span;

/// The work on one input.
pub(super) struct Exchange<'t, 'r> {
    child: Child<'t>,
    /// Frames that are not sent yet. A small input takes one write.
    unsent: Vec<u8>,
    answer: Answer<'r>,
}

/// What the process has said so far.
struct Answer<'r> {
    decoder: Decoder,
    results: &'r mut dyn Results,
    counters: &'r CounterSet,
    mask: Mask,
    /// Where the working directory of the process is.
    directory: PathBuf,
    /// Why a result was not taken, or how the machine has failed.
    error: Option<EngineError>,
    is_last: bool,
    /// The frame that ends the answer.
    end: Option<(u8, Vec<u8>)>,
}

/// How an input has ended, and the process if it can take another.
pub(super) type Exchanged = (Result<(), ProgramError>, Option<Process>);

impl<'t, 'r> Exchange<'t, 'r> {
    pub fn new(
        mut child: Child<'t>,
        directory: PathBuf,
        results: &'r mut dyn Results,
        counters: &'r CounterSet,
    ) -> Self {
        let answer = Answer {
            decoder: Decoder::default(),
            results,
            counters,
            mask: child.stderr().mask.clone(),
            directory,
            error: None,
            is_last: false,
            end: None,
        };
        Self {
            child,
            unsent: Vec::new(),
            answer,
        }
    }

    pub fn send(&mut self, kind: u8, bytes: &[u8]) -> Result<(), EngineError> {
        let written = frames::write(&mut self.unsent, kind, bytes);
        written.map_err(|source| EngineError::Output { source })?;
        if kind == END || self.unsent.len() >= PIECE_BYTES {
            let fed = self
                .child
                .feed(&self.unsent, &mut |it| self.answer.push(it));
            self.answer.checked(&self.child, fed)?;
            self.unsent.clear();
        }
        Ok(())
    }

    /// Ends the input, and waits for the end of the answer.
    pub fn finish(mut self, time_max: Duration) -> Result<Exchanged, EngineError> {
        let began = Instant::now();
        self.send(END, &[])?;
        let (mut child, mut answer) = (self.child, self.answer);
        let (kind, bytes) = loop {
            if let Some(end) = answer.end.take() {
                break end;
            }
            let runs = child.wait(&mut |it| answer.push(it));
            if began.elapsed() > time_max {
                let how = format!("took more than {} (-p timeout)", span(time_max));
                return Ok((Err(child.failed(&how)), None));
            }
            if !answer.checked(&child, runs)? {
                let early = child.failed("ended before its input was done");
                return Ok((child.finish(&mut |_| Ok(())).and(Err(early)), None));
            }
        };
        let ended = child.read_log().and_then(|()| match kind {
            DONE => Ok(()),
            REPORT => child.judge(&binary::decode(&bytes).map_err(|_| no_frame())?),
            _ => Err(child.failed(&String::from_utf8_lossy(&bytes))),
        });
        Ok((ended, child.detach().filter(|_| !answer.is_last)))
    }
}

impl Answer<'_> {
    fn push(&mut self, bytes: &[u8]) -> Result<(), ProgramError> {
        self.decoder.push(bytes, |kind, bytes| {
            match kind {
                FILE => {
                    let name = str::from_utf8(bytes);
                    let name = name.map_err(|_| ProgramError::new("a result's name is not UTF-8"));
                    self.error = self.results.begin(name?).err();
                }
                MODE => {
                    let mode = u32::from_le_bytes(bytes.try_into().map_err(|_| no_frame())?);
                    self.results.set_mode(mode);
                }
                DATA => {
                    let written = self.results.write_all(bytes);
                    self.error = written.err().map(|source| EngineError::Output { source });
                }
                BROKEN => {
                    let number = i32::from_le_bytes(bytes.try_into().map_err(|_| no_frame())?);
                    self.error = Some(disk_error(&self.directory, number));
                }
                LEFT => left_files::tell(bytes, self.counters, &self.mask),
                LAST => self.is_last = true,
                DONE | FAILED | REPORT => self.end = Some((kind, bytes.to_vec())),
                _ => return Err(no_frame()),
            }
            match self.error {
                Some(_) => Err(ProgramError::new("a result cannot be kept")),
                None => Ok(()),
            }
        })
    }

    /// Prefers the error of a result, which knows its cause. A full disk is no fault of the input,
    /// whether the launcher or the supervisor sees it first.
    fn checked<T>(
        &mut self,
        child: &Child<'_>,
        done: Result<T, ProgramError>,
    ) -> Result<T, EngineError> {
        if child.has_filled_disk() {
            return Err(disk_error(&self.directory, Errno::NOSPC.raw_os_error()));
        }
        done.map_err(|source| self.error.take().unwrap_or(EngineError::Program { source }))
    }
}

fn disk_error(directory: &Path, os_error: i32) -> EngineError {
    EngineError::Storage {
        usage: StorageUse::Command,
        path: directory.to_owned(),
        source: io::Error::from_raw_os_error(os_error),
    }
}
