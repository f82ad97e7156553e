//! Converts what workers announce of their secrets.

use vivat_shared::secrets::{Announcement, Owners, check_name};

use super::view::names_from_wire;
use crate::error::WireError;
use crate::v1;

/// Converts an announcement.
#[must_use]
pub fn announcement_to_wire(announcement: &Announcement) -> Vec<v1::AnnouncedSecret> {
    announcement
        .0
        .iter()
        .map(|(name, owners)| v1::AnnouncedSecret {
            name: name.clone(),
            is_for_all: *owners == Owners::All,
            owners: match owners {
                Owners::All => Vec::new(),
                Owners::Names(names) => names.iter().map(ToString::to_string).collect(),
            },
        })
        .collect()
}

/// Reads an announcement.
///
/// # Errors
///
/// Returns an error if the name of a secret or of an owner is invalid.
pub fn announcement_from_wire(
    secrets: Vec<v1::AnnouncedSecret>,
) -> Result<Announcement, WireError> {
    secrets.into_iter().map(secret_from_wire).collect()
}

fn secret_from_wire(secret: v1::AnnouncedSecret) -> Result<(String, Owners), WireError> {
    if check_name(&secret.name).is_err() {
        return Err(WireError::NotAName {
            field: "name",
            text: secret.name,
        });
    }
    let owners = if secret.is_for_all {
        Owners::All
    } else {
        Owners::Names(names_from_wire("owners", &secret.owners)?)
    };
    Ok((secret.name, owners))
}
