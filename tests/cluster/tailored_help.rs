//! The help of `sql` and `each` agrees with what these commands do.

use crate::harness::{Cluster, Shape, describe, vivat};

/// Returns the short and the long help, each on one line.
fn helps(command: &str) -> [String; 2] {
    let folder = tempfile::tempdir().expect("there is room");
    [[command, "--help"], ["help", command]].map(|line| {
        let help = describe(&vivat(folder.path(), None, &line));
        help.split_whitespace().collect::<Vec<_>>().join(" ")
    })
}

#[test]
fn help_lists_no_flag_that_is_refused_or_has_no_effect() {
    for (command, hidden) in [
        ("sql", "--keep-going --reuse --side-file --param whole-file"),
        (
            "each",
            "--reducers --format --skip-bad-records --encoding --delimiter Reading",
        ),
    ] {
        for (own, of_run) in helps(command).iter().zip(helps("run")) {
            for flag in hidden.split(' ') {
                assert!(
                    !own.contains(flag) && of_run.contains(flag),
                    "{flag}: {own}"
                );
            }
        }
    }
}

#[test]
fn jobs_have_the_defaults_that_help_names_and_take_hidden_flags() {
    let cluster = Cluster::start(Shape {
        masters: 1,
        workers: 1,
        slots: 1,
    });
    std::fs::write(cluster.path("a"), "a\n").expect("the test owns it");
    for line in [
        &[
            "sql",
            "--detach",
            "--side-file=a",
            "--reuse=false",
            "from 'a'",
        ][..],
        &["each", "--detach", "--reducers=0", "a", "--", "cat"],
    ] {
        let job = cluster.submit_line(line);
        cluster.await_success(&job);
        let settings = describe(&cluster.vivat(&["job", "show", &job, "-o=toml"]));
        let is_off = settings.contains("speculation = false");
        for help in helps(line[0]) {
            assert_eq!(help.contains("[default: off]"), is_off, "{settings}{help}");
            assert_eq!(help.contains("[default: on]"), !is_off, "{settings}{help}");
            // That is `--max-attempts`. Neither command has four reducers.
            assert_eq!(help.matches("[default: 4]").count(), 1, "{help}");
        }
    }
}

#[test]
fn config_file_overrides_the_defaults_of_sql_and_each() {
    let cluster = Cluster::start(Shape {
        masters: 1,
        workers: 1,
        slots: 1,
    });
    let config = "[sql]\nreducers = 3\n[each]\nspeculation = \"on\"\n";
    std::fs::write(cluster.path("own.toml"), config).expect("the test owns it");
    std::fs::write(cluster.path("a"), "a\n").expect("the test owns it");
    let settings = |line: &[&str]| {
        let job = cluster.submit_line(line);
        cluster.await_success(&job);
        describe(&cluster.vivat(&["job", "show", &job, "-o=toml"]))
    };

    let query = settings(&["sql", "--config=own.toml", "--detach", "from 'a'"]);
    assert!(query.contains("partitions = \"3\""), "{query}");
    let each = settings(&["each", "--config=own.toml", "--detach", "a", "--", "cat"]);
    assert!(each.contains("program = \"each\""), "{each}");
    assert!(!each.contains("speculation = false"), "{each}");
}

#[test]
fn help_has_the_long_description_of_a_command() {
    for (command, sentence) in [
        ("sql", "a terminal gets a prompt"),
        ("each", "{} is the file"),
        ("run", "With no cluster given"),
    ] {
        for help in helps(command) {
            assert!(help.contains(sentence), "{help}");
        }
    }
}
