//! Jobs whose inputs and output overlap, `--keep-others`, and what a job may replace.

use std::fs;
use std::os::unix::fs::symlink;

use serde_json::json;
use vivat_testkit::moto::{Moto, create_bucket};

use crate::each::{Folder, SHOUT, counts, results, write};
use crate::each_cluster::{run, start};
use crate::faults::await_true;
use crate::harness::{describe, vivat};

const SALES: (&str, &str) = ("sales/may.csv", "k,v\na,2\na,3\n");
const COUNTS_AGAIN: &str = "own earlier result";

fn sum(input: &str) -> String {
    format!("sql \"select k, sum(v) v from '{input}' group by k\"")
}

#[test]
fn second_run_does_not_read_the_result_of_the_first() {
    for (input, output, flags) in [
        ("link", "sales/../sales/all", "--parts-format csv"),
        ("sales/*.csv", "link/all.csv", "--output-format csv"),
        ("sales", "sales/all", "--parts-format delta"),
    ] {
        let folder = Folder::new(&[SALES]);
        symlink("sales", folder.dir.path().join("link")).unwrap();
        let line = format!("{} --output {output} {flags} --overwrite", sum(input));
        folder.run(&line, 0);
        folder.run(&line, 0);
        assert_eq!(folder.run(&sum(output), 0).stdout, b"k,v\na,5\n", "{line}");
    }
}

#[test]
fn files_of_a_first_load_that_never_committed_are_not_read() {
    let folder = Folder::new(&[SALES]);
    let line = format!("{} --output sales/all --parts-format delta", sum("sales"));
    folder.run(&line, 0);
    fs::remove_dir_all(folder.dir.path().join("sales/all/_delta_log")).unwrap();
    folder.run(&line, 0);
    assert_eq!(folder.run(&sum("sales/all"), 0).stdout, b"k,v\na,5\n");
}

#[test]
fn only_the_result_is_skipped_and_only_if_no_input_names_it() {
    let folder = Folder::new(&[("in/a.txt", "ant")]);
    let dir = folder.dir.path();
    let line = |input| format!("run word-count {input} --output in/out --overwrite --sequential");
    folder.run(&line("in"), 0);
    write(dir, "in/out/mine", "bee");
    symlink("out/part-00000", dir.join("in/latest")).unwrap();
    folder.run(&line("in"), 0);
    assert_eq!(
        results(&dir.join("in/out"))["part-00000"],
        "ant\t1\nbee\t1\n"
    );

    // NFS keeps a deleted part under such a name while somebody has it open.
    write(dir, "in/out/.nfs000000000000001200000001", "");
    folder.refuses(&line("in"), 0, "still in use");

    folder.refuses(&line("in/*/part-*"), 3, "only the job's own output");
    for input in ["in/{a.txt,out}", "in/a.txt in/out", "in/latest in/a.txt"] {
        folder.refuses(&line(input), 1, COUNTS_AGAIN);
    }
    // The commit keeps the user's file, whose words are in the result already.
    folder.refuses(&line("in/out"), 1, COUNTS_AGAIN);
    fs::remove_file(dir.join("in/out/mine")).unwrap();
    for input in ["in/out", "in/out/part-*", "in/latest"] {
        folder.run(&line(input), 0);
    }
    folder.run(
        &format!("each in/out/p* --output in/out --reuse {SHOUT}"),
        0,
    );
    folder.refuses(
        "sql 'select 1' --output y.csv.gz --output-format csv",
        0,
        "not compressed",
    );
}

#[test]
fn prefix_skips_the_result_below_it() {
    let Some(moto) = Moto::start() else {
        return;
    };
    create_bucket(moto.port(), "shop");
    let mut folder = Folder::new(&[SALES]);
    folder.environment = Moto::environment(moto.port(), "a secret of the test").to_vec();
    folder.run(
        "each sales --output s3://shop/all-days --stdout {name} -- cat",
        0,
    );
    let line = |input| {
        format!(
            "{} --output s3://shop/all --parts-format csv --overwrite",
            sum(input)
        )
    };
    folder.run(&line("s3://shop/"), 0);
    folder.run(&line("s3://shop/"), 0);
    folder.run(&line("s3://shop/all/"), 0);
    let both = "run word-count s3://shop/all-days s3://shop/all --output s3://shop/all --overwrite";
    folder.refuses(both, 1, COUNTS_AGAIN);
    assert_eq!(folder.run(&sum("s3://shop/all"), 0).stdout, b"k,v\na,5\n");
}

