//! A leader of many workers: what their heartbeats cost, how many tasks it grants, and whether all
//! workers survive a change of the leader.
//!
//! Masters and workers are in this process. The masters are whole, with Raft and a synced log. The
//! workers are messages alone, which reach the masters' service without a connection. So the
//! figures leave out what the network, TLS and the encoding of messages take. Processor time is
//! that of the whole process, simulation included. What heartbeats take is the difference to a
//! master without workers.

mod masters;
pub mod shuffle;
mod simulated;

use std::process::id;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use futures_util::stream::{self, StreamExt};
use tokio::runtime::Builder;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::task::{AbortHandle, JoinSet};
use vivat_proto::v1::worker_service_server::WorkerService;

use self::masters::Masters;
use self::simulated::{HeldReduce, Load, Shared, Worker};
use super::{processor_time, verdict};
use crate::options::Options;
use crate::scale::Scaled;

/// Numbers of workers, if the command line names none.
const COUNTS: [usize; 3] = [100, 1_000, 10_000];
const HEARTBEATS_GOAL: f64 = 0.1;
const GRANTS_GOAL_PER_S: f64 = 50_000.0;
const SERVED_GOAL: Duration = Duration::from_secs(2);
/// Clusters without jobs are measured for this long. It is a multiple of the time between two
/// heartbeats of an idle worker.
const WINDOW: Scaled<Duration> = Scaled::new(Duration::from_secs(20), Duration::from_millis(100));
/// A worker is lost this often while tasks are granted.
const LOSS_EVERY: Duration = Duration::from_secs(1);
const LOAD: Scaled<Load> = Scaled::new(
    Load {
        maps: 1_000_000,
        reducers: 1,
    },
    Load {
        maps: 10_000,
        reducers: 1,
    },
);
/// The longest time for which a leader believes a silent worker.
const SILENCE_MAX: Scaled<Duration> = Scaled::new(Duration::from_secs(32), Duration::from_secs(1));
/// Registrations at once.
const REGISTERING_MAX: usize = 512;
const LOOK: Duration = Duration::from_millis(5);
const DEADLINE: Duration = Duration::from_secs(300);

/// Measures a leader with each number of workers.
pub fn run(options: &Options) {
    println!("simulated workers of one slot, whose tasks take no time; a loss every second");
    let counts = options.workers.map_or(COUNTS.to_vec(), |count| vec![count]);
    for count in counts {
        let runtime = Builder::new_multi_thread().enable_all().build();
        let runtime = runtime.expect("a runtime can be made");
        println!("  {count} workers");
        runtime.block_on(load(count));
        runtime.block_on(change_leader(count));
    }
}

/// Measures one master: with heartbeats alone, with waiting pulls, and with a job.
async fn load(count: usize) {
    let masters = Masters::start(1).await;
    let alone = cores(WINDOW.get()).await;
    let mut fleet = Fleet::register(masters.services(), count, LOAD.get()).await;
    fleet.beat();
    let beating = cores(WINDOW.get()).await - alone;
    fleet.work();
    fleet.until_served().await;
    let waiting = cores(WINDOW.get()).await - alone;
    println!(
        "    heartbeats take {:.1} % of a core {}, with waiting pulls {:.1} %",
        beating * 100.0,
        verdict(beating < HEARTBEATS_GOAL),
        waiting * 100.0
    );
    // The first one is declared lost when the job begins, or earlier.
    let mut stopped = 0;
    for _ in 0..SILENCE_MAX.get().as_secs() {
        tokio::time::sleep(LOSS_EVERY).await;
        stopped += fleet.lose_one();
    }
    masters.submit(LOAD.get().reducers).await;
    // The first task is the plan.
    until("the first map is granted", || fleet.granted() > 1).await;
    let (began, used, before) = (Instant::now(), processor_time(id()), fleet.granted());
    // The measurement ends before the job runs out of tasks.
    let enough = u64::from(LOAD.get().maps) * 8 / 10;
    while fleet.granted() < enough {
        assert!(began.elapsed() < DEADLINE, "{} granted", fleet.granted());
        tokio::time::sleep(LOSS_EVERY).await;
        stopped += fleet.lose_one();
    }
    let granted = (fleet.granted() - before) as f64;
    let (took, used) = (began.elapsed(), processor_time(id()) - used);
    let per_core = granted / used.as_secs_f64();
    let lost = masters.lost().await;
    println!(
        "    {:.0} tasks/s; {per_core:.0} for each second of a core {}; {stopped} workers stopped, \
         {lost} declared lost",
        granted / took.as_secs_f64(),
        verdict(per_core >= GRANTS_GOAL_PER_S)
    );
}

