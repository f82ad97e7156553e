//! The keys of stages, and the joins with which a plan keeps its stages when memory was short.

use std::collections::BTreeSet;

use vivat_shared::attempt::counters::REDUCE_SPILLED_BYTES;
use vivat_shared::stage::ReplanReason;
use vivat_testkit::seeds::sample;

use super::Files;

const SPLIT_BYTES: u64 = 1 << 10;
const JOIN: &str = "select max(a.v + b.v) m from 'a.csv' a full join 'b.csv' b using (k)";

/// Returns rows whose keys repeat, and are sometimes null.
fn table(rows: u32, step: u32) -> String {
    let mut text = "k,v,price\n".to_owned();
    for row in 0..rows {
        let key = if row % 97 == 0 {
            String::new()
        } else {
            (row / 2 * step).to_string()
        };
        text += &format!("{key},{},${row}\n", row % 7);
    }
    text
}

fn tables(rows: u32) -> Files {
    Files::new(&[("a.csv", &table(rows, 2)), ("b.csv", &table(rows + 9, 3))])
}

/// Returns the keys of the last plan of a query.
fn keys(files: &Files, query: &str) -> BTreeSet<u64> {
    files.answer(SPLIT_BYTES, query);
    let ran = files.ran.borrow();
    let keys = BTreeSet::from_iter(ran.keys.last().unwrap().iter().copied());
    assert_eq!(keys.len(), ran.stages.len(), "{query}");
    keys
}

#[test]
fn first_shortage_of_memory_changes_no_key() {
    let mut files = tables(3_000);
    files.save("c.parquet", "parquet", "from 'b.csv'");
    files.parts = 2;
    for query in [
        JOIN,
        "select k, a.price, now() from 'a.csv' a join 'c.parquet' c using (k) \
         where c.v = 1 order by 1",
        "select upper(price), count(*) from 'a.csv' \
         where v > (select avg(v) from 'b.csv') group by 1",
        "select sum(price) from 'a.csv' join (values (1), (2)) t(v) using (v)",
        "select max(r) from (select random() r from 'c.parquet') union all \
         select max(r) from (select random() r from 'c.parquet') union all \
         select max(r) from (select random() r from 'c.parquet')",
    ] {
        files.reasons.clear();
        let first = keys(&files, query);
        files.reasons.push(ReplanReason::OutOfMemory);
        assert_eq!(keys(&files, query), first, "{query}");
    }
}

#[test]
fn key_follows_the_own_tables_the_time_and_the_partitions() {
    let mut files = tables(3_000);
    let first = keys(&files, JOIN);
    files.put("b.csv", table(3_010, 3));
    assert_eq!(keys(&files, JOIN).intersection(&first).count(), 1);
    files.slots += 1;
    assert!(keys(&files, JOIN).is_disjoint(&first));
    files.slots -= 1;
    files.now_ns += 1;
    assert!(keys(&files, JOIN).is_disjoint(&first));
}

#[test]
fn join_that_merges_its_sides_gives_the_rows_of_the_hash_join() {
    let mut files = tables(24_000);
    // With such wide keys the sorts of a merge spill, which shows that it has run.
    let columns = "k::decimal(60, 0) k, k n, v";
    let sides =
        format!("with a as (select {columns} from 'a.csv'), b as (select {columns} from 'b.csv')");
    let sums = format!("{sides} select count(*), count(a.k), sum(a.n * a.v)");
    let partner = "exists (from b where a.k = b.k and a.v < b.v)";
    let joins = ["", "left", "right", "full"]
        .map(|kind| format!("{sums}, sum(b.v) from a {kind} join b on a.k = b.k and a.v < b.v"));
    let others = [
        format!("{sums} from a where {partner}"),
        format!("{sums} from a where not {partner}"),
        format!("{sums} from a where v = 3 or {partner}"),
        format!("{sums} from a join b on a.k is not distinct from b.k"),
        format!("{sides} select count(*) from (select k from a join b using (k) limit 5)"),
    ];
    for query in sample(joins.iter().chain(&others), 1) {
        (files.memory_bytes, files.reasons) = (256 << 20, Vec::new());
        let hashed = files.answer(super::ONE_TASK, query);
        // A third of a side is too large for a hash table in this memory.
        (files.memory_bytes, files.reasons) = (2 << 20, vec![ReplanReason::OutOfMemory]);
        assert_eq!(files.answer(64 << 10, query), hashed, "{query}");
        assert_eq!(files.ran.borrow().reasons.len(), 1, "{query}");
        let spilled_bytes = files.ran.borrow().counters[REDUCE_SPILLED_BYTES];
        assert!(spilled_bytes > 0, "{query}");
    }

    // Without room for spills, the next plan has smaller partitions.
    let expected = files.answer(64 << 10, &joins[0]);
    files.disk_bytes = 0;
    assert_eq!(files.answer(64 << 10, &joins[0]), expected);
    assert_eq!(files.ran.borrow().reasons[1..], [ReplanReason::DiskFull]);
}
