//! A worker, as it is shown.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;
use vivat_client::{DrainView, NodeView, SecretsView, json};
use vivat_shared::commands::{
    MISSING_SEPARATOR, PROGRAMS_LABEL, PROGRAMS_SEPARATOR, SANDBOX_LABEL, SANDBOX_MISSING_LABEL,
    refuses_commands,
};
use vivat_shared::features::Features;
use vivat_shared::files::{OPEN_FILES_LABEL, OpenFiles};
use vivat_shared::ids::{Epoch, WorkerId};
use vivat_shared::job::HostIdentity;
use vivat_shared::networks::NETWORKS_LABEL;
use vivat_shared::resources::RESOURCES_LABEL;
use vivat_shared::settings;
use vivat_shared::view::{WorkerLimit, WorkerState, WorkerView};

use crate::health::{self, HealthFields};
use crate::quantity::{ByteSize, TimeSpan};
use crate::{compat, format};

/// A worker, with the settings that its labels report.
#[derive(Serialize)]
pub struct Node<'a> {
    #[serde(flatten, with = "Stored")]
    view: &'a NodeView,
    host_name: &'a str,
    release: &'a str,
    has_tables: bool,
    held_by: Option<&'static str>,
    health: HealthFields<'a>,
    settings: Settings<'a>,
    sandbox: Option<Sandbox<'a>>,
    secrets: &'a SecretsView,
}

/// The fields of the leader's answer that are printed as they are.
#[derive(Serialize)]
#[serde(remote = "NodeView")]
struct Stored {
    #[serde(flatten, with = "StoredWorker")]
    worker: WorkerView,
    #[serde(flatten)]
    drain: DrainView,
    host: HostIdentity,
    name: String,
    lost_for_ms: Option<u64>,
    #[serde(rename = "lost_at", serialize_with = "json::some_time")]
    lost_at_ms: Option<u64>,
}

#[derive(Serialize)]
#[serde(remote = "WorkerView")]
struct StoredWorker {
    #[serde(serialize_with = "json::text")]
    worker_id: WorkerId,
    epoch: Epoch,
    state: WorkerState,
    address: String,
    pid: u32,
    slots: u32,
    busy: u32,
    last_heartbeat_ms: Option<u64>,
    score: u64,
    labels: BTreeMap<String, String>,
    reason: String,
}

/// `None` means no limit, or that the worker does not report the setting.
#[derive(Serialize)]
struct Settings<'a> {
    programs: Option<Vec<&'a str>>,
    files: Option<Vec<String>>,
    /// True if the jobs of admins may use all files.
    admin_files: bool,
    url_networks: Option<&'a str>,
    own_credentials: Option<&'a str>,
    hours: Option<&'a str>,
    memory_bytes: Option<ByteSize>,
    bandwidth_bytes: Option<ByteSize>,
    resources: Option<&'a str>,
    command_network: Option<bool>,
    command_memory_bytes: Option<ByteSize>,
    command_reads: Option<Vec<String>>,
}

#[derive(Serialize)]
struct Sandbox<'a> {
    mode: &'a str,
    missing: Vec<&'a str>,
}

