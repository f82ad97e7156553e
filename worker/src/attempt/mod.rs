//! A running attempt, and what it gets from its worker.
//!
//! Steps, inputs and outputs are functions of an [`Attempt`]. It gives them the grant, the slot and
//! the worker's [`Services`]. This folder also has what a worker keeps for all attempts of a job:
//! programs, side files, broadcasts and the masks of secrets. It calls no step.

pub(crate) mod broadcast;
pub(crate) mod downloads;
mod fault;
pub(crate) mod log;
mod masks;
pub(crate) mod opener;
pub(crate) mod programs;
mod secrets;
mod services;
pub(crate) mod side_files;
pub(crate) mod slot;
pub(crate) mod times;

use std::io;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Arc;

use vivat_engine::EngineError;
use vivat_files::remote::{Stores, Waiting};
use vivat_files::rules::Rules;
use vivat_shared::cause::FailureCause;
use vivat_shared::health::Wait;
use vivat_shared::ids::AttemptId;
use vivat_shared::job::{JobSpec, StepKind, StepSpec};

use self::log::KeptLog;
use self::programs::BuiltProgram;
use self::slot::Slot;
use crate::held::Grant;

pub(crate) use self::fault::{CAUSE_BYTES_MAX, Fault, clip};
pub(crate) use self::services::{Services, ServicesConfig};

/// An attempt while a slot runs it.
#[derive(Debug)]
pub(crate) struct Attempt<'a> {
    pub(crate) id: AttemptId,
    pub(crate) grant: &'a Arc<Grant>,
    pub(crate) spec: &'a JobSpec,
    /// The step of its round. A notification has the job's first step.
    pub(crate) step: &'a StepSpec,
    pub(crate) kind: StepKind,
    pub(crate) slot: &'a Slot,
    pub(crate) log: &'a KeptLog,
    pub(crate) services: &'a Services,
}

impl<'a> Attempt<'a> {
    /// Returns an error if the grant names a step that its job does not have.
    pub(crate) fn new(
        grant: &'a Arc<Grant>,
        slot: &'a Slot,
        log: &'a KeptLog,
        services: &'a Services,
    ) -> Result<Self, Fault> {
        let id = grant.attempt;
        let Some(step) = grant.spec.steps.get(usize::from(id.task.round.step)) else {
            return Err(Fault::internal(format!(
                "{id} has no step in its specification"
            )));
        };
        slot.cache.begin(grant.is_for_admin);
        Ok(Self {
            id,
            grant,
            spec: &grant.spec,
            step,
            kind: step.kind(),
            slot,
            log,
            services,
        })
    }

    /// Returns true if the attempt was told to stop.
    pub(crate) fn is_stopped(&self) -> bool {
        self.grant.cancel.is_cancelled()
    }

    /// Blocks until a call to the leader is done, or until the attempt is told to stop.
    pub(crate) fn wait<T>(&self, work: impl Future<Output = T>) -> Result<T, Fault> {
        let _waiting = self.grant.activity.wait(Wait::Leader);
        self.services
            .blocks
            .wait(work, &self.grant.stopped)
            .ok_or(Fault::Stopped)
    }

    /// Returns the handle that the attempt's thread uses to wait for remote calls.
    pub(crate) fn waiting(&self) -> Waiting {
        self.services.waiting(self.grant)
    }

    /// Returns what the attempt's job may do on this worker.
    pub(crate) fn rules(&self) -> &'a Rules {
        self.services.rules(self.grant)
    }

    /// Returns the stores as the attempt's job may reach them.
    pub(crate) fn stores(&self) -> Arc<Stores> {
        self.services.stores(self.grant)
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.services.memory_bytes(self.grant)
    }

    /// Returns how many threads a plan may use: its own, and one for each idle slot.
    pub(crate) fn plan_threads(&self) -> NonZeroUsize {
        let running = self.services.attempts.read(|held| held.running());
        let busy_slots = running
            .iter()
            .filter(|other| !other.attempt.task.kind.is_control())
            .count();
        let idle_slots = (self.services.slot_count as usize).saturating_sub(busy_slots);
        NonZeroUsize::MIN.saturating_add(idle_slots)
    }

    /// Creates the slot's directory for temporary files. `purpose` names them in an error.
    pub(crate) fn scratch(&self, purpose: &'static str) -> Result<PathBuf, Fault> {
        self.services
            .dir
            .slot_scratch(self.slot.cell)
            .map_err(self.disk_fault(purpose))
    }

    /// Returns the step's program, if this worker may run it.
    pub(crate) fn program(&self) -> Result<Arc<BuiltProgram>, FailureCause> {
        self.rules().program(&self.step.program)?;
        self.unchecked_program()
    }

    /// Returns the step's program, even if this worker may not run it. The plan of a shuffle only
    /// asks the program how to divide the input, so any worker may make that plan.
    pub(crate) fn unchecked_program(&self) -> Result<Arc<BuiltProgram>, FailureCause> {
        self.services.programs.get(self.grant, self.step)
    }

    /// Converts an error of the worker's own disk. `what` names the files in the message.
    pub(crate) fn disk_fault(&self, what: &'static str) -> impl Fn(io::Error) -> Fault {
        move |error| self.services.dir.cause(what, &error).into()
    }

    /// Converts an error of the engine. An attempt that was told to stop has not failed, whatever
    /// error its program returned.
    pub(crate) fn engine_fault(&self, error: EngineError) -> Fault {
        if self.is_stopped() {
            Fault::Stopped
        } else {
            error.into()
        }
    }

    /// Converts the error of a remote call. If the attempt was told to stop, the error comes from
    /// the cancelled wait and is not a failure.
    pub(crate) fn unless_stopped(&self, cause: FailureCause) -> Fault {
        if self.is_stopped() {
            Fault::Stopped
        } else {
            Fault::Cause(cause)
        }
    }
}
