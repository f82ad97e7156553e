//! Copies the files of maps from a worker that leaves. A copy gets its name only after all its
//! checksums were found right. Like a map's own file, it is not synced.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use tonic::transport::Channel;
use tonic::{Code, Status};
use vivat_disk::remove_file;
use vivat_engine::disk::keep_reserve_in;
use vivat_engine::verify;
use vivat_failpoint::point;
use vivat_proto::v1;
use vivat_proto::v1::segment_service_client::SegmentServiceClient;
use vivat_shared::ids::AttemptId;
use vivat_shared::limits::MESSAGE_BYTES_MAX;

use crate::dir::WorkerDir;
use crate::off_runtime::DropOffRuntime;

/// Counts the copies that this process has begun.
static COPIES: AtomicU64 = AtomicU64::new(0);

/// The worker that has the files.
#[derive(Debug)]
pub(super) struct Source {
    pub(super) channel: Channel,
    pub(super) ticket: Bytes,
}

impl Source {
    /// Copies the files of these maps, and returns those that are here now. Leaves out what is
    /// missing or damaged. Any other error ends the copying, and is returned if nothing was copied.
    /// The caller's deadline bounds the time.
    pub(super) async fn copy_to(
        &self,
        dir: &Arc<WorkerDir>,
        maps: &[AttemptId],
    ) -> Result<Vec<AttemptId>, Status> {
        let mut copied = Vec::new();
        for &map in maps {
            match self.copy_one(dir, map).await {
                Ok(()) => copied.push(map),
                Err(error) if matches!(error.code(), Code::NotFound | Code::DataLoss) => {
                    tracing::warn!(%map, error = error.message(), "segment is not copied");
                }
                Err(error) if copied.is_empty() => return Err(error),
                Err(_) => break,
            }
        }
        Ok(copied)
    }

    async fn copy_one(&self, dir: &Arc<WorkerDir>, map: AttemptId) -> Result<(), Status> {
        let round = map.task.round;
        let request = v1::FetchSegmentsRequest {
            job: round.job.0,
            step: u32::from(round.step),
            round: round.round,
            maps: vec![v1::FetchedMap {
                map: map.task.index,
                attempt: u32::from(map.number),
            }],
            ticket: self.ticket.clone(),
            whole_files: true,
            ..v1::FetchSegmentsRequest::default()
        };
        let client = SegmentServiceClient::new(self.channel.clone());
        let mut client = client.max_decoding_message_size(MESSAGE_BYTES_MAX);
        let answers = client.fetch_segments(tokio_stream::once(request)).await?;
        let mut answers = answers.into_inner();
        let own = dir.clone();
        let mut copy = on_disk(dir, move || Unfinished::create(&own, map)).await?;
        loop {
            let idle = DropOffRuntime::new(copy, dir.threads());
            let Some(answer) = answers.message().await? else {
                return on_disk(dir, move || idle.into_inner().finish()).await;
            };
            copy = on_disk(dir, move || idle.into_inner().add(&answer)).await?;
        }
    }
}

async fn on_disk<T: Send + 'static>(
    dir: &WorkerDir,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, Status> {
    match dir.threads().run(work).await {
        Ok(Ok(done)) => Ok(done),
        Ok(Err(error)) if error.kind() == io::ErrorKind::InvalidData => {
            Err(Status::data_loss(error.to_string()))
        }
        Ok(Err(error)) => Err(Status::internal(dir.cause("a copy", &error).to_string())),
        Err(_panicked) => Err(Status::internal("copying a segment panicked")),
    }
}

/// A file that is being copied. It is deleted if it is dropped before its end.
struct Unfinished {
    file: File,
    path: PathBuf,
    finished: PathBuf,
}

impl Unfinished {
    fn create(dir: &WorkerDir, map: AttemptId) -> io::Result<Self> {
        point("segment-copy")?;
        let finished = dir.new_segment_path(map)?;
        // The next leader may order the same copy while this one is still being written.
        let path = finished
            .with_added_extension(format!("copy-{}", COPIES.fetch_add(1, Ordering::Relaxed)));
        Ok(Self {
            file: File::create(&path)?,
            path,
            finished,
        })
    }

    fn add(mut self, answer: &v1::FetchSegmentsResponse) -> io::Result<Self> {
        if let Some(bytes) = answer.segment_bytes {
            keep_reserve_in(self.path.parent().unwrap_or(Path::new(".")), bytes)?;
        }
        self.file.write_all(&answer.data)?;
        Ok(self)
    }

    fn finish(self) -> io::Result<()> {
        verify(&self.path).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
        fs::rename(&self.path, &self.finished)
    }
}

impl Drop for Unfinished {
    fn drop(&mut self) {
        // If this fails, the file is deleted with its job.
        let _stays = remove_file(&self.path);
    }
}
