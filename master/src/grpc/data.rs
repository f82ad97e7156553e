//! `DataService`: the directory of datasets.

use std::ops::RangeInclusive;

use bytes::Bytes;
use prost::Message as _;
use tonic::{Request, Response, Status};
use vivat_core::command::not_yours;
use vivat_core::command::{Command, DataCommand, DatasetSeal, Rejection, Reply, ShareCommand};
use vivat_core::placement::{CopyOrder, shortages};
use vivat_core::state::{Dataset, Occasion};
use vivat_core::{Level, State, query};
use vivat_identity::BlockRight;
use vivat_proto::convert::dataset::open_from_wire;
use vivat_proto::convert::job::format_to_wire;
use vivat_proto::convert::view::{
    changers_to_wire, owner_to_wire, shared_from_wire, shared_to_wire,
};
use vivat_proto::error::{collect, required};
use vivat_proto::v1;
use vivat_proto::v1::data_service_server::DataService;
use vivat_shared::caller::Caller;
use vivat_shared::compat::NO_WORKER_FOR_DATA;
use vivat_shared::identity::Role;
use vivat_shared::ids::{BlockId, DatasetId, JobId, WorkerId};
use vivat_shared::limits::{BLOCKS_LISTED_MAX, MESSAGE_BYTES_MAX, REPLICAS_MAX};
use vivat_shared::logs::job_of_log_dataset;

use super::jobs::unexpected;
use super::tickets::pipeline;
use super::{Services, disk_limit, opened, outputs};
use crate::leader::data::{BlockReport, OPEN_IDLE, PlaceRequest};

/// Maximum number of pipelines in one answer.
const PIPELINES_MAX: usize = 64;
/// Maximum number of datasets in one page.
const DATASETS_LISTED_MAX: usize = 1_000;
/// How much of a message a page may fill.
const PAGE_BYTES_MAX: usize = MESSAGE_BYTES_MAX / 2;

#[tonic::async_trait]
impl DataService for Services {
    async fn open_dataset(
        &self,
        request: Request<v1::OpenDatasetRequest>,
    ) -> Result<Response<v1::OpenDatasetResponse>, Status> {
        let (caller, request) = opened(request)?;
        let overwrite = request.overwrite;
        let announced = disk_limit::Announced {
            bytes: request.bytes,
            is_upload: request.is_upload,
        };
        let (key, spec) = open_from_wire(request)?;
        let leader = self.leader()?;
        disk_limit::check_new(self, &caller, &key, &spec, announced).await?;
        let open = if overwrite {
            self.check_level(Level::V0_6)?;
            DataCommand::OpenReplacement { key, spec }
        } else {
            DataCommand::OpenDataset { key, spec }
        };
        let reply = self.change(&caller, open).await?;
        let Reply::Dataset {
            dataset,
            sealed,
            blocks,
        } = reply
        else {
            return Err(unexpected(&reply));
        };
        leader.touch(dataset);
        Ok(Response::new(v1::OpenDatasetResponse {
            dataset: dataset.0,
            idle_ms: u64::try_from(OPEN_IDLE.as_millis()).unwrap_or(u64::MAX),
            sealed,
            blocks,
        }))
    }

    async fn place_blocks(
        &self,
        request: Request<v1::PlaceBlocksRequest>,
    ) -> Result<Response<v1::PlaceBlocksResponse>, Status> {
        let (caller, request) = opened(request)?;
        let dataset = DatasetId(request.dataset);
        let leader = self.leader()?;
        self.check_writer(&caller, dataset)?;
        let block = BlockId {
            dataset,
            index: request.block_index,
        };
        disk_limit::note_part(self, &caller, block, request.part_bytes).await?;
        let is_temporary = request.is_temporary || leader.is_upload(dataset);
        let pipelines = leader.place(&PlaceRequest {
            dataset,
            count: PIPELINES_MAX.min(request.count.max(1) as usize),
            replicas: usize::from(REPLICAS_MAX).min(request.replicas.max(1) as usize),
            block_bytes: request.block_bytes,
            avoid: request.avoid.into_iter().map(WorkerId).collect(),
            near_host: request.near_host,
            is_temporary,
        });
        if pipelines.iter().any(Vec::is_empty) || pipelines.is_empty() {
            let raft = leader.raft();
            let is_live =
                |state: &State| state.reliance().runners(Occasion::LastResort).count() > 0;
            let has_workers = raft.read(is_live);
            return Err(no_room(request.block_bytes, has_workers));
        }
        let ticket = self.write_ticket(&caller, dataset)?;
        let may_write = !ticket.is_empty();
        let read_ticket = if may_write && caller.owner().is_none() {
            self.ticket(&caller, dataset, BlockRight::Read)?
        } else {
            Bytes::new()
        };
        let pipelines = pipelines
            .into_iter()
            .map(|hops| pipeline(&leader, &caller, dataset, hops, may_write));
        Ok(Response::new(v1::PlaceBlocksResponse {
            pipelines: pipelines.collect::<Result<_, Status>>()?,
            ticket,
            read_ticket,
            is_temporary,
        }))
    }

