//! A disk whose power is cut again and again while one writer after the other uses it.

use std::path::Path;
use std::time::{Duration, Instant};

use tempfile::TempDir;
use vivat_testkit::dice::Dice;
use vivat_testkit::lossy_fs::{CAPACITY_BYTES, Cut, CutReport, Fault, LossyFs};

use super::diary::Told;
use super::state::{Operation, State, operations_included};
use super::subject::Kind;
use super::writer::{Process, WriterInstructions};

/// Most file system operations before a cut. Some cuts hit the opening of the store.
const OPERATIONS_BEFORE_CUT_MAX: u64 = 200;
/// The same for writers of large batches: segments must have been overwritten by then.
const BULK_OPERATIONS_BEFORE_CUT_MAX: u64 = 2_000;
/// Opening a store with a few segments takes about this many file system operations.
const OPENING_OPERATIONS_MAX: u64 = 100;
/// How often the power fails again before a store gets time to write.
const RECOVERIES_IN_A_ROW: u64 = 4;
/// More operations than a writer has time for.
const OPERATIONS: u64 = 10_000;
/// How many failures end a writer that must continue after errors.
const FAILURES: u64 = 50;
/// How many acknowledgements show that a store works.
const SOME: u64 = 20;
const DEADLINE: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(20);

/// Totals of one or more lives. They show that the cuts had an effect.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Totals {
    pub cuts: u64,
    /// Cuts that lost a write or a name.
    pub cuts_that_took: u64,
    /// Cuts that tore a write.
    pub torn: u64,
    pub lost_bytes: u64,
    pub acknowledged: u64,
    /// Disks that did not open any more.
    pub refused: u64,
    /// Those of them that had held acknowledged writes.
    pub refused_with_data: u64,
}

impl Totals {
    pub fn add(&mut self, other: Self) {
        self.cuts += other.cuts;
        self.cuts_that_took += other.cuts_that_took;
        self.torn += other.torn;
        self.lost_bytes += other.lost_bytes;
        self.acknowledged += other.acknowledged;
        self.refused += other.refused;
        self.refused_with_data += other.refused_with_data;
    }

    fn add_cut(&mut self, report: CutReport) {
        self.cuts += 1;
        self.cuts_that_took += u64::from(report.took_something());
        self.torn += u64::from(report.torn_kept_bytes.is_some_and(|bytes| bytes > 0));
        self.lost_bytes += report.lost_bytes;
    }
}

/// A store on a disk that loses its power.
pub struct PowerCutRun {
    kind: Kind,
    dice: Dice,
    fs: LossyFs,
    diaries: TempDir,
    backing: TempDir,
    _mount_point: TempDir,
    writers: u64,
    /// Counts the disks that were lost and replaced.
    disk: u64,
    /// What a writer found and synced when it opened the store.
    before: State,
    /// The operations that writers started since then.
    operations: Vec<Operation>,
    acknowledged: usize,
    /// The cut that ended the last writer, if its power was cut.
    last_cut: Option<CutReport>,
    /// The cut that ended the writer before it.
    former_cut: Option<CutReport>,
    totals: Totals,
}

impl PowerCutRun {
    pub fn new(kind: Kind, seed: u64) -> Self {
        let backing = tempfile::tempdir().unwrap();
        let mount_point = tempfile::tempdir().unwrap();
        let fs = LossyFs::mount(backing.path(), mount_point.path(), CAPACITY_BYTES).unwrap();
        Self {
            kind,
            dice: Dice::new(seed),
            fs,
            diaries: tempfile::tempdir().unwrap(),
            backing,
            _mount_point: mount_point,
            writers: 0,
            disk: 0,
            before: State::default(),
            operations: Vec::new(),
            acknowledged: 0,
            last_cut: None,
            former_cut: None,
            totals: Totals::default(),
        }
    }

    /// Cuts the power this many times, and then checks the disk once more.
    ///
    /// # Errors
    ///
    /// Returns what was wrong on the disk.
    pub fn live(mut self, cuts: u64) -> Result<Totals, String> {
        while self.totals.cuts < cuts {
            let operations = self.dice.up_to(self.operations_max());
            self.write_until_cut(operations)?;
        }
        self.check_disk()?;
        Ok(self.totals)
    }

