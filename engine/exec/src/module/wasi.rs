//! The system calls that a module has: it can read its input, print, read its arguments, its
//! environment and the time, draw random numbers, and exit.
//!
//! These are calls of [WASI, snapshot preview 1][wasi]. A module may also import any other WASI
//! call, because standard libraries do so. Those calls always return an error: there is no code
//! here that opens a file or a socket.
//!
//! [wasi]: https://github.com/WebAssembly/WASI/blob/wasi-0.1/preview1/docs.md

use std::fs::File;
use std::io::{self, BufWriter, ErrorKind, Read, Write};
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use vivat_engine::program::splitmix::SplitMix64;
use wasmtime::{Caller, Extern, ExternType, Linker, Module, StoreLimits, Val};

const MODULE: &str = "wasi_snapshot_preview1";
const MEMORY: &str = "memory";
/// How many bytes are printed at once.
const OUTPUT_BYTES: usize = 64 * 1024;
/// How many buffers one call may read into or write from. Other implementations have the same
/// limit.
const PIECES_MAX: u32 = 1024;

/// The error number of a refused call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Refusal(u16);

const BAD_DESCRIPTOR: Refusal = Refusal(8);
const BAD_ADDRESS: Refusal = Refusal(21);
const INVALID: Refusal = Refusal(28);
const IO: Refusal = Refusal(29);
const BROKEN_PIPE: Refusal = Refusal(64);
const NO_SEEK: Refusal = Refusal(70);
const NOT_CAPABLE: Refusal = Refusal(76);

impl From<io::Error> for Refusal {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            ErrorKind::BrokenPipe => BROKEN_PIPE,
            _ => IO,
        }
    }
}

/// The module called `proc_exit`.
#[derive(Debug, thiserror::Error)]
#[error("exited with code {0}")]
pub(super) struct Exit(pub i32);

/// Arguments, and names and values of variables.
type Texts<'t> = (&'t [Vec<u8>], &'t [(Vec<u8>, Vec<u8>)]);

/// The state of a running module.
pub(super) struct World {
    /// Arguments, each with a zero byte at its end.
    arguments: Vec<Vec<u8>>,
    environment: Vec<Vec<u8>>,
    input: File,
    output: BufWriter<File>,
    errors: File,
    /// True if the module wrote to `errors`.
    pub has_said: bool,
    draws: SplitMix64,
    began: Instant,
    pub limits: StoreLimits,
}

impl World {
    /// `seed` seeds the random numbers. All attempts of a task draw the same numbers, so hash
    /// tables keep their order.
    pub fn new(
        (arguments, environment): Texts<'_>,
        [input, output, errors]: [File; 3],
        seed: u64,
        limits: StoreLimits,
    ) -> Self {
        let ended = |text: &[u8]| [text, b"\0"].concat();
        let variables = environment
            .iter()
            .map(|(name, value)| ended(&[name, b"=".as_slice(), value].concat()));
        Self {
            arguments: arguments.iter().map(|text| ended(text)).collect(),
            environment: variables.collect(),
            input,
            output: BufWriter::with_capacity(OUTPUT_BYTES, output),
            errors,
            has_said: false,
            draws: SplitMix64(seed),
            began: Instant::now(),
            limits,
        }
    }

    /// Writes buffered output.
    pub fn flush(&mut self) -> io::Result<()> {
        self.output.flush()
    }

    /// Writes a message to the module's standard error.
    pub fn say(&mut self, text: &str) -> io::Result<()> {
        self.errors.write_all(format!("{text}\n").as_bytes())
    }
}

/// The memory of a module. Every address is checked, so a module can only reach its own memory.
struct Memory<'m>(&'m mut [u8]);

