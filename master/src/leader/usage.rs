//! How busy each worker was in the last minutes, from its heartbeats. This is only shown to people,
//! so it is not in the log, and a new leader begins anew.

use std::collections::{BTreeMap, VecDeque};

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;
use vivat_proto::v1::{GetUsageResponse, MachineLoad, UsageSample};
use vivat_shared::ids::{AttemptId, JobId, WorkerId};

use super::data::DiskFigures;

/// The first heartbeat in each interval of this many seconds is a sample.
const INTERVAL_SECONDS: u32 = 5;
/// Five minutes, which take about 1 KiB for each worker.
const INTERVALS: u32 = 60;

struct Sample {
    interval: u32,
    busy_slots: u16,
    processor: Option<u8>,
    memory: Option<u8>,
    disk: Option<u8>,
}

#[derive(Default)]
struct WorkerUsage {
    samples: VecDeque<Sample>,
    /// At the last sample.
    machine: MachineLoad,
    running: Vec<AttemptId>,
}

#[derive(Default)]
struct Samples {
    workers: BTreeMap<WorkerId, WorkerUsage>,
    /// The busy slots of all workers, by interval.
    sums: BTreeMap<u32, u32>,
}

pub(crate) struct UsageHistory {
    began: Instant,
    samples: Mutex<Samples>,
}

fn percent(part: u64, whole: u64) -> Option<u8> {
    u8::try_from((u128::from(part.min(whole)) * 100).checked_div(whole.into())?).ok()
}

impl UsageHistory {
    pub(super) fn new() -> Self {
        Self {
            began: Instant::now(),
            samples: Mutex::default(),
        }
    }

    /// Returns the current interval, and the samples without those that are too old.
    fn lock(&self) -> (u32, MutexGuard<'_, Samples>) {
        // Nothing panics while the lock is held.
        let mut samples = self.samples.lock();
        let now =
            u32::try_from(self.began.elapsed().as_secs()).unwrap_or(u32::MAX) / INTERVAL_SECONDS;
        if samples.sums.keys().next_back() != Some(&now) {
            samples.sums.insert(now, 0);
            samples
                .sums
                .retain(|interval, _| now - interval <= INTERVALS);
            samples.workers.retain(|_, worker| {
                while worker
                    .samples
                    .pop_front_if(|it| now - it.interval > INTERVALS)
                    .is_some()
                {}
                !worker.samples.is_empty()
            });
        }
        (now, samples)
    }

    pub(crate) fn note(
        &self,
        worker: WorkerId,
        running: Vec<AttemptId>,
        machine: Option<MachineLoad>,
        disk: &DiskFigures,
    ) {
        let busy = running
            .iter()
            .filter(|it| !it.task.kind.is_control())
            .count();
        let busy_slots = u16::try_from(busy).unwrap_or(u16::MAX);
        let (interval, mut samples) = self.lock();
        let usage = samples.workers.entry(worker).or_default();
        usage.running = running;
        if usage
            .samples
            .back()
            .is_some_and(|last| last.interval == interval)
        {
            return;
        }
        let now = machine.unwrap_or_default();
        let before = std::mem::replace(&mut usage.machine, now);
        let idle = percent(
            now.idle_ticks.saturating_sub(before.idle_ticks),
            now.ticks.saturating_sub(before.ticks),
        );
        usage.samples.push_back(Sample {
            interval,
            busy_slots,
            processor: idle.filter(|_| before.ticks > 0).map(|idle| 100 - idle),
            memory: percent(now.memory_available_bytes, now.memory_bytes).map(|free| 100 - free),
            disk: percent(disk.used, disk.bytes),
        });
        let sum = samples.sums.entry(interval).or_default();
        *sum = sum.saturating_add(busy_slots.into());
    }

    /// Returns the sums of the intervals that are over.
    pub(crate) fn cluster(&self) -> GetUsageResponse {
        let (now, samples) = self.lock();
        let sample = |(interval, busy): (&u32, &u32)| UsageSample {
            seconds_ago: (now - 1 - interval) * INTERVAL_SECONDS,
            busy_slots: *busy,
            ..UsageSample::default()
        };
        GetUsageResponse {
            samples: samples.sums.range(..now).map(sample).collect(),
            ..GetUsageResponse::default()
        }
    }

    pub(crate) fn worker(
        &self,
        worker: WorkerId,
        may_see: impl Fn(JobId) -> bool,
    ) -> GetUsageResponse {
        let (now, samples) = self.lock();
        let Some(usage) = samples.workers.get(&worker) else {
            return GetUsageResponse::default();
        };
        let sample = |it: &Sample| UsageSample {
            seconds_ago: (now - it.interval) * INTERVAL_SECONDS,
            busy_slots: it.busy_slots.into(),
            processor_percent: it.processor.map(u32::from),
            memory_percent: it.memory.map(u32::from),
            disk_percent: it.disk.map(u32::from),
        };
        let running = usage.running.iter().filter(|it| may_see(it.job()));
        GetUsageResponse {
            samples: usage.samples.iter().map(sample).collect(),
            memory_bytes: usage.machine.memory_bytes,
            running: running.map(AttemptId::to_string).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn samples_are_bounded_and_hide_the_jobs_of_others() {
        let (history, worker) = (UsageHistory::new(), WorkerId(1));
        let running = ["job-1.0.0.map-0.1", "job-2.0.0.map-0.1"].map(|it| it.parse().unwrap());
        for second in 1..1_000 {
            let machine = MachineLoad {
                ticks: second * 100,
                idle_ticks: second * 25,
                memory_bytes: 10,
                memory_available_bytes: 9,
            };
            history.note(
                worker,
                running.to_vec(),
                Some(machine),
                &DiskFigures::default(),
            );
            tokio::time::advance(Duration::from_secs(1)).await;
        }
        let usage = history.worker(worker, |job| job == JobId(2));
        assert_eq!(usage.running, ["job-2.0.0.map-0.1"]);
        let first = usage.samples[0];
        assert_eq!(
            (
                first.seconds_ago,
                first.processor_percent,
                first.memory_percent,
                first.disk_percent
            ),
            (300, Some(75), Some(10), None)
        );
        assert_eq!(
            Vec::from_iter(history.cluster().samples.iter().map(|it| it.busy_slots)),
            [2; 60]
        );
        tokio::time::advance(Duration::from_secs(400)).await;
        assert!(history.lock().1.workers.is_empty());
    }
}
