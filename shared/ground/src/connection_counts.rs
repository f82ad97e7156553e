//! Limits how many connections each caller has.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use vivat_shared::identity::Identity;

use crate::peer::{Authentication, Peer};

/// Maximum number of connections of one identity at a listener. A worker needs a few, but a program
/// with many clients needs hundreds.
const KNOWN_MAX: usize = 1_024;
/// Maximum number of connections without a certificate from one address.
const STRANGERS_FROM_ONE_MAX: usize = 64;
/// Maximum number of connections without a certificate from all addresses.
const STRANGERS_MAX: usize = 1_024;

/// A group of connections that are counted together.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
enum Party {
    Known(Identity),
    Strangers(Option<IpAddr>),
    AllStrangers,
}

/// The number of open connections at one listener. Cheap to clone; clones share the counts.
#[derive(Debug, Clone, Default)]
pub(crate) struct ConnectionCounts {
    counts: Arc<Mutex<HashMap<Party, usize>>>,
}

/// An open connection. It is counted until this is dropped.
#[derive(derive_more::Debug)]
#[debug("Member({:?})", self.parties)]
pub(crate) struct Member {
    connection_counts: ConnectionCounts,
    parties: Vec<Party>,
}

impl ConnectionCounts {
    /// Counts a connection. Returns `None` if the peer is already at its limit.
    pub(crate) fn enter(&self, peer: &Peer) -> Option<Member> {
        let parties = match &peer.standing {
            Authentication::Local | Authentication::OtherUser => Vec::new(),
            Authentication::Known(holder) => {
                vec![(Party::Known(holder.identity.clone()), KNOWN_MAX)]
            }
            Authentication::Anonymous => {
                let address = peer.address.map(|address| address.ip());
                vec![
                    (Party::Strangers(address), STRANGERS_FROM_ONE_MAX),
                    (Party::AllStrangers, STRANGERS_MAX),
                ]
            }
        };
        let mut counts = self.lock();
        let count = |party: &Party| counts.get(party).copied().unwrap_or_default();
        if parties.iter().any(|(party, max)| count(party) >= *max) {
            return None;
        }
        let parties: Vec<Party> = parties.into_iter().map(|(party, _)| party).collect();
        for party in &parties {
            *counts.entry(party.clone()).or_default() += 1;
        }
        drop(counts);
        Some(Member {
            connection_counts: self.clone(),
            parties,
        })
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<Party, usize>> {
        // Nothing panics while it holds this lock.
        self.counts.lock()
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        let mut counts = self.connection_counts.lock();
        for party in &self.parties {
            let left = counts.get(party).map_or(0, |count| count.saturating_sub(1));
            match left {
                0 => counts.remove(party),
                left => counts.insert(party.clone(), left),
            };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stranger(address: &str) -> Peer {
        Peer {
            address: Some(address.parse().unwrap()),
            standing: Authentication::Anonymous,
        }
    }

    #[test]
    fn address_at_its_limit_leaves_room_for_others() {
        let connection_counts = ConnectionCounts::default();
        let enter = |port: usize| connection_counts.enter(&stranger(&format!("10.0.0.1:{port}")));
        let mut inside: Vec<_> = (1..=STRANGERS_FROM_ONE_MAX).map(enter).collect();
        assert!(inside.iter().all(Option::is_some));
        assert!(enter(9_999).is_none());
        assert!(connection_counts.enter(&stranger("10.0.0.2:1")).is_some());
        inside.pop();
        assert!(enter(9_999).is_some());
        drop(inside);
        assert!(connection_counts.lock().is_empty());
    }
}
