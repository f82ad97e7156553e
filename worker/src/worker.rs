//! Starts the parts of a worker, owns them, and ends them.

use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::{oneshot, watch};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use vivat_client::{ClientOptions, LeaderClient};
use vivat_ground::{Environment, Threads, Transport};
use vivat_shared::threads::Thread;

use vivat_shared::ids::{AttemptId, WorkerEpoch};
use vivat_shared::limits::SLOTS_MAX;
use vivat_shared::resources::RESOURCES_LABEL;
use vivat_shared::{features, settings::DISK_LABEL, view::HOST_NAME_LABEL};
use vivat_store::{ScrubDriver, Store};

use crate::attempt::programs::Programs;
use crate::attempt::{Services, ServicesConfig};
use crate::blocks::{BlockRuntime, BlockServer, Blocks};
use crate::config::WorkerConfig;
use crate::departure::Departure;
use crate::dir::{DirError, DiskChecker, WorkerDir};
use crate::health::WorkerHealth;
use crate::held::{Held, Pool};
use crate::listen::{listen, serve};
use crate::load::Load;
use crate::metrics::{self, Facts};
use crate::outputs::cleanup::delete_leftover_objects;
use crate::session::{Introduction, PeerChecks, Session, ShutOut, leave};
use crate::shared_attempts::SharedAttempts;
use crate::shuffle::{SegmentServer, Shuffle};
use crate::slots::Slots;
use crate::start_error::StartError;

/// How long a shutdown waits for tasks, and then again for threads, after the grace period. On a
/// machine with few cores, the slots' threads are the slowest to stop.
const END_DEADLINE: Duration = Duration::from_secs(3);
/// How long a shutdown waits for the answer to the reports of the commands that it has stopped.
const LAST_REPORT_DEADLINE: Duration = Duration::from_secs(1);
/// `1 / END_SHARE` of the time to leave is for the shutdown at its end.
const END_SHARE: u32 = 10;
/// The directory of blocks, below the worker's directory.
const STORE_DIR: &str = "store";
/// Tests pause the scrubber, so that it does not repair the damage that they want to find.
const SCRUB_PAUSE_SET_BY_TESTS: &str = "VIVAT_SCRUB_PAUSED";

/// Starts workers.
#[derive(Debug)]
pub struct Worker;

/// A running worker. Dropping it stops the worker at once, without handing back its attempts.
#[derive(Debug)]
pub struct WorkerHandle {
    /// The address that others use to fetch segments and blocks.
    address: String,
    registered: watch::Receiver<Option<WorkerEpoch>>,
    leaving: watch::Sender<Option<WorkerEpoch>>,
    leader: LeaderClient,
    dir: Arc<WorkerDir>,
    services: Arc<Services>,
    attempts: Arc<SharedAttempts>,
    shuffle: Arc<Shuffle>,
    blocks: Blocks,
    health: WorkerHealth,
    _disk_checker: Option<DiskChecker>,
    grace: Duration,
    stop: CancellationToken,
    /// Receives the error that ended the session, if there was one.
    session_error: oneshot::Receiver<DirError>,
    /// The tasks of the session and the server.
    tasks: TaskTracker,
    threads: Vec<Thread<()>>,
    /// Checks blocks in the background; stops when it is dropped.
    scrub: Option<ScrubDriver>,
}

