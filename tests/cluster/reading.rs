//! Files as users have them. A file, a dataset and the oracle give the same answer, whatever
//! the compression, encoding and splits.

use std::fs;
use std::io::Write;

use flate2::write::GzEncoder;
use vivat_testkit::seeds::sample;

use crate::datasets::three_workers;
use crate::harness::Cluster;

/// A file, the program that reads it, and the expected output.
struct Case {
    name: &'static str,
    content: Vec<u8>,
    program: &'static [&'static str],
    answer: &'static str,
}

/// Compresses a text.
pub fn gzip(text: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(text).expect("it goes to memory");
    encoder.finish().expect("it goes to memory")
}

fn utf_16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

const SUMS: &[&str] = &["-p", "key=Region", "-p", "aggregate=sum(Amount)"];
const REGIONS: &str = "Region,sum_Amount\nKöln,14\nLyon,7.25\n";

const EXCEL: &str = "sep=;\r\nRegion;Amount;Remark\r\nKöln;12,5;\"late; very\"\r\n;;\r\n\
    Lyon;7,25\r\nKöln;1,5\r\n";
/// A table that begins with the magic bytes of Parquet.
const TRIALS: &str = "PAR1,Region,Amount\n1,Köln,14\n2,Lyon,7.25\n";

const ACCESS_LOG: &str = "::1 - - [21/Nov/2026:16:48:21 +0000] \"GET /a HTTP/1.1\" 200 5\n\
    started\n\
    ::1 - - [21/Nov/2026:16:48:22 +0000] \"GET /b HTTP/1.1\" 404 9\n\
    ::2 - - [21/Nov/2026:16:48:23 +0000] \"GET /a HTTP/1.1\" 200 7\n";

const STATUSES: &[&str] = &[
    "group-by",
    "--format",
    "log",
    "-p",
    "key=status",
    "-p",
    "aggregate=sum(bytes)",
];

const PARQUET: &[u8] = include_bytes!("../../engine/tests/samples/types.parquet");
const PRICES: &[&str] = &[
    "group-by",
    "--format",
    "parquet",
    "-p",
    "key=ok",
    "-p",
    "aggregate=count,sum(price)",
];

fn cases() -> Vec<Case> {
    let words = "boat rope\nboat\n";
    let counted = "boat\t2\nrope\t1\n";
    let of = |name, content, program, answer| Case {
        name,
        content,
        program,
        answer,
    };
    let report = "Sales, all shops\nRegion|Amount\n# provisional\nKöln|12.5\n\
        Lyon|7.25\nKöln|1.5\n";
    let lines = "{\"Amount\":12.5,\"Region\":\"Köln\"}\n{\"Region\":\"Lyon\",\"Amount\":7.25}\n\
        {\"Region\":\"K\\u00f6ln\",\"Amount\":1.5,\"by\":{\"name\":\"Anna\"}}\n";
    let table = "Region , Amount\nKöln,12.5\nRegion,Amount\nLyon,7.25\n,,\nKöln,1.5\n";
    let western = encoding_of_the_west(table);
    vec![
        of(
            "week",
            [gzip(b"boat ro"), gzip(b"pe\nboat\n")].concat(),
            &["word-count"],
            counted,
        ),
        of("log.gz", Vec::new(), &["word-count"], ""),
        of("unpacked.gz", words.into(), &["word-count"], counted),
        of(
            "notes.txt",
            utf_16(&format!("\u{FEFF}{words}")),
            &["word-count"],
            counted,
        ),
        of("plain.txt", utf_16(words), &["word-count"], counted),
        of(
            "excel.csv",
            EXCEL.into(),
            &["group-by", "--decimal", "comma"],
            REGIONS,
        ),
        of(
            "report.txt",
            report.into(),
            &["group-by", "--skip-lines", "1", "--comment-lines", "#"],
            REGIONS,
        ),
        of(
            "app.jsonl",
            lines.into(),
            &["group-by", "--format", "jsonl"],
            REGIONS,
        ),
        of(
            "access.log",
            ACCESS_LOG.into(),
            STATUSES,
            "status,sum_bytes\n200,12\n404,9\n",
        ),
        of(
            "types.parquet",
            PARQUET.into(),
            PRICES,
            "ok,count,sum_price\n,1,\nfalse,1,-0.05\ntrue,2,15.5\n",
        ),
        of("trials.csv", TRIALS.into(), &["group-by"], REGIONS),
        of("table.csv", table.into(), &["group-by"], REGIONS),
        of(
            "western.csv",
            western,
            &["group-by", "--encoding", "windows-1252"],
            REGIONS,
        ),
    ]
}

