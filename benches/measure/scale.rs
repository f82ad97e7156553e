//! Sizes and waits that `--tiny` shrinks. A tiny run keeps all checks, but its figures mean
//! nothing.

use std::sync::LazyLock;

/// The option that asks for a tiny run.
pub const TINY: &str = "--tiny";

/// Returns true if the command line asks for a tiny run.
pub fn is_tiny() -> bool {
    static IS_TINY: LazyLock<bool> = LazyLock::new(|| std::env::args().any(|arg| arg == TINY));
    *IS_TINY
}

/// A constant that has another value in tiny runs.
#[derive(Debug, Clone, Copy)]
pub struct Scaled<T> {
    full: T,
    tiny: T,
}

impl<T: Copy> Scaled<T> {
    /// Takes the value for measurements, and the one for tiny runs.
    pub const fn new(full: T, tiny: T) -> Self {
        Self { full, tiny }
    }

    /// Returns the value for this run.
    pub fn get(&self) -> T {
        if is_tiny() { self.tiny } else { self.full }
    }
}
