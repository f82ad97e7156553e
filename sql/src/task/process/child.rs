//! A query process. It runs one attempt after another, and ends when its worker does.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::process::ExitCode;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use vivat_engine::{
    CancelFlag, EngineError, PlanTask, Progress, StageEnd, StageSetting, StageTask, StagedProgram,
    WholeFile, WholeInput, cpu,
};
use vivat_shared::attempt::InputFile;
use vivat_shared::threads;

use super::freed;
use super::inputs::Client;
use super::wire::{self, Ending, Event, Failure, Order, SentInput, Work};
use crate::dialect::syntax::SqlError;
use crate::errors::failed;
use crate::task::monitor::{self, Activity, Consumer};
use crate::task::program::{Definition, Sql};

/// Filling the memory of a slot takes several times as long.
const REPORT_INTERVAL: Duration = Duration::from_millis(15);
/// The processor time for planning, without that for reading files. Constants are computed in it.
const PLANNING_CPU_TIME_MAX: Duration = Duration::from_secs(30);
/// A plan that hangs uses no processor. One on a busy machine may get only a small share of it.
const PLANNING_WALL_TIME_MAX: Duration = Duration::from_secs(600);
/// The worker holds one piece of the output at a time.
const PIECE_BYTES_MAX: usize = 1 << 20;
/// Huge pages save most page faults, but a process then holds tens of MiB that it does not use.
const HUGE_PAGES_MEMORY_BYTES_MIN: usize = 512 << 20;
/// The same as that of the worker's slots.
const NICENESS: i32 = 10;

