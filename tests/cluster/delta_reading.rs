//! Delta tables with a log written by hand: mapped columns, deletion vectors, other places, a new
//! plan, and the worker's rules. `python/tests/test_delta_reading.py` has tables of another writer.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};
use vivat_testkit::moto::{Moto, create_bucket, put_object};

use crate::faults::await_true;
use crate::harness::{Cluster, Extras, Shape, command, describe, vivat};

/// A vector that deletes the rows 1 and 3, as a file and as text.
const STORED_VECTOR: &[u8] = b"\x01\0\0\0\x24\xd1\xd3\x39\x64\x01\0\0\0\0\0\0\0\0\0\0\0\
    \x3a\x30\0\0\x01\0\0\0\0\0\x01\0\x10\0\0\0\x01\0\x03\0\x68\x34\x97\xa9";
const INLINE_VECTOR: &str = "^Bg9^0rr910000000000iXQKl0rr91000315c8Xg0rri4";
const VECTOR_FILE: &str = "deletion_vector_00000000-0000-0000-0000-000000000000.bin";
const DATA_FILES: [&str; 2] = ["_a b.parquet", "b.parquet"];
const ROWS: &str = "shop,id,user.name\nnorth,0,u0\nnorth,2,u2\nnorth,4,u4\n\
    ,10,u10\n,12,u12\n,14,u14\n";

fn select_all(table: &str) -> String {
    format!("select shop, id, t.user.name as \"user.name\" from {table} t order by id")
}

fn field(name: &str, stored: &str, id: u32, data_type: &Value) -> Value {
    let metadata =
        json!({"delta.columnMapping.id": id, "delta.columnMapping.physicalName": stored});
    json!({"name": name, "type": data_type, "nullable": true, "metadata": metadata})
}

fn protocol(features: &[&str]) -> Value {
    json!({"protocol": {
        "minReaderVersion": 3, "minWriterVersion": 7,
        "readerFeatures": features, "writerFeatures": features,
    }})
}

fn add(path: &str, file: &Path, shop: Option<&str>, vector: Option<(&str, &str)>) -> Value {
    let vector = vector.map(|(kind, text)| {
        let offset = (kind != "i").then_some(1);
        json!({
            "storageType": kind, "pathOrInlineDv": text, "offset": offset,
            "sizeInBytes": 36, "cardinality": 2,
        })
    });
    json!({"add": {
        "path": path, "size": fs::metadata(file).expect("it was written").len(),
        "partitionValues": {"p": shop}, "modificationTime": 1, "dataChange": true,
        "stats": "{\"numRecords\": 5}", "deletionVector": vector,
    }})
}

fn commit(table: &Path, version: u64, actions: &[Value]) {
    let lines: String = actions.iter().map(|action| format!("{action}\n")).collect();
    let path = table.join(format!("_delta_log/{version:020}.json"));
    fs::write(path, lines).expect("the test owns it");
}

/// Writes the table `t`. Its version 0 has ten rows, of which version 1 deletes four. The files
/// have a dropped column with the name that the table now gives to another.
fn write_table(folder: &Path) {
    let table = folder.join("t");
    fs::create_dir_all(&table).expect("the test owns it");
    for (name, first) in [
        (DATA_FILES[0], 0),
        (DATA_FILES[1], 10),
        ("uncommitted.parquet", 20),
    ] {
        let query = format!(
            "copy (select 'dropped' id, value::int c1, {{'c3': 'u' || value}} c2 \
             from range({first}, {first} + 5)) to 't/{name}'"
        );
        let written = vivat(folder, None, &["sql", &query]);
        assert!(written.status.success(), "{}", describe(&written));
    }
    // The log comes last, because a query writes no Parquet file into a table.
    fs::create_dir(table.join("_delta_log")).expect("the test owns it");
    fs::write(table.join(VECTOR_FILE), STORED_VECTOR).expect("the test owns it");

    let user = json!({"type": "struct", "fields": [field("name", "c3", 4, &json!("string"))]});
    let schema = json!({"type": "struct", "fields": [
        field("shop", "p", 1, &json!("string")),
        field("id", "c1", 2, &json!("long")),
        field("user", "c2", 3, &user),
    ]});
    let metadata = json!({"metaData": {
        "id": "t", "format": {"provider": "parquet", "options": {}},
        "schemaString": schema.to_string(), "partitionColumns": ["shop"],
        "configuration": {
            "delta.columnMapping.mode": "name", "delta.columnMapping.maxColumnId": "5",
        },
    }});
    let [one, other] = DATA_FILES.map(|name| table.join(name));
    let one = |vector| add("_a%20b.parquet", &one, Some("north"), vector);
    let other = |vector| add("b.parquet", &other, None, vector);
    let remove = |path| json!({"remove": {"path": path, "dataChange": true}});
    let features = protocol(&["columnMapping", "deletionVectors", "typeWidening"]);
    commit(&table, 0, &[features, metadata, one(None), other(None)]);
    let changed = [
        remove("_a%20b.parquet"),
        remove("b.parquet"),
        one(Some(("i", INLINE_VECTOR))),
        other(Some(("u", "00000000000000000000"))),
    ];
    commit(&table, 1, &changed);
}

