//! Tests inputs that change between two reads, and records that are too large for a key.

#![expect(clippy::unwrap_used, reason = "a helper that fails fails its test")]

use std::assert_matches;
use std::fs::File;
use std::io::Write;
use std::path::PathBuf;

use crate::common::{Bench, ByFirstByte, Join, in_memory, stored};
use vivat_engine::{EngineError, Runner};
use vivat_mapreduce::{Emit, MapContext, Mapper, Program, ProgramError, Record, ReduceContext};
use vivat_shared::attempt::counters;
use vivat_shared::cause::FailureCause;
use vivat_shared::job::InputFormat;
use vivat_shared::limits::RECORD_BYTES_MAX;

/// Emits every record as a key. Changes the length of a file at the first one.
struct Resizes {
    path: PathBuf,
    bytes: Option<u64>,
}

struct ResizesAtFirst<'t>(&'t Resizes);

impl Program for Resizes {
    type Key = Vec<u8>;
    type Value = Vec<u8>;
    type Mapper<'t> = ResizesAtFirst<'t>;
    type Reducer<'t> = Join;

    fn mapper<'t>(&'t self, _: &'t MapContext<'t>) -> Result<ResizesAtFirst<'t>, ProgramError> {
        Ok(ResizesAtFirst(self))
    }

    fn reducer<'t>(&'t self, _: &'t ReduceContext<'t>) -> Result<Join, ProgramError> {
        Ok(Join)
    }
}

impl Mapper<Vec<u8>, Vec<u8>> for ResizesAtFirst<'_> {
    fn map<E: Emit<Vec<u8>, Vec<u8>>>(
        &mut self,
        record: Record<'_>,
        emit: &mut E,
    ) -> Result<(), ProgramError> {
        if let (0, Some(bytes)) = (record.offset, self.0.bytes) {
            let file = File::options().write(true).open(&self.0.path).unwrap();
            file.set_len(bytes).unwrap();
        }
        emit.emit(record.bytes, b"");
        Ok(())
    }
}

/// Size of an input that takes several reads.
const INPUT_BYTES: u64 = 5 << 20;

fn map_of_input_resized_to(bytes: u64) -> EngineError {
    let line = [b"x".repeat(1023), b"\n".to_vec()].concat();
    let bench = Bench::new(&line.repeat(5 << 10));
    assert_eq!(bench.file.bytes, INPUT_BYTES);
    let error = bench
        .map_all(&Runner::new(Resizes {
            path: bench.path("input"),
            bytes: Some(bytes),
        }))
        .unwrap_err();
    assert!(!bench.path("segment-0").exists(), "{error}");
    error
}

#[test]
fn a_file_that_shrinks_between_two_reads_is_a_changed_input() {
    for bytes in [0, 10, INPUT_BYTES / 2, INPUT_BYTES - 1] {
        let error = map_of_input_resized_to(bytes);
        let FailureCause::InputChanged { path, .. } = error.cause() else {
            panic!("{bytes}: {error}");
        };
        assert_eq!(path, "in/put");
    }
}

#[test]
fn a_file_that_grows_between_two_reads_is_read_as_far_as_it_was_planned() {
    let line = [b"x".repeat(1023), b"\n".to_vec()].concat();
    let bench = Bench::new(&line.repeat(5 << 10));
    let grows = Resizes {
        path: bench.path("input"),
        bytes: Some(INPUT_BYTES + 1),
    };
    let report = bench.map_all(&Runner::new(grows)).unwrap();
    assert_eq!(report.counters[counters::MAP_INPUT_RECORDS], 5 << 10);
}

/// Runs a map and a reduce, and returns the output.
fn lines(bench: &Bench) -> String {
    let program = Runner::new(ByFirstByte::<false>);
    bench.map_all(&program).unwrap();
    let segment = bench.path("segment-0");
    let sources = match segment.exists() {
        true => vec![in_memory(0, stored(&segment, 0))],
        false => Vec::new(),
    };
    let (printed, _) = bench.reduce(&program, 0, sources).unwrap();
    String::from_utf8(printed).unwrap()
}

fn append(bench: &Bench, text: &[u8]) {
    let mut file = File::options()
        .append(true)
        .open(bench.path("input"))
        .unwrap();
    file.write_all(text).unwrap();
}

