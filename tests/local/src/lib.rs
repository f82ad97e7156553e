//! Runs a whole job on the calling thread, for tests.
//!
//! Maps run one after another, then reduces. The parts are written to one writer in order, which
//! gives the same bytes as a cluster's parts when they are concatenated.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use vivat_engine::{
    BlockEnds, CancelFlag, ClosePart, CloseTask, ColumnSearch, CsvStarts, CutOptions, EngineError,
    Executable, InputError, InputOptions, InputReader, LocalFiles, MapTask, Progress, ReduceTask,
    SegmentCompression, SegmentData, SegmentFile, SegmentSource, StorageUse, UnitedTables,
    find_cuts, find_json_columns, is_indivisible, table_header,
};
use vivat_mapreduce::{Closed, NO_HOST, ProgramError, SideFiles};
use vivat_shared::attempt::{CombinedFiles, Counters, InputFile, PartOutput, SplitRange};
use vivat_shared::job::InputFormat;
use vivat_shared::reading::Reading;

/// How a local job runs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LocalOptions {
    /// How bytes become records.
    pub format: InputFormat,
    /// Size of a split in bytes, at least 1.
    pub split_bytes: u64,
    /// Number of partitions, at least 1.
    pub reducers: u32,
    /// Memory for collected records, in bytes.
    pub memory_bytes: usize,
    /// How segments and spills are compressed.
    pub compression: SegmentCompression,
    /// How many bad records a map may skip.
    pub skipped_max: u64,
    /// The program's parameters.
    pub parameters: BTreeMap<String, String>,
    /// Files that are submitted with the job.
    pub side_files: SideFiles,
}

/// Runs all maps over the inputs, given as path and display name, then all
/// reduces, and returns the sums of all counters. `scratch` is an existing
/// directory; segment files in it are deleted at the end.
///
/// # Errors
///
/// The first task's error.
pub fn run(
    program: &dyn Executable,
    inputs: &[(PathBuf, String)],
    options: &LocalOptions,
    scratch: &Path,
    output: &mut dyn Write,
) -> Result<Counters, EngineError> {
    run_after(program, inputs, options, &[], scratch, output)
}

/// Like [`run`], for a step whose tasks receive a broadcast.
///
/// # Errors
///
/// The first task's error.
pub fn run_after(
    program: &dyn Executable,
    inputs: &[(PathBuf, String)],
    options: &LocalOptions,
    broadcast: &[u8],
    scratch: &Path,
    output: &mut dyn Write,
) -> Result<Counters, EngineError> {
    let job = Job::new(program, options, broadcast, scratch);
    let mut sums = Counters::new();
    let segments = job.maps(inputs, &mut sums)?;
    for partition in 0..options.reducers {
        job.reduce(partition, &segments, output, &mut sums)?;
    }
    remove(segments)?;
    Ok(sums)
}

/// Runs a step that closes its rounds: repeats rounds over the same inputs until the program is
/// done, at most `rounds_max` times. Returns the result of each round. `output` gets the parts of
/// the last one.
///
/// # Errors
///
/// The first task's error.
pub fn run_rounds(
    program: &dyn Executable,
    inputs: &[(PathBuf, String)],
    (options, rounds_max): (&LocalOptions, u32),
    broadcast: &[u8],
    scratch: &Path,
    output: &mut dyn Write,
) -> Result<Vec<Closed>, EngineError> {
    let mut rounds: Vec<Closed> = Vec::new();
    loop {
        let round = u32::try_from(rounds.len()).unwrap_or(u32::MAX);
        let given = rounds
            .last()
            .map_or(broadcast, |closed| closed.broadcast.as_slice());
        let job = Job::new(program, options, given, scratch);
        let mut sums = Counters::new();
        let segments = job.maps(inputs, &mut sums)?;
        let mut parts = Vec::new();
        for partition in 0..options.reducers {
            let mut part = Vec::new();
            let written = job.reduce(partition, &segments, &mut part, &mut sums)?;
            parts.push((written, part));
        }
        remove(segments)?;
        let closed = job.close(round, rounds_max, &parts)?;
        let is_last = !closed.again || round + 1 >= rounds_max;
        rounds.push(closed);
        if is_last {
            for (_, part) in parts {
                let written = output.write_all(&part);
                written.map_err(|source| EngineError::Output { source })?;
            }
            return Ok(rounds);
        }
    }
}

