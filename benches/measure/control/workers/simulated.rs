//! Workers that are only messages. They call the masters' service in this process, send heartbeats
//! and pull as real workers do, and report each task as soon as they get it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::Instant;
use tonic::Request;
use vivat_ground::{Authentication, Peer};
use vivat_proto::convert::attempt::chunk_to_wire;
use vivat_proto::convert::outcome::report_to_wire;
use vivat_proto::error::detail_of;
use vivat_proto::v1;
use vivat_proto::v1::error_detail::Kind;
use vivat_proto::v1::worker_service_server::WorkerService;
use vivat_shared::attempt::{InputFile, InputOrigin, MapDigest, Outcome, PlanChunk, SplitRange};
use vivat_shared::files::OPEN_FILES_LABEL;
use vivat_shared::ids::{AttemptId, TaskKind, WorkerEpoch};
use vivat_shared::limits::PREFETCH_PER_SLOT_MAX;
use vivat_shared::plan::checksum;
use vivat_shared::size_code::SizeCode;
use vivat_shared::view::RELEASE_LABEL;

/// The size of the job that the workers run.
#[derive(Debug, Clone, Copy)]
pub struct Load {
    pub maps: u32,
    pub reducers: u32,
}

/// A reduce that was granted to a worker. The worker holds it and does nothing for it.
pub type HeldReduce = (WorkerEpoch, AttemptId);

const SPLITS_PER_CHUNK: u32 = 4_000;
/// How long a pull waits at the leader, as in a real worker.
const WAIT_MS: u32 = 10_000;
/// Pause before another master is asked, or the same one again.
const PAUSE: Duration = Duration::from_millis(50);

/// What all workers share.
pub struct Shared<S> {
    masters: Vec<S>,
    load: Load,
    reduces: mpsc::UnboundedSender<HeldReduce>,
    /// The master that they call.
    leader: AtomicUsize,
    /// How many workers got the first answer to a pull since they last lost their leader.
    pub served: AtomicUsize,
    /// How many tasks were granted to workers.
    pub granted: AtomicU64,
}

impl<S> Shared<S> {
    pub fn new(masters: Vec<S>, load: Load, reduces: mpsc::UnboundedSender<HeldReduce>) -> Self {
        Self {
            masters,
            load,
            reduces,
            leader: AtomicUsize::new(0),
            served: AtomicUsize::new(0),
            granted: AtomicU64::new(0),
        }
    }

    /// Returns the position of the master to call, and its service.
    pub fn leader(&self) -> (usize, &S) {
        let position = self.leader.load(Relaxed);
        (position, &self.masters[position])
    }

    /// Waits after a refused call. If the master does not lead, turns to the next one, unless
    /// another worker has done so already. Returns false if the worker was declared lost.
    async fn pause_after(&self, position: usize, refusal: Option<Kind>) -> bool {
        if matches!(refusal, Some(Kind::StaleEpoch(_) | Kind::UnknownWorker(_))) {
            return false;
        }
        if matches!(refusal, Some(Kind::NotLeader(_))) {
            let next = (position + 1) % self.masters.len();
            // It fails if another worker was faster.
            let _turned = self
                .leader
                .compare_exchange(position, next, Relaxed, Relaxed);
        }
        tokio::time::sleep(PAUSE).await;
        true
    }
}

impl<S: WorkerService> Shared<S> {
    /// Reports a worker's outcomes until a leader has answered, or the worker was declared lost.
    pub async fn report(&self, worker: WorkerEpoch, reports: Vec<v1::Report>) {
        let request = v1::ReportOutcomesRequest {
            worker: Some(worker.into()),
            reports,
        };
        loop {
            let (position, leader) = self.leader();
            let Err(refusal) = leader.report_outcomes(local(request.clone())).await else {
                return;
            };
            if !self.pause_after(position, detail_of(&refusal)).await {
                return;
            }
        }
    }
}

/// A registered worker of one slot.
pub struct Worker<S> {
    shared: Arc<Shared<S>>,
    number: u32,
    epoch: WorkerEpoch,
    /// Time between two heartbeats, as the leader wants it.
    pub heartbeat: Duration,
    is_busy: AtomicBool,
    /// Whether it changed to another leader after its last heartbeat.
    has_new_leader: AtomicBool,
}

impl<S: WorkerService> Worker<S> {
    /// Registers a worker with its number. The first master must lead.
    pub async fn register(shared: Arc<Shared<S>>, number: u32) -> Self {
        let labels = [(RELEASE_LABEL, "0"), (OPEN_FILES_LABEL, "/")];
        let request = v1::RegisterWorkerRequest {
            uid: format!("worker-{number}"),
            // Nobody connects to it, because no reduce fetches anything.
            address: format!("worker-{number}:1"),
            pid: 1,
            slots: 1,
            host: format!("host-{number}"),
            labels: labels
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .into(),
            crashed: Vec::new(),
            shut_out: None,
        };
        let registered = loop {
            let (position, leader) = shared.leader();
            match leader.register_worker(local(request.clone())).await {
                Ok(registered) => break registered.into_inner(),
                Err(refusal) => shared.pause_after(position, detail_of(&refusal)).await,
            };
        };
        Self {
            number,
            epoch: registered.worker.expect("it has an epoch").into(),
            heartbeat: Duration::from_millis(registered.heartbeat_ms),
            is_busy: AtomicBool::new(false),
            has_new_leader: AtomicBool::new(false),
            shared,
        }
    }

