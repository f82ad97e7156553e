//! Reads a table to find its format and its columns. This module does not know who runs a pass: the
//! plan itself, or the tasks of a survey.

use std::num::NonZeroUsize;
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use serde::{Deserialize, Serialize};
use tokio::runtime::Runtime;
use vivat_engine::{
    CancelFlag, EngineError, FileSplit, INSPECTED_BYTES, OVERSHOOT_BYTES, WholeFile,
};
use vivat_shared::details::Observations;
use vivat_shared::reading::TableFormat;
use vivat_shared::threads;

use super::findings::{FileFormat, Findings};
use super::name_sets::NameSets;
use super::{Selection, Settings, count_records, parquet};

/// How many records of each file a sample has.
const SAMPLE_RECORDS: u64 = 1_000;
/// How many pieces each thread reads before their findings are merged.
const PIECES_AT_ONCE: usize = 64;

/// What an attempt has for looking at its inputs.
#[derive(Clone, Copy)]
pub(crate) struct Inspection<'t> {
    pub(crate) runtime: &'t Runtime,
    pub(crate) threads: NonZeroUsize,
    pub(crate) cancel: &'t CancelFlag,
    /// See [`FileSplit::may_guess`].
    pub(crate) may_guess: bool,
}

/// How much a pass reads.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Depth {
    /// The footer or the first records of each file.
    Sample,
    /// All values of some columns.
    Values {
        format: TableFormat,
        columns: Selection,
    },
}

/// A file, or a split of it.
#[derive(Debug, Clone)]
pub(crate) struct Piece {
    pub(crate) whole: WholeFile,
    pub(crate) range: Range<u64>,
}

impl Piece {
    pub(crate) fn bytes(&self) -> u64 {
        self.range.end - self.range.start
    }
}

/// One reading of a table.
#[derive(Debug)]
pub(crate) struct Pass {
    pub(crate) table: String,
    pub(crate) settings: Settings,
    pub(crate) depth: Depth,
    pub(crate) pieces: Vec<Piece>,
}

impl Pass {
    /// Reads some of its pieces in this process.
    pub(crate) fn read(
        &self,
        pieces: &[Piece],
        inspection: Inspection<'_>,
    ) -> Result<Findings, EngineError> {
        if let Some(first) = pieces.first() {
            let mut reads = pieces
                .iter()
                .map(|piece| (&piece.whole.file, self.first_read(piece)));
            first.whole.opener.announce(&mut reads);
        }

        let mut all = Findings::default();
        for some in pieces.chunks(PIECES_AT_ONCE * inspection.threads.get()) {
            let read = |piece: &Piece| self.read_piece(piece, inspection);
            for findings in in_parallel(some, inspection.threads, &read) {
                all.merge(findings?)?;
            }
        }
        Ok(all)
    }

    fn first_read(&self, Piece { whole, range }: &Piece) -> Range<u64> {
        match self.depth {
            Depth::Sample if !self.settings.expects_parquet(whole) => 0..INSPECTED_BYTES,
            Depth::Values { format, .. } if !format.is_typed() => {
                range.start..range.end + OVERSHOOT_BYTES
            }
            Depth::Sample | Depth::Values { .. } => parquet::tail(whole.file.bytes),
        }
    }

    fn read_piece(
        &self,
        piece: &Piece,
        inspection: Inspection<'_>,
    ) -> Result<Findings, EngineError> {
        if inspection.cancel.is_cancelled() {
            return Err(EngineError::Cancelled);
        }
        match &self.depth {
            Depth::Sample => {
                let (format, mut findings) = self.sample(piece, inspection)?;
                let display = piece.whole.file.display.clone();
                let names = format.map_or_else(|| ["line".to_owned()].into(), |_| findings.names());
                findings.name_sets = NameSets::new(names, &display);
                findings.first_file = Some(FileFormat { display, format });
                Ok(findings)
            }
            Depth::Values { format, columns } if format.is_typed() => {
                parquet::read_times(piece, columns, inspection)
            }
            Depth::Values { format, columns } => {
                self.read_text(piece, *format, columns, u64::MAX, inspection)
            }
        }
    }

