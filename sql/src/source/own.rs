//! Reads the CSV that a job has written as batches, on the calling thread.

use std::sync::Arc;

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::{DataType, Schema, SchemaRef};
use vivat_engine::{CancelFlag, EngineError, FileSplit};
use vivat_shared::details::Observations;

use super::csv;
use super::inferred::without_times;
use super::pass::RecordCounter;
use super::spellings::Spellings;
use super::text::Batches;
use crate::types::texts::NUMBERS;

/// The parts of a result, and the types of their columns.
pub(crate) struct OwnTable {
    splits: Vec<FileSplit>,
    schema: SchemaRef,
}

impl OwnTable {
    /// Reads all values. With `keeps_texts`, only integers and booleans are converted.
    pub(crate) fn new(splits: Vec<FileSplit>, keeps_texts: bool) -> Result<Self, EngineError> {
        let (mut header, cancel) = (csv::Header::default(), CancelFlag::default());
        for split in &splits {
            header.read(
                split,
                &super::ColumnOptions::default(),
                &super::Selection::All,
                &mut RecordCounter::new(&cancel, u64::MAX),
                &mut Spellings::default(),
                None,
            )?;
        }
        let fields = header
            .fields()
            .into_iter()
            .map(|field| match field.data_type() {
                _ if !keeps_texts => field,
                number if number.is_decimal() || number.is_floating() => field
                    .with_data_type(DataType::Utf8)
                    .with_metadata([(NUMBERS.to_owned(), String::new())]),
                _ => without_times(field),
            });
        let schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
        Ok(Self { splits, schema })
    }

    pub(crate) fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    /// Passes all rows to `take`. The job has run, so bytes that are not UTF-8 are replaced and
    /// counted instead of refused.
    pub(crate) fn read(
        &self,
        take: &mut dyn FnMut(RecordBatch) -> Result<(), EngineError>,
    ) -> Result<Observations, EngineError> {
        let mut sums = Observations::default();
        for split in &self.splits {
            let mut batches = Batches::new(self.schema.clone(), self.schema.clone(), split, take);
            sums.merge(&csv::read_as(split, &mut batches, true)?);
        }
        Ok(sums)
    }
}
