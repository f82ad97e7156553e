//! Reads the values of rows, and adds them to their groups.

use vivat_mapreduce::{CounterSet, CsvFields, Emit, PassedOver, ProgramError, Tally};

use super::aggregate::{Cell, Function, Group, GroupView, is_kept};
use super::cache::Cache;
use super::extreme::number_in;
use super::plan::{CellPlan, FilePlan, Plan};
use crate::tables::ask::kind::Kinds;
use crate::tables::ask::sheet::{Numbers, Source};
use crate::tables::table::codes::Codes;
use crate::tables::table::number::Number;
use crate::tables::table::{Values, key_of};

pub(super) struct Rows<'t> {
    read: Read<'t>,
    cache: Cache<'t>,
    // Buffers that are reused for every record.
    key: Vec<u8>,
    cells: Vec<Cell<'static>>,
}

/// The values of the current row.
struct Read<'t> {
    plan: &'t Plan,
    file: FilePlan,
    /// The codes of the ordinal columns.
    codes: Vec<Codes>,
    names: &'t [Vec<u8>],
    doubles: Numbers<f64>,
    decimals: Numbers<Number>,
    /// For each column of `min` and `max`: its number, or `None` for a text, and its kinds so far.
    extremes: Vec<(Option<Number>, Kinds)>,
    /// The numbers of quantiles, and the columns in which `NA` is a text. Users are told of both.
    ranked: Vec<Source>,
    worded: Vec<usize>,
    /// Whether any aggregate needs [`Self::read_others`].
    has_others: bool,
    estimates: Tally,
    words: Tally,
    counters: &'t CounterSet,
}

/// Empties the vector and returns it for the cells of another record, to reuse its memory.
fn emptied<'to>(mut cells: Vec<Cell<'_>>) -> Vec<Cell<'to>> {
    cells.clear();
    cells.into_iter().map(|_| Cell::Missing).collect()
}

impl<'t> Rows<'t> {
    pub(super) fn new(
        plan: &'t Plan,
        file: FilePlan,
        codes: Vec<Codes>,
        names: &'t [Vec<u8>],
        counters: &'t CounterSet,
    ) -> Self {
        let (mut ranked, mut worded) = (Vec::new(), Vec::new());
        for (cell, measure) in file.cells.iter().zip(&plan.measures) {
            match (*cell, measure.function) {
                (CellPlan::Double(number, _), Function::Quantile(_)) => ranked.push(number),
                (
                    CellPlan::Text {
                        column,
                        keeps_words,
                    },
                    _,
                ) if keeps_words => worded.push(column),
                (_, _) => {}
            }
        }
        for list in [&mut ranked, &mut worded] {
            list.sort_unstable();
            list.dedup();
        }
        let is_simple = |it: &CellPlan| matches!(it, CellPlan::Always | CellPlan::Decimal(..));
        let read = Read {
            has_others: !file.cells.iter().all(is_simple),
            plan,
            codes,
            names,
            doubles: Numbers::new(false),
            decimals: Numbers::new(false),
            extremes: vec![Default::default(); file.extremes.len()],
            file,
            ranked,
            worded,
            estimates: counters.tally(PassedOver::Estimate),
            words: counters.tally(PassedOver::UnclearNa),
            counters,
        };
        Self {
            read,
            cache: Cache::new(&plan.measures),
            key: Vec::new(),
            cells: Vec::new(),
        }
    }

    #[inline]
    pub(super) fn emit<E: Emit<Vec<u8>, Group>>(
        &mut self,
        offset: u64,
        fields: CsvFields<'_>,
        emit: &mut E,
    ) -> Result<(), ProgramError> {
        self.read.read(offset, fields)?;
        let read = &self.read;
        let key = match (read.plan.keys.names.len(), &read.file.keys[..]) {
            (1, [column]) => fields.get(*column),
            (listed, columns) => {
                let keys = columns.iter().map(|column| fields.get(*column));
                key_of(listed, keys, &mut self.key);
                &self.key
            }
        };
        let cells = read.file.cells.iter();
        if let Some(group) = self.cache.group(key) {
            group.add(cells.map(|cell| read.cell(cell, fields)));
            return Ok(());
        }
        let mut all = emptied(std::mem::take(&mut self.cells));
        all.extend(cells.map(|cell| read.cell(cell, fields)));
        emit.emit(key, GroupView::Row(&read.plan.measures, &all));
        self.cells = emptied(all);
        Ok(())
    }

