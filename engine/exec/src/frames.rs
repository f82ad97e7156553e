//! The frames between a task and the process that serves its inputs: the launcher, or Python.
//!
//! A frame is its kind in one byte, a length in four (little-endian), and that many bytes. All
//! files cross these pipes. So the worker never opens a path that a command could have redirected.

use std::io::{self, Read, Write};

use vivat_mapreduce::ProgramError;

/// To the process: an input begins.
pub(super) const INPUT: u8 = b'I';
/// Bytes of the input, or of a result.
pub(super) const DATA: u8 = b'D';
/// To the process: the input is complete.
pub(super) const END: u8 = b'E';
/// From the process: a result with this name begins.
pub(super) const FILE: u8 = b'F';
/// From the launcher: that result has this mode (four bytes, little-endian).
pub(super) const MODE: u8 = b'M';
/// From the launcher: the command has written a file with this path, which is no result.
pub(super) const LEFT: u8 = b'W';
/// From the process: it must get no further input.
pub(super) const LAST: u8 = b'L';
/// From the process: the input has succeeded.
pub(super) const DONE: u8 = b'K';
/// From the process: the input has failed, in this way.
pub(super) const FAILED: u8 = b'X';
/// From the launcher: the input has failed, with this report of the command's end.
pub(super) const REPORT: u8 = b'R';
/// From the launcher: the machine has failed, with this error number (four bytes, little-endian).
pub(super) const BROKEN: u8 = b'B';

/// Longer data take several frames.
pub(super) const FRAME_BYTES_MAX: usize = 4 << 20;

const HEAD_BYTES: usize = 5;

pub(super) fn write(out: &mut impl Write, kind: u8, bytes: &[u8]) -> io::Result<()> {
    let length = u32::try_from(bytes.len()).map_err(io::Error::other)?;
    out.write_all(&[kind])?;
    out.write_all(&length.to_le_bytes())?;
    out.write_all(bytes)
}

/// Reads a frame of the task into `bytes`, and returns its kind.
pub(super) fn read(source: &mut impl Read, bytes: &mut Vec<u8>) -> io::Result<u8> {
    let mut head = [0; HEAD_BYTES];
    source.read_exact(&mut head)?;
    let [kind, length @ ..] = head;
    bytes.resize(u32::from_le_bytes(length) as usize, 0);
    source.read_exact(bytes).map(|()| kind)
}

/// Finds the frames in what a process prints.
#[derive(Default)]
pub(super) struct Decoder(Vec<u8>);

impl Decoder {
    /// Calls `take` with each frame that `bytes` completes.
    pub fn push(
        &mut self,
        bytes: &[u8],
        mut take: impl FnMut(u8, &[u8]) -> Result<(), ProgramError>,
    ) -> Result<(), ProgramError> {
        self.0.extend_from_slice(bytes);
        let mut rest = self.0.as_slice();
        while let Some((&[kind, ref length @ ..], behind)) = rest.split_first_chunk::<HEAD_BYTES>()
        {
            let length = u32::from_le_bytes(*length) as usize;
            if length > FRAME_BYTES_MAX {
                return Err(no_frame());
            }
            let Some((frame, behind)) = behind.split_at_checked(length) else {
                break;
            };
            take(kind, frame)?;
            rest = behind;
        }
        self.0.drain(..self.0.len() - rest.len());
        Ok(())
    }
}

pub(super) fn no_frame() -> ProgramError {
    ProgramError::new("the command printed something that is not a frame")
}
