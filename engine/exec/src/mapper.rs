//! Runs the mapper's command, if there is one, and then the combiner's.

use std::io;
use std::os::unix::ffi::OsStringExt;

use vivat_mapreduce::{Block, Emit, Framing, MapContext, Mapper, ProgramError, Record};

use super::child::{Child, Start};
use super::combine::Gathered;
use super::environment;
use super::key::{self, Shape};
use super::key_counts::{self, KeyCounts};
use super::settings::{Files, Role, Settings};
use super::setup::work_dir;
use super::workdir::WorkDir;

/// How many bytes a command gets at once.
pub(super) const PIECE_BYTES: usize = 64 * 1024;

/// One map task.
pub(super) struct MapSide<'t> {
    /// The first field, so that the command is killed before its directory is deleted.
    command: Option<Child<'t>>,
    settings: &'t Settings,
    context: &'t MapContext<'t>,
    /// Input that is collected for the command.
    piece: Vec<u8>,
    /// True if the command reads several files in frames: a line of JSON with a file's variables,
    /// then its bytes in pieces. A line with the length precedes each piece; 0 ends the file.
    is_framed: bool,
    /// A frame has begun.
    in_file: bool,
    printed: Printed<'t>,
}

/// Handles the lines that the mapper prints.
struct Printed<'t> {
    settings: &'t Settings,
    context: &'t MapContext<'t>,
    shape: Shape,
    gathered: Gathered,
    /// `None` unless the job has asked for it.
    counts: Option<KeyCounts>,
    key: Vec<u8>,
    /// Number of lines so far, if lines keep their order.
    place: u64,
    directory: WorkDir,
}

/// Returns true if the mapper's input says where each of several files begins.
fn is_framed(settings: &Settings, context: &MapContext<'_>) -> bool {
    settings.files == Files::Framed && context.joins_files()
}

impl<'t> MapSide<'t> {
    pub fn start(
        settings: &'t Settings,
        shape: Shape,
        context: &'t MapContext<'t>,
    ) -> Result<Self, ProgramError> {
        let directory = work_dir(context.attempt, context.side_files, settings)?;
        let mut side = Self {
            command: None,
            settings,
            context,
            piece: Vec::new(),
            is_framed: is_framed(settings, context),
            in_file: false,
            printed: Printed {
                settings,
                context,
                shape,
                gathered: Gathered::default(),
                counts: settings
                    .environment
                    .contains_key(key_counts::WANTED)
                    .then(KeyCounts::default),
                key: Vec::new(),
                place: 0,
                directory,
            },
        };
        if settings.has(Role::Mapper) && !settings.raw {
            side.command = Some(side.printed.command(Role::Mapper, Vec::new())?);
        }
        Ok(side)
    }

    /// Writes the collected input to the mapper.
    fn feed<E: Emit<Vec<u8>, Vec<u8>>>(&mut self, emit: &mut E) -> Result<(), ProgramError> {
        let piece = std::mem::take(&mut self.piece);
        let fed = self.give(&piece, emit);
        self.piece = piece;
        self.piece.clear();
        fed
    }

    fn give<E: Emit<Vec<u8>, Vec<u8>>>(
        &mut self,
        bytes: &[u8],
        emit: &mut E,
    ) -> Result<(), ProgramError> {
        if self.is_framed && !bytes.is_empty() {
            self.write(format!("{}\n", bytes.len()).as_bytes(), emit)?;
        }
        self.write(bytes, emit)
    }

    /// Ends the frame of a file, if one has begun.
    fn end_file<E: Emit<Vec<u8>, Vec<u8>>>(&mut self, emit: &mut E) -> Result<(), ProgramError> {
        self.feed(emit)?;
        match std::mem::take(&mut self.in_file) {
            true => self.write(b"0\n", emit),
            false => Ok(()),
        }
    }

    fn write<E: Emit<Vec<u8>, Vec<u8>>>(
        &mut self,
        bytes: &[u8],
        emit: &mut E,
    ) -> Result<(), ProgramError> {
        let Some(command) = &mut self.command else {
            return Ok(());
        };
        let printed = &mut self.printed;
        command.feed(bytes, &mut |line| printed.line(line, emit))
    }

