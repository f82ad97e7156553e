//! Knows a loaded file that has another name, another compression or another time now.
//!
//! Equal bytes alone prove nothing, because an export may be the same on two days. So an input
//! counts as loaded only if something else ties it to the loaded file:
//!
//! | Besides its bytes, it has                                     | Example                    |
//! |---------------------------------------------------------------|----------------------------|
//! | its path, but for a suffix of compression                     | `gzip 1.csv`               |
//! | its path as seen from the table, which has moved              | `cp -r project backup`     |
//! | a name that rotation gives it, and it has left its old place  | `app.log` to `app.log.1`   |
//! | its time, and it has left its old place                       | `mv 1.csv done/`           |
//!
//! Equal files of a series, like `01-30.csv` and `01-31.csv`, are both loaded. Of any other equal
//! file, only the user knows whether it is a copy.

use std::collections::{HashMap, HashSet};
use std::fs;

use vivat_engine::{EngineError, WholeFile};
use vivat_shared::job::is_url;

use super::content::{Content, Likeness};
use super::ledger::{Chain, LoadedFile};
use super::names::{
    Relative, Rotated, file_stem, former_paths, is_packed, is_rotation, is_series, stem,
};

/// An input is compared with so many loaded files for each of its traits.
const MATCHES_MAX: usize = 1_000;
const SECOND_NS: i64 = 1_000_000_000;

/// An input that the ledger does not list as it is now.
#[derive(Debug)]
pub(super) struct Candidate {
    pub whole: WholeFile,
    pub now: LoadedFile,
}

/// What a candidate has to do with a loaded file.
#[derive(Debug, Clone)]
pub(super) enum Finding {
    New,
    /// The candidate is that file.
    Loaded(LoadedFile),
    /// The candidate is that file with more bytes.
    Grown(LoadedFile),
    /// The candidate has the name of that file, and other bytes.
    Changed(LoadedFile),
    /// The candidate may be a copy of that file.
    Equal(LoadedFile),
}

/// Something that a candidate may share with a loaded file.
#[derive(PartialEq, Eq, Hash)]
enum Trait<'f> {
    Stem(&'f str),
    /// The file is a numbered rotation of this log.
    Rotation(&'f str),
    Content(Content),
    Stored(u64, u32),
    /// The entity tag of an object, or the time of a local file in whole seconds.
    Version(&'f str, Option<u64>),
}

/// Returns the traits that need no other path. A change of compression changes the size.
fn traits(file: &LoadedFile, with_any_size: bool) -> impl Iterator<Item = Trait<'_>> {
    let version = if is_url(&file.path) {
        &file.version
    } else {
        let end = file
            .version
            .len()
            .saturating_sub(SECOND_NS.ilog10() as usize);
        file.version.get(..end).unwrap_or_default()
    };
    let numbered = Rotated::parse(&file.path).filter(|name| name.number.is_some());
    [
        Some(Trait::Stem(stem(&file.path))),
        numbered.map(|name| Trait::Rotation(name.live)),
        file.content().map(Trait::Content),
        file.crc32c.map(|sum| Trait::Stored(file.bytes, sum)),
        Some(Trait::Version(version, Some(file.bytes))),
        with_any_size.then_some(Trait::Version(version, None)),
    ]
    .into_iter()
    .flatten()
}

/// Returns true for two local files with one time. Some tools keep only its whole seconds.
fn has_same_time(one: &LoadedFile, other: &LoadedFile) -> bool {
    let time_ns = |file: &LoadedFile| file.version.parse::<i64>().ok();
    if is_url(&one.path) || is_url(&other.path) {
        return false;
    }
    let (Some(one_ns), Some(other_ns)) = (time_ns(one), time_ns(other)) else {
        return false;
    };
    let is_coarse = one_ns % SECOND_NS == 0 || other_ns % SECOND_NS == 0;
    one_ns == other_ns || is_coarse && one_ns / SECOND_NS == other_ns / SECOND_NS
}

/// Returns the place that a table had before it moved, if a ledger without places shows one. That
/// takes a loaded file whose path ends like that of an input, as seen from the table.
pub(super) fn guess_place(chain: &Chain, table: &str, candidates: &[Candidate]) -> Option<String> {
    let tables: HashMap<&str, &str> = candidates
        .iter()
        .filter(|candidate| chain.file(&candidate.now.path).is_none())
        .filter_map(|candidate| Relative::new(table, stem(&candidate.now.path)))
        .map(|relative| (relative.file, relative.table))
        .collect();
    if tables.is_empty() {
        return None;
    }
    chain.files().find_map(|file| {
        let path = stem(&file.path);
        path.match_indices('/').find_map(|(start, _)| {
            let place = format!("{}{}", &path[..start], tables.get(&path[start..])?);
            (place != table).then_some(place)
        })
    })
}

/// The ledger and the listing of one load.
pub(super) struct Recognizer<'l> {
    pub chain: &'l Chain,
    /// The table's place, and those that it has had before.
    pub table: &'l str,
    pub earlier_places: &'l [String],
    /// The listed files that the ledger has as they are.
    pub unchanged: &'l HashSet<String>,
}

