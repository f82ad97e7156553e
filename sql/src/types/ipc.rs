//! A batch or a list of columns as bytes, in Arrow's IPC format.

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::buffer::Buffer;
use datafusion::arrow::datatypes::{Fields, Schema};
use datafusion::arrow::ipc::reader::{StreamDecoder, StreamReader};
use datafusion::arrow::ipc::writer::StreamWriter;
use datafusion::common::{DataFusionError, Result};
use serde::{Deserialize, Serialize, Serializer};

/// Encodes a batch with its columns.
pub(crate) fn encode(batch: &RecordBatch) -> Result<Vec<u8>> {
    let mut writer = StreamWriter::try_new(Vec::new(), batch.schema_ref())?;
    writer.write(batch)?;
    Ok(writer.into_inner()?)
}

/// Decodes a batch, whose columns then share these bytes.
pub(crate) fn decode(bytes: Vec<u8>) -> Result<RecordBatch> {
    let batch = StreamDecoder::new().decode(&mut Buffer::from(bytes))?;
    batch.ok_or_else(|| DataFusionError::Internal("a stored batch is cut off".to_owned()))
}

/// Columns that serde can encode.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Deserialize)]
#[serde(try_from = "Vec<u8>")]
pub(super) struct StoredFields(pub(super) Fields);

impl Serialize for StoredFields {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        StreamWriter::try_new(Vec::new(), &Schema::new(self.0.clone()))
            .and_then(StreamWriter::into_inner)
            .map_err(serde::ser::Error::custom)?
            .serialize(serializer)
    }
}

impl TryFrom<Vec<u8>> for StoredFields {
    type Error = DataFusionError;

    fn try_from(bytes: Vec<u8>) -> Result<Self> {
        let stream = StreamReader::try_new(bytes.as_slice(), None)?;
        Ok(Self(stream.schema().fields().clone()))
    }
}
