//! Lets a table remember the `--key` of a job without a cluster.
//!
//! The key names an application, and a hash of the command line is its transaction id. So the key
//! is committed together with the rows, and no checkpoint drops it.

use vivat_engine::delta_log::DeltaLog;
use vivat_shared::cause::FailureCause;
use vivat_shared::details::TableKey;
use vivat_shared::shown::shown;

use super::DeltaTable;

fn application(key: &TableKey) -> String {
    format!("vivat-key:{}", key.key)
}

/// Returns true if the same line has committed with the job's key.
///
/// # Errors
///
/// Another line has.
pub(super) fn has_key(table: &DeltaTable, log: &dyn DeltaLog) -> Result<bool, FailureCause> {
    let Some(key) = &table.key else {
        return Ok(false);
    };
    let found = log.transaction(&application(key));
    match found.map_err(|error| table.cause(&error))? {
        None => Ok(false),
        Some(request) if request == key.request => Ok(true),
        Some(_) => Err(table.protected(&format!(
            "another line has written it with the key `{}`: choose another --key for a new job",
            shown(&key.key)
        ))),
    }
}

/// Returns the transaction ids of the job and of its key. `commits` is the job's id so far.
pub(super) fn own_transactions(table: &DeltaTable, commits: i64) -> Vec<(String, i64)> {
    let mut transactions = vec![(table.application(), commits + 1)];
    transactions.extend(table.key.iter().map(|key| (application(key), key.request)));
    transactions
}
