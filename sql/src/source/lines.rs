//! Plain text, as a table with the one column `line`.

use datafusion::arrow::datatypes::{DataType, Field};
use vivat_engine::{EngineError, FileSplit, WholeFile};
use vivat_shared::details::Observations;

use super::column::Column;
use super::inferred::Inferred;
use super::text::{Batches, NO_UTF_8};

/// A guess, from which the number of lines is estimated.
const LINE_BYTES: u64 = 80;

pub(super) fn found(files: &[WholeFile]) -> Inferred {
    let lines = files
        .iter()
        .map(|whole| whole.file.bytes / LINE_BYTES + 1)
        .sum();
    Inferred::new(vec![Field::new("line", DataType::Utf8, true)], lines, files)
}

pub(super) fn read(
    split: &FileSplit,
    batches: &mut Batches<'_>,
) -> Result<Observations, EngineError> {
    let is_needed = !batches.schema.fields().is_empty();
    let mut column = is_needed.then(|| Column::new(DataType::Utf8));
    split.lines(&mut |record, number| {
        if let Some(column) = &mut column {
            let foreign = |_| split.bad_line(record.offset, number, format!("it {NO_UTF_8}"));
            column.add_text(Some(str::from_utf8(record.bytes).map_err(foreign)?));
        }
        if batches.count(record.offset, record.bytes.len()) {
            batches.send(column.iter_mut().map(Column::finish).collect())
        } else {
            Ok(())
        }
    })?;
    batches.send(column.iter_mut().map(Column::finish).collect())?;
    Ok(Observations::default())
}
