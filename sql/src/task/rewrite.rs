//! Does one task's share of a [removal](crate::removal) or a [merge](crate::merge), and tells the
//! commit what it has removed.
//!
//! A file is first searched in the columns of the condition. It is read whole only if some of its
//! rows match and others do not, and the search ends as soon as that is known.

use std::io::{BufWriter, Write};
use std::sync::Arc;

use datafusion::arrow::array::{BooleanArray, RecordBatch};
use datafusion::arrow::compute::{filter_record_batch, not};
use datafusion::common::{Result, internal_err};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::utils::conjunction;
use futures_util::TryStreamExt;
use vivat_engine::table_files::{Header, Rewrite};

use super::monitor::Monitor;
use crate::removal::{Condition, OldFiles, SCANS_AT_ONCE, Work, bounded_reach};
use crate::sink::{Pieces, TableSink};
use crate::source::Access;
use crate::stages::MergeTask;

/// Which rows of a file match.
enum Matches {
    None,
    Some,
    All { rows: u64 },
}

pub(super) struct Rewriter<'t> {
    pub(super) old: &'t OldFiles,
    pub(super) access: &'t Access,
    pub(super) monitor: &'t Arc<Monitor>,
    pub(super) context: Arc<TaskContext>,
    pub(super) memory_bytes: usize,
    pub(super) out: &'t Pieces,
    pub(super) report: Rewrite,
}

impl<'t> Rewriter<'t> {
    /// Returns how many rows it has written.
    pub(super) async fn run(mut self, share: &[Work], condition: &Condition) -> Result<u64> {
        // The commit needs the table's columns also from a task that writes no file.
        self.sink()?.end_files()?;

        let mut tested = Vec::new();
        for work in share {
            match work {
                Work::Drop { file, rows } => self.remove(*file, *rows),
                Work::Test(file) => tested.push(*file),
                Work::Compact(files) => self.compact(files).await?,
            }
        }
        for files in tested.chunks(SCANS_AT_ONCE) {
            self.remove_matches(files, condition).await?;
        }
        self.finish()
    }

    /// Does the same for the rows that a merge has marked.
    pub(super) async fn run_merge(mut self, merge: &MergeTask<'_>) -> Result<u64> {
        let range = merge.key_range().await?.and_then(conjunction);
        self.report.reach = range.as_ref().and_then(bounded_reach);

        let mut mixed = Vec::new();
        for (file, marked) in merge.marked_files().await? {
            let logged = &self.old.logged[file];
            self.report.merged.replaced_rows += marked.replaced;
            self.report.merged.late_keys += marked.newer;
            if marked.dropped == 0 {
                self.report.merged.newer_files.push(logged.path.clone());
                continue;
            }
            self.remove(file, marked.dropped);
            if logged.rows != Some(marked.dropped) {
                mixed.push((file, marked));
            }
        }

        for files in mixed.chunks_mut(SCANS_AT_ONCE) {
            let scans = files
                .iter()
                .map(|(file, _)| self.scan(&[*file], None))
                .collect::<Result<Vec<_>>>()?;
            for ((file, marked), scan) in files.iter_mut().zip(scans) {
                let dropped = self
                    .keep_other_rows(scan, |batch| Ok(marked.next_rows(batch.num_rows())))
                    .await?;
                if dropped != marked.dropped {
                    let path = &self.old.logged[*file].path;
                    return internal_err!("{path} has fewer rows than keys");
                }
            }
        }
        self.finish()
    }

    fn finish(self) -> Result<u64> {
        let (rows, mut out) = (self.report.copied_rows, self.out.buffered());
        Header::Rewrite(self.report).write(&mut out)?;
        out.flush()?;
        Ok(rows)
    }

    fn remove(&mut self, file: usize, deleted_rows: u64) {
        self.report.removed.push(self.old.logged[file].path.clone());
        self.report.deleted_rows += deleted_rows;
    }

    async fn compact(&mut self, files: &[usize]) -> Result<()> {
        let (mut batches, mut sink) = (self.scan(files, None)?, self.sink()?);
        while let Some(batch) = batches.try_next().await? {
            self.report.copied_rows += batch.num_rows() as u64;
            sink.write(&batch)?;
        }
        files.iter().for_each(|file| self.remove(*file, 0));
        sink.end_files()
    }

    async fn remove_matches(&mut self, files: &[usize], condition: &Condition) -> Result<()> {
        let columns = condition.positions(self.old.table.columns());
        let searches = files
            .iter()
            .map(|file| self.scan(&[*file], Some(&columns)))
            .collect::<Result<Vec<_>>>()?;

        let mut mixed = Vec::new();
        for (file, search) in files.iter().copied().zip(searches) {
            match Self::search(search, condition).await? {
                Matches::None => {}
                Matches::Some => mixed.push((file, self.scan(&[file], None)?)),
                Matches::All { rows } => self.remove(file, rows),
            }
        }
        for (file, batches) in mixed {
            let deleted_rows = self
                .keep_other_rows(batches, |batch| condition.matches(batch))
                .await?;
            self.remove(file, deleted_rows);
        }
        Ok(())
    }

    async fn search(
        mut batches: SendableRecordBatchStream,
        condition: &Condition,
    ) -> Result<Matches> {
        let (mut rows, mut matching) = (0, 0);
        while let Some(batch) = batches.try_next().await? {
            rows += batch.num_rows() as u64;
            matching += condition.matches(&batch)?.true_count() as u64;
            if 0 < matching && matching < rows {
                return Ok(Matches::Some);
            }
        }
        Ok(if matching == 0 {
            Matches::None
        } else {
            Matches::All { rows }
        })
    }

    /// Writes the rows that do not match, and returns the number of those that do.
    async fn keep_other_rows(
        &mut self,
        mut batches: SendableRecordBatchStream,
        mut matches: impl FnMut(&RecordBatch) -> Result<BooleanArray>,
    ) -> Result<u64> {
        let (mut sink, mut deleted_rows) = (self.sink()?, 0);
        while let Some(batch) = batches.try_next().await? {
            let matches = matches(&batch)?;
            let kept = filter_record_batch(&batch, &not(&matches)?)?;
            deleted_rows += matches.true_count() as u64;
            self.report.copied_rows += kept.num_rows() as u64;
            sink.write(&kept)?;
        }
        sink.end_files().map(|()| deleted_rows)
    }

    fn scan(
        &self,
        files: &[usize],
        columns: Option<&[usize]>,
    ) -> Result<SendableRecordBatchStream> {
        let scan = self.old.table.scan_files(files, columns, self.access)?;
        self.monitor.watch(scan).execute(0, self.context.clone())
    }

    fn sink(&self) -> Result<TableSink<'t, BufWriter<Pieces>>> {
        TableSink::new(&self.old.layout, self.memory_bytes, self.out.buffered())
    }
}
