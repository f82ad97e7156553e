//! Names the one result of an input after that input, and compresses it as the name says.

use std::io::{self, Write};

use flate2::write::GzEncoder;
use vivat_engine::{Compression, EngineError, Results};

/// Any other ending may be what tells two inputs apart, as in `access.log.1`.
const FORMATS: [&str; 8] = [
    "csv", "tsv", "json", "jsonl", "ndjson", "parquet", "txt", "log",
];

/// Returns the name with `suffix` instead of the endings that say how the input is written.
pub(super) fn renamed(mut name: &str, suffix: &str) -> String {
    for is_known in [Compression::is_extension, is_format] {
        let parts = name
            .rsplit_once('.')
            .filter(|(stem, ending)| !stem.is_empty() && is_known(ending));
        name = parts.map_or(name, |(stem, _)| stem);
    }
    format!("{name}{suffix}")
}

fn is_format(ending: &str) -> bool {
    FORMATS
        .iter()
        .any(|format| format.eq_ignore_ascii_case(ending))
}

/// The result of one input. A compressed one has begun already.
pub(super) enum Compressed<'r> {
    No(&'r mut dyn Results),
    Gzip(GzEncoder<&'r mut dyn Results>),
    Zstandard(zstd::Encoder<'static, &'r mut dyn Results>),
}

impl<'r> Compressed<'r> {
    pub fn new(name: &str, results: &'r mut dyn Results) -> Result<Self, EngineError> {
        if !name.ends_with(".gz") && !name.ends_with(".zst") {
            return Ok(Self::No(results));
        }
        results.begin(name)?;
        if name.ends_with(".gz") {
            return Ok(Self::Gzip(GzEncoder::new(
                results,
                flate2::Compression::default(),
            )));
        }
        let encoder = zstd::Encoder::new(results, zstd::DEFAULT_COMPRESSION_LEVEL);
        encoder
            .map(Self::Zstandard)
            .map_err(|source| EngineError::Output { source })
    }

    pub fn finish(self) -> io::Result<()> {
        match self {
            Self::No(_) => Ok(()),
            Self::Gzip(encoder) => encoder.finish().map(drop),
            Self::Zstandard(encoder) => encoder.finish().map(drop),
        }
    }
}

impl Results for Compressed<'_> {
    fn begin(&mut self, name: &str) -> Result<(), EngineError> {
        match self {
            Self::No(results) => results.begin(name),
            Self::Gzip(_) | Self::Zstandard(_) => Ok(()),
        }
    }

    fn set_mode(&mut self, mode: u32) {
        if let Self::No(results) = self {
            results.set_mode(mode);
        }
    }
}

impl Write for Compressed<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::No(results) => results.write(bytes),
            Self::Gzip(encoder) => encoder.write(bytes),
            Self::Zstandard(encoder) => encoder.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
