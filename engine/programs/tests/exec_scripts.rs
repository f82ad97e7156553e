//! Scripts among a job's side files: how they are run, and the messages for those that cannot be
//! run.

#![expect(clippy::unwrap_used, reason = "a helper that fails fails its test")]

use std::collections::BTreeMap;

use vivat_engine::{EngineError, SegmentCompression};
use vivat_local::LocalOptions;
use vivat_programs::OracleInput;
use vivat_shared::job::InputFormat;

use crate::exec::have;

/// Runs a mapper over the line `a b`, with these side files. None of them is marked as executable.
fn with_files(mapper: &str, files: &[(&str, &[u8])]) -> Result<String, EngineError> {
    let directory = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &[u8]| {
        let path = directory.path().join(format!("{name}.stored"));
        std::fs::write(&path, text).unwrap();
        path
    };
    let side_files = files.iter();
    let side_files = side_files.map(|(name, text)| ((*name).to_owned(), write(name, text)));
    let options = LocalOptions {
        side_files: side_files.collect(),
        format: InputFormat::Text,
        split_bytes: 1 << 20,
        reducers: 1,
        memory_bytes: 1 << 20,
        compression: SegmentCompression::default(),
        skipped_max: 0,
        parameters: BTreeMap::new(),
    };
    let given = [("mapper".to_owned(), mapper.to_owned())];
    let entry = vivat_programs::find("exec").unwrap();
    let parameters = vivat_programs::validate_parameters(entry, &given.into()).unwrap();
    let inputs = [(write("in", b"a b\n"), "in.txt".to_owned())];
    let scratch = directory.path().join("scratch");
    std::fs::create_dir(&scratch).unwrap();
    let mut out = Vec::new();
    let executable = (entry.build)(&parameters).unwrap();
    vivat_local::run(executable.as_ref(), &inputs, &options, &scratch, &mut out)?;
    let input = OracleInput {
        path: inputs[0].0.clone(),
        display: inputs[0].1.clone(),
    };
    let mut expected = Vec::new();
    vivat_exec::run_alone(&parameters, &[input], 1, &options.side_files, &mut expected).unwrap();
    assert_eq!(out, expected);
    Ok(String::from_utf8(out).unwrap())
}

#[test]
fn script_among_the_side_files_runs_whether_it_may_be_executed_or_not() {
    if !have(&["sh", "tr", "awk", "env"]) {
        return;
    }
    let awk = b"#!/usr/bin/env -S awk -f\n{ print $2 }\n";
    for (mapper, text, expected) in [
        ("split", b"tr ' ' '\\n'\n".as_slice(), "a\nb\n"),
        ("split x", b"#!/bin/sh -e\ncat; echo $1\n", "a b\nx\n"),
        ("split", b"\xEF\xBB\xBF#!/bin/sh\ntr a c\n", "c b\n"),
        ("split", awk, "b\n"),
    ] {
        assert_eq!(with_files(mapper, &[("split", text)]).unwrap(), expected);
    }
    if cfg!(target_os = "macos") {
        // It may refuse copies of its own programs.
        return;
    }
    let binary = std::fs::read("/bin/cat").unwrap();
    assert_eq!(
        with_files("own-cat", &[("own-cat", &binary)]).unwrap(),
        "a b\n"
    );
}

#[test]
fn script_that_cannot_be_run_is_told_with_what_to_type() {
    if !have(&["sh", "env"]) {
        return;
    }
    for (mapper, text, told) in [
        (
            "m.sh",
            b"#!/bin/sh\r\ncat\r\n".as_slice(),
            [
                "first line of `m.sh` ends in a carriage return",
                r"sed -i 's/\r$//' m.sh",
            ],
        ),
        (
            "m.sh -x",
            b"#!/opt/no/python2\n",
            ["/opt/no/python2", "-p mapper='python3 m.sh -x'"],
        ),
        (
            "m.sh",
            b"#!/usr/bin/env no-ruby\n",
            ["command not found: no-ruby", "-p mapper='no-ruby m.sh'"],
        ),
        (
            "m.sh",
            b"while read -r x\r\ndo echo $x\r\ndone\r\n",
            [
                "lines of `m.sh` end in carriage returns",
                r"sed -i 's/\r$//' m.sh",
            ],
        ),
        (
            "m.py",
            b"import sys\nsys.exit(1)\n",
            [
                "first line of `m.py` does not name",
                "-p mapper='python3 m.py'",
            ],
        ),
        (
            "sh py/count.sh",
            b"",
            ["`py/count.sh` is not among", "--side-file py/count.sh"],
        ),
    ] {
        let error = with_files(mapper, &[("m.sh", text), ("m.py", text)]).unwrap_err();
        let message = error.cause().to_string();
        for part in told {
            assert!(message.contains(part), "{part}: {message}");
        }
    }
}

#[test]
fn python_finds_modules_among_the_side_files() {
    if !have(&["python3"]) {
        return;
    }
    let script = b"import sys, helper\nfor line in sys.stdin: print(helper.twice(line.strip()))\n";
    let helper = b"def twice(text):\n    return text * 2\n".as_slice();
    let files = [("m.py", script.as_slice()), ("helper.py", helper)];
    assert_eq!(with_files("python3 m.py", &files).unwrap(), "a ba b\n");
}