    /// Sends heartbeats, the first one after `delay`.
    pub async fn beat(&self, delay: Duration) {
        let mut ticks = tokio::time::interval_at(Instant::now() + delay, self.heartbeat);
        let (mut idle_beats, mut passed) = (0, 0);
        loop {
            ticks.tick().await;
            passed += 1;
            if self.has_new_leader.swap(false, Relaxed) {
                idle_beats = 0;
            }
            if passed < idle_beats && !self.is_busy.load(Relaxed) {
                continue;
            }
            passed = 0;
            let request = v1::HeartbeatRequest {
                worker: Some(self.epoch.into()),
                disk_bytes: 1 << 40,
                ..v1::HeartbeatRequest::default()
            };
            let (_, leader) = self.shared.leader();
            let told = match leader.heartbeat(local(request)).await {
                Ok(answer) => answer.into_inner().idle_beats,
                // The pulls look for the next leader.
                Err(_) => 0,
            };
            if idle_beats <= 1 && told > 1 {
                // Real workers choose at random when they begin.
                passed = self.number % told;
            }
            idle_beats = told;
        }
    }

    /// Pulls tasks and reports them, until the worker is declared lost.
    pub async fn work(&self) {
        let (mut held, mut is_served) = (Vec::new(), false);
        loop {
            let request = v1::PullAttemptsRequest {
                worker: Some(self.epoch.into()),
                held: held.clone(),
                want: PREFETCH_PER_SLOT_MAX,
                control_free: true,
                // The first answer comes at once. It shows that the leader serves this worker.
                wait_ms: if is_served { WAIT_MS } else { 0 },
                ..v1::PullAttemptsRequest::default()
            };
            let (position, leader) = self.shared.leader();
            let answer = match leader.pull_attempts(local(request)).await {
                Ok(answer) => answer.into_inner(),
                Err(refusal) => {
                    is_served = false;
                    if self.shared.pause_after(position, detail_of(&refusal)).await {
                        continue;
                    }
                    return;
                }
            };
            if !is_served {
                is_served = true;
                self.has_new_leader.store(true, Relaxed);
                self.shared.served.fetch_add(1, Relaxed);
            }
            held.retain(|attempt| !answer.kill.contains(attempt));
            self.is_busy.store(true, Relaxed);
            self.run(answer.assignments, &mut held).await;
            self.is_busy.store(!held.is_empty(), Relaxed);
        }
    }

    async fn run(&self, assignments: Vec<v1::Assignment>, held: &mut Vec<v1::AttemptId>) {
        let mut reports = Vec::with_capacity(assignments.len());
        for attempt in assignments.iter().filter_map(|it| it.attempt) {
            let id = AttemptId::try_from(attempt).expect("it is an attempt of this release");
            let outcome = match id.task.kind {
                TaskKind::Plan => self.plan(id).await,
                TaskKind::Map => Outcome::Mapped {
                    digest: MapDigest::Deterministic,
                    segments: vec![SizeCode::of(100); self.shared.load.reducers as usize],
                    counters: BTreeMap::new(),
                    skipped: Vec::new(),
                    log: None,
                },
                TaskKind::Reduce => {
                    // Nobody receives it if only maps are measured.
                    let _unread = self.shared.reduces.send((self.epoch, id));
                    held.push(attempt);
                    continue;
                }
                TaskKind::Close | TaskKind::Commit | TaskKind::Notify => {
                    panic!("{id}: the job should not get so far")
                }
            };
            reports.push(report_to_wire(id, outcome));
        }
        if reports.is_empty() {
            return;
        }
        self.shared.granted.fetch_add(reports.len() as u64, Relaxed);
        self.shared.report(self.epoch, reports).await;
    }

    /// Sends a plan with a split of one byte for each map.
    async fn plan(&self, attempt: AttemptId) -> Outcome {
        let maps = self.shared.load.maps;
        let (chunks, mut crc32c) = (maps.div_ceil(SPLITS_PER_CHUNK), 0);
        for chunk in 0..chunks {
            let first = chunk * SPLITS_PER_CHUNK;
            let file = InputFile {
                header: Vec::new(),
                path: "/nothing".to_owned(),
                display: "nothing".to_owned(),
                bytes: u64::from(maps),
                origin: InputOrigin::FileSystem { modified_ns: 0 },
                sample: None,
            };
            let split = |offset: u32| SplitRange {
                file: 0,
                offset: u64::from(offset),
                bytes: 1,
            };
            let content = PlanChunk {
                files: (chunk == 0).then_some(file).into_iter().collect(),
                splits: (first..maps.min(first + SPLITS_PER_CHUNK))
                    .map(split)
                    .collect(),
            };
            checksum(&mut crc32c, &content);
            let (files, splits) = chunk_to_wire(content);
            let request = v1::AppendPlanRequest {
                worker: Some(self.epoch.into()),
                attempt: Some(attempt.into()),
                chunk,
                files,
                splits,
                seal: None,
            };
            let (_, leader) = self.shared.leader();
            let appended = leader.append_plan(local(request)).await;
            appended.expect("the plan is taken");
        }
        Outcome::Planned {
            chunks,
            files: 1,
            splits: maps,
            crc32c,
            replaces: None,
            findings: Default::default(),
        }
    }
}

/// Returns a request as it arrives over an unsecured connection.
pub fn local<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.extensions_mut().insert(Peer {
        address: None,
        standing: Authentication::Local,
    });
    request
}
