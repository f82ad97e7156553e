//! The parts of a worker that all its attempts share.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use vivat_client::LeaderClient;
use vivat_engine::SegmentCompression;
use vivat_files::remote::{Downloads, Stores, Waiting};
use vivat_files::rules::Rules;
use vivat_files::secrets::{OwnCredentials, Secrets};
use vivat_ground::Transport;
use vivat_shared::ids::JobId;
use vivat_shared::networks::Networks;
use vivat_store::Retention;

use super::broadcast::Broadcasts;
use super::downloads::FailedPlanners;
use super::masks::MaskCache;
use super::programs::{BuiltProgram, Programs};
use super::secrets::MissingSecrets;
use super::side_files::SideFileCache;
use crate::blocks::Blocks;
use crate::datasets::{BlockLists, Replicator};
use crate::dir::WorkerDir;
use crate::held::{Grant, ShortWork};
use crate::holders::Holders;
use crate::shared_attempts::SharedAttempts;

/// The memory of the spare slot. It is part of what a worker needs beyond `--memory`.
const SPARE_MEMORY_BYTES: usize = 32 * 1024 * 1024;

/// The parts of a worker that all its attempts share.
#[derive(Debug)]
pub(crate) struct Services {
    pub(crate) attempts: Arc<SharedAttempts>,
    pub(crate) dir: Arc<WorkerDir>,
    pub(crate) leader: LeaderClient,
    pub(crate) blocks: Blocks,
    pub(crate) runtime: Handle,
    client_rules: Arc<Rules>,
    admin_rules: Arc<Rules>,
    /// The number of ordinary slots.
    pub(crate) slot_count: u32,
    pub(crate) slot_memory_bytes: usize,
    pub(crate) segment_compression: SegmentCompression,
    /// The stores of jobs without secrets. Attempts use [`Self::stores`].
    pub(crate) default_stores: Arc<Stores>,
    pub(crate) secrets: Secrets,
    pub(crate) missing_secrets: MissingSecrets,
    /// The URLs that jobs with secrets write to, for cleaning up. They are not noted on disk,
    /// because after a restart the worker would go there with its own credentials.
    pub(crate) secret_outputs: Mutex<HashMap<JobId, (String, Arc<Stores>)>>,
    pub(crate) block_lists: Arc<BlockLists>,
    pub(super) programs: Programs,
    pub(super) broadcasts: Broadcasts,
    pub(super) side_files: SideFileCache,
    pub(super) masks: MaskCache,
    pub(crate) downloads: Downloads,
    /// The channels over which it reads the downloads of other workers.
    pub(super) planners: Arc<Holders>,
    pub(super) failed_planners: Arc<FailedPlanners>,
}

/// What [`Services`] are created from.
pub(crate) struct ServicesConfig {
    pub(crate) attempts: Arc<SharedAttempts>,
    pub(crate) dir: Arc<WorkerDir>,
    pub(crate) leader: LeaderClient,
    pub(crate) blocks: Blocks,
    pub(crate) runtime: Handle,
    /// The rules for the jobs of clients who are no admins.
    pub(crate) client_rules: Arc<Rules>,
    pub(crate) admin_rules: Arc<Rules>,
    pub(crate) slot_count: u32,
    pub(crate) slot_memory_bytes: usize,
    pub(crate) segment_compression: SegmentCompression,
    pub(crate) programs: Programs,
    /// The networks that URLs of jobs may lead to.
    pub(crate) networks: Networks,
    pub(crate) secrets: Secrets,
    pub(crate) own_credentials: OwnCredentials,
    pub(crate) transport: Transport,
}

impl Services {
    pub(crate) fn new(config: ServicesConfig) -> Self {
        let stores = Stores::new(config.networks, config.own_credentials, &config.secrets);
        let dir = config.dir.clone();
        Self {
            attempts: config.attempts,
            dir: config.dir,
            block_lists: Arc::new(BlockLists::new(config.leader.clone())),
            leader: config.leader,
            blocks: config.blocks,
            runtime: config.runtime,
            client_rules: config.client_rules,
            admin_rules: config.admin_rules,
            slot_count: config.slot_count,
            slot_memory_bytes: config.slot_memory_bytes,
            segment_compression: config.segment_compression,
            default_stores: Arc::new(stores),
            secrets: config.secrets,
            missing_secrets: MissingSecrets::default(),
            secret_outputs: Mutex::default(),
            programs: config.programs,
            broadcasts: Broadcasts::default(),
            side_files: SideFileCache::default(),
            masks: MaskCache::default(),
            downloads: Downloads::new(move |job| dir.job_scratch(job)),
            planners: Arc::new(Holders::new(config.transport)),
            failed_planners: Arc::default(),
        }
    }

    /// Returns what an attempt's job may do here.
    pub(crate) fn rules(&self, grant: &Grant) -> &Arc<Rules> {
        if grant.is_for_admin {
            &self.admin_rules
        } else {
            &self.client_rules
        }
    }

    /// Returns the memory of an attempt. In the spare slot it has less, unless it could not run
    /// again with more.
    pub(crate) fn memory_bytes(&self, grant: &Grant) -> usize {
        let began_in_spare = grant.began_in_spare.load(Ordering::Relaxed);
        if began_in_spare && grant.short == Some(ShortWork::Repeatable) {
            self.slot_memory_bytes.min(SPARE_MEMORY_BYTES)
        } else {
            self.slot_memory_bytes
        }
    }

    /// Drops what is cached for jobs that have ended. Returns their programs: dropping those kills
    /// processes and deletes files, which may take long.
    pub(crate) fn forget_jobs(&self, jobs: &[JobId]) -> Vec<Arc<BuiltProgram>> {
        self.masks.forget(jobs);
        self.downloads.forget(jobs);
        self.drop_caches(jobs)
    }

    /// Drops what is cached for any job and can be made again, when a registration has ended.
    /// Masters that come from a backup repeat stages, and fill their datasets with other blocks.
    pub(crate) fn drop_all_caches(&self) -> Vec<Arc<BuiltProgram>> {
        self.drop_caches(&[self.dir.jobs(), self.programs.jobs()].concat())
    }

    fn drop_caches(&self, jobs: &[JobId]) -> Vec<Arc<BuiltProgram>> {
        self.broadcasts.forget(jobs);
        self.block_lists.forget_ended(jobs);
        self.side_files.forget(jobs);
        self.programs.forget(jobs)
    }

    /// Returns the handle that an attempt's thread uses to wait for remote calls.
    pub(crate) fn waiting(&self, grant: &Grant) -> Waiting {
        Waiting {
            runtime: self.runtime.clone(),
            stopped: grant.stopped.clone(),
            requests: grant.requests.clone(),
        }
    }

    /// Returns the writer of an attempt's blocks, which also makes their copies.
    pub(crate) fn replicator<'r>(
        &'r self,
        grant: &'r Grant,
        retention: Retention,
    ) -> Replicator<'r> {
        Replicator {
            blocks: &self.blocks,
            leader: &self.leader,
            leader_waits: &grant.leader_waits,
            worker: grant.worker.worker,
            retention,
        }
    }
}
