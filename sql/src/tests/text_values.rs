//! Tables as people save them give the answers of the clean table, or say why not.

use datafusion::sql::sqlparser::keywords::ALL_KEYWORDS;
use vivat_shared::table_remark::{TableRemark, Topic};
use vivat_testkit::seeds::one_in_turn;

use super::{Files, ONE_TASK};

const CLEAN: &str = "id,price,day,score
1,1234.50,2024-01-31,9
2,-20.25,2023-11-05,
3,99.90,2024-12-02,10
4,250.00,2022-03-15,3
";
const AMERICAN: &str = "Sales,,,
,,,
id,price,day,score
1,\"$1,234.50\",1/31/2024,9
2,($20.25),11/5/2023,n/a
3,$99.90,12/2/2024,10
4,$250,3/15/2022,3
";
const GERMAN: &str = "id;price;day;score
1;1.234,50 €;31.01.2024;9%
2;−20,25 €;05.11.2023;#DIV/0!
3;99,90 €;02.12.2024;10%
4;250;15.03.2022;3%
";

const BY_VALUE: &str = "\
select id from t order by price
select id from (select id, day d from t order by 2 desc limit 1)
select sum(price), avg(score), count(score), min(day), median(price) from t
select -price, price * score, round(price), floor(price), abs(price) from t order by id
select extract(year from day), date_trunc('month', day), day + interval '1 day' from t order by id
select cast(price as double), cast(day as timestamp), coalesce(score, 0) from t order by id
select id from t where price between 0 and '250.0001' and day > '2023-01-01'
select id from t where score in (3, 9) or day = date '2024-12-02' order by id
select id from t where score is not null order by score desc
select id from t where id in (select score from t)
select id from t where price > all (select score from t where id = 1) order by id
select id from t where price = (select max(price) from t)
select id from t a where exists (select 1 from t b where b.day > a.day) order by id
select a.id from t a join 'clean.csv' b using (price) order by a.day
select max(price) from t a full join t b using (price)
select get_field(max(row(price, id)), 'c1') from t
select count(*) from t a join t b on a.price < b.price
select rank() over w, sum(price) over w from t window w as (order by day) order by id
with l as (select *, lag(price) over (order by day) p from t) select price - p from l order by id
select sum(p) from (select case when id > 1 then price end p from t)
select max(nullif(price, price)), sum(case when id > 1 then price else 0 end) from t
select first_value(id order by price desc), max(greatest(price, score)) from t
select price * 2 from t group by price having max(score) > 3 order by price
select date_part('year', day) y, sum(price) price from t group by 1 order by price
select distinct on (id % 2) id from t order by id % 2, price
select distinct on (price) id from t order by price desc
select distinct on (id % 2, day) id from t order by id % 2, day, price
select list_min(list(price)), list_max(list(day)), list_sort(list(price), 'desc')[2] * 1 from t
select l[1] * 1, list_max(l) from (select list_distinct([price, price]) l, id from t) order by id
select max(price) from (select price from t union select price from t)
select sum(price) from (select price from 'clean.csv' union all select price from t)";

fn files() -> Files {
    Files::new(&[
        ("clean.csv", CLEAN),
        ("us.csv", AMERICAN),
        ("de.csv", GERMAN),
    ])
}

fn remarks(files: &Files) -> String {
    let ran = files.ran.borrow();
    let remarks = ran.details.all::<TableRemark>();
    remarks.map(|remark| remark.to_string()).collect()
}

#[test]
fn use_by_value_gives_the_answer_of_the_clean_table() {
    let files = files();
    for (turn, query) in BY_VALUE.lines().enumerate() {
        let over = |name| format!("create view t as select * from '{name}.csv'; {query}");
        let expected = files.answer(ONE_TASK, &over("clean"));
        assert_eq!(remarks(&files), "");
        for name in one_in_turn(["us", "de"], turn) {
            files.gives(&over(name), &expected);
        }
    }
}

#[test]
fn only_values_with_another_reading_get_a_remark() {
    for (values, has_remark) in [
        ("$5\n$7.50", false),
        ("\"$1,234\"\n$7.50", false),
        ("\"$1,234\"\n$7", true),
        ("5%\n7%", true),
    ] {
        let files = Files::new(&[("t.csv", &format!("n\n{values}\n"))]);
        files.answer(ONE_TASK, "select sum(n) from 't.csv'");
        let remarks = remarks(&files);
        assert_eq!(remarks.contains("read by value"), has_remark, "{values}");
    }
}

