//! Finds the ledger that fits a table's rows, and knows when none does.
//!
//! Other tools keep transaction ids when they restore or overwrite a table, so its last ledger may
//! list files whose rows are gone. After a restore, the ledger of the restored version counts. An
//! overwrite may have kept the rows or not, so the next load asks.

use std::io;

use serde::{Deserialize, Serialize};
use vivat_engine::delta_log::{self, BreakKind, DeltaLog};

use super::DeltaTable;
use super::ledger::{self, APPLICATION, Chain};

/// How many earlier places of a table are searched for its files.
const PLACES_MAX: usize = 8;

/// What each ledger passes on to the next.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct History {
    /// The paths and URLs that the table has had, the newest first. Releases up to 0.7.0 record
    /// none.
    pub places: Vec<String>,
    /// A gap stays until the user lets a load go on.
    pub gap: Option<Gap>,
    /// Only jobs without `--only-new` have written the table.
    pub lacks_loads: bool,
}

/// Why a ledger may not fit the table's rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Gap {
    /// The table may have the rows of files that no ledger lists.
    UnknownRows,
    /// Another tool has overwritten the table in this version.
    Overwritten(u64),
    /// This version is another tool's restore, and the ledger that belongs to it is unknown.
    Restored(u64),
}

impl History {
    pub(super) fn unknown() -> Self {
        Self {
            places: Vec::new(),
            gap: Some(Gap::UnknownRows),
            lacks_loads: true,
        }
    }

    pub(super) fn add_place(&mut self, place: &str) {
        self.places.retain(|known| known != place);
        self.places.insert(0, place.to_owned());
        self.places.truncate(PLACES_MAX);
    }

    /// Adds what a job has found that commits after this ledger, but was planned before it.
    pub(super) fn join(&mut self, later: &Self) {
        for place in later.places.iter().rev() {
            self.add_place(place);
        }
        if self.lacks_loads {
            self.gap = self.gap.or(later.gap);
        }
        self.lacks_loads &= later.lacks_loads;
    }
}

/// Returns true if another tool has restored or overwritten the table after the version `planned`.
pub(super) fn has_break_between(
    log: &dyn DeltaLog,
    planned: Option<u64>,
    newest: Option<u64>,
) -> io::Result<bool> {
    let Some(newest) = newest.filter(|newest| Some(*newest) > planned) else {
        return Ok(false);
    };
    let found = log.ledger_break(APPLICATION, newest)?;
    Ok(
        found
            .is_some_and(|found| found.kind != BreakKind::Rewrite && Some(found.version) > planned),
    )
}

impl DeltaTable {
    /// Returns the files whose rows are in the version `newest`, as far as the job needs them.
    pub(super) fn read_ledgers(
        &self,
        log: &dyn DeltaLog,
        newest: Option<u64>,
    ) -> io::Result<Chain> {
        if self.output.operation.is_some() {
            return Ok(Chain::default());
        }
        let (Some(last), Some(newest)) = (log.transaction(APPLICATION)?, newest) else {
            return Ok(Chain::unknown());
        };
        match self.follow_breaks(log, last, newest) {
            // Only a load needs the ledger, and its way out is an overwrite.
            Err(error)
                if ledger::is_lost(&error) && (self.forgets_files() || !self.reads_only_new()) =>
            {
                Ok(Chain::unread(last))
            }
            // After a trial write whose rows were deleted, the first load must read all files.
            Ok(chain)
                if self.reads_only_new()
                    && chain.history.lacks_loads
                    && chain.files().next().is_some()
                    && log.live_files()?.is_empty() =>
            {
                Ok(chain.without_files(last))
            }
            read => read,
        }
    }

    /// Returns the chain of an earlier version, or `None` if the table still has that ledger.
    pub(super) fn rewound_chain(&self, version: u64) -> io::Result<Option<Chain>> {
        let mut log = delta_log::open(self.store.clone())?;
        let newest = log.refresh()?;
        let last = log.transaction(APPLICATION)?;
        let earlier = log.transaction_at(version, APPLICATION)?;
        if earlier == last && !has_break_between(log.as_ref(), Some(version), newest)? {
            return Ok(None);
        }
        let mut chain = match earlier {
            Some(earlier) => self.follow_breaks(log.as_ref(), earlier, version)?,
            None => Chain::unknown(),
        };
        chain.undone = last;
        Ok(Some(chain))
    }

    /// Goes back through restores, for as long as they name their versions.
    fn follow_breaks(&self, log: &dyn DeltaLog, last: i64, newest: u64) -> io::Result<Chain> {
        let mut chain = Chain::read(self.store.as_ref(), last)?;
        let mut version = newest;
        while let Some(found) = log.ledger_break(APPLICATION, version)? {
            let (earlier, gap) = match found.kind {
                BreakKind::Restore(earlier) => (earlier, Gap::Restored(found.version)),
                BreakKind::Overwrite => (None, Gap::Overwritten(found.version)),
                // Releases up to 0.7.0 wrote an empty ledger there, although the rows stayed.
                BreakKind::Rewrite if chain.is_blank() => {
                    (found.version.checked_sub(1), Gap::UnknownRows)
                }
                BreakKind::Rewrite => break,
            };
            if let Some(earlier) = earlier.filter(|earlier| *earlier < found.version)
                && let Some(restored) = self.chain_at(log, earlier)?
            {
                chain = restored;
                chain.undone = Some(last);
                version = earlier;
            } else {
                let lists_files = chain.files().next().is_some();
                chain.history.gap = Some(if lists_files { gap } else { Gap::UnknownRows });
                break;
            }
        }
        Ok(chain)
    }

    /// Returns `None` if the ledger of that version is lost.
    fn chain_at(&self, log: &dyn DeltaLog, version: u64) -> io::Result<Option<Chain>> {
        self.chain_unless_lost(log.transaction_at(version, APPLICATION)?)
    }

    /// Reads the chain that ends with `last`. Returns `None` if one of its ledgers is lost.
    pub(super) fn chain_unless_lost(&self, last: Option<i64>) -> io::Result<Option<Chain>> {
        let Some(last) = last else {
            return Ok(Some(Chain::unknown()));
        };
        match Chain::read(self.store.as_ref(), last) {
            Err(error) if ledger::is_lost(&error) => Ok(None),
            read => read.map(Some),
        }
    }

    pub(super) fn has_rows(&self) -> io::Result<bool> {
        let mut log = delta_log::open(self.store.clone())?;
        Ok(log.refresh()?.is_some() && !log.live_files()?.is_empty())
    }
}
