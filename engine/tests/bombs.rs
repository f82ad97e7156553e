//! Tests small files that decompress to huge ones. Lines are streamed, however many there are. What
//! must be in memory as a whole is refused before it is there.

#![expect(clippy::unwrap_used, reason = "a helper that fails fails its test")]
#![expect(dead_code, reason = "the bench serves other tests too")]

mod common;

use std::assert_matches;
use std::io::Write;
use std::sync::{Mutex, MutexGuard, PoisonError};

use common::Bench;
use flate2::write::GzEncoder;
use peak_alloc::PeakAlloc;
use vivat_engine::segment::Damage;
use vivat_engine::{
    EngineError, InputProblem, LocalFiles, Runner, SegmentCompression, SegmentError, SegmentFile,
    SegmentReader, SegmentWriter,
};
use vivat_mapreduce::{
    Emit, MapContext, Mapper, Output, Program, ProgramError, Record, ReduceContext, Reducer, Values,
};
use vivat_shared::attempt::counters;
use vivat_shared::cause::FailureCause;
use vivat_shared::job::InputFormat;

#[global_allocator]
static ALLOCATOR: PeakAlloc = PeakAlloc;

const MIB: usize = 1 << 20;

/// Measures the memory of the whole process. Only one test at a time may run, because the memory of
/// the others would be counted, too.
struct Memory(#[expect(dead_code, reason = "held, not read")] MutexGuard<'static, ()>);

impl Memory {
    fn alone() -> Self {
        static ALONE: Mutex<()> = Mutex::new(());
        Self(ALONE.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Runs some work. Returns its result, and the most memory that it used.
    fn of<T>(&self, work: impl FnOnce() -> T) -> (T, usize) {
        ALLOCATOR.reset_peak_usage();
        let before = ALLOCATOR.current_usage();
        let done = work();
        (done, ALLOCATOR.peak_usage().saturating_sub(before))
    }

    /// Maps a compressed file. Returns its number of records, and the memory that it used.
    fn of_map(
        &self,
        name: &str,
        content: &[u8],
        format: InputFormat,
    ) -> (Result<u64, EngineError>, usize) {
        let mut bench = Bench::new(b"");
        std::fs::write(bench.path(name), content).unwrap();
        bench.file = LocalFiles::describe(&bench.path(name), name).unwrap();
        bench.format = format;
        let (report, bytes) = self.of(|| bench.map_all(&Runner::new(Swallow)));
        let records = report.map(|report| report.counters[counters::MAP_INPUT_RECORDS]);
        (records, bytes)
    }
}

/// Reads everything and emits nothing.
struct Swallow;

impl Program for Swallow {
    type Key = Vec<u8>;
    type Value = Vec<u8>;
    type Mapper<'t> = Self;
    type Reducer<'t> = Self;

    fn mapper<'t>(&'t self, _: &'t MapContext<'t>) -> Result<Self, ProgramError> {
        Ok(Self)
    }

    fn reducer<'t>(&'t self, _: &'t ReduceContext<'t>) -> Result<Self, ProgramError> {
        Ok(Self)
    }
}

impl Mapper<Vec<u8>, Vec<u8>> for Swallow {
    fn map<E: Emit<Vec<u8>, Vec<u8>>>(
        &mut self,
        _: Record<'_>,
        _: &mut E,
    ) -> Result<(), ProgramError> {
        Ok(())
    }
}

impl Reducer<Vec<u8>, Vec<u8>> for Swallow {
    fn reduce<S: Values<Vec<u8>>>(
        &mut self,
        _: &[u8],
        _: &mut S,
        _: &mut Output<'_>,
    ) -> Result<(), ProgramError> {
        Ok(())
    }
}

fn gzip(text: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::best());
    encoder.write_all(text).unwrap();
    encoder.finish().unwrap()
}

fn zstd(text: &[u8]) -> Vec<u8> {
    zstd::encode_all(text, 3).unwrap()
}

type Compress = fn(&[u8]) -> Vec<u8>;
const BOTH: [(&str, Compress); 2] = [("input.gz", gzip), ("input.zst", zstd)];

#[test]
fn lines_stream_however_well_they_were_packed() {
    let memory = Memory::alone();
    let mut line = vec![b'x'; 1_023];
    line.push(b'\n');
    for (name, compress) in BOTH {
        // Many compressed files in one, as `cat` joins them: 512 MiB in pieces of half a MiB.
        let packed = compress(&line.repeat(1_024)).repeat(512);
        assert!(packed.len() < 512 * MIB / 100, "{name}: {}", packed.len());
        let (records, bytes) = memory.of_map(name, &packed, InputFormat::Text);
        assert_eq!(records.unwrap(), 512 * 1_024, "{name}");
        assert!(bytes < 8 * MIB, "{name}: {bytes}");
    }
}

