//! Encodes proposals, for the log and for the connections between masters.
//!
//! ```text
//! level 0:       the proposal (postcard)
//! later levels:  ten bytes ff | level (u32) | the proposal (postcard)
//! ```
//!
//! A proposal begins with a variable-length integer, which never has ten bytes with the
//! continuation bit set. So no proposal of level 0 begins with ten bytes `ff`, and a program that
//! only knows level 0 refuses later ones. New commands, replies and events are appended to their
//! enums and existing ones never change, so levels differ only in which of them may occur.

use super::{Command, Proposal};
use crate::level::{Level, newer_is_needed};

const MARK: [u8; 10] = [0xff; 10];

/// Why a proposal cannot be decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProposalError {
    /// A later version of vivat wrote it.
    #[error("the cluster is at {level}: {}", newer_is_needed(.needs))]
    Newer {
        /// The proposal's level.
        level: Level,
        /// The first version that reads it; empty if unknown.
        needs: String,
    },
    /// The bytes are not the encoding of a proposal.
    #[error("a proposal does not decode")]
    Damaged(#[source] postcard::Error),
}

/// Encodes a proposal for a cluster of the given level.
#[must_use]
pub fn encode(proposal: &Proposal, level: Level) -> Vec<u8> {
    let mut bytes = Vec::new();
    if level > Level(0) {
        bytes.extend(MARK);
        bytes.extend(level.0.to_le_bytes());
    }
    postcard::to_extend(proposal, bytes)
        .expect("a proposal is plain data of known lengths, which postcard always encodes")
}

/// Decodes what [`encode`] wrote, at any level that this program knows.
///
/// # Errors
///
/// Returns [`ProposalError::Newer`] for a later level, and also for the command that raises the
/// cluster to one. A master that continued would mistake the next entries for damaged ones.
pub fn decode(bytes: &[u8]) -> Result<Proposal, ProposalError> {
    let (level, body) = split(bytes);
    if level > Level::NEWEST {
        return Err(ProposalError::Newer {
            level,
            needs: String::new(),
        });
    }
    let proposal: Proposal = postcard::from_bytes(body).map_err(ProposalError::Damaged)?;
    for command in &proposal.commands {
        if let Command::RaiseLevel { to, needs, .. } = command
            && *to > Level::NEWEST
        {
            let (level, needs) = (*to, needs.clone());
            return Err(ProposalError::Newer { level, needs });
        }
    }
    Ok(proposal)
}

/// Splits encoded bytes into the level and the encoded proposal.
#[must_use]
pub fn split(bytes: &[u8]) -> (Level, &[u8]) {
    let marked = bytes.strip_prefix(&MARK);
    match marked.and_then(<[u8]>::split_first_chunk) {
        Some((level, body)) => (Level(u32::from_le_bytes(*level)), body),
        None => (Level(0), bytes),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn proposal(commands: Vec<Command>) -> Proposal {
        Proposal {
            proposed_at_ms: u64::MAX,
            term: 3,
            age_ms: 5,
            commands,
            callers: BTreeMap::new(),
        }
    }

    #[test]
    fn proposal_of_any_level_reads_back_and_no_first_one_is_taken_for_a_later_one() {
        let proposal = proposal(Vec::new());
        for level in [Level(0), Level::NEWEST] {
            let bytes = encode(&proposal, level);
            assert_eq!(split(&bytes).0, level);
            assert_eq!(decode(&bytes).unwrap(), proposal);
        }
    }

    #[test]
    fn program_that_knows_the_first_level_alone_refuses_the_next() {
        let bytes = encode(&proposal(Vec::new()), Level(1));
        assert!(postcard::from_bytes::<Proposal>(&bytes).is_err());
    }

    #[test]
    fn what_a_later_release_wrote_is_refused_with_the_version_that_reads_it() {
        let later = Level(Level::NEWEST.0 + 1);
        let bytes = encode(&proposal(Vec::new()), later);
        assert!(matches!(decode(&bytes), Err(ProposalError::Newer { .. })));
        let raise = Command::RaiseLevel {
            term: 3,
            to: later,
            needs: "9.8.7".to_owned(),
        };
        let refused = decode(&encode(&proposal(vec![raise]), Level::NEWEST)).unwrap_err();
        assert!(refused.to_string().contains("vivat 9.8.7"), "{refused}");
    }
}
