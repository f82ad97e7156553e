//! Runs the cluster from the compose file that users have.
//!
//! Clients connect to the ports that the file opens on this machine. Only whole containers
//! fail here: [`super::Containers`] breaks networks, disks and clocks. Between two chapters
//! all containers are removed and made again, as by `down` and `up`.

use std::collections::BTreeMap;

use vivat_identity::Keyring;

use super::Place;
use super::docker::{docker, run, stop};
use crate::faults::Fault;
use crate::project::Project;
use crate::{MASTERS, Node, WORKERS};

/// Where masters have what `vivat cluster init` made.
const ADMIN: &str = "/authority/admin.pem";
/// How often a pause is tried. Docker may fail to freeze a busy process, which then
/// continues.
const PAUSES_MAX: u32 = 50;

/// A cluster of compose.
pub struct Compose {
    project: Project,
    /// The id of each node's container.
    containers: BTreeMap<Node, String>,
    admin: Keyring,
}

impl Compose {
    /// Builds images with the binary under test and starts the cluster. Returns the reason
    /// if this is not possible here.
    pub fn start() -> Result<Self, String> {
        let project = Project::start(WORKERS)?;
        let containers = containers_of(&project);
        let admin = admin_of(&containers[&Node::Master(0)]);
        Ok(Self {
            project,
            containers,
            admin,
        })
    }

    fn id(&self, node: Node) -> &str {
        &self.containers[&node]
    }

    fn assert_is(&self, node: Node, state: &str) {
        let found = docker(&["inspect", "-f", "{{.State.Status}}", self.id(node)]);
        assert_eq!(found, state, "{node}: the fault did not take effect");
    }
}

/// Returns the containers that run masters and workers now.
fn containers_of(project: &Project) -> BTreeMap<Node, String> {
    let ids = |service: &str| {
        let printed = project.must(&["ps", "--quiet", service]);
        let ids = printed.split_whitespace().map(str::to_owned);
        ids.collect::<Vec<String>>()
    };
    let masters = (0..MASTERS).flat_map(|seat| {
        let ids = ids(&format!("master-{seat}")).into_iter();
        ids.map(move |id| (Node::Master(seat), id))
    });
    let workers = ids("worker").into_iter().enumerate();
    let workers = workers.map(|(number, id)| (Node::Worker(number), id));
    let all: BTreeMap<Node, String> = masters.chain(workers).collect();
    assert_eq!(all.len(), MASTERS + WORKERS, "{all:?}");
    all
}

/// Reads the administrator's identity, which compose has made in a volume.
fn admin_of(master: &str) -> Keyring {
    let dir = tempfile::tempdir().expect("a temporary directory can be made");
    let copy = dir.path().join("admin.pem");
    let source = format!("{master}:{ADMIN}");
    docker(&["cp", &source, copy.to_str().expect("the path is text")]);
    Keyring::load(&copy).expect("the file has an identity")
}

impl Place for Compose {
    fn addresses(&self) -> String {
        self.project.masters.join(",")
    }

    fn admin(&self) -> Keyring {
        self.admin.clone()
    }

    fn cannot(&self, fault: Fault) -> Option<String> {
        match fault {
            Fault::KillLeader
            | Fault::KillTwoLeaders
            | Fault::KillWorker
            | Fault::RollMasters
            | Fault::RollWorkers
            | Fault::PauseLeader
            | Fault::KillWorkerAfterElection
            | Fault::KillQueryProcesses
            | Fault::LoseReplies
            | Fault::PauseWorker => None,
            Fault::GiveNotice
            | Fault::DrainWorker
            | Fault::UnplugLeader
            | Fault::LeaveLeaderOneWorker
            | Fault::DeafenLeader
            | Fault::MuteLeader
            | Fault::LosePackets
            | Fault::SlowLinks
            | Fault::Upgrade
            | Fault::FillDisk
            | Fault::TurnClock => Some("only `--on containers` can do it".to_owned()),
            Fault::WorkerLeaves => {
                Some("only `--on processes` changes a worker's flags".to_owned())
            }
            Fault::Partial(_) => Some("only `--on processes` has all partial faults".to_owned()),
        }
    }

    fn has_tools(&self) -> bool {
        false
    }

    fn pid(&mut self, node: Node) -> u32 {
        super::docker::pid(self.id(node))
    }

    fn install(&mut self, _node: Node, _binary: Option<std::path::PathBuf>) {
        unreachable!("refused by `cannot`");
    }

    fn kill(&mut self, node: Node) {
        docker(&["kill", "--signal", "KILL", self.id(node)]);
        // Waits for its end, if it has not ended yet.
        docker(&["wait", self.id(node)]);
        self.assert_is(node, "exited");
    }

    fn stop(&mut self, nodes: &[Node]) {
        stop(&nodes.iter().map(|node| self.id(*node)).collect::<Vec<_>>());
    }

    fn start(&mut self, node: Node) {
        docker(&["start", self.id(node)]);
    }

    fn pause(&mut self, node: Node) {
        let is_paused = |_| run("docker", &["pause", self.id(node)]).status.success();
        assert!((0..PAUSES_MAX).any(is_paused), "{node} cannot be paused");
        self.assert_is(node, "paused");
    }

    fn resume(&mut self, node: Node) {
        docker(&["unpause", self.id(node)]);
    }

    fn unplug(&mut self, _node: Node) {
        unreachable!("refused by `cannot`");
    }

    fn plug(&mut self, _node: Node) {
        unreachable!("refused by `cannot`");
    }

    fn lose(&mut self, _ways: &[(Node, Node)], _percent: u8) {
        unreachable!("refused by `cannot`");
    }

    fn slow(&mut self, _node: Node) {
        unreachable!("refused by `cannot`");
    }

    fn heal(&mut self) {
        unreachable!("refused by `cannot`");
    }

    fn fill_disk(&mut self) {
        unreachable!("refused by `cannot`");
    }

    fn turn_clock(&mut self, _seat: usize, _minutes: u64) {
        unreachable!("refused by `cannot`");
    }

    fn remake(&mut self) -> bool {
        let before = std::mem::take(&mut self.containers);
        self.project.down();
        self.project.up();
        self.containers = containers_of(&self.project);
        let is_old = |id: &String| before.values().any(|old| old == id);
        assert!(
            !self.containers.values().any(is_old),
            "the containers are the old ones"
        );
        true
    }
}
