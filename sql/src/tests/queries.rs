//! Single queries, from the text to the bytes of the result.

use std::assert_matches;
use std::fs;

use vivat_engine::EngineError;

use super::Files;
use crate::dialect::syntax::statements;

#[test]
fn column_of_text_has_the_type_that_keeps_all_its_values() {
    for (values, data_type, written) in [
        ("1|NA| -3", "Int64", "1|\"\"|-3"),
        ("007|12", "Utf8", "007|12"),
        ("+49|12", "Utf8", "+49|12"),
        ("NA|DE", "Utf8", "NA|DE"),
        (
            "1|.5|5.|2.25",
            "\"Decimal128(18, 2)\"",
            "1.00|0.50|5.00|2.25",
        ),
        (
            "9223372036854775808",
            "\"Decimal128(38, 0)\"",
            "9223372036854775808",
        ),
        ("0.12345678|1e3|-inf", "Float64", "0.12345678|1000.0|-inf"),
        ("True|false", "Boolean", "true|false"),
        ("2026-02-28|9999-12-31", "Date32", "2026-02-28|9999-12-31"),
        ("2026-02-28|2026-02-31", "Utf8", "2026-02-28|2026-02-31"),
        ("12:34|34:12", "Utf8", "12:34|34:12"),
        ("1|2026-02-28", "Utf8", "1|2026-02-28"),
        (
            "2026-02-28|9999-01-01 10:00:00",
            "Timestamp(µs)",
            "2026-02-28T00:00:00|9999-01-01T10:00:00",
        ),
        (
            "2026-02-28T10:00:00+01:00",
            "\"Timestamp(µs, \"\"+00:00\"\")\"",
            "2026-02-28T09:00:00Z",
        ),
    ] {
        let files = Files::new(&[("t.csv", &format!("v\n{}\n", values.replace('|', "\n")))]);
        let query = "select distinct arrow_typeof(v) t from 't.csv'";
        files.gives(query, &format!("t|{data_type}"));
        files.gives("select * from 't.csv'", &format!("v|{written}"));
    }
}

#[test]
fn value_far_behind_the_sample_changes_the_type_or_adds_a_column() {
    let csv = format!("a,b\n{}x,2\n", "1,1\n".repeat(20_000));
    let json = format!("{}{{\"a\":1.5,\"late\":7}}\n", "{\"a\":1}\n".repeat(20_000));
    let files = Files::new(&[("t.csv", &csv), ("t.jsonl", &json)]);
    files.gives("select b from 't.csv' where a like 'x%'", "b|2");
    files.gives(
        "select sum(a) a, max(late) l from 't.jsonl'",
        "a,l|20001.5,7",
    );
}

#[test]
fn wrong_name_is_reported_before_the_rest_of_a_file_is_read() {
    let csv = format!("price,b\n{}\"never closed\n", "1,1\n".repeat(5_000));
    let files = Files::new(&[("t.csv", &csv)]);
    let expected = "line 2, column 7: there is no column `prise`: did you mean `price`?";
    files.refuses("select b from 't.csv'\nwhere prise > 1", expected);
    files.refuses("select b from 't.csv'", "t.csv: line 5002");

    // The function gets the spelling of the column, and only DataFusion notices.
    files.put("u.csv", csv.replace("price", "ABS"));
    files.refuses("select \"ABS\"(b) from 'u.csv'", "Invalid function 'ABS'");
}

