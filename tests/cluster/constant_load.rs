//! Masters under constant writes: snapshots and compaction keep their logs, disks and memory
//! in proportion to the current state, not to everything that was ever written.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use bytes::Bytes;
use futures_util::future::join_all;
use tokio::runtime::Runtime;
use vivat_client::LeaderClient;

use crate::faults::SHAPE;
use crate::faults_restart;
use crate::harness::Cluster;
use crate::memory::anonymous_bytes;

const ROUNDS: u64 = 4;
const WRITERS: u64 = 16;
const WRITES_A_ROUND: u64 = 1_600;
const VALUE_BYTES: usize = 8 * 1024;
/// The entries between two snapshots, those kept behind a snapshot, and those that arrive
/// while one is made.
const LOG_ENTRIES_MAX: u64 = 1_000;

/// The disk space and memory that masters need: for each, the largest of any master.
#[derive(Debug)]
struct Need {
    disk: u64,
    memory: u64,
}

impl Need {
    fn of(cluster: &mut Cluster) -> Self {
        let seats = || 0..SHAPE.masters;
        let disk = seats().map(|seat| disk_bytes(&cluster.master_dir(seat)));
        let disk = disk.max().expect("there are masters");
        let memory = seats().map(|seat| anonymous_bytes(cluster.master(seat).id()));
        let memory = memory.max().expect("there are masters");
        Self { disk, memory }
    }
}

/// Disk space of all files below a folder. A file may vanish before its size is read.
fn disk_bytes(folder: &Path) -> u64 {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let bytes = entries.map(|entry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => disk_bytes(&entry.path()),
        Ok(metadata) => metadata.blocks() * 512,
        Err(_) => 0,
    });
    bytes.sum()
}

/// Each writer overwrites a value of its own again and again.
async fn write(client: &LeaderClient, round: u64) {
    let writers = (0..WRITERS).map(|writer| async move {
        for number in 0..WRITES_A_ROUND / WRITERS {
            let key = format!("{round}-{writer}-{number}");
            let name = format!("value-{writer}");
            let value = Bytes::from(key.repeat(VALUE_BYTES / key.len()));
            let written = client.put_value(&key, &name, value, None).await;
            written.expect("the cluster is whole");
        }
    });
    join_all(writers).await;
}

#[test]
#[ignore = "slow"]
fn what_masters_keep_does_not_grow_with_what_was_written() {
    let mut cluster = faults_restart::start();
    let runtime = Runtime::new().expect("a runtime");
    let client = cluster.client();
    let mut needs = Vec::new();
    for round in 0..ROUNDS {
        runtime.block_on(write(&client, round));
        cluster.await_status("short logs", |status| {
            status.applied_max() < status.purged_min() + LOG_ENTRIES_MAX
        });
        needs.push(Need::of(&mut cluster));
    }
    let since_the_first = (ROUNDS - 1) * WRITES_A_ROUND * VALUE_BYTES as u64;
    let growth_max = since_the_first / 3;
    let first = &needs[0];
    for need in &needs {
        assert!(need.disk < first.disk + growth_max, "{needs:?}");
        assert!(need.memory < first.memory + growth_max, "{needs:?}");
    }
}
