//! Format 8: the state as it was at level 0.
//!
//! ```text
//! format version (u32) | state (postcard)
//! ```
//!
//! The state's own encoding skips fields that were added later, so this format stays what it was.

use vivat_shared::binary;

use crate::state::State;

pub(super) const VERSION: u32 = 8;

/// Appends version and body to `bytes`.
pub(super) fn encode(state: &State, mut bytes: Vec<u8>) -> Vec<u8> {
    bytes.extend(VERSION.to_le_bytes());
    postcard::to_extend(state, &mut bytes)
        .expect("the state is integers, strings, sequences of known length and enums");
    bytes
}

/// Decodes a body to the state and the bytes after it.
pub(super) fn decode(body: &[u8]) -> Result<(State, &[u8]), binary::DecodeError> {
    binary::decode_prefix(body)
}
