//! Pulls attempts by a long poll, one call at a time. Each call lists everything that is held.
//!
//! A pull is sent only after the answer to the last one has been recorded. So the leader sees which
//! grants were lost on the way, and delivers them again. A waiting pull is dropped and replaced
//! when there is room for clearly more work than it asks for. If its answer was on the way, that
//! answer counts as lost too.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use vivat_client::ClientError;
use vivat_client::services::Tasks;
use vivat_proto::v1;
use vivat_shared::limits::PULL_TIMEOUT_MS;

use super::beat::attempts;
use super::granted::{Granted, PullContext};
use super::{PAUSE_AFTER_REFUSAL, Registration, Session, SessionEnd, after_error};
use crate::held::{Grant, Room};

/// How long the leader may hold a pull while it has no work for it.
const WAIT_MS: u32 = 10_000;
const PULL_TIMEOUT: Duration = Duration::from_millis(PULL_TIMEOUT_MS);

impl Session {
    pub(super) async fn pull(&self, registration: Registration) -> Result<Infallible, SessionEnd> {
        loop {
            let (held, room) = self.attempts.read(|held| (held.ids(), held.room()));
            let request = v1::PullAttemptsRequest {
                worker: Some(registration.worker.into()),
                held: held.into_iter().map(Into::into).collect(),
                want: room.want,
                control_free: room.control_free,
                spare_free: room.spare_free,
                spare_takes_commands: room.spare_takes_commands,
                is_disk_full: (room.want > 0 || room.control_free) && self.dir.was_full(),
                wait_ms: WAIT_MS,
            };
            match self.pull_once(&request, room).await {
                Some(Ok(answer)) => {
                    let taken = self.take_in(registration, answer);
                    if !taken {
                        // The leader will grant the same again at once.
                        tokio::time::sleep(PAUSE_AFTER_REFUSAL).await;
                    }
                }
                Some(Err(error)) => after_error("pull", error).await?,
                None => {}
            }
        }
    }

    /// Returns `None` if the pull was dropped because there is more room now.
    async fn pull_once(
        &self,
        request: &v1::PullAttemptsRequest,
        room: Room,
    ) -> Option<Result<v1::PullAttemptsResponse, ClientError>> {
        let call = self.call(PULL_TIMEOUT, PULL_TIMEOUT, Tasks::pull_attempts, request);
        tokio::select! {
            biased;
            answer = call => Some(answer),
            () = self.attempts.outgrown(room) => None,
        }
    }

    /// Adds the granted attempts. Returns false if one of them cannot even be refused, because its
    /// id cannot be decoded.
    fn take_in(&self, registration: Registration, mut answer: v1::PullAttemptsResponse) -> bool {
        let told = PullContext::read(&mut answer);
        let Granted {
            grants,
            refused,
            has_nameless,
        } = told.grants(registration, answer.assignments);
        let (kill, mut take_back) = (attempts(answer.kill), attempts(answer.take_back));
        let load = self.slots.load;
        let unwanted = |grant: &&Arc<Grant>| load.hands_back(grant.attempt, grant.spec.policy);
        let unwanted = grants.iter().filter(unwanted);
        take_back.extend(unwanted.map(|grant| grant.attempt));
        tracing::debug!(
            granted = grants.len(),
            killed = kill.len(),
            taken_back = take_back.len(),
            "pull answered"
        );
        let to_fetch = self.attempts.change(|held| {
            held.kill(&kill);
            let to_fetch = held.take_in(grants);
            held.hand_back(&take_back);
            for (attempt, outcome) in refused {
                held.refuse(attempt, outcome, None);
            }
            to_fetch
        });
        for grant in to_fetch {
            self.shuffle.fetch(grant, None);
        }
        !has_nameless
    }
}
