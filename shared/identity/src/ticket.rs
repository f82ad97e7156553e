//! Tickets let clients and workers read or write a dataset's blocks, and let workers fetch a job's
//! segments. A master signs them, and every worker can check them without asking a master.
//!
//! ```text
//! expiry time (8 bytes, milliseconds since 1970), signature
//! ```
//!
//! For blocks, the signature also covers the owner, the dataset and the right. For segments, it
//! covers the worker and the job. The checking worker takes these values from the request, so the
//! ticket is valid for nothing else. Only its owner can use a ticket to read or fetch. A write
//! ticket is also accepted from workers that forward the owner's block.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use vivat_shared::caller::{Principal, Sort};
use vivat_shared::identity::Name;
use vivat_shared::ids::{DatasetId, JobId};

use crate::authority::Authority;
use crate::error::IdentityError;
use crate::keyring::Keyring;

/// How long a ticket is valid. This is the largest difference between clocks that certificates
/// allow, see [`crate::Validity::lasting`]. A caller that needs more time asks for another ticket.
const LIFE: Duration = Duration::from_secs(3_600);

/// What the owner of a ticket may do with blocks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BlockRight {
    /// Read them.
    Read,
    /// Write new ones, and copy them between workers.
    Write,
}

/// The contents of a ticket, without its expiry time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ticket<'a> {
    /// The client or worker that it was issued to.
    pub owner: &'a Principal,
    /// The dataset whose blocks it is for.
    pub dataset: DatasetId,
    /// What the owner may do with them.
    pub right: BlockRight,
}

/// Why a ticket was refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum TicketError {
    /// There is no ticket, or it has expired. The leader issues new ones.
    #[error("this needs a valid ticket from a master")]
    Over,
    /// It is for another owner, dataset, job or right, or no master signed it.
    #[error("the ticket does not allow this")]
    Wrong,
}

impl Ticket<'_> {
    /// Signs the ticket. It is valid for an hour.
    ///
    /// # Errors
    ///
    /// Returns an error if the system provides no random numbers.
    pub fn write(&self, authority: &Authority) -> Result<Vec<u8>, IdentityError> {
        self.write_for(authority, LIFE)
    }

    /// Signs the ticket and makes it valid for this long.
    ///
    /// # Errors
    ///
    /// Returns an error if the system provides no random numbers.
    pub fn write_for(
        &self,
        authority: &Authority,
        life: Duration,
    ) -> Result<Vec<u8>, IdentityError> {
        self.write_until(authority, now_ms().saturating_add(millis(life)))
    }

    fn write_until(&self, authority: &Authority, until_ms: u64) -> Result<Vec<u8>, IdentityError> {
        write(authority, self.purpose(), &self.content(), until_ms)
    }

    /// Checks that `shown` is this ticket, signed and still valid.
    ///
    /// # Errors
    ///
    /// Returns a [`TicketError`] if it isn't.
    pub fn check(&self, shown: &[u8], keyring: &Keyring) -> Result<(), TicketError> {
        check(shown, self.purpose(), &self.content(), keyring)
    }

    /// Returns the purpose that is signed with the ticket. The purpose separates tickets from the
    /// authority's other signatures. It also separates a client from a worker with the same name.
    fn purpose(&self) -> &'static str {
        match self.owner.sort {
            Sort::Client => "ticket",
            Sort::Worker => "ticket of a worker",
            Sort::Master => "ticket of a master",
        }
    }

    /// Returns the bytes that are signed along with the expiry time. The name comes last, because
    /// everything before it has a fixed length.
    fn content(&self) -> Vec<u8> {
        let right = match self.right {
            BlockRight::Read => 0,
            BlockRight::Write => 1,
        };
        let dataset = self.dataset.0.to_be_bytes();
        let name = self.owner.name.as_str().as_bytes();
        [&dataset[..], &[right], name].concat()
    }
}

/// The contents of a segment ticket, without its expiry time. The ticket lets a worker fetch a
/// job's segments from other workers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SegmentTicket<'a> {
    /// The name of the worker that it was issued to.
    pub worker: &'a Name,
    /// The job whose segments it is for.
    pub job: JobId,
}

impl SegmentTicket<'_> {
    /// Keeps these signatures apart from those of tickets for blocks.
    const PURPOSE: &'static str = "ticket for segments";

    /// Signs the ticket and makes it valid for this long.
    ///
    /// # Errors
    ///
    /// Returns an error if the system provides no random numbers.
    pub fn write_for(
        &self,
        authority: &Authority,
        life: Duration,
    ) -> Result<Vec<u8>, IdentityError> {
        let until_ms = now_ms().saturating_add(millis(life));
        write(authority, Self::PURPOSE, &self.content(), until_ms)
    }

    /// Checks that `shown` is this ticket, signed and still valid.
    ///
    /// # Errors
    ///
    /// Returns a [`TicketError`] if it isn't.
    pub fn check(&self, shown: &[u8], keyring: &Keyring) -> Result<(), TicketError> {
        check(shown, Self::PURPOSE, &self.content(), keyring)
    }

    fn content(&self) -> Vec<u8> {
        let job = self.job.0.to_be_bytes();
        [&job[..], self.worker.as_str().as_bytes()].concat()
    }
}

