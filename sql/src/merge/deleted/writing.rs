//! Writes the new deletes of a merge as one run, together with the last runs if those are small.
//!
//! A run is more than twice as large as the next one. So ten million keys are in about a dozen
//! runs, and a key is written about as often. Runs are merged as streams, a file of each at a time.

use std::io::Write;

use datafusion::common::{Result, internal_datafusion_err, internal_err};
use futures_util::stream::LocalBoxStream;
use futures_util::{StreamExt, TryStreamExt, stream};
use vivat_engine::deleted_keys::{KeyBatch, KeyChange, KeyFile, PackedKeys, Run, place};
use vivat_engine::table_files::Header;

use super::stored::Record;
use super::{DeletedKeys, Summary};
use crate::source::Access;

/// A file is read whole, so it is small: about 1.3 MB.
const FILE_KEYS_MAX: usize = 1 << 16;
const FILE_RECORD_BYTES_MAX: usize = 4 << 20;
/// A run absorbs the one before it, unless that has more than this many times its keys.
const SIZE_FACTOR: u64 = 2;
/// A new run absorbs a run of this size anyway.
const SMALL_RUN_KEYS: u64 = 1_024;
/// Keys expire by the time of their file, so a run with older keys is not written again.
const ABSORBED_AGE_MS_MAX: i64 = 7 * 24 * 3_600_000;
/// With this many runs, no vacuum lets keys expire, and their age does not matter.
const AGING_RUNS_MAX: usize = 24;

impl DeletedKeys {
    /// Sends the files of the merge's run, and then tells the commit. `new_keys` has the encoded
    /// batches that the lookups have made, in their order.
    pub(crate) async fn write(
        &self,
        summary: Summary,
        new_keys: LocalBoxStream<'_, Result<Vec<u8>>>,
        access: &Access,
        out: &mut impl Write,
    ) -> Result<()> {
        let absorbed = absorbed_runs(self.runs().collect(), summary.new_keys, self.now_ms);
        let mut cursors = vec![Cursor::new(
            new_keys.map(|bytes| unpack(&bytes?)).boxed_local(),
        )];
        for &run in &absorbed {
            let files = stream::iter(&run.files)
                .then(move |file| async move { self.read(file, access).await?.unpack(access) });
            cursors.push(Cursor::new(files.boxed_local()));
        }
        let files = write_merged(cursors, out).await?;

        let since_ms = absorbed.iter().map(|run| run.since_ms);
        let change = KeyChange {
            seen: self.remembered.seen.clone(),
            run: (!files.is_empty()).then(|| Run {
                key: self.key_names.clone(),
                since_ms: since_ms.fold(self.now_ms, i64::min),
                files,
            }),
            absorbed: absorbed
                .iter()
                .flat_map(|run| &run.files)
                .map(|file| file.id)
                .collect(),
            unmatched: summary.unmatched,
            late_keys: summary.late_keys,
        };
        Header::KeyChange(change).write(out)?;
        Ok(out.flush()?)
    }
}

fn unpack(bytes: &[u8]) -> Result<KeyBatch> {
    PackedKeys::new(bytes)
        .and_then(PackedKeys::unpack)
        .ok_or_else(|| internal_datafusion_err!("a task has sent damaged keys"))
}

/// Returns the last ones of these runs, which a run of new keys takes the place of.
fn absorbed_runs(mut runs: Vec<&Run>, new_keys: u64, now_ms: i64) -> Vec<&Run> {
    let mut absorbed = Vec::new();
    if new_keys == 0 {
        return absorbed;
    }
    let ignores_age = runs.len() >= AGING_RUNS_MAX;
    let mut keys = new_keys;
    while let Some(run) = runs.pop() {
        let run_keys: u64 = run.files.iter().map(|file| file.keys).sum();
        let is_old = run.since_ms < now_ms - ABSORBED_AGE_MS_MAX;
        if run_keys > SMALL_RUN_KEYS.max(SIZE_FACTOR * keys) || (is_old && !ignores_age) {
            break;
        }
        keys += run_keys;
        absorbed.push(run);
    }
    absorbed
}

/// A position in a run.
struct Cursor<'r> {
    later: LocalBoxStream<'r, Result<KeyBatch>>,
    batch: KeyBatch,
    position: usize,
}

impl<'r> Cursor<'r> {
    fn new(batches: LocalBoxStream<'r, Result<KeyBatch>>) -> Self {
        Self {
            later: batches,
            batch: KeyBatch::default(),
            position: 0,
        }
    }

