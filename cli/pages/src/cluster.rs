//! The cluster: who leads, which masters follow, and what the workers do.

use std::sync::Arc;

use maud::{Html, html};
use serde_json::json;
use vivat_client::{ClusterView, MasterView, NodeView};
use vivat_shared::shown::thousands;
use vivat_shared::timeline::Election;
use vivat_shared::view::WorkerLimit;
use vivat_view::cluster::{Cluster, level, status, why_not_following};
use vivat_view::failure::Failure;
use vivat_view::node::Node;
use vivat_view::quantity::{ByteSize, TimeSpan};
use vivat_view::worker_names::label_of;
use vivat_view::{format, health};

use super::Page;
use super::address::Address;
use super::frame::{heads, state, table, text};
use super::overview::Overview;
use super::site::Site;
use crate::pagination::{Pagination, from};

/// Workers on one page.
const WORKERS_MAX: usize = 1_000;
/// A heartbeat younger than this is shown as "now". Otherwise the heartbeats, one per second, would
/// keep changing the page, and every change is sent to the browser.
const HEARD_NOW_MS: u64 = 3_000;

/// Makes the page.
pub async fn page(site: &Site, address: &Address) -> Result<Page, Failure> {
    let first = from(address)? as usize;
    let view = status(site.client()).await?;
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
    let overview = Overview::fetch(site, &view, &nodes).await;
    Ok(Page {
        title: "Cluster".to_owned(),
        command: "vivat cluster status; vivat node list".to_owned(),
        body: html! {
            (overview.verdict(&view))
            (masters(&view))
            @if view.leader_seat.is_some() { (overview.work(&view, &nodes)) }
            h2 #workers { "Workers" }
            @if nodes.is_empty() { (no_workers(&view)) }
            @else {
                p.quiet { (Cluster::new(&view).workers) }
                (workers(&nodes, first, address))
            }
            h2 { "Recent elections" }
            (elections(&view.elections))
            p.quiet { "Cluster " span.id { (view.cluster_id) } ", level " (level(&view)) }
        },
        is_live: true,
        json: Box::new(move || {
            let mut json = json!(Cluster::new(&view));
            overview.disks.add_to(&mut json);
            json["nodes"] = nodes.iter().map(|it| json!(Node::new(it))).collect();
            json
        }),
    })
}

