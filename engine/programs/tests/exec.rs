//! Commands as mappers and reducers: their output, and what happens if a command misbehaves. The
//! tests need only `/bin/sh`, awk and the core utilities.

#![expect(clippy::unwrap_used, reason = "a helper that fails fails its test")]

use std::collections::BTreeMap;
use std::sync::Once;
use std::time::{Duration, Instant};

use vivat_engine::EngineError;
use vivat_shared::attempt::counters::settled;
use vivat_shared::cause::FailureCause;
use vivat_shared::job::InputFormat;

use crate::common::{Inputs, Shape, adversarial};

/// True if the tests run the code for Linux. Elsewhere a process that leaves its group is not
/// killed, and the memory of commands has no limit.
const IS_LINUX: bool = cfg!(all(target_os = "linux", not(feature = "portable")));

/// The supervisor process between a test and a command: this binary, which runs only this test.
#[test]
fn supervisor_of_commands() {
    // The other tests start this binary with the argument, each time they run a command.
    if std::env::args().any(|argument| argument == vivat_exec::SUPERVISOR_ARGUMENT) {
        let _code = vivat_exec::supervise();
    }
}

fn prepare() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let this = std::env::current_exe().unwrap();
        let words = [
            "--exact",
            "exec::supervisor_of_commands",
            vivat_exec::SUPERVISOR_ARGUMENT,
        ];
        let words = words.map(Into::into).into_iter();
        vivat_exec::set_supervisor(std::iter::once(this.into()).chain(words).collect());
    });
}

/// Returns whether all of these programs are installed. Prints a message if one is missing.
pub fn have(programs: &[&str]) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let missing = programs
        .iter()
        .find(|name| !std::env::split_paths(&path).any(|directory| directory.join(name).exists()));
    if let Some(missing) = missing {
        vivat_testkit::skip(format!("there is no `{missing}` on this machine"));
    }
    prepare();
    missing.is_none()
}

const SHAPE: Shape = Shape {
    split_bytes: 1 << 20,
    reducers: 2,
    memory_bytes: 1 << 20,
};

fn words() -> Inputs {
    let mut text = String::new();
    for line in 0..2_000 {
        text.push_str(&format!(
            "the whale {} of the sea {}\n",
            line % 37,
            line % 11
        ));
    }
    Inputs::new(&[text.as_bytes(), b"", b"the end"])
}

const COUNT: &str = r#"["awk", "{ for (i = 1; i <= NF; i++) print $i \"\\t1\" }"]"#;
/// Sums the values of each key.
const SUM: &str = r#"["awk", "-F\\t",
    "NR > 1 && $1 \"\" != w { print w FS n; n = 0 }{ w = $1; n += $2 }END{if (NR) print w FS n}"]"#;

#[test]
fn words_are_counted_as_the_oracle_counts_them_with_and_without_a_combiner() {
    if !have(&["awk"]) {
        return;
    }
    let inputs = words();
    let parameters = [("mapper", COUNT), ("reducer", SUM)];
    inputs.check("exec", &parameters, &[20_000], &[1 << 16]);
    let combined = [("mapper", COUNT), ("reducer", SUM), ("combiner", SUM)];
    let (found, counters) = inputs.run("exec", &combined, SHAPE);
    assert!(found == inputs.expected("exec", &combined, SHAPE.reducers));
    assert!(counters["map.output.records"] < 200, "{counters:?}");
}

#[test]
fn commands_of_one_thread_share_a_supervisor_but_not_its_priority() {
    if !have(&["sh", "nice"]) {
        return;
    }
    let parameters = [("mapper", "echo $PPID $(nice)"), ("shell", "true")];
    let shape = Shape {
        split_bytes: 10_000,
        ..SHAPE
    };
    let (found, _) = words().run("exec", &parameters, shape);
    let found = String::from_utf8(found).unwrap();
    let lines: Vec<&str> = found.lines().collect();
    assert!(lines.len() > 4, "{found}");
    assert!(lines.iter().all(|line| *line == lines[0]), "{found}");
}

#[test]
fn bytes_that_are_no_text_go_through_untouched() {
    if !have(&["cat"]) {
        return;
    }
    let contents = adversarial();
    let contents: Vec<&[u8]> = contents.iter().map(Vec::as_slice).collect();
    let inputs = Inputs::new(&contents);
    for parameters in [
        vec![("mapper", "cat")],
        vec![("reducer", "cat")],
        vec![("mapper", "cat"), ("reducer", "cat")],
        vec![("mapper", "cat"), ("reducer", "cat"), ("combiner", "cat")],
        vec![
            ("mapper", "cat"),
            ("reducer", "cat"),
            ("sort-values", "true"),
        ],
    ] {
        inputs.check("exec", &parameters, &[4_096], &[1 << 20]);
    }
}

