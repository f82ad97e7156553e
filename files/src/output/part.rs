//! Names and measures the part that a task writes.

use std::io::{self, Write};

use vivat_shared::attempt::PartOutput;

/// The part that one attempt writes.
#[derive(Debug, Clone, Copy)]
pub struct Part {
    /// The number of its task.
    pub partition: u32,
    /// The number of the attempt.
    pub attempt: u16,
    /// The commit attempt that has copied it from a dataset. Two of those may run at once.
    pub copied_by: Option<u16>,
}

impl Part {
    /// Returns the part of a writer that makes only one attempt.
    pub fn first_attempt(partition: u32) -> Self {
        Self {
            partition,
            attempt: 1,
            copied_by: None,
        }
    }
}

/// A part, with its size and checksum so far.
pub struct PartWriter<'t> {
    out: &'t mut dyn Write,
    /// What was written. The caller counts the records.
    pub sums: PartOutput,
}

impl<'t> PartWriter<'t> {
    /// Begins to count.
    pub fn new(out: &'t mut dyn Write) -> Self {
        let sums = PartOutput::default();
        Self { out, sums }
    }
}

impl Write for PartWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.out.write_all(bytes)?;
        self.sums.bytes += bytes.len() as u64;
        self.sums.crc32c = crc32c::crc32c_append(self.sums.crc32c, bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}
