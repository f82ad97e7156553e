//! Decides which inputs must run. When in doubt, an input runs again.

use std::collections::{HashMap, HashSet};

use vivat_shared::cause::FailureCause;
use vivat_shared::ids::DatasetId;

use super::Input;
use super::stamp::is_precise;
use crate::output::{Contents, Output};
use crate::results::{Journal, MANIFEST, Recipe, Record, Source};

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
    /// It is not named, or its folder is empty, so its results stay.
    Other,
}

/// A record of an earlier run.
#[derive(Debug)]
pub(super) struct Candidate {
    pub(super) record: Record,
    /// The job may keep its files.
    may_keep: bool,
    /// It is in the manifest, and not only in a journal.
    pub(super) is_committed: bool,
}

/// The records of earlier runs.
#[derive(Debug, Default)]
pub struct Earlier {
    /// The records of each input. That of the manifest comes first.
    pub(super) records: HashMap<String, Vec<Candidate>>,
    /// Where their files are. Those of a dataset cannot change.
    output: Option<(Output, Contents)>,
    /// The names of the result's files, by the names of their inputs.
    results: HashMap<String, Vec<String>>,
    /// The names of the result's files that no input of this job has taken over yet.
    unclaimed: HashSet<String>,
    /// The result is parts or partitions, which belong to no single input.
    pub(super) lacks_records: bool,
}

impl Earlier {
    /// Takes the manifest's records, and reads all journals. `may_keep` says by their keys whose
    /// files may be kept.
    pub fn from_output(
        output: &Output,
        mut contents: Contents,
        may_keep: impl Fn(&str) -> bool,
    ) -> Result<Self, FailureCause> {
        let mut earlier = Self::default();
        if let Some(result) = contents.result.take() {
            earlier.lacks_records = !result.parts().is_empty()
                || result
                    .inputs
                    .iter()
                    .any(|record| record.made_with.command.is_empty() && !record.files.is_empty());
            earlier.add_result(result.inputs, may_keep(MANIFEST));
        }
        let keys: Vec<String> = contents.journals().into_iter().map(str::to_owned).collect();
        for (key, journal) in keys.iter().zip(output.read_journals(&keys)?) {
            for record in journal.inputs {
                // Only the manifest can say that a file in the output is not the user's.
                if record.files.iter().all(|file| file.at.is_some()) {
                    earlier.add(Candidate {
                        record,
                        may_keep: may_keep(key),
                        is_committed: false,
                    });
                }
            }
        }
        earlier.output = Some((output.clone(), contents));
        Ok(earlier)
    }

    /// Reads the manifest of a dataset, whose files follow one another in its order.
    pub fn from_dataset(dataset: DatasetId, manifest: &[u8]) -> Self {
        let (mut journal, mut start) = (Journal::decode(manifest), 0_u64);
        for file in journal.files_mut() {
            file.at = Some(Source::Dataset(dataset, start));
            start = start.saturating_add(file.bytes);
        }
        let mut earlier = Self {
            lacks_records: manifest.is_empty(),
            ..Self::default()
        };
        earlier.add_result(journal.inputs, true);
        earlier
    }

    fn add_result(&mut self, records: Vec<Record>, may_keep: bool) {
        self.records.reserve(records.len());
        self.results.reserve(records.len());
        self.unclaimed.reserve(records.len());
        for record in records {
            let names = record.files.iter().map(|file| file.name.clone());
            self.unclaimed.extend(names.clone());
            self.results
                .entry(record.name.clone())
                .or_default()
                .extend(names);
            self.add(Candidate {
                record,
                may_keep,
                is_committed: true,
            });
        }
    }

    fn add(&mut self, mut candidate: Candidate) {
        candidate.record.is_other = false;
        candidate.record.gives_way = false;
        for file in &mut candidate.record.files {
            // Without its stamp, a result is compared by its checksum.
            file.stamp.take_if(|stamp| !is_precise(stamp));
        }
        self.records
            .entry(candidate.record.input.clone())
            .or_insert_with(|| Vec::with_capacity(1))
            .push(candidate);
    }

