//! Puts a proxy of the test into every link of a cluster.
//!
//! Each process is given its own set of addresses for the others, so that a rule affects
//! exactly one caller and one target: masters get them by `--peers`, workers by `--cluster`.
//! Two kinds of address are sent to everybody in answers: a master's client address, in hints
//! at the leader, and the address at which a worker serves segments. For these, processes
//! advertise [`HOST`], where a proxy listens on the port that the process uses on 127.0.0.1.
//! The proxies for hints refuse connections until a test calls [`Network::open_hint_links`].
//! Until then, following a hint fails at once, and every process stays on its own links.
//!
//! The test's own clients reach the masters directly, so that what the test observes doesn't
//! depend on what it breaks. Clients that should feel the faults use
//! [`Network::client_addresses`].

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use tokio::runtime::Runtime;
use vivat_testkit::proxy::{Barrier, Direction, Evidence, Proxy, Rule};

/// The address that proxied processes advertise; all of 127/8 is loopback.
pub const HOST: &str = "127.0.0.2";
/// By then a fault has affected some traffic, because heartbeats never stop.
const EVIDENCE_DEADLINE: Duration = Duration::from_secs(20);
const LOOK_INTERVAL: Duration = Duration::from_millis(10);

/// A link, named by its caller and its target.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Link {
    /// From a master to another master's Raft service.
    Raft {
        /// The calling master.
        from: usize,
        /// The master that is called.
        to: usize,
    },
    /// From a worker to a master.
    Work {
        /// The calling worker.
        worker: usize,
        /// The master that is called.
        master: usize,
    },
    /// From a client that uses [`Network::client_addresses`] to a master.
    Client {
        /// The master that is called.
        master: usize,
    },
    /// From any process that follows a hint to a master. Masters use it too, when they ask
    /// which masters the workers reach.
    Hint {
        /// The master that is called.
        master: usize,
    },
    /// From other workers, and from masters that check on a segment, to a worker.
    Segments {
        /// The worker that is called.
        worker: usize,
    },
}

/// The addresses on 127.0.0.1 at which a master really listens.
#[derive(Debug, Clone)]
pub struct MasterAddresses {
    /// Serves clients and workers.
    pub listen: String,
    /// Serves the other masters.
    pub raft: String,
    /// Serves probes and metrics.
    pub http: String,
}

/// The proxies of one cluster.
pub struct Network {
    proxies: BTreeMap<Link, Proxy>,
    // After the proxies, because it runs their tasks.
    _runtime: Runtime,
}

/// Rules in force, and evidence of what they did.
pub struct Fault {
    parts: Vec<(Link, Direction, Evidence)>,
}

/// Keeps a worker and all other workers apart, until it is dropped.
pub struct CutOff(Vec<Barrier>);

impl CutOff {
    /// Returns true if it has held a connection.
    pub fn has_struck(&self) -> bool {
        self.0.iter().any(|barrier| barrier.held_connections() > 0)
    }
}

impl Network {
    /// Starts proxies for all links. Returns `None` if a port of [`HOST`] is taken.
    pub fn start(seats: &[MasterAddresses], workers: &[String]) -> Option<Self> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("proxies")
            .enable_all()
            .build()
            .expect("a runtime");
        let mut proxies = BTreeMap::new();
        let mut add = |link, listen: String, target: &str| {
            let (listen, target) = (address(&listen), address(target));
            let proxy = runtime.block_on(Proxy::start(listen, target)).ok()?;
            proxies.insert(link, proxy);
            Some(())
        };
        let any_port = || "127.0.0.1:0".to_owned();
        for (master, seat) in seats.iter().enumerate() {
            for from in (0..seats.len()).filter(|from| *from != master) {
                add(Link::Raft { from, to: master }, any_port(), &seat.raft)?;
            }
            for worker in 0..workers.len() {
                add(Link::Work { worker, master }, any_port(), &seat.listen)?;
            }
            add(Link::Client { master }, any_port(), &seat.listen)?;
            add(Link::Hint { master }, door_of(&seat.listen), &seat.listen)?;
        }
        for (worker, listen) in workers.iter().enumerate() {
            add(Link::Segments { worker }, door_of(listen), listen)?;
        }
        let network = Self {
            proxies,
            _runtime: runtime,
        };
        network.close_hint_links();
        Some(network)
    }

    /// `--peers` for a master: its own real address, and proxies for the others.
    pub fn peers_of(&self, from: usize, seats: &[MasterAddresses]) -> String {
        let peer = |(to, seat): (usize, &MasterAddresses)| match from == to {
            true => format!("{to}={}", seat.raft),
            false => format!("{to}={}", self.address(Link::Raft { from, to })),
        };
        let peers: Vec<String> = seats.iter().enumerate().map(peer).collect();
        peers.join(",")
    }

    /// `--cluster` for a worker.
    pub fn masters_of(&self, worker: usize, masters: usize) -> String {
        let link = |master| self.address(Link::Work { worker, master });
        let addresses: Vec<String> = (0..masters).map(link).collect();
        addresses.join(",")
    }

    /// `--cluster` for a client that should feel the faults on its links.
    pub fn client_addresses(&self) -> String {
        let clients = self.links(|link| matches!(link, Link::Client { .. }));
        let addresses: Vec<String> = clients.into_iter().map(|link| self.address(link)).collect();
        addresses.join(",")
    }

    /// The links that `wanted` accepts.
    pub fn links(&self, wanted: impl Fn(Link) -> bool) -> Vec<Link> {
        let links = self.proxies.keys().copied();
        links.filter(|link| wanted(*link)).collect()
    }

    /// Lets processes reach the leader that a hint names.
    pub fn open_hint_links(&self) {
        self.set(&self.hint_links(), Rule::Pass);
    }

    /// Makes every process stay on its own links.
    pub fn close_hint_links(&self) {
        self.set(&self.hint_links(), Rule::Reset);
    }

    /// Sets a rule for both directions of these links.
    pub fn set(&self, links: &[Link], rule: Rule) -> Fault {
        let ways: Vec<_> = links
            .iter()
            .flat_map(|link| [(*link, Direction::ToTarget), (*link, Direction::ToCaller)])
            .collect();
        self.set_ways(&ways, rule)
    }

    /// Sets a rule for single directions of links.
    pub fn set_ways(&self, ways: &[(Link, Direction)], rule: Rule) -> Fault {
        let part = |&(link, direction): &(Link, Direction)| {
            let evidence = self.proxy(link).set(direction, rule);
            (link, direction, evidence)
        };
        Fault {
            parts: ways.iter().map(part).collect(),
        }
    }

    /// See [`Proxy::lose_next_response`].
    pub fn lose_next_response(&self, link: Link, request_bytes_min: u64) -> Fault {
        let evidence = self.proxy(link).lose_next_response(request_bytes_min);
        Fault {
            parts: vec![(link, Direction::ToCaller, evidence)],
        }
    }

    /// Cuts a worker off from the other workers, in both directions. Masters and clients still
    /// reach all of them. `pids` has the process of each worker.
    pub fn cut_off(&self, lonely: usize, pids: &[u32]) -> CutOff {
        let mut others = pids.to_vec();
        let own = [others.remove(lonely)];
        let barriers = (0..pids.len()).map(|worker| {
            let callers: &[u32] = if worker == lonely { &others } else { &own };
            self.proxy(Link::Segments { worker }).bar(callers)
        });
        CutOff(barriers.collect())
    }

    /// Removes the rules from these links, so that everything passes.
    pub fn heal(&self, links: &[Link]) {
        for link in links {
            self.proxy(*link).heal();
        }
    }

    fn hint_links(&self) -> Vec<Link> {
        self.links(|link| matches!(link, Link::Hint { .. }))
    }

    fn proxy(&self, link: Link) -> &Proxy {
        let proxy = self.proxies.get(&link);
        proxy.unwrap_or_else(|| panic!("no {link:?} in this cluster"))
    }

    fn address(&self, link: Link) -> String {
        self.proxy(link).address().to_string()
    }
}

