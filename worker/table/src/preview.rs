//! Reads the first rows of a result, to show them in a terminal.

use std::fs::File;
use std::io;
use std::path::Path;

use datafusion::arrow::array::Array;
use datafusion::arrow::util::display::{ArrayFormatter, FormatOptions};
use datafusion::common::Result;
use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;

/// The first rows of a table, as text.
#[derive(Debug, Default)]
pub struct Preview {
    /// The name of each column, and whether it has numbers.
    pub columns: Vec<(String, bool)>,
    /// The rows. `None` is a missing value.
    pub rows: Vec<Vec<Option<String>>>,
    /// How many rows the table has.
    pub total: u64,
}

impl Preview {
    /// Reads at most `rows_max` rows of a Parquet file.
    ///
    /// # Errors
    ///
    /// The file cannot be read, or is not Parquet.
    pub fn from_parquet(path: &Path, rows_max: usize) -> io::Result<Self> {
        Self::read(File::open(path)?, rows_max).map_err(io::Error::other)
    }

    fn read(file: File, rows_max: usize) -> Result<Self> {
        let reader = ParquetRecordBatchReaderBuilder::try_new(file)?;
        let columns = reader.schema().fields().iter();
        let columns = columns.map(|it| (it.name().clone(), it.data_type().is_numeric()));
        let mut preview = Self {
            columns: columns.collect(),
            rows: Vec::new(),
            total: reader.metadata().file_metadata().num_rows().unsigned_abs(),
        };
        let options = FormatOptions::new().with_null("null");
        for batch in reader.with_limit(rows_max).build()? {
            let batch = batch?;
            let mut rows = vec![Vec::new(); batch.num_rows()];
            for column in batch.columns() {
                let texts = ArrayFormatter::try_new(column, &options)?;
                let nulls = column.logical_nulls();
                for (number, row) in rows.iter_mut().enumerate() {
                    let is_null = nulls.as_ref().is_some_and(|it| it.is_null(number));
                    row.push((!is_null).then(|| texts.value(number).to_string()));
                }
            }
            preview.rows.append(&mut rows);
        }
        Ok(preview)
    }
}