#[test]
fn one_input_runs_again_and_the_results_of_the_others_stay() {
    let folder = Folder::new(&[
        ("in/a", "a"),
        ("in/b", "b"),
        ("in/c", "bad"),
        ("in/x/a", "x"),
    ]);
    let dir = folder.dir.path();
    let flags = "--output out --keep-going --reuse -o json";
    let only = |input| format!("each {input} {flags} --keep-others {SHOUT}");
    let all = format!("each in {flags} {SHOUT}");
    folder.run(&all, 8);
    write(dir, "in/x/a", "y");
    write(dir, "out/a.up", "edited");
    fs::remove_file(dir.join("out/b.up")).unwrap();
    folder.refuses(
        &format!("job plan {}", only("in/x/a")),
        0,
        "\"others_kept\": 3",
    );
    assert_eq!(counts(&folder.run(&only("./in/x/a"), 0)), [1, 0, 0]);
    assert_eq!(counts(&folder.run(&only("out/../in/x/a"), 0)), [0, 1, 0]);
    assert_eq!(
        results(&dir.join("out")),
        json!({"a.up": "edited", "x/a.up": "Y"})
    );
    assert_eq!(counts(&folder.run(&all, 8)), [2, 1, 1]);

    // Neither a collision nor a run that only fails changes the result.
    let before = results(&dir.join("out"));
    write(dir, "more/a", "z");
    folder.refuses(&only("more"), 1, "both give the result");
    write(dir, "in/b", "bad");
    folder.run(&only("in/b"), 8);
    assert_eq!(results(&dir.join("out")), before);

    folder.refuses(
        &only("in/a -p version=2"),
        0,
        "kept 2 results that another command",
    );
    folder.run(&format!("each in/a {flags} {SHOUT}"), 0);
    assert_eq!(results(&dir.join("out")), before);
    folder.refuses(
        &format!("each in --output out --keep-others {SHOUT}"),
        2,
        "needs --reuse",
    );
}

#[test]
fn keep_others_leaves_what_a_failed_job_has_finished() {
    let folder = Folder::new(&[("in/a", "a"), ("in/b", "b"), ("first", "x")]);
    let dir = folder.dir.path();
    let line = |input| format!("each {input} --output out --reuse --keep-others -o json {SHOUT}");
    folder.run(&line("first"), 0);
    write(dir, "out/b.up", "in the way");
    folder.run(&line("in"), 4);
    fs::remove_file(dir.join("out/b.up")).unwrap();

    for input in ["in/b", "in/a"] {
        assert_eq!(counts(&folder.run(&line(input), 0)), [0, 1, 0], "{input}");
    }
    assert!(!dir.join(".out.pending").exists());
}

#[test]
fn reuse_replaces_no_upload_and_overwrite_no_result_that_came_during_a_survey() {
    let cluster = start(1, 1, &[]);
    let (orders, point) = (cluster.worker_orders(0), crate::sql_stages::POINT);
    let hold = |line: &str| {
        orders.clear();
        orders.give(&[format!("{point} wait")]);
        let job = String::from_utf8(run(&cluster, line, 0).stdout).unwrap();
        await_true("a task waits", || orders.is_struck(point));
        format!("job wait {job}")
    };
    let each = |flags| format!("each {flags} --output vivat://raw --reuse {SHOUT}");
    write(cluster.dir(), "in/a", "a");
    write(cluster.dir(), "in/b", "b");
    let wait = hold(&each("in --detach"));
    run(&cluster, "data put raw in/a", 0);
    orders.withdraw();
    run(&cluster, &wait, 4);
    run(&cluster, &each("in"), 4);
    run(&cluster, &each("in --overwrite --keep-others"), 4);
    assert_eq!(cluster.run(&["data", "cat", "raw"]), b"a");
    run(&cluster, &each("in --overwrite"), 0);
    write(cluster.dir(), "in/b", "z");
    run(&cluster, &each("in/b --keep-others"), 0);
    assert_eq!(cluster.run(&["data", "cat", "raw"]), b"AZ");

    // The second to commit would drop what the first has added.
    write(cluster.dir(), "in/c", "c");
    write(cluster.dir(), "in/d", "d");
    let first = hold(&each("in/c --keep-others --detach"));
    let second = run(&cluster, &each("in/d --keep-others --detach"), 0).stdout;
    let second = format!("job wait {}", String::from_utf8(second).unwrap());
    orders.withdraw();
    let mut exits = [first, second].map(|wait| {
        let words: Vec<&str> = wait.split_whitespace().collect();
        cluster.vivat(&words).status.code()
    });
    exits.sort();
    assert_eq!(exits, [Some(0), Some(4)]);
    run(&cluster, &each("vivat://raw"), 0);

    write(
        cluster.dir(),
        "t.csv",
        format!("id,empty\n{}", "1,\n".repeat(1_500)),
    );
    let query = "sql \"select count(empty) n from 't.csv'\" --split-size=16KiB";
    let wait = hold(&format!("{query} --output out --overwrite --detach"));
    let rival = vivat(cluster.dir(), None, &["sql", "select 7 n", "--output=out"]);
    assert!(rival.status.success(), "{}", describe(&rival));
    orders.withdraw();
    run(&cluster, &wait, 4);
    assert_eq!(cluster.run(&["sql", "from 'out'"]), b"n\n7\n");
}
