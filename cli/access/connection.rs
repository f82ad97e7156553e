//! Connects a command to its cluster: with a valid identity, and with all masters that it knows.

use std::path::Path;
use std::time::SystemTime;

use tokio::runtime::{Handle, RuntimeFlavor};
use vivat_client::enrolment::{JoinError, renew};
use vivat_client::{ClientError, ClientOptions, FallbackCondition, LeaderClient};
use vivat_ground::Transport;
use vivat_identity::{Credential, Keyring, files};
use vivat_shared::shown::with_sources;
use vivat_view::failure::Failure;

use super::identity;
use super::masters::{MasterList, Refresh};

/// A client of the cluster, with the tasks that keep its identity and its masters up to date.
#[derive(Debug, Clone)]
pub struct Connection {
    pub client: LeaderClient,
    refresh: Option<Refresh>,
}

impl Connection {
    /// Prepares a client for the masters at `typed`. If the identity has expired, waits for its
    /// renewal for as long as any request waits for a leader, and tells `note` what came of it.
    ///
    /// # Errors
    ///
    /// If the identity's file cannot be used; exit 5 if it has expired and no leader answers.
    pub fn open(
        typed: &[String],
        identity: Option<&Path>,
        condition: FallbackCondition,
        note: &dyn Fn(&str),
    ) -> Result<Self, Failure> {
        let mut client = LeaderClient::new(typed.to_vec(), identity::client_options(identity)?);
        let (Some(path), Some(keyring)) = (identity, client.options().transport.keyring().cloned())
        else {
            let refresh = None;
            return Ok(Self { client, refresh });
        };
        let list = MasterList::open(path, typed, condition);
        let fallback = list.as_ref().map(MasterList::fallback).unwrap_or_default();
        client.set_fallback(fallback.clone());

        if let Some(renewed) = renew_if_expired(&client, &keyring.current(), path, note)? {
            match files::replace(path, &renewed.to_pem()) {
                Ok(()) => keyring.replace(renewed)?,
                Err(error) => {
                    note(&format!(
                        "the expired identity was renewed only for this command: {}",
                        with_sources(&error)
                    ));
                    // The first keyring follows the file, and would return to the expired one.
                    let options = ClientOptions {
                        transport: Transport::default().secured(Keyring::new(renewed)?),
                        ..ClientOptions::default()
                    };
                    client = LeaderClient::new(typed.to_vec(), options);
                    client.set_fallback(fallback);
                }
            }
        }
        identity::renew(&client, path.to_owned());
        let refresh = list.map(|list| list.keep_current(client.clone()));
        Ok(Self { client, refresh })
    }

    /// Waits a moment until the masters are saved. A command calls this before it ends.
    pub async fn finish(self) {
        if let Some(refresh) = self.refresh {
            refresh.finish().await;
        }
    }
}

/// Returns a new credential if this one has expired and the leader renews it.
///
/// The wait blocks the thread, because commands get their client without `await`, and no request
/// can succeed before. Completion in a shell has only one thread, so it does not wait.
fn renew_if_expired(
    client: &LeaderClient,
    credential: &Credential,
    path: &Path,
    note: &dyn Fn(&str),
) -> Result<Option<Credential>, Failure> {
    let runtime = Handle::current();
    let is_valid = credential.validity().until > SystemTime::now();
    if is_valid || runtime.runtime_flavor() != RuntimeFlavor::MultiThread {
        return Ok(None);
    }
    let masters = client.endpoints();
    let renewal = renew(&masters, credential, client.options().clone());
    let expired = format!("the identity in {} has expired", path.display());
    match tokio::task::block_in_place(|| runtime.block_on(renewal)) {
        Ok(renewed) => Ok(Some(renewed)),
        Err(JoinError::Call(error @ ClientError::NoLeader { .. })) => {
            let mut failure = Failure::from(error);
            failure.message = format!("{expired} and was not renewed: {}", failure.message);
            Err(failure)
        }
        // The command goes on, because only this machine's clock may be wrong.
        Err(error) => {
            note(&format!(
                "{expired} and was not renewed: {}",
                with_sources(&error)
            ));
            Ok(None)
        }
    }
}
