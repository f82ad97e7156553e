//! Pins the bytes that masters of 0.1.0 and 0.2.0 store and send, for each variant of each type.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use bytes::Bytes;
use openraft::EntryPayload;
use openraft::raft::{
    AppendEntriesRequest, SnapshotResponse, StreamAppendError, StreamAppendResult,
    TransferLeaderError, TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};

use super::{AppendResponse, Candidacy, Codec, decode, encode};
use crate::raft::types::{
    Entry, LogId, MemberNode, Membership, Payload, SnapshotMeta, StoredMembership, TypeConfig,
    Vote, committed_leader,
};

const VOTE: &[u8] = &[7, 1, 2, 1];
const OTHER_VOTE: &[u8] = &[8, 1, 3, 0];
const LOG_ID: &[u8] = &[7, 0xac, 2];
const OTHER_LOG_ID: &[u8] = &[6, 9];
const MEMBERSHIP: &[u8] = &[
    2, 1, 1, 2, 1, 2, 3, 1, 0, 1, b'h', 2, 1, 1, b'h', 3, 2, 1, b'h',
];
const NONE: &[u8] = &[0];
const SOME: &[u8] = &[1];

fn vote() -> Vote {
    Vote::new_committed(7, 2)
}

fn other_vote() -> Vote {
    Vote::new(8, 3)
}

fn log_id() -> LogId {
    LogId::new(committed_leader(7), 300)
}

fn other_log_id() -> LogId {
    LogId::new(committed_leader(6), 9)
}

/// Returns a membership in the middle of a change, with a learner.
fn membership() -> Membership {
    let node = |seat: u32| {
        let raft_address = "h".to_owned();
        (u64::from(seat) + 1, MemberNode { seat, raft_address })
    };
    let voters = vec![BTreeSet::from([1]), BTreeSet::from([1, 2])];
    Membership::new(voters, BTreeMap::from([0, 1, 2].map(node))).unwrap()
}

fn entry(payload: EntryPayload<Payload, Membership>) -> Entry {
    let log_id = log_id();
    Entry { log_id, payload }
}

fn meta() -> SnapshotMeta {
    SnapshotMeta {
        last_log_id: Some(log_id()),
        last_membership: StoredMembership::new(Some(other_log_id()), membership()),
    }
}

#[track_caller]
fn assert_bytes<T: Codec + Debug>(value: T, parts: &[&[u8]]) {
    let bytes = parts.concat();
    assert_eq!(encode(&value), bytes, "{value:?}");
    let decoded: T = decode(&bytes).unwrap();
    assert_eq!(format!("{decoded:?}"), format!("{value:?}"));
}

#[test]
fn records_have_the_bytes_of_former_releases() {
    assert_bytes(vote(), &[VOTE]);
    assert_bytes(other_vote(), &[OTHER_VOTE]);
    assert_bytes(log_id(), &[LOG_ID]);
    assert_bytes(entry(EntryPayload::Blank), &[LOG_ID, &[0]]);
    let proposal = EntryPayload::Normal(Payload(Bytes::from_static(b"abc")));
    assert_bytes(entry(proposal), &[LOG_ID, &[1, 3], b"abc"]);
    let members = EntryPayload::Membership(membership());
    assert_bytes(entry(members), &[LOG_ID, &[2], MEMBERSHIP]);
    let parts = [SOME, LOG_ID, SOME, OTHER_LOG_ID, MEMBERSHIP, &[0]];
    assert_bytes(meta(), &parts);
    assert_bytes(SnapshotMeta::default(), &[NONE, NONE, &[0, 0, 0]]);
}

