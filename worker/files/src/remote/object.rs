//! Looks up and reads single objects.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use object_store::path::Path;
use object_store::{GetOptions, GetRange, ObjectMeta, ObjectStoreExt};

use super::clients::Store;
use super::error::RemoteError;
use super::location::Scheme;
use super::tries::Call;
use super::web::Page;

/// How long a call may wait for its answer. Enough for a store under heavy load.
pub(super) const ANSWER_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a stream may pause between two pieces.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(10);
/// S3 says that joining the pieces of an upload may take several minutes.
const COMPLETION_TIME: Duration = Duration::from_mins(10);

/// A connection that sends less counts as broken.
const UPLOAD_BYTES_PER_SECOND_MIN: u64 = 64 << 10;
const JOINED_BYTES_PER_SECOND_MIN: u64 = 8 << 20;
/// Version prefix for a page whose server sends no size. Such a page is read once to count its
/// bytes, and later reads expect no size.
const COUNTED: &str = "counted ";

/// An object of a store, or the page at a URL.
#[derive(Debug, Clone)]
pub struct RemoteObject {
    /// The store that has it.
    pub store: Store,
    /// Its path in the store.
    pub path: Path,
    /// The kind of store.
    pub scheme: Scheme,
}

/// The size and version of an object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObjectStat {
    /// The size.
    pub bytes: u64,
    /// Changes when the bytes change. It is the entity tag, or else the time of modification, or
    /// else empty.
    pub version: String,
}

impl From<&ObjectMeta> for ObjectStat {
    fn from(meta: &ObjectMeta) -> Self {
        let modified = || match meta.last_modified.timestamp() {
            // The library returns 0 if the server sends no modification time.
            0 => String::new(),
            _ => meta.last_modified.to_rfc3339(),
        };
        Self {
            bytes: meta.size,
            // Some stores send the tag with quotes in one answer and without in another.
            version: match &meta.e_tag {
                Some(tag) => tag.trim_matches('"').to_owned(),
                None => modified(),
            },
        }
    }
}

/// The pieces of an object. An error ends the stream.
pub type Pieces = BoxStream<'static, Result<Bytes, RemoteError>>;

impl RemoteObject {
    /// Returns the object with this name below this one.
    pub fn below(&self, name: &str) -> Self {
        Self {
            path: self.path.clone().join(name),
            ..self.clone()
        }
    }

    /// Returns true if a secret opens the keys below this one, but not this one itself.
    pub(crate) fn must_be_folder(&self) -> bool {
        let secret = self.store.secret.as_ref();
        secret.is_some_and(|secret| secret.opens_only_below(&self.path))
    }

    /// Returns the size and version, and whether the server supports range requests.
    pub async fn look(&self) -> Result<(ObjectStat, bool), RemoteError> {
        match self.scheme {
            Scheme::S3 | Scheme::Google | Scheme::Azure => {
                let meta = soon(self.store.objects.head(&self.path)).await?;
                Ok((ObjectStat::from(&meta), true))
            }
            Scheme::Web => self.look_at_web().await,
        }
    }

    /// Like [`Self::look`], for a web page. A server may support neither ranges nor `HEAD`, and a
    /// signed URL may allow only reading. So this requests the first byte, which is cheap and shows
    /// whether ranges work.
    async fn look_at_web(&self) -> Result<(ObjectStat, bool), RemoteError> {
        let refused = match self.get(Some(0..1)).await {
            Ok((found, _)) => return Ok((found, true)),
            Err(RemoteError::Unsupported) => None,
            Err(error) if Call::is_put_off() => return Err(error),
            // An empty file has no first byte, which looks like a temporary error.
            Err(RemoteError::Temporary { detail }) => Some(detail),
            Err(error) => return Err(error),
        };
        let found = match soon(self.store.objects.head(&self.path)).await {
            Ok(meta) => ObjectStat::from(&meta),
            // The body is not read: dropping the answer ends the transfer.
            Err(_no_head) => match self.get(None).await {
                Ok((found, _)) => found,
                // Perhaps only the size is missing.
                Err(RemoteError::Temporary { .. }) => return Ok((self.count().await?, false)),
                Err(error) => return Err(error),
            },
        };
        match refused {
            Some(detail) if found.bytes > 0 => Err(RemoteError::Temporary { detail }),
            Some(_) | None => Ok((found, false)),
        }
    }

