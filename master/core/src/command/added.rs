//! Fields that the types inside commands have gained since level 1.
//!
//! postcard writes no names, so a type that gains a field would change the bytes of old entries.
//! Such a field has `#[serde(skip)]` instead, and a default that means "not said". It travels as a
//! variant of [`Added`], in a list after the proposal. Only this module knows that.

use serde::{Deserialize, Serialize};
use vivat_shared::attempt::{MapDigest, Outcome, PlanFindings};
use vivat_shared::binary;
use vivat_shared::details::Details;
use vivat_shared::passed_over::PassedOver;
use vivat_shared::plan::{samples, set_samples};
use vivat_shared::run_time::RunReport;
use vivat_shared::stage::PlanIdentity;
use vivat_shared::timeline::KillReason;

use super::{Command, DueRange};
use crate::level::Level;

/// The most bytes that the position of a command takes in the list.
const POSITION_BYTES: usize = 5;

/// The value of such a field. Add new variants at the end.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Added {
    MapDigest(MapDigest),
    PlanFindings(PlanFindings),
    /// Of the skipped record at this position.
    PassedOver(usize, PassedOver),
    Run(RunReport),
    /// Of the files in a chunk of a plan.
    Samples(Vec<Option<u32>>),
    /// Of the findings, which precede it.
    HiddenInputs(u64),
    /// Of the stages of a plan.
    Operators(Vec<String>),
    /// Of a submission, or of a report. This and the next two follow [`Self::Run`].
    Details(Details),
    KillReason(KillReason),
    FirstInputsFailed(u64),
    PlanIdentity(PlanIdentity),
    /// Of the advance of a schedule.
    SkippedWindows(Vec<DueRange>),
}

impl Added {
    /// Returns the first level whose masters all read it.
    pub(super) fn level(&self) -> Level {
        match self {
            Self::PassedOver(_, reason) => Level::for_reason(*reason),
            Self::MapDigest(_) | Self::PlanFindings(_) | Self::Run(_) => Level::V0_3,
            Self::Samples(_) | Self::HiddenInputs(_) | Self::Operators(_) => Level::V0_4,
            Self::Details(_)
            | Self::KillReason(_)
            | Self::FirstInputsFailed(_)
            | Self::PlanIdentity(_) => Level::V0_5,
            Self::SkippedWindows(_) => Level::V0_8,
        }
    }
}

impl Command {
    /// Returns the added fields that do not have their default.
    pub(super) fn added(&self) -> impl Iterator<Item = Added> {
        let mut added = Vec::new();
        if let Self::AppendPlan { content, .. } = self {
            added.extend(samples(&content.files).map(Added::Samples));
        }
        if let Self::DescribeJob { details, .. } = self {
            added.extend((!details.is_empty()).then(|| Added::Details(details.clone())));
        }
        if let Self::Schedule { command, .. } = self
            && let Some(advance) = command.advance()
            && !advance.skipped_windows.is_empty()
        {
            added.push(Added::SkippedWindows(advance.skipped_windows.clone()));
        }
        let Self::FinishAttempt { outcome, run, .. } = self else {
            return added.into_iter();
        };
        if let Outcome::Mapped {
            digest, skipped, ..
        } = outcome
        {
            added.extend((*digest != MapDigest::Unknown).then_some(Added::MapDigest(*digest)));
            let reasons = skipped.iter().map(|record| record.passed_over).enumerate();
            added.extend(reasons.filter_map(|(at, reason)| Some(Added::PassedOver(at, reason?))));
        }
        if let Outcome::Planned { findings, .. } = outcome
            && *findings != PlanFindings::default()
        {
            added.push(Added::PlanFindings(*findings));
            let hidden = findings.hidden_inputs;
            added.extend((hidden > 0).then_some(Added::HiddenInputs(hidden)));
        }
        if let Outcome::Staged(staged) = outcome {
            if !staged.operators.is_empty() {
                added.push(Added::Operators(staged.operators.clone()));
            }
            added.extend(staged.identity.clone().map(Added::PlanIdentity));
        }
        added.extend(run.time.is_measured().then(|| Added::Run(run.clone())));
        added.extend((!run.details.is_empty()).then(|| Added::Details(run.details.clone())));
        added.extend(run.kill_reason.map(Added::KillReason));
        let failed = run.first_inputs_failed;
        added.extend((failed > 0).then_some(Added::FirstInputsFailed(failed)));
        added.into_iter()
    }

    /// Sets an added field. Returns `None` if this command has no such field.
    pub(super) fn set(&mut self, added: Added) -> Option<()> {
        if let (Self::AppendPlan { content, .. }, Added::Samples(samples)) = (&mut *self, &added) {
            return set_samples(&mut content.files, samples);
        }
        if let (Self::DescribeJob { details, .. }, Added::Details(value)) = (&mut *self, &added) {
            details.clone_from(value);
            return Some(());
        }
        if let (Self::Schedule { command, .. }, Added::SkippedWindows(windows)) =
            (&mut *self, &added)
        {
            command.advance_mut()?.skipped_windows.clone_from(windows);
            return Some(());
        }
        let Self::FinishAttempt { outcome, run, .. } = self else {
            return None;
        };
        match (added, outcome) {
            (Added::Run(value), _) => *run = value,
            (Added::Details(value), _) => run.details = value,
            (Added::KillReason(value), _) => run.kill_reason = Some(value),
            (Added::FirstInputsFailed(value), _) => run.first_inputs_failed = value,
            (Added::Operators(value), Outcome::Staged(staged)) => staged.operators = value,
            (Added::PlanIdentity(value), Outcome::Staged(staged)) => staged.identity = Some(value),
            (Added::MapDigest(value), Outcome::Mapped { digest, .. }) => *digest = value,
            (Added::PlanFindings(value), Outcome::Planned { findings, .. }) => *findings = value,
            (Added::HiddenInputs(count), Outcome::Planned { findings, .. }) => {
                findings.hidden_inputs = count;
            }
            (Added::PassedOver(at, reason), Outcome::Mapped { skipped, .. }) => {
                skipped.get_mut(at)?.passed_over = Some(reason);
            }
            (
                Added::MapDigest(_)
                | Added::PlanFindings(_)
                | Added::PassedOver(..)
                | Added::Samples(_)
                | Added::HiddenInputs(_)
                | Added::Operators(_)
                | Added::PlanIdentity(_)
                | Added::SkippedWindows(_),
                _,
            ) => {
                return None;
            }
        }
        Some(())
    }

    /// Returns how many bytes it takes in an entry, at most.
    #[must_use]
    pub fn encoded_bytes(&self) -> usize {
        let added = self
            .added()
            .map(|added| POSITION_BYTES + binary::size(&added));
        added.fold(binary::size(self), usize::saturating_add)
    }
}
