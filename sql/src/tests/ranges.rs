//! Range joins and distinct counts stay within a slot's memory. `ranges.slt` and `groups.slt`
//! have their other cases.

use vivat_shared::attempt::counters::REDUCE_SPILLED_BYTES;
use vivat_testkit::seeds::runs_all_cases;

use super::ONE_TASK;
use super::witness::Witnessed;

const TABLES: &str = "
    create table a as select range id, nullif(range * 7919 % 50021, 7919) x from range(20000);
    create table b as select range id, range * 3 low, range * 3 + range % 5 - 1 high
        from range(18000);
    copy a to 'a.parquet'; copy b to 'b.parquet'";
const VIEWS: &str = "create view a as from 'a.parquet'; create view b as from 'b.parquet';";

#[track_caller]
fn agrees_and_spills(both: &mut Witnessed, query: &str) {
    both.agrees(ONE_TASK, query);
    let ran = both.files.ran.borrow();
    assert!(ran.counters[REDUCE_SPILLED_BYTES] > 0, "{query}");
    assert_eq!(ran.reasons, [], "{query}");
}

#[test]
fn range_join_whose_sides_do_not_fit_emits_each_row_once() {
    let Some(mut both) = Witnessed::new(TABLES, VIEWS) else {
        return;
    };
    both.files.memory_bytes = 2 << 20;
    let mut queries = vec![
        "select count(*), count(a.id), count(b.id), sum(a.id * b.id)::bigint
            from a full join b on x between low and high",
        "select count(*), sum(id)::bigint from b where not exists (from a where x > high)",
    ];
    if runs_all_cases() {
        queries.push(
            "select count(*), sum(id)::bigint from a where exists (from b where x > low + 9000)",
        );
    }
    for query in queries {
        agrees_and_spills(&mut both, query);
    }
}

#[test]
fn distinct_values_of_a_group_are_counted_once_across_spills() {
    let Some(mut both) = Witnessed::new(TABLES, VIEWS) else {
        return;
    };
    both.files.memory_bytes = 6 << 20;
    let query = "select /* rules: distinct-pairs=always */ sum(k * m)::bigint, sum(k * n)::bigint
        from (select i % 30011 k, count(distinct 'text ' || i // 7 % 4) m, count(distinct i % 3) n
            from range(130000) r(i) group by k)";
    agrees_and_spills(&mut both, query);
}
