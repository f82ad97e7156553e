//! Copies an object within its store, so that none of its bytes come here.
//!
//! The library cannot copy a range into an upload, so it only signs that request.

use std::ops::Range;
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use object_store::aws::AmazonS3;
use object_store::client::{HttpClient, HttpError, HttpRequest, HttpRequestBody, HttpResponse};
use object_store::multipart::PartId;
use object_store::path::Path;
use object_store::signer::{HeaderValue, Method, SignedUrlOptions, Signer};
use object_store::{MultipartId, ObjectStoreExt};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::StatusCode;
use tokio::sync::Semaphore;

use super::clients::Store;
use super::error::RemoteError;
use super::location::Scheme;
use super::object::{RemoteObject, complete_upload, soon, within};
use super::tries::retry_for;

/// The header that makes a request a copy.
const SOURCE_HEADER: &str = "x-amz-copy-source";
const RANGE_HEADER: &str = "x-amz-copy-source-range";
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'/')
    .remove(b'-')
    .remove(b'_')
    .remove(b'.')
    .remove(b'~');

/// S3 copies no more in one request.
const WHOLE_BYTES_MAX: u64 = 5 << 30;
/// A store takes 10,000 pieces of at least 5 MiB.
const PIECES_MAX: u64 = 9_000;
const PIECE_BYTES_MIN: u64 = 8 << 20;
/// Pieces grow beyond this only to stay within their number.
const PIECE_BYTES_USUAL: u64 = 128 << 20;
const PIECES_AT_ONCE: usize = 16;
/// A store that copies less counts as stuck. Dozens of copies may share one disk.
const BYTES_PER_SECOND_MIN: u64 = 512 << 10;
/// A signed request may wait this long before it is sent.
const SIGNATURE_LIFETIME: Duration = Duration::from_mins(15);

/// All copies of a process share these.
static PIECES: Semaphore = Semaphore::const_new(PIECES_AT_ONCE);

impl RemoteObject {
    /// Copies this object, which has so many bytes, to another key of its bucket. It retries.
    ///
    /// # Errors
    ///
    /// [`RemoteError::Unsupported`] if only reading and writing the bytes may still work.
    pub(crate) async fn copy_within_store(&self, to: &Path, bytes: u64) -> Result<(), RemoteError> {
        // Azure may answer before its copy is done, and the library does not ask.
        if self.scheme == Scheme::Azure {
            return Err(RemoteError::Unsupported);
        }
        let whole = || within(copy_time(bytes), self.store.objects.copy(&self.path, to));
        if bytes <= PIECE_BYTES_MIN {
            return retry_for(whole).await;
        }
        if self.store.copier(&self.path, to)?.is_none() {
            return retry_for(whole).await.map_err(unsupported);
        }
        if bytes <= WHOLE_BYTES_MAX {
            match whole().await {
                // The store may have a lower limit, or a gateway may end every long request.
                Err(RemoteError::Refused { .. } | RemoteError::Temporary { .. }) => {}
                ended => return ended,
            }
        }
        let copy = PieceCopy {
            store: &self.store,
            from: &self.path,
            to,
            bytes,
        };
        match copy.run().await {
            Err(error @ (RemoteError::Refused { .. } | RemoteError::Denied { .. })) => {
                Err(unsupported(error))
            }
            ended => ended,
        }
    }
}

/// Gives up copying within the store, unless the source is missing.
fn unsupported(error: RemoteError) -> RemoteError {
    if error == RemoteError::NotFound {
        return error;
    }
    tracing::warn!(error = %error, "the store does not copy a large object");
    RemoteError::Unsupported
}

fn copy_time(bytes: u64) -> Duration {
    Duration::from_secs(bytes / BYTES_PER_SECOND_MIN)
}

/// Returns the size of the pieces of an upload, if it should be about `wanted_bytes`.
pub(crate) fn piece_bytes(object_bytes: u64, wanted_bytes: u64) -> u64 {
    wanted_bytes
        .max(PIECE_BYTES_MIN)
        .max(object_bytes / PIECES_MAX)
}

fn pieces(bytes: u64) -> impl Iterator<Item = Range<u64>> {
    let size = piece_bytes(bytes, PIECE_BYTES_USUAL.min(bytes / PIECES_AT_ONCE as u64));
    (0..bytes.div_ceil(size)).map(move |number| number * size..bytes.min((number + 1) * size))
}

/// What a copy in pieces needs of a bucket of S3.
pub(super) struct Copier {
    pub(super) store: AmazonS3,
    pub(super) client: HttpClient,
    pub(super) bucket: String,
}

struct PieceCopy<'c> {
    store: &'c Store,
    from: &'c Path,
    to: &'c Path,
    bytes: u64,
}

