//! Confines a process before it becomes a command.
//!
//! ```text
//! worker              decides on files, user and network (`decision`)
//!   supervisor        not confined, so that it can kill what is left
//!     the command     begins as this binary, and confines itself
//! ```
//!
//! How the command does that depends on the operating system (`system`).

mod decision;
mod probe;
mod programs;
mod runtime;

pub(super) use decision::Sandbox;
pub use probe::missing_parts;
pub(super) use runtime::find;
