//! Serves segments and downloads to other workers, and checks and copies segments for the leader.
//!
//! Requests contain no paths: those are made here. A limited number of blocking threads read
//! the files. A slow reader ties up one of these threads until it finishes or disconnects.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Request, Response, Status, Streaming};
use vivat_engine::segment::open_run;
use vivat_engine::{SegmentError, SegmentFile, verify};
use vivat_failpoint::point;
use vivat_files::remote::Downloads;
use vivat_ground::{Threads, Transport};
use vivat_proto::error::{collect, narrow, required, status};
use vivat_proto::v1;
use vivat_proto::v1::error_detail::Kind;
use vivat_proto::v1::segment_service_server::SegmentService;
use vivat_shared::ids::{AttemptId, JobId, RoundId, TaskId, TaskKind, WorkerEpoch, WorkerId};
use vivat_shared::limits::{FETCH_BATCH_MAX, SERVED_STREAMS_MAX, STREAM_CHUNK_BYTES};

use super::copy::Source;
use super::tickets::TicketCheck;
use crate::blocks::{Blocks, check_disk};
use crate::dir::WorkerDir;
use crate::holders::Holders;

/// How long a request waits for a free stream. This is much shorter than the timeout after which
/// the reader considers this worker dead.
const TURN_WAIT: Duration = Duration::from_secs(2);
/// Number of messages read ahead of a slow reader.
const READ_AHEAD: usize = 4;

/// The service.
#[derive(Debug)]
pub(crate) struct SegmentServer {
    dir: Arc<WorkerDir>,
    registered: watch::Receiver<Option<WorkerEpoch>>,
    streams: Arc<Semaphore>,
    /// `None` if other workers need no tickets.
    tickets: Option<TicketCheck>,
    /// The channels to workers whose segments it copies.
    holders: Holders,
    downloads: Downloads,
}

/// A request, decoded.
#[derive(Debug)]
struct SegmentOrder {
    number: u64,
    /// `None` for the whole files.
    partition: Option<u32>,
    maps: Vec<AttemptId>,
    offset: u64,
}

type Answer = Result<v1::FetchSegmentsResponse, Status>;

impl SegmentServer {
    pub(crate) fn new(
        dir: Arc<WorkerDir>,
        registered: watch::Receiver<Option<WorkerEpoch>>,
    ) -> Self {
        Self {
            dir,
            registered,
            streams: Arc::new(Semaphore::new(SERVED_STREAMS_MAX)),
            tickets: None,
            holders: Holders::new(Transport::default()),
            downloads: Downloads::default(),
        }
    }

    /// Sets how it calls other workers. On secured connections it requires tickets, from the moment
    /// that `blocks` requires them.
    pub(crate) fn with_transport(self, blocks: Blocks, transport: &Transport) -> Self {
        Self {
            tickets: TicketCheck::new(blocks, transport),
            holders: Holders::new(transport.clone()),
            ..self
        }
    }

    /// Sets the copies of web files that it serves.
    pub(crate) fn with_downloads(self, downloads: Downloads) -> Self {
        Self { downloads, ..self }
    }

    /// Returns a server whose streams are all in use.
    #[cfg(test)]
    pub(super) fn busy(dir: Arc<WorkerDir>) -> Self {
        let (_registered, watched) = watch::channel(None);
        Self {
            streams: Arc::new(Semaphore::new(0)),
            ..Self::new(dir, watched)
        }
    }
}

#[tonic::async_trait]
impl SegmentService for SegmentServer {
    type FetchSegmentsStream = ReceiverStream<Answer>;

    async fn fetch_segments(
        &self,
        request: Request<Streaming<v1::FetchSegmentsRequest>>,
    ) -> Result<Response<Self::FetchSegmentsStream>, Status> {
        let mut check = match &self.tickets {
            Some(tickets) => tickets.for_caller(vivat_ground::caller(request.extensions())?),
            None => None,
        };
        let mut orders = request.into_inner();
        let (answers, stream) = mpsc::channel(READ_AHEAD);
        let (dir, turns) = (self.dir.clone(), self.streams.clone());
        tokio::spawn(async move {
            let mut number = 0;
            // A reader that has vanished sends no more requests.
            while let Ok(Some(request)) = orders.message().await {
                let admitted = check.as_mut().map_or(Ok(()), |check| {
                    check.admit(JobId(request.job), &request.ticket)
                });
                let answered = match admitted {
                    Ok(()) => answer(&dir, &turns, number, request, &answers).await,
                    Err(refusal) => Err(refusal),
                };
                if let Err(refusal) = answered {
                    // Sending fails if the reader is gone.
                    let _gone = answers.send(Err(refusal)).await;
                    break;
                }
                number += 1;
            }
        });
        Ok(Response::new(ReceiverStream::new(stream)))
    }

