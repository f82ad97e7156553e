//! `vivat cluster`: status, members and transfer-leader. The other commands have their own modules.

mod admission;
mod check;
mod credit;
mod demand;
mod init;
mod join;
mod limit;
mod masters;
mod members;
mod snapshot;

use std::time::Duration;

use serde_json::json;
use vivat_client::{ClusterView, LeaderClient, MasterView, NodeView};
use vivat_identity::Credential;
use vivat_shared::keys::KeyUsage;
use vivat_view::cluster::{
    Cluster, level, not_stored, status, unstored, why_no_leader, why_not_following,
};
use vivat_view::disks::FullDisks;
use vivat_view::failure::Failure;
use vivat_view::health::{unhealthy, workers_if_quick};

use crate::app::App;
use crate::app::table::{Column, facts, number, state, text};
use crate::args::Print;
use crate::args::cluster::{ClusterCommand, IdentityCommand};
use crate::process::control_socket::{self, Question};

const COLUMNS: &[Column<MasterView>] = &[
    Column::Usual("SEAT", |it| number(it.seat.0)),
    Column::Usual("ROLE", |it| state(&it.role)),
    Column::Usual("VOTES", |it| text(if it.votes { "yes" } else { "no" })),
    Column::Usual("ADDRESS", |it| text(&it.client_address)),
    Column::Usual("LOG", |it| number(it.last_log_index)),
    Column::Usual("APPLIED", |it| number(it.applied_index)),
    Column::Wide("VERSION", |it| text(&it.version)),
    Column::Wide("NODE", |it| number(it.node_id.0)),
    Column::Wide("PID", |it| number(it.pid)),
    Column::Wide("RAFT", |it| text(&it.raft_address)),
    Column::Wide("HTTP", |it| text(&it.http_address)),
    Column::Wide("PURGED", |it| number(it.purged_index)),
    Column::Wide("HASH AT", |it| number(it.hash_index)),
    Column::Wide("HASH", |it| text(&it.state_hash)),
];

/// Runs the command.
pub async fn cluster(app: &App, command: ClusterCommand) -> Result<(), Failure> {
    match command {
        ClusterCommand::Init(args) => init::init(app, &args),
        ClusterCommand::Join(args) => join::join(app, &args).await,
        ClusterCommand::Token { command } => admission::token(app, command).await,
        ClusterCommand::Party { command } => admission::party(app, command).await,
        ClusterCommand::Credit => credit::list(app).await,
        ClusterCommand::Demand => demand::list(app).await,
        ClusterCommand::Limit(args) => limit::limit(app, &args).await,
        ClusterCommand::Identity { command } => match command {
            IdentityCommand::Issue(args) => init::issue(app, &args),
            IdentityCommand::List => members::list(app).await,
            IdentityCommand::Revoke(args) => members::revoke(app, &args).await,
            IdentityCommand::Allow(args) => members::allow(app, &args).await,
        },
        ClusterCommand::StepDown { dir } => {
            let answer = control_socket::ask(&dir, Question::StepDown).await?;
            app.data(&format!("{answer}\n"))
        }
        ClusterCommand::Status => show_status(app).await,
        ClusterCommand::Members => {
            let view = view(app).await?;
            members(app, &view)
        }
        ClusterCommand::Check => {
            let mut masters = view(app).await?;
            for _ in 0..check::LOOKS_MAX {
                if check::is_comparable(&masters) {
                    break;
                }
                tokio::time::sleep(check::PAUSE).await;
                masters = view(app).await?;
            }
            let nodes = workers_if_quick(&app.client()?, &masters).await;
            check::check(app, &masters, nodes.as_deref())
        }
        ClusterCommand::Replace(args) => masters::replace(app, args).await,
        ClusterCommand::Add(args) => masters::add(app, args).await,
        ClusterCommand::Remove { seat } => masters::remove(app, seat).await,
        ClusterCommand::Snapshot { command } => snapshot::snapshot(app, command).await,
        ClusterCommand::TransferLeader { to } => {
            let seat = app.client()?.transfer_leader(to).await?;
            let text = format!("seat {} leads now", seat.0);
            app.show(&json!({"leader_id": seat}), seat.0, &text)
        }
    }
}

async fn show_status(app: &App) -> Result<(), Failure> {
    let client = app.client()?;
    let view = status(&client).await?;
    // Scripts poll often, also during elections, so they get fewer calls and a shorter wait.
    if app.print.is_json() {
        let (nodes, keys, schedules) = tokio::join!(
            ask_briefly(&view, client.list_workers_briefly()),
            cut_keys(&client, &view),
            troubled_schedules(&client, &view)
        );
        let disks = FullDisks::fetch(&client, nodes.as_deref()).await;
        return print_status(app, &view, &[], &keys, &disks, &schedules);
    }
    let (nodes, unstored, keys, schedules) = tokio::join!(
        workers_if_quick(&client, &view),
        unstored(&client, &view),
        cut_keys(&client, &view),
        troubled_schedules(&client, &view)
    );
    let nodes = nodes.as_deref();
    let disks = FullDisks::fetch(&client, nodes).await;
    print_status(
        app,
        &view,
        nodes.unwrap_or_default(),
        &keys,
        &disks,
        &schedules,
    )?;
    note_unknown_health(app, &view, nodes);
    if let Some(jobs) = unstored {
        app.note(&not_stored(&jobs));
    }
    Ok(())
}

async fn view(app: &App) -> Result<ClusterView, Failure> {
    status(&app.client()?).await
}

