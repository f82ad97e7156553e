//! Decides who may call this master: callers must be allowed by the table of rules, must not be
//! shut out, and must keep to a rate limit.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use tonic::Status;
use vivat_core::State;
use vivat_proto::rules;
use vivat_shared::caller::{Holder, Principal};
use vivat_shared::identity::{Access, Role};

use super::key_uses::KeyUses;
use super::rate_limiter::RateLimiter;
use super::status::not_allowed;
use crate::metrics::Metrics;
use crate::raft::Handle;

/// Long-term rate limit of one client: one call every 2 ms, or 500 a second.
const CALL_INTERVAL: Duration = Duration::from_millis(2);
/// Maximum number of calls that a client may make at once after a pause.
const CALLS_AT_ONCE_MAX: u32 = 2_000;

/// Checks every call to the services for clients and workers.
pub(super) struct CallGuard {
    raft: Handle,
    metrics: Arc<Metrics>,
    key_uses: Arc<KeyUses>,
    rate_limiter: Mutex<RateLimiter<Principal>>,
}

impl CallGuard {
    pub(super) fn new(raft: Handle, metrics: Arc<Metrics>, key_uses: Arc<KeyUses>) -> Self {
        Self {
            raft,
            metrics,
            key_uses,
            rate_limiter: Mutex::new(RateLimiter::new(CALL_INTERVAL, CALLS_AT_ONCE_MAX)),
        }
    }

    /// Checks a call that came over a secured connection.
    pub(super) fn check(&self, path: &str, caller: Option<&Holder>) -> Result<(), Status> {
        let checked = self.check_caller(path, caller);
        if let Err(refused) = &checked {
            self.metrics.refuse_call(refused.code());
            tracing::debug!(
                path,
                caller = caller.map(|holder| tracing::field::display(&holder.identity)),
                code = ?refused.code(),
                "call refused"
            );
        }
        checked
    }

    fn check_caller(&self, path: &str, caller: Option<&Holder>) -> Result<(), Status> {
        rules::check(path, caller.map(|holder| &holder.identity))?;
        let Some(holder) = caller else {
            return Ok(());
        };
        let (identity, key) = (&holder.identity, holder.key);
        let refuses = |state: &State| state.admission().refuses(identity, Some(key));
        if let Some(problem) = self.raft.read(refuses) {
            return Err(not_allowed(problem));
        }
        self.key_uses.note(&self.raft, holder);
        match identity.role {
            Role::Client(Access::Read | Access::Submit) => {}
            // The cluster's own members and its admins have no rate limit.
            Role::Master | Role::Worker | Role::Client(Access::Admin) => return Ok(()),
        }
        let who = Principal::from(identity);
        let mut rate_limiter = self.rate_limiter.lock();
        if rate_limiter.allows(&who, Instant::now()) {
            return Ok(());
        }
        // The status has no detail, so the caller retries after a moment.
        let message = format!("{who} calls too often: wait a moment");
        Err(Status::resource_exhausted(message))
    }
}
