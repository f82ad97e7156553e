//! Encodes what the attempts of a query hand to one another. Only the same release decodes it.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use vivat_engine::EngineError;
use vivat_shared::attempt::InputFile;
use vivat_shared::binary;

use crate::errors::failed;

/// All such bytes begin with this. Other versions may plan otherwise, or encode batches otherwise.
pub(crate) const PLANNER: [&str; 2] = [env!("CARGO_PKG_VERSION"), datafusion::DATAFUSION_VERSION];

/// A file with its sample, which its own encoding lacks.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct SampledFile(InputFile, Option<u32>);

impl From<&InputFile> for SampledFile {
    fn from(file: &InputFile) -> Self {
        Self(file.clone(), file.sample)
    }
}

impl From<SampledFile> for InputFile {
    fn from(SampledFile(file, sample): SampledFile) -> Self {
        Self { sample, ..file }
    }
}

pub(crate) fn encode(value: &impl Serialize) -> Result<Vec<u8>, EngineError> {
    postcard::to_vec(&(PLANNER, value))
        .map_err(std::io::Error::other)
        .and_then(|bytes| zstd::bulk::compress(&bytes, 1))
        .map_err(|error| failed(format!("the plan cannot be stored: {error}")))
}

/// Returns `None` if another version has stored it.
pub(crate) fn decode<T: DeserializeOwned>(packed: &[u8]) -> Option<T> {
    let bytes = zstd::decode_all(packed).ok()?;
    let (planner, rest) = binary::decode_prefix::<[&str; 2]>(&bytes).ok()?;
    if planner != PLANNER {
        return None;
    }
    binary::decode(rest).ok()
}
