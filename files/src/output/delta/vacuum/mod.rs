//! Deletes what no kept version of a Delta table needs. This is the exception to S17.
//!
//! A vacuum keeps the newest version, and each that was the newest at any moment of the retention.
//! It lists the folder first, and reads the log then, so that it knows every commit of a listed
//! file but those still to come. Those are of running jobs, whose files stay for seven days.
//!
//! It decides on all files before it deletes one, and changes no row. So an attempt may be killed
//! at any moment, or run beside another.

mod data_files;
mod inventory;
mod old_log;

use std::collections::{BTreeMap, HashSet};
use std::io;
use std::time::Duration;

use vivat_engine::delta_log::{self, DeltaLog, Entry};
use vivat_engine::delta_upkeep::Retention;
use vivat_shared::cause::FailureCause;
use vivat_shared::delta::commit_version;
use vivat_shared::details::Vacuumed;
use vivat_shared::job::JobSpec;
use vivat_shared::query::{DRY_RUN, PROGRAM, RETAIN_HOURS};
use vivat_shared::table_output::{Operation, TableOutput};

pub use self::data_files::is_taken_for_leftover;
use self::inventory::{Inventory, References};
use self::old_log::OldLog;
use super::checkpoint::{JOB_AGE_MS_MAX, clock_ms};
use super::deleted_keys::{KeyGarbage, VacuumedTable};
use super::intents::Intent;
use super::ledger::{self, Ledger};
use super::{DeltaTable, PENDING_FOLDER};
use crate::output::faults::point;

const HOUR_SECONDS: u64 = 3_600;
/// How often restores may make a vacuum decide again.
const DECISIONS_MAX: u32 = 4;
/// The names of deleted files must fit into a detail.
const SHOWN_NAMES_BYTES_MAX: usize = 3_000;

/// What a `vacuum` statement asks for.
#[derive(Debug, Clone, Copy)]
pub struct VacuumRequest {
    /// `None` leaves it to the table.
    retention: Option<Duration>,
    is_dry_run: bool,
}

impl VacuumRequest {
    /// Returns `None` unless the job is a vacuum. Its program has checked the parameters.
    pub fn from_spec(spec: &JobSpec) -> Option<Self> {
        if TableOutput::from_spec(spec)?.operation != Some(Operation::Vacuum) {
            return None;
        }
        let parameters = &spec.steps.last()?.parameters;
        let hours = parameters
            .get(RETAIN_HOURS)
            .and_then(|hours| hours.trim().parse::<u64>().ok());
        Some(Self {
            retention: hours.map(|hours| Duration::from_secs(hours.saturating_mul(HOUR_SECONDS))),
            is_dry_run: parameters
                .get(DRY_RUN)
                .is_some_and(|flag| flag.trim() != "false"),
        })
    }
}

/// What a vacuum deletes, in this order.
struct Garbage {
    /// Without its notes, a job that is too old cannot commit the files that go next.
    notes: Vec<String>,
    deleted_keys: KeyGarbage,
    data: Vec<String>,
    ledgers: Vec<String>,
    /// It goes last, because it tells the next attempt which of the other files have expired.
    log: Option<OldLog>,
    report: Vacuumed,
}

impl DeltaTable {
    /// Checks that the table may be vacuumed like this. It changes nothing.
    pub fn check_vacuum(&self, request: VacuumRequest) -> Result<(), FailureCause> {
        let (log, _) = self.open_existing()?;
        self.retention(log.as_ref(), request).map(drop)
    }

    /// Deletes what no kept version needs, unless this is a dry run.
    pub fn vacuum(&self, request: VacuumRequest) -> Result<Vacuumed, FailureCause> {
        let failed = |error: io::Error| self.cause(&error);
        for _ in 0..DECISIONS_MAX {
            let mut inventory = self.take_inventory(request)?;
            let retention = self.retention(inventory.log.as_ref(), request)?;
            let mut garbage = self
                .find_garbage(&inventory, retention)
                .map_err(|error| self.unreadable(&error))?;
            garbage.report.dry_run = request.is_dry_run;
            if request.is_dry_run {
                return Ok(garbage.report);
            }

            self.delete(garbage.notes).map_err(failed)?;
            garbage.deleted_keys.write_markers(self).map_err(failed)?;
            garbage.data.extend(garbage.deleted_keys.names);
            let mut report = garbage.report;
            if !self
                .delete_unless_restored(&mut inventory, garbage.data, report.oldest_version)
                .map_err(failed)?
            {
                continue;
            }
            self.delete(garbage.ledgers).map_err(failed)?;
            self.clean_ledgers(&inventory).map_err(failed)?;
            let mut names = Vec::new();
            if let Some(old) = garbage.log {
                report.log_files -= old.count();
                (names, report.added_version) =
                    old.replace(self, inventory.log.as_mut()).map_err(failed)?;
                report.log_files += names.len() as u64;
            }
            self.delete(names).map_err(failed)?;
            return Ok(report);
        }
        Err(FailureCause::table_changed(
            &self.display,
            "other jobs have restored it again and again",
        ))
    }

