//! `vivat schedule put`: drafts a job as its own command would, and gives it to the masters.

use std::ffi::OsString;

use serde_json::json;
use vivat_client::LeaderClient;
use vivat_master::Level;
use vivat_master::calendar::{CronLine, Due, Filler, Syntax};
use vivat_shared::ids::{JobId, RoundId, TaskId, TaskKind};
use vivat_shared::job::JobSpec;
use vivat_shared::schedule::{
    Missed, RunState, ScheduleReport, ScheduleSpec, ScheduleView, Trigger,
};
use vivat_shared::{input_list, permission};
use vivat_view::details::Remark;
use vivat_view::failure::Failure;
use vivat_view::format::{now_ms, quoted};
use vivat_view::quantity::counted;
use vivat_view::schedule::{self as view, Schedule, local_time};

use super::check::{self, Checker};
use crate::access::level::require_level;
use crate::app::App;
use crate::args::placeholders::Placeholders;
use crate::args::schedule::{MissedArg, PutArgs};
use crate::args::{Command, FlagSources};
use crate::commands::sql;
use crate::datasets::uploads::Uploads;
use crate::draft::{Draft, paths};
use crate::submission::fit::{fit_to_workers, note_missing_secrets};
use crate::submission::remarks::note_early;
use crate::submission::repeat::once_key;
use crate::submission::upload::{UploadScope, upload};
use crate::submission::{each, input_names};

/// Runs the command.
pub async fn put(app: &App, client: &LeaderClient, mut args: PutArgs) -> Result<(), Failure> {
    if args.line.len() > 1 && args.line[0] == "vivat" {
        args.line.remove(0);
    }
    check::command(&args.line)?;
    require_level(client, "a schedule", Level::V0_6).await?;
    let placeholders = placeholders(client, &args).await?;
    let replaced = super::get(client, &args.schedule.name).await.ok();
    let stored = draft_and_store(app, client, &args, &placeholders)
        .await
        .map_err(|failure| Failure {
            message: placeholders.unmask(&failure.message),
            hint: placeholders.unmask(&failure.hint),
            ..failure
        })?;
    // The schedule is stored, even if its report cannot be fetched now.
    let report = super::get(client, &stored.name).await;
    let schedule = report.unwrap_or_else(|_| ScheduleReport::new(stored));

    if let Some(replaced) = &replaced {
        note_replaced(app, replaced, &schedule);
    }
    note_times(app, &schedule, &placeholders);
    for text in schedule.warnings.clone() {
        let kind = "other-reading";
        app.note_own(Remark { kind, text });
    }

    let became = match (&schedule.pause_reason, schedule.next_due_ms) {
        (Some(_), _) => format!(
            "stays paused until `vivat schedule resume {}`",
            schedule.name
        ),
        (None, Some(due_ms)) => format!("runs next at {}", local_time(&schedule, due_ms)),
        (None, None) => format!("runs {}", view::trigger(&schedule)),
    };
    let mut json = json!(Schedule::new(&schedule));
    json["remarks"] = json!(*app.own_remarks.lock());
    app.print_change(&json, &schedule.name, &became)
}

/// Says that a schedule was replaced, and what that means for its runs and its due times.
fn note_replaced(app: &App, old: &ScheduleView, new: &ScheduleReport) {
    app.note(&format!("{} was replaced", new.name));
    for run in &new.runs {
        if run.state == RunState::Skipped && !old.runs.contains(run) {
            let (kind, text) = ("skipped-times", view::describe(new, run));
            app.note_own(Remark { kind, text });
        }
        if let (RunState::Queued | RunState::Running, Some(job)) = (run.state, run.job)
            && old.runs.iter().any(|former| former.job == run.job)
        {
            let text = format!(
                "{job} goes on with the former line, and holds up the next run; `vivat job cancel \
                 {job}` ends it"
            );
            let kind = "former-run";
            app.note_own(Remark { kind, text });
        }
    }
    if let count @ 1.. = view::gap_times(new) {
        let text = format!(
            "its gaps stay, with {}: `vivat schedule show {}` lists them",
            counted(count, "due time"),
            new.name
        );
        let kind = "gaps";
        app.note_own(Remark { kind, text });
    }
}

/// Warns if every worker would refuse to send the job's notifications.
async fn note_notify(app: &App, client: &LeaderClient, job: &JobSpec) {
    if job.notify.is_none() {
        return;
    }
    let round = RoundId {
        job: JobId(0),
        step: 0,
        round: 0,
    };
    let task = TaskId::control(round, TaskKind::Notify);
    let mut nodes = client.list_workers().await.unwrap_or_default();
    nodes.retain(|node| node.worker.state.is_connected());
    let refusals: Option<Vec<&str>> = nodes
        .iter()
        .map(|node| {
            let settings = permission::WorkerSettings {
                labels: &node.worker.labels,
                is_for_admin: client.is_admin(),
            };
            permission::refusal(settings, job, task)
        })
        .collect();
    if let Some([refusal, ..]) = refusals.as_deref() {
        let text =
            format!("no worker may run its --notify, so nobody would be told; one says: {refusal}");
        let kind = "notify-refused";
        app.note_own(Remark { kind, text });
    }
}

/// Warns of placeholders that may select other rows than the user expects.
fn note_times(app: &App, schedule: &ScheduleView, placeholders: &Placeholders) {
    if schedule.zone != "UTC" && (placeholders.has("{due}") || placeholders.has("{previous}")) {
        let text = "SQL takes the day of '{due}' in UTC; the local day is '{due:%F}'".to_owned();
        let kind = "day-in-utc";
        app.note_own(Remark { kind, text });
    }
}

