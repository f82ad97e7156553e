//! Opens the Delta table that a job writes, and begins its load.

use std::path::Path;

use vivat_files::output::delta::Load;
use vivat_files::output::delta::{DeltaTable, Place, RestoreRequest, VacuumRequest};
use vivat_files::output::objects::Objects;
use vivat_files::output::{Durability, Prepared};
use vivat_files::remote::shown;
use vivat_files::source::OwnOutput;
use vivat_files::source::delta::is_remote_table;
use vivat_shared::cause::FailureCause;
use vivat_shared::details::{
    Detail, DiscardedPlan, PlannedRestore, RepeatedKey, Restored, Rule, Scope,
};
use vivat_shared::job::{OutputLocation, StepSpec, is_url};
use vivat_shared::query::{PARTS_FORMAT, PROGRAM, TABLES};
use vivat_shared::stage::ReplanReason;
use vivat_shared::table_output::{TableOutput, explained_table};

use super::mount::{note_mount, open_directory};
use super::{job_past, output_gate, output_owner};
use crate::attempt::{Attempt, Fault};

/// Returns the Delta table of the job's last step, if it has one.
pub(crate) fn open_delta_table(attempt: &Attempt<'_>) -> Result<Option<DeltaTable>, Fault> {
    let Some(last) = attempt.spec.steps.last() else {
        return Ok(None);
    };
    let Some(output) = TableOutput::from_step(last).filter(|output| output.is_delta) else {
        return Ok(None);
    };
    let Some((path, display)) = table_place(last, &attempt.spec.output) else {
        return Err(invalid_parameter(
            PARTS_FORMAT,
            "a dataset cannot be a Delta table",
        ));
    };

    let place = if is_url(path) {
        let owner = output_owner(attempt.grant);
        let mut objects = Objects::new(&attempt.stores(), path, owner, attempt.waiting())?;
        objects.gate = output_gate(attempt.grant);
        Place::Objects(objects)
    } else {
        // A load without new files leaves no trace, so the mount is checked only before a write.
        let mut directory = open_directory(attempt, Path::new(path), display)?;
        directory.durability = Durability::Synced;
        Place::Directory(directory)
    };
    let mut table = DeltaTable::new(place, &output, attempt.spec.overwrite);
    table.is_embedded = attempt.services.dir.is_embedded();
    let own = OwnOutput::new(path, false);
    table.reads_table = !reads_no_input(last)
        && attempt
            .spec
            .inputs
            .iter()
            .any(|input| own.is_named_by(input));
    table.spellings = attempt.grant.details.all().collect();
    table.key = attempt.grant.details.get();
    table.past = job_past(attempt.grant);
    table.outdated_round = outdated_rounds(attempt).max();
    Ok(Some(table))
}

/// Looks at the job's Delta table, if it has one. A vacuum is checked, but is no load. Nor is a
/// restore that will not commit.
pub(crate) fn inspect_table(attempt: &Attempt<'_>) -> Result<Option<Load>, Fault> {
    refuse_nested_table(attempt).map_err(|cause| attempt.unless_stopped(cause))?;
    let Some(table) = open_delta_table(attempt)? else {
        return Ok(None);
    };
    let failed = |cause| attempt.unless_stopped(cause);
    if let Some(request) = VacuumRequest::from_spec(attempt.spec) {
        return table.check_vacuum(request).map(|()| None).map_err(failed);
    }

    let grant = attempt.grant;
    let is_retry = grant.retries > 0;
    let remembered = if is_retry { grant.details.get() } else { None };
    grant.tell(&table.check_age(remembered)?);
    let load = table.inspect().map_err(failed)?;
    if load.is_repeated {
        grant.tell(&RepeatedKey {});
    } else if load.is_committed {
        if let Some(EarlierRestore { restored }) = grant.details.get() {
            grant.tell(&PlannedRestore { restored });
        }
    } else if let Some(request) = RestoreRequest::from_spec(attempt.spec) {
        let restored = request.plan(&table).map_err(failed)?;
        grant.tell(&PlannedRestore { restored });
        if restored.dry_run || !restored.changes_table {
            return Ok(None);
        }
        grant.tell(&EarlierRestore { restored });
    }
    Ok(Some(load))
}

