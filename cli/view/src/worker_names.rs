//! Names of workers. The masters number workers in the order in which they register; people know
//! them by the names of their identities.
//!
//! This is the only place that translates between the two. Commands accept either, and
//! human-readable output shows both, like `attic (worker-7)`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use serde::Serialize;
use vivat_client::{LeaderClient, NodeView, json};
use vivat_shared::ids::WorkerId;

/// The part of a worker's identity before its name.
pub const IDENTITY_PREFIX: &str = "worker/";
/// How long a command waits for names. Without them it prints ids.
const ASKED_FOR_MAX: Duration = Duration::from_secs(2);

/// Names of the workers that have one.
pub type WorkerNames = BTreeMap<WorkerId, String>;

/// Returns the names of the workers that have one.
pub fn from_nodes(nodes: &[NodeView]) -> WorkerNames {
    let named = nodes.iter().filter(|node| !node.name.is_empty());
    let named = named.map(|node| (node.worker.worker_id, node.name.clone()));
    named.collect()
}

/// Asks the cluster for the names. Returns none if it does not answer soon, because an answer with
/// ids is better than none.
pub async fn fetch(client: &LeaderClient) -> WorkerNames {
    let asked = tokio::time::timeout(ASKED_FOR_MAX, client.list_workers_briefly());
    match asked.await {
        Ok(Ok(nodes)) => from_nodes(&nodes),
        Ok(Err(_)) | Err(_) => WorkerNames::new(),
    }
}

/// Formats a worker as `name (id)`, or as just the id if it has no name or the two are equal.
pub fn label(worker: WorkerId, names: &WorkerNames) -> String {
    NamedWorker::new(worker, names).to_string()
}

/// Like [`label`], for an entry in the list of workers.
pub fn label_of(node: &NodeView) -> String {
    label(
        node.worker.worker_id,
        &from_nodes(std::slice::from_ref(node)),
    )
}

/// Splits a message from the masters into words, and parses those that are worker ids. Text between
/// backticks is a command, so ids in it are ignored.
fn words(text: &str) -> impl Iterator<Item = (&str, Option<WorkerId>)> {
    let mut is_command = false;
    text.split_inclusive(' ').map(move |word| {
        let ticks = word.matches('`').count();
        let is_plain = !is_command && ticks == 0;
        is_command ^= ticks % 2 == 1;
        let id = word.trim_matches(|letter: char| " (),:;.\n".contains(letter));
        (word, id.parse::<WorkerId>().ok().filter(|_| is_plain))
    })
}

/// Adds the names to all ids in a message from the masters. The text must not have names yet.
pub fn in_text(text: &str, names: &WorkerNames) -> String {
    let mut named = String::with_capacity(text.len());
    for (word, worker) in words(text) {
        match worker {
            Some(worker) => {
                let id = worker.to_string();
                named.push_str(&word.replacen(&id, &label(worker, names), 1));
            }
            None => named.push_str(word),
        }
    }
    named
}

/// Returns the set of workers that messages from the masters mention.
pub fn mentioned<'a>(texts: impl IntoIterator<Item = &'a str>) -> BTreeSet<WorkerId> {
    let words = texts.into_iter().flat_map(words);
    words.filter_map(|(_, worker)| worker).collect()
}

/// Returns ids and names as JSON. Scripts need this, because messages in JSON have only ids.
pub fn list(workers: &BTreeSet<WorkerId>, names: &WorkerNames) -> Vec<NamedWorker> {
    let named = |worker: &WorkerId| NamedWorker::new(*worker, names);
    workers.iter().map(named).collect()
}

/// Adds the worker's name to the description of a failed job. Only the mention among the ids is
/// changed, which ends a line. The cause before it and the output after it are the user's own text.
pub fn in_failure(text: &str, worker: Option<WorkerId>, names: &WorkerNames) -> String {
    let Some(worker) = worker else {
        return text.to_owned();
    };
    let mention = format!(" on {worker})");
    let Some((before, after)) = text
        .split_once(&format!("{mention}\n"))
        .map(|(before, _)| (before, &text[before.len() + mention.len()..]))
        .or_else(|| text.rsplit_once(&mention))
    else {
        return text.to_owned();
    };
    format!("{before} on {}){after}", label(worker, names))
}

