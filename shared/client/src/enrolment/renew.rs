//! Keeps the credential in a file valid by asking the leader for new certificates.

use std::path::Path;
use std::time::{Duration, SystemTime};

use tonic::metadata::MetadataValue;
use vivat_identity::{
    CertificateDer, Credential, EXPIRED_CERTIFICATE_HEADER, Fingerprint, FirstSeen, Keyring,
    PendingCredential, files,
};
use vivat_proto::v1;

use super::join::{JoinError, applicant};
use crate::leader::LeaderClient;
use crate::options::ClientOptions;
use crate::services::{Enrolment, timed};

/// Longest pause between two checks of the clock, and between two tries.
const LOOK: Duration = Duration::from_secs(10);
/// Minimum number of checks during a certificate's life.
const LOOKS_PER_LIFE: u32 = 50;

/// Requests a new certificate for the same name and key. If the old certificate has expired, it
/// isn't used for the connection: the signature with the key is proof enough. The certificate is
/// then sent with the request, because the cluster has no record of an admin who never joined.
///
/// # Errors
///
/// Returns a [`JoinError`]. The leader may refuse with `NotAllowed`.
pub async fn renew(
    masters: &[String],
    credential: &Credential,
    options: ClientOptions,
) -> Result<Credential, JoinError> {
    let is_over = credential.validity().until <= SystemTime::now();
    let transport = match is_over {
        true => {
            let known = Fingerprint::of(credential.authority());
            options
                .transport
                .clone()
                .as_stranger(FirstSeen::pinned(known))
        }
        false => options.transport.clone(),
    };
    let options = ClientOptions {
        transport,
        ..options
    };
    let client = LeaderClient::new(masters.to_vec(), options);
    let pending = PendingCredential::of(credential)?;
    let message = v1::RenewCertificateRequest {
        applicant: Some(applicant(credential.identity(), pending.request()?)),
    };
    let request = || {
        let mut request = timed(message.clone(), client.options().try_timeout);
        if is_over {
            let expired = MetadataValue::from_bytes(credential.certificate());
            let headers = request.metadata_mut();
            headers.insert_bin(EXPIRED_CERTIFICATE_HEADER, expired);
        }
        request
    };
    let answer = client
        .ask_with(Enrolment::renew_certificate, request)
        .await?;
    let certificate = answer.credentials.unwrap_or_default().certificate;
    let certificate = CertificateDer::from(certificate.to_vec());
    Ok(pending.accept(certificate, credential.authority().clone())?)
}

/// Renews the credential after two thirds of its life, and writes it to its file. Never returns.
pub async fn keep_renewed(
    keyring: Keyring,
    path: &Path,
    masters: Vec<String>,
    options: ClientOptions,
) {
    keep_renewed_through(keyring, path, LeaderClient::new(masters, options)).await;
}

/// Like [`keep_renewed`], with the masters that `client` knows at the time of each renewal.
pub async fn keep_renewed_through(keyring: Keyring, path: &Path, client: LeaderClient) {
    loop {
        let credential = keyring.current();
        let validity = credential.validity();
        if validity.renewal() <= SystemTime::now() {
            let renewed = renew(&client.endpoints(), &credential, client.options().clone()).await;
            let kept = renewed.and_then(|renewed| {
                files::replace(path, &renewed.to_pem())?;
                Ok(keyring.replace(renewed)?)
            });
            match kept {
                Ok(()) => {
                    tracing::info!(identity = %keyring.identity(), "certificate renewed");
                    continue;
                }
                Err(error) => {
                    let error = &error as &dyn std::error::Error;
                    tracing::warn!(error, "certificate not renewed");
                }
            }
        }
        // Sleeps in steps, because the wall clock may change in the meantime.
        tokio::time::sleep(LOOK.min(validity.life() / LOOKS_PER_LIFE)).await;
    }
}