    /// Runs the mapper with the path of the file as an argument: one process for each file.
    fn raw<E: Emit<Vec<u8>, Vec<u8>>>(
        &mut self,
        file: &[u8],
        emit: &mut E,
    ) -> Result<(), ProgramError> {
        let display = self.context.display;
        let failed = |error: io::Error| {
            ProgramError::new(format!("cannot copy {display} for the mapper: {error}"))
        };
        let copy = self.printed.directory.write(display, file);
        let copy = copy.map_err(failed)?.into_os_string().into_vec();
        let arguments = vec![copy, display.as_bytes().to_vec()];
        let command = self.printed.command(Role::Mapper, arguments)?;
        let printed = &mut self.printed;
        command.finish(&mut |line| printed.line(line, emit))
    }

    fn lines<E: Emit<Vec<u8>, Vec<u8>>>(
        &mut self,
        block: &Block<'_>,
        emit: &mut E,
    ) -> Result<u64, ProgramError> {
        let mut records = 0;
        if self.command.is_none() {
            for record in block.records() {
                self.printed.line(record.bytes, emit)?;
                records += 1;
            }
            return Ok(records);
        }
        // Without `\r`, the block is exactly what the command must read.
        let is_plain = memchr::memchr(b'\r', block.bytes).is_none();
        if is_plain {
            records = memchr::memchr_iter(b'\n', block.bytes).count() as u64;
            self.give(block.bytes, emit)?;
            if !block.bytes.is_empty() && block.bytes.last() != Some(&b'\n') {
                records += 1;
                self.give(b"\n", emit)?;
            }
            return Ok(records);
        }
        for record in block.records() {
            self.record(record.bytes, b"\n", emit)?;
            records += 1;
        }
        self.feed(emit)?;
        Ok(records)
    }

    fn record<E: Emit<Vec<u8>, Vec<u8>>>(
        &mut self,
        bytes: &[u8],
        end: &[u8],
        emit: &mut E,
    ) -> Result<(), ProgramError> {
        if self.piece.len() + bytes.len() > PIECE_BYTES {
            self.feed(emit)?;
        }
        if bytes.len() > PIECE_BYTES {
            self.give(bytes, emit)?;
        } else {
            self.piece.extend_from_slice(bytes);
        }
        self.piece.extend_from_slice(end);
        Ok(())
    }

    /// Maps a whole file as one record, with its bytes unchanged.
    fn whole<E: Emit<Vec<u8>, Vec<u8>>>(
        &mut self,
        file: &[u8],
        emit: &mut E,
    ) -> Result<(), ProgramError> {
        if self.settings.raw {
            return self.raw(file, emit);
        }
        if self.command.is_some() {
            return self.give(file, emit);
        }
        let lines = Block {
            bytes: file,
            offset: 0,
            framing: Framing::Lines,
        };
        for record in lines.records() {
            self.printed.line(record.bytes, emit)?;
        }
        Ok(())
    }
}