#[test]
fn other_uses_get_the_text() {
    let files = files();
    for (selected, expected) in [
        ("max(cast(price as text))", "($20.25)"),
        ("max(substr(day, 1, 4))", "3/15"),
        ("count(score)", "4"),
        ("sum(try_cast(score as int))", "22"),
        (
            "count(*) filter (where score = 'n/a' or price like '$9%')",
            "2",
        ),
        ("first_value(price order by id desc)", "$250"),
    ] {
        files.gives(
            &format!("select {selected} x from 'us.csv'"),
            &format!("x|{expected}"),
        );
    }
    files.gives(
        "select day from 'de.csv' where day > '1.2.2024'",
        "day|02.12.2024",
    );
}

#[test]
fn sorted_list_has_the_texts_in_the_order_of_their_values() {
    let files = Files::new(&[("t.csv", "g,p\n1,$120\n1,$5\n1,n/a\n1,$5\n2,$30\n2,$4\n")]);
    for (joined, expected) in [
        (
            "array_to_string(list_sort(list(p)), ' ')",
            "n/a $5 $5 $120|$4 $30",
        ),
        (
            "array_to_string(list_sort(list(p), 'desc', 'nulls last'), ' ')",
            "$120 $5 $5 n/a|$30 $4",
        ),
        (
            "array_to_string(list(distinct p order by p), ' ')",
            "$5 $120 n/a|$4 $30",
        ),
        (
            "string_agg(distinct p, ' ' order by p desc)",
            "n/a $120 $5|$30 $4",
        ),
    ] {
        let query = format!("select {joined} x from 't.csv' group by g order by g");
        files.gives(&query, &format!("x|{expected}"));
    }
}

#[test]
fn doubtful_column_stays_text_and_is_named() {
    for (values, largest, said) in [
        (
            ["03/04/2024", "01/02/2025"],
            "03/04/2024",
            "strptime(x, '%d/%m/%Y')",
        ),
        (["1.10.12", "1.9.12"], "1.9.12", "not certain"),
        (["31/01/2024", "1/31/2025"], "31/01/2024", "mixes"),
        (["1,234", "9"], "9", "--decimal"),
        (["$10", "€5"], "€5", "`$` and `€`"),
        (["10", "about 5"], "about 5", "`about 5` is not a number"),
        ([" Rome", "Oslo"], "Oslo", "trim(x)"),
    ] {
        let [one, other] = values;
        let files = Files::new(&[("t.csv", &format!("x;id\n{one};1\n{other};2\n"))]);
        files.gives("select max(x) m from 't.csv'", &format!("m|{largest}"));
        assert!(remarks(&files).contains(said), "{}", remarks(&files));
    }
    let files = Files::new(&[("t.csv", "x;id\n1,234;1\n")]);
    files.refuses("select sum(x) from 't.csv'", "--decimal");
}

#[test]
fn value_beyond_the_sample_decides_how_all_are_read() {
    for (early, late, largest) in [
        ("$1.250", "$9,5", "1250.0"),
        ("03/04/2024", "01/13/2024", "2024-03-04"),
        ("n/a", "$7", "7"),
        ("10", "n/a", "10"),
        ("$10", "€5", "€5"),
    ] {
        let rows = format!("1,{early}\n").repeat(1_500);
        let files = Files::new(&[("t.csv", &format!("id,x\n{rows}2,\"{late}\"\n"))]);
        files.gives("select max(x) m from 't.csv'", &format!("m|{largest}"));
    }
}

#[test]
fn title_is_skipped_and_totals_are_kept_and_both_are_named() {
    let files = files();
    files.gives("select count(*) n from 'us.csv'", "n|4");
    assert!(remarks(&files).contains("--skip-lines 2"));
    files.gives(
        "select count(sales) n from read('us.csv', skip_lines => 0)",
        "n|5",
    );

    files.put(
        "t.csv",
        format!("shop,qty\n{}Total,1500", "a,1\n".repeat(1_500)),
    );
    files.gives("select sum(qty) n from 't.csv'", "n|3000");
    assert!(remarks(&files).contains("where shop <> 'Total'"));
}

#[test]
fn title_is_found_although_fields_have_line_ends() {
    for title in ["Title\n\n", "Report;;\n;;\n", "\"Report\nof May\";;\n;;\n"] {
        let table = format!("{title}k;id;t\n{}", "a;1;\"x\ny\"\n".repeat(3));
        Files::new(&[("t.csv", &table)]).gives("select sum(id) n from 't.csv'", "n|3");
    }
}

#[test]
fn point_that_may_separate_thousands_is_named_beside_decimal_commas() {
    let files = Files::new(&[("t.csv", "price;qty\n1,5;1.200\n2,5;30\n")]);
    files.gives("select max(qty) m from 't.csv'", "m|30.000");
    assert!(remarks(&files).contains("--decimal comma"));
}

