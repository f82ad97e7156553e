//! The process that writes: it opens the store, reports what it found, and continues until its disk
//! is dead.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

use vivat_master::storage::{Done, Record};
use vivat_shared::shown::with_sources;
use vivat_testkit::dice::Dice;
use vivat_testkit::failpoints::{self, Orders};

use super::diary::Diary;
use super::state::{Operation, State};
use super::subject::{Kind, Subject, record};

/// Sets the store's limit on what is written between two syncs.
const UNSYNCED_BYTES: &str = "VIVAT_LOG_UNSYNCED_BYTES";
const ENVIRONMENT: &str = "POWER_CUT_WRITER";
/// The test that acts as the writer if the environment variable is set.
const TEST: &str = "process_that_writes_until_its_disk_dies";
/// The bytes of a record before its pattern: its index and write.
const HEAD_BYTES: usize = 16;
/// The size of a record that is split into many chunks.
const LARGE_BYTES: u64 = 60_000;
/// Most large records in one append of a bulk writer. They fill three segments of the database.
const BULK_RECORDS_MAX: u64 = 50;
/// How many records a bulk writer keeps.
const BULK_RECORDS_KEPT: u64 = 80;
/// No operation takes this long on a disk in memory.
const DEADLINE: Duration = Duration::from_secs(60);
/// Pause between two checks of the store while an outcome is awaited.
const POLL: Duration = Duration::from_millis(10);

/// The instructions for a writer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WriterInstructions {
    pub kind: Kind,
    pub directory: PathBuf,
    pub diary: PathBuf,
    pub seed: u64,
    /// The number of its first write.
    pub first_write: u64,
    /// The most operations that it does.
    pub operations: u64,
    /// How many operations may fail before it gives up.
    pub failures: u64,
}

impl WriterInstructions {
    /// Starts the process.
    pub fn start(&self) -> Process {
        self.start_with(None)
    }

    /// Starts the process, with orders for its failpoints if there are any.
    pub fn start_with(&self, orders: Option<&Orders>) -> Process {
        let words = [
            self.kind.word().to_owned(),
            self.seed.to_string(),
            self.first_write.to_string(),
            self.operations.to_string(),
            self.failures.to_string(),
            self.diary.to_str().unwrap().to_owned(),
            self.directory.to_str().unwrap().to_owned(),
        ];
        let mut command = Command::new(std::env::current_exe().unwrap());
        command
            .args([TEST, "--exact", "--nocapture"])
            .env(ENVIRONMENT, words.join("\n"))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(File::create(self.stderr_file()).unwrap());
        if self.kind == Kind::Unlimited {
            command.env(UNSYNCED_BYTES, usize::MAX.to_string());
        }
        if let Some(orders) = orders {
            command.env(failpoints::VARIABLE, orders.file());
        }
        Process(command.spawn().unwrap())
    }

    /// Returns the errors and panics that the process has printed.
    pub fn stderr(&self) -> String {
        fs::read_to_string(self.stderr_file()).unwrap()
    }

    fn stderr_file(&self) -> PathBuf {
        self.diary.with_extension("stderr")
    }

    fn from_environment() -> Option<Self> {
        let text = std::env::var(ENVIRONMENT).ok()?;
        let words: Vec<&str> = text.split('\n').collect();
        let &[
            kind,
            seed,
            first_write,
            operations,
            failures,
            diary,
            directory,
        ] = &words[..]
        else {
            panic!("{ENVIRONMENT}={text}");
        };
        Some(Self {
            kind: Kind::of(kind).unwrap(),
            seed: seed.parse().unwrap(),
            first_write: first_write.parse().unwrap(),
            operations: operations.parse().unwrap(),
            failures: failures.parse().unwrap(),
            diary: Path::new(diary).to_owned(),
            directory: Path::new(directory).to_owned(),
        })
    }
}

/// A writer process. It is killed when this is dropped.
#[derive(Debug)]
pub struct Process(Child);

impl Process {
    pub fn has_ended(&mut self) -> bool {
        self.0.try_wait().unwrap().is_some()
    }

    /// Returns how the process exited, if it did.
    pub fn exit_status(&mut self) -> Option<ExitStatus> {
        self.0.try_wait().unwrap()
    }

