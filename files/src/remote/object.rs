//! Looks up and reads single objects.

use std::ops::Range;
use std::time::Duration;

use bytes::{Buf, Bytes};
use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use object_store::path::Path;
use object_store::{
    Attribute, Attributes, GetOptions, GetRange, GetResult, ObjectMeta, ObjectStoreExt,
};

use super::clients::Store;
use super::credentials::explain_head;
use super::error::RemoteError;
use super::fitting::{AnyPart, Sent, in_ascii};
use super::location::Scheme;
use super::page::Page;

/// How long a call may wait for its answer. Enough for a store under heavy load.
pub(super) const ANSWER_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a stream may pause between two pieces.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(10);
/// S3 says that joining the pieces of an upload may take several minutes.
const COMPLETION_TIME: Duration = Duration::from_mins(10);

/// A connection that sends less counts as broken.
const UPLOAD_BYTES_PER_SECOND_MIN: u64 = 64 << 10;
const JOINED_BYTES_PER_SECOND_MIN: u64 = 8 << 20;
/// The MD5 of no bytes, which is the usual entity tag of an empty object.
const EMPTY_TAG: &str = "d41d8cd98f00b204e9800998ecf8427e";

/// The `Accept-Encoding` of a request, as an extension. The library has no option for that header.
#[derive(Debug, Clone, Copy)]
pub(super) struct AcceptEncoding(pub(super) &'static str);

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
                Some(tag) => in_ascii(tag.trim_matches('"').as_bytes()),
                None => modified(),
            },
        }
    }
}

/// The pieces of an object. An error ends the stream.
pub type Pieces = BoxStream<'static, Result<Bytes, RemoteError>>;