    /// Emits the groups that are still here, and tells what the user should know.
    pub(super) fn finish<E: Emit<Vec<u8>, Group>>(self, emit: &mut E) {
        self.cache.finish(emit);
        for (_, kinds) in &self.read.extremes {
            kinds.report(self.read.counters, self.read.plan.sheet.missing.is_named());
        }
    }
}

impl Read<'_> {
    /// Reads all values first, so that a bad record adds nothing to its group.
    #[expect(clippy::inline_always, reason = "a call takes longer than the work")]
    #[inline(always)]
    fn read(&mut self, offset: u64, fields: CsvFields<'_>) -> Result<(), ProgramError> {
        let (sheet, file, codes) = (&self.plan.sheet, &self.file, &self.codes);
        let values = Values {
            missing: &sheet.missing,
            names: self.names,
            offset,
        };
        self.decimals
            .read(sheet, &file.decimals, codes, &values, fields)?;
        match self.has_others {
            true => self.read_others(&values, fields),
            false => Ok(()),
        }
    }

    /// Reads what is not a decimal. It is kept apart, so that counts and sums are inlined.
    #[inline(never)]
    fn read_others(
        &mut self,
        values: &Values<'_>,
        fields: CsvFields<'_>,
    ) -> Result<(), ProgramError> {
        let (sheet, file, offset) = (&self.plan.sheet, &self.file, values.offset);
        self.doubles
            .read(sheet, &file.doubles, &self.codes, values, fields)?;
        for (column, (number, kinds)) in file.extremes.iter().zip(&mut self.extremes) {
            let kind;
            (kind, *number) = number_in(values, fields.get(*column), *column)?;
            kinds.see(kind, offset);
        }
        for source in &self.ranked {
            let number = *self.doubles.get(*source);
            if !is_kept(number) && !number.is_nan() {
                self.estimates.add_all(1, offset);
            }
        }
        for column in &self.worded {
            let text = fields.get(*column).trim_ascii();
            if !text.is_empty() && sheet.missing.is_missing(text) {
                self.words.add(offset);
            }
        }
        Ok(())
    }

    #[expect(clippy::inline_always, reason = "a call takes longer than the work")]
    #[inline(always)]
    fn cell<'r>(&'r self, plan: &CellPlan, fields: CsvFields<'r>) -> Cell<'r> {
        match *plan {
            CellPlan::Always => Cell::Present,
            CellPlan::Text {
                column,
                keeps_words,
            } => match fields.get(column) {
                text if text.trim_ascii_start().is_empty() => Cell::Missing,
                text if !keeps_words && self.plan.sheet.missing.is_missing(text) => Cell::Missing,
                text => Cell::Text(text),
            },
            CellPlan::Extreme(index) => match &self.extremes[index].0 {
                Some(number) if number.is_missing() => Cell::Missing,
                Some(number) => Cell::Decimal(number, &Number::ONE),
                None => Cell::Text(fields.get(self.file.extremes[index])),
            },
            CellPlan::Double(number, weight) => {
                let number = *self.doubles.get(number);
                let weight = weight.map_or(1.0, |it| *self.doubles.get(it));
                match number.is_nan() || weight.is_nan() {
                    true => Cell::Missing,
                    false => Cell::Double(number, weight),
                }
            }
            CellPlan::Decimal(number, weight) => {
                let number = self.decimals.get(number);
                let weight = weight.map_or(&Number::ONE, |it| self.decimals.get(it));
                match number.is_missing() || weight.is_missing() {
                    true => Cell::Missing,
                    false => Cell::Decimal(number, weight),
                }
            }
        }
    }
}