/// Kills the leader of three masters, and measures until the next one serves every worker.
async fn change_leader(count: usize) {
    let mut masters = Masters::start(3).await;
    let mut fleet = Fleet::register(masters.services(), count, LOAD.get()).await;
    fleet.beat();
    fleet.work();
    fleet.until_served().await;
    fleet.shared.served.store(0, Relaxed);
    let began = Instant::now();
    masters.change_leader().await;
    let opened = began.elapsed();
    fleet.until_served().await;
    let served = began.elapsed() - opened;
    // By then, whoever the new leader has not heard has lost its lease.
    tokio::time::sleep(SILENCE_MAX.get()).await;
    let lost = masters.lost().await;
    println!(
        "    a new leader opens after {:.2} s, and serves all {:.2} s later {}; {lost} declared \
         lost {}",
        opened.as_secs_f64(),
        served.as_secs_f64(),
        verdict(served <= SERVED_GOAL),
        verdict(lost == 0)
    );
}

/// Registered workers, and their tasks in the runtime. These end when this is dropped.
struct Fleet<S> {
    shared: Arc<Shared<S>>,
    workers: Vec<Arc<Worker<S>>>,
    /// The reduces that the workers hold.
    reduces: UnboundedReceiver<HeldReduce>,
    tasks: JoinSet<()>,
    /// The tasks of each worker that runs.
    running: Vec<Vec<AbortHandle>>,
}

impl<S: WorkerService> Fleet<S> {
    async fn register(masters: Vec<S>, count: usize, load: Load) -> Self {
        let (held, reduces) = unbounded_channel();
        let shared = Arc::new(Shared::new(masters, load, held));
        let numbers = 0..u32::try_from(count).expect("there are not that many");
        let registering = numbers.map(|number| Worker::register(Arc::clone(&shared), number));
        let registered = stream::iter(registering).buffer_unordered(REGISTERING_MAX);
        let workers: Vec<Arc<Worker<S>>> = registered.map(Arc::new).collect().await;
        Self {
            workers,
            shared,
            reduces,
            tasks: JoinSet::new(),
            running: (0..count).map(|_| Vec::new()).collect(),
        }
    }

    /// Lets all workers send heartbeats, spread over the time between two of them.
    fn beat(&mut self) {
        let count = u32::try_from(self.workers.len()).expect("there are not that many");
        for (number, (worker, tasks)) in (0..).zip(self.workers.iter().zip(&mut self.running)) {
            let worker = Arc::clone(worker);
            let delay = worker.heartbeat * number / count;
            let beating = async move { worker.beat(delay).await };
            tasks.push(self.tasks.spawn(beating));
        }
    }

    /// Lets all workers pull and report tasks.
    fn work(&mut self) {
        for (worker, tasks) in self.workers.iter().zip(&mut self.running) {
            let worker = Arc::clone(worker);
            tasks.push(self.tasks.spawn(async move { worker.work().await }));
        }
    }

    /// Stops a worker without a word to its leader. Returns how many were stopped: none if half of
    /// the workers are gone.
    fn lose_one(&mut self) -> usize {
        if self.running.len() <= self.workers.len() / 2 {
            return 0;
        }
        let lost = self.running.pop().into_iter().flatten();
        lost.for_each(|task| task.abort());
        1
    }

    fn granted(&self) -> u64 {
        self.shared.granted.load(Relaxed)
    }

    /// Waits until a leader has answered a pull of each worker.
    async fn until_served(&self) {
        let all = || self.shared.served.load(Relaxed) >= self.workers.len();
        until("all workers are served", all).await;
    }
}

async fn until(what: &str, is_reached: impl Fn() -> bool) {
    let began = Instant::now();
    while !is_reached() {
        assert!(began.elapsed() < DEADLINE, "it never happened: {what}");
        tokio::time::sleep(LOOK).await;
    }
}

/// Returns how many cores this process uses, on average over some time.
async fn cores(window: Duration) -> f64 {
    let (began, used) = (Instant::now(), processor_time(id()));
    tokio::time::sleep(window).await;
    (processor_time(id()) - used).as_secs_f64() / began.elapsed().as_secs_f64()
}
