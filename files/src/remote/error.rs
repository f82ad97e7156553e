//! Errors of object stores and web servers, sorted by what to do about them.

use std::error::Error;
use std::io;

use object_store::client::{HttpError, HttpErrorKind};
use vivat_engine::InputError;
use vivat_shared::cause::FailureCause;

use super::answer::Answer;
use super::tls;
use super::web::Closed;
use crate::secrets::SecretError;

const UNREADABLE_HEADERS: &str = "the headers of the server's answer are too many or malformed";

/// Why a call failed. The messages contain our own words only.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RemoteError {
    /// There is no such object.
    #[error("nothing is there")]
    NotFound,
    /// The credentials do not allow it, or there are none.
    #[error("{detail}")]
    Denied {
        /// What the store said.
        detail: String,
    },
    /// The request can never succeed.
    #[error("{detail}")]
    Refused {
        /// What the store said.
        detail: String,
    },
    /// A setting or a certificate keeps this machine from reaching the server. No retry helps.
    #[error("{detail}")]
    WrongSetup {
        /// What is wrong, with one of the prefixes of [`vivat_shared::details::WrongSetup`].
        detail: String,
    },
    /// This worker's settings forbid the address. Another worker may allow it.
    #[error("{detail}")]
    Closed {
        /// What the store said.
        detail: String,
    },
    /// This machine cannot keep a copy of the file. Another worker may have room.
    #[error("{detail}")]
    LocalDisk {
        /// What the disk said.
        detail: String,
    },
    /// A condition of the request does not hold: another writer was first.
    #[error("another writer was first")]
    Taken,
    /// The store has no such operation.
    #[error("the store cannot do that")]
    Unsupported,
    /// The call may succeed the next time.
    #[error("{detail}")]
    Temporary {
        /// What the store said.
        detail: String,
    },
}

impl From<object_store::Error> for RemoteError {
    fn from(error: object_store::Error) -> Self {
        use object_store::Error as Of;
        let words = |what: &str| format!("{what}{}", Answer::from_error(&error));
        match &error {
            Of::NotFound { .. } => Self::NotFound,
            _ if let Some(own) = told_by::<Self>(&error) => own.clone(),
            _ if let Some(detail) = Answer::from_error(&error).key_problem() => {
                Self::Denied { detail }
            }
            Of::PermissionDenied { .. } => Self::Denied {
                detail: words("permission denied by the server"),
            },
            Of::Unauthenticated { .. } => Self::Denied {
                detail: words("the server does not accept the credentials"),
            },
            // The library takes every 409 for a name that is taken.
            Of::AlreadyExists { .. } if Answer::from_error(&error).asks_for_retry() => {
                Answer::from_error(&error).error()
            }
            Of::Precondition { .. } | Of::AlreadyExists { .. } | Of::NotModified { .. } => {
                Self::Taken
            }
            Of::NotImplemented { .. } | Of::NotSupported { .. } => Self::Unsupported,
            Of::InvalidPath { .. } => Self::Refused {
                detail: "the name contains an empty part, `.` or `..`".to_owned(),
            },
            Of::UnknownConfigurationKey { .. } => Self::Refused {
                detail: "the worker's settings for this store cannot be used".to_owned(),
            },
            _ if told_by(&error).is_some_and(lacks_certificates) => Self::no_certificates(),
            _ if let Some(explained) = tls::explain(&error) => explained,
            _ if error.to_string().contains("Content-Length Header missing") => Self::Temporary {
                detail: "the store sends an object without a length or chunks, which show that it \
                         is whole"
                    .to_owned(),
            },
            _ if error.to_string().contains("'az account get-access-token'") => Self::Temporary {
                detail: "`az` gave no token for AZURE_USE_AZURE_CLI: run `az login`".to_owned(),
            },
            _ => match (told_by::<Closed>(&error), transport(&error)) {
                (Some(closed), _) => closed.into(),
                (None, Some(what)) => Self::Temporary {
                    detail: what.to_owned(),
                },
                (None, None) => Answer::from_error(&error).error(),
            },
        }
    }
}

