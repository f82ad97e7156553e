//! Generated SQL gives DuckDB's answers, and its plans grow only with its text.

use vivat_shared::details::DialectRemark;
use vivat_testkit::seeds::runs_all_cases;

use super::witness::DuckDb;
use super::{Files, ONE_TASK};

const TABLE: &str = "id,v,f,s,d
1,,-0.0,a,2024-01-01
2,7,,5,2024-02-01
3,500,2.5,,
4,0,3.0,b,2024-03-01
";
const STEP: &str = "case when @ > 9 then @ - 9 else @ + 1 end";
const IN_STAGES: u64 = 1 << 10;

fn table() -> Files {
    Files::new(&[("t.csv", TABLE)])
}

/// The table, for Vivat and for DuckDB.
struct Both {
    files: Files,
    duckdb: DuckDb,
}

impl Both {
    fn new() -> Option<Self> {
        let files = table();
        let mut duckdb = DuckDb::start(files.dir.path())?;
        // Only its answers count. Without its optimizer, a filter guards no division.
        duckdb.run("pragma disable_optimizer").unwrap();
        duckdb.run("set error_on_division_by_zero = false").unwrap();
        Some(Self { files, duckdb })
    }

    #[track_caller]
    fn agree(&mut self, split_bytes: u64, query: &str) {
        let mut found = self.files.rows(split_bytes, query).unwrap();
        let mut expected = self.duckdb.run(query).unwrap();
        found.sort();
        expected.sort();
        assert_eq!(found, expected, "{query}");
    }
}

/// Puts each level in the place of `@`, and its number in that of `#`.
fn nest(pattern: &str, innermost: &str, levels: usize) -> String {
    let mut nested = innermost.to_owned();
    for level in 0..levels {
        nested = pattern
            .replace('#', &level.to_string())
            .replace('@', &nested);
    }
    nested
}

fn high(innermost: &str) -> String {
    nest("coalesce(@ + 1, 0)", innermost, 18)
}

/// Returns the common tables from `s1` on. In `step`, `@` is the table before.
fn chain(count: usize, step: &str) -> String {
    let tables = (1..=count).map(|number| {
        let step = step.replace('@', &format!("s{}", number - 1));
        format!("s{number} as ({step})")
    });
    tables.collect::<Vec<_>>().join(", ")
}

/// Returns a query that replaces the column `v` so many times. In `value`, `@` is that column.
fn steps(count: usize, value: &str, reader: &str) -> String {
    let step = format!("select id, {} as v from @", value.replace('@', "v"));
    let tables = chain(count, &step);
    format!("with s0 as (from 't.csv'), {tables} from s{count} {reader}")
}

/// Returns the items `m0` to `mCOUNT` of a `select`, each of which uses the one before.
fn aliases(first: &str, count: usize) -> String {
    let mut items = vec![format!("{first} as m0")];
    for number in 1..=count {
        let value = STEP.replace('@', &format!("m{}", number - 1));
        items.push(format!("{value} as m{number}"));
    }
    items.join(", ")
}

fn growing_queries(size: usize) -> Vec<String> {
    let filter = "where v > 8 and id > 1";
    let items = aliases("v", size);
    let mut queries = vec![
        format!(
            "select {} r from 't.csv'",
            nest("coalesce(@ + 1, 0)", "v", size)
        ),
        steps(size, STEP, filter),
        format!("select m{size} from (select {items} from 't.csv' where m{size} > 0)"),
    ];
    if runs_all_cases() {
        queries.push(steps(size, STEP, "order by v limit 2"));
        queries.push(steps(size, "@ + @", filter));
    }
    queries
}

#[test]
fn plan_of_twice_the_text_is_about_twice_as_large() {
    let files = table();
    for (small, large) in growing_queries(12).iter().zip(&growing_queries(24)) {
        let [small_words, large_words] = [small, large].map(|query| {
            let plan = files.answer(ONE_TASK, &format!("explain {query}"));
            plan.replace('|', " ").split_whitespace().count()
        });
        assert!(large_words < 3 * small_words, "{small}");
    }
}

