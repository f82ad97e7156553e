//! What makes queries fast changes no answer: filters by keys, thresholds of top rows, running
//! windows, and slices. DuckDB gives the answers, over tables of several batches.

use std::collections::BTreeSet;

use vivat_shared::attempt::counters::{REDUCE_INPUT_RECORDS, SHUFFLE_BYTES};
use vivat_testkit::seeds::sample;

use super::ONE_TASK;
use super::witness::Witnessed;

const SPLIT_BYTES: u64 = 16 << 10;
/// With this much, no table is broadcast but the smallest.
const LITTLE_MEMORY_BYTES: usize = 4 << 20;

/// `big` has each key from 0 to 9,999 twice, but for nulls. `few` has some of them, and others.
const TABLES: &str = "
    create table big as select range id, nullif(range // 2, range % 97 * 50)::int k, range % 7 g,
        nullif(range * 31 % 1009, 5) v, 'text ' || range % 500 s,
        date '2024-01-01' + (range % 300)::int d,
        case range % 211 when 0 then 'nan'::double when 1 then -0e0 when 2 then null
            else range % 13 / 4 end f,
        range % 3 = 0 third, range % 11 other, 'wide enough to filter in its scan' remark
        from range(20000);
    create table few as from (values
        (7::bigint, 1, 'text 3', date '2024-01-05'), (9001, 2, null, null),
        (null, 3, 'other', date '1999-01-01'), (5000000000, 4, 'text 499', date '2024-02-01'),
        (7, 5, '', null)) rows(k, n, s, d);
    create table mid as select nullif(range * 3, 21) k, range % 5 m from range(2000);
    copy big to 'big.parquet' (row_group_size 2048);
    create table some_big as from big where id % 4 = 3; copy some_big to 'some.parquet';
    copy few to 'few.parquet'; copy mid to 'mid.csv'";
const VIEWS: &str = "create view big as from 'big.parquet'; create view few as from 'few.parquet';
    create view mid as from 'mid.csv'; create view some_big as from 'some.parquet';";

fn tables() -> Option<Witnessed> {
    Witnessed::new(TABLES, VIEWS)
}

#[test]
fn keys_of_a_join_drop_no_row_that_an_outer_join_or_a_null_needs() {
    let Some(mut both) = tables() else {
        return;
    };
    let sums = "select count(*), count(x.k), count(y.k), sum(x.k)::bigint, sum(y.k)::bigint from";
    let mut queries = Vec::new();
    for kind in ["inner", "left", "right", "full"] {
        queries.extend([
            format!("{sums} few x {kind} join big y on x.k = y.k"),
            format!("{sums} big x {kind} join mid y on x.k = y.k and m = 1"),
            format!("{sums} big x {kind} join mid y on x.k = y.k join few on few.k = x.k"),
            format!("{sums} big x {kind} join mid y on x.k = y.k join few on few.n = y.m"),
        ]);
    }
    for right in [
        "(from big order by id desc limit 2500)",
        "(select k, count(*) from big group by rollup (k))",
        "(select row_number() over (order by id) k from big)",
        "(select k from big union all select k from mid)",
        "(select k + 1 k from big)",
    ] {
        queries.push(format!("{sums} few x join {right} y on x.k = y.k"));
    }
    queries.extend([
        format!("{sums} few x join big y on x.s = y.s"),
        format!("{sums} few x join big y on x.d = y.d"),
        format!("{sums} few x join big y on x.k is not distinct from y.k"),
        format!("{sums} (from few where n > 9) x left join big y on x.k = y.k"),
        format!("{sums} (from big order by v, id limit 9) x join big y on x.k = y.k"),
        format!("{sums} (select k from few union all select k from mid) x join big y on x.k = y.k"),
        format!(
            "with w as materialized (from big) {sums} few join w x using (k) join w y on y.id = n"
        ),
    ]);
    for (outer, inner) in [("few", "big"), ("big", "few"), ("big", "mid")] {
        let exists = format!("exists (from {inner} i where i.k = o.k)");
        let conditions = [
            format!("not {exists}"),
            format!("({exists} or o.k = 9)"),
            format!("k not in (select k from {inner} where k < 9000)"),
            exists,
        ];
        let query = |condition| format!("select count(*), min(k) from {outer} o where {condition}");
        queries.extend(conditions.map(query));
    }

    for (turn, memory_bytes) in [256 << 20, LITTLE_MEMORY_BYTES].into_iter().enumerate() {
        both.files.memory_bytes = memory_bytes;
        for query in sample(&queries, turn) {
            both.agrees(SPLIT_BYTES, query);
        }
    }
}

#[test]
fn keys_of_a_small_table_filter_a_larger_broadcast_and_an_optional_side() {
    let Some(mut both) = tables() else {
        return;
    };
    both.files.slots = 2;
    let (small, large) = ("(from few where n < 3)", "some_big");
    let sums =
        "select /* rules: join-order=off */ count(*), count(y.k), sum(y.v)::bigint from big x";
    for joins in [
        format!("join {small} z on x.id = z.k join {large} y on x.id = y.id"),
        format!("left join {large} y on x.id = y.id join {small} z on x.id = z.k"),
        format!("left join {large} y on x.id = y.id join {small} z on y.k = z.k"),
    ] {
        let query = format!("{sums} {joins}");
        both.agrees(SPLIT_BYTES, &query);
        let plan = both.plan(SPLIT_BYTES, &query);
        let mut lines = plan
            .split('|')
            .skip_while(|line| !line.contains("[[some.parquet"));
        assert!(
            lines.nth(1).is_some_and(|line| line.contains("only ")),
            "{plan}"
        );
    }

    // A row whose partner was dropped would divide by 0.
    let divisor = "coalesce(y.id + 1, (x.id % 4 <> 3)::int)";
    let quotients =
        format!("select x.id, 9 // {divisor} q from big x left join {large} y on x.id = y.id");
    let query = format!("select max(q) from ({quotients}) x join (from mid where m < 4) on id = k");
    both.agrees(SPLIT_BYTES, &query);
}

#[test]
fn only_the_stages_that_need_a_subquery_wait_for_it() {
    let Some(mut both) = tables() else {
        return;
    };
    let query = "select g, count(*) from big group by g
        having count(*) > (select count(*) // 7 from big where v >= 0) order by g";
    both.agrees(SPLIT_BYTES, query);
    let reads = both.files.ran.borrow().reads.clone();
    assert_eq!(reads[..4], [vec![], vec![0], vec![], vec![1, 2]]);
}

#[test]
fn rows_without_a_partner_are_not_shuffled() {
    let Some(mut both) = tables() else {
        return;
    };
    let mut shuffled = |on: &str| {
        let groups = "(select k, max(s) s from big group by k)";
        let query = format!("select n, y.s from few x left join {groups} y on {on} order by n");
        both.agrees(SPLIT_BYTES, &query);
        let bytes = both.files.ran.borrow().counters[SHUFFLE_BYTES];
        (bytes, both.plan(SPLIT_BYTES, &query))
    };
    let (filtered, unfiltered) = (shuffled("x.k = y.k"), shuffled("x.k = abs(y.k)"));
    assert!(filtered.1.contains("only k in k of"), "{}", filtered.1);
    assert!(
        filtered.0 * 10 < unfiltered.0,
        "{filtered:?} {unfiltered:?}"
    );
}

#[test]
fn scan_decodes_only_the_few_rows_that_pass_and_still_skips_row_groups() {
    let Some(mut both) = tables() else {
        return;
    };
    let mut rows_read = |condition: &str| {
        let query = format!("select count(*), max(s), max(d), min(k) from big where {condition}");
        both.agrees(SPLIT_BYTES, &query);
        both.files.ran.borrow().counters[REDUCE_INPUT_RECORDS]
    };
    assert!(rows_read("v < 1000") >= 19_000);
    let rare = rows_read("v < 9");
    assert!(rare < 250, "{rare}");
    assert!(rows_read("v < 9 and id < 18432") < rare);
    assert!(rows_read("f > 100") < 250);
    // The division is watched for a remark, so the scan may not compute it.
    assert!(rows_read("id / 2 < 9") >= 20_000);
}

#[test]
fn scan_chooses_its_row_filter_by_row_groups_that_it_reads() {
    let Some(mut both) = tables() else {
        return;
    };
    both.files.slots = 2;
    let query = "select max(s), max(d), min(k) from big where id >= 2048 and v < 9";
    both.agrees(256 << 10, query);
    let rows_read = both.files.ran.borrow().counters[REDUCE_INPUT_RECORDS];
    assert!(rows_read < 250, "{rows_read}");
}

#[test]
fn filter_leaves_no_part_of_a_group_that_a_division_would_fail_for() {
    let Some(both) = tables() else {
        return;
    };
    let plan = |value: &str| {
        let groups = format!("(select k, {value} r from big group by k)");
        both.plan(
            SPLIT_BYTES,
            &format!("from few join {groups} using (k) where r > 1"),
        )
    };
    assert!(plan("sum(v)").contains("only k in"));
    assert!(!plan("sum(v) // sum(g)").contains("only k in"));
}

#[test]
fn rows_in_a_random_order_are_in_one_part_each() {
    let Some(Witnessed { mut files, .. }) = tables() else {
        return;
    };
    files.parts = 9;
    let query = "select id from 'big.parquet' order by random()";
    let lines = String::from_utf8(files.run_in(SPLIT_BYTES, query, "jsonl").unwrap()).unwrap();
    let distinct: BTreeSet<&str> = lines.lines().collect();
    assert_eq!((lines.lines().count(), distinct.len()), (20_000, 20_000));
}

#[test]
fn groups_that_pass_a_having_filter_the_other_side_of_a_join() {
    let Some(mut both) = tables() else {
        return;
    };
    both.files.memory_bytes = LITTLE_MEMORY_BYTES / 4;
    let query = "select id from big where k in (select k from big group by k having sum(v) > 1970) \
        order by id";
    assert!(
        both.plan(SPLIT_BYTES, query)
            .contains("only k in k of stage 2")
    );
    both.agrees(SPLIT_BYTES, query);
}

#[test]
fn table_that_is_used_twice_is_scanned_once_but_a_similar_one_is_not() {
    let Some(mut both) = tables() else {
        return;
    };
    let groups = |condition| format!("(select k, sum(v) n from big where {condition} group by k)");
    for (second, scans) in [("g < 5", 1), ("g < 6", 2)] {
        let (first, second) = (groups("g < 5"), groups(second));
        let query = format!(
            "select a.k, a.n, b.n from few join {first} a on a.k = few.k, {second} b \
            where b.k = few.n order by all"
        );
        let plan = both.plan(SPLIT_BYTES, &query);
        assert_eq!(plan.matches("mode=Partial").count(), scans, "{plan}");
        both.agrees(SPLIT_BYTES, &query);
    }
}

#[test]
fn sort_orders_long_and_short_keys_with_much_or_little_memory() {
    let Some(mut both) = tables() else {
        return;
    };
    let long = "remark, f nulls last, -id * 7919 % 100003 * 92233720368, s";
    both.agrees(SPLIT_BYTES, &format!("from big order by {long}, id"));
    for memory_bytes in [256 << 20, LITTLE_MEMORY_BYTES] {
        both.files.memory_bytes = memory_bytes;
        for keys in ["s desc, v nulls first", "repeat(s, g), d desc"] {
            both.agrees(SPLIT_BYTES, &format!("from big order by {keys}, id"));
        }
    }
}

#[test]
fn scans_that_skip_rows_keep_nulls_nan_and_ties() {
    let Some(mut both) = tables() else {
        return;
    };
    for rest in [
        "order by v desc nulls last, id limit 7",
        "order by v nulls first, id desc limit 30",
        "order by f desc nulls last, id desc limit 7",
        "where g = 3 order by f nulls last, id limit 7 offset 3",
        "order by -id limit 3",
        "where v = 17 order by id",
        "where f > 3 or f is null order by id",
        "where g <> 0 and id > 19900 order by id",
    ] {
        both.agrees(SPLIT_BYTES, &format!("from big {rest}"));
    }
    let renamed = "(select s, d, remark, id, v, other as g from big)";
    let nested = format!("from {renamed} order by v * g desc nulls last, v, id limit 7");
    both.agrees(SPLIT_BYTES, &nested);
    let drawn = "select count(*) between 9000 and 11000 from \
        (from big where random() < 0.5 + g * 0 order by id limit 15000) \
        where v + k + f <> 0 or true";
    both.agrees(SPLIT_BYTES, drawn);
}

#[test]
fn running_windows_go_on_from_batch_to_batch() {
    let Some(mut both) = tables() else {
        return;
    };
    let sums = "sum(v) over w, sum(f) over w, count(v) over w, count(*) over w";
    for (calls, window) in [
        ("rank() over w, dense_rank() over w", "order by g"),
        ("rank() over w", "partition by g order by f desc nulls last"),
        ("row_number() over w", "partition by f order by id"),
        (sums, "partition by k order by d"),
        // These peers fill more than two batches.
        (sums, "order by sign(id // 1000)"),
        (sums, "partition by g order by id rows unbounded preceding"),
    ] {
        let query = format!("select id, {calls} from big window w as ({window}) order by id");
        assert!(
            both.plan(SPLIT_BYTES, &query).contains("RunningWindowExec"),
            "{query}"
        );
        both.agrees(ONE_TASK, &query);
    }
    for query in [
        "select id, sum(v) filter (where g = 1) over (order by id) from big order by id",
        "select id from big qualify \
        row_number() over (partition by s order by v desc nulls last, id) \
        = 1 order by id",
        "select id from big qualify rank() over (partition by g order by v nulls last) <= 2 \
        order by id",
    ] {
        both.agrees(SPLIT_BYTES, query);
    }
}

#[test]
fn parts_of_a_result_follow_one_another_and_have_similar_sizes() {
    let Some(Witnessed { mut files, .. }) = tables() else {
        return;
    };
    for (split_bytes, parts, rest) in [
        (SPLIT_BYTES, 5, "order by f desc, s, id"),
        // Equal keys are divided too.
        (SPLIT_BYTES, 4, "order by id // 19000"),
        (
            SPLIT_BYTES,
            3,
            "where v > (select min(v) from big) order by v, id",
        ),
        (SPLIT_BYTES, 3, "order by d, id limit 9000"),
        (SPLIT_BYTES, 7, ""),
        (ONE_TASK, 3, "order by id desc"),
        (SPLIT_BYTES, 4, "where id < 2 order by id"),
        (SPLIT_BYTES, 2, "where id < 0 order by id"),
    ] {
        let query = format!("{VIEWS} select id from big {rest}");
        files.parts = 1;
        let whole = files.run_in(split_bytes, &query, "jsonl").unwrap();
        files.parts = parts;
        let joined = files.run_in(split_bytes, &query, "jsonl").unwrap();
        assert!(joined == whole, "{rest}");

        let rows = files.ran.borrow().result_rows.clone();
        let even = rows.iter().sum::<u64>() / u64::from(parts);
        assert_eq!(rows.len(), parts as usize, "{rest}");
        let is_even = |own: &u64| own.abs_diff(even) <= 1 + even / 10;
        assert!(rows.iter().all(is_even), "{rest}: {rows:?}");
    }
}
