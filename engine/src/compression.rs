//! Detects how an input is compressed from its first bytes, whatever its name is.

use std::fmt;

/// How a file is compressed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Compression {
    /// `.gz`
    Gzip,
    /// `.zst`
    Zstandard,
    /// `.bz2`
    Bzip2,
    /// `.xz`
    Xz,
    /// `.lz4`
    Lz4,
}

/// File name extensions and first bytes.
const ALL: [(Compression, &str, &[u8]); 5] = [
    (Compression::Gzip, ".gz", &[0x1F, 0x8B, 8]),
    (Compression::Zstandard, ".zst", &[0x28, 0xB5, 0x2F, 0xFD]),
    (Compression::Bzip2, ".bz2", b"BZh"),
    (Compression::Xz, ".xz", &[0xFD, b'7', b'z', b'X', b'Z', 0]),
    (Compression::Lz4, ".lz4", &[4, 0x22, 0x4D, 0x18]),
];

impl Compression {
    /// Returns true if a file that begins with these bytes is compressed.
    #[must_use]
    pub fn begins(front: &[u8]) -> bool {
        Self::detect(front, "").is_some()
    }

    /// Returns true for an extension like `gz`, in any case.
    #[must_use]
    pub fn is_extension(extension: &str) -> bool {
        ALL.iter()
            .any(|(_, suffix, _)| suffix[1..].eq_ignore_ascii_case(extension))
    }

    /// Returns a name without a suffix like `.gz`.
    #[must_use]
    pub fn strip_suffix(name: &str) -> &str {
        let stripped = ALL
            .iter()
            .find_map(|(_, suffix, _)| name.strip_suffix(suffix));
        stripped.unwrap_or(name)
    }

    /// Recognizes the compression by the first bytes of a file.
    ///
    /// If they match no format, the extension decides, unless the file is text. A file that is
    /// recognized only by its extension is damaged or truncated, and the decoder will report that.
    pub(crate) fn detect(front: &[u8], name: &str) -> Option<Self> {
        let by_bytes = match front {
            [0x1F, 0x8B, 8, flags, ..] if flags & 0xE0 == 0 => Some(Self::Gzip),
            [0x28, 0xB5, 0x2F, 0xFD, ..] => Some(Self::Zstandard),
            // A skippable frame. Zstandard and LZ4 both have these.
            [0x50..=0x5F, 0x2A, 0x4D, 0x18, ..] => match named(name) {
                Some(Self::Lz4) => Some(Self::Lz4),
                Some(_) | None => Some(Self::Zstandard),
            },
            [b'B', b'Z', b'h', b'1'..=b'9', rest @ ..]
                if rest.starts_with(&[0x31, 0x41, 0x59, 0x26, 0x53, 0x59])
                    || rest.starts_with(&[0x17, 0x72, 0x45, 0x38, 0x50, 0x90]) =>
            {
                Some(Self::Bzip2)
            }
            [0xFD, b'7', b'z', b'X', b'Z', 0, ..] => Some(Self::Xz),
            [4, 0x22, 0x4D, 0x18, ..] => Some(Self::Lz4),
            _ => None,
        };
        let is_damaged = |named: &Self| {
            let begins = ALL
                .iter()
                .any(|(it, _, magic)| it == named && magic.starts_with(front));
            !front.is_empty() && (begins || !is_text(front))
        };
        by_bytes.or_else(|| named(name).filter(is_damaged))
    }
}

/// Returns the compression for a file name's extension, in upper or lower case.
fn named(name: &str) -> Option<Compression> {
    let ends = |ending: &str| {
        let start = name.len().checked_sub(ending.len());
        let end = start.and_then(|start| name.get(start..));
        end.is_some_and(|end| end.eq_ignore_ascii_case(ending))
    };
    ALL.iter()
        .find(|(_, ending, _)| ends(ending))
        .map(|(found, ..)| *found)
}

/// Returns true if the bytes are UTF-8 and contain no unusual control characters. The last
/// character may be incomplete.
fn is_text(front: &[u8]) -> bool {
    let valid = match str::from_utf8(front) {
        Ok(_) => true,
        Err(error) => error.error_len().is_none(),
    };
    let strange = |byte: &u8| matches!(byte, 0..=8 | 14..=26 | 28..=31);
    valid && !front.iter().any(strange)
}

impl fmt::Display for Compression {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Gzip => "gzip",
            Self::Zstandard => "zstd",
            Self::Bzip2 => "bzip2",
            Self::Xz => "xz",
            Self::Lz4 => "lz4",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_say_how_a_file_is_compressed_and_names_only_what_is_damaged() {
        let gzip = [0x1F, 0x8B, 8, 0, 0, 0];
        assert_eq!(Compression::detect(&gzip, "log.1"), Some(Compression::Gzip));
        assert_eq!(
            Compression::detect(&gzip, "log.bz2"),
            Some(Compression::Gzip)
        );
        assert_eq!(Compression::detect(b"BZh9 is no file", "a.txt"), None);
        // A server decompressed the file on the way, but kept its name.
        assert_eq!(Compression::detect("née\n".as_bytes(), "a.gz"), None);
        let damaged = [0x1E, 0x8B, 8, 0];
        assert_eq!(
            Compression::detect(&damaged, "A.GZ"),
            Some(Compression::Gzip)
        );
        assert_eq!(Compression::detect(&damaged, "a"), None);
        assert_eq!(Compression::detect(b"", "a.gz"), None);
    }
}
