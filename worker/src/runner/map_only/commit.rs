//! Commits a result whose manifest has the records of its inputs.

use std::collections::BTreeMap;
use std::sync::Arc;

use vivat_files::results::{Journal, ResultStore, is_journal, job_key, journal_key};
use vivat_files::sink::{Manifest, Origins};
use vivat_shared::attempt::{CommittedPart, Outcome, OutputIdentity};
use vivat_shared::cause::FailureCause;
use vivat_shared::job::OutputLocation;
use vivat_shared::task_settings::writes_files;

use crate::held::Grant;
use crate::runner::commit::{OutputParts, writer};
use crate::runner::{Fault, Runner};

impl Runner {
    pub(in crate::runner) fn commit_with_records(
        &self,
        grant: &Arc<Grant>,
        mut output: OutputParts<'_>,
        replaces: Option<&OutputIdentity>,
    ) -> Result<Outcome, Fault> {
        let mut origins = Origins::default();
        let Some(store) = self.result_store(grant)? else {
            return self.commit_as(grant, output, replaces, &origins);
        };
        if writes_files(&grant.spec) {
            origins.spec = Some(grant.spec.clone());
            match accepted(store.as_ref(), grant, std::mem::take(&mut output.parts)) {
                Ok(journal) => origins.journal = journal,
                // The attempt that has committed has also deleted the journals.
                Err(_) if self.is_committed(grant)? => {}
                Err(cause) => return Err(cause.into()),
            }
        }
        origins
            .journal
            .inputs
            .extend(failed(store.as_ref(), grant)?.inputs);
        origins.journal.settle()?;
        let outcome = self.commit_as(grant, output, replaces, &origins)?;
        if let Err(error) = store.clear_pending() {
            tracing::warn!(attempt = %grant.attempt, error = %error, "cannot delete pending files");
        }
        Ok(outcome)
    }

    fn is_committed(&self, grant: &Grant) -> Result<bool, Fault> {
        if let OutputLocation::Objects { url } = &grant.spec.output {
            return Ok(self.objects(grant, url)?.is_done()?);
        }
        let manifest = Manifest::read(&self.output(grant)?.target);
        Ok(manifest.is_ok_and(|it| it.is_of(grant.cluster, grant.attempt.job())))
    }
}

/// Joins the journals of the accepted attempts.
fn accepted(
    store: &dyn ResultStore,
    grant: &Grant,
    parts: &[CommittedPart],
) -> Result<Journal, FailureCause> {
    let mut all = Journal::default();
    for (task, part) in (0..).zip(parts) {
        let key = journal_key(grant.cluster, writer(grant, task, part));
        let journal = Journal::decode(&store.read(&key)?);
        if journal.inputs.len() as u64 != part.output.records {
            return Err(FailureCause::OutputUnwritable {
                path: grant.spec.output.display(grant.attempt.job()),
                detail: format!("{key} is missing or damaged; did another job write this output?"),
            });
        }
        all.inputs.extend(journal.inputs);
    }
    Ok(all)
}

/// Returns the failed inputs of a first step that has written parts. The commit is not told which
/// attempts of an earlier step were accepted, so it takes the last one of each task that ended.
fn failed(store: &dyn ResultStore, grant: &Grant) -> Result<Journal, FailureCause> {
    let mut all = Journal::default();
    if writes_files(&grant.spec) && grant.spec.steps.len() == 1 {
        return Ok(all);
    }
    let first_step = job_key(grant.cluster, grant.attempt.job()) + "00.";
    let keys = store.list(false)?.into_keys();
    let mut keys: Vec<_> = keys
        .filter(|it| it.starts_with(&first_step) && is_journal(it))
        .collect();
    keys.sort();
    let by_task = keys
        .iter()
        .map(|key| (key.rsplit_once('-').map(|it| it.0), key));
    for key in by_task.collect::<BTreeMap<_, _>>().into_values() {
        all.inputs.extend(Journal::decode(&store.read(key)?).inputs);
    }
    Ok(all)
}
