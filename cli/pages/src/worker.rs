//! One worker: its machine, what it runs, and how busy it was.

use maud::{Html, html};
use serde_json::json;
use vivat_client::{NodeView, Usage, UsageSample};
use vivat_view::failure::Failure;
use vivat_view::node::Node;
use vivat_view::quantity::ByteSize;
use vivat_view::{format, health, worker_names};

use super::Page;
use super::frame::{card, state, text};
use super::site::Site;
use super::usage::{figure, slots};

/// Makes the page.
pub async fn page(site: &Site, name: &str) -> Result<Page, Failure> {
    let nodes = site.nodes().await;
    // An empty list may mean that there is no leader, and the error says so.
    let nodes = match nodes.is_empty() {
        true => site.client().list_workers_briefly().await?.into(),
        false => nodes,
    };
    let place = worker_names::find(&nodes, name)
        .ok_or_else(|| Failure::not_found(format!("no such worker: {name}")))?;
    let node = nodes[place].clone();
    // The page is useful without the figures, which an older leader does not have.
    let mut usage = site
        .client()
        .usage(Some(node.worker.worker_id))
        .await
        .unwrap_or_default();
    if !node.worker.state.is_connected() {
        usage.running.clear();
        // The last sample is shown as the present: no busy slots, and no other figures.
        let seconds_ago = usage.samples.last().map_or(0, |last| last.seconds_ago);
        usage
            .samples
            .extend([seconds_ago, 0].map(|seconds_ago| UsageSample {
                seconds_ago,
                ..UsageSample::default()
            }));
    }
    Ok(Page {
        title: worker_names::label_of(&node),
        command: format!("vivat node show {}", node.worker.worker_id),
        body: body(&node, &usage),
        is_live: true,
        json: Box::new(move || {
            let mut json = json!(Node::new(&node));
            json["running"] = json!(usage.running);
            json
        }),
    })
}

fn body(node: &NodeView, usage: &Usage) -> Html {
    let worker = &node.worker;
    html! {
        h1 { (text(&worker_names::label_of(node))) " " (state(worker.state.word())) }
        @if let Some(loss) = format::loss(node) {
            p.warning { "It was " (worker.state.word()) " " (text(&loss)) }
        }
        (health_warning(node))
        div.row {
            (slots(usage, worker.slots))
            (figure("Processors", usage, 100, " %", |it| it.processor_percent))
            (figure("Memory", usage, 100, " %", |it| it.memory_percent))
            (figure("Disk for datasets", usage, 100, " %", |it| it.disk_percent))
        }
        p.quiet { "Processors and memory are those of the whole machine." }
        div.row {
            (card("Running now", &html! {
                @if usage.running.is_empty() { p.quiet { "Nothing that you may see." } }
                @for attempt in &usage.running {
                    p { a.id href={ "/attempts/" (attempt) } { (attempt) } }
                }
            }))
            (card("Machine", &machine(node, usage)))
        }
    }
}

/// Names a worker that has a health record, with the reason and what to do.
pub fn health_warning(node: &NodeView) -> Html {
    html! {
        @if let Some(record) = &node.worker.health {
            p.warning {
                (text(&worker_names::label_of(node))) " is " (text(&health::describe(record)))
                br;
                "Hint: " (health::hint(record))
            }
        }
    }
}

fn machine(node: &NodeView, usage: &Usage) -> Html {
    let (worker, disk, labels) = (&node.worker, &node.drain, format::labels(node));
    html! {
        dl {
            dt { "Host name" } dd { (text(format::host_name(node))) }
            dt { "Address" } dd { (text(&worker.address)) ", process " (worker.pid) }
            @if usage.memory_bytes > 0 { dt { "Memory" } dd { (ByteSize(usage.memory_bytes)) } }
            @if disk.disk_bytes > 0 {
                dt { "Datasets" }
                dd { (ByteSize(disk.disk_used_bytes)) " of " (ByteSize(disk.disk_bytes)) }
            }
            @if worker.score > 0 {
                dt { "Score" }
                dd {
                    (ByteSize(worker.score)) "/s: the input that one slot has lately mapped. "
                    code.id { "--policy score" } " prefers high scores."
                }
            }
            @if let Some(limit) = node.held_by { dt { "Held back by" } dd { (limit.word()) } }
            @if !labels.is_empty() { dt { "Labels" } dd { (text(&labels)) } }
        }
    }
}
