//! The cluster: who leads, which masters follow, and what the workers do.

use std::sync::Arc;
use std::time::Duration;

use maud::{Markup, html};
use vivat_client::{ClusterView, MasterView, NodeView};
use vivat_shared::shown::thousands;
use vivat_shared::timeline::Election;
use vivat_shared::view::WorkerLimit;

use super::Page;
use super::address::Address;
use super::frame::{heads, state, table, text};
use super::part::{Part, from};
use super::site::Site;
use crate::cluster::{level, look, why_no_leader, why_not_following};
use crate::failure::Failure;
use crate::form;
use crate::quantity::{ByteSize, TimeSpan};

/// Workers on one page.
const WORKERS_MAX: usize = 1_000;
/// A heartbeat younger than this is shown as "now". Otherwise the heartbeats, one per second, would
/// keep changing the page, and every change is sent to the browser.
const HEARD_NOW_MS: u64 = 3_000;

/// Makes the page.
pub async fn page(site: &Site, address: &Address) -> Result<Page, Failure> {
    let first = from(address)? as usize;
    let view = look(site.client()).await?;
    // Only a leader knows the workers.
    let nodes = match view.leader_seat {
        // The JSON also lists what is still needed from each worker, which is slow to compute.
        Some(_) if address.wants_json() => {
            let nodes = site.client().list_workers().await;
            Arc::new(nodes.unwrap_or_default())
        }
        Some(_) => site.nodes().await,
        None => Arc::default(),
    };
    Ok(Page {
        title: "Cluster".to_owned(),
        command: "vivat cluster status; vivat node list".to_owned(),
        body: html! {
            h1 { "Cluster" }
            (summary(&view))
            h2 { "Masters" }
            (masters(&view))
            h2 { "Workers" }
            @if nodes.is_empty() { (no_workers(&view)) }
            @else { (workers(&nodes, first, address)) }
            h2 { "Recent elections" }
            (elections(&view.elections))
        },
        is_live: true,
        json: Box::new(move || {
            let mut json = form::cluster(&view);
            json["nodes"] = nodes.iter().map(form::node).collect();
            json
        }),
    })
}

fn summary(view: &ClusterView) -> Markup {
    html! {
        @match view.leader_seat {
            Some(seat) => p { "Master " strong { (seat.0) } " leads in term " (view.term) "." },
            None => p.warning role="alert" {
                strong { "No master leads" } ": " (why_no_leader(view).unwrap_or_default()) "."
            },
        }
        dl {
            dt { "Jobs" }
            dd {
                a href="/jobs?state=queued" { (view.jobs_queued) " queued" } ", "
                a href="/jobs?state=running" { (view.jobs_running) " running" } ", "
                (thousands(view.jobs_finished.into())) " finished"
            }
            dt { "Workers" }
            dd {
                (view.workers_live) " live, " (view.workers_draining) " draining, "
                (view.workers_stopped) " stopped, " (view.workers_lost) " lost"
            }
            dt { "Id" } dd { (view.cluster_id) }
            dt { "Level" } dd { (level(view)) }
        }
    }
}

fn masters(view: &ClusterView) -> Markup {
    let newest = view
        .masters
        .iter()
        .map(|master| master.last_log_index)
        .max();
    let newest = newest.unwrap_or(0);
    let names = [
        "Seat",
        "Role",
        "Follows",
        "Entries behind",
        "Address",
        "Version",
    ];
    let rows = html! {
        @for master in &view.masters {
            tr {
                th scope="row" { (master.seat.0) }
                td { (state(&master.role)) @if !master.votes { " (no vote)" } }
                td { (follows(master)) }
                td.number {
                    @if master.reachable {
                        (thousands(newest.saturating_sub(master.applied_index)))
                    } @else { "–" }
                }
                td { (text(&master.client_address)) }
                td { (text(&master.version)) }
            }
        }
    };
    html! {
        (table("Masters", &heads(&names), &rows))
        @for change in &view.seat_changes {
            p {
                "Seat " (change.seat.0) ": "
                @match &change.joins_at {
                    Some(address) => { "a new master may join at " (text(address)) "." },
                    None if change.is_cancelled => { "its master stays." },
                    None => { "its master is being removed." },
                }
            }
        }
    }
}

fn follows(master: &MasterView) -> Markup {
    html! {
        @match &master.not_following {
            Some(lag) => {
                "not for " (span(lag.for_ms)) ": " (text(&why_not_following(master, &lag.reason)))
            },
            None if master.reachable => "yes",
            None => "does not answer",
        }
    }
}

/// Formats milliseconds for people.
pub fn span(ms: u64) -> TimeSpan {
    TimeSpan(Duration::from_millis(ms))
}

