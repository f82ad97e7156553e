//! Decides which inputs must run. When in doubt, an input runs again.

use std::collections::HashMap;

use vivat_shared::cause::FailureCause;
use vivat_shared::ids::DatasetId;

use super::Input;
use crate::results::{Journal, Recipe, Record, ResultFile, ResultStore, Source, is_journal};
use crate::sink::objects::MARKERS;

/// Why an input runs, or does not. Of several earlier records, the first reason here counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    /// Its results are kept.
    UpToDate,
    /// It has failed.
    Failed,
    /// A result is missing or was edited.
    ResultChanged,
    /// A side file has changed.
    SideFilesChanged,
    /// The command or a parameter has changed.
    CommandChanged,
    /// It has changed, or may have.
    Changed,
    /// There is no record of it.
    New,
    /// It is no longer an input, so its results are dropped.
    Gone,
}

/// The records of earlier runs by input, each with whether all of its files are still there.
#[derive(Debug, Default)]
pub struct Earlier(HashMap<String, Vec<(Record, bool)>>);

impl Earlier {
    /// Reads the manifest and all journals. `may_keep` says by their keys whose files may be kept.
    pub fn from_store(
        store: &dyn ResultStore,
        may_keep: impl Fn(&str) -> bool,
    ) -> Result<Self, FailureCause> {
        let [manifest, success] = MARKERS;
        let (listing, mut earlier) = (store.list(may_keep(manifest))?, Self::default());
        let journals = listing
            .keys()
            .map(String::as_str)
            .filter(|key| is_journal(key));
        for key in [manifest].into_iter().chain(journals) {
            // A file that is newer than what vouches for it was edited.
            let sealed = listing.get(if key == manifest { success } else { key });
            let sealed = sealed.filter(|_| may_keep(key));
            let is_whole = |file: &ResultFile| {
                let both = listing.get(file.key()).zip(sealed);
                both.is_some_and(|(it, sealed)| {
                    it.bytes == file.bytes && it.modified_ns <= sealed.modified_ns
                })
            };
            for record in Journal::decode(&store.read(key)?).inputs {
                let is_whole = sealed.is_some() && record.files.iter().all(is_whole);
                earlier.add(record, is_whole);
            }
        }
        Ok(earlier)
    }

    /// Reads the manifest of a dataset, whose files follow one another in its order.
    pub fn from_dataset(dataset: DatasetId, manifest: &[u8]) -> Self {
        let (mut earlier, mut start) = (Self::default(), 0_u64);
        for mut record in Journal::decode(manifest).inputs {
            for file in &mut record.files {
                file.at = Some(Source::Dataset(dataset, start));
                start = start.saturating_add(file.bytes);
            }
            earlier.add(record, true);
        }
        earlier
    }

    fn add(&mut self, record: Record, is_whole: bool) {
        let records = self.0.entry(record.input.clone());
        records
            .or_insert_with(|| Vec::with_capacity(1))
            .push((record, is_whole));
    }

    /// Takes the record of an input whose results are up to date, or says why it must run.
    pub fn take(&mut self, input: &Input, recipe: &Recipe) -> Result<Record, Reason> {
        let records = self.0.remove(&input.file.display).into_iter().flatten();
        let judged = records.map(|(it, is_whole)| (judge(&it, is_whole, input, recipe), it));
        match judged.min_by_key(|(reason, _)| *reason) {
            Some((Reason::UpToDate, record)) => Ok(Record {
                stamp: input.stamp.clone(),
                ..record
            }),
            Some((reason, _)) => Err(reason),
            None => Err(Reason::New),
        }
    }

    /// Returns how many inputs were not taken.
    pub fn left(&self) -> u64 {
        self.0.len() as u64
    }
}

fn judge(record: &Record, is_whole: bool, input: &Input, recipe: &Recipe) -> Reason {
    let was = (&record.name, record.bytes, &record.version);
    // A new link or mode changes the stamp, too, so the bytes decide then.
    let has_same_bytes = || {
        record.stamp == input.stamp
            || record.xxh3.is_some() && record.xxh3 == Recipe::hash_of(&input.file.path)
    };
    if record.failure.is_some() {
        Reason::Failed
    } else if input.version.is_empty() || was != (&input.name, input.file.bytes, &input.version) {
        Reason::Changed
    } else if record.made_with.command != recipe.command {
        Reason::CommandChanged
    } else if record.made_with.side_files != recipe.side_files {
        Reason::SideFilesChanged
    } else if !is_whole {
        Reason::ResultChanged
    } else if has_same_bytes() {
        Reason::UpToDate
    } else {
        Reason::Changed
    }
}
