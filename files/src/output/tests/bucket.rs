//! An object store in memory that refuses what a test tells it to, and counts uploads in pieces.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use async_trait::async_trait;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt, TryStreamExt};
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::{
    CopyOptions, Error, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta,
    ObjectStore, PutMode, PutMultipartOptions, PutOptions, PutPayload, PutResult, Result,
    UploadPart,
};
use parking_lot::Mutex;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Request {
    Put,
    Copy,
    Delete,
}

/// What a store does with the conditions of a put.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Dialect {
    #[default]
    Amazon,
    /// It takes entity tags only without quotes.
    BareTags,
    /// It answers with 501.
    Refusing,
    Ignoring,
    /// It honours `If-None-Match`, and answers `If-Match` with 501.
    OnlyCreation,
}

impl Dialect {
    pub const ALL: [Self; 5] = [
        Self::Amazon,
        Self::BareTags,
        Self::Refusing,
        Self::Ignoring,
        Self::OnlyCreation,
    ];

    /// Returns the condition that the store applies.
    fn apply(self, mode: PutMode) -> Result<PutMode> {
        match (self, mode) {
            (Self::Ignoring, _) => Ok(PutMode::Overwrite),
            (Self::Refusing, PutMode::Create)
            | (Self::Refusing | Self::OnlyCreation, PutMode::Update(_)) => Err(Error::Generic {
                store: "S3",
                source: "status code: 501 Not Implemented".into(),
            }),
            (Self::BareTags, PutMode::Update(mut version)) => {
                version.e_tag = version.e_tag.map(|tag| format!("\"{tag}\""));
                Ok(PutMode::Update(version))
            }
            (_, mode) => Ok(mode),
        }
    }
}

/// Kinds of requests, each with the end of the keys for which it is refused.
type Refused = Arc<Mutex<Vec<(Request, &'static str)>>>;

#[derive(Debug, Default)]
pub struct Bucket {
    objects: InMemory,
    pub refused: Refused,
    pub dialect: Mutex<Dialect>,
    /// A copy is answered, but never done. Azure may answer that long before.
    pub delays_copies: AtomicBool,
    /// Each open upload has a clone.
    uploads: Arc<()>,
    pub uploads_max: AtomicUsize,
}

impl std::fmt::Display for Bucket {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("bucket")
    }
}

fn check(refused: &Refused, request: Request, key: &Path) -> Result<()> {
    let applies = |(kind, end): &(Request, &str)| *kind == request && key.as_ref().ends_with(end);
    if refused.lock().iter().any(applies) {
        let source = "status code: 403 Forbidden: <Code>AccessDenied</Code>".into();
        return Err(Error::Generic {
            store: "S3",
            source,
        });
    }
    Ok(())
}

#[async_trait]
impl ObjectStore for Bucket {
    async fn put_opts(
        &self,
        key: &Path,
        bytes: PutPayload,
        mut options: PutOptions,
    ) -> Result<PutResult> {
        check(&self.refused, Request::Put, key)?;
        options.mode = self.dialect.lock().apply(options.mode)?;
        self.objects.put_opts(key, bytes, options).await
    }

    async fn put_multipart_opts(
        &self,
        key: &Path,
        options: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        let upload = Upload {
            inner: self.objects.put_multipart_opts(key, options).await?,
            _open: self.uploads.clone(),
        };
        let open = Arc::strong_count(&self.uploads) - 1;
        self.uploads_max.fetch_max(open, Ordering::Relaxed);
        // Other copies may begin meanwhile, as they do while a real store answers.
        tokio::task::yield_now().await;
        Ok(Box::new(upload))
    }

    async fn get_opts(&self, key: &Path, options: GetOptions) -> Result<GetResult> {
        self.objects.get_opts(key, options).await
    }

    fn delete_stream(
        &self,
        keys: BoxStream<'static, Result<Path>>,
    ) -> BoxStream<'static, Result<Path>> {
        let refused = self.refused.clone();
        let allowed = keys.and_then(move |key| {
            std::future::ready(check(&refused, Request::Delete, &key).map(|()| key))
        });
        self.objects.delete_stream(allowed.boxed())
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        self.objects.list(prefix)
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.objects.list_with_delimiter(prefix).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        check(&self.refused, Request::Copy, to)?;
        if self.delays_copies.load(Ordering::Relaxed) {
            return Ok(());
        }
        self.objects.copy_opts(from, to, options).await
    }
}

#[derive(Debug)]
struct Upload {
    inner: Box<dyn MultipartUpload>,
    _open: Arc<()>,
}

#[async_trait]
impl MultipartUpload for Upload {
    fn put_part(&mut self, bytes: PutPayload) -> UploadPart {
        self.inner.put_part(bytes)
    }

    async fn complete(&mut self) -> Result<PutResult> {
        self.inner.complete().await
    }

    async fn abort(&mut self) -> Result<()> {
        self.inner.abort().await
    }
}