/// Returns the standard output of a command that has succeeded, or else its message.
fn said(output: std::process::Output) -> String {
    let bytes = if output.status.success() {
        output.stdout
    } else {
        output.stderr
    };
    String::from_utf8(bytes).expect("it is text")
}

fn start(worker_args: &[String]) -> Cluster {
    let extras = Extras {
        worker_args: worker_args.to_vec(),
        ..Extras::short_lease()
    };
    Cluster::start_with(
        Shape {
            masters: 1,
            workers: 1,
            slots: 1,
        },
        &extras,
    )
}

#[test]
fn deleted_rows_and_dropped_columns_are_in_no_answer() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    write_table(folder.path());
    let run = |args: &[&str]| said(vivat(folder.path(), None, args));
    assert_eq!(run(&["sql", &select_all("'t'")]), ROWS);
    for (query, answer) in [
        ("select count(*) n from 't'", "n\n6\n"),
        ("select count(*) n from read('t', version => 0)", "n\n10\n"),
        ("select count(*) n from delta_scan('t')", "n\n6\n"),
        ("select id from 't' where id between 1 and 3", "id\n2\n"),
        (
            "select id from 't' where shop is null limit 2",
            "id\n10\n12\n",
        ),
    ] {
        assert_eq!(run(&["sql", query]), answer, "{query}");
    }
    let group = [
        "run",
        "group-by",
        "t",
        "-p",
        "key=shop",
        "-p",
        "aggregate=count",
    ];
    assert!(run(&group).contains("north,3\n"));
    assert!(run(&[&group[..], &["--sequential"]].concat()).contains("it is a Delta table"));
    let described: Value =
        serde_json::from_str(&run(&["describe", "t", "-o", "json"])).expect("JSON");
    assert_eq!(
        (&described[0]["rows"], &described[0]["delta_version"]),
        (&json!(6), &json!(1))
    );

    assert!(run(&["sql", "from read('t', version => 7)"]).contains("no version 7"));

    let mut damaged = STORED_VECTOR.to_vec();
    damaged[37] = 2;
    fs::write(folder.path().join("t").join(VECTOR_FILE), damaged).expect("the test owns it");
    commit(
        &folder.path().join("t"),
        2,
        &[protocol(&["columnMapping", "timeMachine"])],
    );
    for (query, refusal) in [
        ("insert into t values (1)", "--parts-format delta --append"),
        (
            "copy (select 1) to 'u' (format delta)",
            "--output FOLDER --parts-format delta",
        ),
        ("from 't'", "timeMachine"),
        ("from read('t', version => 1)", "checksum"),
        (
            "from read('t/b.parquet', version => 0)",
            "only a Delta table",
        ),
        ("from read(['t', 't/b.parquet'])", "union all"),
        ("from 't/*.parquet'", "it is a Delta table"),
    ] {
        let message = run(&["sql", query]);
        assert!(message.contains(refusal), "{query}: {message}");
    }
}

#[test]
fn log_that_states_an_impossible_size_is_refused() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    write_table(folder.path());
    let table = folder.path().join("t");
    let mut huge = add("huge.parquet", &table.join(DATA_FILES[1]), None, None);
    huge["add"]["size"] = json!(i64::MAX);
    commit(&table, 2, &[huge]);
    let message = said(vivat(folder.path(), None, &["sql", "from 't'"]));
    assert!(message.contains("as huge.parquet should"), "{message}");
}

