//! The worker settings that affect jobs. A worker reports them as labels, and commands show them.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde_json::{Value, json};
use vivat_client::NodeView;
use vivat_shared::commands::{
    PROGRAMS_LABEL, PROGRAMS_SEPARATOR, may_run, needs_network, refuses_commands, refuses_network,
    runs_commands,
};
use vivat_shared::features::Features;
use vivat_shared::files::{OPEN_FILES_LABEL, OpenFiles};
use vivat_shared::job::StepSpec;
use vivat_shared::networks::NETWORKS_LABEL;
use vivat_shared::resources::RESOURCES_LABEL;
use vivat_shared::settings::{
    BANDWIDTH_LABEL, COMMAND_MEMORY_LABEL, COMMAND_NETWORK_LABEL, COMMAND_READS_LABEL, HOURS_LABEL,
    MEMORY_LABEL, OFF, ON,
};
use vivat_worker::{WorkerConfig, command_memory_bytes};

use crate::failure::Failure;
use crate::quantity::ByteSize;

/// Maximum length of a list of paths in a label. Masters limit the size of a worker's labels.
const READS_BYTES_MAX: usize = 2_048;

/// Maximum total size of the labels. Masters refuse a registration of more than 16 KiB, and the
/// address and other fields need some of that.
const LABELS_BYTES_MAX: usize = 16 * 1024 - 512;

/// Adds the labels for a worker's settings. `memory_bytes` is for all its slots.
pub fn publish(config: &mut WorkerConfig, memory_bytes: u64) {
    let commands = &config.commands;
    let own_limit = commands.memory_bytes;
    let command_memory = own_limit.unwrap_or_else(|| command_memory_bytes(config.slots));
    let network = if commands.network { ON } else { OFF };
    let reads = OpenFiles::these(commands.reads.clone()).to_string();
    let fits = (1..=READS_BYTES_MAX).contains(&reads.len());
    let hours = config.hours.as_ref().map(ToString::to_string);
    let bandwidth = config.bandwidth_bytes_per_second;
    let labels = [
        (MEMORY_LABEL, Some(memory_bytes.to_string())),
        (COMMAND_NETWORK_LABEL, Some(network.to_owned())),
        (COMMAND_MEMORY_LABEL, Some(command_memory.to_string())),
        (COMMAND_READS_LABEL, fits.then_some(reads)),
        (HOURS_LABEL, hours),
        (BANDWIDTH_LABEL, bandwidth.map(|bytes| bytes.to_string())),
    ];
    let labels = labels.into_iter();
    let labels = labels.filter_map(|(key, value)| Some((key.to_owned(), value?)));
    config.labels.extend(labels);
}

/// Returns true if a worker lets jobs open all these files, judging by their paths alone.
pub fn opens(node: &NodeView, files: &[PathBuf]) -> bool {
    let label = node.worker.labels.get(OPEN_FILES_LABEL);
    let open = OpenFiles::from_label(label.map(String::as_str));
    files.iter().all(|path| open.have(path))
}

/// Returns true if a worker knows a step's settings, runs its program, and gives its commands a
/// network if they ask for one.
pub fn runs(node: &NodeView, step: &StepSpec) -> bool {
    let labels = &node.worker.labels;
    let is_refused = (runs_commands(step) && refuses_commands(labels))
        || (needs_network(step) && refuses_network(labels));
    let is_known = Features::from_labels(labels).knows_settings(step);
    is_known && may_run(labels, &step.program) && !is_refused
}

/// Refuses labels that are too long for masters. Otherwise the worker would start, and try to
/// register for ever.
pub fn check_length(config: &WorkerConfig) -> Result<(), Failure> {
    let bytes = |(label, value): (&String, &String)| label.len() + value.len();
    let all: usize = config.labels.iter().map(bytes).sum();
    if all <= LABELS_BYTES_MAX {
        return Ok(());
    }
    let longest = config.labels.iter().max_by_key(|label| bytes(*label));
    let flag = match longest.map(|(label, _)| label.as_str()) {
        Some(NETWORKS_LABEL) => "--url-networks",
        Some(OPEN_FILES_LABEL) => "--files",
        Some(PROGRAMS_LABEL) => "--programs",
        Some(_) | None => "--labels",
    };
    let message = format!(
        "{flag} is too long: the worker's settings and labels have {all} bytes, and masters take \
         {LABELS_BYTES_MAX}"
    );
    let hint = "shorten it: name whole networks and directories instead of their parts";
    Err(Failure::usage(message).hint(hint))
}

/// The settings of a worker, as it reported them.
struct Settings<'a>(&'a BTreeMap<String, String>);

impl<'a> Settings<'a> {
    fn from_node(node: &'a NodeView) -> Self {
        Self(&node.worker.labels)
    }

    fn text(&self, label: &str) -> Option<&'a str> {
        self.0.get(label).map(String::as_str)
    }

    fn number(&self, label: &str) -> Option<u64> {
        self.text(label)?.parse().ok()
    }

    /// Returns the paths of a list, or `None` without the label.
    fn paths(&self, label: &str) -> Option<Vec<String>> {
        let paths = OpenFiles::from_label(Some(self.text(label)?));
        let paths = paths.paths().iter();
        Some(paths.map(|path| path.display().to_string()).collect())
    }

    fn programs(&self) -> Option<Vec<&'a str>> {
        let only = self.text(PROGRAMS_LABEL)?;
        Some(only.split(PROGRAMS_SEPARATOR).collect())
    }
}

