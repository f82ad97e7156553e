//! Tells services whether this master leads and serves requests.
//!
//! Services hold a [`Gate`] and ask it for the leader at every call. The gate opens only after the
//! barrier is committed and the soft state is rebuilt. It closes in one step and cancels the
//! leader's token, which also ends every waiting poll and stream. If a caller still holds its
//! `Arc<Leader>` after that, its proposals are refused because the term is over.
//!
//! A process that was suspended and resumes still finds its gate open for a moment. So every call
//! also checks the age of the quorum's last acknowledgement, which is too old by then. This way no
//! caller gets an answer from an outdated state.

use std::sync::Arc;

use tokio::sync::watch;

use super::Leader;
use super::error::LeaderError;

/// The reading side. Cheap to clone.
#[derive(Clone)]
pub struct Gate {
    current: watch::Receiver<Option<Arc<Leader>>>,
}

/// The writing side, which only the lifecycle holds.
pub(super) struct GateKeeper {
    current: watch::Sender<Option<Arc<Leader>>>,
}

/// Creates a closed gate and its writing side.
pub(super) fn closed() -> (GateKeeper, Gate) {
    let (sender, receiver) = watch::channel(None);
    (GateKeeper { current: sender }, Gate { current: receiver })
}

impl Gate {
    /// Returns the leader whose services are open in this process.
    ///
    /// # Errors
    ///
    /// Returns [`LeaderError::NotLeader`] while the gate is closed.
    pub fn current(&self) -> Result<Arc<Leader>, LeaderError> {
        let current = self.current.borrow().clone();
        current
            .filter(|leader| leader.is_confirmed())
            .ok_or(LeaderError::NotLeader)
    }

    /// Returns true if the leader's services are open.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.current().is_ok()
    }

    /// Waits until the gate opens or closes. Returns false if its writing side is gone.
    pub(crate) async fn changed(&mut self) -> bool {
        self.current.changed().await.is_ok()
    }
}

impl GateKeeper {
    pub(super) fn open(&self, leader: Arc<Leader>) {
        self.current.send_replace(Some(leader));
    }

    pub(super) fn close(&self) {
        if let Some(leader) = self.current.send_replace(None) {
            leader.close();
        }
    }
}

impl Drop for GateKeeper {
    fn drop(&mut self) {
        self.close();
    }
}
