//! `vivat cluster add|remove|replace`: changes which masters the cluster has.

use std::time::Duration;

use vivat_client::{ClientError, ClusterView, LeaderClient, MasterView};
use vivat_shared::ids::Seat;
use vivat_view::failure::{Failure, exit};

use crate::app::App;
use crate::args::cluster::{AddArgs, ReplaceArgs, WaitArgs};
use crate::process::signals::wait_within;

/// How often the masters are polled.
const LOOK_INTERVAL: Duration = Duration::from_millis(200);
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
    app.show(&serde_json::json!({"id": seat}), seat.0, text)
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
    let gone = settled(&client, seat, |view| {
        view.leader_seat.filter(|_| master_of(view, seat).is_none())
    });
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
    let (called, hint) = (
        format!("seat {}", seat.0),
        "it may still join: see `vivat cluster members`",
    );
    let master = wait_within(wait.timeout, &called, hint, settled(client, seat, joined)).await?;
    let master = master.map_err(|limit| {
        Failure::timeout(format!("no new master votes in {called} after {limit}")).hint(hint)
    })?;
    let text = format!("{called} votes as {}", master.node_id);
    app.show(&master, seat.0, &text)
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

/// Waits until no change of the seat is pending and `found` returns something. The cluster may have
/// no leader meanwhile, so a request that fails is repeated.
async fn settled<T>(
    client: &LeaderClient,
    seat: Seat,
    found: impl Fn(&ClusterView) -> Option<T>,
) -> T {
    loop {
        if let Ok(view) = client.cluster_status().await
            && view.seat_changes.iter().all(|it| it.seat != seat)
            && let Some(found) = found(&view)
        {
            return found;
        }
        tokio::time::sleep(LOOK_INTERVAL).await;
    }
}