/// Returns the owners whose keys are dropped early, if a leader tells them soon.
async fn cut_keys(client: &LeaderClient, view: &ClusterView) -> Vec<KeyUsage> {
    let mut owners = ask_briefly(view, client.key_usage())
        .await
        .unwrap_or_default();
    owners.retain(|owner| owner.is_cut_short);
    owners
}

/// Returns the names of the caller's schedules that need attention, if a leader tells them soon.
async fn troubled_schedules(client: &LeaderClient, view: &ClusterView) -> Vec<String> {
    // An older leader would send all schedules.
    if view.level < vivat_master::Level::V0_7.0 {
        return Vec::new();
    }
    let schedules = ask_briefly(view, client.schedules().troubled()).await;
    schedules
        .into_iter()
        .flatten()
        .filter(|schedule| !vivat_view::schedule::problems(schedule).is_empty())
        .map(|schedule| schedule.view.name)
        .collect()
}

/// Returns the answer to a call, if there is a leader and it answers soon.
async fn ask_briefly<T, E>(
    view: &ClusterView,
    call: impl Future<Output = Result<T, E>>,
) -> Option<T> {
    const WAIT_MAX: Duration = Duration::from_millis(500);
    let leads = |master: &MasterView| master.reachable && Some(master.seat) == view.leader_seat;
    if !view.masters.iter().any(leads) {
        return None;
    }
    tokio::time::timeout(WAIT_MAX, call).await.ok()?.ok()
}

fn print_status(
    app: &App,
    view: &ClusterView,
    nodes: &[NodeView],
    cut_keys: &[KeyUsage],
    disks: &FullDisks,
    troubled_schedules: &[String],
) -> Result<(), Failure> {
    let own = app
        .identity
        .as_deref()
        .and_then(|path| Credential::load(path).ok());
    let expiry = own
        .as_ref()
        .and_then(|own| jiff::Timestamp::try_from(own.authority_expiry()?).ok());
    let cluster = Cluster::new(view);
    let mut json = json!(cluster);
    json["authority_expires_at"] = expiry.map(|it| it.to_string()).into();
    json["client_name"] = own.map(|own| own.identity().name.to_string()).into();
    let expiry = expiry.map(|at| format!(", its authority expires on {}", at.strftime("%F")));
    let leader = view.leader_seat.map(|seat| format!("seat {}", seat.0));
    let leader = leader.as_deref().unwrap_or("none");
    let why = why_no_leader(view).map_or_else(String::new, |why| format!(": {why}"));
    let id = &view.cluster_id;
    let mut lines = vec![
        ("cluster", format!("{id}{}", expiry.unwrap_or_default())),
        ("leader", format!("{leader}, term {}{why}", view.term)),
        ("level", level(view)),
        ("workers", cluster.workers.to_string()),
    ];
    for worker in unhealthy(nodes) {
        lines.push(("health", worker.text));
    }
    lines.extend(disks.lines().into_iter().map(|line| ("disk", line)));
    disks.add_to(&mut json);
    lines.push(("jobs", cluster.jobs.to_string()));
    if !troubled_schedules.is_empty() {
        let names = vivat_view::schedule::listed(troubled_schedules);
        lines.push((
            "schedule",
            format!("needs attention: {names}; see `vivat schedule ls`"),
        ));
    }
    json["troubled_schedules"] = json!(troubled_schedules);
    lines.extend(
        cut_keys
            .iter()
            .map(|usage| ("keys", vivat_view::cluster::keys_cut_short(usage))),
    );
    json["keys_cut_short"] = cut_keys
        .iter()
        .map(|usage| {
            let kept_ms = usage.oldest_age_ms;
            json!({"owner": usage.owner, "keys": usage.keys, "kept_ms": kept_ms})
        })
        .collect();
    app.show(&json, id, &(facts(lines, 9) + "\n"))?;
    match app.print {
        Print::Table | Print::Wide => members(app, view),
        Print::Json | Print::Ndjson | Print::Name => Ok(()),
    }
}

fn members(app: &App, view: &ClusterView) -> Result<(), Failure> {
    app.list(&view.masters, |it| it, COLUMNS, "no masters")?;
    warn(app, view);
    for change in &view.seat_changes {
        let seat = change.seat.0;
        let is_replaced = view
            .masters
            .iter()
            .any(|it| it.seat == change.seat && it.votes);
        let text = match &change.joins_at {
            Some(address) if is_replaced => format!(
                "a new master at {address}, with an empty directory, may replace the old one; \
                 `vivat cluster replace {seat} --cancel` keeps the old one"
            ),
            Some(address) => format!("a new master may join at {address}, with an empty directory"),
            None if change.is_cancelled => "its master stays".to_owned(),
            None => "its master is being removed".to_owned(),
        };
        app.footnote(&format!("seat {seat}: {text}"));
    }
    Ok(())
}

/// Says so if a leader has not listed the workers. Silence would look as if all were healthy.
fn note_unknown_health(app: &App, view: &ClusterView, nodes: Option<&[NodeView]>) {
    if view.leader_seat.is_some() && nodes.is_none() {
        app.footnote("the leader has not told the health of the workers: see `vivat node list`");
    }
}

/// Prints which masters do not follow, for how long, and why.
pub fn warn(app: &App, view: &ClusterView) {
    for master in &view.masters {
        let Some(lag) = &master.not_following else {
            continue;
        };
        let (seat, seconds) = (master.seat.0, lag.for_ms / 1_000);
        let why = why_not_following(master, &lag.reason);
        app.footnote(&format!(
            "seat {seat} has not followed for {seconds} s: {why}"
        ));
    }
}
