//! Keeps pages of other sites from reaching a server through a user's browser.
//!
//! A browser sends a page's requests to any address that it can reach. It also lets the page read
//! the answer if the page's own host name resolves to that address, and the owner of the name can
//! point it anywhere at any time (DNS rebinding). Such a request carries the foreign name in its
//! `Host` header. So a server answers only requests for an IP address, which cannot be rebound, or
//! for a name that it knows to be its own. Kubelets and load balancers use addresses, and clients
//! that are not browsers may leave out the header.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, header};

/// Names that every server answers to: the machine itself, and the name in the certificates of all
/// masters.
const OF_ALL: [&str; 2] = ["localhost", "vivat"];

/// Why a request of a browser is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Foreign {
    /// It asks for a host name that is not this server's.
    Host,
    /// A page of another site sent it.
    Origin,
}

/// The host names by which a server may be called. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Names(Arc<BTreeSet<String>>);

impl Names {
    /// Takes the host names from the `HOST:PORT` addresses by which others know this server. The
    /// port is optional.
    #[must_use]
    pub fn from_addresses<'a>(addresses: impl IntoIterator<Item = &'a str>) -> Self {
        let own = addresses.into_iter().filter_map(host);
        let all = OF_ALL.map(str::to_owned).into_iter();
        Self(Arc::new(all.chain(own).collect()))
    }

    fn has(&self, asked: &str) -> bool {
        let Some(host) = host(asked) else {
            return false;
        };
        let address = host.trim_start_matches('[').trim_end_matches(']');
        address.parse::<IpAddr>().is_ok() || self.0.contains(&host)
    }

    /// Returns why a request is refused, or `None` if it may be answered.
    #[must_use]
    pub fn refusal(&self, asked: &HeaderMap) -> Option<Foreign> {
        let mut hosts = asked.get_all(header::HOST).iter();
        let host = hosts.next().map(|host| host.to_str().unwrap_or_default());
        if hosts.next().is_some() || host.is_some_and(|host| !self.has(host)) {
            return Some(Foreign::Host);
        }
        let is_own = |origin: &HeaderValue| {
            let origin = origin.to_str().ok().and_then(|it| it.split_once("://"));
            origin.is_some_and(|(_, origin)| Some(origin) == host)
        };
        let is_foreign = !asked.get_all(header::ORIGIN).iter().all(is_own);
        is_foreign.then_some(Foreign::Origin)
    }
}

/// Returns the host of `HOST:PORT` or `HOST`, in the form in which names are compared.
fn host(address: &str) -> Option<String> {
    let authority: Authority = address.parse().ok()?;
    let host = authority.host().to_ascii_lowercase();
    Some(host.trim_end_matches('.').to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_answered(host: Option<&str>, origin: Option<&str>) -> bool {
        let names = Names::from_addresses(["vivat-master-0.masters:7072", "[fd00::1]:7072"]);
        let mut asked = HeaderMap::new();
        for (name, value) in [(header::HOST, host), (header::ORIGIN, origin)] {
            if let Some(value) = value {
                asked.insert(name, value.parse().unwrap());
            }
        }
        names.refusal(&asked).is_none()
    }

    #[test]
    fn only_addresses_and_own_names_are_answered() {
        for host in [
            "10.0.0.7:7072",
            "10.0.0.7",
            "[::1]:7072",
            "[fd00::2]",
            "localhost:7072",
            "vivat:7072",
            "VIVAT-master-0.masters.:7072",
        ] {
            assert!(is_answered(Some(host), None), "{host}");
        }
        for host in [
            "evil.example:7072",
            "vivat-master-0.masters.evil.example",
            "10.0.0.7.evil.example",
            "localhost.evil.example",
            "masters",
            "",
            "a b",
        ] {
            assert!(!is_answered(Some(host), None), "{host}");
        }
        // A load balancer that speaks HTTP/1.0.
        assert!(is_answered(None, None));
    }

    #[test]
    fn only_pages_of_the_same_origin_are_answered() {
        let host = Some("localhost:7072");
        assert!(is_answered(host, Some("http://localhost:7072")));
        for origin in [
            "null",
            "https://evil.example",
            "http://localhost:8080",
            "http://localhost",
            "localhost:7072",
        ] {
            assert!(!is_answered(host, Some(origin)), "{origin}");
        }
        assert!(!is_answered(None, Some("http://localhost:7072")));
    }
}
