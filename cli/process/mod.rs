//! This process and its operating system: signals, limits, logs and standard streams.

use vivat_view::failure::Failure;

pub mod allocator;
pub mod control_socket;
pub mod descriptors;
pub mod logging;
pub mod parent;
pub mod signals;
pub mod terminal;

#[cfg(all(target_os = "linux", not(feature = "portable")))]
#[path = "linux.rs"]
pub mod system;
#[cfg(not(all(target_os = "linux", not(feature = "portable"))))]
#[path = "portable.rs"]
pub mod system;

/// Creates a directory that is deleted when it is dropped.
pub fn temporary_dir(prefix: &str) -> Result<tempfile::TempDir, Failure> {
    let made = tempfile::Builder::new().prefix(prefix).tempdir();
    made.map_err(|error| Failure::failed(format!("cannot make a temporary directory: {error}")))
}
