//! Encodes openraft's values for the disk and the wire, and decodes them.
//!
//! The bytes are those of our own types in `layout`, so a new version of openraft cannot change
//! them. openraft is built without its feature `serde`: its types cannot become bytes otherwise.

mod layout;
mod messages;
mod records;
#[cfg(test)]
mod tests;

use std::io;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use vivat_shared::binary;

pub use self::layout::AppendResponse;
pub use self::messages::Candidacy;

/// A type of openraft that masters store or send.
pub trait Codec: Sized {
    /// Our type that decides its bytes.
    type Layout: Serialize + DeserializeOwned;

    /// Converts a value to our type.
    fn to_layout(&self) -> Self::Layout;

    /// Converts a value from our type. Returns an error if no master would write it.
    fn from_layout(layout: Self::Layout) -> io::Result<Self>;
}

impl<T: Codec> Codec for Option<T> {
    type Layout = Option<T::Layout>;

    fn to_layout(&self) -> Self::Layout {
        self.as_ref().map(T::to_layout)
    }

    fn from_layout(layout: Self::Layout) -> io::Result<Self> {
        layout.map(T::from_layout).transpose()
    }
}

/// Encodes a value.
pub fn encode<T: Codec>(value: &T) -> Bytes {
    postcard::to_vec(&value.to_layout())
        .expect("layouts are plain data of known lengths, which postcard always encodes")
        .into()
}

/// Decodes a value. Errors have the kind `InvalidData`.
pub fn decode<T: Codec>(bytes: &[u8]) -> io::Result<T> {
    T::from_layout(binary::decode(bytes).map_err(invalid)?)
}

fn invalid(problem: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, problem)
}
