//! Lets every pair of types meet in every place, beside DuckDB. The answer is equal, refused, or a
//! difference that the manual lists.

use datafusion::arrow::util::display::array_value_to_string;
use datafusion::common::Result;
use datafusion::prelude::SessionContext;
use vivat_testkit::seeds::sample;

use super::witness::{DuckDb, lines};
use crate::dialect::coercion::coerce;
use crate::plan::session::session;
use crate::tuning::{PlanContext, Tuning};

/// Values that lie so close together that a lossy cast shows.
const COLUMNS: [(&str, &str, [&str; 3]); 14] = [
    ("flag", "boolean", ["false", "true", "true"]),
    ("whole", "bigint", ["0", "2", "10"]),
    ("ranked", "bigint unsigned", ["1", "2", "9"]),
    ("tenths", "decimal(9, 1)", ["0", "2.5", "10"]),
    ("cents", "decimal(9, 2)", ["0.04", "2.49", "10"]),
    ("single", "float", ["0", "2.5", "9.75"]),
    ("tiny", "double", ["1e-20", "2.49", "10"]),
    ("digits", "varchar", ["0", "3", "9"]),
    ("dated", "date", ["1970-01-01", "2024-02-01", "9999-12-31"]),
    (
        "naive",
        "timestamp(6)",
        ["1970-01-01", "2024-02-01 10:00:00", "9999-12-31"],
    ),
    (
        "zoned",
        "timestamptz(6)",
        ["1970-01-01", "2024-02-01 10:00:00+09", "2024-02-01"],
    ),
    ("clock", "time", ["00:00:00", "10:00:00", "23:00:00"]),
    ("lasts", "interval", ["1 hour", "24 hours", "50 hours"]),
    ("waits", "interval", ["1 hour", "1 day", "2 days"]),
];
const LITERALS: [&str; 8] = [
    "null",
    "2",
    "2.49",
    "'9'",
    "'2.49'",
    "'2024-02-01'",
    "'true'",
    "'1 day'",
];

/// Ranks show the type of a result, whatever its print.
const PLACES: [&str; 16] = [
    "select $a = $b, $a < $b from t",
    "select $a is distinct from $b from t",
    "select $a between $b and $b from t",
    "select $a in ($b, $b) from t",
    "select case $a when $b then id end from t",
    "select nullif($a, $b) is null from t",
    "select id from t where $a in (select $b from t)",
    "select count(*) from (select $a from t intersect select $b from t)",
    "select count(*) from (select $a k from t) x join (select $b k from t) y using (k)",
    "select id, rank() over (order by k) \
     from (select id, $a k from t union all select 9, $b from t)",
    "select id, k > $a, rank() over (order by k) \
     from (select *, case id when 2 then $a else $b end k from t)",
    "select id, rank() over (order by coalesce($a, $b)) from t",
    "select id, rank() over (order by ifnull($a, $b)) from t",
    "select greatest($a, $b) = $a from t",
    "select id, k = $b from (select *, lag($a, 1, $b) over (order by id) k from t)",
    "select id, count(*) over (order by $a range $b preceding) from t",
];

/// Returns true for the differences that the manual lists.
fn is_documented(place: &str, first: &str, second: &str) -> bool {
    let is_rounded_by_duckdb = ["whole", "ranked", "tenths"].contains(&first)
        && (second == "'2.49'" || (second == "2.49" && place.contains("lag(")));
    let orders_intervals = ["lasts", "waits"].contains(&first)
        && (place.contains("rank()") || place.contains("greatest("));
    let has = |name: &str| first == name || second == name;
    let has_text = has("digits") || second.starts_with('\'');
    let has_time = ["dated", "naive", "zoned", "clock"].into_iter().any(has);
    let casts_rows_of_text =
        has_text && (place.contains("intersect") || (has_time && place.contains("union")));
    let gives_texts = place.contains("ifnull") && (has("flag") || (has("clock") && has_text));
    is_rounded_by_duckdb || orders_intervals || casts_rows_of_text || gives_texts
}

/// The last row is null throughout.
fn create_table() -> String {
    let row = |id: usize| {
        let cells = COLUMNS.map(|(name, data_type, values)| {
            let value = values
                .get(id)
                .map_or("null".to_owned(), |text| format!("'{text}'"));
            format!("cast({value} as {data_type}) as {name}")
        });
        format!("select {id} as id, {}", cells.join(", "))
    };
    format!(
        "create table t as {}",
        [0, 1, 2, 3].map(row).join(" union all ")
    )
}

/// Runs a query without files and stages, which would take most of the time.
async fn sorted_rows(session: &SessionContext, query: &str) -> Result<Vec<String>> {
    let plan = coerce(session.state().create_logical_plan(query).await?)?;
    let mut rows = Vec::new();
    for batch in session.execute_logical_plan(plan).await?.collect().await? {
        for row in 0..batch.num_rows() {
            let texts = batch
                .columns()
                .iter()
                .map(|column| array_value_to_string(column, row));
            rows.push(
                texts
                    .map(|text| text.ok().filter(|text| !text.is_empty()))
                    .collect(),
            );
        }
    }
    let mut rows = lines(rows);
    rows.sort();
    Ok(rows)
}

#[tokio::test]
async fn types_that_meet_give_the_answer_of_duckdb_or_none() {
    let directory = tempfile::tempdir().unwrap();
    let Some(mut duckdb) = DuckDb::start(directory.path()) else {
        return;
    };
    let table = create_table();
    let tuning = Tuning::new(PlanContext {
        input_bytes: 0,
        split_bytes: super::ONE_TASK,
        memory_bytes: 256 << 20,
        slots: 1,
        partitions: None,
        reasons: &[],
    });
    let session = session(tuning).unwrap();
    session.sql(&table).await.unwrap();
    let table = table
        .replace("bigint unsigned", "ubigint")
        .replace("tz(6)", "tz");
    duckdb.run(&table).unwrap();

    let names = COLUMNS.map(|(name, ..)| name);
    let pairs = names.iter().flat_map(|first| {
        names
            .iter()
            .chain(&LITERALS)
            .map(move |second| (*first, *second))
    });
    let (mut wrong, mut equal, mut refused) = (Vec::new(), 0, 0);
    for (turn, (first, second)) in pairs.enumerate() {
        // A ninth of the places, because all take a minute.
        for place in sample(sample(PLACES, turn), turn / 3) {
            let query = place.replace("$a", first).replace("$b", second);
            let Ok(mut expected) = duckdb.run(&query) else {
                continue;
            };
            expected.sort();
            match sorted_rows(&session, &query).await {
                Ok(found) if found == expected => equal += 1,
                Ok(_) if is_documented(place, first, second) => {}
                Ok(found) => wrong.push(format!("{query}\n  {found:?}, not {expected:?}")),
                Err(_) => refused += 1,
            }
        }
    }

    println!("{equal} equal, {refused} refused");
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert!(equal > refused * 2);
}
