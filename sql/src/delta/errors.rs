//! Reduces the kernel's two types of errors to the one that its storage also returns.

use std::error::Error as _;

use delta_kernel::{Error, KernelError};

/// Converts any error of the kernel, and keeps an empty log recognizable.
pub(super) fn kernel_error(error: Error) -> KernelError {
    match error {
        Error::Kernel(error) => error,
        // The kernel's own text says that the path does not exist, but its folder does.
        Error::Delta(error) if is_empty_log(error.source()) => KernelError::EmptyLog,
        other => KernelError::generic(other),
    }
}

fn is_empty_log(cause: Option<&(dyn std::error::Error + 'static)>) -> bool {
    let cause = cause.and_then(|cause| cause.downcast_ref());
    matches!(cause, Some(KernelError::EmptyLog))
}

/// Returns the cause of an error that the kernel has wrapped, as it does with `RUST_BACKTRACE`.
pub(super) fn without_backtrace(error: KernelError) -> KernelError {
    match error {
        KernelError::Backtraced { source, .. } => without_backtrace(*source),
        other => other,
    }
}
