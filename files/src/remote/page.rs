//! Asks a web server for a file, and tells whether several of its answers can be combined.
//!
//! No `HEAD` is sent. Servers that make their answers on demand reply to it with any length, and a
//! signed URL may allow only `GET`.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use object_store::ClientOptions;
use object_store::client::{HttpClient, HttpConnector};
use reqwest::header::{
    ACCEPT_ENCODING, CONTENT_ENCODING, CONTENT_LENGTH, DATE, ETAG, HeaderName, LAST_MODIFIED,
    LOCATION, RANGE,
};
use reqwest::{RequestBuilder, Response, StatusCode};
use vivat_shared::networks::Networks;

use super::breaker::{Breaker, GuardedClient};
use super::error::RemoteError;
use super::fitting::{byte_range, in_ascii};
use super::object::{ANSWER_TIMEOUT, ObjectStat, STALL_TIMEOUT};
use super::spool::PieceSource;
use super::tries::Reply;
use super::web::{READ_TIMEOUT, REDIRECTIONS_MAX, check_host, client};

/// Version prefix for a page whose server sends no size. Ledgers and records contain it.
pub(super) const COUNTED: &str = "counted ";
/// Encodings that readers do not recognize, with the suffix of a file that is meant to have one.
const UNKNOWN_ENCODINGS: [(&str, &str); 3] =
    [("br", ".br"), ("deflate", ".zz"), ("compress", ".Z")];
const MONTHS: [&str; 12] = [
    "Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec",
];

/// The file at a URL of the web.
#[derive(Debug, Clone)]
pub(super) struct Page {
    pub(super) url: String,
    client: reqwest::Client,
    networks: Networks,
    breaker: Arc<Breaker>,
}

/// How a server has answered a request for the first byte.
pub(super) enum Probe {
    /// With that byte, the size, and a version that will show any change.
    Versioned(ObjectStat),
    /// With a range that cannot be combined with others.
    Unversioned,
    /// With the whole file.
    Whole(Box<Body>),
    /// With an error that may be about the range. An empty file has no first byte.
    Refused,
}

/// An answer with a whole file, before it is read.
pub(super) struct Body(Response);

/// The client that all pages share, because making one reads all certificates.
#[derive(Debug, Default)]
pub(super) struct WebClient(OnceLock<reqwest::Client>);

impl WebClient {
    /// Returns the page at a URL. The networks must be the same in each call.
    pub(super) fn page(
        &self,
        url: &str,
        open: &Networks,
        breaker: Arc<Breaker>,
    ) -> Result<Page, RemoteError> {
        let client = if let Some(client) = self.0.get() {
            client
        } else {
            let made =
                client(READ_TIMEOUT, open).map_err(|error| RemoteError::of_request(&error))?;
            self.0.get_or_init(|| made)
        };
        Ok(Page {
            url: url.to_owned(),
            client: client.clone(),
            networks: open.clone(),
            breaker,
        })
    }
}

impl Page {
    /// Requests the first byte.
    pub(super) async fn probe(&self) -> Result<Probe, RemoteError> {
        let (answer, is_mended) = self.get(Some("bytes=0-0")).await?;
        // Some servers send a range with the status 200.
        if answer.status().is_success() && is_partial(&answer) {
            // The library, which reads the ranges, would not find the way.
            let stat = versioned_stat(&answer).filter(|_| !is_mended);
            return Ok(stat.map_or(Probe::Unversioned, Probe::Versioned));
        }
        match answer.status().as_u16() {
            400 | 406 | 416 | 501 => Ok(Probe::Refused),
            _ => Ok(Probe::Whole(Box::new(Body::new(answer)?))),
        }
    }

    /// Requests the whole file.
    pub(super) async fn open(&self) -> Result<Body, RemoteError> {
        Body::new(self.get(None).await?.0)
    }

    /// Follows the redirects that the client does not: those whose `Location` is no UTF-8. Returns
    /// true with the answer if there was one.
    async fn get(&self, range: Option<&str>) -> Result<(Response, bool), RemoteError> {
        let (mut url, mut mended) = (self.url.clone(), 0);
        loop {
            let mut request = self.client.get(&url);
            if let Some(range) = range {
                request = request.header(RANGE, range);
            }
            let answer = self.send(request).await?;
            let location = answer.headers().get(LOCATION);
            let next = location
                .filter(|_| answer.status().is_redirection() && mended < REDIRECTIONS_MAX)
                .and_then(|location| answer.url().join(&in_ascii(location.as_bytes())).ok());
            let Some(next) = next else {
                return Ok((answer, mended > 0));
            };
            check_host(&next, &self.networks).map_err(|closed| RemoteError::from(&closed))?;
            (url, mended) = (next.into(), mended + 1);
        }
    }

    async fn send(&self, request: RequestBuilder) -> Result<Response, RemoteError> {
        let judge = |answer: &reqwest::Result<Response>| {
            Some(answer.as_ref().map_or(Reply::Failed, |answer| {
                Reply::from_answer(answer.status().as_u16(), answer.headers())
            }))
        };
        let request = request.header(ACCEPT_ENCODING, "identity").send();
        match tokio::time::timeout(ANSWER_TIMEOUT, self.breaker.send(request, judge)).await {
            Ok(answer) => answer?.map_err(|error| RemoteError::of_request(&error)),
            Err(_elapsed) => Err(RemoteError::late()),
        }
    }
}