fn remove(segments: Vec<(u32, PathBuf)>) -> Result<(), EngineError> {
    for (_, path) in segments {
        fs::remove_file(&path).map_err(|source| EngineError::Storage {
            usage: StorageUse::Segment,
            path,
            source,
        })?;
    }
    Ok(())
}

/// Does what [`LocalFiles::describe`] does. Nothing here calls it, but programs that were written
/// for 0.1.0 may.
///
/// # Errors
///
/// The file's metadata cannot be read.
pub fn describe(path: &Path, display: &str) -> Result<InputFile, EngineError> {
    LocalFiles::describe(path, display)
}

/// Cuts text files into splits of `split_bytes`; the last split of a file may be shorter. An empty
/// file becomes one empty split, because a program may report on every file. A compressed file
/// becomes one split.
#[must_use]
pub fn cut(files: &[InputFile], split_bytes: u64) -> Vec<SplitRange> {
    let reading = Reading::default();
    let options = InputOptions {
        format: InputFormat::Text,
        reading: &reading,
    };
    cut_for(files, split_bytes, options)
}

fn cut_for(files: &[InputFile], split_bytes: u64, options: InputOptions<'_>) -> Vec<SplitRange> {
    let mut splits = Vec::new();
    for (file, described) in (0_u32..).zip(files) {
        // If the file cannot be read, its map task reports that.
        let is_whole = described.bytes > split_bytes
            && is_indivisible(described, &LocalFiles, options).unwrap_or(true);
        let step = if is_whole {
            u64::MAX
        } else {
            split_bytes.max(1)
        };
        let mut offset = 0;
        loop {
            let bytes = step.min(described.bytes - offset);
            splits.push(SplitRange {
                file,
                offset,
                bytes,
            });
            offset += bytes;
            if offset >= described.bytes {
                break;
            }
        }
    }
    splits
}

/// Cuts the files in the way that their format needs.
fn cut_as(files: &mut [InputFile], options: &LocalOptions) -> Result<Vec<SplitRange>, EngineError> {
    let reading = Reading::take_from(&mut options.parameters.clone());
    let mut reading = reading.map_err(|error| EngineError::Program {
        source: ProgramError::new(error.to_string()),
    })?;
    reading.skips_bad = options.skipped_max > 0;
    match options.format {
        InputFormat::Csv => cut_csv(files, &reading, options.split_bytes),
        format @ (InputFormat::Text | InputFormat::WholeFile | InputFormat::Fixed(_)) => {
            let reading = &reading;
            let read = InputOptions { format, reading };
            Ok(cut_for(files, options.split_bytes, read))
        }
    }
}

/// Gives each JSON lines file the columns of its table.
fn add_json_headers(
    program: &dyn Executable,
    files: &mut [InputFile],
    options: &LocalOptions,
) -> Result<(), EngineError> {
    // Invalid parameters are reported when the files are cut.
    let reading = Reading::take_from(&mut options.parameters.clone()).unwrap_or_default();
    let input = InputOptions {
        format: options.format,
        reading: &reading,
    };
    let search = ColumnSearch {
        reading: &reading,
        threads: 1,
        stopped: &|| false,
    };
    let displays = files.iter().map(|file| file.display.as_str());
    let table_of = |display: &str| program.table_of(display);
    let headers = find_json_columns(displays, input, table_of, |table, number, _| {
        table.add(&files[number], &LocalFiles, search)
    })?;
    for (numbers, header) in headers {
        for number in numbers {
            files[number].header.clone_from(&header);
        }
    }
    Ok(())
}