    async fn append_blocks(
        &self,
        request: Request<v1::AppendBlocksRequest>,
    ) -> Result<Response<v1::AppendBlocksResponse>, Status> {
        let (caller, request) = opened(request)?;
        let dataset = DatasetId(request.dataset);
        self.leader()?.touch_blocks(dataset);
        let command = DataCommand::AppendBlocks {
            dataset,
            first: request.first,
            blocks: collect(request.blocks)?,
        };
        match self.change(&caller, command).await? {
            Reply::Dataset { blocks, .. } => Ok(Response::new(v1::AppendBlocksResponse { blocks })),
            other => Err(unexpected(&other)),
        }
    }

    async fn seal_dataset(
        &self,
        request: Request<v1::SealDatasetRequest>,
    ) -> Result<Response<v1::SealDatasetResponse>, Status> {
        let (caller, request) = opened(request)?;
        let dataset = DatasetId(request.dataset);
        let files = request.files.unwrap_or_default().files;
        let seal = DatasetSeal {
            blocks: request.blocks,
            list_blocks: request.list_blocks,
            files: files.into_iter().map(Into::into).collect(),
            file_count: request.file_count,
            bytes: request.bytes,
        };
        let seal = if request.overwrite {
            self.check_level(Level::V0_6)?;
            DataCommand::SealReplacement { dataset, seal }
        } else {
            DataCommand::SealDataset { dataset, seal }
        };
        self.change(&caller, seal).await?;
        let short = self
            .look(move |state| {
                let known = state.directory().get(dataset);
                known.map_or(0, |known| shortages(state, known).short_blocks)
            })
            .await?;
        let short_blocks = short;
        Ok(Response::new(v1::SealDatasetResponse { short_blocks }))
    }

    async fn abandon_dataset(
        &self,
        request: Request<v1::AbandonDatasetRequest>,
    ) -> Result<Response<v1::AbandonDatasetResponse>, Status> {
        let (caller, request) = opened(request)?;
        let dataset = DatasetId(request.dataset);
        let term = self.leader()?.term();
        let abandon = DataCommand::AbandonDataset { dataset, term };
        self.change(&caller, abandon).await?;
        Ok(Response::new(v1::AbandonDatasetResponse {}))
    }

    async fn get_dataset(
        &self,
        request: Request<v1::GetDatasetRequest>,
    ) -> Result<Response<v1::GetDatasetResponse>, Status> {
        use v1::get_dataset_request::Which;
        let (caller, request) = opened(request)?;
        let which = required(request.which, "which")?;
        let orders = self.leader()?.copying();
        let answer = self
            .look(|state| {
                let (known, asked) = match &which {
                    Which::Name(name) => {
                        let known = state.directory().named(name);
                        let unknown = || Rejection::UnknownDatasetName(name.clone());
                        (known.ok_or_else(unknown)?, format!("`{name}`"))
                    }
                    Which::Dataset(id) => {
                        let id = DatasetId(*id);
                        if let Some(output) = outputs::unfinished(state, &caller, id) {
                            return Ok(output);
                        }
                        (find(state, id)?, id.to_string())
                    }
                };
                check_reader(state, &caller, known, asked)?;
                let files = known.listed().map(|files| v1::DatasetFiles {
                    manifest: Default::default(),
                    files: files.iter().cloned().map(Into::into).collect(),
                });
                let dataset = Some(describe(state, &caller, known, &orders));
                Ok(v1::GetDatasetResponse { dataset, files })
            })
            .await?;
        self.answer(answer)
    }