impl Worker {
    /// Starts a worker on the current tokio runtime. Several workers may run in one process. The
    /// worker registers as soon as there is a leader.
    ///
    /// # Errors
    ///
    /// Returns an error if the directory, the address or a setting cannot be used.
    ///
    /// # Panics
    ///
    /// Panics outside a tokio runtime.
    #[expect(
        clippy::too_many_lines,
        reason = "it connects the parts in the order in which they start"
    )]
    pub fn start(mut config: WorkerConfig) -> Result<WorkerHandle, StartError> {
        config.environment.transport = config.environment.transport.among_own_user();
        let (limits, attempts) = (limits(&mut config)?, attempts(&mut config));
        let runtime = Handle::current();
        let client_rules = Arc::new(config.client_rules());
        let admin_rules = Arc::new(config.admin_rules());
        let dir = open_dir(&config)?;
        let (blocks, scrub) = open_blocks(&config, &dir, &runtime)?;
        let transport = &config.environment.transport;
        let (fetch, engine) = config.memory_bytes();
        let (cells, crashed) = dir.running().map_err(StartError::Dir)?;
        let (incoming, address) = listen(config.listen, config.advertise_host, transport)?;

        let leader = leader(config.cluster, transport);
        let shuffle = Arc::new(Shuffle::new(
            attempts.clone(),
            dir.clone(),
            leader.clone(),
            runtime.clone(),
            transport.clone(),
            config.slots,
            fetch,
        ));
        let services = Arc::new(Services::new(ServicesConfig {
            client_rules,
            admin_rules,
            attempts: attempts.clone(),
            dir: dir.clone(),
            leader: leader.clone(),
            blocks: blocks.clone(),
            runtime,
            slot_count: config.slots,
            slot_memory_bytes: engine,
            segment_compression: config.segment_compression,
            programs: Programs::new(config.catalogue, config.has_tables),
            networks: config.networks,
            secrets: config.secrets,
            own_credentials: config.own_credentials,
            transport: transport.clone(),
        }));
        let slots = Arc::new(Slots::new(
            services.clone(),
            shuffle.clone(),
            cells,
            config.fail_after,
            Load::new(config.load_probability),
        ));
        let (tasks, stop) = (TaskTracker::new(), CancellationToken::new());
        let health = WorkerHealth::new(dir.clone(), blocks.clone(), tasks.clone());
        let disk_checker = dir.start_disk_check().map_err(StartError::Thread)?;
        let threads = start_slots(&slots, &config.environment, config.pace, &tasks)?;
        let (registered, watched) = watch::channel(None);
        let (leaving, watched_leaving) = watch::channel(None);
        let shut_out = ShutOut::load(&dir);
        if let Some(address) = config.metrics {
            let facts = Facts {
                slots: config.slots,
                attempts: attempts.clone(),
                health: health.clone(),
                registered: watched.clone(),
                keyring: transport.keyring().cloned(),
            };
            let listener = metrics::listen(address, &facts, &shut_out)?;
            tasks.spawn(metrics::serve(facts, listener, stop.clone()));
        }
        let segments = SegmentServer::new(dir.clone(), watched.clone());
        let segments = segments
            .with_transport(blocks.clone(), transport)
            .with_downloads(services.downloads.clone());
        tasks.spawn(serve(
            segments,
            BlockServer::new(blocks.clone(), dir.clone(), attempts.clone(), transport),
            incoming,
            shut_out.clone(),
            stop.clone(),
        ));
        let disk_bytes = services.blocks.store().usage().budget;
        let disk_label = (DISK_LABEL.to_owned(), disk_bytes.to_string());
        config.labels.extend([disk_label]);
        let session = Session {
            introduction: introduction(
                &dir,
                &address,
                config.slots,
                config.has_tables,
                config.labels,
            ),
            attempts: attempts.clone(),
            dir: dir.clone(),
            leader: leader.clone(),
            services: services.clone(),
            slots,
            shuffle: shuffle.clone(),
            blocks: blocks.clone(),
            shut_out,
            limits,
            health: health.clone(),
            peers: PeerChecks::new(transport),
            has_report_failed: false.into(),
            block_report_interval: config.block_report_interval,
            registered,
            leaving: watched_leaving,
        };
        let (send_error, session_error) = oneshot::channel();
        tasks.spawn(run(session, crashed, stop.clone(), send_error));
        tasks.close();
        Ok(WorkerHandle {
            address,
            registered: watched,
            leaving,
            leader,
            dir,
            services,
            attempts,
            shuffle,
            blocks,
            health,
            _disk_checker: disk_checker,
            grace: config.shutdown_grace,
            session_error,
            stop,
            tasks,
            threads,
            scrub,
        })
    }
}

impl WorkerHandle {
    /// Returns the address, `HOST:PORT`, that others use to fetch segments and blocks.
    #[must_use]
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Returns a receiver of the current registration. It is `None` before the first registration
    /// and between two.
    #[must_use]
    pub fn registered(&self) -> watch::Receiver<Option<WorkerEpoch>> {
        self.registered.clone()
    }

    /// Returns the blocks of datasets that the worker holds.
    #[must_use]
    pub fn blocks(&self) -> &Blocks {
        &self.blocks
    }

    /// Returns what the worker knows about its health.
    #[must_use]
    pub fn health(&self) -> WorkerHealth {
        self.health.clone()
    }

    /// Waits until the worker ends by itself. Returns the error if its directory belongs to another
    /// cluster or cannot be used, and `None` after a panic of a task or a failure of the listener.
    pub async fn join(&mut self) -> Option<DirError> {
        self.tasks.wait().await;
        self.session_error.try_recv().ok()
    }

    /// Returns the means to take this worker out of the cluster for good.
    #[must_use]
    pub fn departure(&self) -> Departure {
        Departure {
            leader: self.leader.clone(),
            registered: self.registered.clone(),
            leaving: self.leaving.clone(),
            attempts: self.attempts.clone(),
            dir: self.dir.clone(),
            blocks: self.blocks.clone(),
        }
    }

    /// Like [`Self::leave`], but after a full handover the worker also leaves the list.
    pub async fn leave_for_good(self, within: Duration) {
        let departure = self.departure();
        self.end_after(departure.within(handover_time(within)), within)
            .await;
    }

