//! Tests compressed inputs. They give the same records as the text, or an error that names the
//! file, but never only some of the records without an error.

#![expect(clippy::unwrap_used, reason = "a helper that fails fails its test")]

use std::assert_matches;
use std::io::Write;

use flate2::write::GzEncoder;
use vivat_engine::{EngineError, InputProblem, LocalFiles, MapReport, Runner};
use vivat_local::cut;
use vivat_shared::attempt::counters;
use vivat_shared::cause::FailureCause;
use vivat_shared::job::InputFormat;

use crate::common::{Bench, ByFirstByte, in_memory, stored};

fn gzip(text: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(text).unwrap();
    encoder.finish().unwrap()
}

fn zstd(text: &[u8]) -> Vec<u8> {
    let mut encoder = zstd::Encoder::new(Vec::new(), 1).unwrap();
    encoder.include_checksum(true).unwrap();
    encoder.write_all(text).unwrap();
    encoder.finish().unwrap()
}

type Compress = fn(&[u8]) -> Vec<u8>;
const BOTH: [(&str, Compress); 2] = [("input.gz", gzip), ("input.zst", zstd)];

fn bzip2(text: &[u8]) -> Vec<u8> {
    let mut encoder = bzip2::write::BzEncoder::new(Vec::new(), bzip2::Compression::fast());
    encoder.write_all(text).unwrap();
    encoder.finish().unwrap()
}

fn lz4(text: &[u8]) -> Vec<u8> {
    let mut encoder = lz4_flex::frame::FrameEncoder::new(Vec::new());
    encoder.write_all(text).unwrap();
    encoder.finish().unwrap()
}

/// `one two`, a line end, and `two`, compressed by `xz`.
const XZ: &[u8] = include_bytes!("two.xz");

/// Returns a bench whose input has this name and content.
fn bench(name: &str, content: &[u8]) -> Bench {
    let mut bench = Bench::new(b"");
    std::fs::write(bench.path(name), content).unwrap();
    bench.file = LocalFiles::describe(&bench.path(name), &format!("in/{name}")).unwrap();
    bench
}

fn map(bench: &Bench) -> Result<MapReport, EngineError> {
    bench.map_all(&Runner::new(ByFirstByte::<false>))
}

/// Returns the program's output for the whole input.
fn output(bench: &Bench) -> Vec<u8> {
    map(bench).unwrap();
    let sources = vec![in_memory(0, stored(&bench.path("segment-0"), 0))];
    let program = Runner::new(ByFirstByte::<false>);
    bench.reduce(&program, 0, sources).unwrap().0
}

fn lines() -> Vec<u8> {
    let line = |i: u32| format!("{} line {i} of this text\n", i * 7919 % 1000);
    (0..60_000).flat_map(|i| line(i).into_bytes()).collect()
}

#[test]
fn text_in_several_members_is_read_as_one() {
    let text = lines();
    let plain = output(&bench("input", &text));
    for (name, compress) in BOTH {
        // The members end in the middle of lines.
        let members: Vec<u8> = text.chunks(700_001).flat_map(compress).collect();
        assert!(output(&bench(name, &members)) == plain, "{name}");
    }
}

#[test]
fn compressed_file_is_one_split() {
    for (name, compress) in BOTH {
        let bench = bench(name, &compress(&lines()));
        let splits = cut(std::slice::from_ref(&bench.file), 1_000);
        assert_eq!(splits.len(), 1);
        assert_eq!(splits[0].bytes, bench.file.bytes);
    }
}

#[test]
fn formats_mean_the_text_and_not_its_compressed_form() {
    for (name, compress) in BOTH {
        for (format, records) in [(InputFormat::Fixed(4), 3), (InputFormat::WholeFile, 1)] {
            let mut bench = bench(name, &compress(b"onceuponatim"));
            bench.format = format;
            let report = map(&bench).unwrap();
            assert_eq!(report.counters[counters::MAP_INPUT_RECORDS], records);
            assert_eq!(report.counters[counters::MAP_INPUT_BYTES], 12);
        }
        let mut cut_short = bench(name, &compress(b"onceupo"));
        cut_short.format = InputFormat::Fixed(4);
        let error = map(&cut_short).unwrap_err();
        assert_matches!(
            error,
            EngineError::BadInput {
                problem: InputProblem::RecordCutShort { bytes: 3, .. },
                ..
            }
        );
    }
}

#[test]
fn empty_text_has_no_records() {
    for (name, compress) in BOTH {
        let report = map(&bench(name, &compress(b""))).unwrap();
        assert_eq!(report.counters[counters::MAP_INPUT_RECORDS], 0);
    }
}

