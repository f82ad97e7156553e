//! Knows the names that a folder's listing leaves out, because they are no data.
//!
//! Other names that begin with `_` are data: cameras write `_DSC0001.JPG`.

use crate::results::is_marker;

/// What Vivat, Hadoop, Spark, Delta and others keep beside the files of a result or table.
const BOOKKEEPING: [&str; 13] = [
    "_pending",
    "_vivat",
    "_temporary",
    "_metadata",
    "_common_metadata",
    "_spark_metadata",
    "_delta_log",
    "_delta_index",
    "_change_data",
    "_symlink_format_manifest",
    "_impala_insert_staging",
    "__pycache__",
    "__MACOSX",
];
/// Databricks adds the number of a transaction to these.
const TRANSACTION_PREFIXES: [&str; 3] = ["_started_", "_committed_", "_committed_vacuum"];

/// Returns true for the name of a file or folder that a program keeps for itself.
pub(super) fn is_bookkeeping(name: &str) -> bool {
    let is_transaction = |prefix: &&str| {
        name.strip_prefix(prefix)
            .is_some_and(|number| number.bytes().all(|byte| byte.is_ascii_digit()))
    };
    name.starts_with('_')
        && (is_marker(name)
            || BOOKKEEPING.contains(&name)
            || TRANSACTION_PREFIXES.iter().any(is_transaction))
}
