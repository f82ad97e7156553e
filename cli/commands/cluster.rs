//! `vivat cluster`: status, members and transfer-leader. The other commands have their own modules.

use serde_json::json;
use vivat_client::{ClusterView, MasterView};

use super::{
    cluster_admission, cluster_check, cluster_credit, cluster_identity, cluster_init, cluster_join,
    cluster_masters, cluster_snapshot,
};
use crate::app::App;
use crate::args::Print;
use crate::args::cluster::{ClusterCommand, IdentityCommand};
use crate::cluster::{level, status, not_stored, unstored, why_no_leader, why_not_following};
use crate::control_socket::{self, Question};
use crate::failure::Failure;
use crate::form;
use crate::table::{TextTable, number, state, text};

/// Runs the command.
pub async fn cluster(app: &App, command: ClusterCommand) -> Result<(), Failure> {
    match command {
        ClusterCommand::Init(args) => cluster_init::init(app, &args),
        ClusterCommand::Join(args) => cluster_join::join(app, &args).await,
        ClusterCommand::Token { command } => cluster_admission::token(app, command).await,
        ClusterCommand::Party { command } => cluster_admission::party(app, command).await,
        ClusterCommand::Credit => cluster_credit::list(app).await,
        ClusterCommand::Identity { command } => match command {
            IdentityCommand::Issue(args) => cluster_init::issue(app, &args),
            IdentityCommand::List => cluster_identity::list(app).await,
            IdentityCommand::Revoke(args) => cluster_identity::revoke(app, &args).await,
            IdentityCommand::Allow(args) => cluster_identity::allow(app, &args).await,
        },
        ClusterCommand::StepDown { dir } => {
            let answer = control_socket::ask(&dir, Question::StepDown).await?;
            app.data(&format!("{answer}\n"))
        }
        ClusterCommand::Status => {
            let client = app.client()?;
            let view = status(&client).await?;
            status(app, &view)?;
            // Skip this extra call for scripts: they poll often, and the metrics have the same
            // data.
            if !app.print.is_json()
                && let Some(jobs) = unstored(&client, &view).await
            {
                app.note(&not_stored(&jobs));
            }
            Ok(())
        }
        ClusterCommand::Members => {
            let view = view(app).await?;
            members(app, &view)
        }
        ClusterCommand::Check => {
            let mut masters = view(app).await?;
            for _ in 0..cluster_check::LOOKS_MAX {
                if cluster_check::is_comparable(&masters) {
                    break;
                }
                tokio::time::sleep(cluster_check::PAUSE).await;
                masters = view(app).await?;
            }
            cluster_check::check(app, &masters)
        }
        ClusterCommand::Replace(args) => cluster_masters::replace(app, args).await,
        ClusterCommand::Add(args) => cluster_masters::add(app, args).await,
        ClusterCommand::Remove { seat } => cluster_masters::remove(app, seat).await,
        ClusterCommand::Snapshot { command } => cluster_snapshot::snapshot(app, command).await,
        ClusterCommand::TransferLeader { to } => {
            let seat = app.client()?.transfer_leader(to).await?;
            match app.print {
                Print::Json | Print::Ndjson => app.json(&json!({"leader_id": seat.0})),
                Print::Table | Print::Wide => app.data(&format!("seat {} leads now\n", seat.0)),
                Print::Name => app.data(&format!("{}\n", seat.0)),
            }
        }
    }
}

async fn view(app: &App) -> Result<ClusterView, Failure> {
    status(&app.client()?).await
}

fn status(app: &App, view: &ClusterView) -> Result<(), Failure> {
    let own = app
        .identity
        .as_deref()
        .and_then(|it| vivat_identity::Credential::load(it).ok());
    let expiry = own.and_then(|it| jiff::Timestamp::try_from(it.authority_expiry()?).ok());
    match app.print {
        Print::Json | Print::Ndjson => {
            let mut form = form::cluster(view);
            form["authority_expires_at"] = expiry.map(|it| it.to_string()).into();
            return app.json(&form);
        }
        Print::Name => return app.data(&format!("{}\n", view.cluster_id)),
        Print::Table | Print::Wide => {}
    }
    let leader = view
        .leader_seat
        .map_or_else(|| "none".to_owned(), |seat| format!("seat {}", seat.0));
    let why = why_no_leader(view).map_or_else(String::new, |why| format!(": {why}"));
    app.data(&format!(
        "cluster  {}\nleader   {leader}, term {}{why}\nlevel    {}\n\
         workers  {} live, {} lost, {} draining, {} stopped\n\
         jobs     {} queued, {} running, {} finished\n\n",
        match expiry {
            Some(at) => format!(
                "{}, its authority expires on {}",
                view.cluster_id,
                at.strftime("%F")
            ),
            None => view.cluster_id.clone(),
        },
        view.term,
        level(view),
        view.workers_live,
        view.workers_lost,
        view.workers_draining,
        view.workers_stopped,
        view.jobs_queued,
        view.jobs_running,
        view.jobs_finished,
    ))?;
    members(app, view)
}

fn members(app: &App, view: &ClusterView) -> Result<(), Failure> {
    let wide = match app.print {
        Print::Json | Print::Ndjson => {
            let masters: Vec<_> = view.masters.iter().map(form::master).collect();
            return app.json_list(&masters);
        }
        Print::Name => {
            let names: String = view
                .masters
                .iter()
                .map(|master| format!("{}\n", master.seat.0))
                .collect();
            return app.data(&names);
        }
        Print::Table => false,
        Print::Wide => true,
    };
    let mut heads = vec!["SEAT", "ROLE", "VOTES", "ADDRESS", "LOG", "APPLIED"];
    if wide {
        heads.extend([
            "VERSION", "NODE", "PID", "RAFT", "HTTP", "PURGED", "HASH AT", "HASH",
        ]);
    }
    let mut sheet = TextTable::new(app, &heads);
    for master in &view.masters {
        sheet.row(row(master, wide));
    }
    sheet.print(app, "no masters")?;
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
        app.note(&format!("seat {seat}: {text}"));
    }
    Ok(())
}

/// Prints which masters do not follow, for how long, and why.
pub fn warn(app: &App, view: &ClusterView) {
    for master in &view.masters {
        let Some(lag) = &master.not_following else {
            continue;
        };
        let (seat, seconds) = (master.seat.0, lag.for_ms / 1_000);
        let why = why_not_following(master, &lag.reason);
        app.note(&format!(
            "seat {seat} has not followed for {seconds} s: {why}"
        ));
    }
}

fn row(master: &MasterView, wide: bool) -> Vec<comfy_table::Cell> {
    let mut cells = vec![
        number(master.seat.0),
        state(&master.role),
        text(if master.votes { "yes" } else { "no" }),
        text(&master.client_address),
        number(master.last_log_index),
        number(master.applied_index),
    ];
    if wide {
        cells.extend([
            text(&master.version),
            number(master.node_id.0),
            number(master.pid),
            text(&master.raft_address),
            text(&master.http_address),
            number(master.purged_index),
            number(master.hash_index),
            text(&master.state_hash),
        ]);
    }
    cells
}
