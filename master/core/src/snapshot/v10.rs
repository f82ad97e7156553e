//! Format 10: the state as in format 9, and a list of what was added since.
//!
//! ```text
//! format version (u32) | body as in format 9 | list of added fields (postcard)
//! ```
//!
//! A new field of the state has `#[serde(skip)]`, and a variant of [`Added`] here. It is listed
//! only where it does not have its default, so older snapshots of this format stay valid.

use std::borrow::Cow;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use vivat_shared::ids::JobId;

use super::v9;
use crate::state::{Job, Repeats, State};

pub(super) const VERSION: u32 = 10;

/// The value of an added field. Add new variants at the end.
#[derive(Serialize, Deserialize)]
enum Added<'s> {
    /// Of the job's current round.
    Repeats(JobId, Cow<'s, Repeats>),
    ReduceResets(JobId, u32),
}

/// Appends version and body to `bytes`.
pub(super) fn encode(state: &State, mut bytes: Vec<u8>) -> Vec<u8> {
    bytes.extend(VERSION.to_le_bytes());
    let added: Vec<Added<'_>> = state.jobs().flat_map(of_job).collect();
    postcard::to_extend(&added, v9::encode_body(state, bytes))
        .expect("the state is integers, strings, sequences of known length and enums")
}

fn of_job(job: &Job) -> impl Iterator<Item = Added<'_>> {
    let repeats = job.active().map(|active| &active.round().repeats);
    let repeats = repeats.filter(|repeats| **repeats != Repeats::default());
    let repeats = repeats.map(|repeats| Added::Repeats(job.id, Cow::Borrowed(repeats)));
    let resets = (job.reduce_resets > 0).then_some(Added::ReduceResets(job.id, job.reduce_resets));
    repeats.into_iter().chain(resets)
}

/// Decodes a body to the state and the bytes after it.
pub(super) fn decode(body: &[u8]) -> Result<(State, &[u8]), postcard::Error> {
    let (mut state, body) = v9::decode(body)?;
    let (added, rest) = postcard::take_from_bytes::<Vec<Added<'_>>>(body)?;
    for added in added {
        set(&mut state, added).ok_or(postcard::Error::DeserializeBadEncoding)?;
    }
    Ok((state, rest))
}

/// Sets an added field. Returns `None` if the state has no place for it.
fn set(state: &mut State, added: Added<'_>) -> Option<()> {
    match added {
        Added::Repeats(id, repeats) => {
            let job = Arc::make_mut(state.jobs.get_mut(&id)?);
            job.active_mut()?.round_mut().repeats = repeats.into_owned();
        }
        Added::ReduceResets(id, resets) => {
            Arc::make_mut(state.jobs.get_mut(&id)?).reduce_resets = resets;
        }
    }
    Some(())
}