fn write(
    authority: &Authority,
    purpose: &str,
    content: &[u8],
    until_ms: u64,
) -> Result<Vec<u8>, IdentityError> {
    let until = until_ms.to_be_bytes();
    let signature = authority.sign(purpose, &[&until[..], content].concat())?;
    Ok([&until[..], &signature].concat())
}

fn check(
    shown: &[u8],
    purpose: &str,
    content: &[u8],
    keyring: &Keyring,
) -> Result<(), TicketError> {
    let (until, signature) = shown.split_first_chunk::<8>().ok_or(TicketError::Over)?;
    if !keyring.verify(purpose, &[&until[..], content].concat(), signature) {
        return Err(TicketError::Wrong);
    }
    match now_ms() < u64::from_be_bytes(*until) {
        true => Ok(()),
        false => Err(TicketError::Over),
    }
}

fn now_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    millis(since.unwrap_or_default())
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::certificate::Validity;

    fn keyring(authority: &Authority) -> Keyring {
        let worker = "worker/attic".parse().unwrap();
        let day = Validity::lasting(Validity::LIFE_DEFAULT);
        Keyring::new(authority.credential(&worker, day).unwrap()).unwrap()
    }

    #[test]
    fn ticket_is_good_for_its_owner_dataset_and_right_alone() {
        let authority = Authority::create().unwrap();
        let keyring = keyring(&authority);
        let names = ["client/alice", "client/bob", "worker/alice"];
        let [alice, bob, worker]: [Principal; 3] = names.map(|name| name.parse().unwrap());
        let ticket = Ticket {
            owner: &alice,
            dataset: DatasetId(7),
            right: BlockRight::Read,
        };
        let shown = ticket.write(&authority).unwrap();
        assert_eq!(ticket.check(&shown, &keyring), Ok(()));
        for other in [
            Ticket {
                owner: &bob,
                ..ticket
            },
            Ticket {
                owner: &worker,
                ..ticket
            },
            Ticket {
                dataset: DatasetId(8),
                ..ticket
            },
            Ticket {
                right: BlockRight::Write,
                ..ticket
            },
        ] {
            let refused = other.check(&shown, &keyring);
            assert_eq!(refused, Err(TicketError::Wrong), "{other:?}");
        }
        let foreign = ticket.write(&Authority::create().unwrap()).unwrap();
        assert_eq!(ticket.check(&foreign, &keyring), Err(TicketError::Wrong));
    }

    #[test]
    fn ticket_for_segments_is_good_for_its_worker_and_job_alone() {
        let authority = Authority::create().unwrap();
        let keyring = keyring(&authority);
        let [attic, cellar]: [Name; 2] = ["attic", "cellar"].map(|name| name.parse().unwrap());
        let ticket = SegmentTicket {
            worker: &attic,
            job: JobId(7),
        };
        let shown = ticket.write_for(&authority, LIFE).unwrap();
        assert_eq!(ticket.check(&shown, &keyring), Ok(()));
        let (job, worker) = (JobId(8), &cellar);
        for other in [
            SegmentTicket { worker, ..ticket },
            SegmentTicket { job, ..ticket },
        ] {
            let refused = other.check(&shown, &keyring);
            assert_eq!(refused, Err(TicketError::Wrong), "{other:?}");
        }
        let over = ticket.write_for(&authority, Duration::ZERO).unwrap();
        assert_eq!(ticket.check(&over, &keyring), Err(TicketError::Over));
    }

    #[test]
    fn ticket_ends_and_nobody_makes_it_last_longer() {
        let authority = Authority::create().unwrap();
        let keyring = keyring(&authority);
        let alice: Principal = "client/alice".parse().unwrap();
        let ticket = Ticket {
            owner: &alice,
            dataset: DatasetId(7),
            right: BlockRight::Write,
        };
        let mut over = ticket.write_until(&authority, now_ms() - 1).unwrap();
        assert_eq!(ticket.check(&over, &keyring), Err(TicketError::Over));
        over[0] = 1;
        assert_eq!(ticket.check(&over, &keyring), Err(TicketError::Wrong));
        assert_eq!(ticket.check(b"", &keyring), Err(TicketError::Over));
    }
}
