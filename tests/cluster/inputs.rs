//! The ways in which users and shells name inputs.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Output, Stdio};

use crate::datasets::{await_agreement, three_workers};
use crate::harness::{Cluster, command, command_of, describe, output_bytes};

/// More names than fit into a job specification.
const FILES: usize = 5_000;

/// Creates the files and returns the names to which a shell expands `logs/*`.
fn many(cluster: &Cluster) -> Vec<String> {
    fs::create_dir(cluster.path("logs")).expect("the test owns it");
    let write = |number| {
        let name = format!("logs/server-{number:04}.example.org.log");
        let text = format!("common\n{}\n", number % 3);
        fs::write(cluster.path(&name), text).expect("the test owns it");
        name
    };
    (0..FILES).map(write).collect()
}

#[test]
#[ignore = "slow"]
fn names_are_read_however_many_a_shell_makes() {
    let cluster = Cluster::start(three_workers());
    cluster.await_status("a level at which tasks read several files", |status| {
        status.level() > 0
    });
    let names = many(&cluster);
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let grep = ["-p", "pattern=common", "--reducers", "1"];
    let run = [&["run", "grep"], &grep[..], &names].concat();
    let oracle = cluster.run(&[&run[..], &["--sequential"]].concat());
    assert_eq!(oracle.split(|byte| *byte == b'\n').count(), FILES + 1);
    assert!(cluster.run(&run) == oracle, "with workers on this machine");

    // The client has exited when the plan reads the names. Submitting again with the same key
    // returns the same job.
    let to = ["--output", "out", "--key", "nightly"];
    let submit = [&["submit", "grep"], &grep[..], &to, &names].concat();
    let job = cluster.run(&submit);
    assert!(cluster.run(&submit) == job);
    let job = String::from_utf8(job).expect("ids are text");
    let view = cluster.await_success(job.trim_end());
    assert!(output_bytes(&cluster.path("out")) == oracle);
    assert_eq!(view.map("total"), 500, "a task reads ten files");

    if let Some(far) = cluster.vivat_elsewhere(&run) {
        assert!(far.status.success(), "{}", describe(&far));
        assert!(far.stdout == oracle, "with workers on another machine");
    }
    // The names go with a job that succeeds. A failed one keeps them for its retry.
    cluster.poll("no names", || Some(names_kept(&cluster)), |kept| *kept == 0);

    let missing = [&["submit", "grep", "logs/later"], &grep[..], &names].concat();
    let job = cluster.run(&missing);
    let job = String::from_utf8(job).expect("ids are text");
    let job = job.trim_end();
    cluster.await_job(job, "a failure for the missing file", |view| {
        view.state() == "failed"
    });
    fs::write(cluster.path("logs/later"), "common\n").expect("the test owns it");
    cluster.run(&["job", "retry", job]);
    cluster.await_success(job);
    let found = cluster.run(&["job", "output", job]);
    assert!(found == [b"logs/later:common\n", &oracle[..]].concat());
    await_agreement(&cluster);
}

fn names_kept(cluster: &Cluster) -> usize {
    let listed = cluster.run(&["data", "ls", "-o", "name"]);
    let listed = String::from_utf8(listed).expect("names are text");
    assert!(
        listed
            .lines()
            .all(|name| name.starts_with("names-of-inputs-")),
        "{listed}"
    );
    listed.lines().count()
}

#[test]
fn what_is_piped_is_an_input_like_others() {
    let cluster = Cluster::start(three_workers());
    let text = "boat rope\nboat\n".repeat(100_000);
    fs::write(cluster.path("words.txt"), &text).expect("the test owns it");
    fs::write(cluster.path("more.txt"), "rope\n").expect("the test owns it");
    let piped = |args: &[&str], masters: Option<&str>| -> Output {
        let mut command = command(cluster.dir());
        let input = File::open(cluster.path("words.txt")).expect("it is there");
        command.args(args).stdin(Stdio::from(input));
        if let Some(masters) = masters {
            command.env("VIVAT_CLUSTER", masters);
        }
        command.output().expect("it runs")
    };
    let masters = cluster.addresses();
    let count = ["word-count", "-", "more.txt", "--reducers", "1"];
    let counted = b"boat\t200000\nrope\t100001\n";
    for masters in [None, Some(masters.as_str())] {
        let found = piped(&[&["run"], &count[..]].concat(), masters);
        assert!(found.status.success(), "{}", describe(&found));
        assert_eq!(found.stdout, counted, "{masters:?}");
    }
    let submit = [&["submit"], &count[..], &["--output", "out"]].concat();
    let job = piped(&submit, Some(&masters));
    assert!(job.status.success(), "{}", describe(&job));
    let job = String::from_utf8(job.stdout).expect("ids are text");
    cluster.await_success(job.trim_end());
    assert_eq!(output_bytes(&cluster.path("out")), counted);

    let grep = ["run", "grep", "-", "-p", "pattern=rope$", "--sequential"];
    let found = piped(&grep, None);
    assert!(
        found.stdout.starts_with(b"-:boat rope\n"),
        "{}",
        describe(&found)
    );
    assert_eq!(cluster.run(&["data", "ls", "-o", "name"]), b"");

    let named = concat!(
        "'",
        env!("CARGO_BIN_EXE_vivat"),
        "' run word-count <(echo rope) more.txt"
    );
    let table = concat!(
        r#"echo '{"level":"warn"}' | '"#,
        env!("CARGO_BIN_EXE_vivat"),
        "' run group-by - -p key=level"
    );
    for (script, expected) in [(named, "rope\t2\n"), (table, "level,count\nwarn,1\n")] {
        let mut shell = command_of(Path::new("bash"), cluster.dir());
        let found = shell.args(["-c", script]).output();
        let found = found.expect("there is a bash");
        assert_eq!(found.stdout, expected.as_bytes(), "{}", describe(&found));
    }
}
