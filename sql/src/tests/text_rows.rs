//! The two ways between batches and rows of text.

use std::collections::BTreeMap;
use std::fs::{self, File};

use vivat_engine::{
    InputOptions, LocalFiles, SegmentCompression, ValueKind, describe, write_as_read,
};
use vivat_local::LocalOptions;
use vivat_mapreduce::SideFiles;
use vivat_shared::job::InputFormat;
use vivat_shared::reading::{Reading, TableFormat};

use super::Files;
use crate::convert;

/// Four rows in two row groups, with all types that pyarrow writes.
const TYPES: &[u8] = include_bytes!("../../../engine/tests/samples/types.parquet");

fn parquet() -> Reading {
    crate::install();
    Reading {
        table: TableFormat::Parquet,
        ..Reading::default()
    }
}

impl Files {
    fn as_csv(&self, name: &str) -> String {
        let copy = self.dir.path().join("copy");
        let options = InputOptions {
            format: InputFormat::Csv,
            reading: &parquet(),
        };
        assert!(write_as_read(&self.list(name)[0].file, &LocalFiles, options, &copy).unwrap());
        fs::read_to_string(copy).unwrap()
    }
}

#[test]
fn every_type_of_parquet_has_its_text_and_its_kind() {
    let files = Files::new(&[]);
    files.put("t", TYPES);
    let expected = concat!(
        "id,small,unsigned,price,total,rate,ratio,ok,name,day,at,clock,time,tags,by.name,by.age,",
        "points,stock,raw\r",
        "9223372036854775807,-3,18446744073709551615,12.50,12345678901234567890123456789.0001,",
        "0.1,1.5,true,\"Köln, \"\"Dom\"\"\",2024-02-29,2026-11-21T16:48:21.25+00:00,",
        "1969-12-31T23:59:59,16:48:21.000005,\"[\"\"a\"\",\"\"b\\\"\"c\"\"]\",Anna,7,",
        "\"[{\"\"x\"\":1,\"\"y\"\":[1,2]},{\"\"x\"\":null,\"\"y\"\":[]}]\",",
        "\"{\"\"a\"\":1,\"\"b\"\":null}\",00ff\n",
        "\"\",,,,,,,,,,,,,,,,,,\n",
        "-1,127,0,-0.05,0.0000,1000000000000000000000,-0.25,false,\"two\nlines\",1582-10-15,",
        "1970-01-01T00:00:00+00:00,2026-01-02T03:04:05.678901,00:00:00,[],,,[],{},text\n",
        "0,0,1,3.00,-1.5000,NaN,0,true,,1970-01-01,2000-01-01T00:00:00+00:00,",
        "2000-01-01T00:00:00,23:59:59,\"[null,\"\"\"\"]\",Bo,0,",
        "\"[{\"\"x\"\":2,\"\"y\"\":null}]\",\"{\"\"c\"\":3}\",\n",
    );
    assert_eq!(files.as_csv("t"), expected);
    let found = describe(
        &files.list("t")[0].file,
        &LocalFiles,
        &parquet(),
        1 << 20,
        None,
    )
    .unwrap();
    assert_eq!((found.records.all, found.columns.len()), (4, 19));
    let tags = &found.columns[13];
    assert_eq!(
        (&*tags.name, tags.kind, tags.missing),
        ("tags", Some(ValueKind::Json), 1)
    );
}

#[test]
fn text_program_reads_each_row_of_parquet_once_however_it_is_cut() {
    let files = Files::new(&[]);
    files.put("t", TYPES);
    let given = [
        ("key", "by.age"),
        ("aggregate", "count, sum(price), first(ok)"),
    ];
    let mut parameters = BTreeMap::from(given.map(|it| (it.0.to_owned(), it.1.to_owned())));
    let entry = vivat_programs::find("group-by").unwrap();
    let (_, program) = vivat_programs::build(entry, &parameters, false).unwrap();
    parquet().add_to(&mut parameters);
    for split_bytes in [1, 30, 1_000, 1 << 20] {
        let options = LocalOptions {
            side_files: SideFiles::default(),
            format: InputFormat::Csv,
            split_bytes,
            reducers: 1,
            memory_bytes: 1 << 20,
            compression: SegmentCompression::default(),
            skipped_max: 0,
            parameters: parameters.clone(),
        };
        let (inputs, mut out) = ([(files.dir.path().join("t"), "t".to_owned())], Vec::new());
        vivat_local::run(
            program.as_ref(),
            &inputs,
            &options,
            files.dir.path(),
            &mut out,
        )
        .unwrap();
        let expected =
            "by.age,count,sum_price,first_ok\n,2,-0.05,false\n0,1,3,true\n7,1,12.5,true\n";
        assert_eq!(String::from_utf8(out).unwrap(), expected, "{split_bytes}");
    }
}

#[test]
fn rows_are_read_although_the_footer_says_that_there_are_none() {
    let files = Files::new(&[]);
    let mut bytes = files
        .run("select value n from range(63)", "parquet")
        .unwrap();
    // Thrift: an integer field with the value 63, followed by the list of one row group.
    let at = bytes
        .windows(4)
        .rposition(|it| it == [0x16, 126, 0x19, 0x1c]);
    bytes[at.unwrap() + 1] = 0;
    files.put("t", bytes);
    files.gives("select sum(n) s from 't'", "s|1953");
    assert_eq!(files.as_csv("t").lines().count(), 63);
}

#[test]
fn result_in_parts_is_one_table_with_the_types_of_all_its_values() {
    let files = Files::new(&[
        ("0", "id,price,at,note\n1,.250,2026-11-21,\"a\"\"b\"\n"),
        ("1", ""),
    ]);
    files.put("2", b"NA,12.50,2026-11-21 16:48:21,M\xfcller\n");
    let path = |name| files.dir.path().join(name);
    for format in ["jsonl", "parquet"] {
        let out = File::create(path(format)).unwrap();
        let counters = convert(&["0", "1", "2"].map(path), format, out).unwrap();
        assert_eq!(counters["map.passed.no-utf-8"], 1);
    }
    let lines = "{\"id\":1,\"price\":0.25,\"at\":\"2026-11-21\",\"note\":\"a\\\"b\"}\n\
        {\"id\":null,\"price\":12.50,\"at\":\"2026-11-21 16:48:21\",\"note\":\"M\u{FFFD}ller\"}\n";
    assert_eq!(fs::read_to_string(path("jsonl")).unwrap(), lines);
    let expected = "id,price,at,note\r1,0.250,2026-11-21T00:00:00,\"a\"\"b\"\n\
        ,12.500,2026-11-21T16:48:21,M\u{FFFD}ller\n";
    assert_eq!(files.as_csv("parquet"), expected);
}
