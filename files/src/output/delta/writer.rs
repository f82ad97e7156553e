//! Keeps a table to one writer where a commit could replace another one.
//!
//! A mounted bucket decides from its cache whether a version is taken, and that cache may be
//! minutes old. Two records stand in for the exclusion that such a place lacks:
//!
//! - `_vivat/writer` names the host and the mount that have promised `--single-writer`. Any other
//!   writer needs that flag, even one whose own commits are safe, because the mount could replace
//!   them.
//! - `_vivat/commits/VERSION/writer` is a receipt, written after a commit. A mount that finds the
//!   receipt of a version, but not the version, is stale. Each receipt has a folder of its own,
//!   because a mount has no cache of a folder that it has never entered.

use std::io;

use vivat_shared::cause::FailureCause;
use vivat_shared::delta::commit_name;
use vivat_shared::shown::shown;

use super::DeltaTable;

const WRITER: &str = "_vivat/writer";
pub(in crate::output) const RECEIPT_FOLDER: &str = "_vivat/commits/";

/// Which other commits cannot take the same version as one of this process.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::output) enum Exclusion {
    /// All: the file system or the store decides.
    All,
    /// Those through the mount at this path.
    Mount(String),
    /// None: the store has no conditional puts.
    None,
}

/// This process as the writer of a table.
pub(super) struct Writer {
    /// Like `HOST:/MOUNT`.
    name: String,
    exclusion: Exclusion,
    /// The name that the table had before.
    recorded: Option<String>,
    /// The version that it may write.
    pub(super) version: u64,
}

impl Writer {
    /// Returns its name if its commits could replace those of others.
    fn unguarded_name(&self) -> Option<&str> {
        (self.exclusion != Exclusion::All).then_some(&self.name)
    }
}

pub(super) fn receipt_name(version: u64) -> String {
    format!("{RECEIPT_FOLDER}{version}/writer")
}

fn name_in(record: &[u8]) -> String {
    String::from_utf8_lossy(record).into_owned()
}

impl DeltaTable {
    /// Checks that this process may write the version after `latest`, and records it if need be.
    pub(super) fn claim(&self, latest: Option<u64>) -> Result<Writer, FailureCause> {
        let failed = |error: io::Error| self.cause(&error);
        let mut writer = self
            .writer(latest.map_or(0, |latest| latest + 1))
            .map_err(failed)?;
        // This comes first, because a stale mount may fail to read a record that has changed.
        if let Exclusion::Mount(_) = writer.exclusion {
            self.check_is_fresh(&writer)?;
        }
        writer.recorded = self
            .store
            .get(WRITER)
            .map_err(failed)?
            .as_deref()
            .map(name_in);
        if !self.output.is_single_writer {
            self.check_is_alone(&writer)?;
        }

        if let Some(name) = writer.unguarded_name()
            && writer.recorded.as_deref() != Some(name)
        {
            self.gate.pass().map_err(failed)?;
            self.store.put(WRITER, name.as_bytes()).map_err(failed)?;
        }
        Ok(writer)
    }

    fn writer(&self, version: u64) -> io::Result<Writer> {
        let (host, exclusion) = (vivat_client::host::host_name(), self.store.exclusion()?);
        let name = match &exclusion {
            Exclusion::Mount(path) => format!("{host}:{path}"),
            Exclusion::All | Exclusion::None => host,
        };
        Ok(Writer {
            name,
            exclusion,
            recorded: None,
            version,
        })
    }

    fn check_is_alone(&self, writer: &Writer) -> Result<(), FailureCause> {
        // Not even two jobs of one host exclude each other there.
        if writer.exclusion == Exclusion::None {
            return Err(self.protected(
                "its store has no conditional puts, so two writers of a Delta table could lose \
                 each other's rows: add --single-writer if only one job writes it at a time",
            ));
        }
        match writer.recorded.as_deref() {
            Some(other) if Some(other) != writer.unguarded_name() => Err(self.protected(&format!(
                "it is written from {}, where a commit could overwrite one from {} and lose its \
                 rows: write it from there, or add --single-writer if only one job writes it at a \
                 time",
                shown(other),
                shown(&writer.name)
            ))),
            None if writer.unguarded_name().is_some() => Err(self.protected(&format!(
                "its mount {} has no hard links, so a commit from another place could overwrite \
                 this one and lose its rows: name the bucket by its URL, or add --single-writer \
                 once if only this mount writes the table",
                shown(&writer.name)
            ))),
            Some(_) | None => Ok(()),
        }
    }

    fn check_is_fresh(&self, writer: &Writer) -> Result<(), FailureCause> {
        let version = writer.version;
        let failed = |error: io::Error| self.cause(&error);
        let Some(receipt) = self
            .store
            .get_uncached(&receipt_name(version))
            .map_err(failed)?
        else {
            return Ok(());
        };
        // A rival on this mount has just been faster, which the commit will notice.
        if self
            .store
            .stat(&commit_name(version))
            .map_err(failed)?
            .is_some()
        {
            return Ok(());
        }
        Err(self.protected(&format!(
            "{} does not show version {version} from {} yet, and a commit would lose its rows: \
             wait until the mount's cache expires, or mount it again, and use --single-writer. If \
             you have deleted that version, delete _vivat/commits, too",
            shown(&writer.name),
            shown(&name_in(&receipt))
        )))
    }

