//! Checks the tickets with which other workers fetch segments from this one.
//!
//! This worker does not know which reduces run on others. So each reduce shows a ticket that the
//! leader has signed. Tickets for segments are required from the same moment as tickets for blocks.

use tonic::Status;
use vivat_ground::Transport;
use vivat_identity::{Keyring, SegmentTicket};
use vivat_shared::caller::Caller;
use vivat_shared::identity::Name;
use vivat_shared::ids::JobId;

use crate::blocks::{Blocks, ticket_refused};

/// What is needed to check tickets.
#[derive(Debug, Clone)]
pub(super) struct TicketCheck {
    /// Knows whether workers must show tickets.
    blocks: Blocks,
    keyring: Keyring,
}

impl TicketCheck {
    /// Returns `None` if connections are not secured.
    pub(super) fn new(blocks: Blocks, transport: &Transport) -> Option<Self> {
        let keyring = transport.keyring()?.clone();
        Some(Self { blocks, keyring })
    }

    /// Returns the check for one stream of a caller, or `None` if the caller needs no tickets.
    pub(super) fn for_caller(&self, caller: Caller) -> Option<StreamCheck> {
        match caller {
            Caller::Known(identity) => Some(StreamCheck {
                check: self.clone(),
                worker: identity.name,
                admitted: None,
            }),
            Caller::Local => None,
        }
    }
}

/// Checks the requests of one stream.
#[derive(Debug)]
pub(super) struct StreamCheck {
    check: TicketCheck,
    /// The worker that sends the requests.
    worker: Name,
    /// The job of the last valid ticket. Further requests for that job skip the signature check.
    admitted: Option<JobId>,
}

impl StreamCheck {
    /// Refuses a request without a valid ticket for the job.
    pub(super) fn admit(&mut self, job: JobId, shown: &[u8]) -> Result<(), Status> {
        if self.admitted == Some(job) || !self.check.blocks.needs_tickets() {
            return Ok(());
        }
        let ticket = SegmentTicket {
            worker: &self.worker,
            job,
        };
        match ticket.check(shown, &self.check.keyring) {
            Ok(()) => {
                self.admitted = Some(job);
                Ok(())
            }
            Err(error) => {
                tracing::warn!(worker = %self.worker, %job, error = %error, "segments refused");
                Err(ticket_refused(error))
            }
        }
    }
}
