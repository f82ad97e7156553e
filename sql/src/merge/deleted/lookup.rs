//! Compares the changes of keys that have no row with the deletes that the table remembers.
//!
//! It holds the changes of one group of keys, and a few files at a time. So its memory does not
//! depend on the number of deleted keys.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::compute::concat_batches;
use datafusion::common::{DataFusionError, HashMap, Result, plan_datafusion_err};
use futures_util::{StreamExt, stream};
use serde::{Deserialize, Serialize};
use vivat_engine::deleted_keys::{KeyBatch, KeyFile, place, short_hash};
use vivat_shared::shown::shown;

use super::stored::{self, Record, RecordEncoder, StoredVersions};
use super::{DeletedKeys, LoadedFile};
use crate::merge::matching::Effect;
use crate::merge::newest::VersionOrder;
use crate::merge::{KeyColumns, KeyRows, Mark, Marks, Matcher, RowId};
use crate::removal::describe_row;
use crate::source::Access;

/// How many files are read at once.
const READS_AT_ONCE: usize = 4;
/// New deletes travel to the task that writes them in batches of this many.
const BATCH_KEYS: usize = 1_024;
/// The commit learns of at most this many keys. A larger merge loses to any rival's delete.
const UNMATCHED_KEYS_MAX: usize = 100_000;

/// What some tasks have found, beside their new deletes.
#[derive(Serialize, Deserialize)]
pub(crate) struct Summary {
    pub(super) new_keys: u64,
    pub(super) late_keys: u64,
    /// See [`vivat_engine::deleted_keys::KeyChange::unmatched`].
    pub(super) unmatched: Option<Vec<u64>>,
}

impl Summary {
    pub(crate) fn new() -> Self {
        Self {
            new_keys: 0,
            late_keys: 0,
            unmatched: Some(Vec::new()),
        }
    }

    pub(crate) fn add(&mut self, other: Self) {
        self.new_keys += other.new_keys;
        self.late_keys += other.late_keys;
        match other.unmatched {
            Some(hashes) => self.add_unmatched(hashes.into_iter()),
            None => self.unmatched = None,
        }
    }

    fn add_unmatched(&mut self, hashes: impl ExactSizeIterator<Item = u64>) {
        self.unmatched
            .take_if(|known| known.len() + hashes.len() > UNMATCHED_KEYS_MAX);
        if let Some(known) = &mut self.unmatched {
            known.extend(hashes);
        }
    }
}

/// The newest changes of some keys, if they delete or have met no row.
#[derive(Default)]
pub(crate) struct Candidates {
    batches: Vec<RecordBatch>,
    effects: Vec<Effect>,
}

impl Candidates {
    /// About what a lookup takes for each of them, beside its key.
    pub(crate) const ENTRY_BYTES: usize = 256;

    /// Takes those among some changes, all of which `matcher` has matched.
    pub(crate) fn add(&mut self, matcher: &Matcher<'_>, changes: KeyRows) -> Result<()> {
        let mut effects = matcher.effects(&changes)?;
        for effect in &mut effects {
            effect.take_if(|effect| matches!(effect, Effect::Replace | Effect::Late));
        }
        let is_candidate = effects.iter().map(Option::is_some).collect();
        self.batches.push(changes.filter(is_candidate)?.batch);
        self.effects.extend(effects.into_iter().flatten());
        Ok(())
    }
}

/// What a lookup has decided about one group of keys.
#[derive(Default)]
pub(crate) struct Decisions {
    /// The changes that are older than the delete of their key.
    pub(crate) late: Marks,
    /// The deletes that the table must remember, as encoded batches in the order of their hashes.
    pub(crate) new_keys: Vec<Vec<u8>>,
}

/// Looks up the keys of one task. Its groups must come in the order of their hashes.
pub(crate) struct Lookup<'t> {
    deleted: &'t DeletedKeys,
    keys: &'t KeyColumns,
    access: &'t Access,
    /// The files in which the last group has ended, by their ids. There is one of each run at most.
    unfinished: HashMap<u64, LoadedFile>,
    pub(crate) summary: Summary,
}

impl<'t> Lookup<'t> {
    pub(crate) fn new(deleted: &'t DeletedKeys, keys: &'t KeyColumns, access: &'t Access) -> Self {
        Self {
            deleted,
            keys,
            access,
            unfinished: HashMap::new(),
            summary: Summary::new(),
        }
    }

    pub(crate) async fn decide(
        &mut self,
        candidates: Candidates,
        matcher: &Matcher<'_>,
    ) -> Result<Decisions> {
        let Candidates { batches, effects } = candidates;
        let rows = self
            .keys
            .decode(concat_batches(&self.keys.schema, &batches)?);
        drop(batches);
        let hashes = stored::map_keys(rows.key(), &self.deleted.key_positions, stored::hash)?;
        let mut sorted: Vec<(u128, usize)> = hashes.into_iter().zip(0..).collect();
        sorted.sort_unstable();

        // A key that has had a row was inserted after any delete that the table remembers.
        let mut unmatched = sorted.clone();
        unmatched.retain(|(_, row)| effects[*row] != Effect::Remove);
        self.summary
            .add_unmatched(unmatched.iter().map(|(hash, _)| short_hash(*hash)));
        let records = self.find(&unmatched).await?;
        let ages = self.compare(&rows, &records, &matcher.order)?;

        let generation = self.deleted.remembered.seen.list.generation + 1;
        let encoder = RecordEncoder::new(&self.keys.newest, rows.newest(), generation)?;
        let ids: Vec<RowId> = rows.ids().collect();
        let mut decisions = Decisions::default();
        let mut deletes = Vec::new();
        for (hash, row) in sorted {
            if effects[row] != Effect::Add && ages[row].is_gt() {
                deletes.push((hash, row));
            } else if effects[row] == Effect::Add && ages[row].is_lt() {
                decisions.late.0.push((ids[row], Mark::Unwritten));
            }
        }
        for deletes in deletes.chunks(BATCH_KEYS) {
            let mut batch = KeyBatch::default();
            for (hash, row) in deletes {
                batch.push(*hash, &encoder.encode(*row)?);
            }
            decisions.new_keys.push(batch.encode()?);
        }
        self.summary.new_keys += deletes.len() as u64;
        self.summary.late_keys += decisions.late.0.len() as u64;
        Ok(decisions)
    }