fn assert_invalid(error: &EngineError, name: &str) {
    let FailureCause::InvalidInput { path, .. } = error.cause() else {
        panic!("{name}: {error}");
    };
    assert_eq!(path, format!("in/{name}"));
}

#[test]
fn file_that_is_cut_anywhere_is_invalid() {
    let text = lines();
    for (name, compress) in BOTH {
        let whole = compress(&text);
        for kept in [1, 5, 12, whole.len() / 2, whole.len() - 1] {
            let error = map(&bench(name, &whole[..kept])).unwrap_err();
            assert_invalid(&error, name);
            let EngineError::BadInput { problem, .. } = error else {
                panic!("{name} {kept}");
            };
            assert_matches!(problem, InputProblem::Truncated { .. }, "{kept}: {problem}");
        }
    }
}

#[test]
fn flipped_byte_is_found_and_names_the_file() {
    let text = lines();
    for (name, compress) in BOTH {
        let mut damaged = compress(&text);
        let middle = damaged.len() / 2;
        damaged[middle] ^= 0x10;
        assert_invalid(&map(&bench(name, &damaged)).unwrap_err(), name);
    }
}

#[test]
fn text_a_thousand_times_larger_than_its_file_streams() {
    const LINE: &[u8] = b"all work and no play makes jack a dull boy, said the shining mill\n";
    const LINES: u64 = 400_000;
    let text = LINE.repeat(usize::try_from(LINES).unwrap());
    let mut spilled = bench("input.zst", &zstd(&text));
    assert!(spilled.file.bytes * 1_000 < text.len() as u64);
    spilled.memory_bytes = 4 << 20;
    let report = map(&spilled).unwrap();
    assert_eq!(report.counters[counters::MAP_INPUT_RECORDS], LINES);
}

#[test]
fn bytes_and_not_names_say_how_a_file_is_compressed() {
    let text = b"one two\ntwo";
    let plain = output(&bench("input", text));
    let all = [gzip(text), zstd(text), bzip2(text), lz4(text), XZ.to_vec()];
    for packed in &all {
        for name in ["access.log.1", "LETTER.TXT.GZ", "a.zst", "dataset"] {
            assert!(output(&bench(name, packed)) == plain, "{name}: {packed:?}");
        }
    }
    // A server decompressed the file on the way, but kept its name.
    assert!(output(&bench("input.gz", text)) == plain);
    // A file may be compressed twice by mistake, and is still read as text.
    assert!(output(&bench("input", &gzip(&bzip2(text)))) == plain);
}

#[test]
fn members_of_every_kind_are_read_one_behind_the_other() {
    let plain = output(&bench("input", b"a b\nc d\n"));
    let pack: [Compress; 4] = [gzip, zstd, bzip2, lz4];
    for pack in pack {
        let packed = [pack(b"a b\nc"), pack(b""), pack(b" d\n")].concat();
        assert!(output(&bench("input", &packed)) == plain);
    }
    // Tapes pad their last block with zeros.
    let padded = [gzip(b"a b\nc d\n"), vec![0; 1_000]].concat();
    assert!(output(&bench("input", &padded)) == plain);
}

#[test]
fn empty_file_has_no_records_whatever_its_name() {
    for name in ["monday.log.gz", "a.zst", "a.bz2", "a.txt"] {
        let report = map(&bench(name, b"")).unwrap();
        assert_eq!(report.counters[counters::MAP_INPUT_RECORDS], 0);
    }
}

#[test]
fn mark_is_no_part_of_the_first_line_and_utf_16_is_text() {
    let plain = output(&bench("input", "añb does\nc\n".as_bytes()));
    let marked = "\u{FEFF}añb does\nc\n";
    assert!(output(&bench("input", marked.as_bytes())) == plain);
    let units: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert!(output(&bench("input", &units)) == plain);
    assert!(output(&bench("input", &units[2..])) == plain);
    assert!(output(&bench("input", &gzip(&units))) == plain);
}

#[test]
fn archive_is_refused_with_what_to_do() {
    let mut tar = vec![0; 1_024];
    tar[257..262].copy_from_slice(b"ustar");
    for archive in [gzip(&tar), b"PK\x03\x04\x14\0".to_vec()] {
        let error = map(&bench("files.tgz", &archive)).unwrap_err();
        assert_invalid(&error, "files.tgz");
        assert!(error.to_string().contains("unpack it"), "{error}");
    }
}
