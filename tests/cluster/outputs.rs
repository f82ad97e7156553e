//! Jobs keep the user's files and earlier results, and say what they leave out (S17 to S20).
//! The model test of `vivat-files` has the kills and the rivals.

use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::os::unix::net::UnixListener;
use std::path::Path;

use serde_json::json;
use vivat_testkit::moto::{Moto, create_bucket};
use vivat_testkit::small_disk::SmallDisk;

use crate::each::{Folder, counts, results, write};
use crate::each_cluster::{run, start};
use crate::faults::await_true;
use crate::harness::{Ui, describe};
use crate::own_workers::listing;

const EACH: &str = "each in --output out --reuse --max-attempts 1";

/// Gives a file other bytes, and its old time.
fn edit_secretly(folder: &Path, name: &str, text: &str) {
    let time = fs::metadata(folder.join(name)).and_then(|file| file.modified());
    write(folder, name, text);
    let dated = time.and_then(|time| File::open(folder.join(name))?.set_modified(time));
    dated.expect("the test owns it");
}

#[test]
fn every_kind_of_writer_replaces_the_result_of_the_last_and_keeps_the_users_files() {
    let folder = Folder::new(&[("in/a.csv", "n\n1\n")]);
    let out = folder.dir.path().join("out");
    fs::create_dir(&out).unwrap();
    folder.run("run word-count in --output out", 0);
    write(&out, "part-00009.csv", "mine");
    for (line, name, text) in [
        ("each in FLAGS --stdout {name} -- cat", "a.csv", "n\n1\n"),
        (
            "sql 'select 2 n' --parts-format csv FLAGS",
            "part-00000.csv",
            "n\n2\n",
        ),
        (
            "run --sequential word-count in FLAGS",
            "part-00000",
            "n\t1\n",
        ),
        ("run sort in --reducers 1 FLAGS", "part-00000", "1\nn\n"),
    ] {
        folder.run(&line.replace("FLAGS", "--output out --overwrite"), 0);
        assert_eq!(results(&out), json!({name: text, "part-00009.csv": "mine"}));
        assert_eq!(listing(folder.dir.path()), ["in", "out", "shout.sh"]);
    }
    folder.refuses(
        &format!("{EACH} --stdout part-00009.csv -- cat"),
        4,
        "your `part-00009.csv`",
    );
}

#[test]
fn single_file_keeps_its_mode_and_its_link_and_replaces_no_special_file() {
    let folder = Folder::new(&[("real", "old")]);
    let path = |name| folder.dir.path().join(name);
    fs::set_permissions(path("real"), Permissions::from_mode(0o600)).unwrap();
    symlink("real", path("link")).unwrap();
    let line = "sql 'select 1 n' --output-format csv --overwrite --output";
    folder.run(&format!("{line} link"), 0);
    assert_eq!(fs::read(path("real")).unwrap(), b"n\n1\n");
    assert_eq!(
        path("real").metadata().unwrap().permissions().mode() & 0o777,
        0o600
    );
    let _socket = UnixListener::bind(path("socket")).unwrap();
    folder.refuses(&format!("{line} socket"), 2, "not a file");
}

#[test]
fn mistake_does_not_empty_a_result_and_dropped_results_are_counted() {
    let folder = Folder::new(&[("in/a", "a\n"), ("in/b", "b\n"), ("in/c", "c\n")]);
    let out = folder.dir.path().join("out");
    let line = format!("{EACH} --keep-going --stdout {{name}} --");
    folder.run(&format!("{line} cat"), 0);
    folder.refuses(&format!("{line} cat --bets"), 8, "the earlier result stays");
    folder.refuses(&format!("{EACH} -- cat {{}}"), 2, "can leave no result");
    folder.refuses(
        &format!("{EACH} -- true {{out}}"),
        2,
        "earlier results stay",
    );
    let mapper = "run exec in --output out --overwrite --keep-going -p mapper=false";
    folder.refuses(mapper, 8, "the earlier result stays");
    assert_eq!(results(&out), json!({"a": "a\n", "b": "b\n", "c": "c\n"}));

    fs::remove_file(folder.dir.path().join("in/c")).unwrap();
    folder.refuses(&format!("{line} grep a"), 8, "2 dropped");
    assert_eq!(results(&out), json!({"a": "a\n"}));
}

