//! Makes HTTP requests to the URLs of jobs.
//!
//! A worker can reach addresses that the user who submits a job cannot. In a cloud, link-local
//! addresses serve the machine's credentials. So they are refused, whether they come from the URL,
//! from DNS or from a redirect. Addresses outside the networks that the worker's owner allows are
//! refused too.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use reqwest::StatusCode;
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use reqwest::redirect::{Attempt, Policy};
use url::{Host, Url};
use vivat_shared::networks::{Networks, meant};

use super::clients::install_cryptography;

pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout of a whole request. It is long so that slow transfers can finish. The reader detects
/// stalls separately.
pub(super) const READ_TIMEOUT: Duration = Duration::from_secs(24 * 60 * 60);
pub(super) const REDIRECTIONS_MAX: usize = 10;
const HEADERS_MAX: usize = 1_000;

/// Cloud credential endpoints that are not link-local: AWS (IPv6), Google (IPv6) and Alibaba.
const TELLERS: [IpAddr; 3] = [
    IpAddr::V6(Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x254)),
    IpAddr::V6(Ipv6Addr::new(0xfd20, 0xce, 0, 0, 0, 0, 0, 0x254)),
    IpAddr::V4(Ipv4Addr::new(100, 100, 100, 200)),
];

/// The URL leads to an address that jobs may not use.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Closed {
    /// No worker lets jobs use it.
    #[error("{}", Self::CREDENTIALS)]
    Credentials,
    /// This worker does not let jobs use it.
    #[error("it leads out of the networks that this worker opens to jobs: {open} (--url-networks)")]
    Network {
        /// The networks that are open.
        open: Networks,
    },
}

impl Closed {
    pub(super) const CREDENTIALS: &str =
        "it leads to an address where cloud machines get their credentials";
}

/// Checks an address to which a URL leads.
fn check_address(address: IpAddr, open: &Networks) -> Result<(), Closed> {
    let address = meant(address);
    let is_local = match address {
        IpAddr::V4(address) => address.is_link_local(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    };
    if is_local || TELLERS.contains(&address) {
        return Err(Closed::Credentials);
    }
    if open.have(address) {
        return Ok(());
    }
    let open = open.clone();
    Err(Closed::Network { open })
}

/// Checks the address that a URL contains. Host names are checked when they are resolved.
pub(super) fn check_host(url: &Url, open: &Networks) -> Result<(), Closed> {
    match url.host() {
        Some(Host::Ipv4(address)) => check_address(address.into(), open),
        Some(Host::Ipv6(address)) => check_address(address.into(), open),
        Some(Host::Domain(_)) | None => Ok(()),
    }
}

/// Checks a URL before the first request, because IP addresses bypass the resolver's check. If no
/// network is open, every URL is refused without resolving its name.
pub fn check_url(url: &str, open: &Networks) -> Result<(), Closed> {
    if open.are_none() {
        let open = open.clone();
        return Err(Closed::Network { open });
    }
    Url::parse(url).map_or(Ok(()), |url| check_host(&url, open))
}

/// Creates a client for URLs of jobs.
pub(super) fn client(
    request_timeout: Duration,
    open: &Networks,
) -> reqwest::Result<reqwest::Client> {
    let networks = open.clone();
    let redirects = Policy::custom(move |attempt| follow(attempt, &networks));
    client_with(request_timeout, open, redirects)
}

/// Creates a client that posts events. It follows only 307 and 308 redirects. Other redirects would
/// turn the POST into a GET and lose the event.
pub fn posting_client(
    request_timeout: Duration,
    open: &Networks,
) -> reqwest::Result<reqwest::Client> {
    let networks = open.clone();
    let keeping_the_body = move |attempt: Attempt<'_>| match attempt.status() {
        StatusCode::TEMPORARY_REDIRECT | StatusCode::PERMANENT_REDIRECT => {
            follow(attempt, &networks)
        }
        _ => attempt.stop(),
    };
    client_with(request_timeout, open, Policy::custom(keeping_the_body))
}

/// Begins a client that takes many, folded and malformed headers, as curl does.
pub(super) fn lenient_builder() -> reqwest::ClientBuilder {
    reqwest::Client::builder()
        .user_agent(concat!("vivat/", env!("CARGO_PKG_VERSION")))
        .connect_timeout(CONNECT_TIMEOUT)
        .http1_max_headers(HEADERS_MAX)
        .http1_allow_obsolete_multiline_headers_in_responses(true)
        .http1_allow_spaces_after_header_name_in_responses(true)
        .http1_ignore_invalid_headers_in_responses(true)
}

