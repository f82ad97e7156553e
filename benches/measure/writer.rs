//! A client that writes without pause, and notes when its writes were acknowledged.
//!
//! It commits no-ops in a loop, each durable on a majority before it is
//! acknowledged, and finds the next leader as every client does.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use crate::harness::{Cluster, DEADLINE};
use crate::scale::Scaled;
use vivat_client::LeaderClient;

/// How many writes are awaited before and after an interruption, so that the client runs at full
/// speed.
const WRITES_AROUND: Scaled<usize> = Scaled::new(100, 10);
/// An acknowledgement may be late for other reasons. So only one that comes this long after the
/// beginning of an interruption shows that it is over.
const AFTER: Duration = Duration::from_millis(100);

/// When writes were acknowledged.
type Acks = Arc<Mutex<Vec<Instant>>>;

/// The client, in a thread of its own.
pub struct Writer {
    acks: Acks,
    stop: Arc<AtomicBool>,
    thread: Option<thread::JoinHandle<()>>,
}

impl Writer {
    /// Begins to write.
    pub fn start(cluster: &Cluster) -> Self {
        let client = cluster.client();
        let (acks, stop) = (Acks::default(), Arc::new(AtomicBool::new(false)));
        let thread = thread::spawn({
            let (acks, stop) = (Arc::clone(&acks), Arc::clone(&stop));
            move || write(&client, &acks, &stop)
        });
        Self {
            acks,
            stop,
            thread: Some(thread),
        }
    }

    /// Waits until writes flow, and drops all acknowledgements but the last.
    pub fn settle(&self) {
        let from = self.acks().len();
        self.await_count(from + WRITES_AROUND.get());
        let mut acks = self.acks();
        let last = acks.pop();
        acks.clear();
        acks.extend(last);
    }

    /// Returns the time from the last write acknowledged before an interruption to the first one
    /// after it. That is the longest pause since [`Writer::settle`], once writes flow again.
    pub fn stall(&self, began: Instant) -> Duration {
        let over = || {
            let acks = self.acks();
            let after = acks.iter().filter(|at| **at > began + AFTER);
            after.count() > WRITES_AROUND.get()
        };
        await_true("writes after an interruption", over);
        let acks = self.acks();
        let pauses = acks.windows(2).map(|pair| pair[1] - pair[0]);
        pauses.max().unwrap_or_default()
    }

    /// Stops the client. Panics if a write was lost: then a later one got its index in the log.
    pub fn finish(mut self) {
        self.end();
    }

    fn end(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            let ended = thread.join();
            if !thread::panicking() {
                ended.expect("the writer saw no write lost");
            }
        }
    }

    fn await_count(&self, count: usize) {
        await_true("writes", || self.acks().len() >= count);
    }

    fn acks(&self) -> MutexGuard<'_, Vec<Instant>> {
        lock(&self.acks)
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.end();
    }
}

fn write(client: &LeaderClient, acks: &Acks, stop: &AtomicBool) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .expect("a runtime can be made");
    runtime.block_on(async {
        let mut newest = 0;
        while !stop.load(Ordering::Relaxed) {
            let Ok(commit) = client.commit_noop().await else {
                continue;
            };
            assert!(
                commit.index > newest,
                "entry {newest} was acknowledged, and then {} of term {}",
                commit.index,
                commit.term
            );
            newest = commit.index;
            lock(acks).push(Instant::now());
        }
    });
}

fn await_true(what: &str, is_true: impl Fn() -> bool) {
    let deadline = Instant::now() + DEADLINE;
    while !is_true() {
        assert!(Instant::now() < deadline, "{what}: not within {DEADLINE:?}");
        thread::sleep(Duration::from_millis(1));
    }
}

fn lock(acks: &Acks) -> MutexGuard<'_, Vec<Instant>> {
    acks.lock().unwrap_or_else(PoisonError::into_inner)
}
