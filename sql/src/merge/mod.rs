//! `--merge-on`: the rows of a query replace the rows of a Delta table that have the same key.
//!
//! A row of the query is a *change*. The query runs once, and its rows are stored. Only keys and
//! the numbers of their rows are shuffled. Matching them gives *marks*: the old rows that go, and
//! the changes that are not written. So all rows keep their order, and the files of a table that is
//! ordered by its key keep their narrow statistics.
//!
//! This module has the rules. `stages/merge` has the stages that apply them.

mod deleted;
mod inputs;
mod keys;
mod marks;
mod matching;
mod newest;
mod placeholders;
mod range;
mod snapshots;
mod text_order;
mod written_times;

use datafusion::arrow::array::{BooleanArray, RecordBatch};
use datafusion::arrow::buffer::BooleanBuffer;
use datafusion::arrow::datatypes::Schema;
use datafusion::common::Result;
use vivat_shared::query::{DELETE_WHERE, MERGE_ON};
use vivat_shared::shown::{shown, thousands};
use vivat_shared::table_output::MergeOptions;

pub(crate) use self::deleted::{Candidates, DeletedKeys, Lookup, Summary};
pub(crate) use self::inputs::{LackingFiles, Suspects};
use self::keys::MissingValue;
pub(crate) use self::keys::{KeyColumns, KeyRows, RowId};
pub(crate) use self::marks::{Mark, MarkedRows, Marks};
pub(crate) use self::matching::Matcher;
pub(crate) use self::range::KeyRange;
pub(crate) use self::snapshots::first_lsn;
use crate::plan::script::{PlanInputs, Script};
use crate::removal::{Condition, OldFiles, describe_row, plan_flag_condition};
use crate::sink::{TableLayout, Unwritable, unknown};

/// The plan of a merge.
#[derive(Debug)]
pub(crate) struct Merge {
    pub(crate) keys: KeyColumns,
    /// `None` if the job creates the table.
    pub(crate) old: Option<OldFiles>,
    /// See [`first_lsn`].
    pub(crate) first_lsn: Option<i64>,
    /// `None` if it neither remembers deletes nor has any to respect.
    pub(crate) deleted: Option<DeletedKeys>,
    layout: TableLayout,
    delete_where: Option<DeleteWhere>,
}

#[derive(Debug)]
struct DeleteWhere {
    condition: Condition,
    /// The columns that it reads.
    operands: Schema,
    /// The condition as it was typed.
    text: String,
}

impl Merge {
    /// Returns `None` unless the job has `--merge-on`. `layout` is that of the query's rows.
    pub(crate) async fn plan(
        script: &Script,
        plan_inputs: &PlanInputs,
        layout: &TableLayout,
    ) -> Result<Option<Self>> {
        let Some(output) = script.table.as_ref().map(|table| &table.output) else {
            return Ok(None);
        };
        let Some(options) = &output.merge else {
            return Ok(None);
        };
        let columns = layout.with_extra_columns();
        let keys = KeyColumns::new(options, layout, &columns)?;
        // A delete needs only its key, so the tasks check this for the other changes.
        if options.delete_where.is_none() {
            check_has_all_columns(layout)?;
        }

        let mut delete_where = None;
        if let Some(text) = &options.delete_where {
            let (condition, _) =
                plan_flag_condition(script, (DELETE_WHERE, text), &columns, plan_inputs).await?;
            let operands = columns.project(&condition.positions(columns.fields()))?;
            delete_where = Some(DeleteWhere {
                condition,
                operands,
                text: text.clone(),
            });
        }

        if !output.adds_columns {
            for extra in &columns.fields()[layout.schema.fields().len()..] {
                let name = extra.name();
                let is_operand = delete_where
                    .as_ref()
                    .is_some_and(|deletes| deletes.operands.index_of(name).is_ok());
                // Later merges compare their changes with the stored value of `--newest-by`.
                if !is_operand || keys.compared().index_of(name).is_ok() {
                    return Err(Unwritable(unknown(name)).into());
                }
            }
        }

        Ok(Some(Self {
            deleted: DeletedKeys::plan(&keys, output, plan_inputs),
            keys,
            old: OldFiles::for_merge(script, plan_inputs, join_condition(options))?,
            first_lsn: plan_inputs
                .rewritten
                .as_ref()
                .and_then(|table| table.first_lsn),
            layout: layout.clone(),
            delete_where,
        }))
    }

