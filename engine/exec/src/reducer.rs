//! Runs the reducer's command: feeds it pairs as lines, and writes its output to the part.
//!
//! A reducer also runs if its partition is empty, but then its output and counters are dropped, as
//! in Hadoop. Otherwise a total that is printed at the end would appear once more for each empty
//! partition.

use vivat_mapreduce::{CounterSet, Host, Output, ProgramError, ReduceContext, Reducer, Values};

use super::child::{Child, Start};
use super::environment;
use super::key::{self, Shape, unsorted};
use super::mapper::PIECE_BYTES;
use super::settings::{Role, Settings};
use super::setup::work_dir;
use super::workdir::WorkDir;

/// One reduce task.
pub(super) struct ReduceSide<'t> {
    /// The first field, so that the command is killed before its directory is deleted.
    command: Option<Child<'t>>,
    shape: Shape,
    settings: &'t Settings,
    counters: &'t CounterSet,
    host: &'t dyn Host,
    /// Input that is collected for the command.
    piece: Vec<u8>,
    has_input: bool,
    directory: Option<WorkDir>,
}

impl<'t> ReduceSide<'t> {
    pub fn start(
        settings: &'t Settings,
        shape: Shape,
        context: &'t ReduceContext<'t>,
    ) -> Result<Self, ProgramError> {
        let mut side = Self {
            command: None,
            shape,
            settings,
            counters: context.counters,
            host: context.attempt.host,
            piece: Vec::with_capacity(PIECE_BYTES),
            has_input: false,
            directory: None,
        };
        if shape != Shape::InOrder {
            let directory = work_dir(context.attempt, context.side_files, settings)?;
            let mut command = Child::start(Start {
                settings,
                role: Role::Reducer,
                more_arguments: Vec::new(),
                environment: environment::of_reduce(settings, context, &directory),
                directory: &directory,
                attempt: context.attempt,
                counters: context.counters,
            })?;
            command
                .stderr()
                .name_input(&format!("partition {}", context.partition));
            side.command = Some(command);
            side.directory = Some(directory);
        }
        Ok(side)
    }

    fn pair(&mut self, key: &[u8], value: &[u8], out: &mut Output<'_>) -> Result<(), ProgramError> {
        self.has_input = true;
        self.piece.extend_from_slice(key);
        self.piece.push(b'\t');
        self.piece.extend_from_slice(value);
        self.piece.push(b'\n');
        if self.piece.len() >= PIECE_BYTES {
            self.feed(out)?;
        }
        Ok(())
    }

    fn feed(&mut self, out: &mut Output<'_>) -> Result<(), ProgramError> {
        if let Some(command) = &mut self.command {
            command.feed(&self.piece, &mut |line| print(line, out))?;
        }
        self.piece.clear();
        Ok(())
    }
}

fn print(line: &[u8], out: &mut Output<'_>) -> Result<(), ProgramError> {
    out.line(line);
    if out.has_failed() {
        // The engine has a better error message, and reports that instead.
        return Err(ProgramError::new(
            "what the reducer printed cannot be written",
        ));
    }
    Ok(())
}

impl Reducer<Vec<u8>, Vec<u8>> for ReduceSide<'_> {
    fn reduce<S: Values<Vec<u8>>>(
        &mut self,
        key: &[u8],
        values: &mut S,
        out: &mut Output<'_>,
    ) -> Result<(), ProgramError> {
        match self.shape {
            Shape::Keyed => {
                while let Some(value) = values.next() {
                    self.pair(key, value, out)?;
                }
            }
            Shape::Sorted => {
                let (key, value) = unsorted(key)
                    .ok_or_else(|| ProgramError::new("a key is not one of sorted values"))?;
                while values.next().is_some() {
                    self.pair(&key, value, out)?;
                }
            }
            Shape::Arranged => {
                while let Some(line) = values.next() {
                    let (key, value) = key::split(line, self.settings.key_fields);
                    self.pair(key, value, out)?;
                }
            }
            Shape::InOrder => {
                while let Some(line) = values.next() {
                    out.line(line);
                }
            }
        }
        Ok(())
    }

    fn finish(mut self, out: &mut Output<'_>) -> Result<(), ProgramError> {
        self.feed(out)?;
        match self.command.take() {
            Some(command) if self.has_input => command.finish(&mut |line| print(line, out))?,
            Some(mut command) => {
                command.stderr().stop_counting();
                command.finish(&mut |_| Ok(()))?;
            }
            None => {}
        }
        if let Some(directory) = &self.directory {
            directory.tell_left_file(self.settings, Role::Reducer, self.counters, self.host);
        }
        Ok(())
    }
}
