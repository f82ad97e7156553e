//! Writes the part of a task.

use std::io::Write;
use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::array::{RecordBatch, UInt32Array};
use datafusion::arrow::compute::take_record_batch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::Result;
use datafusion::common::hash_utils::create_hashes;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr_common::utils::evaluate_expressions_to_arrays;
use datafusion::physical_plan::repartition::REPARTITION_RANDOM_STATE;
use vivat_engine::SegmentCompression;

use super::columns::{Columns, Source};
use super::index::{self, Section};
use super::{FRAME_ROWS, frame};
use crate::sink::Partitioner;
use crate::stages::ranges::Boundaries;

/// A frame ends at this size. A merge holds a frame of every part.
const FRAME_BYTES: usize = 256 << 10;
/// A section waits in this fraction of the task's memory.
const MEMORY_DIVISOR: usize = 8;
/// The size of a run at least and at most, with its open frame. The index has an entry for each.
const RUN_BYTES: (usize, usize) = (4 << 10, 512 << 10);

/// Chooses the partition of each row.
pub(crate) enum Divider {
    /// The part has one partition.
    None,
    Hash(Vec<Arc<dyn PhysicalExpr>>),
    Buckets(Partitioner),
    Ranges(Boundaries),
}

impl Divider {
    /// Returns the partition of each row, if there are several.
    fn partitions(&mut self, batch: &RecordBatch, count: usize) -> Result<Option<Vec<usize>>> {
        Ok(Some(match self {
            Self::None => return Ok(None),
            Self::Hash(keys) => {
                let keys = evaluate_expressions_to_arrays(keys.iter(), batch)?;
                let mut hashes = vec![0; batch.num_rows()];
                create_hashes(&keys, REPARTITION_RANDOM_STATE.random_state(), &mut hashes)?;
                hashes
                    .into_iter()
                    .map(|hash| partition_of(hash, count))
                    .collect()
            }
            Self::Buckets(buckets) => buckets.buckets(batch, count)?,
            Self::Ranges(boundaries) => boundaries.ranges(batch)?,
        }))
    }
}

/// Scales the low half of a hash to one of `count` partitions, without a division.
pub(crate) fn partition_of(hash: u64, count: usize) -> usize {
    (((hash & 0xFFFF_FFFF) * count as u64) >> 32) as usize
}

/// The run of a partition in the current section.
#[derive(Default)]
struct OpenRun {
    frames: Vec<u8>,
    rows: usize,
    /// The rows of its next frame.
    open: Columns,
}

/// Divides batches among partitions, and keeps the order of each.
pub(crate) struct Writer<W> {
    out: W,
    schema: SchemaRef,
    divider: Divider,
    compression: SegmentCompression,
    runs: Vec<OpenRun>,
    /// The size of the runs, and the size at which they are written.
    held_bytes: usize,
    section_bytes: usize,
    written_bytes: u64,
    /// `None` if the part gets no index.
    sections: Option<Vec<Section>>,
    plain: Vec<u8>,
}

impl<W: Write> Writer<W> {
    /// Without a number of `partitions`, the part can be read only as a whole.
    pub(crate) fn new(
        out: W,
        schema: SchemaRef,
        (divider, partitions): (Divider, Option<usize>),
        (compression, memory_bytes): (SegmentCompression, usize),
    ) -> Self {
        let count = partitions.unwrap_or(1);
        let run_bytes = (memory_bytes / MEMORY_DIVISOR / count).clamp(RUN_BYTES.0, RUN_BYTES.1);
        Self {
            out,
            schema,
            divider,
            compression,
            runs: std::iter::repeat_with(OpenRun::default)
                .take(count)
                .collect(),
            held_bytes: 0,
            section_bytes: run_bytes * count,
            written_bytes: 0,
            sections: partitions.map(|_| Vec::new()),
            plain: Vec::new(),
        }
    }

    pub(crate) fn write(&mut self, batch: RecordBatch) -> Result<()> {
        match self.divider.partitions(&batch, self.runs.len())? {
            Some(partitions) => self.write_into(batch, &partitions),
            None => self.write_grouped(&batch, vec![batch.num_rows()]),
        }
    }

