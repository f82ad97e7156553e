//! Why a segment cannot be written or read.

use std::io;

/// Why a segment cannot be written or read.
#[derive(Debug, thiserror::Error)]
pub enum SegmentError {
    /// The file system or the stream failed.
    #[error("input or output failed")]
    Io {
        /// The operating system's error.
        #[source]
        source: io::Error,
    },
    /// The bytes are not a valid segment: treat it as lost.
    #[error("damaged at byte {offset}: {damage}")]
    Damaged {
        /// Offset from the beginning of what is read.
        offset: u64,
        /// What is wrong.
        damage: Damage,
    },
    /// A newer release wrote it: treat it as missing, and do not change the file.
    #[error(
        "it has segment format {found}, and this vivat reads formats up to {known}: \
         use a newer vivat"
    )]
    NewerFormat {
        /// The version in the file.
        found: u32,
        /// The newest version that can be read.
        known: u32,
    },
}

impl SegmentError {
    /// Returns the input or output error, if it is one.
    #[must_use]
    pub fn io(&self) -> Option<&io::Error> {
        match self {
            Self::Io { source } => Some(source),
            Self::Damaged { .. } | Self::NewerFormat { .. } => None,
        }
    }

    pub(crate) fn from_io(source: io::Error) -> Self {
        Self::Io { source }
    }
}

/// What is wrong with the bytes of a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Damage {
    /// The bytes end too early.
    #[error("it ends too early")]
    Truncated,
    /// More bytes follow the end.
    #[error("bytes follow its end")]
    Trailing,
    /// A checksum differs.
    #[error("checksum {found:#010x}, expected {expected:#010x}")]
    Checksum {
        /// The checksum of the bytes.
        found: u32,
        /// The checksum in the file.
        expected: u32,
    },
    /// The magic bytes are wrong.
    #[error("not a segment")]
    Magic,
    /// A field has an invalid value.
    #[error("impossible {field}")]
    Field {
        /// Name of the field.
        field: &'static str,
    },
    /// The run belongs to another partition.
    #[error("partition {found} where {expected} is meant")]
    Partition {
        /// The partition in the block.
        found: u32,
        /// The partition that was asked for, or that of the first block.
        expected: u32,
    },
}
