//! Named points at which a test makes a process die, fail or wait.
//!
//! Points are placed between the steps of a durable operation: write, sync, rename, acknowledge.
//! Without debug assertions, as in a release, they compile to nothing.
//!
//! With debug assertions, the environment variable `VIVAT_FAILPOINTS` names a file of orders. The
//! file may change while the process runs. Each line is one order:
//!
//! ```text
//! POINT kill|panic|error|full|wait|sleep=MS [PASSES TO LET THROUGH | once]
//! ```
//!
//! Each time a process reaches a point, it carries out the first order for that point. A number at
//! the end lets each process pass that many times first. An order with `once` is carried out a
//! single time, by whichever process gets there first; then the next order for the point applies.
//! `wait` lasts until the file has no order for the point any more.
//!
//! Every order that was carried out adds a line to a second file, named like the first with
//! `.struck` appended. Tests must check that file to know whether the fault happened.

#[cfg(debug_assertions)]
mod orders;

use std::fmt::Display;
use std::io;

/// Carries out the order for this point, if there is one.
///
/// # Errors
///
/// Returns the operating system's error, if the order asks for one.
///
/// # Panics
///
/// Panics if the order asks for it, or if an order can't be parsed.
#[cfg(debug_assertions)]
pub fn point(name: impl Display) -> io::Result<()> {
    orders::obey(&name)
}

/// Does nothing: this build has no failpoints.
///
/// # Errors
///
/// Never returns an error.
#[cfg(not(debug_assertions))]
#[inline]
pub fn point(_name: impl Display) -> io::Result<()> {
    Ok(())
}

/// Returns the number in an environment variable, or `usual` if it isn't set. For settings that
/// only tests change.
#[cfg(debug_assertions)]
#[must_use]
pub fn setting(variable: &str, usual: usize) -> usize {
    let number = std::env::var(variable).ok();
    number.and_then(|text| text.parse().ok()).unwrap_or(usual)
}

/// Returns `usual`: this build has no failpoints.
#[cfg(not(debug_assertions))]
#[inline]
#[must_use]
pub fn setting(_variable: &str, usual: usize) -> usize {
    usual
}
