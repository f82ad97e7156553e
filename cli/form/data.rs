//! Datasets as JSON and as text.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use vivat_client::data::{Audit, BlockCopy, BlockView, DatasetView, Difference, HeldCopies};
use vivat_shared::dataset::Shape;
use vivat_shared::ids::WorkerId;
use vivat_shared::shown::thousands;

use crate::quantity::ByteSize;
use crate::worker_names::{WorkerNames, label};

/// Maximum number of workers that one line names.
const WORKERS_NAMED_MAX: usize = 10;

/// Returns a dataset as `data ls` prints it.
pub fn dataset(view: &DatasetView, names: &WorkerNames) -> Value {
    let copying = view.copying.iter().map(|it| copy(it, names));
    json!({
        "name": view.name,
        "dataset_id": view.id.to_string(),
        "bytes": view.bytes,
        "files": view.files,
        "shape": shape(view.shape),
        "format": view.format.to_string(),
        "replicas": view.replicas,
        "blocks": view.blocks,
        "list_blocks": view.list_blocks,
        "short_blocks": view.short_blocks,
        "lost_blocks": view.lost_blocks,
        "created_at": super::time(view.created_at_ms),
        "job_id": view.job.map(|job| job.to_string()),
        "owner": view.owner,
        "shared_with": super::shared_with(view.shared_with.as_ref()),
        "may_change": super::may_change(view.shared_with.as_ref()),
        "copying": copying.collect::<Vec<_>>(),
        "missing_copies": view.missing_copies,
        "missing_bytes": view.missing_bytes,
    })
}

fn copy(copy: &BlockCopy, names: &WorkerNames) -> Value {
    json!({
        "block": copy.block.id.to_string(),
        "bytes": copy.block.bytes,
        "from": copy.from.to_string(),
        "from_name": names.get(&copy.from),
        "to": copy.to.to_string(),
        "to_name": names.get(&copy.to),
    })
}

/// Says how many copies are missing, like `12 (300MiB); being made now: 8`. Adds a hint if no copy
/// is being made. Returns `None` if no copy is missing.
pub fn missing_copies(datasets: &[DatasetView]) -> Option<String> {
    let copies: u64 = datasets.iter().map(|it| it.missing_copies).sum();
    let bytes = datasets.iter().map(|it| it.missing_bytes).sum();
    let now: usize = datasets.iter().map(|it| it.copying.len()).sum();
    let (all, bytes) = (thousands(copies), ByteSize(bytes));
    let need = match now {
        0 => "; they need other workers with room: `vivat node list -o wide` shows the disks",
        _ => "",
    };
    (copies > 0).then(|| format!("{all} ({bytes}); being made now: {now}{need}"))
}

/// Returns the copy of a block that is being made, if there is one.
pub fn copy_of<'a>(view: &BlockView, copying: &'a [BlockCopy]) -> Option<&'a BlockCopy> {
    copying.iter().find(|copy| copy.block.id == view.summary.id)
}

/// Says between which workers a block is being copied.
pub fn route(copy: &BlockCopy, names: &WorkerNames) -> String {
    let (from, to) = (label(copy.from, names), label(copy.to, names));
    format!("being copied from {from} to {to}")
}

/// Returns a block as `data where` prints it.
pub fn block(view: &BlockView, copying: &[BlockCopy], names: &WorkerNames) -> Value {
    let workers = view.holders.iter().map(|it| it.worker.to_string());
    let lost_workers = view.lost_holders.iter().map(ToString::to_string);
    let live = view.holders.iter().map(|holder| names.get(&holder.worker));
    let lost = view.lost_holders.iter().map(|worker| names.get(worker));
    json!({
        "block": view.summary.id.to_string(),
        "bytes": view.summary.bytes,
        "checksum": checksum(view.summary.crc32c),
        "workers": workers.collect::<Vec<_>>(),
        "worker_names": live.collect::<Vec<_>>(),
        "lost_workers": lost_workers.collect::<Vec<_>>(),
        "lost_worker_names": lost.collect::<Vec<_>>(),
        "copying": copy_of(view, copying).map(|it| copy(it, names)),
    })
}

/// Returns the result of `data check`.
pub fn audit(audit: &Audit, names: &WorkerNames) -> Value {
    let differences = audit.differences.iter();
    let differences: Vec<Value> = differences.map(|it| difference(it, names)).collect();
    json!({
        "datasets": audit.datasets,
        "blocks": audit.blocks,
        "copies": audit.copies,
        "bytes": audit.bytes,
        "differences": differences,
        "forgotten": forgotten(&audit.forgotten, names),
    })
}

/// Returns the copies of forgotten datasets on each worker.
pub fn forgotten(copies: &BTreeMap<WorkerId, HeldCopies>, names: &WorkerNames) -> Vec<Value> {
    let held = copies.iter().map(|(worker, held)| {
        json!({
            "worker": worker.to_string(),
            "worker_name": names.get(worker),
            "copies": held.copies,
            "bytes": held.bytes,
        })
    });
    held.collect()
}

/// Describes copies on workers, like `3 copies (20MiB) on worker-1, worker-2`.
pub fn held_copies(copies: &BTreeMap<WorkerId, HeldCopies>, names: &WorkerNames) -> String {
    let bytes = copies.values().map(|held| held.bytes).sum();
    let sum = copies.values().map(|held| held.copies).sum();
    let named = copies.keys().take(WORKERS_NAMED_MAX);
    let mut named: Vec<String> = named.map(|worker| label(*worker, names)).collect();
    if copies.len() > named.len() {
        named.push(format!("{} more", copies.len() - named.len()));
    }
    format!(
        "{} ({}) on {}",
        count_copies(sum),
        ByteSize(bytes),
        named.join(", ")
    )
}

/// Formats a number of copies.
pub fn count_copies(number: u64) -> String {
    match number {
        1 => "1 copy".to_owned(),
        several => format!("{several} copies"),
    }
}

fn difference(difference: &Difference, names: &WorkerNames) -> Value {
    json!({
        "kind": difference.kind.word(),
        "dataset": difference.dataset,
        "block": difference.block.map(|block| block.to_string()),
        "worker": difference.worker.map(|worker| worker.to_string()),
        "worker_name": difference.worker.and_then(|worker| names.get(&worker)),
        "problem": difference.problem,
    })
}

/// Returns the live workers that have a block.
pub fn workers(view: &BlockView, names: &WorkerNames) -> Vec<String> {
    let holders = view.holders.iter();
    holders.map(|holder| label(holder.worker, names)).collect()
}

/// Returns the lost workers that had a block.
pub fn lost_workers(view: &BlockView, names: &WorkerNames) -> Vec<String> {
    let holders = view.lost_holders.iter();
    holders.map(|worker| label(*worker, names)).collect()
}

/// Formats a checksum as 8 hexadecimal digits.
pub fn checksum(crc32c: u32) -> String {
    format!("{crc32c:08x}")
}

/// Names what `get` creates for such a dataset.
pub fn shape(shape: Shape) -> &'static str {
    match shape {
        Shape::File => "file",
        Shape::Directory => "directory",
    }
}

/// Formats a number with its noun, like `2 files`.
pub fn count(number: u64, one: &str) -> String {
    match number {
        1 => format!("1 {one}"),
        several => format!("{several} {one}s"),
    }
}
