//! Keeps a late change from bringing a deleted key back.
//!
//! With `--newest-by`, the table [remembers](vivat_engine::deleted_keys) each delete as a hash and
//! a version. That record stands in for the row of its key, for as long as the key has none: a
//! change loses to it if it is older, and wins in a tie.
//!
//! The keys of such a merge are divided among tasks by the first bits of that hash. So a task looks
//! into few files (`lookup.rs`), and the new deletes of all tasks are in order (`writing.rs`).

mod lookup;
mod stored;
mod writing;

use datafusion::common::{DataFusionError, Result, internal_datafusion_err};
use vivat_engine::deleted_keys::{KeyBatch, KeyFile, NO_LIST, PackedKeys, RememberedKeys, Run};
use vivat_engine::{EngineError, WholeFile};
use vivat_shared::table_output::TableOutput;

pub(crate) use self::lookup::{Candidates, Lookup, Summary};
use super::{KeyColumns, KeyRows};
use crate::errors::no_table;
use crate::plan::script::PlanInputs;
use crate::source::{Access, on_thread};

/// The deleted keys of a table, as one merge uses them.
#[derive(Debug)]
pub(crate) struct DeletedKeys {
    remembered: RememberedKeys,
    /// The names of the key's columns, sorted and in lower case. `shop,id` is the key `ID,shop`.
    key_names: Vec<String>,
    /// The positions of these columns in the key.
    key_positions: Vec<usize>,
    now_ms: i64,
    /// The user has given `--yes`.
    is_confirmed: bool,
}

impl DeletedKeys {
    /// Returns `None` if the merge has no deletes to remember, and none to respect.
    pub(super) fn plan(
        keys: &KeyColumns,
        output: &TableOutput,
        plan_inputs: &PlanInputs,
    ) -> Option<Self> {
        let remembered = plan_inputs.target.deleted_keys.as_ref()?;
        let has_list = remembered.seen.id != NO_LIST || remembered.seen.is_amended;
        if !has_list && output.merge.as_ref()?.delete_where.is_none() {
            return None;
        }
        let names = keys.names().into_iter().map(str::to_lowercase);
        let mut columns: Vec<(String, usize)> = names.zip(0..).collect();
        columns.sort();
        let (key_names, key_positions) = columns.into_iter().unzip();
        Some(Self {
            remembered: remembered.clone(),
            key_names,
            key_positions,
            now_ms: plan_inputs.now_ns / 1_000_000,
            is_confirmed: output.is_confirmed,
        })
    }

    /// Returns for each key a number whose low half rises with the key's stored hash. It is cheaper
    /// to compute than that hash.
    pub(crate) fn shuffle_hashes(&self, rows: &KeyRows) -> Result<Vec<u64>> {
        stored::map_keys(rows.key(), &self.key_positions, |key| {
            u64::from(stored::prefix(key)) << 16
        })
    }

    /// Returns the runs that merges on the same columns have written, the oldest first.
    fn runs(&self) -> impl Iterator<Item = &Run> {
        let runs = self.remembered.seen.list.runs.iter();
        runs.filter(|run| run.key == self.key_names)
    }

    async fn read(&self, file: &KeyFile, access: &Access) -> Result<LoadedFile> {
        let located = self.remembered.files.get(&file.id);
        let whole = WholeFile {
            file: located
                .ok_or_else(|| internal_datafusion_err!("the plan lacks a file of deleted keys"))?
                .clone(),
            opener: access.opener.clone(),
            result: None,
        };
        let display = whole.file.display.clone();
        let bytes = on_thread(move || whole.bytes(0..whole.file.bytes)).await?;
        Ok(LoadedFile {
            display,
            bytes: bytes.map_err(|error| input_error(error, access))?,
        })
    }
}

/// The bytes of a [`KeyFile`].
struct LoadedFile {
    display: String,
    bytes: Vec<u8>,
}

impl LoadedFile {
    fn packed(&self, access: &Access) -> Result<PackedKeys<'_>> {
        PackedKeys::new(&self.bytes).ok_or_else(|| self.damaged(access))
    }

    fn unpack(&self, access: &Access) -> Result<KeyBatch> {
        let keys = self.packed(access)?.unpack();
        keys.ok_or_else(|| self.damaged(access))
    }

    fn damaged(&self, access: &Access) -> DataFusionError {
        let detail = "it is damaged, and has deleted keys of the table: restore it, or delete it \
                      and merge once with --yes to forget these keys";
        input_error(no_table(&self.display, detail.to_owned()), access)
    }
}

/// Passes an error on past DataFusion, which would keep only its text.
fn input_error(error: EngineError, access: &Access) -> DataFusionError {
    DataFusionError::Execution(access.notes.keep(error))
}
