//! Queries over CSV whose tasks guess wrongly where their records begin.

use vivat_shared::stage::ReplanReason;

use super::Files;

/// Returns a table of 2,001 rows. Behind the sample, most of it is one field with such lines.
fn table(line: &str) -> Files {
    let rows = "1,x\n".repeat(2_000);
    let text = format!("a,b\n{rows}1,\"{}1,x\"\n", line.repeat(30_000));
    Files::new(&[("t.csv", &text)])
}

#[test]
fn rows_errors_and_types_of_a_wrong_guess_do_not_count() {
    for line in ["1,x\n", "0,x\n", "x,x\n", "1,,,x\n"] {
        let mut files = table(line);
        // Otherwise the first task would object before a wrong one runs.
        files.runs_backwards = true;
        let sum = files.run_in(30_000, "select sum(1 % a + a) s from 't.csv'", "csv");
        assert_eq!(sum.unwrap(), b"s\n2001\n", "{line}");
        assert_eq!(files.ran.borrow().reasons, [ReplanReason::WrongGuess]);
    }
}

#[test]
fn scan_that_a_join_drops_still_checks_the_next_guess() {
    let files = table("1,x\n");
    files.put("few.csv", "c\n1\n");
    let query = "select count(*) n from (from 'few.csv' where c > 1) cross join 't.csv'";
    assert_eq!(files.run_in(30_000, query, "csv").unwrap(), b"n\n0\n");
    assert_eq!(files.ran.borrow().reasons, [ReplanReason::WrongGuess]);
}

#[test]
fn survey_and_limit_get_no_rows_of_a_wrong_guess() {
    let mut files = table("x,x\n");
    files.runs_backwards = true;
    let query = "select sum(a) s from (from 't.csv' where b <> '' limit 9000)";
    assert_eq!(files.answer(30_000, query), "s|2001");
    assert_eq!(files.ran.borrow().reasons, [ReplanReason::WrongGuess]);
    assert_eq!(files.ran.borrow().surveys.len(), 1);
}