#[test]
fn messages_name_unreadable_inputs_and_failed_commands() {
    let folder = Folder::new(&[("in/a", "a"), ("in/x/_DSC1", "b"), ("in/_SUCCESS", "")]);
    assert_eq!(folder.run("each in -- cat", 0).stdout, b"ab");
    assert_eq!(folder.run("each 'in/**' -- cat", 0).stdout, b"ab");
    folder.refuses("each in -- touch {}", 2, "works on a copy");
    folder.refuses("each in -- true", 0, "2 left no result");
    // Of two inputs, either could fail first.
    let said = describe(&folder.run("each in/a -- false", 1));
    assert!(
        said.contains(": in/a: command `false` exited with code 1"),
        "{said}"
    );
    assert!(
        !said.contains("reduce-") && !said.contains("invalid input"),
        "{said}"
    );

    let inputs = folder.dir.path().join("in");
    symlink("gone", inputs.join("lost")).unwrap();
    fs::write(inputs.join(OsStr::from_bytes(b"caf\xe9")), "").unwrap();
    folder.refuses("each in -- cat", 1, "not UTF-8");
    let ended = folder.run(
        &format!("{EACH} --keep-going -o json --stdout {{name}} -- cat"),
        8,
    );
    assert_eq!(counts(&ended), [2, 0, 2]);
    assert!(describe(&ended).contains("in/lost"), "{}", describe(&ended));
    assert_eq!(folder.manifest()["failed"][1]["input"], "in/lost");
}

#[test]
fn reuse_sees_files_in_options_and_packages_beside_a_script() {
    let folder = Folder::new(&[
        ("in/a", "a"),
        ("words", "1"),
        ("s.py", "from lib.h import V"),
        ("lib/h.py", "import deep"),
        ("deep.py", "1"),
    ]);
    let dir = folder.dir.path();
    let line = format!(
        "{EACH} -o json --stdout {{name}} -- true s.py --file={}/words",
        dir.display()
    );
    folder.run(&line, 0);
    assert_eq!(counts(&folder.run(&line, 0)), [0, 1, 0]);
    for name in ["words", "deep.py", "lib/h.py"] {
        edit_secretly(dir, name, "2");
        assert_eq!(counts(&folder.run(&line, 0)), [1, 0, 0], "{name}");
    }
}

#[test]
fn input_that_changes_while_its_command_runs_runs_again() {
    let cluster = start(1, 1, &["--sandbox=off"]);
    write(cluster.dir(), "in/a", "old");
    let input = cluster.path("in/a");
    let script = format!("cat $1; printf new >{0}; touch -r $1 {0}", input.display());
    write(cluster.dir(), "edit.sh", script);
    for expected in ["old", "new"] {
        run(
            &cluster,
            &format!("{EACH} --stdout {{name}} -- sh edit.sh {{}}"),
            0,
        );
        assert_eq!(results(&cluster.path("out")), json!({"a": expected}));
    }
}

#[test]
fn input_that_is_rewritten_with_more_bytes_is_no_growing_log() {
    let cluster = start(1, 1, &[]);
    let lines = [
        "submit word-count t.csv",
        "sql \"select sum(n) from 't.csv'\" --detach",
        "each t.csv --detach -- cat",
    ];
    for line in lines {
        for (text, exit) in [("n,m\n1,1\n2,2\n", 0), ("n,m\n3,3\n2,2\n", 1)] {
            write(cluster.dir(), "t.csv", "n,m\n1,1\n");
            let orders = cluster.worker_orders(0);
            orders.give(&["plan-done wait"]);
            let job = String::from_utf8(run(&cluster, line, 0).stdout).unwrap();
            await_true("the plan is done", || orders.is_struck("plan-done"));
            write(cluster.dir(), "t.csv", text);
            orders.clear();
            let said = describe(&run(&cluster, &format!("job wait {job}"), exit));
            assert_eq!(said.contains("input changed"), exit != 0, "{line}: {said}");
        }
    }
}

