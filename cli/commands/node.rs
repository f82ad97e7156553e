//! `vivat node list|show|drain|resume|remove`

use std::time::Duration;

use serde_json::json;
use vivat_client::enrolment::MemberView;
use vivat_client::{LeaderClient, NodeView};
use vivat_shared::commands::refuses_commands;
use vivat_shared::identity::Name;
use vivat_shared::ids::WorkerId;
use vivat_shared::shown::shown;
use vivat_shared::view::{RELEASE_LABEL, WorkerState, WorkerView};

use crate::app::App;
use crate::args::Print;
use crate::args::cluster::NodeCommand;
use crate::failure::{Failure, exit};
use crate::form;
use crate::quantity::{ByteSize, TimeSpan};
use crate::signals::Interrupt;
use crate::table::{TextTable, number, state, text};
use crate::worker_names::{IDENTITY_PREFIX, find, label_of, namesake};
use crate::worker_settings;

/// How often a draining worker is polled.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);
/// A silent worker is reported after this time, which is more than two heartbeats.
const SILENCE_TOLD_MS: u64 = 2_500;
/// The time limit if none is given.
const ENDLESS: Duration = Duration::from_secs(u32::MAX as u64);

/// Runs the command.
pub async fn node(app: &App, command: NodeCommand) -> Result<(), Failure> {
    let client = app.client()?;
    match command {
        NodeCommand::List => list(app, &client.list_workers().await?),
        NodeCommand::Show(worker) => show(app, &named(app, &client, &worker.worker).await?),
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
                let limit = timeout.map(|TimeSpan(limit)| limit);
                return await_empty(app, &client, &node, limit).await;
            }
            told(app, &look(&client, worker).await?, "drains")
        }
        NodeCommand::Resume(worker) => {
            let node = named(app, &client, &worker.worker).await?;
            let worker = node.worker.worker_id;
            client.drain_worker(worker, false, None).await?;
            told(app, &look(&client, worker).await?, "is in service")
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
    told(app, node, "is removed")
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

async fn look(client: &LeaderClient, worker: WorkerId) -> Result<NodeView, Failure> {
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

fn told(app: &App, node: &NodeView, what: &str) -> Result<(), Failure> {
    let name = match app.print {
        Print::Name => node.worker.worker_id.to_string(),
        Print::Json | Print::Ndjson | Print::Table | Print::Wide => label_of(node),
    };
    app.print_change(&form::node(node), &name, what)
}

/// Waits until the worker can be stopped. The worker keeps draining even if the wait ends early.
async fn await_empty(
    app: &App,
    client: &LeaderClient,
    node: &NodeView,
    limit: Option<Duration>,
) -> Result<(), Failure> {
    let (worker, called) = (node.worker.worker_id, label_of(node));
    let goes_on = format!(
        "it keeps draining: `vivat node drain {worker} --wait` waits again, `vivat node \
         resume {worker}` takes it back into service"
    );
    let mut interrupt = Interrupt::new()?;
    let deadline = tokio::time::sleep(limit.unwrap_or(ENDLESS));
    tokio::pin!(deadline);
    let mut told_before = String::new();
    let mut looks = tokio::time::interval(LOOK_INTERVAL);
    loop {
        tokio::select! {
            biased;
            () = interrupt.wait() => {
                let message = format!("no longer waiting for {called}");
                return Err(Failure::new("interrupted", exit::INTERRUPTED, message).hint(goes_on));
            }
            () = &mut deadline => {
                let limit = TimeSpan(limit.unwrap_or_default());
                let message = format!("{called} is still needed after {limit}: {told_before}");
                return Err(Failure::timeout(message).hint(goes_on));
            }
            _ = looks.tick() => {
                let node = look(client, worker).await?;
                if node.drain.may_go {
                    return told(app, &node, "can be stopped");
                }
                if node.worker.state == WorkerState::Stopped {
                    return told(app, &node, "has stopped");
                }
                if let Some(ended) = not_draining(&node) {
                    return Err(ended);
                }
                let holds = format!("holds {}", held(&node));
                if holds != told_before {
                    app.note(&format!("{called}: {holds}"));
                    told_before = holds;
                }
            }
        }
    }
}

/// Returns a failure if the worker no longer drains, because somebody resumed it or it is lost.
fn not_draining(node: &NodeView) -> Option<Failure> {
    let called = label_of(node);
    match node.worker.state {
        WorkerState::Draining | WorkerState::Stopped => None,
        WorkerState::Live => Some(Failure::conflict(format!(
            "{called} is in service again: somebody resumed it"
        ))),
        WorkerState::Lost => Some(
            Failure::failed(format!("{called} is lost: {}", node.worker.reason))
                .hint("`vivat data check` tells whether a block is lost with it"),
        ),
    }
}

/// Names what the worker still holds.
fn held(node: &NodeView) -> String {
    let drain = &node.drain;
    let counts = [
        (u64::from(drain.attempts_held), "attempts"),
        (drain.blocks_only_here, "blocks that only it has"),
        (drain.segments_needed, "segments that jobs need"),
    ];
    let held: Vec<String> = counts
        .iter()
        .filter(|(count, _)| *count > 0)
        .map(|(count, what)| format!("{count} {what}"))
        .collect();
    if held.is_empty() {
        "nothing".to_owned()
    } else {
        held.join(", ")
    }
}

fn show(app: &App, node: &NodeView) -> Result<(), Failure> {
    let worker = &node.worker;
    match app.print {
        Print::Json | Print::Ndjson => return app.json(&form::node(node)),
        Print::Name => return app.data(&format!("{}\n", worker.worker_id)),
        Print::Table | Print::Wide => {}
    }
    let heard = worker
        .last_heartbeat_ms
        .map_or_else(|| "-".to_owned(), |ms| format!("{ms} ms ago"));
    let mut lines = vec![
        ("worker", worker.worker_id.to_string()),
        ("name", name(node).to_owned()),
        ("state", standing(node)),
        ("epoch", worker.epoch.0.to_string()),
        ("address", worker.address.clone()),
        ("pid", worker.pid.to_string()),
        ("host name", form::host_name(node).to_owned()),
        ("host", node.host.0.clone()),
        ("vivat", release(worker)),
        ("busy", format!("{} of {} slots", worker.busy, worker.slots)),
        ("heard", heard),
        ("score", worker.score.to_string()),
        ("labels", form::labels(node)),
        ("holds", held(node)),
    ];
    if let Some((mode, missing)) = form::sandbox(node) {
        let missing = match missing[..] {
            [] => String::new(),
            [..] => format!(", without {}", missing.join(", ")),
        };
        let effect = match refuses_commands(&worker.labels) {
            true => ": it runs no commands",
            false => "",
        };
        lines.push(("sandbox", format!("{mode}{missing}{effect}")));
    }
    lines.extend(worker_settings::lines(node));
    if let Some(limit) = node.held_by {
        lines.push(("held by", limit.word().to_owned()));
    }
    if node.drain.disk_bytes > 0 {
        let used = ByteSize(node.drain.disk_used_bytes);
        let all = ByteSize(node.drain.disk_bytes);
        lines.push(("disk", format!("{used} of {all} used by blocks")));
    }
    let text: String = lines
        .iter()
        .map(|(name, value)| format!("{name:<9}{value}").trim_end().to_owned() + "\n")
        .collect();
    app.data(&text)
}

fn standing(node: &NodeView) -> String {
    let worker = &node.worker;
    let word = worker.state.word();
    match worker.state {
        WorkerState::Live => word.to_owned(),
        WorkerState::Draining if node.drain.may_go => format!("{word}, can be stopped"),
        WorkerState::Draining => word.to_owned(),
        WorkerState::Lost | WorkerState::Stopped => {
            format!("{word} {}: {}", lost_since(node), worker.reason)
        }
    }
}

/// Says since when a worker is gone.
pub fn lost_since(node: &NodeView) -> String {
    node.lost_for_ms.map_or_else(String::new, |for_ms| {
        let ago = TimeSpan(Duration::from_millis(for_ms));
        format!(
            "since {}",
            node.lost_at_ms.map_or_else(|| ago.to_string(), form::clock)
        )
    })
}

/// Returns the worker's name, or a dash if it has none.
fn name(node: &NodeView) -> &str {
    match node.name.as_str() {
        "" => "-",
        name => name,
    }
}

fn release(worker: &WorkerView) -> String {
    let told = worker.labels.get(RELEASE_LABEL).cloned();
    // Workers of 0.1.0 do not report their release.
    told.unwrap_or_else(|| "0.1.0".to_owned())
}

fn list(app: &App, nodes: &[NodeView]) -> Result<(), Failure> {
    let wide = match app.print {
        Print::Json | Print::Ndjson => {
            let nodes: Vec<_> = nodes.iter().map(form::node).collect();
            return app.json_list(&nodes);
        }
        Print::Name => {
            let names: String = nodes
                .iter()
                .map(|node| format!("{}\n", node.worker.worker_id))
                .collect();
            return app.data(&names);
        }
        Print::Table => false,
        Print::Wide => true,
    };
    let mut heads = vec!["WORKER", "NAME", "STATE", "BUSY", "HEARD", "ADDRESS"];
    if wide {
        heads.extend(["EPOCH", "PID", "SCORE", "DISK", "LABELS", "REASON"]);
    }
    let mut sheet = TextTable::new(app, &heads);
    for node in nodes {
        sheet.row(row(node, wide));
    }
    sheet.print(app, "no workers are registered")
}

fn row(node: &NodeView, wide: bool) -> Vec<comfy_table::Cell> {
    let worker = &node.worker;
    let heard = match (worker.last_heartbeat_ms, form::loss(node)) {
        (_, Some(loss)) => format!("{} {loss}", worker.state.word()),
        (Some(ms), None) => format!("{ms} ms ago"),
        (None, None) => "-".to_owned(),
    };
    let mut cells = vec![
        text(worker.worker_id),
        text(name(node)),
        state(worker.state.word()),
        text(format!("{}/{}", worker.busy, worker.slots)),
        text(heard),
        text(&worker.address),
    ];
    if wide {
        cells.extend([
            number(worker.epoch.0),
            number(worker.pid),
            number(worker.score),
            text(disk(node)),
            text(form::labels(node)),
            text(&worker.reason),
        ]);
    }
    cells
}

/// Returns how much of its disk space for blocks a worker uses, or nothing if it has not reported
/// yet.
fn disk(node: &NodeView) -> String {
    let (used, all) = (node.drain.disk_used_bytes, node.drain.disk_bytes);
    match all {
        0 => String::new(),
        _ if all <= used.max(1) => format!("{}, full", ByteSize(used)),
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