#[test]
fn fields_decide_what_is_a_key_and_where_it_goes() {
    if !have(&["cat"]) {
        return;
    }
    let mut text = String::new();
    for line in 0_u32..500 {
        let (a, b, c) = (line % 7, line * 31 % 13, line * 17 % 101);
        text.push_str(&format!("{a}\t{b}\t{c}\trest\n{a}\t{b}\n{a}\n"));
    }
    let inputs = Inputs::new(&[text.as_bytes()]);
    for (key, partition, sorted) in [
        ("1", "0", "true"),
        ("2", "1", "false"),
        ("2", "1", "true"),
        ("3", "2", "false"),
    ] {
        let parameters = [
            ("reducer", "cat"),
            ("key-fields", key),
            ("partition-fields", partition),
            ("sort-values", sorted),
        ];
        inputs.check("exec", &parameters, &[4_000], &[1 << 20]);
    }
}

#[test]
fn formats_are_read_as_they_are_written() {
    if !have(&["cat", "sh", "wc"]) {
        return;
    }
    let table: &[u8] = b"name,text\r\na,\"one\ntwo\"\n\nname,text\nb,\"say \"\"x\"\"\"\r\n";
    let csv = Inputs::named(InputFormat::Csv, &[("t.csv", table)]);
    let parameters = [("mapper", "cat"), ("format", "csv")];
    csv.check("exec", &parameters, &[1 << 20], &[1 << 20]);
    let whole = Inputs::named(
        InputFormat::WholeFile,
        &[("books/a.bin", b"x\ny".as_slice()), ("b.bin", b"")],
    );
    let script = r#"printf '%s ' "$mapreduce_map_input_file"; wc -c | tr -d ' '"#;
    let parameters = [
        ("mapper", script),
        ("shell", "true"),
        ("format", "whole-file"),
    ];
    whole.check("exec", &parameters, &[1 << 20], &[1 << 20]);
    let raw = r#"["sh", "-c", "echo $(basename $0) $1 $(wc -c < $0); cat"]"#;
    let script = [("mapper", raw), ("format", "whole-file"), ("raw", "true")];
    let (found, _) = whole.run("exec", &script, SHAPE);
    assert_eq!(
        String::from_utf8(found).unwrap(),
        "a.bin books/a.bin 3\nb.bin b.bin 0\n"
    );
    let fixed = Inputs::named(InputFormat::Fixed(3), &[("f", b"abcd\nf".as_slice())]);
    let parameters = [("mapper", "cat"), ("format", "fixed:3")];
    fixed.check("exec", &parameters, &[1 << 20], &[1 << 20]);
}

/// Runs a mapper in a shell and returns the cause and the text of its failure.
fn failure(script: &str, more: &[(&str, &str)]) -> (FailureCause, String) {
    let parameters = [&[("mapper", script), ("shell", "true")], more].concat();
    let error = words().try_run("exec", &parameters, SHAPE).unwrap_err();
    let EngineError::Program { source } = &error else {
        panic!("{error:?}");
    };
    (error.cause(), source.detail.clone())
}

#[test]
fn mapper_that_fails_is_told_with_its_code_and_last_words() {
    if !have(&["sh"]) {
        return;
    }
    let (_, detail) = failure("cat > /dev/null; echo no luck >&2; exit 3", &[]);
    assert!(detail.ends_with("exited with code 3: no luck"), "{detail}");
    assert!(detail.contains("mapper `/bin/sh -c cat"), "{detail}");
    let (_, detail) = failure("kill -SEGV $$", &[]);
    assert!(detail.contains("signal 11 (SIGSEGV)"), "{detail}");
    let parameters = [("reducer", "false"), ("mapper", "cat")];
    let error = words().try_run("exec", &parameters, SHAPE).unwrap_err();
    let detail = error.cause().to_string();
    assert!(
        detail.contains("reducer `false` exited with code 1"),
        "{detail}"
    );
    let parameters = [("reducer", "sort | uniq -c"), ("mapper", "cat")];
    let error = words().try_run("exec", &parameters, SHAPE).unwrap_err();
    let detail = error.cause().to_string();
    let advice = "if a shell should read the `|` in it, add -p shell=true";
    assert!(detail.contains(advice), "{detail}");
}