/// Makes the object-store library, which reads the ranges, use the same client.
impl HttpConnector for Page {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(GuardedClient {
            client: HttpClient::new(self.client.clone()),
            breaker: self.breaker.clone(),
            is_for_store: Arc::new(true.into()),
        }))
    }
}

impl Body {
    fn new(answer: Response) -> Result<Self, RemoteError> {
        if !answer.status().is_success() {
            return Err(RemoteError::from_status(answer.status().as_u16()));
        }
        if answer.status() == StatusCode::ACCEPTED {
            let detail = "the server does not have it ready (202 Accepted)".to_owned();
            return Err(RemoteError::Temporary { detail });
        }
        if is_partial(&answer) && !has_all_bytes(&answer) {
            let detail = "the server sends only a part of it, although all was requested";
            return Err(RemoteError::Refused {
                detail: detail.to_owned(),
            });
        }

        let encodings = header(&answer, &CONTENT_ENCODING).unwrap_or_default();
        for (name, suffix) in UNKNOWN_ENCODINGS {
            let is_used = encodings
                .split(',')
                .any(|encoding| encoding.trim().eq_ignore_ascii_case(name));
            if is_used && !answer.url().path().ends_with(suffix) {
                let detail = format!(
                    "the server sends it with `Content-Encoding: {name}`, which Vivat cannot \
                     decompress: pipe it in from `curl --compressed`"
                );
                return Err(RemoteError::Refused { detail });
            }
        }
        Ok(Self(answer))
    }

    /// Returns the size and version that the answer announces, if it has a length.
    pub(super) fn announced(&self) -> Option<ObjectStat> {
        Some(ObjectStat {
            bytes: self.0.content_length()?,
            version: self.version(),
        })
    }
}

impl PieceSource for Body {
    /// Returns the version that the server claims, in the form that earlier releases have stored.
    fn version(&self) -> String {
        let answer = &self.0;
        if answer.headers().contains_key(CONTENT_LENGTH) {
            return version(answer);
        }
        let version = header(answer, &ETAG).or_else(|| header(answer, &LAST_MODIFIED));
        format!("{COUNTED}{}", version.unwrap_or_default().trim_matches('"'))
    }

    /// A body that ends before its length or its last chunk is an error.
    async fn next_piece(&mut self) -> Result<Option<Bytes>, RemoteError> {
        match tokio::time::timeout(STALL_TIMEOUT, self.0.chunk()).await {
            Ok(piece) => piece.map_err(|error| RemoteError::of_request(&error)),
            Err(_elapsed) => Err(RemoteError::stalled()),
        }
    }
}

fn header<'a>(answer: &'a Response, name: &HeaderName) -> Option<&'a str> {
    answer.headers().get(name)?.to_str().ok()
}

fn is_partial(answer: &Response) -> bool {
    answer.status() == StatusCode::PARTIAL_CONTENT || byte_range(answer.headers()).is_some()
}

fn has_all_bytes(answer: &Response) -> bool {
    let ends =
        byte_range(answer.headers()).and_then(|range| range.strip_prefix("0-")?.split_once('/'));
    ends.is_some_and(|(last, size)| {
        size.parse::<u64>()
            .is_ok_and(|size| size.checked_sub(1) == last.parse().ok())
    })
}

/// Returns the size and version from the answer to a probe, if other ranges can be checked by them.
fn versioned_stat(answer: &Response) -> Option<ObjectStat> {
    let bytes = byte_range(answer.headers())?
        .strip_prefix("0-0/")?
        .parse()
        .ok()?;
    // A server that compresses on demand may do so before or after it cuts the range.
    let is_encoded = header(answer, &CONTENT_ENCODING).is_some_and(|name| name != "identity");
    if is_encoded || header(answer, &CONTENT_LENGTH)? != "1" {
        return None;
    }

    let modified = match header(answer, &LAST_MODIFIED) {
        // With a time in another form it is copied: ledgers have the checksums of such files.
        Some(time) => Some(rfc3339(time)?),
        None => None,
    };
    // A file may change again in the second of its time. A weak tag allows other bytes.
    let now = header(answer, &DATE).and_then(rfc3339);
    let is_settled = modified.zip(now).is_some_and(|(time, now)| time < now);
    let has_strong_tag = header(answer, &ETAG).is_some_and(|tag| !tag.starts_with("W/"));
    let version = version(answer);
    ((has_strong_tag || is_settled) && !version.is_empty()).then_some(ObjectStat { bytes, version })
}

/// Returns what [`ObjectStat::version`] is for the same answer.
fn version(answer: &Response) -> String {
    if let Some(tag) = header(answer, &ETAG) {
        return tag.trim_matches('"').to_owned();
    }
    header(answer, &LAST_MODIFIED)
        .and_then(rfc3339)
        .filter(|time| !time.starts_with("1970-01-01T00:00:00"))
        .unwrap_or_default()
}

/// Converts `Thu, 01 Jan 2026 08:00:00 GMT` to `2026-01-01T08:00:00+00:00`, which sorts by time.
fn rfc3339(http_date: &str) -> Option<String> {
    let words: Vec<&str> = http_date.split(' ').collect();
    let [_, day, month, year, time, "GMT" | "+0000" | "-0000"] = words[..] else {
        return None;
    };
    let month = MONTHS.iter().position(|name| *name == month)? + 1;
    Some(format!("{year}-{month:02}-{day:0>2}T{time}+00:00"))
}
