//! Searches the index of a range join with the rows of the other side, and makes the result.
//!
//! A step handles about one batch of pairs, however many partners a row has. For `exists`, a row
//! is done with its first match: a probing row stops its search, and an indexed row is hidden.

use std::collections::VecDeque;
use std::sync::Arc;

use datafusion::arrow::array::{
    ArrayRef, AsArray, BooleanArray, BooleanBufferBuilder, NullArray, RecordBatch,
    RecordBatchOptions, UInt32Array, new_null_array,
};
use datafusion::arrow::compute::{filter, take, take_record_batch};
use datafusion::arrow::datatypes::{Field, Schema, SchemaRef};
use datafusion::common::cast::as_boolean_array;
use datafusion::common::{JoinSide, JoinType, Result};
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::joins::utils::ColumnIndex;
use futures_util::stream::Fuse;
use futures_util::{StreamExt, TryStreamExt};

use super::bounds::Condition;
use super::index::{Cursor, Index};
use super::keys::{EXEMPT, Key, evaluate};
use super::sides::Batches;
use super::{LEFT, RIGHT, RangeJoinExec};

/// For each batch of the probing side, the rows that have matched in earlier passes.
pub(super) type EarlierMatches = VecDeque<BooleanBufferBuilder>;

/// Rows of the indexed side.
pub(super) struct Chunk {
    pub(super) rows: RecordBatch,
    pub(super) side: usize,
    pub(super) is_last: bool,
}

/// Which rows of a side are in the result by themselves, without a partner's columns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Singles {
    None,
    Matched,
    Unmatched,
    All,
}

impl Singles {
    fn new(join_type: JoinType, side: usize) -> Self {
        let seen_from_side = if side == LEFT {
            join_type
        } else {
            join_type.swap()
        };
        match seen_from_side {
            JoinType::Left | JoinType::Full | JoinType::LeftAnti => Self::Unmatched,
            JoinType::LeftSemi => Self::Matched,
            JoinType::LeftMark => Self::All,
            _ => Self::None,
        }
    }

    fn includes(self, is_matched: bool) -> bool {
        match self {
            Self::None => false,
            Self::Matched => is_matched,
            Self::Unmatched => !is_matched,
            Self::All => true,
        }
    }
}

/// Rows of one side, and which of them have matched.
struct Rows {
    batch: RecordBatch,
    side: usize,
    singles: Singles,
    matched: BooleanBufferBuilder,
}

impl Rows {
    fn new(batch: RecordBatch, side: usize, join_type: JoinType) -> Self {
        let mut matched = BooleanBufferBuilder::new(batch.num_rows());
        matched.append_n(batch.num_rows(), false);
        Self {
            batch,
            side,
            singles: Singles::new(join_type, side),
            matched,
        }
    }

    fn is_matched(&self, row: u32) -> bool {
        self.matched.get_bit(row as usize)
    }
}

/// A batch of the probing side.
struct Probe<const N: usize> {
    rows: Rows,
    keys: Vec<[Key; N]>,
    unfinished: VecDeque<Search>,
}

struct Search {
    row: u32,
    cursor: Cursor,
    /// How many candidates its next turn may add.
    wanted: usize,
}

/// Joins one chunk with all of the probing side. The join has at most `N` bounds.
pub(super) struct Prober<const N: usize> {
    join: RangeJoinExec,
    batch_rows: usize,
    index: Index<N>,
    /// In the order of the index.
    indexed: Rows,
    /// The indexed rows that may still have to be emitted as singles.
    unemitted: std::ops::Range<u32>,
    is_last_pass: bool,
    probing: Fuse<Batches>,
    current: Option<Probe<N>>,
    earlier: EarlierMatches,
    for_next_pass: EarlierMatches,
}

impl<const N: usize> Prober<N> {
    pub(super) fn new(
        join: &RangeJoinExec,
        chunk: Chunk,
        probing: Batches,
        earlier: EarlierMatches,
        batch_rows: usize,
    ) -> Result<Self> {
        let (index, order) = Index::new(keys(&join.condition, &chunk.rows, chunk.side)?);
        let ordered = take_record_batch(&chunk.rows, &UInt32Array::from(order))?;
        Ok(Self {
            join: join.clone(),
            batch_rows,
            unemitted: 0..index.len(),
            index,
            indexed: Rows::new(ordered, chunk.side, join.join_type),
            is_last_pass: chunk.is_last,
            probing: probing.fuse(),
            current: None,
            earlier,
            for_next_pass: VecDeque::new(),
        })
    }

    pub(super) fn into_matches(self) -> EarlierMatches {
        self.for_next_pass
    }

