//! Folders whose files have different columns: a job reads them as one table.

use std::fs;

use crate::datasets::refused;
use crate::harness::{Cluster, Shape};

/// A column came in May, and April has another order.
const MONTHS: [(&str, &str); 3] = [
    ("01.csv", "day,amount\n02.01.2026,5\n30.01.2026,7\n"),
    ("04.csv", "amount,day\n3,11.04.2026\n"),
    ("05.csv", "day,amount,shop\n01.05.2026,9,A\n"),
];

#[test]
fn folder_whose_files_have_different_columns_is_one_table() {
    let cluster = Cluster::start(Shape::ONE_MASTER);
    fs::create_dir(cluster.path("sales")).expect("the test owns it");
    for (name, text) in MONTHS {
        fs::write(cluster.path("sales").join(name), text).expect("the test owns it");
    }
    cluster.run(&["data", "put", "sales", "sales", "--format=csv"]);
    let sort = &["sort", "-porder-by=amount desc"][..];
    // The first file lacks the column of the condition.
    let chosen = &["sort", "-pwhere=shop == 'A'"][..];
    let group = &[
        "group-by",
        "-pkey=shop",
        "-paggregate=sum(amount), first = min(day), last = max(day)",
        "-porder-by=shop",
    ][..];
    for (question, expected) in [
        (
            sort,
            "day,amount,shop\n01.05.2026,9,A\n30.01.2026,7,\n02.01.2026,5,\n11.04.2026,3,\n",
        ),
        (chosen, "day,amount,shop\n01.05.2026,9,A\n"),
        (
            group,
            "shop,sum_amount,first,last\nA,9,01.05.2026,01.05.2026\n,15,02.01.2026,11.04.2026\n",
        ),
    ] {
        for more in [
            &["sales"][..],
            &["sales", "--sequential"],
            &["sales", "--split-size=16", "--reducers=3"],
            &["vivat://sales", "--split-size=16"],
        ] {
            let line = [&["run", "--format=csv"][..], question, more].concat();
            let found = String::from_utf8(cluster.run(&line)).expect("tables are text");
            assert_eq!(found, expected, "{line:?}");
        }
    }

    fs::write(cluster.path("sales/06.csv"), "03.06.2026,4,B\n").expect("the test owns it");
    let message = refused(
        &cluster,
        1,
        &[&["run", "--format=csv"][..], sort, &["sales"]].concat(),
    );
    let told = "it has 03.06.2026,4,B, sales/01.csv has day,amount";
    assert!(
        message.contains("sales/06.csv") && message.contains(told),
        "{message}"
    );
}

#[test]
fn parquet_files_with_another_order_of_columns_are_one_table() {
    let cluster = Cluster::start(Shape::ONE_MASTER);
    for (name, text) in [("1", "a,b\n1,2\n"), ("2", "b,a\n3,4\n")] {
        fs::write(cluster.path(name), text).expect("the test owns it");
        let output = format!("--output=parts/{name}.parquet");
        let write = ["run", "sort", name, "--format=csv"];
        let write = [&write[..], &["--output-format=parquet", &output]].concat();
        cluster.run(&write);
    }
    let asked = |question: &[&str]| {
        let line = [question, &["parts", "--format=parquet"]].concat();
        String::from_utf8(cluster.run(&line)).expect("tables are text")
    };
    assert_eq!(asked(&["run", "sort", "-porder-by=a"]), "a,b\n1,2\n4,3\n");
    // Each row is a centroid.
    let centroids = asked(&["run", "k-means", "-pk=2", "-porder-by=x1"]);
    let rows = centroids.lines().filter_map(|line| line.split_once(','));
    let rows: Vec<&str> = rows.map(|(_, row)| row).collect();
    assert_eq!(rows, ["rows,inertia,x1,x2", "1,0,1,2", "1,0,4,3"]);
}