/// Returns placeholders for the last due time, whose inputs are likelier to exist than the next's.
async fn placeholders(client: &LeaderClient, args: &PutArgs) -> Result<Placeholders, Failure> {
    let mut zone_name = args.zone.clone();
    if let Some(followed) = &args.after {
        zone_name = zone_name.or(Some(super::get(client, followed).await?.view.zone));
    }
    let zone = super::zone(zone_name.as_deref())?;
    let syntax = Syntax::at(Level(client.cluster_status().await?.level));
    let cron = args
        .cron
        .as_deref()
        .map(|line| CronLine::new(line, &zone, syntax))
        .transpose()
        .map_err(|error| Failure::usage(error.to_string()))?;

    let before = |at_ms| {
        cron.as_ref()
            .and_then(|cron| cron.before(at_ms))
            .unwrap_or(at_ms)
    };
    let at_ms = before(now_ms());
    let previous_ms = before(at_ms);
    Ok(Placeholders::new(Filler::new(
        zone,
        syntax,
        Due { at_ms, previous_ms },
    )))
}

async fn draft_and_store(
    app: &App,
    client: &LeaderClient,
    args: &PutArgs,
    placeholders: &Placeholders,
) -> Result<ScheduleView, Failure> {
    let mut draft = draft(app, &args.line, placeholders).await?;
    let checker = Checker {
        app,
        client,
        placeholders,
        follows: args.after.is_some(),
    };
    let in_place = checker.check(&mut draft).await?;
    note_missing_secrets(app, &draft.secrets.names).await?;
    // What the inputs look like today says nothing about later runs.
    note_early(app, &mut draft.sample(placeholders));

    let mut uploads = Uploads::new(None);
    let stored = async {
        upload(
            app,
            &mut uploads,
            &mut draft,
            UploadScope::AllBut(&in_place),
        )
        .await?;
        let spec = specification(client, &mut uploads, args, &draft, placeholders).await?;
        note_notify(app, client, &spec.job).await;
        Ok::<_, Failure>(client.schedules().put(&spec).await?)
    }
    .await;
    // A request without an answer may have taken them. The masters remove those that nobody has.
    let may_be_taken = stored
        .as_ref()
        .err()
        .is_none_or(|failure| failure.code == "no-leader");
    uploads.release(client, may_be_taken).await;
    stored
}

/// Returns the job of a line, with its placeholders masked.
async fn draft(app: &App, line: &[String], placeholders: &Placeholders) -> Result<Draft, Failure> {
    let mut words = vec![OsString::from("vivat")];
    for word in line {
        words.push(placeholders.mask(word)?.into());
    }
    let invocation = crate::parse_with(crate::grammar(), &words, &app.config).map_err(|error| {
        Failure::usage(format!("the job: {}", crate::first_paragraph(&error)))
            .hint(format!("see `vivat {} --help`", line[0]))
    })?;
    let mut given = FlagSources::new(&invocation.matches, &invocation.configured);
    given.placeholders = Some(placeholders);
    check::flags(&given)?;

    let command = invocation.cli.command;
    let (mut draft, prints) = if let Command::Sql(args) = command {
        let prints = !args.detach;
        (sql::draft(app, *args, &given).await?, prints)
    } else if let Command::Each(args) = command {
        let prints = !args.detach;
        (each::draft(app, *args, &given)?, prints)
    } else if let Command::Submit(args) = command {
        let here = paths::current_dir()?;
        (
            Draft::sized(app, args.what, &args.job, &given, &here).await?,
            false,
        )
    } else {
        return Err(check::other_command());
    };
    if prints && draft.output.is_none() {
        return Err(
            Failure::usage("a schedule has nobody to print the result to").hint(
                "add --output DEST --overwrite, or --output 'vivat://NAME-{due:%Y%m%d-%H%M}'",
            ),
        );
    }
    fit_to_workers(app, &mut draft).await?;
    Ok(draft)
}

async fn specification(
    client: &LeaderClient,
    uploads: &mut Uploads,
    args: &PutArgs,
    draft: &Draft,
    placeholders: &Placeholders,
) -> Result<ScheduleSpec, Failure> {
    let mut job = draft.spec_in_place()?;
    if placeholders.are_in(&json!(job.notify).to_string()) {
        return Err(Failure::usage("--notify takes no placeholder")
            .hint("the event has `due`, and a command gets VIVAT_SCHEDULE_DUE"));
    }
    if input_list::is_needed(&job) {
        if job
            .inputs
            .iter()
            .any(|input| placeholders.are_in(&input.path))
        {
            return Err(Failure::usage("so many inputs cannot have placeholders")
                .hint("name their folder, or a pattern in quotes"));
        }
        job = input_names::store(client, uploads, &once_key(), &job).await?;
    }
    if draft.has_default_name() {
        job.name.clone_from(&args.schedule.name);
    }

    Ok(ScheduleSpec {
        name: args.schedule.name.clone(),
        trigger: match &args.after {
            Some(followed) => Trigger::After(followed.clone()),
            None => Trigger::Cron(args.cron.clone().unwrap_or_default()),
        },
        zone: args.zone.clone(),
        missed: match args.missed {
            MissedArg::Last => Missed::Last,
            MissedArg::All => Missed::All,
        },
        job: placeholders.unmask_all(&job)?,
        submission: placeholders.unmask_all(&draft.typed)?,
        details: draft.details.clone(),
        line: Vec::from_iter(args.line.iter().map(|word| quoted(word))).join(" "),
    })
}
