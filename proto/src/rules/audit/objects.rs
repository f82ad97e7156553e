//! Picks the fields of each request and response that the audit log may show.
//!
//! A field appears only if it is named here. Never name a secret or its hash, a stored value, or a
//! job's parameters, inputs, key or command line. A job's name is left out too: it is free text.

use vivat_shared::ids::{DatasetId, JobId, Seat, WorkerId};
use vivat_shared::joining::{Digest, TokenId};

use super::object::{Messages, Object};
use crate::v1;
use crate::v1::job_spec::Output;
use crate::v1::mark_temporary_request::What;

pub(super) fn submit_job(call: Messages<'_>) -> Option<Object> {
    let request: v1::SubmitJobRequest = call.decode_request()?;
    let response: Option<v1::SubmitJobResponse> = call.decode_response();
    let object = response.map_or_else(Object::default, |response| {
        Object::from_id(JobId(response.job)).with("created", response.created)
    });
    Some(with_output(object, request.spec.unwrap_or_default()))
}

/// Adds where a job writes, because it may replace what is there.
fn with_output(object: Object, spec: v1::JobSpec) -> Object {
    let output = spec.output.and_then(|output| match output {
        Output::OutputDirectory(location) => Some(location.path),
        Output::OutputDataset(dataset) => dataset.name.map(|name| format!("vivat://{name}")),
        Output::OutputObjects(url) => Some(url),
    });
    object
        .with_optional("output", output)
        .with("overwrite", spec.overwrite)
}

pub(super) fn cancel_job(call: Messages<'_>) -> Option<Object> {
    let request: v1::CancelJobRequest = call.decode_request()?;
    Some(Object::from_id(JobId(request.job)))
}

pub(super) fn retry_job(call: Messages<'_>) -> Option<Object> {
    let request: v1::RetryJobRequest = call.decode_request()?;
    Some(Object::from_id(JobId(request.job)))
}

pub(super) fn share_job(call: Messages<'_>) -> Option<Object> {
    let request: v1::ShareJobRequest = call.decode_request()?;
    let object = Object::from_id(JobId(request.job))
        .with("shared_with", request.shared_with.join(","))
        .with("may_change", request.may_change.join(","));
    Some(object)
}

pub(super) fn put_schedule(call: Messages<'_>) -> Option<Object> {
    let request: v1::PutScheduleRequest = call.decode_request()?;
    let object = Object::from_name(&request.name);
    Some(with_output(object, request.job.unwrap_or_default()))
}

pub(super) fn pause_schedule(call: Messages<'_>) -> Option<Object> {
    let request: v1::PauseScheduleRequest = call.decode_request()?;
    Some(Object::from_name(&request.name))
}

pub(super) fn resume_schedule(call: Messages<'_>) -> Option<Object> {
    let request: v1::ResumeScheduleRequest = call.decode_request()?;
    Some(Object::from_name(&request.name))
}

pub(super) fn run_schedule(call: Messages<'_>) -> Option<Object> {
    let request: v1::RunScheduleRequest = call.decode_request()?;
    let response: Option<v1::RunScheduleResponse> = call.decode_response();
    let job = response.map(|response| JobId(response.job));
    Some(Object::from_name(&request.name).with_id(job))
}

pub(super) fn dismiss_gaps(call: Messages<'_>) -> Option<Object> {
    let request: v1::DismissGapsRequest = call.decode_request()?;
    Some(Object::from_name(&request.name))
}

pub(super) fn remove_schedule(call: Messages<'_>) -> Option<Object> {
    let request: v1::RemoveScheduleRequest = call.decode_request()?;
    Some(Object::from_name(&request.name))
}

pub(super) fn transfer_leader(call: Messages<'_>) -> Option<Object> {
    let request: v1::TransferLeaderRequest = call.decode_request()?;
    let response: Option<v1::TransferLeaderResponse> = call.decode_response();
    let seat = response.map(|response| response.leader_seat);
    Some(Object::default().with_id(seat.or(request.to_seat).map(Seat)))
}

