//! Questions about tables: the engine gives the bytes that the oracles give, and the answers that
//! people expect.

use std::collections::BTreeMap;

use vivat_mapreduce::CsvHeader;
use vivat_programs::{find, validate_parameters};
use vivat_shared::job::InputFormat;

use crate::common::{Inputs, Shape};

const VISITS: &[u8] = b"time,url,status,bytes,user-agent,city\n\
    2026-11-21T16:48:21Z,/a?x=1,500,120,curl,Rome\n\
    2026-11-21T16:50:00Z,/a?x=2,500,80,Safari,\"Bonn, am Rhein\"\n\
    2026-11-21T17:01:00Z,/b,500,9007199254740993,curl,rome\n\
    2026-11-21T17:02:00Z,/b,200,9007199254740992,Safari,\n\
    2026-11-22T00:00:01Z,/c,404,,Safari,Oslo\n\
    2026-11-22T00:30:00Z,/c,500,19.99,curl,Oslo\n\
    2026-11-22T08:00:00Z,/a,500,5.08,\"a \"\"b\"\"\",Oslo\n\
    time,url,status,bytes,user-agent,city\n\
    2026-11-22T08:01:00Z,,301,1,curl,Rome\n";

const ONE: Shape = Shape {
    split_bytes: 60,
    reducers: 7,
    memory_bytes: 1 << 20,
};

fn visits() -> Inputs {
    Inputs::named(InputFormat::Csv, &[("visits.csv", VISITS)])
}

fn cities() -> Inputs {
    let cities = b"town,country\nOslo,NO\nRome,IT\nBergen,NO\n";
    let files: [(&str, &[u8]); 2] = [("visits.csv", VISITS), ("cities.csv", cities)];
    Inputs::named(InputFormat::Csv, &files)
}

#[test]
fn questions_are_answered_as_people_expect() {
    let visits = visits();
    for (program, parameters, expected) in [
        (
            "group-by",
            &[
                ("where", "status == 500"),
                ("key", "hour(time),path(url)"),
                ("order-by", "count desc"),
                ("limit", "2"),
            ][..],
            "hour(time),path(url),count\n16,/a,2\n0,/c,1\n",
        ),
        (
            "group-by",
            &[
                ("key", "date(time)"),
                (
                    "aggregate",
                    "bad = count where status >= 500, mean(bytes) where bytes < 1000, max(bytes)",
                ),
                ("order-by", "date(time)"),
            ],
            "date(time),bad,mean_bytes where bytes < 1000,max_bytes\n\
             2026-11-21,3,100,9007199254740993\n2026-11-22,2,8.69,19.99\n",
        ),
        (
            "group-by",
            &[
                ("key", "city"),
                ("aggregate", "count, sum(bytes)"),
                ("having", "count > 1 and sum(bytes) < 1000"),
                ("order-by", "sum(bytes)"),
            ],
            "city,count,sum_bytes\nOslo,3,25.07\nRome,2,121\n",
        ),
    ] {
        assert_eq!(
            visits.ask(program, parameters, ONE),
            expected,
            "{parameters:?}"
        );
        visits.check_question(program, parameters);
    }
}

#[test]
fn rows_are_chosen_derived_ordered_and_cut() {
    let visits = visits();
    for (program, parameters, expected) in [
        (
            "sort",
            &[
                (
                    "where",
                    "city like 'R%' or url in ('/b', '/c') and not status = 200",
                ),
                ("order-by", "city ignore-case, bytes desc"),
                ("limit", "3"),
                (
                    "derive",
                    "bytes = bytes * 2, day = date(time, 'Europe/Berlin')",
                ),
            ][..],
            "time,url,status,bytes,user-agent,city,day\n\
             2026-11-22T00:30:00Z,/c,500,39.98,curl,Oslo,2026-11-22\n\
             2026-11-22T00:00:01Z,/c,404,,Safari,Oslo,2026-11-22\n\
             2026-11-21T17:01:00Z,/b,500,18014398509481986,curl,rome,2026-11-21\n",
        ),
        (
            "sort",
            &[
                ("order-by", "bytes desc"),
                ("limit", "1"),
                ("limit-by", "status"),
                ("where", "bytes is not null"),
            ],
            "time,url,status,bytes,user-agent,city\n\
             2026-11-21T17:02:00Z,/b,200,9007199254740992,Safari,\n\
             2026-11-22T08:01:00Z,,301,1,curl,Rome\n\
             2026-11-21T17:01:00Z,/b,500,9007199254740993,curl,rome\n",
        ),
    ] {
        assert_eq!(
            visits.ask(program, parameters, ONE),
            expected,
            "{parameters:?}"
        );
        visits.check_question(program, parameters);
    }
}

