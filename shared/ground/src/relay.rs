//! How a client reaches all members of a cluster through one address.
//!
//! The client makes its usual TLS connection, but to the relay, and names the member among the
//! protocols that it offers. The relay reads that, and passes all bytes on. So it sees no data, and
//! members know who calls them. Without a name, the relay chooses a master.

use std::io;

use tokio::io::{AsyncRead, AsyncReadExt};
use tokio_rustls::rustls::server::Acceptor;

/// What the address of a relay begins with, where a master's is expected.
pub const SCHEME: &str = "relay://";

/// What the protocol begins with that names a member.
pub(crate) const ROUTE: &str = "vivat-to/";
/// The name of a protocol has at most 255 bytes.
pub(crate) const TARGET_BYTES_MAX: usize = 255 - ROUTE.len();

const HELLO_BYTES_MAX: usize = 16 * 1024;

/// Reads a client's first message. Returns its bytes, and the `HOST:PORT` that it names.
///
/// # Errors
///
/// The connection has ended, or does not begin with TLS.
pub async fn read_hello(
    client: &mut (impl AsyncRead + Unpin),
) -> io::Result<(Vec<u8>, Option<String>)> {
    let (mut hello, mut acceptor, mut given) = (Vec::new(), Acceptor::default(), 0);
    while given < HELLO_BYTES_MAX && (given < hello.len() || client.read_buf(&mut hello).await? > 0)
    {
        given += acceptor.read_tls(&mut &hello[given..])?;
        if let Some(accepted) = acceptor
            .accept()
            .map_err(|(error, _)| io::Error::other(error))?
        {
            let offered = accepted.client_hello();
            let mut offered = offered.alpn().into_iter().flatten();
            let target = offered.find_map(|it| str::from_utf8(it).ok()?.strip_prefix(ROUTE));
            return Ok((hello, target.map(str::to_owned)));
        }
    }
    Err(io::ErrorKind::UnexpectedEof.into())
}