    fn delete(&self, names: Vec<String>) -> io::Result<()> {
        point("table-sweep")?;
        if !names.is_empty() {
            // Later, a restored or a new table may need these names.
            self.gate.pass()?;
        }
        self.store.remove_with_folders(names)
    }

    /// Removes the example values from the ledgers that stay. They may be those of deleted rows.
    fn clean_ledgers(&self, inventory: &Inventory) -> io::Result<()> {
        for id in inventory
            .listed
            .iter()
            .filter_map(|entry| ledger_id(&entry.name))
        {
            let ledger = match Ledger::read(self.store.as_ref(), id) {
                Ok(Some(ledger)) => ledger,
                Err(error) if !ledger::is_lost(&error) => return Err(error),
                // The load that needs it will tell the user.
                Ok(None) | Err(_) => continue,
            };
            if let Some(bytes) = ledger.without_examples(inventory.log.as_ref())? {
                self.gate.pass()?;
                self.store.put(&ledger::name(id), &bytes)?;
            }
        }
        Ok(())
    }

    /// Deletes data files. Returns false instead if a restore has begun that may need them.
    fn delete_unless_restored(
        &self,
        inventory: &mut Inventory,
        files: Vec<String>,
        oldest_kept: u64,
    ) -> io::Result<bool> {
        if files.is_empty() {
            return self.delete(files).map(|()| true);
        }
        let note = Intent::Vacuum { oldest_kept }.announce(self)?;
        // The notes come first, because a restore deletes its note after its commit.
        let is_needed = self.store.list(PENDING_FOLDER, "").and_then(|notes| {
            let restored = inventory.restored_version(&notes);
            Ok(restored.is_some_and(|version| version < oldest_kept)
                || inventory.is_any_named_again(&files)?)
        });
        // Only a deletion that fails keeps the note, because its requests may yet take effect.
        if matches!(is_needed, Ok(false)) {
            self.delete(files)?;
        }
        self.store.remove_all(vec![note])?;
        Ok(!is_needed?)
    }

    /// Tells a damaged log from a store that fails, which is tried again.
    fn unreadable(&self, error: &io::Error) -> FailureCause {
        if error.kind() != io::ErrorKind::InvalidData {
            return self.cause(error);
        }
        self.protected(&format!(
            "{error}; nothing is deleted until you restore that"
        ))
    }

    pub(super) fn open_existing(&self) -> Result<(Box<dyn DeltaLog>, u64), FailureCause> {
        let mut log = delta_log::open(self.store.clone()).map_err(|error| self.cause(&error))?;
        match log.refresh() {
            Ok(Some(version)) => Ok((log, version)),
            Err(error) if error.kind() != io::ErrorKind::NotADirectory => {
                Err(self.unreadable(&error))
            }
            Ok(None) | Err(_) => Err(FailureCause::InputNotFound {
                path: format!("{}/_delta_log", self.display.trim_end_matches('/')),
            }),
        }
    }

    fn retention(
        &self,
        log: &dyn DeltaLog,
        request: VacuumRequest,
    ) -> Result<Retention, FailureCause> {
        let stated = log.retention().map_err(|obstacle| {
            self.protected(&format!(
                "{obstacle}: vacuum it with the tool that has set that"
            ))
        })?;
        let files = request.retention.unwrap_or(stated.files);
        if files < stated.files && !request.is_dry_run && !self.output.is_confirmed {
            let hours = stated.files.as_secs().div_ceil(HOUR_SECONDS);
            return Err(FailureCause::InvalidParameter {
                program: PROGRAM.to_owned(),
                parameter: RETAIN_HOURS.to_owned(),
                detail: format!(
                    "{} has a retention of {hours} hours, and with less, earlier versions are lost \
                     and their readers fail: look with `dry run`, and then add --yes",
                    self.display
                ),
            });
        }
        Ok(Retention { files, ..stated })
    }

    fn take_inventory(&self, request: VacuumRequest) -> Result<Inventory, FailureCause> {
        let failed = |error: io::Error| self.cause(&error);
        // Only a write tells the store's time, and a dry run writes nothing.
        let now_ms = if request.is_dry_run {
            clock_ms()
        } else {
            self.store_time_ms().map_err(failed)?
        };
        let mut listed = self.store.list_all().map_err(failed)?;
        listed.sort_by(|one, other| one.name.cmp(&other.name));
        let (log, newest) = self.open_existing()?;

        let committed_ms: BTreeMap<u64, i64> = listed
            .iter()
            .filter_map(|entry| Some((commit_version(&entry.name)?, entry.modified_ms)))
            .collect();
        if let Some((later, _)) = committed_ms.range(newest + 1..).next() {
            let problem = format!("its log has version {later}, but can be read only to {newest}");
            return Err(self.unreadable(&io::Error::new(io::ErrorKind::InvalidData, problem)));
        }
        Ok(Inventory {
            log,
            newest,
            listed,
            committed_ms,
            now_ms,
        })
    }

