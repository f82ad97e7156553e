//! Decides for each input that may be new whether a load reads it, skips it or asks the user.

use std::collections::HashMap;

use vivat_engine::{EngineError, WholeFile};
use vivat_shared::table_output::MergeOptions;

use super::content::{Budget, Front, is_only_header};
use super::cut_off;
use super::ledger::LoadedFile;
use super::loaded::LoadedFiles;
use super::names::{is_packed, stem};
use super::recognize::{Candidate, Finding, Recognizer, guess_place};
use super::refusals::Refusal;

impl LoadedFiles {
    /// Takes all candidates, and returns for each whether the job reads it.
    pub fn select(&mut self, files: Vec<WholeFile>) -> Result<Vec<bool>, EngineError> {
        if files.is_empty() {
            return Ok(Vec::new());
        }
        let mut budget = Budget::FOR_LOAD;
        let mut candidates = Vec::new();
        for whole in files {
            let mut now = self.describe(&whole)?;
            budget.measure(&whole, &mut now)?;
            candidates.push(Candidate { whole, now });
        }

        let findings = self.recognize(&candidates)?;
        let mut first_forms = HashMap::new();
        let mut are_read = Vec::new();
        for (candidate, finding) in candidates.iter().zip(findings) {
            let Candidate { whole, now } = candidate;
            let mut is_read = self.decide(candidate, finding)?;
            if is_read {
                self.recorded.insert(now.path.clone(), now.clone());
                // `gzip --keep` leaves two forms of one file.
                let first = *first_forms.entry(stem(&now.path)).or_insert(candidate);
                is_read = first.now.path == now.path || !are_equal(first, candidate)?;
            }
            if is_read {
                self.read.insert(now.path.clone(), whole.clone());
                self.counts.new += 1;
            }
            are_read.push(is_read);
        }
        Ok(are_read)
    }

    fn recognize(&mut self, candidates: &[Candidate]) -> Result<Vec<Finding>, EngineError> {
        if !self.reloads.is_empty() {
            return Ok(vec![Finding::New; candidates.len()]);
        }
        if self.chain.is_unplaced() {
            self.earlier_places
                .extend(guess_place(&self.chain, &self.place, candidates));
        }
        let recognizer = Recognizer {
            chain: &self.chain,
            table: &self.place,
            earlier_places: &self.earlier_places,
            unchanged: &self.unchanged,
        };
        recognizer.find(candidates)
    }

    /// Returns true if the job reads a candidate.
    fn decide(&mut self, candidate: &Candidate, finding: Finding) -> Result<bool, EngineError> {
        let Candidate { whole, now } = candidate;
        if let Finding::Loaded(before) | Finding::Grown(before) = &finding
            && before.path != now.path
            && !self.unchanged.contains(&before.path)
        {
            self.moves
                .entry(before.path.clone())
                .or_insert_with(|| now.path.clone());
        }
        if self.overwrites {
            return Ok(true);
        }

        let problem = match finding {
            // The name of a rotated log may have an empty file now.
            Finding::New => return Ok(self.chain.file(&now.path).is_none() || !whole.is_empty()),
            Finding::Loaded(before) | Finding::Grown(before) | Finding::Changed(before)
                if before.is_overwritten
                    || before.filter.is_some() && before.filter != self.filter =>
            {
                // A merge cannot double rows.
                if self.output.merge.is_some() {
                    return Ok(true);
                }
                self.advisor().doubtful(&before)
            }
            Finding::Loaded(before) => {
                self.note_loaded(now, before);
                return Ok(false);
            }
            Finding::Grown(before) if self.resumes(candidate, &before)? => return Ok(true),
            Finding::Grown(before) | Finding::Changed(before) => {
                if before.path == now.path && before.moved_to.is_none() {
                    let refusal = Refusal {
                        file: whole.file.display.clone(),
                        problem: self.advisor().changed(whole, &before),
                    };
                    self.changed.get_or_insert(refusal);
                    return Ok(false);
                }
                self.advisor().namesake(whole, &before)
            }
            Finding::Equal(before) => {
                let merge = self.output.merge.as_ref();
                // An incremental snapshot has no position, so its copy would beat later changes.
                if merge.is_some_and(MergeOptions::is_by_lsn) {
                    self.note_loaded(now, before);
                    return Ok(false);
                }
                // Neither can change a row that the table has.
                if merge.is_some_and(|merge| merge.newest_by.is_some()) || is_only_header(whole)? {
                    return Ok(true);
                }
                self.advisor().equal(&before)
            }
        };
        if self.output.is_confirmed {
            // What it resembles is another file then.
            self.moves.retain(|_, path| *path != now.path);
        } else {
            let file = whole.file.display.clone();
            self.doubtful.push(Refusal { file, problem });
        }
        Ok(self.output.is_confirmed)
    }

    fn note_loaded(&mut self, now: &LoadedFile, before: LoadedFile) {
        self.must_be_recorded |= before.path != now.path || before.filter.is_some();
        let mut file = now.clone();
        if is_packed(&file.path) {
            file.unpacked = file.unpacked.or(before.content());
        }
        if is_packed(&file.path) == is_packed(&before.path) && file.bytes == before.bytes {
            file.crc32c = file.crc32c.or(before.crc32c);
        }
        file.condition = before.condition;
        self.recorded.insert(file.path.clone(), file);
        self.counts.loaded += 1;
    }

    /// Lets the job read only the new records, if these are JSON lines. Returns false otherwise.
    fn resumes(&mut self, candidate: &Candidate, before: &LoadedFile) -> Result<bool, EngineError> {
        let Candidate { whole, now } = candidate;
        // Of two files that continue one, each may have the same new records.
        let is_successor = before.moved_to.is_none()
            && (before.path == now.path || self.moves.get(&before.path) == Some(&now.path));
        if is_successor
            && let Some(known) = before.content()
            && let Some(offset) = cut_off::resume_at(whole, known.bytes, known.crc32c)?
            && let Some((_, source)) = &mut self.source
        {
            source.resumed.insert(whole.file.path.clone(), offset);
            return Ok(true);
        }
        Ok(false)
    }
}

/// Returns true if two inputs unpack to the same bytes.
fn are_equal(one: &Candidate, other: &Candidate) -> Result<bool, EngineError> {
    let content = |candidate: &Candidate| match candidate.now.content() {
        Some(content) => Ok(content),
        None => Front::read(&candidate.whole, u64::MAX).map(|front| front.content),
    };
    Ok(content(one)? == content(other)?)
}