#[test]
fn joined_tables_are_filtered_ordered_and_cut() {
    let parameters = [
        ("left", "visits.csv"),
        ("right", "cities.csv"),
        ("left-columns", "city"),
        ("right-columns", "town"),
        ("where", "country == 'NO' and status != 404"),
        ("order-by", "bytes desc"),
        ("limit", "5"),
    ];
    let expected = "city,time,url,status,bytes,user-agent,country\n\
        Oslo,2026-11-22T00:30:00Z,/c,500,19.99,curl,NO\n\
        Oslo,2026-11-22T08:00:00Z,/a,500,5.08,\"a \"\"b\"\"\",NO\n";
    let tables = cities();
    assert_eq!(tables.ask("join", &parameters, ONE), expected);
    tables.check_question("join", &parameters);
}

#[test]
fn rows_without_any_value_reach_the_next_step() {
    let rain = b"city,rain\n\"\",\nOslo,3\n";
    let heat = b"city,heat\nOslo,20\n\"\",\n";
    let files: [(&str, &[u8]); 2] = [("rain.csv", rain), ("heat.csv", heat)];
    let both = Inputs::named(InputFormat::Csv, &files);
    let rain = Inputs::named(InputFormat::Csv, &files[..1]);
    let grouped = [
        ("key", "city"),
        ("aggregate", "sum(rain)"),
        ("order-by", "city"),
    ];
    let expected = "city,sum_rain\nOslo,3\n\"\",\n";
    assert_eq!(rain.ask("group-by", &grouped, ONE), expected);
    rain.check_question("group-by", &grouped);
    let joined = [
        ("left", "rain.csv"),
        ("right", "heat.csv"),
        ("left-columns", "city"),
        ("order-by", "city"),
    ];
    let expected = "city,rain,heat\nOslo,3,20\n\"\",,\n";
    assert_eq!(both.ask("join", &joined, ONE), expected);
    both.check_question("join", &joined);
}

#[test]
fn dates_are_ordered_by_time_and_missing_values_are_last() {
    let table: &[u8] = b"day,rain\n03.01.2026,n/a\n17.12.2025,5\n01.02.2026,-3\n28.02.2026,NA\n";
    let table = Inputs::named(InputFormat::Csv, &[("rain.csv", table)]);
    for (parameters, expected) in [
        (
            &[("order-by", "rain desc"), ("missing", "n/a,NA")][..],
            "day,rain\n17.12.2025,5\n01.02.2026,-3\n28.02.2026,NA\n03.01.2026,n/a\n",
        ),
        (
            &[("where", "day >= '3.1.2026'"), ("order-by", "day desc")],
            "day,rain\n28.02.2026,NA\n01.02.2026,-3\n03.01.2026,n/a\n",
        ),
    ] {
        assert_eq!(table.ask("sort", parameters, ONE), expected);
        table.check_question("sort", parameters);
    }
    let american: &[u8] = b"day,rain\n12/24/2025,1\n1/5/2026,2\n1/15/2026,4\n";
    let american = Inputs::named(InputFormat::Csv, &[("rain.csv", american)]);
    let grouped = [
        ("key", "month(strptime(day, '%m/%d/%Y'))"),
        ("aggregate", "sum(rain)"),
        ("where", "strptime(day, '%m/%d/%Y') < '2026-1-10'"),
        ("order-by", "sum(rain)"),
    ];
    let expected = "\"month(strptime(day, '%m/%d/%Y'))\",sum_rain\n12,1\n1,2\n";
    assert_eq!(american.ask("group-by", &grouped, ONE), expected);
}

