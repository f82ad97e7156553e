//! Gives an attempt its secrets, and hands it back if one was removed after its grant.
//!
//! That is not the task's fault, so it uses up no attempt. The task waits for a worker that has
//! the secret.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use vivat_files::remote::Stores;
use vivat_files::secrets::JobSecrets;
use vivat_shared::attempt::Work;
use vivat_shared::notify::Notify;

use super::downloads::downloads;
use super::services::Services;
use crate::held::Grant;

/// Connects the slots with the loop that announces secrets.
#[derive(Debug, Default)]
pub(crate) struct MissingSecrets {
    noticed: tokio::sync::Notify,
    may_hand_back: AtomicBool,
}

impl MissingSecrets {
    /// Waits until an attempt has missed a secret. The leader must hear of that at once, or it
    /// grants the task here again.
    pub(crate) async fn noticed(&self) {
        self.noticed.notified().await;
    }

    /// Notes that the masters know secrets. Older ones would grant the task here for ever.
    pub(crate) fn allow_handing_back(&self) {
        self.may_hand_back.store(true, Ordering::Relaxed);
    }
}

impl Services {
    /// Returns the secrets that an attempt's job names.
    pub(super) fn secrets(&self, grant: &Grant) -> JobSecrets {
        // A webhook uses no secret, so a worker without them may send it.
        if let Work::Notify { notify, .. } = &grant.work
            && matches!(notify, Notify::Webhook { .. })
        {
            return JobSecrets::default();
        }
        let names = vivat_shared::secrets::names(&grant.spec);
        self.secrets.for_job(names, grant.owner.clone())
    }

    /// Returns the stores as an attempt's job may reach them.
    pub(crate) fn stores(&self, grant: &Grant) -> Arc<Stores> {
        let stores = self.default_stores.for_job(self.secrets(grant));
        Arc::new(stores.with_downloads(downloads(self, grant)))
    }

    /// Stops an attempt and has it handed back, if a secret of its job is gone for its owner.
    pub(crate) fn give_way_if_secret_is_gone(&self, grant: &Grant) {
        let missing = &self.missing_secrets;
        if missing.may_hand_back.load(Ordering::Relaxed) && self.secrets(grant).current().is_err() {
            grant.give_way();
            missing.noticed.notify_one();
        }
    }
}