    async fn list_datasets(
        &self,
        request: Request<v1::ListDatasetsRequest>,
    ) -> Result<Response<v1::ListDatasetsResponse>, Status> {
        let (caller, request) = opened(request)?;
        let limit = page(request.limit, DATASETS_LISTED_MAX);
        let orders = self.leader()?.copying();
        let answer = self
            .look(|state| {
                let may_read = |known: &&Dataset| state.may_read(&caller, known);
                let mut rest = state.directory().after(&request.after).filter(may_read);
                let datasets: Vec<_> = rest
                    .by_ref()
                    .take(limit)
                    .map(|known| describe(state, &caller, known, &orders))
                    .collect();
                let more = rest.next().is_some();
                let forgotten = state.directory().forgotten();
                v1::ListDatasetsResponse {
                    datasets,
                    more,
                    forgotten: forgotten.map(range_to_wire).collect(),
                }
            })
            .await?;
        Ok(Response::new(answer))
    }

    async fn list_blocks(
        &self,
        request: Request<v1::ListBlocksRequest>,
    ) -> Result<Response<v1::ListBlocksResponse>, Status> {
        let (caller, request) = opened(request)?;
        let dataset = DatasetId(request.dataset);
        let limit = u32::try_from(page(request.limit, BLOCKS_LISTED_MAX)).unwrap_or(u32::MAX);
        let mut answer = self
            .look(|state| {
                if has_no_log_yet(state, &caller, dataset) {
                    return Ok(v1::ListBlocksResponse::default());
                }
                let known = find(state, dataset)?;
                check_reader(state, &caller, known, dataset)?;
                let total = known.blocks.len();
                let end = request.first.saturating_add(limit).min(total);
                let mut bytes = 0;
                let blocks = (request.first..end)
                    .filter_map(|position| located(state, known, position))
                    .take_while(|block| {
                        bytes += block.encoded_len();
                        bytes <= PAGE_BYTES_MAX
                    })
                    .collect();
                Ok(v1::ListBlocksResponse {
                    blocks,
                    total,
                    ticket: Bytes::new(),
                })
            })
            .await?;
        if let Ok(listed) = &mut answer {
            listed.ticket = self.ticket(&caller, dataset, BlockRight::Read)?;
        }
        self.answer(answer)
    }

    async fn remove_dataset(
        &self,
        request: Request<v1::RemoveDatasetRequest>,
    ) -> Result<Response<v1::RemoveDatasetResponse>, Status> {
        let (caller, request) = opened(request)?;
        let command = DataCommand::RemoveDataset {
            name: request.name,
            dataset: DatasetId(request.dataset),
            when_unread: request.when_unread,
        };
        self.change(&caller, command).await?;
        Ok(Response::new(v1::RemoveDatasetResponse {}))
    }

    async fn mark_temporary(
        &self,
        request: Request<v1::MarkTemporaryRequest>,
    ) -> Result<Response<v1::MarkTemporaryResponse>, Status> {
        use v1::mark_temporary_request::What;
        let (caller, request) = opened(request)?;
        self.check_level(Level::V0_5)?;
        let what = required(request.what, "what")?;
        match what {
            What::Upload(dataset) => {
                let dataset = DatasetId(dataset);
                self.change(&caller, DataCommand::MarkUpload { dataset })
                    .await?;
                self.leader()?.renew_upload(dataset);
            }
            What::FetchedJob(job) | What::KeptJob(job) => {
                let (job, is_temporary) = (JobId(job), matches!(what, What::FetchedJob(_)));
                self.change(&caller, DataCommand::MarkResult { job, is_temporary })
                    .await?;
            }
        }
        Ok(Response::new(v1::MarkTemporaryResponse {}))
    }

    async fn share_dataset(
        &self,
        request: Request<v1::ShareDatasetRequest>,
    ) -> Result<Response<v1::ShareDatasetResponse>, Status> {
        let (caller, request) = opened(request)?;
        let with = shared_from_wire(&request.shared_with, &request.may_change)?;
        let name = request.name;
        self.share(&caller, ShareCommand::Dataset { name, with })
            .await?;
        Ok(Response::new(v1::ShareDatasetResponse {}))
    }

    async fn remove_forgotten(
        &self,
        request: Request<v1::RemoveForgottenRequest>,
    ) -> Result<Response<v1::RemoveForgottenResponse>, Status> {
        let (caller, request) = opened(request)?;
        self.check_level(Level::V0_2)?;
        let until = DatasetId(request.until);
        self.change(&caller, DataCommand::RemoveForgotten { until })
            .await?;
        Ok(Response::new(v1::RemoveForgottenResponse {}))
    }