impl<'a> Node<'a> {
    /// Reads the worker's labels.
    pub fn new(view: &'a NodeView) -> Self {
        let text = |label| view.worker.labels.get(label).map(String::as_str);
        let bytes = |label| text(label)?.parse().ok().map(ByteSize);
        let list = |label, separator| Some(text(label)?.split(separator).collect());
        let paths = |label| {
            let open = OpenFiles::from_label(Some(text(label)?));
            let paths = open.paths().iter();
            Some(paths.map(|path| path.display().to_string()).collect())
        };
        Self {
            view,
            host_name: format::host_name(view),
            release: compat::release(&view.worker),
            has_tables: Features::from_labels(&view.worker.labels).has_tables(),
            held_by: view.held_by.map(WorkerLimit::word),
            health: HealthFields::new(&view.worker),
            secrets: &view.secrets,
            settings: Settings {
                programs: list(PROGRAMS_LABEL, PROGRAMS_SEPARATOR),
                files: paths(OPEN_FILES_LABEL),
                admin_files: text(settings::ADMIN_FILES_LABEL).is_some(),
                url_networks: text(NETWORKS_LABEL),
                own_credentials: text(settings::KEEPS_CREDENTIALS_LABEL).and(Some("keep")),
                hours: text(settings::HOURS_LABEL),
                memory_bytes: bytes(settings::MEMORY_LABEL),
                bandwidth_bytes: bytes(settings::BANDWIDTH_LABEL),
                resources: text(RESOURCES_LABEL),
                command_network: text(settings::COMMAND_NETWORK_LABEL).map(|it| it == settings::ON),
                command_memory_bytes: bytes(settings::COMMAND_MEMORY_LABEL),
                command_reads: paths(settings::COMMAND_READS_LABEL),
            },
            sandbox: text(SANDBOX_LABEL).map(|mode| Sandbox {
                mode,
                missing: list(SANDBOX_MISSING_LABEL, MISSING_SEPARATOR).unwrap_or_default(),
            }),
        }
    }

    /// Returns the labels and texts of `vivat node show`. An empty text has no line.
    pub fn facts(&self) -> Vec<(&'static str, String)> {
        let (node, worker) = (self.view, &self.view.worker);
        let heard = worker.last_heartbeat_ms.map(|ms| format!("{ms} ms ago"));
        let record = worker.health.as_ref();
        let mut lines = vec![
            ("worker", worker.worker_id.to_string()),
            ("name", node.name.clone()),
            ("state", state(node)),
            ("health", record.map(health::describe).unwrap_or_default()),
            ("hint", record.map_or("", health::hint).to_owned()),
            ("epoch", worker.epoch.0.to_string()),
            ("address", worker.address.clone()),
            ("pid", worker.pid.to_string()),
            ("hostname", self.host_name.to_owned()),
            ("host", node.host.0.clone()),
            ("vivat", release(worker)),
            ("busy", format!("{} of {} slots", worker.busy, worker.slots)),
            ("heard", heard.unwrap_or_else(|| "-".to_owned())),
            ("score", worker.score.to_string()),
            ("labels", format::labels(node)),
            ("holds", held(node)),
        ];
        if let Some(Sandbox { mode, missing }) = &self.sandbox {
            let mut text = (*mode).to_owned();
            if !missing.is_empty() {
                text += &format!(", without {}", missing.join(", "));
            }
            if worker.labels.contains_key(settings::ADMIN_COMMANDS_LABEL) {
                text += ": it runs only the commands of admins";
            } else if refuses_commands(&worker.labels) {
                text += ": it runs no commands";
            }
            lines.push(("sandbox", text));
        }
        if let Some(rule) = worker.labels.get(settings::LEAVES_LABEL) {
            let mut text = rule.clone();
            if node.drain.blocks_only_here > 0 || node.drain.segments_needed > 0 {
                text += "; it stays until another worker has the data that is still needed";
            }
            lines.push(("leaves", text));
        }
        lines.extend(self.settings.facts());
        let names = secrets(self.secrets);
        if !names.is_empty() {
            lines.push(("secrets", names));
        }
        lines.extend(self.held_by.map(|limit| ("held by", limit.to_owned())));
        if node.drain.disk_bytes > 0 {
            let used = ByteSize(node.drain.disk_used_bytes);
            let all = ByteSize(node.drain.disk_bytes);
            lines.push(("disk", format!("{used} of {all} used by blocks")));
        }
        lines
    }
}

/// Lists the secrets that the caller may use, and then those that only an admin sees.
fn secrets(names: &SecretsView) -> String {
    let (usable, others) = (names.usable.join(", "), names.others.join(", "));
    if others.is_empty() {
        usable
    } else if usable.is_empty() {
        format!("only for others: {others}")
    } else {
        format!("{usable}; only for others: {others}")
    }
}

