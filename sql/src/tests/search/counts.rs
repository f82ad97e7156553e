//! Counts what the confirmed queries of a search have reached.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::case::Case;
use super::grammar::{Alternative, GRAMMAR};
use super::judge::Verdict;
use super::tree::{Node, QUERY};

#[derive(Default)]
pub(super) struct Counts {
    pub(super) events: BTreeMap<&'static str, u64>,
    /// The plans that each pass has changed.
    pub(super) passes: BTreeMap<String, u64>,
    /// The work and the seed of the cheapest plan that each pass has changed.
    cheapest: BTreeMap<String, (u64, u64)>,
    alternatives: BTreeSet<&'static Alternative>,
    /// Each kind of query, with a kind that has stood right inside it.
    pairs: BTreeSet<(&'static str, &'static str)>,
}

impl Counts {
    pub(super) fn add(&mut self, seed: u64, case: &Case, verdict: Verdict) {
        for event in verdict.events {
            *self.events.entry(event).or_default() += 1;
        }
        if let Some(run) = verdict.confirmed {
            for (pass, has_changed) in run.passes {
                if has_changed {
                    let cheapest = self
                        .cheapest
                        .entry(pass.clone())
                        .or_insert((run.work, seed));
                    *cheapest = (run.work, seed).min(*cheapest);
                }
                *self.passes.entry(pass).or_default() += u64::from(has_changed);
            }
            self.add_forms(&case.statement, None);
        }
    }

    pub(super) fn add_forms(&mut self, node: &Node, mut outer_kind: Option<&'static str>) {
        self.alternatives.insert(node.alternative);
        if node.rule() == QUERY && node.alternative.nests {
            let kind = node.children[0].rule();
            self.pairs.extend(outer_kind.map(|outer| (outer, kind)));
            outer_kind = Some(kind);
        }
        for child in &node.children {
            self.add_forms(child, outer_kind);
        }
    }

    /// Returns the alternatives, and the pairs of kinds of queries, that have not occurred.
    pub(super) fn missing_forms(&self) -> Vec<String> {
        let alternatives = GRAMMAR.rules.values().flatten();
        let mut missing: Vec<String> = alternatives
            .filter(|alternative| !self.alternatives.contains(alternative))
            .map(|alternative| format!("{}: {}", alternative.rule, alternative.text))
            .collect();

        let kinds = GRAMMAR.alternatives(QUERY).iter().filter(|kind| kind.nests);
        let kinds = BTreeSet::from_iter(kinds.map(|kind| kind.text.trim_matches(['{', '}'])));
        for outer in &kinds {
            let absent = kinds
                .iter()
                .filter(|inner| !self.pairs.contains(&(*outer, **inner)));
            missing.extend(absent.map(|inner| format!("{inner} in {outer}")));
        }
        missing
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (event, count) in &self.events {
            writeln!(f, "{count:>7} {event}")?;
        }
        writeln!(f, "The plans that each pass has changed:")?;
        for (pass, count) in &self.passes {
            match self.cheapest.get(pass) {
                Some((_, seed)) => writeln!(f, "{count:>7} {pass}, as in seed {seed}")?,
                None => writeln!(f, "{count:>7} {pass}")?,
            }
        }
        let missing = self.missing_forms().len();
        write!(f, "{missing} forms or pairs of them have not occurred")
    }
}
