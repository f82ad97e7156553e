//! Scripts and monitors rely on the fields of the commands' JSON and on the names of metrics.
//! These tests compare them with those of the last release.
//!
//! `cli/surface_tests.rs` does the same for everything that needs no cluster.

#[path = "../surface/lists.rs"]
mod lists;

use std::fs;
use std::time::Duration;

use serde_json::{Deserializer, Value};

use crate::harness::{Cluster, Process, Shape, command, describe, parse, web};

use lists::{Lines, check};

/// Objects whose keys are data: names of counters, metrics, labels and parameters.
const MAPS: [&str; 5] = ["counters", "metrics", "labels", "parameters", "cause"];
const DEV_ENDS_WITHIN: Duration = Duration::from_secs(60);

/// Runs commands, and collects the names of all fields in their JSON.
struct Reader {
    cluster: Cluster,
    fields: Lines,
}

impl Reader {
    /// Runs a command with more arguments, and returns its JSON.
    fn ask(&mut self, command: &str, args: &[&str]) -> Value {
        let words: Vec<&str> = command.split(' ').chain(args.iter().copied()).collect();
        let output = self.cluster.vivat(&[&words, &["-o", "json"][..]].concat());
        let mut values = Deserializer::from_slice(&output.stdout).into_iter::<Value>();
        let value = values.next().and_then(Result::ok);
        let value = value.unwrap_or_else(|| panic!("{words:?}: {}", describe(&output)));
        self.note(command, &value);
        value
    }

    fn note(&mut self, command: &str, value: &Value) {
        let mut paths = Vec::new();
        collect(value, "", &mut paths);
        let lines = paths.iter().map(|path| format!("{command} {path}"));
        self.fields.extend(lines);
    }
}

fn text(answer: &Value, field: &str) -> String {
    let text = answer[field].as_str();
    text.unwrap_or_else(|| panic!("no {field} in {answer}"))
        .to_owned()
}