/// A candidate, and the loaded files that share a trait with it.
struct Suspect<'l> {
    candidate: &'l Candidate,
    /// The candidate's path at each place of the table, without a suffix of compression.
    stems: Vec<String>,
    /// The names that those may have had while the file was written.
    former_stems: Vec<String>,
    /// The file at its own path comes first.
    related: Vec<&'l LoadedFile>,
    /// The candidate has a name like `app.log.2`, and a load has read `app.log`.
    has_live_log: bool,
}

impl Suspect<'_> {
    fn has_name_of(&self, loaded: &LoadedFile) -> bool {
        self.stems.iter().any(|own| own == stem(&loaded.path))
    }

    fn is_rotation_of(&self, loaded: &LoadedFile) -> bool {
        let now = &self.candidate.now;
        // Without another sign, `stock.2` is the export after `stock.1`. Objects have no times.
        let is_log = self.has_live_log
            || Rotated::parse(&loaded.path).is_none()
            || has_same_time(now, loaded)
            || is_url(&now.path);
        is_log && self.stems.iter().any(|own| is_rotation(&loaded.path, own))
    }

    fn traits(&self) -> Vec<Trait<'_>> {
        let now = &self.candidate.now;
        let with_any_size = is_packed(&now.path) && now.unpacked.is_none() && !is_url(&now.path);
        let mut all: Vec<_> = traits(now, with_any_size).collect();
        all.extend(self.former_stems.iter().map(|former| Trait::Stem(former)));
        for own in &self.stems {
            all.push(Trait::Stem(own));
            if let Some(name) = Rotated::parse(own) {
                all.push(Trait::Stem(name.live));
                all.extend(name.number.map(|_| Trait::Rotation(name.live)));
            }
        }
        all
    }
}

impl<'l> Recognizer<'l> {
    /// Returns a finding for each candidate.
    pub(super) fn find(&self, candidates: &'l [Candidate]) -> Result<Vec<Finding>, EngineError> {
        let suspects = self.suspects(candidates);
        let changed: HashSet<&str> = candidates.iter().map(|one| &*one.now.path).collect();
        let mut findings = Vec::new();
        let mut rotated = HashSet::new();
        for suspect in &suspects {
            let finding = self.find_origin(suspect, &changed)?;
            if let Finding::Loaded(origin) | Finding::Grown(origin) = &finding
                && suspect.is_rotation_of(origin)
            {
                rotated.insert(origin.path.clone());
            }
            findings.push(finding);
        }

        // Only now is it known which names a rotation has freed.
        for (finding, suspect) in findings.iter_mut().zip(&suspects) {
            let path = &suspect.candidate.now.path;
            // The loaded file has another name now, so this one only has the same bytes.
            let is_successor = rotated.contains(path)
                && matches!(finding, Finding::Loaded(origin) if origin.path == *path);
            if is_successor || matches!(finding, Finding::New) {
                *finding = find_doubt(suspect, &rotated);
            }
        }
        Ok(findings)
    }

