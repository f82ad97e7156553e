//! The log of an attempt: what its commands write to standard error. It is kept on the worker's
//! disk while the attempt runs, and stored as a block of a dataset when the attempt ends.
//!
//! The size of a log is limited. The first half holds the beginning. The newest text goes to two
//! files that are overwritten in turn, so that the end is always kept and the middle is lost. An
//! error here never makes an attempt fail.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;
use serde_json::json;
use vivat_engine::activity;
use vivat_exec::Mask;
use vivat_files::rules::Rules;
use vivat_mapreduce::Host;
use vivat_shared::attempt::{Outcome, SkippedRecord};
use vivat_shared::commands::CommandRules;
use vivat_shared::compat;
use vivat_shared::dataset::ReplicatedBlock;
use vivat_shared::failed_inputs::FailedInputs;
use vivat_shared::ids::{AttemptId, BlockId};
use vivat_shared::limits::{LOG_BYTES_MAX, OUTPUT_TAIL_BYTES_MAX, STREAM_CHUNK_BYTES};
use vivat_shared::logs::{AttemptLog, failed_inputs_block, log_block};
use vivat_shared::resources::Allocation;
use vivat_store::Retention;

use super::masks::MaskedSecrets;
use super::services::Services;
use super::slot::Slot;
use crate::held::{Grant, LogEnd, StartedAttempt, StatusLine};

/// Maximum size of the head, the file with the log's beginning.
const HEAD_BYTES_MAX: u64 = LOG_BYTES_MAX / 2;
/// Maximum size of each of the two tail files. Leaves room for the line that marks the gap.
const TURN_BYTES_MAX: u64 = LOG_BYTES_MAX / 4 - GAP_BYTES_MAX;
/// Limit of the line that says how much is left out.
const GAP_BYTES_MAX: u64 = 128;
/// Maximum size of the list of failed inputs. Masters count it as part of the log.
const LIST_BYTES_MAX: u64 = LOG_BYTES_MAX / 2;
/// The files of a log: the head, and the two tail files that are written in turn.
pub(crate) const FILES: [&str; 3] = ["log-head", "log-even", "log-odd"];

/// The log of a running attempt.
#[derive(Debug)]
pub(crate) struct KeptLog {
    attempt: AttemptId,
    directory: PathBuf,
    status: Arc<StatusLine>,
    /// The newest text, which others can read while the attempt runs.
    end: Arc<LogEnd>,
    rules: Arc<Rules>,
    allocation: Arc<Allocation>,
    pub(crate) secrets: MaskedSecrets,
    has_lacked_memory: AtomicBool,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// Total bytes written.
    bytes: u64,
    /// Bytes in the current tail file.
    turn_bytes: u64,
    /// How many times the tail files were rotated.
    turns: u64,
    /// The file that is being written, by its index in [`FILES`].
    open: Option<(usize, File)>,
    /// A write failed. From now on only the end is kept.
    broken: bool,
    /// The block that lists failed inputs, or nothing.
    failed_inputs: Vec<u8>,
}

impl KeptLog {
    /// Returns true if a command has needed more memory than this worker allows.
    pub(crate) fn has_lacked_memory(&self) -> bool {
        self.has_lacked_memory.load(Ordering::Relaxed)
    }

    /// Creates an empty log. Its files are created in the directory with the first write.
    fn new(
        attempt: AttemptId,
        directory: PathBuf,
        status: Arc<StatusLine>,
        end: Arc<LogEnd>,
        rules: Arc<Rules>,
    ) -> Self {
        Self {
            attempt,
            directory,
            status,
            end,
            rules,
            allocation: Arc::default(),
            secrets: MaskedSecrets::default(),
            has_lacked_memory: false.into(),
            state: Mutex::default(),
        }
    }

    /// Begins the log of an attempt that a slot has just taken.
    pub(crate) fn begin(services: &Services, started: &StartedAttempt, slot: &Slot) -> Self {
        let grant = &started.grant;
        let mut log = Self::new(
            grant.attempt,
            services.dir.slot_scratch_path(slot.cell),
            grant.status.clone(),
            grant.log_end.clone(),
            Arc::clone(services.rules(grant)),
        );
        log.allocation = started.allocation.clone();
        log.secrets =
            services
                .masks
                .attach(grant.attempt.job(), services.secrets(grant), &grant.spec);
        log
    }

    /// Returns the end of the text, for the report of a failure.
    fn tail(&self) -> String {
        let tail = self.end.get(OUTPUT_TAIL_BYTES_MAX);
        String::from_utf8_lossy(&tail).into_owned()
    }

    /// Keeps the list of failed inputs. A list that is too long loses its logs, and then its end.
    pub(crate) fn list_failed_inputs(&self, mut failed: FailedInputs) {
        // The list follows the block of the text, so there must be some text.
        let count = failed.inputs.len();
        let job = self.attempt.job();
        self.log(
            format!("vivat: {count} of this task's inputs failed: `vivat job failures {job}`\n")
                .as_bytes(),
        );

        let mut text = compat::failed_inputs_text(&json!(failed).to_string());
        while text.len() as u64 > LIST_BYTES_MAX {
            if failed.inputs.iter().all(|input| input.log.is_empty()) {
                failed.inputs.truncate(failed.inputs.len() / 2);
            }
            for input in &mut failed.inputs {
                input.log.clear();
            }
            text = compat::failed_inputs_text(&json!(failed).to_string());
        }
        self.state.lock().failed_inputs = text.into_bytes();
    }