    async fn probe_segments(
        &self,
        request: Request<v1::ProbeSegmentsRequest>,
    ) -> Result<Response<v1::ProbeSegmentsResponse>, Status> {
        let request = request.into_inner();
        let holder: WorkerEpoch = required(request.holder, "holder")?.into();
        let map: AttemptId = required(request.map, "map")?.try_into()?;
        let registered = *self.registered.borrow();
        if registered.is_some_and(|own| own.worker != holder.worker) {
            return Ok(Response::new(v1::ProbeSegmentsResponse {
                healthy: false,
                problem: format!("{} is not at this address", holder.worker),
            }));
        }
        let path = self.dir.segment_path(map);
        let problem = match self.dir.threads().run(move || verify(&path)).await {
            Ok(Ok(_)) => String::new(),
            Ok(Err(error)) => error.to_string(),
            Err(_panicked) => return Err(Status::internal("the probe panicked")),
        };
        Ok(Response::new(v1::ProbeSegmentsResponse {
            healthy: problem.is_empty(),
            problem,
        }))
    }

    async fn copy_segments(
        &self,
        request: Request<v1::CopySegmentsRequest>,
    ) -> Result<Response<v1::CopySegmentsResponse>, Status> {
        let request = request.into_inner();
        let own = (*self.registered.borrow()).zip(self.dir.cluster());
        let is_meant = own.is_some_and(|(own, cluster)| {
            own.worker.0 == request.worker && cluster.to_string() == request.cluster_id
        });
        if !is_meant {
            let worker = WorkerId(request.worker);
            let problem = format!("{worker} is not at this address");
            return Err(Status::failed_precondition(problem));
        }
        check_disk(&self.dir)?;
        let channel = self.holders.get(&request.from);
        let source = Source {
            channel: channel.ok_or_else(|| Status::invalid_argument("`from` is no address"))?,
            ticket: request.ticket,
        };
        let maps: Vec<AttemptId> = collect(request.maps)?;
        let copied = source.copy_to(&self.dir, &maps).await?;
        let copied = copied.into_iter().map(Into::into).collect();
        Ok(Response::new(v1::CopySegmentsResponse { copied }))
    }

    async fn read_download(
        &self,
        request: Request<v1::ReadDownloadRequest>,
    ) -> Result<Response<v1::ReadDownloadResponse>, Status> {
        let (_, extensions, request) = request.into_parts();
        let job = JobId(request.job);
        if let Some(tickets) = &self.tickets
            && let Some(mut check) = tickets.for_caller(vivat_ground::caller(&extensions)?)
        {
            check.admit(job, &request.ticket)?;
        }

        let downloads = self.downloads.for_job(job, request.retries);
        let read = move || downloads.read_piece(&request.url, request.offset);
        let piece = self.dir.threads().run(read).await??;
        let piece = piece.ok_or_else(|| Status::not_found("the file has no copy here"))?;
        Ok(Response::new(v1::ReadDownloadResponse {
            data: piece.data,
            bytes: piece.stat.bytes,
            crc32c: piece.crc32c,
            version: piece.stat.version,
            has_ranges: piece.has_ranges,
        }))
    }

    async fn ping(
        &self,
        request: Request<v1::PingRequest>,
    ) -> Result<Response<v1::PingResponse>, Status> {
        let padding = request.into_inner().padding;
        Ok(Response::new(v1::PingResponse { padding }))
    }
}

fn order(number: u64, request: v1::FetchSegmentsRequest) -> Result<SegmentOrder, Status> {
    if request.maps.len() > FETCH_BATCH_MAX {
        let problem = format!("at most {FETCH_BATCH_MAX} segments at once");
        return Err(Status::invalid_argument(problem));
    }
    let round = RoundId {
        job: JobId(request.job),
        step: narrow(request.step, "step")?,
        round: request.round,
    };
    let mut maps = Vec::with_capacity(request.maps.len());
    for fetched in request.maps {
        maps.push(AttemptId {
            task: TaskId {
                round,
                kind: TaskKind::Map,
                index: fetched.map,
            },
            number: narrow(fetched.attempt, "attempt")?,
        });
    }
    Ok(SegmentOrder {
        number,
        partition: (!request.whole_files).then_some(request.partition),
        maps,
        offset: request.offset,
    })
}

