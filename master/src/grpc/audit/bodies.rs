//! Copies the first message of a request and of a response, and passes both on unchanged.
//!
//! A request is copied while its service reads it, not before. So the guard and the service's
//! limit on size still come first.

use std::mem;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use http_body_util::{BodyExt, BodyStream, StreamBody};
use parking_lot::Mutex;
use tonic::body::Body;

/// How much of a refused request is read to learn its object.
const REFUSED_BYTES_MAX: usize = 256 * 1024;
/// How long that may take.
const REFUSED_DEADLINE: Duration = Duration::from_secs(2);

/// A request's body, and a copy of what has been read from it.
pub(super) struct RecordedRequest(Arc<Mutex<Recording>>);

struct Recording {
    frames: BodyStream<Body>,
    copy: Vec<u8>,
}

impl RecordedRequest {
    /// Replaces a body with one that records its first message.
    pub(super) fn attach(body: &mut Body) -> Self {
        let recorded = Self(Arc::new(Mutex::new(Recording {
            frames: BodyStream::new(mem::take(body)),
            copy: Vec::new(),
        })));
        *body = recorded.reader();
        recorded
    }

    fn reader(&self) -> Body {
        let recording = Arc::clone(&self.0);
        let frames = stream::poll_fn(move |context| {
            let mut recording = recording.lock();
            let polled = recording.frames.poll_next_unpin(context);
            if let Poll::Ready(Some(Ok(frame))) = &polled
                && let Some(data) = frame.data_ref()
                && first_message(&recording.copy).is_none()
            {
                recording.copy.extend_from_slice(data);
            }
            polled
        });
        Body::new(StreamBody::new(frames))
    }

    /// Returns true if the call has not reached its service.
    pub(super) fn is_unread(&self) -> bool {
        self.0.lock().copy.is_empty()
    }

    /// Reads the message of a call that the guard has refused.
    pub(super) async fn read_refused(&self) {
        let mut body = self.reader();
        let reading = async {
            while self.wants_more() {
                let Some(Ok(_)) = body.frame().await else {
                    break;
                };
            }
        };
        let _elapsed = tokio::time::timeout(REFUSED_DEADLINE, reading).await;
    }

    fn wants_more(&self) -> bool {
        let recording = self.0.lock();
        recording.copy.len() < REFUSED_BYTES_MAX && first_message(&recording.copy).is_none()
    }

    pub(super) fn take_copy(&self) -> Vec<u8> {
        mem::take(&mut self.0.lock().copy)
    }
}

/// Returns the first frame of a response, and leaves it in the body. Tonic never splits a message
/// over several frames.
pub(super) async fn peek(body: &mut Body) -> Bytes {
    let first = body.frame().await;
    let data = match &first {
        Some(Ok(frame)) => frame.data_ref().cloned(),
        Some(Err(_)) | None => None,
    };
    let rest = BodyStream::new(mem::take(body));
    *body = Body::new(StreamBody::new(stream::iter(first).chain(rest)));
    data.unwrap_or_default()
}

/// Returns the first message of a gRPC body, if it is complete. Before it are a flag for
/// compression, which masters refuse, and its length.
pub(super) fn first_message(body: &[u8]) -> Option<&[u8]> {
    let (length, rest) = body.get(1..)?.split_first_chunk::<4>()?;
    rest.get(..u32::from_be_bytes(*length) as usize)
}
