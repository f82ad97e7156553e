//! Draws small tables, and writes them for Vivat and for DuckDB. Vivat's own writers have no part.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field, Schema};
use datafusion::arrow::json::ReaderBuilder;
use parquet::arrow::ArrowWriter;
use parquet::file::properties::WriterProperties;
use serde_json::{Value, json};
use vivat_shared::delta::commit_name;
use vivat_testkit::dice::Dice;

use super::draw::Features;
use crate::tests::Files;

struct Column {
    name: &'static str,
    /// Its type in DuckDB.
    sql_type: &'static str,
    /// The first value decides the type of a column of text.
    values: &'static [&'static str],
    /// Values that only Parquet keeps.
    special: &'static [&'static str],
    extreme: &'static [&'static str],
}

const INTEGER_ENDS: &[&str] = &["9223372036854775807", "-9223372036854775808", "4294967296"];
/// Floats are multiples of a power of two, so that their sums do not depend on the order of rows.
const COLUMNS: [Column; 8] = [
    Column {
        name: "k",
        sql_type: "bigint",
        values: &["1", "0", "2", "3", "5", "8", "-2"],
        special: &[],
        extreme: INTEGER_ENDS,
    },
    Column {
        name: "v",
        sql_type: "bigint",
        values: &["1", "0", "2", "3", "4", "5", "7", "9", "12", "20"],
        special: &[],
        extreme: INTEGER_ENDS,
    },
    Column {
        name: "s",
        sql_type: "text",
        values: &[
            "oak",
            "ash",
            "Elm",
            "größe",
            "7",
            "12",
            "a text of over twelve bytes",
        ],
        special: &["", "a text of over eleven bytes"],
        extreme: &[],
    },
    Column {
        name: "p",
        sql_type: "decimal(18, 2)",
        values: &[
            "1.25", "0.01", "0.02", "2.50", "-7.75", "19.99", "3.00", "0.00",
        ],
        special: &[],
        extreme: &["9999999999999999.99", "-9999999999999999.99"],
    },
    Column {
        name: "f",
        sql_type: "double",
        values: &["0.0078125", "0", "0.5", "-1.25", "3", "1"],
        special: &["NaN", "-inf", "inf", "-0.0"],
        extreme: &[],
    },
    Column {
        name: "d",
        sql_type: "date",
        values: &[
            "2024-02-29",
            "2024-01-31",
            "2024-12-30",
            "2021-01-03",
            "1969-12-31",
        ],
        special: &[],
        extreme: &["9999-12-31", "0001-01-01"],
    },
    Column {
        name: "t",
        sql_type: "struct(a bigint, b text)",
        values: &[
            r#"{"a":1,"b":"oak"}"#,
            r#"{"a":1,"b":"ash"}"#,
            r#"{"a":2,"b":null}"#,
            r#"{"a":null,"b":"ash"}"#,
            r#"{"a":null,"b":null}"#,
        ],
        special: &[],
        extreme: &[],
    },
    Column {
        name: "l",
        sql_type: "bigint[]",
        values: &["[1]", "[]", "[1,2]", "[3,3,0]", "[null]", "[2,null]"],
        special: &[],
        extreme: &[],
    },
];
const FLAT_COLUMNS: usize = 6;
/// Tiny tables are rare, because they leave most queries without rows.
const ROWS_MAX: [u64; 20] = [
    0, 3, 3, 8, 8, 8, 16, 16, 16, 16, 16, 16, 24, 24, 24, 24, 30, 30, 30, 150,
];
const CROWDED_ROWS_MAX: u64 = 300;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    Csv,
    JsonLines,
    Parquet,
    Delta,
}

type Row = Vec<Option<&'static str>>;

#[derive(Debug, Clone)]
pub(super) struct Table {
    pub(super) name: &'static str,
    pub(super) format: Format,
    columns: usize,
    pub(super) rows: Vec<Row>,
    /// The rows of one file of Parquet. Each has two row groups.
    pub(super) file_rows: usize,
    /// Parquet marks the columns without nulls as required.
    marks_required: bool,
    has_bloom_filters: bool,
}