/// What a plan keeps for that of a retry, which may find the table restored already.
#[derive(Clone, PartialEq, prost::Message)]
struct EarlierRestore {
    #[prost(message, required, tag = "1")]
    restored: Restored,
}

impl Detail for EarlierRestore {
    const KIND: &'static str = "earlier-restores";
    const RULE: Rule = Rule::ONE.with_scope(Scope::Job);

    fn key(&self) -> String {
        // The plan that has seen the newest version stays.
        format!("{:016x}", !self.restored.previous_version)
    }
}

/// Notes what the commit will depend on. Only the plan of the first step passes that on.
pub(crate) fn begin_load(attempt: &Attempt<'_>, load: Load) -> Result<Prepared, Fault> {
    let is_first = attempt.id.task.round.step == 0;
    if is_first
        && let Some(start) = load
            .begin()
            .map_err(|cause| attempt.unless_stopped(cause))?
    {
        attempt.grant.tell(&start);
        note_mount(attempt);
    }
    Ok(Prepared {
        staging_is_new: true,
        ..Prepared::default()
    })
}

/// Refuses to write a table into a Delta table of a store, whose vacuum would delete it. The
/// client does that for folders.
fn refuse_nested_table(attempt: &Attempt<'_>) -> Result<(), FailureCause> {
    let table = attempt.spec.steps.last().and_then(TableOutput::from_step);
    let (OutputLocation::Objects { url }, Some(_)) = (&attempt.spec.output, table) else {
        return Ok(());
    };
    let stores = attempt.stores();
    let mut folder = url.trim_end_matches('/');
    while let Some((above, _)) = folder.rsplit_once('/').filter(|(above, _)| is_url(above)) {
        let is_table = is_remote_table(&stores, above, &attempt.waiting());
        if is_table.map_err(|error| error.of_output(&shown(url)))? {
            let reason = format!("it is inside the Delta table {}", shown(above));
            return Err(FailureCause::output_conflict(&shown(url), &reason));
        }
        folder = above;
    }
    Ok(())
}

/// Returns true for `delete` or `optimize` without a subquery. Its table is its input only because
/// every job needs one.
pub(crate) fn reads_no_input(step: &StepSpec) -> bool {
    TableOutput::from_step(step).is_some_and(|table| table.operation.is_some())
        && step
            .parameters
            .get(TABLES)
            .is_some_and(|names| names == "[]")
}

/// Returns the path or URL of a step's table, and its name in messages. A dataset has neither.
pub(crate) fn table_place<'j>(
    step: &'j StepSpec,
    output: &'j OutputLocation,
) -> Option<(&'j str, &'j str)> {
    match (explained_table(step), output) {
        (Some(place), _) => Some((place, place)),
        (None, OutputLocation::Objects { url }) => Some((url, url)),
        (None, OutputLocation::Directory { path, display, .. }) => Some((path, display)),
        (None, OutputLocation::Dataset { .. }) => None,
    }
}

/// Returns the rounds since the last retry whose commits have asked for a new plan.
pub(crate) fn outdated_rounds(attempt: &Attempt<'_>) -> impl Iterator<Item = u32> {
    attempt
        .grant
        .details
        .all::<DiscardedPlan>()
        .filter(|plan| plan.retries == attempt.grant.retries)
        .filter(|plan| plan.replan_reason() == ReplanReason::TableChanged)
        .map(|plan| plan.round)
}

/// Returns the fault for a parameter of a query that its job cannot have.
pub(crate) fn invalid_parameter(parameter: &str, detail: &str) -> Fault {
    Fault::Cause(FailureCause::InvalidParameter {
        program: PROGRAM.to_owned(),
        parameter: parameter.to_owned(),
        detail: detail.to_owned(),
    })
}
