//! Reads a row group: it tests the rows of a window, and then decodes those that have passed.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::array::ArrayRef;
use datafusion::common::Result;
use parquet::arrow::arrow_reader::RowSelection;
use parquet::file::metadata::{ParquetMetaData, RowGroupMetaData};

use super::chunk::{Chunk, SharedReader};
use super::column::{Column, Window};
use super::conditions::{Projection, Test};
use super::values::Kind;
use crate::source::parquet::ahead::bytes_of;

/// Where few rows pass, a window has up to so many batches. Each window costs some calls.
const WINDOW_BATCHES_MAX: usize = 8;
/// The rows of such a window take at most about this size.
const WINDOW_BYTES_MAX: f64 = 8e6;
/// Decoding a value costs as much as so many of its stored bytes. Testing its code costs less.
const VALUE_COST: f64 = 8.0;
const CODE_COST: f64 = 1.0;
/// A dictionary is tested whole if it saves the test of so many rows for each of its values.
const ROWS_PER_VALUE_MIN: usize = 2;

/// A column of a file: its number among the leaves of the footer, and its kind.
pub(super) type Leaves = BTreeMap<usize, (usize, Kind)>;

/// What the row groups of a file share.
pub(super) struct File {
    pub(super) reader: SharedReader,
    pub(super) footer: Arc<ParquetMetaData>,
    pub(super) leaves: Leaves,
}

pub(super) struct Group {
    file: Arc<File>,
    pub(super) number: usize,
    rows: usize,
    /// The rows of the last window.
    window: Range<usize>,
    columns: BTreeMap<usize, Column>,
    /// By the number of a test, its results on the dictionary of its column.
    results: BTreeMap<usize, Vec<bool>>,
}

impl Group {
    pub(super) fn new(file: Arc<File>, number: usize) -> Self {
        Self {
            rows: usize::try_from(file.footer.row_group(number).num_rows()).unwrap_or(0),
            file,
            number,
            window: 0..0,
            columns: BTreeMap::new(),
            results: BTreeMap::new(),
        }
    }

    fn stored(&self) -> &RowGroupMetaData {
        self.file.footer.row_group(self.number)
    }

    /// Returns the cost of decoding one row of these columns.
    fn row_cost(&self, columns: &[usize]) -> f64 {
        let leaves = columns.iter().map(|column| self.file.leaves[column].0);
        let bytes = leaves.map(|leaf| self.stored().column(leaf).uncompressed_size().max(0));
        bytes
            .map(|bytes| VALUE_COST + bytes as f64 / self.rows as f64)
            .sum()
    }

    /// Returns the next window. It has so many rows that a batch may pass, if `passing` of all do.
    #[expect(clippy::cast_possible_truncation, reason = "it is an estimate")]
    pub(super) fn next_window(
        &mut self,
        output: &Projection,
        batch_rows: usize,
        passing: f64,
    ) -> Option<Window> {
        let fitting = WINDOW_BYTES_MAX / self.row_cost(&output.columns) / batch_rows as f64;
        let batches = ((1.0 / passing).min(fitting) as usize).clamp(1, WINDOW_BATCHES_MAX);
        let rows = self.window.end..self.rows.min(self.window.end + batches * batch_rows);
        self.window = rows.clone();
        (!rows.is_empty()).then_some(Window { rows, wanted: None })
    }

    /// Returns the rows from the start of the last window on.
    pub(super) fn unread(&self) -> RowSelection {
        RowSelection::from_consecutive_ranges(
            std::iter::once(self.window.start..self.rows),
            self.rows,
        )
    }

    async fn column(&mut self, number: usize) -> Result<&mut Column> {
        Ok(match self.columns.entry(number) {
            Entry::Occupied(open) => open.into_mut(),
            Entry::Vacant(place) => {
                let (leaf, kind) = &self.file.leaves[&number];
                let stored = self.file.footer.row_group(self.number).column(*leaf);
                let chunk = Chunk::open(&self.file.reader, bytes_of(stored)).await?;
                place.insert(Column::new(chunk, stored, kind, self.rows)?)
            }
        })
    }

    /// Returns the wanted rows of some columns.
    pub(super) async fn values(
        &mut self,
        columns: &[usize],
        window: &Window,
    ) -> Result<Vec<ArrayRef>> {
        let mut values = Vec::with_capacity(columns.len());
        for column in columns {
            values.push(self.column(*column).await?.values(window)?);
        }
        Ok(values)
    }

    /// Drops the rows of a window that fail a test, as far as that is worth its time.
    pub(super) async fn filter(
        &mut self,
        window: &mut Window,
        tests: &mut [Test],
        output: &Projection,
    ) -> Result<()> {
        let output_cost = self.row_cost(&output.columns);
        let cost = |test: &Test| self.row_cost(&test.projection.columns);
        let mut order: Vec<_> = tests.iter().map(cost).enumerate().collect();
        order.sort_by(|one, other| {
            let [one, other] = [one, other].map(|(number, cost)| tests[*number].rank(*cost));
            one.total_cmp(&other)
        });
        for (number, mut cost) in order {
            let (test, tested) = (&mut tests[number], window.count());
            if tested == 0 || !test.is_due() {
                continue;
            }
            if self.filter_by_codes(window, number, test).await? {
                cost = CODE_COST;
            } else if cost < output_cost {
                let values = self.values(&test.projection.columns, window).await?;
                window.keep(&test.results(values, tested));
            }
            test.note(window.count() as f64 / tested as f64, cost / output_cost);
        }
        Ok(())
    }

    /// Tests each value of a dictionary only once. Returns false if that would not save time.
    async fn filter_by_codes(
        &mut self,
        window: &mut Window,
        number: usize,
        test: &Test,
    ) -> Result<bool> {
        let ([column], false) = (&test.projection.columns[..], test.is_changing) else {
            return Ok(false);
        };
        let rows_to_test = (self.rows - window.rows.start) / window.rows.len() * window.count();
        let known = self.results.remove(&number);
        let results = match (self.column(*column).await?.codes(window)?, known) {
            (Some((_, codes)), Some(results)) => {
                window.keep_codes(codes, &results);
                results
            }
            (Some((dictionary, codes)), None)
                if dictionary.count * ROWS_PER_VALUE_MIN <= rows_to_test =>
            {
                let results = test.results(vec![dictionary.with_null()?], dictionary.count + 1);
                let results = Vec::from_iter(&results);
                window.keep_codes(codes, &results);
                results
            }
            (Some(_) | None, _) => return Ok(false),
        };
        self.results.insert(number, results);
        Ok(true)
    }
}
