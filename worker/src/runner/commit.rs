//! Commits the output of a job, which makes it visible.
//!
//! Usually reduces write their parts to the staging directory, and the commit only renames them. A
//! step with a close writes its parts to datasets instead. Then the commit first copies the last
//! round's parts out of their blocks, under the names that the reduces would have used.

use std::io;
use std::sync::Arc;

use vivat_files::sink::{CommitOrder, Origins, OutputPaths, commit};
use vivat_shared::attempt::{CommittedPart, Outcome, OutputIdentity};
use vivat_shared::dataset::LocatedBlock;
use vivat_shared::ids::{AttemptId, TaskId, TaskKind};
use vivat_shared::job::OutputLocation;
use vivat_shared::stage::part_suffix;

use super::map_only::keeps_records;
use super::part::PartFile;
use super::{Fault, Runner, remote_files};
use crate::held::Grant;

/// The parts of a job's output, and the blocks of each. `blocks` is empty if the reduces wrote the
/// parts to the output location themselves.
#[derive(Clone, Copy)]
pub(super) struct OutputParts<'c> {
    pub(super) parts: &'c [CommittedPart],
    pub(super) blocks: &'c [Vec<LocatedBlock>],
}

impl Runner {
    pub(super) fn commit(
        &self,
        grant: &Arc<Grant>,
        output: OutputParts<'_>,
        replaces: Option<&OutputIdentity>,
    ) -> Result<Outcome, Fault> {
        match grant.spec.steps.iter().any(keeps_records) {
            true => self.commit_with_records(grant, output, replaces),
            false => self.commit_as(grant, output, replaces, &Origins::default()),
        }
    }

    pub(super) fn commit_as(
        &self,
        grant: &Arc<Grant>,
        output: OutputParts<'_>,
        replaces: Option<&OutputIdentity>,
        origins: &Origins,
    ) -> Result<Outcome, Fault> {
        if let OutputLocation::Objects { url } = &grant.spec.output {
            self.copy_to_objects(grant, url, output)?;
            let committed = self
                .objects(grant, url)?
                .commit(output.parts, replaces, origins);
            committed.map_err(|cause| remote_files::unless_stopped(grant, cause))?;
            return Ok(Outcome::Committed);
        }
        let mut paths = self.output(grant)?;
        if origins.spec.is_some() {
            // Each attempt links the files anew, so none sees what another has left.
            paths
                .staging
                .push(format!("commit-{}", grant.attempt.number));
        }
        let order = CommitOrder {
            origins,
            paths: &paths,
            cluster: grant.cluster,
            job: grant.attempt.job(),
            parts: output.parts,
            suffix: part_suffix(&grant.spec),
            replaces,
        };
        // If the output is visible already, nothing needs to be copied.
        if !output.blocks.is_empty() && !order.is_done() {
            self.copy_to_staging(grant, &paths, output)?;
        }
        commit(&order)?;
        Ok(Outcome::Committed)
    }

    /// Copies the parts of the last round to the staging directory, under the names of the attempts
    /// that wrote them. Another commit attempt may do the same at the same time: each writes files
    /// of its own and renames them when they are complete.
    fn copy_to_staging(
        &self,
        grant: &Arc<Grant>,
        paths: &OutputPaths,
        output: OutputParts<'_>,
    ) -> Result<(), Fault> {
        paths.create_staging()?;
        for ((partition, part), blocks) in (0_u32..).zip(output.parts).zip(output.blocks) {
            let named = paths.attempt_file(writer(grant, partition, part));
            let copy = named.with_added_extension(format!("copy-{}", grant.attempt.number));
            let file = PartFile::create(&copy, paths, self.dir.threads());
            let mut file = file.map_err(|e| paths.cause(&e))?;
            let failed = |error: &io::Error| paths.cause(error);
            self.copy_part(grant, part.output, blocks, &mut file, &failed)?;
            file.sync(paths)
                .and_then(|()| std::fs::rename(&copy, &named))
                .map_err(|error| paths.cause(&error))?;
        }
        Ok(paths.sync_staging().map_err(|error| paths.cause(&error))?)
    }
}

/// Returns the reduce attempt that wrote the part.
pub(super) fn writer(grant: &Grant, partition: u32, part: &CommittedPart) -> AttemptId {
    AttemptId {
        task: TaskId {
            round: grant.attempt.task.round,
            kind: TaskKind::Reduce,
            index: partition,
        },
        number: part.attempt,
    }
}
