//! Decodes the binary format of logs, snapshots and plans, which is postcard's.
//!
//! The errors of postcard print only the names of their variants, such as `Pop`. So all decoding
//! goes through this module, whose errors are sentences.

use std::convert::Infallible;

use postcard::{DeserializerError, SerializerError, UnexpectedEnd};
use serde::{Deserialize, Serialize};

/// A value's own `Serialize` has failed. No derived one can.
pub type EncodeError = SerializerError<Infallible, Infallible>;

/// Why bytes are not the encoding of a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    #[error("the bytes end in the middle of a value")]
    Truncated,
    #[error("the bytes are damaged, or have a value that this release does not know")]
    Invalid,
}

impl From<DeserializerError<UnexpectedEnd, Infallible>> for DecodeError {
    fn from(error: DeserializerError<UnexpectedEnd, Infallible>) -> Self {
        match error {
            DeserializerError::Decode(postcard::DecodeError::Pop(_)) => Self::Truncated,
            _ => Self::Invalid,
        }
    }
}

/// Decodes a value, and ignores the bytes after it. A later release may have added those.
#[inline]
pub fn decode<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, DecodeError> {
    decode_prefix(bytes).map(|(value, _)| value)
}

/// Decodes a value, and also returns the bytes after it.
#[inline]
#[expect(clippy::disallowed_methods, reason = "it translates the error")]
pub fn decode_prefix<'a, T: Deserialize<'a>>(
    bytes: &'a [u8],
) -> Result<(T, &'a [u8]), DecodeError> {
    Ok(postcard::take_from_bytes(bytes)?)
}

/// Returns the bytes of a value's encoding. A value without an encoding exceeds every limit.
pub fn size<T: Serialize + ?Sized>(value: &T) -> usize {
    postcard::serialized_size(value).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_decoded_without_the_bytes_after_it() {
        let bytes = b"\xac\x02\x02hi later";
        assert_eq!(decode(bytes), Ok((300_u32, "hi")));
        assert_eq!(decode_prefix(bytes), Ok(((300_u32, "hi"), &b" later"[..])));
        assert_eq!(size(&(300_u32, "hi")), 5);
    }

    #[test]
    fn missing_bytes_are_told_from_wrong_ones() {
        assert_eq!(decode::<&str>(b"\x05hi"), Err(DecodeError::Truncated));
        assert_eq!(decode::<&str>(b"\x01\xff"), Err(DecodeError::Invalid));
        let unknown_variant = decode::<Result<u8, u8>>(b"\x02\x00");
        assert_eq!(unknown_variant, Err(DecodeError::Invalid));
    }
}
