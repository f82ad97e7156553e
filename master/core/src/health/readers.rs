//! Which worker has listed each place lately. If several workers lack a mount, that one is the best
//! to ask for a second opinion.

use std::collections::BTreeMap;

use vivat_shared::ids::WorkerId;
use vivat_shared::job::JobSpec;

/// Places that are remembered. Any one gives way to a new one, because this is only a hint.
const PLACES_MAX: usize = 256;

/// The last reader of each place.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LastReaders(BTreeMap<String, WorkerId>);

impl LastReaders {
    /// Returns the worker that has last read where a job's first input is.
    pub(crate) fn get(&self, spec: &JobSpec) -> Option<WorkerId> {
        self.0.get(place(spec)?).copied()
    }

    pub(super) fn note(&mut self, spec: &JobSpec, worker: WorkerId) {
        let Some(place) = place(spec) else {
            return;
        };
        if self.0.len() >= PLACES_MAX && !self.0.contains_key(place) {
            self.0.pop_first();
        }
        self.0.insert(place.to_owned(), worker);
    }
}

/// Returns the folder or the prefix of the first input that is no dataset.
fn place(spec: &JobSpec) -> Option<&str> {
    let input = spec.inputs.iter().find(|input| input.dataset().is_none())?;
    let (folder, _name) = input.path.rsplit_once('/')?;
    Some(folder)
}
