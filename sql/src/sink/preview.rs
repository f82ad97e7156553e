//! Reads the first rows of a result, to show them in a terminal.

use std::fs::File;
use std::io;

use datafusion::arrow::array::Array;
use datafusion::arrow::util::display::{ArrayFormatter, FormatOptions};
use datafusion::common::Result;
use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;
use vivat_engine::typed::Preview;

use crate::types::texts::query_texts;

/// Reads at most `rows_max` rows of a Parquet file.
pub fn first_rows(file: File, rows_max: usize) -> io::Result<Preview> {
    read(file, rows_max).map_err(io::Error::other)
}

fn read(file: File, rows_max: usize) -> Result<Preview> {
    let reader = ParquetRecordBatchReaderBuilder::try_new(file)?;
    let columns = reader
        .schema()
        .fields()
        .iter()
        .map(|field| (field.name().clone(), field.data_type().is_numeric()));
    let mut preview = Preview {
        columns: columns.collect(),
        rows: Vec::new(),
        total: reader.metadata().file_metadata().num_rows().unsigned_abs(),
    };
    let options = FormatOptions::new().with_null("null");
    for batch in reader.with_limit(rows_max).build()? {
        let batch = batch?;
        let mut rows = vec![Vec::new(); batch.num_rows()];
        for (column, field) in batch.columns().iter().zip(batch.schema_ref().fields()) {
            let own = query_texts(column, field)?;
            let column = own
                .as_ref()
                .map_or(column.as_ref(), |own| own as &dyn Array);
            let texts = ArrayFormatter::try_new(column, &options)?;
            let nulls = column.logical_nulls();
            for (number, row) in rows.iter_mut().enumerate() {
                let is_null = nulls.as_ref().is_some_and(|nulls| nulls.is_null(number));
                row.push((!is_null).then(|| texts.value(number).to_string()));
            }
        }
        preview.rows.append(&mut rows);
    }
    Ok(preview)
}
