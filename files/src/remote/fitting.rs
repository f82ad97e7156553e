//! Fits the answers of servers to the object-store library, which refuses some that HTTP allows.
//!
//! - Bytes beyond ASCII in a header become `%C3%A4`.
//! - A `Last-Modified` in an old form gets the usual one.
//! - An answer with another part of the file than was requested, or without a length, claims to be
//!   what was requested. [`Sent`] then tells what it is.
//! - If the sender does not look at that, an answer in chunks gets its length.

use std::ops::Range;
use std::time::UNIX_EPOCH;

use chrono::DateTime;
use futures_util::TryStreamExt;
use object_store::client::{HttpError, HttpErrorKind, HttpResponse};
use percent_encoding::{AsciiSet, percent_encode};
use reqwest::StatusCode;
use reqwest::header::{
    CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_RANGE, HeaderMap, HeaderValue, LAST_MODIFIED,
    TRANSFER_ENCODING,
};

use super::error::RemoteError;

/// Inputs are streamed. This bounds what else is read, such as manifests and lists.
const CHUNKED_MIB_MAX: usize = 64;

/// The extension of a request whose sender takes any part of the file, and looks at [`Sent`].
#[derive(Debug, Clone)]
pub(super) struct AnyPart(pub(super) Option<Range<u64>>);

/// The extension of an answer that tells which part of the file it has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Sent {
    /// The offset of its first byte.
    pub(super) first: u64,
    /// The size of the file, if the server tells it.
    pub(super) size: Option<u64>,
    pub(super) is_range: bool,
    /// It has a `Content-Encoding`.
    pub(super) is_encoded: bool,
    /// It has a `Content-Length`, and that fits its range.
    pub(super) has_its_length: bool,
}

impl Sent {
    /// Returns `None` for an error, and for a range that does not say where it begins.
    fn from_answer(status: StatusCode, headers: &HeaderMap) -> Option<Self> {
        let text = |name| headers.get(name)?.to_str().ok();
        let is_encoded = text(CONTENT_ENCODING).is_some_and(|name| !is_identity(name));
        let length = text(CONTENT_LENGTH).and_then(|length| length.parse().ok());
        let whole = Self {
            first: 0,
            size: length,
            is_range: false,
            is_encoded,
            has_its_length: length.is_some(),
        };
        match (status.as_u16(), byte_range(headers)) {
            (200 | 203, None) => Some(whole),
            // Some servers send a range with the status 200.
            (200 | 203 | 206, Some(range)) => {
                let (first, rest) = range.split_once('-')?;
                let (last, size) = rest.split_once('/')?;
                let (first, last): (u64, u64) = (first.parse().ok()?, last.parse().ok()?);
                Some(Self {
                    first,
                    size: size.parse().ok(),
                    is_range: true,
                    has_its_length: length == Some(last.checked_sub(first)?.checked_add(1)?),
                    ..whole
                })
            }
            _ => None,
        }
    }
}

fn is_identity(encoding: &str) -> bool {
    encoding.is_empty() || encoding.eq_ignore_ascii_case("identity")
}

/// Returns a range of bytes like `0-9/100`. APIs use the same header to count their items.
pub(super) fn byte_range(headers: &HeaderMap) -> Option<&str> {
    let (unit, range) = headers.get(CONTENT_RANGE)?.to_str().ok()?.split_once(' ')?;
    unit.eq_ignore_ascii_case("bytes").then_some(range)
}

/// Returns a value as [`fit_headers`] leaves it.
pub(super) fn in_ascii(value: &[u8]) -> String {
    percent_encode(value, &AsciiSet::EMPTY).to_string()
}

pub(super) fn fit_headers(headers: &mut HeaderMap) {
    for value in headers.values_mut() {
        if value.to_str().is_err() {
            let ascii = in_ascii(value.as_bytes());
            *value = HeaderValue::try_from(ascii).unwrap_or(HeaderValue::from_static(""));
        }
    }
    // The parser has checked that all lengths of a list are equal.
    if let Some(value) = headers.get_mut(CONTENT_LENGTH)
        && let Some((length, _)) = value.to_str().ok().and_then(|text| text.split_once(','))
    {
        *value = header_value(length.to_owned());
    }
    if let Some(value) = headers.get_mut(LAST_MODIFIED)
        && let Ok(text) = value.to_str()
        && DateTime::parse_from_rfc2822(text).is_err()
    {
        // The library takes 1970 for no time.
        let time = httpdate::parse_http_date(text).unwrap_or(UNIX_EPOCH);
        *value = header_value(httpdate::fmt_http_date(time));
    }
}

pub(super) fn fit_part(answer: &mut HttpResponse, wanted: &AnyPart) {
    let Some(sent) = Sent::from_answer(answer.status(), answer.headers()) else {
        return;
    };
    answer.extensions_mut().insert(sent);
    answer.headers_mut().insert(CONTENT_LENGTH, 0.into());
    if let Some(Range { start, end }) = wanted.0 {
        *answer.status_mut() = StatusCode::PARTIAL_CONTENT;
        let range = header_value(format!("bytes {start}-{}/{end}", end.saturating_sub(1)));
        answer.headers_mut().insert(CONTENT_RANGE, range);
    }
}

/// Gives an answer in chunks its length, for which it reads all of it.
pub(super) async fn fit_chunks(answer: HttpResponse) -> Result<HttpResponse, HttpError> {
    if answer.status() != StatusCode::OK || !answer.headers().contains_key(TRANSFER_ENCODING) {
        return Ok(answer);
    }
    let (mut head, body) = answer.into_parts();
    let (mut chunks, mut bytes) = (body.bytes_stream(), Vec::new());
    while let Some(chunk) = chunks.try_next().await? {
        bytes.extend_from_slice(&chunk);
        if bytes.len() > CHUNKED_MIB_MAX << 20 {
            let detail = format!("the store sends over {CHUNKED_MIB_MAX} MiB without their length");
            return Err(HttpError::new(
                HttpErrorKind::Unknown,
                RemoteError::Refused { detail },
            ));
        }
    }
    head.headers.insert(CONTENT_LENGTH, bytes.len().into());
    Ok(HttpResponse::from_parts(head, bytes.into()))
}

fn header_value(text: String) -> HeaderValue {
    HeaderValue::try_from(text).expect("dates and numbers are ASCII")
}
