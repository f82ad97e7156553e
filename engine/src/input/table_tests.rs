//! Tests the conversion of tables to CSV.

use std::io::Write;
use std::path::Path;

use vivat_shared::attempt::InputFile;
use vivat_shared::job::InputFormat;
use vivat_shared::reading::{Reading, TableFormat};

use super::{Input, InputOptions, LocalFiles, with_columns};

/// Returns the CSV that programs get for a table.
fn read(table: impl AsRef<[u8]>, reading: &Reading) -> String {
    let mut file = tempfile::NamedTempFile::new().expect("a temporary file");
    file.write_all(table.as_ref()).expect("room for a table");
    let described = LocalFiles::describe(file.path(), "table").expect("it is there");
    let format = InputFormat::Csv;
    let options = InputOptions { format, reading };
    let columns = with_columns(&described, &LocalFiles, options, &|| false).expect("its columns");
    let text = text_of(&columns.unwrap_or(described), reading);
    assert!(Path::new(file.path()).exists());
    text
}

fn text_of(file: &InputFile, reading: &Reading) -> String {
    let format = InputFormat::Csv;
    let options = InputOptions { format, reading };
    let mut input = Input::open(file, &LocalFiles, options, 0..file.bytes).expect("it opens");
    // Small reads, so that a piece can end anywhere.
    let (mut text, mut piece) = (Vec::new(), [0; 7]);
    while input.reader.length() != Some(text.len() as u64) {
        match input
            .read_at(&mut piece, text.len() as u64)
            .expect("it is read")
        {
            0 => break,
            got => text.extend_from_slice(&piece[..got]),
        }
    }
    String::from_utf8(text).expect("UTF-8")
}

fn reading_with(set: impl FnOnce(&mut Reading)) -> Reading {
    let mut reading = Reading::default();
    set(&mut reading);
    reading
}

#[test]
fn sign_between_fields_is_found_where_only_one_fits() {
    for (table, expected) in [
        ("a;b\n1;2\n", "a,b\n1,2\n"),
        ("a\tb\r\n1,5\tx\r\n", "a,b\n\"1,5\",x\n"),
        ("a|b|c\n1|2|3", "a,b,c\n1,2,3"),
        (
            "Article;Price, net;Stock\nrope;12;4\n",
            "Article,\"Price, net\",Stock\nrope,12,4\n",
        ),
        ("a, b\n1, \"x, y\"\n2, z\n", "a,b\n1,\"x, y\"\n2,z\n"),
        ("a;b\n\"\";\n;\n", "a,b\n\"\",\n,\n"),
        // Unchanged.
        ("a,b|c\n1,2|3\n", "a,b|c\n1,2|3\n"),
        ("name; nickname\nAnna\nBob\n", "name; nickname\nAnna\nBob\n"),
        ("a,b,c\n1\n", "a,b,c\n1\n"),
        ("one\n\"x;y\"\n", "one\n\"x;y\"\n"),
        ("", ""),
    ] {
        assert_eq!(read(table, &Reading::default()), expected, "{table}");
    }
}

#[test]
fn what_is_passed_over_leaves_its_line_empty() {
    let reading = reading_with(|it| {
        it.skip_lines = 2;
        it.comment = "#".parse().ok();
    });
    let table = "Report\nMay, 2026\na,b\n# none\n1,2\n";
    assert_eq!(read(table, &reading), "\n\na,b\n\n1,2\n");
    let excel = "sep=;\r\na;b\r\n1;2\r\n";
    assert_eq!(read(excel, &Reading::default()), "\na,b\n1,2\n");
}

#[test]
fn quotes_and_numbers_are_written_as_programs_read_them() {
    let reading = reading_with(|it| {
        it.delimiter = ";".parse().ok();
        it.decimal = "comma".parse().ok();
    });
    let table = "a;b\n\"x;\"\"y\"\"\n\";1.234,5\n5\" pipe;\"0,5\" \n;\n";
    let expected = "a,b\n\"x;\"\"y\"\"\n\",1234.5\n\"5\"\" pipe\",0.5\n,\n";
    assert_eq!(read(table, &reading), expected);
    let reading = reading_with(|it| {
        it.quote = "'".parse().ok();
        it.escape = "\\".parse().ok();
    });
    let table = "a,b\n'it\\'s','x,y'\n";
    assert_eq!(read(table, &reading), "a,b\nit's,\"x,y\"\n");
}

