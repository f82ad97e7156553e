//! One map-shuffle-reduce pass: its plan, its tasks and the segments that are suspected.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use vivat_shared::attempt::{InputFile, InputOrigin, PartOutput, SplitRange};
use vivat_shared::cause::InputRange;
use vivat_shared::ids::{DatasetId, RoundId, WorkerEpoch, WorkerId};
use vivat_shared::size_code::SizeCode;

use super::column::ByteColumn;
use super::repeats::Repeats;
use super::tasks::TaskTable;

/// A sealed plan. Never changes (S14), so clones of the state share it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Plan {
    /// The input files.
    pub files: Vec<InputFile>,
    /// One for each map task.
    pub splits: Vec<SplitRange>,
    /// Bytes of all splits.
    pub input_bytes: u64,
}

impl Plan {
    /// Returns true if some splits cover several files. Otherwise every file has its own split.
    #[must_use]
    pub fn combines_files(&self) -> bool {
        // The first condition is a fast path that rules out nearly all plans.
        self.splits.len() < self.files.len() && self.splits.iter().any(|it| self.covers_several(it))
    }

    fn covers_several(&self, split: &SplitRange) -> bool {
        let file = self.files.get(split.file as usize);
        file.is_some_and(|file| split.bytes > file.bytes)
    }

    /// Returns the files that a map task reads: one, or several whole ones.
    #[must_use]
    pub fn files_of(&self, map: u32) -> &[InputFile] {
        let map = map as usize;
        let Some(split) = self.splits.get(map) else {
            return &[];
        };
        let first = split.file as usize;
        let end = match self.splits.get(map + 1) {
            _ if !self.covers_several(split) => first + 1,
            Some(next) => next.file as usize,
            None => self.files.len(),
        };
        self.files.get(first..end).unwrap_or(&[])
    }

    /// Returns the bytes of a dataset that a map task reads; `None` if its input is elsewhere. A
    /// split's last record may continue after the split's end, which may be in the next block. So
    /// the range has one byte more than the split, unless the file ends there.
    #[must_use]
    pub fn dataset_range(&self, map: u32) -> Option<(DatasetId, Range<u64>)> {
        let split = self.splits.get(map as usize)?;
        let files = self.files_of(map);
        let (dataset, start) = match files.first()?.origin {
            InputOrigin::Dataset { dataset, start } => (dataset, start),
            InputOrigin::FileSystem { .. } | InputOrigin::Remote { .. } => return None,
        };
        let end = split.offset.saturating_add(split.bytes).saturating_add(1);
        let files_bytes: u64 = files.iter().map(|file| file.bytes).sum();
        let first = start.saturating_add(split.offset);
        Some((dataset, first..start.saturating_add(end.min(files_bytes))))
    }
}

/// The chunks that a plan attempt has sent so far.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct PlanDraft {
    /// Checksum of each chunk, to recognise a repeated one.
    pub chunks: Vec<u32>,
    /// Checksum of all chunks.
    pub crc32c: u32,
    /// Files so far.
    pub files: Vec<InputFile>,
    /// Splits so far.
    pub splits: Vec<SplitRange>,
    /// Bytes of all splits so far.
    pub input_bytes: u64,
    /// Bytes of all paths so far.
    pub name_bytes: u64,
}

/// A segment that a reduce could not fetch. While `probe_due` is set, the leader must probe its
/// holder.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Suspicion {
    /// The number of the map attempt.
    pub number: u16,
    /// The worker that should have its segments.
    pub holder: WorkerEpoch,
    /// Workers that reported it.
    pub reporters: BTreeSet<WorkerId>,
    /// Partition and attempt of the reduces that wait for it.
    pub readers: BTreeMap<u32, u16>,
    /// How many probes found the segment undamaged since the first report, or since the second
    /// worker reported it.
    pub healthy: u8,
    /// Whether the last report needs another probe.
    pub probe_due: bool,
}

impl Suspicion {
    /// Returns true if the segment is undamaged, so that its readers must move to other workers.
    pub(crate) fn moves_readers(&self) -> bool {
        !self.probe_due && self.healthy >= crate::limits::HEALTHY_PROBES_MAX
    }
}

/// One round.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Round {
    /// Its id.
    pub id: RoundId,
    /// Number of partitions.
    pub reducers: u32,
    /// The plan task.
    pub planning: TaskTable,
    /// Plans that are not sealed yet, by attempt number.
    pub drafts: BTreeMap<u16, PlanDraft>,
    /// The plan, once sealed.
    pub plan: Option<Arc<Plan>>,
    /// Map tasks; empty before the plan is sealed.
    pub maps: TaskTable,
    /// Encoded sizes of segments, `reducers` for each map task.
    pub sizes: ByteColumn,
    /// Reduce tasks; empty before the plan is sealed.
    pub reduces: TaskTable,
    /// The close task. Never granted if the step has no close.
    pub close: TaskTable,
    /// The cluster's age when it began.
    pub began_age_ms: u64,
    /// What the accepted reduce attempts wrote.
    pub outputs: Vec<PartOutput>,
    /// The suspected segments, by map task.
    pub suspicions: BTreeMap<u32, Suspicion>,
    /// The worker on which a reduce should run, because a segment is known to be there.
    pub preferred: BTreeMap<u32, WorkerId>,
    /// Attempts are numbered after this number.
    pub numbers_from: u16,
    /// What is needed if a map runs again. Snapshots have it in their list of added fields.
    #[serde(skip)]
    pub repeats: Repeats,
    /// The worker that ran a completed map, if another one holds its segments now. Snapshots have
    /// this in their list of added fields.
    #[serde(skip)]
    pub ran_on: BTreeMap<u32, WorkerId>,
}

