//! Verifies a staged result, and has it published.
//!
//! A commit that dies at any point is run again, on any worker. That is safe while the first
//! attempt still runs: one of them publishes, and the other finds the job's own manifest. An
//! attempt that cannot find out whether the job has committed says so in its error.

use std::collections::{HashMap, HashSet};
use std::io;

use vivat_shared::attempt::{CommittedPart, OutputIdentity};
use vivat_shared::cause::FailureCause;
use vivat_shared::job::JobSpec;
use vivat_shared::shown::shown;

use super::abilities::separate_partitions;
use super::faults::point;
use super::gate::may_take_effect;
use super::manifest::Manifest;
use super::part::Part;
use super::store::{Change, Contents, Swap, folders_of};
use super::tag::pending_tag;
use super::{Abilities, Layout, Output};
use crate::results::{Journal, Record, SUCCESS, is_allowed};

/// What a job has staged.
#[derive(Debug, Default)]
pub struct NewResult<'r> {
    /// The accepted attempt of each partition, in order. Empty if the tasks name their files.
    pub parts: &'r [CommittedPart],
    /// See [`Part::copied_by`].
    pub copied_by: Option<u16>,
    /// The records of the inputs, with their files. For parts, only those of failed inputs.
    pub journal: Journal,
    /// The job, whose parameters the manifest of named files shows.
    pub spec: Option<&'r JobSpec>,
    /// Every input has failed, so this result must not replace one that has files.
    pub has_all_failed: bool,
}

