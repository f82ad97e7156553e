//! Lists objects, some of which may have names that the library rejects.
//!
//! Stores accept any name, such as `logs//a` and `logs/./a`. The library rejects a whole page of a
//! listing if it contains such a name, so one object could make a prefix unreadable. To prevent
//! that, a page that fails is requested again in smaller and smaller parts, until the bad name is
//! alone and can be skipped.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::TryStreamExt;
use object_store::list::{PaginatedListOptions, PaginatedListResult, PaginatedListStore};
use object_store::path::{Error as PathError, Path};
use object_store::{ObjectMeta, ObjectStore};

use super::clients::Store;
use super::error::RemoteError;
use super::object::soon;
use super::tries::Call;

/// The largest page that stores return.
const PAGE_KEYS: usize = 1_000;
/// Maximum number of bad names to skip in one listing. Each takes about twenty calls.
const ODD_KEYS_MAX: usize = 1_000;
/// Appended to a prefix, this sorts after every name with that prefix.
const BEHIND: char = char::MAX;

impl Store {
    /// Lists the objects below a prefix, at any depth or directly below it. Stops early once it has
    /// found more than `most` objects. Also returns the bad names that it has skipped.
    pub async fn list(
        &self,
        below: &Path,
        is_deep: bool,
        most: usize,
    ) -> Result<(Vec<ObjectMeta>, Vec<String>), RemoteError> {
        match &self.pages {
            // Each page has its own timeout.
            Some(pages) => around_odd_keys(pages, below, None, is_deep, most).await,
            None if is_deep => Ok((
                everything(self.objects.as_ref(), below, most).await?,
                Vec::new(),
            )),
            None => {
                let mut listed = soon(self.objects.list_with_delimiter(Some(below))).await?;
                // In Azure, Hadoop keeps an empty blob with the name of each folder.
                let folders: BTreeSet<&Path> = listed.common_prefixes.iter().collect();
                listed
                    .objects
                    .retain(|object| object.size > 0 || !folders.contains(&object.location));
                Ok((listed.objects, Vec::new()))
            }
        }
    }

    /// Lists the objects directly below a prefix. Those up to `start` are left out if the store
    /// can do that.
    pub async fn list_after(
        &self,
        below: &Path,
        start: Option<&Path>,
        most: usize,
    ) -> Result<Vec<ObjectMeta>, RemoteError> {
        if let (Some(pages), Some(_)) = (&self.pages, start) {
            match around_odd_keys(pages, below, start, false, most).await {
                Ok((found, _)) => return Ok(found),
                Err(error) if Call::is_put_off() => return Err(error),
                // Some stores refuse a start, each with another error.
                Err(_) => {}
            }
        }
        Ok(self.list(below, false, most).await?.0)
    }
}

async fn everything(
    store: &dyn ObjectStore,
    below: &Path,
    most: usize,
) -> Result<Vec<ObjectMeta>, RemoteError> {
    let mut listed = store.list(Some(below));
    let mut found = Vec::new();
    // One object over the limit is enough to show that there are too many.
    while found.len() <= most
        && let Some(object) = soon(listed.try_next()).await?
    {
        found.push(object);
    }
    Ok(found)
}

async fn around_odd_keys(
    pages: &Arc<dyn PaginatedListStore>,
    below: &Path,
    start: Option<&Path>,
    is_deep: bool,
    most: usize,
) -> Result<(Vec<ObjectMeta>, Vec<String>), RemoteError> {
    let prefix = match below.as_ref() {
        "" => String::new(),
        below => format!("{below}/"),
    };
    let mut options = PaginatedListOptions {
        delimiter: (!is_deep).then_some("/".into()),
        max_keys: Some(PAGE_KEYS),
        offset: start.map(Path::to_string),
        ..PaginatedListOptions::default()
    };
    let mut found = Vec::new();
    let mut odd_keys = Vec::new();
    while found.len() <= most && odd_keys.len() < ODD_KEYS_MAX {
        let keys = options.max_keys.unwrap_or(PAGE_KEYS);
        match page(pages.as_ref(), &prefix, options.clone()).await? {
            Ok(page) => {
                found.extend(page.result.objects);
                if page.page_token.is_none() {
                    return Ok((found, odd_keys));
                }
                options.page_token = page.page_token;
                options.max_keys = Some((keys * 2).min(PAGE_KEYS));
            }
            Err(_) if keys > 1 => options.max_keys = Some(keys / 2),
            Err(mut odd) => {
                odd_keys.push(odd.clone());
                tracing::warn!(key = odd, "an object whose name cannot be read is left out");
                // It is a folder without a name: skip everything in it.
                if odd.ends_with('/') && !is_deep {
                    odd.push(BEHIND);
                }
                options.page_token = None;
                options.offset = Some(odd);
            }
        }
    }
    if odd_keys.len() == ODD_KEYS_MAX {
        let detail = format!("{ODD_KEYS_MAX} names below it contain an empty part, `.` or `..`");
        return Err(RemoteError::Refused { detail });
    }
    Ok((found, odd_keys))
}

/// Returns a page, or the bad name on it.
async fn page(
    pages: &dyn PaginatedListStore,
    prefix: &str,
    options: PaginatedListOptions,
) -> Result<Result<PaginatedListResult, String>, RemoteError> {
    let prefix = (!prefix.is_empty()).then_some(prefix);
    let asked = async {
        match pages.list_paginated(prefix, options).await {
            Err(object_store::Error::InvalidPath { source }) => match source {
                PathError::EmptySegment { path } | PathError::BadSegment { path, .. } => {
                    Ok(Err(path))
                }
                source => Err(object_store::Error::InvalidPath { source }),
            },
            answer => answer.map(Ok),
        }
    };
    soon(asked).await
}
