//! Chooses the unit for the 96-bit times of Hive, Impala and others.
//!
//! They hold both nanoseconds and the year 9999, which no type of Arrow does, and they have no
//! statistics. So a query that uses them reads them first. A column has nanoseconds unless one of
//! its times is before 1677 or after 2262.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use datafusion::arrow::datatypes::{DataType, Fields, Schema, TimeUnit};
use parquet::basic::Type as PhysicalType;
use parquet::column::reader::ColumnReaderImpl;
use parquet::data_type::{Int96, Int96Type};
use parquet::file::metadata::{ColumnChunkMetaData, ParquetMetaData};
use parquet::file::serialized_reader::SerializedPageReader;
use serde::{Deserialize, Serialize};
use vivat_engine::{CancelFlag, EngineError};

use super::ahead::bytes_of;
use crate::errors::no_table;
use crate::source::{Piece, Selection};
use crate::types::{in_microseconds, map_field, map_leaves};

const ROWS_AT_ONCE: usize = 8_192;

/// The paths, in lower case, of the fields that need microseconds.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(in crate::source) struct FarTimes(BTreeSet<String>);

/// The times of one field in one row group, for which the file names no coarser unit.
struct TimeChunk<'f> {
    column: &'f String,
    /// The path of the field, in lower case.
    path: String,
    chunk: &'f ColumnChunkMetaData,
}

fn time_chunks<'f>(footer: &'f ParquetMetaData, columns: &'f Fields) -> Vec<TimeChunk<'f>> {
    let (mut found, mut position) = (Vec::new(), 0);
    for column in columns {
        map_field(column, column.name(), &mut |path, leaf| {
            if matches!(
                leaf.data_type(),
                DataType::Timestamp(TimeUnit::Nanosecond, _)
            ) {
                let chunks = footer
                    .row_groups()
                    .iter()
                    .filter_map(|group| group.columns().get(position))
                    .filter(|chunk| {
                        chunk.column_type() == PhysicalType::INT96 && chunk.num_values() != 0
                    });
                found.extend(chunks.map(|chunk| TimeChunk {
                    column: column.name(),
                    path: path.to_lowercase(),
                    chunk,
                }));
            }
            position += 1;
            leaf
        });
    }
    found
}

/// Returns the names of a file's columns whose unit depends on their values.
pub(super) fn undecided_columns(footer: &ParquetMetaData, columns: &Fields) -> BTreeSet<String> {
    let chunks = time_chunks(footer, columns).into_iter();
    chunks.map(|times| times.column.clone()).collect()
}

impl FarTimes {
    /// Reads the chunks of the selected columns that begin in a piece.
    pub(super) fn read(
        Piece { whole, range }: &Piece,
        footer: &ParquetMetaData,
        columns: &Fields,
        selection: &Selection,
        cancel: &CancelFlag,
    ) -> Result<Self, EngineError> {
        let mut paths = BTreeSet::new();
        for TimeChunk {
            column,
            path,
            chunk,
        } in time_chunks(footer, columns)
        {
            let bytes = bytes_of(chunk);
            if !selection.has(column) || !range.contains(&bytes.start) || paths.contains(&path) {
                continue;
            }
            if cancel.is_cancelled() {
                return Err(EngineError::Cancelled);
            }

            let damaged =
                |error| no_table(&whole.file.display, format!("it cannot be read: {error}"));
            if has_far_time(chunk, whole.bytes(bytes)?.into()).map_err(damaged)? {
                paths.insert(path);
            }
        }
        Ok(Self(paths))
    }

    pub(in crate::source) fn merge(&mut self, other: Self) {
        self.0.extend(other.0);
    }

    pub(in crate::source) fn apply(&self, united: Schema) -> Schema {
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