#[test]
fn groups_are_ordered_with_the_missing_values_that_the_user_names() {
    let table: &[u8] = b"city\nOslo\nAny\nRome\nOslo\n";
    let table = Inputs::named(InputFormat::Csv, &[("cities.csv", table)]);
    let last = [("key", "city"), ("order-by", "city"), ("missing", "Any")];
    let expected = "city,count\nOslo,2\nRome,1\nAny,1\n";
    assert_eq!(table.ask("group-by", &last, ONE), expected);
    table.check_question("group-by", &last);
    // A count of 2 is a number, even if a 2 in the input means a missing value.
    let most = [
        ("key", "city"),
        ("order-by", "count desc"),
        ("limit", "1"),
        ("missing", "2"),
    ];
    assert_eq!(table.ask("group-by", &most, ONE), "city,count\nOslo,2\n");
    table.check_question("group-by", &most);
}

#[test]
fn times_of_all_styles_are_compared_and_ordered_alike_by_engine_and_oracle() {
    let table: &[u8] = b"time,id\n2026-11-21T16:48:21+00:00,1\n21/Nov/2026:16:48:21 +0100,2\n\
        21.11.2026 8:05,3\n2026-11-2,4\n2 Nov 2026,5\n2026/11/21,6\n2-Dec-2026 23:59:59.5,7\n\
        [21/Nov/2026:07:00:00 +0000],8\n";
    let table = Inputs::named(InputFormat::Csv, &[("times.csv", table)]);
    for parameters in [
        ("where", "time >= '2026-11-21 12:00'"),
        ("where", "time < '2026-11-21T16:00+00:00'"),
        ("where", "'21.11.2026' = time or time in ('2.11.2026')"),
        ("where", "hour(time) < 12"),
        ("order-by", "time"),
        ("order-by", "time desc"),
    ] {
        table.check_question("sort", &[parameters]);
    }
}

#[test]
fn least_and_largest_time_are_the_first_and_the_last_in_order() {
    let table: &[u8] = b"id,time\n1,2026-11-21T16:30:00+01:00\n2,2026-11-21T16:00:00+00:00\n\
        3,2026-11-21 15:45\n4,21.11.2026 9:05\n";
    let table = Inputs::named(InputFormat::Csv, &[("times.csv", table)]);
    let ordered = [("order-by", "time")];
    let found = table.ask("sort", &ordered, ONE);
    let ids: Vec<_> = found.lines().skip(1).map(|row| &row[..1]).collect();
    assert_eq!(ids, ["4", "1", "3", "2"]);
    table.check_question("sort", &ordered);
    let grouped = [("key", "'all'"), ("aggregate", "min(time), max(time)")];
    let found = table.ask("group-by", &grouped, ONE);
    let expected = ",21.11.2026 9:05,2026-11-21T16:00:00+00:00\n";
    assert!(found.ends_with(expected), "{found}");
}

