//! `vivat schedule ...`

mod check;
mod put;

use jiff::Timestamp;
use jiff::civil::DateTime;
use serde_json::json;
use vivat_client::LeaderClient;
use vivat_client::json::timestamp;
use vivat_master::Level;
use vivat_master::calendar::Zone;
use vivat_shared::schedule::{ScheduleReport, ScheduleView, Trigger};
use vivat_shared::shown::shown;
use vivat_view::failure::Failure;
use vivat_view::quantity::counted;
use vivat_view::schedule::{self as view, Schedule, Skipped, last_run, local_time};

use super::job::wait_for;
use crate::access::level::require_level;
use crate::app::App;
use crate::app::confirm::confirm;
use crate::app::ended_job::summary;
use crate::app::progress::Progress;
use crate::app::table::{Column, TextTable, facts, or_dash, state, text};
use crate::args::Print;
use crate::args::schedule::{RunArgs, ScheduleCommand, ShowArgs};
use crate::submission::repeat::once_key;

const COLUMNS: &[Column<ScheduleReport>] = &[
    Column::Usual("NAME", |schedule| text(&schedule.name)),
    Column::Usual("WHEN", |schedule| text(view::trigger(schedule))),
    Column::Usual("STATE", |schedule| state(view::state(schedule))),
    Column::Usual("NEXT", |schedule| {
        or_dash(
            schedule
                .next_due_ms
                .map(|due_ms| local_time(schedule, due_ms)),
        )
    }),
    Column::Usual("LAST", |schedule| {
        last_run(schedule).map_or_else(|| text("-"), |run| state(&run.state.to_string()))
    }),
    Column::Usual("JOB", |schedule| {
        or_dash(last_run(schedule).and_then(|run| run.job))
    }),
    Column::Usual("OWNER", |schedule| or_dash(Some(&schedule.owner))),
    Column::Usual("GAPS", |schedule| {
        or_dash(Some(view::gap_times(schedule)).filter(|count| *count > 0))
    }),
    Column::Wide("ZONE", |schedule| text(&schedule.zone)),
    Column::Wide("LINE", |schedule| text(&schedule.line)),
];

/// Runs the command.
pub async fn schedule(app: &App, command: ScheduleCommand) -> Result<(), Failure> {
    let client = app.client()?;
    match command {
        ScheduleCommand::Put(args) => Box::pin(put::put(app, &client, args)).await,
        ScheduleCommand::Ls => list(app, &client).await,
        ScheduleCommand::Show(args) => show(app, &client, args).await,
        ScheduleCommand::Pause(schedule) => {
            let name = schedule.name;
            client.schedules().pause(&name).await?;
            app.print_change(&json!({"name": name, "is_paused": true}), &name, "paused")
        }
        ScheduleCommand::Resume(schedule) => resume(app, &client, &schedule.name).await,
        ScheduleCommand::Run(args) if args.dismiss => dismiss(app, &client, args).await,
        ScheduleCommand::Run(args) => run(app, &client, args).await,
        ScheduleCommand::Rm { schedule, yes } => remove(app, &client, &schedule.name, yes).await,
    }
}

async fn get(client: &LeaderClient, name: &str) -> Result<ScheduleReport, Failure> {
    Ok(client.schedules().report(name, None, 0).await?.0)
}

async fn remove(app: &App, client: &LeaderClient, name: &str, yes: bool) -> Result<(), Failure> {
    if let count @ 1.. = view::gap_times(&get(client, name).await?) {
        app.note(&format!(
            "its gaps go too, with {}: a new schedule of this name may add their rows twice",
            counted(count, "due time")
        ));
    }
    confirm(yes, &format!("Remove the schedule {name}?")).await?;
    client.schedules().remove(name).await?;
    app.print_change(&json!({"name": name}), name, "removed")
}

async fn list(app: &App, client: &LeaderClient) -> Result<(), Failure> {
    let schedules = client.schedules().reports().await?;
    let when_empty = "there are no schedules: `vivat schedule put` makes one";
    app.list(&schedules, Schedule::new, COLUMNS, when_empty)?;
    for schedule in &schedules {
        for problem in view::problems(schedule) {
            app.footnote(&format!("{}: {}", schedule.name, shown(&problem)));
        }
    }
    Ok(())
}

async fn show(app: &App, client: &LeaderClient, args: ShowArgs) -> Result<(), Failure> {
    let name = &args.schedule.name;
    let from_ms = parse_time(client, name, "--from", args.from.as_deref()).await?;
    let (schedule, times) = client.schedules().report(name, from_ms, args.next).await?;

    let reason = view::reason(&schedule).map(|reason| format!(": {reason}"));
    let mut lines = vec![
        ("schedule", name.clone()),
        ("owner", schedule.owner.clone()),
        ("job", schedule.line.clone()),
        ("when", view::trigger(&schedule)),
        ("zone", schedule.zone.clone()),
    ];
    if matches!(schedule.trigger, Trigger::Cron(_)) {
        lines.push(("missed", schedule.missed.to_string()));
    }
    lines.push((
        "state",
        format!("{}{}", view::state(&schedule), reason.unwrap_or_default()),
    ));
    let labels = std::iter::once("next").chain(std::iter::repeat(""));
    lines.extend(labels.zip(times.iter().map(|due_ms| local_time(&schedule, *due_ms))));
    let labels = std::iter::once("gaps").chain(std::iter::repeat(""));
    lines.extend(
        labels.zip(
            schedule
                .gaps
                .iter()
                .map(|gap| view::describe_gap(&schedule, gap)),
        ),
    );

    let mut json = json!(Schedule::new(&schedule));
    json["warnings"] = json!(schedule.warnings);
    json["next_times"] = times.into_iter().map(timestamp).collect();
    app.show(&json, name, &(facts(lines, 10) + "\n"))?;
    match app.print {
        Print::Table | Print::Wide => print_runs(app, &schedule)?,
        Print::Json | Print::Ndjson | Print::Name => {}
    }
    for line in view::problems(&schedule).iter().chain(&schedule.warnings) {
        app.footnote(&shown(line));
    }
    Ok(())
}

