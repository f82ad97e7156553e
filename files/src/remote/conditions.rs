//! Finds out which conditions of a put a store honours, and puts objects accordingly.
//!
//! Many stores only resemble S3. They refuse a condition, ignore it, or want entity tags in another
//! form. No answer tells which, so an empty object is written, with conditions that hold and with
//! some that do not.

use std::sync::Arc;
use std::time::Duration;

use object_store::path::Path;
use object_store::{ObjectStoreExt, PutMode, PutPayload, UpdateVersion};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::error::RemoteError;
use super::location::Scheme;
use super::object::{RemoteObject, soon, upload};
use super::tries::retry_for;

/// A worker may outlive an upgrade of its store.
const KNOWN_FOR: Duration = Duration::from_mins(10);
const WRONG_TAG: &str = "\"00000000000000000000000000000000\"";

/// What the last probe of a bucket has found, and when.
pub(super) type KnownConditions = Arc<Mutex<Option<(Conditions, Instant)>>>;

/// The conditions that a store honours.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Conditions {
    /// `If-None-Match: *` keeps a put from replacing an object.
    pub guards_creation: bool,
    /// How `If-Match` takes a tag, or `None` if it does not work.
    tag_form: Option<TagForm>,
}

impl Conditions {
    const ALL: Self = Self {
        guards_creation: true,
        tag_form: Some(TagForm::AsSent),
    };