/// Returns logs, and tables without a header or quotes.
fn cases_of_other_forms() -> Vec<Case> {
    let of = |name, content: &str, program, answer| Case {
        name,
        content: content.into(),
        program,
        answer,
    };
    let syslog = "Dec 31 23:59:58 alpha sshd[11]: refused\nJan  1 00:00:03 beta cron: started\n\
        <14>1 2026-01-10T08:00:00Z alpha sshd 13 - - accepted\n";
    vec![
        of(
            "bare.csv",
            "Köln,12.5\nLyon,7.25\nKöln,1.5\n",
            &["group-by", "--no-header", "-p", "key=column1"],
            "column1,count\nKöln,2\nLyon,1\n",
        ),
        of(
            "inches.csv",
            "Size,Region,Amount\n\"5,Köln,14\n7\",Lyon,7.25\n",
            &["group-by", "--quote", "none"],
            REGIONS,
        ),
        of(
            "syslog",
            syslog,
            &["group-by", "--format", "log", "-p", "key=host"],
            "host,count\nalpha,2\nbeta,1\n",
        ),
        of(
            "pairs.log",
            "Region=Köln by=Anna\nRegion=\"Lyon\" Amount=7.25\nAmount=14 Region=Köln\n",
            &["group-by", "--format", "log"],
            REGIONS,
        ),
        of(
            "app.log",
            "2026-03-01 10:00:00,5 Köln  14\n  at line 3\nMar  1 10:00:01 Lyon 7.25\n",
            &[
                "group-by",
                "--format",
                "log",
                "--log-pattern",
                "$time $Region $Amount",
            ],
            REGIONS,
        ),
    ]
}

/// Encodes a text with one byte for each character, which works for all texts of this test.
fn encoding_of_the_west(text: &str) -> Vec<u8> {
    let byte = |letter| u8::try_from(u32::from(letter)).expect("a letter of the West");
    text.chars().map(byte).collect()
}

#[test]
fn answer_is_the_same_however_a_file_is_written_and_wherever_it_lies() {
    let cluster = Cluster::start(three_workers());
    for case in sample(cases().into_iter().chain(cases_of_other_forms()), 0) {
        fs::write(cluster.path(case.name), &case.content).expect("the test owns it");
        let mut asked = vec!["run"];
        asked.extend(case.program);
        if case.program[0] == "group-by" && !case.program.contains(&"-p") {
            asked.extend(SUMS);
        }
        asked.extend(["--reducers", "1"]);
        let ask = |more: &[&str]| {
            let output = cluster.run(&[&asked[..], more].concat());
            String::from_utf8(output).expect("answers are UTF-8")
        };
        assert_eq!(ask(&[case.name]), case.answer, "{}", case.name);
        let cut = [case.name, "--split-size", "16"];
        assert_eq!(ask(&cut), case.answer, "{} in slices", case.name);
        let oracle = [case.name, "--sequential"];
        assert_eq!(ask(&oracle), case.answer, "{} by the oracle", case.name);
        cluster.run(&["data", "put", "there", case.name]);
        let dataset = ["vivat://there", "--split-size", "16"];
        assert_eq!(ask(&dataset), case.answer, "{} as a dataset", case.name);
        cluster.run(&["data", "rm", "there", "--yes"]);
    }
}

#[test]
fn parts_of_a_result_are_one_table() {
    let cluster = Cluster::start(three_workers());
    let table: String = (0..100).map(|id| format!("{id},{}\n", id % 7)).collect();
    fs::write(cluster.path("table.csv"), format!("id,group\n{table}")).expect("the test owns it");
    let each = [
        "run",
        "group-by",
        "-p",
        "key=id,group",
        "-p",
        "aggregate=count",
    ];
    cluster.run(&[&each[..], &["table.csv", "--output", "each"]].concat());
    cluster.run(&[&each[..], &["table.csv", "--output", "vivat://each"]].concat());
    let all = [
        "run",
        "group-by",
        "-p",
        "key=group",
        "-p",
        "aggregate=sum(count)",
        "--reducers",
        "1",
    ];
    let expected = cluster.run(&[&all[..], &["table.csv", "-p", "aggregate=count"]].concat());
    let expected = String::from_utf8(expected).expect("answers are UTF-8");
    let expected = expected.replace("group,count", "group,sum_count");
    for input in [
        &["each"][..],
        &["each/part-*"],
        &["vivat://each"],
        &["each", "--sequential"],
    ] {
        let found = cluster.run(&[&all[..], input].concat());
        assert_eq!(String::from_utf8_lossy(&found), expected, "{input:?}");
    }
}
