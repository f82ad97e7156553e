//! A job whose mapper gives each line a random key. If reduces mixed two attempts of a map, some
//! lines would be lost and others doubled (S16).

use std::fs;
use std::process::Command;

use crate::harness::describe;
use crate::home::Home;

const NUMBERS: &str = "numbers";
const MAPPER: &str = "random-keys";
const LINES: usize = 40_000;
/// The images have no shell, so the job brings a program that needs only their C library.
const SOURCE: &str = r#"
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
int main(void) {
    struct timespec now;
    char line[64];
    clock_gettime(CLOCK_REALTIME, &now);
    srand(now.tv_nsec);
    while (fgets(line, sizeof line, stdin)) printf("%d\t%s", rand(), line);
}
"#;

/// The arguments of `submit`, except for output and key.
pub const JOB: &str = "exec vivat://numbers --side-file random-keys=vivat://random-keys \
    -p mapper=random-keys --split-size 16KiB --reducers 12";

/// A query over the same input. With small splits it has three stages.
pub const QUERY: &str = "select sum(distinct line::bigint) total from 'vivat://numbers'";

/// Returns the result of [`QUERY`].
pub fn answer() -> String {
    format!("total\n{}\n", (0..LINES).sum::<usize>())
}

/// Builds the mapper, and uploads it with the input.
pub fn put(home: &Home) {
    let lines: String = (0..LINES).map(|number| format!("{number}\n")).collect();
    fs::write(home.path(NUMBERS), lines).expect("a file can be written");
    let source = home.path("mapper.c");
    fs::write(&source, SOURCE).expect("a file can be written");
    let mut compiler = Command::new("cc");
    let built = compiler
        .arg(source)
        .arg("-o")
        .arg(home.path(MAPPER))
        .output();
    let built = built.expect("the build has needed a C compiler, too");
    assert!(built.status.success(), "{}", describe(&built));
    home.insist(&["data", "put", NUMBERS, NUMBERS]);
    home.insist(&["data", "put", MAPPER, MAPPER, "--format", "whole-file"]);
}

/// Returns true if the output has each line of the input once.
pub fn is_right(output: &[u8]) -> bool {
    let output = String::from_utf8_lossy(output);
    let number = |line: &str| line.split_once('\t')?.1.parse().ok();
    let mut numbers: Vec<Option<usize>> = output.lines().map(number).collect();
    numbers.sort_unstable();
    numbers.into_iter().eq((0..LINES).map(Some))
}
