//! Combines small files, so that a task reads many of them.
//!
//! A task has a fixed cost, which a job with 100,000 tiny files would pay 100,000 times. A mapper
//! that is a process costs much more, so it gets several files even if there are few.

use vivat_engine::Executable;
use vivat_shared::attempt::{InputFile, InputOrigin, SplitRange};
use vivat_shared::job::InputFormat;

use crate::datasets::PlannedFile;

/// With fewer files than this, each file gets its own task, unless files can share a mapper.
const FILES_MIN: usize = 1_000;
/// Small files are divided among at least this many tasks, so that every slot has work.
const TASKS_MIN: usize = 500;
/// Small objects are divided among this many tasks for each slot, however few they are. Each task
/// waits a round trip for its first one, and fetches the others meanwhile.
pub const OBJECT_TASKS_PER_SLOT: u32 = 8;
/// Files that share mappers are divided among at least this many tasks for each slot.
const TASKS_PER_SLOT_MIN: usize = 2;
/// Maximum number of files of one task. It bounds the size of an assignment.
const FILES_PER_SPLIT_MAX: usize = 100;

/// What several small files may share.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sharing {
    /// Nothing: each has a task of its own.
    Nothing,
    /// A task. Each has a mapper of its own.
    Task {
        /// Number of slots that can run the job's maps; 0 if that is unknown.
        slots: u32,
    },
    /// A task and its mapper.
    Mapper {
        /// Number of slots that can run the job's maps; 0 if that is unknown.
        slots: u32,
    },
}

impl Sharing {
    /// Returns how much sharing a program allows.
    #[must_use]
    pub fn for_program(program: &dyn Executable, format: InputFormat, slots: u32) -> Self {
        if format == InputFormat::Text && program.joins_files() {
            Self::Mapper { slots }
        } else if program.combines_files() {
            Self::Task { slots }
        } else {
            Self::Nothing
        }
    }
}

/// How many small files a split may cover.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Combining {
    /// Number of files; 1 if none are combined.
    pub(super) files: usize,
    /// Maximum total size of the files.
    pub(super) bytes: u64,
}

impl Combining {
    /// Each split covers one file.
    pub(super) const NONE: Self = Self { files: 1, bytes: 0 };

    /// Chooses the limits for the files of a round.
    pub fn for_files(files: &[PlannedFile], split_bytes: u64, sharing: Sharing) -> Self {
        let is_object = |planned: &PlannedFile| planned.file.origin.is_remote();
        let (tasks, bytes) = match sharing {
            Sharing::Nothing => return Self::NONE,
            Sharing::Task { slots } if files.iter().all(is_object) => {
                let tasks = slots.max(1).saturating_mul(OBJECT_TASKS_PER_SLOT);
                (tasks as usize, split_bytes)
            }
            Sharing::Task { .. } if files.len() < FILES_MIN => return Self::NONE,
            Sharing::Task { .. } | Sharing::Mapper { slots: 0 } => (TASKS_MIN, split_bytes),
            Sharing::Mapper { slots } => {
                let tasks = (slots as usize).saturating_mul(TASKS_PER_SLOT_MIN);
                let all: u64 = files.iter().map(|planned| planned.file.bytes).sum();
                // No task gets much more than its share, or the others would wait for it.
                let share = all.div_ceil(tasks as u64).saturating_mul(2);
                (tasks, split_bytes.min(share))
            }
        };
        let most = Self {
            files: (files.len() / tasks).min(FILES_PER_SPLIT_MAX),
            bytes,
        };
        // Masters recognise a plan that combines files by its number of splits.
        match most.files > 1 && most.splits(files, split_bytes) < files.len() as u64 {
            true => most,
            false => Self::NONE,
        }
    }

    /// Returns an upper bound on the number of splits.
    fn splits(self, files: &[PlannedFile], split_bytes: u64) -> u64 {
        let mut group: Option<Group> = None;
        let mut splits = 0;
        for planned in files {
            if !is_small(planned, self.bytes) {
                group = None;
                splits += match is_small(planned, split_bytes) {
                    true => 1,
                    // Each cut may end a split early.
                    false => {
                        let steps = planned.file.bytes / split_bytes.max(1);
                        2 * steps + 2 + planned.cuts.len() as u64
                    }
                };
                continue;
            }
            if group
                .as_mut()
                .is_none_or(|group| !group.take(&planned.file, self))
            {
                group = Some(Group::new(0, &planned.file));
                splits += 1;
            }
        }
        splits
    }
}

/// Returns true if a file has at most `bytes_max` bytes and has only one split.
pub(super) fn is_small(planned: &PlannedFile, bytes_max: u64) -> bool {
    planned.file.bytes <= bytes_max && planned.cuts.is_empty()
}

/// Consecutive files that one split covers.
#[derive(Debug)]
pub(super) struct Group {
    pub(super) split: SplitRange,
    first_bytes: u64,
    files: usize,
    /// Where the next file must be.
    next: InputOrigin,
}

impl Group {
    pub(super) fn new(index: u32, file: &InputFile) -> Self {
        Self {
            split: SplitRange {
                file: index,
                offset: 0,
                bytes: file.bytes,
            },
            first_bytes: file.bytes,
            files: 1,
            next: behind(file),
        }
    }

    /// Adds the next file. Returns false if it does not fit.
    pub(super) fn take(&mut self, file: &InputFile, most: Combining) -> bool {
        let bytes = self.split.bytes + file.bytes;
        // A split covers several files only if it is longer than its first file.
        let is_longer = bytes > self.first_bytes;
        let fits = is_longer && self.files < most.files && bytes <= most.bytes;
        if !fits || !self.is_next(file) {
            return false;
        }
        self.split.bytes = bytes;
        self.files += 1;
        self.next = behind(file);
        true
    }

    fn is_next(&self, file: &InputFile) -> bool {
        match (&self.next, &file.origin) {
            (InputOrigin::Dataset { .. }, origin) => self.next == *origin,
            (InputOrigin::FileSystem { .. }, InputOrigin::FileSystem { .. })
            | (InputOrigin::Remote { .. }, InputOrigin::Remote { .. }) => true,
            (InputOrigin::FileSystem { .. } | InputOrigin::Remote { .. }, _) => false,
        }
    }
}

/// Returns the origin that the next file must have to share a split with this one. In a dataset,
/// the next file must start where this one ends.
fn behind(file: &InputFile) -> InputOrigin {
    match file.origin {
        InputOrigin::Dataset { dataset, start } => InputOrigin::Dataset {
            dataset,
            start: start + file.bytes,
        },
        InputOrigin::FileSystem { .. } | InputOrigin::Remote { .. } => file.origin.clone(),
    }
}