/// Lets one of our errors pass through the library's traits. Converting back restores it.
impl From<RemoteError> for object_store::Error {
    fn from(error: RemoteError) -> Self {
        Self::Generic {
            store: "Vivat",
            source: Box::new(error),
        }
    }
}

/// A missing secret may be back in a moment, and another worker may still have it.
impl From<SecretError> for RemoteError {
    fn from(error: SecretError) -> Self {
        Self::Temporary {
            detail: error.to_string(),
        }
    }
}

impl From<&Closed> for RemoteError {
    fn from(closed: &Closed) -> Self {
        let detail = closed.to_string();
        match closed {
            Closed::Credentials => Self::Refused { detail },
            Closed::Network { .. } => Self::Closed { detail },
        }
    }
}

impl RemoteError {
    /// Converts the error of a request to a web server that sent no answer, or only a part of one.
    pub(super) fn of_request(error: &reqwest::Error) -> Self {
        let detail = match told_by::<Closed>(error) {
            Some(closed) => return closed.into(),
            None if lacks_certificates(error) => return Self::no_certificates(),
            None if let Some(explained) = tls::explain(error) => return explained,
            None if has_unreadable_headers(error) => UNREADABLE_HEADERS,
            None if error.is_connect() => "cannot connect to the server",
            None => "the connection to the server broke",
        };
        Self::Temporary {
            detail: detail.to_owned(),
        }
    }

    /// Returns the error for an answer with this status.
    pub(super) fn from_status(status: u16) -> Self {
        Self::from_answer(status, "")
    }

    /// Does the same for a store, whose answer may have a code in its body.
    pub(super) fn from_answer(status: u16, body: &str) -> Self {
        Answer::new(status, body).error()
    }

    /// Temporary, because another worker may have them.
    pub(super) fn no_certificates() -> Self {
        Self::Temporary {
            detail: "this machine has no CA certificates, which all URLs need: install \
                     ca-certificates, or set SSL_CERT_FILE"
                .to_owned(),
        }
    }

    pub(super) fn late() -> Self {
        Self::Temporary {
            detail: "the server did not answer in time".to_owned(),
        }
    }

    pub(super) fn stalled() -> Self {
        Self::Temporary {
            detail: "the server stopped in the middle".to_owned(),
        }
    }
}

/// Loading the system's certificates is the only part of TLS that can fail while a client is made.
fn lacks_certificates(error: &reqwest::Error) -> bool {
    error.is_builder() && told_by::<rustls::Error>(error).is_some()
}

