//! Finds out which local user opened a loopback connection.
//!
//! All users of a machine can connect to its loopback ports, and the pages show what their owner
//! may see. The kernel lists the owner of each socket, so users need no password for their own
//! pages.

use std::fs;
use std::net::{IpAddr, SocketAddr};

/// The kernel's socket lists. The second also has the IPv4 connections of IPv6 sockets.
const LISTS: [&str; 2] = ["/proc/net/tcp", "/proc/net/tcp6"];
/// Columns of these lists.
const LOCAL: usize = 1;
const REMOTE: usize = 2;
const OWNER: usize = 7;
/// The administrator may see everything anyway.
const ROOT: u32 = 0;

/// Returns true if the other end of a connection belongs to the user of this process. Always true
/// on systems without these lists.
pub fn is_own(peer: SocketAddr, here: SocketAddr) -> bool {
    let lists: Vec<String> = LISTS
        .iter()
        .filter_map(|path| fs::read_to_string(path).ok())
        .collect();
    if lists.is_empty() {
        return true;
    }
    let own = rustix::process::getuid().as_raw();
    let owner = lists.iter().find_map(|list| owner(list, peer, here));
    owner.is_some_and(|owner| owner == own || owner == ROOT)
}

/// Returns the owner of the socket that is connected from `peer` to `here`.
fn owner(list: &str, peer: SocketAddr, here: SocketAddr) -> Option<u32> {
    let (peer, here) = (written(peer), written(here));
    list.lines().find_map(|line| {
        let columns: Vec<&str> = line.split_whitespace().collect();
        // An IPv4-mapped address in the IPv6 list ends with the same digits.
        let is_it = columns.get(LOCAL)?.ends_with(&peer) && columns.get(REMOTE)?.ends_with(&here);
        is_it.then(|| columns.get(OWNER)?.parse().ok())?
    })
}

/// Formats an address as the kernel does: 32-bit words in native byte order.
fn written(address: SocketAddr) -> String {
    let bytes = match address.ip().to_canonical() {
        IpAddr::V4(ip) => ip.octets().to_vec(),
        IpAddr::V6(ip) => ip.octets().to_vec(),
    };
    let (words, _) = bytes.as_chunks();
    let words = words
        .iter()
        .map(|word| format!("{:08X}", u32::from_ne_bytes(*word)));
    format!("{}:{:04X}", words.collect::<String>(), address.port())
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn connection_of_this_user_is_recognised_and_an_unknown_one_is_not() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let here = listener.local_addr().unwrap();
        let client = TcpStream::connect(here).unwrap();
        let peer = client.local_addr().unwrap();
        assert!(is_own(peer, here));
        let unknown = SocketAddr::new(peer.ip(), 1);
        assert!(!is_own(unknown, here) || !std::path::Path::new(LISTS[0]).exists());
    }

    #[test]
    fn owner_is_found_in_both_lists() {
        let list = "  sl  local_address rem_address   st tx_queue rx_queue\n   \
            1: 0100007F:CDBE 0100007F:1F86 01 0:0 0:0 0  1000 0\n   \
            2: 0000000000000000FFFF00000100007F:CDBF 0000000000000000FFFF00000100007F:1F86 01 \
            00000000:00000000 00:00000000 00000000  1001        0\n";
        if cfg!(target_endian = "big") {
            return;
        }
        let here = "127.0.0.1:8070".parse().unwrap();
        let found = |peer: &str| owner(list, peer.parse().unwrap(), here);
        assert_eq!(found("127.0.0.1:52670"), Some(1_000));
        assert_eq!(found("127.0.0.1:52671"), Some(1_001));
        assert_eq!(found("127.0.0.1:52672"), None);
        assert_eq!(
            written("[::1]:1".parse().unwrap()),
            "00000000000000000000000001000000:0001"
        );
    }
}
