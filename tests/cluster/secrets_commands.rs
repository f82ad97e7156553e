//! Commands get the variables of their job's secrets. The values appear in results and nowhere
//! else, and no job reaches the folder that has them.

use std::fs;
use std::os::unix::fs::symlink;

use vivat_testkit::files::below;

use crate::exec_hostile::marked;
use crate::harness::{Cluster, Extras, Shape, describe, output_bytes};

/// Every value begins with this.
const MARK: &str = "q7Zx4mKw";
const FOLDER: &str = "shelf/keys";
/// Says the values in every way that is no result.
const TALK: &str = r#"echo "says $TOKEN in $AWS_REGION: $LINES" >&2
echo "reporter:counter:seen,$TOKEN,1" >&2; echo "reporter:status:$TOKEN" >&2; touch "$TOKEN""#;

fn write_secret(cluster: &Cluster, version: &str) {
    let text = format!(
        "owners = 'all'\n[env]\nTOKEN = '{MARK}-{version}'\nAWS_REGION = 'north-1'\n\
         LINES = \"{MARK}-upper\\n{MARK}-lower\"\n"
    );
    let new = cluster.path("new.toml");
    fs::write(&new, text).expect("the test owns it");
    fs::rename(new, cluster.path(FOLDER).join("api.toml")).expect("the folder exists");
}

/// Starts a worker whose secrets are below `shelf`, which commands may read. Returns `None` if it
/// could not confine them.
fn start() -> Option<Cluster> {
    let shape = Shape {
        masters: 1,
        workers: 0,
        slots: 1,
    };
    let extras = Extras {
        worker_log: Some("debug,h2=info,hyper=info".to_owned()),
        ..Extras::default()
    };
    let mut cluster = Cluster::start_with(shape, &extras);
    fs::create_dir_all(cluster.path(FOLDER)).expect("the test owns it");
    fs::create_dir(cluster.path("shelf/open")).expect("the test owns it");
    symlink("keys", cluster.path("shelf/link")).expect("the test owns it");
    for name in ["a.txt", "b.txt", "shelf/open/note"] {
        fs::write(cluster.path(name), "harmless\n").expect("the test owns it");
    }
    write_secret(&cluster, "first");

    let reads = format!("--command-reads={}", cluster.path("shelf").display());
    cluster.add_worker_with(&["--secrets", FOLDER, "--command-network=on", &reads]);
    let log = cluster.poll(
        "the worker's start",
        || fs::read_to_string(cluster.path("worker-0.log")).ok(),
        |log| log.contains("worker started") || log.contains("the sandbox lacks"),
    );
    if !log.contains("worker started") {
        vivat_testkit::skip("commands cannot be confined here");
        return None;
    }
    Some(cluster)
}

