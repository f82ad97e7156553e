//! The work of a query follows its data, and not the number of its tasks. These tests count bytes,
//! gathers and rows in plans for 4 and for 64 slots. DuckDB gives the answers.

use std::sync::atomic::Ordering;

use vivat_testkit::seeds::sample;

use super::StageRun;
use super::witness::Witnessed;

const SPLIT_BYTES: u64 = 16 << 10;

/// In `sales`, `nulls` is null in 30 % of the rows, and `hot` is 7 in as many. Those of `hot` are
/// all in ten neighbouring files. `items` lacks some keys of both, has 7 twice, and has others.
const TABLES: &str = "
    create table sales as select range id, (hash(range) % 40000)::int item,
        if(range % 10 < 3, null, item) nulls, if(range // 20480 = 1, 7, item) hot,
        (hash(range, 1) >> 8)::bigint noise from range(65536);
    create table items as select if(range = 8, 7, nullif(range, 9))::int item, range % 50 kind,
        (hash(range, 2) >> 40)::bigint weight from range(1, 45000) where range % 11 > 0;
    copy sales to 'sold' (format parquet, row_group_size 2048, row_groups_per_file 1);
    copy items to 'items.parquet' (row_group_size 2048)";
const VIEWS: &str = "create view sales as from 'sold'; create view items as from 'items.parquet';";

fn tables(slots: u32) -> Option<Witnessed> {
    let mut both = Witnessed::new(&format!("set threads = 1; {TABLES}"), VIEWS)?;
    both.files.slots = slots;
    Some(both)
}

impl StageRun {
    fn read_bytes(&self) -> u64 {
        self.read.bytes.load(Ordering::Relaxed)
    }

    /// Returns the rows of its largest task, divided by those of the median one.
    fn skew(&self) -> f64 {
        let mut rows = self.rows.clone();
        rows.sort_unstable();
        rows[rows.len() - 1] as f64 / rows[rows.len() / 2].max(1) as f64
    }
}

#[test]
fn exchange_reads_little_more_than_was_written_in_a_few_gathers_for_each_task() {
    for slots in [4, 64] {
        let Some(mut both) = tables(slots) else {
            return;
        };
        both.agrees(
            SPLIT_BYTES,
            "select count(*) from (select distinct item, noise from sales)",
        );
        let ran = both.files.ran.borrow();
        let grouping = &ran.stages[1];
        assert!(ran.tasks[1] >= slots, "{ran:?}");
        assert!(
            grouping.read_bytes() * 2 <= grouping.input_bytes * 3,
            "{ran:?}"
        );
        let gathers = grouping.read.gathers.load(Ordering::Relaxed);
        assert!(gathers <= 5 * u64::from(ran.tasks[1]), "{ran:?}");
    }
}

#[test]
fn table_is_broadcast_to_few_tasks_and_shuffled_for_many() {
    let query = "select sum(weight)::bigint, min(noise) from sales join items using (item)";
    let read_bytes = [(4, "CollectLeft"), (64, "Partitioned")].map(|(slots, mode)| {
        let mut both = tables(slots)?;
        let plan = both.plan(SPLIT_BYTES, query);
        assert!(
            plan.contains(&format!("HashJoinExec: mode={mode}")),
            "{plan}"
        );
        both.agrees(SPLIT_BYTES, query);
        Some(
            both.files
                .ran
                .borrow()
                .stages
                .iter()
                .map(StageRun::read_bytes)
                .sum::<u64>(),
        )
    });
    if let [Some(few), Some(many)] = read_bytes {
        assert!(many <= 2 * few, "{read_bytes:?}");
    }
}

#[test]
fn broadcast_that_is_larger_than_its_estimate_gets_fewer_tasks() {
    let Some(mut both) = tables(64) else {
        return;
    };
    // Each condition is estimated to keep a fifth of the rows.
    let all = "(from (from (from items where abs(kind) >= 0 limit 50000) \
        where abs(kind) < 99 limit 50000) where abs(kind) <> 77)";
    let query =
        format!("select sum(weight)::bigint, min(noise) from sales join {all} using (item)");
    assert!(both.plan(SPLIT_BYTES, &query).contains("mode=CollectLeft"));
    both.agrees(SPLIT_BYTES, &query);
    let ran = both.files.ran.borrow();
    let joining = &ran.stages[ran.stages.len() - 2].rows;
    let working = joining.iter().filter(|rows| **rows > 0).count();
    assert!(joining.len() >= 16, "{joining:?}");
    assert_eq!(working, 5, "{joining:?}");
}

#[test]
fn join_builds_its_table_from_the_side_that_has_turned_out_smaller() {
    // By the estimates, the first keeps few rows and the second a fifth. Both are wrong.
    let many = "(from (from (from items where abs(kind) >= 0 limit 50000) \
        where abs(kind) < 99 limit 50000) where abs(kind) <> 77) i";
    let few = "(select nulls item, min(id) id from sales where id % 501 < 2 group by 1) s";
    let sums = "count(*), count(s.id), count(i.item), sum(s.id)::bigint, sum(weight)::bigint";
    let partner = |table: &str| format!("exists (from {table} where i.item = s.item)");
    let mut queries: Vec<String> = ["inner", "left", "right", "full"]
        .map(|kind| format!("select {sums} from {few} {kind} join {many} on s.item = i.item"))
        .into();
    for test in ["", "not", "id < 9 or"] {
        let condition = partner(many);
        queries.push(format!(
            "select count(*), min(id) from {few} where {test} {condition}"
        ));
    }
    for test in ["", "not", "kind = 9 or"] {
        let condition = partner(few);
        queries.push(format!(
            "select count(*), min(weight) from {many} where {test} {condition}"
        ));
    }
    let Some((mut narrow, mut wide)) = tables(4).zip(tables(64)) else {
        return;
    };
    for query in sample(&queries, 0) {
        narrow.agrees(SPLIT_BYTES, query);
    }

    // Here the smaller side has a frequent key.
    let hot = "(select hot item, id from sales where id % 16 = 0) s";
    for kind in ["inner", "left"] {
        let query = format!("select {sums} from {hot} {kind} join items i on s.item = i.item");
        wide.agrees(SPLIT_BYTES, &query);
    }

    // Each of two tasks keeps the order of the side that probes, and only the items have one.
    let Some(both) = tables(2) else {
        return;
    };
    let query = format!("select i.item, id from {few} join {many} on s.item = i.item");
    let plan = both.plan(SPLIT_BYTES, &query);
    let (_, after_build_side) = plan.split_once("all of stage").expect(&plan);
    let is_probed = after_build_side.contains("its partitions of stage");
    assert!(is_probed, "{plan}");
    let rows = both
        .files
        .run_in(SPLIT_BYTES, &format!("{VIEWS} {query}"), "csv");
    let items: Vec<u32> = String::from_utf8(rows.unwrap())
        .unwrap()
        .lines()
        .filter_map(|line| line.split(',').next()?.parse().ok())
        .collect();
    let sorted_runs = items.chunk_by(|item, next| item <= next).count();
    assert!(items.len() > 50 && sorted_runs <= 2, "{items:?}");
}

#[test]
fn keys_are_collected_once_and_filter_the_scan_of_many_tasks() {
    let Some(mut both) = tables(64) else {
        return;
    };
    let query =
        "select count(*), min(noise) from sales join items using (item) where abs(kind) = 3";
    let plan = both.plan(SPLIT_BYTES, query);
    assert!(
        plan.contains("Stage 2: one task|  the keys item of stage 1"),
        "{plan}"
    );
    both.agrees(SPLIT_BYTES, query);
    let ran = both.files.ran.borrow();
    let joined: u64 = ran.stages[3].rows.iter().sum();
    assert!(ran.tasks[2] >= 32 && joined < 65_536 / 10, "{ran:?}");

    // The collector reads no rows, and only the first task of a process reads its set.
    let [items, keys, sales] = [0, 1, 2].map(|stage: usize| &ran.stages[stage]);
    assert!(keys.read_bytes() * 4 < items.written_bytes, "{ran:?}");
    assert_eq!(sales.read_bytes(), keys.written_bytes, "{ran:?}");
}

#[test]
fn short_list_of_not_in_is_broadcast_with_its_nulls() {
    let Some(mut both) = tables(4) else {
        return;
    };
    // The second list has a null, and the third is empty.
    for kind in [3, 9, 77] {
        let query = format!(
            "select count(*) from sales \
            where nulls not in (select item from items where abs(kind) = {kind})"
        );
        let plan = both.plan(SPLIT_BYTES, &query);
        assert!(
            plan.contains("Stage 2") && !plan.contains("in one task"),
            "{plan}"
        );
        both.agrees(SPLIT_BYTES, &query);
    }
}

#[test]
fn frequent_key_is_split_where_the_kind_of_join_allows_it() {
    let Some(mut both) = tables(64) else {
        return;
    };
    let sums =
        "count(*), count(s.id), count(i.item), sum(s.id)::bigint, sum(weight)::bigint, min(noise)";
    let join = |kind: &str, key: &str| {
        format!("select {sums} from sales s {kind} join items i on s.{key} = i.item")
    };
    let partner = "exists (from items i where i.item = s.hot)";
    let of_sales =
        |condition: String| format!("select count(*), min(noise) from sales s where {condition}");
    let of_items = |not: &str| {
        format!(
            "select count(*), sum(kind)::bigint from items i where {not} \
            exists (from sales s where s.hot = i.item and noise <> weight)"
        )
    };
    let mut wrong = Vec::new();
    let cases = [
        (join("left", "nulls"), true),
        (join("left", "hot"), true),
        (join("inner", "hot"), true),
        (of_sales(partner.to_owned()), true),
        (of_sales(format!("not {partner}")), true),
        (of_sales(format!("{partner} or id < 9")), true),
        (join("right", "hot"), false),
        (join("full", "nulls"), false),
        (of_items(""), false),
        (of_items("not"), false),
        // Each task might find another first row.
        (
            "select count(*), min(noise) from sales s join (select item, \
                row_number() over (partition by item order by kind) n from items) i \
                on s.hot = i.item and n + s.id % 2 < 2"
                .to_owned(),
            false,
        ),
        // The groups above the join need whole partitions.
        (
            "select max(n), min(m) from (select count(*) n, min(noise) m from sales s \
            join items i on s.hot = i.item group by s.hot)"
                .to_owned(),
            false,
        ),
    ];
    for (query, is_split) in sample(cases, 0) {
        both.agrees(SPLIT_BYTES, &query);
        let ran = both.files.ran.borrow();
        let joining = ran
            .stages
            .iter()
            .max_by_key(|stage| stage.input_bytes)
            .unwrap();
        if (joining.skew() <= 4.0) != is_split {
            wrong.push(format!("{query}: {:?}", joining.rows));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn sort_into_many_parts_reads_each_row_once_and_keeps_the_order() {
    let query = "select * from 'sold' order by hot desc, id % 2";
    let Some(Witnessed { mut files, .. }) = tables(64) else {
        return;
    };
    let whole = files.run_in(SPLIT_BYTES, query, "jsonl").unwrap();
    files.parts = 64;
    assert!(files.run_in(SPLIT_BYTES, query, "jsonl").unwrap() == whole);

    let ran = files.ran.borrow();
    let sorting = &ran.stages[3];
    assert_eq!(sorting.rows.iter().sum::<u64>(), 65_536);
    assert!(sorting.skew() < 1.3, "{:?}", sorting.rows);
    assert!(
        sorting.read_bytes() * 2 <= ran.stages[2].written_bytes * 3,
        "{ran:?}"
    );
}

#[test]
fn files_that_a_scan_skips_do_not_count_for_its_size() {
    let files = "copy (select range id, range // 50 d from range(5000)) to 'days' \
        (format parquet, partition_by d); \
        copy (select range id from range(1000)) to 'other.parquet'";
    let Some(both) = Witnessed::new(files, "") else {
        return;
    };
    // The smaller side builds the hash table, and comes first.
    let builds = |condition: &str| {
        let query = format!(
            "select count(*) from 'days' a, 'other.parquet' b where a.id = b.id and {condition}"
        );
        let plan = both.plan(super::ONE_TASK, &query);
        plan.find("days") < plan.find("other.parquet")
    };
    assert_eq!(["true", "d = 3"].map(builds), [false, true]);
}
