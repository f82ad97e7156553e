//! Large limits, and limits over wide joins, give DuckDB's answers with less work.

use vivat_shared::attempt::counters::{REDUCE_INPUT_RECORDS, SHUFFLE_BYTES};

use super::witness::Witnessed;

const SPLIT_BYTES: u64 = 64 << 10;
/// With splits of this size, each task has several times the rows of a large limit.
const TWO_TASKS: u64 = 2 << 20;

fn table(rows: usize) -> Option<Witnessed> {
    let table = format!(
        "create table t as select range id, nullif(range // 2, range % 9) k, range % 7 g,
            nullif(range * 31 % 1009, 5) v, 'a text that is long ' || range % 500 s,
            case when range % 3 = 0 then range % 11 end rare, range % 13 a, range % 17 b
            from range({rows});
        copy t to 't.parquet' (row_group_size 4096)"
    );
    Witnessed::new(&table, "create view t as from 't.parquet';")
}

#[test]
fn large_limit_keeps_the_best_rows_and_lets_the_scan_skip_others() {
    let Some(mut both) = table(120_000) else {
        return;
    };
    both.files.slots = 2;
    for order in ["v desc nulls first", "g", "rare nulls first", "s desc"] {
        let query = format!("from t order by {order}, id desc limit 9 offset 10000");
        both.agrees(TWO_TASKS, &query);
    }

    both.agrees(TWO_TASKS, "from t order by k, id limit 9 offset 10000");
    let rows_read = both.files.ran.borrow().counters[REDUCE_INPUT_RECORDS];
    assert!(rows_read < 100_000, "{rows_read}");

    // Twice the limit does not fit here, so the heap takes over.
    both.files.memory_bytes = 8 << 20;
    both.agrees(TWO_TASKS, "from t order by k, id limit 9 offset 10000");
}

#[test]
fn limit_over_a_large_join_shuffles_only_the_keys_of_other_rows() {
    let Some(mut both) = table(20_000) else {
        return;
    };
    both.files.memory_bytes = 8 << 20;
    let items = "x.*, y.k yk, y.g yg, y.v yv, y.s ys, y.rare yr, y.a ya, y.b yb";
    let join = format!("{items} from t x join t y on x.k = y.id");

    let [with_rule, without] = ["on", "off"].map(|switch| {
        let rules = format!("/* rules: keys-first={switch} */");
        let query = format!("select {rules} {join} order by yv, x.id limit 5 offset 3");
        both.agrees(SPLIT_BYTES, &query);
        both.files.ran.borrow().counters[SHUFFLE_BYTES]
    });
    assert!(with_rule < without, "{with_rule} {without}");

    let any_rows = format!("select {join} limit 5 offset 4");
    assert!(both.plan(SPLIT_BYTES, &any_rows).contains("keys-first: "));
    let forced = format!("select /* rules: all=always */ count(k) from ({any_rows})");
    both.agrees(SPLIT_BYTES, &forced);

    for unchanged in [
        format!("select {join} order by random() limit 5"),
        format!("select {join} limit 5000"),
        format!("select {items} from t x full join t y on x.k = y.id limit 5"),
        format!("select {items} from t x join t y on x.k is not distinct from y.k limit 5"),
    ] {
        let plan = both.plan(SPLIT_BYTES, &unchanged);
        assert!(!plan.contains("keys-first"), "{plan}");
    }
}

#[test]
fn best_rows_of_a_wide_table_are_found_before_their_other_columns_are_read() {
    let Some(mut both) = table(20_000) else {
        return;
    };
    let all = "select /* rules: keys-first=always */ * from t";
    for order in [
        "v",
        "v desc nulls first",
        "s desc",
        "rare",
        "rare nulls first",
    ] {
        for condition in ["true", "g = 3", "id < 4", "id < 0"] {
            let query = format!("{all} where {condition} order by {order}, id limit 5 offset 2");
            both.agrees(SPLIT_BYTES, &query);
        }
    }
    let plan = both.plan(SPLIT_BYTES, &format!("{all} order by v limit 5"));
    assert!(plan.contains("keys-first: the first rows of t"), "{plan}");
    let of_small_table = both.plan(SPLIT_BYTES, "from t order by v limit 5");
    assert!(!of_small_table.contains("keys-first"), "{of_small_table}");
}