impl Memory<'_> {
    fn at(&mut self, address: u32, bytes: u32) -> Result<&mut [u8], Refusal> {
        let rest = self.0.get_mut(address as usize..);
        let part = rest.and_then(|rest| rest.get_mut(..bytes as usize));
        part.ok_or(BAD_ADDRESS)
    }

    fn put(&mut self, address: u32, bytes: &[u8]) -> Result<(), Refusal> {
        let length = u32::try_from(bytes.len()).map_err(|_| BAD_ADDRESS)?;
        self.at(address, length)?.copy_from_slice(bytes);
        Ok(())
    }

    fn put_number(&mut self, address: u32, number: usize) -> Result<(), Refusal> {
        let number = u32::try_from(number).map_err(|_| INVALID)?;
        self.put(address, &number.to_le_bytes())
    }

    fn number(&mut self, address: u32) -> Result<u32, Refusal> {
        let bytes = self.at(address, 4)?.first_chunk().ok_or(BAD_ADDRESS)?;
        Ok(u32::from_le_bytes(*bytes))
    }

    /// Returns address and length of each buffer in a list of `count`.
    fn pieces(&mut self, list: u32, count: u32) -> Result<Vec<(u32, u32)>, Refusal> {
        if count > PIECES_MAX {
            return Err(INVALID);
        }
        self.at(list, count * 8)?;
        let places = (0..count).map(|index| list + index * 8);
        places
            .map(|at| Ok((self.number(at)?, self.number(at + 4)?)))
            .collect()
    }
}

/// Runs a call with the module's memory and state, and returns the call's error number, or 0.
fn answer(
    mut caller: Caller<'_, World>,
    call: impl FnOnce(&mut Memory<'_>, &mut World) -> Result<(), Refusal>,
) -> u32 {
    let memory = caller.get_export(MEMORY).and_then(Extern::into_memory);
    let done = match memory {
        Some(memory) => {
            let (bytes, world) = memory.data_and_store_mut(&mut caller);
            call(&mut Memory(bytes), world)
        }
        None => Err(BAD_ADDRESS),
    };
    match done {
        Ok(()) => 0,
        Err(Refusal(number)) => number.into(),
    }
}

/// Links all functions that a module imports from WASI.
pub(super) fn link(linker: &mut Linker<World>, module: &Module) -> wasmtime::Result<()> {
    // The real functions, linked below, replace these stubs, which only return an error.
    linker.allow_shadowing(true);
    for import in module.imports().filter(|it| it.module() == MODULE) {
        if let ExternType::Func(kind) = import.ty() {
            linker.func_new(MODULE, import.name(), kind, |_, _, results| {
                results.fill(Val::I32(NOT_CAPABLE.0.into()));
                Ok(())
            })?;
        }
    }
    link_texts(linker)?;
    link_streams(linker)?;
    link_descriptors(linker)?;
    linker.func_wrap(
        MODULE,
        "clock_time_get",
        |caller: Caller<'_, World>, clock: u32, _precision: u64, time: u32| {
            answer(caller, |memory, world| {
                let since = match clock {
                    0 => SystemTime::now()
                        .duration_since(UNIX_EPOCH)
                        .unwrap_or_default(),
                    1 => world.began.elapsed(),
                    _ => return Err(INVALID),
                };
                let nanos = u64::try_from(since.as_nanos()).map_err(|_| INVALID)?;
                memory.put(time, &nanos.to_le_bytes())
            })
        },
    )?;
    linker.func_wrap(
        MODULE,
        "random_get",
        |caller: Caller<'_, World>, place: u32, bytes: u32| {
            answer(caller, |memory, world| {
                for piece in memory.at(place, bytes)?.chunks_mut(8) {
                    piece.copy_from_slice(&world.draws.next_u64().to_le_bytes()[..piece.len()]);
                }
                Ok(())
            })
        },
    )?;
    linker.func_wrap(MODULE, "sched_yield", || 0_u32)?;
    linker.func_wrap(MODULE, "proc_exit", |code: i32| -> wasmtime::Result<()> {
        Err(Exit(code).into())
    })?;
    Ok(())
}