    /// Hands what only this worker has to others, and then shuts it down. Its attempts get half of
    /// the time, and those that must not be repeated two thirds. Returns after `within` at the
    /// latest, whatever is left.
    pub async fn leave(self, within: Duration) {
        let (leader, registered) = (self.leader.clone(), self.registered.clone());
        let handover = leave(&leader, &registered, handover_time(within));
        self.end_after(handover, within).await;
    }

    async fn end_after(self, handover: impl Future<Output = ()>, within: Duration) {
        let leaving = async {
            self.attempts.change(Held::close);
            let ending = async {
                tokio::time::sleep(handover_time(within) / 4 * 3).await;
                self.attempts.change(Held::fail_unrepeatable);
                std::future::pending().await
            };
            tokio::select! {
                () = handover => {}
                () = ending => {}
            }
            self.shutdown().await;
        };
        if tokio::time::timeout(within, leaving).await.is_err() {
            tracing::warn!("the time to leave is over; attempts are not awaited");
        }
    }

    /// Shuts the worker down. It accepts no more attempts and hands back those that have not
    /// started. Then it waits, up to the grace period, until running attempts have finished and
    /// been reported.
    pub async fn shutdown(mut self) {
        self.attempts.change(Held::close);
        let registered = self.registered.borrow().is_some();
        if registered {
            let done = self.attempts.until(Held::is_empty);
            if tokio::time::timeout(self.grace, done).await.is_err() {
                tracing::warn!("shutdown did not wait for all running attempts");
            }
            if self.attempts.change(Held::fail_unrepeatable) {
                let reported = self.attempts.until(|held| held.reports(1).is_empty());
                let _or_lost = tokio::time::timeout(LAST_REPORT_DEADLINE, reported).await;
            }
        }
        self.attempts.change(Held::stop_all);
        self.attempts.end();
        self.stop.cancel();
        let ended = async {
            self.tasks.wait().await;
            self.shuffle.ended().await;
        };
        if tokio::time::timeout(END_DEADLINE, ended).await.is_err() {
            tracing::warn!("a call does not end; shutdown goes on without it");
        }
        let threads = std::mem::take(&mut self.threads);
        let scrub = self.scrub.take();
        let joined = tokio::task::spawn_blocking(move || {
            drop(scrub);
            for thread in threads {
                // Panics of attempts are caught in the slot, so there is nothing to report here.
                let _ended = thread.join();
            }
        });
        if tokio::time::timeout(END_DEADLINE, joined).await.is_err() {
            tracing::warn!("an attempt does not stop; shutdown goes on without it");
        }
        let forgotten = delete_leftover_objects(&self.services, &self.dir.temporary_jobs());
        if tokio::time::timeout(END_DEADLINE, forgotten).await.is_err() {
            tracing::warn!("an object store does not answer; staged parts stay there");
        }
        self.dir.remove_temporary_jobs();
    }
}

impl Drop for WorkerHandle {
    fn drop(&mut self) {
        self.attempts.change(Held::stop_all);
        self.attempts.end();
        self.stop.cancel();
    }
}

fn handover_time(within: Duration) -> Duration {
    within.saturating_sub((within / END_SHARE).min(END_DEADLINE))
}

fn introduction(
    dir: &WorkerDir,
    address: &str,
    slots: u32,
    has_tables: bool,
    mut labels: std::collections::BTreeMap<String, String>,
) -> Introduction {
    features::announce(&mut labels);
    if !has_tables {
        features::withdraw_tables(&mut labels);
    }
    let host_name = vivat_client::host::host_name();
    labels.insert(HOST_NAME_LABEL.to_owned(), host_name);
    Introduction {
        uid: dir.uid().to_owned(),
        address: address.to_owned(),
        slots,
        host: vivat_client::host::identity(),
        labels,
    }
}

/// Checks the settings and takes the owner's limits from them.
fn limits(config: &mut WorkerConfig) -> Result<crate::limits::Limits, StartError> {
    check(config)?;
    config.check_secrets()?;
    Ok(crate::limits::from_config(config))
}

/// The connection to the leader has no bandwidth limit, so that a heartbeat is never delayed by
/// transfers.
fn leader(cluster: Vec<String>, transport: &Transport) -> LeaderClient {
    let options = ClientOptions {
        transport: transport.clone().throttled(None),
        ..ClientOptions::default()
    };
    LeaderClient::new(cluster, options)
}

fn open_dir(config: &WorkerConfig) -> Result<Arc<WorkerDir>, StartError> {
    let dir = WorkerDir::open(&config.dir, config.temporary.as_deref());
    let dir = dir.map_err(StartError::Dir)?;
    Ok(Arc::new(dir.on(config.environment.threads)))
}

