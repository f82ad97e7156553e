//! The log of the table that a job writes. The kernel checks the protocol, and encodes checkpoints.
//! What to do about other writers is decided by the caller.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;

use delta_kernel::KernelError;
use delta_kernel::snapshot::{Snapshot, SnapshotRef};
use delta_kernel::table_features::TableFeature;
use vivat_engine::delta_log::{Commit, DeltaLog, LedgerBreak, Needs, RivalChange, TableFolder};
use vivat_engine::table_files::{Rewrite, RewriteKind, TableDefinition};

use super::facts::unindexed_clustering_column;
use super::schema::from_snapshot;
use super::storage::{FolderStorage, ROOT, commit_name};
use super::{actions, changes, protocol};
use crate::delta::engine::DeltaEngine;
use crate::delta::errors::kernel_error;
use crate::delta::properties::{self, Property};

const LOG_FOLDER: &str = "_delta_log/";
/// Readers of a change feed add these columns to those of the table.
const CHANGE_FEED_COLUMNS: [&str; 3] = ["_change_type", "_commit_version", "_commit_timestamp"];

/// Takes the example values out of a ledger's columns. The readers of files know their format.
type CleanColumns = fn(&[u8]) -> io::Result<Option<Vec<u8>>>;

pub(super) struct Log {
    pub(super) folder: Arc<dyn TableFolder>,
    pub(super) engine: DeltaEngine,
    /// `None` if there is no table. Its properties are [normalized](properties::normalize).
    pub(super) snapshot: Option<SnapshotRef>,
    /// The properties as the log spells them.
    pub(super) stated: HashMap<String, String>,
    pub(super) clean_columns: CleanColumns,
}

/// Returns the log in a folder, without reading it.
pub(crate) fn open(folder: Arc<dyn TableFolder>, clean_columns: CleanColumns) -> Box<dyn DeltaLog> {
    Box::new(Log {
        engine: DeltaEngine::new(Arc::new(FolderStorage::new(folder.clone()))),
        folder,
        snapshot: None,
        stated: HashMap::new(),
        clean_columns,
    })
}

/// Returns the error of the store if there is one, because that says whether to try again.
pub(super) fn into_io(error: KernelError) -> io::Error {
    match error {
        KernelError::IOError(error) => error,
        KernelError::Backtraced { source, .. } => into_io(*source),
        other => io::Error::new(
            io::ErrorKind::InvalidData,
            format!("its Delta log: {other}"),
        ),
    }
}

impl DeltaLog for Log {
    fn refresh(&mut self) -> io::Result<Option<u64>> {
        let latest = || {
            Snapshot::builder_for(ROOT)
                .build(&self.engine)
                .map_err(kernel_error)
        };
        let snapshot = match latest() {
            Ok(snapshot) => Some(snapshot),
            Err(_) if !self.has_versions()? => None,
            // The table may have been created in between.
            Err(_) => Some(latest().map_err(into_io)?),
        };
        self.stated.clear();
        if let Some(snapshot) = &snapshot {
            self.stated
                .clone_from(snapshot.table_configuration().metadata().configuration());
        }
        self.snapshot = snapshot
            .map(properties::normalize)
            .transpose()
            .map_err(into_io)?;
        Ok(self.snapshot.as_ref().map(|snapshot| snapshot.version()))
    }

    fn definition(&self) -> Option<TableDefinition> {
        self.snapshot.as_deref().map(from_snapshot)
    }

    fn obstacle(&self, needs: Needs) -> Option<String> {
        let snapshot = self.snapshot.as_ref()?;
        if let Some(obstacle) =
            protocol::obstacle(snapshot).or_else(|| self.unreadable(&properties::WRITE_GUARDS))
        {
            return Some(obstacle);
        }

        if let Some(column) = unindexed_clustering_column(snapshot, &self.engine) {
            return Some(format!(
                "Vivat cannot write a Delta table that is clustered by `{column}`: it writes \
                 statistics only for the first 32 columns, and 32 fields of their structs"
            ));
        }

        let (action, protecting) = protecting_features(needs);
        if let Some(obstacle) = self.protection(action, protecting) {
            return Some(obstacle);
        }
        let retention = snapshot
            .table_properties()
            .set_transaction_retention_duration;
        (needs.keeps_transactions && retention.is_some()).then(|| {
            "its delta.setTransactionRetentionDuration would erase which files were loaded, so \
             --only-new needs a table without that property"
                .to_owned()
        })
    }

