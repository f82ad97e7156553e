//! Recognizes files by their first bytes, and converts text from other encodings to UTF-8.

use std::io::{self, BufRead, BufReader};

use encoding_rs::{CoderResult, Decoder, Encoding, UTF_8, UTF_16BE, UTF_16LE};

use super::layer::{Below, Layer, PeekedReader, Rewrite, unexpected};
use super::typed::binary_table;
use crate::error::InputProblem;

/// How many bytes are decoded at a time.
const DECODED_BYTES: usize = 64 * 1024;
/// Offset of the magic bytes in a tar archive.
const TAR_MAGIC_AT: usize = 257;

/// Returns true if the label is in the WHATWG's list of encodings.
#[must_use]
pub fn knows_encoding(label: &str) -> bool {
    Encoding::for_label(label.as_bytes()).is_some()
}

/// Returns an error that names the file's type, if it is a type without records.
pub(super) fn refuse_foreign(front: &[u8]) -> Result<(), InputProblem> {
    const ARCHIVE: &str = "unpack it, and name the folder with its files";
    let known: [(&[u8], &str, &str); 12] = [
        (b"PK\x03\x04", "a zip archive", ARCHIVE),
        (b"PK\x05\x06", "an empty zip archive", ARCHIVE),
        (b"7z\xBC\xAF\x27\x1C", "a 7-Zip archive", ARCHIVE),
        (b"Rar!\x1A\x07", "a RAR archive", ARCHIVE),
        (b"LZIP\x01", "an lzip file", "unpack it with lzip -d"),
        (b"\x1F\x9D", "a .Z file", "unpack it with gzip -d"),
        (
            b"\xD0\xCF\x11\xE0\xA1\xB1",
            "an old Excel or Word file",
            "save it as CSV or text",
        ),
        (
            b"Obj\x01",
            "an Avro file",
            "write it as CSV or JSON lines first",
        ),
        (
            b"SQLite format 3\0",
            "an SQLite database",
            "export the table as CSV: sqlite3 -header -csv",
        ),
        (
            b"%PDF-",
            "a PDF document",
            "extract its text with pdftotext",
        ),
        (
            b"\xFF\xFE\0\0",
            "UTF-32 text",
            "convert it: iconv -f utf-32 -t utf-8",
        ),
        (
            b"\0\0\xFE\xFF",
            "UTF-32 text",
            "convert it: iconv -f utf-32 -t utf-8",
        ),
    ];
    // The letters alone also occur in text, as in "mustard".
    let is_tar = |rest: &[u8]| rest.starts_with(b"ustar\0") || rest.starts_with(b"ustar  \0");
    let tar = front.get(TAR_MAGIC_AT..).is_some_and(is_tar);
    let tar = tar.then_some(("a tar archive", ARCHIVE));
    let found = known.iter().find(|(magic, ..)| front.starts_with(magic));
    let found = found.map(|(_, what, advice)| (*what, *advice));
    let found = found.or_else(|| binary_table(front)).or(tar);
    let Some((mut what, mut advice)) = found else {
        return Ok(());
    };
    let has = |text: &[u8]| memchr::memmem::find(front, text).is_some();
    if what == "a zip archive"
        && (has(b"[Content_Types].xml") || has(b"mimetypeapplication/vnd.oasis"))
    {
        what = "a workbook or a document of an office program";
        advice = "save it as CSV or text";
    }
    Err(InputProblem::Foreign { what, advice })
}

/// Returns the encoding of the text, or `None` if it is UTF-8. A byte order mark takes precedence
/// over the encoding that the user named.
pub(super) fn encoding_of(
    front: &[u8],
    named: Option<&str>,
) -> Result<Option<&'static Encoding>, InputProblem> {
    if let Some((encoding, _)) = Encoding::for_bom(front) {
        return Ok(Some(encoding).filter(|it| *it != UTF_8));
    }
    let Some(label) = named else {
        return Ok(utf_16_without_mark(front));
    };
    match Encoding::for_label(label.as_bytes()) {
        Some(encoding) if encoding == UTF_8 => Ok(None),
        // This label is used for both byte orders.
        Some(encoding) if encoding == UTF_16LE => {
            Ok(Some(utf_16_without_mark(front).unwrap_or(UTF_16LE)))
        }
        Some(encoding) => Ok(Some(encoding)),
        None => Err(InputProblem::Foreign {
            what: "said to have an encoding that this release does not know",
            advice: "name another with --encoding",
        }),
    }
}

/// A text must have this many characters before UTF-16 is recognized without a mark.
const UTF_16_UNITS_MIN: usize = 8;

