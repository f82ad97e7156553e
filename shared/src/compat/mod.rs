//! What members of earlier releases have without saying so, and how they spell
//! [details](crate::details). No other module decides by a cause's text, or by the name of a
//! counter that is not one of the engine's own figures.

mod counters;
mod figures;
mod reports;
mod texts;

pub use self::counters::{
    TABLE_NAME_BYTES_MAX, add_details, counters_from_details, details_from_counters, is_detail,
    is_python_detail, take_details, version_counters,
};
pub use self::figures::Figures;
pub use self::reports::{add_old_spellings, load_start, plan_counters, remove_old_spellings};
pub use self::texts::{
    MAY_BE_VISIBLE, NO_WORKER_FOR_DATA, alert_text, conflict_from_text, conflict_text,
    disk_limit_text, failed_inputs_json, failed_inputs_text, is_alert, is_disk_limit,
    is_refused_run, refusal_text, refused_run_text, replan_reason, replan_reasons, replan_text,
    version_texts, versions_from_texts,
};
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
