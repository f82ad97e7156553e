//! Owners' limits, and their use.

use std::str::FromStr;

use vivat_shared::owner_limits::{LimitChange, Limits, OwnerUse};

use crate::error::{WireError, required};
use crate::v1;

/// Parses a field in which an empty text means `None`.
///
/// # Errors
///
/// Returns an error with the field's name if any other text does not parse.
pub fn parse_optional<T: FromStr>(text: &str, field: &'static str) -> Result<Option<T>, WireError> {
    if text.is_empty() {
        return Ok(None);
    }
    text.parse().map(Some).map_err(|_| WireError::NotAName {
        field,
        text: text.to_owned(),
    })
}

fn text_or_empty(value: Option<impl ToString>) -> String {
    value.map_or_else(String::new, |value| value.to_string())
}

impl From<LimitChange> for v1::SetLimitsRequest {
    fn from(change: LimitChange) -> Self {
        Self {
            owner: text_or_empty(change.owner),
            slots: text_or_empty(change.slots),
            disk: text_or_empty(change.disk),
        }
    }
}

impl TryFrom<v1::SetLimitsRequest> for LimitChange {
    type Error = WireError;

    fn try_from(request: v1::SetLimitsRequest) -> Result<Self, WireError> {
        Ok(Self {
            owner: parse_optional(&request.owner, "owner")?,
            slots: parse_optional(&request.slots, "slots")?,
            disk: parse_optional(&request.disk, "disk")?,
        })
    }
}

impl From<Limits> for v1::Limits {
    fn from(limits: Limits) -> Self {
        Self {
            slots: limits.slots.to_string(),
            disk: limits.disk.to_string(),
        }
    }
}

impl TryFrom<v1::Limits> for Limits {
    type Error = WireError;

    fn try_from(limits: v1::Limits) -> Result<Self, WireError> {
        Ok(Self {
            slots: required(parse_optional(&limits.slots, "slots")?, "slots")?,
            disk: required(parse_optional(&limits.disk, "disk")?, "disk")?,
        })
    }
}

impl From<OwnerUse> for v1::OwnerUse {
    fn from(row: OwnerUse) -> Self {
        Self {
            owner: text_or_empty(row.owner),
            limits: Some(row.limits.into()),
            slots_used: row.slots_used,
            disk_bytes_used: row.disk_bytes_used,
        }
    }
}

impl TryFrom<v1::OwnerUse> for OwnerUse {
    type Error = WireError;

    fn try_from(row: v1::OwnerUse) -> Result<Self, WireError> {
        Ok(Self {
            owner: parse_optional(&row.owner, "owner")?,
            limits: required(row.limits, "limits")?.try_into()?,
            slots_used: row.slots_used,
            disk_bytes_used: row.disk_bytes_used,
        })
    }
}
