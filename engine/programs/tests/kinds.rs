//! Values of different kinds are converted by a rule, or the job says what it met. What the
//! language lacks is refused with the query that does it.

use std::collections::BTreeMap;

use vivat_programs::{find, validate_parameters};
use vivat_shared::job::InputFormat;

use crate::common::{Inputs, Shape};

const ONE: Shape = Shape {
    split_bytes: 1 << 20,
    reducers: 1,
    memory_bytes: 1 << 20,
};

/// Makes a table with the columns `id`, from 1, `x`, and `k`, which is the same in all rows.
fn table(values: &[&str]) -> Inputs {
    let rows = values.iter().zip(1..);
    let rows: Vec<String> = rows.map(|(x, id)| format!("{id},\"{x}\",k\n")).collect();
    let text = format!("id,x,k\n{}", rows.concat());
    Inputs::named(InputFormat::Csv, &[("t.csv", text.as_bytes())])
}

/// Returns the ids that a sort gives, and checks it against the oracle.
fn ids(values: &[&str], parameter: (&str, &str)) -> String {
    let table = table(values);
    table.check_question("sort", &[parameter]);
    let found = table.ask("sort", &[parameter], ONE);
    found.lines().skip(1).map(|row| &row[..1]).collect()
}

/// Returns the aggregates of the only group, and checks them against the oracle.
fn aggregated(values: &[&str], parameters: &[(&str, &str)]) -> String {
    let (table, parameters) = (table(values), [&[("key", "k")], parameters].concat());
    table.check_question("group-by", &parameters);
    let found = table.ask("group-by", &parameters, ONE);
    found.lines().last().unwrap_or_default()[2..].to_owned()
}

/// Returns the reasons that a job reports, with their counts.
fn told(inputs: &Inputs, program: &str, parameters: &[(&str, &str)]) -> String {
    let (_, counters) = inputs.run(program, parameters, ONE);
    let told = counters
        .iter()
        .filter_map(|(name, count)| Some(format!("{} {count}", name.strip_prefix("map.passed.")?)));
    told.collect::<Vec<_>>().join(", ")
}

#[test]
fn values_of_different_kinds_are_compared_by_a_rule() {
    let times = ["2026-03-01T23:30:00-05:00", "2026-03-02T01:00:00+01:00"];
    for (values, condition, expected) in [
        (&["99", "450", "1200", "NA"][..], "x >= '400'", "23"),
        (&["99", "450"], "'400' < x", "2"),
        (&["$95", "$300"], "replace(x, '$', '') > '100'", "2"),
        (&["1", "0", "TRUE", "1.0"], "x == true", "134"),
        (&["true", "false"], "x == 1", "1"),
        (&["inf", "-Infinity", "3"], "x > 2", "13"),
        (&["01001", "1001"], "x == '01001'", "1"),
        (&["01", "2.0"], "x == id", "2"),
        (&["1.1", "1.10"], "x in ('1.10')", "2"),
        (&["1984", "Emma", "NA", "Zorro"], "x < 'O'", "123"),
        (&["5", "five"], "x != 5", "2"),
        (
            &["1767225600123", "1767312000456"],
            "x >= '2026-01-02'",
            "2",
        ),
        (&["1767225600.5", "20260103"], "x >= '2026-01-02'", "2"),
        (&["2026-11-21", "22.11.2026"], "x == 20261122", "2"),
        (&["2026-11-21", "22.11.2026"], "x == '20261121'", "1"),
        (&["2025-12-31", "1.3.2026"], "x >= '2026'", "2"),
        (
            &["28.2.2026", "1.3.2026", "0000-00-00"],
            "x >= '2026-03'",
            "2",
        ),
        (&times, "x >= '2026-03-02 01:30:00'", "1"),
        (&times, "x between '0:30' and '17:00'", "2"),
        (
            &["Dec  1 08:00:00", "Apr 21 09:00:00"],
            "x > 'Nov 21 16:48:00'",
            "1",
        ),
        (&["Dec 1 2024", "Jan 5 2026"], "x >= '2026-01-01'", "2"),
        (&["9:05", "10:00"], "x < '09:30'", "1"),
        (&["9:05", "10:00"], "x == '09:05:00'", "1"),
        (&["NA", "", "DE"], "coalesce(x, 'none') == 'NA'", "1"),
        (&["NA", "", "7"], "coalesce(x, 0) == 0", "12"),
        (&["2", "", "NA"], "round(1.234, x) is null", "23"),
    ] {
        assert_eq!(ids(values, ("where", condition)), expected, "{condition}");
    }
}

