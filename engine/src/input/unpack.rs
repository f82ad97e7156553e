//! Decompresses inputs. They are read as a whole, from start to end.
//!
//! A file may consist of several compressed files, joined with `cat`. Only a window of the text is
//! in memory, so the text may be any number of times larger than the file. The ratio is limited
//! only for a single record: see [`InputReader::packed`].

use std::io::{self, BufRead, BufReader, Read};

use bzip2::bufread::MultiBzDecoder;
use flate2::bufread::GzDecoder;
use lz4_flex::frame::FrameDecoder;
use lzma_rust2::XzReader;

use super::layer::{Below, Layer, PeekedReader};
use super::reader::InputError;
#[cfg(doc)]
use super::reader::InputReader;
use crate::compression::Compression;
use crate::error::InputProblem;

/// How many compressed bytes are read at a time.
const COMPRESSED_READ_BYTES: usize = 256 * 1024;
/// Largest window for Zstandard, as a power of two: 128 MiB. `zstd` needs no larger one at any
/// level, unless it is called with `--long`.
const WINDOW_LOG_MAX: u32 = 27;
/// The same limit for XZ, with 1 MiB for its other needs.
const XZ_KIB_MAX: u32 = (1 << (WINDOW_LOG_MAX - 10)) + 1024;

/// Returns a layer that decompresses the input.
pub(super) fn unpacked(
    packed: PeekedReader,
    compression: Compression,
) -> Result<Layer, InputError> {
    let below = Below::new(Box::new(packed));
    let source = BufReader::with_capacity(COMPRESSED_READ_BYTES, below.clone());
    let problem = move |error: &io::Error| match error.kind() {
        io::ErrorKind::UnexpectedEof => InputProblem::Truncated { compression },
        _ => InputProblem::Corrupt {
            compression,
            detail: error.to_string(),
        },
    };
    let layer = match compression {
        Compression::Gzip => Layer::new(below, Gzip::new(source), problem),
        Compression::Zstandard => {
            let mut decoder = zstd::Decoder::with_buffer(source).map_err(InputError::Io)?;
            let bounded = decoder.window_log_max(WINDOW_LOG_MAX);
            bounded.map_err(InputError::Io)?;
            Layer::new(below, decoder, problem)
        }
        Compression::Bzip2 => Layer::new(below, MultiBzDecoder::new(source), problem),
        Compression::Xz => {
            let decoder = XzReader::new_mem_limit(source, true, XZ_KIB_MAX);
            Layer::new(below, decoder, problem)
        }
        Compression::Lz4 => Layer::new(below, Lz4(FrameDecoder::new(source)), problem),
    };
    Ok(layer.that_unpacks())
}

/// Reads several gzip members in one file. Zeros after the last one are padding, which tapes and
/// block devices add.
struct Gzip {
    member: Option<GzDecoder<BufReader<Below>>>,
}

impl Gzip {
    fn new(source: BufReader<Below>) -> Self {
        Self {
            member: Some(GzDecoder::new(source)),
        }
    }
}

impl Read for Gzip {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            let Some(member) = &mut self.member else {
                return Ok(0);
            };
            let got = member.read(buffer)?;
            if got > 0 || buffer.is_empty() {
                return Ok(got);
            }
            let Some(mut source) = self.member.take().map(GzDecoder::into_inner) else {
                return Ok(0);
            };
            loop {
                let rest = source.fill_buf()?;
                if rest.is_empty() {
                    return Ok(0);
                }
                let zeros = rest.iter().take_while(|byte| **byte == 0).count();
                let is_padding = zeros == rest.len();
                source.consume(zeros);
                if !is_padding {
                    break;
                }
            }
            self.member = Some(GzDecoder::new(source));
        }
    }
}

/// Reads several LZ4 frames in one file.
struct Lz4(FrameDecoder<BufReader<Below>>);

impl Read for Lz4 {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            let got = self.0.read(buffer)?;
            if got > 0 || buffer.is_empty() || self.0.get_mut().fill_buf()?.is_empty() {
                return Ok(got);
            }
        }
    }
}
