//! Finds out which user of this machine is at the other end of a loopback connection.
//!
//! All users of a machine can connect to its loopback ports, and can listen on a free one. So a
//! process without identities deals only with its own user and with root, who could read its
//! memory anyway. The kernel knows the owner of each socket, so nobody needs a password.

#[cfg(target_os = "linux")]
mod linux;

use std::net::SocketAddr;

#[cfg(target_os = "linux")]
use linux::is_own_socket;

/// What a process without identities says to another user.
pub const NEEDS_IDENTITIES: &str = "a cluster without identities is only for the user who runs it; \
    to share it between users, give it identities with `vivat cluster init`";

/// Returns true if the connection from `peer` to `here` comes from this process's user or root.
#[must_use]
pub fn is_own_caller(peer: SocketAddr, here: SocketAddr) -> bool {
    is_own_socket(peer, Some(here)) == Some(true)
}

/// Returns whether this process's user or root listens at the address; `None` if nobody does.
pub(crate) fn is_own_listener(address: SocketAddr) -> Option<bool> {
    is_own_socket(address, None)
}

/// Other systems do not tell the owner of a socket.
#[cfg(not(target_os = "linux"))]
fn is_own_socket(_: SocketAddr, _: Option<SocketAddr>) -> Option<bool> {
    Some(true)
}