    /// Returns the records of the deleted ones among these sorted hashes, by their rows.
    async fn find(&mut self, wanted: &[(u128, usize)]) -> Result<BTreeMap<usize, Vec<u8>>> {
        let mut records = BTreeMap::<usize, Vec<u8>>::new();
        let Some((last_wanted, _)) = wanted.last() else {
            return Ok(records);
        };
        let Self {
            deleted, access, ..
        } = *self;
        let mut reads = Vec::new();
        for file in deleted.runs().flat_map(|run| &run.files) {
            if !within(wanted, file).is_empty() {
                let known = self.unfinished.remove(&file.id);
                reads.push(async move {
                    let loaded = match known {
                        Some(loaded) => loaded,
                        None => deleted.read(file, access).await?,
                    };
                    Result::<_>::Ok((file, loaded))
                });
            }
        }
        self.unfinished.clear();

        let mut reads = stream::iter(reads).buffered(READS_AT_ONCE);
        while let Some(read) = reads.next().await {
            let (file, loaded) = read?;
            add_records(&mut records, &loaded, within(wanted, file), access)?;
            if file.last > place(*last_wanted) {
                self.unfinished.insert(file.id, loaded);
            }
        }
        Ok(records)
    }

    /// Returns for each change how its version compares with that of its key's record. A change
    /// without a record is the greater one.
    fn compare(
        &self,
        rows: &KeyRows,
        found: &BTreeMap<usize, Vec<u8>>,
        order: &VersionOrder<'_>,
    ) -> Result<Vec<Ordering>> {
        let records = found
            .values()
            .map(|bytes| Record::decode(bytes))
            .collect::<Result<Vec<_>>>()?;
        let stored = StoredVersions::new(&records, &self.keys.newest)?;
        let of_changes = order.versions(rows.newest())?;
        let of_deletes = order.versions(&stored.columns)?;

        let mut ages = vec![Ordering::Greater; rows.batch.num_rows()];
        let mut change = Vec::new();
        let mut delete = Vec::new();
        for (position, row) in found.keys().enumerate() {
            of_changes.encode(*row, &mut change);
            of_deletes.encode(position, &mut delete);
            let age = if change == delete {
                Ok(Ordering::Equal)
            } else {
                order.compare(&delete, &change).map(Ordering::reverse)
            };
            // The advice in that error is for rows, and no query can rewrite a deleted key.
            match age {
                Ok(age) if stored.fits[position] => ages[*row] = age,
                Ok(_) | Err(_) if self.deleted.is_confirmed => {}
                Ok(_) | Err(_) => return Err(self.refusal(rows, *row, &records[position])),
            }
        }
        Ok(ages)
    }

    /// As with a row, this error makes the next plan read all dates, which may show their order.
    fn refusal(&self, rows: &KeyRows, row: usize, record: &Record<'_>) -> DataFusionError {
        let change = match describe_row(self.keys.compared().fields(), rows.batch.columns(), row) {
            Ok(change) => change,
            Err(error) => return error,
        };
        plan_datafusion_err!(
            "--newest-by: the key of the change with {change} was deleted with {}, and the order \
             of these versions is not certain: if such changes are the newer ones, add --yes; if \
             not, leave them out with `where`. Nothing was committed",
            shown(&record.describe())
        )
    }
}

/// Returns those of the sorted hashes that a file may have.
fn within<'w>(wanted: &'w [(u128, usize)], file: &KeyFile) -> &'w [(u128, usize)] {
    let start = wanted.partition_point(|(hash, _)| place(*hash) < file.first);
    let end = wanted.partition_point(|(hash, _)| place(*hash) <= file.last);
    &wanted[start..end]
}

/// Adds the records that a file has of these hashes, unless later ones are known.
fn add_records(
    records: &mut BTreeMap<usize, Vec<u8>>,
    file: &LoadedFile,
    wanted: &[(u128, usize)],
    access: &Access,
) -> Result<()> {
    let packed = file.packed(access)?;
    let hits: Vec<(usize, usize)> = wanted
        .iter()
        .filter_map(|(hash, row)| Some((packed.find(*hash)?, *row)))
        .collect();
    if hits.is_empty() {
        return Ok(());
    }

    let keys = file.unpack(access)?;
    for (position, row) in hits {
        let record = keys.record(position);
        if let Some(known) = records.get(&row)
            && Record::decode(known)?.generation > Record::decode(record)?.generation
        {
            continue;
        }
        records.insert(row, record.to_vec());
    }
    Ok(())
}
