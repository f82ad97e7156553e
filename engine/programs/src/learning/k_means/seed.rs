//! Chooses the first centroids from a sample of the rows.
//!
//! Every row has a rank: a hash of the seed, the index of its file and its offset. The rows with
//! the lowest ranks are the sample. So the sample depends only on the input and the seed, and its
//! size is bounded. The exception is converted tables: their offsets are relative to the split, so
//! their sample also depends on the splits.
//!
//! The centroids are chosen from the sample by k-means++: each next row is chosen with a
//! probability proportional to the square of its distance from the nearest centroid so far (D.
//! Arthur and S. Vassilvitskii, k-means++: The Advantages of Careful Seeding, 2007).

use std::collections::BTreeMap;
use std::sync::Arc;

use vivat_engine::program::entry::{Built, Format, ProgramEntry};
use vivat_engine::program::parameters::Parameters;
use vivat_engine::program::splitmix::mixed;
use vivat_engine::{Runner, TableView};
use vivat_mapreduce::{
    CloseContext, Closed, Emit, MapContext, Mapper, Output, Parts, Program, ProgramError, Record,
    ReduceContext, Reducer, Values,
};
use vivat_shared::binary;

use super::result::{self, ViewForOrder};
use super::{PointReader, encode, squared_distance};
use crate::learning::number_table::{self, COLUMNS, FileColumns, SameColumns};
use crate::learning::numbers::display_of;
use crate::tables::ask::order::{self, OrderKey};
use crate::tables::ask::{ORDER_BY, WHERE};
use crate::tables::table::origin_of;
use crate::tables::table::sheet::DERIVE;

pub(crate) const ENTRY: ProgramEntry = ProgramEntry {
    parameters: &[
        super::K,
        super::SEED,
        super::LABELLED,
        COLUMNS,
        WHERE,
        DERIVE,
        ORDER_BY,
    ],
    formats: &[Format::Text, Format::Csv],
    example: "vivat run k-means-seed data/input/letters/train-1.txt",
    oracle: super::oracle::no_sample,
    ..ProgramEntry::new(
        "k-means-seed",
        "chooses the first centroids of k-means",
        build,
    )
};

/// Number of sampled rows: this many for each centroid, but at least `ROWS_MIN`.
const ROWS_PER_CENTROID: usize = 64;
const ROWS_MIN: usize = 4_096;

fn build(parameters: &Parameters) -> Built {
    let k = usize::try_from(parameters.integer("k")).unwrap_or(1);
    let is_labelled = parameters.is_true("labelled");
    let order = order::parse(parameters.text(ORDER_BY.name));
    let order = order.map_err(|what| parameters.error(ORDER_BY.name, what))?;
    let view = number_table::view_of(parameters)?;
    let view = view.map(|view| {
        let order = order.clone();
        Arc::new(ViewForOrder {
            view,
            order,
            is_labelled,
        }) as Arc<dyn TableView>
    });
    let program = Choose {
        k,
        seed: u64::try_from(parameters.integer("seed")).unwrap_or(0),
        is_labelled,
        order,
        rows_max: (k * ROWS_PER_CENTROID).max(ROWS_MIN),
    };
    Ok(Box::new(Runner::new(program).seeing(view)))
}

struct Choose {
    k: usize,
    seed: u64,
    is_labelled: bool,
    /// What the result will be ordered by, if that is still to be checked.
    order: Vec<OrderKey>,
    rows_max: usize,
}

/// Returns the rank of a row, a hash of its position.
fn rank(seed: u64, origin: u64, offset: u64) -> u64 {
    mixed(mixed(mixed(seed) ^ origin) ^ offset)
}

/// Rank, file or split (see [`origin_of`]), offset. Each row has a different one.
type Position = (u64, u64, u64);

/// The key under which a file's column names are sent. No row has this offset.
const OF_COLUMNS: Position = (0, 0, u64::MAX);

impl Program for Choose {
    type Key = Position;
    /// The row's numbers, encoded.
    type Value = Vec<u8>;
    type Mapper<'t> = Draw<'t>;
    type Reducer<'t> = Keep;

    const DETERMINISTIC: bool = true;
    const CLOSES: bool = true;

    /// All files are one table.
    fn table_of(&self, _: &str) -> Option<u32> {
        Some(0)
    }

