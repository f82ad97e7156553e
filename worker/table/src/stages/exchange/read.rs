//! Reads some partitions of the parts that a stage wrote.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::mpsc;
use std::thread;

use datafusion::arrow::array::{RecordBatch, RecordBatchOptions};
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_plan::stream::RecordBatchReceiverStreamBuilder;
use futures_util::{StreamExt, TryStreamExt, stream};
use tokio::sync::mpsc::Sender;
use vivat_engine::WholeFile;
use vivat_shared::attempt::InputFile;
use vivat_shared::threads;

use super::{ENTRY_BYTES, LZ4, PLAIN, Selection, ZSTD, damaged};
use crate::source::{Access, on_thread};
use crate::types::ipc::decode;

/// The first read of a part. It gets the index, and all of a small part.
const TAIL_BYTES: u64 = 64 << 10;
/// Runs that follow one another are read together up to this size.
const READ_BYTES_MAX: u64 = 2 << 20;
/// So many parts are fetched at once, because each request to another worker takes its time.
pub(crate) const PARTS_AT_ONCE: usize = 6;

/// Returns the selected batches, part by part. The order is always the same, so sums of
/// floats do not depend on timing.
pub(crate) fn read(
    parts: Vec<InputFile>,
    selection: Selection,
    schema: SchemaRef,
    access: Access,
) -> SendableRecordBatchStream {
    let mut stream = RecordBatchReceiverStreamBuilder::new(schema.clone(), 2);
    let reader = Reader {
        selection,
        schema,
        access,
        sender: stream.tx(),
    };
    let read = move || match reader.parts(&parts) {
        // The query needs no more.
        Err(_) if reader.sender.is_closed() => Ok(()),
        read => read,
    };
    stream.spawn(async { on_thread(read).await? });
    stream.build()
}

/// Returns for each part the size of its partitions.
pub(crate) async fn partition_sizes(
    parts: &[InputFile],
    access: &Access,
) -> Result<Vec<BTreeMap<usize, u64>>> {
    let sizes = |file: &InputFile| {
        let (file, access) = (file.clone(), access.clone());
        async move {
            let index = on_thread(move || Part::open(&file, &access)?.index()).await??;
            let mut sizes = BTreeMap::new();
            for entry in index {
                *sizes.entry(entry.partition).or_default() += entry.bytes;
            }
            Ok(sizes)
        }
    };
    let all = stream::iter(parts).map(sizes);
    all.buffered(PARTS_AT_ONCE).try_collect().await
}

/// What the index of a part says of a run.
struct Entry {
    partition: usize,
    rows: u64,
    bytes: u64,
}

/// A part whose end has been fetched.
struct Part<'a> {
    whole: WholeFile,
    access: &'a Access,
    tail_start: u64,
    tail: Vec<u8>,
}

impl<'a> Part<'a> {
    fn open(file: &InputFile, access: &'a Access) -> Result<Self> {
        let mut part = Self {
            whole: WholeFile {
                file: file.clone(),
                opener: access.opener.clone(),
                result: None,
            },
            access,
            tail_start: file.bytes.saturating_sub(TAIL_BYTES),
            tail: Vec::new(),
        };
        part.tail = part.bytes(part.tail_start..file.bytes)?;
        Ok(part)
    }

    fn bytes(&self, range: Range<u64>) -> Result<Vec<u8>> {
        let within = |at: u64| usize::try_from(at.checked_sub(self.tail_start)?).ok();
        let known = within(range.start)
            .zip(within(range.end))
            .and_then(|(start, end)| self.tail.get(start..end));
        let kept = |error| DataFusionError::Execution(self.access.notes.keep(error));
        match known {
            Some(known) => Ok(known.to_vec()),
            None => self.whole.bytes(range).map_err(kept),
        }
    }

    fn index(&self) -> Result<Vec<Entry>> {
        let runs = u32::from_le_bytes(*self.tail.last_chunk().ok_or_else(damaged)?);
        let end = self.whole.file.bytes - size_of::<u32>() as u64;
        let start = end.checked_sub(u64::from(runs) * ENTRY_BYTES as u64);
        let index = self.bytes(start.ok_or_else(damaged)?..end)?;
        let entry = |&[a, b, c, d, e, f, g, h, bytes @ ..]: &[u8; ENTRY_BYTES]| Entry {
            partition: u32::from_le_bytes([a, b, c, d]) as usize,
            rows: u32::from_le_bytes([e, f, g, h]).into(),
            bytes: u64::from_le_bytes(bytes),
        };
        Ok(index.as_chunks().0.iter().map(entry).collect())
    }
}

/// Runs that follow one another in a part.
struct Runs<T> {
    /// Where their bytes are, or the bytes themselves.
    bytes: T,
    /// The number of their first row in the selected partitions.
    first_row: u64,
}