impl Output {
    /// Makes a result visible, or finds that the job's result is visible already. `replaces` is
    /// what the plan has noted. `collect` is called unless an earlier attempt has committed, which
    /// has also deleted the journals.
    pub fn commit<'r>(
        &self,
        replaces: Option<&OutputIdentity>,
        collect: impl FnOnce(&Contents) -> Result<NewResult<'r>, FailureCause>,
    ) -> Result<(), FailureCause> {
        point("commit-begin").map_err(|error| self.cause(&error))?;
        self.try_commit(replaces, collect)
            .map_err(|cause| self.gate.add_doubt(cause))
    }

    fn try_commit<'r>(
        &self,
        replaces: Option<&OutputIdentity>,
        collect: impl FnOnce(&Contents) -> Result<NewResult<'r>, FailureCause>,
    ) -> Result<(), FailureCause> {
        let before = self.inspect()?;
        if let Some(ended) = self.end_if_decided(&before, replaces) {
            return ended;
        }
        self.gate.set_doubt(false);

        let mut is_on_its_way = false;
        let published = collect(&before)
            .and_then(|new| self.verify(&before, new))
            .and_then(|change| {
                self.gate.set_doubt(true);
                self.store.publish(change).map_err(|error| {
                    is_on_its_way = may_take_effect(&error);
                    self.cause(&error)
                })
            });
        let cause = match published {
            Ok(Swap::Won) => return Ok(()),
            Ok(Swap::Lost) => self.cause(&io::Error::other("it was changed during the commit")),
            Err(cause) => cause,
        };
        // Another attempt or job may have published meanwhile, and swept what this one needed.
        let Ok(now) = self.inspect() else {
            return Err(cause);
        };
        if let Some(ended) = self.end_if_decided(&now, replaces) {
            return ended;
        }
        self.gate.set_doubt(is_on_its_way);
        Err(cause)
    }

    /// Returns true if an earlier attempt has published the job's result.
    pub fn is_committed(&self) -> Result<bool, FailureCause> {
        let result = self.store.result(&self.layout);
        let result = result.map_err(|error| self.gate.add_doubt(self.cause(&error)))?;
        Ok(result.is_some_and(|result| result.is_of(self.owner)))
    }

    /// Ends the commit if this job has won already, or can no longer win.
    fn end_if_decided(
        &self,
        contents: &Contents,
        replaces: Option<&OutputIdentity>,
    ) -> Option<Result<(), FailureCause>> {
        let result = contents.result.as_ref();
        if result.is_some_and(|result| result.is_of(self.owner)) {
            // Credentials that cannot delete leave the `_SUCCESS` of the replaced result.
            let lacks_object = contents.inode.is_none()
                && result
                    .is_some_and(|result| result.named_files().any(|file| file.stamp.is_none()));
            // Only the journals tell what an interrupted commit of release 0.3.0 had to copy, or
            // what the store has refused to.
            let is_incomplete = lacks_object || !contents.files.contains_key(SUCCESS);
            if is_incomplete && !contents.journals().is_empty() {
                return None;
            }
            return Some(self.store.finish().map_err(|error| self.cause(&error)));
        }
        if !contents.is_as_planned(replaces) {
            // Readers that list a prefix would take its parts for the winner's.
            self.abandon();
            return Some(Err(
                self.conflict("another job has written it while this one ran")
            ));
        }
        self.check_contents(contents, true).err().map(Err)
    }

    fn verify<'c>(
        &self,
        before: &'c Contents,
        mut new: NewResult<'_>,
    ) -> Result<Change<'c>, FailureCause> {
        if new.has_all_failed && before.has_result_files() {
            self.abandon();
            return Err(FailureCause::all_inputs_failed(&self.display));
        }
        new.journal.settle()?;
        if let Err(cause) = new
            .journal
            .check_results(new.spec, before.has_result_files())
        {
            self.abandon();
            return Err(cause);
        }
        let keeps_pending = new.journal.has_other_inputs;

        // Letter case cannot matter to numbered parts, or to one file, alone in their folder.
        let own = before.own_files();
        let has_several_names = new.journal.files().nth(1).is_some();
        let abilities = if has_several_names || own.len() < before.files.len() {
            self.abilities()?
        } else {
            Abilities::ALL
        };
        if !abilities.case_sensitive && matches!(self.layout, Layout::Partitions(_)) {
            separate_partitions(&mut new.journal);
        }

        for file in new.journal.files_mut() {
            if !self.store.allows(&file.name) {
                let problem = format!("no file there may be called `{}`", shown(&file.name));
                return Err(self.cause(&io::Error::other(problem)));
            }
            if !self.is_intact(before, file) {
                let problem = format!("`{}` was changed while the job ran", shown(&file.name));
                return Err(self.cause(&io::Error::other(problem)));
            }
        }
        let keys = self.verify_parts(before, &new)?;
        let mut manifest = Manifest::new(self.owner, &self.layout, new.journal, new.spec);
        for (part, key) in new.parts.iter().zip(keys) {
            manifest.add_part(part.output, key);
        }

        let others = before.names().filter(|name| !own.contains(name));
        if let Some(reason) = abilities.name_clash(manifest.names().chain(others)) {
            return Err(self.conflict(&reason));
        }
        let names: HashSet<&str> = manifest.names().collect();
        if let Some(name) = collision(before, &own, &names) {
            let reason = format!("the result needs the name of your `{}`", shown(name));
            return Err(self.conflict(&reason));
        }
        let dropped = own.difference(&names).filter(|name| is_allowed(name));
        let dropped = dropped.map(|name| (*name).to_owned()).collect();

        let mut leftovers = before.jobs.clone();
        if keeps_pending {
            let needed = self.jobs_with_other_results(before, &manifest)?;
            leftovers.retain(|tag| !needed.contains(tag));
        }
        if manifest.files == Some(0) {
            // This may be a mistake, which must not cost the pending files of an earlier job.
            leftovers.retain(|tag| *tag == self.owner.tag());
        }
        Ok(Change {
            before,
            manifest,
            dropped,
            leftovers,
        })
    }

    /// Returns the tags of unfinished jobs whose pending results a later `--reuse` can still use.
    fn jobs_with_other_results(
        &self,
        before: &Contents,
        new: &Manifest,
    ) -> Result<HashSet<String>, FailureCause> {
        let own = self.owner.pending_prefix();
        let keys: Vec<String> = before
            .journals()
            .into_iter()
            .filter(|key| !key.starts_with(&own))
            .map(str::to_owned)
            .collect();
        let records: HashMap<&String, &Record> = new
            .inputs
            .iter()
            .map(|record| (&record.input, record))
            .collect();

        let mut tags = HashSet::new();
        for (key, journal) in keys.iter().zip(self.read_journals(&keys)?) {
            let mut pending = journal.inputs.iter();
            if pending.any(|record| is_still_needed(record, records.get(&record.input).copied())) {
                tags.extend(pending_tag(key).map(str::to_owned));
            }
        }
        Ok(tags)
    }

    /// Checks that each part has the size that its attempt reported, and returns their keys.
    fn verify_parts(
        &self,
        before: &Contents,
        new: &NewResult<'_>,
    ) -> Result<Vec<String>, FailureCause> {
        let verify = |(partition, part): (u32, &CommittedPart)| {
            let key = self.part_key(Part {
                partition,
                attempt: part.attempt,
                copied_by: new.copied_by,
            });
            let reported = part.output.bytes;
            let problem = match before.staged.get(&key) {
                Some(stat) if stat.bytes == reported => return Ok(key),
                Some(stat) => format!("has {} bytes, but {reported} were reported", stat.bytes),
                None => "is missing".to_owned(),
            };
            Err(FailureCause::Storage {
                detail: format!("part {partition} of output {} {problem}", self.display),
            })
        };
        (0..).zip(new.parts).map(verify).collect()
    }
}

/// Returns true if an input has pending results, and the new result has nothing as good.
fn is_still_needed(pending: &Record, new: Option<&Record>) -> bool {
    pending.files.iter().any(|file| file.staged_at().is_some())
        && new.is_none_or(|new| {
            let is_same = new.version == pending.version && new.made_with == pending.made_with;
            new.is_other && (new.failure.is_some() || !is_same)
        })
}

/// Returns a file or folder of the user that is in the way of the new names.
fn collision<'c>(
    before: &'c Contents,
    own: &HashSet<&str>,
    names: &HashSet<&str>,
) -> Option<&'c str> {
    let folders: HashSet<&str> = names.iter().flat_map(|name| folders_of(name)).collect();
    let is_in_the_way = |name: &&str| {
        // An object store shows a folder as an empty object.
        let is_file = before
            .files
            .get(*name)
            .is_some_and(|stat| stat.bytes > 0 || before.inode.is_some());
        names.contains(name)
            || is_file && folders.contains(name)
            || folders_of(name).any(|folder| names.contains(folder))
    };
    let nested = before.nested_results().into_iter();
    before
        .names()
        .filter(|name| !own.contains(name))
        .filter(is_in_the_way)
        .chain(nested.filter(|folder| folders.contains(folder)))
        .min()
}
