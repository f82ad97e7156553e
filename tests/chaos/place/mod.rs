//! Where the cluster runs, and how faults are caused there.

mod compose;
mod containers;
mod docker;
mod processes;

pub use compose::Compose;
pub use containers::Containers;
pub use processes::Processes;

use std::path::PathBuf;
use std::time::Duration;

use vivat_identity::{Credential, Keyring};
use vivat_testkit::failpoints::Orders;

use crate::Node;
use crate::faults::Fault;
use crate::partial::{Damage, Partial};

/// Time limit for a node to stop. A master needs up to ten seconds, a worker until it
/// has handed back its attempts, or for its `--leave-within`.
const STOPS_WITHIN: Duration = Duration::from_secs(25);

/// The share of the workers' calls to the leader that lose their first reply, all the time.
const WORKERS_LOSE_PERCENT: u32 = 2;

/// Starts and stops nodes, and causes faults. Each method checks that its fault took
/// effect before it returns; for links, [`Place::heal`] checks this. If a fault had no
/// effect, the run fails.
pub trait Place {
    /// Returns the addresses of the masters, in the form that `--cluster` takes.
    fn addresses(&self) -> String;

    /// Returns the administrator's identity, which the clients use.
    fn admin(&self) -> Keyring;

    /// Returns that identity as it is after its expiry.
    fn expired_admin(&self) -> Credential {
        unreachable!("refused by `cannot`");
    }

    /// Decides whether the masters can be reached at the addresses that they advertise.
    fn allow_advertised(&mut self, _is_allowed: bool) {
        unreachable!("refused by `cannot`");
    }

    /// Returns a folder that this process and all workers have under the same path.
    fn shared_folder(&self) -> Option<PathBuf> {
        None
    }

    /// Returns the port at which this process reaches the workers' object store.
    fn store_port(&self) -> Option<u16> {
        None
    }

    /// Returns why a fault is not possible here, or `None` if it is.
    fn cannot(&self, fault: Fault) -> Option<String>;

    /// Returns true if the workers have the commands and the Python of this machine's `/usr`.
    fn has_tools(&self) -> bool {
        true
    }

    /// Returns the id that a node's process has on this machine.
    fn pid(&mut self, node: Node) -> u32;

    /// Sets the binary for a node's next start. `None` is the one under test.
    fn install(&mut self, node: Node, binary: Option<PathBuf>);

    /// Kills a node with SIGKILL.
    fn kill(&mut self, node: Node);

    /// Asks nodes to shut down, all at once, and checks that they do so cleanly and in time.
    fn stop(&mut self, nodes: &[Node]);

    /// Starts a node again, with its old disk.
    fn start(&mut self, node: Node);

    /// Starts a worker with `--leave-after`, and checks that it exits with 0.
    fn run_until_it_leaves(&mut self, _worker: Node) {
        unreachable!("refused by `cannot`");
    }

    /// Pauses a node, which keeps its state.
    fn pause(&mut self, node: Node);

    /// Continues a paused node.
    fn resume(&mut self, node: Node);

    /// Disconnects a node from the network.
    fn unplug(&mut self, node: Node);

    /// Connects the node again.
    fn plug(&mut self, node: Node);

    /// Drops this percentage of packets. Each pair is a sender and a receiver.
    fn lose(&mut self, ways: &[(Node, Node)], percent: u8);

    /// Limits the bandwidth of everything that a node sends.
    fn slow(&mut self, node: Node);

    /// Ends [`Place::lose`] and [`Place::slow`]. Fails if they affected no traffic.
    fn heal(&mut self);

    /// Fills a master's disk until the master ends. Then frees the space and starts the
    /// master again.
    fn fill_disk(&mut self);

    /// Sets a master's wall clock forward by this many minutes.
    fn turn_clock(&mut self, seat: usize, minutes: u64);

    /// Returns the orders for a worker's failpoints.
    fn worker_orders(&self, _worker: usize) -> Orders {
        unreachable!("refused by `cannot`");
    }

    /// Begins a partial fault that is not [portable](Partial::is_portable).
    fn damage(&mut self, _fault: Partial, _worker: usize) -> Box<dyn Damage> {
        unreachable!("refused by `cannot`");
    }

    /// Removes all nodes and makes them again on their old disks, while nothing runs. Returns
    /// false if nodes are not made anew here.
    fn remake(&mut self) -> bool {
        false
    }
}
