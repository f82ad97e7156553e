//! The columns of the result, and a check that `order-by` names only these columns.
//!
//! The result has a column for each number in a row. The row width comes from the `columns`
//! parameter, from a table's header or, for lines, from the first rows. `order-by` is checked as
//! soon as the width is known, because the sort itself runs only after all rounds.

use std::collections::BTreeSet;
use std::sync::Arc;

use vivat_engine::{ColumnError, RowsOfTable, TableView};
use vivat_mapreduce::{CsvHeader, ProgramError};

use crate::tables::ask::order::{self, OrderKey};

/// The columns before the numbers.
const FIRST: [&str; 3] = ["centroid", "rows", "inertia"];

/// Returns the columns of the result for rows of this many numbers.
pub(super) fn columns(numbers: usize) -> Vec<String> {
    let numbered = (1..=numbers).map(|number| format!("x{number}"));
    let first = FIRST.into_iter().map(str::to_owned);
    first.chain(numbered).collect()
}

/// Returns the columns that `order` may use while the row width is unknown. Every numbered column
/// that it names is assumed to exist.
pub(super) fn possible_columns(order: &str) -> Vec<String> {
    let keys = order::parse(order).unwrap_or_default();
    let names = keys.iter().flat_map(|key| key.expression.columns());
    let is_numbered = |name: &&str| {
        let number = name.strip_prefix('x').map(str::parse::<u32>);
        matches!(number, Some(Ok(1..)))
    };
    let numbered: BTreeSet<&str> = names.filter(is_numbered).collect();
    let all = FIRST.into_iter().chain(numbered);
    all.map(str::to_owned).collect()
}

/// Checks that `order` names only columns of the result, for rows of this many numbers.
///
/// # Errors
///
/// Returns an error that names the column and the one that was probably meant.
pub(super) fn check(order: &[OrderKey], numbers: usize) -> Result<(), ProgramError> {
    if order.is_empty() {
        return Ok(());
    }
    let line = columns(numbers).join(",");
    if let Some(header) = CsvHeader::parse(line.as_bytes(), true)? {
        for key in order {
            key.found(&header)?;
        }
    }
    Ok(())
}

/// Wraps a view, and checks that each table is wide enough for the columns that `order` names.
#[derive(Debug)]
pub(super) struct ViewForOrder {
    pub(super) view: Arc<dyn TableView>,
    pub(super) order: Vec<OrderKey>,
    /// Whether the last column is a class.
    pub(super) is_labelled: bool,
}

impl TableView for ViewForOrder {
    fn header(&self, file: &CsvHeader) -> Result<CsvHeader, ColumnError> {
        let seen = self.view.header(file)?;
        let numbers = seen.names().len();
        check(
            &self.order,
            numbers.saturating_sub(usize::from(self.is_labelled)),
        )
        .map_err(|error| ColumnError {
            parameter: "order-by",
            error,
        })?;
        Ok(seen)
    }

    fn rows<'v>(
        &'v self,
        file: &'v CsvHeader,
    ) -> Result<Option<Box<dyn RowsOfTable + 'v>>, ProgramError> {
        self.view.rows(file)
    }
}
