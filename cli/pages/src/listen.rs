//! Where the pages are served: unencrypted on loopback, elsewhere only with encryption and a
//! password.

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use vivat_identity::{Authority, Validity};
use vivat_shared::identity::{Identity, Role};
use vivat_shared::shown::with_sources;
use vivat_view::failure::Failure;

/// Minimum length of a password. Anyone on the network can make guesses.
const PASSWORD_LETTERS_MIN: usize = 16;
/// Lifetime of a self-signed certificate.
const CERTIFICATE_LIFE: Duration = Duration::from_secs(365 * 24 * 3_600);
const HANDSHAKE_DEADLINE: Duration = Duration::from_secs(10);
/// Maximum number of concurrent TLS handshakes.
const HANDSHAKES_MAX: usize = 64;
/// Pause after a failed accept: the process may have run out of file descriptors.
const PAUSE: Duration = Duration::from_millis(50);
/// The address that is tried first.
const LISTEN_DEFAULT: SocketAddr =
    SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 8070);

/// Where and for whom the pages are served.
#[derive(Debug, Default)]
pub struct ServerOptions {
    /// The address, if it is not the default one on loopback.
    pub listen: Option<String>,
    /// The file with the password.
    pub password_file: Option<PathBuf>,
    /// The file with a certificate and its key.
    pub certificate: Option<PathBuf>,
    /// Further names under which browsers reach this machine.
    pub host: Vec<String>,
}

/// A bound listener.
pub struct Listening {
    listener: TcpListener,
    /// The address that it is bound to.
    pub at: SocketAddr,
    tls: Option<TlsAcceptor>,
    /// The password that requests must have.
    pub password: Option<String>,
    made_password: bool,
}

impl Listening {
    /// Binds the address.
    ///
    /// # Errors
    ///
    /// See [`super::Ui::start`].
    pub async fn open(args: &ServerOptions) -> Result<Self, Failure> {
        let listener = bind(args.listen.as_deref()).await?;
        let at = listener
            .local_addr()
            .map_err(|error| Failure::failed(format!("the pages have no address: {error}")))?;
        let is_near = at.ip().is_loopback();
        let password = args
            .password_file
            .as_deref()
            .map(read_password)
            .transpose()?;
        let made_password = password.is_none() && !is_near;
        let password = password.or_else(|| made_password.then(new_password));
        let tls = match &args.certificate {
            Some(path) => Some(certificate_of(path)?),
            None if is_near => None,
            None => Some(new_certificate()?),
        };
        Ok(Self {
            listener,
            at,
            tls,
            password,
            made_password,
        })
    }

    /// Returns the address for a browser.
    pub fn address(&self) -> String {
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        if self.at.ip().is_unspecified() {
            let host = vivat_client::host::host_name();
            return format!("{scheme}://{host}:{}/", self.at.port());
        }
        format!("{scheme}://{}/", self.at)
    }

    /// Returns the password if this process generated it.
    pub fn new_password(&self) -> Option<&str> {
        self.password.as_deref().filter(|_| self.made_password)
    }

    /// Serves until the future is dropped.
    pub async fn serve(self, router: Router) -> io::Result<()> {
        match self.tls {
            None => {
                let router = router.into_make_service_with_connect_info::<SocketAddr>();
                axum::serve(self.listener, router).await
            }
            Some(tls) => axum::serve(Encrypted::start(self.listener, tls), router).await,
        }
    }
}

/// Binds `listen`. Without it, binds the default address, or a free port if the default is taken.
async fn bind(listen: Option<&str>) -> Result<TcpListener, Failure> {
    let taken = |address: &str, error: io::Error| {
        let message = format!("cannot listen on {address}: {error}");
        match error.kind() {
            io::ErrorKind::AddrInUse => {
                Failure::conflict(message).hint("choose another port; port 0 takes a free one")
            }
            _ => Failure::failed(message),
        }
    };
    let Some(address) = listen else {
        let usual = LISTEN_DEFAULT;
        if let Ok(listener) = TcpListener::bind(usual).await {
            return Ok(listener);
        }
        let free = SocketAddr::new(usual.ip(), 0);
        return TcpListener::bind(free)
            .await
            .map_err(|error| taken("127.0.0.1", error));
    };
    vivat_view::parse::endpoint(address)
        .map_err(|problem| Failure::usage(format!("--listen: {problem}")))?;
    TcpListener::bind(address)
        .await
        .map_err(|error| taken(address, error))
}