    /// Reads a page to its end to learn its size.
    async fn count(&self) -> Result<ObjectStat, RemoteError> {
        let (version, mut pieces) = self.page()?.open().await?;
        let mut bytes = 0;
        while let Some(piece) = pieces.next().await {
            bytes += piece?.len() as u64;
        }
        let version = format!("{COUNTED}{version}");
        Ok(ObjectStat { bytes, version })
    }

    fn page(&self) -> Result<&Page, RemoteError> {
        self.store.page.as_ref().ok_or(RemoteError::Unsupported)
    }

    /// Reads the whole object, like [`Self::get`], and also works if the size had to be counted.
    pub async fn get_planned(
        &self,
        planned: &ObjectStat,
    ) -> Result<(ObjectStat, Pieces), RemoteError> {
        if !planned.version.starts_with(COUNTED) {
            return self.get(None).await;
        }
        let (version, pieces) = self.page()?.open().await?;
        let found = ObjectStat {
            bytes: planned.bytes,
            version: format!("{COUNTED}{version}"),
        };
        Ok((found, pieces))
    }

    /// Reads a range, or the whole object.
    pub async fn get(
        &self,
        range: Option<Range<u64>>,
    ) -> Result<(ObjectStat, Pieces), RemoteError> {
        let options = GetOptions {
            range: range.map(GetRange::Bounded),
            ..GetOptions::default()
        };
        let answer = soon(self.store.objects.get_opts(&self.path, options)).await?;
        let found = ObjectStat::from(&answer.meta);
        let pieces = futures_util::stream::unfold(answer.into_stream(), |mut body| async {
            let piece = match tokio::time::timeout(STALL_TIMEOUT, body.next()).await {
                Ok(piece) => piece?.map_err(RemoteError::from),
                Err(_elapsed) => Err(RemoteError::stalled()),
            };
            Some((piece, body))
        });
        Ok((found, pieces.boxed()))
    }

    /// Reads a small object, and returns it with its metadata.
    pub async fn read(&self, bytes_max: u64) -> Result<(Vec<u8>, ObjectMeta), RemoteError> {
        let answer = soon(self.store.objects.get(&self.path)).await?;
        if answer.meta.size > bytes_max {
            return Err(RemoteError::Refused {
                detail: format!("it is larger than {bytes_max} bytes"),
            });
        }
        let meta = answer.meta.clone();
        let (mut pieces, mut bytes) = (answer.into_stream(), Vec::new());
        while let Some(piece) = soon(futures_util::TryStreamExt::try_next(&mut pieces)).await? {
            bytes.extend_from_slice(&piece);
        }
        Ok((bytes, meta))
    }
}

/// Waits for an answer, with a timeout.
pub async fn soon<T>(
    call: impl Future<Output = object_store::Result<T>>,
) -> Result<T, RemoteError> {
    upload(0, call).await
}

/// Waits for the answer to a request that sends this many bytes. The library does not tell how far
/// they have got, so the timeout grows with them.
pub async fn upload<T>(
    bytes: usize,
    call: impl Future<Output = object_store::Result<T>>,
) -> Result<T, RemoteError> {
    let sending = Duration::from_secs(bytes as u64 / UPLOAD_BYTES_PER_SECOND_MIN);
    within(sending, call).await
}

/// Waits for the end of an upload in pieces, which has this many bytes.
pub(crate) async fn complete_upload<T>(
    bytes: u64,
    call: impl Future<Output = object_store::Result<T>>,
) -> Result<T, RemoteError> {
    // Some stores move the bytes once more when they join the pieces.
    let joining = Duration::from_secs(bytes / JOINED_BYTES_PER_SECOND_MIN);
    within(COMPLETION_TIME + joining, call).await
}

/// Waits for the answer to a request whose work may take this long.
pub(super) async fn within<T>(
    work: Duration,
    call: impl Future<Output = object_store::Result<T>>,
) -> Result<T, RemoteError> {
    match tokio::time::timeout(ANSWER_TIMEOUT + work, call).await {
        Ok(answer) => answer.map_err(RemoteError::from),
        Err(_elapsed) => Err(RemoteError::late()),
    }
}
