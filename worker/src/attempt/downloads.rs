//! Connects an attempt with the workers whose plans have downloaded web files for its job.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tonic::{Code, Status};
use vivat_client::Backoff;
use vivat_files::remote::{DownloadPiece, Downloads, ObjectStat, Peer};
use vivat_proto::v1;
use vivat_proto::v1::segment_service_client::SegmentServiceClient;
use vivat_shared::details::{DownloadHolder, DownloadSource, DownloadTicket};
use vivat_shared::ids::TaskKind;

use super::services::Services;
use crate::held::Grant;
use crate::holders::Holders;

const PIECE_TIMEOUT: Duration = Duration::from_secs(10);
const TRIES_MAX: u32 = 3;
const PAUSE_MIN: Duration = Duration::from_millis(200);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// For so long, a job does not ask a planner that has failed all tries.
const SKIP_TIME: Duration = Duration::from_secs(30);

/// Returns the copies of an attempt's job, here and on other workers.
pub(super) fn downloads(services: &Services, grant: &Grant) -> Downloads {
    let job = grant.attempt.job();
    let DownloadTicket { ticket } = grant.details.get().unwrap_or_default();
    let request = v1::ReadDownloadRequest {
        job: job.0,
        retries: grant.retries,
        ticket: ticket.into(),
        ..v1::ReadDownloadRequest::default()
    };
    let planner = |DownloadSource { address }| -> Box<dyn Peer> {
        Box::new(Planner {
            channels: services.planners.clone(),
            failed: services.failed_planners.clone(),
            address,
            request: request.clone(),
        })
    };
    let peers = grant.details.all::<DownloadSource>().map(planner).collect();
    services
        .downloads
        .for_job(job, grant.retries)
        .with_peers(peers)
}

/// Adds to the report of a plan that other workers can get its copies here.
pub(crate) fn tell_downloads(services: &Services, grant: &Grant) {
    if grant.attempt.task.kind == TaskKind::Plan && downloads(services, grant).has_copies() {
        grant.tell(&DownloadHolder {
            worker: grant.worker.worker.0,
            retries: grant.retries,
        });
    }
}

/// When planners have failed, by job and address. Otherwise each URL would wait for them anew.
#[derive(Debug, Default)]
pub(super) struct FailedPlanners(Mutex<HashMap<(u64, String), Instant>>);

impl FailedPlanners {
    /// Repeats a call to a planner, unless that has failed lately.
    async fn call<T, F: Future<Output = Result<T, Status>>>(
        &self,
        job: u64,
        address: &str,
        ask: impl Fn() -> F,
    ) -> Option<T> {
        let key = (job, address.to_owned());
        self.0.lock().retain(|_, at| at.elapsed() < SKIP_TIME);
        if self.0.lock().contains_key(&key) {
            return None;
        }

        let mut backoff = Backoff::new(PAUSE_MIN, PAUSE_MAX);
        for tried in 0..TRIES_MAX {
            if tried > 0 {
                tokio::time::sleep(backoff.pause()).await;
            }
            match ask().await {
                Ok(answer) => return Some(answer),
                Err(error) if error.code() == Code::NotFound => return None,
                Err(error) => {
                    let error = error.message();
                    tracing::warn!(address, error, "cannot read the planner's download");
                }
            }
        }
        self.0.lock().insert(key, Instant::now());
        None
    }
}

struct Planner {
    channels: Arc<Holders>,
    failed: Arc<FailedPlanners>,
    address: String,
    /// It lacks the URL and the offset.
    request: v1::ReadDownloadRequest,
}

impl Planner {
    async fn ask(&self, url: &str, offset: u64) -> Result<DownloadPiece, Status> {
        let channel = self.channels.get(&self.address);
        let channel = channel.ok_or_else(|| Status::invalid_argument("it is no address"))?;
        let request = v1::ReadDownloadRequest {
            url: url.to_owned(),
            offset,
            ..self.request.clone()
        };
        let mut client = SegmentServiceClient::new(channel);
        let answer = tokio::time::timeout(PIECE_TIMEOUT, client.read_download(request))
            .await
            .map_err(|_elapsed| Status::deadline_exceeded("it did not answer in time"))??
            .into_inner();
        Ok(DownloadPiece {
            data: answer.data,
            stat: ObjectStat {
                bytes: answer.bytes,
                version: answer.version,
            },
            crc32c: answer.crc32c,
            has_ranges: answer.has_ranges,
        })
    }
}

impl Peer for Planner {
    fn read<'a>(&'a self, url: &'a str, offset: u64) -> BoxFuture<'a, Option<DownloadPiece>> {
        let ask = move || async move {
            self.ask(url, offset).await.inspect_err(|error| {
                if error.code() != Code::NotFound {
                    self.channels.give_up(&self.address);
                }
            })
        };
        Box::pin(self.failed.call(self.request.job, &self.address, ask))
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[tokio::test]
    async fn job_skips_a_planner_that_has_failed_but_not_one_that_lacks_a_file() {
        let failed = FailedPlanners::default();
        for (job, code, expected) in [
            (1, Code::NotFound, 1),
            (1, Code::Unavailable, TRIES_MAX),
            (1, Code::Unavailable, 0),
            (2, Code::NotFound, 1),
        ] {
            let calls = Cell::new(0);
            let ask = || {
                calls.set(calls.get() + 1);
                std::future::ready(Err::<(), _>(Status::new(code, "")))
            };
            assert_eq!(failed.call(job, "planner", ask).await, None);
            assert_eq!(calls.get(), expected);
        }
    }
}
