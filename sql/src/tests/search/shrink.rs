//! Makes a case smaller while it keeps its fault: first the settings, then the query and the rows.

use super::case::{Case, Settings};
use super::draw::Drawer;
use super::judge::{Fault, Judges};

/// So many smaller cases are tried.
const TRIES_MAX: usize = 400;

pub(super) struct Shrinker<'j> {
    judges: &'j mut Judges,
    case: Case,
    fault: Fault,
    tries: usize,
}

impl<'j> Shrinker<'j> {
    pub(super) fn shrink(judges: &'j mut Judges, case: Case, fault: Fault) -> (Case, Fault) {
        let mut shrinker = Self {
            judges,
            case,
            fault,
            tries: 0,
        };
        shrinker.settings();
        shrinker.query(&["query", "from"]);
        shrinker.rows();
        shrinker.query(&[]);
        shrinker.settings();
        (shrinker.case, shrinker.fault)
    }

    /// Returns true if a smaller case has the fault too. It then replaces the case.
    fn accepts(&mut self, smaller: Case) -> bool {
        self.tries += 1;
        if self.tries > TRIES_MAX {
            return false;
        }
        let Some(fault) = self.judges.repeat(&smaller, &self.fault) else {
            return false;
        };
        (self.case, self.fault) = (smaller, fault);
        true
    }

    fn settings(&mut self) {
        let resets: [fn(&mut Settings, Settings); 6] = [
            |own, usual| *own = usual,
            |own, usual| own.rules = usual.rules,
            |own, usual| own.shortages = usual.shortages,
            |own, usual| own.split_bytes = usual.split_bytes,
            |own, usual| (own.slots, own.memory_bytes) = (usual.slots, usual.memory_bytes),
            |own, usual| own.lowers_thresholds = usual.lowers_thresholds,
        ];
        for reset in resets {
            let mut smaller = self.case.clone();
            reset(&mut smaller.settings, Settings::default());
            if smaller.settings != self.case.settings {
                self.accepts(smaller);
            }
        }
    }

    /// Replaces nodes of these rules, or else of all, by the simplest one or by one inside them.
    fn query(&mut self, rules: &[&str]) {
        let mut position = 1;
        loop {
            let statement = self.case.statement.clone();
            let Some(node) = statement.nodes().get(position).copied() else {
                return;
            };
            let mut candidates = Vec::new();
            if rules.is_empty() || rules.contains(&node.rule()) {
                let simplest = Drawer::simplest(node, self.case.features);
                if simplest.script().text().len() < node.script().text().len() {
                    candidates.push(simplest);
                }
                let inner = node.nodes().into_iter().skip(1);
                candidates.extend(
                    inner
                        .filter(|below| below.rule() == node.rule())
                        .take(6)
                        .cloned(),
                );
            }
            let has_shrunk = candidates.iter().any(|candidate| {
                self.accepts(Case {
                    statement: statement.replaced(position, candidate),
                    ..self.case.clone()
                })
            });
            position += usize::from(!has_shrunk);
        }
    }

    fn rows(&mut self) {
        let used = Vec::from_iter(self.case.used_tables().iter().map(|table| table.name));
        for table in 0..self.case.tables.len() {
            if !used.contains(&self.case.tables[table].name) {
                continue;
            }
            // The first row of a text decides its types.
            let first = usize::from(self.case.tables[table].is_text());
            let mut length = self.case.tables[table].rows.len();
            while length > 0 {
                let mut start = first;
                while start < self.case.tables[table].rows.len() {
                    let mut smaller = self.case.clone();
                    let rows = &mut smaller.tables[table].rows;
                    rows.drain(start..rows.len().min(start + length));
                    if !self.accepts(smaller) {
                        start += length;
                    }
                }
                length /= 2;
            }
        }
    }
}