    /// Returns `None` at the end of a batch.
    fn hash(&self) -> Option<u128> {
        self.batch.hashes().get(self.position).copied()
    }

    fn record(&self) -> &[u8] {
        self.batch.record(self.position)
    }

    /// Goes on to the next batch, if this one has ended. No batch is empty.
    async fn refill(&mut self) -> Result<()> {
        if self.hash().is_none() {
            self.batch = self.later.try_next().await?.unwrap_or_default();
            self.position = 0;
        }
        Ok(())
    }
}

/// Sends the keys of some runs as the files of one. Each key keeps its last record.
async fn write_merged(mut cursors: Vec<Cursor<'_>>, out: &mut impl Write) -> Result<Vec<KeyFile>> {
    let mut files = Vec::new();
    let mut batch = KeyBatch::default();
    let mut last_hash = None;
    loop {
        for cursor in &mut cursors {
            cursor.refill().await?;
        }
        cursors.retain(|cursor| cursor.hash().is_some());
        let Some(hash) = cursors.iter().filter_map(Cursor::hash).min() else {
            break;
        };
        if last_hash.replace(hash) >= Some(hash) {
            return internal_err!("the deleted keys are out of order");
        }

        batch.push(hash, last_record(&cursors, hash)?);
        for cursor in &mut cursors {
            cursor.position += usize::from(cursor.hash() == Some(hash));
        }
        if batch.hashes().len() >= FILE_KEYS_MAX || batch.record_bytes() >= FILE_RECORD_BYTES_MAX {
            files.extend(send(&std::mem::take(&mut batch), out)?);
        }
    }
    files.extend(send(&batch, out)?);
    Ok(files)
}

fn last_record<'c>(cursors: &'c [Cursor<'_>], hash: u128) -> Result<&'c [u8]> {
    let mut records = cursors
        .iter()
        .filter(|cursor| cursor.hash() == Some(hash))
        .map(Cursor::record);
    let mut last = records.next().unwrap_or_default();
    for record in records {
        if Record::decode(record)?.generation > Record::decode(last)?.generation {
            last = record;
        }
    }
    Ok(last)
}

/// Sends a file with these keys, if there are any.
fn send(keys: &KeyBatch, out: &mut impl Write) -> Result<Option<KeyFile>> {
    let (Some(first), Some(last)) = (keys.hashes().first(), keys.hashes().last()) else {
        return Ok(None);
    };
    let bytes = keys.encode()?;
    // Each half of such an id has a few fixed bits, in other places.
    let (high, low) = uuid::Uuid::new_v4().as_u64_pair();
    let file = KeyFile {
        id: high ^ low,
        bytes: bytes.len() as u64,
        keys: keys.hashes().len() as u64,
        first: place(*first),
        last: place(*last),
    };
    Header::KeyFile(file.clone()).write(out)?;
    out.write_all(&bytes)?;
    Ok(Some(file))
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_MS: i64 = 3_600_000;

    /// Plays hourly merges without a vacuum. Returns the most runs, and the keys that were written.
    fn hourly_merges(hours: i64, new_keys: u64) -> (usize, u64) {
        let mut runs = Vec::<Run>::new();
        let mut runs_max = 0;
        let mut written = 0;
        for now_ms in (0..hours).map(|hour| hour * HOUR_MS) {
            let absorbed = absorbed_runs(runs.iter().collect(), new_keys, now_ms).len();
            let old = runs.split_off(runs.len() - absorbed);
            let keys = new_keys + old.iter().map(|run| run.files[0].keys).sum::<u64>();
            let file = KeyFile {
                id: 0,
                bytes: 0,
                keys,
                first: 0,
                last: 0,
            };
            runs.push(Run {
                key: Vec::new(),
                since_ms: old.first().map_or(now_ms, |run| run.since_ms),
                files: vec![file],
            });
            runs_max = runs_max.max(runs.len());
            written += keys;
        }
        (runs_max, written)
    }

    #[test]
    fn ten_years_of_merges_keep_few_runs_and_write_each_key_a_few_times() {
        let hours = 10 * 365 * 24;
        let (runs, written) = hourly_merges(hours, 1_000);
        assert!(runs <= AGING_RUNS_MAX + 16, "{runs}");
        assert!(written <= 16 * 1_000 * hours.unsigned_abs(), "{written}");
        assert!(hourly_merges(hours, 1).0 <= AGING_RUNS_MAX + 16);
    }
}