    /// Kills the process, unless it has exited already.
    pub fn kill(&mut self) {
        self.0.kill().ok();
        self.0.wait().ok();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Runs the writer if this process was started for that.
pub fn run_if_asked() {
    let Some(order) = WriterInstructions::from_environment() else {
        return;
    };
    let diary = Arc::new(Diary::open(&order.diary));
    let store = match order.kind.open(&order.directory) {
        Ok(store) => store,
        Err(problem) => return diary.refused(&problem),
    };
    match store.found() {
        Ok(state) => {
            diary.found(&state);
            let gives_up = order.failures == 0;
            let store = Writer::new(order, diary, store, state).run();
            if gives_up && store.has_failed() {
                // Exit like a master, which closes nothing in order after a failure.
                std::process::exit(0);
            }
        }
        Err(problem) => diary.wrong(&problem),
    }
}

struct Writer {
    order: WriterInstructions,
    diary: Arc<Diary>,
    store: Box<dyn Subject>,
    /// The state that results once every started operation is done.
    state: State,
    dice: Dice,
    begun: usize,
    next_write: u64,
}

impl Writer {
    fn new(
        order: WriterInstructions,
        diary: Arc<Diary>,
        store: Box<dyn Subject>,
        state: State,
    ) -> Self {
        Self {
            dice: Dice::new(order.seed),
            next_write: order.first_write,
            order,
            diary,
            store,
            state,
            begun: 0,
        }
    }

    /// Runs until it has done all operations, or too many of them failed.
    fn run(mut self) -> Box<dyn Subject> {
        let mut failures = 0;
        let (told, outcomes) = channel();
        let mut waiting = 0_u32;
        for _ in 0..self.order.operations {
            waiting += u32::from(self.step(&told));
            // Wait after most operations, so that they are mostly done one by one.
            if self.dice.chance(60) {
                while waiting > 0 {
                    waiting -= 1;
                    match self.wait(&outcomes) {
                        Some(true) => {}
                        Some(false) if failures < self.order.failures => failures += 1,
                        Some(false) | None => return self.store,
                    }
                }
            }
        }
        self.store
    }

    /// Returns the next outcome. Returns `None` if the store failed without one, or took so long
    /// that the parent process reports it.
    fn wait(&self, outcomes: &Receiver<bool>) -> Option<bool> {
        let end = Instant::now() + DEADLINE;
        while Instant::now() < end {
            let failed = self.store.has_failed();
            match outcomes.recv_timeout(POLL) {
                Ok(outcome) => return Some(outcome),
                Err(_) if failed => return None,
                Err(_) => {}
            }
        }
        None
    }

    /// Starts one operation. Returns true if it will be acknowledged.
    fn step(&mut self, told: &Sender<bool>) -> bool {
        let operation = self.choose();
        self.diary.begin(&operation);
        self.state.apply(&operation);
        self.begun += 1;
        let diary = self.diary.clone();
        let number = self.begun;
        let told = told.clone();
        let done: Done = Box::new(move |outcome| {
            match &outcome {
                Ok(()) => diary.acknowledged(number),
                Err(error) => eprintln!("operation {number}: {}", with_sources(&**error)),
            }
            told.send(outcome.is_ok()).ok();
        });
        match operation {
            Operation::Append {
                first,
                count,
                write,
            } => {
                let records = (first..first + count)
                    .map(|index| record(index, write, self.size()))
                    .collect();
                self.store.write_records(records, done);
                true
            }
            Operation::Vote(vote) => {
                self.store.write_vote(vote, done);
                true
            }
            Operation::Truncate(last) => {
                self.store.remove_after(last);
                false
            }
            Operation::Purge(upto) => {
                self.store.remove_upto(upto);
                false
            }
        }
    }

    fn choose(&mut self) -> Operation {
        if self.order.kind.only_votes() {
            return Operation::Vote(self.state.vote.map_or(1, |vote| vote + 1));
        }
        let next = self.state.next();
        let kept = self.state.records.len() as u64;
        if self.dice.chance(20) {
            self.store.write_hint(next - 1);
        }
        if self.order.kind.is_bulky() {
            return self.choose_bulk(next, kept);
        }
        match self.dice.up_to(99) {
            0..=14 => Operation::Vote(self.state.vote.map_or(1, |vote| vote + 1)),
            15..=22 if kept > 1 => {
                Operation::Truncate(next - 1 - self.dice.between(1, kept.min(5) - 1))
            }
            23..=30 if kept > 10 => {
                let first = next - kept;
                Operation::Purge(self.dice.between(first, next - 2))
            }
            _ => {
                self.next_write += 1;
                Operation::Append {
                    first: next,
                    count: self.dice.between(1, 5),
                    write: self.next_write - 1,
                }
            }
        }
    }

    fn choose_bulk(&mut self, next: u64, kept: u64) -> Operation {
        if kept > BULK_RECORDS_KEPT {
            return Operation::Purge(next - 1 - self.dice.between(1, BULK_RECORDS_KEPT / 4));
        }
        self.next_write += 1;
        Operation::Append {
            first: next,
            count: self.dice.between(1, BULK_RECORDS_MAX),
            write: self.next_write - 1,
        }
    }

    fn size(&mut self) -> usize {
        let percent = if self.order.kind.is_bulky() { 80 } else { 10 };
        let most = if self.dice.chance(percent) {
            LARGE_BYTES
        } else {
            300
        };
        usize::try_from(self.dice.up_to(most)).unwrap()
    }
}

/// Returns bytes that only this write stores at this index.
pub fn pattern(index: u64, write: u64, bytes: usize) -> Vec<u8> {
    let mut content = Vec::with_capacity(HEAD_BYTES + bytes);
    content.extend_from_slice(&index.to_be_bytes());
    content.extend_from_slice(&write.to_be_bytes());
    let mut dice = Dice::new(index ^ (write << 32));
    while content.len() < HEAD_BYTES + bytes {
        content.extend_from_slice(&dice.roll().to_be_bytes());
    }
    content.truncate(HEAD_BYTES + bytes);
    content
}

/// Returns which write stored a record.
///
/// # Errors
///
/// Returns an error if no write did.
pub fn write_of(record: &Record) -> Result<u64, String> {
    let unwritten = || format!("record {} is what nobody wrote", record.index);
    let head = record.bytes.get(8..HEAD_BYTES).ok_or_else(unwritten)?;
    let write = u64::from_be_bytes(head.try_into().map_err(|_| unwritten())?);
    let bytes = record.bytes.len() - HEAD_BYTES;
    let is_ours = pattern(record.index, write, bytes) == record.bytes;
    is_ours.then_some(write).ok_or_else(unwritten)
}