    fn sample(
        &self,
        piece: &Piece,
        inspection: Inspection<'_>,
    ) -> Result<(Option<TableFormat>, Findings), EngineError> {
        // A footer proves the format, so the file need not be opened for its first bytes.
        if self.settings.expects_parquet(&piece.whole) {
            match parquet::inspect(&piece.whole, inspection) {
                // The first bytes tell if a server has compressed it, or sent a login page.
                Err(EngineError::BadInput { .. }) if piece.whole.file.origin.is_remote() => {
                    piece.whole.format(&self.settings.reading(None, None))?;
                }
                Err(EngineError::BadInput { .. }) => {}
                read => return Ok((Some(TableFormat::Parquet), read?)),
            }
        }

        let format = self.settings.format_of(&piece.whole)?;
        let findings = match (super::decoder(format), format) {
            (Some(decoder), _) => (decoder.inspect)(&piece.whole, inspection)?,
            (None, Some(format)) => {
                self.read_text(piece, format, &Selection::All, SAMPLE_RECORDS, inspection)?
            }
            (None, None) => Findings::default(),
        };
        Ok((format, findings))
    }

    fn read_text(
        &self,
        Piece { whole, range }: &Piece,
        format: TableFormat,
        columns: &Selection,
        records_max: u64,
        inspection: Inspection<'_>,
    ) -> Result<Findings, EngineError> {
        let split = FileSplit {
            reading: self.settings.reading(whole.result, Some(format)),
            whole: whole.clone(),
            range: range.clone(),
            may_guess: inspection.may_guess,
        };
        let mut findings = Findings::default();
        let mut seen = RecordCounter::new(inspection.cancel, records_max);
        let notes_forms = self.settings.notes_forms;
        let read = if format == TableFormat::JsonLines {
            let read = findings.object.read(&split, &mut seen, notes_forms);
            if notes_forms {
                findings.forms = findings.object.forms();
            }
            read
        } else {
            let (options, spellings) = (&self.settings.columns, &mut findings.spellings);
            let forms = notes_forms.then_some(&mut findings.forms);
            findings
                .header
                .read(&split, options, columns, &mut seen, spellings, forms)
        };
        findings.object.take_strings(&[], &mut findings.spellings);

        findings.observed = match read {
            Err(EngineError::Cancelled) if seen.has_enough() => Observations::default(),
            read => read?,
        };
        count_records(&mut findings.observed.counters, seen.records);

        (findings.rows, findings.is_sample) = (seen.records, seen.has_enough());
        if findings.is_sample {
            let record_bytes = (seen.offset / seen.records).max(1);
            findings.rows = seen.records.max(whole.file.bytes / record_bytes);
        }
        Ok(findings)
    }
}

/// Counts the records of a split while its columns are looked for.
pub(super) struct RecordCounter<'t> {
    cancel: &'t CancelFlag,
    records_max: u64,
    records: u64,
    /// Where the last one begins.
    offset: u64,
}

impl<'t> RecordCounter<'t> {
    pub(super) fn new(cancel: &'t CancelFlag, records_max: u64) -> Self {
        Self {
            cancel,
            records_max,
            records: 0,
            offset: 0,
        }
    }

    pub(super) fn has_enough(&self) -> bool {
        self.records > self.records_max
    }

    /// Counts a record. Fails if the sample is complete, or the task must stop.
    pub(super) fn record(&mut self, offset: u64) -> Result<(), EngineError> {
        (self.records, self.offset) = (self.records + 1, offset);
        if self.has_enough() || self.cancel.is_cancelled() {
            Err(EngineError::Cancelled)
        } else {
            Ok(())
        }
    }
}

/// Returns what `each` makes of the pieces, in their order. It begins none after an error.
pub(super) fn in_parallel<P: Sync, T: Send>(
    pieces: &[P],
    threads: NonZeroUsize,
    each: &(dyn Fn(&P) -> Result<T, EngineError> + Sync),
) -> Vec<Result<T, EngineError>> {
    let next = AtomicUsize::new(0);
    let work = || {
        let mut done = Vec::new();
        loop {
            let number = next.fetch_add(1, Ordering::Relaxed);
            let Some(piece) = pieces.get(number) else {
                return done;
            };
            let made = each(piece);
            if made.is_err() {
                next.store(pieces.len(), Ordering::Relaxed);
            }
            done.push((number, made));
        }
    };
    let mut done = thread::scope(|scope| {
        // This thread does the work of one that cannot start.
        let start = |_| {
            threads::named("inspect")
                .spawn_scoped(scope, vivat_engine::cpu::delegated(work))
                .ok()
        };
        let others: Vec<_> = (1..threads.get().min(pieces.len()))
            .filter_map(start)
            .collect();
        let mut done = work();
        for other in others {
            done.extend(other.join());
        }
        done
    });
    done.sort_by_key(|(number, _)| *number);
    done.into_iter().map(|(_, made)| made).collect()
}
