//! This process and its operating system: signals, limits, logs and standard streams.

pub mod account;
pub mod allocator;
pub mod control_socket;
pub mod descriptors;
mod gpus;
pub mod huge_pages;
pub mod logging;
pub mod parent;
pub mod resources;
pub mod signals;
pub mod temporary;
pub mod terminal;

#[cfg(all(target_os = "linux", not(feature = "portable")))]
#[path = "linux.rs"]
pub mod system;
#[cfg(not(all(target_os = "linux", not(feature = "portable"))))]
#[path = "portable.rs"]
pub mod system;
