//! Programs over Parquet and JSON give the answers that their oracles give over the same CSV.

use std::collections::BTreeMap;
use std::fs::File;

use vivat_programs::{OracleInput, expand, find, hidden, placed, validate_parameters};
use vivat_shared::job::{InputFormat, StepSpec};
use vivat_shared::query::{KEY_ORDER, PARTS_FORMAT};
use vivat_shared::reading::{PREFIX, TableFormat};

use super::{Files, ONE_TASK};
use crate::convert;

type Asked<'a> = &'a [(&'a str, &'a str)];

const FORMATS: [TableFormat; 2] = [TableFormat::Parquet, TableFormat::JsonLines];

fn map_of(asked: Asked<'_>) -> BTreeMap<String, String> {
    let pairs = asked.iter().map(|it| (it.0.to_owned(), it.1.to_owned()));
    pairs.collect()
}

fn sales() -> Files {
    let cities = ["Oslo", "\"Bonn, am Rhein\"", "", "Åre", "oslo"];
    let row = |id: usize| {
        let price = match id % 11 {
            0 => String::new(),
            _ => format!("{}.{}", id * 7 % 23, ["25", "75"][id % 2]),
        };
        let (city, units, code) = (
            cities[id * 3 % 5],
            id % 4,
            ["007", "10", "9", "x"][id % 7 % 4],
        );
        let (day, ok) = (
            format!("2026-{:02}-{:02}", id % 12 + 1, id % 28 + 1),
            id.is_multiple_of(3),
        );
        format!(
            "{id},{city},{price},{units},{code},{day},{ok},{day}T{:02}:30:00\n",
            id % 24
        )
    };
    let header = "id,city,price,units,code,day,ok,at\n";
    let [first, second] = [0..70, 70..120].map(|ids| ids.map(row).collect::<String>());
    let files = Files::new(&[
        ("csv/sales/1", &format!("{header}{first}")),
        ("csv/sales/2", &format!("{header}{second}")),
        (
            "csv/shops",
            "city,id,size\nOslo,1,3\nOslo,2,4\n,3,5\nRome,4,6\n",
        ),
    ]);
    for name in ["sales/1", "sales/2", "shops"] {
        for format in FORMATS.map(TableFormat::name) {
            let path = |format| files.dir.path().join(format!("{format}/{name}"));
            files.put(&format!("{format}/{name}"), "");
            convert(&[path("csv")], format, File::create(path(format)).unwrap()).unwrap();
        }
    }
    files
}

impl Files {
    /// Runs a program as a query.
    fn ask(
        &self,
        (program, format): (&str, TableFormat),
        inputs: &[String],
        asked: Asked<'_>,
        split_bytes: u64,
    ) -> Result<String, String> {
        crate::install();
        let mut given = map_of(asked);
        given.insert(KEY_ORDER.to_owned(), "true".to_owned());
        let build = || {
            vivat_programs::build(find(program).unwrap(), &given, true)
                .unwrap()
                .1
        };
        let reading = map_of(&[(&format!("{PREFIX}format"), format.name())]);
        let step = (InputFormat::Csv, &reading);
        let found = self.run_step([build(), build()], step, inputs, split_bytes);
        Ok(String::from_utf8(found.map_err(|it| it.to_string())?).unwrap())
    }

    /// Runs the oracles of the program's steps over CSV.
    fn expected(&self, program: &str, inputs: &[String], asked: Asked<'_>) -> String {
        let step = StepSpec {
            parameters: map_of(asked),
            ..StepSpec::once(program, 1)
        };
        let input = |name: &str| OracleInput {
            path: self.dir.path().join(name),
            display: name.to_owned(),
        };
        let files = inputs.iter().flat_map(|name| self.list(name));
        let mut inputs: Vec<_> = files.map(|it| input(&it.file.display)).collect();
        let mut out = Vec::new();
        for mut step in placed(expand(&step, InputFormat::Csv).unwrap(), 0) {
            assert!(hidden().iter().all(|it| it.name != step.program));
            step.parameters.retain(|name, _| !name.starts_with(PREFIX));
            let entry = find(&step.program).unwrap();
            let parameters = validate_parameters(entry, &step.parameters).unwrap();
            out.clear();
            (entry.oracle)(&parameters, &inputs, 1, &mut out).unwrap();
            self.put("between", &out);
            inputs = vec![input("between")];
        }
        String::from_utf8(out).unwrap()
    }

    #[track_caller]
    fn agrees(&self, program: &str, tables: &[&str], asked: Asked<'_>) {
        let inputs = |format| {
            tables
                .iter()
                .map(|it| format!("{format}/{it}"))
                .collect::<Vec<_>>()
        };
        let expected = self.expected(program, &inputs("csv"), asked);
        assert!(expected.lines().count() > 1, "{asked:?} has no rows");
        for (format, split_bytes) in FORMATS
            .into_iter()
            .flat_map(|it| [(it, ONE_TASK), (it, 512)])
        {
            let found = self.ask(
                (program, format),
                &inputs(format.name()),
                asked,
                split_bytes,
            );
            let found = found.unwrap_or_else(|error| panic!("{asked:?} {format:?}: {error}"));
            let fields = |text: &str| text.split([',', '\n']).map(rounded).collect::<Vec<_>>();
            let case = format!("{asked:?} {format:?} {split_bytes}");
            assert!(
                fields(&found) == fields(&expected),
                "{case}\n{found}\n{expected}"
            );
        }
    }

