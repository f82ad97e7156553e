//! Decoders of the files that a worker reads, as functions on bytes, for fuzzing and format tests.

use vivat_files::output::Manifest;
use vivat_shared::ids::AttemptId;

use crate::dir::{decode_cells, decode_note, encode_note};

/// Decodes a `_manifest.json` and encodes it again. Returns `None` if it is damaged or of a newer
/// format.
#[must_use]
pub fn manifest(json: &[u8]) -> Option<Vec<u8>> {
    Some(Manifest::decode(json).ok()?.to_json())
}

/// Returns the text of a small file of the worker's directory (`identity`, `cluster`, the files
/// below `staging`), or `None` if it is damaged or of a newer format.
#[must_use]
pub fn note(content: &[u8]) -> Option<String> {
    decode_note(content).ok()
}

/// Returns the content of a small file with this text.
#[must_use]
pub fn note_of(text: &str) -> Vec<u8> {
    encode_note(text).into_bytes()
}

/// Returns the attempts that the file `running` names. Empty if its format is newer.
#[must_use]
pub fn running(content: &[u8]) -> Vec<AttemptId> {
    decode_cells(content).unwrap_or_default()
}