    /// Reads the ledger once, and keeps only what the candidates need of it.
    fn suspects(&self, candidates: &'l [Candidate]) -> Vec<Suspect<'l>> {
        let mut suspects: Vec<_> = candidates
            .iter()
            .map(|candidate| {
                let stems = paths_at(self.table, self.earlier_places, stem(&candidate.now.path));
                let has_live_log = stems
                    .iter()
                    .filter_map(|own| Rotated::parse(own))
                    .any(|name| self.chain.file(name.live).is_some());
                Suspect {
                    candidate,
                    former_stems: stems.iter().flat_map(|own| former_paths(own)).collect(),
                    stems,
                    related: Vec::new(),
                    has_live_log,
                }
            })
            .collect();

        let mut found: HashMap<Trait<'_>, Vec<&'l LoadedFile>> = suspects
            .iter()
            .flat_map(Suspect::traits)
            .map(|shared| (shared, Vec::new()))
            .collect();
        for file in self.chain.files() {
            for shared in traits(file, true) {
                if let Some(files) = found.get_mut(&shared)
                    && files.len() < MATCHES_MAX
                {
                    files.push(file);
                }
            }
        }

        let lists: Vec<_> = suspects
            .iter()
            .map(|suspect| {
                let traits = suspect.traits();
                let shared = traits.iter().filter_map(|shared| found.get(shared));
                let mut related: Vec<&'l LoadedFile> = shared.flatten().copied().collect();
                let own = &suspect.candidate.now.path;
                related.sort_by_cached_key(|file| {
                    let is_other = !suspect.has_name_of(file);
                    (
                        file.path != *own,
                        is_other,
                        file.moved_to.is_some(),
                        &file.path,
                    )
                });
                related.dedup_by_key(|file| &file.path);
                related
            })
            .collect();
        drop(found);
        for (suspect, related) in suspects.iter_mut().zip(lists) {
            suspect.related = related;
        }
        suspects
    }

    /// Returns the loaded file that a candidate certainly is.
    fn find_origin(
        &self,
        suspect: &Suspect<'_>,
        changed: &HashSet<&str>,
    ) -> Result<Finding, EngineError> {
        let Candidate { whole, now } = suspect.candidate;
        // Those that need no reading come first.
        let (equal, others): (Vec<&LoadedFile>, Vec<&LoadedFile>) = suspect
            .related
            .iter()
            .partition(|loaded| now.is_known_to_equal(loaded));

        for loaded in equal.into_iter().chain(others) {
            let is_named = suspect.has_name_of(loaded);
            let is_rotated = suspect.is_rotation_of(loaded);
            let is_dated = has_same_time(now, loaded);
            let may_have_moved = is_rotated || is_dated && !is_series(&loaded.path, &now.path);
            // The original of a copied project may still have the file under its old name.
            let is_of_original = is_rotated && !is_rotation(&loaded.path, &now.path);
            if !(is_named || is_of_original || may_have_moved && self.has_left(loaded, changed)) {
                continue;
            }

            let is_own = loaded.path == now.path;
            let keeps_name = file_stem(&loaded.path) == file_stem(&now.path);
            let is_loaded = match now.compare(whole, loaded)? {
                Likeness::Same => true,
                Likeness::SameSize if is_named => !is_own,
                Likeness::SameSize => is_dated && (is_rotated || keeps_name),
                Likeness::Unknown => is_dated && !is_own && (is_named || is_rotated),
                Likeness::Grown if is_named || is_rotated => {
                    return Ok(Finding::Grown(loaded.clone()));
                }
                Likeness::Grown | Likeness::Different => false,
            };
            if is_loaded {
                return Ok(Finding::Loaded(loaded.clone()));
            }
        }
        Ok(Finding::New)
    }

    /// Returns true if a loaded file is no longer at its path.
    fn has_left(&self, loaded: &LoadedFile, changed: &HashSet<&str>) -> bool {
        if self.unchanged.contains(&loaded.path) {
            return false;
        }
        // A load may name only a part of the files.
        changed.contains(&*loaded.path)
            || is_url(&loaded.path)
            || !fs::metadata(&loaded.path).is_ok_and(|found| found.len() == loaded.bytes)
    }
}

/// Returns the loaded file that keeps a candidate from being simply new.
fn find_doubt(suspect: &Suspect<'_>, rotated: &HashSet<String>) -> Finding {
    let now = &suspect.candidate.now;
    let has_freed_name = |loaded: &LoadedFile| {
        let successor = loaded.moved_to.as_ref();
        rotated.contains(&loaded.path)
            || successor.is_some_and(|path| is_rotation(file_stem(&loaded.path), file_stem(path)))
    };
    let related = || suspect.related.iter().copied();
    if let Some(namesake) = related().find(|loaded| suspect.has_name_of(loaded))
        && !has_freed_name(namesake)
    {
        return Finding::Changed(namesake.clone());
    }

    let equal: Vec<_> = related()
        .filter(|loaded| now.is_known_to_equal(loaded))
        .collect();
    let continues_series = equal.iter().any(|loaded| {
        let mut stems = suspect.stems.iter();
        stems.any(|own| is_series(&loaded.path, own)) && !suspect.is_rotation_of(loaded)
    });
    let has_known_time = equal.iter().any(|loaded| has_same_time(now, loaded));
    match equal.first() {
        Some(loaded) if has_known_time || !continues_series => Finding::Equal((*loaded).clone()),
        Some(_) | None => Finding::New,
    }
}

/// Returns a path, and what it was at each earlier place of the table.
pub(super) fn paths_at(table: &str, earlier_places: &[String], path: &str) -> Vec<String> {
    let mut paths = vec![path.to_owned()];
    if !earlier_places.is_empty()
        && let Some(relative) = Relative::new(table, path)
    {
        paths.extend(
            earlier_places
                .iter()
                .filter_map(|place| relative.beside(place)),
        );
    }
    paths
}