pub(super) fn drain_worker(call: Messages<'_>) -> Option<Object> {
    let request: v1::DrainWorkerRequest = call.decode_request()?;
    let object = Object::from_id(WorkerId(request.worker)).with("draining", request.draining);
    Some(object)
}

pub(super) fn remove_worker(call: Messages<'_>) -> Option<Object> {
    let request: v1::RemoveWorkerRequest = call.decode_request()?;
    let object = match request.worker {
        0 => Object::from_name(&request.name),
        worker => Object::from_id(WorkerId(worker)),
    };
    Some(object.with("with_blocks", request.with_blocks))
}

pub(super) fn replace_master(call: Messages<'_>) -> Option<Object> {
    let request: v1::ReplaceMasterRequest = call.decode_request()?;
    let object = Object::from_id(Seat(request.seat)).with("raft_address", request.raft_address);
    Some(object)
}

pub(super) fn cancel_replacement(call: Messages<'_>) -> Option<Object> {
    let request: v1::CancelReplacementRequest = call.decode_request()?;
    Some(Object::from_id(Seat(request.seat)))
}

pub(super) fn add_master(call: Messages<'_>) -> Option<Object> {
    let request: v1::AddMasterRequest = call.decode_request()?;
    let object = Object::from_id(Seat(request.seat)).with("raft_address", request.raft_address);
    Some(object)
}

pub(super) fn remove_master(call: Messages<'_>) -> Option<Object> {
    let request: v1::RemoveMasterRequest = call.decode_request()?;
    Some(Object::from_id(Seat(request.seat)))
}

/// A backup changes nothing. It has a line because it hands out the state of all users.
pub(super) fn save_snapshot(_call: Messages<'_>) -> Option<Object> {
    Some(Object::default())
}

pub(super) fn open_dataset(call: Messages<'_>) -> Option<Object> {
    let request: v1::OpenDatasetRequest = call.decode_request()?;
    let response: Option<v1::OpenDatasetResponse> = call.decode_response();
    let object = Object::from_name(&request.name)
        .with_id(response.map(|response| DatasetId(response.dataset)))
        .with("overwrite", request.overwrite);
    Some(object)
}

pub(super) fn append_blocks(call: Messages<'_>) -> Option<Object> {
    let request: v1::AppendBlocksRequest = call.decode_request()?;
    Some(Object::from_id(DatasetId(request.dataset)))
}

pub(super) fn seal_dataset(call: Messages<'_>) -> Option<Object> {
    let request: v1::SealDatasetRequest = call.decode_request()?;
    let object = Object::from_id(DatasetId(request.dataset))
        .with("bytes", request.bytes)
        .with("overwrite", request.overwrite);
    Some(object)
}

pub(super) fn abandon_dataset(call: Messages<'_>) -> Option<Object> {
    let request: v1::AbandonDatasetRequest = call.decode_request()?;
    Some(Object::from_id(DatasetId(request.dataset)))
}

pub(super) fn remove_dataset(call: Messages<'_>) -> Option<Object> {
    let request: v1::RemoveDatasetRequest = call.decode_request()?;
    Some(Object::from_name(&request.name).with_id(Some(DatasetId(request.dataset))))
}

pub(super) fn mark_temporary(call: Messages<'_>) -> Option<Object> {
    let request: v1::MarkTemporaryRequest = call.decode_request()?;
    Some(match request.what? {
        What::Upload(dataset) => Object::from_id(DatasetId(dataset)).with("temporary", true),
        What::FetchedJob(job) => Object::from_id(JobId(job)).with("temporary", true),
        What::KeptJob(job) => Object::from_id(JobId(job)).with("temporary", false),
    })
}

pub(super) fn share_dataset(call: Messages<'_>) -> Option<Object> {
    let request: v1::ShareDatasetRequest = call.decode_request()?;
    let object = Object::from_name(&request.name)
        .with("shared_with", request.shared_with.join(","))
        .with("may_change", request.may_change.join(","));
    Some(object)
}

