//! A released difference from DuckDB gets a remark if it has changed a value, and only then.

use std::assert_matches;

use vivat_shared::details::DialectRemark;

use super::{Files, ONE_TASK};

const TABLE: &str = "k,n,price,gap,word,seen
1,2,1.25,1,café,2024-01-01 10:00:00
1,4,2.75,,1.5,2024-01-03 11:00:00
1,6,3.00,3,b,2024-01-04 12:00:00
2,7,4.00,4,c,2024-01-05 13:00:00
";

/// Each line has words of the remark, and what follows `select`. DuckDB gives another answer.
const CHANGED: &str = r"
of integers: 7 / 2
of integers: count(*) from t where n / 2 = 3
three places: count(*) from t a join t b on sqrt(a.n)::numeric = b.k
of integers: n / 2, count(*) from t group by rollup (n / 2)
of integers: (select max(n) / 2 from t), n // 2 from t
of integers: (n / 2) // 1 from t
division of decimals: n / 1000000::numeric from t
division of decimals: round(price / n, 7) from t
division of decimals: price // 3 from t
average: avg(price) from t where k = 1
average: avg(price) from t group by k
average: avg(distinct price), count(distinct n) from t where k = 1
average: avg(price) over (order by n rows 2 preceding) from t
a fraction: price::int from t
try_cast: try_cast(word as int) from t
three places: sqrt(n)::numeric from t
power: n ^ 2 from t
`desc`: n from t order by gap desc
`desc`: n from t order by gap + 1 desc limit 1
`desc`: rank() over (partition by k order by gap desc) from t
`desc`: first(n order by gap desc) from t group by k
`desc`: list(n order by gap desc) from t
`desc`: list(n order by gap desc) from t group by k
`desc`: string_agg(word order by gap desc) from t
`desc`: string_agg(word order by n), string_agg(word order by gap desc) from t
list_sort: list_sort([n, gap]) from t
substr: substr(word, -2) from t
wildcards: word similar to 'c%' from t
wildcards: word similar to ('c%') from t
backslash: 'a_b' like 'a\_b'
ASCII: regexp_extract(word, '\w+') from t
an interval: seen + interval 1.5 day from t
an object: to_json(row(k, n)) from t
clock: seen at time zone 'Asia/Tokyo' = seen from t
offset: hour('2024-01-31 11:00:00+02'::timestamp)
offset: n from t where seen > '2024-01-01 11:00:00+02'
hours: hour(max(seen) - min(seen)) from t
its length: hour(max((seen - timestamp '2024-01-01') * 3)) from t
its length: day(x) from (select distinct (seen - timestamp '2024-01-01') * 3 x from t)
strftime: seen::text from t
epoch: max(seen) - min(seen) from t";

/// The values are not affected, or the query has the spelling that a remark gives.
const UNCHANGED: &str = r"
n / 2, gap / gap, price / 4, n // 4, decade(seen), n::double / 7, n / 7.0 from t where k = 1
avg(price), avg(price::double), avg(n) from t where n > 2 group by k
round(avg(price), 2), round(sum(price) / 3, 2) from t where k = 1
round(price)::int, trunc(price)::int, price::numeric, sqrt(n)::decimal(18, 3), (n xor 2) from t
gap, (rank() over (order by n) - 1) // 3 from t order by n desc
n from t order by gap desc nulls first
(seen at time zone 'Asia/Tokyo') at time zone 'UTC', '2024-01-31 11:00:00+02'::timestamptz from t
string_agg(word order by n desc), string_agg(word order by n), first(k order by n desc) from t
arg_max(n, gap), hour(max(seen) - min(seen)) % 24 from t group by k order by k desc
day(x), hour(x) from (select (seen - timestamp '2024-01-01') * 3 x from t)
substr(word, k), list_sort([n]), regexp_extract(word, '[\pL\d_]+'), 'a' like '\_' escape '\' from t
strftime(seen, '%c') || n::text, hour(seen), seen + interval '1.5 day' from t";

