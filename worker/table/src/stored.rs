//! Encodes what the attempts of a query hand to one another. Only the same release decodes it.

use serde::Serialize;
use serde::de::DeserializeOwned;
use vivat_engine::EngineError;

use crate::errors::failed;

/// All such bytes begin with this. Other versions may plan otherwise, or encode batches otherwise.
pub(crate) const PLANNER: [&str; 2] = [env!("CARGO_PKG_VERSION"), datafusion::DATAFUSION_VERSION];

pub(crate) fn encode(value: &impl Serialize) -> Result<Vec<u8>, EngineError> {
    postcard::to_stdvec(&(PLANNER, value))
        .map_err(std::io::Error::other)
        .and_then(|bytes| zstd::bulk::compress(&bytes, 1))
        .map_err(|error| failed(format!("the plan cannot be stored: {error}")))
}

/// Returns `None` if another version has stored it.
pub(crate) fn decode<T: DeserializeOwned>(packed: &[u8]) -> Option<T> {
    let bytes = zstd::decode_all(packed).ok()?;
    let (planner, rest) = postcard::take_from_bytes::<[&str; 2]>(&bytes).ok()?;
    if planner != PLANNER {
        return None;
    }
    postcard::from_bytes(rest).ok()
}