pub(super) fn remove_forgotten(call: Messages<'_>) -> Option<Object> {
    let request: v1::RemoveForgottenRequest = call.decode_request()?;
    Some(Object::default().with("until", DatasetId(request.until)))
}

pub(super) fn put_value(call: Messages<'_>) -> Option<Object> {
    let request: v1::PutValueRequest = call.decode_request()?;
    let response: Option<v1::PutValueResponse> = call.decode_response();
    let version = response.map(|response| response.version);
    Some(Object::from_name(&request.name).with_optional("version", version))
}

pub(super) fn remove_value(call: Messages<'_>) -> Option<Object> {
    let request: v1::RemoveValueRequest = call.decode_request()?;
    Some(Object::from_name(&request.name))
}

pub(super) fn register_worker(call: Messages<'_>) -> Option<Object> {
    let request: v1::RegisterWorkerRequest = call.decode_request()?;
    let response: Option<v1::RegisterWorkerResponse> = call.decode_response();
    let worker = response.and_then(|response| response.worker);
    let object = worker.map_or_else(Object::default, |worker| {
        Object::from_id(WorkerId(worker.worker)).with("epoch", worker.epoch)
    });
    Some(object.with("address", request.address))
}

pub(super) fn join_cluster(call: Messages<'_>) -> Option<Object> {
    let request: v1::JoinClusterRequest = call.decode_request()?;
    let object =
        Object::from_name(&request.applicant?.identity).with_id(Some(TokenId(request.token)));
    Some(object)
}

pub(super) fn join_party(call: Messages<'_>) -> Option<Object> {
    let request: v1::JoinPartyRequest = call.decode_request()?;
    Some(Object::from_name(&request.applicant?.identity))
}

pub(super) fn renew_certificate(call: Messages<'_>) -> Option<Object> {
    let request: v1::RenewCertificateRequest = call.decode_request()?;
    Some(Object::from_name(&request.applicant?.identity))
}

pub(super) fn create_token(call: Messages<'_>) -> Option<Object> {
    let request: v1::CreateTokenRequest = call.decode_request()?;
    let response: Option<v1::CreateTokenResponse> = call.decode_response();
    let object = Object::from_name(&request.name)
        .with_id(response.map(|response| TokenId(response.token)))
        .with("role", request.role)
        .with("uses", request.uses)
        .with("ttl_ms", request.ttl_ms);
    Some(object)
}

pub(super) fn revoke_token(call: Messages<'_>) -> Option<Object> {
    let request: v1::RevokeTokenRequest = call.decode_request()?;
    Some(Object::from_id(TokenId(request.token)))
}

pub(super) fn set_party(call: Messages<'_>) -> Option<Object> {
    let request: v1::SetPartyRequest = call.decode_request()?;
    let invited = request.party.map(|party| party.invited.join(","));
    let object = Object::default()
        .with("enabled", invited.is_some())
        .with_optional("invited", invited);
    Some(object)
}

pub(super) fn shut_out_member(call: Messages<'_>) -> Option<Object> {
    let request: v1::ShutOutMemberRequest = call.decode_request()?;
    Some(Object::from_name(&request.member).with("shut_out", request.shut_out))
}

pub(super) fn revoke_key(call: Messages<'_>) -> Option<Object> {
    let request: v1::RevokeKeyRequest = call.decode_request()?;
    let public_key = <[u8; 32]>::try_from(&request.key[..]).ok();
    let object = Object::from_name(&request.member)
        .with_id(public_key.map(Digest))
        .with("revoked", request.revoked);
    Some(object)
}

/// The default limits have no name. An empty limit stays as it was.
pub(super) fn set_limits(call: Messages<'_>) -> Option<Object> {
    let request: v1::SetLimitsRequest = call.decode_request()?;
    let changed = |limit: String| (!limit.is_empty()).then_some(limit);
    let object = Object::from_name(&request.owner)
        .with_optional("default", request.owner.is_empty().then_some(true))
        .with_optional("slots", changed(request.slots))
        .with_optional("disk", changed(request.disk));
    Some(object)
}
