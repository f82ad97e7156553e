//! Tells the leader the names and owners of the worker's secrets, whenever they change.
//!
//! A new value changes nothing here, so rotating a key costs the masters nothing.

use std::convert::Infallible;
use std::time::Duration;

use vivat_client::services::Tasks;
use vivat_files::secrets::Secrets;
use vivat_proto::convert::secrets::announcement_to_wire;
use vivat_proto::v1;
use vivat_shared::secrets::{ANNOUNCEMENT_BYTES_MAX, Announcement};

use super::{CALL_TIMEOUT, Registration, SEARCH_BUDGET, Session, SessionEnd, after_error};
use crate::leader::is_unknown_call;

/// How often the secrets are compared with what the leader knows.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

impl Session {
    pub(super) async fn announce_secrets(
        &self,
        registration: Registration,
    ) -> Result<Infallible, SessionEnd> {
        if self.services.secrets == Secrets::default() {
            return std::future::pending().await;
        }
        // It is `None` after a call that may or may not have been recorded.
        let mut recorded = Some(Announcement::default());
        let mut sequence = 0;
        loop {
            let secrets = self.services.secrets.clone();
            if let Ok(current) = self.dir.threads().run(move || secrets.announcement()).await
                && recorded.as_ref() != Some(&current)
            {
                sequence += 1;
                let is_recorded = self
                    .announce(registration, sequence, current.clone())
                    .await?;
                recorded = is_recorded.then_some(current);
            }
            tokio::select! {
                () = tokio::time::sleep(CHECK_INTERVAL) => {}
                () = self.services.missing_secrets.noticed() => {}
            }
        }
    }

    /// Returns true if the masters have recorded the announcement.
    async fn announce(
        &self,
        registration: Registration,
        sequence: u64,
        mut secrets: Announcement,
    ) -> Result<bool, SessionEnd> {
        let left_out = secrets.remove_excess();
        let request = v1::AnnounceSecretsRequest {
            worker: Some(registration.worker.into()),
            secrets: announcement_to_wire(&secrets),
            sequence,
        };
        let call = self.call(
            SEARCH_BUDGET,
            CALL_TIMEOUT,
            Tasks::announce_secrets,
            &request,
        );
        let is_recorded = match call.await {
            Ok(answer) => answer.is_recorded,
            Err(error) if is_unknown_call(&error) => false,
            Err(error) => return after_error("secrets", error).await.map(|()| false),
        };
        if !is_recorded {
            if sequence == 1 {
                tracing::warn!("jobs cannot use secrets until all masters are upgraded");
            }
            return Ok(false);
        }

        self.services.missing_secrets.allow_handing_back();
        tracing::info!(secrets = secrets.0.len(), "secrets announced");
        if let Some(first) = left_out.first() {
            tracing::error!(
                left_out = left_out.len(),
                first,
                bytes_max = ANNOUNCEMENT_BYTES_MAX,
                "too many names and owners of secrets; move some secrets to other workers"
            );
        }
        Ok(true)
    }
}
