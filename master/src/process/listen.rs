//! The sockets of a master, and the names under which others reach them.

use std::io;
use std::net::{SocketAddr, TcpListener};

use vivat_ground::Listener;
use vivat_identity::{Admission, Keyring, Spoken};

use super::error::StartError;
use crate::config::{Listen, MasterConfig};

/// The addresses of a master, each as `HOST:PORT`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Addresses {
    /// The client and worker services.
    pub client: String,
    /// Raft.
    pub raft: String,
    /// `/livez`, `/readyz` and `/metrics`, if they are served.
    pub http: Option<String>,
}

/// The listeners of a master. They are bound before anything else starts.
pub(super) struct Listeners {
    pub(super) client: Listener,
    pub(super) raft: Listener,
    pub(super) http: Option<Listener>,
    pub(super) addresses: Addresses,
}

impl Listeners {
    /// Takes the addresses out of the settings and listens on them.
    pub(super) fn bind(config: &mut MasterConfig) -> Result<Self, StartError> {
        let keyring = config.environment.transport.keyring().cloned();
        let advertise = config.advertise.as_deref();
        let security = |admission, spoken| ListenerSecurity {
            keyring: keyring.as_ref(),
            admission,
            spoken,
        };
        // New members call here without an identity to join. Every other call needs one.
        let clients = security(Admission::Anyone, Spoken::Http2);
        let masters = security(Admission::Masters, Spoken::Http2);
        // Probes have no identity either.
        let web = security(Admission::Anyone, Spoken::Http1);
        let (client, client_address) =
            listen(std::mem::take(&mut config.listen), advertise, &clients)?;
        let (raft, raft_address) = listen(std::mem::take(&mut config.raft), advertise, &masters)?;
        let http = config.http.take();
        let http = http.map(|http| listen(http, advertise, &web)).transpose()?;
        let (http, http_address) = http.unzip();
        Ok(Self {
            client,
            raft,
            http,
            addresses: Addresses {
                client: client_address,
                raft: raft_address,
                http: http_address,
            },
        })
    }
}

/// Who may connect to a listener, and which protocol it speaks.
struct ListenerSecurity<'a> {
    keyring: Option<&'a Keyring>,
    admission: Admission,
    spoken: Spoken,
}

impl ListenerSecurity<'_> {
    fn before(&self, listener: Listener) -> Listener {
        match self.keyring {
            Some(keyring) => listener.secured(keyring, self.admission, self.spoken),
            None => listener,
        }
    }
}

fn listen(
    listen: Listen,
    advertise: Option<&str>,
    security: &ListenerSecurity<'_>,
) -> Result<(Listener, String), StartError> {
    let other = match listen {
        Listen::Other(listener) => listener,
        tcp @ (Listen::Address(_) | Listen::Bound(_)) => {
            let (listener, address) = bind(&tcp, advertise)?;
            if security.keyring.is_none()
                && let Ok(local) = listener.local_addr()
                && !local.ip().is_loopback()
            {
                let address = local.to_string();
                return Err(StartError::Exposed { address });
            }
            return Ok((security.before(listener.into()), address));
        }
    };
    match other.address() {
        Ok(address) => Ok((security.before(other), address)),
        Err(source) => Err(StartError::Listen {
            address: "another network".to_owned(),
            source,
        }),
    }
}

fn bind(listen: &Listen, advertise: Option<&str>) -> Result<(TcpListener, String), StartError> {
    let address = match listen {
        Listen::Address(address) => address.clone(),
        Listen::Bound(_) => "a bound socket".to_owned(),
        Listen::Other(_) => "another network".to_owned(),
    };
    let listener = match listen {
        Listen::Address(address) => TcpListener::bind(address),
        Listen::Bound(listener) => listener.try_clone(),
        // The caller handles this case itself.
        Listen::Other(_) => Err(io::ErrorKind::Unsupported.into()),
    };
    let bound = listener.and_then(|listener| {
        listener.set_nonblocking(true)?;
        let local = listener.local_addr()?;
        Ok((listener, local))
    });
    match bound {
        Ok((listener, local)) => Ok((listener, advertised(local, advertise))),
        Err(source) if source.kind() == io::ErrorKind::AddrInUse => {
            Err(StartError::PortInUse { address })
        }
        Err(source) => Err(StartError::Listen { address, source }),
    }
}

/// Returns the `HOST:PORT` under which others reach a socket. A socket that listens on all
/// interfaces has no address of its own, so without `--advertise` only this machine can reach it.
fn advertised(local: SocketAddr, advertise: Option<&str>) -> String {
    let port = local.port();
    match advertise {
        Some(host) if host.contains(':') && !host.starts_with('[') => format!("[{host}]:{port}"),
        Some(host) => format!("{host}:{port}"),
        None if local.ip().is_unspecified() => format!("127.0.0.1:{port}"),
        None => local.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn advertised_name_goes_before_the_address_listened_on() {
        let local: SocketAddr = "0.0.0.0:7070".parse().unwrap();
        assert_eq!(
            advertised(local, Some("vivat-0.vivat")),
            "vivat-0.vivat:7070"
        );
        assert_eq!(advertised(local, Some("::1")), "[::1]:7070");
        assert_eq!(advertised(local, None), "127.0.0.1:7070");
    }

    #[test]
    fn taken_port_is_named() {
        let taken = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = taken.local_addr().unwrap().to_string();
        let refused = bind(&Listen::Address(address.clone()), None);
        assert_matches!(
            refused,
            Err(StartError::PortInUse { address: named }) if named == address
        );
    }
}