fn client_with(
    request_timeout: Duration,
    open: &Networks,
    redirects: Policy,
) -> reqwest::Result<reqwest::Client> {
    install_cryptography();
    let networks = open.clone();
    let client = lenient_builder()
        .timeout(request_timeout)
        .dns_resolver(Arc::new(Resolver { networks }))
        .redirect(redirects);
    if open.are_all() {
        return client.build();
    }
    // A proxy from the environment would resolve names itself and bypass the address check.
    client.no_proxy().build()
}

fn follow(attempt: Attempt<'_>, open: &Networks) -> reqwest::redirect::Action {
    if let Err(closed) = check_host(attempt.url(), open) {
        attempt.error(closed)
    } else if attempt.previous().len() > REDIRECTIONS_MAX {
        attempt.error("it is redirected too often")
    } else {
        attempt.follow()
    }
}

/// The system's resolver, without the addresses that jobs may not use. The client connects to an
/// address that passed the check, without a second lookup.
#[derive(Debug)]
struct Resolver {
    networks: Networks,
}

impl Resolve for Resolver {
    fn resolve(&self, name: Name) -> Resolving {
        let networks = self.networks.clone();
        Box::pin(async move {
            let found = tokio::net::lookup_host((name.as_str(), 0)).await?;
            let mut open: Vec<SocketAddr> = Vec::new();
            let mut refused = Closed::Credentials;
            for address in found {
                match check_address(address.ip(), &networks) {
                    Ok(()) => open.push(address),
                    Err(closed) => refused = closed,
                }
            }
            if open.is_empty() {
                return Err(refused.into());
            }
            let open: Addrs = Box::new(open.into_iter());
            Ok(open)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::remote::RemoteError;

    #[test]
    fn addresses_that_tell_credentials_are_closed_however_they_are_written() {
        for (url, is_closed) in [
            ("http://169.254.169.254/latest/meta-data/", true),
            ("http://2852039166/", true),
            ("http://0xA9.0xFE.0xA9.0xFE/", true),
            ("http://[::ffff:169.254.169.254]/", true),
            ("http://[64:ff9b::169.254.169.254]/", true),
            ("http://[fe80::1]/", true),
            ("http://[fd00:ec2::254]/latest/", true),
            ("http://100.100.100.200/", true),
            ("http://127.0.0.1:8000/", false),
            ("https://example.org/", false),
        ] {
            let found = check_url(url, &Networks::default());
            assert_eq!(found == Err(Closed::Credentials), is_closed, "{url}");
        }
    }

    #[tokio::test]
    async fn names_of_open_addresses_are_found() {
        let networks = Networks::default();
        let mut found = Resolver { networks }
            .resolve("localhost".parse().unwrap())
            .await
            .unwrap();
        assert!(found.next().is_some_and(|it| it.ip().is_loopback()));
    }

    /// Starts a server that answers one request with a redirection. Returns its URL.
    async fn redirecting_once(to: &str) -> String {
        use tokio::io::{AsyncReadExt, AsyncWriteExt};
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        let answer = format!("HTTP/1.1 302 Found\r\nlocation: {to}\r\ncontent-length: 0\r\n\r\n");
        tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut request = [0; 1024];
            let _read = stream.read(&mut request).await.unwrap();
            stream.write_all(answer.as_bytes()).await.unwrap();
        });
        url
    }

    /// Uses only loopback addresses, so a broken check cannot reach another machine. Cloud
    /// credential addresses go through the same check.
    #[tokio::test]
    async fn no_name_and_no_redirection_leads_out_of_the_open_networks() {
        let here = || "127.0.0.1/32".parse::<Networks>().unwrap();
        assert!(check_url("http://127.0.0.1:1/", &here()).is_ok());
        let refused = check_url("http://127.0.0.2:1/", &here()).unwrap_err();
        assert!(refused.to_string().contains("--url-networks"), "{refused}");
        for closed in [Networks::public(), "none".parse().unwrap()] {
            assert!(check_url("http://127.0.0.1:1/", &closed).is_err());
            let resolver = Resolver { networks: closed };
            let found = resolver.resolve("localhost".parse().unwrap()).await;
            assert!(found.is_err_and(|error| error.is::<Closed>()));
        }
        let url = redirecting_once("http://127.0.0.2:1/").await;
        let client = client(Duration::from_secs(10), &here()).unwrap();
        let error = client.get(&url).send().await.unwrap_err();
        assert!(error.is_redirect(), "{error:?}");
        let error = RemoteError::of_request(&error);
        assert!(error.to_string().contains("--url-networks"), "{error:?}");
        let cause = error.of_input(&url);
        assert!(!cause.is_final(), "another worker may reach it: {cause:?}");
    }
}