#[test]
fn names_match_in_any_case_and_results_keep_their_spelling() {
    let files = Files::new(&[
        ("a.csv", "ID,PTS,Count\n1,5,1\n1,6,1\n"),
        ("b.jsonl", r#"{"id":1,"User":{"Name":"x"},"k":1,"K":2}"#),
    ]);
    let query = "select A.id, sum(pts) as pts, count(*), max(\"count\") as Most, b.user.name \
        from 'a.csv' a join 'b.jsonl' B on a.Id = b.ID group by 1, 5 order by MOST";
    files.gives(query, "id,pts,count(*),Most,name|1,11,2,1,x");
    files.gives("select K, k from 'b.jsonl'", "K,k_2|2,1");
    files.gives(
        "select * from (select pts, 1 as One from 'a.csv' limit 1)",
        "PTS,One|5,1",
    );
    // The inner table has the column, although in another case than the outer one.
    let inner = "select id from 'b.jsonl' where exists (select 1 from 'a.csv' where id = pts - 4)";
    files.gives(inner, "id|1");
}

#[test]
fn hashes_and_encodings_are_among_the_functions() {
    let query = "select md5(line) m, encode(line::bytea, 'hex') h from 'a.txt'";
    let expected = "m,h|900150983cd24fb0d6963f7d28e17f72,616263";
    Files::new(&[("a.txt", "abc\n")]).gives(query, expected);
}

#[test]
fn decimals_are_exact_and_floats_keep_their_range() {
    let files = Files::new(&[("t.csv", "price,p\n1234567.89,1e-20\n0.07,1e20\n")]);
    files.gives(
        "select count(*) n from 't.csv' where price = 1234567.89",
        "n|1",
    );
    let between = "select price from 't.csv' where price between 0.06 - 0.01 and 0.06 + 0.01";
    files.gives(between, "price|0.07");
    files.gives("select count(*) n from 't.csv' where p > 0.0", "n|2");
    let small = "select count(*) * 1.0 / 8000000 q, 7 / 2 i, 1e300 * 2 e from 't.csv'";
    files.gives(small, "q,i,e|2.5e-7,3,2e300");
    files.gives("select max(coalesce(p, 0.5)) m from 't.csv'", "m|1e20");
    files.gives(
        "select count(*) n from 't.csv' where p < (select min(price) from 't.csv')",
        "n|1",
    );
}

#[test]
fn json_keeps_objects_and_lists_and_mixed_fields_become_text() {
    let lines = r#"{"z":"12","tags":["a","b"],"o":{"n":1},"m":1,"e":""}

{"z":"NA","tags":null,"o":null,"m":{"x":[1]},"e":null}"#;
    let files = Files::new(&[("t.jsonl", lines), ("t.json", "[\n{\"a\":1},\n{\"a\":2}]")]);
    files.gives(
        "select z, unnest(tags) tag, o.n from 't.jsonl' t",
        "z,tag,n|12,a,1|12,b,1",
    );
    let written = files.run("select * from 't.jsonl'", "jsonl").unwrap();
    let expected = r#"{"z":"12","tags":["a","b"],"o":{"n":1},"m":"1","e":""}
{"z":"NA","tags":null,"o":null,"m":"{\"x\":[1]}","e":null}
"#;
    assert_eq!(String::from_utf8(written).unwrap(), expected);
    files.gives(
        "select tags from 't.jsonl' limit 1",
        r#"tags|"[""a"",""b""]""#,
    );
    files.gives("select sum(a) from 't.json'", "sum(a)|3");
    files.put("o.jsonl", r#"{"items":[{"Qty":2}]}"#);
    files.gives("select o.items[1].qty q from 'o.jsonl' o", "q|2");
    files.gives(
        "select filename from (select o.*, filename from 'o.jsonl' o)",
        "filename|o.jsonl",
    );
    files.put("cut.jsonl", "{\"a\":1}\n{\"a\":2}\n{\"a\":");
    files.gives("select a from 'cut.jsonl'", "a|1|2");
    assert_eq!(files.ran.borrow().counters["map.passed.cut-off"], 1);
    files.put("bad.jsonl", "{\"a\":1}\n{\"a\":\n{\"a\":2}");
    let told = "bad.jsonl: line 2: it is not a JSON object";
    files.refuses("select a from 'bad.jsonl'", told);
}

#[test]
fn each_table_has_its_own_format_and_flags() {
    let log = "::1 - - [21/Nov/2026:16:48:21 +0000] \"GET /a HTTP/1.1\" 500 5\n";
    let files = Files::new(&[("log", log), ("notes.txt", "one\n\nthree\n")]);
    files.put("de.csv", b"Titel\nOrt;Preis\nK\xF6ln;1.234,50\n");
    let query = "select ort, preis, status, (select count(line) from 'notes.txt') n from 'log', \
        read('de.csv', skip_lines => 1, encoding => 'windows-1252', decimal => 'comma')";
    files.gives(query, "Ort,Preis,status,n|Köln,1234.50,500,3");
    let foreign = "de.csv: line 3: column `Ort` is not UTF-8";
    files.put("de.csv", b"Ort,n\nBonn,1\nK\xF6ln,2\n");
    files.refuses("select ort from 'de.csv'", foreign);
    files.gives("select sum(n) n from 'de.csv'", "n|3");
    files.refuses(
        "select * from read('de.csv', separator => ';')",
        "has no `separator`",
    );
}

#[test]
fn suffix_decides_where_the_first_bytes_mislead() {
    let long = format!("{{\"text\":\"{}\"}}\n", "word ".repeat(20_000));
    let files = Files::new(&[
        (
            "app.log.1",
            "2026-03-01 10:00:00,123 started\n2026-03-01 10:00:01,456 done\n",
        ),
        ("j/long.jsonl", &long),
        ("j/none.json", "[]\n"),
    ]);
    files.gives("select count(line) n from 'app.log.1'", "n|2");
    files.gives("select length(text) n from 'j'", "n|100000");
}

#[test]
fn files_are_united_by_name_and_folders_are_columns_that_skip_files() {
    let files = Files::new(&[
        ("c/1.csv", "a,b\n1,x\na,b\n"),
        ("c/2.csv", "B,c\ny,2\n"),
        ("c/3.csv", ""),
    ]);
    files.gives(
        "select *, filename from 'c'",
        "a,b,c,filename|1,x,,c/1.csv|,y,2,c/2.csv",
    );
    let moved = "select filename, * exclude (filename) from 'c/1.csv'";
    for query in [moved, "select filename, * from 'c/1.csv'"] {
        files.gives(query, "filename,a,b|c/1.csv,1,x");
    }
    files.save("p/year=2025/m=01/f", "parquet", "select 1::int a, 'x' b");
    files.save(
        "p/year=2026/m=02/f",
        "parquet",
        "select true c, 2.5::double a",
    );
    files.gives(
        "select * from 'p'",
        "a,b,c,year,m|1.0,x,,2025,01|2.5,,true,2026,02",
    );
    files.gives("select year from 'p' where m = 2", "year|2026");

    let path = files.dir.path().join("p/year=2025/m=01/f");
    let mut bytes = fs::read(&path).unwrap();
    bytes[4..24].fill(0xFF);
    fs::write(&path, bytes).unwrap();
    files.gives("select a from 'p' where year > 2025", "a|2.5");
    files.refuses("select a from 'p'", "p/year=2025/m=01/f: it cannot be read");
    files.save("p/year=2025/m=01/f", "parquet", "select 'text' a");
    files.refuses(
        "select a from 'p'",
        "column `a` is Float64, but in p/year=2025",
    );
    files.put("c/4.csv", "{\"a\":1}\n");
    files.refuses("select * from 'c'", "it is jsonl, but c/1.csv");
}

#[test]
fn result_reads_back_from_every_format() {
    let files = Files::new(&[]);
    let row = "select 'a,\"b\"' t, 1.50 p, date '2026-03-01' d, cast(null as int) n";
    for format in vivat_shared::query::FILE_FORMATS {
        files.save("out", format, row);
        files.gives(
            "select * from 'out'",
            "t,p,d,n|\"a,\"\"b\"\"\",1.50,2026-03-01,",
        );
    }
    files.gives("select 1 a, 2 b where false", "a,b");
    files.save("out", "parquet", "select interval '1 day' i");
    files.gives("select * from 'out'", "i|1 days");
}

#[test]
fn join_that_exceeds_the_memory_spills() {
    let rows: String = (0..100_000)
        .map(|it| format!("{it},{it:0>100}x\n"))
        .collect();
    let mut files = Files::new(&[("t.csv", &format!("id,text\n{rows}"))]);
    files.memory_bytes = 8 << 20;
    let query = "select count(*) n from 't.csv' a join 't.csv' b using (id) where a.text <= b.text";
    files.gives(query, "n|100000");
}

#[test]
fn query_without_an_end_stops_when_it_is_told() {
    let files = Files::new(&[]);
    files.cancel.cancel();
    let endless = "select sum(value) from range(1000000000000000)";
    assert_matches!(files.run(endless, "csv"), Err(EngineError::Cancelled));
}

#[test]
fn statements_that_write_or_are_too_large_are_refused() {
    let files = Files::new(&[("t.csv", "a\n1\n")]);
    for statement in [
        "copy t from 'in.csv'",
        "create external table x stored as parquet location '/etc/passwd'",
        "insert into t values (1)",
        "set datafusion.execution.batch_size = 1",
        "explain analyze insert into t values (1)",
        "create table x as select 1",
    ] {
        assert!(statements(statement).is_err(), "{statement}");
    }
    // Only a client takes `copy`, so that it has the rights of `--output`.
    assert!(crate::dialect::syntax::check("copy (select 1) to 'out.csv'").is_err());
    files.refuses("select a into x from 't.csv'", "not supported");
    files.refuses("create secret (type s3, key_id abc)", "--secret");
    files.refuses(
        &format!("select 1{}", "+1".repeat(1_000)),
        "nested too deeply",
    );
    files.refuses(
        &format!("select {}1{}", "(".repeat(400), ")".repeat(400)),
        "nested too deeply",
    );
    files.refuses(&format!("select 1{}", "+1".repeat(19_000)), "too long");
    files.refuses("select 1 from", "but the query ends");
    files.refuses("select 1 1", "line 1, column 10");
}

#[test]
fn job_gets_only_the_views_and_inputs_that_its_query_needs() {
    let text = "create view gone as select * from 'missing.csv';\n\
        create view a as select 1 x; create view b as select x + 1 y from a;\n\
        create or replace view A as select a x from 't.csv';\n\
        with gone as (select y from B) select * from gone";
    let files = Files::new(&[("t.csv", "a\n5\n")]);
    files.gives(text, "y|6");
    files.refuses(
        "create view wins as select 1; select * from wnis",
        "did you mean `wins`?",
    );
    files.refuses("select * from t.csv", "a file needs single quotes, 't.csv'");
    let circle = "create view v as select 1; create or replace view v as from v; select * from v";
    files.refuses(circle, "reads itself");
}