    /// Masks the samples of bad records. A command may have written them in an earlier step.
    fn mask_records(&self, records: &mut [SkippedRecord]) {
        for record in records {
            // Both are cut already, perhaps inside a value.
            let mask = Mask::for_commands(self);
            record.bytes = mask.bytes(&record.bytes);
            record.problem = self.secrets.mask(&mask.text(&record.problem));
        }
    }

    /// Returns the total number of bytes written.
    pub(crate) fn bytes(&self) -> u64 {
        self.state.lock().bytes
    }

    /// Returns the text that was kept, and whether something is missing.
    fn text(&self) -> io::Result<(Vec<u8>, bool)> {
        let mut state = self.state.lock();
        state.open = None;
        let mut text = Vec::new();
        let mut kept = self.read(0, &mut text)?;
        let head_end = text.len();
        if state.bytes > HEAD_BYTES_MAX {
            if let Some(turn) = state.turns.checked_sub(1) {
                kept += self.read(turn_file(turn), &mut text)?;
            }
            kept += self.read(turn_file(state.turns), &mut text)?;
        }
        let missing = state.bytes.saturating_sub(kept);
        if missing > 0 {
            let gap = format!("\n... {missing} bytes are left out here ...\n");
            text.splice(head_end..head_end, gap.into_bytes());
        }
        Ok((text, missing > 0))
    }

    /// Appends the content of a file to `text`, if the file exists.
    fn read(&self, file: usize, text: &mut Vec<u8>) -> io::Result<u64> {
        match File::open(self.directory.join(FILES[file])) {
            Ok(mut file) => Ok(file.read_to_end(text)? as u64),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(0),
            Err(error) => Err(error),
        }
    }
}

fn turn_file(turns: u64) -> usize {
    if turns.is_multiple_of(2) { 1 } else { 2 }
}

impl State {
    fn append(&mut self, directory: &Path, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            let (file, room) = if self.bytes < HEAD_BYTES_MAX {
                (0, HEAD_BYTES_MAX - self.bytes)
            } else {
                if self.turn_bytes >= TURN_BYTES_MAX {
                    self.turn_bytes = 0;
                    self.turns += 1;
                    self.open = None;
                }
                (turn_file(self.turns), TURN_BYTES_MAX - self.turn_bytes)
            };
            let room = usize::try_from(room).unwrap_or(usize::MAX).min(bytes.len());
            let (now, rest) = bytes.split_at(room);
            let out = match &mut self.open {
                Some((open, out)) if *open == file => out,
                open => {
                    let created = File::create(directory.join(FILES[file]))?;
                    &mut open.insert((file, created)).1
                }
            };
            out.write_all(now)?;
            if file > 0 {
                self.turn_bytes += now.len() as u64;
            }
            self.bytes += now.len() as u64;
            bytes = rest;
        }
        Ok(())
    }
}

impl Host for KeptLog {
    fn note_memory_shortage(&self) {
        self.has_lacked_memory.store(true, Ordering::Relaxed);
    }

    fn attempt(&self) -> Option<AttemptId> {
        Some(self.attempt)
    }

    fn log(&self, bytes: &[u8]) {
        activity::advance();
        self.end.push(bytes);
        let mut state = self.state.lock();
        // Bytes that cannot be written count too: `end` has them.
        let bytes_after = state.bytes + bytes.len() as u64;
        if !state.broken
            && let Err(error) = state.append(&self.directory, bytes)
        {
            let attempt = self.attempt;
            tracing::warn!(%attempt, error = %error, "cannot write an attempt's log");
            state.broken = true;
        }
        state.bytes = bytes_after;
    }

    fn status(&self, text: &str) {
        tracing::debug!(attempt = %self.attempt, status = text, "an attempt's status");
        activity::advance();
        self.status.set(text);
    }

    fn rules(&self) -> &CommandRules {
        &self.rules.commands
    }

    fn allocation(&self) -> &Allocation {
        &self.allocation
    }

    fn environments(&self) -> Option<&Path> {
        self.rules.environments.as_deref()
    }

    fn secret_variables(&self) -> Result<BTreeMap<String, String>, String> {
        self.secrets.variables()
    }

    fn masked_texts(&self) -> Arc<[String]> {
        self.secrets.masked_texts()
    }

    fn secret_paths(&self) -> Vec<PathBuf> {
        self.rules.closed_to_commands()
    }
}

impl Drop for KeptLog {
    fn drop(&mut self) {
        self.end.clear();
        if self.bytes() > 0 {
            for file in FILES {
                // If it cannot be removed, the slot's next log overwrites it.
                let _missing = fs::remove_file(self.directory.join(file));
            }
        }
    }
}

