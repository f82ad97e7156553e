//! `vivat node list|show|drain|resume|remove`

use std::io::{self, IsTerminal};
use std::time::{Duration, Instant};

use comfy_table::{Cell, Color};
use serde_json::json;
use vivat_client::enrolment::MemberView;
use vivat_client::{LeaderClient, NodeView};
use vivat_shared::identity::Name;
use vivat_shared::ids::WorkerId;
use vivat_shared::settings::LEAVES_LABEL;
use vivat_shared::shown::shown;
use vivat_shared::view::WorkerState;
use vivat_view::failure::{Failure, exit};
use vivat_view::node::{Node, held};
use vivat_view::quantity::{ByteSize, TimeSpan};
use vivat_view::worker_names::{IDENTITY_PREFIX, find, label_of, namesake};
use vivat_view::{disks, format, health};

use crate::app::App;
use crate::app::progress::LINE_INTERVAL;
use crate::app::table::{Column, facts, number, or_dash, state, text};
use crate::args::cluster::NodeCommand;
use crate::process::signals::wait_within;

const COLUMNS: [Column<NodeView>; 13] = [
    Column::Usual("WORKER", |it| text(it.worker.worker_id)),
    Column::Usual("NAME", |it| or_dash(Some(&it.name))),
    Column::Usual("STATE", |it| state(it.worker.state.word())),
    Column::Usual("BUSY", |it| {
        text(format!("{}/{}", it.worker.busy, it.worker.slots))
    }),
    Column::Usual("HEARD", |it| match format::loss(it) {
        Some(loss) => text(format!("{} {loss}", it.worker.state.word())),
        None => or_dash(it.worker.last_heartbeat_ms.map(|ms| format!("{ms} ms ago"))),
    }),
    Column::Usual("ADDRESS", |it| text(&it.worker.address)),
    Column::Usual("RELEASE", |node| {
        text(vivat_view::node::release(&node.worker))
    }),
    Column::Wide("EPOCH", |it| number(it.worker.epoch.0)),
    Column::Wide("PID", |it| number(it.worker.pid)),
    Column::Wide("SCORE", |it| number(it.worker.score)),
    Column::Wide("DISK", |it| text(disk(it))),
    Column::Wide("LABELS", |it| text(format::labels(it))),
    Column::Wide("REASON", |it| text(&it.worker.reason)),
];

/// How often a draining worker is polled.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);
/// A silent worker is reported after this time, which is more than two heartbeats.
const SILENCE_TOLD_MS: u64 = 2_500;

/// Runs the command.
pub async fn node(app: &App, command: NodeCommand) -> Result<(), Failure> {
    let client = app.client()?;
    match command {
        NodeCommand::List => {
            let nodes = client.list_workers().await?;
            let mut columns = Vec::from(COLUMNS);
            // The column is the last one, so that scripts find the others in their places.
            if nodes.iter().any(|node| node.worker.health.is_some()) {
                columns.push(Column::Usual("HEALTH", health_cell));
            }
            app.list(&nodes, Node::new, &columns, "no workers are registered")
        }
        NodeCommand::Show(worker) => {
            let view = named(app, &client, &worker.worker).await?;
            let node = Node::new(&view);
            app.show(&node, view.worker.worker_id, &facts(node.facts(), 9))
        }
        NodeCommand::Drain {
            worker,
            wait,
            timeout,
            deadline,
        } => {
            let node = named(app, &client, &worker.worker).await?;
            let worker = node.worker.worker_id;
            let deadline = deadline.map(|TimeSpan(deadline)| deadline);
            client.drain_worker(worker, true, deadline).await?;
            if wait {
                return await_empty(app, &client, &node, timeout).await;
            }
            print(app, &fetch(&client, worker).await?, "drains")
        }
        NodeCommand::Resume(worker) => {
            let node = named(app, &client, &worker.worker).await?;
            let worker = node.worker.worker_id;
            client.drain_worker(worker, false, None).await?;
            // Only the worker knows whether its time is up.
            let what = match node.worker.labels.get(LEAVES_LABEL) {
                Some(rule) => format!(
                    "takes work only if it is not yet due to leave ({}); otherwise it keeps \
                     draining",
                    shown(rule)
                ),
                None => "is in service".to_owned(),
            };
            print(app, &fetch(&client, worker).await?, &what)
        }
        NodeCommand::Remove { worker, force } => remove(app, &client, &worker.worker, force).await,
    }
}

