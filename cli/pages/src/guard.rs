//! Rejects requests from other users and from other web sites.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::extract::{ConnectInfo, Request, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use vivat_ground::browsers::{Foreign, Names};
use vivat_ground::local_user::is_own_caller;
use vivat_identity::sha256;

use super::listen::Listening;

/// The user name that goes with the password.
const USER: &str = "vivat";
/// Pages load their style and script from here, and nothing from anywhere else.
const POLICY: &str = "default-src 'none'; style-src 'self'; script-src 'self'; connect-src 'self'; \
    img-src 'self' data:; form-action 'self'; base-uri 'none'; frame-ancestors 'none'";

/// The conditions that a request must meet. Cheap to clone.
#[derive(Clone)]
pub struct Guard(Arc<Needs>);

struct Needs {
    names: Names,
    access: Access,
}

/// Who may see the pages.
enum Access {
    /// Any client that sends this value in the `Authorization` header.
    Password(String),
    /// Only the user who runs this process, over loopback to this address.
    Owner(SocketAddr),
}

impl Guard {
    /// Creates a guard that accepts as host an IP address, this machine's name or one of `names`.
    /// Requests must carry the password or, if none is set, come from the user of this process.
    pub fn new(names: &[String], listening: &Listening) -> Self {
        Self::with(names, listening.password.as_deref(), listening.at)
    }

    fn with(names: &[String], password: Option<&str>, at: SocketAddr) -> Self {
        let own = vivat_client::host::host_name();
        let names = Names::from_addresses(names.iter().chain([&own]).map(String::as_str));
        let access = match password {
            Some(password) => {
                let pair = STANDARD.encode(format!("{USER}:{password}"));
                Access::Password(format!("Basic {pair}"))
            }
            None => Access::Owner(at),
        };
        Self(Arc::new(Needs { names, access }))
    }

    /// Returns the refusal, or `None` if the request may be answered.
    fn refusal(&self, asked: &HeaderMap, peer: Option<SocketAddr>) -> Option<Response> {
        if let Some(foreign) = self.0.names.refusal(asked) {
            let why = match foreign {
                Foreign::Host => {
                    "unknown host name: use an address, or start `vivat ui` with --host NAME\n"
                }
                Foreign::Origin => "pages of other origins are not answered\n",
            };
            return Some((StatusCode::FORBIDDEN, why).into_response());
        }
        let wanted = match &self.0.access {
            Access::Owner(at) if peer.is_some_and(|peer| is_own_caller(peer, *at)) => return None,
            Access::Owner(_) => {
                let why = "these pages belong to another user of this machine; start your own \
                    `vivat ui`, or this one with --password-file\n";
                return Some((StatusCode::FORBIDDEN, why).into_response());
            }
            Access::Password(wanted) => wanted,
        };
        let given = asked.get(header::AUTHORIZATION);
        let given = given.map_or(&[][..], HeaderValue::as_bytes);
        // Compare hashes, so that the timing reveals nothing about the password.
        if sha256(given) == sha256(wanted.as_bytes()) {
            return None;
        }
        let ask = [(header::WWW_AUTHENTICATE, "Basic realm=\"vivat\"")];
        let why = format!("a password is needed, for the user {USER}\n");
        Some((StatusCode::UNAUTHORIZED, ask, why).into_response())
    }
}

/// Checks every request, and adds security headers to every answer.
pub async fn check(State(guard): State<Guard>, request: Request, next: Next) -> Response {
    let peer = request.extensions().get::<ConnectInfo<SocketAddr>>();
    let peer = peer.map(|ConnectInfo(peer)| *peer);
    let mut answer = match guard.refusal(request.headers(), peer) {
        Some(refusal) => refusal,
        None => next.run(request).await,
    };
    for (name, value) in [
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "no-referrer"),
        (header::CACHE_CONTROL, "no-store"),
        (
            header::HeaderName::from_static("cross-origin-resource-policy"),
            "same-origin",
        ),
    ] {
        let value = HeaderValue::from_static(value);
        answer.headers_mut().insert(name, value);
    }
    answer
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    fn status(
        guard: &Guard,
        headers: &[(header::HeaderName, &str)],
        peer: Option<SocketAddr>,
    ) -> u16 {
        let headers = headers.iter();
        let headers = headers.map(|(name, value)| (name.clone(), value.parse().unwrap()));
        let refusal = guard.refusal(&headers.collect(), peer);
        refusal.map_or(200, |refusal| refusal.status().as_u16())
    }

    #[test]
    fn only_the_owner_and_own_pages_are_answered() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let at = listener.local_addr().unwrap();
        let client = TcpStream::connect(at).unwrap();
        let own = client.local_addr().ok();
        let guard = Guard::with(&["page.example.org".to_owned()], None, at);
        let host = |host| (header::HOST, host);
        assert_eq!(status(&guard, &[host("127.0.0.1:8070")], own), 200);
        assert_eq!(status(&guard, &[host("page.example.org")], own), 200);
        assert_eq!(status(&guard, &[host("127.0.0.1:8070")], None), 403);
        assert_eq!(status(&guard, &[host("evil.example")], own), 403);
        let foreign = (header::ORIGIN, "https://evil.example");
        assert_eq!(status(&guard, &[host("127.0.0.1:8070"), foreign], own), 403);
    }

    #[test]
    fn password_is_needed_if_there_is_one() {
        let at = "10.0.0.1:8443".parse().unwrap();
        let guard = Guard::with(&[], Some("correct horse battery"), at);
        let here = (header::HOST, "10.0.0.1:8443");
        assert_eq!(status(&guard, std::slice::from_ref(&here), None), 401);
        for (password, expected) in [("correct horse battery", 200), ("correct horse", 401)] {
            let pair = STANDARD.encode(format!("vivat:{password}"));
            let given = format!("Basic {pair}");
            let headers = [here.clone(), (header::AUTHORIZATION, given.as_str())];
            assert_eq!(status(&guard, &headers, None), expected, "{password}");
        }
    }
}
