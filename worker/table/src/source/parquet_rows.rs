//! Gives the engine the rows of a Parquet file as text, for programs that read nothing else.

use std::io::{self, BufReader, Read};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::common::Result;
use parquet::arrow::ProjectionMask;
use parquet::arrow::arrow_reader::{
    ArrowReaderMetadata, ArrowReaderOptions, ParquetRecordBatchReaderBuilder, RowSelector,
};
use parquet::errors::ParquetError;
use parquet::file::metadata::{ColumnChunkMetaData, ParquetMetaDataReader};
use parquet::file::reader::{ChunkReader, Length};
use vivat_engine::typed::{StoredBytes, TextRows, TypedFile};
use vivat_engine::{RowGroup, ValueKind};

use super::footer::{schema_of, with_all_rows};
use crate::sink::texts::{flat_columns, flattened, texts, write_rows};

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
    let footer = with_all_rows(ParquetMetaDataReader::new().parse_and_finish(&source)?);
    let schema = Arc::new(schema_of(&footer)?);
    let groups = footer.row_groups().iter().map(|group| {
        let chunks = group.columns().iter().map(ColumnChunkMetaData::byte_range);
        let rows = group.num_rows().try_into().unwrap_or(0);
        RowGroup::new(&chunks.collect::<Vec<_>>(), rows, source.len())
    });
    let flat =
        |field: &Field| flattened((field.name().clone(), field.data_type(), ()), &|_, _, _| ());
    let flat: Vec<_> = schema.fields().iter().map(|field| flat(field)).collect();
    let columns = flat
        .iter()
        .flatten()
        .map(|(name, data_type, ())| (name.clone(), kind_of(data_type)));
    let widths: Vec<usize> = flat.iter().map(Vec::len).collect();
    let options = ArrowReaderOptions::new().with_schema(schema);
    let footer = ArrowReaderMetadata::try_new(footer.clone(), options)?;
    Ok(TypedFile {
        columns: columns.collect(),
        groups: groups.collect(),
        read: Box::new(move |rows, needed| {
            let reader = ParquetRecordBatchReaderBuilder::new_with_metadata(source, footer);
            read(reader, rows, &widths, needed).map_err(|error| damaged(&error.message()))
        }),
    })
}

/// `widths` says how many columns of text each of the file's columns becomes.
fn read(
    reader: ParquetRecordBatchReaderBuilder<Source>,
    rows: &[Range<u64>],
    widths: &[usize],
    mut needed: &[bool],
) -> Result<TextRows> {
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
    let roots: Vec<Vec<bool>> = widths
        .iter()
        .map(|width| needed.split_off(..*width))
        .map(|root| root.unwrap_or_default().to_vec())
        .collect();
    let read = (0..roots.len()).filter(|root| roots[*root].contains(&true));
    let mask = ProjectionMask::roots(reader.parquet_schema(), read);
    let reader = reader.with_projection(mask).with_row_groups(groups);
    let mut batches = reader.with_row_selection(selection.into()).build()?;
    Ok(Box::new(move |out| {
        let Some(batch) = batches
            .next()
            .transpose()
            .map_err(|error| damaged(&error))?
        else {
            return Ok(false);
        };
        let mut read = batch.columns().iter().flat_map(flat_columns);
        let mut columns = Vec::new();
        for root in &roots {
            for is_needed in root {
                let column = root.contains(&true).then(|| read.next()).flatten();
                let column = column
                    .filter(|_| *is_needed)
                    .map(|column| texts(&column, false));
                columns.push(column.transpose().map_err(|error| damaged(&error))?);
            }
        }
        write_rows(&columns, batch.num_rows(), out);
        Ok(true)
    }))
}

fn kind_of(data_type: &DataType) -> ValueKind {
    match data_type {
        DataType::Dictionary(_, values) => kind_of(values),
        DataType::Boolean => ValueKind::Boolean,
        DataType::Date32 | DataType::Date64 => ValueKind::Date,
        DataType::Timestamp(..) | DataType::Time32(_) | DataType::Time64(_) => ValueKind::Time,
        other if other.is_integer() => ValueKind::Integer,
        other if other.is_decimal() => ValueKind::Decimal,
        other if other.is_floating() => ValueKind::Float,
        other if other.is_nested() => ValueKind::Json,
        _ => ValueKind::Text,
    }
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
