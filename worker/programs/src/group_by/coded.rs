//! Counts and adds up rows that come as codes of dictionaries, a column at a time.
//!
//! A key is looked up, and a number is parsed, once for each dictionary. A row then costs a few
//! accesses to arrays. Rows that cannot be taken here come again one by one; sums are exact, so the
//! result is the same in any order.

use std::collections::HashMap;

use vivat_mapreduce::{CodedColumn, CodedRows, Emit, RowBuffer};

use super::aggregate::{Group, GroupView};
use super::plan::{FilePlan, Plan, Summed};
use crate::table::number::Number;
use crate::table::total::Total;
use crate::table::{Values, key_of};

/// Maximum number of combinations of the key columns' entries.
const COMBINATIONS_MAX: usize = 1 << 18;
/// The groups are emitted when they take more memory than this, so that the engine can spill them.
const HELD_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Maximum length of a key of several columns. Memory is checked only between batches of rows, and
/// each row may make a new key from the same long entry.
const KEY_BYTES_MAX: usize = 1024;
/// What a group takes beside its key and its sums.
const GROUP_BYTES: usize = 64;
/// Stands for a combination whose group was not looked up yet.
const UNKNOWN: u32 = u32::MAX;

pub(super) struct CodedGroups {
    /// The columns to group by, and how many names were typed for them.
    keys: Vec<usize>,
    listed: usize,
    /// For each aggregate, which of `sums` it needs. `None` counts the rows.
    aggregates: Vec<Option<usize>>,
    /// The dictionaries that were seen last, and whether their rows can be taken.
    dictionaries: Option<(u64, bool)>,
    /// The group of each combination of the key columns' entries.
    by_codes: Vec<u32>,
    by_key: HashMap<Vec<u8>, u32>,
    /// The number of rows in each group.
    rows: Vec<u64>,
    sums: Vec<ColumnSums>,
    held_bytes: usize,
    /// For each of the current rows: first its combination, then its group.
    groups: Vec<usize>,
    fields: RowBuffer,
    key: Vec<u8>,
}

/// A column that is added up.
struct ColumnSums {
    column: usize,
    /// The number in each entry of its dictionary.
    entries: Vec<Number>,
    /// For each group, the count and the sum of its numbers.
    groups: Vec<(u64, Total)>,
}

impl ColumnSums {
    /// Adds the number of each row to its group.
    fn add(&mut self, column: CodedColumn<'_>, rows: &[usize], groups: &[usize]) {
        let (entries, sums) = (&self.entries[..column.entries()], &mut self.groups[..]);
        for (row, group) in rows.iter().zip(groups) {
            let number = entries[column.code(*row)];
            if !number.is_missing() {
                let (count, total) = &mut sums[*group];
                *count += 1;
                total.add(number);
            }
        }
    }
}

/// Replaces combinations by their groups, and counts their rows. Stops before the first one whose
/// group is unknown, and returns how many it replaced.
fn count_known(combinations: &mut [usize], by_codes: &[u32], rows: &mut [u64]) -> usize {
    for (done, found) in combinations.iter_mut().enumerate() {
        let group = by_codes[*found] as usize;
        let Some(rows) = rows.get_mut(group) else {
            return done;
        };
        *rows += 1;
        *found = group;
    }
    combinations.len()
}

impl CodedGroups {
    /// Returns `None` if the plan needs more than counts and sums of columns.
    pub(super) fn of(plan: &Plan, file: &FilePlan) -> Option<Self> {
        let Summed {
            columns,
            aggregates,
        } = Summed::of(plan, file)?;
        let sums = columns.into_iter().map(|column| ColumnSums {
            column,
            entries: Vec::new(),
            groups: Vec::new(),
        });
        Some(Self {
            keys: file.keys.clone(),
            listed: plan.keys.names.len(),
            aggregates,
            dictionaries: None,
            by_codes: Vec::new(),
            by_key: HashMap::new(),
            rows: Vec::new(),
            sums: sums.collect(),
            held_bytes: 0,
            groups: Vec::new(),
            fields: RowBuffer::default(),
            key: Vec::new(),
        })
    }