    async fn report_blocks(
        &self,
        request: Request<v1::ReportBlocksRequest>,
    ) -> Result<Response<v1::ReportBlocksResponse>, Status> {
        let leader = self.leader_for_worker()?;
        let (caller, request) = opened(request)?;
        let worker = self.calling_worker(&caller, request.worker)?;
        let report = BlockReport {
            after: request.after.map(Into::into),
            blocks: collect(request.blocks)?,
            last: request.last,
        };
        let orders = leader
            .report_blocks(worker, &report)
            .await
            .map_err(|error| self.status(error))?;
        Ok(Response::new(v1::ReportBlocksResponse {
            remove: orders.remove.into_iter().map(Into::into).collect(),
            unknown: orders.unknown.into_iter().map(Into::into).collect(),
        }))
    }

    async fn report_lost_blocks(
        &self,
        request: Request<v1::ReportLostBlocksRequest>,
    ) -> Result<Response<v1::ReportLostBlocksResponse>, Status> {
        let leader = self.leader_for_worker()?;
        let (caller, request) = opened(request)?;
        let worker = self.calling_worker(&caller, request.worker)?;
        let blocks = request.blocks.into_iter().map(Into::into).collect();
        leader
            .report_lost_blocks(worker, blocks)
            .await
            .map_err(|error| self.status(error))?;
        Ok(Response::new(v1::ReportLostBlocksResponse {}))
    }
}

impl Services {
    /// Proposes a client's change to the directory or to a value.
    pub(super) async fn change(
        &self,
        caller: &Caller,
        command: impl Into<Command>,
    ) -> Result<Reply, Status> {
        let leader = self.leader()?;
        let answered = leader.propose_for_client(caller, command.into()).await;
        answered.map_err(|error| self.status(error))
    }

    /// Proposes a change to who may read or modify a job or a dataset.
    pub(super) async fn share(&self, caller: &Caller, command: ShareCommand) -> Result<(), Status> {
        self.check_level(Level::V0_2)?;
        self.change(caller, command).await?;
        Ok(())
    }

    /// Checks that the cluster has the level that a command needs, so that all masters can read it.
    pub(super) fn check_level(&self, needed: Level) -> Result<(), Status> {
        self.leader()?;
        if self.raft.level() < needed {
            return Err(self.status(Rejection::NeedsLevel(needed).into()));
        }
        Ok(())
    }

    /// Checks that a client writes only blocks of its own datasets. Workers may write any, because
    /// they also write outputs, which are not datasets yet.
    fn check_writer(&self, caller: &Caller, dataset: DatasetId) -> Result<(), Status> {
        match caller {
            Caller::Known(identity) if identity.role != Role::Worker => {}
            Caller::Local | Caller::Known(_) => return Ok(()),
        }
        // The caller was told the dataset's id only after its creation was applied here.
        let judged = self.raft.read(|state| {
            let known = find(state, dataset)?;
            match caller.may_have(known.owner.as_ref()) {
                true => Ok(()),
                false => Err(not_yours(dataset)),
            }
        });
        judged.map_err(|rejection| self.status(rejection.into()))
    }

    fn answer<T>(&self, found: Result<T, Rejection>) -> Result<Response<T>, Status> {
        found
            .map(Response::new)
            .map_err(|rejection| self.status(rejection.into()))
    }

    /// Reads the state with a linearizable read.
    pub(super) async fn look<T>(&self, read: impl FnOnce(&State) -> T) -> Result<T, Status> {
        let answered = self.leader()?.read_decided(|state, _| read(state)).await;
        answered.map_err(|error| self.status(error))
    }
}

fn range_to_wire(range: RangeInclusive<DatasetId>) -> v1::DatasetRange {
    let (first, last) = range.into_inner();
    v1::DatasetRange {
        first: first.0,
        last: last.0,
    }
}

fn find(state: &State, dataset: DatasetId) -> Result<&Dataset, Rejection> {
    let known = state.directory().get(dataset);
    known.ok_or(Rejection::UnknownDataset(dataset))
}

/// Returns true if the dataset is for the logs of a job that the caller may see, and no attempt has
/// stored a log yet. The caller then needs only the ticket, to read running attempts' logs.
fn has_no_log_yet(state: &State, caller: &Caller, dataset: DatasetId) -> bool {
    let job = job_of_log_dataset(dataset).and_then(|job| state.job(job));
    job.is_some_and(|job| state.may_see(caller, job)) && state.directory().get(dataset).is_none()
}

