//! Commits an output of objects.
//!
//! The commit point is a conditional put of the manifest. All accepted parts are checked before it,
//! and all steps after it are idempotent. So if a commit dies at any point, it is simply run again.

use object_store::{ObjectMeta, PutMode, PutOptions, PutPayload, UpdateVersion};
use vivat_failpoint::point;
use vivat_shared::attempt::{CommittedPart, OutputIdentity};
use vivat_shared::cause::FailureCause;

use super::{Manifest, ObjectOutput, SUCCESS, identity};
use crate::remote::{RemoteError, RemoteObject, retry_for, soon};
use crate::sink::Origins;
use crate::sink::manifest::MANIFEST;

/// Maximum number of tries when another writer changes the manifest between our read and our put.
const RACES_MAX: u32 = 4;

/// Why a step failed.
enum StepError {
    Remote(RemoteError),
    Cause(FailureCause),
}

impl From<RemoteError> for StepError {
    fn from(error: RemoteError) -> Self {
        Self::Remote(error)
    }
}

impl ObjectOutput {
    /// Makes the output visible, or finds that it is visible already.
    pub fn commit(
        &self,
        parts: &[CommittedPart],
        replaces: Option<&OutputIdentity>,
        origins: &Origins,
    ) -> Result<(), FailureCause> {
        let failed = |error| match error {
            StepError::Remote(error) => self.cause(&error),
            StepError::Cause(cause) => cause,
        };
        self.wait(self.run(parts, replaces, origins))?
            .map_err(failed)
    }

    async fn run(
        &self,
        parts: &[CommittedPart],
        replaces: Option<&OutputIdentity>,
        origins: &Origins,
    ) -> Result<(), StepError> {
        self.strike("commit-begin")?;
        self.check_parts(parts).await?;
        let manifest = self.name_winners(parts, replaces, origins).await?;
        self.strike("manifest-put")?;
        self.copy_files(&origins.journal).await?;
        self.mark_success().await?;
        self.strike("success-put")?;
        // The output is complete, so it is not a failure if objects cannot be deleted.
        let replaced = manifest.replaced().map(str::to_owned);
        for tag in std::iter::once(self.tag()).chain(replaced) {
            if let Err(error) = self.delete_all_but(&tag, Some(&manifest)).await {
                tracing::warn!(
                    output = self.display,
                    error = %error,
                    "cannot delete objects of attempts that were not accepted"
                );
            }
        }
        Ok(())
    }

    fn strike(&self, name: &'static str) -> Result<(), StepError> {
        point(name).map_err(|error| {
            StepError::Cause(FailureCause::OutputUnwritable {
                path: self.display.clone(),
                detail: error.to_string(),
            })
        })
    }

    async fn check_parts(&self, parts: &[CommittedPart]) -> Result<(), StepError> {
        for (partition, part) in (0_u32..).zip(parts) {
            let key = self.key(partition, part.attempt);
            let object = self.object(&key)?;
            let detail = match retry_for(|| object.look()).await {
                Ok((found, _)) if found.bytes == part.output.bytes => continue,
                Ok((found, _)) => format!(
                    "{key} has {} bytes, but {} were reported",
                    found.bytes, part.output.bytes
                ),
                Err(RemoteError::NotFound) => format!("{key} is missing"),
                Err(error) => return Err(error.into()),
            };
            return Err(StepError::Cause(FailureCause::OutputUnwritable {
                path: self.display.clone(),
                detail,
            }));
        }
        Ok(())
    }

    /// Writes the manifest, unless this job's manifest is there already.
    async fn name_winners(
        &self,
        parts: &[CommittedPart],
        replaces: Option<&OutputIdentity>,
        origins: &Origins,
    ) -> Result<Manifest, StepError> {
        let keys = (0_u32..).zip(parts);
        let keys: Vec<String> = keys
            .map(|(index, part)| self.key(index, part.attempt))
            .collect();
        let ours = Manifest::new(self.cluster, self.job, parts, &self.suffix);
        for _ in 0..RACES_MAX {
            let (manifest, mode) = match self.manifest().await? {
                Some((found, _)) if found.is_of(self.cluster, self.job) => return Ok(found),
                Some((found, meta)) if replaces == Some(&identity(&found)) => {
                    if found.files.is_some() || origins.spec.is_some() {
                        self.delete_dropped(&origins.journal).await?;
                    }
                    let manifest = ours.clone().of_objects(keys.clone(), Some(found.tag()));
                    (manifest, PutMode::Update(version(&meta)))
                }
                Some(_) => break,
                None => (ours.clone().of_objects(keys.clone(), None), PutMode::Create),
            };
            let json = manifest
                .to_json_with(origins)
                .map_err(|error| RemoteError::Refused {
                    detail: error.to_string(),
                })?;
            match put(&self.object(MANIFEST)?, json, mode).await {
                Ok(()) => return Ok(manifest),
                // Another job wrote it, or this one did and the answer was lost.
                Err(RemoteError::Taken) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Err(StepError::Cause(FailureCause::OutputExists {
            path: self.display.clone(),
        }))
    }

    async fn mark_success(&self) -> Result<(), StepError> {
        match put(&self.object(SUCCESS)?, Vec::new(), PutMode::Create).await {
            Ok(()) | Err(RemoteError::Taken) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}

fn version(meta: &ObjectMeta) -> UpdateVersion {
    UpdateVersion {
        e_tag: meta.e_tag.clone(),
        version: meta.version.clone(),
    }
}

/// Writes a small object with a conditional put. Falls back to a plain put if the store has no
/// conditional one. Then only the earlier read of the manifest guards against a competing job.
async fn put(object: &RemoteObject, bytes: Vec<u8>, mode: PutMode) -> Result<(), RemoteError> {
    let payload = PutPayload::from(bytes);
    let put = |mode: PutMode| async {
        let options = PutOptions::from(mode);
        let put = object
            .store
            .objects
            .put_opts(&object.path, payload.clone(), options);
        soon(put).await.map(|_| ())
    };
    match retry_for(|| put(mode.clone())).await {
        Err(RemoteError::Unsupported) => retry_for(|| put(PutMode::Overwrite)).await,
        ended => ended,
    }
}