/// Removes a worker, or frees the name of one that joined and never registered.
async fn remove(app: &App, client: &LeaderClient, typed: &str, force: bool) -> Result<(), Failure> {
    let nodes = await_stopped(app, client, typed).await?;
    let Some(node) = find(&nodes, typed).map(|found| &nodes[found]) else {
        return free_name(app, client, &nodes, typed).await;
    };
    tell_namesake(app, &nodes, node, typed);
    let (worker, called) = (node.worker.worker_id, label_of(node));
    // A worker without a name is not a member. List the members first, so that an error changes
    // nothing, and so that only admins see hints with admin commands.
    let members = match node.name.as_str() {
        "" => Vec::new(),
        _ => client.list_members().await?,
    };
    if node.worker.state.is_connected() {
        let hint = format!("`vivat node drain {worker} --wait`, then stop it");
        return Err(Failure::conflict(format!("{called} is connected")).hint(hint));
    }
    let blocks = node.drain.blocks_only_here;
    if blocks > 0 && !force {
        let message = format!("{called} has the only copies of {blocks} blocks");
        return Err(Failure::conflict(message).hint(
            "start it again, and they are copied; or give them up with --force: \
             `vivat data check` names their datasets",
        ));
    }
    client.remove_worker(worker, force).await?;
    let has_its_name =
        |other: &&NodeView| other.worker.worker_id != worker && other.name == node.name;
    if let Some(other) = nodes.iter().find(has_its_name)
        && !node.name.is_empty()
    {
        let other = other.worker.worker_id;
        app.note(&format!(
            "{other} is called {}, too, and keeps that name",
            node.name
        ));
    } else if let Some(taken) = name_stays_taken(&members, &node.name) {
        app.note(&taken);
    }
    print(app, node, "is removed")
}

/// Returns the workers. If the named worker is drained and silent, it was probably stopped just
/// now, so this waits until the masters notice. That takes at most as long as its lease.
async fn await_stopped(
    app: &App,
    client: &LeaderClient,
    typed: &str,
) -> Result<Vec<NodeView>, Failure> {
    let (mut silent_ms, mut noted) = (0, false);
    loop {
        let nodes = client.list_workers().await?;
        let Some(node) = find(&nodes, typed).map(|found| &nodes[found]) else {
            return Ok(nodes);
        };
        let silence_ms = node.worker.last_heartbeat_ms.unwrap_or_default();
        let is_drained = node.worker.state == WorkerState::Draining && node.drain.may_go;
        if !is_drained || silence_ms < silent_ms {
            return Ok(nodes);
        }
        if silence_ms > SILENCE_TOLD_MS && !noted {
            let called = label_of(node);
            app.note(&format!(
                "{called} is silent: waiting until it counts as stopped"
            ));
            noted = true;
        }
        silent_ms = silence_ms;
        tokio::time::sleep(LOOK_INTERVAL).await;
    }
}

/// Says why nobody else can join under the name of a removed worker, and what to do. Returns `None`
/// if the name is free.
fn name_stays_taken(members: &[MemberView], name: &str) -> Option<String> {
    let member = format!("{IDENTITY_PREFIX}{name}");
    let known = members.iter().find(|known| known.member == member)?;
    if known.shut_out {
        return Some(format!(
            "{member} was revoked, so its name stays taken. To let it join again:\n\n  \
             vivat cluster identity allow {member}"
        ));
    }
    let has_revoked = known.keys.iter().any(|key| key.revoked);
    has_revoked.then(|| {
        format!(
            "a key of {member} was revoked, so its name stays taken. To let a worker join with \
             another key:\n\n  vivat cluster token create --role worker --id {name}"
        )
    })
}

/// Frees the name of a worker that joined and never registered.
async fn free_name(
    app: &App,
    client: &LeaderClient,
    nodes: &[NodeView],
    typed: &str,
) -> Result<(), Failure> {
    let text = typed.strip_prefix(IDENTITY_PREFIX).unwrap_or(typed);
    let name: Name = text.parse().map_err(|_| missing(nodes, typed))?;
    let member = format!("{IDENTITY_PREFIX}{name}");
    let members = client.list_members().await?;
    if !members.iter().any(|known| known.member == member) {
        return Err(missing(nodes, typed));
    }
    client.free_name(&name).await?;
    let name = name.as_str();
    app.print_change(&json!({"name": name}), name, "is free")
}

async fn fetch(client: &LeaderClient, worker: WorkerId) -> Result<NodeView, Failure> {
    let (nodes, id) = (client.list_workers().await?, worker.to_string());
    let found = find(&nodes, &id).ok_or_else(|| missing(&nodes, &id))?;
    Ok(nodes[found].clone())
}

/// Finds a worker by its id, by the number of its id or by its name.
async fn named(app: &App, client: &LeaderClient, typed: &str) -> Result<NodeView, Failure> {
    let nodes = client.list_workers().await?;
    let found = find(&nodes, typed).ok_or_else(|| missing(&nodes, typed))?;
    tell_namesake(app, &nodes, &nodes[found], typed);
    Ok(nodes[found].clone())
}

/// Warns if the argument is the id of one worker and the name of another.
fn tell_namesake(app: &App, nodes: &[NodeView], found: &NodeView, typed: &str) {
    if let Some(other) = namesake(nodes, found, typed) {
        let (meant, other) = (label_of(found), label_of(other));
        app.note(&format!(
            "{typed} is taken for an id, so {meant} is meant. For {other} type \
             `{IDENTITY_PREFIX}{typed}`"
        ));
    }
}