#[test]
fn command_that_is_not_there_is_a_cause_of_its_own() {
    prepare();
    for command in ["no-such-command-here -x", "/etc/passwd", "./not-there"] {
        let parameters = [("mapper", command)];
        let error = words().try_run("exec", &parameters, SHAPE).unwrap_err();
        let cause = error.cause();
        let FailureCause::CommandNotFound { command: named, .. } = &cause else {
            panic!("{cause:?}");
        };
        assert!(command.starts_with(named.as_str()), "{named}");
        assert!(cause.is_final());
    }
}

#[test]
fn command_that_does_not_read_all_is_done_when_it_ends_well() {
    if !have(&["head", "true", "cat"]) {
        return;
    }
    let inputs = words();
    let parameters = [("mapper", "head -n 2"), ("reducer", "head -n 1")];
    let shape = Shape {
        reducers: 1,
        ..SHAPE
    };
    let (found, _) = inputs.run("exec", &parameters, shape);
    assert_eq!(found, b"the end\t\n");
    let (found, _) = inputs.run("exec", &[("mapper", "true")], SHAPE);
    assert!(found.is_empty());
    let (found, _) = inputs.run("exec", &[("mapper", "cat"), ("reducer", "true")], SHAPE);
    assert!(found.is_empty());
}

#[test]
fn flood_before_the_first_byte_is_read_does_not_block() {
    if !have(&["sh", "yes", "head", "wc"]) {
        return;
    }
    let script = "yes flood | head -n 500000; wc -l | tr -d ' '";
    let parameters = [
        ("mapper", script),
        ("shell", "true"),
        ("reducer", "uniq -c"),
    ];
    let big = "x\n".repeat(400_000);
    let inputs = Inputs::new(&[big.as_bytes()]);
    let shape = Shape {
        split_bytes: 1 << 30,
        reducers: 1,
        memory_bytes: 8 << 20,
    };
    let (found, _) = inputs.run("exec", &parameters, shape);
    let found = String::from_utf8(found).unwrap();
    let counts: Vec<&str> = found.split_ascii_whitespace().collect();
    assert_eq!(counts, ["1", "400000", "500000", "flood"]);
}

#[test]
fn command_that_does_nothing_is_given_up_after_its_time() {
    if !have(&["sh", "sleep"]) {
        return;
    }
    let (_, detail) = failure("exec sleep 1000", &[("timeout", "300ms")]);
    let expected = "has neither read nor printed anything for 300 ms";
    assert!(detail.contains(expected), "{detail}");
    // A command that prints now and then may take as long as it needs.
    let script = "cat > /dev/null; for i in 1 2 3 4; do sleep 0.2; echo $i; done";
    let parameters = [("mapper", script), ("shell", "true"), ("timeout", "700ms")];
    let (found, _) = words().run("exec", &parameters, SHAPE);
    assert_eq!(found.len(), 24);
}

/// Returns how many processes have that argument.
fn running(argument: &str) -> usize {
    let Ok(processes) = std::fs::read_dir("/proc") else {
        let mut ps = std::process::Command::new("ps");
        let listed = ps.args(["-A", "-o", "args="]).output().unwrap();
        assert!(listed.status.success());
        let listed = String::from_utf8_lossy(&listed.stdout);
        let has = |line: &&str| line.split(' ').any(|word| word == argument);
        return listed.lines().filter(has).count();
    };
    let lines = processes.filter_map(|it| std::fs::read(it.ok()?.path().join("cmdline")).ok());
    let has = |line: &Vec<u8>| {
        let mut words = line.split(|byte| *byte == 0);
        words.any(|word| word == argument.as_bytes())
    };
    lines.filter(has).count()
}

