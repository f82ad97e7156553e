//! A cast that fails says where its value comes from.

use super::{Files, ONE_TASK};

const ORDERS: &str = "id,price,day\n1,3,2026-01-01\n2,abc,soon\n";

#[test]
fn failed_cast_names_its_column_and_its_file() {
    let files = Files::new(&[("a.csv", ORDERS)]);
    files.save("a.parquet", "parquet", "from 'a.csv'");
    let price = "cannot cast 'abc' to int";
    for file in ["a.csv", "a.parquet"] {
        for (query, column, problem) in [
            ("select cast(price as int) from T", "price", price),
            (
                "select day::date from T",
                "day",
                "cannot cast 'soon' to date",
            ),
            (
                "select day::timestamp from T",
                "day",
                "cannot cast 'soon' to timestamp",
            ),
            (
                "select id from T where price > 3",
                "price",
                "cannot cast 'abc' to bigint",
            ),
            (
                "select p::int from (select price p from T order by id limit 5)",
                "price",
                price,
            ),
            (
                "select sum(price::int), max(price::int) from T",
                "price",
                price,
            ),
            (
                "select b.price::int from range(3) r(n) join T b on n = id",
                "price",
                price,
            ),
        ] {
            let query = query.replace('T', &format!("'{file}'"));
            files.refuses(&query, &format!("column `{column}` in {file}: {problem}"));
        }
    }
}

#[test]
fn failed_cast_names_the_one_file_of_many_that_has_the_value() {
    let good = "id,price,day\n1,3,2026-01-01\n";
    let files = Files::new(&[("t/1.csv", good), ("t/2.csv", ORDERS), ("t/3.csv", good)]);
    for query in [
        "select price::int from 't'",
        "select id from 't' where price::int > 1",
        "select sum(price::int) from 't' where id > 0",
    ] {
        files.refuses(query, "column `price` in t/2.csv: cannot cast 'abc'");
    }
}

#[test]
fn failed_cast_of_a_computed_value_names_the_columns_that_it_comes_from() {
    let files = Files::new(&[("a.csv", ORDERS)]);
    files.refuses(
        "select (id * 1000)::tinyint from 'a.csv'",
        "a value computed from column `id` in a.csv: cannot cast 1000 to tinyint",
    );
    files.refuses(
        "select upper(price)::int from 'a.csv'",
        "a value computed from column `price` in a.csv: cannot cast 'ABC'",
    );
}

#[test]
fn failed_cast_names_an_aggregate_and_a_column_with_parentheses() {
    let files = Files::new(&[("a.csv", "id,price (net)\n1,abc\n")]);
    let query = r#"select "price (net)"::int from 'a.csv'"#;
    files.refuses(query, "column `price (net)` in a.csv: cannot cast");
    let query = r#"select max("price (net)")::int from 'a.csv' a"#;
    files.refuses(query, "column `max(a.price (net))`: cannot cast");
}

#[test]
fn failed_cast_of_a_literal_names_no_column() {
    let error = Files::new(&[]).run_in(ONE_TASK, "select 'x'::int", "csv");
    let message = error.unwrap_err().to_string();
    assert!(message.contains("sql: cannot cast 'x' to int"), "{message}");
}
