//! Decides for each key which change wins, and which old rows go.
//!
//! It holds one entry for each changed key. The table's keys only pass through, so a key may have
//! any number of rows on either side.

use datafusion::arrow::datatypes::FieldRef;
use datafusion::arrow::row::{RowConverter, Rows, SortField};
use datafusion::common::{HashMap, Result};

use super::{KeyColumns, KeyRows, Mark, Marks, RowId};
use crate::removal::describe_row;
use crate::sink::Unwritable;

/// The newest change of a key.
struct Change {
    /// Its value of `--newest-by`, as bytes that compare as the values do. Null is the least.
    newest: Box<[u8]>,
    id: RowId,
    effect: Effect,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Effect {
    /// It is written, and has met no old row so far.
    Add,
    /// It is written in the place of an old row.
    Replace,
    Delete,
    /// The table has a newer row, so all rows of the key stay.
    Late,
}

/// Matches some keys. The caller passes all their changes to [`Self::add_changes`], then all old
/// rows to [`Self::find_newer`] if the merge has `--newest-by`, and then to [`Self::remove_old`].
pub(crate) struct Matcher<'k> {
    keys: &'k KeyColumns,
    key_converter: RowConverter,
    newest_converter: Option<RowConverter>,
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
            newest_converter: keys
                .newest_by()
                .map(std::slice::from_ref)
                .map(converter)
                .transpose()?,
            changes: HashMap::new(),
            value_bytes: 0,
        })
    }

    pub(crate) fn has_newest_by(&self) -> bool {
        self.newest_converter.is_some()
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.value_bytes + self.changes.len() * Self::ENTRY_BYTES
    }

    /// Keeps the newest change of each key. Of equally new ones, the last in the input wins.
    pub(crate) fn add_changes(&mut self, rows: &KeyRows) -> Result<Marks> {
        let keys = self.key_converter.convert_columns(rows.key())?;
        let newest = self.newest(rows)?;
        let deletes = rows.deletes();
        self.changes.reserve(keys.num_rows());

        let mut marks = Marks::default();
        for (row, (key, id)) in keys.iter().zip(rows.ids()).enumerate() {
            let mut change = Change {
                newest: newest
                    .as_ref()
                    .map(|values| values.row(row).data().into())
                    .unwrap_or_default(),
                id,
                effect: Effect::Add,
            };
            if deletes.value(row) {
                change.effect = Effect::Delete;
                marks.0.push((id, Mark::Unwritten));
            }
            let Some(known) = self.changes.get_mut(key.data()) else {
                self.value_bytes += key.data().len() + change.newest.len();
                self.changes.insert(key.data().into(), change);
                continue;
            };
            if newest.is_none() {
                return Err(repeated_key(&describe_row(self.keys.key(), rows.key(), row)?).into());
            }

            let loser = if (&change.newest, change.id) > (&known.newest, known.id) {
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
        let Some(newest) = self.newest(rows)? else {
            return Ok(marks);
        };
        let keys = self.key_converter.convert_columns(rows.key())?;
        for ((key, value), id) in keys.iter().zip(&newest).zip(rows.ids()) {
            if let Some(change) = self.changes.get_mut(key.data())
                && change.effect != Effect::Late
                && value.data() > &*change.newest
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
                Effect::Replace | Effect::Delete => marks.0.push((id, Mark::Removed)),
                Effect::Late => {}
            }
        }
        Ok(marks)
    }

    fn newest(&self, rows: &KeyRows) -> Result<Option<Rows>> {
        let Some(converter) = &self.newest_converter else {
            return Ok(None);
        };
        Ok(Some(converter.convert_columns(rows.newest())?))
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
