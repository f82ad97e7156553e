//! What `vivat-lite` has in place of tables: each use is refused with the line that builds them.
//! `tables/mod.rs` documents the functions.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use vivat_engine::EngineError;
use vivat_files::source::DescribedFiles;
use vivat_programs::ProgramEntry;
use vivat_shared::attempt::Counters;
use vivat_shared::features::LACKS_TABLES;
use vivat_shared::job::InputPattern;
use vivat_view::failure::Failure;

use crate::args::job::ResultFormat;

pub fn require() -> Result<(), Failure> {
    Err(Failure::usage(LACKS_TABLES))
}

pub fn install() -> Option<ProgramEntry> {
    None
}

pub fn serve_if_asked() -> Option<ExitCode> {
    None
}

pub fn isolate_queries(_memory_bytes: u64) -> io::Result<()> {
    Ok(())
}

pub async fn describe_delta(
    pattern: InputPattern,
) -> Result<Option<(DescribedFiles, u64)>, Failure> {
    if vivat_files::source::delta::is_local_table(Path::new(&pattern.path)) {
        require()?;
    }
    Ok(None)
}

pub fn explains(_query: &str) -> bool {
    false
}

pub fn convert(
    _: &[PathBuf],
    _: ResultFormat,
    _: &str,
    _: impl Write,
) -> Result<Counters, EngineError> {
    let source = io::Error::other(LACKS_TABLES);
    Err(EngineError::Output { source })
}
