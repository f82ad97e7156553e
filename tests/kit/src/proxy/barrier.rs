//! Holds the connections of some processes, and lets those of all others pass.
//!
//! All callers come from the same address, so `/proc` must tell whose a connection is. A held
//! connection goes on when the barrier is dropped, as it does when a firewall opens again.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::watch;

/// The kernel's list may miss a connection while others open and close.
const LISTINGS_MAX: usize = 3;

/// The current barrier of a proxy.
pub(super) type Barred = Option<Arc<Callers>>;

/// The processes that a barrier holds.
#[derive(Debug)]
pub(super) struct Callers {
    pids: Vec<u32>,
    held: AtomicU64,
}

/// Holds connections until it is dropped.
#[derive(Debug)]
pub struct Barrier {
    callers: Arc<Callers>,
    barred: watch::Sender<Barred>,
}

impl Barrier {
    pub(super) fn new(pids: &[u32], barred: watch::Sender<Barred>) -> Self {
        let callers = Arc::new(Callers {
            pids: pids.to_vec(),
            held: AtomicU64::new(0),
        });
        barred.send_replace(Some(Arc::clone(&callers)));
        Self { callers, barred }
    }

    /// Returns how many connections it has held.
    #[must_use]
    pub fn held_connections(&self) -> u64 {
        self.callers.held.load(Ordering::Relaxed)
    }
}

impl Drop for Barrier {
    fn drop(&mut self) {
        self.barred.send_replace(None);
    }
}

/// The two ends of a connection to a proxy.
#[derive(Debug, Clone, Copy)]
pub(super) struct Ports {
    pub caller: u16,
    pub proxy: u16,
}

/// Runs a connection, except while a barrier holds its caller.
pub(super) async fn run_unless_barred(
    link: impl Future<Output = ()>,
    ports: Ports,
    mut barred: watch::Receiver<Barred>,
) {
    tokio::pin!(link);
    loop {
        let callers = barred.borrow_and_update().clone();
        let holder = match callers {
            Some(callers) => owners(callers, ports).await,
            None => None,
        };
        if let Some(callers) = &holder {
            callers.held.fetch_add(1, Ordering::Relaxed);
        }
        tokio::select! {
            biased;
            Ok(()) = barred.changed() => {}
            () = &mut link, if holder.is_none() => return,
            else => return,
        }
    }
}

/// Returns the callers if the connection is theirs. On a busy machine the kernel's list is long,
/// and the other proxies of this runtime must not wait for it.
async fn owners(callers: Arc<Callers>, ports: Ports) -> Option<Arc<Callers>> {
    let search = tokio::task::spawn_blocking(move || callers.own(ports).then_some(callers));
    search.await.ok()?
}

impl Callers {
    /// Returns true if one of the processes has made this connection.
    fn own(&self, ports: Ports) -> bool {
        let Some(socket) = (0..LISTINGS_MAX).find_map(|_| socket_name(ports)) else {
            return false;
        };
        self.pids
            .iter()
            .flat_map(|pid| fs::read_dir(format!("/proc/{pid}/fd")))
            .flatten()
            .flatten()
            .flat_map(|descriptor| fs::read_link(descriptor.path()))
            .any(|file| file.to_str() == Some(socket.as_str()))
    }
}

/// Returns the name that the caller's socket has among its open files.
fn socket_name(ports: Ports) -> Option<String> {
    let local = format!(":{:04X}", ports.caller);
    let remote = format!(":{:04X}", ports.proxy);
    let list = fs::read_to_string("/proc/net/tcp").ok()?;
    let mut candidates = list.lines().filter(|line| line.contains(&local));
    candidates.find_map(|line| {
        let columns: Vec<&str> = line.split_whitespace().collect();
        // A connection that has ended has no inode.
        let inode = columns.get(9).filter(|inode| **inode != "0")?;
        let is_it = columns[1].ends_with(&local) && columns[2].ends_with(&remote);
        is_it.then(|| format!("socket:[{inode}]"))
    })
}