impl Fault {
    /// Waits until the fault has affected traffic in each of these directions.
    pub fn await_at(&self, ways: &[(Link, Direction)]) {
        let wanted = |link, direction| ways.contains(&(link, direction));
        assert!(
            !ways.is_empty(),
            "no links given, so this would prove nothing"
        );
        self.await_in(&format!("{ways:?}"), |parts| {
            let mut parts = parts.iter().filter(|part| wanted(part.0, part.1));
            parts.all(happened)
        });
    }

    /// Waits until the fault has affected traffic in both directions of a link.
    pub fn await_both(&self, link: Link) {
        self.await_at(&[(link, Direction::ToTarget), (link, Direction::ToCaller)]);
    }

    /// Waits until some bytes have passed despite the fault.
    pub fn await_passed(&self) {
        self.await_in("bytes that pass", |parts| {
            parts
                .iter()
                .any(|(_, _, evidence)| evidence.passed_bytes() > 0)
        });
    }

    /// Waits until the fault has affected traffic on any link.
    pub fn await_somewhere(&self) {
        self.await_in("any part", |parts| parts.iter().any(happened));
    }

    /// How many bytes the fault has affected so far.
    pub fn hit_bytes(&self) -> u64 {
        let hits = self.parts.iter();
        hits.map(|(_, _, evidence)| evidence.hit_bytes()).sum()
    }

    /// How many bytes have passed despite the fault.
    pub fn passed_bytes(&self) -> u64 {
        let parts = self.parts.iter();
        parts.map(|(_, _, evidence)| evidence.passed_bytes()).sum()
    }

    fn await_in(&self, what: &str, is_so: impl Fn(&[(Link, Direction, Evidence)]) -> bool) {
        let deadline = Instant::now() + EVIDENCE_DEADLINE;
        while !is_so(&self.parts) {
            let ways = self.parts.iter().filter(|part| !happened(part));
            let missed: Vec<_> = ways.map(|(link, way, _)| (link, way)).collect();
            assert!(
                Instant::now() < deadline,
                "the fault did not take effect in {what}; no traffic at {missed:?}"
            );
            // Only a pause between two polls.
            thread::sleep(LOOK_INTERVAL);
        }
    }
}

fn happened((_, _, evidence): &(Link, Direction, Evidence)) -> bool {
    evidence.happened()
}

/// Everything that one master sends another, both requests and answers. Losing it is a
/// one-way partition.
pub fn way(from: usize, to: usize) -> [(Link, Direction); 2] {
    [
        (Link::Raft { from, to }, Direction::ToTarget),
        (Link::Raft { from: to, to: from }, Direction::ToCaller),
    ]
}

/// Both links between two masters.
pub fn between(one: usize, other: usize) -> [Link; 2] {
    [
        Link::Raft {
            from: one,
            to: other,
        },
        Link::Raft {
            from: other,
            to: one,
        },
    ]
}

fn door_of(listen: &str) -> String {
    let port = address(listen).port();
    format!("{HOST}:{port}")
}

fn address(text: &str) -> SocketAddr {
    text.parse().expect("the harness made it")
}
