//! Reads from and writes to object stores and web servers.
//!
//! Credentials come from a job's secrets or from the environment, under their usual names (`AWS_*`,
//! `GOOGLE_*`, `AZURE_*`), and are never passed on: no message and no log line contains the text of
//! a library's error, because it may quote a signed request. Every call has a deadline. Temporary
//! errors are retried a limited number of times. The library's own retries are off, because it logs
//! what it retries.
//!
//! `tries` repeats a call, `breaker` spares a store that is away, and [`Requests`] tells the
//! attempt about it. Masters then let the job wait; `client_wait` does that for a command line.

mod ahead;
mod answer;
mod breaker;
#[cfg(test)]
mod breaker_tests;
mod client_wait;
mod clients;
mod conditions;
mod copy;
mod credentials;
mod downloads;
mod error;
mod fitting;
mod listing;
mod location;
mod object;
mod page;
mod peers;
mod reader;
mod requests;
mod retry_after;
mod secret_store;
mod settings;
mod spool;
mod stores;
#[cfg(test)]
mod tests;
mod throttle;
mod tls;
mod tries;
mod waiting;
mod web;

pub use ahead::{Announced, ReadAhead};
pub use client_wait::ClientWait;
pub(crate) use conditions::Conditions;
pub(crate) use copy::piece_bytes;
pub use downloads::Downloads;
pub(crate) use downloads::{Found, Purpose};
pub use error::{RemoteError, stopped};
pub use location::{Location, Scheme, shown};
pub(crate) use object::complete_upload;
pub use object::{ObjectStat, RemoteObject, soon, upload};
pub use peers::{DownloadPiece, Peer};
pub use reader::RemoteFile;
pub use requests::Requests;
pub use stores::{ClientAccess, Stores, set_client_access};
pub use tries::retry_for;
pub use waiting::{Waiting, off_runtime};
pub(crate) use waiting::{block_off_runtime, block_on_own_runtime};
pub use web::{check_url, posting_client};

/// Checks a URL that a user typed, and returns it in a form that may be shown and stored.
///
/// # Errors
///
/// Returns why workers would refuse the URL, without repeating it, because it may contain
/// credentials.
pub fn display_url(url: &str) -> Result<String, &'static str> {
    Location::parse(url).map(|_| shown(url))
}
