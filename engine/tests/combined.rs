//! Tests map tasks that read several small files.

#![expect(clippy::unwrap_used, reason = "a helper that fails fails its test")]

use vivat_engine::{EngineError, LocalFiles, Runner};
use vivat_mapreduce::{Emit, MapContext, Mapper, Program, ProgramError, Record, ReduceContext};
use vivat_shared::attempt::{CombinedFiles, counters};
use vivat_shared::job::InputFormat;

use crate::common::{Bench, ByFirstByte, Join, in_memory, stored};

const PLAIN: Runner<ByFirstByte<false>> = Runner::new(ByFirstByte::<false>);

/// Emits each record with the name of its file, from one mapper for all files.
struct Joining;

impl Program for Joining {
    type Key = Vec<u8>;
    type Value = Vec<u8>;
    type Mapper<'t> = Named;
    type Reducer<'t> = Join;

    fn joins_files(&self) -> bool {
        true
    }

    fn mapper<'t>(&'t self, context: &'t MapContext<'t>) -> Result<Named, ProgramError> {
        context.counter("test.maps")?.add(1);
        Ok(Named(context.display.to_owned()))
    }

    fn reducer<'t>(&'t self, _: &'t ReduceContext<'t>) -> Result<Join, ProgramError> {
        Ok(Join)
    }
}

struct Named(String);

impl Mapper<Vec<u8>, Vec<u8>> for Named {
    fn begin_file<E: Emit<Vec<u8>, Vec<u8>>>(
        &mut self,
        file: &MapContext<'_>,
        _: &mut E,
    ) -> Result<(), ProgramError> {
        self.0 = format!("{}@{}", file.display, file.split);
        Ok(())
    }

    fn map<E: Emit<Vec<u8>, Vec<u8>>>(
        &mut self,
        record: Record<'_>,
        emit: &mut E,
    ) -> Result<(), ProgramError> {
        emit.emit(record.bytes, self.0.as_bytes());
        Ok(())
    }
}

fn more(bench: &Bench, texts: &[&str]) -> CombinedFiles {
    let file = |(number, text): (usize, &&str)| {
        let path = bench.path(&format!("more-{number}"));
        std::fs::write(&path, text).unwrap();
        LocalFiles::describe(&path, &format!("more/{number}")).unwrap()
    };
    CombinedFiles {
        more: texts.iter().enumerate().map(file).collect(),
        of_round: 1_000,
    }
}

#[test]
fn several_files_give_what_a_task_for_each_gives() {
    // The first file has no line end, so its last record must not run on into the next file.
    let bench = Bench::new(b"b1\na1");
    let combined = more(&bench, &["a2\nb2\n", "", "a3"]);
    let bytes = combined.more.iter().map(|file| file.bytes).sum::<u64>() + bench.file.bytes;
    let report = bench.map_with(&PLAIN, 0, 1, 0..bytes, &combined);
    let report = report.unwrap();
    assert_eq!(report.counters["test.maps"], 4, "a mapper for each file");
    assert_eq!(report.counters[counters::MAP_INPUT_RECORDS], 5);
    assert_eq!(report.counters[counters::MAP_INPUT_BYTES], bytes);
    let source = in_memory(0, stored(&bench.path("segment-0"), 0));
    let (out, _) = bench.reduce(&PLAIN, 0, vec![source]).unwrap();
    assert_eq!(out, b"a\ta1,a2,a3\nb\tb1,b2\n");
}

#[test]
fn error_names_the_file_that_it_is_about() {
    let bench = Bench::new(b"a1\n");
    let combined = more(&bench, &["a2\n", "a3\n"]);
    std::fs::write(bench.path("more-1"), "a").unwrap();
    let failed = bench.map_with(&PLAIN, 0, 1, 0..9, &combined);
    let Err(EngineError::BadInput { display, .. }) = failed else {
        panic!("{failed:?}");
    };
    assert_eq!(display, "more/1");
}

#[test]
fn program_that_joins_files_has_one_mapper_and_knows_where_each_begins() {
    let bench = Bench::new(b"b\na");
    let combined = more(&bench, &["", "a\nb\n", "a"]);
    let joining = Runner::new(Joining);
    let report = bench.map_with(&joining, 0, 1, 0..8, &combined).unwrap();
    assert_eq!(report.counters["test.maps"], 1);
    assert_eq!(report.counters[counters::MAP_INPUT_RECORDS], 5);
    assert_eq!(report.counters[counters::MAP_INPUT_BYTES], 8);
    let source = in_memory(0, stored(&bench.path("segment-0"), 0));
    let (out, _) = bench.reduce(&joining, 0, vec![source]).unwrap();
    let expected = "a\tin/put@0,more/1@2,more/2@3\nb\tin/put@0,more/1@2\n";
    assert_eq!(String::from_utf8(out).unwrap(), expected);

    // Alone, a file is mapped as by any program.
    bench.map(&joining, 1, 2, 0..3).unwrap();
    let source = in_memory(1, stored(&bench.path("segment-1"), 0));
    let (out, _) = bench.reduce(&joining, 0, vec![source]).unwrap();
    assert_eq!(out, b"a\tin/put\nb\tin/put\n");
}

#[test]
fn tables_in_one_task_keep_their_own_headers() {
    let mut bench = Bench::new(b"key,number\na,1");
    bench.format = InputFormat::Csv;
    let combined = more(&bench, &["number,key\n2,b\n", "key,number\nc,3"]);
    let bytes = combined.more.iter().map(|file| file.bytes).sum::<u64>() + bench.file.bytes;
    let report = bench.map_with(&PLAIN, 0, 1, 0..bytes, &combined).unwrap();
    assert_eq!(report.counters[counters::MAP_INPUT_RECORDS], 3);
    let source = in_memory(0, stored(&bench.path("segment-0"), 0));
    let (out, _) = bench.reduce(&PLAIN, 0, vec![source]).unwrap();
    assert_eq!(out, b"2\t2,b\na\ta,1\nc\tc,3\n");
}

#[test]
fn error_of_the_program_names_the_file_that_it_read() {
    let bench = Bench::new(b"a1\n");
    let combined = more(&bench, &["a2\n", "fail\n"]);
    let failed = bench.map_with(&PLAIN, 0, 1, 0..11, &combined);
    let Err(EngineError::Program { source }) = failed else {
        panic!("{failed:?}");
    };
    assert_eq!(source.detail, "more/1: asked to fail");
}
