//! A bucket as one secret of a job opens it.
//!
//! Keys also come from manifests, journals and logs, and a reader may outlive many tokens. So every
//! single call checks the owner and its keys against the secret as it is now, and is sent by the
//! client of that version.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt, StreamExt, TryStreamExt};
use object_store::list::{PaginatedListOptions, PaginatedListResult, PaginatedListStore};
use object_store::multipart::{MultipartStore, PartId};
use object_store::path::Path;
use object_store::{
    CopyOptions, Error, GetOptions, GetResult, ListResult, MultipartId, MultipartUpload,
    ObjectMeta, ObjectStore, PutMultipartOptions, PutOptions, PutPayload, PutResult, Result,
    UploadPart,
};
use parking_lot::Mutex;

use super::clients::{Clients, Store};
use super::error::RemoteError;
use super::location::Location;
use crate::secrets::{JobSecrets, Secret, UrlPrefix};

#[derive(Debug, Clone)]
pub(super) struct SecretStore {
    clients: Arc<Clients>,
    secrets: JobSecrets,
    name: String,
    /// Only its scheme and bucket count.
    bucket: Location,
}

/// The permission for one call, and the client that makes it.
pub(super) struct Call {
    pub(super) store: Store,
    secret: Arc<Secret>,
    secrets: JobSecrets,
}

impl SecretStore {
    pub(super) fn open(
        clients: &Arc<Clients>,
        secrets: &JobSecrets,
        secret: &Arc<Secret>,
        location: &Location,
    ) -> Result<Store, RemoteError> {
        let client = clients.get(location, Some(secret))?;
        let this = Arc::new(Self {
            clients: clients.clone(),
            secrets: secrets.clone(),
            name: secret.name.clone(),
            bucket: location.clone(),
        });
        Ok(Store {
            multipart: Some(this.clone()),
            pages: client.pages.map(|_| this.clone() as _),
            conditions: client.conditions,
            secret: Some(this.clone()),
            ..Store::new(this)
        })
    }

    fn call(&self, opens: impl Fn(&UrlPrefix) -> bool) -> Result<Call, RemoteError> {
        let secret = self.secrets.get(&self.name)?;
        let Location { scheme, bucket, .. } = &self.bucket;
        if !secret.prefixes_in(scheme.name(), bucket).any(opens) {
            let detail = format!("permission denied: {}", secret.scope());
            return Err(RemoteError::Denied { detail });
        }
        Ok(Call {
            store: self.clients.get(&self.bucket, Some(&secret))?,
            secret,
            secrets: self.secrets.clone(),
        })
    }

    fn for_object(&self, path: &Path) -> Result<Call, RemoteError> {
        self.call(|prefix| prefix.opens_object(path))
    }

    fn for_folder(&self, path: Option<&Path>) -> Result<Call, RemoteError> {
        self.call(|prefix| prefix.opens_folder(path.unwrap_or(&Path::default())))
    }

    pub(super) fn opens_only_below(&self, path: &Path) -> bool {
        self.for_object(path).is_err() && self.for_folder(Some(path)).is_ok()
    }

    pub(super) fn for_copy(&self, from: &Path, to: &Path) -> Result<Call, RemoteError> {
        self.for_object(from)?;
        self.for_object(to)
    }
}

impl Call {
    async fn send<T>(&self, request: impl Future<Output = Result<T>>) -> Result<T> {
        request.await.map_err(|error| self.explain(error))
    }

    /// Names the secret in an error, and asks for a retry if its keys have just been replaced.
    fn explain(&self, error: Error) -> Error {
        // Listings look for this one.
        if matches!(error, Error::InvalidPath { .. }) {
            return error;
        }
        let named = |detail| format!("{detail}, with the secret `{}`", self.secret.name);
        Error::from(match RemoteError::from(error) {
            RemoteError::Denied { detail }
            | RemoteError::Refused { detail }
            | RemoteError::WrongSetup { detail }
                if self.secrets.is_outdated(&self.secret) =>
            {
                RemoteError::Temporary {
                    detail: named(detail),
                }
            }
            mut error => {
                if let RemoteError::Denied { detail }
                | RemoteError::Refused { detail }
                | RemoteError::WrongSetup { detail }
                | RemoteError::Temporary { detail } = &mut error
                {
                    *detail = named(std::mem::take(detail));
                }
                error
            }
        })
    }
}

/// Returns the items of a call, or only the reason why it is not made.
fn streamed<T: Send + 'static>(
    call: Result<Call, RemoteError>,
    start: impl FnOnce(&dyn ObjectStore) -> BoxStream<'static, Result<T>>,
) -> BoxStream<'static, Result<T>> {
    match call {
        Ok(call) => start(call.store.objects.as_ref())
            .map_err(move |error| call.explain(error))
            .boxed(),
        Err(error) => stream::iter([Err(error.into())]).boxed(),
    }
}