impl PieceCopy<'_> {
    async fn run(&self) -> Result<(), RemoteError> {
        let store = self.store.uploads()?;
        let upload = retry_for(|| soon(store.create_multipart(self.to))).await?;
        let copied = self.fill(&upload).await;
        if copied.is_err() {
            // Stores can be set to delete old uploads by themselves.
            let _given_up = soon(store.abort_multipart(self.to, &upload)).await;
        }
        copied
    }

    async fn fill(&self, upload: &MultipartId) -> Result<(), RemoteError> {
        let parts: Vec<PartId> = stream::iter((1..).zip(pieces(self.bytes)))
            .map(|(number, range)| async move {
                let _permit = PIECES.acquire().await.expect("it is never closed");
                retry_for(|| self.piece(upload, number, &range)).await
            })
            .buffered(PIECES_AT_ONCE)
            .try_collect()
            .await?;

        let store = self.store.uploads()?;
        retry_for(|| {
            complete_upload(
                self.bytes,
                store.complete_multipart(self.to, upload, parts.clone()),
            )
        })
        .await
        .map(drop)
    }

    async fn piece(
        &self,
        upload: &MultipartId,
        number: u32,
        range: &Range<u64>,
    ) -> Result<PartId, RemoteError> {
        let copier = self
            .store
            .copier(self.from, self.to)?
            .ok_or(RemoteError::Unsupported)?;
        let call = async {
            let request = self.request(&copier, upload, number, range).await?;
            let answer = copier.client.execute(request).await.map_err(generic)?;
            Ok((
                answer.status(),
                answer.into_body().bytes().await.map_err(generic)?,
            ))
        };
        let (status, body) = within(copy_time(range.end - range.start), call).await?;

        let body = String::from_utf8_lossy(&body);
        match (status, element(&body, "ETag")) {
            (StatusCode::OK, Some(tag)) => Ok(PartId {
                content_id: tag.replace("&quot;", "\"").replace("&#34;", "\""),
            }),
            // A store that ignores the headers has taken an empty piece.
            (StatusCode::OK | StatusCode::NOT_IMPLEMENTED, _) => Err(RemoteError::Refused {
                detail: "the store cannot copy in pieces".to_owned(),
            }),
            _ => Err(RemoteError::from_answer(status.as_u16(), &body)),
        }
    }

    async fn request(
        &self,
        copier: &Copier,
        upload: &MultipartId,
        number: u32,
        range: &Range<u64>,
    ) -> object_store::Result<HttpRequest> {
        let Copier { store, bucket, .. } = copier;
        let key = utf8_percent_encode(self.from.as_ref(), ESCAPED);
        let query = [
            ("partNumber", number.to_string()),
            ("uploadId", upload.clone()),
        ];
        let mut options = SignedUrlOptions::new().with_query(query);
        for (name, value) in [
            (SOURCE_HEADER, format!("{bucket}/{key}")),
            (
                RANGE_HEADER,
                format!("bytes={}-{}", range.start, range.end - 1),
            ),
        ] {
            options
                .signed_headers
                .insert(name, value.parse().map_err(generic)?);
        }
        let url = store
            .signed_url_opts(Method::PUT, self.to, SIGNATURE_LIFETIME, &options)
            .await?;

        let mut request = HttpRequest::new(HttpRequestBody::empty());
        *request.method_mut() = Method::PUT;
        *request.uri_mut() = url.as_str().parse().map_err(generic)?;
        *request.headers_mut() = options.signed_headers;
        request
            .headers_mut()
            .insert("content-length", HeaderValue::from(0));
        Ok(request)
    }
}

fn generic(source: impl std::error::Error + Send + Sync + 'static) -> object_store::Error {
    object_store::Error::Generic {
        store: "S3",
        source: source.into(),
    }
}

/// Returns the text of the first XML element with this name.
fn element<'x>(xml: &'x str, name: &str) -> Option<&'x str> {
    let (_, rest) = xml.split_once(&format!("<{name}>"))?;
    Some(rest.split_once('<')?.0)
}

/// Returns true for a copy, and for the end of an upload. S3 sends 200 when it begins these.
pub(super) fn is_answered_early(request: &HttpRequest) -> bool {
    let names_upload = request
        .uri()
        .query()
        .is_some_and(|query| query.contains("uploadId="));
    request.headers().contains_key(SOURCE_HEADER)
        || request.method() == Method::POST && names_upload
}

/// Gives an [early answer](is_answered_early) the status that its body tells. The library takes
/// most errors of a copy for success.
pub(super) async fn with_true_status(answer: HttpResponse) -> Result<HttpResponse, HttpError> {
    if answer.status() != StatusCode::OK {
        return Ok(answer);
    }
    let (mut head, body) = answer.into_parts();
    let body = body.bytes().await?;
    let text = String::from_utf8_lossy(&body);
    let has_result = text.contains("</Copy")
        || text.contains("</CompleteMultipartUpload")
        || text.is_empty() && head.headers.contains_key("etag");
    head.status = match element(&text, "Code") {
        None if has_result => StatusCode::OK,
        Some("AccessDenied") => StatusCode::FORBIDDEN,
        Some("NoSuchKey" | "NoSuchUpload") => StatusCode::NOT_FOUND,
        Some("InvalidPart" | "EntityTooSmall" | "EntityTooLarge") => StatusCode::BAD_REQUEST,
        Some("SlowDown") => StatusCode::SERVICE_UNAVAILABLE,
        Some(_) | None => StatusCode::INTERNAL_SERVER_ERROR,
    };
    Ok(HttpResponse::from_parts(head, body.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_cover_any_object_within_the_limits_of_s3() {
        for bytes in [PIECE_BYTES_MIN + 1, 1 << 28, WHOLE_BYTES_MAX + 1, 5 << 40] {
            let all: Vec<_> = pieces(bytes).collect();
            assert!((2..=10_000).contains(&all.len()), "{bytes}");
            assert_eq!((all[0].start, all[all.len() - 1].end), (0, bytes));
            for pair in all.windows(2) {
                assert!(pair[0].end == pair[1].start && !pair[1].is_empty());
                assert_eq!(
                    pair[0].end - pair[0].start,
                    all[0].end,
                    "R2 takes only equal pieces"
                );
                assert!((5 << 20..=5 << 30).contains(&(pair[0].end - pair[0].start)));
            }
        }
    }
}