impl<'t> Printed<'t> {
    fn command(&self, role: Role, arguments: Vec<Vec<u8>>) -> Result<Child<'t>, ProgramError> {
        let mut environment = environment::of_map(self.settings, self.context, &self.directory);
        if role == Role::Mapper && is_framed(self.settings, self.context) {
            environment.insert(environment::FRAMES.to_owned(), b"1".to_vec());
        }
        if role == Role::Mapper && self.counts.is_some() {
            environment.insert(key_counts::OFFERED.to_owned(), b"1".to_vec());
        }
        let mut command = Child::start(Start {
            settings: self.settings,
            role,
            more_arguments: arguments,
            environment,
            directory: &self.directory,
            attempt: self.context.attempt,
            counters: self.context.counters,
        })?;
        let (file, offset) = (self.context.display, self.context.split_offset);
        command.stderr().name_input(&if self.context.joins_files() {
            format!("{file} and other files")
        } else if offset > 0 {
            format!("{file} from byte {offset}")
        } else {
            file.to_owned()
        });
        Ok(command)
    }

    /// Handles a line that the mapper printed.
    fn line<E: Emit<Vec<u8>, Vec<u8>>>(
        &mut self,
        line: &[u8],
        emit: &mut E,
    ) -> Result<(), ProgramError> {
        if let Some(counts) = &mut self.counts
            && counts.add(line)
        {
            if counts.is_full() {
                self.emit_counts(emit)?;
            }
            return Ok(());
        }
        // Without a reducer the combiner is skipped, because it could drop output.
        if self.settings.has(Role::Combiner) && self.shape != Shape::InOrder {
            self.gathered.push(line, self.settings.key_fields);
            if self.gathered.is_full() {
                self.combine(emit)?;
            }
            return Ok(());
        }
        self.emit(line, emit)
    }

    fn emit<E: Emit<Vec<u8>, Vec<u8>>>(
        &mut self,
        line: &[u8],
        emit: &mut E,
    ) -> Result<(), ProgramError> {
        let fields = self.settings.key_fields;
        match self.shape {
            Shape::Keyed => {
                let (key, value) = key::split(line, fields);
                emit.emit(key, value);
            }
            Shape::Sorted => {
                let (key, value) = key::split(line, fields);
                key::sorted(key, value, &mut self.key);
                emit.emit(&self.key, &[]);
            }
            Shape::Arranged => {
                key::arranged(self.settings, self.context.partitions, line, &mut self.key);
                emit.emit(&self.key, line);
            }
            Shape::InOrder => {
                key::in_order(self.context, self.place, &mut self.key);
                self.place += 1;
                emit.emit(&self.key, line);
            }
        }
        if emit.has_failed() {
            // The engine has a better error message, and reports that instead.
            return Err(ProgramError::new("what the mapper printed cannot be kept"));
        }
        Ok(())
    }

    fn emit_counts<E: Emit<Vec<u8>, Vec<u8>>>(&mut self, emit: &mut E) -> Result<(), ProgramError> {
        let lines = self.counts.as_mut().map(KeyCounts::drain);
        for line in lines.unwrap_or_default() {
            self.emit(&line, emit)?;
        }
        Ok(())
    }

    /// Runs the combiner on the collected lines.
    fn combine<E: Emit<Vec<u8>, Vec<u8>>>(&mut self, emit: &mut E) -> Result<(), ProgramError> {
        if self.gathered.is_empty() {
            return Ok(());
        }
        let mut gathered = std::mem::take(&mut self.gathered);
        let mut combiner = self.command(Role::Combiner, Vec::new())?;
        gathered.sorted(self.settings.sort_values, PIECE_BYTES, |piece| {
            combiner.feed(piece, &mut |line| self.emit(line, emit))
        })?;
        combiner.finish(&mut |line| self.emit(line, emit))
    }
}

impl Mapper<Vec<u8>, Vec<u8>> for MapSide<'_> {
    fn begin_file<E: Emit<Vec<u8>, Vec<u8>>>(
        &mut self,
        file: &MapContext<'_>,
        emit: &mut E,
    ) -> Result<(), ProgramError> {
        if !self.is_framed {
            return Ok(());
        }
        self.end_file(emit)?;
        self.in_file = true;
        let variables = environment::of_file(self.settings, file);
        self.write(variables.as_bytes(), emit)
    }

    fn map<E: Emit<Vec<u8>, Vec<u8>>>(
        &mut self,
        record: Record<'_>,
        emit: &mut E,
    ) -> Result<(), ProgramError> {
        self.record(record.bytes, b"\n", emit)
    }

    fn map_block<E: Emit<Vec<u8>, Vec<u8>>>(
        &mut self,
        block: &Block<'_>,
        emit: &mut E,
    ) -> Result<u64, ProgramError> {
        // Errors are not assigned to a record, because the command may fail long after reading it.
        match block.framing {
            Framing::Lines => self.lines(block, emit),
            Framing::Whole => {
                self.whole(block.bytes, emit)?;
                Ok(1)
            }
            Framing::Csv | Framing::Fixed(_) => {
                let is_csv = block.framing == Framing::Csv;
                let end: &[u8] = if is_csv { b"\n" } else { b"" };
                let mut records = 0;
                for record in block.records() {
                    match self.command {
                        Some(_) => self.record(record.bytes, end, emit)?,
                        None => self.printed.line(record.bytes, emit)?,
                    }
                    records += 1;
                }
                self.feed(emit)?;
                Ok(records)
            }
        }
    }

    fn finish<E: Emit<Vec<u8>, Vec<u8>>>(mut self, emit: &mut E) -> Result<(), ProgramError> {
        self.end_file(emit)?;
        let printed = &mut self.printed;
        if let Some(command) = self.command.take() {
            command.finish(&mut |line| printed.line(line, emit))?;
        }
        printed.emit_counts(emit)?;
        printed.combine(emit)?;
        printed.directory.tell_left_file(
            self.settings,
            Role::Mapper,
            self.context.counters,
            self.context.attempt.host,
        );
        Ok(())
    }
}