#[test]
fn values_that_no_rule_converts_fail_the_job_with_place_and_remedy() {
    for (value, condition, remedy) in [
        ("N/A", "x >= '400'", "add -p missing='N/A'"),
        ("$95", "x > '100'", "replace(COLUMN, '$', '')"),
        ("$95", "x in (95, 96)", "replace(COLUMN, '$', '')"),
        ("$95", "x > '$100'", "replace(COLUMN, '$', '')"),
        ("1/5/2026", "x == '2026-01-05'", "strptime"),
        ("Monday, 5 January", "x > '2026-01-05'", "strptime"),
        ("Nov 21 16:48:21", "x > '2026-01-05'", "has no year"),
        ("soon", "x > '2026-01-05'", "is not a date"),
        ("17", "x > '2026-01-05'", "is not a date"),
        ("yes", "x == true", "neither true nor false"),
        ("2026-01-01 10:00:00", "x - x > 0", "epoch(COLUMN)"),
        ("inf", "x + 1 > 0", "leave such rows out"),
    ] {
        let failed = table(&[value]).try_run("sort", &[("where", condition)], ONE);
        let message = failed.unwrap_err().cause().to_string();
        let place = format!("line 2: column `x`: `{value}`");
        assert!(message.contains(&place), "{message}");
        assert!(message.contains(remedy), "{message}");
    }
}

#[test]
fn function_with_a_missing_argument_is_missing() {
    let derive = (
        "derive",
        "a = split_part('a/b', '/', x), b = substr('abc', 1, x)",
    );
    let found = table(&["2", ""]).ask("sort", &[derive], ONE);
    assert_eq!(found, "id,x,k,a,b\n1,2,k,b,ab\n2,,k,,\n");
}

#[test]
fn infinities_codes_and_computed_texts_are_ordered_as_numbers() {
    let values = ["1", "inf", "-inf", "02", "10", "a"];
    assert_eq!(ids(&values, ("order-by", "x")), "314526");
    assert_eq!(ids(&values, ("order-by", "x numeric desc")), "254136");
    let prices = ["$300", "$95", "$1200"];
    assert_eq!(ids(&prices, ("order-by", "replace(x, '$', '')")), "213");
    for (values, expected) in [
        (&["1", "-inf", "2"][..], "-inf,2"),
        (&["1", "Infinity"], "1,Infinity"),
        (&["02134", "01001", "NA"], "01001,02134"),
        (&["900", "01001", "0999", "0.50"], "0.5,01001"),
    ] {
        assert_eq!(
            aggregated(values, &[("aggregate", "min(x), max(x)")]),
            expected
        );
    }
}

#[test]
fn values_that_are_ordered_as_text_by_accident_are_counted() {
    for (values, expected) in [
        (&["5", "N/A", "12", "NULL", "NA"][..], "as-text 2"),
        (&["$1,200.00", "$95.00"], "as-text 2"),
        (&["12/31/2025", "1/25/2026"], "as-text 2"),
        (&["2026-01-01", "never"], "as-text 1"),
        (&["DE", "NA"], "unclear-na 1"),
        (&["Oslo", "Route 66", ""], ""),
        (&["2026-01-01", "2.1.2026", "NA"], ""),
    ] {
        assert_eq!(told(&table(values), "sort", &[("order-by", "x")]), expected);
    }
    let most = [("key", "k"), ("aggregate", "max(x)")];
    assert_eq!(told(&table(&["5", "NULL"]), "group-by", &most), "as-text 1");
}

#[test]
fn na_is_a_text_unless_a_number_is_needed_or_the_user_names_it() {
    let counts = ("aggregate", "count(x), distinct-count(x), first(x)");
    let countries = ["NA", "DE", "NA", ""];
    assert_eq!(aggregated(&countries, &[counts]), "3,2,NA");
    assert_eq!(
        aggregated(&countries, &[counts, ("missing", "NA")]),
        "1,1,DE"
    );
    let mean = ("aggregate", "count(x), mean(x)");
    assert_eq!(aggregated(&["NA", "4", "true"], &[mean]), "2,2.5");
    let countries = table(&countries);
    assert_eq!(
        told(&countries, "group-by", &[("key", "k"), counts]),
        "unclear-na 2"
    );
    let known = ("where", "x is not null");
    assert_eq!(told(&countries, "sort", &[known]), "unclear-na 2");
    assert_eq!(told(&countries, "sort", &[known, ("missing", "")]), "");
    assert_eq!(told(&table(&["NA", "4"]), "sort", &[known]), "");
}

#[test]
fn quantile_says_when_it_is_an_estimate() {
    let median = [("key", "k"), ("aggregate", "quantile(x, 0.5)")];
    assert_eq!(
        told(&table(&["19.99", "3"]), "group-by", &median),
        "estimate 1"
    );
    assert_eq!(
        told(&table(&["1024", "2.5", "0", ""]), "group-by", &median),
        ""
    );
}

#[test]
fn join_counts_rows_without_a_partner_and_empty_keys() {
    let left: &[u8] = b"id,a\n1.0,x\n2,x\n2,y\n,x\n3,x\n";
    let right: &[u8] = b"id,b\n1,x\n1,y\n2,x\n,x\n9,x\n";
    let sides = [("left", "l"), ("right", "r")];
    for (format, key) in [
        (InputFormat::Csv, ("left-columns", "id")),
        (InputFormat::Text, ("separator", "comma")),
    ] {
        let inputs = Inputs::named(format, &[("l", left), ("r", right)]);
        assert_eq!(
            told(&inputs, "join", &[sides[0], sides[1], key]),
            "empty-key 2, unmatched-left 2, unmatched-right 3"
        );
    }
}