    fn mapper<'t>(&'t self, context: &'t MapContext<'t>) -> Result<Draw<'t>, ProgramError> {
        Ok(Draw {
            choose: self,
            origin: u64::from(origin_of(context)),
            reader: PointReader::new(display_of(context), self.is_labelled, context.split_offset),
            of_file: FileColumns::from_context(context),
            columns: None,
            rows: BTreeMap::new(),
        })
    }

    fn reducer<'t>(&'t self, _: &'t ReduceContext<'t>) -> Result<Keep, ProgramError> {
        Ok(Keep {
            left: self.rows_max,
            columns: SameColumns::default(),
        })
    }

    fn close(&self, _: &CloseContext<'_>, parts: &mut Parts<'_>) -> Result<Closed, ProgramError> {
        let text = parts.read_to_end()?;
        let mut rows: Vec<Vec<f64>> = Vec::new();
        let mut rest = text.as_slice();
        while !rest.is_empty() {
            let (row, after) = binary::decode_prefix(rest)
                .map_err(|error| ProgramError::new(format!("a sampled row: {error}")))?;
            rows.push(row);
            rest = after;
        }
        let columns = rows.first().map_or(0, Vec::len);
        if let Some(other) = rows.iter().find(|row| row.len() != columns) {
            return Err(ProgramError::new(format!(
                "some rows have {columns} numbers, others {}",
                other.len()
            )));
        }
        if rows.is_empty() {
            return Err(ProgramError::new("the input has no rows to cluster"));
        }
        let sampled = rows.len();
        let centroids = choose(&rows, self.k, self.seed);
        #[expect(clippy::cast_precision_loss, reason = "samples are small")]
        let metrics = [
            ("sampled_rows", sampled as f64),
            ("centroids", centroids.len() as f64),
        ];
        Ok(Closed {
            broadcast: encode(&centroids)?,
            metrics: metrics.map(|(name, it)| (name.to_owned(), it)).into(),
            again: false,
        })
    }
}

/// Chooses at most `k` different rows.
fn choose(rows: &[Vec<f64>], k: usize, seed: u64) -> Vec<Vec<f64>> {
    let mut state = mixed(seed);
    // The rows are sorted by rank, so the first one is a random choice.
    let mut chosen = vec![rows[0].clone()];
    let mut nearest: Vec<f64> = vec![f64::INFINITY; rows.len()];
    while chosen.len() < k {
        let last = &chosen[chosen.len() - 1];
        let mut sum = 0.0;
        for (row, nearest) in rows.iter().zip(&mut nearest) {
            *nearest = nearest.min(squared_distance(row, last));
            sum += *nearest;
        }
        if sum <= 0.0 {
            // There are no more different rows.
            break;
        }
        state = mixed(state);
        #[expect(clippy::cast_precision_loss, reason = "53 bits are an f64 exactly")]
        let mut left = (state >> 11) as f64 / (1_u64 << 53) as f64 * sum;
        let mut drawn = None;
        for (place, nearest) in nearest.iter().enumerate().filter(|(_, it)| **it > 0.0) {
            drawn = Some(place);
            left -= nearest;
            if left < 0.0 {
                break;
            }
        }
        match drawn {
            Some(place) => chosen.push(rows[place].clone()),
            None => break,
        }
    }
    chosen
}

struct Draw<'t> {
    choose: &'t Choose,
    origin: u64,
    reader: PointReader<'t>,
    /// The columns of a table, if this is its first split.
    of_file: Option<FileColumns>,
    /// How many numbers the rows have.
    columns: Option<usize>,
    /// The rows with the lowest ranks so far.
    rows: BTreeMap<Position, Vec<f64>>,
}

impl Mapper<Position, Vec<u8>> for Draw<'_> {
    fn map<E: Emit<Position, Vec<u8>>>(
        &mut self,
        record: Record<'_>,
        _: &mut E,
    ) -> Result<(), ProgramError> {
        let Some(row) = self.reader.read(record, self.columns)? else {
            return Ok(());
        };
        self.columns = Some(row.len());
        let rank = rank(self.choose.seed, self.origin, record.offset);
        let place = (rank, self.origin, record.offset);
        if self.rows.len() >= self.choose.rows_max {
            match self.rows.last_entry() {
                Some(last) if *last.key() > place => {
                    last.remove();
                }
                Some(_) | None => return Ok(()),
            }
        }
        self.rows.insert(place, row.to_vec());
        Ok(())
    }

    fn finish<E: Emit<Position, Vec<u8>>>(self, emit: &mut E) -> Result<(), ProgramError> {
        if let Some(numbers) = self.columns {
            let checked = result::check(&self.choose.order, numbers);
            // Drops the offset, because no particular record caused the error.
            checked.map_err(|error| ProgramError::new(error.detail))?;
        }
        if let Some(columns) = &self.of_file {
            emit.emit(OF_COLUMNS, &columns.encode()?);
        }
        for (place, row) in self.rows {
            let bytes = postcard::to_vec(&row)
                .map_err(|error| ProgramError::new(format!("a row cannot be encoded: {error}")))?;
            emit.emit(place, &bytes);
        }
        Ok(())
    }
}

/// Writes the rows with the lowest ranks.
struct Keep {
    left: usize,
    columns: SameColumns,
}

impl Reducer<Position, Vec<u8>> for Keep {
    fn reduce<S: Values<Vec<u8>>>(
        &mut self,
        place: Position,
        values: &mut S,
        out: &mut Output<'_>,
    ) -> Result<(), ProgramError> {
        if place == OF_COLUMNS {
            while let Some(sent) = values.next() {
                self.columns.add_encoded(sent)?;
            }
            return Ok(());
        }
        while self.left > 0
            && let Some(row) = values.next()
        {
            self.left -= 1;
            out.record(row);
        }
        Ok(())
    }
}
