//! Format 10: the state as in format 9, and a list of what was added since.
//!
//! ```text
//! format version (u32) | body as in format 9 | list of added fields (postcard)
//! ```
//!
//! A new field of the state has `#[serde(skip)]`, and a variant of [`Added`] here. It is listed
//! only where it does not have its default, so older snapshots of this format stay valid.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use vivat_shared::attempt::InputFile;
use vivat_shared::binary;
use vivat_shared::ids::{DatasetId, JobId, TaskId, WorkerId};
use vivat_shared::passed_over::PassedOver;
use vivat_shared::plan::{samples, set_samples};
use vivat_shared::run_time::RunTime;
use vivat_shared::secrets::Announcement;
use vivat_shared::stage::{PlanIdentity, StageOutline};
use vivat_shared::timeline::KillReason;
use vivat_shared::view::RoundView;

use super::v9;
use crate::state::clock::ClockMarks;
use crate::state::credit::SlotEnds;
use crate::state::open_rounds::EarlyStage;
use crate::state::outages::Outages;
use crate::state::secrets::AnnouncedSecrets;
use crate::state::timeline::{Span, SpanEnd};
use crate::state::times::RunTimes;
use crate::state::{
    HealthRecords, Job, KeptKeys, KeptStages, Lifetime, Memory, Opinions, OwnerLimits, Repeats,
    Reported, Reuse, Round, Schedules, Stages, State, StoreWait,
};

pub(super) const VERSION: u32 = 10;

