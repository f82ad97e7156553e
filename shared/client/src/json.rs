//! How ids, times and shares are written in JSON. The views of this crate serialize with the field
//! names that the command line prints.

use std::fmt::Display;
use std::time::Duration;

use jiff::Timestamp;
use serde::{Serialize, Serializer};
use vivat_proto::convert::view::{changers_to_wire, shared_to_wire};
use vivat_shared::sharing::SharedWith;

/// Returns milliseconds since 1970 in the form of RFC 3339.
#[must_use]
pub fn timestamp(at_ms: u64) -> String {
    let at = Timestamp::UNIX_EPOCH.checked_add(Duration::from_millis(at_ms));
    at.map_or_else(|_| "-".to_owned(), |at| at.to_string())
}

/// Writes a value as its text, like `job-17`.
pub fn text<S: Serializer>(value: &impl Display, out: S) -> Result<S::Ok, S::Error> {
    out.collect_str(value)
}

/// Writes a value as its text, or null.
pub fn some_text<S: Serializer>(value: &Option<impl Display>, out: S) -> Result<S::Ok, S::Error> {
    value.as_ref().map(ToString::to_string).serialize(out)
}

/// Writes a [`timestamp`].
pub fn time<S: Serializer>(at_ms: &u64, out: S) -> Result<S::Ok, S::Error> {
    timestamp(*at_ms).serialize(out)
}

/// Writes a [`timestamp`], or null.
pub fn some_time<S: Serializer>(at_ms: &Option<u64>, out: S) -> Result<S::Ok, S::Error> {
    at_ms.map(timestamp).serialize(out)
}

/// Writes the fields `shared_with` and `may_change`.
pub fn sharing<S: Serializer>(with: &Option<SharedWith>, out: S) -> Result<S::Ok, S::Error> {
    out.collect_map([
        ("shared_with", shared_to_wire(with.as_ref())),
        ("may_change", changers_to_wire(with.as_ref())),
    ])
}

pub(crate) fn unless_empty<S: Serializer>(text: &str, out: S) -> Result<S::Ok, S::Error> {
    Some(text).filter(|it| !it.is_empty()).serialize(out)
}

pub(crate) fn millis<S: Serializer>(time: &Duration, out: S) -> Result<S::Ok, S::Error> {
    time.as_millis().serialize(out)
}
