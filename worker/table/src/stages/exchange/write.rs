//! Writes the part of a task.

use std::io::Write;

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::compute::BatchCoalescer;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::{Result, exec_datafusion_err};
use datafusion::physical_plan::Partitioning;
use datafusion::physical_plan::metrics::Time;
use datafusion::physical_plan::repartition::BatchPartitioner;
use vivat_engine::SegmentCompression;

use super::{LZ4, PLAIN, ZSTD};
use crate::types::ipc::encode_into;

/// The rows that wait for their batches to fill, in all partitions, and in each at least and most.
const WAITING_ROWS: usize = 128 * 1_024;
const BATCH_ROWS: (usize, usize) = (256, 8_192);
/// The part of a slot's memory for unfinished batches, and again for unfinished runs.
const MEMORY_PART: usize = 16;
/// The size of a run at least and most. A reader has one run in memory.
const RUN_BYTES: (usize, usize) = (32 << 10, 1 << 20);

struct Partition {
    /// It also copies texts out of the larger buffers that they share.
    batches: BatchCoalescer,
    run: Vec<u8>,
}

/// Divides batches among partitions, and keeps the order of each.
pub(crate) struct Writer<W> {
    out: W,
    /// `None` for a single partition.
    partitioner: Option<BatchPartitioner>,
    partitions: Vec<Partition>,
    compression: SegmentCompression,
    run_bytes: usize,
    index: Vec<u8>,
    runs: u32,
    plain: Vec<u8>,
}

impl<W: Write> Writer<W> {
    pub(crate) fn new(
        out: W,
        schema: &SchemaRef,
        hashing: Option<&Partitioning>,
        (compression, memory_bytes): (SegmentCompression, usize),
    ) -> Result<Self> {
        let count = hashing.map_or(1, Partitioning::partition_count);
        let rows = (WAITING_ROWS / count).clamp(BATCH_ROWS.0, BATCH_ROWS.1);
        let partition = |_| Partition {
            batches: BatchCoalescer::new(schema.clone(), rows),
            run: Vec::new(),
        };
        let partitioner =
            hashing.map(|hashing| BatchPartitioner::try_new(hashing.clone(), Time::new(), 0, 1));
        Ok(Self {
            out,
            partitioner: partitioner.transpose()?,
            partitions: (0..count).map(partition).collect(),
            compression,
            run_bytes: (memory_bytes / MEMORY_PART / count).clamp(RUN_BYTES.0, RUN_BYTES.1),
            index: Vec::new(),
            runs: 0,
            plain: Vec::new(),
        })
    }

    pub(crate) fn write(&mut self, batch: RecordBatch) -> Result<()> {
        let pieces = match &mut self.partitioner {
            Some(partitioner) => partitioner.partition_iter(batch)?.collect::<Result<_>>()?,
            None => vec![(0, batch)],
        };
        for (number, piece) in pieces {
            let batches = &mut self.partitions[number].batches;
            batches.push_batch(piece)?;
            // Rows may be long. Builders reserve room ahead, hence the margin.
            if batches.size() > 4 * self.run_bytes.max(RUN_BYTES.1 / 4) {
                batches.finish_buffered_batch()?;
            }
            self.take_batches(number)?;
            if self.partitions[number].run.len() >= self.run_bytes {
                self.end_run(number)?;
            }
        }
        Ok(())
    }

    /// Writes what is left. A part without rows has no bytes.
    pub(crate) fn finish(mut self) -> Result<()> {
        for number in 0..self.partitions.len() {
            self.partitions[number].batches.finish_buffered_batch()?;
            self.take_batches(number)?;
            self.end_run(number)?;
        }
        if self.runs > 0 {
            self.index.extend(self.runs.to_le_bytes());
            self.out.write_all(&self.index)?;
        }
        Ok(self.out.flush()?)
    }

    fn take_batches(&mut self, number: usize) -> Result<()> {
        let Partition { batches, run } = &mut self.partitions[number];
        while let Some(batch) = batches.next_completed_batch() {
            self.plain.clear();
            encode_into(&batch, &mut self.plain)?;
            let packed = match self.compression {
                SegmentCompression::None => None,
                SegmentCompression::Lz4 => Some((LZ4, lz4_flex::compress(&self.plain))),
                SegmentCompression::Zstd => Some((ZSTD, zstd::bulk::compress(&self.plain, 1)?)),
            };
            let (kind, stored) = packed
                .as_ref()
                .map_or((PLAIN, &self.plain), |frame| (frame.0, &frame.1));
            run.push(kind);
            run.extend(counted(self.plain.len())?);
            run.extend(counted(stored.len())?);
            run.extend_from_slice(stored);
        }
        Ok(())
    }

    fn end_run(&mut self, number: usize) -> Result<()> {
        let run = &mut self.partitions[number].run;
        if !run.is_empty() {
            self.out.write_all(run)?;
            self.index.extend(counted(number)?);
            self.index.extend((run.len() as u64).to_le_bytes());
            self.runs += 1;
            run.clear();
        }
        Ok(())
    }
}

fn counted(count: usize) -> Result<[u8; 4]> {
    u32::try_from(count)
        .map(u32::to_le_bytes)
        .map_err(|_| exec_datafusion_err!("the rows of one batch have more than 4 GiB"))
}