    /// Keeps the results of an input that the job has not listed. If the user has edited or deleted
    /// some, the record says so, and its input runs again when a job names it.
    pub(super) fn keep_other(&mut self, record: &mut Record) -> Result<(), FailureCause> {
        record.is_other = true;
        for file in &record.files {
            self.unclaimed.remove(&file.name);
        }
        let Some((output, contents)) = &self.output else {
            return Ok(());
        };
        for mut file in std::mem::take(&mut record.files) {
            if !output.is_intact(contents, &mut file) {
                record.version.clear();
                if !output.describe_again(contents, &mut file)? {
                    continue;
                }
            }
            record.files.push(file);
        }
        Ok(())
    }

    /// Returns the schema that an input last gave its result, unless its record was taken.
    pub fn own_schema(&self, input: &Input) -> Option<u64> {
        self.records
            .get(&input.file.display)?
            .first()?
            .record
            .own_schema()
    }

    /// Takes the record of an input whose results are up to date, or says why it must run.
    pub fn take(&mut self, input: &Input, recipe: &Recipe) -> Result<Record, Reason> {
        let mut reason = Reason::New;
        let candidates = self.records.remove(&input.file.display);
        for Candidate {
            mut record,
            may_keep,
            ..
        } in candidates.unwrap_or_default()
        {
            reason = reason.min(self.judge(&mut record, may_keep, input, recipe));
            if reason == Reason::UpToDate {
                for file in &record.files {
                    self.unclaimed.remove(&file.name);
                }
                if record.path_hash.is_none() || record.stamp != input.stamp {
                    record.path_hash = input.path_hash();
                }
                record.stamp.clone_from(&input.stamp);
                // An older record gains the programs.
                if record.made_with.programs.is_none() {
                    record.made_with.programs.clone_from(&recipe.programs);
                }
                return Ok(record);
            }
        }
        Err(reason)
    }

    /// Returns the earlier results that are dropped unless this input makes them again. `expected`
    /// is the name of a result that it will make.
    pub fn claim(&mut self, input: &Input, expected: Option<String>) -> Vec<String> {
        let names = self
            .results
            .remove(&input.name)
            .into_iter()
            .flatten()
            .chain(expected);
        names.filter(|name| self.unclaimed.remove(name)).collect()
    }

    /// Returns the records of the committed result, in their order.
    pub fn into_result(mut self) -> Vec<Record> {
        let all = std::mem::take(&mut self.records).into_values().flatten();
        let mut records: Vec<_> = all
            .filter(|candidate| candidate.is_committed)
            .map(|candidate| candidate.record)
            .collect();
        records.sort_by_key(|record| record.number);
        records
    }

    /// Returns how many earlier results were neither kept nor claimed.
    pub fn dropped(&self) -> u64 {
        self.unclaimed.len() as u64
    }

    /// Returns how many inputs were not taken.
    pub fn left(&self) -> u64 {
        self.records.len() as u64
    }

    fn judge(&self, record: &mut Record, may_keep: bool, input: &Input, recipe: &Recipe) -> Reason {
        let is_same = (&record.name, record.bytes) == (&input.name, input.file.bytes)
            && input.has_version(&record.version);
        if is_same {
            // An older record gains the checksum.
            record.version.clone_from(&input.version);
        }
        if record.failure.is_some() {
            Reason::Failed
        } else if input.version.is_empty() || !is_same {
            Reason::Changed
        } else if !record.made_with.has_command_of(recipe) {
            Reason::CommandChanged
        } else if record.made_with.side_files != recipe.side_files {
            Reason::SideFilesChanged
        } else if !may_keep || !self.has_results(record) {
            Reason::ResultChanged
        } else if has_same_bytes(record, input) {
            Reason::UpToDate
        } else {
            Reason::Changed
        }
    }

    fn has_results(&self, record: &mut Record) -> bool {
        let Some((output, contents)) = &self.output else {
            return true;
        };
        record
            .files
            .iter_mut()
            .all(|file| output.is_intact(contents, file))
    }
}

/// A new link or mode changes the stamp, too, so the bytes decide then.
pub(super) fn has_same_bytes(record: &Record, input: &Input) -> bool {
    record.stamp == input.stamp && input.stamp.as_deref().is_none_or(is_precise)
        || record.xxh3.is_some() && record.xxh3 == Recipe::hash_of(&input.file.path)
}
