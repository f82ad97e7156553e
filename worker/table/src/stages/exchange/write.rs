//! Writes the part of a task.

use std::io::Write;

use datafusion::arrow::array::{RecordBatch, UInt32Array};
use datafusion::arrow::compute::BatchCoalescer;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::{Result, exec_datafusion_err};
use datafusion::physical_plan::metrics::Time;
use datafusion::physical_plan::repartition::BatchPartitioner;
use vivat_engine::SegmentCompression;

use super::{LZ4, PLAIN, SAMPLES_PARTITION, ZSTD};
use crate::sink::Partitioner;
use crate::stages::Division;
use crate::stages::slices::Sampler;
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
    run: Run,
}

#[derive(Default)]
struct Run {
    frames: Vec<u8>,
    rows: usize,
}

enum Divider {
    None,
    Hash(BatchPartitioner),
    Buckets(Partitioner),
}

/// Divides batches among partitions, and keeps the order of each.
pub(crate) struct Writer<W> {
    out: W,
    divider: Divider,
    sampler: Option<Sampler>,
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
        division: &Division,
        (compression, memory_bytes): (SegmentCompression, usize),
    ) -> Result<Self> {
        let (count, divider, sampler) = match division {
            Division::None => (1, Divider::None, None),
            Division::Hash(hashing) => {
                let partitioner = BatchPartitioner::try_new(hashing.clone(), Time::new(), 0, 1)?;
                (hashing.partition_count(), Divider::Hash(partitioner), None)
            }
            Division::Buckets(buckets) => {
                let partitioner = Partitioner::new(buckets.columns.clone(), schema)?;
                (buckets.count, Divider::Buckets(partitioner), None)
            }
            Division::Slices(slicing) => (1, Divider::None, Some(Sampler::new(slicing.clone()))),
        };
        let rows = (WAITING_ROWS / count).clamp(BATCH_ROWS.0, BATCH_ROWS.1);
        let partition = |_| Partition {
            batches: BatchCoalescer::new(schema.clone(), rows),
            run: Run::default(),
        };
        Ok(Self {
            out,
            divider,
            sampler,
            partitions: (0..count).map(partition).collect(),
            compression,
            run_bytes: (memory_bytes / MEMORY_PART / count).clamp(RUN_BYTES.0, RUN_BYTES.1),
            index: Vec::new(),
            runs: 0,
            plain: Vec::new(),
        })
    }

    pub(crate) fn write(&mut self, batch: RecordBatch) -> Result<()> {
        if let Some(sampler) = &mut self.sampler {
            sampler.add(&batch)?;
        }
        match &mut self.divider {
            Divider::None => self.push(0, batch, None),
            Divider::Hash(hashing) => {
                let pieces: Vec<_> = hashing.partition_iter(batch)?.collect::<Result<_>>()?;
                pieces
                    .into_iter()
                    .try_for_each(|(number, piece)| self.push(number, piece, None))
            }
            Divider::Buckets(buckets) => buckets
                .by_bucket(&batch, self.partitions.len())?
                .iter()
                .try_for_each(|(number, rows)| self.push(*number, batch.clone(), Some(rows))),
        }
    }

    /// Adds a batch to a partition, or only the rows at some rising positions.
    fn push(
        &mut self,
        number: usize,
        batch: RecordBatch,
        rows: Option<&UInt32Array>,
    ) -> Result<()> {
        let batches = &mut self.partitions[number].batches;
        match rows.filter(|rows| rows.len() < batch.num_rows()) {
            Some(rows) => batches.push_batch_with_indices(batch, rows)?,
            None => batches.push_batch(batch)?,
        }
        // Rows may be long. Builders reserve room ahead, hence the margin.
        if batches.size() > 4 * self.run_bytes.max(RUN_BYTES.1 / 4) {
            batches.finish_buffered_batch()?;
        }
        self.take_batches(number, self.run_bytes)
    }

    /// Writes what is left. A part without rows has no bytes.
    pub(crate) fn finish(mut self) -> Result<()> {
        for number in 0..self.partitions.len() {
            self.partitions[number].batches.finish_buffered_batch()?;
            self.take_batches(number, 1)?;
        }
        if self.runs > 0 {
            if let Some(sampler) = self.sampler.take() {
                let mut run = Run::default();
                self.add_frame(&sampler.finish()?, &mut run)?;
                self.end_run(SAMPLES_PARTITION, &mut run)?;
            }
            self.index.extend(self.runs.to_le_bytes());
            self.out.write_all(&self.index)?;
        }
        Ok(self.out.flush()?)
    }

    /// Adds the complete batches of a partition to its run, and writes that if it has this size.
    fn take_batches(&mut self, number: usize, run_bytes: usize) -> Result<()> {
        let mut run = std::mem::take(&mut self.partitions[number].run);
        while let Some(batch) = self.partitions[number].batches.next_completed_batch() {
            self.add_frame(&batch, &mut run)?;
        }
        if run.frames.len() >= run_bytes {
            self.end_run(number, &mut run)?;
        }
        self.partitions[number].run = run;
        Ok(())
    }

    fn add_frame(&mut self, batch: &RecordBatch, run: &mut Run) -> Result<()> {
        self.plain.clear();
        encode_into(batch, &mut self.plain)?;
        let packed = match self.compression {
            SegmentCompression::None => None,
            SegmentCompression::Lz4 => Some((LZ4, lz4_flex::compress(&self.plain))),
            SegmentCompression::Zstd => Some((ZSTD, zstd::bulk::compress(&self.plain, 1)?)),
        };
        let (kind, stored) = packed
            .as_ref()
            .map_or((PLAIN, &self.plain), |frame| (frame.0, &frame.1));
        run.frames.push(kind);
        run.frames.extend(counted(self.plain.len())?);
        run.frames.extend(counted(stored.len())?);
        run.frames.extend_from_slice(stored);
        run.rows += batch.num_rows();
        Ok(())
    }

    fn end_run(&mut self, partition: usize, run: &mut Run) -> Result<()> {
        self.out.write_all(&run.frames)?;
        self.index.extend(counted(partition)?);
        self.index.extend(counted(run.rows)?);
        self.index.extend((run.frames.len() as u64).to_le_bytes());
        self.runs += 1;
        run.frames.clear();
        run.rows = 0;
        Ok(())
    }
}

fn counted(count: usize) -> Result<[u8; 4]> {
    u32::try_from(count)
        .map(u32::to_le_bytes)
        .map_err(|_| exec_datafusion_err!("the rows of one batch have more than 4 GiB"))
}