#[test]
fn table_in_an_object_store_is_read_by_its_log() {
    let Some(moto) = Moto::start() else {
        return;
    };
    create_bucket(moto.port(), "lake");
    let folder = tempfile::tempdir().expect("a temporary directory");
    write_table(folder.path());
    let commits = [0, 1].map(|version| format!("_delta_log/{version:020}.json"));
    for name in DATA_FILES
        .into_iter()
        .chain([VECTOR_FILE, &commits[0], &commits[1]])
    {
        let mut bytes = fs::read(folder.path().join("t").join(name)).expect("it was written");
        if name == VECTOR_FILE {
            bytes.extend(b"the vectors of other files");
        }
        put_object(
            moto.port(),
            &format!("lake/shop/t/{}", name.replace(' ', "%20")),
            &bytes,
        );
    }

    let run = |args: &[&str]| {
        let mut command = command(folder.path());
        command.envs(Moto::environment(moto.port(), "a secret of the test"));
        said(command.args(args).output().expect("it starts"))
    };
    assert_eq!(run(&["sql", &select_all("'s3://lake/shop/t'")]), ROWS);
    assert_eq!(
        run(&["sql", &select_all("t"), "--tables", "s3://lake/shop"]),
        ROWS
    );
    assert!(run(&["describe", "s3://lake/shop/t/"]).contains("Delta, version 1"));
    let group = [
        "run",
        "group-by",
        "s3://lake/shop/t",
        "-p",
        "key=shop",
        "-p",
        "aggregate=count",
    ];
    assert!(run(&group).contains("north,3\n"));
    let inside = ["sql", "from 's3://lake/shop/t/*.parquet'"];
    let around = ["sql", "from 's3://lake/shop/**/*.parquet'"];
    for refused in [&inside, &around] {
        assert!(run(refused).contains("it is a Delta table"), "{refused:?}");
    }
}

#[test]
fn query_that_is_planned_again_reads_the_same_version() {
    let mut cluster = start(&[]);
    write_table(cluster.dir());
    let orders = cluster.worker_orders(0);
    orders.give(&["stage-done wait 2"]);
    let query = "select count(*) n from (select distinct id from 't')";
    let flags = [
        "--detach",
        "--split-size=1KiB",
        "--reducers=2",
        "--parts-format=csv",
    ];
    let id = cluster.submit_line(&[&["sql", query], &flags[..]].concat());
    await_true("a held task", || !orders.struck().is_empty());

    let table = cluster.path("t");
    let later = add(
        "uncommitted.parquet",
        &table.join("uncommitted.parquet"),
        None,
        None,
    );
    commit(&table, 2, &[later]);
    cluster.kill_worker(0);
    cluster.await_status("it is lost", |status| status.workers_lost() == 1);
    cluster.add_worker();

    cluster.await_success(&id);
    let shown = said(cluster.vivat(&["job", "show", &id]));
    assert!(shown.contains("1 discarded"), "{shown}");
    assert_eq!(said(cluster.vivat(&["job", "output", &id])), "n\n6\n");
    assert_eq!(said(cluster.vivat(&["sql", query])), "n\n11\n");
}

#[test]
fn log_reaches_only_the_files_that_the_worker_opens() {
    let [open, closed] = [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory"));
    let cluster = start(&[format!("--files={}", open.path().display())]);
    write_table(open.path());
    write_table(closed.path());
    let ask = |table: String| said(cluster.vivat(&["sql", &select_all(&format!("'{table}'"))]));
    let url = |folder: &Path| format!("file://{}/t", folder.display());
    assert_eq!(ask(url(open.path())), ROWS);
    assert!(ask(url(closed.path())).contains("--files"));
    // The client uploads what the worker may not open.
    assert_eq!(ask(format!("{}/t", closed.path().display())), ROWS);

    let (table, file) = (
        open.path().join("t"),
        open.path().join("t/uncommitted.parquet"),
    );
    let outside = closed.path().join("t/b.parquet").display().to_string();
    for (path, expected) in [
        (format!("file://{}", file.display()), ",24,u24\n"),
        (format!("file://{outside}"), "--files"),
        (
            format!("{}{outside}", "../".repeat(table.components().count())),
            "--files",
        ),
        ("http://127.0.0.1:1/b.parquet".to_owned(), "cannot reach"),
    ] {
        commit(&table, 2, &[add(&path, &file, None, None)]);
        let answer = ask(url(open.path()));
        assert!(answer.contains(expected), "{path}: {answer}");
    }
}