/// Checks that the caller may read a dataset. A client may read its own and shared datasets, a
/// worker those that its jobs read. The error repeats the name or id that the caller gave, so that
/// guessing an id does not reveal the name.
fn check_reader(
    state: &State,
    caller: &Caller,
    dataset: &Dataset,
    asked: impl std::fmt::Display,
) -> Result<(), Rejection> {
    let is_worker = match caller {
        Caller::Known(identity) if identity.role == Role::Worker => {
            query::works_with(state, &identity.name, dataset)
        }
        Caller::Local | Caller::Known(_) => false,
    };
    if is_worker || state.may_read(caller, dataset) {
        return Ok(());
    }
    Err(not_yours(asked))
}

/// Returns the size of a page. A request for 0 means the largest.
pub(super) fn page(asked: u32, most: usize) -> usize {
    match asked {
        0 => most,
        asked => most.min(asked as usize),
    }
}

fn no_room(block_bytes: u64, has_workers: bool) -> Status {
    let problem = match has_workers {
        true => format!("no worker has room for a block of {block_bytes} bytes"),
        false => NO_WORKER_FOR_DATA.to_owned(),
    };
    vivat_proto::error::status(
        tonic::Code::ResourceExhausted,
        problem.clone(),
        v1::error_detail::Kind::NoRoom(v1::NoRoom { problem }),
    )
}

/// Returns the copies in progress for a dataset's blocks. Orders may be older than the state, so
/// copies that are already recorded are skipped.
fn copying(dataset: &Dataset, orders: &[CopyOrder]) -> Vec<v1::BlockCopy> {
    let is_due = |order: &&CopyOrder| {
        let position = dataset.blocks.position(order.block.id.index);
        let row = position.and_then(|at| dataset.blocks.rows().get(at as usize));
        row.is_some_and(|row| !row.workers.contains(&order.to))
    };
    let own = orders.iter().filter(|it| it.block.id.dataset == dataset.id);
    let copies = own.filter(is_due).map(|order| v1::BlockCopy {
        block: Some(order.block.into()),
        from: order.from.0,
        to: order.to.0,
    });
    copies.collect()
}

/// Describes a dataset. Only its owner and admins see who it is shared with.
fn describe(
    state: &State,
    caller: &Caller,
    dataset: &Dataset,
    orders: &[CopyOrder],
) -> v1::Dataset {
    let is_theirs = caller.may_have(dataset.owner.as_ref());
    let shared_with = state.shares().of_dataset(dataset.id);
    let shared_with = shared_with.filter(|_| is_theirs);
    let (format, fixed_bytes) = format_to_wire(dataset.spec.format);
    let lacks = shortages(state, dataset);
    let sealed = dataset.sealed.as_ref();
    let list_blocks = dataset.list_blocks();
    v1::Dataset {
        dataset: dataset.id.0,
        name: dataset.spec.name.clone(),
        format: format.into(),
        fixed_bytes,
        shape: v1::DatasetShape::from(dataset.spec.shape).into(),
        replicas: u32::from(dataset.spec.replicas),
        sealed: sealed.is_some(),
        bytes: sealed.map_or(0, |sealed| sealed.bytes),
        files: sealed.map_or(0, |sealed| sealed.file_count),
        blocks: dataset.blocks.len() - list_blocks,
        list_blocks,
        created_at_ms: dataset.created_at_ms,
        job: dataset.job.map_or(0, |job| job.0),
        short_blocks: lacks.short_blocks,
        lost_blocks: lacks.lost_blocks,
        owner: owner_to_wire(dataset.owner.as_ref()),
        shared_with: shared_to_wire(shared_with),
        may_change: changers_to_wire(shared_with),
        copying: copying(dataset, orders),
        missing_copies: lacks.missing_copies,
        missing_bytes: lacks.missing_bytes,
    }
}

fn located(state: &State, dataset: &Dataset, position: u32) -> Option<v1::DatasetBlock> {
    let row = dataset.blocks.rows().get(position as usize)?;
    let lost = row
        .workers
        .iter()
        .filter(|worker| !state.is_registered(**worker));
    Some(v1::DatasetBlock {
        lost_holders: lost.map(|worker| worker.0).collect(),
        ..query::locate_block(state, dataset, position)?.into()
    })
}
