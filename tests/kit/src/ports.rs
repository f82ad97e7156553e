//! Finds free ports on the loopback interface.
//!
//! The ports are below the range that the kernel uses for outgoing connections. So a
//! client of one test cannot take a port between the moment when it is found free and
//! the moment when another test's server binds it. No port is handed out twice in one
//! process, so servers of the same test or of parallel tests never get the same port.
//! Another process can still take the port first; the test must then start the server
//! again on another port.

use std::collections::HashSet;
use std::collections::hash_map::RandomState;
use std::hash::{BuildHasher, Hasher};
use std::io;
use std::net::Ipv4Addr;
use std::sync::Mutex;

use tokio::net::TcpSocket;

const PORT_FIRST: u16 = 11_000;
const PORT_LAST: u16 = 31_999;
const TRIES_MAX: u32 = 1_000;

static GIVEN: Mutex<Option<HashSet<u16>>> = Mutex::new(None);

/// Returns a free port that this process has not handed out before.
///
/// # Panics
///
/// Panics if no port is free.
#[must_use]
pub fn free_port() -> u16 {
    let range = u64::from(PORT_LAST - PORT_FIRST) + 1;
    let mut given = GIVEN.lock().expect("no thread panicked with the lock");
    let given = given.get_or_insert_default();
    for _ in 0..TRIES_MAX {
        // Each `RandomState` has different keys, which is random enough to choose a
        // port.
        let draw = RandomState::new().build_hasher().finish() % range;
        let port = PORT_FIRST + u16::try_from(draw).expect("a remainder of a port range");
        if is_free(Ipv4Addr::LOCALHOST, port) && given.insert(port) {
            return port;
        }
    }
    panic!("no free port in {PORT_FIRST}..={PORT_LAST}");
}

/// Returns true if no server listens on this port.
#[must_use]
pub fn is_free(host: Ipv4Addr, port: u16) -> bool {
    probe(host, port).is_ok()
}

/// Binds a port without listening. If another thread starts a process meanwhile, that
/// process keeps the socket for a moment. A listener would then accept the connection of
/// a test that waits for its server, and keep that server from binding the port.
fn probe(host: Ipv4Addr, port: u16) -> io::Result<TcpSocket> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind((host, port).into())?;
    Ok(socket)
}

/// Returns a free address of the form `127.0.0.1:PORT`.
///
/// # Panics
///
/// Panics if no port is free.
#[must_use]
pub fn free_address() -> String {
    format!("127.0.0.1:{}", free_port())
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn probe_that_outlives_its_call_is_no_server_and_hinders_none() {
        let address = (Ipv4Addr::LOCALHOST, free_port());
        let _in_another_process = probe(address.0, address.1).unwrap();
        assert!(TcpStream::connect(address).is_err());
        let _server = TcpListener::bind(address).unwrap();
        assert!(!is_free(address.0, address.1));
    }

    #[test]
    fn no_port_is_handed_out_twice() {
        // Without the check, 500 random draws would almost certainly contain a
        // duplicate.
        let ports: HashSet<u16> = (0..500).map(|_| free_port()).collect();
        assert_eq!(ports.len(), 500);
    }
}
