//! Asks the kernel for the owner of one TCP socket, as `sock_diag(7)` describes.
//!
//! That takes microseconds. `/proc/net/tcp` has the same facts, but lists every socket of the
//! machine, which takes milliseconds. It serves where a kernel or a sandbox lacks `sock_diag`.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};
use std::sync::LazyLock;
use std::{fs, io};

use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink};

const SOCK_DIAG_BY_FAMILY: u16 = 20;
const NLM_F_REQUEST: u16 = 1;
const IPPROTO_TCP: u8 = 6;
const TCP_LISTEN: u8 = 10;
/// The size of `nlmsghdr` and `inet_diag_req_v2` together.
const REQUEST_BYTES: u32 = 72;
/// Offsets in the answer, which is an `nlmsghdr` and an `inet_diag_msg`.
const TYPE_AT: usize = 4;
const STATE_AT: usize = 17;
const USER_AT: usize = 80;
const INODE_AT: usize = 84;
const ROOT: u32 = 0;

/// Returns whether the socket at `local` belongs to this process's user or to root. That is the
/// socket which is connected to `remote`, or without it the one which listens.
pub(super) fn is_own_socket(local: SocketAddr, remote: Option<SocketAddr>) -> Option<bool> {
    // A kernel without the module for TCP answers as it does for a missing socket.
    static HAS_SOCK_DIAG: LazyLock<bool> = LazyLock::new(|| {
        TcpListener::bind((Ipv4Addr::LOCALHOST, 0))
            .and_then(|listener| owner(listener.local_addr()?, None))
            .is_ok_and(|owner| owner.is_some())
    });
    let owner = if *HAS_SOCK_DIAG {
        owner(local, remote).ok()?
    } else {
        listed_owner(local, remote)
    };
    Some([ROOT, rustix::process::geteuid().as_raw()].contains(&owner?))
}

/// Does what [`owner`] does, with the lists in `/proc`.
fn listed_owner(local: SocketAddr, remote: Option<SocketAddr>) -> Option<u32> {
    let lists = ["/proc/net/tcp", "/proc/net/tcp6"].map(fs::read_to_string);
    lists
        .iter()
        .flatten()
        .flat_map(|list| list.lines())
        .find_map(|line| {
            let columns: Vec<&str> = line.split_whitespace().collect();
            let [_, from, to, _, _, _, _, user, _, inode, ..] = columns[..] else {
                return None;
            };
            let is_wanted = match remote {
                // An IPv4-mapped address in the IPv6 list ends with the same digits.
                Some(remote) => from.ends_with(&listed(local)) && to.ends_with(&listed(remote)),
                None => from.ends_with(&listed(local)) && to.ends_with(":0000"),
            };
            if is_wanted && inode != "0" {
                user.parse().ok()
            } else {
                None
            }
        })
}

/// Formats an address as those lists do: 32-bit words in native byte order.
fn listed(address: SocketAddr) -> String {
    let field = address_field(address);
    let count = if address.ip().to_canonical().is_ipv4() {
        1
    } else {
        4
    };
    let words: String = field.as_chunks().0[..count]
        .iter()
        .map(|word| format!("{:08X}", u32::from_ne_bytes(*word)))
        .collect();
    format!("{words}:{:04X}", address.port())
}

/// Returns `None` if no process has such a socket.
fn owner(local: SocketAddr, remote: Option<SocketAddr>) -> io::Result<Option<u32>> {
    let kernel = rustix::net::socket_with(
        AddressFamily::NETLINK,
        SocketType::DGRAM,
        SocketFlags::CLOEXEC,
        Some(netlink::SOCK_DIAG),
    )?;
    rustix::net::send(&kernel, &request(local, remote), SendFlags::empty())?;
    // The kernel has answered before `send` returns. The rest of the answer is dropped.
    let mut answer = [0; INODE_AT + 4];
    rustix::net::recv(&kernel, &mut answer, RecvFlags::DONTWAIT)?;

    let number = |at: usize| u32::from_ne_bytes([0, 1, 2, 3].map(|byte| answer[at + byte]));
    let is_found = answer[TYPE_AT..][..2] == SOCK_DIAG_BY_FAMILY.to_ne_bytes();
    // If it finds no connection, the kernel answers with the listener on that port.
    let is_wanted = (answer[STATE_AT] == TCP_LISTEN) == remote.is_none();
    // A socket that its process has closed lingers without an inode, and may be listed as root's.
    let is_open = number(INODE_AT) != 0;
    Ok((is_found && is_wanted && is_open).then(|| number(USER_AT)))
}

fn request(local: SocketAddr, remote: Option<SocketAddr>) -> Vec<u8> {
    let family: u8 = match local.ip().to_canonical() {
        IpAddr::V4(_) => 2,
        IpAddr::V6(_) => 10,
    };
    [
        // nlmsghdr: length, type, flags, and neither sequence number nor port.
        &REQUEST_BYTES.to_ne_bytes()[..],
        &SOCK_DIAG_BY_FAMILY.to_ne_bytes(),
        &NLM_F_REQUEST.to_ne_bytes(),
        &[0; 8],
        // inet_diag_req_v2: family, protocol, no extensions, and all states.
        &[family, IPPROTO_TCP, 0, 0],
        &[0xff; 4],
        // inet_diag_sockid: ports, addresses, any interface, and no cookie.
        &local.port().to_be_bytes(),
        &remote.map_or(0, |remote| remote.port()).to_be_bytes(),
        &address_field(local),
        &remote.map_or([0; 16], address_field),
        &[0; 4],
        &[0xff; 8],
    ]
    .concat()
}

fn address_field(address: SocketAddr) -> [u8; 16] {
    match address.ip().to_canonical() {
        IpAddr::V4(ip) => (u128::from(ip.to_bits()) << 96).to_be_bytes(),
        IpAddr::V6(ip) => ip.octets(),
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpStream;

    use super::*;

    #[test]
    fn owner_is_known_only_while_a_process_has_the_socket() {
        check(listed_owner);
        check(|local, remote| owner(local, remote).unwrap());
    }

    fn check(owner: fn(SocketAddr, Option<SocketAddr>) -> Option<u32>) {
        let own = Some(rustix::process::geteuid().as_raw());
        // Not every machine has IPv6.
        let listeners = ["127.0.0.1:0", "[::1]:0"].map(TcpListener::bind);
        assert!(listeners[0].is_ok());
        for listener in listeners.into_iter().flatten() {
            let here = listener.local_addr().unwrap();
            let client = TcpStream::connect(here).unwrap();
            let peer = client.local_addr().unwrap();
            assert_eq!(owner(peer, Some(here)), own);
            assert_eq!(owner(here, None), own);

            // A caller that has sent its request and gone must not pass for root.
            drop(client);
            assert_eq!(owner(peer, Some(here)), None);
            // Nor may a caller pass for whoever listens on its port.
            let unconnected = SocketAddr::new(here.ip(), 1);
            assert_eq!(owner(here, Some(unconnected)), None);
        }
    }
}