    /// Adds all rows to their groups. Returns false, and adds none, if they must come one by one.
    pub(super) fn take<E: Emit<Vec<u8>, Group>>(
        &mut self,
        rows: &CodedRows<'_>,
        values: &Values<'_>,
        emit: &mut E,
    ) -> bool {
        let coded = |column: usize| rows.columns.get(column).copied().flatten();
        let keys: Option<Vec<_>> = self.keys.iter().map(|column| coded(*column)).collect();
        let numbers: Option<Vec<_>> = self.sums.iter().map(|it| coded(it.column)).collect();
        let (Some(keys), Some(numbers)) = (keys, numbers) else {
            return false;
        };
        let can_take = match self.dictionaries {
            Some((last, can_take)) if last == rows.dictionaries => can_take,
            Some(_) | None => self.read_dictionaries(&keys, &numbers, values).is_some(),
        };
        self.dictionaries = Some((rows.dictionaries, can_take));
        if !can_take {
            return false;
        }
        self.find_groups(&keys, rows.chosen);
        for (sums, column) in self.sums.iter_mut().zip(numbers) {
            sums.add(column, rows.chosen, &self.groups);
        }
        if self.held_bytes > HELD_BYTES_MAX {
            self.flush(emit);
        }
        true
    }

    /// Returns `None` if the groups may be too many or too large, or if an entry is not a number.
    /// Only a row can tell whether that is an error, and where.
    fn read_dictionaries(
        &mut self,
        keys: &[CodedColumn<'_>],
        numbers: &[CodedColumn<'_>],
        values: &Values<'_>,
    ) -> Option<()> {
        let mut entries = keys.iter().map(CodedColumn::entries);
        let combinations = entries.try_fold(1, usize::checked_mul);
        let combinations = combinations.filter(|count| *count <= COMBINATIONS_MAX)?;
        let longest = |column: &CodedColumn<'_>| {
            let lengths = (0..column.entries()).map(|code| column.entry(code).len());
            lengths.max()
        };
        if keys.len() > 1 && keys.iter().filter_map(longest).sum::<usize>() > KEY_BYTES_MAX {
            return None;
        }
        self.by_codes.clear();
        self.by_codes.resize(combinations, UNKNOWN);
        for (sums, column) in self.sums.iter_mut().zip(numbers) {
            sums.entries.clear();
            for code in 0..column.entries() {
                let number = values.decimal(column.entry(code), sums.column);
                sums.entries.push(number.ok()?);
            }
        }
        Some(())
    }

    /// Finds the group of each row, and counts the row.
    fn find_groups(&mut self, keys: &[CodedColumn<'_>], chosen: &[usize]) {
        let mut groups = std::mem::take(&mut self.groups);
        groups.resize(chosen.len(), 0);
        match keys.split_first() {
            Some((first, others)) => {
                for (combination, row) in groups.iter_mut().zip(chosen) {
                    *combination = first.code(*row);
                }
                for column in others {
                    for (combination, row) in groups.iter_mut().zip(chosen) {
                        *combination = *combination * column.entries() + column.code(*row);
                    }
                }
            }
            None => groups.fill(0),
        }
        let mut done = 0;
        loop {
            done += count_known(&mut groups[done..], &self.by_codes, &mut self.rows);
            let Some(combination) = groups.get(done) else {
                break;
            };
            self.by_codes[*combination] = self.group_of(keys, chosen[done]);
        }
        self.groups = groups;
    }

    /// Looks up the group of a row by its key. Adds the group if it is new.
    #[cold]
    fn group_of(&mut self, keys: &[CodedColumn<'_>], row: usize) -> u32 {
        self.fields.clear();
        for column in keys {
            self.fields.push(column.entry(column.code(row)));
        }
        key_of(self.listed, self.fields.fields().iter(), &mut self.key);
        if let Some(group) = self.by_key.get(&self.key) {
            return *group;
        }
        let group = u32::try_from(self.rows.len()).expect("the memory of groups is bounded");
        self.by_key.insert(self.key.clone(), group);
        self.rows.push(0);
        for sums in &mut self.sums {
            sums.groups.push((0, Total::default()));
        }
        self.held_bytes +=
            GROUP_BYTES + self.key.len() + self.sums.len() * size_of::<(u64, Total)>();
        group
    }

    /// Emits the groups and forgets them.
    pub(super) fn flush<E: Emit<Vec<u8>, Group>>(&mut self, emit: &mut E) {
        // In a fixed order, so that every attempt spills the same records.
        let mut groups: Vec<(Vec<u8>, u32)> = self.by_key.drain().collect();
        groups.sort_unstable_by_key(|(_, group)| *group);
        for (index, ((key, _), rows)) in groups.into_iter().zip(self.rows.drain(..)).enumerate() {
            let sums = self.aggregates.iter().map(|column| match column {
                Some(column) => {
                    let (count, total) = &self.sums[*column].groups[index];
                    (*count, Some(total.clone()))
                }
                None => (rows, None),
            });
            emit.emit_merged(&key, GroupView::Whole(&Group::of_sums(sums)), rows);
        }
        for sums in &mut self.sums {
            sums.groups.clear();
        }
        self.by_codes.fill(UNKNOWN);
        self.held_bytes = 0;
    }
}
