//! What members of earlier releases have without saying so, and the texts that they expect.

use crate::passed_over::PassedOver;

/// What every worker since release 0.2.0 has. Workers of 0.1.0 have none of it, and name no
/// release.
pub(crate) const IMPLIED_FEATURES: [&str; 13] = [
    "combined-files",
    "tickets",
    "as-is",
    "comment-lines",
    "decimal",
    "delimiter",
    "encoding",
    "escape",
    "format",
    "log-pattern",
    "names",
    "quote",
    "skip-lines",
];

/// Returns the text that goes over the wire for a record. Release 0.2.0 sends no other sign of the
/// reason, and recognises it by this text.
#[must_use]
pub fn wire_text(reason: PassedOver) -> &'static str {
    if reason == PassedOver::NoNumber {
        return "stands before all numbers: its key is not one";
    }
    reason.said(1)
}
