//! Typed details of a gRPC status.
//!
//! A server puts an [`v1::ErrorDetail`] into the status. The client acts on this detail, and never
//! on the message's text.

use prost::Message;
use tonic::{Code, Status};

use crate::v1;
use crate::v1::error_detail::Kind;

/// Creates a status with a typed detail.
#[must_use]
pub fn status(code: Code, message: impl Into<String>, kind: Kind) -> Status {
    let detail = v1::ErrorDetail { kind: Some(kind) };
    Status::with_details(code, message, detail.encode_to_vec().into())
}

/// Returns the typed detail of a status, or `None` if it has none that this release can read. A
/// proxy's answer has none, and a newer release may send an unknown kind.
#[must_use]
pub fn detail_of(status: &Status) -> Option<Kind> {
    kind_of(status.details())
}

/// Returns the typed detail from a status's encoded details.
#[must_use]
pub fn kind_of(details: &[u8]) -> Option<Kind> {
    if details.is_empty() {
        return None;
    }
    v1::ErrorDetail::decode(details).ok()?.kind
}

/// An invalid message.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum WireError {
    /// A required field is missing.
    #[error("field `{field}` is missing")]
    Missing {
        /// Its name in the proto file.
        field: &'static str,
    },
    /// A value is out of bounds.
    #[error("field `{field}` is out of bounds: {value}")]
    OutOfBounds {
        /// Its name in the proto file.
        field: &'static str,
        /// The value.
        value: u64,
    },
    /// A string isn't a valid name.
    #[error("field `{field}` is not a name: `{text}`")]
    NotAName {
        /// Its name in the proto file.
        field: &'static str,
        /// The text.
        text: String,
    },
    /// An enum value is unknown.
    #[error("field `{field}` has no such value: {value}")]
    UnknownValue {
        /// Its name in the proto file.
        field: &'static str,
        /// The value.
        value: i32,
    },
}

impl From<WireError> for Status {
    fn from(error: WireError) -> Self {
        Self::invalid_argument(error.to_string())
    }
}

/// Returns the value of a required field.
///
/// # Errors
///
/// Returns [`WireError::Missing`] with the field's name.
pub fn required<T>(value: Option<T>, field: &'static str) -> Result<T, WireError> {
    value.ok_or(WireError::Missing { field })
}

/// Converts a number to a smaller type.
///
/// # Errors
///
/// Returns [`WireError::OutOfBounds`] with the field's name and the value.
pub fn narrow<N: TryFrom<u32>>(value: u32, field: &'static str) -> Result<N, WireError> {
    N::try_from(value).map_err(|_| WireError::OutOfBounds {
        field,
        value: u64::from(value),
    })
}

/// Converts every element.
///
/// # Errors
///
/// Returns the error of the first element that fails.
pub fn collect<T, D>(values: Vec<T>) -> Result<Vec<D>, WireError>
where
    D: TryFrom<T, Error = WireError>,
{
    values.into_iter().map(D::try_from).collect()
}
