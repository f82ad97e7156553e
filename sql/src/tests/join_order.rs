//! The order of joins follows estimates that are near the truth. `joins.slt` has its other cases.

use vivat_testkit::seeds::runs_all_cases;

use super::witness::DuckDb;
use super::{Files, ONE_TASK};

const TABLES: [(&str, &str); 4] = [
    ("cities", "i city_id, 'city ' || i city from range(5)"),
    ("buyers", "i buyer_id, i % 5 buyer_city from range(2000)"),
    ("shops", "i shop_id, i // 100 shop_city from range(500)"),
    (
        "sales",
        "i sale_id, i * 7 % 2000 buyer, nullif(i * 11 % 499, 3) shop, i % 9 price from range(6000)",
    ),
];
/// As written, this joins each buyer with all shops of a city: 200,000 rows.
const LOCAL_SALES: &str = "from buyers, shops, sales, cities where buyer_city = shop_city
    and buyer = buyer_id and shop = shop_id and shop_city = city_id and city <> 'city 3'";

fn check_estimate(suffix: &str) {
    let mut files = Files::new(&[]);
    let Some(mut duckdb) = DuckDb::start(files.dir.path()) else {
        return;
    };
    for (name, rows) in TABLES {
        let file = format!("{name}.{suffix}");
        let create = format!("create table {name} as select {rows} r(i); copy {name} to '{file}'");
        duckdb.run(&create).unwrap();
        files.catalog.add(name, &file);
    }
    let query = format!("select city, sum(price) {LOCAL_SALES} group by 1");

    let plan = files.answer(ONE_TASK, &format!("explain {query}"));
    let (_, choice) = plan.split_once("Choices:").unwrap();
    let [buyers, shops, sales] =
        ["buyers", "shops", "sales"].map(|name| choice.find(name).unwrap());
    assert!(buyers.max(shops) > sales, "{suffix}: {choice}");

    let (_, estimate) = choice.split_once("about ").unwrap();
    let (estimate, _) = estimate.split_once(' ').unwrap();
    let estimate: f64 = estimate.replace(',', "").parse().unwrap();
    let rows = duckdb.run(&format!("select count(*) {LOCAL_SALES}"));
    let rows: f64 = rows.unwrap()[0].parse().unwrap();
    assert!(
        rows / 2.0 < estimate && estimate < rows * 2.0,
        "{suffix}: {rows} rows, {choice}"
    );

    let mut found = files.rows(64 << 10, &query).unwrap();
    found.sort();
    assert_eq!(Ok(found), duckdb.run(&format!("{query} order by 1")));
}

#[test]
fn many_rows_are_not_joined_with_many() {
    check_estimate("parquet");
    if runs_all_cases() {
        check_estimate("csv");
        check_estimate("jsonl");
    }
}
