//! Tests that data of earlier releases stays readable: a log, votes, marks and a snapshot are
//! decoded and must encode to the same bytes.

use std::fs;
use std::path::{Path, PathBuf};

use vivat_core::snapshot;
use vivat_master::raft::Format;
use vivat_master::storage::{LogStore, MetaKey, SledLog, snapshot_file};

fn releases() -> Vec<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/released");
    let entries = fs::read_dir(folder).unwrap();
    let releases: Vec<PathBuf> = entries
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.join("backup.vivat").is_file())
        .collect();
    assert!(!releases.is_empty());
    releases
}

fn assert_kept(format: Format, bytes: &[u8]) {
    let again = format.reencode(bytes);
    assert!(
        again.as_deref() == Some(bytes),
        "{format:?}: {bytes:02x?} became {again:02x?}"
    );
}

#[test]
fn logs_of_former_releases_are_read_and_written_again_to_the_byte() {
    for release in releases() {
        let dir = tempfile::tempdir().unwrap();
        for name in ["conf", "db", "guard", "reached"] {
            let file = release.join("master-0/log").join(name);
            fs::copy(file, dir.path().join(name)).unwrap();
        }
        let log = SledLog::open(dir.path()).unwrap();
        let records = log.read(log.range()).unwrap();
        assert!(records.len() > 20, "{} records", records.len());
        for record in records {
            assert_kept(Format::LogEntry, &record.bytes);
        }
        assert_kept(Format::Vote, &log.meta(MetaKey::Vote).unwrap());
        assert_kept(Format::LogMark, &log.meta(MetaKey::Committed).unwrap());
    }
}

#[test]
fn backups_of_former_releases_are_read_and_written_again_to_the_byte() {
    for release in releases() {
        let backup = snapshot_file::read(&release.join("backup.vivat")).unwrap();
        assert_kept(Format::SnapshotMeta, &backup.meta);
        let state = snapshot::decode(&backup.content).unwrap();
        assert!(
            snapshot::encode(&state) == backup.content[..],
            "{}",
            release.display()
        );
    }
}