/// Opens the store. The background check runs only if the worker may have threads of its own.
fn open_blocks(
    config: &WorkerConfig,
    dir: &WorkerDir,
    runtime: &Handle,
) -> Result<(Blocks, Option<ScrubDriver>), StartError> {
    let runtime_of_blocks = BlockRuntime {
        threads: config.environment.threads,
        runtime: runtime.clone(),
        transport: config.environment.transport.clone(),
    };
    let path = config.dir.join(STORE_DIR);
    let failed = |source| {
        let path = path.clone();
        StartError::Blocks { path, source }
    };
    let open = match dir.is_temporary(&path) {
        true => Store::open_temporary,
        false => Store::open,
    };
    let opened = open(&path, 0).map_err(failed)?;
    crate::dir::make_private(&path).map_err(StartError::Dir)?;
    // Empty scratch only after the store has opened: a newer program's directory must stay
    // unchanged. Do it before the free space is measured.
    dir.empty_scratch().map_err(StartError::Dir)?;
    let blocks = Blocks::new(opened, config.disk_bytes, runtime_of_blocks).map_err(failed)?;
    let is_paused = vivat_failpoint::setting(SCRUB_PAUSE_SET_BY_TESTS, 0) > 0;
    let scrub = match config.environment.threads {
        Threads::Own if config.scrub_bytes_per_second > 0 && !is_paused => {
            let store = blocks.store().clone();
            let driver = ScrubDriver::start(store, config.scrub_bytes_per_second);
            Some(driver.map_err(StartError::Thread)?)
        }
        Threads::Own | Threads::Callers(_) => None,
    };
    Ok((blocks, scrub))
}

/// Starts the slots. Returns their threads; slots that are tasks have none.
fn start_slots(
    slots: &Arc<Slots>,
    environment: &Environment,
    pace: fn() -> Duration,
    tasks: &TaskTracker,
) -> Result<Vec<Thread<()>>, StartError> {
    match environment.threads {
        Threads::Own => slots.start().map_err(StartError::Thread),
        Threads::Callers(_) => {
            slots.start_async(tasks.clone(), pace);
            Ok(Vec::new())
        }
    }
}

fn check(config: &WorkerConfig) -> Result<(), StartError> {
    if config.slots == 0 || config.slots > SLOTS_MAX {
        return Err(StartError::Setting {
            setting: "slots",
            problem: format!("1 to {SLOTS_MAX}"),
        });
    }
    if config.slot_memory_bytes < SLOT_MEMORY_BYTES_MIN {
        return Err(StartError::Setting {
            setting: "memory",
            problem: format!("at least {SLOT_MEMORY_BYTES_MIN} bytes per slot"),
        });
    }
    if config.block_report_interval < BLOCK_REPORT_INTERVAL_MIN {
        return Err(StartError::Setting {
            setting: "block report interval",
            problem: format!("at least {} ms", BLOCK_REPORT_INTERVAL_MIN.as_millis()),
        });
    }
    if config.cluster.is_empty() {
        return Err(StartError::Setting {
            setting: "cluster",
            problem: "at least one master, HOST:PORT".to_owned(),
        });
    }
    Ok(())
}

/// With a shorter interval a worker would do little but report.
const BLOCK_REPORT_INTERVAL_MIN: Duration = Duration::from_millis(10);

/// With less memory an attempt would spill after every few records.
const SLOT_MEMORY_BYTES_MIN: usize = 1024 * 1024;

async fn run(
    session: Session,
    crashed: Vec<AttemptId>,
    stop: CancellationToken,
    session_error: oneshot::Sender<DirError>,
) {
    // If the session ends by itself, the server must end too.
    let _stop_others = stop.clone().drop_guard();
    let blocks = session.blocks.clone();
    tokio::select! {
        never = blocks.delete_pending() => match never {},
        error = session.run(crashed) => {
            // The receiver is gone if nobody waits for the end of the worker.
            let _unheard = session_error.send(error);
        }
        () = stop.cancelled() => {}
    }
}

/// Makes the set of attempts with the worker's resources, and announces those.
fn attempts(config: &mut WorkerConfig) -> Arc<SharedAttempts> {
    let (attempts, all) = (SharedAttempts::new(config.slots), config.all_resources());
    config
        .labels
        .insert(RESOURCES_LABEL.to_owned(), all.to_string());
    let pool = Pool::new(all, config.devices.clone(), config.gpus.clone());
    attempts.change(|held| held.pool = pool);
    // The time in the spare slot is real time, which a simulation must not depend on.
    let has_spare = config.spare_slot && matches!(config.environment.threads, Threads::Own);
    attempts.change(|held| held.spare.is_enabled = has_spare);
    Arc::new(attempts)
}