    fn obstacle_to_columns(&self, definition: &TableDefinition) -> Option<String> {
        let added = self.definition()?.add_columns(definition).ok()?;
        let reserved = added
            .iter()
            .find(|column| CHANGE_FEED_COLUMNS.contains(&&*column.name.to_lowercase()))?;
        let action = format!(
            "rename or exclude `{}`: readers of a change feed add that column, so Vivat cannot \
             add it to",
            reserved.name
        );
        self.protection(&action, &[TableFeature::ChangeDataFeed])
    }

    fn transaction(&self, application: &str) -> io::Result<Option<i64>> {
        let Some(snapshot) = &self.snapshot else {
            return Ok(None);
        };
        let version = snapshot
            .reader()
            .get_app_id_version(application, &self.engine);
        version.map_err(into_io)
    }

    fn changes(&self, version: u64, rewrite: Option<&Rewrite>) -> io::Result<Vec<RivalChange>> {
        let Some(snapshot) = &self.snapshot else {
            return Ok(vec![RivalChange::Unknown]);
        };
        changes::since(
            self.folder.as_ref(),
            &self.engine,
            snapshot,
            version,
            rewrite,
        )
        .map_err(into_io)
    }

    fn ledger_break(&self, application: &str, version: u64) -> io::Result<Option<LedgerBreak>> {
        changes::ledger_break(self.folder.as_ref(), version, application)
    }

    fn commit(&mut self, commit: &Commit, transactions: &[(String, i64)]) -> io::Result<bool> {
        self.put_next(&actions::encode(commit, transactions, self).map_err(into_io)?)
    }
}

impl Log {
    /// Writes the next version. Returns false if another writer has taken its number.
    pub(super) fn put_next(&self, lines: &str) -> io::Result<bool> {
        let version = self
            .snapshot
            .as_ref()
            .map_or(0, |snapshot| snapshot.version() + 1);
        self.folder.put_new(&commit_name(version), lines.as_bytes())
    }

    /// Returns a refusal that begins with `action`, if one of these features is on or may be on.
    pub(super) fn protection(&self, action: &str, features: &[TableFeature]) -> Option<String> {
        let table = self.snapshot.as_ref()?.table_configuration();
        features.iter().find_map(|feature| {
            let mut is_on = table.is_feature_enabled(feature);
            let switch = match feature {
                TableFeature::AppendOnly => {
                    // The property tells what the owner wants, also if the protocol lags behind.
                    is_on = table.table_properties().append_only == Some(true);
                    Some(properties::APPEND_ONLY)
                }
                TableFeature::ChangeDataFeed => Some(properties::CHANGE_FEED),
                TableFeature::RowTracking => Some(properties::ROW_TRACKING),
                _ => None,
            };
            if is_on {
                return Some(format!("{action} a Delta table with the feature {feature}"));
            }
            self.unreadable(switch.as_slice())
        })
    }

    fn unreadable(&self, guarding: &[Property]) -> Option<String> {
        let problem = guarding
            .iter()
            .find_map(|property| property.read(&self.stated).err())?;
        Some(format!(
            "{problem}: correct that with the tool that has set it"
        ))
    }

    fn has_versions(&self) -> io::Result<bool> {
        let entries = self.folder.list(LOG_FOLDER, "")?;
        let mut names = entries.iter().map(|entry| &entry.name[LOG_FOLDER.len()..]);
        Ok(names.any(|name| name.starts_with(|first: char| first.is_ascii_digit())))
    }
}

/// Returns the beginning of a refusal, and the features of a table that the job would break.
fn protecting_features(needs: Needs) -> (&'static str, &'static [TableFeature]) {
    use TableFeature::{AppendOnly, ChangeDataFeed, ClusteredTable, RowTracking};
    match needs.rewrite {
        Some(RewriteKind::Optimize) => ("Vivat cannot optimize", &[RowTracking]),
        Some(RewriteKind::Delete | RewriteKind::Replace | RewriteKind::Merge) => (
            "Vivat cannot remove rows from",
            &[AppendOnly, ChangeDataFeed, RowTracking],
        ),
        None if needs.overwrites_schema => (
            "--overwrite-schema cannot replace",
            &[AppendOnly, ChangeDataFeed, ClusteredTable],
        ),
        None if needs.overwrites => (
            "--overwrite cannot replace the rows of",
            &[AppendOnly, ChangeDataFeed],
        ),
        None => ("", &[]),
    }
}
