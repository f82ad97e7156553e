//! Encodes proposals, for the log and for the connections between masters.
//!
//! ```text
//! level 0:       the proposal (postcard)
//! level 1:       ten bytes ff | level (u32) | the proposal (postcard)
//! later levels:  the same | added fields, each with the position of its command (postcard)
//! ```
//!
//! A proposal begins with a variable-length integer, which never has ten bytes with the
//! continuation bit set. So no proposal of level 0 begins with ten bytes `ff`, and a program that
//! only knows level 0 refuses later ones. New commands, replies and events are appended to their
//! enums and existing ones never change, so levels differ only in which of them may occur.

use vivat_shared::binary;

use super::added::Added;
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
    Damaged(#[source] binary::DecodeError),
}

/// Encodes a proposal for a cluster of the given level.
#[must_use]
pub fn encode(proposal: &Proposal, level: Level) -> Vec<u8> {
    let mut bytes = Vec::new();
    if level > Level(0) {
        bytes.extend(MARK);
        bytes.extend(level.0.to_le_bytes());
    }
    let encoded = if level >= Level::V0_3 {
        let commands = proposal.commands.iter().enumerate();
        let added = commands.flat_map(|(at, command)| command.added().map(move |it| (at, it)));
        let added = added.filter(|(_, added)| added.level() <= level);
        postcard::to_extend(&(proposal, Vec::from_iter(added)), &mut bytes)
    } else {
        postcard::to_extend(proposal, &mut bytes)
    };
    encoded.expect("a proposal is plain data of known lengths, which postcard always encodes");
    bytes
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
    let proposal = decode_body(level, body).map_err(ProposalError::Damaged)?;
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

fn decode_body(level: Level, body: &[u8]) -> Result<Proposal, binary::DecodeError> {
    let (mut proposal, rest) = binary::decode_prefix::<Proposal>(body)?;
    if level >= Level::V0_3 {
        for (at, added) in binary::decode::<Vec<(usize, Added)>>(rest)? {
            let command = proposal.commands.get_mut(at);
            let set = command.and_then(|command| command.set(added));
            set.ok_or(binary::DecodeError::Invalid)?;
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
    use std::assert_matches;
    use std::collections::BTreeMap;

    use vivat_shared::attempt::{InputFile, InputOrigin, MapDigest, Outcome, PlanChunk};
    use vivat_shared::ids::{Epoch, WorkerEpoch, WorkerId};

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
    fn samples_are_written_only_when_all_masters_can_read_them() {
        let with = |sample| {
            let file = InputFile {
                path: "/in".to_owned(),
                display: "in".to_owned(),
                bytes: 1,
                origin: InputOrigin::FileSystem { modified_ns: 5 },
                header: Vec::new(),
                sample,
            };
            proposal(vec![Command::AppendPlan {
                attempt: "job-1.0.0.plan-0.1".parse().unwrap(),
                worker: WorkerEpoch {
                    worker: WorkerId(1),
                    epoch: Epoch(1),
                },
                chunk: 0,
                content: PlanChunk {
                    files: vec![file],
                    splits: Vec::new(),
                },
            }])
        };
        let sampled = with(Some(7));
        assert_eq!(decode(&encode(&sampled, Level::V0_4)).unwrap(), sampled);
        assert_eq!(
            encode(&sampled, Level::V0_3),
            encode(&with(None), Level::V0_3)
        );
    }

    #[test]
    fn program_that_knows_the_first_level_alone_refuses_the_next() {
        let bytes = encode(&proposal(Vec::new()), Level(1));
        assert!(binary::decode::<Proposal>(&bytes).is_err());
    }

    #[test]
    fn what_a_later_release_wrote_is_refused_with_the_version_that_reads_it() {
        let later = Level(Level::NEWEST.0 + 1);
        let bytes = encode(&proposal(Vec::new()), later);
        assert_matches!(decode(&bytes), Err(ProposalError::Newer { .. }));
        let raise = Command::RaiseLevel {
            term: 3,
            to: later,
            needs: "9.8.7".to_owned(),
        };
        let refused = decode(&encode(&proposal(vec![raise]), Level::NEWEST)).unwrap_err();
        assert!(refused.to_string().contains("vivat 9.8.7"), "{refused}");
    }

    fn mapped(digest: MapDigest) -> Command {
        Command::FinishAttempt {
            attempt: "job-1.0.0.map-0.1".parse().unwrap(),
            worker: WorkerEpoch {
                worker: WorkerId(1),
                epoch: Epoch(1),
            },
            outcome: Outcome::Mapped {
                segments: Vec::new(),
                digest,
                counters: BTreeMap::new(),
                skipped: Vec::new(),
                log: None,
            },
            run: Default::default(),
        }
    }

    #[test]
    fn added_fields_follow_the_proposal_and_are_left_out_at_older_levels() {
        let digests = [
            MapDigest::Deterministic,
            MapDigest::Unknown,
            MapDigest::Checksum(7),
        ];
        let told = proposal(digests.map(mapped).to_vec());
        let untold = proposal(vec![mapped(MapDigest::Unknown); 3]);
        assert_eq!(encode(&told, Level(1)), encode(&untold, Level(1)));
        let mut bytes = encode(&told, Level(2));
        assert!(bytes.ends_with(&[2, 0, 0, 1, 2, 0, 2, 7]), "{bytes:?}");
        assert_eq!(decode(&bytes).unwrap(), told);
        let commands: usize = told.commands.iter().map(Command::encoded_bytes).sum();
        assert!(bytes.len() <= encode(&proposal(Vec::new()), Level(2)).len() + commands);
        let position = bytes.len() - 4;
        bytes[position] = 3;
        assert_matches!(decode(&bytes), Err(ProposalError::Damaged(_)));
    }
}
