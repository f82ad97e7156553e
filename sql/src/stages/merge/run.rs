//! Runs one task of a merge's stages.

use std::collections::BTreeMap;
use std::io::Write;
use std::ops::Range;

use datafusion::arrow::compute::{filter_record_batch, not};
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::{Result, internal_err};
use datafusion::execution::SendableRecordBatchStream;
use datafusion::execution::memory_pool::MemoryConsumer;
use datafusion::logical_expr::Expr;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt, TryStreamExt};

use super::deleted::{self, Attached};
use super::{MergeStages, Phase};
use crate::leaf::{no_rows, resumed};
use crate::merge::{
    Candidates, KeyRange, KeyRows, Lookup, Mark, MarkedRows, Marks, Matcher, RowId,
};
use crate::plan::session::session;
use crate::removal::{OldFiles, SCANS_AT_ONCE, Work};
use crate::stages::exchange::{Index, Reading, Writer, partition_of, whole};
use crate::stages::keys::KeySet;
use crate::stages::share::runs_of;
use crate::stages::skew::evenly;
use crate::stages::{Local, Plan};

/// Small partitions are matched together up to this memory. More would leave the processor's cache.
const GROUP_BYTES: u64 = 4 << 20;
/// The keys that are matched at once get this part of a slot's memory.
const MATCH_MEMORY_DIVISOR: u64 = 2;
/// They get this part after a shortage. Long keys that compress well were then underestimated.
const SHORT_MEMORY_DIVISOR: u64 = 32;
/// Keys in memory are estimated to be this many times as large as their compressed form.
const UNPACKING_FACTOR: u64 = 4;
/// The hashes of all changed keys get at most this part of a slot's memory.
const FILTER_MEMORY_DIVISOR: usize = 8;

/// One task of a merge.
pub(crate) struct MergeTask<'t> {
    pub(crate) local: &'t Local<'t>,
    pub(crate) stages: &'t MergeStages,
}

/// The keys that are matched at once: those of some partitions, or a part of them.
struct KeyGroup {
    partitions: Range<usize>,
    /// Keys that do not fit into memory are read `passes` times, for a part of them each time.
    pass: usize,
    passes: usize,
}

impl<'t> MergeTask<'t> {
    /// Writes the part of a task whose stage chooses the partitions itself. Returns its rows.
    pub(crate) async fn run(&self, phase: Phase, writer: &mut Writer<impl Write>) -> Result<u64> {
        match (phase, &self.stages.merge.old) {
            (Phase::ChangeKeys, _) => self.write_change_keys(writer).await,
            (Phase::OldKeys, Some(old)) => self.write_old_keys(old, writer).await,
            (Phase::Match, _) => self.write_marks(writer).await,
            (Phase::OldKeys, None) | (Phase::NewRows, _) => internal_err!("no keys to {phase}"),
        }
    }

    /// Returns an operator with those of the task's changes that have no mark.
    pub(crate) async fn new_rows(&self) -> Result<Plan> {
        let task = self.local.task as usize;
        let mut marked = self.marks(task).await?.remove(&task).unwrap_or_default();
        let changes = self.changes()?;
        let columns = no_rows(changes.schema());
        let merge = self.stages.merge.clone();
        let kept = changes.map(move |batch| {
            let batch = batch?;
            let kept = filter_record_batch(&batch, &not(&marked.next_rows(batch.num_rows()))?)?;
            merge.check_winners(&kept)?;
            Ok(kept)
        });
        Ok(resumed(&columns, Vec::new(), kept))
    }

    /// Returns the marks of the task's share of the table, by the numbers of their files.
    pub(crate) async fn marked_files(&self) -> Result<BTreeMap<usize, MarkedRows>> {
        self.marks(self.stages.change_tasks + self.local.task as usize)
            .await
    }

    /// See [`KeyRange::into_conditions`].
    pub(crate) async fn key_range(&self) -> Result<Option<Vec<Expr>>> {
        let MergeStages {
            merge,
            change_keys,
            key_partitions,
            ..
        } = self.stages;
        let mut range = KeyRange::new(&merge.keys)?;
        let mut ends = self
            .read_partition(*change_keys, *key_partitions, merge.keys.schema.clone())
            .await?;
        while let Some(batch) = ends.try_next().await? {
            range.add(&merge.keys.decode(batch))?;
        }
        range.into_conditions()
    }