    /// Puts a commit past recall, unless it could do no harm however late it comes. That takes a
    /// link or a condition, and a table that no unguarded writer shares.
    pub(super) fn pass_gate_unless_guarded(&self, writer: &Writer) -> io::Result<()> {
        let is_guarded = writer.exclusion == Exclusion::All
            && writer.recorded.is_none()
            && !self.output.is_single_writer;
        if is_guarded { Ok(()) } else { self.gate.pass() }
    }

    /// Writes the receipt of a commit, if the table needs one.
    pub(super) fn record_commit(&self, writer: &Writer) -> io::Result<()> {
        let is_guarded = writer.exclusion == Exclusion::All;
        if is_guarded && writer.recorded.is_none() {
            return Ok(());
        }
        let (receipt, name) = (receipt_name(writer.version), writer.name.as_bytes());
        // A rival that looks for the receipt removes its empty folder.
        self.store
            .put(&receipt, name)
            .or_else(|_| self.store.put(&receipt, name))?;
        if is_guarded {
            self.store.remove_all(vec![WRITER.to_owned()])?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;
    use std::sync::Arc;

    use vivat_shared::table_output::TableOutput;

    use super::*;
    use crate::output::delta::Place;
    use crate::output::directory::LocalTable;
    use crate::output::{Directory, Gate, Owner};

    /// Returns a table as a local disk has it, and as a mount without links has it.
    fn local_and_mounted(path: &Path) -> (DeltaTable, DeltaTable) {
        let directory = || Directory::new(path, "table", Owner::NOBODY).unwrap();
        let local = DeltaTable::new(
            Place::Directory(directory()),
            &TableOutput::default(),
            false,
        );
        let mounted = DeltaTable {
            store: Arc::new(LocalTable::without_links(directory())),
            ..local.clone()
        };
        (local, mounted)
    }

    fn refusal(table: &DeltaTable) -> String {
        table.claim(None).err().unwrap().to_string()
    }

    #[test]
    fn first_write_through_a_mount_needs_the_promise_of_a_single_writer() {
        let folder = tempfile::tempdir().unwrap();
        let (_, mut mounted) = local_and_mounted(folder.path());
        assert!(refusal(&mounted).contains("add --single-writer once"));
        assert!(!folder.path().join(WRITER).exists());

        for is_single_writer in [true, false] {
            mounted.output.is_single_writer = is_single_writer;
            assert!(mounted.claim(None).is_ok());
        }
    }

    #[test]
    fn only_a_single_writer_takes_a_table_over_from_a_mount() {
        let folder = tempfile::tempdir().unwrap();
        let (mut local, mut mounted) = local_and_mounted(folder.path());
        assert_eq!(local.claim(None).unwrap().unguarded_name(), None);
        fs::write(folder.path().join(WRITER), "other:/mnt").unwrap();
        assert!(refusal(&mounted).contains("other:/mnt"));
        assert!(refusal(&mounted).starts_with("cannot change the table"));

        for is_single_writer in [true, false] {
            mounted.output.is_single_writer = is_single_writer;
            assert!(mounted.claim(None).unwrap().unguarded_name().is_some());
        }

        assert!(refusal(&local).contains("--single-writer"));
        for is_single_writer in [true, false] {
            local.output.is_single_writer = is_single_writer;
            local.record_commit(&local.claim(None).unwrap()).unwrap();
        }
    }

    #[test]
    fn stopped_attempt_neither_records_a_writer_nor_adds_an_unguarded_version() {
        let folder = tempfile::tempdir().unwrap();
        let (mut local, mut mounted) = local_and_mounted(folder.path());
        let guarded = local.claim(None).unwrap();
        mounted.output.is_single_writer = true;
        let unguarded = mounted.claim(None).unwrap();
        let cancel = vivat_engine::CancelFlag::default();
        cancel.cancel();
        local.gate = Gate::new(cancel, Arc::default(), false);
        mounted.gate = local.gate.clone();

        assert!(local.pass_gate_unless_guarded(&guarded).is_ok());
        assert!(mounted.pass_gate_unless_guarded(&unguarded).is_err());
        local.output.is_single_writer = true;
        assert!(local.pass_gate_unless_guarded(&guarded).is_err());

        let record = folder.path().join(WRITER);
        fs::write(&record, "later:/mnt").unwrap();
        assert!(refusal(&mounted).contains("stopped"));
        assert_eq!(fs::read_to_string(record).unwrap(), "later:/mnt");
    }

    #[test]
    fn mount_that_lacks_a_committed_version_is_refused_even_as_a_single_writer() {
        let folder = tempfile::tempdir().unwrap();
        let (_, mut mounted) = local_and_mounted(folder.path());
        mounted.output.is_single_writer = true;
        mounted
            .record_commit(&mounted.claim(None).unwrap())
            .unwrap();
        assert!(refusal(&mounted).contains("does not show version 0"));

        let version = format!("_delta_log/{:020}.json", 0);
        assert!(mounted.store.put_new(&version, b"first").unwrap());
        assert!(!mounted.store.put_new(&version, b"second").unwrap());
        assert!(mounted.claim(None).is_ok());
    }
}