/// Returns the settings for scripts. Null means no limit, or that the worker does not report the
/// setting.
pub fn json(node: &NodeView) -> Value {
    let settings = Settings::from_node(node);
    json!({
        "programs": settings.programs(),
        "files": settings.paths(OPEN_FILES_LABEL),
        "url_networks": settings.text(NETWORKS_LABEL),
        "hours": settings.text(HOURS_LABEL),
        "memory_bytes": settings.number(MEMORY_LABEL),
        "bandwidth_bytes": settings.number(BANDWIDTH_LABEL),
        "resources": settings.text(RESOURCES_LABEL),
        "command_network": settings.text(COMMAND_NETWORK_LABEL).map(|text| text == ON),
        "command_memory_bytes": settings.number(COMMAND_MEMORY_LABEL),
        "command_reads": settings.paths(COMMAND_READS_LABEL),
    })
}

/// Returns the settings for people: names and values.
pub fn lines(node: &NodeView) -> Vec<(&'static str, String)> {
    let settings = Settings::from_node(node);
    let programs = settings.programs();
    let programs = programs.map_or_else(|| "all".to_owned(), |only| only.join(", "));
    let files = match settings.text(OPEN_FILES_LABEL) {
        None => "all",
        Some("") => "none",
        Some(open) => open,
    };
    let mut lines = vec![
        ("programs", programs),
        ("files", format!("{files} by their paths")),
    ];
    if let Some(open) = settings.text(NETWORKS_LABEL) {
        lines.push(("urls", format!("to these networks: {open}")));
    }
    // Older workers report nothing more.
    let Some(memory) = settings.number(MEMORY_LABEL) else {
        return lines;
    };
    let hours = settings.text(HOURS_LABEL);
    lines.push((
        "hours",
        hours.map_or_else(
            || "always".to_owned(),
            |hours| format!("{hours}, by its own clock"),
        ),
    ));
    lines.push(("memory", ByteSize(memory).to_string()));
    if let Some(bytes) = settings.number(BANDWIDTH_LABEL) {
        lines.push(("traffic", format!("{} per second at most", ByteSize(bytes))));
    }
    lines.push(("commands", commands(&settings)));
    lines
}

/// Describes the network, memory and files that a job's commands may use.
fn commands(settings: &Settings<'_>) -> String {
    let mut parts = Vec::new();
    parts.extend(settings.text(COMMAND_NETWORK_LABEL).map(|text| match text {
        ON => "a network if they ask for it".to_owned(),
        _ => "no network".to_owned(),
    }));
    let memory = settings.number(COMMAND_MEMORY_LABEL);
    parts.extend(memory.map(|bytes| format!("{} of memory each", ByteSize(bytes))));
    parts.extend(
        settings
            .text(RESOURCES_LABEL)
            .map(|all| format!("may ask for {all}")),
    );
    let reads = settings.paths(COMMAND_READS_LABEL);
    parts.extend(reads.map(|paths| format!("may read {}", paths.join(", "))));
    parts.join(", ")
}

#[cfg(test)]
mod tests {
    use vivat_proto::v1;
    use vivat_shared::job::HostIdentity;

    use super::*;

    fn node(labels: BTreeMap<String, String>) -> NodeView {
        let worker = v1::Worker {
            state: "live".to_owned(),
            labels: labels.into_iter().collect(),
            ..v1::Worker::default()
        };
        NodeView {
            worker: worker.try_into().unwrap(),
            host: HostIdentity(String::new()),
            drain: vivat_client::DrainView::default(),
            held_by: None,
            name: String::new(),
            lost_for_ms: None,
            lost_at_ms: None,
        }
    }

    #[test]
    fn settings_that_a_worker_tells_are_shown() {
        let mut config = WorkerConfig::new("/w".into(), Vec::new());
        config.hours = Some("22:00-07:00".parse().unwrap());
        config.commands.memory_bytes = Some(1024 * 1024);
        config.commands.reads = vec!["/srv/models".into()];
        publish(&mut config, 2 * 1024 * 1024);
        let node = node(config.labels);
        let told = json(&node);
        assert_eq!(told["hours"], "22:00-07:00");
        assert_eq!(told["memory_bytes"], 2 * 1024 * 1024);
        assert_eq!(told["command_network"], false);
        assert_eq!(told["command_reads"][0], "/srv/models");
        assert_eq!(told["bandwidth_bytes"], Value::Null);
        let shown = lines(&node);
        let of = |name: &str| shown.iter().find(|(known, _)| *known == name).unwrap();
        assert_eq!(of("hours").1, "22:00-07:00, by its own clock");
        assert_eq!(of("programs").1, "all");
        let commands = &of("commands").1;
        assert!(commands.starts_with("no network, "), "{commands}");
        assert!(commands.ends_with("may read /srv/models"), "{commands}");
    }

    #[test]
    fn settings_that_masters_would_refuse_are_refused_with_the_name_of_the_longest() {
        let mut config = WorkerConfig::new("/w".into(), Vec::new());
        publish(&mut config, 1);
        assert!(check_length(&config).is_ok());
        let networks = "10.0.0.0/24,".repeat(2_000);
        config.labels.insert(NETWORKS_LABEL.to_owned(), networks);
        let refused = check_length(&config).unwrap_err().message;
        assert!(refused.starts_with("--url-networks "), "{refused}");
    }

    #[test]
    fn older_worker_has_the_settings_that_it_told() {
        let only = BTreeMap::from([(PROGRAMS_LABEL.to_owned(), "grep,sort".to_owned())]);
        let lines = lines(&node(only));
        let expected = [("programs", "grep, sort"), ("files", "all by their paths")];
        let expected = expected.map(|(name, value)| (name, value.to_owned()));
        assert_eq!(lines, expected);
    }
}