fn remarks(files: &Files, split_bytes: u64, selected: &str) -> Vec<String> {
    files.answer(
        split_bytes,
        &format!("with t as (from 't.csv') select {selected}"),
    );
    let details = files.ran.take().details;
    details
        .all()
        .map(|remark: DialectRemark| remark.text)
        .collect()
}

#[test]
fn changed_value_gets_one_remark_in_one_task_and_in_stages() {
    let files = Files::new(&[("t.csv", TABLE)]);
    for line in CHANGED.trim().lines() {
        let (words, selected) = line.split_once(": ").unwrap();
        for split_bytes in [ONE_TASK, files.tiny_splits()] {
            let found = remarks(&files, split_bytes, selected);
            assert_matches!(
                &found[..],
                [text] if text.contains(words),
                "{selected}, splits of {split_bytes}: {found:?}"
            );
        }
    }
}

#[test]
fn same_answer_in_both_dialects_gets_no_remark() {
    let files = Files::new(&[("t.csv", TABLE)]);
    for selected in UNCHANGED.trim().lines() {
        let found = remarks(&files, files.tiny_splits(), selected);
        assert!(found.is_empty(), "{selected}: {found:?}");
    }
}

#[test]
fn watched_groups_keep_the_released_answers() {
    Files::new(&[("t.csv", TABLE)]).gives(
        "select avg(price) a, avg(price) filter (where n > 6) b, sum(n) / 5 c from 't.csv' \
         group by k order by k",
        "a,b,c|2.333333,,2|4.000000,4.000000,1",
    );
}

#[test]
fn watched_cast_can_be_the_key_of_a_join() {
    let files = Files::new(&[
        ("lines.csv", "ref,n\n01,5\n02,7\n,9\n"),
        ("trees.csv", "id,name\n1,ash\n2,birch\n3,elm\n"),
    ]);
    files.gives(
        "select ref, name from 'lines.csv' l join 'trees.csv' t on l.ref::numeric = t.id \
         order by name",
        "ref,name|01,ash|02,birch",
    );
    files.gives(
        "select n from 'lines.csv' where ref::numeric not in (select id + 1 from 'trees.csv')",
        "n|5",
    );
}

#[test]
fn watched_condition_stays_behind_the_call_that_guards_it() {
    let files = Files::new(&[("t.csv", "k\n0\n1\n")]);
    for query in [
        "select count(*) n from 't.csv' where abs(k) > 1 and 7 / k > 1",
        "select count(*) n from 't.csv' where k + 1 > 5 and 7 / k > 1",
    ] {
        files.gives(query, "n|0");
    }
}

#[test]
fn literal_in_quotes_adds_no_places_to_values_that_are_only_shown() {
    Files::new(&[("t.csv", TABLE)]).gives(
        "select case n when 4 then '3.10' else k end a, ifnull(gap, '0.5') b from 't.csv' \
         group by n, a, b order by n",
        "a,b|1,1|3.10,0.5|1,3|2,4",
    );
}

#[test]
fn float_that_becomes_null_in_json_gets_a_remark() {
    let files = Files::new(&[("t.csv", TABLE)]);
    for (selected, format, expected) in [
        ("1e0 / (n - 7) from 't.csv'", "jsonl", 1),
        ("[{'x': 'nan'::float}]", "jsonl", 1),
        ("1e0 / (n - 7) from 't.csv'", "csv", 0),
        ("(1e0 / (n - 7))::text, 1e0 / gap from 't.csv'", "jsonl", 0),
    ] {
        files.run(&format!("select {selected}"), format).unwrap();
        let details = files.ran.take().details;
        let found = details
            .all::<DialectRemark>()
            .filter(|remark| remark.text.contains("null in JSON"));
        assert_eq!(found.count(), expected, "{selected} as {format}");
    }
}