    /// Returns the position up to which a snapshot is the table's first. For a new table, the
    /// partition of the range has the rows that tell it.
    async fn first_lsn(&self) -> Result<Option<i64>> {
        let MergeStages {
            merge,
            change_keys,
            key_partitions,
            ..
        } = self.stages;
        if merge.old.is_some() || !merge.keys.has_messages() {
            return Ok(merge.first_lsn);
        }
        let mut rows = self
            .read_partition(*change_keys, *key_partitions, merge.keys.schema.clone())
            .await?;
        let mut lowest = None;
        while let Some(batch) = rows.try_next().await? {
            let first = merge.keys.first_snapshot(&merge.keys.decode(batch))?;
            lowest = first.map(|(lsn, _)| lsn).into_iter().chain(lowest).min();
        }
        Ok(lowest)
    }

    async fn write_change_keys(&self, writer: &mut Writer<impl Write>) -> Result<u64> {
        let merge = &self.stages.merge;
        let mut range = KeyRange::new(&merge.keys)?;
        let mut next = RowId {
            source: self.local.task.into(),
            row: 0,
        };
        let mut changes = self.changes()?;
        while let Some(batch) = changes.try_next().await? {
            let keys = merge.keys_of_changes(&batch, next)?;
            range.add(&keys)?;
            if merge.old.is_none()
                && let Some((_, row)) = merge.keys.first_snapshot(&keys)?
            {
                writer.write_into(keys.batch.slice(row, 1), &[self.stages.key_partitions])?;
            }
            next.row += self.write_keys(keys, writer)?;
        }

        let ends = range.into_rows()?.batch;
        let partitions = vec![self.stages.key_partitions; ends.num_rows()];
        writer.write_into(ends, &partitions)?;
        Ok(next.row)
    }

    async fn write_old_keys(&self, old: &OldFiles, writer: &mut Writer<impl Write>) -> Result<u64> {
        let local = self.local;
        let files = self.files_in_range(old).await?;
        let filter = self
            .filter(files.iter().map(|file| old.sizes[*file]).sum())
            .await?;
        let keys = &self.stages.merge.keys;
        let columns: Vec<usize> = keys
            .compared()
            .fields()
            .iter()
            .filter_map(|field| Some(old.table.columns().find(field.name())?.0))
            .collect();

        let mut written = 0;
        for files in files.chunks(SCANS_AT_ONCE) {
            let mut scans = Vec::new();
            for file in files {
                scans.push(self.execute(old.table.scan_files(
                    &[*file],
                    Some(&columns),
                    &local.access,
                )?)?);
            }
            for (file, mut scan) in files.iter().zip(scans) {
                let mut next = RowId {
                    source: *file as u64,
                    row: 0,
                };
                while let Some(batch) = scan.try_next().await? {
                    let mut rows = keys.take_keys(&batch, next)?;
                    next.row += batch.num_rows() as u64;
                    if let Some(filter) = &filter {
                        let may_match = filter.test(&rows.hashes()?);
                        rows = rows.filter(may_match)?;
                    }
                    written += self.write_keys(rows, writer)?;
                }
            }
        }
        Ok(written)
    }

    /// Returns the files of the task's share that partitions and statistics cannot exclude.
    async fn files_in_range(&self, old: &OldFiles) -> Result<Vec<usize>> {
        let Some(conditions) = self.key_range().await? else {
            return Ok(Vec::new());
        };
        let may_match = old
            .table
            .wanted(&session(self.local.stages.tuning)?.state(), &conditions)?;
        Ok(old.shares[self.local.task as usize]
            .iter()
            .flat_map(Work::opened)
            .copied()
            .filter(|file| may_match[*file])
            .collect())
    }