#[test]
fn record_that_is_nearly_nothing_packed_is_refused_before_it_fills_the_memory() {
    let memory = Memory::alone();
    for (name, compress) in BOTH {
        let bomb = compress(&vec![b'x'; MIB]).repeat(900);
        for format in [
            InputFormat::Text,
            InputFormat::WholeFile,
            InputFormat::Fixed(900 << 20),
        ] {
            let (refused, bytes) = memory.of_map(name, &bomb, format);
            let error = refused.unwrap_err();
            assert_matches!(
                &error,
                EngineError::BadInput {
                    problem: InputProblem::RecordUnpacked { offset: 0, .. },
                    ..
                },
                "{name} {format}: {error}"
            );
            assert_matches!(error.cause(), FailureCause::InvalidInput { .. }, "{error}");
            assert!(bytes < 256 * MIB, "{name} {format}: {bytes}");
        }
    }
}

#[test]
fn large_record_that_was_packed_as_text_is_goes_through() {
    let memory = Memory::alone();
    let mut noise = 1_u64;
    let mut noisy = || {
        noise = noise.wrapping_mul(6_364_136_223_846_793_005) + 1;
        (noise >> 56) as u8
    };
    let noise: Vec<u8> = std::iter::repeat_with(&mut noisy).take(MIB).collect();
    for (name, compress) in BOTH {
        // The total ratio is eighty to one.
        let packed = [compress(&noise), compress(&vec![0; MIB]).repeat(79)].concat();
        let (records, _) = memory.of_map(name, &packed, InputFormat::WholeFile);
        assert_eq!(records.unwrap(), 1, "{name}");
        // For small files, any ratio is allowed.
        let packed = compress(&vec![0; MIB]).repeat(60);
        let (records, _) = memory.of_map(name, &packed, InputFormat::WholeFile);
        assert_eq!(records.unwrap(), 1, "{name}");
    }
}

/// A frame of one byte whose header declares this window size.
fn frame(window_log: u8) -> Vec<u8> {
    const MAGIC: [u8; 4] = [0x28, 0xB5, 0x2F, 0xFD];
    let window = (window_log - 10) << 3;
    // Without sizes and checksum. It has a single block, which is not compressed and has one byte.
    [&MAGIC[..], &[0, window, 9, 0, 0, b'x']].concat()
}

#[test]
fn window_that_would_fill_the_memory_is_refused() {
    let memory = Memory::alone();
    assert_eq!(
        memory
            .of_map("input.zst", &frame(27), InputFormat::Text)
            .0
            .unwrap(),
        1
    );
    let error = memory
        .of_map("input.zst", &frame(31), InputFormat::Text)
        .0
        .unwrap_err();
    let FailureCause::InvalidInput { detail, .. } = error.cause() else {
        panic!("{error}");
    };
    assert!(detail.contains("memory"), "{detail}");
}

/// Returns a block with a header and a correct checksum.
fn block(kind: u8, stored: &[u8], raw_bytes: usize) -> Vec<u8> {
    let numbers = [0, stored.len(), raw_bytes, 1].map(|number| u32::try_from(number).unwrap());
    let mut header = vec![kind, 0, 0, 0];
    header.extend(numbers.iter().flat_map(|number| number.to_le_bytes()));
    let sum = crc32c::crc32c_append(crc32c::crc32c(&header), stored);
    [&header[..], &sum.to_le_bytes(), stored].concat()
}

#[test]
fn block_of_a_segment_that_is_a_bomb_is_refused_before_memory_is_taken() {
    let memory = Memory::alone();
    let raw = vec![0; 65 * MIB];
    let lz4 = lz4_flex::block::compress(&raw);
    let zstd = zstd::bulk::compress(&raw, 1).unwrap();
    for (kind, stored) in [(1, lz4), (3, zstd)] {
        let run = block(kind, &stored, raw.len());
        let (refused, bytes) = memory.of(|| SegmentReader::new(&run[..]).advance());
        let Err(SegmentError::Damaged { damage, .. }) = refused else {
            panic!("{refused:?}");
        };
        let field = "block length";
        assert_eq!(damage, Damage::Field { field });
        assert!(bytes < 2 * MIB, "{kind}: {bytes}");
    }
}

#[test]
fn large_record_of_a_segment_comes_back_however_well_it_packs() {
    let _memory = Memory::alone();
    let directory = tempfile::tempdir().unwrap();
    let value = vec![b'x'; 65 * MIB];
    for compression in SegmentCompression::ALL {
        let path = directory.path().join(compression.to_string());
        let writer = SegmentWriter::create(&path, 1).unwrap();
        let mut writer = writer.compressed(compression);
        writer.push(0, b"key", &value).unwrap();
        writer.finish().unwrap();
        let run = SegmentFile::open(&path).unwrap().run(0).unwrap();
        let mut reader = SegmentReader::of_partition(run, 0);
        assert!(reader.advance().unwrap());
        assert!(reader.value() == value, "{compression}");
        assert!(!reader.advance().unwrap());
    }
}