/// Returns true if the parser of HTTP has refused the head of an answer. Only its text says so.
pub(super) fn has_unreadable_headers(error: &(dyn Error + 'static)) -> bool {
    std::iter::successors(Some(error), |&error| error.source()).any(|error| {
        let text = error.to_string();
        text == "invalid HTTP header parsed" || text == "message head is too large"
    })
}

/// Describes a transport error. Returns `None` for any other error.
fn transport(error: &(dyn Error + 'static)) -> Option<&'static str> {
    told_by::<HttpError>(error).map(|http| match http.kind() {
        _ if has_unreadable_headers(error) => UNREADABLE_HEADERS,
        HttpErrorKind::Connect => "cannot connect to the server",
        HttpErrorKind::Timeout => "the server did not answer in time",
        HttpErrorKind::Request
        | HttpErrorKind::Interrupted
        | HttpErrorKind::Decode
        | HttpErrorKind::Unknown => "the connection to the server broke",
        _ => "the connection to the server failed",
    })
}

/// Returns the first error of this type among an error and its sources.
fn told_by<'e, E: Error + 'static>(error: &'e (dyn Error + 'static)) -> Option<&'e E> {
    let causes = std::iter::successors(Some(error), |&error| error.source());
    causes.filter_map(|error| error.downcast_ref()).next()
}

impl RemoteError {
    /// Converts this error to a job's failure to read its input.
    pub fn of_input(self, display: &str) -> FailureCause {
        let path = display.to_owned();
        match self {
            Self::NotFound => FailureCause::InputNotFound { path },
            Self::Temporary { detail }
            | Self::LocalDisk { detail }
            | Self::WrongSetup { detail } => FailureCause::InputUnreachable { path, detail },
            Self::Closed { detail } => FailureCause::Refused {
                detail: format!("{path}: {detail}"),
            },
            Self::Denied { .. } | Self::Refused { .. } | Self::Taken | Self::Unsupported => {
                FailureCause::InputUnreadable {
                    path,
                    detail: self.to_string(),
                }
            }
        }
    }

    /// Converts this error to a job's failure to write its output.
    pub fn of_output(&self, display: &str) -> FailureCause {
        FailureCause::OutputUnwritable {
            path: display.to_owned(),
            detail: match self {
                Self::NotFound => "there is no such bucket".to_owned(),
                other => other.to_string(),
            },
        }
    }
}

impl From<RemoteError> for io::Error {
    fn from(error: RemoteError) -> Self {
        Self::other(error)
    }
}

impl From<RemoteError> for InputError {
    fn from(error: RemoteError) -> Self {
        match error {
            RemoteError::NotFound => Self::Io(io::ErrorKind::NotFound.into()),
            RemoteError::Temporary { detail }
            | RemoteError::Closed { detail }
            | RemoteError::WrongSetup { detail }
            | RemoteError::LocalDisk { detail } => Self::Unreachable { detail },
            RemoteError::Denied { .. }
            | RemoteError::Refused { .. }
            | RemoteError::Taken
            | RemoteError::Unsupported => {
                let kind = io::ErrorKind::PermissionDenied;
                Self::Io(io::Error::new(kind, error.to_string()))
            }
        }
    }
}

/// Returns the error of a call whose attempt was stopped. It is never shown, because the attempt is
/// reported as killed.
pub fn stopped() -> RemoteError {
    RemoteError::Temporary {
        detail: "the attempt was stopped".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn generic(text: &str) -> object_store::Error {
        object_store::Error::Generic {
            store: "S3",
            source: text.into(),
        }
    }

    #[test]
    fn conflict_is_repeated_unless_it_says_that_the_name_is_taken() {
        let conflict = |code: &str| {
            RemoteError::from(object_store::Error::AlreadyExists {
                path: String::new(),
                source: format!("status code: 409 Conflict: <Code>{code}</Code>").into(),
            })
        };
        assert_eq!(conflict("BlobAlreadyExists"), RemoteError::Taken);
        let race = conflict("ConditionalRequestConflict");
        assert_matches!(race, RemoteError::Temporary { .. });
    }

    #[test]
    fn answer_is_told_by_its_status_and_code_and_holds_no_word_of_the_request() {
        let body = "Server returned non-2xx status code: 403 Forbidden: <Error><Code>\
            SignatureDoesNotMatch</Code><StringToSign>hunter2</StringToSign></Error>";
        let RemoteError::Denied { detail } = RemoteError::from(generic(body)) else {
            panic!("another kind");
        };
        assert!(detail.ends_with("(403 SignatureDoesNotMatch)"), "{detail}");
        let of_one_key = "DeleteObjects request failed for key a: hunter2 (code: AccessDenied)";
        let detail = "permission denied by the server (AccessDenied)".to_owned();
        assert_eq!(
            RemoteError::from(generic(of_one_key)),
            RemoteError::Denied { detail }
        );
        for (status, expected) in [
            ("404 Not Found", "NotFound"),
            ("400 Bad Request", "Refused"),
            ("400 Bad Request: <Code>RequestTimeout</Code>", "Temporary"),
            ("501 Not Implemented", "Unsupported"),
            ("429 Too Many Requests", "Temporary"),
            ("503 Slow Down", "Temporary"),
            ("?", "Temporary"),
        ] {
            let error = RemoteError::from(generic(&format!("status code: {status}: hunter2")));
            let found = format!("{error:?}");
            assert!(
                found.starts_with(expected) && !found.contains("hunter2"),
                "{found}"
            );
        }
    }
}
