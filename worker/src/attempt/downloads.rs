//! Connects an attempt with the workers whose plans have downloaded web files for its job.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tonic::{Code, Status};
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

struct Planner {
    channels: Arc<Holders>,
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
        })
    }
}

impl Peer for Planner {
    fn read<'a>(&'a self, url: &'a str, offset: u64) -> BoxFuture<'a, Option<DownloadPiece>> {
        Box::pin(async move {
            for _ in 0..TRIES_MAX {
                match self.ask(url, offset).await {
                    Ok(piece) => return Some(piece),
                    Err(error) if error.code() == Code::NotFound => break,
                    Err(error) => {
                        let (address, error) = (self.address.as_str(), error.message());
                        tracing::warn!(address, error, "cannot read the planner's download");
                        self.channels.give_up(address);
                    }
                }
            }
            None
        })
    }
}