/// Gives a file the columns of its table if its own columns differ.
fn unite(
    program: &dyn Executable,
    files: &mut [InputFile],
    options: &LocalOptions,
) -> Result<(), EngineError> {
    // The parameters were checked when the files were cut.
    let reading = Reading::take_from(&mut options.parameters.clone()).unwrap_or_default();
    let is_table = options.format == InputFormat::Csv;
    if !is_table || !UnitedTables::unite(reading.table) || files.len() < 2 {
        return Ok(());
    }
    let mut tables = UnitedTables::default();
    for (number, file) in files.iter().enumerate() {
        // The map of a file that cannot be read reports why.
        let header = table_header(file, &LocalFiles, &reading).ok().flatten();
        if let Some((table, header)) = program.table_of(&file.display).zip(header) {
            tables.add_for(program.names_its_columns(), number, table, file, &header)?;
        }
    }
    for (number, file) in files.iter_mut().enumerate() {
        if let Some(header) = tables.header_of(number, &file.header) {
            file.header = header;
        }
    }
    Ok(())
}

/// Cuts CSV files as a plan does.
fn cut_csv(
    files: &mut [InputFile],
    reading: &Reading,
    split_bytes: u64,
) -> Result<Vec<SplitRange>, EngineError> {
    let mut splits = Vec::new();
    for (file, described) in (0_u32..).zip(files) {
        let options = CutOptions {
            input: InputOptions {
                format: InputFormat::Csv,
                reading,
            },
            split_bytes,
            multiline: true,
            splits_dialects: true,
            starts: Some(CsvStarts::Confirmed),
        };
        let blocks = BlockEnds::default();
        let cuts = find_cuts(described, &LocalFiles, options, blocks, &|| false)?;
        let mut ends = cuts.into_offsets(described.bytes, &[], split_bytes);
        ends.push(described.bytes);
        let mut offset = 0;
        for end in ends {
            splits.push(SplitRange {
                file,
                offset,
                bytes: end - offset,
            });
            offset = end;
        }
    }
    Ok(splits)
}

struct Job<'j> {
    program: &'j dyn Executable,
    options: &'j LocalOptions,
    broadcast: &'j [u8],
    scratch: &'j Path,
    progress: Progress,
    cancel: CancelFlag,
}

impl<'j> Job<'j> {
    fn new(
        program: &'j dyn Executable,
        options: &'j LocalOptions,
        broadcast: &'j [u8],
        scratch: &'j Path,
    ) -> Self {
        Self {
            program,
            options,
            broadcast,
            scratch,
            progress: Progress::default(),
            cancel: CancelFlag::default(),
        }
    }

    /// Runs all maps. Returns the segment files of those that had output.
    fn maps(
        &self,
        inputs: &[(PathBuf, String)],
        sums: &mut Counters,
    ) -> Result<Vec<(u32, PathBuf)>, EngineError> {
        let mut files = inputs
            .iter()
            .map(|(path, display)| LocalFiles::describe(path, display))
            .collect::<Result<Vec<_>, _>>()?;
        add_json_headers(self.program, &mut files, self.options)?;
        let splits = cut_as(&mut files, self.options)?;
        unite(self.program, &mut files, self.options)?;
        let mut segments = Vec::with_capacity(splits.len());
        for (index, range) in splits.iter().enumerate() {
            let map = u32::try_from(index).unwrap_or(u32::MAX);
            let segment = self.map(&files, *range, index, splits.len(), sums)?;
            segments.extend(segment.map(|path| (map, path)));
        }
        Ok(segments)
    }