    /// Starts a writer, and cuts its power after this many file system operations. Returns true if
    /// it had opened the store by then.
    fn write_until_cut(&mut self, operations: u64) -> Result<bool, String> {
        let seed = self.dice.roll();
        let cut = match self.dice.up_to(3) {
            0 => Cut::Drop,
            1 => Cut::Reorder { seed },
            _ => Cut::Torn { seed },
        };
        match cut {
            // A segment is most likely lost just before a sync.
            Cut::Reorder { .. } if self.kind.is_bulky() => self.fs.arm_before_sync(operations, cut),
            Cut::Drop | Cut::Reorder { .. } => self.fs.arm(operations, cut),
            Cut::Torn { .. } => self.fs.arm_before_sync(operations, cut),
        }
        self.write_until_armed_cut()
    }

    fn write_until_armed_cut(&mut self) -> Result<bool, String> {
        let order = self.order(OPERATIONS, 0);
        let told = self.write(&order);
        self.judge(&told)?;
        if self.last_cut.is_some() {
            self.fs.remount().unwrap();
        } else if told.found.is_none() {
            self.begin_anew();
        } else {
            let stderr = order.stderr();
            let story = self.story(&format!("the writer ended with power on: {stderr}"));
            // Without the limit a cut can lose a page, which sled misses only at a later write.
            let may_lack_a_page = self.kind == Kind::Unlimited && self.former_cut.is_some();
            assert!(may_lack_a_page, "{story}");
            return Err(story);
        }
        Ok(told.found.is_some())
    }

    /// Cuts the power this many times while a store with data recovers from the cut before.
    ///
    /// # Errors
    ///
    /// Returns what was wrong on the disk.
    pub fn live_through_recoveries(mut self, cuts: u64) -> Result<Totals, String> {
        let mut recoveries_cut = 0;
        while recoveries_cut < cuts && self.totals.refused == 0 {
            // The first recovery after this cut has new segments to read, and old ones to erase.
            let operations = self.dice.up_to(self.operations_max());
            self.write_until_cut(OPENING_OPERATIONS_MAX + operations)?;
            for _ in 0..RECOVERIES_IN_A_ROW {
                let operations = self.dice.up_to(OPENING_OPERATIONS_MAX);
                let has_opened = self.write_until_cut(operations)?;
                recoveries_cut += u64::from(!has_opened);
            }
        }
        self.check_disk()?;
        Ok(self.totals)
    }

    /// Writes a new log, and cuts its recovery again and again, each time one step later.
    ///
    /// # Errors
    ///
    /// Returns what was wrong on the disk.
    pub fn cut_each_step_of_recovery(mut self, seed: u64, writes: u64) -> Result<Totals, String> {
        let order = WriterInstructions {
            seed,
            ..self.order(writes, 0)
        };
        let told = self.write(&order);
        self.judge(&told)?;
        for operations in 0.. {
            self.fs.arm(operations, Cut::Drop);
            if self.write_until_armed_cut()? || self.totals.refused > 0 {
                break;
            }
        }
        Ok(self.totals)
    }

    fn operations_max(&self) -> u64 {
        if self.kind.is_bulky() {
            BULK_OPERATIONS_BEFORE_CUT_MAX
        } else {
            OPERATIONS_BEFORE_CUT_MAX
        }
    }

    /// Opens the store without writing to it, and checks what it holds.
    fn check_disk(&mut self) -> Result<(), String> {
        let order = self.order(0, 0);
        let told = self.write(&order);
        self.judge(&told)
    }

    /// Continues with an empty disk, because the replica is lost.
    fn begin_anew(&mut self) {
        self.disk += 1;
        self.before = State::default();
        self.operations.clear();
        self.acknowledged = 0;
    }

    /// Lets one sync fail and then cuts the power: after this many file system operations, or once
    /// the store has stopped or continued. Returns true if the store continued, which it must not
    /// (S13).
    ///
    /// # Errors
    ///
    /// Returns what was wrong on the disk.
    pub fn live_with_a_failed_sync(mut self, cut_after: Option<u64>) -> Result<bool, String> {
        let order = self.order(OPERATIONS, FAILURES);
        let mut writer = order.start();
        let acknowledged = || Told::read(&order.diary).acknowledgements;
        wait_until(|| acknowledged() >= SOME);
        self.fs.set_fault(Some(Fault::SyncFails));
        wait_until(|| self.fs.counters().faults > 0);
        self.fs.set_fault(None);
        if let Some(operations) = cut_after {
            self.fs.arm(operations, Cut::Drop);
        }
        let before = acknowledged();
        let mut goes_on = false;
        wait_until(|| {
            goes_on = acknowledged() >= before + SOME;
            let is_cut = self.fs.wait_for_cut(Duration::ZERO).is_some();
            goes_on || is_cut || writer.has_ended()
        });
        writer.kill();
        let armed = self.fs.wait_for_cut(Duration::ZERO);
        self.last_cut = armed.or_else(|| self.fs.power_cut(Cut::Drop).ok());
        self.judge(&Told::read(&order.diary))?;
        self.fs.remount().unwrap();
        self.check_disk()?;
        Ok(goes_on)
    }