    /// Returns a filter of all changed keys, which spares most other keys the shuffle. Returns
    /// `None` if it is too large for the task's memory, or not worth it for files of this size.
    async fn filter(&self, file_bytes: u64) -> Result<Option<KeySet>> {
        let local = self.local;
        if local.stage_bytes(self.stages.change_keys)? > file_bytes {
            return Ok(None);
        }
        let keys = &self.stages.merge.keys;
        let hashes_max = local.memory_bytes / FILTER_MEMORY_DIVISOR / size_of::<i64>();
        let mut hashes = Vec::new();
        let mut changes = self.read(
            whole(local.parts(self.stages.change_keys)?),
            keys.schema.clone(),
        )?;
        while let Some(batch) = changes.try_next().await? {
            if hashes.len() > hashes_max {
                return Ok(None);
            }
            hashes.extend(keys.decode(batch).hashes()?);
        }
        Ok(Some(KeySet::new(&hashes, 0)))
    }

    fn write_keys(&self, keys: KeyRows, writer: &mut Writer<impl Write>) -> Result<u64> {
        let partitions: Vec<usize> = self
            .stages
            .merge
            .shuffle_hashes(&keys)?
            .into_iter()
            .map(|hash| partition_of(hash, self.stages.key_partitions))
            .collect();
        writer.write_into(keys.batch, &partitions)?;
        Ok(partitions.len() as u64)
    }

    async fn write_marks(&self, writer: &mut Writer<impl Write>) -> Result<u64> {
        let Self { local, stages } = self;
        let own = evenly(stages.key_partitions, local.task, local.tasks);
        let change_keys = local.indexes(stages.change_keys, own.clone()).await?;
        let old_keys = match stages.old_keys {
            Some(stage) => local.indexes(stage, own.clone()).await?,
            None => Vec::new(),
        };
        let first_lsn = self.first_lsn().await?;
        let mut out = MarkWriter::new(stages, writer);
        let deleted_keys = stages.merge.deleted.as_ref();
        let mut lookup =
            deleted_keys.map(|deleted| Lookup::new(deleted, &stages.merge.keys, &local.access));

        for group in self.groups(&change_keys, own) {
            // The name tells the monitor what needs the memory.
            let memory = MemoryConsumer::new("MergeJoin").register(local.context.memory_pool());
            let mut matcher = Matcher::new(&stages.merge.keys)?;
            matcher.set_first_lsn(first_lsn);
            let mut changes = self.read_group(&change_keys, &group)?;
            while let Some(keys) = changes.try_next().await? {
                out.write(&matcher.add_changes(&keys)?)?;
                memory.try_resize(matcher.memory_bytes())?;
            }

            // A key may have several old rows, and any of them may be the newer one.
            if matcher.has_newest_by() {
                let mut old = self.read_group(&old_keys, &group)?;
                while let Some(keys) = old.try_next().await? {
                    out.write(&matcher.find_newer(&keys)?)?;
                }
            }
            let mut old = self.read_group(&old_keys, &group)?;
            while let Some(keys) = old.try_next().await? {
                out.write(&matcher.remove_old(&keys)?)?;
            }
            if let Some(lookup) = &mut lookup {
                let changes = self.read_group(&change_keys, &group)?;
                deleted::look_up(lookup, &matcher, changes, &mut out).await?;
            }
        }
        if let Some(lookup) = &lookup {
            deleted::finish(lookup, &mut out)?;
        }
        Ok(out.rows)
    }

    /// Divides the changed keys of some partitions into groups that fit the task's memory.
    fn groups(&self, change_keys: &[Index], own: Range<usize>) -> Vec<KeyGroup> {
        let divisor = if self.local.stages.tuning.expects_enough_memory() {
            MATCH_MEMORY_DIVISOR
        } else {
            SHORT_MEMORY_DIVISOR
        };
        let bytes_max = (self.local.memory_bytes as u64 / divisor).max(1);

        let mut entry_bytes = Matcher::ENTRY_BYTES;
        if self.stages.merge.deleted.is_some() {
            entry_bytes += Candidates::ENTRY_BYTES;
        }

        let mut groups = Vec::new();
        let mut start = own.start;
        let mut bytes = 0;
        for partition in own.clone() {
            for run in change_keys.iter().flat_map(|index| index.runs(partition)) {
                bytes += run.rows * entry_bytes as u64;
                bytes += (run.bytes.end - run.bytes.start) * UNPACKING_FACTOR;
            }
            let end = partition + 1;
            if bytes >= GROUP_BYTES || end == own.end {
                let passes = usize::try_from(bytes.div_ceil(bytes_max)).unwrap_or(usize::MAX);
                groups.extend((0..passes).map(|pass| KeyGroup {
                    partitions: start..end,
                    pass,
                    passes,
                }));
                start = end;
                bytes = 0;
            }
        }
        groups
    }