    /// Writes each row into the partition that the caller has chosen for it.
    pub(crate) fn write_into(&mut self, batch: RecordBatch, partitions: &[usize]) -> Result<()> {
        let (batch, ends) = grouped(batch, partitions, self.runs.len())?;
        self.write_grouped(&batch, ends)
    }

    /// `ends` says where the rows of each partition end.
    fn write_grouped(&mut self, batch: &RecordBatch, ends: Vec<usize>) -> Result<()> {
        let rows = batch.num_rows();
        let sources = batch
            .columns()
            .iter()
            .zip(self.schema.fields())
            .map(|(column, field)| Source::new(column, field.data_type()))
            .collect::<Result<Vec<_>>>()?;
        // Long texts are copied a few rows at a time.
        let text_bytes: usize = sources.iter().map(Source::text_bytes).sum();
        let step = (rows * FRAME_BYTES / text_bytes.max(1)).clamp(1, FRAME_ROWS);

        let mut start = 0;
        for (partition, end) in ends.into_iter().enumerate() {
            while start < end {
                let room = FRAME_ROWS - self.runs[partition].open.rows;
                let next = end.min(start + step.min(room));
                self.add(partition, &sources, start..next)?;
                start = next;
            }
        }
        Ok(())
    }

    /// Writes what is left. A part without rows has no bytes.
    pub(crate) fn finish(self) -> Result<()> {
        self.finish_with(Vec::new())
    }

    /// Does the same. If the part gets an index, the attachment stands before that.
    pub(crate) fn finish_with(mut self, attachment: Vec<u8>) -> Result<()> {
        self.end_section()?;
        if let Some(sections) = self.sections.filter(|sections| !sections.is_empty()) {
            let content = [attachment, index::encode(&sections)?].concat();
            self.out.write_all(&frame::of_index(&content)?)?;
        }
        Ok(self.out.flush()?)
    }

    fn add(&mut self, partition: usize, sources: &[Source], rows: Range<usize>) -> Result<()> {
        let run = &mut self.runs[partition];
        let bytes_before = run.open.bytes;
        run.rows += rows.len();
        run.open.add(sources, rows)?;
        self.held_bytes += run.open.bytes - bytes_before;
        if run.open.rows == FRAME_ROWS || run.open.bytes >= FRAME_BYTES {
            self.end_frame(partition)?;
        }
        if self.held_bytes >= self.section_bytes {
            self.end_section()?;
        }
        Ok(())
    }

    fn end_frame(&mut self, partition: usize) -> Result<()> {
        let run = &mut self.runs[partition];
        let columns = std::mem::take(&mut run.open);
        if columns.rows > 0 {
            self.held_bytes -= columns.bytes + run.frames.len();
            frame::encode(columns, self.compression, &mut self.plain, &mut run.frames)?;
            self.held_bytes += run.frames.len();
        }
        Ok(())
    }

    fn end_section(&mut self) -> Result<()> {
        if self.runs.iter().all(|run| run.rows == 0) {
            return Ok(());
        }
        let mut section = Section::with_capacity(self.runs.len() + 1);
        for partition in 0..self.runs.len() {
            self.end_frame(partition)?;
            let run = std::mem::take(&mut self.runs[partition]);
            self.out.write_all(&run.frames)?;
            section.push((self.written_bytes, run.rows));
            self.written_bytes += run.frames.len() as u64;
            self.held_bytes -= run.frames.len();
        }
        section.push((self.written_bytes, 0));
        if let Some(sections) = &mut self.sections {
            sections.push(section);
        }
        Ok(())
    }
}

/// Orders the rows by their partitions. Also returns where the rows of each partition end.
fn grouped(
    batch: RecordBatch,
    partitions: &[usize],
    count: usize,
) -> Result<(RecordBatch, Vec<usize>)> {
    let mut places = vec![0; count];
    for partition in partitions {
        places[*partition] += 1;
    }
    let mut start = 0;
    for place in &mut places {
        start += std::mem::replace(place, start);
    }

    let mut order = vec![0; partitions.len()];
    for (row, partition) in (0_u32..).zip(partitions) {
        order[places[*partition]] = row;
        places[*partition] += 1;
    }
    if partitions.is_sorted() || batch.num_columns() == 0 {
        return Ok((batch, places));
    }
    Ok((
        take_record_batch(&batch, &UInt32Array::from(order))?,
        places,
    ))
}
