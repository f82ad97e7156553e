//! The worker settings that affect jobs. A worker reports them as labels, and commands show them.

use std::collections::BTreeMap;

use vivat_files::secrets::OwnCredentials;
use vivat_shared::commands::PROGRAMS_LABEL;
use vivat_shared::files::{OPEN_FILES_LABEL, OpenFiles};
use vivat_shared::networks::NETWORKS_LABEL;
use vivat_shared::settings::{
    BANDWIDTH_LABEL, COMMAND_MEMORY_LABEL, COMMAND_NETWORK_LABEL, COMMAND_READS_LABEL, HOURS_LABEL,
    KEEPS_CREDENTIALS_LABEL, LEAVES_LABEL, MEMORY_LABEL, OFF, ON, USER_LABEL,
};
use vivat_view::failure::Failure;
use vivat_worker::{WorkerConfig, command_memory_bytes};

use crate::args::process::WorkerArgs;
use crate::process::account::Account;

/// Maximum length of a list of paths in a label. Masters limit the size of a worker's labels.
const READS_BYTES_MAX: usize = 2_048;

/// Maximum total size of the labels. Masters refuse a registration of more than 16 KiB, and the
/// address and other fields need some of that.
const LABELS_BYTES_MAX: usize = 16 * 1024 - 512;

/// Returns the owner's labels, and the one that says when the worker leaves.
pub fn from_flags(args: &WorkerArgs) -> BTreeMap<String, String> {
    let mut labels = args.label_map();
    if args.leaves_by_itself() {
        let idle = args
            .leave_when_idle
            .map(|time| format!("when idle for {time}"));
        let after = args
            .leave_after
            .map(|time| format!("{time} after its start"));
        let rules: Vec<String> = idle.into_iter().chain(after).collect();
        labels.insert(LEAVES_LABEL.to_owned(), rules.join(", or "));
    }
    labels
}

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
    let keeps = config.own_credentials == OwnCredentials::Keep;
    let labels = [
        (MEMORY_LABEL, Some(memory_bytes.to_string())),
        (COMMAND_NETWORK_LABEL, Some(network.to_owned())),
        (COMMAND_MEMORY_LABEL, Some(command_memory.to_string())),
        (COMMAND_READS_LABEL, fits.then_some(reads)),
        (KEEPS_CREDENTIALS_LABEL, keeps.then(|| ON.to_owned())),
        (USER_LABEL, Some(Account::current().to_string())),
        (HOURS_LABEL, hours),
        (BANDWIDTH_LABEL, bandwidth.map(|bytes| bytes.to_string())),
    ];
    let labels = labels.into_iter();
    let labels = labels.filter_map(|(key, value)| Some((key.to_owned(), value?)));
    config.labels.extend(labels);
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

#[cfg(test)]
mod tests {
    use serde_json::Value;
    use vivat_client::NodeView;
    use vivat_proto::v1;
    use vivat_shared::job::HostIdentity;
    use vivat_view::node::Node;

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
            secrets: std::sync::Arc::default(),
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
        let told = serde_json::json!(Node::new(&node))["settings"].take();
        assert_eq!(told["hours"], "22:00-07:00");
        assert_eq!(told["memory_bytes"], 2 * 1024 * 1024);
        assert_eq!(told["command_network"], false);
        assert_eq!(told["command_reads"][0], "/srv/models");
        assert_eq!(told["bandwidth_bytes"], Value::Null);
        let shown = Node::new(&node).facts();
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
        let lines = Node::new(&node(only)).facts();
        let expected = [("programs", "grep, sort"), ("files", "all by their paths")];
        let expected = expected.map(|(name, value)| (name, value.to_owned()));
        let settings = lines.rsplit(|(name, _)| *name == "holds").next();
        assert_eq!(settings.unwrap(), expected);
    }
}
