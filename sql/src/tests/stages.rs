//! What goes wrong when a plan is cut, and when types from a sample do not hold.

use vivat_shared::attempt::counters::MAP_INPUT_RECORDS;
use vivat_shared::passed_over::PassedOver;

use super::{Files, TINY_SPLITS};

/// `big` has the keys 0 to 299 and a null. `small` has 1, 2 and 999.
fn tables() -> Files {
    let rows: String = (0..300).map(|it| format!("{it},{}\n", it % 3)).collect();
    let big = format!("k,g\n{rows},0\n");
    Files::new(&[("big.csv", &big), ("small.csv", "k,s\n1,a\n2,b\n999,c\n")])
}

/// Checks an answer, and that some stage had several tasks.
#[track_caller]
fn spreads(files: &Files, query: &str, expected: &str) {
    let views = "create view big as from 'big.csv' select *; \
        create view small as from 'small.csv' select *;";
    files.gives(&format!("{views} {query}"), expected);
    let ran = files.ran.borrow();
    assert!(ran.tasks.iter().any(|it| *it > 1), "{query}: {ran:?}");
}

#[test]
fn rows_without_a_partner_appear_once_in_every_kind_of_join() {
    let files = tables();
    for on in ["small.k = big.k", "small.k between big.k and big.k"] {
        for (kind, rows) in [("inner", 2), ("left", 3), ("right", 301), ("full", 302)] {
            let query = format!("select count(*) n from small {kind} join big on {on}");
            spreads(&files, &query, &format!("n|{rows}"));
        }
        let exists = format!("exists (select 1 from big where {on})");
        let each = |condition| format!("select s from small where {condition} order by s");
        spreads(&files, &each(exists.clone()), "s|a|b");
        spreads(&files, &each(format!("not {exists}")), "s|c");
        spreads(&files, &each(format!("s = 'c' or {exists}")), "s|a|b|c");
    }
    spreads(
        &files,
        "select count(*) n from small, big where g <> length(s)",
        "n|603",
    );
}

#[test]
fn not_in_knows_of_a_null_that_another_task_has_read() {
    let files = tables();
    spreads(
        &files,
        "select s from small where k not in (select k from big)",
        "s",
    );
    let known = "select s from small where k not in (select k from big where k >= 0)";
    spreads(&files, known, "s|c");
    let rest = "select count(*) n from big where k not in (select k from small)";
    spreads(&files, rest, "n|298");
}

#[test]
fn scalar_subquery_is_one_value_for_all_tasks() {
    let files = tables();
    let above = "select count(*) n from big where k > (select avg(k) from big \
        where k < (select max(k) from big))";
    spreads(&files, above, "n|150");
    let once = "select count(distinct (select max(random()) from big) + g - g > 2) n from big";
    spreads(&files, once, "n|1");
    spreads(
        &files,
        "select max((select k from big where k < 0)) m from big",
        "m|\"\"",
    );
    files.refuses(
        "select (select k from 'big.csv' where k in (1, 299))",
        "more than one row",
    );
}

#[test]
fn limits_unions_and_windows_hold_across_tasks() {
    let files = tables();
    let limited =
        "select count(*) n from (select * from big limit 7 offset 5) a, (from big limit 3)";
    spreads(&files, limited, "n|21");
    spreads(&files, "select k from big where k > 296", "k|297|298|299");
    let united =
        "select k from big union all select k from small order by 1 desc nulls last limit 3";
    spreads(&files, united, "k|999|299|298");
    let ranked = "select k, r from (select k, rank() over (partition by g order by k) r from big) \
        where r = 100 order by k";
    spreads(&files, ranked, "k,r|297,100|298,100|299,100");
    let running = "select max(s) m from (select sum(k) over (order by k) s from big)";
    spreads(&files, running, "m|44850");
}

#[test]
fn every_task_sees_the_same_time_and_the_same_random_rows() {
    let files = tables();
    spreads(
        &files,
        "select count(distinct case when g >= 0 then now() end) n from big",
        "n|1",
    );
    let drawn = "select count(distinct r) n from (select random() r from 'small.csv'), 'big.csv'";
    assert_eq!(files.answer(1 << 10, drawn), "n|3");
}

#[test]
fn what_cannot_be_divided_runs_in_one_task_and_explain_says_so() {
    let files = tables();
    let recursive = "with recursive r as (select max(k) k from 'big.csv' \
        union all select k + 1 from r where k < 302) select count(*) n from r";
    files.gives(recursive, "n|4");
    let explain = |query: &str| files.answer(TINY_SPLITS, &format!("explain {query}"));
    assert!(explain(recursive).starts_with("plan|One task on one worker runs:"));
    let plan = explain("select s from 'small.csv' where k not in (select k from 'big.csv')");
    assert!(plan.contains("in one task: HashJoinExec"), "{plan}");
    assert!(plan.contains("Stage 2"), "{plan}");
    let analysis = explain("analyze select count(*) from 'big.csv'");
    assert!(
        analysis.contains("output_rows=301") && !analysis.contains("Monitor"),
        "{analysis}"
    );
    assert!(analysis.contains("|\"  AggregateExec"), "{analysis}");
}

