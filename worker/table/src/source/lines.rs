//! Plain text, as a table with the one column `line`.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field, Schema};
use vivat_engine::{EngineError, WholeFile};
use vivat_shared::attempt::Counters;
use vivat_shared::reading::Reading;

use super::Found;
use super::text::{Batches, NO_UTF_8, statistics};
use super::values::Texts;

/// A guess, from which the number of lines is estimated.
const LINE_BYTES: u64 = 80;

pub(super) fn found(files: &[WholeFile]) -> Found {
    let schema = Arc::new(Schema::new(vec![Field::new("line", DataType::Utf8, true)]));
    let lines: u64 = files.iter().map(|it| it.file.bytes / LINE_BYTES + 1).sum();
    Found {
        statistics: statistics(&schema, lines.try_into().unwrap_or(usize::MAX), files),
        schema,
        counters: Counters::new(),
        is_complete: true,
    }
}

pub(super) fn read(
    file: &WholeFile,
    reading: &Reading,
    batches: &mut Batches<'_>,
) -> Result<(), EngineError> {
    let is_needed = !batches.schema.fields().is_empty();
    let mut column = is_needed.then(|| Texts::new(DataType::Utf8));
    file.lines(reading, &mut |record, number| {
        if let Some(column) = &mut column {
            let foreign =
                |_| file.bad_record(record.offset, Some(number), format!("it {NO_UTF_8}"));
            column.add(Some(str::from_utf8(record.bytes).map_err(foreign)?));
        }
        match batches.count(record.bytes.len()) {
            true => batches.send(column.iter_mut().map(Texts::finish).collect()),
            false => Ok(()),
        }
    })?;
    batches.send(column.iter_mut().map(Texts::finish).collect())
}