#[test]
fn full_scratch_disk_fails_the_job_and_no_input() {
    let disk = match SmallDisk::mount(8 << 20) {
        Ok(disk) => disk,
        Err(error) => return vivat_testkit::skip(format!("no small disk can be mounted: {error}")),
    };
    let mut folder = Folder::new(&[("in/a", "a")]);
    folder.environment = vec![("TMPDIR", disk.path().display().to_string())];
    let fill = "head -c 9000000 /dev/zero >big";
    let refuses = |script: &str| {
        let line = format!("{EACH} --keep-going --stdout {{name}} -- sh -c '{script}'");
        folder.refuses(&line, 1, "no space left for the files of a command");
        assert!(!folder.dir.path().join("out").exists(), "{script}");
    };
    refuses(&format!("{fill} 2>&-; true"));
    refuses(&format!("{fill}; rm big; false"));
    // Here the supervisor sees the full disk before the command ends.
    refuses(&format!("{fill}; sleep 60"));
    write(folder.dir.path(), "in/a", vec![0; 9_000_000]);
    refuses("true");
}

#[test]
fn job_output_and_the_page_do_not_show_the_result_of_a_later_job() {
    let cluster = start(1, 1, &[]);
    let ui = Ui::start(&cluster);
    for (first, place) in [(1, "out"), (3, "vivat://out")] {
        for word in ["apple", "quince"] {
            write(cluster.dir(), "in", word);
            run(
                &cluster,
                &format!("run word-count in --output {place} --overwrite"),
                0,
            );
        }
        write(cluster.dir(), "out/part-00099", "mine");
        let said = describe(&run(&cluster, &format!("job output {first}"), 3));
        assert!(said.contains("was replaced"), "{said}");
        assert!(!ui.page(&format!("/jobs/job-{first}")).contains("quince"));
        let last = first + 1;
        assert_eq!(
            run(&cluster, &format!("job output {last}"), 0).stdout,
            b"quince\t1\n"
        );
        assert!(ui.page(&format!("/jobs/job-{last}")).contains("quince"));
    }
}

#[test]
fn fetched_results_and_datasets_keep_the_same_rules() {
    let cluster = start(1, 1, &["--files=/usr/share"]);
    write(cluster.dir(), "in/x/a", "a");
    write(cluster.dir(), "in/empty", "");
    run(&cluster, "run word-count in --output out", 0);
    write(cluster.dir(), "out/notes", "mine");
    run(&cluster, "run word-count in --output out", 4);
    for place in ["out", "vivat://out"] {
        let line = format!("each in --output {place} --overwrite --keep-going --max-attempts 1");
        run(&cluster, &format!("{line} --stdout {{name}} -- cat"), 0);
        run(&cluster, &format!("{line} --stdout {{name}} -- false"), 8);
        run(&cluster, &format!("{line} -- true"), 2);
    }
    let expected = json!({"x/a": "a", "empty": "", "notes": "mine"});
    assert_eq!(results(&cluster.path("out")), expected);
    assert_eq!(run(&cluster, "data cat out", 0).stdout, b"a");
    // The output is not an input of its own job.
    for _ in 0..2 {
        let line = "each in --output in/out --overwrite -o json --stdout {name} -- cat";
        assert_eq!(counts(&run(&cluster, line, 0)), [2, 0, 0]);
    }

    // Only its name tells that this upload is a table.
    write(cluster.dir(), "one/a.csv", "n\n2\n3\n");
    assert_eq!(
        cluster.run(&["sql", "select sum(n) n from 'one'"]),
        b"n\n5\n"
    );
}

#[test]
fn job_reads_all_objects_and_says_what_a_store_lacks() {
    let Some(moto) = Moto::start() else {
        return;
    };
    create_bucket(moto.port(), "lake");
    let mut folder = Folder::new(&[("in/a", "a"), ("in/_b", "b")]);
    folder.environment = Moto::environment(moto.port(), "a secret of the test").to_vec();
    let said = describe(&folder.run(
        "each 'in/*' --output s3://lake/in --stdout {name} -- cat",
        0,
    ));
    assert!(!said.contains("conditional"), "{said}");
    assert_eq!(folder.run("each s3://lake/in -- cat", 0).stdout, b"ba");
    folder.refuses(
        "run word-count in --output s3://lake/in/a",
        4,
        "it is an object",
    );
    folder
        .environment
        .push(("AWS_CONDITIONAL_PUT", "disabled".to_owned()));
    folder.refuses(
        "run word-count in --output s3://lake/in --overwrite",
        0,
        "no conditional puts",
    );
}