fn missing(nodes: &[NodeView], typed: &str) -> Failure {
    let message = format!("{} does not exist", shown(typed));
    let hint = if nodes.iter().any(|node| node.name == typed) {
        format!("a worker has that name: `{IDENTITY_PREFIX}{typed}` means it")
    } else {
        "`vivat node list` shows the workers".to_owned()
    };
    Failure::new("worker-not-found", exit::NOT_FOUND, message).hint(hint)
}

fn print(app: &App, node: &NodeView, what: &str) -> Result<(), Failure> {
    let text = format!("{} {what}", label_of(node));
    app.show(&Node::new(node), node.worker.worker_id, &text)
}

/// Waits until the worker can be stopped. The worker keeps draining even if the wait ends early.
async fn await_empty(
    app: &App,
    client: &LeaderClient,
    node: &NodeView,
    limit: Option<TimeSpan>,
) -> Result<(), Failure> {
    let (worker, called) = (node.worker.worker_id, label_of(node));
    let goes_on = format!(
        "it keeps draining: `vivat node drain {worker} --wait` waits again, `vivat node \
         resume {worker}` takes it back into service"
    );
    let (mut holds, mut noted) = (String::new(), String::new());
    let mut noted_at: Option<Instant> = None;
    let emptied = async {
        loop {
            let node = fetch(client, worker).await?;
            if node.drain.may_go {
                return print(app, &node, "can be stopped");
            }
            match node.worker.state {
                WorkerState::Draining => {}
                WorkerState::Stopped => return print(app, &node, "has stopped"),
                WorkerState::Live => {
                    let message = format!("{called} is in service again: somebody resumed it");
                    return Err(Failure::conflict(message));
                }
                WorkerState::Lost => {
                    let message = format!("{called} is lost: {}", node.worker.reason);
                    let hint = "`vivat data check` tells whether a block is lost with it";
                    return Err(Failure::failed(message).hint(hint));
                }
            }
            holds = format!("holds {}", held(&node));
            let is_due = noted_at.is_none_or(|at| at.elapsed() >= LINE_INTERVAL);
            if holds != noted && (is_due || io::stderr().is_terminal()) {
                app.note(&format!("{called}: {holds}"));
                noted.clone_from(&holds);
                noted_at = Some(Instant::now());
            }
            tokio::time::sleep(LOOK_INTERVAL).await;
        }
    };
    wait_within(limit, &called, &goes_on, emptied)
        .await?
        .unwrap_or_else(|limit| {
            let message = format!("{called} is still needed after {limit}: {holds}");
            Err(Failure::timeout(message).hint(goes_on))
        })
}

fn health_cell(node: &NodeView) -> Cell {
    let worker = &node.worker;
    match &worker.health {
        Some(record) => text(shown(&health::in_short(record))).fg(Color::Yellow),
        None => or_dash(worker.state.is_connected().then_some(health::HEALTHY)),
    }
}

/// Returns how much of its disk space for blocks a worker uses, or nothing if it has not reported
/// yet.
fn disk(node: &NodeView) -> String {
    let (used, all) = (node.drain.disk_used_bytes, node.drain.disk_bytes);
    match all {
        0 => String::new(),
        _ if all <= used.max(1) => format!("{}, full", ByteSize(used)),
        _ if disks::is_full(node) => format!("{} of {}, full", ByteSize(used), ByteSize(all)),
        _ => format!("{} of {}", ByteSize(used), ByteSize(all)),
    }
}

#[cfg(test)]
mod tests {
    use vivat_client::enrolment::KeyView;
    use vivat_shared::joining::Digest;

    use super::*;

    #[test]
    fn name_of_a_removed_worker_stays_taken_if_it_or_a_key_of_it_was_revoked() {
        let member = |member: &str, shut_out, revoked| MemberView {
            member: member.to_owned(),
            role: "worker".to_owned(),
            since_ms: 1,
            token: None,
            shut_out,
            keys: vec![KeyView {
                key: Digest([7; 32]),
                since_ms: 1,
                used_ms: None,
                revoked,
            }],
        };
        let members = [
            member("client/free", true, true),
            member("worker/free", false, false),
            member("worker/attic", true, false),
            member("worker/cellar", false, true),
        ];
        assert_eq!(name_stays_taken(&members, "free"), None);
        assert_eq!(name_stays_taken(&members, "unknown"), None);
        let revoked = name_stays_taken(&members, "attic").unwrap();
        assert!(revoked.contains("identity allow worker/attic"), "{revoked}");
        let key_revoked = name_stays_taken(&members, "cellar").unwrap();
        assert!(key_revoked.contains("--id cellar"), "{key_revoked}");
    }
}