fn print_runs(app: &App, schedule: &ScheduleView) -> Result<(), Failure> {
    let mut table = TextTable::new(app, &["DUE", "STATE", "JOB", "REMARK"]);
    for run in schedule.runs.iter().rev() {
        table.row([
            text(local_time(schedule, run.due_ms)),
            state(&run.state.to_string()),
            or_dash(run.job),
            text(view::remark(schedule, run)),
        ]);
    }
    table.print(app, "no runs yet")
}

async fn resume(app: &App, client: &LeaderClient, name: &str) -> Result<(), Failure> {
    let schedule = get(client, name).await?;
    let skipped = client.schedules().resume(name).await?;

    let mut lines = vec![format!("{name} resumed")];
    if skipped.count > 0 {
        lines[0] += &format!("; it has skipped {}:", view::skipped_count(&skipped));
        lines.extend(
            skipped
                .first_ms
                .iter()
                .map(|due_ms| local_time(&schedule, *due_ms)),
        );
    }
    if skipped.count > skipped.first_ms.len() as u64 {
        lines.push(format!(
            "and so on, until {}",
            local_time(&schedule, skipped.last_ms)
        ));
    }
    let json = json!({"name": name, "is_paused": false, "skipped": Skipped::new(&skipped)});
    app.show(&json, name, &lines.join("\n  "))?;
    if skipped.count > 0 && schedule.covers_skipped {
        app.footnote("the next run appends their rows, too: its {previous} is before them");
    } else if skipped.count > 0 {
        app.footnote(&format!(
            "`vivat schedule run {name} --due TIME` runs one of them"
        ));
        if schedule.is_stopped {
            app.footnote("after a restore, first check that it has not run since the backup");
        }
    }
    Ok(())
}

async fn run(app: &App, client: &LeaderClient, args: RunArgs) -> Result<(), Failure> {
    let name = &args.schedule.name;
    let due_ms = parse_time(client, name, "--due", args.due.as_deref()).await?;
    if due_ms.is_none() && get(client, name).await?.line.contains("{previous") {
        app.note(
            "this run covers the time from {previous} until now; the next one covers it again",
        );
    }
    let started = client.schedules().start(name, due_ms, &once_key()).await?;
    for remark in &started.remarks {
        app.note(&shown(remark));
    }
    let job = started.job;
    if !args.wait || !app.print.is_json() {
        let id = job.to_string();
        app.show(
            &json!({"name": name, "job_id": id, "remarks": started.remarks}),
            job,
            &id,
        )?;
    }
    if args.wait {
        let ended = wait_for(app, client, job, args.timeout, Progress::new(app)).await?;
        app.job_json(client, &ended).await?;
        vivat_view::failed_inputs::check(client, &ended).await?;
        app.note(&summary(&ended));
    }
    Ok(())
}

async fn dismiss(app: &App, client: &LeaderClient, args: RunArgs) -> Result<(), Failure> {
    let name = &args.schedule.name;
    require_level(client, "--dismiss", Level::V0_7).await?;
    let due_ms = parse_time(client, name, "--due", args.due.as_deref()).await?;
    let before = view::gap_times(&get(client, name).await?);
    client.schedules().dismiss(name, due_ms).await?;
    let left = view::gap_times(&get(client, name).await?);

    let dismissed = before.saturating_sub(left);
    let json = json!({"name": name, "dismissed": dismissed, "left": left});
    let became = format!(
        "has {} fewer in its gaps; {left} left",
        counted(dismissed, "due time")
    );
    app.print_change(&json, name, &became)?;
    app.footnote("a later run of a dismissed time is a new job: an append adds its rows again");
    Ok(())
}

/// Parses the value of a flag. A time without an offset is in the zone of the named schedule.
async fn parse_time(
    client: &LeaderClient,
    name: &str,
    flag: &str,
    typed: Option<&str>,
) -> Result<Option<u64>, Failure> {
    let Some(typed) = typed else {
        return Ok(None);
    };
    let invalid = |problem: &str| {
        Failure::usage(format!("{flag}: `{}` {problem}", shown(typed)))
            .hint("write it like 2026-11-20, 2026-11-20T03:00 or 2026-11-20T03:00+01:00")
    };
    let at = if let Ok(at) = typed.parse::<Timestamp>() {
        at
    } else {
        let local: DateTime = typed.parse().map_err(|_| invalid("is not a time"))?;
        let zone_name = get(client, name).await?.view.zone;
        let candidates = zone(Some(&zone_name))?
            .time_zone()
            .to_ambiguous_timestamp(local);
        candidates.unambiguous().map_err(|_| {
            invalid(&format!(
                "needs an offset: {zone_name} changes its clocks then"
            ))
        })?
    };
    let at_ms = u64::try_from(at.as_millisecond()).map_err(|_| invalid("is before 1970"))?;
    Ok(Some(at_ms))
}

fn zone(name: Option<&str>) -> Result<Zone, Failure> {
    Zone::new(name).map_err(|error| Failure::usage(error.to_string()))
}
