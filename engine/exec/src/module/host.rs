//! Runs a WebAssembly module to its end.

use std::fs::File;
use std::io;
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use vivat_shared::threads;
use wasmtime::{Config, Engine, Linker, Module, Store, StoreLimitsBuilder, Trap};
use xxhash_rust::xxh3::xxh3_64;

use super::wasi::{Exit, World, link};
use crate::wire::Guest;

/// The exit code of an aborted process, also used for a module that traps.
const ABORTED: i32 = 134;
/// How often a module's CPU time is checked.
const TICK: Duration = Duration::from_millis(50);
/// A variable that differs between tasks, but not between attempts of a task.
pub(super) const TASK_VARIABLE: &[u8] = b"mapreduce_task_partition";

/// What is needed to start a module.
pub(crate) struct Start<'s> {
    /// The module, as binary or text.
    pub code: &'s [u8],
    /// Its name and its arguments.
    pub words: &'s [Vec<u8>],
    /// Names and values of variables.
    pub environment: &'s [(Vec<u8>, Vec<u8>)],
    /// The module's limits.
    pub guest: Guest,
    /// Files for input, output and errors.
    pub streams: [File; 3],
}

/// Runs the module and returns its exit code. If the module was stopped, the reason is written to
/// its standard error.
///
/// # Errors
///
/// The bytes are not a module, or not one that can be started like a program.
pub(crate) fn run(start: Start<'_>) -> io::Result<i32> {
    let guest = start.guest;
    let mut config = Config::new();
    config
        .consume_fuel(guest.fuel.is_some())
        .epoch_interruption(guest.cpu_seconds.is_some())
        // Gives the same result on every machine.
        .relaxed_simd_deterministic(true);
    let engine = Engine::new(&config).map_err(io::Error::other)?;
    let module = Module::new(&engine, start.code)
        .map_err(|error| refused("it is not a WebAssembly module", &error))?;
    let mut linker = Linker::new(&engine);
    link(&mut linker, &module).map_err(io::Error::other)?;

    let memory = usize::try_from(guest.memory_bytes).unwrap_or(usize::MAX);
    let limits = StoreLimitsBuilder::new()
        .memory_size(memory)
        .trap_on_grow_failure(true)
        .build();
    let variable = |(name, value): &(Vec<u8>, Vec<u8>)| {
        (name.as_slice() == TASK_VARIABLE).then(|| xxh3_64(value))
    };
    let seed = start.environment.iter().find_map(variable);
    let texts = (start.words, start.environment);
    let world = World::new(texts, start.streams, seed.unwrap_or_default(), limits);
    let mut store = Store::new(&engine, world);
    store.limiter(|world| &mut world.limits);
    if let Some(fuel) = guest.fuel {
        store.set_fuel(fuel).map_err(io::Error::other)?;
    }
    if let Some(seconds) = guest.cpu_seconds {
        store.set_epoch_deadline(1);
        end_after(&engine, Duration::from_secs(seconds))?;
    }

    let no_program = |error| refused("it is not a program for WASI preview 1", &error);
    let linked = linker.instantiate_pre(&module).map_err(no_program)?;
    // Initializing the memory is part of the module's run, so its errors are handled the same way.
    let ended = match linked.instantiate(&mut store) {
        Ok(instance) => {
            let main = instance.get_typed_func::<(), ()>(&mut store, "_start");
            main.map_err(no_program)?.call(&mut store, ())
        }
        Err(error) => Err(error),
    };
    let code = match ended {
        Ok(()) => 0,
        Err(error) => match error.downcast_ref::<Exit>() {
            Some(Exit(code)) => *code,
            None => {
                explain(&error, guest, store.data_mut())?;
                ABORTED
            }
        },
    };
    store.data_mut().flush()?;
    Ok(code)
}

fn refused(what: &str, error: &wasmtime::Error) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("{what}: {error:#}"))
}

/// Writes why a module was stopped.
fn explain(error: &wasmtime::Error, guest: Guest, world: &mut World) -> io::Result<()> {
    let text = match error.downcast_ref::<Trap>() {
        Some(Trap::OutOfFuel) => {
            format!("`fuel` allows {} instructions", guest.fuel.unwrap_or(0))
        }
        Some(Trap::Interrupt) => {
            format!("`cpu-time` allows {} s", guest.cpu_seconds.unwrap_or(0))
        }
        // A program that aborts ends with this trap, and it has already printed the reason.
        Some(Trap::UnreachableCodeReached) if world.has_said => return Ok(()),
        Some(trap) => trap.to_string(),
        None => format!(
            "{}; `memory` allows {} bytes",
            error.root_cause(),
            guest.memory_bytes
        ),
    };
    world.say(&text)
}

/// Interrupts the code in an engine when this process has used this much more CPU time.
fn end_after(engine: &Engine, limit: Duration) -> io::Result<()> {
    let engine = engine.weak();
    let end = cpu_time() + limit;
    let started = threads::named("cpu-limit").spawn(move || {
        while cpu_time() < end {
            std::thread::sleep(TICK);
            if engine.upgrade().is_none() {
                return;
            }
        }
        if let Some(engine) = engine.upgrade() {
            engine.increment_epoch();
        }
    });
    started.map(drop)
}

fn cpu_time() -> Duration {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    Duration::try_from(time).unwrap_or_default()
}
