//! Our faster ways to compute decimals, sums and ordered lists keep answers, types and errors.

use std::sync::atomic::Ordering;

use super::witness::Witnessed;
use super::{Files, ONE_TASK};

const SPLIT_BYTES: u64 = 16 << 10;

/// Only the last batch has a `price` beyond 64 bits. Group 0 of `g` has only nulls in `n`.
const TABLES: &str = "
    create table t as select range id, range % 701 g,
        if(range % 701 = 0 or range % 9 = 0, null, range * 31 % 1009 - 500) n,
        case range % 11 when 0 then null when 1 then ''
            else 'a start that is longer than a prefix, é' || range % 97 end s,
        if(range = 8999, 98765432109876543210, range - 70)::decimal(24, 2) price,
        (nullif(range % 13, 5) / 100)::decimal(4, 3) rate
        from range(9000);
    copy t to 't.parquet' (row_group_size 2048)";

fn tables() -> Option<Witnessed> {
    Witnessed::new(TABLES, "create view t as from 't.parquet';")
}

#[test]
fn decimals_are_exact_within_and_beyond_64_bits() {
    let Some(mut both) = tables() else {
        return;
    };
    let query = "select '=' || sum(price * (1 - rate))::text, '=' || (max(rate - price) + 1)::text
        from t group by g order by g";
    let plan = both.plan(SPLIT_BYTES, query);
    assert!(plan.contains("decimal_times"), "{plan}");
    both.agrees(SPLIT_BYTES, query);
}

#[test]
fn sums_of_a_column_plus_constants_share_one_sum() {
    let Some(mut both) = tables() else {
        return;
    };
    let sums = "select sum(n + 1), count(*), sum(2 + n), sum(n - 3), sum(4 - n), sum(id + 1),
        sum(distinct n + 5), sum(n + 6) filter (where id > 9) from t";
    for rest in ["", "where id % 2 = 2", "group by rollup (g) order by g"] {
        let query = format!("{sums} {rest}");
        let plan = both.plan(SPLIT_BYTES, &query);
        assert_eq!(plan.matches("shifted_sum(").count(), 3, "{plan}");
        both.agrees(SPLIT_BYTES, &query);
    }
}

#[test]
fn shared_sum_fails_if_one_row_overflows() {
    let files = Files::new(&[("t.csv", "a\n9223372036854775800\n-9223372036854775800\n")]);
    let sums = "select sum(a + 1) x, sum(a + 7) y";
    files.gives(
        &format!("{sums}, sum(a - 8) z from 't.csv'"),
        "x,y,z|2,14,-16",
    );
    for addend in ["a + 8", "a - 9"] {
        files.refuses(&format!("{sums}, sum({addend}) from 't.csv'"), "Overflow");
    }
}

#[test]
fn ordered_lists_of_groups_need_no_sort_of_their_input() {
    let Some(mut both) = tables() else {
        return;
    };
    let calls = "select string_agg(s, ', ' order by n desc nulls last, id),
        string_agg(n::text, '' order by s, id desc) filter (where n > 300),
        list_extract(list(s order by id desc), 2),
        list_extract(list(n order by s nulls first, id), 3),
        list_extract(list(rate order by price), 1),
        array_length(list(s order by id) filter (where n > 400))
        from t";
    let plan = both.plan(SPLIT_BYTES, &format!("{calls} group by g"));
    assert!(!plan.contains("SortExec"), "{plan}");
    both.agrees(ONE_TASK, &format!("{calls} group by g order by g"));
    both.agrees(
        SPLIT_BYTES,
        &format!("{calls} group by rollup (g) order by g"),
    );
}

#[test]
fn ordered_lists_keep_their_items_when_nearly_each_row_is_a_group() {
    // DataFusion gives up the first grouping of so many keys, and makes a state of each row.
    Files::new(&[]).gives(
        "select count(*) n, sum(l[1]) s from (select list(i order by i desc) l
         from (from range(120000) union all from range(120000, 120010)) r(i) group by i % 119000)",
        "n,s|119000,7200630500",
    );
}

const LETTERS: &str = "g,x,y\n1,a,3\n1,b,1\n1,c,2\n1,b,0\n1,,4\n";

#[test]
fn calls_without_an_order_follow_the_ordered_list_beside_them() {
    let found = Files::new(&[("t.csv", LETTERS)]).answer(
        ONE_TASK,
        "select string_agg(x, '' order by y) a, string_agg(y::text, '-') b, first(x) c
         from 't.csv' group by g",
    );
    assert_eq!(found, "a,b,c|bbca,0-1-2-3-4,b");
}

#[test]
fn index_of_a_list_counts_only_the_items_that_it_keeps() {
    let files = Files::new(&[("t.csv", LETTERS)]);
    files.gives(
        "select list(distinct x order by x)[3] a from 't.csv'",
        "a|c",
    );
    files.gives(
        "select list(x ignore nulls order by y desc)[1] a from 't.csv'",
        "a|a",
    );
}