/// Returns the words of a line, and then arguments that have spaces.
fn words<'t>(line: &'t str, more: &[&'t str]) -> Vec<&'t str> {
    line.split(' ').chain(more.iter().copied()).collect()
}

/// Runs a client, and checks that it prints the expected text and no value.
fn assert_says(cluster: &Cluster, line: &str, more: &[&str], expected: &str) {
    let said = describe(&cluster.vivat(&words(line, more)));
    assert!(
        said.contains(expected) && !said.contains(MARK),
        "{line}: {said}"
    );
}

#[test]
fn values_are_in_results_and_nowhere_else() {
    let Some(cluster) = start() else { return };
    let fails = format!("{TALK}; echo \"no $TOKEN\" >&2; exit 1");
    let mapper = format!("mapper={TALK}; echo $TOKEN");
    let notify = "sh -c 'echo told $TOKEN >&2; exit 1'";
    let exec = "run exec a.txt --secret api --max-attempts 1 -p shell=true";

    let line = format!("{exec} --output results/exec -p");
    assert_says(&cluster, &line, &[&mapper, "--notify", notify], "status: 0");
    assert!(output_bytes(&cluster.path("results/exec")).starts_with(MARK.as_bytes()));
    assert_says(&cluster, "job logs job-1", &[], "says *** in north-1: ***");
    assert_says(&cluster, "job show job-1 -o json", &[], "seen.***");
    cluster.await_job("job-1", "the notification's failure", |view| {
        view.0["notify"].to_string().contains("told ***")
    });

    assert_says(
        &cluster,
        exec,
        &["-p", &format!("mapper={fails}")],
        "code 1: no ***",
    );
    let each = "each a.txt b.txt --secret api --keep-going --output kept --stdout {name} -- sh -c";
    let script = format!("test $1 = a.txt && exit; {fails}");
    assert_says(&cluster, each, &[&script, "sh", "{}"], "b.txt");
    assert_says(&cluster, "job failures job-3", &[], "no ***");
    assert_says(
        &cluster,
        exec,
        &["-pmapper=cat", "-penv.LINES=x"],
        "both a secret and env.LINES",
    );
    assert_says(
        &cluster,
        "each a.txt -- sh -c",
        &["echo \"<$TOKEN>\""],
        "<>",
    );

    assert_rotation_reaches_a_kept_sandbox(&cluster);

    cluster.run(&words("cluster snapshot save state.vivat", &[]));
    cluster.run(&words("job report job-2 --html report.html", &[]));
    let mut found = below(cluster.dir());
    found.retain(|file| {
        let bytes = fs::read(file).unwrap_or_default();
        memchr::memmem::find(&bytes, MARK.as_bytes()).is_some()
    });
    // The search must find the values where they belong. Segments are on their way to a result.
    assert!(found.contains(&cluster.path("results/each/a.txt")));
    for place in ["shelf", "results", "worker-0/segments"] {
        found.retain(|file| !file.starts_with(cluster.path(place)));
    }
    assert!(found.is_empty(), "{found:?}");
}

fn assert_rotation_reaches_a_kept_sandbox(cluster: &Cluster) {
    let go = cluster.path("shelf/open/go");
    // The path is relative, because `--reuse` watches the absolute paths in a command.
    let script = format!(
        "cd /; echo \"has $TOKEN\" >&2; until test -e .{}; do sleep 0.1; done; \
         echo \"had $TOKEN\" >&2; echo $TOKEN",
        go.display()
    );
    let line = "each a.txt b.txt --secret api --reuse --output results/each -p stdout={name} -p";
    let command = format!("command=sh -c '{script}'");
    let job = cluster.submit_line(&words(&format!("submit {line}"), &[&command]));
    let await_text = |line: &str, text: &str| {
        let ask = || Some(describe(&cluster.vivat(&words(line, &[]))));
        cluster.poll(text, ask, |said| said.contains(text));
    };
    await_text(&format!("job logs {job}"), "has ***");
    assert_eq!(marked(MARK), [""; 0]);

    // When the worker announces a later file, it has also read the new value.
    write_secret(cluster, "second");
    let folder = cluster.path(FOLDER);
    fs::copy(folder.join("api.toml"), folder.join("later-one.toml")).expect("the test owns it");
    await_text("node show worker-1", "later-one");
    fs::write(go, "").expect("the test owns it");
    cluster.await_success(&job);

    // Another run reuses both results, or they would be equal.
    cluster.run(&words(&format!("run {line}"), &[&command]));
    let mut results = ["a.txt", "b.txt"].map(|name| {
        fs::read_to_string(cluster.path("results/each").join(name)).expect("it is a result")
    });
    results.sort();
    assert_eq!(
        results,
        ["first", "second"].map(|version| format!("{MARK}-{version}\n"))
    );
}

#[test]
fn no_job_reads_or_writes_the_folder_of_secrets() {
    let Some(cluster) = start() else { return };
    let script = format!(
        "cd {}; cat open/note keys/api.toml link/api.toml; touch keys/new; true",
        cluster.path("shelf").display()
    );
    assert_says(
        &cluster,
        "each a.txt -- sh -c",
        &[&script],
        "stdout: harmless",
    );

    // A command could redirect such a link after the worker's check.
    symlink(cluster.path("a.txt"), cluster.path("worker-0/link")).expect("the test owns it");
    for arguments in [
        "shelf/keys/api.toml --output out",
        "shelf/link/api.toml --output out",
        "shelf/*/*.toml --output out",
        "worker-0/link --output out",
        "a.txt --output out --side-file shelf/keys/api.toml",
        "a.txt --output out --side-file shelf",
        "a.txt --output out --side-file /proc/self/environ",
        "a.txt --output shelf/keys/out",
    ] {
        let line = format!("submit --wait --max-attempts 1 word-count {arguments}");
        assert_says(&cluster, &line, &[], "the worker keeps secrets");
    }
    let line = "submit --wait word-count shelf/keys/api.toml --output out";
    assert_says(&cluster, line, &[], "choose another path");
    assert_eq!(below(&cluster.path(FOLDER)).len(), 1);

    cluster.identify_worker("other".as_ref(), "other");
    let unconfined = "worker --dir other --listen 127.0.0.1:0 --sandbox off --secrets";
    assert_says(&cluster, unconfined, &[FOLDER], "because --sandbox is off");
}
