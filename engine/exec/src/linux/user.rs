//! Reserves a user for the commands of each attempt if the worker runs as root. The ids come from a
//! range that no system assigns to other users.
//!
//! To reserve an id, a process binds a name as an abstract socket. Two processes cannot bind the
//! same name, and the kernel frees it when the last process with that socket ends. So workers on
//! one machine need not know of each other.
//!
//! All these users are also in one group, which may enter the worker's private directories. Their
//! working directories are in there.

use std::io;
use std::os::fd::OwnedFd;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering};

use rustix::process::{Gid, Uid, geteuid};
use rustix::thread::{
    CapabilitySet, capabilities, set_thread_groups, set_thread_res_gid, set_thread_res_uid,
};

/// Start of the range: above the ids for containers, below those that some tools read as negative.
const FIRST: u32 = 1_900_000_000;
/// Start of the range if there are only 16-bit ids, as in some containers.
const FIRST_OF_FEW: u32 = 50_000;
/// The number of users in the range. The id after them is that of their common group.
const COUNT: u32 = 10_000;
/// How many ids are tried.
const TRIES_MAX: u32 = 64;

/// A user that no other attempt has.
#[derive(Debug)]
pub(crate) struct Lease {
    user: u32,
    socket: OwnedFd,
}

impl Lease {
    pub fn take() -> io::Result<Self> {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let first =
            first_id().ok_or_else(|| io::Error::other("there is no free range of user ids"))?;
        // Each worker starts at a different id. Otherwise they would all try the same ids in turn.
        let start = std::process::id().wrapping_mul(97);
        for _ in 0..TRIES_MAX {
            let place = start.wrapping_add(NEXT.fetch_add(1, Ordering::Relaxed));
            let user = first + place % COUNT;
            let name = SocketAddr::from_abstract_name(format!("vivat-user-{user}"))?;
            match UnixDatagram::bind_addr(&name) {
                Ok(socket) => {
                    let socket = socket.into();
                    return Ok(Self { user, socket });
                }
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => {}
                Err(error) => return Err(error),
            }
        }
        Err(io::Error::other("all users for commands are taken"))
    }

    /// Returns the user's id.
    pub fn user(&self) -> u32 {
        self.user
    }

    /// Returns the socket. The id stays reserved while any process has the socket open.
    pub fn socket(&self) -> &OwnedFd {
        &self.socket
    }
}

/// Returns the start of the range, if this process has one.
fn first_id() -> Option<u32> {
    static FOUND: OnceLock<Option<u32>> = OnceLock::new();
    *FOUND.get_or_init(|| {
        let map = std::fs::read_to_string("/proc/self/uid_map").ok()?;
        [FIRST, FIRST_OF_FEW]
            .into_iter()
            .find(|first| has(&map, *first))
    })
}

/// Returns the group of all commands, if they run as users of their own. A private directory must
/// let this group pass if commands need a file below it.
#[must_use]
pub fn commands_group() -> Option<u32> {
    if !geteuid().is_root() || !can_change_users() {
        return None;
    }
    first_id().map(|first| first + COUNT)
}

/// Returns true if this process, which is root, may become another user.
pub(crate) fn can_change_users() -> bool {
    static CAN: OnceLock<bool> = OnceLock::new();
    *CAN.get_or_init(|| {
        let needed = CapabilitySet::SETUID
            | CapabilitySet::SETGID
            | CapabilitySet::CHOWN
            | CapabilitySet::DAC_OVERRIDE
            | CapabilitySet::FOWNER
            | CapabilitySet::KILL;
        capabilities(None).is_ok_and(|own| own.effective.contains(needed))
    })
}

/// Returns true if the range exists here. The map has lines of `first outside count`.
fn has(map: &str, first: u32) -> bool {
    map.lines().any(|line| {
        let numbers: Vec<u64> = line
            .split_ascii_whitespace()
            .filter_map(|number| number.parse().ok())
            .collect();
        let [begin, _, count] = numbers[..] else {
            return false;
        };
        let wanted = u64::from(first);
        begin <= wanted && wanted + u64::from(COUNT) < begin + count
    })
}

/// Changes this thread to that user, with its own group and the common one. This is permanent.
pub(super) fn become_user(user: u32) -> io::Result<()> {
    let (uid, gid) = (Uid::from_raw(user), Gid::from_raw(user));
    set_thread_groups(commands_group().map(Gid::from_raw).as_slice())?;
    set_thread_res_gid(gid, gid, gid)?;
    set_thread_res_uid(uid, uid, uid)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nobody_gets_a_user_that_somebody_has() {
        let mut leases: Vec<Lease> = (0..100).map(|_| Lease::take().unwrap()).collect();
        let mut users: Vec<u32> = leases.iter().map(|lease| lease.user).collect();
        users.sort_unstable();
        users.dedup();
        assert_eq!(users.len(), 100);
        let freed = leases.pop().unwrap().user;
        let name = SocketAddr::from_abstract_name(format!("vivat-user-{freed}")).unwrap();
        UnixDatagram::bind_addr(&name).unwrap();
    }

    #[test]
    fn small_machines_have_the_small_range() {
        assert!(has("         0          0 4294967295\n", FIRST));
        let container = "         0     100000      65536\n";
        assert!(!has(container, FIRST) && has(container, FIRST_OF_FEW));
        assert!(!has("0 1000 1\n", FIRST_OF_FEW) && !has("", FIRST));
    }
}
