//! Tests directories of workers of other releases: an older one is used with everything in it, a
//! newer one is left as it is.
//!
//! `tests/released/README.md` says how the files were made.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use vivat_shared::ids::AttemptId;
use vivat_testkit::files::copy;
use vivat_worker::Worker;

use crate::common::{config, id, start};
use crate::leader::{FakeLeader, State};

const CLUSTER: &str = "cae592ff133f46e02e58386e259acb47";
const SEGMENTS: [(&str, &str); 3] = [
    ("lz4", "job-2.0.0.map-0.1"),
    ("zstd", "job-3.0.0.map-0.1"),
    ("none", "job-4.0.0.map-0.1"),
];
const NEWER_SEGMENT: &[u8] = b"VIVATSEG\x02\0\0\0 and what this program does not know";

fn segment(dir: &Path, map: &str) -> PathBuf {
    let job = id(map).job();
    dir.join(format!("segments/{job}/{map}.seg"))
}

/// Creates the directory of a worker of 0.1.0 that was killed. Each crate's tests have a part of
/// the files.
fn of_0_1_0() -> tempfile::TempDir {
    let temp = tempfile::tempdir().unwrap();
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    copy(&here.join("tests/released/0.1.0/worker"), temp.path());
    let store = temp.path().join("store");
    copy(&here.join("store/tests/released/0.1.0"), &store);
    for (compression, map) in SEGMENTS {
        let target = segment(temp.path(), map);
        fs::create_dir_all(target.parent().unwrap()).unwrap();
        let released = format!("../engine/tests/released/0.1.0/{compression}.seg");
        fs::copy(here.join(released), target).unwrap();
    }
    temp
}

async fn leader_of_then() -> FakeLeader {
    let leader = FakeLeader::start().await;
    leader.change(|state| state.cluster_id = Some(CLUSTER.to_owned()));
    leader
}

fn restored(state: &State) -> Vec<AttemptId> {
    state.restored.iter().map(|(map, _)| *map).collect()
}

fn everything(root: &Path, found: &mut BTreeMap<PathBuf, Vec<u8>>) {
    for entry in fs::read_dir(root).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.insert(path.clone(), Vec::new());
            everything(&path, found);
        } else {
            found.insert(path.clone(), fs::read(path).unwrap());
        }
    }
}

#[tokio::test]
async fn worker_that_takes_over_a_directory_of_0_1_0_tells_the_leader_of_all_in_it() {
    let (leader, temp) = (leader_of_then().await, of_0_1_0());
    let worker = start(&leader, temp.path());
    let told = |state: &State| {
        let reported = state.pages.last().is_some_and(|page| page.last);
        reported && state.restored.len() == 3 && !state.heartbeats.is_empty()
    };
    leader.until("all is told", told).await;
    leader.look(|state| {
        let registration = &state.registrations[0];
        assert_eq!(registration.uid, "a4b80063b85571724bc89df7c2a14954");
        let crashed = registration.crashed.iter().cloned();
        let crashed: BTreeSet<AttemptId> = crashed.map(|id| id.try_into().unwrap()).collect();
        let running = [
            "job-2.0.0.reduce-0.3",
            "job-2.0.0.reduce-1.3",
            "job-3.0.0.reduce-0.2",
            "job-3.0.0.reduce-1.2",
            "job-4.0.0.reduce-0.1",
            "job-4.0.0.reduce-1.1",
        ];
        assert_eq!(crashed, running.map(id).into());
        assert_eq!(restored(state), SEGMENTS.map(|(_, map)| id(map)));
        let blocks = state.pages.iter().flat_map(|page| &page.blocks);
        assert_eq!(blocks.count(), 3);
        assert_eq!(state.heartbeats[0].jobs, [2, 3, 4]);
    });
    worker.shutdown().await;
}

#[tokio::test]
async fn directory_with_one_newer_file_is_left_as_it_is_and_the_file_is_named() {
    let leader = leader_of_then().await;
    for (name, newer) in [
        ("identity", "vivat-worker 2\n"),
        (
            "cluster",
            "vivat-worker 2\nmore than a line\nand another\n\n",
        ),
        ("staging/job-3", "vivat-worker 2\n"),
        ("running", "vivat-running 2\njob-2.0.0.reduce-0.3\n"),
        (
            "store/blocks/19/0000000000000003-0000000000000000.block",
            "VIVATBLK\u{2}\0\0\0 and what this program does not know",
        ),
    ] {
        let temp = of_0_1_0();
        // Creates the files of a worker's first start.
        start(&leader, temp.path()).shutdown().await;
        let scratch = temp.path().join("scratch/cell-1");
        fs::create_dir_all(&scratch).unwrap();
        fs::write(scratch.join("spill"), "of a task").unwrap();
        let file = temp.path().join(name);
        fs::write(&file, newer).unwrap();
        let (mut before, mut after) = (BTreeMap::new(), BTreeMap::new());
        everything(temp.path(), &mut before);
        let error = Worker::start(config(&leader, temp.path())).unwrap_err();
        everything(temp.path(), &mut after);
        assert_eq!(after, before, "{name}");
        let told = match std::error::Error::source(&error) {
            Some(source) => source.to_string(),
            None => error.to_string(),
        };
        for part in [file.to_str().unwrap(), "format 2", "up to 1", "newer vivat"] {
            assert!(told.contains(part), "{name}: {told}");
        }
    }
}

#[tokio::test]
async fn newer_segment_is_neither_offered_nor_deleted() {
    let (leader, temp) = (leader_of_then().await, of_0_1_0());
    let (_, map) = SEGMENTS[1];
    let newer = segment(temp.path(), map);
    fs::write(&newer, NEWER_SEGMENT).unwrap();
    let worker = start(&leader, temp.path());
    let restored_two = |state: &State| state.restored.len() == 2 && state.pulls > 0;
    leader.until("the others are offered", restored_two).await;
    leader.look(|state| assert!(!restored(state).contains(&id(map))));
    worker.shutdown().await;
    assert_eq!(fs::read(newer).unwrap(), NEWER_SEGMENT);
}