impl Round {
    pub(crate) fn new(id: RoundId, reducers: u32, age_ms: u64, numbers_from: u16) -> Self {
        Self {
            id,
            // A step with stages has no number of its own.
            reducers: reducers.max(1),
            planning: TaskTable::new(1, numbers_from),
            drafts: BTreeMap::new(),
            plan: None,
            maps: TaskTable::default(),
            sizes: ByteColumn::default(),
            reduces: TaskTable::default(),
            close: TaskTable::new(1, numbers_from),
            began_age_ms: age_ms,
            outputs: Vec::new(),
            suspicions: BTreeMap::new(),
            preferred: BTreeMap::new(),
            numbers_from,
            repeats: Repeats::default(),
            ran_on: BTreeMap::new(),
        }
    }

    /// Sets the sealed plan and creates its tasks.
    pub(crate) fn start(&mut self, plan: Arc<Plan>) {
        let splits = u32::try_from(plan.splits.len()).unwrap_or(u32::MAX);
        self.maps = TaskTable::new(splits, self.numbers_from);
        self.sizes = ByteColumn::zeros(plan.splits.len() * self.reducers as usize);
        self.reduces = TaskTable::new(self.reducers, self.numbers_from);
        self.outputs = vec![PartOutput::default(); self.reducers as usize];
        self.plan = Some(plan);
        self.drafts.clear();
    }

    /// Returns the next round of the step, with the same plan and nothing done.
    pub(crate) fn next(&self, age_ms: u64) -> Self {
        let id = RoundId {
            round: self.id.round + 1,
            ..self.id
        };
        let mut next = Self::new(id, self.reducers, age_ms, self.numbers_from);
        if let Some(plan) = &self.plan {
            next.start(Arc::clone(plan));
        }
        next
    }

    /// Returns true if this round begins without anything of an earlier try, even its attempts'
    /// numbers.
    pub(crate) fn replaces(&self, earlier: &Self) -> bool {
        self.plan.is_none() && self.numbers_from > earlier.numbers_from
    }

    /// Takes over the plan and the finished tasks of the same round from before a retry.
    pub(crate) fn take_over(&mut self, before: Self, repeats: Repeats) {
        self.plan = before.plan;
        self.maps = before.maps;
        self.sizes = before.sizes;
        self.reduces = before.reduces;
        self.outputs = before.outputs;
        self.repeats = repeats;
        self.maps.reopen(self.numbers_from);
        self.reduces.reopen(self.numbers_from);
    }

    /// Returns how many maps and reduces are completed.
    #[must_use]
    pub fn finished_tasks(&self) -> u32 {
        self.maps.counts().completed + self.reduces.counts().completed
    }

    /// Returns true if some reduce still needs the segments of completed maps.
    #[must_use]
    pub fn needs_segments(&self) -> bool {
        self.plan.is_some() && !self.reduces.all_completed()
    }

    /// Returns true if a reduce may be granted: there are segments to fetch, or there will be soon
    /// because every map is running.
    #[must_use]
    pub fn may_fetch(&self) -> bool {
        self.may_fetch_after(0)
    }

    /// Like [`Self::may_fetch`], once this many idle maps are granted too.
    pub(crate) fn may_fetch_after(&self, granted: u32) -> bool {
        // Each further map that runs again would reset the reduces that had begun.
        if self.repeats.maps_vary {
            return self.maps.all_completed();
        }
        let maps = self.maps.counts();
        maps.completed > 0 || maps.idle == granted
    }

    /// Returns true if a map wrote anything. A map without output stays completed even when its
    /// worker is lost.
    pub(crate) fn has_segments(&self, map: u32) -> bool {
        self.sizes_of(map).iter().any(|size| *size != 0)
    }

    /// Returns the range of a map task's segments in `sizes`.
    fn size_range(&self, map: u32) -> Range<usize> {
        let start = map as usize * self.reducers as usize;
        start..start + self.reducers as usize
    }

    /// Returns the recorded sizes of a map task's segments.
    pub(crate) fn sizes_of(&self, map: u32) -> &[u8] {
        self.sizes.get(self.size_range(map)).unwrap_or(&[])
    }

    pub(crate) fn set_sizes(&mut self, map: u32, segments: &[SizeCode]) {
        let range = self.size_range(map);
        for (size, segment) in self.sizes[range].iter_mut().zip(segments) {
            *size = segment.0;
        }
    }

    /// Returns the input of a map task.
    #[must_use]
    pub fn input_range(&self, map: u32) -> Option<InputRange> {
        let plan = self.plan.as_ref()?;
        let split = plan.splits.get(map as usize)?;
        let file = plan.files.get(split.file as usize)?;
        Some(InputRange {
            path: file.display.clone(),
            offset: split.offset,
            bytes: split.bytes,
        })
    }
}
