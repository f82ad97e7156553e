//! Makes one Parquet file of several that have the same columns. It copies their row groups without
//! decoding them, and keeps their statistics and page indexes. Only those are held in memory.

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};

use parquet::column::writer::ColumnCloseResult;
use parquet::errors::ParquetError;
use parquet::file::metadata::{PageIndexPolicy, ParquetMetaData, ParquetMetaDataReader};
use parquet::file::properties::WriterProperties;
use parquet::file::writer::SerializedFileWriter;
use vivat_engine::EngineError;

use super::convert::{unread, unwritten};

/// Writes the rows of the parts, in order.
pub(super) fn join(parts: &[PathBuf], out: impl Write + Send) -> Result<(), EngineError> {
    let Some(first) = parts.first() else {
        return Ok(());
    };
    let failed = |error: ParquetError| unwritten(&error.into());
    let mut writer = Part::open(first)?.writer(out).map_err(failed)?;
    for path in parts {
        Part::open(path)?.append_to(&mut writer).map_err(failed)?;
    }
    writer.finish().map_err(failed)?;
    writer
        .flush()
        .map_err(|source| EngineError::Output { source })
}

struct Part {
    file: File,
    footer: ParquetMetaData,
}

impl Part {
    fn open(path: &Path) -> Result<Self, EngineError> {
        let file = File::open(path).map_err(|error| unread(path, &error))?;
        let footer = ParquetMetaDataReader::new()
            .with_page_index_policy(PageIndexPolicy::Optional)
            .parse_and_finish(&file)
            .map_err(|error| unread(path, &error))?;
        Ok(Self { file, footer })
    }

    /// Begins a file with the same columns.
    fn writer<W: Write + Send>(&self, out: W) -> Result<SerializedFileWriter<W>, ParquetError> {
        let about = self.footer.file_metadata();
        // These have Arrow's types, such as the zones of times.
        let properties = WriterProperties::builder()
            .set_key_value_metadata(about.key_value_metadata().cloned())
            .build();
        SerializedFileWriter::new(
            out,
            about.schema_descr().root_schema_ptr(),
            properties.into(),
        )
    }

    fn append_to(
        &self,
        writer: &mut SerializedFileWriter<impl Write + Send>,
    ) -> Result<(), ParquetError> {
        for group in 0..self.footer.num_row_groups() {
            let mut copy = writer.next_row_group()?;
            for column in 0..self.footer.row_group(group).num_columns() {
                copy.append_column(&self.file, self.chunk(group, column)?)?;
            }
            copy.close()?;
        }
        Ok(())
    }

    fn chunk(&self, group: usize, column: usize) -> Result<ColumnCloseResult, ParquetError> {
        let (rows, pages) = (self.footer.row_group(group), self.footer.page_index());
        Ok(ColumnCloseResult {
            metadata: rows.column(column).clone(),
            rows_written: rows.num_rows().try_into()?,
            bytes_written: rows.column(column).compressed_size().try_into()?,
            column_index: pages.and_then(|pages| pages.column_index(group, column).cloned()),
            offset_index: pages.and_then(|pages| pages.offset_index(group, column).cloned()),
            // Queries write none.
            bloom_filter: None,
        })
    }
}