    pub(super) async fn next_batch(&mut self) -> Result<Option<RecordBatch>> {
        loop {
            // A join may find nothing for long, and its attempt must still be able to stop.
            tokio::task::coop::consume_budget().await;

            let output = if let Some(probe) = self.current.take() {
                self.step(probe)?
            } else if let Some(batch) = self.probing.try_next().await? {
                self.current = Some(self.begin(batch)?);
                None
            } else if self.unemitted.is_empty() {
                return Ok(None);
            } else {
                let rows = self.unemitted.by_ref().take(self.batch_rows).collect();
                self.singles(&self.indexed, rows)?
            };
            if output.is_some() {
                return Ok(output);
            }
        }
    }

    fn emits_pairs(&self) -> bool {
        self.join.join_type == JoinType::Inner || self.join.join_type.is_outer()
    }

    fn needs_one_match(&self, rows: &Rows) -> bool {
        !self.emits_pairs() && rows.singles != Singles::None
    }

    fn begin(&mut self, batch: RecordBatch) -> Result<Probe<N>> {
        let side = if self.indexed.side == LEFT {
            RIGHT
        } else {
            LEFT
        };
        let keys = keys(&self.join.condition, &batch, side)?;
        let mut rows = Rows::new(batch, side, self.join.join_type);
        if let Some(matched) = self.earlier.pop_front() {
            rows.matched = matched;
        }

        let wanted = if self.needs_one_match(&rows) {
            1
        } else {
            self.batch_rows
        };
        let cursor = Cursor::default();
        let searches = (0..).take(keys.len()).map(|row| Search {
            row,
            cursor,
            wanted,
        });
        Ok(Probe {
            unfinished: searches.collect(),
            rows,
            keys,
        })
    }

    fn step(&mut self, mut probe: Probe<N>) -> Result<Option<RecordBatch>> {
        if probe.unfinished.is_empty() {
            return self.finish(probe.rows);
        }
        let candidates = self.candidates(&mut probe);
        let pairs = self.passing(candidates, &probe.rows)?;
        self.record_matches(&pairs, &mut probe.rows);

        let mut output = None;
        if self.emits_pairs() && !pairs.indexed.is_empty() {
            let columns = self
                .join
                .columns
                .iter()
                .map(|column| self.paired_column(column, &pairs, &probe.rows))
                .collect::<Result<_>>()?;
            output = Some(batch(self.join.schema(), columns, pairs.indexed.len())?);
        }
        self.current = Some(probe);
        Ok(output)
    }

    fn finish(&mut self, probing: Rows) -> Result<Option<RecordBatch>> {
        if probing.singles == Singles::None {
            return Ok(None);
        }
        if self.is_last_pass {
            return self.singles(&probing, (0..).take(probing.batch.num_rows()).collect());
        }
        self.for_next_pass.push_back(probing.matched);
        Ok(None)
    }

    /// Returns the next pairs that are within the bounds.
    fn candidates(&self, probe: &mut Probe<N>) -> Pairs {
        let needs_one_match = self.needs_one_match(&probe.rows);
        let mut indexed = Vec::with_capacity(self.batch_rows);
        let mut probing = Vec::with_capacity(self.batch_rows);

        // A search has one turn at most, because its candidates may make the next one needless.
        let mut turns = probe.unfinished.len();
        while turns > 0
            && indexed.len() < self.batch_rows
            && let Some(mut search) = probe.unfinished.pop_front()
        {
            turns -= 1;
            if needs_one_match && probe.rows.is_matched(search.row) {
                continue;
            }
            let limits = probe.keys[search.row as usize].map(Key::wrapping_neg);
            let wanted = search.wanted.min(self.batch_rows - indexed.len());
            let rest = self
                .index
                .search(&limits, search.cursor, wanted, &mut indexed);
            probing.resize(indexed.len(), search.row);

            let Some(cursor) = rest else { continue };
            search.cursor = cursor;
            if needs_one_match {
                search.wanted = search.wanted.saturating_mul(2);
                probe.unfinished.push_back(search);
            } else {
                probe.unfinished.push_front(search);
            }
        }
        Pairs {
            indexed: indexed.into(),
            probing: probing.into(),
        }
    }

    /// Returns the pairs that also pass the rest of the condition.
    fn passing(&self, pairs: Pairs, probing: &Rows) -> Result<Pairs> {
        let Some(residual) = &self.join.condition.residual else {
            return Ok(pairs);
        };
        if pairs.indexed.is_empty() {
            return Ok(pairs);
        }
        let used = collect_columns(residual);
        let mut columns = Vec::new();
        let origins = self.join.condition.filter.column_indices();
        for (number, column) in origins.iter().enumerate() {
            let is_used = used.iter().any(|used| used.index() == number);
            let values = is_used.then(|| self.paired_column(column, &pairs, probing));
            columns.push(values.transpose()?);
        }
        let operands = operands(&self.join.condition, columns, pairs.indexed.len())?;
        let passed = evaluate(residual, &operands)?;
        let passed = as_boolean_array(&passed)?;
        Ok(Pairs {
            indexed: filter(&pairs.indexed, passed)?.as_primitive().clone(),
            probing: filter(&pairs.probing, passed)?.as_primitive().clone(),
        })
    }

