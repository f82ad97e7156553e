//! Fits a job into a result that has other inputs, too.
//!
//! A result stays unless the job would have found its input (S17). The inputs that the job has
//! found keep their places: `in/x/a` alone has its results where the folder `in` has put them.

use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};

use vivat_shared::cause::FailureCause;
use vivat_shared::dataset::is_contained;

use super::earlier::has_same_bytes;
use super::scope::{Base, Listing, Scope, without_dots};
use super::stamp::inode_of;
use super::{Earlier, Input};
use crate::results::Record;

/// What a result has beside the inputs of a job.
#[derive(Debug, Default)]
pub struct Others {
    /// The committed records that stay, whatever made their results.
    pub records: Vec<Record>,
    /// The position of each input of the job among them; new ones come last. Empty without records.
    pub numbers: Vec<u32>,
    /// A later job may name one of them, or an input that has only pending results.
    pub may_be_named: bool,
}

/// The record that an earlier job has made of an input.
#[derive(Clone, Copy)]
enum Known<'r> {
    /// It has the same spelling, and nothing says that it is of another file.
    AsWritten(&'r Record),
    /// It has the same real path.
    ByPath(&'r Record),
    /// It has the same spelling, but its file was elsewhere.
    Moved(&'r Record),
}

/// An input of another job whose records stay.
struct Staying {
    /// The input is known to exist no more.
    is_gone: bool,
    /// The hash of its present path, if its folder has moved.
    new_path_hash: Option<String>,
}

impl<'r> Known<'r> {
    fn record(self) -> &'r Record {
        match self {
            Self::AsWritten(record) | Self::ByPath(record) | Self::Moved(record) => record,
        }
    }
}

impl Earlier {
    /// Gives the inputs their earlier spellings and folders, and takes the records of all others
    /// that stay.
    ///
    /// # Errors
    ///
    /// `--keep-others` meets a result without records, or a result cannot be read.
    pub fn take_others(
        &mut self,
        inputs: &mut [&mut Input],
        listing: &Listing<'_>,
    ) -> Result<Others, FailureCause> {
        if self.lacks_records && listing.keeps_all {
            let reason = "its files belong to no single inputs, so --keep-others cannot keep them";
            return Err(FailureCause::output_conflict(&listing.output, reason));
        }
        if self.lacks_records || self.records.is_empty() || self.has_only(inputs) {
            return Ok(Others::default());
        }

        let known = self.recognize(inputs);
        let staying = self.find_staying(inputs, &known, listing);
        self.restore_names(inputs, &known, !staying.is_empty());
        let after_last = self.firsts().map(|record| record.number + 1).max();
        let mut free_numbers = after_last.unwrap_or(0)..;
        let numbers = known
            .iter()
            .filter_map(|known| {
                let earlier = known.map(|known| known.record().number);
                earlier.or_else(|| free_numbers.next())
            })
            .collect();

        if staying.values().any(|input| input.new_path_hash.is_some()) {
            self.update_paths(inputs);
        }
        let mut others = Others {
            may_be_named: listing.keeps_all || staying.values().any(|input| !input.is_gone),
            ..Others::default()
        };
        let by_name: HashMap<&str, &Input> = inputs
            .iter()
            .map(|input| (input.name.as_str(), &**input))
            .collect();
        let by_inode: HashMap<&str, &Input> = inputs
            .iter()
            .filter_map(|input| Some((inode_of(input.stamp.as_deref()?)?, &**input)))
            .collect();
        for (
            input,
            Staying {
                is_gone,
                new_path_hash,
            },
        ) in staying
        {
            let candidates = self.records.remove(&input).unwrap_or_default();
            for candidate in candidates.into_iter().filter(|known| known.is_committed) {
                let mut record = candidate.record;
                if is_gone && has_new_name(&record, &by_inode) {
                    continue;
                }
                record.path_hash = new_path_hash.clone().or(record.path_hash);
                record.gives_way = is_gone || is_succeeded(&record, &by_name, &listing.output);
                self.keep_other(&mut record)?;
                if !record.gives_way || !record.files.is_empty() {
                    others.records.push(record);
                }
            }
        }
        others.records.sort_by_key(|record| record.number);
        if !others.records.is_empty() {
            others.numbers = numbers;
        }
        Ok(others)
    }

    /// Gives the records of these inputs their present paths. After `mv`, the files look unchanged,
    /// so nothing else would.
    fn update_paths(&mut self, inputs: &[&mut Input]) {
        for input in inputs {
            for candidate in self
                .records
                .get_mut(&input.file.display)
                .into_iter()
                .flatten()
            {
                candidate.record.path_hash = input.path_hash();
            }
        }
    }

    /// Returns the best record of each input.
    fn firsts(&self) -> impl Iterator<Item = &Record> {
        let firsts = self.records.values().filter_map(|all| all.first());
        firsts.map(|candidate| &candidate.record)
    }

    fn first(&self, input: &str) -> Option<&Record> {
        Some(&self.records.get(input)?.first()?.record)
    }

    /// Returns true if the earlier jobs had just these files. That usual case reads nothing.
    fn has_only(&self, inputs: &[&mut Input]) -> bool {
        inputs.len() == self.records.len()
            && inputs.iter().all(|input| {
                self.first(&input.file.display)
                    .is_some_and(|record| record.name == input.name && record.stamp == input.stamp)
            })
    }

    /// Finds the record of each input. No record serves two.
    fn recognize(&self, inputs: &[&mut Input]) -> Vec<Option<Known<'_>>> {
        let mut known = Vec::with_capacity(inputs.len());
        let mut taken = HashSet::new();
        for input in inputs {
            let record = self
                .first(&input.file.display)
                .filter(|record| record.stamp == input.stamp || !is_elsewhere(record, input));
            taken.extend(record.map(|record| &record.input));
            known.push(record.map(Known::AsWritten));
        }
        if taken.len() == self.records.len() {
            return known;
        }

        let mut by_path: HashMap<&String, &Record> = self
            .firsts()
            .filter(|record| !taken.contains(&record.input))
            .filter_map(|record| Some((record.path_hash.as_ref()?, record)))
            .collect();
        for (input, known) in inputs.iter().zip(&mut known) {
            if known.is_none()
                && let Some(record) = input.path_hash().and_then(|hash| by_path.remove(&hash))
            {
                taken.insert(&record.input);
                *known = Some(Known::ByPath(record));
            }
        }

        let mut by_spelling: HashMap<PathBuf, &Record> = self
            .firsts()
            .filter(|record| !taken.contains(&record.input))
            .map(|record| (without_dots(&record.input), record))
            .collect();
        for (input, known) in inputs.iter().zip(&mut known) {
            if known.is_none() {
                *known = by_spelling
                    .remove(&without_dots(&input.file.display))
                    .or_else(|| by_spelling.remove(Path::new(&input.file.path)))
                    .map(Known::Moved);
            }
        }
        known
    }

    /// Returns the inputs of other jobs whose records stay.
    fn find_staying(
        &self,
        inputs: &[&mut Input],
        known: &[Option<Known<'_>>],
        listing: &Listing<'_>,
    ) -> HashMap<String, Staying> {
        let found = known.iter().flatten().map(|known| &known.record().input);
        let listed = inputs.iter().map(|input| &input.file.display);
        let named: HashSet<&String> = found.chain(listed).chain(&listing.failed).collect();
        let unlisted: Vec<&Record> = self
            .firsts()
            .filter(|record| !named.contains(&record.input))
            .collect();
        if unlisted.is_empty() {
            return HashMap::new();
        }

        let mut scope = Scope::new(listing);
        let mut is_respelled = false;
        for (input, known) in inputs.iter().zip(known) {
            match known {
                Some(Known::ByPath(record)) => {
                    is_respelled = true;
                    let base = Base::new(&record.input, &input.file.path);
                    scope.earlier_bases.insert(base);
                }
                Some(Known::AsWritten(record) | Known::Moved(record)) if !scope.has_moved => {
                    scope.has_moved =
                        record.bytes == input.file.bytes && is_elsewhere(record, input);
                }
                Some(Known::AsWritten(_) | Known::Moved(_)) | None => {}
            }
        }
        // In another directory of the same tree, equal spellings are a coincidence.
        scope.has_moved &= !is_respelled;

        // Later jobs see no move any more, because this job's inputs get their new paths.
        let moved_folders: HashSet<PathBuf> = if scope.has_moved {
            inputs
                .iter()
                .filter_map(|input| top_folder(&input.file.display))
                .collect()
        } else {
            HashSet::new()
        };
        let mut staying = HashMap::new();
        for record in unlisted {
            if listing.keeps_all || !scope.would_find(record) {
                let has_moved =
                    top_folder(&record.input).is_some_and(|top| moved_folders.contains(&top));
                let input = Staying {
                    is_gone: scope.is_gone(record),
                    new_path_hash: if has_moved {
                        scope.path_hash(record)
                    } else {
                        None
                    },
                };
                staying.insert(record.input.clone(), input);
            }
        }
        staying
    }

    /// Gives each input the name that it has below the widest folder that was ever named for it.
    /// A new input gets the folder of its neighbours if the job `is_partial`.
    fn restore_names(
        &self,
        inputs: &mut [&mut Input],
        known: &[Option<Known<'_>>],
        mut is_partial: bool,
    ) {
        for (input, known) in inputs.iter_mut().zip(known) {
            if let Some(record) = known.map(Known::record) {
                input.file.display.clone_from(&record.input);
                is_partial |= lengthen(&mut input.name, &record.name);
            }
        }
        if !is_partial || known.iter().all(Option::is_some) {
            return;
        }

        let roots: HashSet<PathBuf> = self.firsts().filter_map(named_folder).collect();
        for (input, known) in inputs.iter_mut().zip(known) {
            if known.is_none()
                && let Some(name) = name_below(&roots, &input.file.display)
                    .or_else(|| name_below(&roots, &input.file.path))
            {
                lengthen(&mut input.name, &name);
            }
        }
    }
}

/// Returns the first name of a relative path.
fn top_folder(typed: &str) -> Option<PathBuf> {
    let path = without_dots(typed);
    path.iter()
        .next()
        .filter(|top| *top != "/")
        .map(PathBuf::from)
}

/// Returns true if a record and an input are local files with different real paths.
fn is_elsewhere(record: &Record, input: &Input) -> bool {
    record.path_hash.is_some()
        && input
            .path_hash()
            .is_some_and(|hash| record.path_hash != Some(hash))
}

/// Returns true if a record's file is an input of the job under another name, as after
/// `mv new/a done/`. Its results would then be there twice.
fn has_new_name(record: &Record, by_inode: &HashMap<&str, &Input>) -> bool {
    let inode = record.stamp.as_deref().and_then(inode_of);
    inode
        .and_then(|inode| by_inode.get(inode))
        .is_some_and(|input| record.bytes == input.file.bytes && input.has_version(&record.version))
}

/// Returns true if an input of the job takes the place of a record's: it is a copy of that file
/// with the same name, or one of its results.
fn is_succeeded(record: &Record, by_name: &HashMap<&str, &Input>, output: &str) -> bool {
    let is_copy = by_name.get(record.name.as_str()).is_some_and(|input| {
        record.bytes == input.file.bytes
            && (input.stamp.is_some() || input.has_version(&record.version))
            && has_same_bytes(record, input)
    });
    is_copy
        || record.files.iter().any(|file| {
            let input = by_name.get(file.name.as_str());
            input.is_some_and(|input| Path::new(&input.file.display).starts_with(output))
        })
}

/// Replaces a name by one with more folders. Returns false if the other has no more.
fn lengthen(name: &mut String, other: &str) -> bool {
    let is_longer = other.matches('/').count() > name.matches('/').count();
    if is_longer {
        other.clone_into(name);
    }
    is_longer
}

/// Returns the folder below which a record's name begins, as the user wrote it.
fn named_folder(record: &Record) -> Option<PathBuf> {
    // A file like `a.txt` does not say that all below the current directory belongs together.
    if record.name.is_empty() || !record.input.contains('/') {
        return None;
    }
    let input = without_dots(&record.input);
    let folder = input.ancestors().nth(record.name.split('/').count())?;
    Some(folder.to_owned())
}

/// Returns the path of a file below the nearest of these folders.
fn name_below(roots: &HashSet<PathBuf>, file: &str) -> Option<String> {
    let is_url = file.contains("://");
    let file = without_dots(file);
    let root = file
        .ancestors()
        .skip(1)
        .find(|folder| roots.contains(*folder))?;
    let name = file.strip_prefix(root).ok()?.to_str()?;
    let has_scheme = is_url && root.as_os_str().is_empty();
    (is_contained(name) && !has_scheme).then(|| name.to_owned())
}
