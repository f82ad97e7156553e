//! The worker's end of an attempt that runs in a query process.

use std::io::{self, Read, Write};
use std::os::unix::net::UnixStream;
use std::os::unix::process::ExitStatusExt;
use std::sync::Arc;

use parking_lot::Mutex;
use rustix::process::Signal;
use vivat_engine::activity::{self, Actor};
use vivat_engine::{
    EngineError, InputError, PartReport, PlanReport, PlanTask, Progress, StageEnd, StageSetting,
    StageTask, StagedProgram, cpu, of_input,
};
use vivat_shared::threads;

use super::inputs::Server;
use super::pool::{Death, POOL, Pool};
use super::wire::{self, Ending, Event, Failure, Order, SentInput, Work};
use crate::errors::failed;
use crate::task::monitor::Activity;
use crate::task::program::Definition;

/// A plan that needs no more is never killed for its memory.
const PLAN_BYTES: usize = 32 << 20;

/// A query whose attempts run in query processes.
pub(in crate::task) struct Isolated {
    definition: Definition,
    pool: &'static Pool,
}

impl Isolated {
    /// Returns `None` unless this process isolates its queries.
    pub(in crate::task) fn new(definition: Definition) -> Option<Self> {
        Some(Self {
            definition,
            pool: POOL.get()?,
        })
    }

    fn attempt(
        &self,
        setting: StageSetting<'_>,
        work: Work,
        server: Server,
        progress: &Progress,
        output: &mut dyn Write,
    ) -> Result<Ending, EngineError> {
        // The slots share all of `--memory`, and a plan runs beside them.
        let is_plan = matches!(work, Work::Plan { .. });
        let share_bytes = if is_plan {
            PLAN_BYTES
        } else {
            setting.memory_bytes
        };
        let order = Order {
            definition: self.definition.clone(),
            format: setting.format,
            parameters: setting.parameters.clone(),
            scratch: setting.scratch.to_owned(),
            memory_bytes: setting.memory_bytes,
            skipped_max: setting.skipped_max,
            work,
        };
        let (socket, pid) = self
            .pool
            .take(setting.cancel, share_bytes)
            .map_err(|error| failed(format!("cannot start a process for the query: {error}")))?;
        let _watched = activity::watch(Actor::QueryProcess(pid));
        let mut attempt = Attempt {
            socket: &socket,
            server: Arc::new(server),
            progress,
            activity: Activity::default(),
        };
        let ended = wire::send(&socket, &order).and_then(|()| attempt.follow(output));
        if let Ok(Ok(ending)) = ended {
            self.pool.give_back(&socket);
            return Ok(ending);
        }

        // A process that has failed may still be working, and leaves its spills behind.
        let death = self.pool.remove(&socket);
        for entry in std::fs::read_dir(setting.scratch)
            .into_iter()
            .flatten()
            .flatten()
        {
            let _removed_before_the_next_attempt = std::fs::remove_dir_all(entry.path());
        }
        if setting.cancel.is_cancelled() {
            return Err(EngineError::Cancelled);
        }
        ended.unwrap_or_else(|error| attempt.after_death(&error, death))
    }
}

struct Attempt<'t> {
    socket: &'t UnixStream,
    server: Arc<Server>,
    progress: &'t Progress,
    activity: Activity,
}

