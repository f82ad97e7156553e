//! Decides for each key which change wins, and which old rows go.
//!
//! It holds one entry for each changed key. The table's keys only pass through, so a key may have
//! any number of rows on either side.

use datafusion::arrow::datatypes::FieldRef;
use datafusion::arrow::row::{RowConverter, SortField};
use datafusion::common::{HashMap, Result};

use super::newest::VersionOrder;
use super::{KeyColumns, KeyRows, Mark, Marks, RowId};
use crate::removal::describe_row;
use crate::sink::Unwritable;

/// The newest change of a key.
struct Change {
    /// Its encoded values of `--newest-by`.
    version: Box<[u8]>,
    id: RowId,
    effect: Effect,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Effect {
    /// It is written, and has met no old row so far.
    Add,
    /// It is written in the place of an old row.
    Replace,
    /// It deletes, and has met no old row so far.
    Delete,
    /// It deletes an old row.
    Remove,
    /// The table has a newer row, so all rows of the key stay.
    Late,
}

/// Matches some keys. The caller passes all their changes to [`Self::add_changes`], then all old
/// rows to [`Self::find_newer`] if the merge has `--newest-by`, and then to [`Self::remove_old`].
pub(crate) struct Matcher<'k> {
    keys: &'k KeyColumns,
    key_converter: RowConverter,
    pub(super) order: VersionOrder<'k>,
    changes: HashMap<Box<[u8]>, Change>,
    value_bytes: usize,
}

impl<'k> Matcher<'k> {
    /// About what an entry takes beside its values, in a hash table that is just growing.
    pub(crate) const ENTRY_BYTES: usize = 3 * size_of::<(Box<[u8]>, Change)>();

    pub(crate) fn new(keys: &'k KeyColumns) -> Result<Self> {
        Ok(Self {
            keys,
            key_converter: converter(keys.key())?,
            order: VersionOrder::new(&keys.newest)?,
            changes: HashMap::new(),
            value_bytes: 0,
        })
    }

    pub(crate) fn has_newest_by(&self) -> bool {
        !self.keys.newest.is_empty()
    }

    /// Tells it which [snapshot](super::snapshots) the table has begun with.
    pub(crate) fn set_first_lsn(&mut self, lsn: Option<i64>) {
        self.order.first_lsn = lsn;
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.value_bytes + self.changes.len() * Self::ENTRY_BYTES
    }

    /// Keeps the newest change of each key. Of equally new ones, the last in the input wins.
    pub(crate) fn add_changes(&mut self, rows: &KeyRows) -> Result<Marks> {
        let keys = self.key_converter.convert_columns(rows.key())?;
        let (versions, mut version) = (self.order.versions(rows.newest())?, Vec::new());
        let has_newest_by = self.has_newest_by();
        let deletes = rows.deletes();
        self.changes.reserve(keys.num_rows());

        let mut marks = Marks::default();
        for (row, (key, id)) in keys.iter().zip(rows.ids()).enumerate() {
            versions.encode(row, &mut version);
            let mut change = Change {
                version: version.as_slice().into(),
                id,
                effect: Effect::Add,
            };
            if deletes.value(row) {
                change.effect = Effect::Delete;
                marks.0.push((id, Mark::Unwritten));
            }
            let Some(known) = self.changes.get_mut(key.data()) else {
                self.value_bytes += key.data().len() + change.version.len();
                self.changes.insert(key.data().into(), change);
                continue;
            };
            if !has_newest_by {
                return Err(repeated_key(&describe_row(self.keys.key(), rows.key(), row)?).into());
            }

            let wins = if known.id < change.id {
                self.order.compare(&known.version, &change.version)?.is_le()
            } else {
                self.order.compare(&change.version, &known.version)?.is_gt()
            };
            let loser = if wins {
                std::mem::replace(known, change)
            } else {
                change
            };
            if loser.effect == Effect::Add {
                marks.0.push((loser.id, Mark::Unwritten));
            }
        }
        Ok(marks)
    }

    /// Finds the changes that are older than one of these rows of the table.
    pub(crate) fn find_newer(&mut self, rows: &KeyRows) -> Result<Marks> {
        let mut marks = Marks::default();
        let (versions, mut version) = (self.order.versions(rows.newest())?, Vec::new());
        let keys = self.key_converter.convert_columns(rows.key())?;
        for (row, (key, id)) in keys.iter().zip(rows.ids()).enumerate() {
            let Some(change) = self.changes.get_mut(key.data()) else {
                continue;
            };
            versions.encode(row, &mut version);
            if change.effect != Effect::Late
                && self.order.compare(&version, &change.version)?.is_gt()
            {
                if change.effect == Effect::Add {
                    marks.0.push((change.id, Mark::Unwritten));
                }
                change.effect = Effect::Late;
                marks.0.push((id, Mark::Newer));
            }
        }
        Ok(marks)
    }

    /// Marks the rows of the table that go. Of several rows with one key, one counts as replaced.
    pub(crate) fn remove_old(&mut self, rows: &KeyRows) -> Result<Marks> {
        let keys = self.key_converter.convert_columns(rows.key())?;
        let mut marks = Marks::default();
        for (key, id) in keys.iter().zip(rows.ids()) {
            let Some(change) = self.changes.get_mut(key.data()) else {
                continue;
            };
            match change.effect {
                Effect::Add => {
                    change.effect = Effect::Replace;
                    marks.0.push((id, Mark::Replaced));
                }
                Effect::Delete => {
                    change.effect = Effect::Remove;
                    marks.0.push((id, Mark::Removed));
                }
                Effect::Replace | Effect::Remove => marks.0.push((id, Mark::Removed)),
                Effect::Late => {}
            }
        }
        Ok(marks)
    }

    /// Returns what each of these changes does, or `None` if another change of its key has won.
    pub(super) fn effects(&self, rows: &KeyRows) -> Result<Vec<Option<Effect>>> {
        let keys = self.key_converter.convert_columns(rows.key())?;
        let effects = keys.iter().zip(rows.ids()).map(|(key, id)| {
            let change = self.changes.get(key.data())?;
            (change.id == id).then_some(change.effect)
        });
        Ok(effects.collect())
    }
}

fn converter(fields: &[FieldRef]) -> Result<RowConverter> {
    let fields = fields
        .iter()
        .map(|field| SortField::new(field.data_type().clone()));
    Ok(RowConverter::new(fields.collect())?)
}

fn repeated_key(key: &str) -> Unwritable {
    Unwritable(format!(
        "--merge-on: the query has several rows with {key}: add --newest-by COLUMN to say which \
         one wins, or name all columns of the key. Nothing was committed"
    ))
}