#[test]
fn number_as_a_key_is_refused() {
    let failed = table(&["a"]).try_run("group-by", &[("key", "1")], ONE);
    let message = failed.unwrap_err().cause().to_string();
    assert!(message.contains("group by names of columns"), "{message}");
}

#[test]
fn arithmetic_of_released_jobs_and_models_keeps_its_results() {
    for (derive, expected) in [
        ("y = abs x + 1", "2.005"),
        // As a double, 1.005 * 100 is a little less than 100.5.
        ("y = round(x * 100) / id", "-100"),
        ("y = x / (2 * 5)", "-0.1005"),
    ] {
        let parameters = [("derive", derive), ("aggregate", "sum(y)")];
        assert_eq!(aggregated(&["-1.005"], &parameters), expected);
    }
    let text = b"is,null\n-2,1\n-4,2\n";
    let words = Inputs::named(InputFormat::Csv, &[("t.csv", text)]);
    let derive = ("derive", "y = abs is + null");
    let model = words.ask(
        "linear-regression",
        &[("target", "y"), ("features", "null"), derive],
        ONE,
    );
    assert!(model.contains("number,null,,3\n"), "{model}");
}

#[test]
fn what_only_sql_has_is_refused_with_the_query() {
    let grouped = |aggregate| ("group-by", vec![("key", "k"), ("aggregate", aggregate)]);
    let sorted = |name, value| ("sort", vec![(name, value)]);
    let joined = |right, more| {
        let sides = [("left", "a.csv"), ("right", right), ("left-columns", "id")];
        ("join", [&sides[..], &[more]].concat())
    };
    for ((program, given), expected) in [
        (
            grouped("m = median(v), count where v > 1"),
            "vivat sql \"select k, median(v) as m, count(*) filter (where v > 1) from 'FILE' group \
             by k\"",
        ),
        (grouped("count(*)"), "select k, count(*) from"),
        (grouped("count(distinct v)"), "select k, count(distinct v)"),
        (grouped("sum(a) / sum({b c})"), "sum(a) / sum(\\\"b c\\\")"),
        (grouped("100 * mean(a)"), "select k, 100 * mean(a) from"),
        (
            sorted("derive", "s = x / sum(x)"),
            "x / sum(x) over () from",
        ),
        (
            sorted("derive", "r = rank() over (order by x)"),
            "vivat sql \"select *, rank() over (order by x) from 'FILE'\"",
        ),
        (
            joined("b.csv", ("type", "full")),
            "vivat sql \"select * from 'a.csv' l full join 'b.csv' r using (id)\"",
        ),
        (joined("b.csv", ("type", "right")), "l right join"),
        (
            joined("a.csv", ("right-columns", "boss")),
            "'a.csv' l inner join 'a.csv' r on l.id = r.boss",
        ),
        (sorted("where", "day == 2026-11-21"), "quotes: '2026-11-21'"),
        (sorted("where", "day > 3/4/2026"), "quotes: '3/4/2026'"),
    ] {
        let entry = find(program).unwrap();
        let given = given
            .iter()
            .map(|(a, b)| ((*a).to_owned(), (*b).to_owned()));
        let checked = validate_parameters(entry, &given.collect::<BTreeMap<_, _>>());
        let built = checked.and_then(|checked| (entry.build)(&checked));
        let error = built.err().map(|error| error.detail).unwrap_or_default();
        assert!(error.contains(expected), "{expected}: {error}");
    }
}

#[test]
fn largest_value_refuses_texts_that_are_meant_as_numbers_or_dates() {
    let most = [("key", "k"), ("aggregate", "max(x)")];
    for (text, remedy) in [
        ("1.234,50", "--decimal comma"),
        ("5%", "replace(COLUMN, '%', '')"),
        ("-$1,200.00", "replace(COLUMN, '$', '')"),
        ("12 kg", "replace(COLUMN, 'kg', '')"),
        ("USD 5", "replace(COLUMN, 'USD', '')"),
        ("1 234 567", "replace(COLUMN, ' ', '')"),
        ("-12\u{A0}345", "replace(COLUMN, '\u{A0}', '')"),
        ("1'234.50", "replace(COLUMN, '''', '')"),
        ("n/a", "-p missing='n/a'"),
        ("3/4/2026", "strptime"),
        ("03-04-2026", "strptime"),
        ("Tuesday, March 3rd", "strptime"),
    ] {
        let failed = table(&[text]).try_run("group-by", &most, ONE);
        let message = failed.expect_err(text).cause().to_string();
        assert!(message.contains(remedy), "{message}");
    }
    for text in ["/1", "192.168.0.1", "030 123 456", "12K", "May Street 5"] {
        assert_eq!(aggregated(&[text], &most[1..]), text);
    }
}