#[test]
fn rows_with_too_few_fields_are_counted_once() {
    let rows = format!("a,b\n{}3\n\"4\"\n5,\n", "1,2\n".repeat(5_000));
    let files = Files::new(&[("short.csv", &rows)]);
    files.gives("select count(*) - count(b) n from 'short.csv'", "n|3");
    assert_eq!(
        files.ran.borrow().counters[PassedOver::ShortRow.counter()],
        2
    );
}

#[test]
fn sample_is_checked_by_the_scan_and_a_misfit_leads_to_one_more_plan() {
    let rows = |last: &str| format!("a,b\n{}{last}\n", "3,1\n".repeat(5_000));
    let files = Files::new(&[("same.csv", &rows("3,1")), ("other.csv", &rows("0.5,1"))]);
    let plans = |query: &str, expected: &str| {
        files.gives(query, expected);
        let ran = files.ran.borrow();
        assert_eq!(ran.counters[MAP_INPUT_RECORDS], 5_001, "{query}");
        1 + ran.reasons.len()
    };
    assert_eq!(plans("select max(a / 2) m from 'same.csv'", "m|1"), 1);
    assert_eq!(
        plans("select max(a / 2) m from 'other.csv'", "m|1.50000"),
        2
    );
    assert_eq!(plans("select max(b) m from 'other.csv'", "m|1"), 1);
    assert_eq!(plans("select a from 'other.csv' limit 1", "a|3.0"), 1);
    let twice = "select max(x.b) m from 'same.csv' x where a in (select a from 'same.csv')";
    assert_eq!(plans(twice, "m|1"), 1);
    assert!(
        files
            .answer(4_096, "describe 'other.csv'")
            .contains("Decimal128")
    );
}

#[test]
fn late_key_or_kind_of_json_is_not_lost() {
    let early = "{\"a\":1,\"o\":{\"x\":1},\"l\":[1]}\n".repeat(3_000);
    for (late, query, expected) in [
        (
            r#"{"b":2}"#,
            "* from 't.jsonl' where a is null",
            "a,o,l,b|,,,2",
        ),
        (
            r#"{"o":{"y":2}}"#,
            "o from 't.jsonl' where a is null",
            r#"o|"{""x"":null,""y"":2}""#,
        ),
        (r#"{"l":7}"#, "min(l) m from 't.jsonl'", "m|7"),
        (r#"{"a":"01"}"#, "min(a) m from 't.jsonl'", "m|01"),
    ] {
        let files = Files::new(&[("t.jsonl", &format!("{early}{late}\n"))]);
        files.gives(&format!("select {query}"), expected);
    }
}

#[test]
fn splits_of_logs_lines_and_quoted_csv_have_each_record_once() {
    let line = |it| format!("::1 - - [21/Nov/2026:16:48:21 +0000] \"GET /a HTTP/1.1\" 200 {it}\n");
    let log: String = (1..=2_000).map(line).collect();
    let csv: String = (1..=2_000)
        .map(|it| format!("{it},\"a\n{it},\"\"b\"\n"))
        .collect();
    let files = Files::new(&[("log", &log), ("t.csv", &format!("n,t\n{csv}"))]);
    let lines = "select count(*) n, sum(split_part(line, ' ', 10)::int) s \
        from read('log', format => 'text')";
    for query in [
        "select count(*) n, sum(bytes) s from 'log'",
        lines,
        "select count(t) n, sum(n) s from 't.csv'",
    ] {
        files.gives(query, "n,s|2000,2001000");
        assert!(files.ran.borrow().tasks[0] > 3, "{:?}", files.ran);
    }
}

#[test]
fn integers_that_overflow_are_an_error() {
    let files = Files::new(&[("t.csv", "a\n9000000000000000000\n9000000000000000000\n-9\n")]);
    for sum in ["a + a", "a * 2", "-a - a"] {
        files.refuses(&format!("select {sum} from 't.csv'"), "Overflow");
    }
    for sum in ["sum(a)", "sum(a) over ()"] {
        files.refuses(&format!("select {sum} from 't.csv'"), "out of range");
    }
    let fits = "select sum(a) - 1 s, arrow_typeof(sum(distinct a)) t from 't.csv' where a < 0";
    files.gives(fits, "s,t|-10,Int64");
}
