//! WebAssembly modules as programs: on workers that run nothing else, and modules that misbehave.

use std::fs;
use std::path::Path;
use std::process::Output;

use crate::harness::{Cluster, Extras, Shape, command, describe, output_bytes};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

/// Returns a module with these instructions as its main function.
fn module(does: &str) -> String {
    format!(
        r#"(module
  (import "wasi_snapshot_preview1" "fd_write"
    (func $fd_write (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "path_open"
    (func $path_open (param i32 i32 i32 i32 i32 i64 i64 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "sock_send"
    (func $sock_send (param i32 i32 i32 i32 i32) (result i32)))
  (memory (export "memory") 1)
  (data (i32.const 64) "/etc/passwd\n")
  (func $print_letter (param $letter i32)
    (i32.store (i32.const 0) (i32.const 16))
    (i32.store (i32.const 4) (i32.const 2))
    (i32.store8 (i32.const 16) (local.get $letter))
    (i32.store8 (i32.const 17) (i32.const 10))
    (drop (call $fd_write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8))))
  (func (export "_start") {does}))"#
    )
}

fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn workers_that_run_modules_alone_count_words_while_their_leader_dies() {
    let extras = Extras {
        worker_args: vec!["--programs=wasm".to_owned(), "--sandbox=require".to_owned()],
        ..Extras::default()
    };
    let mut cluster = Cluster::start_with(Shape::THREE_MASTERS, &extras);
    cluster.write_words("words.txt", 256 * 1024, 3);
    let counter = Path::new(ROOT).join("data/examples/count-words.wat");
    fs::copy(counter, cluster.path("count.wat")).expect("it is in the checkout");
    let job = [
        "--wasm",
        "count.wat",
        "words.txt",
        "--output",
        "out",
        "--split-size",
        "16KiB",
    ];
    let id = cluster.submit_line(&[&["submit"], &job[..]].concat());
    let kill = cluster.kill_leader();
    cluster.await_other_leader(kill);
    cluster.run(&["job", "wait", &id]);

    let text = fs::read_to_string(cluster.path("words.txt")).expect("we wrote it");
    let mut counts = std::collections::BTreeMap::<String, u64>::new();
    for word in text.split(|letter: char| !letter.is_ascii_alphabetic()) {
        if !word.is_empty() {
            *counts.entry(word.to_ascii_lowercase()).or_default() += 1;
        }
    }
    let found = output_bytes(&cluster.path("out"));
    let found = String::from_utf8(found).expect("letters and numbers");
    let mut found: Vec<&str> = found.lines().collect();
    found.sort_unstable();
    let expected = counts
        .iter()
        .map(|(word, count)| format!("{word}\t{count}"));
    let mut expected: Vec<String> = expected.collect();
    expected.sort_unstable();
    assert_eq!(found, expected);

    let refused = cluster.vivat(&["run", "exec", "words.txt", "-p", "mapper=cat"]);
    assert_eq!(refused.status.code(), Some(6), "{}", describe(&refused));
    let message = stderr(&refused);
    assert!(message.contains("it runs only wasm, not exec"), "{message}");
    // A `wasm` step whose parameters name a command instead of a module is refused, too.
    let command = ["-p", "module=", "-p", "mapper=/bin/sh -c id"];
    let refused = cluster.vivat(&[&["run", "wasm", "words.txt"], &command[..]].concat());
    assert_eq!(refused.status.code(), Some(2), "{}", describe(&refused));
}

#[test]
fn a_module_gets_no_further_than_its_limits_and_reaches_nothing() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    fs::write(dir.path().join("in.txt"), "text\n").expect("the test owns it");
    let run = |does: &str, more: &[&str]| {
        fs::write(dir.path().join("m.wat"), does).expect("the test owns it");
        let job = [
            "run",
            "--wasm",
            "m.wat",
            "in.txt",
            "-p",
            "reducer=",
            "--max-attempts",
            "1",
        ];
        let mut command = command(dir.path());
        command.args(job).args(more).output().expect("it runs")
    };
    let for_ever = module("(loop $on (br $on))");
    let greedy = module("(loop $on (drop (memory.grow (i32.const 64))) (br $on))");
    for (does, more, message) in [
        (
            &for_ever,
            "fuel=1000000",
            "`fuel` allows 1000000 instructions",
        ),
        (&for_ever, "cpu-time=1s", "`cpu-time` allows 1 s"),
        (&greedy, "memory=16MiB", "`memory` allows 16777216 bytes"),
        (&module("(unreachable)"), "fuel=1000000", "unreachable"),
        (&"(module)".to_owned(), "fuel=1000000", "WASI preview 1"),
        (
            &"#!/bin/sh".to_owned(),
            "fuel=1000000",
            "not a WebAssembly module",
        ),
        (
            &r#"(module (import "env" "system" (func)) (func (export "_start")))"#.to_owned(),
            "fuel=1000000",
            "env",
        ),
    ] {
        let failed = run(does, &["-p", more]);
        assert_eq!(
            failed.status.code(),
            Some(1),
            "{more}: {}",
            describe(&failed)
        );
        assert!(
            stderr(&failed).contains(message),
            "{message}: {}",
            stderr(&failed)
        );
    }
    // The error code for a call that a module may not make is 76, which is also the letter L.
    let reaching = module(
        "(call $print_letter (call $path_open (i32.const 3) (i32.const 0) (i32.const 64)
            (i32.const 11) (i32.const 0) (i64.const 2) (i64.const 2) (i32.const 0) (i32.const 32)))
        (call $print_letter (call $sock_send (i32.const 4) (i32.const 0) (i32.const 1)
            (i32.const 0) (i32.const 8)))",
    );
    let told = run(&reaching, &[]);
    assert!(told.status.success(), "{}", describe(&told));
    assert_eq!(told.stdout, b"L\nL\n");
}
