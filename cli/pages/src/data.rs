//! Datasets, their blocks and where the copies are.

use std::sync::Arc;

use maud::{Html, html};
use serde_json::json;
use vivat_client::data::{BlockCopy, DatasetView};
use vivat_shared::shown::thousands;
use vivat_view::data::{Block, Dataset, missing_copies};
use vivat_view::failure::Failure;
use vivat_view::format;
use vivat_view::quantity::{ByteSize, counted};
use vivat_view::worker_names::{self, WorkerNames};

use super::Page;
use super::address::{Address, encoded};
use super::frame::{heads, table, text};
use super::job::worker;
use super::site::Site;
use crate::pagination::{Pagination, from};

/// Maximum number of datasets on one page. Most jobs write a dataset, so there may be 100,000.
const DATASETS_MAX: usize = 1_000;
const COLUMNS: [&str; 8] = [
    "Name",
    ">Size",
    ">Files",
    ">Blocks",
    "Copies",
    "Age",
    "Written by",
    "Owner",
];
const COPY_COLUMNS: [&str; 5] = ["Block", "Dataset", ">Size", "From", "To"];
/// Blocks on the page of a dataset.
const BLOCKS_MAX: u32 = 500;

/// Makes the paginated list of all datasets.
pub async fn page(site: &Site, address: &Address) -> Result<Page, Failure> {
    let datasets = match address.wants_json() {
        // Requests for JSON bypass the cache, so that scripts get the current list.
        true => Arc::new(site.client().list_datasets().await?),
        false => site.datasets().await?,
    };
    let short: u64 = datasets.iter().map(|it| u64::from(it.short_blocks)).sum();
    let lost: u64 = datasets.iter().map(|it| u64::from(it.lost_blocks)).sum();
    let names = worker_names::from_nodes(&site.nodes().await);
    let from = from(address)? as usize;
    let until = datasets.len().min(from.saturating_add(DATASETS_MAX));
    let shown = datasets.get(from..until).unwrap_or(&[]);
    let part = Pagination {
        shown: from..until,
        all: datasets.len(),
        step: DATASETS_MAX,
        what: "datasets",
    };
    Ok(Page {
        title: "Data".to_owned(),
        command: "vivat data ls".to_owned(),
        body: html! {
            h1 { "Data" }
            @if short > lost {
                p { (thousands(short - lost)) " blocks have too few copies." }
            }
            @if lost > 0 {
                p.warning { (thousands(lost)) " blocks have no copy on a connected worker." }
            }
            (copying(&datasets, &names))
            @if datasets.is_empty() {
                p { "There are no datasets. " code { "vivat data put" } " makes one." }
            } @else {
                (part.links(address))
                (table("Datasets", &heads(&COLUMNS), &html! {
                    @for dataset in shown { (row(dataset)) }
                }))
            }
        },
        is_live: true,
        json: Box::new(move || {
            datasets
                .iter()
                .map(|it| json!(Dataset::new(it, &names)))
                .collect()
        }),
    })
}

/// Shows how many copies are missing, and which are being made.
fn copying(datasets: &[DatasetView], names: &WorkerNames) -> Html {
    html! {
        @if let Some(missing) = missing_copies(datasets) { p { "Missing copies: " (missing) } }
        @if datasets.iter().any(|it| !it.copying.is_empty()) {
            h2 { "Being copied" }
            (table("Being copied", &heads(&COPY_COLUMNS), &html! {
                @for dataset in datasets {
                    @for copy in &dataset.copying { (copy_row(dataset, copy, names)) }
                }
            }))
            h2 { "Datasets" }
        }
    }
}

fn copy_row(dataset: &DatasetView, copy: &BlockCopy, names: &WorkerNames) -> Html {
    html! {
        tr {
            th scope="row" { (copy.block.id) }
            td { a href={ "/data/" (encoded(&dataset.name)) } { (text(&dataset.name)) } }
            td.number { (ByteSize(copy.block.bytes)) }
            td { (worker(copy.from, names)) }
            td { (worker(copy.to, names)) }
        }
    }
}

fn row(dataset: &DatasetView) -> Html {
    html! {
        tr {
            th scope="row" {
                a href={ "/data/" (encoded(&dataset.name)) } { (text(&dataset.name)) }
            }
            td.number { (ByteSize(dataset.bytes)) }
            td.number { (thousands(dataset.files)) }
            td.number { (thousands(dataset.blocks.into())) }
            td { (copies(dataset)) }
            td { (format::age(dataset.created_at_ms)) }
            td { @if let Some(job) = dataset.job { a href={ "/jobs/" (job) } { (job) } } }
            td { @if let Some(owner) = &dataset.owner { (owner) } }
        }
    }
}

fn copies(dataset: &DatasetView) -> Html {
    html! {
        (dataset.replicas)
        @if dataset.short_blocks > 0 { ", " (thousands(dataset.short_blocks.into())) " short" }
        @if dataset.lost_blocks > 0 {
            ", " strong { (thousands(dataset.lost_blocks.into())) " lost" }
        }
    }
}

/// Makes the page of one dataset, with its contents and a paginated list of its blocks.
pub async fn dataset(site: &Site, address: &Address, name: &str) -> Result<Page, Failure> {
    let (client, first) = (site.client(), from(address)?);
    let (view, _) = client.get_dataset(name).await?;
    let contents = site.contents(&view).await;
    let blocks = client.list_blocks(view.id, first, BLOCKS_MAX).await?;
    let names = worker_names::from_nodes(&site.nodes().await);
    let shown = Vec::from_iter(blocks.items.iter().map(|it| Block::new(it, &view, &names)));
    let part = Pagination {
        shown: first as usize..(first as usize).saturating_add(blocks.items.len()),
        all: blocks.total as usize,
        step: BLOCKS_MAX as usize,
        what: "blocks",
    };
    Ok(Page {
        title: format!("{} · Data", text(name)),
        command: shlex::try_join(["vivat", "data", "where", name]).unwrap_or_default(),
        body: html! {
            h1 { (text(name)) }
            p {
                (ByteSize(view.bytes)) " in " (counted(view.files, "file")) " and "
                (counted(blocks.total.into(), "block")) ". Copies wanted: " (copies(&view)) "."
            }
            (contents.markup(&view))
            h2 { "Blocks" }
            (part.links(address))
            (table("Blocks", &heads(&["Block", ">Size", "Workers"]), &html! {
                @for block in &shown {
                    tr {
                        th scope="row" { (block.block) }
                        td.number { (block.bytes) }
                        td { (holders(block, view.replicas)) }
                    }
                }
            }))
        },
        is_live: true,
        json: Box::new(move || {
            json!({
                "dataset": Dataset::new(&view, &names),
                "files": contents.files,
                "columns": contents.columns,
                "problem": contents.problem,
                "blocks": shown,
                "from": first,
                "total": blocks.total,
            })
        }),
    })
}

/// Returns the workers that have a block, and whether it needs more copies.
fn holders(block: &Block, wanted: u32) -> Html {
    let live = block.workers.len();
    html! {
        @for holder in &block.holders { (text(holder)) " " }
        @if live == 0 { strong { "no copy available" } }
        @else if live < wanted as usize { strong { (live) " of " (wanted) " copies" } }
        @if let Some(copy) = &block.copying { " (" (text(&copy.route)) ")" }
    }
}