#[test]
fn nothing_is_left_of_what_a_command_started() {
    let setsid = if IS_LINUX { "setsid" } else { "" };
    if !have(&["sh", "sleep", "wc", "tr"]) || (IS_LINUX && !have(&[setsid])) {
        return;
    }
    // No other process sleeps for this time.
    let time = format!("1000.{}", std::process::id());
    let script = format!(
        "({setsid} sh -c 'echo $$ >> pids; exec sleep {time}' &) ; sleep {time} & echo $! >> pids; \
         while [ $(wc -l < pids) -lt 2 ]; do :; done; \
         wc -l < pids | tr -d ' '"
    );
    let inputs = Inputs::new(&[b"one line"]);
    let parameters = [("mapper", script.as_str()), ("shell", "true")];
    let (found, _) = inputs.run("exec", &parameters, SHAPE);
    assert_eq!(found, b"2\n");
    // The same holds for a command that is killed because it does nothing.
    let script = format!("{script}; exec sleep {time}");
    let parameters = [
        ("mapper", script.as_str()),
        ("shell", "true"),
        ("timeout", "200ms"),
    ];
    inputs.try_run("exec", &parameters, SHAPE).unwrap_err();
    let end = Instant::now() + Duration::from_secs(20);
    while running(&time) > 0 {
        assert!(Instant::now() < end, "{} are still there", running(&time));
        std::thread::yield_now();
    }
}

#[test]
fn limits_end_a_command_that_passes_them() {
    if !have(&["sh", "awk", "dd"]) {
        return;
    }
    if IS_LINUX {
        let hoard = r#"exec awk 'BEGIN { s = "x"; while (i++ < 27) s = s s; while (1) i++ }'"#;
        let (_, detail) = failure(hoard, &[("memory", "64MiB")]);
        assert!(detail.contains("`memory` allows 67108864"), "{detail}");
    }
    let (_, detail) = failure("exec sh -c 'while :; do :; done'", &[("cpu-time", "1")]);
    assert!(detail.contains("SIGXCPU"), "{detail}");
    let write = "exec dd if=/dev/zero of=large bs=1048576 count=8";
    let (_, detail) = failure(write, &[("file-size", "1MiB")]);
    let told = detail.contains("SIGXFSZ") || detail.contains("too large");
    assert!(told, "{detail}");
    let open = "while [ $(ulimit -n) != 5 ]; do :; done; \
        exec 3</dev/null 4</dev/null 5</dev/null; cat";
    failure(open, &[("open-files", "5")]);
}

#[test]
fn counters_are_counted_and_the_environment_is_what_was_declared() {
    if !have(&["sh", "env", "sort"]) {
        return;
    }
    let script = "cat > /dev/null; echo reporter:counter:my group,lines seen,21 >&2; \
        echo reporter:counter:my group,lines seen,21 >&2; env | sort";
    let parameters = [
        ("mapper", script),
        ("shell", "true"),
        ("env.GREETING", "hello = you"),
    ];
    let inputs = Inputs::named(InputFormat::Text, &[("in/a.txt", b"one\n".as_slice())]);
    let (found, counters) = inputs.run("exec", &parameters, SHAPE);
    assert_eq!(counters["my group.lines seen"], 42);
    let found = String::from_utf8(found).unwrap();
    let names: Vec<&str> = found
        .lines()
        .filter_map(|line| line.split_once('=').map(|(name, _)| name))
        .filter(|name| !matches!(*name, "_" | "PWD" | "SHLVL" | "OLDPWD"))
        .collect();
    let expected = [
        "GREETING",
        "HOME",
        "LANG",
        "PATH",
        "TMPDIR",
        "job_local_dir",
        "map_input_file",
        "map_input_length",
        "map_input_start",
        "mapred_job_id",
        "mapred_local_dir",
        "mapred_map_tasks",
        "mapred_reduce_tasks",
        "mapred_task_id",
        "mapred_task_is_map",
        "mapred_task_partition",
        "mapred_tip_id",
        "mapred_work_output_dir",
        "mapreduce_cluster_local_dir",
        "mapreduce_job_id",
        "mapreduce_job_local_dir",
        "mapreduce_job_maps",
        "mapreduce_job_reduces",
        "mapreduce_map_input_file",
        "mapreduce_map_input_length",
        "mapreduce_map_input_start",
        "mapreduce_task_attempt_id",
        "mapreduce_task_id",
        "mapreduce_task_ismap",
        "mapreduce_task_output_dir",
        "mapreduce_task_partition",
    ];
    let mut sorted = names.clone();
    sorted.sort_unstable();
    assert_eq!(sorted, expected);
    assert!(found.contains("GREETING=hello = you\n"), "{found}");
    let told: BTreeMap<&str, &str> = found.lines().filter_map(|it| it.split_once('=')).collect();
    assert_eq!(told["mapreduce_map_input_file"], "in/a.txt");
    for (old, new) in [
        ("map_input_file", "mapreduce_map_input_file"),
        ("mapred_tip_id", "mapreduce_task_id"),
        ("mapred_task_id", "mapreduce_task_attempt_id"),
        ("mapred_task_is_map", "mapreduce_task_ismap"),
        ("mapred_reduce_tasks", "mapreduce_job_reduces"),
    ] {
        assert_eq!(told[old], told[new], "{old}");
    }
}