    fn read_group(
        &self,
        indexes: &[Index],
        group: &KeyGroup,
    ) -> Result<BoxStream<'t, Result<KeyRows>>> {
        let stages = self.stages;
        let keys = &stages.merge.keys;
        let KeyGroup { pass, passes, .. } = *group;
        let Range { start, end } = group.partitions;
        let batches = self.read(runs_of(indexes, &group.partitions), keys.schema.clone())?;
        let rows = batches.map(move |batch| {
            let rows = keys.decode(batch?);
            if passes == 1 {
                return Ok(rows);
            }
            // Each partition is cut into `passes` slices. A pass takes neighbouring ones, so that
            // keys are matched in the order of their hashes.
            let is_in_pass = stages
                .merge
                .shuffle_hashes(&rows)?
                .into_iter()
                .map(|hash| partition_of(hash, stages.key_partitions * passes))
                .map(|slice| (slice - start * passes) / (end - start) == pass)
                .collect();
            rows.filter(is_in_pass)
        });
        Ok(rows.boxed())
    }

    /// Reads the task's share of the query's rows. Each stage that does so gets the same rows.
    fn changes(&self) -> Result<SendableRecordBatchStream> {
        let local = self.local;
        let parts = local.parts(self.stages.changes)?;
        let own = &parts[evenly(parts.len(), local.task, local.tasks)];
        self.read(whole(own), local.stages.whole().schema())
    }

    async fn marks(&self, partition: usize) -> Result<BTreeMap<usize, MarkedRows>> {
        MarkedRows::read(
            self.read_partition(self.stages.marks, partition, Marks::schema())
                .await?,
        )
        .await
    }

    pub(super) async fn read_partition(
        &self,
        stage: u32,
        partition: usize,
        schema: SchemaRef,
    ) -> Result<SendableRecordBatchStream> {
        let own = partition..partition + 1;
        let indexes = self.local.indexes(stage, own.clone()).await?;
        self.read(runs_of(&indexes, &own), schema)
    }

    fn read(&self, reading: Reading, schema: SchemaRef) -> Result<SendableRecordBatchStream> {
        self.execute(self.local.reader(&no_rows(schema), vec![reading]))
    }

    fn execute(&self, plan: Plan) -> Result<SendableRecordBatchStream> {
        (self.local.watch)(plan).execute(0, self.local.context.clone())
    }
}

/// Puts each mark into the partition of the task that has its row.
pub(super) struct MarkWriter<'w, W> {
    writer: &'w mut Writer<W>,
    partitions_of_files: Vec<usize>,
    attached_partition: usize,
    rows: u64,
}

impl<'w, W: Write> MarkWriter<'w, W> {
    fn new(stages: &MergeStages, writer: &'w mut Writer<W>) -> Self {
        let mut partitions_of_files = Vec::new();
        if let Some(old) = &stages.merge.old {
            partitions_of_files.resize(old.logged.len(), 0);
            for (partition, share) in (stages.change_tasks..).zip(&old.shares) {
                for file in share.iter().flat_map(Work::opened) {
                    partitions_of_files[*file] = partition;
                }
            }
        }
        Self {
            writer,
            partitions_of_files,
            attached_partition: stages.attached_partition,
            rows: 0,
        }
    }

    pub(super) fn attach(&mut self, kind: Attached, bytes: &[u8]) -> Result<()> {
        let partition = self.attached_partition + kind as usize;
        self.writer
            .write_into(Marks::attachment(bytes)?, &[partition])
    }

    #[expect(
        clippy::cast_possible_truncation,
        reason = "a source is an index in the plan"
    )]
    pub(super) fn write(&mut self, marks: &Marks) -> Result<()> {
        let partitions: Vec<usize> = marks
            .0
            .iter()
            .map(|(id, mark)| match mark {
                Mark::Unwritten => id.source as usize,
                Mark::Replaced | Mark::Removed | Mark::Newer => {
                    self.partitions_of_files[id.source as usize]
                }
            })
            .collect();
        self.rows += partitions.len() as u64;
        self.writer.write_into(marks.encode()?, &partitions)
    }
}
