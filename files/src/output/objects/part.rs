//! Writes one staged object. It appears as a whole when it is finished.

use std::collections::VecDeque;
use std::io::{self, Write};

use object_store::multipart::PartId;
use object_store::{MultipartId, PutMode, PutPayload};
use tokio::task::JoinHandle;

use super::stamp;
use crate::output::StagedFile;
use crate::output::faults::step;
use crate::output::store::Finishing;
use crate::remote::{self, RemoteError, RemoteObject, Waiting, retry_for, soon};

/// Size of a piece: above the 5 MiB that stores require.
const PIECE_BYTES: usize = 8 << 20;
/// R2 takes only equal pieces. But no store takes more than 10,000, and an object's size is not
/// known in advance. So pieces are equal up to 46 GiB, and the rest leave room for 500 GiB more.
const EQUAL_PIECES: usize = 6_000;
const LATE_PIECE_BYTES: usize = 128 << 20;
/// Number of pieces that are being sent at once.
const UNDER_WAY_MAX: usize = 2;

/// A larger object takes its time for the bytes, and too much memory to be sent beside others.
const BACKGROUND_BYTES_MAX: u64 = 1 << 20;

type Sent = Result<PartId, RemoteError>;

/// An object that is being written. A small one is sent at once, a larger one in pieces. If it is
/// dropped before it is finished, its pieces are deleted.
#[derive(Debug)]
pub(super) struct ObjectPart {
    object: RemoteObject,
    waiting: Waiting,
    buffer: Vec<u8>,
    bytes: u64,
    upload: Option<Upload>,
}

/// An upload in pieces.
#[derive(Debug)]
struct Upload {
    id: MultipartId,
    done: Vec<PartId>,
    under_way: VecDeque<JoinHandle<Sent>>,
    begun: usize,
}

impl ObjectPart {
    pub(super) fn new(object: RemoteObject, waiting: Waiting) -> Self {
        Self {
            object,
            waiting,
            buffer: Vec::new(),
            bytes: 0,
            upload: None,
        }
    }

    /// Completes the object, which makes it visible and durable. Returns its entity tag.
    fn complete(&mut self) -> Result<Option<String>, RemoteError> {
        let Some(mut upload) = self.upload.take() else {
            let bytes = std::mem::take(&mut self.buffer);
            return self.waiting.wait(put(self.object.clone(), bytes))?;
        };
        let ended = self.end(&mut upload);
        if ended.is_err() {
            self.upload = Some(upload);
        }
        ended
    }

    fn end(&mut self, upload: &mut Upload) -> Result<Option<String>, RemoteError> {
        if !self.buffer.is_empty() {
            let piece = std::mem::take(&mut self.buffer);
            self.send(upload, piece)?;
        }
        while let Some(sent) = upload.under_way.pop_front() {
            upload.done.push(self.sent(sent)?);
        }
        let (object, bytes) = (&self.object, self.bytes);
        let (id, parts) = (&upload.id, &upload.done);
        let complete = || async {
            let multipart = object.store.uploads()?;
            let done = multipart.complete_multipart(&object.path, id, parts.clone());
            match remote::complete_upload(bytes, done).await {
                Ok(put) => Ok(put.e_tag),
                // An earlier try may have succeeded although its answer was lost.
                Err(RemoteError::NotFound) => match object.look().await {
                    Ok(found) if found.bytes == bytes => Ok(None),
                    Ok(_) | Err(_) => Err(RemoteError::NotFound),
                },
                Err(error) => Err(error),
            }
        };
        self.waiting.wait(retry_for(complete))?
    }