impl fmt::Display for SecretStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} with the secret {}", self.bucket.bucket, self.name)
    }
}

#[async_trait]
impl ObjectStore for SecretStore {
    async fn put_opts(
        &self,
        path: &Path,
        payload: PutPayload,
        options: PutOptions,
    ) -> Result<PutResult> {
        let call = self.for_object(path)?;
        call.send(call.store.objects.put_opts(path, payload, options))
            .await
    }

    async fn put_multipart_opts(
        &self,
        path: &Path,
        options: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        Ok(Box::new(Upload {
            id: self.create_multipart_opts(path, options).await?,
            store: self.clone(),
            path: path.clone(),
            begun: 0,
            done: Arc::default(),
        }))
    }

    async fn get_opts(&self, path: &Path, options: GetOptions) -> Result<GetResult> {
        let call = self.for_object(path)?;
        call.send(call.store.objects.get_opts(path, options)).await
    }

    fn delete_stream(
        &self,
        paths: BoxStream<'static, Result<Path>>,
    ) -> BoxStream<'static, Result<Path>> {
        let this = self.clone();
        let checked = paths.map(move |path| -> Result<Path> {
            let path = path?;
            this.for_object(&path)?;
            Ok(path)
        });
        streamed(self.call(|_| true), |store| {
            store.delete_stream(checked.boxed())
        })
    }

    fn list(&self, folder: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        streamed(self.for_folder(folder), |store| store.list(folder))
    }

    async fn list_with_delimiter(&self, folder: Option<&Path>) -> Result<ListResult> {
        let call = self.for_folder(folder)?;
        call.send(call.store.objects.list_with_delimiter(folder))
            .await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        let call = self.for_copy(from, to)?;
        call.send(call.store.objects.copy_opts(from, to, options))
            .await
    }
}

#[async_trait]
impl PaginatedListStore for SecretStore {
    async fn list_paginated(
        &self,
        start: Option<&str>,
        options: PaginatedListOptions,
    ) -> Result<PaginatedListResult> {
        // `team` would also list `team2/`, so only the part before the last `/` counts.
        let (folder, _) = start
            .and_then(|start| start.rsplit_once('/'))
            .unwrap_or_default();
        let call = self.for_folder(Some(&Path::parse(folder)?))?;
        let pages = call.store.pages.as_ref().ok_or(RemoteError::Unsupported)?;
        call.send(pages.list_paginated(start, options)).await
    }
}

#[async_trait]
impl MultipartStore for SecretStore {
    async fn create_multipart(&self, path: &Path) -> Result<MultipartId> {
        let call = self.for_object(path)?;
        call.send(call.store.uploads()?.create_multipart(path))
            .await
    }

    async fn put_part(
        &self,
        path: &Path,
        id: &MultipartId,
        index: usize,
        data: PutPayload,
    ) -> Result<PartId> {
        let call = self.for_object(path)?;
        call.send(call.store.uploads()?.put_part(path, id, index, data))
            .await
    }

    async fn complete_multipart(
        &self,
        path: &Path,
        id: &MultipartId,
        parts: Vec<PartId>,
    ) -> Result<PutResult> {
        let call = self.for_object(path)?;
        call.send(call.store.uploads()?.complete_multipart(path, id, parts))
            .await
    }

    async fn abort_multipart(&self, path: &Path, id: &MultipartId) -> Result<()> {
        let call = self.for_object(path)?;
        call.send(call.store.uploads()?.abort_multipart(path, id))
            .await
    }
}

/// An upload in pieces. That of the library would keep the keys with which it began.
#[derive(Debug)]
struct Upload {
    store: SecretStore,
    path: Path,
    id: MultipartId,
    begun: usize,
    done: Arc<Mutex<BTreeMap<usize, PartId>>>,
}

#[async_trait]
impl MultipartUpload for Upload {
    fn put_part(&mut self, data: PutPayload) -> UploadPart {
        let (store, path, id) = (self.store.clone(), self.path.clone(), self.id.clone());
        let (index, done) = (self.begun, self.done.clone());
        self.begun += 1;
        async move {
            let part = store.put_part(&path, &id, index, data).await?;
            done.lock().insert(index, part);
            Ok(())
        }
        .boxed()
    }

    async fn complete(&mut self) -> Result<PutResult> {
        let parts: Vec<PartId> = self.done.lock().values().cloned().collect();
        if parts.len() < self.begun {
            let detail = "a piece of the upload is missing".to_owned();
            return Err(RemoteError::Temporary { detail }.into());
        }
        self.store
            .complete_multipart(&self.path, &self.id, parts)
            .await
    }

    async fn abort(&mut self) -> Result<()> {
        self.store.abort_multipart(&self.path, &self.id).await
    }
}