#[test]
fn columns_of_dates_are_compared_by_time_and_missing_dates_are_neither_before_nor_after() {
    let table: &[u8] = b"sent,came,noted\n03.01.2026 8:00,12.1.2026,1/13/2026\n\
        2025-12-5,NA,12/24/2025\n17.12.2025,2.12.2025,12/24/2025\n";
    let table = Inputs::named(InputFormat::Csv, &[("parcels.csv", table)]);
    for (condition, expected) in [
        ("came > sent", "1/13/2026\n"),
        ("came >= '2025-12-01'", "12/24/2025\n1/13/2026\n"),
        ("not (came = '2025-12-02')", "1/13/2026\n"),
    ] {
        let parameters = [("where", condition), ("order-by", "sent")];
        let found = table.ask("sort", &parameters, ONE);
        let noted = found
            .lines()
            .skip(1)
            .filter_map(|row| row.rsplit(',').next());
        let noted: String = noted.map(|it| format!("{it}\n")).collect();
        assert_eq!(noted, expected, "{condition}");
        table.check_question("sort", &parameters);
    }
    let unclear = [("key", "noted"), ("where", "noted >= '2026-01-01'")];
    let error = table.try_run("group-by", &unclear, ONE).unwrap_err();
    let message = error.cause().to_string();
    assert!(
        message.contains("strptime(COLUMN, '%m/%d/%Y')"),
        "{message}"
    );
}

#[test]
fn column_that_only_some_files_have_is_missing_in_the_others_and_one_of_no_file_is_refused() {
    let files: [(&str, &[u8]); 2] = [
        ("a.csv", b"city,rain\nOslo,3\n"),
        ("b.csv", b"city\nRome\n"),
    ];
    let tables = Inputs::named(InputFormat::Csv, &files);
    let parameters = [("key", "city"), ("where", "rain > 1")];
    assert_eq!(
        tables.ask("group-by", &parameters, ONE),
        "city,count\nOslo,1\n"
    );
    tables.check_question("group-by", &parameters);
    let parameters = [("key", "city"), ("where", "snow > 1")];
    let error = tables.try_run("group-by", &parameters, ONE).unwrap_err();
    let cause = error.cause();
    assert!(cause.is_final(), "{cause:?}");
    let message = cause.to_string();
    assert!(
        message.contains("a.csv") && message.contains("there is no column `snow`"),
        "{message}"
    );
}

#[test]
fn column_that_is_called_like_a_year_is_aggregated() {
    let table: &[u8] = b"city,2024,2025\nOslo,1,2\nRome,3,4\nOslo,5,6\n";
    let table = Inputs::named(InputFormat::Csv, &[("years.csv", table)]);
    let parameters = [
        ("key", "city"),
        (
            "aggregate",
            "sum(2024), few = sum(2025) where {2024} < 5, more = sum({2025} - {2024})",
        ),
        ("order-by", "city"),
    ];
    let expected = "city,sum_2024,few,more\nOslo,6,2,2\nRome,3,4,1\n";
    assert_eq!(table.ask("group-by", &parameters, ONE), expected);
    table.check_question("group-by", &parameters);
}

#[test]
fn access_logs_are_counted_by_expressions_and_without_queries() {
    let log = b"::1 - - [21/Nov/2026:16:48:21 +0000] \"GET /a?x=1 HTTP/1.1\" 500 12\n\
        ::1 - - [21/Nov/2026:16:49:21 +0000] \"GET /a?x=2 HTTP/1.1\" 500 -\n\
        ::2 - - [21/Nov/2026:17:00:00 +0000] \"POST /b HTTP/1.1\" 200 5\n";
    let logs = Inputs::new(&[log]);
    for (parameters, expected) in [
        (&[("query", "false"), ("limit", "1")][..], "/a\t2\n"),
        (&[("where", "status >= 500 and bytes > 0")], "/a?x=1\t1\n"),
        (&[("key", "hour(time)"), ("limit", "2")], "16\t2\n17\t1\n"),
    ] {
        assert_eq!(logs.ask("url-count", parameters, ONE), expected);
        logs.check_question("url-count", parameters);
    }
}

