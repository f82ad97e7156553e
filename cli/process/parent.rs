//! Lets a process end with its parent, whatever ends the parent.

use rustix::process::getppid;
use vivat_view::failure::Failure;

use super::system;
use crate::args::process::ParentArgs;

/// Lets this process end when its parent ends.
///
/// # Errors
///
/// If the parent has ended, or the system refuses.
pub fn bind(parent: ParentArgs) -> Result<(), Failure> {
    let Some(parent) = parent.parent else {
        return Ok(());
    };
    system::end_with_parent().map_err(|error| {
        Failure::failed(format!(
            "cannot make this process end with its parent: {error}"
        ))
    })?;
    // The parent may have ended before the request.
    let present = getppid().map(|pid| pid.as_raw_nonzero().get());
    if present != i32::try_from(parent).ok() {
        return Err(Failure::failed(format!(
            "the parent, process {parent}, is gone"
        )));
    }
    Ok(())
}