    fn record_matches(&mut self, pairs: &Pairs, probing: &mut Rows) {
        if probing.singles != Singles::None {
            for row in pairs.probing.values() {
                probing.matched.set_bit(*row as usize, true);
            }
        }
        if self.indexed.singles != Singles::None {
            let needs_one_match = self.needs_one_match(&self.indexed);
            for row in pairs.indexed.values() {
                if needs_one_match && !self.indexed.is_matched(*row) {
                    self.index.hide(*row);
                }
                self.indexed.matched.set_bit(*row as usize, true);
            }
        }
    }

    fn paired_column(
        &self,
        column: &ColumnIndex,
        pairs: &Pairs,
        probing: &Rows,
    ) -> Result<ArrayRef> {
        let (rows, numbers) = if side_of(column) == Some(probing.side) {
            (probing, &pairs.probing)
        } else {
            (&self.indexed, &pairs.indexed)
        };
        Ok(take(rows.batch.column(column.index), numbers, None)?)
    }

    /// Returns those of the numbered rows that are in the result by themselves.
    fn singles(&self, rows: &Rows, mut numbers: Vec<u32>) -> Result<Option<RecordBatch>> {
        numbers.retain(|row| rows.singles.includes(rows.is_matched(*row)));
        if numbers.is_empty() {
            return Ok(None);
        }
        let numbers = UInt32Array::from(numbers);
        let mut columns: Vec<ArrayRef> = Vec::new();
        for (column, field) in self.join.columns.iter().zip(self.join.schema().fields()) {
            columns.push(match side_of(column) {
                Some(side) if side == rows.side => {
                    take(rows.batch.column(column.index), &numbers, None)?
                }
                Some(_) => new_null_array(field.data_type(), numbers.len()),
                None => Arc::new(BooleanArray::from_unary(&numbers, |row| {
                    rows.is_matched(row)
                })),
            });
        }
        batch(self.join.schema(), columns, numbers.len()).map(Some)
    }
}

/// The numbers of the two rows of each pair.
struct Pairs {
    indexed: UInt32Array,
    probing: UInt32Array,
}

/// Returns `None` for the column that tells whether a row has matched.
fn side_of(column: &ColumnIndex) -> Option<usize> {
    match column.side {
        JoinSide::Left => Some(LEFT),
        JoinSide::Right => Some(RIGHT),
        JoinSide::None => None,
    }
}

/// Returns the keys of each row. Those beyond the join's bounds are 0, and so always match.
fn keys<const N: usize>(
    condition: &Condition,
    rows: &RecordBatch,
    side: usize,
) -> Result<Vec<[Key; N]>> {
    let columns =
        condition.filter.column_indices().iter().map(|column| {
            (side_of(column) == Some(side)).then(|| rows.column(column.index).clone())
        });
    let operands = operands(condition, columns.collect(), rows.num_rows())?;

    let mut keys = vec![[0; N]; rows.num_rows()];
    for (number, bound) in condition.bounds.iter().enumerate() {
        let own = match bound[side].keys(&operands) {
            // A row without an equal key must not fail the query. Others fail in the residual.
            Err(_) if condition.has_equalities => vec![EXEMPT; rows.num_rows()],
            computed => computed?,
        };
        for (row, key) in keys.iter_mut().zip(own) {
            row[number] = key;
        }
    }
    Ok(keys)
}

/// Returns a batch for a part of the condition, with placeholders for the columns that it skips.
fn operands(
    condition: &Condition,
    columns: Vec<Option<ArrayRef>>,
    rows: usize,
) -> Result<RecordBatch> {
    let (mut fields, mut arrays) = (Vec::new(), Vec::new());
    for (field, values) in condition.filter.schema().fields().iter().zip(columns) {
        let values = values.unwrap_or_else(|| Arc::new(NullArray::new(rows)));
        let field = Field::clone(field).with_nullable(true);
        fields.push(field.with_data_type(values.data_type().clone()));
        arrays.push(values);
    }
    batch(Arc::new(Schema::new(fields)), arrays, rows)
}

fn batch(schema: SchemaRef, columns: Vec<ArrayRef>, rows: usize) -> Result<RecordBatch> {
    let options = RecordBatchOptions::new().with_row_count(Some(rows));
    Ok(RecordBatch::try_new_with_options(
        schema, columns, &options,
    )?)
}