    /// Checks the answer over one input, with `|` for line ends.
    #[track_caller]
    fn says(&self, program: &str, input: &str, asked: Asked<'_>, expected: &str) {
        let format = FORMATS[usize::from(!input.ends_with("parquet"))];
        for split_bytes in [ONE_TASK, 64] {
            let found = self.ask((program, format), &[input.to_owned()], asked, split_bytes);
            match found {
                Ok(found) => assert_eq!(found.trim_end().replace('\n', "|"), expected),
                Err(error) => assert!(
                    expected.starts_with('!') && error.contains(&expected[1..]),
                    "{error}"
                ),
            }
        }
    }

    fn count(&self, reason: &str) -> u64 {
        let counters = &self.ran.borrow().counters;
        counters
            .get(&format!("map.passed.{reason}"))
            .copied()
            .unwrap_or(0)
    }
}

/// Floats may differ from the tenth digit on.
fn rounded(field: &str) -> String {
    match field.parse::<f64>() {
        Ok(number) if field.len() > 12 && field.contains('.') => format!("{number:.9e}"),
        Ok(_) | Err(_) => field.to_owned(),
    }
}

#[test]
fn groups_are_those_of_the_oracle() {
    let files = sales();
    for (key, aggregate, more) in [
        (
            "city",
            "count, count(price), sum(price), mean(price), sum(ok)",
            &[][..],
        ),
        (
            "code, ok",
            "min(price), max(day), min(at), min(code), max(city)",
            &[],
        ),
        (
            "units",
            "first(city), distinct-count(code), distinct-list(code)",
            &[],
        ),
        (
            "'all'",
            "variance(price), stddev(id), weighted-mean(price, units)",
            &[],
        ),
        (
            "month(day)",
            "sum(price * units), mean(id / units), sum(id / 4)",
            &[],
        ),
        (
            "lower(city)",
            "n = count where ok, sum(price) where id % 2 == 0",
            &[],
        ),
        (
            "floor(id / 50)",
            "sum(net)",
            &[("derive", "net = price * (1 - 0.19)")],
        ),
        (
            "city",
            "count",
            &[("where", "day >= '2026-06-01' and code in ('x', '9')")],
        ),
        (
            "id",
            "sum(price)",
            &[("order-by", "sum(price) desc"), ("limit", "9")],
        ),
        (
            "code",
            "count",
            &[("having", "count > 20"), ("order-by", "code")],
        ),
        (
            "ok, city",
            "count",
            &[("order-by", "count"), ("limit", "2"), ("limit-by", "ok")],
        ),
    ] {
        let asked = [&[("key", key), ("aggregate", aggregate)], more].concat();
        files.agrees("group-by", &["sales"], &asked);
    }
}

#[test]
fn sorted_rows_are_those_of_the_oracle_with_ties_in_the_order_of_the_input() {
    let files = sales();
    for asked in [
        &[("order-by", "price desc"), ("limit", "30")][..],
        &[("order-by", "units")],
        &[("order-by", "code desc, city ignore-case")],
        &[("order-by", "day"), ("limit", "2"), ("limit-by", "city")],
        &[("where", "price > 20 or not ok and units == 0")],
        &[("where", "at < '2026-02-02 12:00' and city != 'Oslo'")],
        &[("where", "code != 'x' and code > 8 and price is not null")],
        &[("where", "id >= '100' and hour(at) between 6 and 20")],
        &[
            ("derive", "each = round(price / units, 2)"),
            ("order-by", "each"),
        ],
        &[("derive", "id = -id, town = coalesce(city, 'none') || '!'")],
        &[("csv-column", "units"), ("reverse", "true")],
        &[("order-by", "ok"), ("ties", "record")],
    ] {
        files.agrees("sort", &["sales"], asked);
    }
}

#[test]
fn joined_rows_are_those_of_the_oracle_and_rows_without_a_partner_are_counted() {
    let files = sales();
    for more in [
        &[("type", "left")][..],
        &[("order-by", "size desc"), ("limit", "30")],
        &[
            ("where", "id < id_right * 9"),
            ("derive", "n = size * units"),
            ("order-by", "n"),
        ],
        &[],
    ] {
        let sides = [
            ("left", "*sales*"),
            ("right", "*shops"),
            ("left-columns", "city"),
        ];
        files.agrees("join", &["sales", "shops"], &[&sides, more].concat());
    }
    assert_eq!(
        ["unmatched-left", "empty-key"].map(|it| files.count(it)),
        [72, 25]
    );
}