#[test]
fn a_line_that_the_planned_size_cuts_is_read_to_its_end() {
    let bench = Bench::new(b"one\ntw");
    append(&bench, b"o\nthree\n");
    assert_eq!(lines(&bench), "o\tone\nt\ttwo\n");
    let bench = Bench::new(b"one\ntwo\n");
    append(&bench, b"three\n");
    assert_eq!(lines(&bench), "o\tone\nt\ttwo\n");
    let bench = Bench::new(b"");
    append(&bench, b"one\n");
    assert_eq!(lines(&bench), "");
}

#[test]
fn a_longer_file_in_the_place_of_the_planned_one_is_a_changed_input() {
    let bench = Bench::new(b"one\ntwo\n");
    let planned = File::open(bench.path("input")).unwrap();
    let before = planned.metadata().unwrap();
    if before.created().is_err() {
        vivat_testkit::skip("this file system does not tell when a file was made");
        return;
    }
    // File timestamps may not change for a few milliseconds.
    let path = bench.path("other");
    loop {
        std::fs::write(&path, "one\ntwo\nthree\n").unwrap();
        let born = std::fs::metadata(&path).unwrap().created().unwrap();
        if born > before.modified().unwrap() {
            break;
        }
        std::fs::remove_file(&path).unwrap();
    }
    std::fs::rename(&path, bench.path("input")).unwrap();
    let error = bench.map_all(&Runner::new(Resizes { path, bytes: None }));
    let cause = error.unwrap_err().cause();
    assert_matches!(cause, FailureCause::InputChanged { .. });
}

#[test]
fn fixed_records_of_several_reads_are_all_read() {
    let mut bench = Bench::new(&b"seven77".repeat(400_000));
    bench.format = InputFormat::Fixed(7);
    let program = Runner::new(Resizes {
        path: bench.path("input"),
        bytes: None,
    });
    let report = bench.map_all(&program).unwrap();
    assert_eq!(report.counters[counters::MAP_INPUT_RECORDS], 400_000);
}

#[test]
fn a_key_past_the_limit_is_named_by_the_place_of_its_record() {
    let mut text = b"one\ntwo\n".to_vec();
    text.resize(text.len() + (17 << 20), b'a');
    text.extend_from_slice(b"\nthree\n");
    let bench = Bench::new(&text);
    let program = Runner::new(Resizes {
        path: bench.path("input"),
        bytes: None,
    });
    let error = bench.map_all(&program).unwrap_err();
    let cause = error.cause();
    assert!(cause.is_final(), "no retry makes a key smaller: {cause}");
    let FailureCause::InvalidInput { path, detail } = cause else {
        panic!("{cause}");
    };
    assert_eq!(path, "in/put");
    assert!(detail.ends_with("(record at or after byte 8)"), "{detail}");
}

/// Emits a value of this many bytes for records that say `long`, and nothing for others.
struct Swells {
    zeros: Vec<u8>,
}

impl Program for Swells {
    type Key = Vec<u8>;
    type Value = Vec<u8>;
    type Mapper<'t> = &'t Swells;
    type Reducer<'t> = Join;

    fn mapper<'t>(&'t self, _: &'t MapContext<'t>) -> Result<&'t Swells, ProgramError> {
        Ok(self)
    }

    fn reducer<'t>(&'t self, _: &'t ReduceContext<'t>) -> Result<Join, ProgramError> {
        Ok(Join)
    }
}

impl Mapper<Vec<u8>, Vec<u8>> for &Swells {
    fn map<E: Emit<Vec<u8>, Vec<u8>>>(
        &mut self,
        record: Record<'_>,
        emit: &mut E,
    ) -> Result<(), ProgramError> {
        let value: &[u8] = if record.bytes == b"long" {
            &self.zeros
        } else {
            b""
        };
        emit.emit(record.bytes, value);
        Ok(())
    }
}

#[test]
fn a_value_past_the_limit_is_refused_with_the_place_of_its_record() {
    let bytes_max = RECORD_BYTES_MAX + 64 * 1024;
    let bench = Bench::new(b"short\nlong\nshort\n");
    let program = Runner::new(Swells {
        zeros: vec![0; bytes_max + 1],
    });
    let cause = bench.map_all(&program).unwrap_err().cause();
    assert!(cause.is_final(), "no retry makes a value smaller: {cause}");
    let text = cause.to_string();
    for part in [
        format!("a value of {} bytes", bytes_max + 1),
        format!("{bytes_max}"),
        "record at or after byte".to_owned(),
    ] {
        assert!(text.contains(&part), "no `{part}` in: {text}");
    }
    assert!(!bench.path("segment-0").exists());
}