/// Answers one request as soon as a stream is free. It is not an error if the reader is gone.
async fn answer(
    dir: &Arc<WorkerDir>,
    turns: &Semaphore,
    number: u64,
    request: v1::FetchSegmentsRequest,
    answers: &mpsc::Sender<Answer>,
) -> Result<(), Status> {
    let order = order(number, request)?;
    let _turn = match tokio::time::timeout(TURN_WAIT, turns.acquire()).await {
        Ok(turn) => turn.map_err(|_| Status::unavailable("this worker is stopping"))?,
        Err(_elapsed) => return Err(Status::resource_exhausted("all streams are taken")),
    };
    if matches!(dir.threads(), Threads::Callers(_)) {
        dir.threads().disk_answers().await;
        return answer_at_once(dir, &order, answers).await;
    }
    let (dir, answers) = (dir.clone(), answers.clone());
    let served = tokio::task::spawn_blocking(move || {
        let mut send = |answer| answers.blocking_send(answer).is_ok();
        serve(&dir, &order, &mut send)
    });
    match served.await {
        Ok(served) => served.map_err(|refusal| *refusal),
        Err(_panicked) => Err(Status::internal("reading segments panicked")),
    }
}

/// Buffers the whole answer before sending it. A simulated worker has no thread that could block on
/// a slow reader.
async fn answer_at_once(
    dir: &WorkerDir,
    order: &SegmentOrder,
    answers: &mpsc::Sender<Answer>,
) -> Result<(), Status> {
    let mut all = Vec::new();
    let read = serve(dir, order, &mut |answer| {
        all.push(answer);
        true
    });
    for answer in all {
        if answers.send(answer).await.is_err() {
            return Ok(());
        }
    }
    read.map_err(|refusal| *refusal)
}

/// Sends the segments of a request. An error also ends all later requests on the stream.
fn serve(
    dir: &WorkerDir,
    order: &SegmentOrder,
    send: &mut dyn FnMut(Answer) -> bool,
) -> Result<(), Box<Status>> {
    point("segment-serve").map_err(|error| Status::internal(error.to_string()))?;
    let mut skip_bytes = order.offset;
    for (position, &map) in (0_u32..).zip(&order.maps) {
        let refuse = |error| refusal(map, &error);
        let path = dir.segment_path(map);
        let run = match order.partition {
            Some(partition) => open_run(&path, partition),
            None => SegmentFile::open(&path).and_then(SegmentFile::into_whole),
        };
        let mut run = run.map_err(refuse)?;
        let mut announced = Some(run.left_bytes());
        run.skip(std::mem::take(&mut skip_bytes));
        loop {
            let data = Bytes::from(run.read_chunk(STREAM_CHUNK_BYTES).map_err(refuse)?);
            let answer = v1::FetchSegmentsResponse {
                position,
                segment_bytes: announced.take(),
                data,
                order: order.number,
            };
            if !send(Ok(answer)) {
                return Ok(());
            }
            if run.left_bytes() == 0 {
                break;
            }
        }
    }
    Ok(())
}

fn refusal(map: AttemptId, error: &SegmentError) -> Box<Status> {
    tracing::warn!(%map, error = %error, "cannot serve a segment");
    Box::new(match error {
        SegmentError::Io { source } if source.kind() == ErrorKind::NotFound => status(
            Code::NotFound,
            format!("{map} is not here"),
            Kind::SegmentGone(v1::SegmentGone {}),
        ),
        SegmentError::Io { source } => Status::internal(source.to_string()),
        SegmentError::NewerFormat { .. } => status(
            Code::NotFound,
            format!("{map} cannot be read here: {error}"),
            Kind::SegmentGone(v1::SegmentGone {}),
        ),
        SegmentError::Damaged { .. } => status(
            Code::DataLoss,
            format!("{map}: {error}"),
            Kind::SegmentDamaged(v1::SegmentDamaged {}),
        ),
    })
}
