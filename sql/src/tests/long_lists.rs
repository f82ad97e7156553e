//! After memory was short, `unnest` gets long lists in pieces, and gives the same rows.

use vivat_shared::stage::ReplanReason;

use super::ONE_TASK;
use super::witness::Witnessed;

/// The lists are null, empty, short, just as long as a tiny batch, and longer.
const TABLES: &str = "
    create table t as select id, range(n) a, range(100, 100 + m) b
        from (values (1, 40, 3), (2, null, 33), (3, 0, 0), (4, 2, null), (5, 16, 17), (6, 32, 0),
            (7, null, null), (8, 1, 1)) v(id, n, m);
    copy t to 't.parquet'";
const VIEWS: &str = "create view t as from 't.parquet';";

#[test]
fn lists_that_are_cut_give_the_rows_of_duckdb() {
    let Some(mut both) = Witnessed::new(TABLES, VIEWS) else {
        return;
    };
    both.files.reasons = vec![ReplanReason::OutOfMemory; 4];
    for query in [
        "select id, unnest(a) x from t order by all",
        "select id, unnest(a) x, unnest(b) y, len(a) from t order by all",
        "select id, x, y from t, unnest(a) u(x), unnest(b) v(y) order by all",
    ] {
        both.agrees(ONE_TASK, query);
    }
    let large = "select id, unnest(arrow_cast(a, 'LargeList(Int64)')) x from t order by all";
    let [small, large] = ["select id, unnest(a) x from t order by all", large].map(|query| {
        both.files
            .rows(ONE_TASK, &format!("{VIEWS} {query}"))
            .unwrap()
    });
    assert_eq!(small, large);

    let plan = both.plan(ONE_TASK, "analyze select unnest(a) from t");
    assert!(plan.contains("CutListsExec"), "{plan}");
}