    /// Returns the keys of some changes, with the table's types. The first has the id `first`.
    pub(crate) fn keys_of_changes(&self, changes: &RecordBatch, first: RowId) -> Result<KeyRows> {
        let compared = self.layout.convert_some(changes, self.keys.compared())?;
        let deletes = self.find_deletes(changes)?;
        if let Some(missing) = self.keys.find_missing(&compared)? {
            let row = describe_row(
                changes.schema_ref().fields(),
                changes.columns(),
                missing.row,
            )?;
            return Err(self
                .refusal(&missing, &row, deletes.value(missing.row))
                .into());
        }
        if deletes.false_count() > 0 {
            check_has_all_columns(&self.layout)?;
        }
        self.keys.rows(compared.columns(), first, deletes)
    }

    /// Returns for each change whether it matches `--delete-where`.
    fn find_deletes(&self, changes: &RecordBatch) -> Result<BooleanArray> {
        match &self.delete_where {
            Some(DeleteWhere {
                condition,
                operands,
                ..
            }) => condition.matches(&self.layout.convert_some(changes, operands)?),
            None => Ok(BooleanBuffer::new_unset(changes.num_rows()).into()),
        }
    }

    /// Refuses changes that would bring a [placeholder](self::placeholders) into the table.
    pub(crate) fn check_winners(&self, changes: &RecordBatch) -> Result<()> {
        for (field, column) in changes.schema_ref().fields().iter().zip(changes.columns()) {
            let found = placeholders::find(column)?;
            if let Some(row) = found.set_indices().next() {
                let compared = self.layout.convert_some(changes, self.keys.compared())?;
                let key = describe_row(self.keys.key(), compared.columns(), row)?;
                return Err(placeholders::refusal(field.name(), &key).into());
            }
        }
        Ok(())
    }

    /// Says what to do about a change without a key or a version. The advice must never leave out
    /// a delete, which is the change that most often has its values in other columns.
    fn refusal(&self, missing: &MissingValue, row: &str, is_delete: bool) -> Unwritable {
        let (flag, name) = (missing.flag, shown(&missing.name));
        let value = shown(missing.word.as_deref().unwrap_or("null"));
        let elsewhere = if flag == MERGE_ON {
            format!(
                "take the key from where a delete has it, like \
                 `coalesce(after.{name}, before.{name}) as {name}`"
            )
        } else {
            "give such rows a value with `case`, or name a column that all changes have".to_owned()
        };
        let advice = match &self.delete_where {
            Some(DeleteWhere { text, .. }) if !is_delete && missing.word.is_none() => format!(
                "leave such rows out with `where {name} is not null or ({})`",
                shown(text)
            ),
            Some(_) | None => elsewhere,
        };
        Unwritable(format!(
            "--{flag}: `{name}` is {value} in the row with {row}: correct the input, or {advice}. \
             Nothing was committed"
        ))
    }

    /// Returns the hashes by which keys are divided among tasks.
    pub(crate) fn shuffle_hashes(&self, keys: &KeyRows) -> Result<Vec<u64>> {
        match &self.deleted {
            Some(deleted) => deleted.shuffle_hashes(keys),
            None => Ok(keys.hashes()?.into_iter().map(i64::cast_unsigned).collect()),
        }
    }

    /// Returns true if `--delete-where` reads this column.
    fn tests_for_deletes(&self, column: &str) -> bool {
        let mut operands = self
            .delete_where
            .iter()
            .flat_map(|deletes| deletes.operands.fields());
        operands.any(|operand| operand.name().eq_ignore_ascii_case(column))
    }

    /// Says in one line what it does.
    pub(crate) fn outline(&self) -> String {
        let key = self.keys.names().join(", ");
        match &self.old {
            Some(old) => format!(
                "merge on {key}: rewrite those of {} files that have a changed key",
                thousands(old.logged.len() as u64)
            ),
            None => format!("merge on {key}: create the table"),
        }
    }
}

/// Refuses a query that lacks a column, because its rows would erase the old values.
fn check_has_all_columns(layout: &TableLayout) -> Result<(), Unwritable> {
    let Some(absent) = layout.absent_columns().next() else {
        return Ok(());
    };
    let name = shown(absent.name());
    Err(Unwritable(format!(
        "the query lacks `{name}`, and --merge-on replaces whole rows: to keep the old values, \
         take them from the table with a left join; to erase them, select `null as {name}`"
    )))
}

/// Returns the condition that the table's history shows, as other writers spell it.
fn join_condition(options: &MergeOptions) -> String {
    let terms: Vec<_> = options
        .on
        .iter()
        .map(|name| format!("target.{name} = source.{name}"))
        .collect();
    terms.join(" AND ")
}