fn masters(view: &ClusterView) -> Html {
    let newest = view
        .masters
        .iter()
        .map(|master| master.last_log_index)
        .max();
    let newest = newest.unwrap_or(0);
    html! {
        section #masters .row aria-label="Masters" {
            @for master in &view.masters {
                div.card {
                    div.ends { strong { "Master " (master.seat.0) } (state(&master.role)) }
                    div.ends.quiet {
                        span { (text(&master.client_address)) } span { (text(&master.version)) }
                    }
                    @if !master.votes { p { "It has no vote." } }
                    @if view.leader_seat.is_some() { (lag(master, newest)) }
                }
            }
        }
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

fn lag(master: &MasterView, newest: u64) -> Html {
    let behind = newest.saturating_sub(master.applied_index);
    html! {
        @if let Some(lag) = &master.not_following {
            p {
                "It has not followed for " (span(lag.for_ms)) ": "
                (text(&why_not_following(master, &lag.reason))) "."
                @if master.reachable { " It is " (thousands(behind)) " entries behind." }
            }
        }
    }
}

/// Formats milliseconds for people.
pub fn span(ms: u64) -> TimeSpan {
    TimeSpan::from_ms(ms)
}

/// Formats an age coarsely, so that the text seldom changes.
fn ago(ms: u64) -> String {
    format!("{} ago", TimeSpan::from_ms(ms).coarse())
}

fn no_workers(view: &ClusterView) -> Html {
    html! {
        @match view.leader_seat {
            Some(_) => p { "No worker is registered." },
            None => p { "Only a leader knows them. They continue with what they have." },
        }
    }
}

/// Shows one page of workers, starting at position `first`.
fn workers(nodes: &[NodeView], first: usize, address: &Address) -> Html {
    let names = [
        "Worker",
        "State",
        ">Slots busy",
        "Host",
        "Last heard",
        "Held back by",
        ">Datasets",
        "Labels",
    ];
    let until = nodes.len().min(first.saturating_add(WORKERS_MAX));
    let part = Pagination {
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

fn worker(node: &NodeView) -> Html {
    let worker = &node.worker;

    html! {
        tr {
            th scope="row" {
                a href={ "/workers/" (worker.worker_id) } { (text(&label_of(node))) }
            }
            td.prose[worker.health.is_some()] {
                (state(worker.state.word()))
                @if node.drain.may_go { ", can be stopped" }
                @if let Some(record) = &worker.health {
                    " " (state(record.status.word())) " " (text(&health::reason(record)))
                }
            }
            td.number { (worker.busy) " of " (worker.slots) }
            td { (text(format::host_name(node))) }
            td.prose[node.lost_for_ms.is_some()] {
                @match (worker.last_heartbeat_ms, format::loss(node)) {
                    (_, Some(loss)) => { (worker.state.word()) " " (text(&loss)) },
                    (Some(..HEARD_NOW_MS), None) => "now",
                    (Some(ms), None) => (ago(ms)),
                    _ => "–",
                }
            }
            td { (node.held_by.map_or("", WorkerLimit::word)) }
            td.number {
                @if node.drain.disk_bytes > 0 {
                    (ByteSize(node.drain.disk_used_bytes)) " of " (ByteSize(node.drain.disk_bytes))
                }
            }
            td { (text(&format::labels(node))) }
        }
    }
}

fn elections(elections: &[Election]) -> Html {
    let rows = html! {
        @for election in elections {
            tr {
                th scope="row" { (election.term) }
                td { "Master " (election.seat.0) }
                td { (election.at_ms.map_or_else(|| ago(election.ago_ms), format::clock)) }
            }
        }
    };
    let heads = heads(&["Term", "Leader", "Began"]);
    table("Recent elections", &heads, &rows)
}

#[cfg(test)]
pub(crate) mod tests {
    use vivat_client::DrainView;
    use vivat_shared::health::{Health, HealthCause, HealthStatus};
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
                health: None,
            },
            host: HostIdentity(String::new()),
            drain: DrainView::default(),
            held_by: None,
            name: format!("machine-{id}"),
            lost_for_ms: None,
            lost_at_ms: None,
            secrets: Arc::default(),
        }
    }

    /// Returns a worker whose disk is read-only.
    pub(crate) fn node_with(id: u32, status: HealthStatus) -> NodeView {
        let mut node = node(id, 0);
        node.worker.health = Some(Health {
            status,
            cause: HealthCause::Disk,
            reason: "its disk is read-only".to_owned(),
            since_ms: 1_000,
        });
        node
    }

    #[test]
    fn row_of_an_unhealthy_worker_has_the_reason() {
        let row = worker(&node_with(1, HealthStatus::Unhealthy)).into_string();
        assert!(row.contains(">unhealthy</span> its disk is read-only"));
    }

    fn shown(heard_ms: u64, from: usize) -> String {
        let nodes: Vec<NodeView> = (0..1_001).map(|id| node(id, heard_ms)).collect();
        let address = Address::from_uri(&"/".parse().unwrap());
        workers(&nodes, from, &address).into_string()
    }

    #[test]
    fn many_workers_are_shown_in_parts_that_say_so() {
        let (first, second) = (shown(10, 0), shown(10, 1_000));
        assert!(first.contains("1–1,000 of 1,001") && first.contains("/?from=1000"));
        assert!(first.contains("machine-999 ") && !first.contains("machine-1000 "));
        assert!(second.contains("1,001–1,001 of 1,001") && second.contains("machine-1000 "));
    }

    #[test]
    fn heartbeats_alone_do_not_change_the_page() {
        assert_eq!(shown(10, 0), shown(1_900, 0));
        assert!(shown(7_000, 0).contains("7s ago"));
    }
}
