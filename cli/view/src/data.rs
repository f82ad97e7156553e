//! Datasets as JSON and as text.

use std::collections::BTreeMap;

use serde::Serialize;
use vivat_client::data::{BlockCopy, BlockView, DatasetView, HeldCopies};
use vivat_shared::ids::WorkerId;
use vivat_shared::shown::thousands;

use crate::quantity::ByteSize;
use crate::worker_names::{WorkerNames, label};

/// Maximum number of workers that one line names.
const WORKERS_NAMED_MAX: usize = 10;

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

/// A dataset, with the names of the workers that copy its blocks.
#[derive(Serialize)]
pub struct Dataset<'a> {
    #[serde(flatten)]
    view: &'a DatasetView,
    /// The copies that are being made.
    pub copying: Vec<Copying>,
}

impl<'a> Dataset<'a> {
    /// Prepares a dataset for printing.
    pub fn new(view: &'a DatasetView, names: &WorkerNames) -> Self {
        let copying = view.copying.iter().map(|it| Copying::new(it, names));
        Self {
            view,
            copying: copying.collect(),
        }
    }
}

/// A copy that is being made.
#[derive(Serialize, derive_more::Display)]
#[display("{block} ({bytes}) is {route}")]
pub struct Copying {
    block: String,
    bytes: ByteSize,
    from: String,
    from_name: Option<String>,
    to: String,
    to_name: Option<String>,
    /// Source and destination in words.
    #[serde(skip)]
    pub route: String,
}

impl Copying {
    fn new(copy: &BlockCopy, names: &WorkerNames) -> Self {
        let (from, to) = (label(copy.from, names), label(copy.to, names));
        Self {
            block: copy.block.id.to_string(),
            bytes: ByteSize(copy.block.bytes),
            from: copy.from.to_string(),
            from_name: names.get(&copy.from).cloned(),
            to: copy.to.to_string(),
            to_name: names.get(&copy.to).cloned(),
            route: format!("being copied from {from} to {to}"),
        }
    }
}

/// A block and its holders.
#[derive(Serialize)]
pub struct Block {
    /// Its id.
    pub block: String,
    /// Its size.
    pub bytes: ByteSize,
    /// Its CRC-32C.
    pub checksum: String,
    /// The ids of the connected holders.
    pub workers: Vec<String>,
    worker_names: Vec<Option<String>>,
    lost_workers: Vec<String>,
    lost_worker_names: Vec<Option<String>>,
    /// All holders in words.
    #[serde(skip)]
    pub holders: Vec<String>,
    /// The copy that is being made.
    pub copying: Option<Copying>,
}

impl Block {
    /// Prepares a block of the dataset for printing.
    pub fn new(view: &BlockView, dataset: &DatasetView, names: &WorkerNames) -> Self {
        let live = view.holders.iter().map(|it| it.worker);
        let lost = view.lost_holders.iter().copied();
        let named = |it: WorkerId| (it.to_string(), names.get(&it).cloned());
        let (workers, worker_names) = live.clone().map(named).unzip();
        let (lost_workers, lost_worker_names) = lost.clone().map(named).unzip();
        let lost = lost.map(|it| format!("{} (lost)", label(it, names)));
        let id = view.summary.id;
        let copy = dataset.copying.iter().find(|it| it.block.id == id);
        Self {
            block: id.to_string(),
            bytes: ByteSize(view.summary.bytes),
            checksum: format!("{:08x}", view.summary.crc32c),
            workers,
            worker_names,
            lost_workers,
            lost_worker_names,
            holders: live.map(|it| label(it, names)).chain(lost).collect(),
            copying: copy.map(|it| Copying::new(it, names)),
        }
    }
}

/// What one worker holds of forgotten datasets.
#[derive(Serialize)]
pub struct Forgotten {
    worker: String,
    worker_name: Option<String>,
    #[serde(flatten)]
    held: HeldCopies,
}

/// Lists the copies of forgotten datasets by worker.
pub fn forgotten(copies: &BTreeMap<WorkerId, HeldCopies>, names: &WorkerNames) -> Vec<Forgotten> {
    let held = copies.iter().map(|(worker, held)| Forgotten {
        worker: worker.to_string(),
        worker_name: names.get(worker).cloned(),
        held: *held,
    });
    held.collect()
}