    /// Starts to send a piece. Waits first if too many are being sent.
    fn send(&self, upload: &mut Upload, piece: Vec<u8>) -> Result<(), RemoteError> {
        while upload.under_way.len() >= UNDER_WAY_MAX
            && let Some(sent) = upload.under_way.pop_front()
        {
            upload.done.push(self.sent(sent)?);
        }
        let (object, id, number) = (self.object.clone(), upload.id.clone(), upload.begun);
        let payload = PutPayload::from(piece);
        let stopped = self.waiting.stopped.clone();
        let sending = async move {
            let multipart = object.store.uploads()?;
            let put = || {
                remote::upload(
                    payload.content_length(),
                    multipart.put_part(&object.path, &id, number, payload.clone()),
                )
            };
            tokio::select! {
                sent = retry_for(put) => sent,
                () = stopped.cancelled() => Err(remote::stopped()),
            }
        };
        upload.under_way.push_back(self.waiting.spawn(sending));
        upload.begun += 1;
        Ok(())
    }

    fn sent(&self, sent: JoinHandle<Sent>) -> Sent {
        self.waiting
            .wait(sent)?
            .map_err(|_| RemoteError::Temporary {
                detail: "the worker is ending".to_owned(),
            })?
    }

    fn create(&self) -> Result<Upload, RemoteError> {
        let object = &self.object;
        let create = || async {
            let multipart = object.store.uploads()?;
            soon(multipart.create_multipart(&object.path)).await
        };
        Ok(Upload {
            id: self.waiting.wait(retry_for(create))??,
            done: Vec::new(),
            under_way: VecDeque::new(),
            begun: 0,
        })
    }

    fn piece_bytes(&self) -> usize {
        let begun = self.upload.as_ref().map_or(0, |upload| upload.begun);
        if begun < EQUAL_PIECES {
            PIECE_BYTES
        } else {
            LATE_PIECE_BYTES
        }
    }

    fn flush_piece(&mut self) -> Result<(), RemoteError> {
        let piece = std::mem::take(&mut self.buffer);
        let mut upload = match self.upload.take() {
            Some(upload) => upload,
            None => self.create()?,
        };
        let sent = self.send(&mut upload, piece);
        self.upload = Some(upload);
        sent
    }
}

/// Sends a whole object, and returns its entity tag.
async fn put(object: RemoteObject, bytes: Vec<u8>) -> Result<Option<String>, RemoteError> {
    Ok(object.put(bytes.into(), PutMode::Overwrite).await?.e_tag)
}

impl StagedFile for ObjectPart {
    fn start_finish(mut self: Box<Self>) -> io::Result<Finishing> {
        if self.bytes > BACKGROUND_BYTES_MAX {
            return self.finish().map(Finishing::Done);
        }
        step("object-put")?;
        let waiting = self.waiting.clone();
        let sending = waiting.spawn(put(self.object.clone(), std::mem::take(&mut self.buffer)));
        let sending = tokio_util::task::AbortOnDropHandle::new(sending);
        Ok(Finishing::Sending(Box::new(move || {
            Ok(stamp(waiting.wait(sending)???))
        })))
    }

    fn finish(mut self: Box<Self>) -> io::Result<Option<String>> {
        step("object-put")?;
        Ok(stamp(self.complete()?))
    }
}

impl Write for ObjectPart {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let room = self.piece_bytes().saturating_sub(self.buffer.len()).max(1);
        let taken = room.min(bytes.len());
        self.buffer.extend_from_slice(&bytes[..taken]);
        self.bytes += taken as u64;
        if self.buffer.len() >= self.piece_bytes() {
            self.flush_piece().map_err(io::Error::other)?;
        }
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for ObjectPart {
    fn drop(&mut self) {
        let Some(upload) = self.upload.take() else {
            return;
        };
        for sent in &upload.under_way {
            sent.abort();
        }
        // An error is ignored: stores can be set to delete old uploads by themselves.
        let object = self.object.clone();
        self.waiting.runtime.spawn(async move {
            if let Some(multipart) = &object.store.multipart {
                let _given_up = soon(multipart.abort_multipart(&object.path, &upload.id)).await;
            }
        });
    }
}