#[test]
fn appends_have_the_bytes_of_former_releases() {
    let request = AppendEntriesRequest::<TypeConfig> {
        vote: vote(),
        prev_log_id: Some(other_log_id()),
        entries: vec![entry(EntryPayload::Blank)],
        leader_commit: None,
    };
    let parts = [VOTE, SOME, OTHER_LOG_ID, &[1], LOG_ID, &[0], NONE];
    assert_bytes(request, &parts);

    assert_bytes(AppendResponse::from(Ok(Some(log_id()))), &[&[0]]);
    let partial = AppendResponse::AppendedUpTo(Some(log_id().to_layout()));
    assert_bytes(partial, &[&[1], SOME, LOG_ID]);
    let refusal = |error| AppendResponse::from(Err(error));
    assert_bytes(refusal(StreamAppendError::Conflict(log_id())), &[&[2]]);
    assert_bytes(
        refusal(StreamAppendError::HigherVote(vote())),
        &[&[3], VOTE],
    );

    let streamed = assert_bytes::<StreamAppendResult<TypeConfig>>;
    streamed(Ok(Some(log_id())), &[&[0], SOME, LOG_ID]);
    let conflict = StreamAppendError::Conflict(log_id());
    streamed(Err(conflict), &[&[1, 0], LOG_ID]);
    streamed(Err(StreamAppendError::HigherVote(vote())), &[&[1, 1], VOTE]);
}

#[test]
fn elections_have_the_bytes_of_former_releases() {
    let mut request = VoteRequest::<TypeConfig>::new(other_vote(), Some(log_id()));
    assert_bytes(
        Candidacy::from(request.clone()),
        &[OTHER_VOTE, SOME, LOG_ID, &[0]],
    );
    request.leadership_transfer_from = Some(vote());
    assert_bytes(Candidacy::from(request), &[OTHER_VOTE, SOME, LOG_ID, &[1]]);
    let response = VoteResponse::<TypeConfig>::new(other_vote(), None, true);
    assert_bytes(response, &[OTHER_VOTE, &[1], NONE]);
}

#[test]
fn hand_over_overrides_only_the_lease_of_the_term_before_the_candidates() {
    let handed_over_by = |flag: u8, own: Vote| {
        let candidacy: Candidacy = decode(&[OTHER_VOTE, NONE, &[flag]].concat()).unwrap();
        candidacy.into_request(own).leadership_transfer_from
    };
    assert_eq!(handed_over_by(1, vote()), Some(vote()));
    assert_eq!(handed_over_by(0, vote()), None);
    assert_eq!(handed_over_by(1, Vote::new_committed(6, 2)), None);
    assert_eq!(handed_over_by(1, Vote::new_committed(8, 1)), None);
    assert_eq!(handed_over_by(1, Vote::new(7, 2)), None);
}

#[test]
fn snapshots_are_sent_with_the_bytes_of_former_releases() {
    assert_bytes((vote(), meta()), &[VOTE, &encode(&meta())]);
    assert_bytes(SnapshotResponse::<TypeConfig>::new(vote()), &[VOTE]);
}

#[test]
fn hand_overs_have_the_bytes_of_former_releases() {
    let request = TransferLeaderRequest::<TypeConfig>::new(vote(), 3, Some(log_id()));
    assert_bytes(request, &[VOTE, &[3], SOME, LOG_ID]);

    let answered = assert_bytes::<TransferLeaderResponse<TypeConfig>>;
    answered(Ok(()), &[&[0]]);
    let changed = TransferLeaderError::VoteChanged {
        expected: vote(),
        actual: other_vote(),
    };
    answered(Err(changed), &[&[1, 0], VOTE, OTHER_VOTE]);
    let behind = TransferLeaderError::LogNotFlushed {
        expected: Some(log_id()),
        actual: None,
    };
    answered(Err(behind), &[&[1, 1], SOME, LOG_ID, NONE]);
}

#[test]
fn what_no_master_writes_is_refused() {
    let for_nobody = decode::<Vote>(&[7, 0, 1]).unwrap_err();
    assert_eq!(for_nobody.to_string(), "a vote names no master");
    let voter_without_address = [LOG_ID, &[2, 1, 1, 5, 0]].concat();
    assert!(decode::<Entry>(&voter_without_address).is_err());
}
