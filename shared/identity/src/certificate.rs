//! Reads a certificate's identity and validity, and computes its fingerprint.

use std::fmt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use ring::digest::{SHA256, digest};
use rustls::pki_types::CertificateDer;
use vivat_shared::identity::Identity;
use vivat_shared::joining::Digest;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::digest::sha256;
use crate::error::IdentityError;

/// A certificate's start is backdated by its lifetime divided by this, to allow for clock skew.
const BACKDATED_PART: u32 = 24;

/// The time during which a certificate is valid.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Validity {
    /// Not before.
    pub from: SystemTime,
    /// Not after.
    pub until: SystemTime,
}

impl Validity {
    /// Default validity of certificates.
    pub const LIFE_DEFAULT: Duration = Duration::from_secs(24 * 3_600);
    /// Validity of an authority's certificate: longer than the machines last. No other certificate
    /// can usefully outlive it.
    pub const LIFE_MAX: Duration = Duration::from_secs(20 * 365 * 24 * 3_600);

    /// Returns a validity that begins a little before now and ends `life` from now.
    #[must_use]
    pub fn lasting(life: Duration) -> Self {
        let now = SystemTime::now();
        Self {
            from: now - life / BACKDATED_PART,
            until: now + life,
        }
    }

    /// Returns when the certificate should be renewed: after two thirds of its life, so that there
    /// is time for many tries.
    #[must_use]
    pub fn renewal(&self) -> SystemTime {
        self.until - self.life() / 3
    }

    /// Returns the whole duration.
    #[must_use]
    pub fn life(&self) -> Duration {
        self.until.duration_since(self.from).unwrap_or_default()
    }
}

/// SHA-256 of an authority's certificate. Processes that join recognise the cluster by it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Fingerprint(pub [u8; 32]);

impl Fingerprint {
    /// Returns the fingerprint of a certificate.
    #[must_use]
    pub fn of(certificate: &CertificateDer<'_>) -> Self {
        let mut bytes = [0; 32];
        bytes.copy_from_slice(digest(&SHA256, certificate).as_ref());
        Self(bytes)
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

/// The contents of a certificate. They can be trusted only if the caller has verified the
/// certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Facts {
    pub(crate) identity: Identity,
    pub(crate) validity: Validity,
    /// SHA-256 of the public key, the same as [`crate::key_digest`] of a signing request.
    pub(crate) key: Digest,
}

/// Reads a certificate, which must name exactly one identity.
pub(crate) fn read(certificate: &CertificateDer<'_>) -> Result<Facts, IdentityError> {
    let malformed = |problem: &str| IdentityError::malformed("the certificate", problem);
    let (rest, parsed) = X509Certificate::from_der(certificate)
        .map_err(|error| IdentityError::malformed("the certificate", error))?;
    if !rest.is_empty() {
        return Err(malformed("something follows it"));
    }
    let names = parsed
        .subject_alternative_name()
        .map_err(|error| IdentityError::malformed("the certificate", error))?
        .ok_or_else(|| malformed("it has no identity"))?;
    let mut uris = names
        .value
        .general_names
        .iter()
        .filter_map(|name| match name {
            GeneralName::URI(uri) => Some(*uri),
            _ => None,
        });
    let (Some(uri), None) = (uris.next(), uris.next()) else {
        return Err(malformed("it does not have one URI"));
    };
    let identity = Identity::from_uri(uri)
        .map_err(|error| IdentityError::malformed("the certificate", error))?;
    let validity = parsed.validity();
    Ok(Facts {
        identity,
        validity: Validity {
            from: moment(validity.not_before.timestamp()),
            until: moment(validity.not_after.timestamp()),
        },
        key: sha256(&parsed.public_key().subject_public_key.data),
    })
}

fn moment(seconds: i64) -> SystemTime {
    UNIX_EPOCH + Duration::from_secs(u64::try_from(seconds).unwrap_or_default())
}

/// Returns when a certificate expires.
pub(crate) fn expiry(certificate: &CertificateDer<'_>) -> Option<SystemTime> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    Some(moment(parsed.validity().not_after.timestamp()))
}