    fn order(&mut self, operations: u64, failures: u64) -> WriterInstructions {
        self.writers += 1;
        WriterInstructions {
            kind: self.kind,
            // The folders above it do not exist yet. Their names must survive a cut, too.
            directory: self
                .fs
                .mount_point()
                .join(format!("disk-{}/vivat/raft", self.disk)),
            diary: self.diaries.path().join(self.writers.to_string()),
            seed: self.dice.roll(),
            first_write: self.writers * 1_000_000,
            operations,
            failures,
        }
    }

    /// Lets a writer work until its power is cut or it exits.
    fn write(&mut self, order: &WriterInstructions) -> Told {
        self.former_cut = self.last_cut;
        let mut writer = order.start();
        self.last_cut = self.wait(&mut writer);
        // Without power the process must not continue. It may have exited already.
        writer.kill();
        // The cut may have come with the process's last call, after the check above.
        self.last_cut = self.last_cut.or(self.fs.wait_for_cut(Duration::ZERO));
        if let Some(report) = self.last_cut {
            self.totals.add_cut(report);
        }
        Told::read(&order.diary)
    }

    fn wait(&self, writer: &mut Process) -> Option<CutReport> {
        let end = Instant::now() + DEADLINE;
        loop {
            if let Some(report) = self.fs.wait_for_cut(POLL) {
                return Some(report);
            }
            if writer.has_ended() {
                return None;
            }
            assert!(Instant::now() < end, "the writer neither wrote nor ended");
        }
    }

    /// Checks that a writer found everything that earlier ones had acknowledged.
    fn judge(&mut self, told: &Told) -> Result<(), String> {
        self.totals.acknowledged += told.acknowledgements;
        if let Some(wrong) = &told.wrong
            && self.last_cut.is_none()
        {
            return Err(self.story(&format!("the store opened and is wrong: {wrong}")));
        }
        let Some(found) = &told.found else {
            // Without power nothing opens. If there was power, this disk is lost.
            if self.last_cut.is_none() {
                let reason = told.refused.as_deref().unwrap_or("without a word");
                eprintln!(
                    "LOST DISK: {}",
                    self.story(&format!("refused to open: {reason}"))
                );
                self.totals.refused += 1;
                let had_data = self.acknowledged > 0 || self.before != State::default();
                self.totals.refused_with_data += u64::from(had_data);
            }
            return Ok(());
        };
        let included =
            operations_included(&self.before, &self.operations, self.acknowledged, found);
        if included.is_none() {
            return Err(self.story(&format!("after the cut there is {found:?}")));
        }
        self.before = found.clone();
        self.operations.clone_from(&told.operations);
        self.acknowledged = told.acknowledged;
        Ok(())
    }

    /// Describes what led to a failure.
    fn story(&self, end: &str) -> String {
        let mut files = Vec::new();
        list(self.backing.path(), &mut files);
        format!(
            "{:?}, writer {}\nbefore: {:?}\nthen: {:?}\nof these, {} are acknowledged\n\
             former cut: {:?}\nlast cut: {:?}\nfiles: {files:?}\n{end}",
            self.kind,
            self.writers,
            self.before,
            self.operations,
            self.acknowledged,
            self.former_cut,
            self.last_cut,
        )
    }
}

fn wait_until(mut happened: impl FnMut() -> bool) {
    let end = Instant::now() + DEADLINE;
    while !happened() {
        assert!(Instant::now() < end, "what was waited for did not happen");
        std::thread::sleep(POLL);
    }
}

/// Lists the files below a folder with their sizes.
fn list(folder: &Path, files: &mut Vec<String>) {
    let entries = std::fs::read_dir(folder).unwrap().map(Result::unwrap);
    for entry in entries {
        let path = entry.path();
        if path.is_dir() {
            list(&path, files);
        } else {
            let name = entry.file_name();
            files.push(format!(
                "{} {}",
                name.display(),
                entry.metadata().unwrap().len()
            ));
        }
    }
}
