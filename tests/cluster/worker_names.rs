//! A machine has one name, from its identity to every list that a person reads.

use std::collections::BTreeMap;
use std::fs;

use serde_json::Value;

use crate::harness::{Cluster, Shape, describe, parse};

/// Returns the name of each worker, by its id.
fn names(cluster: &Cluster) -> BTreeMap<String, String> {
    let nodes = parse(&cluster.vivat(&["node", "list", "-o", "json"]));
    let text = |node: &Value, field: &str| node[field].as_str().expect("a text").to_owned();
    let nodes = nodes.as_array().expect("a list").iter();
    nodes
        .map(|node| (text(node, "worker_id"), text(node, "name")))
        .collect()
}

/// Returns a worker as people read it.
fn label(id: &str, name: &str) -> String {
    match id == name {
        true => id.to_owned(),
        false => format!("{name} ({id})"),
    }
}

#[test]
fn lists_name_the_machine_and_json_has_the_name_beside_the_id() {
    let cluster = Cluster::start(Shape::ONE_MASTER);
    fs::write(cluster.path("a.txt"), "a b\n").expect("the test owns it");
    let run = |args: &[&str]| describe(&cluster.vivat(args));
    run(&["data", "put", "books", "a.txt"]);
    let fails = ["submit", "exec", "a.txt", "-pshell=true", "-pmapper=exit 3"];
    let failed = run(&[&fails[..], &["--output=out", "--wait", "--max-attempts=1"]].concat());
    let names = names(&cluster);
    assert!(names.values().all(|name| !name.is_empty()), "{names:?}");
    let labels: Vec<String> = names.iter().map(|(id, name)| label(id, name)).collect();
    let is_named = |text: &str| labels.iter().any(|label| text.contains(label.as_str()));
    assert!(is_named(&failed), "{failed}");
    for command in [
        &["job", "show", "job-1"][..],
        &["job", "timeline", "job-1"],
        &["job", "logs", "job-1"],
        &["data", "where", "books"],
    ] {
        let text = run(command);
        assert!(is_named(&text), "{command:?}: {text}");
        let list = parse(&cluster.vivat(&[command, &["-o", "json"]].concat()));
        let found = match command[1] {
            "show" => list["failure"].clone(),
            _ => list[0].clone(),
        };
        let pair = match command[1] {
            "where" => (&found["workers"][0], &found["worker_names"][0]),
            "timeline" => (&found["worker"], &found["worker_name"]),
            _ => (&found["worker_id"], &found["worker_name"]),
        };
        let id = pair.0.as_str().expect("an id");
        assert_eq!(pair.1.as_str(), Some(names[id].as_str()), "{found}");
    }
    let waited = cluster.vivat(&["job", "wait", "job-1", "-o", "json"]);
    let told = String::from_utf8_lossy(&waited.stderr);
    let error = told.lines().last().expect("the job failed");
    let error: Value = serde_json::from_str(error).expect("JSON");
    let worker = &error["error"]["workers"][0];
    let id = worker["worker_id"].as_str().expect("an id");
    assert_eq!(worker["worker_name"].as_str(), Some(names[id].as_str()));
}

#[test]
fn worker_is_found_by_its_name_and_a_name_like_another_id_is_pointed_out() {
    let cluster = Cluster::start(Shape::ONE_MASTER);
    let names = names(&cluster);
    for (id, name) in &names {
        for typed in [id.clone(), format!("worker/{name}")] {
            let shown = parse(&cluster.vivat(&["node", "show", &typed, "-o", "json"]));
            assert_eq!(shown["worker_id"].as_str(), Some(id.as_str()), "{typed}");
        }
    }
    // The second worker is called `worker-1`, and may have another id.
    let other = names
        .iter()
        .find(|(id, name)| id != name && names.contains_key(*name));
    if let Some((_, name)) = other {
        let warned = describe(&cluster.vivat(&["node", "show", name]));
        assert!(warned.contains(&format!("`worker/{name}`")), "{warned}");
    }
}