/// The value of an added field. Add new variants at the end.
#[derive(Serialize, Deserialize)]
enum Added<'s> {
    /// Of the job's current round.
    Repeats(JobId, Cow<'s, Repeats>),
    ReduceResets(JobId, u32),
    Reuse(JobId, Cow<'s, Reuse>),
    /// Of the job's current round.
    RanOn(JobId, Cow<'s, BTreeMap<u32, WorkerId>>),
    /// Of the job's skipped record at this position.
    PassedOver(JobId, usize, PassedOver),
    Stages(JobId, Cow<'s, Stages>),
    RunTimes(JobId, Cow<'s, RunTimes>),
    MishapTimes(JobId, Vec<RunTime>),
    /// Of all rows of finished rounds.
    RowTimes(Vec<RunTime>),
    TaskInputs(Cow<'s, VecDeque<(TaskId, String)>>),
    Clock(Cow<'s, ClockMarks>),
    /// Of the files of the job's current round. Only entries of level 3 bring them.
    Samples(JobId, Vec<Option<u32>>),
    /// The same for the round that is kept for a retry.
    KeptSamples(JobId, Vec<Option<u32>>),
    Outages(Cow<'s, Outages>),
    Outline(JobId, Arc<[StageOutline]>),
    SlotEnds(WorkerId, Cow<'s, SlotEnds>),
    StoppedStage(JobId, RoundView),
    Lifetime(DatasetId, Lifetime),
    ResultLifetime(JobId, Lifetime),
    KeptUploads(JobId, Cow<'s, BTreeSet<DatasetId>>),
    Reported(JobId, Cow<'s, Reported>),
    /// Of the killed attempts of the job's current round.
    MishapReasons(JobId, Vec<Option<KillReason>>),
    /// Of the killed attempts of all finished rounds.
    RowReasons(Vec<Option<KillReason>>),
    /// Of the job's stages, which precede it.
    PlanIdentity(JobId, Cow<'s, PlanIdentity>),
    KeptStages(JobId, Cow<'s, KeptStages>),
    /// With the workers that have announced them, and the sequence number of each.
    Secrets(Arc<Announcement>, Vec<(WorkerId, u64)>),
    Health(Cow<'s, HealthRecords>),
    Opinions(JobId, Cow<'s, Opinions>),
    StoreWait(JobId, Cow<'s, StoreWait>),
    CutOffRunner(JobId, WorkerId),
    UpgradedAt(u64),
    KeptKeys(Cow<'s, KeptKeys>),
    Schedules(Cow<'s, Schedules>),
    OwnerLimits(Cow<'s, OwnerLimits>),
    /// Of the schedule with this name, which precedes it.
    ScheduleMemory(Cow<'s, str>, Cow<'s, Memory>),
    /// Of the job's stages, which precede it. So does the next one.
    LastEarlyRound(JobId, u32),
    EarlyStage(JobId, Box<WholeEarlyStage<'s>>),
    RestoredIndex(u64),
}

/// An early stage, with the fields that the encodings of its parts skip.
#[derive(Serialize, Deserialize)]
struct WholeEarlyStage<'s> {
    stage: Cow<'s, EarlyStage>,
    repeats: Cow<'s, Repeats>,
    times: Vec<RunTime>,
    reasons: Vec<Option<KillReason>>,
}

impl<'s> WholeEarlyStage<'s> {
    fn new(stage: &'s EarlyStage) -> Self {
        Self {
            stage: Cow::Borrowed(stage),
            repeats: Cow::Borrowed(&stage.round.repeats),
            times: times(stage.mishaps.iter()).unwrap_or_default(),
            reasons: reasons(stage.mishaps.iter()).unwrap_or_default(),
        }
    }

    fn into_stage(self) -> Option<EarlyStage> {
        let mut stage = self.stage.into_owned();
        stage.round.repeats = self.repeats.into_owned();
        set_times(stage.mishaps.iter_mut(), self.times)?;
        set_reasons(stage.mishaps.iter_mut(), self.reasons)?;
        Some(stage)
    }
}

/// Appends version and body to `bytes`.
pub(super) fn encode(state: &State, mut bytes: Vec<u8>) -> Vec<u8> {
    bytes.extend(VERSION.to_le_bytes());
    let mut added: Vec<Added<'_>> = state.jobs().flat_map(of_job).collect();
    let timeline = &state.timeline;
    added.extend(times(timeline.all_rows()).map(Added::RowTimes));
    added.extend(reasons(timeline.all_rows()).map(Added::RowReasons));
    if !timeline.inputs.is_empty() {
        added.push(Added::TaskInputs(Cow::Borrowed(&timeline.inputs)));
    }
    if timeline.clock != ClockMarks::default() {
        added.push(Added::Clock(Cow::Borrowed(&timeline.clock)));
    }
    if timeline.outages != Outages::default() {
        added.push(Added::Outages(Cow::Borrowed(&timeline.outages)));
    }
    for worker in state
        .workers()
        .filter(|worker| worker.slot_ends != SlotEnds::default())
    {
        added.push(Added::SlotEnds(worker.id, Cow::Borrowed(&worker.slot_ends)));
    }
    for dataset in state.directory.iter() {
        if dataset.lifetime != Lifetime::Permanent {
            added.push(Added::Lifetime(dataset.id, dataset.lifetime));
        }
    }
    added.extend(secrets(state));
    added.extend((state.upgraded_at_ms > 0).then_some(Added::UpgradedAt(state.upgraded_at_ms)));
    if state.health != HealthRecords::default() {
        added.push(Added::Health(Cow::Borrowed(&state.health)));
    }
    if state.kept_keys != KeptKeys::default() {
        added.push(Added::KeptKeys(Cow::Borrowed(&state.kept_keys)));
    }
    if state.schedules != Schedules::default() {
        added.push(Added::Schedules(Cow::Borrowed(&state.schedules)));
    }
    for schedule in state.schedules.iter() {
        if schedule.memory != Memory::default() {
            let name = Cow::from(&schedule.spec.name);
            added.push(Added::ScheduleMemory(name, Cow::Borrowed(&schedule.memory)));
        }
    }
    if state.owner_limits != OwnerLimits::default() {
        added.push(Added::OwnerLimits(Cow::Borrowed(&state.owner_limits)));
    }
    added.extend((state.restored_index > 0).then_some(Added::RestoredIndex(state.restored_index)));
    let mut bytes = v9::encode_body(state, bytes);
    postcard::to_extend(&added, &mut bytes)
        .expect("the state is integers, strings, sequences of known length and enums");
    bytes
}

/// Returns each distinct list of secrets once.
fn secrets(state: &State) -> impl Iterator<Item = Added<'_>> {
    state
        .workers_by_secrets()
        .into_iter()
        .map(|(list, workers)| {
            let sequences = workers
                .iter()
                .map(|worker| (worker.id, worker.secrets.sequence));
            Added::Secrets(list.clone(), sequences.collect())
        })
}

fn set_secrets(
    state: &mut State,
    list: &Arc<Announcement>,
    workers: Vec<(WorkerId, u64)>,
) -> Option<()> {
    for (id, sequence) in workers {
        state.worker_mut(id)?.secrets = AnnouncedSecrets {
            sequence,
            list: list.clone(),
        };
    }
    Some(())
}

/// Returns the times of rows, unless none was measured.
fn times<'s>(rows: impl Iterator<Item = &'s Span>) -> Option<Vec<RunTime>> {
    let times: Vec<RunTime> = rows.map(|row| row.time).collect();
    times.iter().any(|time| time.is_measured()).then_some(times)
}

fn set_times<'s>(mut rows: impl Iterator<Item = &'s mut Span>, times: Vec<RunTime>) -> Option<()> {
    for time in times {
        rows.next()?.time = time;
    }
    Some(())
}

/// Returns the reasons of the killed attempts among rows, unless none is known.
fn reasons<'s>(rows: impl Iterator<Item = &'s Span>) -> Option<Vec<Option<KillReason>>> {
    let reasons: Vec<_> = rows
        .filter(|row| row.end.is_killed())
        .map(|row| row.end.kill_reason())
        .collect();
    reasons.iter().any(Option::is_some).then_some(reasons)
}

fn set_reasons<'s>(
    mut rows: impl Iterator<Item = &'s mut Span>,
    reasons: Vec<Option<KillReason>>,
) -> Option<()> {
    for reason in reasons {
        rows.find(|row| row.end.is_killed())?.end = SpanEnd::Killed { reason };
    }
    Some(())
}

fn files(round: &Round) -> impl Iterator<Item = &InputFile> {
    let drafted = round.drafts.values().flat_map(|draft| &draft.files);
    drafted.chain(round.plan.iter().flat_map(|plan| &plan.files))
}

fn files_mut(round: &mut Round) -> impl Iterator<Item = &mut InputFile> {
    let drafted = round.drafts.values_mut().flat_map(|draft| &mut draft.files);
    drafted.chain(
        round
            .plan
            .iter_mut()
            .flat_map(|plan| &mut Arc::make_mut(plan).files),
    )
}

fn of_stages(id: JobId, stages: &Stages) -> Vec<Added<'_>> {
    if *stages == Stages::default() {
        return Vec::new();
    }
    let mut added = vec![Added::Stages(id, Cow::Borrowed(stages))];
    if let Some(identity) = &stages.identity {
        added.push(Added::PlanIdentity(id, Cow::Borrowed(identity)));
    }
    if stages.last_early_round > 0 {
        added.push(Added::LastEarlyRound(id, stages.last_early_round));
    }
    let early = stages.early.iter().map(WholeEarlyStage::new);
    added.extend(early.map(|stage| Added::EarlyStage(id, Box::new(stage))));
    added
}

fn of_job(job: &Job) -> Vec<Added<'_>> {
    let (id, mut added) = (job.id, Vec::new());
    if let Some(round) = job.active().map(|active| active.round()) {
        if round.repeats != Repeats::default() {
            added.push(Added::Repeats(id, Cow::Borrowed(&round.repeats)));
        }
        added.extend(samples(files(round)).map(|samples| Added::Samples(id, samples)));
        if !round.ran_on.is_empty() {
            added.push(Added::RanOn(id, Cow::Borrowed(&round.ran_on)));
        }
    }
    added.extend(
        job.active()
            .into_iter()
            .flat_map(|active| of_stages(id, &active.stages)),
    );
    if job.kept_stages != KeptStages::default() {
        added.push(Added::KeptStages(id, Cow::Borrowed(&job.kept_stages)));
    }
    if let Some(active) = job.active() {
        if active.run_times != RunTimes::default() {
            added.push(Added::RunTimes(id, Cow::Borrowed(&active.run_times)));
        }
        added.extend(times(active.mishaps.iter()).map(|times| Added::MishapTimes(id, times)));
        added.extend(reasons(active.mishaps.iter()).map(|all| Added::MishapReasons(id, all)));
        if active.opinions != Opinions::default() {
            added.push(Added::Opinions(id, Cow::Borrowed(&active.opinions)));
        }
        added.extend(
            active
                .unreadable_runner
                .map(|worker| Added::CutOffRunner(id, worker)),
        );
        if let Some(wait) = &active.store_wait {
            added.push(Added::StoreWait(id, Cow::Borrowed(wait)));
        }
    }
    if job.reported != Reported::default() {
        added.push(Added::Reported(id, Cow::Borrowed(&job.reported)));
    }
    if !job.outline.is_empty() {
        added.push(Added::Outline(id, job.outline.clone()));
    }
    added.extend(
        job.stopped_stage
            .clone()
            .map(|stage| Added::StoppedStage(id, stage)),
    );
    if job.result_lifetime != Lifetime::Permanent {
        added.push(Added::ResultLifetime(id, job.result_lifetime));
    }
    if let Some(resume) = job.resume().filter(|resume| !resume.uploads.is_empty()) {
        added.push(Added::KeptUploads(id, Cow::Borrowed(&resume.uploads)));
    }
    if job.reduce_resets > 0 {
        added.push(Added::ReduceResets(id, job.reduce_resets));
    }
    if job.reuse != Reuse::default() {
        added.push(Added::Reuse(id, Cow::Borrowed(&job.reuse)));
    }
    if let Some(kept) = &job.reuse.kept {
        added.extend(samples(files(&kept.round)).map(|samples| Added::KeptSamples(id, samples)));
    }
    let reasons = job.skipped.iter().map(|record| record.passed_over);
    let reasons = reasons.enumerate();
    added.extend(reasons.filter_map(|(at, reason)| Some(Added::PassedOver(id, at, reason?))));
    added
}

/// Decodes a body to the state and the bytes after it.
pub(super) fn decode(body: &[u8]) -> Result<(State, &[u8]), binary::DecodeError> {
    let (mut state, body) = v9::decode(body)?;
    let (added, rest) = binary::decode_prefix::<Vec<Added<'_>>>(body)?;
    for added in added {
        set(&mut state, added).ok_or(binary::DecodeError::Invalid)?;
    }
    Ok((state, rest))
}

/// Sets an added field. Returns `None` if the state has no place for it.
#[expect(clippy::too_many_lines, reason = "it is a table of fields")]
fn set(state: &mut State, added: Added<'_>) -> Option<()> {
    match added {
        Added::RunTimes(id, times) => job(state, id)?.active_mut()?.run_times = times.into_owned(),
        Added::MishapTimes(id, times) => {
            set_times(job(state, id)?.active_mut()?.mishaps.iter_mut(), times)?;
        }
        Added::RowTimes(times) => set_times(state.timeline.all_rows_mut(), times)?,
        Added::MishapReasons(id, reasons) => {
            set_reasons(job(state, id)?.active_mut()?.mishaps.iter_mut(), reasons)?;
        }
        Added::RowReasons(reasons) => set_reasons(state.timeline.all_rows_mut(), reasons)?,
        Added::Reported(id, reported) => job(state, id)?.reported = reported.into_owned(),
        Added::TaskInputs(inputs) => state.timeline.inputs = inputs.into_owned(),
        Added::Samples(id, samples) => {
            let round = job(state, id)?.active_mut()?.round_mut();
            set_samples(files_mut(round), &samples)?;
        }
        Added::KeptSamples(id, samples) => {
            let kept = job(state, id)?.reuse.kept.as_mut()?;
            set_samples(files_mut(&mut kept.round), &samples)?;
        }
        Added::Clock(clock) => state.timeline.clock = clock.into_owned(),
        Added::Outages(outages) => state.timeline.outages = outages.into_owned(),
        Added::Outline(id, outline) => job(state, id)?.outline = outline,
        Added::SlotEnds(id, ends) => {
            state.workers.get_mut(&id).map(Arc::make_mut)?.slot_ends = ends.into_owned()
        }
        Added::StoppedStage(id, stage) => job(state, id)?.stopped_stage = Some(stage),
        Added::Lifetime(id, lifetime) => state
            .directory
            .update(id, |known| known.lifetime = lifetime)?,
        Added::ResultLifetime(id, lifetime) => job(state, id)?.result_lifetime = lifetime,
        Added::KeptUploads(id, uploads) => {
            job(state, id)?.resume_mut()?.uploads = uploads.into_owned()
        }
        Added::Repeats(id, repeats) => {
            job(state, id)?.active_mut()?.round_mut().repeats = repeats.into_owned();
        }
        Added::Stages(id, planned) => *stages(state, id)? = planned.into_owned(),
        Added::PlanIdentity(id, it) => stages(state, id)?.identity = Some(it.into_owned()),
        Added::LastEarlyRound(id, round) => stages(state, id)?.last_early_round = round,
        Added::EarlyStage(id, stage) => stages(state, id)?.early.push(stage.into_stage()?),
        Added::KeptStages(id, kept) => job(state, id)?.kept_stages = kept.into_owned(),
        Added::Secrets(list, workers) => set_secrets(state, &list, workers)?,
        Added::KeptKeys(keys) => state.kept_keys = keys.into_owned(),
        Added::Schedules(schedules) => state.schedules = schedules.into_owned(),
        Added::ScheduleMemory(name, memory) => state
            .schedules
            .update(&name, |schedule| schedule.memory = memory.into_owned())?,
        Added::OwnerLimits(limits) => state.owner_limits = limits.into_owned(),
        Added::UpgradedAt(at_ms) => state.upgraded_at_ms = at_ms,
        Added::RestoredIndex(index) => state.restored_index = index,
        Added::CutOffRunner(id, worker) => {
            job(state, id)?.active_mut()?.unreadable_runner = Some(worker);
        }
        Added::Health(health) => state.health = health.into_owned(),
        Added::Opinions(id, opinions) => {
            job(state, id)?.active_mut()?.opinions = opinions.into_owned();
        }
        Added::StoreWait(id, wait) => {
            job(state, id)?.active_mut()?.store_wait = Some(wait.into_owned());
        }
        Added::ReduceResets(id, resets) => job(state, id)?.reduce_resets = resets,
        Added::Reuse(id, reuse) => job(state, id)?.reuse = reuse.into_owned(),
        Added::RanOn(id, ran_on) => {
            job(state, id)?.active_mut()?.round_mut().ran_on = ran_on.into_owned();
        }
        Added::PassedOver(id, at, reason) => {
            job(state, id)?.skipped.get_mut(at)?.passed_over = Some(reason);
        }
    }
    Some(())
}

fn job(state: &mut State, id: JobId) -> Option<&mut Job> {
    state.jobs.get_mut(&id).map(Arc::make_mut)
}

fn stages(state: &mut State, id: JobId) -> Option<&mut Stages> {
    Some(&mut job(state, id)?.active_mut()?.stages)
}