struct Reader {
    selection: Selection,
    schema: SchemaRef,
    access: Access,
    sender: Sender<Result<RecordBatch>>,
}

impl Reader {
    /// Each of some threads fetches every n-th part, and is one read ahead.
    fn parts(&self, parts: &[InputFile]) -> Result<()> {
        if let [only] = parts {
            return self.fetch(only, &mut |runs| self.frames(&runs));
        }
        thread::scope(|scope| {
            let mut fetchers = Vec::new();
            for first in 0..parts.len().min(PARTS_AT_ONCE) {
                // `None` ends a part.
                let (sender, fetched) = mpsc::sync_channel::<Result<Option<Runs<_>>>>(0);
                let fetch_all = move || {
                    parts.iter().skip(first).step_by(PARTS_AT_ONCE).all(|part| {
                        let ended = self.fetch(part, &mut |runs| {
                            sender.send(Ok(Some(runs))).map_err(|_| damaged())
                        });
                        sender.send(ended.map(|()| None)).is_ok()
                    })
                };
                let thread = threads::named("exchange")
                    .spawn_scoped(scope, vivat_engine::cpu::delegated(fetch_all))?;
                // The receiver is dropped first, which ends a thread that still sends.
                fetchers.push((fetched, thread));
            }

            for (fetched, _) in fetchers.iter().cycle().take(parts.len()) {
                while let Some(runs) = fetched.recv().map_err(|_| damaged())?? {
                    self.frames(&runs)?;
                }
            }
            Ok(())
        })
    }

    /// Passes the runs of its partitions in one part to `take`.
    fn fetch(
        &self,
        file: &InputFile,
        take: &mut dyn FnMut(Runs<Vec<u8>>) -> Result<()>,
    ) -> Result<()> {
        let part = Part::open(file, &self.access)?;
        for runs in self.locate(&part.index()?) {
            take(Runs {
                bytes: part.bytes(runs.bytes)?,
                first_row: runs.first_row,
            })?;
        }
        Ok(())
    }

    /// Returns where the runs with selected rows are.
    fn locate(&self, index: &[Entry]) -> Vec<Runs<Range<u64>>> {
        let Selection { partitions, rows } = &self.selection;
        let (mut found, mut end, mut end_row) = (Vec::<Runs<Range<u64>>>::new(), 0_u64, 0);
        for entry in index {
            let start = end;
            end = end.saturating_add(entry.bytes);
            if !partitions.contains(&entry.partition) {
                continue;
            }
            let first_row = end_row;
            end_row += entry.rows;
            if end_row <= rows.start || rows.end <= first_row {
                continue;
            }
            match found.last_mut().map(|last| &mut last.bytes) {
                Some(last) if last.end == start && end - last.start <= READ_BYTES_MAX => {
                    last.end = end;
                }
                Some(_) | None => found.push(Runs {
                    bytes: start..end,
                    first_row,
                }),
            }
        }
        found
    }

    fn frames(&self, runs: &Runs<Vec<u8>>) -> Result<()> {
        let (mut frames, mut first_row) = (runs.bytes.as_slice(), runs.first_row);
        while !frames.is_empty() {
            let (_, columns, rows) = decode(unpack(&mut frames).ok_or_else(damaged)?)?.into_parts();
            // The columns of a union may have other names in each of its tables.
            let options = RecordBatchOptions::new().with_row_count(Some(rows));
            let batch = RecordBatch::try_new_with_options(self.schema.clone(), columns, &options)?;

            let [start, end] = [self.selection.rows.start, self.selection.rows.end].map(|row| {
                usize::try_from(row.saturating_sub(first_row)).map_or(rows, |row| row.min(rows))
            });
            first_row += rows as u64;
            if start < end {
                self.sender
                    .blocking_send(Ok(batch.slice(start, end - start)))
                    .map_err(|_| damaged())?;
            }
        }
        Ok(())
    }
}

/// Takes the first frame off a run. Its batch gets bytes of its own, because operators count all
/// memory that a batch keeps.
fn unpack(run: &mut &[u8]) -> Option<Vec<u8>> {
    let (kind, rest) = run.split_first()?;
    let (plain, rest) = rest.split_first_chunk()?;
    let (stored, rest) = rest.split_first_chunk()?;
    let (stored, rest) = rest.split_at_checked(u32::from_le_bytes(*stored) as usize)?;
    let plain = u32::from_le_bytes(*plain) as usize;
    *run = rest;
    match *kind {
        PLAIN => Some(stored.to_vec()),
        LZ4 => lz4_flex::decompress(stored, plain).ok(),
        ZSTD => zstd::bulk::decompress(stored, plain).ok(),
        _ => None,
    }
}
