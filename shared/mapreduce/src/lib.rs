//! The API for authors of programs: mappers, combiners, partitioners, reducers, records, counters.
//!
//! A [`Program`] names the types of its keys and values. It makes one [`Mapper`] per map task and
//! one [`Reducer`] per reduce task. The engine is compiled for each program, so a record costs no
//! dynamic call. It costs no allocation either if keys and values are slices: a [`Record`] is a
//! slice of the read buffer, and a [`Key`] that consists of bytes is looked up without a copy.
//!
//! The [`guide`] explains all of this with examples that run. A [`Rehearsal`] runs a program in its
//! author's tests.
//!
//! This crate knows neither files nor the network. It defines what a program may rely on, and
//! `vivat-engine` implements it.
//!
//! This program counts the lines of each length:
//!
//! ```
//! use vivat_mapreduce::{
//!     Combiner, Emit, MapContext, Mapper, Output, Program, ProgramError, Record,
//!     ReduceContext, Reducer, Values,
//! };
//!
//! struct LineLengths;
//! struct MapLengths;
//! struct SumLengths;
//!
//! impl Program for LineLengths {
//!     type Key = u64;
//!     type Value = u64;
//!     type Mapper<'t> = MapLengths;
//!     type Reducer<'t> = SumLengths;
//!     const COMBINER: Combiner = Combiner::Merge;
//!
//!     fn mapper<'t>(&'t self, _: &'t MapContext<'t>) -> Result<MapLengths, ProgramError> {
//!         Ok(MapLengths)
//!     }
//!
//!     fn reducer<'t>(&'t self, _: &'t ReduceContext<'t>) -> Result<SumLengths, ProgramError> {
//!         Ok(SumLengths)
//!     }
//!
//!     fn merge(&self, accumulator: &mut u64, value: u64) {
//!         *accumulator += value;
//!     }
//! }
//!
//! impl Mapper<u64, u64> for MapLengths {
//!     fn map<E: Emit<u64, u64>>(
//!         &mut self,
//!         record: Record<'_>,
//!         emit: &mut E,
//!     ) -> Result<(), ProgramError> {
//!         emit.emit(record.bytes.len() as u64, 1);
//!         Ok(())
//!     }
//! }
//!
//! impl Reducer<u64, u64> for SumLengths {
//!     fn reduce<V: Values<u64>>(
//!         &mut self,
//!         key: u64,
//!         values: &mut V,
//!         out: &mut Output<'_>,
//!     ) -> Result<(), ProgramError> {
//!         let mut sum = 0;
//!         while let Some(value) = values.next() {
//!             sum += value;
//!         }
//!         out.pair(key.to_string().as_bytes(), sum);
//!         Ok(())
//!     }
//! }
//! ```

#![warn(missing_docs)]

mod attempt;
mod close;
mod coded;
mod context;
mod counter;
mod csv;
mod csv_ends;
mod error;
pub mod guide;
mod key;
mod output;
mod partition;
mod program;
mod ranges;
mod record;
mod rehearsal;
mod spelling;
mod value;
mod window;

pub use attempt::{Attempt, Host, NO_HOST, StopSignal};
pub use close::{CloseContext, Closed, Part, PartSource, Parts};
pub use coded::{CodedColumn, CodedRows};
pub use context::{MapContext, NO_SIDE_FILES, ReduceContext, SideFiles};
pub use counter::{Counter, CounterError, CounterSet, Tally};
pub use csv::{BYTE_ORDER_MARK, CsvFields, CsvHeader, CsvRow, RepeatedHeaders, RowBuffer};
pub use csv_ends::{CsvScanner, CsvSlice};
pub use error::{Blame, ProgramError};
pub use key::{Component, DecodeError, Key, TextKey};
pub use output::Output;
pub use partition::{EncodedKey, partition_of};
pub use program::{Combiner, Emit, EmitValue, Mapper, Program, Reducer, Values};
pub use ranges::Ranges;
pub use record::{Block, Framing, Record, Records};
pub use rehearsal::{Rehearsal, Rehearsed};
pub use spelling::edits;
pub use value::Value;
pub use vivat_shared::passed_over::PassedOver;
pub use window::{WINDOW_BYTES, Window};

/// Everything that the author of a program needs, for `use vivat_mapreduce::prelude::*`.
pub mod prelude {
    pub use crate::{
        Block, CloseContext, Closed, Combiner, Counter, CsvFields, CsvHeader, CsvRow, Emit,
        EmitValue, EncodedKey, Key, MapContext, Mapper, Output, Parts, Program, ProgramError,
        Record, ReduceContext, Reducer, Value, Values,
    };
}
