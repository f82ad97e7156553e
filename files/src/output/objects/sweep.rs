//! Deletes objects that no result needs. What the store keeps fails no commit: the manifest lists
//! it, the command exits with 8, and the next commit tries again.

use std::collections::BTreeMap;
use std::io;
use std::sync::OnceLock;

use futures_util::{StreamExt, TryStreamExt, stream};
use object_store::ObjectMeta;
use vivat_shared::details::UndeletedFiles;
use vivat_shared::shown::shown;

use super::{CALLS_AT_ONCE, MANIFEST_BYTES_MAX, Objects, stamp};
use crate::output::faults::step;
use crate::output::manifest::Manifest;
use crate::output::store::Listing;
use crate::output::tag::{part_tag, pending_tag};
use crate::remote::{RemoteError, RemoteObject, retry_for};
use crate::results::{MANIFEST, SUCCESS};

impl Objects {
    /// Deletes as many objects as it can. Returns the others, each with the reason.
    async fn try_delete(&self, keys: Vec<String>) -> io::Result<BTreeMap<String, RemoteError>> {
        // A store that is down would cost all retries for each key.
        let outage: &OnceLock<RemoteError> = &OnceLock::new();
        stream::iter(keys)
            .map(|key| async move {
                step("object-delete")?;
                let error = match outage.get() {
                    Some(error) => Some(error.clone()),
                    None => self.object(&key)?.delete().await.err(),
                };
                if let Some(error @ RemoteError::Temporary { .. }) = &error {
                    outage.get_or_init(|| error.clone());
                }
                Ok(error.map(|error| (key, error)))
            })
            .buffer_unordered(CALLS_AT_ONCE)
            .try_filter_map(|kept| async { io::Result::Ok(kept) })
            .try_collect()
            .await
    }

    /// Deletes as many objects as it can, and returns an error if one stays.
    pub(super) async fn delete_all(&self, keys: Vec<String>) -> io::Result<()> {
        match self.try_delete(keys).await?.pop_first() {
            Some((key, error)) => Err(io::Error::other(format!(
                "cannot delete `{}`: {error}",
                shown(&key)
            ))),
            None => Ok(()),
        }
    }

    /// Deletes `_SUCCESS`, before a commit changes objects. Credentials that can only add objects
    /// still write a result. But an outage must not let files be replaced under that marker.
    pub(super) async fn withdraw_success(&self, manifest: &Manifest) -> io::Result<()> {
        let kept = self.try_delete(vec![SUCCESS.to_owned()]).await?.pop_first();
        if let Some((_, error @ RemoteError::Temporary { .. })) = kept
            && manifest.replaced.is_some()
            && manifest.named_files().any(|file| file.at.is_some())
        {
            return Err(io::Error::other(format!(
                "cannot delete `{SUCCESS}`: {error}"
            )));
        }
        Ok(())
    }

    /// Deletes what a commit has replaced, and notes in its manifest what stays.
    pub(super) async fn sweep(
        &self,
        manifest: &mut Manifest,
        garbage: Vec<String>,
        listing: &Listing,
    ) -> io::Result<()> {
        let mut kept = self.try_delete(garbage).await?;
        if let Some((key, error)) = kept.first_key_value() {
            tracing::warn!(output = self.display, key, error = %error, "cannot delete");
        }

        // No reader takes a pending file for a result.
        kept.retain(|key, _| pending_tag(key).is_none() && listing.contains_key(key));
        *self.undeleted.lock() = kept.first_key_value().map(|(key, error)| UndeletedFiles {
            count: kept.len() as u64,
            first: key.clone(),
            reason: error.to_string(),
            are_visible: true,
        });
        // The name of a part tells that it is a leftover.
        manifest.undeleted = kept
            .into_keys()
            .filter(|key| part_tag(key).is_none())
            .filter_map(|key| listing[&key].stamp.clone().map(|stamp| (key, stamp)))
            .collect();
        Ok(())
    }
}

/// Takes the files that the results in these folders could not delete out of a listing.
pub(crate) async fn skip_undeleted(
    found: &mut Vec<ObjectMeta>,
    folders: Vec<RemoteObject>,
) -> Result<(), RemoteError> {
    let undeleted: Vec<_> = stream::iter(folders)
        .map(undeleted_in)
        .buffer_unordered(CALLS_AT_ONCE)
        .try_concat()
        .await?;
    let stamps = BTreeMap::from_iter(undeleted);
    found.retain(|object| {
        let recorded = stamps.get(object.location.as_ref());
        recorded.is_none() || recorded != stamp(object.e_tag.clone()).as_ref()
    });
    Ok(())
}

/// Returns the whole keys and the stamps of the files that a result could not delete.
async fn undeleted_in(folder: RemoteObject) -> Result<Vec<(String, String)>, RemoteError> {
    let object = folder.below(MANIFEST);
    let manifest = match retry_for(|| object.read(MANIFEST_BYTES_MAX)).await {
        Ok((json, _)) => Manifest::decode(&json).unwrap_or_default(),
        Err(error @ RemoteError::Temporary { .. }) => return Err(error),
        // It may be another program's, which the reader has no right to read.
        Err(_) => return Ok(Vec::new()),
    };
    let prefix = object.path.as_ref().trim_end_matches(MANIFEST);
    Ok(manifest
        .undeleted
        .into_iter()
        .map(|(name, stamp)| (format!("{prefix}{name}"), stamp))
        .collect())
}
