//! Format 9: the state as in format 8, and what was added after it.
//!
//! ```text
//! format version (u32) | first version of vivat that reads it | state as in format 8 | added
//! ```
//!
//! Everything after the format version is postcard. Later formats keep the vivat version in this
//! place, so that a program that can't read them can name the version that can.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use vivat_shared::binary;
use vivat_shared::caller::Principal;
use vivat_shared::ids::{JobId, WorkerId};
use vivat_shared::submission::Submission;

use super::v8;
use crate::level::Level;
use crate::state::{Credit, MemberKey, Shares, State};

pub(super) const VERSION: u32 = 9;

/// What was added to the state since format 8.
#[derive(Serialize, Deserialize)]
struct Added {
    level: Level,
    submissions: BTreeMap<JobId, Arc<Submission>>,
    member_keys: BTreeMap<Principal, Vec<MemberKey>>,
    stopped: BTreeSet<WorkerId>,
    shares: Shares,
    credits: BTreeMap<Principal, Credit>,
}

/// Appends version and body to `bytes`.
pub(super) fn encode(state: &State, mut bytes: Vec<u8>) -> Vec<u8> {
    bytes.extend(VERSION.to_le_bytes());
    encode_body(state, bytes)
}

/// Appends the body to `bytes`.
pub(super) fn encode_body(state: &State, mut bytes: Vec<u8>) -> Vec<u8> {
    let added = Added {
        level: state.level,
        submissions: state.submissions.clone(),
        member_keys: state.admission.member_keys(),
        stopped: state.stopped.clone(),
        shares: state.shares.clone(),
        credits: state.admission.credits(),
    };
    postcard::to_extend(&(state.level.needs(), state, added), &mut bytes)
        .expect("the state is integers, strings, sequences of known length and enums");
    bytes
}

/// Returns the first version of vivat that reads a body.
pub(super) fn needs(body: &[u8]) -> Option<&str> {
    let (needs, _) = binary::decode_prefix::<&str>(body).ok()?;
    Some(needs).filter(|needs| needs.len() < 32 && !needs.chars().any(char::is_control))
}

/// Decodes a body to the state and the bytes after it.
pub(super) fn decode(body: &[u8]) -> Result<(State, &[u8]), binary::DecodeError> {
    let (_needs, body) = binary::decode_prefix::<&str>(body)?;
    let (mut state, body) = v8::decode(body)?;
    let (added, rest) = binary::decode_prefix::<Added>(body)?;
    state.level = added.level;
    state.submissions = added.submissions;
    state.admission.set_member_keys(added.member_keys);
    state.stopped = added.stopped;
    state.shares = added.shares;
    state.admission.set_credits(&added.credits);
    Ok((state, rest))
}
