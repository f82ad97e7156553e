//! The places where tests interrupt the writer of an output.

use std::io;

/// Marks a failpoint for tests of real processes. It is a [`step`], too.
pub(super) fn point(name: &'static str) -> io::Result<()> {
    step(name)?;
    vivat_failpoint::point(name)
}

#[cfg(test)]
pub(super) use super::tests::step;

/// Marks a change of the store. The model test kills the writer here, or fills the disk.
#[cfg(not(test))]
pub(super) fn step(_name: &'static str) -> io::Result<()> {
    Ok(())
}