impl Table {
    pub(super) fn draw(name: &'static str, dice: &mut Dice, features: Features) -> Self {
        let formats = [Format::Parquet, Format::Parquet, Format::Delta];
        let texts = [Format::Csv, Format::Csv, Format::JsonLines];
        let is_text = !features.nested && !features.extreme && dice.chance(40);
        let format = *dice.pick(if is_text { &texts } else { &formats }).unwrap();
        let columns = if features.nested {
            COLUMNS.len()
        } else {
            FLAT_COLUMNS
        };

        let (rows_max, frequent_percents) = if features.crowded {
            (CROWDED_ROWS_MAX, [50, 50, 50])
        } else {
            (*dice.pick(&ROWS_MAX).unwrap(), [0, 0, 50])
        };
        let count = dice.between(rows_max / 2, rows_max);
        let mut rows = vec![Row::new(); usize::try_from(count).unwrap()];
        for column in &COLUMNS[..columns] {
            let mut values = column.values.to_vec();
            if !is_text && dice.chance(40) {
                values.extend(column.special);
            }
            if features.extreme {
                values.extend(column.extreme);
            }
            let null_percent = *dice.pick(&[0, 0, 15, 15, 40]).unwrap();
            let frequent_percent = *dice.pick(&frequent_percents).unwrap();
            for row in &mut rows {
                let is_frequent = dice.chance(frequent_percent);
                let value = dice.pick(&values[..if is_frequent { 1 } else { values.len() }]);
                let is_null = dice.chance(null_percent);
                row.push(if is_null { None } else { value.copied() });
            }
        }
        for position in 1..rows.len() {
            if dice.chance(10) {
                rows[position] = rows[position - 1].clone();
            }
        }
        // If the key determines the text, a join on the key can drop all texts of one kind.
        if dice.chance(30) {
            let mut texts = BTreeMap::new();
            for row in &mut rows {
                row[2] = *texts.entry(row[0]).or_insert(row[2]);
            }
        }
        // Statistics exclude more of a sorted table.
        if dice.chance(30) {
            rows.sort_by_key(|row| integer(row[0]));
        }
        if is_text {
            let first = COLUMNS[..columns]
                .iter()
                .map(|column| Some(column.values[0]));
            rows.insert(0, first.collect());
        }
        Self {
            name,
            format,
            columns,
            file_rows: rows
                .len()
                .div_ceil(*dice.pick(&[1, 1, 2, 5]).unwrap())
                .max(1),
            rows,
            marks_required: dice.chance(50),
            has_bloom_filters: dice.chance(30),
        }
    }

    pub(super) fn is_text(&self) -> bool {
        matches!(self.format, Format::Csv | Format::JsonLines)
    }

    /// Returns the statements that make the table in DuckDB.
    pub(super) fn statements(&self) -> String {
        let columns = COLUMNS[..self.columns].iter();
        let columns =
            Vec::from_iter(columns.map(|column| format!("{} {}", column.name, column.sql_type)));
        let mut text = format!(
            "create or replace table {} ({});",
            self.name,
            columns.join(", ")
        );
        let rows = self.rows.iter().map(|row| {
            let values = row.iter().enumerate().map(|(column, value)| match value {
                None => "null".to_owned(),
                Some(text) if column < FLAT_COLUMNS => format!("'{text}'"),
                Some(text) => format!("'{text}'::json::{}", COLUMNS[column].sql_type),
            });
            format!("({})", Vec::from_iter(values).join(", "))
        });
        if !self.rows.is_empty() {
            let rows = Vec::from_iter(rows).join(", ");
            write!(text, " insert into {} values {rows};", self.name).unwrap();
        }
        text
    }

    /// Writes the table, and returns its path.
    pub(super) fn write(&self, files: &Files) -> String {
        let (path, text) = match self.format {
            Format::Csv => (format!("{}.csv", self.name), self.csv()),
            Format::JsonLines => (format!("{}.jsonl", self.name), self.json_lines()),
            Format::Parquet | Format::Delta => return self.write_folder(files),
        };
        files.put(&path, text);
        path
    }

    fn csv(&self) -> String {
        let mut text = "k,v,s,p,f,d\n".to_owned();
        for row in &self.rows {
            let fields = Vec::from_iter(row.iter().map(|value| value.unwrap_or_default()));
            writeln!(text, "{}", fields.join(",")).unwrap();
        }
        text
    }