    /// Returns true if only one of two rival puts can succeed.
    pub(crate) fn guards_all(self) -> bool {
        self.guards_creation && self.tag_form.is_some()
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum TagForm {
    AsSent,
    /// Some releases of Ceph send quotes, but compare without them.
    Bare,
}

impl TagForm {
    fn mode(self, mut version: UpdateVersion) -> PutMode {
        if self == Self::Bare {
            version.e_tag = bare_tag(&version).map(str::to_owned);
        }
        PutMode::Update(version)
    }
}

fn bare_tag(version: &UpdateVersion) -> Option<&str> {
    Some(version.e_tag.as_ref()?.trim_matches('"'))
}

/// How a store has answered a put of the probe.
#[derive(Debug, PartialEq, Eq)]
enum Reply {
    Written,
    ConditionFailed,
    NotUnderstood,
    /// The credentials may create objects, but not replace them.
    Denied,
}

impl Reply {
    fn has_kept_object(&self) -> bool {
        matches!(self, Self::ConditionFailed | Self::Denied)
    }
}

impl RemoteObject {
    /// Writes the object if the condition of `mode` holds, and then returns its version. A
    /// condition that the store lacks is checked by a request before, which leaves a gap.
    pub(crate) async fn put_if(
        &self,
        payload: PutPayload,
        mode: PutMode,
        conditions: Conditions,
    ) -> Result<Option<UpdateVersion>, RemoteError> {
        let mode = match (mode, conditions.tag_form) {
            (PutMode::Create, _) if !conditions.guards_creation => {
                if self.version().await?.is_some() {
                    return Ok(None);
                }
                PutMode::Overwrite
            }
            (PutMode::Update(expected), Some(form)) => form.mode(expected),
            (PutMode::Update(expected), None) => {
                let found = self.version().await?;
                if found.is_none_or(|found| bare_tag(&found) != bare_tag(&expected)) {
                    return Ok(None);
                }
                PutMode::Overwrite
            }
            (mode @ (PutMode::Create | PutMode::Overwrite), _) => mode,
        };
        match self.put(payload, mode).await {
            Err(RemoteError::Taken) => Ok(None),
            written => written.map(Some),
        }
    }

    /// Writes the object with one request. It retries.
    pub(crate) async fn put(
        &self,
        payload: PutPayload,
        mode: PutMode,
    ) -> Result<UpdateVersion, RemoteError> {
        let objects = &self.store.objects;
        let written = retry_for(|| {
            let put = objects.put_opts(&self.path, payload.clone(), mode.clone().into());
            upload(payload.content_length(), put)
        });
        Ok(written.await?.into())
    }

    /// Deletes the object, if it exists. It retries.
    pub(crate) async fn delete(&self) -> Result<(), RemoteError> {
        match retry_for(|| soon(self.store.objects.delete(&self.path))).await {
            Err(RemoteError::NotFound) => Ok(()),
            deleted => deleted,
        }
    }

    async fn version(&self) -> Result<Option<UpdateVersion>, RemoteError> {
        match retry_for(|| soon(self.store.objects.head(&self.path))).await {
            Ok(found) => Ok(Some(UpdateVersion {
                e_tag: found.e_tag,
                version: found.version,
            })),
            Err(RemoteError::NotFound) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Returns what the bucket honours. Unless that is known, it writes and deletes objects whose
    /// keys begin with this one.
    pub(crate) async fn conditions(&self) -> Result<Conditions, RemoteError> {
        if self.scheme != Scheme::S3 {
            return Ok(Conditions::ALL);
        }
        let known = *self.store.conditions.lock();
        if let Some((conditions, _)) = known.filter(|(_, since)| since.elapsed() < KNOWN_FOR) {
            return Ok(conditions);
        }

        let mut found = self.probe().await?;
        // A rival's commit may have swept the object halfway, which looks like a lack.
        if !found.guards_all() {
            let again = self.probe().await?;
            found.guards_creation |= again.guards_creation;
            found.tag_form = found.tag_form.or(again.tag_form);
        }
        *self.store.conditions.lock() = Some((found, Instant::now()));
        Ok(found)
    }

    async fn probe(&self) -> Result<Conditions, RemoteError> {
        let key = format!("{}-{:016x}", self.path, rand::random::<u64>());
        let path = Path::parse(key).map_err(object_store::Error::from)?;
        let object = Self {
            path,
            ..self.clone()
        };

        let (takes_creation, version) = match object.put(PutPayload::new(), PutMode::Create).await {
            Ok(version) => (true, Some(version)),
            // The answer to an earlier try may have been lost.
            Err(RemoteError::Taken) => {
                let version = object.version().await?;
                (version.is_some(), version)
            }
            Err(RemoteError::Unsupported | RemoteError::Refused { .. }) => (false, None),
            Err(error) => return Err(error),
        };
        let version = match version {
            Some(version) => version,
            None => object.put(PutPayload::new(), PutMode::Overwrite).await?,
        };

        let tag_form = object.probe_tag_form(version).await?;
        let guards_creation =
            takes_creation && object.try_put(PutMode::Create).await?.has_kept_object();
        if let Err(error) = object.delete().await {
            tracing::debug!(error = %error, "cannot delete a probe");
        }
        Ok(Conditions {
            guards_creation,
            tag_form,
        })
    }

    /// Returns the form in which the store takes the right tag, and refuses a wrong one.
    async fn probe_tag_form(&self, right: UpdateVersion) -> Result<Option<TagForm>, RemoteError> {
        for form in [TagForm::AsSent, TagForm::Bare] {
            if let Reply::Written | Reply::Denied = self.try_put(form.mode(right.clone())).await? {
                let wrong = UpdateVersion {
                    e_tag: Some(WRONG_TAG.to_owned()),
                    version: None,
                };
                let reply = self.try_put(form.mode(wrong)).await?;
                return Ok(reply.has_kept_object().then_some(form));
            }
        }
        Ok(None)
    }

    async fn try_put(&self, mode: PutMode) -> Result<Reply, RemoteError> {
        match self.put(PutPayload::new(), mode).await {
            Ok(_) => Ok(Reply::Written),
            Err(RemoteError::Taken) => Ok(Reply::ConditionFailed),
            Err(RemoteError::Unsupported | RemoteError::Refused { .. }) => Ok(Reply::NotUnderstood),
            Err(RemoteError::Denied { .. }) => Ok(Reply::Denied),
            Err(error) => Err(error),
        }
    }
}