/// Runs the attempts that arrive on standard input, which is a socket. `allow_huge_pages` turns
/// them on or off for this process.
pub fn serve_queries(allow_huge_pages: fn(bool)) -> ExitCode {
    let _has_a_lower_one = rustix::process::setpriority_process(None, NICENESS);
    // If the kernel must kill for memory, it should spare the worker.
    let _only_on_linux = std::fs::write("/proc/self/oom_score_adj", "1000");
    let Err(error) = serve(allow_huge_pages);
    if error.kind() == io::ErrorKind::UnexpectedEof {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

fn serve(allow_huge_pages: fn(bool)) -> io::Result<std::convert::Infallible> {
    let socket = Arc::new(UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?));
    freed::give_back_when_asked()?;
    // The last query keeps its plan for further tasks.
    let mut last: Option<(Definition, Arc<Sql>)> = None;
    let mut counted = Duration::ZERO;
    loop {
        let order: Order = wire::receive(&socket)?;
        allow_huge_pages(order.memory_bytes >= HUGE_PAGES_MEMORY_BYTES_MIN);
        let query = match last.take() {
            Some((definition, query)) if definition == order.definition => query,
            Some(_) | None => Arc::new(order.definition.build().map_err(io::Error::other)?),
        };
        last = Some((order.definition.clone(), query.clone()));

        let channel = Channel(Arc::new(Mutex::new(Some(socket.clone()))));
        let ended = supervise(query, order, &channel)?.map_err(|error| match error {
            EngineError::InputUnreachable { display, detail } => Failure::Input { display, detail },
            EngineError::OutOfMemory(cause) => Failure::OutOfMemory(cause),
            other => Failure::Other(other.cause()),
        });
        channel.0.lock().take();
        let cpu_time = cpu::used_by_process().saturating_sub(counted);
        counted += cpu_time;
        wire::send(&socket, &Event::Ended(ended, cpu_time))?;
    }
}

/// Runs an attempt on another thread, and tells the worker what it is busy with.
fn supervise(
    query: Arc<Sql>,
    order: Order,
    channel: &Channel,
) -> io::Result<Result<Ending, EngineError>> {
    let worker = rustix::process::getppid();
    let (sender, ended) = mpsc::channel();
    let (progress, mut rows_sent) = (Arc::<Progress>::default(), 0);
    let (own_channel, own_progress) = (channel.clone(), progress.clone());
    monitor::publish(Activity::default());
    let running = threads::named("attempt")
        .spawn(move || drop(sender.send(attempt(&query, order, own_channel, own_progress))))?;

    let (mut reported, mut since) = (None, Instant::now());
    let mut status_sent = None;
    let mut cpu_time_before = cpu::used_by_process();
    loop {
        match ended.recv_timeout(REPORT_INTERVAL) {
            Ok(ended) => return Ok(ended),
            Err(mpsc::RecvTimeoutError::Timeout) => {}
            Err(mpsc::RecvTimeoutError::Disconnected) => {
                let panic = running
                    .join()
                    .err()
                    .and_then(|panic| panic.downcast::<String>().ok());
                let message =
                    panic.map_or_else(|| "see the worker's log".to_owned(), |message| *message);
                return Ok(Err(failed(format!("the query has panicked: {message}"))));
            }
        }
        if rustix::process::getppid() != worker {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }

        if let rows @ 1.. = progress.records() - rows_sent {
            channel.with(|socket| wire::send(socket, &Event::Rows(rows)))?;
            rows_sent += rows;
        }

        let status = progress.status();
        if status != status_sent {
            channel.with(|socket| wire::send(socket, &Event::Status(status.clone())))?;
            status_sent = status;
        }

        let activity = monitor::published();
        if reported.replace(activity) != Some(activity) {
            channel.with(|socket| wire::send(socket, &Event::Busy(activity)))?;
            since = Instant::now();
            cpu_time_before = cpu::used_by_process();
        }
        if activity.consumer == Consumer::Planning {
            let spent = PlanningTime {
                cpu: cpu::used_by_process().saturating_sub(cpu_time_before),
                wall: since.elapsed(),
            };
            if let Err(error) = spent.check() {
                return Ok(Err(error));
            }
        }
    }
}

struct PlanningTime {
    cpu: Duration,
    wall: Duration,
}

impl PlanningTime {
    /// Blames the query for too much processor time. A long wait fails only the attempt.
    fn check(&self) -> Result<(), EngineError> {
        if self.cpu > PLANNING_CPU_TIME_MAX {
            let problem = format!(
                "planning takes more than {} s of processor time: {}",
                PLANNING_CPU_TIME_MAX.as_secs(),
                Consumer::Planning.advice()
            );
            return Err(SqlError::new(&problem).into());
        }
        if self.wall > PLANNING_WALL_TIME_MAX {
            return Err(failed(format!(
                "planning has not ended after {} s, with {} s of processor time: check the load \
                 of the worker's machine",
                PLANNING_WALL_TIME_MAX.as_secs(),
                self.cpu.as_secs()
            )));
        }
        Ok(())
    }
}

fn attempt(
    query: &Sql,
    order: Order,
    mut channel: Channel,
    progress: Arc<Progress>,
) -> Result<Ending, EngineError> {
    let setting = StageSetting {
        format: order.format,
        parameters: &order.parameters,
        scratch: &order.scratch,
        memory_bytes: order.memory_bytes,
        skipped_max: order.skipped_max,
        // The worker kills the process instead.
        cancel: &CancelFlag::default(),
    };
    let connecting = channel.clone();
    let client = Arc::new(Client::new(move || connecting.connect()));

    match order.work {
        Work::Plan {
            inputs,
            split_bytes,
            basis,
            threads,
            reasons,
            details,
            target,
            surveys,
            may_survey,
        } => {
            let inputs = inputs
                .into_iter()
                .map(|input| whole_input(input, &client))
                .collect();
            query
                .plan(PlanTask {
                    setting,
                    inputs,
                    split_bytes,
                    basis,
                    threads,
                    reasons: &reasons,
                    details: &details,
                    target,
                    surveys: whole_surveys(surveys, &client),
                    may_survey,
                })
                .map(Ending::Planned)
        }
        Work::Stage {
            ref plan,
            stage,
            task,
            tasks,
            written,
            compression,
        } => {
            let (opener, spills) = (client.clone(), client);
            let task = StageTask {
                setting,
                plan,
                stage,
                task,
                tasks,
                written,
                opener,
                spills,
                progress,
                compression,
            };
            query.run(task, &mut channel).map(ending)
        }
    }
}

fn whole_input(SentInput { display, files }: SentInput, client: &Arc<Client>) -> WholeInput {
    let files = files
        .into_iter()
        .map(|(file, result)| WholeFile {
            file: file.into(),
            opener: client.clone(),
            result,
        })
        .collect();
    WholeInput { display, files }
}

fn whole_surveys(
    surveys: BTreeMap<u64, Vec<InputFile>>,
    client: &Arc<Client>,
) -> BTreeMap<u64, Vec<WholeFile>> {
    let whole = |file| WholeFile {
        file,
        opener: client.clone(),
        result: None,
    };
    surveys
        .into_iter()
        .map(|(key, parts)| (key, parts.into_iter().map(whole).collect()))
        .collect()
}

fn ending(end: StageEnd) -> Ending {
    match end {
        StageEnd::Done(report) => Ending::Done {
            output: report.output,
            counters: report.counters,
            details: report.details,
        },
        StageEnd::Outdated(reason) => Ending::Outdated(reason),
    }
}

/// The socket to the worker, until the attempt has ended. A reader that outlives its attempt must
/// not speak in the next one.
#[derive(Clone)]
struct Channel(Arc<Mutex<Option<Arc<UnixStream>>>>);

impl Channel {
    fn with<T>(&self, exchange: impl FnOnce(&UnixStream) -> io::Result<T>) -> io::Result<T> {
        exchange(self.0.lock().as_ref().ok_or(io::ErrorKind::BrokenPipe)?)
    }

    fn connect(&self) -> io::Result<UnixStream> {
        self.with(|socket| {
            wire::send(socket, &Event::Connect)?;
            wire::receive_descriptor(socket).map(UnixStream::from)
        })
    }
}

impl Write for Channel {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let piece = &bytes[..bytes.len().min(PIECE_BYTES_MAX)];
        self.with(|mut socket| {
            wire::send(socket, &Event::Output(piece.len()))?;
            socket.write_all(piece).map(|()| piece.len())
        })
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn planning_may_wait_for_a_busy_machine_but_not_for_ever() {
        let check = |cpu_s, wall_s| {
            let [cpu, wall] = [cpu_s, wall_s].map(Duration::from_secs);
            PlanningTime { cpu, wall }
                .check()
                .map_err(|error| format!("{error:?}"))
        };
        assert_eq!(check(29, 500), Ok(()));
        assert!(check(31, 31).unwrap_err().contains("more than 30 s"));
        assert!(check(0, 601).unwrap_err().contains("after 600 s"));
    }
}
