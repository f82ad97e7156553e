//! Looks at the workers' health and at an owner's limit all the time.

use std::collections::BTreeMap;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use jiff::Timestamp;
use serde_json::Value;

use crate::harness::parse;
use crate::home::Home;
use crate::nightly::Nightly;

/// Shorter than any verdict.
const LOOK_INTERVAL: Duration = Duration::from_secs(3);

/// The leader has said that a worker is not healthy.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Verdict {
    pub since: Timestamp,
    pub worker: String,
}

/// What the watch has seen.
#[derive(Default)]
pub struct Seen {
    /// Each verdict, with the worker's `health` in `node list`.
    pub verdicts: BTreeMap<Verdict, Value>,
    pub owner_slots_max: u64,
}

pub struct Watch {
    stop: Sender<()>,
    thread: JoinHandle<Seen>,
}

impl Watch {
    pub fn start(home: &Home) -> Self {
        let (home, (stop, stopped)) = (home.clone(), mpsc::channel());
        let thread = thread::spawn(move || {
            let mut seen = Seen::default();
            while stopped.recv_timeout(LOOK_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                seen.verdicts.extend(verdicts(&home));
                let slots = Nightly::slots_used(&home).unwrap_or(0);
                seen.owner_slots_max = seen.owner_slots_max.max(slots);
            }
            seen
        });
        Self { stop, thread }
    }

    /// Returns true if a check has failed, such as that of the owner's limit.
    pub fn has_failed(&self) -> bool {
        self.thread.is_finished()
    }

    pub fn finish(self) -> Seen {
        drop(self.stop);
        self.thread.join().expect("its checks hold; see above")
    }
}

/// Returns nothing while there is no leader.
fn verdicts(home: &Home) -> Vec<(Verdict, Value)> {
    let output = home.vivat(&["node", "list", "-o", "json"]);
    if !output.status.success() {
        return Vec::new();
    }
    let nodes = parse(&output);
    let verdict = |node: &Value| {
        let since = node["health"]["since"].as_str().expect("times are text");
        let verdict = Verdict {
            since: since.parse().expect("it is a time"),
            worker: node["name"].as_str().expect("names are text").to_owned(),
        };
        (verdict, node["health"].clone())
    };
    let is_marked = |node: &&Value| {
        let status = &node["health"]["status"];
        status == "unhealthy" || status == "impaired"
    };
    let nodes = nodes.as_array().expect("a list of workers").iter();
    nodes.filter(is_marked).map(verdict).collect()
}
