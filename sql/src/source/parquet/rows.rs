//! Gives the engine the rows of a Parquet file as text, for programs that read nothing else.

use std::io::{self, BufReader, Read};
use std::ops::Range;

use bytes::Bytes;
use datafusion::common::Result;
use parquet::arrow::ProjectionMask;
use parquet::arrow::arrow_reader::{
    ArrowReaderMetadata, ArrowReaderOptions, ParquetRecordBatchReaderBuilder, RowSelector,
};
use parquet::errors::ParquetError;
use parquet::file::metadata::{ColumnChunkMetaData, ParquetMetaDataReader};
use parquet::file::reader::{ChunkReader, Length};
use vivat_engine::RowGroup;
use vivat_engine::typed::{StoredBytes, TypedFile};

use super::footer::{columns_of, for_decoder};
use crate::source::typed_rows::{StoredBatches, typed_file};

/// The library reads the headers of pages in order, and they are short.
const BUFFER_BYTES: usize = 1024;

/// Reads the footer of a file.
pub(crate) fn open(bytes: StoredBytes) -> io::Result<TypedFile> {
    try_open(Source(bytes)).map_err(|error| damaged(&error.message()))
}

fn damaged(error: &dyn std::fmt::Display) -> io::Error {
    io::Error::other(format!("the Parquet file cannot be read: {error}"))
}

fn try_open(source: Source) -> Result<TypedFile> {
    let footer = ParquetMetaDataReader::new().parse_and_finish(&source)?;
    let groups = footer.row_groups().iter().map(|group| {
        let chunks = group.columns().iter().map(ColumnChunkMetaData::byte_range);
        let rows = group.num_rows().try_into().unwrap_or(0);
        RowGroup::new(&chunks.collect::<Vec<_>>(), rows, source.len())
    });
    let (fields, groups) = (columns_of(&footer)?, groups.collect());

    let footer = ArrowReaderMetadata::try_new(for_decoder(footer, "")?, ArrowReaderOptions::new())?;
    Ok(typed_file(fields, groups, move |rows, columns| {
        let reader = ParquetRecordBatchReaderBuilder::new_with_metadata(source, footer);
        read(reader, rows, columns).map_err(|error| damaged(&error.message()))
    }))
}

fn read(
    reader: ParquetRecordBatchReaderBuilder<Source>,
    rows: &[Range<u64>],
    columns: Vec<usize>,
) -> Result<StoredBatches> {
    let count = |rows: u64| usize::try_from(rows).unwrap_or(usize::MAX);
    let groups: Vec<usize> = (0..rows.len())
        .filter(|group| !rows[*group].is_empty())
        .collect();
    let selection: Vec<RowSelector> = groups
        .iter()
        .flat_map(|group| {
            let all = reader
                .metadata()
                .row_group(*group)
                .num_rows()
                .unsigned_abs();
            let Range { start, end } = rows[*group];
            [
                RowSelector::skip(count(start)),
                RowSelector::select(count(end - start)),
                RowSelector::skip(count(all - end)),
            ]
        })
        .collect();

    let mask = ProjectionMask::roots(reader.parquet_schema(), columns);
    let batches = reader
        .with_projection(mask)
        .with_row_groups(groups)
        .with_row_selection(selection.into())
        .build()?;
    Ok(Box::new(
        batches.map(|batch| batch.map_err(|error| damaged(&error))),
    ))
}

struct Source(StoredBytes);

impl Length for Source {
    fn len(&self) -> u64 {
        self.0.file_bytes()
    }
}

impl ChunkReader for Source {
    type T = BufReader<StoredBytes>;

    fn get_read(&self, start: u64) -> Result<Self::T, ParquetError> {
        Ok(BufReader::with_capacity(BUFFER_BYTES, self.0.at(start)))
    }

    fn get_bytes(&self, start: u64, length: usize) -> Result<Bytes, ParquetError> {
        // Checked first, because a damaged file may name any length.
        if length as u64 > self.len().saturating_sub(start) {
            let detail = format!("{length} bytes are wanted at {start}, after the file's end");
            return Err(ParquetError::EOF(detail));
        }
        let mut bytes = vec![0; length];
        self.0.at(start).read_exact(&mut bytes)?;
        Ok(bytes.into())
    }
}
