//! Joins a cluster with a token, or with the password of a party.

use std::io::Read;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::path::Path;
use std::time::{Duration, Instant};

use vivat_client::ClientOptions;
use vivat_client::enrolment::{JoinError, Joined, join_by_password, join_by_token};
use vivat_identity::JoinToken;
use vivat_shared::identity::{Identity, Name, Role};
use vivat_shared::shown::with_sources;
use vivat_view::failure::Failure;
use vivat_view::parse::endpoint;

use super::identity::name_of;
use crate::process::signals::Interrupt;

/// How much is read of a file: a token or a password is one line.
const TEXT_BYTES_MAX: u64 = 64 * 1024;

/// The credentials for joining.
pub enum Invitation {
    Token(JoinToken),
    /// The party's password.
    Password {
        /// Masters to ask.
        masters: Vec<String>,
        password: Vec<u8>,
    },
}

impl Invitation {
    /// Reads what was typed: a token, or masters and a file with the party's password.
    ///
    /// # Errors
    ///
    /// Exit 2 when it is neither. The error never contains the token.
    pub fn read(typed: &str, password_file: Option<&Path>) -> Result<Self, Failure> {
        let typed = match typed.strip_prefix('@') {
            Some(path) => read_first_line(Path::new(path))?,
            None if typed == "-" => read_first_line(Path::new("-"))?,
            None => typed.to_owned(),
        };
        let Some(password_file) = password_file else {
            let token = typed.parse::<JoinToken>().map_err(|error| {
                Failure::usage(with_sources(&error)).hint(
                    "an admin gets one from `vivat cluster token create --role worker`; to join a \
                     party, give HOST:PORT and --party-password-file",
                )
            })?;
            return Ok(Self::Token(token));
        };
        let masters = typed
            .split(',')
            .map(|it| {
                endpoint(it.trim_start_matches(vivat_ground::relay::SCHEME)).map(|_| it.to_owned())
            })
            .collect::<Result<_, _>>();
        Ok(Self::Password {
            masters: masters.map_err(Failure::usage)?,
            password: read_first_line(password_file)?.into_bytes(),
        })
    }

    /// Returns the addresses of the cluster's masters.
    pub fn masters(&self) -> &[String] {
        match self {
            Self::Token(token) => &token.masters,
            Self::Password { masters, .. } => masters,
        }
    }

    /// Returns the identity to ask for. The role is that of the token, or else `role`. The name is
    /// `id`, the token's name or one made from `fallback`.
    pub fn identity(&self, id: Option<Name>, role: Role, fallback: &str) -> Identity {
        let (role, name) = match self {
            Self::Token(token) => (token.role, token.name.clone()),
            Self::Password { .. } => (role, None),
        };
        Identity {
            role,
            name: id.or(name).unwrap_or_else(|| name_of(fallback)),
        }
    }

    /// Joins the cluster.
    ///
    /// # Errors
    ///
    /// Exit 6 if the cluster refuses, 5 if nobody answers.
    pub async fn join(&self, identity: &Identity) -> Result<Joined, Failure> {
        let options = ClientOptions::default();
        let joined = match self {
            Self::Token(token) => join_by_token(token, identity, options).await,
            Self::Password { masters, password } => {
                join_by_password(masters, password, identity, options).await
            }
        };
        joined.map_err(refused)
    }
}

/// Repeats a step of setting a cluster up until it succeeds, for at most `time_max`.
///
/// # Errors
///
/// The last failure, or exit 130 after a signal.
pub async fn retry_for<T>(
    time_max: Duration,
    step: impl AsyncFn() -> Result<T, Failure>,
) -> Result<T, Failure> {
    const PAUSE: Duration = Duration::from_secs(2);
    let (began, mut interrupt, mut told) = (Instant::now(), Interrupt::new()?, String::new());
    loop {
        let failure = match step().await {
            Err(failure) if began.elapsed() < time_max => failure,
            ended => return ended,
        };
        if failure.message != told {
            crate::process::terminal::note(&format!("waiting: {}", failure.message));
            told = failure.message;
        }
        if tokio::time::timeout(PAUSE, interrupt.wait()).await.is_ok() {
            return Err(Failure::interrupted("interrupted while waiting"));
        }
    }
}

fn refused(error: JoinError) -> Failure {
    match error {
        JoinError::Call(error) => error.into(),
        JoinError::Identity(error) => Failure::from(error),
        JoinError::Impostor => Failure::not_allowed(with_sources(&error)).hint(
            "somebody may have intercepted the connection to the cluster: no secret was revealed",
        ),
    }
}

/// Returns the first line of a file, or of standard input.
///
/// # Errors
///
/// When it cannot be read or is empty.
pub fn read_first_line(path: &Path) -> Result<String, Failure> {
    let mut text = String::new();
    let read = match path == Path::new("-") {
        true => std::io::stdin()
            .lock()
            .take(TEXT_BYTES_MAX)
            .read_to_string(&mut text),
        false => std::fs::File::open(path)
            .and_then(|file| file.take(TEXT_BYTES_MAX).read_to_string(&mut text)),
    };
    read.map_err(|error| Failure::file("read", path, &error))?;
    match text.lines().next() {
        Some(line) if !line.trim().is_empty() => Ok(line.trim().to_owned()),
        Some(_) | None => Err(Failure::usage(format!(
            "{}: the first line is empty",
            path.display()
        ))),
    }
}

/// Returns the address from which this machine reaches a master. Other machines can usually use
/// that address, too. Sends nothing.
pub async fn own_address(masters: &[String]) -> Option<IpAddr> {
    for master in masters {
        let found = tokio::net::lookup_host(master).await.ok();
        for address in found.into_iter().flatten() {
            if let Ok(own) = route_to(address) {
                return Some(own);
            }
        }
    }
    None
}

fn route_to(address: SocketAddr) -> std::io::Result<IpAddr> {
    let any: SocketAddr = match address {
        SocketAddr::V4(_) => (std::net::Ipv4Addr::UNSPECIFIED, 0).into(),
        SocketAddr::V6(_) => (std::net::Ipv6Addr::UNSPECIFIED, 0).into(),
    };
    let socket = UdpSocket::bind(any)?;
    socket.connect(address)?;
    Ok(socket.local_addr()?.ip())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invitation_is_a_token_or_masters_with_a_password() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("password");
        std::fs::write(&file, "tea at five\n").unwrap();
        let party = Invitation::read("one:7070,two:7070", Some(&file)).unwrap();
        assert_eq!(party.masters(), ["one:7070", "two:7070"]);
        assert!(
            matches!(party, Invitation::Password { password, .. } if password == b"tea at five")
        );
        assert!(Invitation::read("one:7070", None).is_err());
        assert!(Invitation::read("one", Some(&file)).is_err());
        std::fs::write(&file, "\nx").unwrap();
        assert!(Invitation::read("one:7070", Some(&file)).is_err());
    }

    #[test]
    fn own_address_is_the_one_on_the_way_to_a_master() {
        let local: IpAddr = route_to("127.0.0.1:7070".parse().unwrap()).unwrap();
        assert!(local.is_loopback());
    }
}