/// Stores an attempt's log and puts a reference to it into the outcome. Masks its bad records.
pub(crate) fn keep_log(services: &Services, grant: &Grant, log: &KeptLog, outcome: &mut Outcome) {
    let place = match outcome {
        Outcome::Mapped {
            log: place,
            skipped,
            ..
        }
        | Outcome::Reduced {
            log: place,
            skipped,
            ..
        } => {
            log.mask_records(skipped);
            place
        }
        Outcome::Failed(failure) => {
            if failure.output_tail.is_empty() {
                failure.output_tail = log.tail();
            }
            &mut failure.log
        }
        Outcome::Planned { .. }
        | Outcome::Staged(_)
        | Outcome::Outdated { .. }
        | Outcome::Closed { .. }
        | Outcome::Committed
        | Outcome::Notified
        | Outcome::Killed
        | Outcome::HandedBack => return,
    };
    if log.bytes() == 0 {
        return;
    }
    match store_log(services, grant, log) {
        Ok(stored) => *place = Some(stored),
        Err(error) => tracing::warn!(
            attempt = %grant.attempt,
            error = %error,
            "an attempt's log cannot be stored"
        ),
    }
}

fn store_log(services: &Services, grant: &Grant, log: &KeptLog) -> io::Result<AttemptLog> {
    let (mut text, mut truncated) = log.text()?;
    let list = std::mem::take(&mut log.state.lock().failed_inputs);
    if (text.len() + list.len()) as u64 > LOG_BYTES_MAX {
        text.truncate(text.len() - list.len());
        truncated = true;
    }

    let mut blocks = vec![store_log_block(
        services,
        grant,
        log_block(grant.attempt, 0),
        text,
    )?];
    if !list.is_empty() {
        blocks.push(store_log_block(
            services,
            grant,
            failed_inputs_block(grant.attempt),
            list,
        )?);
    }
    Ok(AttemptLog {
        bytes: log.bytes(),
        truncated,
        blocks,
    })
}

fn store_log_block(
    services: &Services,
    grant: &Grant,
    id: BlockId,
    text: Vec<u8>,
) -> io::Result<ReplicatedBlock> {
    let replicator = services.replicator(grant, Retention::Lasting);
    let bytes = text.len() as u64;
    let mut text = Bytes::from(text);
    let writing = async {
        let mut block = replicator.begin(id, 0, bytes, bytes).await?;
        while !text.is_empty() {
            let piece = text.split_to(text.len().min(STREAM_CHUNK_BYTES));
            block.output.write(piece).await.map_err(io::Error::other)?;
        }
        replicator.finish(block).await
    };
    services
        .blocks
        .wait(writing, &grant.stopped)
        .ok_or_else(|| io::Error::other("the attempt was stopped"))?
}

#[cfg(test)]
mod tests {
    use vivat_shared::files::OpenFiles;

    use super::*;

    fn kept(directory: &Path) -> KeptLog {
        let rules = Rules::new(
            CommandRules::default(),
            Vec::new(),
            OpenFiles::all(),
            directory,
            1,
        );
        let attempt = "job-1.0.0.map-0.1".parse().unwrap();
        KeptLog::new(
            attempt,
            directory.to_owned(),
            Arc::default(),
            Arc::default(),
            Arc::new(rules),
        )
    }

    #[test]
    fn log_that_fits_is_kept_whole() {
        let directory = tempfile::tempdir().unwrap();
        let log = kept(directory.path());
        assert_eq!(log.tail(), "");
        log.log(b"one\n");
        log.log(b"two\xFF\n");
        assert_eq!(log.text().unwrap(), (b"one\ntwo\xFF\n".to_vec(), false));
        assert_eq!(log.tail(), "one\ntwo\u{FFFD}\n");
        drop(log);
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
    }

    #[test]
    fn beginning_and_end_of_a_log_without_bound_are_kept() {
        let directory = tempfile::tempdir().unwrap();
        let log = kept(directory.path());
        let lines: u64 = 3 * LOG_BYTES_MAX / 1_000;
        for line in 0..lines {
            log.log(format!("{line:0>999}\n").as_bytes());
        }
        let (text, truncated) = log.text().unwrap();
        assert!(truncated);
        assert!(text.len() as u64 <= LOG_BYTES_MAX, "{}", text.len());
        assert!(text.len() as u64 >= HEAD_BYTES_MAX + TURN_BYTES_MAX);
        let text = String::from_utf8(text).unwrap();
        assert!(text.starts_with(&format!("{:0>999}\n", 0)));
        assert!(text.ends_with(&format!("{:0>999}\n", lines - 1)));
        let gap = text.find("bytes are left out here").unwrap() as u64;
        assert!(gap.abs_diff(HEAD_BYTES_MAX) < 1_000, "{gap}");
        assert!(log.tail().len() <= OUTPUT_TAIL_BYTES_MAX);
        assert!(log.tail().ends_with(&format!("{}\n", lines - 1)));
    }
}