    fn close(
        &self,
        round: u32,
        rounds_max: u32,
        parts: &[(PartOutput, Vec<u8>)],
    ) -> Result<Closed, EngineError> {
        let parts = parts.iter().map(|(output, bytes)| {
            let open = move || -> Result<Box<dyn InputReader>, InputError> {
                Ok(Box::new(MemoryPart(bytes.clone())))
            };
            ClosePart {
                output: *output,
                open: Box::new(open),
            }
        });
        let report = self.program.close(&mut CloseTask {
            round,
            rounds_max,
            parts: parts.collect(),
            parameters: &self.options.parameters,
            broadcast: self.broadcast,
            side_files: &self.options.side_files,
            progress: &self.progress,
            cancel: &self.cancel,
        })?;
        Ok(report.closed)
    }

    fn map(
        &self,
        files: &[InputFile],
        range: SplitRange,
        index: usize,
        splits: usize,
        sums: &mut Counters,
    ) -> Result<Option<PathBuf>, EngineError> {
        let segment_path = self.scratch.join(format!("map-{index}.segment"));
        let report = self.program.map(&mut MapTask {
            file: &files[range.file as usize],
            combined: &CombinedFiles::default(),
            input: &LocalFiles,
            range,
            format: self.options.format,
            split: u32::try_from(index).unwrap_or(u32::MAX),
            splits: u32::try_from(splits).unwrap_or(u32::MAX),
            partitions: self.options.reducers,
            segment_path: &segment_path,
            scratch: self.scratch,
            memory_bytes: self.options.memory_bytes,
            compression: self.options.compression,
            skipped_max: self.options.skipped_max,
            parameters: &self.options.parameters,
            broadcast: self.broadcast,
            side_files: &self.options.side_files,
            host: NO_HOST,
            progress: &self.progress,
            cancel: &self.cancel,
        })?;
        add(sums, &report.counters);
        let is_empty = report.stored_bytes.iter().all(|bytes| *bytes == 0);
        Ok((!is_empty).then_some(segment_path))
    }

    fn reduce(
        &self,
        partition: u32,
        segments: &[(u32, PathBuf)],
        output: &mut dyn Write,
        sums: &mut Counters,
    ) -> Result<PartOutput, EngineError> {
        let mut sources = Vec::new();
        for &(map, ref path) in segments {
            let file =
                SegmentFile::open(path).map_err(|source| EngineError::Segment { map, source })?;
            if let Some((offset, bytes)) = file.partition_range(partition) {
                let path = path.clone();
                let data = SegmentData::in_file(path, offset, bytes);
                sources.push(SegmentSource { map, data });
            }
        }
        let mut output = io::BufWriter::new(output);
        let report = self.program.reduce(&mut ReduceTask {
            partition,
            partitions: self.options.reducers,
            sources,
            output: &mut output,
            scratch: self.scratch,
            memory_bytes: self.options.memory_bytes,
            compression: self.options.compression,
            parameters: &self.options.parameters,
            broadcast: self.broadcast,
            side_files: &self.options.side_files,
            host: NO_HOST,
            progress: &self.progress,
            cancel: &self.cancel,
        })?;
        add(sums, &report.counters);
        Ok(report.output)
    }
}

/// A part in memory. Local jobs are small enough for that.
#[derive(Debug)]
struct MemoryPart(Vec<u8>);

impl InputReader for MemoryPart {
    fn length(&self) -> Option<u64> {
        Some(self.0.len() as u64)
    }

    fn check(&mut self) -> Result<(), InputError> {
        Ok(())
    }

    fn read_at(&mut self, buffer: &mut [u8], offset: u64) -> Result<usize, InputError> {
        let from = usize::try_from(offset).unwrap_or(usize::MAX);
        let rest = self.0.get(from..).unwrap_or_default();
        let taken = rest.len().min(buffer.len());
        buffer[..taken].copy_from_slice(&rest[..taken]);
        Ok(taken)
    }
}

fn add(sums: &mut Counters, more: &Counters) {
    for (name, amount) in more {
        *sums.entry(name.clone()).or_default() += amount;
    }
}