#[test]
fn advice_of_a_remark_names_its_column_also_if_that_is_a_keyword() {
    // Each column has its own name as its value.
    let names: Vec<&str> = ALL_KEYWORDS
        .iter()
        .copied()
        .filter(|word| !word.contains('-'))
        .collect();
    for names in names.chunks(200) {
        let row = names
            .iter()
            .map(|name| format!("the {name}"))
            .collect::<Vec<_>>()
            .join(",");
        let files = Files::new(&[("t.csv", &format!("{}\n{row}\n", names.join(",")))]);
        let typed = names.iter().enumerate().map(|(number, name)| {
            let advice = TableRemark::new(Topic::TotalRow, name, ["x", ""]).to_string();
            let column = advice
                .rsplit_once("where ")
                .unwrap()
                .1
                .split_once(" <>")
                .unwrap()
                .0;
            format!("cast({column} as text) c{number}")
        });
        let query = format!(
            "select {} from 't.csv'",
            typed.collect::<Vec<_>>().join(", ")
        );
        let answer = files.answer(ONE_TASK, &query);
        assert_eq!(answer.split_once('|').unwrap().1, row);
    }
}

/// Checks that each query's remarks have a text, or that there are none if that is empty.
#[track_caller]
fn check_remarks(files: &Files, cases: &[(&str, &str)]) {
    for (query, expected) in cases {
        files.run(query, "csv").unwrap();
        let said = remarks(files);
        assert!(said.contains(expected), "{query}: {said}");
        assert_eq!(said.is_empty(), expected.is_empty(), "{query}: {said}");
    }
}

#[test]
fn two_texts_that_become_one_number_get_a_remark() {
    let late = format!("v\n{}3.10\n", "3.1\n".repeat(2_000));
    let files = Files::new(&[
        ("d/a.csv", "v\n3.1\n"),
        ("d/b.csv", "v\n3.10\n"),
        ("late.csv", &late),
        ("codes.csv", "v\n1E3\n1000\n"),
        ("prices.csv", "v\n2.5\n3.10\n10\n10.00\n"),
    ]);
    check_remarks(
        &files,
        &[
            ("from 'd'", "`3.1` and `3.10`"),
            ("select distinct v from 'late.csv'", "`3.1` and `3.10`"),
            ("from 'codes.csv'", "`1E3` and `1000`"),
            ("from 'prices.csv'", ""),
            ("from read_csv('d', types = {v: 'text'})", ""),
        ],
    );
}

#[test]
fn amounts_in_different_units_get_a_remark_where_they_meet() {
    let files = Files::new(&[("t.csv", "used,quota,price\n900 MB,2 GB,$5\n")]);
    for (expression, is_mixed) in [
        ("used > quota", true),
        ("used > '1 GB'", true),
        ("quota - used", true),
        ("used / quota", true),
        ("sum(used) < max(quota)", true),
        ("used > '1 MB'", false),
        ("used > quota * 1000", false),
        ("price / quota", false),
    ] {
        files
            .run(&format!("select {expression} from 't.csv'"), "csv")
            .unwrap();
        assert_eq!(
            remarks(&files).contains("not converted"),
            is_mixed,
            "{expression}"
        );
    }
}

#[test]
fn strings_of_json_stay_texts_and_get_a_remark_where_they_are_ordered() {
    let records = r#"{"ms":9,"day":"22 Apr 2024","a":{"cost":"$5"},"n":1,"who":"Al ","word":"x"}
{"ms":"10","day":"5 Feb 2024","a":{"cost":"$12"},"n":"many","who":"Al","word":"y"}"#;
    let files = Files::new(&[("t.jsonl", records)]);
    files.gives("select max(ms) m from 't.jsonl'", "m|9");
    files.gives(
        "with recursive r as (select ms from 't.jsonl' union all \
         select ms || '0' from r where ms = '9') select count(*) n from r",
        "n|3",
    );
    check_remarks(
        &files,
        &[
            ("select max(ms) from 't.jsonl'", "try_cast(ms as double)"),
            ("from 't.jsonl' where ms > '5'", "`10` is a string"),
            ("from 't.jsonl' order by day", "strptime(day"),
            ("select min(a.cost) from 't.jsonl'", "`$5` is a string"),
            ("from 't.jsonl' order by n", "`many` is not a number"),
            ("from 't.jsonl' where who = 'Al'", "trim(who)"),
            ("select max(ms::int), max(word) from 't.jsonl'", ""),
            ("from 't.jsonl' where ms = '10'", ""),
        ],
    );
}

#[test]
fn column_without_values_can_be_computed_with() {
    let files = Files::new(&[
        ("t.csv", "id,x\n1,\n"),
        ("na.csv", "id,x\n1,n/a\n"),
        ("t.jsonl", r#"{"id":1,"x":null}"#),
    ]);
    for name in ["t.csv", "na.csv", "t.jsonl"] {
        files.gives(&format!("select id from '{name}' where x * 2 > 1"), "id");
        files.gives(
            &format!("select count(*) n, sum(x) s, avg(x * 2) a from '{name}'"),
            "n,s,a|1,,",
        );
    }
}
