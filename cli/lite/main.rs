//! The `vivat-lite` binary.

use std::process::ExitCode;

#[global_allocator]
static ALLOCATOR: vivat_lite::Allocator = vivat_lite::Allocator;

fn main() -> ExitCode {
    vivat_lite::main()
}