/// Recognizes UTF-16 without a byte order mark. All characters must belong to an alphabetic script,
/// and many must have a high byte of zero, as Latin letters, digits, spaces and line ends do. Text
/// in other encodings looks like Chinese when it is read as UTF-16, so Chinese UTF-16 is recognized
/// only by its mark.
fn utf_16_without_mark(front: &[u8]) -> Option<&'static Encoding> {
    let (units, _) = front.as_chunks::<2>();
    if units.len() < UTF_16_UNITS_MIN {
        return None;
    }
    let fits = |high: usize| {
        let is_letter = |unit: &[u8; 2]| match (unit[high], unit[1 - high]) {
            (0, low) => low >= b' ' || matches!(low, b'\t' | b'\n' | b'\r'),
            // Dashes, quotes and the euro.
            (0x20, low) => matches!(low, 0x10..=0x27 | 0xAC),
            (high, _) => matches!(high, 1..=8 | 0x0E..=0x1F),
        };
        let zeros = units.iter().filter(|unit| unit[high] == 0).count();
        zeros * 10 >= units.len() && units.iter().all(is_letter)
    };
    match (fits(1), fits(0)) {
        (true, false) => Some(UTF_16LE),
        (false, true) => Some(UTF_16BE),
        (true, true) | (false, false) => None,
    }
}

/// Converts the text to UTF-8, without its mark. Invalid characters become U+FFFD.
pub(super) fn decoded(text: PeekedReader, encoding: &'static Encoding) -> Layer {
    let below = Below::new(Box::new(text));
    let code = Decoding {
        source: BufReader::with_capacity(DECODED_BYTES, below.clone()),
        decoder: encoding.new_decoder_with_bom_removal(),
    };
    Layer::rewritten(below, Vec::new(), code, unexpected)
}

struct Decoding {
    source: BufReader<Below>,
    decoder: Decoder,
}

impl Rewrite for Decoding {
    fn next(&mut self, text: &mut Vec<u8>) -> io::Result<bool> {
        let packed = self.source.fill_buf()?;
        let is_last = packed.is_empty();
        // One byte becomes at most three. Add room for bytes left over from the last piece.
        text.resize(3 * (packed.len() + 16), 0);
        let (result, read, written, _) = self.decoder.decode_to_utf8(packed, text, is_last);
        text.truncate(written);
        self.source.consume(read);
        Ok(!is_last || result != CoderResult::InputEmpty)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf_16(text: &str, unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(unit).collect()
    }

    #[test]
    fn utf_16_is_known_without_its_mark_and_nothing_else_is_taken_for_it() {
        for text in [
            "ERROR disk full\r\n",
            "один два\nтри четыре\n",
            "“añb” – 3 €",
        ] {
            let little = utf_16(text, u16::to_le_bytes);
            assert_eq!(encoding_of(&little, None), Ok(Some(UTF_16LE)), "{text}");
            let big = utf_16(text, u16::to_be_bytes);
            assert_eq!(encoding_of(&big, None), Ok(Some(UTF_16BE)), "{text}");
            assert_eq!(encoding_of(&big, Some("utf-16")), Ok(Some(UTF_16BE)));
        }
        let numbers: Vec<u8> = (0..100_u32).flat_map(u32::to_le_bytes).collect();
        let nul: &[u8] = b"nul \0 in\0side\n\0\n\0whale\0\n";
        for front in [
            b"plain text".as_slice(),
            b"",
            b"a\0b",
            nul,
            &numbers,
            &[0; 64],
        ] {
            assert_eq!(encoding_of(front, None), Ok(None), "{front:?}");
        }
    }

    #[test]
    fn mark_goes_before_what_was_said() {
        let marked = b"\xEF\xBB\xBFa";
        assert_eq!(encoding_of(marked, Some("windows-1252")), Ok(None));
        assert_eq!(
            encoding_of(b"\xFF\xFEa\0", Some("utf-8")),
            Ok(Some(UTF_16LE))
        );
        assert!(encoding_of(b"a", Some("klingon")).is_err());
    }

    #[test]
    fn what_has_no_lines_is_refused_by_name() {
        let mut tar = vec![0; 512];
        tar[TAR_MAGIC_AT..TAR_MAGIC_AT + 5].copy_from_slice(b"ustar");
        let mut gnu_tar = tar.clone();
        gnu_tar[TAR_MAGIC_AT + 5..][..2].fill(b' ');
        let workbook = b"PK\x03\x04\x14\0[Content_Types].xml";
        for (front, word) in [
            (tar.as_slice(), "tar"),
            (&gnu_tar, "tar"),
            (b"PK\x03\x04abc", "zip"),
            (workbook, "workbook"),
            (b"PAR1\x15", "Parquet"),
        ] {
            let problem = refuse_foreign(front).unwrap_err();
            assert!(problem.to_string().contains(word), "{problem}");
        }
    }

    #[test]
    fn text_that_has_the_letters_of_a_signature_is_not_refused() {
        let mustard = format!("{}mustard", " ".repeat(TAR_MAGIC_AT - 1));
        for text in [
            "PKW is a car",
            "PAR1,PAR2\n",
            "PAR1\t2\r\n",
            "PAR1",
            &mustard,
        ] {
            assert_eq!(refuse_foreign(text.as_bytes()), Ok(()), "{text}");
        }
    }
}