#[test]
fn indexes_of_lists_with_two_orders_get_a_hint_that_works() {
    let files = Files::new(&[("t.csv", LETTERS)]);
    let hint = "list_extract(list(x order by y), 2)";
    let rest = "list(y order by x)[1] b from 't.csv' group by g";
    files.refuses(&format!("select list(x order by y)[2] a, {rest}"), hint);
    files.gives(&format!("select {hint} a, {rest}"), "a,b|b,3");
}

#[test]
fn groups_are_right_with_short_keys_and_when_a_late_key_is_long() {
    let Some(mut both) = tables() else {
        return;
    };
    for keys in [
        "n",
        "(n % 100)::tinyint, n::smallint, date '2024-01-01' + g::int",
        "substr(s, 39), g",
        "substr(s, if(id % 2048 < 2000 or id < 6000, 39, 1))",
    ] {
        let query = format!(
            "select {keys}, count(*), sum(n), avg(id), min(s) from t group by all order by all"
        );
        both.agrees(SPLIT_BYTES, &query);
    }
}

#[test]
fn many_groups_are_finished_in_turns_and_stay_whole() {
    let tables = "create table t as select range // 3 near, range % 210000 far from range(700000);
        copy t to 't.parquet' (row_group_size 690000)";
    let Some(mut both) = Witnessed::new(tables, "create view t as from 't.parquet';") else {
        return;
    };
    // The first task has more groups than one table of the combiner takes.
    for key in ["near", "far"] {
        let groups = format!("(select {key} k, count(*) n from t group by k)");
        let query = format!("select count(*), sum(k * n * n)::bigint from {groups}");
        let plan = both.plan(1 << 20, &query);
        assert!(plan.contains("@0], 6"), "{plan}");
        both.agrees(1 << 20, &query);
    }

    // In a single turn, a task would gather only sampled indexes, its own indexes and its rows.
    let ran = both.files.ran.borrow();
    let gathers = ran.stages[1].read.gathers.load(Ordering::Relaxed);
    assert!(gathers > 3 * u64::from(ran.tasks[1]), "{ran:?}");
}

#[test]
fn like_finds_its_pieces_in_order_and_without_overlap() {
    let Some(mut both) = tables() else {
        return;
    };
    for test in ["like '%é%1%1%'", "not like '%x%%9%'", "like '%9%x%'"] {
        let query = format!("select count(*) from t where s {test}");
        let plan = both.plan(SPLIT_BYTES, &query);
        assert!(plan.contains("like_pieces"), "{plan}");
        both.agrees(SPLIT_BYTES, &query);
    }
}

#[test]
fn sum_of_decimals_is_exact_or_an_error() {
    let rows: Vec<_> = (0..400).map(|id| format!("{id},{}", id % 2)).collect();
    let table = format!("id,g\n{}\n", rows.join("\n"));
    let files = Files::new(&[("t.csv", table.as_str())]);
    // The two values are far apart, so with small splits only their merge overflows.
    let from = "from (select *, if(id in (0, 398), 9e37::decimal(38, 0) - id, null) x
        from 't.csv')";
    for (sum, groups) in [
        ("sum(x)", ""),
        ("sum(-x)", "group by g"),
        ("sum(x)", "group by rollup (id)"),
        ("sum(distinct x), count(distinct g)", ""),
        ("sum(x) over ()", ""),
        ("sum(x) over (order by id)", ""),
        ("sum(x) over (order by id rows 398 preceding)", ""),
    ] {
        files.refuses(&format!("select {sum} {from} {groups}"), "Overflow");
    }
    let short = "select sum(arrow_cast(id + 900000000, 'Decimal32(9, 0)')) from 't.csv'";
    files.refuses(short, "Overflow");

    let moving = format!("select sum(x) over (order by id rows 397 preceding) s {from}");
    files.gives(
        &format!("select max(s) - min(s) d from ({moving})"),
        "d|398",
    );
    let filtered = "coalesce(sum(x) filter (where id > 0) - max(x), 7) d";
    files.gives(
        &format!("select {filtered} {from} group by g order by g"),
        "d|-398|7",
    );
}

#[test]
fn negating_the_least_integer_is_an_error() {
    let files = Files::new(&[("t.csv", "a,b\n-128,-9223372036854775807\n5,5\n")]);
    for least in ["a::tinyint", "b - 1"] {
        files.refuses(&format!("select -({least}) from 't.csv'"), "Overflow");
    }
    files.gives(
        "select -a, -5 from 't.csv' order by -a",
        "-a,-5|-5,-5|128,-5",
    );
    for test in [
        "-(b - 1) > 3",
        "3 < -(b - 1)",
        "-(b - 1) not between -4 and 0",
    ] {
        files.gives(&format!("select a from 't.csv' where {test}"), "a|-128");
    }
}

#[test]
fn both_zeros_tie_in_the_order_of_an_aggregate() {
    let files = Files::new(&[("t.csv", "id,sign\n1,1\n2,-1\n")]);
    let query = "select array_to_string(list(id order by f, id), '-') a,
        string_agg(id::text, '-' order by f, id) b from (select id, sign * 0e0 f from 't.csv')";
    files.gives(query, "a,b|1-2,1-2");
}