/// Formats an age coarsely, so that the text seldom changes.
fn ago(ms: u64) -> String {
    format!("{} ago", TimeSpan(Duration::from_millis(ms)).coarse())
}

fn no_workers(view: &ClusterView) -> Markup {
    html! {
        @match view.leader_seat {
            Some(_) => p { "No worker is registered." },
            None => p { "Only a leader knows them. They continue with what they have." },
        }
    }
}

/// Shows one page of workers, starting at position `first`.
fn workers(nodes: &[NodeView], first: usize, address: &Address) -> Markup {
    let names = [
        "Machine",
        "Id",
        "State",
        "Slots busy",
        "Last heard",
        "Score",
        "Held back by",
        "Blocks",
        "Address",
        "Labels",
    ];
    let until = nodes.len().min(first.saturating_add(WORKERS_MAX));
    let part = Part {
        shown: first..until,
        all: nodes.len(),
        step: WORKERS_MAX,
        what: "workers",
    };
    let shown = nodes.get(first..until).unwrap_or(&[]);
    let rows = html! { @for node in shown { (worker(node)) } };
    html! {
        (part.links(address))
        (table("Workers", &heads(&names), &rows))
    }
}

fn worker(node: &NodeView) -> Markup {
    let worker = &node.worker;
    let name = match node.name.as_str() {
        "" => worker.worker_id.to_string(),
        name => name.to_owned(),
    };
    html! {
        tr {
            th scope="row" { (text(&name)) }
            td { (worker.worker_id) }
            td {
                (state(worker.state.word()))
                @if let Some(for_ms) = node.lost_for_ms {
                    " " (ago(for_ms)) ": " (text(&worker.reason))
                }
                @if node.drain.may_go { ", can be stopped" }
            }
            td.number { (worker.busy) " of " (worker.slots) }
            td.number {
                @match (worker.last_heartbeat_ms, node.lost_for_ms) {
                    (Some(..HEARD_NOW_MS), None) => "now",
                    (Some(ms), None) => (ago(ms)),
                    _ => "–",
                }
            }
            td.number { (thousands(worker.score)) }
            td { (node.held_by.map_or("", WorkerLimit::word)) }
            td.number {
                @if node.drain.disk_bytes > 0 {
                    (ByteSize(node.drain.disk_used_bytes)) " of " (ByteSize(node.drain.disk_bytes))
                }
            }
            td { (text(&worker.address)) }
            td { (text(&form::labels(node))) }
        }
    }
}

fn elections(elections: &[Election]) -> Markup {
    let rows = html! {
        @for election in elections {
            tr {
                th scope="row" { (election.term) }
                td { "seat " (election.seat.0) }
                td { (ago(election.ago_ms)) }
            }
        }
    };
    let heads = heads(&["Term", "Leader", "Began"]);
    table("Recent elections", &heads, &rows)
}

#[cfg(test)]
mod tests {
    use vivat_client::DrainView;
    use vivat_shared::ids::{Epoch, WorkerId};
    use vivat_shared::job::HostIdentity;
    use vivat_shared::view::{WorkerState, WorkerView};

    use super::*;

    fn node(id: u32, heard_ms: u64) -> NodeView {
        NodeView {
            worker: WorkerView {
                worker_id: WorkerId(id),
                epoch: Epoch(1),
                state: WorkerState::Live,
                address: String::new(),
                pid: 1,
                slots: 2,
                busy: 0,
                last_heartbeat_ms: Some(heard_ms),
                score: 0,
                labels: std::collections::BTreeMap::new(),
                reason: String::new(),
            },
            host: HostIdentity(String::new()),
            drain: DrainView::default(),
            held_by: None,
            name: format!("machine-{id}"),
            lost_for_ms: None,
        }
    }

    fn shown(heard_ms: u64, from: usize) -> String {
        let nodes: Vec<NodeView> = (0..1_001).map(|id| node(id, heard_ms)).collect();
        let address = Address::of(&"/".parse().unwrap());
        workers(&nodes, from, &address).into_string()
    }

    #[test]
    fn many_workers_are_shown_in_parts_that_say_so() {
        let (first, second) = (shown(10, 0), shown(10, 1_000));
        assert!(first.contains("1–1,000 of 1,001") && first.contains("/?from=1000"));
        assert!(first.contains("machine-999<") && !first.contains("machine-1000<"));
        assert!(second.contains("1,001–1,001 of 1,001") && second.contains("machine-1000<"));
    }

    #[test]
    fn heartbeats_alone_do_not_change_the_page() {
        assert_eq!(shown(10, 0), shown(1_900, 0));
        assert!(shown(7_000, 0).contains("7s ago"));
    }
}
