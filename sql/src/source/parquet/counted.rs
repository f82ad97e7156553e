//! Stands in for a file of which a scan needs only the number of rows, as for `count(*)`.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, ready};
use parquet::arrow::{arrow_reader::ArrowReaderOptions, async_reader::AsyncFileReader};
use parquet::errors::{ParquetError, Result};
use parquet::file::metadata::{FileMetaData, ParquetMetaData, RowGroupMetaData};
use parquet::schema::types::{SchemaDescriptor, Type};

/// A Parquet file without columns.
pub(super) struct CountedFile {
    pub(super) rows: i64,
}

impl CountedFile {
    fn footer(&self) -> Result<Arc<ParquetMetaData>> {
        let root = Type::group_type_builder("schema").build()?;
        let schema = Arc::new(SchemaDescriptor::new(Arc::new(root)));
        let group = RowGroupMetaData::builder(schema.clone())
            .set_num_rows(self.rows)
            .set_ordinal(0)
            .build()?;
        let file = FileMetaData::new(1, self.rows, None, None, schema, None);
        Ok(Arc::new(ParquetMetaData::new(file, vec![group])))
    }
}

impl AsyncFileReader for CountedFile {
    fn get_bytes(&mut self, _: Range<u64>) -> BoxFuture<'_, Result<Bytes>> {
        let problem = "a scan that only counts rows has asked for values";
        ready(Err(ParquetError::General(problem.to_owned()))).boxed()
    }

    fn get_metadata<'a>(
        &'a mut self,
        _: Option<&'a ArrowReaderOptions>,
    ) -> BoxFuture<'a, Result<Arc<ParquetMetaData>>> {
        ready(self.footer()).boxed()
    }
}
