//! Other data that tasks read: CSV, compressed text, and the cut points of a sort.

use std::io::{Read, Write};

use flate2::write::GzEncoder;
use vivat_engine::{InputError, InputOpener, InputReader, csv_line_of};
use vivat_mapreduce::{CsvHeader, CsvRow, CsvScanner, CsvSlice, Ranges, Record};
use vivat_shared::reading::Reading;

use vivat_shared::attempt::{InputFile, InputOrigin};

use crate::Target;

/// A CSV file: its header, the ends of its records, and their fields.
pub const CSV: Target = Target::new("csv", csv, csv_files);
/// The cut points of a sort, which the close attempt of the sampling step produces.
pub const CUT_POINTS: Target = Target::new("cut_points", cut_points, cut_point_values);

/// A file compressed with gzip or Zstandard. The first byte selects the format.
pub const PACKED: Target = Target::new("packed_text", packed, packed_texts);

/// Maximum size of the text that is read from a compressed file.
const TEXT_BYTES_MAX: u64 = 16 * 1024 * 1024;

/// An input file in memory.
#[derive(Debug, Clone)]
struct InMemory(Vec<u8>);

impl InputOpener for InMemory {
    fn open(&self, _: &InputFile) -> Result<Box<dyn InputReader>, InputError> {
        Ok(Box::new(self.clone()))
    }
}

impl InputReader for InMemory {
    fn length(&self) -> Option<u64> {
        Some(self.0.len() as u64)
    }

    fn check(&mut self) -> Result<(), InputError> {
        Ok(())
    }

    fn read_at(&mut self, buffer: &mut [u8], offset: u64) -> Result<usize, InputError> {
        let from = usize::try_from(offset).unwrap_or(usize::MAX);
        let mut rest = self.0.get(from..).unwrap_or_default();
        rest.read(buffer).map_err(InputError::Io)
    }
}

/// Decompresses a file, converts its encoding and parses its fields. The memory must be
/// bounded, although the text may be of any length.
fn packed(bytes: &[u8]) {
    let Some((kind, bytes)) = bytes.split_first() else {
        return;
    };
    let ending = if *kind == 0 { "gz" } else { "zst" };
    let file = InputFile {
        path: format!("/text.{ending}"),
        display: "text".to_owned(),
        bytes: bytes.len() as u64,
        origin: InputOrigin::FileSystem { modified_ns: 0 },
        header: Vec::new(),
        sample: None,
    };
    let _lines = csv_line_of(
        &file,
        &InMemory(bytes.to_vec()),
        &Reading::default(),
        0..TEXT_BYTES_MAX,
        TEXT_BYTES_MAX,
    );
}

fn packed_texts() -> Vec<Vec<u8>> {
    let text = b"one two\nthree\n".repeat(100);
    let mut gzip = GzEncoder::new(vec![0], flate2::Compression::default());
    gzip.write_all(&text)
        .expect("writing to memory cannot fail");
    let zstd = zstd::encode_all(&text[..], 1).expect("writing to memory cannot fail");
    let gzip = gzip.finish().expect("writing to memory cannot fail");
    let table = b"\0sep=;\r\na;b\r\n\"1;\"\"2\";3,5\r\n;;\r\n\"x\"y;4".to_vec();
    let wide = "\u{FEFF}a\tb\nKöln\t1\n".encode_utf16();
    let wide = std::iter::once(0).chain(wide.flat_map(u16::to_le_bytes));
    vec![gzip, [&[1], &zstd[..]].concat(), table, wide.collect()]
}

fn csv(bytes: &[u8]) {
    let whole = CsvHeader::parse(bytes, true);
    // If the first half of a file contains the whole header, it must be read as the
    // same header.
    let front = &bytes[..bytes.len() / 2];
    if let Ok(Some(late)) = &whole {
        let early = CsvHeader::parse(front, false).expect("an incomplete header is no error");
        assert!(early.is_none_or(|early| early == *late));
    }
    assert_ends_do_not_depend_on_pieces(bytes);
    let Ok(Some(header)) = whole else { return };
    let columns = header.names().len();
    assert!(columns > 0, "a header without columns");
    let mut at = usize::try_from(header.end).expect("within the bytes");
    let mut row = CsvRow::default();
    while let Some(slice) = CsvSlice::first(&bytes[at..]) {
        assert!(
            slice.start < slice.end && slice.end <= slice.next,
            "{slice:?}"
        );
        let record = Record {
            bytes: &bytes[at + slice.start..at + slice.end],
            offset: (at + slice.start) as u64,
        };
        if let Ok(fields) = row.read(record, columns) {
            assert_eq!(fields.len(), columns);
            let sum: usize = fields.iter().map(<[u8]>::len).sum();
            assert!(
                sum <= record.bytes.len(),
                "the fields are longer than the record"
            );
        }
        at += slice.next;
    }
}

fn assert_ends_do_not_depend_on_pieces(bytes: &[u8]) {
    let whole = CsvScanner::default().last_end(bytes);
    let middle = bytes.len() / 3;
    let (first, second) = bytes.split_at(middle);
    let mut scanner = CsvScanner::default();
    let early = scanner.last_end(first);
    let late = scanner.last_end(second).map(|end| middle + end);
    assert_eq!(late.or(early), whole);
}

fn cut_points(bytes: &[u8]) {
    let Ok(ranges) = Ranges::check(bytes) else {
        return;
    };
    let highest = u32::try_from(ranges.cuts()).expect("a count in four bytes");
    let mut keys: Vec<&[u8]> = bytes.chunks(5).chain([&b""[..], &[0xFF; 9]]).collect();
    keys.sort_unstable();
    let mut before = 0;
    for key in keys {
        let partition = ranges.partition(key);
        assert!((before..=highest).contains(&partition), "{key:?}");
        before = partition;
    }
    let again = Ranges::of(bytes);
    assert_eq!(again.cuts(), ranges.cuts());
}

fn csv_files() -> Vec<Vec<u8>> {
    [
        "a,b\n1,2\n3,4\n",
        "\u{feff}name,\"the, \"\"text\"\"\"\r\n\r\nx,\"two\nlines\"\r\n\"\",y",
        "one\n\"never closed\n2\n",
        "a,a,\n,,\n1,2,3,4\n",
        // The first half of this file ends inside the quotes, after a line break.
        "\"a\nb\"\n",
    ]
    .map(|text| text.as_bytes().to_vec())
    .to_vec()
}

fn cut_point_values() -> Vec<Vec<u8>> {
    let none: [&[u8]; 0] = [];
    vec![
        Ranges::encode(none),
        Ranges::encode([&b""[..], b"cat", b"category", b"category", b"dog"]),
        Ranges::encode([&[0; 8][..], &[0; 9], &[0xFF; 20]]),
    ]
}