#[test]
fn nested_calls_give_the_right_values() {
    let Some(mut both) = Both::new() else { return };
    let items = [
        nest("ifnull(@ + 1, 0)", "v", 30),
        nest("coalesce(nullif(id, #), @, 1)", "v", 8),
        nest("nullif(@, # * 3)", "f + 0 * f", 8),
        nest("nullif(@, 7 - #)", "f", 8),
        nest("case when @ between 1 and 9 then v else # end", "v", 8),
        nest("abs(case when id > 1 then @ else # end)", "v", 25),
        nest("replace(@, '#', 'y')", "s", 60),
        high("1"),
    ];
    both.agree(
        ONE_TASK,
        &format!("select {} from 't.csv'", items.join(", ")),
    );
}

#[test]
fn branch_of_a_formula_gets_only_its_rows() {
    let Some(mut both) = Both::new() else { return };
    let failing = high("1000 // v");
    let query = format!(
        "select case when v <> 0 then {failing} end,
            coalesce(case when v = 0 then 1 end, {failing}) from 't.csv'"
    );
    both.agree(ONE_TASK, &query);
}

#[test]
fn large_expression_works_in_each_clause() {
    let Some(mut both) = Both::new() else { return };
    let [v, id, count] = ["v", "id", "count(*)"].map(high);
    let [more_v, more_id] = ["+ v ", "+ id "].map(|term| term.repeat(20));
    let mut queries = vec![
        format!("select {v}, sum({id}), {count} from 't.csv' group by 1"),
        format!(
            "with a as (select v, v {more_v} x from 't.csv'),
                b as (select x {more_v} y, 7000 // v q from a) select q from b where y > 0"
        ),
        format!(
            "with a as (select id, id {more_id} x from 't.csv'),
                b as materialized (select id, x {more_id} y, -id z from a order by id desc limit 3)
            select first(id), max(y), max(z) from b"
        ),
        format!(
            "select *, {} from (select id from 't.csv') a
                join 't.csv' b using (id) where b.v <> 0 and m7 > 20 order by b.id",
            aliases("7000 // b.v", 7)
        ),
    ];
    if runs_all_cases() {
        let [left, right, x] = ["a.id", "b.v - 5", "x"].map(high);
        queries.extend([
            format!("select {v}, count(*) from 't.csv' group by rollup ({v})"),
            format!("select id, sum({v}) over (order by {id}) from 't.csv'"),
            format!("select a.id from 't.csv' a join 't.csv' b on {left} = {right}"),
            format!("select id, (select {count} from 't.csv' where v = a.id + 5) from 't.csv' a"),
            format!("select {x} from (select id x from 't.csv' union all select 0.5e0)"),
            steps(12, STEP, "where v > 8 and id > 1"),
        ]);
    }
    for query in queries {
        both.agree(IN_STAGES, &query);
    }
}

#[test]
fn filter_on_a_large_column_guards_an_earlier_step() {
    let Some(mut both) = Both::new() else { return };
    let more = "+ v ".repeat(20);
    for item in ["7000 // v", "s::int"] {
        let query = format!(
            "with a as (select v, v {more} x, {item} q from 't.csv'),
                b as (select x {more} y, q from a) select count(*), max(q) from b where y > 0"
        );
        let plain = format!("select count(*), max({item}) from 't.csv' where v > 0");
        let expected = both.duckdb.run(&plain).unwrap();
        assert_eq!(both.files.rows(ONE_TASK, &query), Ok(expected), "{item}");
    }
}

#[test]
fn filter_guards_the_first_of_many_steps() {
    let mut cases = vec![(12, "where v > 0", "7000 // v q")];
    if runs_all_cases() {
        let subquery = "where v > (select min(id) from 't.csv') and v <> 3";
        let join = "join range(9) r(id) using (id) where v > 0";
        cases.extend([(9, subquery, "7000 // v q"), (40, join, "max(7000 // v) q")]);
    }
    let step = "select id, q, case when v > 9 then v - 1 else v + v end as v from @";
    for (count, reader, first) in cases {
        let query = format!(
            "with s0 as (select id, v, {first} from 't.csv' group by id, v), {}
            select id, q from s{count} {reader}",
            chain(count, step)
        );
        let mut rows = table().rows(ONE_TASK, &query).unwrap();
        rows.sort();
        assert_eq!(rows, ["2 1000", "3 14"], "{reader}");
    }
}

#[test]
fn steps_that_join_the_last_with_itself_read_their_table_once() {
    let step = "select id, a.v + b.v as v from @ a join @ b using (id)";
    let tables = chain(20, step);
    let query = format!("with s0 as (from 't.csv'), {tables} select v from s20 where id = 2");
    let files = table();
    assert_eq!(files.answer(ONE_TASK, &query), format!("v|{}", 7 << 20));
    let plan = files.answer(ONE_TASK, &format!("explain {query}"));
    assert!(plan.contains("s0 once for 2 uses"), "{plan}");
}

#[test]
fn views_that_join_the_last_with_itself_read_their_table_once() {
    let views = (1..=20).map(|number| {
        let before = number - 1;
        format!(
            "create view s{number} (id, v) as \
             select id, a.v + b.v from s{before} a join s{before} b using (id);"
        )
    });
    let views = format!(
        "create view s0 as from 't.csv'; {}",
        String::from_iter(views)
    );
    let files = table();
    let query = "with own as (from s20) select v, V + 1 from own where id = 2";
    let expected = format!("v,V + 1|{},{}", 7 << 20, (7 << 20) + 1);
    assert_eq!(
        files.answer(ONE_TASK, &format!("{views} {query}")),
        expected
    );
    let plan = files.answer(ONE_TASK, &format!("{views} explain {query}"));
    assert!(plan.contains("s0 once for 2 uses"), "{plan}");

    let (first_views, _) = views.split_once("create view s9 ").unwrap();
    let shadowing = "with s0 as (select 2 id) select v from s8 join s0 using (id)";
    let answer = files.answer(ONE_TASK, &format!("{first_views} {shadowing}"));
    assert_eq!(answer, format!("v|{}", 7 << 8));
}

#[test]
fn formula_keeps_overflows_remarks_and_names() {
    let (files, ones) = (table(), " + 1".repeat(40));
    let overflow = format!("select v + 9223372036854775300{ones} from 't.csv'");
    files.refuses(&overflow, "overflow");

    let answer = files.answer(ONE_TASK, &format!("from (select v / 2{ones} from 't.csv')"));
    let name = format!("t.csv.v / Int64(2){}", " + Int64(1)".repeat(40));
    assert!(answer.starts_with(&name), "{answer}");
    let details = files.ran.take().details;
    let mut remarks = details.all::<DialectRemark>();
    assert!(remarks.any(|remark| remark.text.contains("//")));
}

#[test]
fn wide_summary_has_as_few_aggregates_as_a_narrow_one() {
    let Some(mut both) = Both::new() else { return };
    let columns = (0..20).map(|number| format!("nullif(range * {number}, 6) c{number}"));
    let columns = columns.collect::<Vec<_>>().join(", ");
    let copy = format!("copy (select {columns}, 's' || range s from range(100)) to 'wide.csv'");
    both.duckdb.run(&copy).unwrap();
    both.agree(
        IN_STAGES,
        "select column_name, min, max, avg::double, count, null_percentage
            from (summarize 'wide.csv')",
    );

    let [wide, narrow] = ["wide", "t"].map(|name| {
        let explain = format!("explain from (summarize '{name}.csv')");
        both.files
            .answer(ONE_TASK, &explain)
            .matches("avg(")
            .count()
    });
    assert!(wide == narrow && narrow > 0, "{wide} {narrow}");
}

#[test]
fn refusal_names_its_limit() {
    let files = table();
    for pattern in ["abs(@)", "case when 1 = 2 then 1 else @ end"] {
        files.refuses(
            &format!("select {}", nest(pattern, "1", 400)),
            "at most 300",
        );
    }
    let items = aliases("sum(v)", 20);
    files.refuses(&format!("select {items} from 't.csv'"), "20000 terms");
}
