//! `vivat cluster add|remove|replace`: changes which masters the cluster has.

use std::time::Duration;

use vivat_client::{ClientError, ClusterView, LeaderClient, MasterView};
use vivat_shared::ids::Seat;

use crate::app::App;
use crate::args::Print;
use crate::args::cluster::{AddArgs, ReplaceArgs, WaitArgs};
use crate::failure::{Failure, exit};
use crate::form;
use crate::quantity::TimeSpan;
use crate::signals::Interrupt;

/// How often the masters are polled.
const LOOK_INTERVAL: Duration = Duration::from_millis(200);
/// The time limit without `--timeout`, in effect none.
const ENDLESS: Duration = Duration::from_secs(365 * 24 * 60 * 60);
/// Limit for a removal. It takes two log entries, and an election if the leader is removed.
const REMOVED_WITHIN: Duration = Duration::from_secs(60);

/// `vivat cluster replace`
pub async fn replace(app: &App, args: ReplaceArgs) -> Result<(), Failure> {
    let client = app.client()?;
    let seat = args.place.seat;
    if args.cancel {
        return cancel_replacement(app, &client, seat).await;
    }
    let former = master_of(&client.cluster_status().await?, seat).map(|master| master.node_id);
    client
        .replace_master(seat, args.place.address, args.although_it_answers)
        .await
        .map_err(needs_majority)?;
    let joined = |view: &ClusterView| {
        let master = master_of(view, seat).filter(|master| master.votes);
        master
            .filter(|master| Some(master.node_id) != former)
            .cloned()
    };
    await_joined(app, &client, seat, &args.wait, joined).await
}

/// `vivat cluster replace SEAT --cancel`
async fn cancel_replacement(app: &App, client: &LeaderClient, seat: Seat) -> Result<(), Failure> {
    let cancelled = client.cancel_replacement(seat).await;
    cancelled.map_err(needs_majority)?;
    let text = format!(
        "seat {} keeps its old master; if the new one was started, stop it and empty its directory",
        seat.0
    );
    print_seat(app, seat, &text)
}

/// Prints what became of a seat, or what to do next.
fn print_seat(app: &App, seat: Seat, text: &str) -> Result<(), Failure> {
    match app.print {
        Print::Json | Print::Ndjson => app.json(&serde_json::json!({"id": seat.0})),
        Print::Name => app.data(&format!("{}\n", seat.0)),
        Print::Table | Print::Wide => app.data(&format!("{text}\n")),
    }
}

/// `vivat cluster add`
pub async fn add(app: &App, args: AddArgs) -> Result<(), Failure> {
    let client = app.client()?;
    let seat = Seat(args.peer.seat);
    let added = client.add_master(seat, args.peer.address).await;
    added.map_err(needs_majority)?;
    let joined = |view: &ClusterView| {
        let master = master_of(view, seat);
        master.filter(|master| master.votes).cloned()
    };
    await_joined(app, &client, seat, &args.wait, joined).await
}

/// `vivat cluster remove`
pub async fn remove(app: &App, seat: Seat) -> Result<(), Failure> {
    let client = app.client()?;
    let view = client.cluster_status().await?;
    let joins = view.seat_changes.iter().any(|change| change.seat == seat);
    if master_of(&view, seat).is_none() && !joins {
        return Err(Failure::not_found(format!("no master has seat {}", seat.0))
            .hint("`vivat cluster members` shows the masters"));
    }
    client.remove_master(seat).await.map_err(needs_majority)?;
    let gone = async {
        let mut looks = tokio::time::interval(LOOK_INTERVAL);
        loop {
            looks.tick().await;
            // The call may fail while the leader itself is being removed.
            let view = client.cluster_status().await;
            let there = |view: &ClusterView| {
                let changes = view.seat_changes.iter().any(|change| change.seat == seat);
                master_of(view, seat).is_some() || changes || view.leader_seat.is_none()
            };
            if view.is_ok_and(|view| !there(&view)) {
                return;
            }
        }
    };
    if tokio::time::timeout(REMOVED_WITHIN, gone).await.is_err() {
        let message = format!("seat {} is still a member after {REMOVED_WITHIN:?}", seat.0);
        return Err(Failure::new("temporary", exit::TEMPORARY, message)
            .hint("the leader continues the removal: see `vivat cluster members`"));
    }
    let text = format!(
        "seat {} was removed from the cluster; if its process does not end by itself, stop it",
        seat.0
    );
    print_seat(app, seat, &text)
}

fn master_of(view: &ClusterView, seat: Seat) -> Option<&MasterView> {
    let mut masters = view.masters.iter().filter(|master| master.seat == seat);
    let first = masters.next()?;
    // While a master is replaced, its seat has two masters.
    Some(masters.find(|master| master.reachable).unwrap_or(first))
}

async fn await_joined(
    app: &App,
    client: &LeaderClient,
    seat: Seat,
    wait: &WaitArgs,
    joined: impl Fn(&ClusterView) -> Option<MasterView>,
) -> Result<(), Failure> {
    let start = format!(
        "start the master of seat {} with its address in --peers, and a --dir that has only \
         authority.pem; it joins by itself",
        seat.0
    );
    if !wait.wait {
        return print_seat(app, seat, &start);
    }
    app.note(&start);
    let mut interrupt = Interrupt::new()?;
    let limit = wait.timeout.map(|limit| limit.0);
    let deadline = tokio::time::sleep(limit.unwrap_or(ENDLESS));
    tokio::pin!(deadline);
    let mut looks = tokio::time::interval(LOOK_INTERVAL);
    let goes_on = "it may still join: see `vivat cluster members`";
    loop {
        tokio::select! {
            biased;
            () = interrupt.wait() => {
                let message = format!("no longer waiting for seat {}", seat.0);
                return Err(Failure::new("interrupted", exit::INTERRUPTED, message).hint(goes_on));
            }
            () = &mut deadline => {
                let limit = TimeSpan(limit.unwrap_or_default());
                let message = format!("no new master votes in seat {} after {limit}", seat.0);
                return Err(Failure::timeout(message).hint(goes_on));
            }
            _ = looks.tick() => {}
        }
        let view = client.cluster_status().await;
        // The call may fail during an election.
        let settled = view
            .ok()
            .filter(|view| view.seat_changes.iter().all(|it| it.seat != seat));
        if let Some(master) = settled.as_ref().and_then(&joined) {
            return match app.print {
                Print::Json | Print::Ndjson => app.json(&form::master(&master)),
                Print::Name => app.data(&format!("{}\n", seat.0)),
                Print::Table | Print::Wide => {
                    app.data(&format!("seat {} votes as {}\n", seat.0, master.node_id))
                }
            };
        }
    }
}

/// Adds a hint if there is no leader: only a majority can change the masters.
fn needs_majority(error: ClientError) -> Failure {
    let is_leaderless = matches!(error, ClientError::NoLeader { .. });
    let failure = Failure::from(error);
    if is_leaderless {
        return failure.hint(
            "this needs a majority of the masters: start those that are down; if their disks are \
             lost, begin again from a master that is left: `vivat cluster snapshot --help`",
        );
    }
    failure
}
