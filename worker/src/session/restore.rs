//! Reports the map outputs that a worker still has when it registers. It checks every segment file
//! on its disk, deletes damaged ones, leaves those of a newer format, and reports the rest to the
//! leader.

use vivat_client::services::Tasks;
use vivat_engine::{SegmentError, verify};
use vivat_proto::convert::outcome::sizes_to_wire;
use vivat_proto::v1;
use vivat_shared::ids::AttemptId;
use vivat_shared::size_code::SizeCode;

use super::{CALL_TIMEOUT, Registration, SEARCH_BUDGET, Session, SessionEnd, after_error};
use crate::dir::WorkerDir;

/// With 4,096 partitions, this many take about 1 MiB, far below the message size limit.
const OFFERED_PER_CALL_MAX: usize = 256;

impl Session {
    pub(super) async fn restore(&self, registration: Registration) -> Result<(), SessionEnd> {
        let dir = self.dir.clone();
        let Ok(intact) = self.dir.threads().run(move || look_through(&dir)).await else {
            tracing::error!("checking the segments panicked");
            return Ok(());
        };
        for held in intact.chunks(OFFERED_PER_CALL_MAX) {
            let request = v1::RestoreSegmentsRequest {
                worker: Some(registration.worker.into()),
                held: held.to_vec(),
            };
            loop {
                let answer = self
                    .call(
                        SEARCH_BUDGET,
                        CALL_TIMEOUT,
                        Tasks::restore_segments,
                        &request,
                    )
                    .await;
                match answer {
                    Ok(v1::RestoreSegmentsResponse {}) => break,
                    Err(error) => after_error("restore", error).await?,
                }
            }
        }
        if !intact.is_empty() {
            tracing::info!(
                segments = intact.len(),
                "segments on the disk reported again"
            );
        }
        Ok(())
    }
}

fn look_through(dir: &WorkerDir) -> Vec<v1::HeldSegments> {
    let found = dir.segments().unwrap_or_else(|error| {
        tracing::error!(error = %error, "cannot list segments");
        Vec::new()
    });
    found
        .into_iter()
        .filter_map(|map| {
            let stored_bytes = intact(dir, map)?;
            let sizes: Vec<SizeCode> = stored_bytes.into_iter().map(SizeCode::of).collect();
            Some(v1::HeldSegments {
                attempt: Some(map.into()),
                sizes: sizes_to_wire(&sizes),
            })
        })
        .collect()
}

fn intact(dir: &WorkerDir, map: AttemptId) -> Option<Vec<u64>> {
    let path = dir.segment_path(map);
    match verify(&path) {
        Ok(stored_bytes) => Some(stored_bytes),
        // The map must run again. The file is deleted with its job.
        Err(error @ SegmentError::NewerFormat { .. }) => {
            tracing::warn!(file = %path.display(), error = %error, "segment cannot be reported");
            None
        }
        Err(error @ SegmentError::Damaged { .. }) => {
            tracing::warn!(%map, error = %error, "segment is damaged; deleted");
            if let Err(error) = dir.remove_segment(map) {
                tracing::warn!(%map, error = %error, "cannot delete a segment");
            }
            None
        }
        Err(error @ SegmentError::Io { .. }) => {
            tracing::warn!(%map, error = %error, "cannot read a segment");
            None
        }
    }
}