#[test]
fn commas_between_digits_are_left_out_if_the_decimal_sign_is_named() {
    let table = "city,pop\nBerlin,\"3,769,495\"\n\"Bonn, am Rhein\",330579\n";
    assert_eq!(read(table, &Reading::default()), table);
    let reading = reading_with(|it| it.decimal = "point".parse().ok());
    let expected = "city,pop\nBerlin,3769495\n\"Bonn, am Rhein\",330579\n";
    assert_eq!(read(table, &reading), expected);
}

#[test]
fn returns_alone_end_lines() {
    assert_eq!(read("a,b\r1,2\r3,4", &Reading::default()), "a,b\n1,2\n3,4");
}

#[test]
fn long_field_is_passed_on_as_it_comes() {
    let long = "x;\"\"".repeat(40_000);
    let table = format!("a;b\n\"{long}\";2\n");
    let expected = format!("a,b\n\"{long}\",2\n");
    assert_eq!(read(table, &Reading::default()), expected);
}

#[test]
fn other_encodings_are_read_as_utf_8() {
    let text = "Region\tAmount\r\nKöln\t12\r\n";
    let units = std::iter::once(0xFEFF).chain(text.encode_utf16());
    let utf_16: Vec<u8> = units.flat_map(u16::to_le_bytes).collect();
    let expected = "Region,Amount\nKöln,12\n";
    assert_eq!(read(utf_16, &Reading::default()), expected);
    let western = reading_with(|it| it.encoding = Some("windows-1252".to_owned()));
    let table = b"Region,Amount\nK\xF6ln,12\n";
    assert_eq!(read(table, &western), expected);
}

#[test]
fn json_lines_are_a_table_of_all_their_fields() {
    let reading = reading_with(|it| it.table = TableFormat::JsonLines);
    let lines = "{\"a\":1.10,\"user\":{\"city\":\"K\\u00f6ln, DE\"}}\n\n\
        {\"id\":9007199254740993,\"a\":null,\"tags\":[1,2]}\n{\"a\":\"cut";
    let expected = "a,user.city,id,tags\r1.10,\"Köln, DE\",,\n\n,,9007199254740993,\"[1,2]\"\n\n";
    assert_eq!(read(lines, &reading), expected);
}

#[test]
fn json_fields_may_come_in_any_order_and_twice() {
    let reading = reading_with(|it| it.table = TableFormat::JsonLines);
    let in_order = [
        (r#"{"a":1,"b":"x, y","c":true}"#, r#"1,"x, y",true"#),
        (r#"{"b":" z"}"#, r#"," z","#),
        (r#"{"a":null,"b":[1,2]}"#, r#","[1,2]","#),
        (r#"{"b":"\"q\"","c":-1.50}"#, r#","""q""",-1.50"#),
        ("{}", r#""",,"#),
        ("", ""),
    ];
    let others = [
        (r#"{"c":{},"b":"x","a":2}"#, "2,x,"),
        (r#"{"a":1,"b":2,"a":"3"}"#, "3,2,"),
        (r#"{"b":7,"b":null}"#, r#""",,"#),
    ];
    for other in others {
        let rows = in_order.iter().chain([&other]).chain(&in_order);
        let (mut lines, mut expected) = (String::new(), "a,b,c\r".to_owned());
        for (line, row) in rows {
            lines.push_str(&format!("{line}\n"));
            expected.push_str(&format!("{row}\n"));
        }
        assert_eq!(read(lines, &reading), expected);
    }
}

#[test]
fn array_of_json_objects_is_a_table_whose_records_keep_their_lines() {
    let reading = reading_with(|it| it.table = TableFormat::JsonLines);
    let array = "[\n {\"a\":1,\n  \"b\":\"x, [\\\"\"},\n {\"a\":[2, 3]}, {\"b\":{\"c\":4}}]\n";
    let expected = "a,b,b.c\r\n1,\"x, [\"\"\",\n\n\"[2, 3]\",,\n,,4\n";
    assert_eq!(read(array, &reading), expected);
    let on_one_line = "[{\"a\":1},{\"a\":2}]";
    assert_eq!(read(on_one_line, &reading), "a\r1\n2\n");
}