/// Returns a worker's release, and says if it runs `vivat-lite`.
pub fn release(worker: &WorkerView) -> String {
    let has_tables = Features::from_labels(&worker.labels).has_tables();
    format!(
        "{}{}",
        compat::release(worker),
        if has_tables { "" } else { "-lite" }
    )
}

impl Settings<'_> {
    fn facts(&self) -> Vec<(&'static str, String)> {
        let programs = self.programs.as_ref().map(|only| only.join(", "));
        let files = match self.files.as_deref() {
            None => "all".to_owned(),
            Some([]) => "none".to_owned(),
            Some(open) => open.join(":"),
        };
        let exception = if self.admin_files {
            ", but all for admins"
        } else {
            ""
        };
        let mut lines = vec![
            ("programs", programs.unwrap_or_else(|| "all".to_owned())),
            ("files", format!("{files} by their paths{exception}")),
        ];
        if let Some(open) = self.url_networks {
            lines.push(("urls", format!("to these networks: {open}")));
        }
        let Some(memory) = self.memory_bytes else {
            return lines;
        };
        let hours = self.hours.map(|hours| format!("{hours}, by its own clock"));
        lines.push(("hours", hours.unwrap_or_else(|| "always".to_owned())));
        lines.push(("memory", memory.to_string()));
        if let Some(bytes) = self.bandwidth_bytes {
            lines.push(("traffic", format!("{bytes} per second at most")));
        }
        if self.own_credentials.is_some() {
            lines.push(("credentials", "its own are kept from jobs".to_owned()));
        }
        let (memory, reads) = (self.command_memory_bytes, self.command_reads.as_ref());
        let commands = [
            self.command_network.map(|is_on| match is_on {
                true => "a network if they ask for it".to_owned(),
                false => "no network".to_owned(),
            }),
            memory.map(|bytes| format!("{bytes} of memory each")),
            self.resources.map(|all| format!("may ask for {all}")),
            reads.map(|paths| format!("may read {}", paths.join(", "))),
        ];
        let commands: Vec<String> = commands.into_iter().flatten().collect();
        lines.push(("commands", commands.join(", ")));
        lines
    }
}

/// Names what the worker still holds.
pub fn held(node: &NodeView) -> String {
    let drain = &node.drain;
    let counts = [
        (u64::from(drain.attempts_held), "attempts"),
        (drain.blocks_only_here, "blocks that only it has"),
        (drain.segments_needed, "segments that jobs need"),
    ];
    let held: Vec<String> = counts
        .iter()
        .filter(|(count, _)| *count > 0)
        .map(|(count, what)| format!("{count} {what}"))
        .collect();
    let reason = match node.worker.state {
        WorkerState::Draining => node.worker.reason.as_str(),
        WorkerState::Live | WorkerState::Lost | WorkerState::Stopped => "",
    };
    match (held.is_empty(), reason.is_empty()) {
        (true, true) => "nothing".to_owned(),
        (true, false) => format!("data that is needed: {reason}"),
        (false, true) => held.join(", "),
        (false, false) => format!("{}; {reason}", held.join(", ")),
    }
}

fn state(node: &NodeView) -> String {
    let worker = &node.worker;
    let word = worker.state.word();
    match worker.state {
        WorkerState::Live => word.to_owned(),
        WorkerState::Draining if node.drain.may_go => format!("{word}, can be stopped"),
        WorkerState::Draining => word.to_owned(),
        WorkerState::Lost | WorkerState::Stopped => {
            let ago = TimeSpan(Duration::from_millis(node.lost_for_ms.unwrap_or(0))).to_string();
            let since = node.lost_at_ms.map_or(ago, format::clock);
            format!("{word} since {since}: {}", worker.reason)
        }
    }
}