    fn json_lines(&self) -> String {
        let mut text = String::new();
        for row in &self.rows {
            let fields = COLUMNS.iter().zip(row).map(|(column, value)| match value {
                Some(text) if ["s", "d"].contains(&column.name) => {
                    format!(r#""{}":"{text}""#, column.name)
                }
                other => format!(r#""{}":{}"#, column.name, other.unwrap_or("null")),
            });
            writeln!(text, "{{{}}}", Vec::from_iter(fields).join(",")).unwrap();
        }
        text
    }

    fn write_folder(&self, files: &Files) -> String {
        let mut log = delta_head(self.columns);
        let mut chunks = Vec::from_iter(self.rows.chunks(self.file_rows));
        chunks.extend(self.rows.is_empty().then_some(&[][..]));
        for (number, rows) in chunks.into_iter().enumerate() {
            let (name, bytes) = (format!("{number}.parquet"), self.parquet(rows));
            let add = json!({"add": {
                "path": name, "size": bytes.len(), "partitionValues": {}, "modificationTime": 0,
                "dataChange": true, "stats": delta_statistics(rows).to_string(),
            }});
            writeln!(log, "{add}").unwrap();
            files.put(&format!("{}/{name}", self.name), bytes);
        }
        if self.format == Format::Delta {
            files.put(&format!("{}/{}", self.name, commit_name(0)), log);
        }
        self.name.to_owned()
    }

    fn parquet(&self, rows: &[Row]) -> Vec<u8> {
        let parts = [("a", DataType::Int64), ("b", DataType::Utf8)];
        let parts = parts.map(|(name, data_type)| Field::new(name, data_type, true));
        let types = [
            DataType::Int64,
            DataType::Int64,
            DataType::Utf8,
            DataType::Decimal128(18, 2),
            DataType::Float64,
            DataType::Date32,
            DataType::Struct(parts.to_vec().into()),
            DataType::new_list(DataType::Int64, true),
        ];
        let fields = types.into_iter().take(self.columns).enumerate();
        let fields = fields.map(|(column, data_type)| {
            let has_null = self.rows.iter().any(|row| row[column].is_none());
            let is_nullable = has_null || !self.marks_required;
            Field::new(COLUMNS[column].name, data_type, is_nullable)
        });
        let schema = Arc::new(Schema::new(Vec::from_iter(fields)));

        let objects = rows.iter().map(|row| {
            let values = row.iter().enumerate().map(|(column, value)| {
                let value = match value {
                    Some(text) if column >= FLAT_COLUMNS => serde_json::from_str(text).unwrap(),
                    other => json!(other),
                };
                (COLUMNS[column].name.to_owned(), value)
            });
            Value::Object(values.collect())
        });
        let mut decoder = ReaderBuilder::new(schema.clone()).build_decoder().unwrap();
        decoder.serialize(&Vec::from_iter(objects)).unwrap();

        let group_rows = Some(self.file_rows.div_ceil(2));
        let page_rows = [3, 1_000][self.rows.len() % 2];
        let properties = WriterProperties::builder()
            .set_max_row_group_row_count(group_rows)
            .set_dictionary_enabled(!self.rows.len().is_multiple_of(3))
            .set_write_batch_size(page_rows)
            .set_data_page_row_count_limit(page_rows)
            .set_bloom_filter_enabled(self.has_bloom_filters);
        let mut writer =
            ArrowWriter::try_new(Vec::new(), schema, Some(properties.build())).unwrap();
        if let Some(batch) = decoder.flush().unwrap() {
            writer.write(&batch).unwrap();
        }
        writer.into_inner().unwrap()
    }
}

fn integer(value: Option<&str>) -> Option<i64> {
    value.map(|text| text.parse().unwrap())
}

/// Returns the first lines of the log of a Delta table.
fn delta_head(columns: usize) -> String {
    fn field(name: &str, of: &Value) -> Value {
        json!({"name": name, "type": of, "nullable": true, "metadata": {}})
    }
    let (long, string) = (json!("long"), json!("string"));
    let types = [
        long.clone(),
        long.clone(),
        string.clone(),
        json!("decimal(18,2)"),
        json!("double"),
        json!("date"),
        json!({"type": "struct", "fields": [field("a", &long), field("b", &string)]}),
        json!({"type": "array", "elementType": "long", "containsNull": true}),
    ];
    let fields = COLUMNS[..columns].iter().zip(&types);
    let fields = Vec::from_iter(fields.map(|(column, of)| field(column.name, of)));
    let protocol = json!({"protocol": {"minReaderVersion": 1, "minWriterVersion": 2}});
    let metadata = json!({"metaData": {
        "id": "search", "format": {"provider": "parquet", "options": {}},
        "schemaString": json!({"type": "struct", "fields": fields}).to_string(),
        "partitionColumns": [], "configuration": {},
    }});
    format!("{protocol}\n{metadata}\n")
}

/// Returns what the log of a Delta table says about the integers of one file.
fn delta_statistics(rows: &[Row]) -> Value {
    let mut statistics = json!({"numRecords": rows.len()});
    for (position, column) in COLUMNS[..2].iter().enumerate() {
        let values = Vec::from_iter(rows.iter().filter_map(|row| integer(row[position])));
        statistics["nullCount"][column.name] = json!(rows.len() - values.len());
        statistics["minValues"][column.name] = json!(values.iter().min());
        statistics["maxValues"][column.name] = json!(values.iter().max());
    }
    statistics
}
