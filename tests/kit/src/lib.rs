//! Fault injectors and checkers that the tests of every layer share.
//!
//! - [`proxy`] breaks the network between two processes.
//! - [`lossy_fs`] is a file system that loses power on command.
//! - [`small_disk`] is a disk that fills up soon.
//! - [`mounts`] breaks a mount for one process, or freezes a disk.
//! - [`failpoints`] stops a process between two steps.
//! - [`evidence`] counts what happened in a simulation.
//! - [`files`] copies and lists folders.
//! - [`linearize`] checks whether a history of client calls is linearizable.
//! - [`moto`] is an object store, and [`store_front`] makes it refuse requests.
//! - [`ports`] finds free ports.
//! - [`python`] installs tools written in Python.
//! - [`seeds`] chooses seeds and runs many in parallel.
//! - [`skip`] reports a check that cannot run here.
//!
//! Each injector counts the faults that it caused, so that a test can prove that its
//! fault took place. A test whose fault did not happen must fail.
//!
//! Nothing here depends on the product. A test brings what it needs from the product
//! itself.

pub mod dice;
pub mod evidence;
pub mod failpoints;
pub mod files;
pub mod linearize;
#[cfg(target_os = "linux")]
pub mod lossy_fs;
pub mod moto;
pub mod mounts;
pub mod ports;
pub mod proxy;
pub mod python;
pub mod seeds;
mod skipping;
#[cfg(target_os = "linux")]
pub mod small_disk;
pub mod store_front;

pub use skipping::skip;
