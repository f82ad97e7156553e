//! The messages between a worker and its query processes. Both are the same binary, so the
//! encoding has no version.

use std::collections::BTreeMap;
use std::io::{self, IoSlice, IoSliceMut, Read, Write};
use std::mem::MaybeUninit;
use std::num::NonZeroUsize;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::Duration;

use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use vivat_engine::{PlanReport, ResultKind, SegmentCompression, Target};
use vivat_shared::attempt::{Counters, InputFile, PartOutput};
use vivat_shared::binary;
use vivat_shared::cause::FailureCause;
use vivat_shared::details::Details;
use vivat_shared::job::InputFormat;
use vivat_shared::stage::{PlanBasis, ReplanReason};

use crate::stored::SampledFile;
use crate::task::monitor::Activity;
use crate::task::program::Definition;

/// One attempt.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Order {
    pub(super) definition: Definition,
    pub(super) format: InputFormat,
    pub(super) parameters: BTreeMap<String, String>,
    pub(super) scratch: PathBuf,
    pub(super) memory_bytes: usize,
    pub(super) skipped_max: u64,
    pub(super) work: Work,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct SentInput {
    pub(super) display: String,
    pub(super) files: Vec<(SampledFile, Option<ResultKind>)>,
}

/// The fields of a `PlanTask` or a `StageTask`.
#[derive(Debug, Serialize, Deserialize)]
#[expect(clippy::large_enum_variant, reason = "an attempt has only one")]
pub(super) enum Work {
    Plan {
        inputs: Vec<SentInput>,
        split_bytes: u64,
        basis: PlanBasis,
        threads: NonZeroUsize,
        reasons: Vec<ReplanReason>,
        details: Details,
        target: Target,
        surveys: BTreeMap<u64, Vec<InputFile>>,
        may_survey: bool,
    },
    Stage {
        plan: Vec<u8>,
        stage: u32,
        task: u32,
        tasks: u32,
        written: BTreeMap<u32, Vec<InputFile>>,
        compression: SegmentCompression,
    },
}

/// What a query process says during an attempt.
#[derive(Debug, Serialize, Deserialize)]
#[expect(clippy::large_enum_variant, reason = "events are sent, not stored")]
pub(super) enum Event {
    /// It needs a socket for requests. The worker makes it, so that no command can inherit its end.
    Connect,
    /// This many bytes of the task's part follow.
    Output(usize),
    /// What is to blame if it is killed now.
    Busy(Activity),
    /// It has read this many more rows.
    Rows(u64),
    /// Its status has changed.
    Status(Option<String>),
    /// The attempt has ended, after this much CPU time.
    Ended(Result<Ending, Failure>, Duration),
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Ending {
    Planned(PlanReport),
    Done {
        output: PartOutput,
        counters: Counters,
        details: Details,
    },
    Outdated(ReplanReason),
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Failure {
    /// The worker could not read this input, and has kept the error under this text.
    Input {
        display: String,
        detail: String,
    },
    OutOfMemory(FailureCause),
    Other(FailureCause),
}

pub(super) fn send(mut socket: &UnixStream, message: &impl Serialize) -> io::Result<()> {
    let encoded = postcard::to_vec(message).map_err(io::Error::other)?;
    socket.write_all(&[&encoded.len().to_ne_bytes(), encoded.as_slice()].concat())
}

pub(super) fn receive<T: DeserializeOwned>(mut socket: &UnixStream) -> io::Result<T> {
    let mut length = [0; size_of::<usize>()];
    socket.read_exact(&mut length)?;
    let mut encoded = vec![0; usize::from_ne_bytes(length)];
    socket.read_exact(&mut encoded)?;
    binary::decode(&encoded).map_err(io::Error::other)
}

/// Sends an open file or socket.
pub(super) fn send_descriptor(over: &UnixStream, open: impl AsFd) -> io::Result<()> {
    let descriptors = [open.as_fd()];
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    control.push(SendAncillaryMessage::ScmRights(&descriptors));
    rustix::io::retry_on_intr(|| {
        rustix::net::sendmsg(
            over,
            &[IoSlice::new(&[0])],
            &mut control,
            SendFlags::empty(),
        )
    })?;
    Ok(())
}

pub(super) fn receive_descriptor(over: &UnixStream) -> io::Result<OwnedFd> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    rustix::io::retry_on_intr(|| {
        rustix::net::recvmsg(
            over,
            &mut [IoSliceMut::new(&mut [0])],
            &mut control,
            RecvFlags::empty(),
        )
    })?;
    let received = control.drain().find_map(|message| match message {
        RecvAncillaryMessage::ScmRights(mut descriptors) => descriptors.next(),
        _ => None,
    });
    received.ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
}