/// Arguments and environment. The module first asks for their sizes, and then for the texts.
fn link_texts(linker: &mut Linker<World>) -> wasmtime::Result<()> {
    type Texts = fn(&World) -> &Vec<Vec<u8>>;
    let both: [(&str, &str, Texts); 2] = [
        ("args_sizes_get", "args_get", |world| &world.arguments),
        ("environ_sizes_get", "environ_get", |world| {
            &world.environment
        }),
    ];
    for (sizes, get, texts) in both {
        linker.func_wrap(
            MODULE,
            sizes,
            move |caller: Caller<'_, World>, count: u32, bytes: u32| {
                answer(caller, |memory, world| {
                    let texts = texts(world);
                    memory.put_number(count, texts.len())?;
                    memory.put_number(bytes, texts.iter().map(Vec::len).sum())
                })
            },
        )?;
        linker.func_wrap(
            MODULE,
            get,
            move |caller: Caller<'_, World>, mut list: u32, mut place: u32| {
                answer(caller, |memory, world| {
                    for text in texts(world) {
                        memory.put(list, &place.to_le_bytes())?;
                        memory.put(place, text)?;
                        let bytes = u32::try_from(text.len()).map_err(|_| INVALID)?;
                        // Addresses wrap only after the last text, if that ends exactly at the end
                        // of memory.
                        list = list.wrapping_add(4);
                        place = place.wrapping_add(bytes);
                    }
                    Ok(())
                })
            },
        )?;
    }
    Ok(())
}

/// Standard input, output and errors.
fn link_streams(linker: &mut Linker<World>) -> wasmtime::Result<()> {
    linker.func_wrap(
        MODULE,
        "fd_read",
        |caller: Caller<'_, World>, stream: u32, list: u32, count: u32, done: u32| {
            answer(caller, |memory, world| {
                if stream != 0 {
                    return Err(BAD_DESCRIPTOR);
                }
                // The process at the other end may wait for this output before it writes more
                // input.
                world.flush()?;
                let mut read = 0;
                for (address, bytes) in memory.pieces(list, count)? {
                    let piece = memory.at(address, bytes)?;
                    let come = world.input.read(piece)?;
                    read += come;
                    if come < piece.len() {
                        break;
                    }
                }
                memory.put_number(done, read)
            })
        },
    )?;
    linker.func_wrap(
        MODULE,
        "fd_write",
        |caller: Caller<'_, World>, stream: u32, list: u32, count: u32, done: u32| {
            answer(caller, |memory, world| {
                let mut written = 0;
                for (address, bytes) in memory.pieces(list, count)? {
                    let piece = memory.at(address, bytes)?;
                    match stream {
                        1 => world.output.write_all(piece)?,
                        2 => {
                            world.errors.write_all(piece)?;
                            world.has_said = true;
                        }
                        _ => return Err(BAD_DESCRIPTOR),
                    }
                    written += piece.len();
                }
                memory.put_number(done, written)
            })
        },
    )?;
    Ok(())
}

/// Links the calls that query, seek or close a descriptor.
fn link_descriptors(linker: &mut Linker<World>) -> wasmtime::Result<()> {
    linker.func_wrap(
        MODULE,
        "fd_fdstat_get",
        |caller: Caller<'_, World>, stream: u32, status: u32| {
            answer(caller, |memory, _| {
                // The stream is not a terminal, and may only be read or only be written.
                let rights: u64 = match stream {
                    0 => 1 << 1,
                    1 | 2 => 1 << 6,
                    _ => return Err(BAD_DESCRIPTOR),
                };
                memory.put(status, &[0; 24])?;
                memory.put(status + 8, &rights.to_le_bytes())
            })
        },
    )?;
    linker.func_wrap(
        MODULE,
        "fd_seek",
        |stream: u32, _by: i64, _from: u32, _place: u32| -> u32 {
            match stream {
                0..=2 => NO_SEEK.0.into(),
                _ => BAD_DESCRIPTOR.0.into(),
            }
        },
    )?;
    // A standard library asks for preopened directories until it gets an error.
    linker.func_wrap(
        MODULE,
        "fd_prestat_get",
        |_stream: u32, _directory: u32| -> u32 { BAD_DESCRIPTOR.0.into() },
    )?;
    linker.func_wrap(MODULE, "fd_close", |stream: u32| -> u32 {
        match stream {
            0..=2 => 0,
            _ => BAD_DESCRIPTOR.0.into(),
        }
    })?;
    Ok(())
}
