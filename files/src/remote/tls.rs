//! Explains why a connection's TLS has failed, in our own words.

use std::error::Error;
use std::io;

use rustls::{CertificateError, InvalidMessage};
use vivat_shared::details::WrongSetup;

use super::error::RemoteError;

/// On macOS, certificates are checked by the system, which ignores `SSL_CERT_FILE`.
const HOW_TO_TRUST: &str = if cfg!(target_os = "macos") {
    "add that authority to the keychain, or for S3 name its PEM file in AWS_CA_BUNDLE"
} else {
    "name that authority's PEM file in SSL_CERT_FILE where the job runs, or for S3 in AWS_CA_BUNDLE"
};

/// Returns the error for a failure of TLS, or `None` for any other failure.
pub(super) fn explain(error: &(dyn Error + 'static)) -> Option<RemoteError> {
    let mut causes = std::iter::successors(Some(error), |&error| cause(error));
    let detail = match causes.find_map(|error| error.downcast_ref::<rustls::Error>())? {
        rustls::Error::InvalidCertificate(problem) => {
            format!("the server's TLS certificate {}", describe(problem))
        }
        rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType) => {
            "the server does not speak TLS: check the port, and whether its URL needs http://"
                .to_owned()
        }
        // These may come from a damaged connection. The name of an alert quotes nothing.
        rustls::Error::AlertReceived(alert) => {
            let detail = format!("the server has ended the TLS connection ({alert:?})");
            return Some(RemoteError::Temporary { detail });
        }
        _ => {
            let detail = "the TLS connection to the server failed".to_owned();
            return Some(RemoteError::Temporary { detail });
        }
    };
    let detail = format!("{}{detail}", WrongSetup::TLS);
    Some(RemoteError::WrongSetup { detail })
}

/// Returns the next cause. The `source` of an `io::Error` would skip the error that it wraps.
fn cause<'e>(error: &'e (dyn Error + 'static)) -> Option<&'e (dyn Error + 'static)> {
    match error.downcast_ref().and_then(io::Error::get_ref) {
        Some(wrapped) => Some(wrapped),
        None => error.source(),
    }
}

fn describe(problem: &CertificateError) -> String {
    match problem {
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            "has expired: renew it, or check this machine's clock".to_owned()
        }
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "is not valid yet: check this machine's clock".to_owned()
        }
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
            "is for another host: use a name from its subjectAltName".to_owned()
        }
        CertificateError::Revoked => "was revoked".to_owned(),
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            format!("is signed by an unknown authority: {HOW_TO_TRUST}")
        }
        _ => format!(
            "is not accepted: it must have version 3, CA:FALSE and the signature of a trusted \
             authority; {HOW_TO_TRUST}"
        ),
    }
}
