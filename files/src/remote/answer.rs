//! Sorts the answer of a server by its status and its error code.

use std::fmt;

use super::error::RemoteError;

/// Limit of an error code that a server sends.
const CODE_BYTES_MAX: usize = 64;
/// The codes with which token services ask for patience, mostly with the status 400.
const PASSING_CODES: [&str; 8] = [
    "IDPCommunicationError",
    "RequestLimitExceeded",
    "RequestThrottled",
    "SlowDown",
    "Throttling",
    "ThrottlingException",
    "TooManyRequestsException",
    "temporarily_unavailable",
];

/// What the server answered. For some calls the library returns only a text. We take two fields
/// from it, the status and the store's error code, and nothing else, because the rest may quote a
/// signed request.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Answer {
    status: Option<u16>,
    code: Option<String>,
}

impl Answer {
    pub(super) fn new(status: u16, body: &str) -> Self {
        Self {
            status: Some(status),
            ..Self::from_text(body)
        }
    }

    /// Describes the answer if the credentials are invalid, and do not just lack a right.
    pub(super) fn key_problem(&self) -> Option<String> {
        let problem = match self.code.as_deref()? {
            "ExpiredToken" | "TokenRefreshRequired" => "the credentials have expired",
            "InvalidAccessKeyId" => "the access key is unknown, or lacks its session token",
            "SignatureDoesNotMatch" => "the secret key is wrong",
            "InvalidToken" | "InvalidTokenId" => "the session token is wrong, or has expired",
            "RequestTimeTooSkewed" => "this machine's clock differs too much from the server's",
            "AuthenticationFailed"
            | "AuthenticationRequired"
            | "InvalidAuthenticationInfo"
            | "InvalidSecurity" => "the key or token is wrong, or has expired",
            _ => return None,
        };
        Some(format!("permission denied by the server: {problem}{self}"))
    }

    pub(super) fn from_error(error: &object_store::Error) -> Self {
        Self::from_text(&error.to_string())
    }

    fn from_text(text: &str) -> Self {
        let after = |start: &str| {
            let rest = &text[text.find(start)? + start.len()..];
            let end = rest.find(|c: char| !c.is_ascii_alphanumeric() && c != '_')?;
            (1..=CODE_BYTES_MAX)
                .contains(&end)
                .then(|| rest[..end].to_owned())
        };
        Self {
            status: after("status code: ").and_then(|digits| digits.parse().ok()),
            // S3 answers a deletion with 200, and with a code for each key that it has refused.
            // Token services of OAuth answer in JSON.
            code: ["<Code>", "(code: ", r#""error":""#, r#""error": ""#]
                .into_iter()
                .find_map(after),
        }
    }

    pub(super) fn asks_for_patience(&self) -> bool {
        PASSING_CODES.contains(&self.code.as_deref().unwrap_or_default())
    }

    /// Returns true if the request has met another one for its key, or was sent too slowly.
    pub(super) fn asks_for_retry(&self) -> bool {
        let code = self.code.as_deref().unwrap_or_default();
        // Azure does answer with 409 if a name is taken.
        self.status == Some(409) && !code.ends_with("AlreadyExists") || code == "RequestTimeout"
    }

    /// Returns the error for the answer. Unknown answers count as temporary: if that is wrong, the
    /// call only takes longer to fail.
    pub(super) fn error(&self) -> RemoteError {
        if let Some(detail) = self.key_problem() {
            return RemoteError::Denied { detail };
        }
        let detail = format!("the server answered with an error{self}");
        let is_denied = self.code.as_deref() == Some("AccessDenied");
        match self.status.or(is_denied.then_some(403)) {
            Some(404) => RemoteError::NotFound,
            Some(401 | 403) => RemoteError::Denied {
                detail: format!("permission denied by the server{self}"),
            },
            Some(408 | 416 | 429) | None => RemoteError::Temporary { detail },
            Some(_) if self.asks_for_retry() => RemoteError::Temporary { detail },
            Some(501) => RemoteError::Unsupported,
            Some(400..=499) => RemoteError::Refused { detail },
            Some(_) => RemoteError::Temporary { detail },
        }
    }
}

impl fmt::Display for Answer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.status, &self.code) {
            (Some(status), Some(code)) => write!(f, " ({status} {code})"),
            (Some(status), None) => write!(f, " ({status})"),
            (None, Some(code)) => write!(f, " ({code})"),
            (None, None) => Ok(()),
        }
    }
}
