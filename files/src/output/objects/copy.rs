//! Copies a pending object to its name: within the store if it can, or else through this process.

use std::io;

use futures_util::TryStreamExt;
use object_store::{ObjectStoreExt, WriteMultipart};
use tokio::sync::Semaphore;

use super::Objects;
use crate::output::faults::step;
use crate::remote::{self, RemoteError, RemoteObject, retry_for, soon};
use crate::results::ResultFile;

/// A larger copy that passes through this process needs a permit.
const SMALL_BYTES_MAX: u64 = 1 << 20;
const LARGE_COPIES_MAX: usize = 3;

/// Each holds a few pieces in memory, and all commits of a worker share that.
static LARGE_COPIES: Semaphore = Semaphore::const_new(LARGE_COPIES_MAX);

impl Objects {
    /// Copies a pending file to its name. Returns why not, if that name lacks its bytes afterwards
    /// and another try would change nothing.
    pub(super) async fn copy(&self, file: &ResultFile) -> io::Result<Option<RemoteError>> {
        step("object-copy")?;
        let from = self.object(file.staged_at().unwrap_or(&file.name))?;
        let to = self.object(&file.name)?;
        match copy(&from, &to, file.bytes).await {
            Ok(()) => Ok(None),
            // The next job must still be able to replace this result.
            Err(error @ (RemoteError::Refused { .. } | RemoteError::Denied { .. })) => {
                Ok(Some(error))
            }
            // An earlier try may have copied and deleted it.
            Err(RemoteError::NotFound) => match retry_for(|| checksum(&to)).await {
                Ok(found) if found == file.crc32c => Ok(None),
                Ok(_) | Err(RemoteError::NotFound) => Ok(Some(RemoteError::NotFound)),
                Err(error) => Err(error.into()),
            },
            Err(error) => Err(error.into()),
        }
    }
}

pub(super) async fn checksum(object: &RemoteObject) -> Result<u32, RemoteError> {
    let ((_, mut pieces), mut sum) = (object.get().await?, 0);
    while let Some(piece) = pieces.try_next().await? {
        sum = crc32c::crc32c_append(sum, &piece);
    }
    Ok(sum)
}

async fn copy(from: &RemoteObject, to: &RemoteObject, bytes: u64) -> Result<(), RemoteError> {
    match from.copy_within_store(&to.path, bytes).await {
        Err(RemoteError::Unsupported) => retry_for(|| read_and_write(from, to, bytes)).await,
        ended => ended,
    }
}

async fn read_and_write(
    from: &RemoteObject,
    to: &RemoteObject,
    bytes: u64,
) -> Result<(), RemoteError> {
    let _permit = if bytes > SMALL_BYTES_MAX {
        Some(LARGE_COPIES.acquire().await.expect("it is never closed"))
    } else {
        None
    };
    let piece_bytes = usize::try_from(remote::piece_bytes(bytes, 0)).unwrap_or(usize::MAX);
    let (_, mut pieces) = from.get().await?;
    let upload = soon(to.store.objects.put_multipart(&to.path)).await?;
    let mut upload = WriteMultipart::new_with_chunk_size(upload, piece_bytes);
    while let Some(piece) = pieces.try_next().await? {
        remote::upload(piece_bytes, upload.wait_for_capacity(1)).await?;
        upload.put(piece);
    }
    remote::complete_upload(bytes, upload.finish())
        .await
        .map(drop)
}