#[test]
fn tables_of_two_formats_are_joined_by_the_values_of_their_keys() {
    let files = Files::new(&[("a.csv", "k,at\n1.0,2026-11-21 16:48:21+01:00\n2.5,\n")]);
    files.save("b.parquet", "parquet", "select 1 k, 'Ida' name");
    let asked = [("left", "a.csv"), ("right", "b*"), ("left-columns", "k")];
    let inputs = ["a.csv", "b.parquet"].map(str::to_owned);
    let found = files.ask(("join", TableFormat::Csv), &inputs, &asked, ONE_TASK);
    assert_eq!(
        found.unwrap(),
        "k,at,name\n1,2026-11-21 16:48:21+01:00,Ida\n"
    );
}

#[test]
fn stored_values_keep_their_kinds() {
    let files = Files::new(&[]);
    let rows = "select * from (values ('NA', 'inf'::double), ('', '-inf'::double), \
        (null, 'NaN'::double), ('x', 2e0)) t(s, x)";
    files.save("t.parquet", "parquet", rows);
    let all = "count(s), e = count where s == '', count(x), min(x), max(x)";
    let expected = "'all',count_s,e,count_x,min_x,max_x|all,3,1,3,-inf,inf";
    files.says(
        "group-by",
        "t.parquet",
        &[("key", "'all'"), ("aggregate", all)],
        expected,
    );
    files.says(
        "sort",
        "t.parquet",
        &[("order-by", "x desc")],
        "s,x|NA,inf|x,2|,-inf|,NaN",
    );
    files.says(
        "sort",
        "t.parquet",
        &[("where", "lower(s) == 'na' and s is not null")],
        "s,x|NA,inf",
    );
    let sum = [("key", "x"), ("aggregate", "sum(s)")];
    files.says(
        "group-by",
        "t.parquet",
        &sum,
        "!t.parquet: row 4: column `s`: `x` is not a number",
    );
}

#[test]
fn sums_are_exact_beyond_64_bits_and_for_numbers_in_texts() {
    let row = "{\"n\":9223372036854775807,\"s\":\"0.1\"}\n";
    let files = Files::new(&[("t.jsonl", &row.repeat(3))]);
    let asked = [
        ("key", "s"),
        ("aggregate", "sum(n), sum(s), mean(s), x = max(n * 2)"),
    ];
    let expected = "s,sum_n,sum_s,mean_s,x|0.1,27670116110564327421,0.3,0.1,18446744073709551614";
    files.says("group-by", "t.jsonl", &asked, expected);
}

#[test]
fn json_is_read_as_people_have_it() {
    let files = Files::new(&[
        (
            "t/a",
            "{\n  \"id\": 1,\n  \"error\": {\"code\": 5}\n}\n{\n  \"id\": NaN\n}\n",
        ),
        ("t/b", "[]"),
        ("t/c", "{\"id\":3,\"error\":null}\n{\"id\":4,\"err"),
        ("mixed", "{\"e\":{\"code\":5}}\n{\"e\":\"none\"}\n"),
        ("wrapped", "{\"data\":[{\"city\":\"Oslo\"}]}"),
        ("prices", "{\"p\":\"1\"}\n\n{\"p\":\"$2\"}\n"),
    ]);
    files.says(
        "sort",
        "t",
        &[("order-by", "id")],
        "id,error.code|1,5|3,|\"\",",
    );
    assert_eq!(files.count("cut-off"), 1);
    files.says(
        "sort",
        "t",
        &[("where", "error is not null")],
        "id,error.code|1,5",
    );
    let nested = [("limit", "1"), ("order-by", "id"), (PARTS_FORMAT, "jsonl")];
    files.says("sort", "t", &nested, "{\"id\":1,\"error\":{\"code\":5}}");
    files.says("group-by", "t/b", &[("key", "k")], "k,count");
    files.says(
        "group-by",
        "mixed",
        &[("key", "e.code")],
        "e.code,count|,1|5,1",
    );
    files.says(
        "group-by",
        "wrapped",
        &[("key", "city")],
        "!`data` is a list of records",
    );
    files.says(
        "group-by",
        "t",
        &[("key", "ID2")],
        "!there is no column `ID2`",
    );
    files.says(
        "sort",
        "prices",
        &[("where", "p > 1")],
        "!prices: line 3: column `p`: `$2`",
    );
    files.says("sort", "prices", &[("order-by", "p desc")], "p|$2|1");
    assert_eq!(files.count("as-text"), 1);
}

#[test]
fn columns_of_parquet_files_are_matched_in_any_letter_case() {
    let files = Files::new(&[]);
    files.save("t.parquet/1", "parquet", "select 'a' \"City\", 1 n");
    files.save("t.parquet/2", "parquet", "select 2 n, 'a' \"CITY\"");
    files.says("sort", "t.parquet", &[("order-by", "n")], "City,n|a,1|a,2");
}