fn read_password(path: &Path) -> Result<String, Failure> {
    let text =
        std::fs::read_to_string(path).map_err(|error| Failure::file("read", path, &error))?;
    let password = text.trim_end_matches(['\r', '\n']);
    if password.chars().count() < PASSWORD_LETTERS_MIN {
        return Err(Failure::usage(format!(
            "the password in {} has fewer than {PASSWORD_LETTERS_MIN} characters",
            path.display()
        ))
        .hint("`openssl rand -hex 16` prints a good one"));
    }
    Ok(password.to_owned())
}

fn new_password() -> String {
    format!("{:032x}", rand::random::<u128>())
}

fn certificate_of(path: &Path) -> Result<TlsAcceptor, Failure> {
    let text = std::fs::read(path).map_err(|error| Failure::file("read", path, &error))?;
    acceptor(&text).map_err(|problem| {
        Failure::usage(format!("--certificate {}: {problem}", path.display()))
            .hint("the file must have a certificate and its key, both as PEM")
    })
}

/// Makes a self-signed certificate, so browsers warn once.
fn new_certificate() -> Result<TlsAcceptor, Failure> {
    let failed = |problem: String| Failure::failed(format!("no certificate: {problem}"));
    let identity = Identity {
        role: Role::Master,
        name: "ui".parse().expect("it is written as names are"),
    };
    let credential = Authority::create()
        .and_then(|made| made.credential(&identity, Validity::lasting(CERTIFICATE_LIFE)))
        .map_err(|error| failed(with_sources(&error)))?;
    acceptor(credential.to_pem().as_bytes()).map_err(failed)
}

fn acceptor(pem: &[u8]) -> Result<TlsAcceptor, String> {
    let chain: Vec<CertificateDer<'static>> = CertificateDer::pem_slice_iter(pem)
        .collect::<Result<_, _>>()
        .map_err(|error| error.to_string())?;
    let key = PrivateKeyDer::from_pem_slice(pem).map_err(|error| error.to_string())?;
    let provider = Arc::new(vivat_identity::cryptography());
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?
        .with_no_client_auth()
        .with_single_cert(chain, key)
        .map_err(|error| error.to_string())?;
    Ok(TlsAcceptor::from(Arc::new(config)))
}

/// Accepts TLS connections. Each handshake runs in its own task, so a slow client blocks no others.
struct Encrypted {
    arrived: mpsc::Receiver<(TlsStream<TcpStream>, SocketAddr)>,
    at: io::Result<SocketAddr>,
}

impl Encrypted {
    fn start(listener: TcpListener, tls: TlsAcceptor) -> Self {
        let (sender, arrived) = mpsc::channel(HANDSHAKES_MAX);
        let at = listener.local_addr();
        tokio::spawn(async move {
            let room = Arc::new(Semaphore::new(HANDSHAKES_MAX));
            while !sender.is_closed() {
                // The semaphore is never closed.
                let Ok(permit) = Arc::clone(&room).acquire_owned().await else {
                    return;
                };
                let Ok((stream, peer)) = listener.accept().await else {
                    tokio::time::sleep(PAUSE).await;
                    continue;
                };
                let (sender, tls) = (sender.clone(), tls.clone());
                tokio::spawn(async move {
                    let agreed = tokio::time::timeout(HANDSHAKE_DEADLINE, tls.accept(stream)).await;
                    drop(permit);
                    if let Ok(Ok(stream)) = agreed {
                        // If the server has ended, the connection ends too.
                        let _ended = sender.send((stream, peer)).await;
                    }
                });
            }
        });
        Self { arrived, at }
    }
}

impl axum::serve::Listener for Encrypted {
    type Io = TlsStream<TcpStream>;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Self::Io, Self::Addr) {
        match self.arrived.recv().await {
            Some(arrived) => arrived,
            // The accepting task never ends while this receiver lives.
            None => std::future::pending().await,
        }
    }

    fn local_addr(&self) -> io::Result<Self::Addr> {
        match &self.at {
            Ok(at) => Ok(*at),
            Err(error) => Err(error.kind().into()),
        }
    }
}
