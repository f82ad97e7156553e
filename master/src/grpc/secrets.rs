//! Tells callers the names of the workers' secrets. Only admins learn of other owners' secrets.

use vivat_core::State;
use vivat_proto::v1;
use vivat_shared::caller::Caller;

/// Returns the names that a caller may know.
pub(super) fn visible_to(state: &State, caller: &Caller) -> Vec<v1::WorkerSecrets> {
    let mut groups = Vec::new();
    for (list, workers) in state.workers_by_secrets() {
        let mut group = v1::WorkerSecrets::default();
        for (name, owners) in &list.0 {
            if owners.admits(caller.owner()) {
                group.usable.push(name.clone());
            } else if caller.is_admin() {
                group.others.push(name.clone());
            }
        }
        if !group.usable.is_empty() || !group.others.is_empty() {
            group.workers = workers.iter().map(|worker| worker.id.0).collect();
            groups.push(group);
        }
    }
    groups
}