    fn store_time_ms(&self) -> io::Result<i64> {
        let prefix = self.pending_prefix();
        let name = format!("{prefix}{:016x}.clock", rand::random::<u64>());
        self.store.put(&name, b"\n")?;
        // A listing may have finer times than a look at one object.
        let notes = self.store.list(PENDING_FOLDER, &prefix)?;
        let written = notes.into_iter().find(|note| note.name == name);
        self.store.remove_all(vec![name])?;
        written
            .map(|note| note.modified_ms)
            .ok_or_else(|| io::Error::other("its listing lacks a file that was just written"))
    }

    fn find_garbage(&self, inventory: &Inventory, retention: Retention) -> io::Result<Garbage> {
        let start_ms = inventory.time_before(retention.files);
        let retained = inventory.version_at(start_ms);
        let first = inventory.committed_ms.keys().next().copied();
        let restored_version = inventory
            .restored_version(&inventory.listed)
            .filter(|version| Some(*version) < retained.or(first));
        let oldest = restored_version.or(retained);
        let oldest_version = oldest.or(first).unwrap_or(0);
        let references = inventory.references(oldest, start_ms)?;
        let abandoned_ms = start_ms.min(inventory.now_ms - JOB_AGE_MS_MAX);

        let unneeded = references.files.unneeded(&inventory.listed);
        let (mut data, young): (Vec<&Entry>, Vec<&Entry>) = unneeded
            .unnamed
            .into_iter()
            .partition(|file| file.modified_ms < abandoned_ms);
        data.extend(unneeded.expired);

        let notes = inventory.notes_before(abandoned_ms);
        let ledgers = self.unneeded_ledgers(inventory, &references, abandoned_ms)?;
        let log = OldLog::find(inventory, retention, oldest_version)?;
        let deleted_keys = references.key_lists.find_garbage(VacuumedTable {
            store: self.store.as_ref(),
            log: inventory.log.as_ref(),
            listed: &inventory.listed,
            now_ms: inventory.now_ms,
            start_ms,
            oldest_kept: oldest_version,
        })?;
        let own_files = notes.len() + ledgers.len() + deleted_keys.names.len();
        let report = Vacuumed {
            dry_run: false,
            files: data.len() as u64,
            bytes: data.iter().map(|file| file.bytes).sum(),
            first_files: first_names(&data),
            log_files: own_files as u64 + log.as_ref().map_or(0, OldLog::count),
            oldest_version,
            restored_version,
            added_version: None,
            newest_version: inventory.newest,
            uncommitted_files: young.len() as u64,
        };
        let data = data.into_iter().map(|file| file.name.clone()).collect();
        Ok(Garbage {
            notes,
            deleted_keys,
            data,
            ledgers,
            log,
            report,
        })
    }

    /// Returns the ledgers that neither a kept version nor a running load needs.
    fn unneeded_ledgers(
        &self,
        inventory: &Inventory,
        references: &References,
        abandoned_ms: i64,
    ) -> io::Result<Vec<String>> {
        let (mut kept, mut others) = (references.kept_ledgers.clone(), HashSet::new());
        for entry in &inventory.listed {
            let Some(id) = ledger_id(&entry.name) else {
                continue;
            };
            if references.earlier_ledgers.contains(&id) || entry.modified_ms < abandoned_ms {
                others.insert(id);
            } else {
                kept.insert(id);
            }
        }

        others.retain(|id| !kept.contains(id));
        let last = inventory.log.transaction(ledger::APPLICATION)?;
        for id in kept {
            if others.is_empty() {
                break;
            }
            match Ledger::read(self.store.as_ref(), id)? {
                Some(ledger) => others.retain(|other| !ledger.earlier.contains(other)),
                // Whoever restores the last ledger needs the others, too.
                None if last == Some(id) => others.clear(),
                None => {}
            }
        }
        Ok(others.into_iter().map(ledger::name).collect())
    }
}

fn ledger_id(name: &str) -> Option<i64> {
    name.strip_prefix(ledger::FOLDER)?
        .strip_suffix(".json")?
        .parse()
        .ok()
}

fn first_names(files: &[&Entry]) -> Vec<String> {
    let mut bytes = 0;
    files
        .iter()
        .map(|file| file.name.clone())
        .take_while(|name| {
            bytes += name.len();
            bytes <= SHOWN_NAMES_BYTES_MAX
        })
        .collect()
}