/// Finds a worker by its id, the id's number or its name. Input that looks like an id is never
/// treated as a name: that worker may be gone, and another may have its id as a name. If two
/// workers share a name, prefers the one that is not lost, then the newer one.
pub fn find(nodes: &[NodeView], typed: &str) -> Option<usize> {
    let number = typed.parse().map(WorkerId);
    let id: Option<WorkerId> = number.or_else(|_| typed.parse()).ok();
    if let Some(id) = id {
        return nodes.iter().position(|node| node.worker.worker_id == id);
    }
    let name = typed.strip_prefix(IDENTITY_PREFIX).unwrap_or(typed);
    let is_named = |node: &NodeView| !name.is_empty() && node.name == name;
    let by_name = nodes.iter().enumerate().filter(|(_, node)| is_named(node));
    let order = |node: &NodeView| (node.lost_for_ms.is_none(), node.worker.worker_id);
    let found = by_name.max_by_key(|(_, node)| order(node));
    found.map(|(at, _)| at)
}

/// If `typed` is the id of `found`, returns another worker that has `typed` as its name.
pub fn namesake<'a>(nodes: &'a [NodeView], found: &NodeView, typed: &str) -> Option<&'a NodeView> {
    let is_other = |node: &&NodeView| node.worker.worker_id != found.worker.worker_id;
    let is_id = found.worker.worker_id.to_string() == typed;
    let mut others = nodes.iter().filter(is_other);
    others.find(|node| is_id && node.name == typed)
}

/// A worker with its name, if it has one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct NamedWorker {
    #[serde(serialize_with = "json::text")]
    worker_id: WorkerId,
    worker_name: Option<String>,
}

impl NamedWorker {
    /// Looks up the worker's name.
    pub fn new(worker_id: WorkerId, names: &WorkerNames) -> Self {
        Self {
            worker_id,
            worker_name: names.get(&worker_id).cloned(),
        }
    }
}

impl fmt::Display for NamedWorker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let id = self.worker_id.to_string();
        match &self.worker_name {
            Some(name) if *name != id => write!(f, "{name} ({id})"),
            Some(_) | None => f.write_str(&id),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn names() -> WorkerNames {
        let named = [(1, "worker-2"), (2, "worker-3"), (4, "worker-4")];
        let named = named.map(|(id, name)| (WorkerId(id), name.to_owned()));
        named.into_iter().collect()
    }

    #[test]
    fn worker_is_shown_by_name_and_id_and_not_twice_if_they_are_equal() {
        assert_eq!(label(WorkerId(1), &names()), "worker-2 (worker-1)");
        assert_eq!(label(WorkerId(4), &names()), "worker-4");
        assert_eq!(label(WorkerId(9), &names()), "worker-9");
    }

    #[test]
    fn ids_in_a_text_get_names_and_those_in_commands_do_not() {
        let text =
            "it has on worker-1, worker-9 (worker-2): see `vivat node show worker-1 -o json`";
        let expected = "it has on worker-2 (worker-1), worker-9 (worker-3 (worker-2)): see \
                        `vivat node show worker-1 -o json`";
        assert_eq!(in_text(text, &names()), expected);
        assert_eq!(in_text("/data/worker-1/a", &names()), "/data/worker-1/a");
        let listed = list(&mentioned([text, "worker-9 again"]), &names());
        let expected = json!([
            {"worker_id": "worker-1", "worker_name": "worker-2"},
            {"worker_id": "worker-2", "worker_name": "worker-3"},
            {"worker_id": "worker-9", "worker_name": null},
        ]);
        assert_eq!(serde_json::json!(listed), expected);
    }

    #[test]
    fn failure_names_its_worker_and_keeps_what_the_program_said() {
        for output in ["", "\nit ran (on and on worker-1)"] {
            let text = format!("no answer on worker-1 (job-1 on worker-1){output}");
            let expected = format!("no answer on worker-1 (job-1 on worker-2 (worker-1)){output}");
            assert_eq!(in_failure(&text, Some(WorkerId(1)), &names()), expected);
            assert_eq!(in_failure(&text, None, &names()), text);
        }
    }
}