/// The answer to a request for a range.
pub(crate) struct Part {
    /// The size of the object, if the server tells it.
    pub(crate) bytes: Option<u64>,
    pub(crate) version: String,
    /// False if the server has sent the whole object instead.
    is_range: bool,
    /// They begin where the range does. They may end before its end, or after it.
    pub(crate) pieces: Pieces,
}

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

    /// Returns the size and version. A web server must support ranges for that.
    pub async fn look(&self) -> Result<ObjectStat, RemoteError> {
        match self.scheme {
            Scheme::S3 | Scheme::Google | Scheme::Azure => Ok(self.head().await?.0),
            Scheme::Web => match self.get_part(Some(0..1)).await? {
                Part {
                    bytes: Some(bytes),
                    version,
                    is_range: true,
                    ..
                } => Ok(ObjectStat { bytes, version }),
                _ => Err(RemoteError::Unsupported),
            },
        }
    }

    /// Like [`Self::look`], for an input in a store. The marker of a folder counts as not found.
    pub(crate) async fn look_at_input(&self) -> Result<ObjectStat, RemoteError> {
        let (found, attributes) = match self.head().await {
            Ok(head) => head,
            Err(error) => return Err(explain_head(self, error).await),
        };
        if found.bytes == 0 && marks_folder(&attributes) {
            return Err(RemoteError::NotFound);
        }
        if found.bytes > 0 || found.version == EMPTY_TAG {
            return Ok(found);
        }
        // A gateway may answer `HEAD` with the length of its own empty body. No task reads an
        // empty file, so nothing else would notice.
        Ok(self.get().await?.0)
    }

    async fn head(&self) -> Result<(ObjectStat, Attributes), RemoteError> {
        let options = GetOptions {
            head: true,
            ..self.options()
        };
        let answer = soon(self.store.objects.get_opts(&self.path, options)).await?;
        Ok((ObjectStat::from(&answer.meta), answer.attributes))
    }

    /// Returns options that ask for the bytes as they are stored.
    fn options(&self) -> GetOptions {
        let mut options = GetOptions::default();
        let encoding = match self.scheme {
            Scheme::S3 | Scheme::Azure => return options,
            // Otherwise Google decompresses an object with `Content-Encoding: gzip`. Such an answer
            // has no ranges, and neither the size nor the version that a listing shows.
            Scheme::Google => "gzip",
            Scheme::Web => "identity",
        };
        options.extensions.insert(AcceptEncoding(encoding));
        options
    }

    pub(super) fn page(&self) -> Result<&Page, RemoteError> {
        self.store.page.as_ref().ok_or(RemoteError::Unsupported)
    }

    /// Reads the whole object.
    pub async fn get(&self) -> Result<(ObjectStat, Pieces), RemoteError> {
        let answer = soon(self.store.objects.get_opts(&self.path, self.options())).await?;
        Ok((ObjectStat::from(&answer.meta), pieces(answer)))
    }

    /// Asks for a range, or else for the whole object. The caller must count the bytes.
    pub(crate) async fn get_part(&self, range: Option<Range<u64>>) -> Result<Part, RemoteError> {
        let start = range.as_ref().map_or(0, |range| range.start);
        let (mut answer, mut sent) = self.request_part(range).await?;
        if sent.is_encoded && sent.is_range && self.scheme == Scheme::Web {
            // A proxy that compresses ranges may still send the whole file as it is.
            (answer, sent) = self.request_part(None).await?;
        }
        let problem = if sent.first > start {
            "the server sends a later range than was requested"
        } else if sent.is_encoded && (self.scheme == Scheme::Web || !sent.has_its_length) {
            // A web file is read by ranges only if the plan has seen no encoding. A store sends an
            // encoded object as it is, which its length shows.
            "the server has begun to compress the file"
        } else {
            return Ok(Part {
                bytes: sent.size,
                version: ObjectStat::from(&answer.meta).version,
                is_range: sent.is_range,
                pieces: skip(pieces(answer), start - sent.first),
            });
        };
        let detail = problem.to_owned();
        Err(RemoteError::Temporary { detail })
    }

    async fn request_part(
        &self,
        range: Option<Range<u64>>,
    ) -> Result<(GetResult, Sent), RemoteError> {
        let mut options = self.options();
        options.extensions.insert(AnyPart(range.clone()));
        options.range = range.map(GetRange::Bounded);
        let answer = soon(self.store.objects.get_opts(&self.path, options)).await?;

        // A store in memory has no answers to fit.
        let sent = answer.extensions.get().copied().unwrap_or(Sent {
            first: answer.range.start,
            size: Some(answer.meta.size),
            is_range: true,
            is_encoded: false,
            has_its_length: true,
        });
        Ok((answer, sent))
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

fn pieces(answer: GetResult) -> Pieces {
    let pieces = futures_util::stream::unfold(answer.into_stream(), |mut body| async {
        let piece = match tokio::time::timeout(STALL_TIMEOUT, body.next()).await {
            Ok(piece) => piece?.map_err(RemoteError::from),
            Err(_elapsed) => Err(RemoteError::stalled()),
        };
        Some((piece, body))
    });
    pieces.boxed()
}

/// Skips the first bytes of a stream.
fn skip(pieces: Pieces, bytes: u64) -> Pieces {
    let mut left = bytes;
    pieces
        .filter_map(move |piece| {
            let piece = piece.map(|mut bytes| {
                let passed = bytes.len().min(usize::try_from(left).unwrap_or(usize::MAX));
                bytes.advance(passed);
                left -= passed as u64;
                bytes
            });
            let wanted = !matches!(&piece, Ok(bytes) if bytes.is_empty());
            std::future::ready(wanted.then_some(piece))
        })
        .boxed()
}

/// Returns true for the attributes with which Hadoop, blobfuse and s3fs mark a folder.
fn marks_folder(attributes: &Attributes) -> bool {
    let flag = attributes.get(&Attribute::Metadata("hdi_isfolder".into()));
    let kind = attributes.get(&Attribute::ContentType);
    flag.is_some_and(|flag| flag.eq_ignore_ascii_case("true"))
        || kind.is_some_and(|kind| kind.starts_with("application/x-directory"))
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
