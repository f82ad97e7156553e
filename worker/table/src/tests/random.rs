//! Seeded random queries give the same rows in many tasks as DataFusion gives in one.

use vivat_testkit::dice::Dice;
use vivat_testkit::seeds::of_simulation;

use super::{Files, ONE_TASK};

/// `VIVAT_SEEDS` sets another number, and `VIVAT_FIRST_SEED` the first.
const SEEDS: u64 = 12;
const QUERIES: usize = 10;
/// Every table and every subquery has these columns.
const COLUMNS: &str = "k, v, s";
const TABLES: [&str; 5] = ["a.csv", "b.jsonl", "c.parquet", "d.csv", "empty.parquet"];

struct Writer(Dice);

impl Writer {
    fn one<'w>(&mut self, words: &[&'w str]) -> &'w str {
        self.0.pick(words).unwrap()
    }

    fn table(&mut self, rows: u64) -> String {
        let mut row = |_| {
            let key = self.one(&["", "0", "1", "2", "3", "5", "8", "13", "21"]);
            let text = self.one(&["", "ash", "elm", "a text of more than twelve bytes"]);
            format!("{key},{},{text}\n", self.0.between(0, 30))
        };
        let rows: String = (0..rows).map(&mut row).collect();
        format!("k,v,s\n1,1,oak\n{rows}")
    }

    fn condition(&mut self, depth: u64) -> String {
        let (number, other) = (self.0.between(0, 30), self.query(depth));
        match self.0.between(0, 7) {
            0 => format!("k in (select k from ({other}))"),
            1 => format!(
                "v not in (select {} from ({other}))",
                self.one(&["k", "v + 9"])
            ),
            2 => format!("exists (select 1 from ({other}) i where i.k = o.k and i.v > o.v)"),
            3 => format!("not exists (select 1 from ({other}) i where i.v = o.k)"),
            4 => format!("v > (select min(v) from ({other}))"),
            5 => format!("v <= (select sum(v) from ({other}) i where i.k = o.k)"),
            6 => format!("k = {}", number % 4),
            _ => format!("v < {number} or s is null"),
        }
    }

    fn query(&mut self, depth: u64) -> String {
        let Some(depth) = depth.checked_sub(1) else {
            return format!("select {COLUMNS} from '{}'", self.one(&TABLES));
        };
        let (input, shallow) = (self.query(depth), self.0.between(0, depth));
        match self.0.between(0, 8) {
            0 | 1 => {
                let kind = self.one(&["inner", "left", "right", "full"]);
                let on = self.one(&[
                    "x.k = y.k and x.v < y.v",
                    "x.v = y.v",
                    "x.v + 25 < y.v",
                    "x.s = y.s and x.k = y.k",
                ]);
                let other = self.query(shallow);
                format!("select x.k, y.v, x.s from ({input}) x {kind} join ({other}) y on {on}")
            }
            2 => format!(
                "select {COLUMNS} from ({input}) o where {}",
                self.condition(shallow)
            ),
            3 => {
                let sum = self.one(&["sum(v)", "count(distinct v)", "count(*)", "max(v)"]);
                let groups = self.one(&["k, s", "rollup (k, s)"]);
                format!("select k, {sum} v, s from ({input}) group by {groups}")
            }
            4 => {
                let call = self.one(&["sum(v)", "count(*)", "rank()", "min(v)"]);
                let over = self.one(&[
                    "partition by k order by v",
                    "order by v",
                    "partition by s, k",
                ]);
                format!("select k, cast({call} over ({over}) as bigint) v, s from ({input})")
            }
            5 => {
                let (rows, skipped) = (self.0.between(0, 40), self.0.between(0, 3));
                format!(
                    "select * from ({input}) order by v desc, k, s limit {rows} offset {skipped}"
                )
            }
            6 => format!("select distinct {COLUMNS} from ({input})"),
            _ => {
                let how = self.one(&["union all", "union", "intersect", "except"]);
                format!("({input}) {how} ({})", self.query(shallow))
            }
        }
    }
}

#[test]
fn random_queries_give_the_same_rows_in_many_tasks_as_in_one() {
    let (mut queries, mut divided, mut with_rows) = (0, 0, 0);
    for seed in of_simulation(SEEDS) {
        let mut writer = Writer(Dice::new(seed));
        let mut files = Files::new(&[("a.csv", &writer.table(60)), ("d.csv", &writer.table(3))]);
        for (name, format, rows) in [("b.jsonl", "jsonl", 25), ("c.parquet", "parquet", 40)] {
            files.put("rows.csv", writer.table(rows));
            files.save(name, format, "select * from 'rows.csv'");
        }
        files.save(
            "empty.parquet",
            "parquet",
            "select * from 'd.csv' where false",
        );
        for _ in 0..QUERIES {
            let depth = writer.0.between(1, 3);
            let query = format!("select * from ({}) order by {COLUMNS}", writer.query(depth));
            files.memory_bytes = 256 << 20;
            // DataFusion cannot plan every correlated subquery.
            let Ok(expected) = files.run_in(ONE_TASK, &query, "csv") else {
                continue;
            };
            let expected = String::from_utf8(expected).unwrap();
            // With little memory, tables are hashed that would otherwise be broadcast.
            files.memory_bytes = *writer.0.pick(&[256 << 20, 4 << 20]).unwrap();
            let split_bytes = *writer.0.pick(&[16, 200, 2_000]).unwrap();
            let found = files.answer(split_bytes, &query);
            assert_eq!(
                found,
                expected.trim_end().replace('\n', "|"),
                "seed {seed}: {query}"
            );
            queries += 1;
            divided += usize::from(files.ran.borrow().tasks.len() > 1);
            with_rows += usize::from(found.contains('|'));
        }
    }
    let all = of_simulation(SEEDS).count() * QUERIES;
    assert!(
        queries * 10 > all * 9,
        "{queries} of {all} could be planned"
    );
    assert!(
        divided * 2 > all && with_rows * 2 > all,
        "{divided}, {with_rows} of {all}"
    );
}