/// The paths of all fields, like `masters[].applied_index`.
fn collect(value: &Value, at: &str, paths: &mut Vec<String>) {
    match value {
        Value::Object(fields) => {
            for (name, value) in fields {
                let path = match at {
                    "" => name.clone(),
                    _ => format!("{at}.{name}"),
                };
                if !(value.is_object() && MAPS.contains(&name.as_str())) {
                    collect(value, &path, paths);
                }
                paths.push(path);
            }
        }
        Value::Array(items) => {
            for item in items {
                collect(item, &format!("{at}[]"), paths);
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

fn write(cluster: &Cluster, name: &str, text: &str) {
    fs::write(cluster.path(name), text).expect("the test owns it");
}

fn ask_about_jobs(reader: &mut Reader) {
    let count = ["word-count", "a.txt", "--output", "out"];
    let job = text(&reader.ask("submit", &count), "job_id");
    reader.ask("job wait", &[&job]);
    for command in ["why", "timeline", "curve", "watch"] {
        reader.ask(&format!("job {command}"), &[&job]);
    }
    reader.ask("job share", &[&job, "--with=all"]);
    reader.ask("job plan", &[&count[..], &["--overwrite"]].concat());
    reader.ask("run", &["word-count", "a.txt"]);

    let table = [
        "group-by",
        "bad.csv",
        "--format=csv",
        "-pkey=team",
        "-paggregate=sum(points)",
    ];
    let skip = ["--skip-bad-records=3", "--notify=true", "--output=good"];
    let skipped = reader.ask("submit --wait", &[&table[..], &skip].concat());
    reader.ask("job show", &[&text(&skipped, "job_id")]);
    let failed = reader.ask("submit --wait", &[&table[..], &["--output=bad"]].concat());
    let failed = text(&failed, "job_id");
    reader.ask("job list", &[]);
    for command in ["show", "logs", "retry"] {
        reader.ask(&format!("job {command}"), &[&failed]);
    }

    let says = "-pmapper=sh -c 'echo reporter:status:busy >&2; exec sleep 600'";
    let busy = reader.ask("submit", &["exec", "a.txt", says, "--output=never"]);
    let busy = text(&busy, "job_id");
    let cluster = &reader.cluster;
    let shown = cluster.poll(
        "an attempt that says what it does",
        || Some(parse(&cluster.vivat(&["job", "show", &busy, "-o=json"]))),
        |job| job["statuses"][0].is_object(),
    );
    reader.note("job show", &shown);
    reader.ask("job cancel", &[&busy]);
    let output = reader
        .cluster
        .vivat(&["job", "watch", &busy, "-o", "ndjson"]);
    let mut changes = Deserializer::from_slice(&output.stdout).into_iter::<Value>();
    let change = changes.next().and_then(Result::ok);
    let change = change.unwrap_or_else(|| panic!("{}", describe(&output)));
    reader.note("job watch -o ndjson", &change);
}

fn ask_about_data(reader: &mut Reader) {
    reader.ask("data put", &["books", "a.txt"]);
    reader.ask("data ls", &[]);
    reader.ask("data share", &["books", "--with=alice,bob"]);
    reader.ask("data where", &["books"]);
    reader.ask("data check", &[]);
    reader.ask("data prune", &["--yes"]);
    reader.ask("data rm", &["books", "--yes"]);
    reader.ask("value put", &["rate", "3"]);
    reader.ask("value get", &["rate"]);
    reader.ask("value ls", &[]);
    reader.ask("value rm", &["rate", "--yes"]);
    reader.ask("program list", &[]);
    reader.ask("program show", &["grep"]);
    reader.ask("config view", &[]);
}

fn ask_about_the_cluster(reader: &mut Reader) {
    reader.ask("cluster add", &["7=127.0.0.1:9"]);
    reader.ask("cluster status", &[]);
    reader.ask("cluster remove", &["7"]);
    reader.ask("cluster members", &[]);
    reader.ask("cluster check", &[]);
    let nodes = reader.ask("node list", &[]);
    let worker = text(&nodes[0], "worker_id");
    for command in ["show", "drain", "resume"] {
        reader.ask(&format!("node {command}"), &[&worker]);
    }
    reader.ask("cluster snapshot save", &["state.vivat"]);
    let restore = ["state.vivat", "--dir=restored", "--id=0=127.0.0.1:9"];
    reader.ask("cluster snapshot restore", &restore);
    reader.ask("cluster init", &["--dir=other"]);
    write(&reader.cluster, "password", "correct horse\n");
    reader.ask(
        "cluster party set",
        &["--password-file=password", "--invite=ann"],
    );
    reader.ask("cluster party show", &[]);
    reader.ask("cluster party clear", &[]);
    reader.ask("cluster transfer-leader", &[]);
}

/// A client joins with read access only, and its submission is refused. This gives the
/// metrics one joining and one refusal to count.
fn ask_as_a_guest(reader: &mut Reader) {
    let token = reader.ask("cluster token create", &["--role=client", "--access=read"]);
    reader.ask("cluster token list", &[]);
    let secret = text(&token, "token");
    write(&reader.cluster, "guest.toml", "");
    let guest = ["--config=guest.toml", "--id=guest", "--as=here", &secret];
    let identity = text(&reader.ask("cluster join", &guest), "identity");
    let submit = ["submit", "word-count", "a.txt", "-o=json"];
    let refused = reader
        .cluster
        .vivat(&[&submit[..], &["--identity", &identity]].concat());
    let error = serde_json::from_slice(&refused.stderr);
    reader.note(
        "any error",
        &error.unwrap_or_else(|_| panic!("{}", describe(&refused))),
    );
    reader.ask("cluster identity list", &[]);
    reader.ask("cluster credit", &[]);
    reader.ask("cluster limit", &["guest", "--slots=2"]);
    reader.ask("cluster demand", &[]);
    reader.ask("cluster identity revoke", &["client/guest"]);
    reader.ask("cluster identity allow", &["client/guest"]);
    reader.ask("cluster token revoke", &[&text(&token, "token_id")]);
}

fn start_dev(reader: &mut Reader) {
    let mut dev = command(reader.cluster.dir());
    dev.args(["dev", "--masters=1", "--workers=1", "--port=0", "-o=json"]);
    let log = reader.cluster.path("dev.log");
    let mut dev = Process::spawn("dev", dev, &log);
    let told = reader.cluster.poll(
        "dev says what it started",
        || {
            let text = fs::read_to_string(&log).ok()?;
            let mut values = Deserializer::from_str(&text).into_iter::<Value>();
            values.next()?.ok()
        },
        Value::is_object,
    );
    dev.terminate();
    dev.await_end(DEV_ENDS_WITHIN);
    reader.note("dev", &told);
}

/// All metrics of the masters with the names of their labels, like `vivat_master_jobs{state}`.
fn metrics(cluster: &Cluster, masters: usize) -> Lines {
    let admin = cluster.identities().map(|it| it.admin());
    let pages = (0..masters).map(|seat| web::get(cluster.web_address_of(seat), "/metrics", admin));
    metric_names(pages)
}

/// Returns the metrics in answers of `/metrics`, each with the names of its labels.
pub fn metric_names(pages: impl Iterator<Item = (u16, String)>) -> Lines {
    let mut names = Lines::new();
    for (status, page) in pages {
        assert_eq!(status, 200, "{page}");
        for line in page.lines().filter(|line| line.starts_with("vivat_")) {
            let sample = line.rsplit_once(' ').map_or(line, |(sample, _)| sample);
            let (name, labels) = sample.split_once('{').unwrap_or((sample, ""));
            let labels = labels.trim_end_matches('}').split(',');
            let labels = labels.filter_map(|label| label.split_once('='));
            let labels: Vec<&str> = labels.map(|(label, _)| label).collect();
            names.insert(format!("{name}{{{}}}", labels.join(",")));
        }
    }
    names
}

#[test]
fn released_fields_of_json_and_metrics_have_their_names() {
    let shape = Shape::default();
    let cluster = Cluster::start(shape);
    write(&cluster, "a.txt", "one two two\n");
    write(&cluster, "bad.csv", "team,points\na,1\nb,x\n");
    let mut reader = Reader {
        cluster,
        fields: Lines::new(),
    };
    ask_about_jobs(&mut reader);
    ask_about_data(&mut reader);
    ask_about_the_cluster(&mut reader);
    ask_as_a_guest(&mut reader);
    start_dev(&mut reader);
    check("json", &reader.fields);
    check("metrics", &metrics(&reader.cluster, shape.masters));
}
