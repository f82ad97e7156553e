//! Joining a cluster with a new identity.
//!
//! A token contains the authority's fingerprint, so its secret is sent to no other cluster. With
//! only a password, the client trusts the first authority that it sees. Then both sides prove that
//! they know the password and see the same authority.

use std::sync::Arc;

use bytes::Bytes;
use tonic::Code;
use vivat_identity::party::{Common, Greeting, PasswordKey, Side, said};
use vivat_identity::{
    CertificateDer, Credential, Fingerprint, FirstSeen, IdentityError, JoinToken, PendingCredential,
};
use vivat_proto::v1;
use vivat_shared::identity::Identity;
use vivat_shared::joining::Digest;

use super::digest;
use crate::error::ClientError;
use crate::leader::LeaderClient;
use crate::options::ClientOptions;
use crate::services::Enrolment;

/// Maximum number of tries at the exchange. A new leader doesn't know exchanges that the previous
/// leader began.
const EXCHANGES_MAX: usize = 3;

/// The result of joining.
#[derive(Debug)]
pub struct Joined {
    /// The new member's credential.
    pub credential: Credential,
    /// The authority with its private key, as PEM text. Only masters get it. This text is secret.
    pub authority: Option<String>,
    /// Other keys of the same member that are still valid. A lost key should be revoked.
    pub other_keys: Vec<Digest>,
}

/// Why joining failed.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// No leader answered, or the leader refused.
    #[error(transparent)]
    Call(#[from] ClientError),
    /// A key or a certificate couldn't be created or used.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The master that answered doesn't know the password, so it belongs to another cluster.
    #[error("the master that answered does not know the party's password")]
    Impostor,
}

/// Joins with a token. Every try sends the same key, so a try whose answer was lost doesn't use up
/// the token twice.
///
/// # Errors
///
/// Returns a [`JoinError`]. The leader may refuse with `NotAdmitted`.
pub async fn join_by_token(
    token: &JoinToken,
    identity: &Identity,
    options: ClientOptions,
) -> Result<Joined, JoinError> {
    let seen = FirstSeen::pinned(token.authority);
    let client = stranger(&token.masters, &seen, options);
    let pending = PendingCredential::new()?;
    let request = v1::JoinClusterRequest {
        token: token.token.0,
        secret: token.secret.bytes().to_vec().into(),
        applicant: Some(applicant(identity, pending.request()?)),
    };
    let answer = client.ask(Enrolment::join_cluster, request).await?;
    let authority = String::from_utf8(answer.authority.to_vec())
        .map_err(|_| ClientError::bad_answer("the authority isn't UTF-8"))?;
    let credentials = answer.credentials.unwrap_or_default();
    Ok(Joined {
        other_keys: digests(&credentials.other_keys),
        credential: accept(&pending, &seen, credentials)?,
        authority: (!authority.is_empty()).then_some(authority),
    })
}

/// Joins with the party's password.
///
/// # Errors
///
/// Returns a [`JoinError`]. The leader may refuse with `NotAdmitted`.
pub async fn join_by_password(
    masters: &[String],
    password: &[u8],
    identity: &Identity,
    options: ClientOptions,
) -> Result<Joined, JoinError> {
    let seen = FirstSeen::unknown();
    let client = stranger(masters, &seen, options);
    let pending = PendingCredential::new()?;
    let message = v1::GetPartySaltRequest {};
    let salt = client.ask(Enrolment::get_party_salt, message).await?.salt;
    let salt = salt[..]
        .try_into()
        .map_err(|_| ClientError::bad_answer("the salt has the wrong length"))?;
    let key = PasswordKey::derive(password, &salt)?;
    let request = pending.request()?;
    for _ in 1..EXCHANGES_MAX {
        match exchange(&client, &seen, &key, identity, &request).await {
            Err(JoinError::Call(ClientError::Refused(status)))
                if status.code() == Code::FailedPrecondition => {}
            done => return finish(&pending, &seen, done?),
        }
    }
    let done = exchange(&client, &seen, &key, identity, &request).await?;
    finish(&pending, &seen, done)
}

/// The end of an exchange: the masters' last answer, and the secret that proves it.
struct Exchanged {
    common: Common,
    joined: v1::JoinPartyResponse,
}

async fn exchange(
    client: &LeaderClient,
    seen: &FirstSeen,
    key: &PasswordKey,
    identity: &Identity,
    signing_request: &[u8],
) -> Result<Exchanged, JoinError> {
    let authority = Fingerprint::of(authority(seen)?);
    let (greeting, message) = Greeting::begin(key, authority);
    let request = v1::GreetPartyRequest {
        message: message.into(),
    };
    let answered = client.ask(Enrolment::greet_party, request).await?;
    let common = greeting.finish(&answered.message)?;
    let proof = common.prove(Side::Joiner, &said(identity, signing_request));
    let request = v1::JoinPartyRequest {
        exchange: answered.exchange,
        proof: proof.into(),
        applicant: Some(applicant(identity, signing_request.to_vec())),
    };
    let joined = client.ask(Enrolment::join_party, request).await?;
    Ok(Exchanged { common, joined })
}

fn finish(
    pending: &PendingCredential,
    seen: &FirstSeen,
    exchanged: Exchanged,
) -> Result<Joined, JoinError> {
    let Exchanged { common, joined } = exchanged;
    let credentials = joined.credentials.unwrap_or_default();
    if !common.is_proven(Side::Master, &credentials.certificate, &joined.proof) {
        return Err(JoinError::Impostor);
    }
    Ok(Joined {
        other_keys: digests(&credentials.other_keys),
        credential: accept(pending, seen, credentials)?,
        authority: None,
    })
}

fn stranger(masters: &[String], seen: &Arc<FirstSeen>, options: ClientOptions) -> LeaderClient {
    let transport = options.transport.clone().as_stranger(Arc::clone(seen));
    let options = ClientOptions {
        transport,
        ..options
    };
    LeaderClient::new(masters.to_vec(), options)
}

pub(super) fn applicant(identity: &Identity, signing_request: Vec<u8>) -> v1::Applicant {
    v1::Applicant {
        identity: identity.to_string(),
        signing_request: signing_request.into(),
    }
}

fn authority(seen: &FirstSeen) -> Result<&CertificateDer<'static>, ClientError> {
    // Every connection has shown the authority's certificate before an answer arrives.
    seen.authority()
        .ok_or_else(|| ClientError::bad_answer("the server showed no certificate"))
}

fn digests(keys: &[Bytes]) -> Vec<Digest> {
    keys.iter().filter_map(|key| digest(key)).collect()
}

fn accept(
    pending: &PendingCredential,
    seen: &FirstSeen,
    credentials: v1::Credentials,
) -> Result<Credential, JoinError> {
    let certificate = CertificateDer::from(credentials.certificate.to_vec());
    Ok(pending.accept(certificate, authority(seen)?.clone())?)
}
