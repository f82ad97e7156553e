//! Chooses the unit for the 96-bit times of Hive, Impala and others.
//!
//! They hold both nanoseconds and the year 9999, which no type of Arrow does, and they have no
//! statistics. So the plan reads them. A column has nanoseconds unless one of its times is before
//! 1677 or after 2262.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use datafusion::arrow::datatypes::{DataType, Fields, Schema, TimeUnit};
use parquet::basic::Type as PhysicalType;
use parquet::column::reader::ColumnReaderImpl;
use parquet::data_type::{Int96, Int96Type};
use parquet::file::metadata::{ColumnChunkMetaData, ParquetMetaData};
use parquet::file::serialized_reader::SerializedPageReader;
use vivat_engine::{CancelFlag, EngineError, WholeFile};

use crate::errors::no_table;
use crate::types::{in_microseconds, map_leaves};

const ROWS_AT_ONCE: usize = 8_192;

/// The paths, in lower case, of the fields that need microseconds.
#[derive(Debug, Default)]
pub(super) struct FarTimes(BTreeSet<String>);

impl FarTimes {
    /// Looks through a file that has these columns.
    pub(super) fn add(
        &mut self,
        file: &WholeFile,
        footer: &ParquetMetaData,
        columns: &Fields,
        cancel: &CancelFlag,
    ) -> Result<(), EngineError> {
        let mut leaves = Vec::new();
        map_leaves(columns, &mut |path, leaf| {
            let is_open = matches!(
                leaf.data_type(),
                DataType::Timestamp(TimeUnit::Nanosecond, _)
            );
            leaves.push(is_open.then(|| path.to_lowercase()));
            leaf
        });

        let groups = footer.row_groups().iter();
        for (chunk, path) in groups.flat_map(|group| group.columns().iter().zip(&leaves)) {
            let Some(path) = path else { continue };
            if chunk.column_type() != PhysicalType::INT96
                || chunk.num_values() == 0
                || self.0.contains(path)
            {
                continue;
            }
            if cancel.is_cancelled() {
                return Err(EngineError::Cancelled);
            }

            let start = chunk
                .dictionary_page_offset()
                .unwrap_or(chunk.data_page_offset());
            let end = start.saturating_add(chunk.compressed_size());
            let pages = file.bytes(start.unsigned_abs()..end.unsigned_abs())?;
            let damaged =
                |error| no_table(&file.file.display, format!("it cannot be read: {error}"));
            if has_far_time(chunk, pages.into()).map_err(damaged)? {
                self.0.insert(path.clone());
            }
        }
        Ok(())
    }

    pub(super) fn apply(&self, united: Schema) -> Schema {
        let fields = map_leaves(united.fields(), &mut |path, leaf| {
            if self.0.contains(&path.to_lowercase()) {
                in_microseconds(leaf)
            } else {
                leaf
            }
        });
        Schema::new_with_metadata(fields, united.metadata)
    }
}

fn has_far_time(chunk: &ColumnChunkMetaData, pages: Bytes) -> parquet::errors::Result<bool> {
    let alone = chunk
        .clone()
        .into_builder()
        .set_dictionary_page_offset(None)
        .set_data_page_offset(0)
        .build()?;
    let pages = SerializedPageReader::new(Arc::new(pages), &alone, 0, None)?;
    let mut reader = ColumnReaderImpl::<Int96Type>::new(chunk.column_descr_ptr(), Box::new(pages));

    // The library's nanoseconds wrap around.
    let is_far = |time: &Int96| (time.to_nanos() / 1_000).abs_diff(time.to_micros()) > 1;
    loop {
        let (mut definitions, mut repetitions, mut times) = (Vec::new(), Vec::new(), Vec::new());
        let (_, _, levels) = reader.read_records(
            ROWS_AT_ONCE,
            Some(&mut definitions),
            Some(&mut repetitions),
            &mut times,
        )?;
        if levels == 0 {
            return Ok(false);
        }
        if times.iter().any(is_far) {
            return Ok(true);
        }
    }
}
