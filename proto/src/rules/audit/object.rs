//! The object of a call, as the audit log names it.
//!
//! Callers choose these texts, and a refused request was never validated. So each text is cut
//! short, and loses the credentials of a URL.

use std::fmt::Display;

use prost::Message;
use vivat_shared::masking::masked;
use vivat_shared::shown::shorten;

/// Longest text of one name or value.
const TEXT_BYTES_MAX: usize = 512;

/// The encoded messages of a call.
#[derive(Debug, Clone, Copy)]
pub struct Messages<'a> {
    pub request: &'a [u8],
    /// `None` unless the call succeeded.
    pub response: Option<&'a [u8]>,
}

impl Messages<'_> {
    pub(super) fn decode_request<M: Message + Default>(self) -> Option<M> {
        M::decode(self.request).ok()
    }

    pub(super) fn decode_response<M: Message + Default>(self) -> Option<M> {
        M::decode(self.response?).ok()
    }
}

/// What a call acts on.
#[derive(Debug, Default)]
pub struct Object {
    /// The id that the cluster gave it, like `job-7`.
    pub id: Option<String>,
    /// The name that a user gave it.
    pub name: Option<String>,
    /// What the call does to it, each as `KEY=VALUE`.
    pub details: Vec<String>,
}

impl Object {
    pub(super) fn from_id(id: impl Display) -> Self {
        Self::default().with_id(Some(id))
    }

    pub(super) fn from_name(name: &str) -> Self {
        Self {
            name: (!name.is_empty()).then(|| loggable(name)),
            ..Self::default()
        }
    }

    pub(super) fn with_id(mut self, id: Option<impl Display>) -> Self {
        self.id = id.map(|id| id.to_string());
        self
    }

    /// Adds a detail. Spaces are encoded, so that a value cannot pass for a further detail.
    pub(super) fn with(mut self, key: &str, value: impl Display) -> Self {
        let value = loggable(&value.to_string()).replace(' ', "%20");
        self.details.push(format!("{key}={value}"));
        self
    }

    pub(super) fn with_optional(self, key: &str, value: Option<impl Display>) -> Self {
        match value {
            Some(value) => self.with(key, value),
            None => self,
        }
    }
}

/// Returns a text of bounded length, with its URLs masked.
#[must_use]
pub fn loggable(text: &str) -> String {
    let mut text = masked(text).into_owned();
    shorten(&mut text, TEXT_BYTES_MAX);
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_are_short_and_urls_lose_their_credentials() {
        for (text, expected) in [
            ("s3://bucket/out", "s3://bucket/out"),
            ("s3://id:se/cr@et@bucket/out", "s3://***@bucket/out"),
            ("s3://bucket/ann@lab/out", "s3://bucket/ann@lab/out"),
            ("az://bucket/out?sig=secret", "az://bucket/out?***"),
            ("az://bucket/out?user=a@b&sig=secret", "az://bucket/out?***"),
            ("s3://id:sec#ret@bucket", "s3://***@bucket"),
        ] {
            assert_eq!(loggable(text), expected);
        }
        assert!(loggable(&"é".repeat(TEXT_BYTES_MAX)).len() <= TEXT_BYTES_MAX);
    }
}