#[test]
fn engine_and_oracle_agree_on_every_kind_of_expression() {
    let visits = visits();
    for condition in [
        "status == 500 and bytes > 100",
        "bytes between 5 and 120",
        "not (url == '/b') or bytes is null",
        "time >= '2026-11-21 17:00' and time < '2026-11-22'",
        "date_trunc('hour', time) == '2026-11-22 00:00:00'",
        "{user-agent} matches '^[a-z ]+$'",
        "lower(city) == 'rome' and length(city) = 4",
        "coalesce(bytes, 7) % 2 == 1",
        "if(status = 500, bytes, 0) * 1.5 >= 7.62",
        "bytes / 3 > 30 and status in (500, 200, null)",
        "contains(url, '?') or starts_with(city, 'O')",
        "city == 'Bonn, am Rhein'",
        "city != 'Oslo'",
        "status < bytes",
        "true",
        "null",
    ] {
        visits.check_question("sort", &[("where", condition)]);
        let grouped = [
            ("where", condition),
            ("key", "city"),
            ("aggregate", "count, sum(bytes)"),
        ];
        visits.check_question("group-by", &grouped);
    }
    for order in [
        "status, bytes desc",
        "bytes",
        "bytes * -1, url",
        "{user-agent} ignore-case desc, time",
        "hour(time) desc, time",
        "city desc",
    ] {
        visits.check_question("sort", &[("order-by", order)]);
        visits.check_question("sort", &[("order-by", order), ("limit", "3")]);
    }
}

#[test]
fn faulty_expressions_are_refused_with_the_place_and_the_nearest_column() {
    let entry = find("group-by").unwrap();
    let built = |name: &str, value: &str| {
        let given = [("key", "city"), (name, value)];
        let given = given.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let checked = validate_parameters(entry, &BTreeMap::from(given)).unwrap();
        (entry.build)(&checked)
    };
    for (name, value, expected) in [
        (
            "where",
            "status ==",
            "a value is missing here\n  status ==\n           ^",
        ),
        (
            "where",
            "status == 5 5",
            "an operator is missing before this",
        ),
        (
            "where",
            "hor(time) > 1",
            "did you mean `hour`?\n  hor(time) > 1\n  ^",
        ),
        (
            "where",
            "time < '3/4/2026'",
            "days and months cannot be told apart here",
        ),
        (
            "where",
            "length(user agent) > 1",
            "names with spaces need braces\n  length(user agent) > 1\n              ^",
        ),
        (
            "where",
            "hour(time, 'Berlin') > 1",
            "there is no time zone `Berlin`",
        ),
        (
            "having",
            "cuont > 1",
            "did you mean `count`?\n  cuont > 1\n  ^",
        ),
        ("order-by", "count dsc", "there is no column `count dsc`"),
        ("derive", "x = (1 + 2", "`)` is missing here"),
    ] {
        let error = built(name, value).err().map(|error| error.to_string());
        let error = error.unwrap_or_default();
        assert!(
            error.contains(expected) && error.contains(name),
            "{value}: {error}"
        );
    }
}

#[test]
fn column_that_cannot_be_found_is_told_with_what_was_probably_meant() {
    let header = CsvHeader::parse(b"status,user-agent,city,size,size,2025\n", true)
        .unwrap()
        .unwrap();
    for (value, expected) in [
        (
            "satus == 500",
            "no column `satus`, did you mean `status`?\n  satus == 500\n  ^",
        ),
        (
            "city == Oslo",
            "no column `Oslo`; a text has single quotes: 'Oslo'\n  city == Oslo\n          ^",
        ),
        (
            "2025 > 1",
            "`2025` is a number here: write {2025} for the column\n  2025 > 1\n  ^",
        ),
        (
            "status < 2025",
            "write {2025} for the column, or 2025.0 for the number\n  status < 2025",
        ),
        (
            "size > 1",
            "there are several columns `size`: give them different names",
        ),
        (
            "status > 1 and user-agent == 'x'",
            "did you mean {user-agent}?",
        ),
    ] {
        let given = [("key", "city"), ("where", value)];
        let given = given.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let entry = find("group-by").unwrap();
        let checked = validate_parameters(entry, &BTreeMap::from(given)).unwrap();
        let executable = (entry.build)(&checked).unwrap_or_else(|error| panic!("{error}"));
        let error = executable.check_columns(&header).unwrap_err();
        assert!(error.detail.contains(expected), "{}", error.detail);
    }
}