impl Attempt<'_> {
    /// Serves the process until it has a result. The outer error is that of the socket.
    fn follow(&mut self, output: &mut dyn Write) -> io::Result<Result<Ending, EngineError>> {
        let mut piece = Vec::new();
        loop {
            match wire::receive(self.socket)? {
                Event::Connect => {
                    let (socket, other_end) = UnixStream::pair()?;
                    let server = self.server.clone();
                    // The thread ends with its socket, or with the attempt's wait for an input.
                    threads::named("query-input")
                        .spawn(cpu::delegated(move || server.serve(&socket)))?;
                    wire::send_descriptor(self.socket, &other_end)?;
                }
                Event::Output(bytes) => {
                    piece.resize(bytes, 0);
                    self.socket.read_exact(&mut piece)?;
                    if let Err(source) = output.write_all(&piece) {
                        return Ok(Err(EngineError::Output { source }));
                    }
                }
                Event::Busy(activity) => self.activity = activity,
                Event::Status(status) => self.progress.set_status(Arc::new(status)),
                Event::Rows(rows) => self.progress.add(0, rows),
                Event::Ended(ended, cpu_time) => {
                    cpu::add(cpu_time);
                    return Ok(ended.map_err(|failure| self.error(failure)));
                }
            }
        }
    }

    fn error(&self, failure: Failure) -> EngineError {
        match failure {
            Failure::Input { display, detail } => {
                let kept = self.server.errors.lock().remove(&detail);
                of_input(&display, kept.unwrap_or(InputError::Unreachable { detail }))
            }
            Failure::OutOfMemory(cause) => EngineError::OutOfMemory(cause),
            Failure::Other(cause) => EngineError::Reported(cause),
        }
    }

    fn after_death(&self, error: &io::Error, death: Option<Death>) -> Result<Ending, EngineError> {
        use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
        let Some(death) =
            death.filter(|_| matches!(error.kind(), BrokenPipe | ConnectionReset | UnexpectedEof))
        else {
            return Err(failed(format!("cannot serve the query's process: {error}")));
        };
        let (status, may_lack_memory) = match death {
            Death::AmidKernelKill(status) if !self.activity.can_replan => (status, true),
            Death::OutOfMemory | Death::AmidKernelKill(_) => {
                let reason = self.activity.out_of_memory()?;
                return Ok(Ending::Outdated(reason));
            }
            // An allocation that fails aborts, but so do other faults.
            Death::Other(status) => (status, status.signal() == Some(Signal::ABORT.as_raw())),
        };
        let mut detail = format!("the query's process has ended with {status}");
        if may_lack_memory {
            detail += &format!("; perhaps {}", self.activity.consumer.shortage());
        }
        Err(failed(detail))
    }
}

impl StagedProgram for Isolated {
    fn plan(&self, task: PlanTask<'_>) -> Result<PlanReport, EngineError> {
        // All openers of one attempt are alike.
        let opener = task
            .inputs
            .iter()
            .map(|input| &input.files)
            .chain(task.surveys.values())
            .find_map(|files| Some(files.first()?.opener.clone()));
        let inputs = task.inputs.into_iter().map(|input| SentInput {
            files: input
                .files
                .iter()
                .map(|whole| ((&whole.file).into(), whole.result))
                .collect(),
            display: input.display,
        });
        let work = Work::Plan {
            inputs: inputs.collect(),
            split_bytes: task.split_bytes,
            basis: task.basis,
            threads: task.threads,
            reasons: task.reasons.to_vec(),
            details: task.details.clone(),
            target: task.target,
            surveys: task
                .surveys
                .into_iter()
                .map(|(key, parts)| (key, parts.into_iter().map(|part| part.file).collect()))
                .collect(),
            may_survey: task.may_survey,
        };
        let server = Server {
            opener,
            spills: None,
            errors: Mutex::default(),
        };

        match self.attempt(
            task.setting,
            work,
            server,
            &Progress::default(),
            &mut io::sink(),
        )? {
            Ending::Planned(report) => Ok(report),
            Ending::Done { .. } | Ending::Outdated(_) => Err(unexpected()),
        }
    }

    fn run(&self, given: StageTask<'_>, output: &mut dyn Write) -> Result<StageEnd, EngineError> {
        let StageTask {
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
        } = given;
        let work = Work::Stage {
            plan: plan.to_vec(),
            stage,
            task,
            tasks,
            written,
            compression,
        };
        let server = Server {
            opener: Some(opener),
            spills: Some(spills),
            errors: Mutex::default(),
        };

        match self.attempt(setting, work, server, &progress, output)? {
            Ending::Done {
                output: part,
                counters,
                details,
            } => {
                output
                    .flush()
                    .map_err(|source| EngineError::Output { source })?;
                Ok(StageEnd::Done(PartReport {
                    output: part,
                    counters,
                    details,
                }))
            }
            Ending::Outdated(reason) => Ok(StageEnd::Outdated(reason)),
            Ending::Planned(_) => Err(unexpected()),
        }
    }
}

fn unexpected() -> EngineError {
    failed("the query's process has answered another kind of attempt".to_owned())
}