#[test]
fn name_of_the_input_begins_with_the_scheme_that_the_job_asks_for() {
    if !have(&["sh"]) {
        return;
    }
    let files = [("in/a.txt", b"".as_slice()), ("s3://b/c.txt", b"")];
    let inputs = Inputs::named(InputFormat::Text, &files);
    let parameters = [
        ("mapper", "echo $map_input_file"),
        ("shell", "true"),
        ("env.VIVAT_INPUT_SCHEME", "file"),
    ];
    let (found, _) = inputs.run("exec", &parameters, SHAPE);
    assert_eq!(found, b"file://in/a.txt\ns3://b/c.txt\n");
    assert_eq!(inputs.expected("exec", &parameters, 1), found);
}

/// Counts the lines of its input, and prints the total at the end.
const TOTAL: &str = "n=0; while read -r line; do n=$((n + 1)); done; echo total $n; \
    echo reporter:counter:parts,seen,1 >&2";

#[test]
fn reducer_without_input_prints_and_counts_nothing_and_fails_all_the_same() {
    if !have(&["sh"]) {
        return;
    }
    let inputs = Inputs::new(&[b"a\na\n", b"a\n"]);
    let parameters = [("reducer", TOTAL), ("shell", "true")];
    inputs.check("exec", &parameters, &[1 << 20], &[1 << 20]);
    let shape = Shape {
        reducers: 7,
        ..SHAPE
    };
    let (found, counters) = inputs.run("exec", &parameters, shape);
    assert_eq!(found, b"total 3\n");
    assert_eq!(counters["parts.seen"], 1);
    let strict = "read -r line || exit 3; cat";
    let parameters = [("reducer", strict), ("shell", "true")];
    let error = inputs.try_run("exec", &parameters, shape).unwrap_err();
    assert!(
        error.cause().to_string().contains("exited with code 3"),
        "{error:?}"
    );
}

#[test]
fn counter_goes_down_by_as_much_as_is_taken_off() {
    if !have(&["sh", "cat"]) {
        return;
    }
    let script = "cat; echo reporter:counter:boats,balance,2 >&2; \
        echo reporter:counter:boats,balance,-5 >&2";
    let parameters = [("mapper", script), ("shell", "true")];
    let (_, counters) = Inputs::new(&[b"a", b"b"]).run("exec", &parameters, SHAPE);
    assert_eq!(settled(&counters)["boats.balance"], -6);
    // Masters add the counters up without negative numbers.
    assert_eq!(counters["boats.balance"], 4);
}

#[test]
fn keys_are_sorted_and_spread_by_the_parts_that_are_named() {
    if !have(&["cat"]) {
        return;
    }
    let mut text = String::new();
    for line in 0_i32..400 {
        let (a, b, c) = (line % 7, line * 31 % 113 - 50, line * 17 % 101);
        text.push_str(&format!("k{a}\t{b}\t{c}\n{a}\t{b}.5\nk{a}\n"));
    }
    let inputs = Inputs::new(&[text.as_bytes()]);
    for (order, partition, sorted) in [
        ("-k1,1 -k2,2nr", "-k1,1", "false"),
        ("-k2,2n", "", "true"),
        ("-r", "-k2,2", "false"),
        ("", "-k2,2 -k1.1,1.1", "true"),
    ] {
        let parameters = [
            ("reducer", "cat"),
            ("key-fields", "2"),
            ("sort-by", order),
            ("partition-by", partition),
            ("sort-values", sorted),
        ];
        inputs.check("exec", &parameters, &[4_000], &[1 << 20]);
    }
    let few = Inputs::new(&[b"a\t9\nb\t1\na\t10\nb\t-2\n"]);
    let parameters = [
        ("reducer", "cat"),
        ("key-fields", "2"),
        ("sort-by", "-k1,1 -k2,2nr"),
    ];
    let shape = Shape {
        reducers: 1,
        ..SHAPE
    };
    let (found, _) = few.run("exec", &parameters, shape);
    assert_eq!(found, b"a\t10\t\na\t9\t\nb\t1\t\nb\t-2\t\n");
}
