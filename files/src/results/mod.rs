//! Results whose files have names of their own, and the records of what each was made from.
//!
//! An attempt writes its files below [`PENDING`], and a journal with a record for each input. The
//! commit gives the files of accepted attempts their names, and joins their journals into the
//! manifest. Pending files outlive a job that has no result, so that `--reuse` finds them.
//!
//! In a dataset, an attempt's part holds its files and then its journal.

mod conversion;
mod names;
mod recipe;

use std::collections::HashSet;

use serde::{Deserialize, Serialize};
use vivat_engine::deleted_keys::KeyChange;
use vivat_engine::table_files::{FileFacts, Rewrite, TableDefinition};
use vivat_shared::attempt::Counters;
use vivat_shared::cause::FailureCause;
use vivat_shared::commands::saves_records;
use vivat_shared::compat;
use vivat_shared::details::{Details, Schemas};
use vivat_shared::failed_inputs::FailedInput;
use vivat_shared::ids::DatasetId;
use vivat_shared::job::JobSpec;
use vivat_shared::task_settings::names_results;

pub use self::conversion::{Conversion, OwnSchemas};
pub(crate) use self::names::folders_of;
pub use self::names::is_marker;
pub use self::names::{JOB_MARKER, MANIFEST, SUCCESS, check_beside, check_distinct, is_allowed};
pub use self::recipe::Recipe;

/// What the keys of files and journals begin with until they are committed.
pub const PENDING: &str = "_pending/";

/// What became of one input.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Record {
    /// Its position among the inputs.
    pub number: u32,
    /// As the user wrote it.
    pub input: String,
    /// Its path below the folder that the user named.
    pub name: String,
    /// The size of the input.
    pub bytes: u64,
    /// Its time, its version on a server, or its checksum in a dataset.
    pub version: String,
    /// The inode of a local file, and when that changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stamp: Option<String>,
    /// The hash of a local file's real path, by which it is known however the user spells that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path_hash: Option<String>,
    /// The hash of its bytes, if it has a stamp.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub xxh3: Option<String>,
    /// The command and side files that made the results.
    pub made_with: Recipe,
    /// Its results.
    pub files: Vec<ResultFile>,
    /// Their [`Schemas`], as manifests have always spelled them.
    #[serde(default, skip_serializing_if = "Counters::is_empty")]
    pub schema: Counters,
    /// What they were, if a later job has converted them to that schema.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub conversion: Option<Conversion>,
    /// Why it has none, if it failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<FailedInput>,
    /// A file that its command has written or changed, instead of giving a result.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub left_file: Option<String>,
    /// The job has not listed this input, and `--reuse` has kept its record.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_other: bool,
    /// That input is gone, or has a copy among the job's. So new results may take its names.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub gives_way: bool,
}

impl Record {
    /// Returns what Python has told of the schema of its results.
    pub fn schemas(&self) -> Option<Schemas> {
        if self.schema.is_empty() {
            return None;
        }
        compat::details_from_counters(&self.schema).get()
    }

    /// Keeps that, so that it counts again when the results are reused.
    pub fn set_schemas(&mut self, schemas: Option<Schemas>) {
        self.schema = compat::counters_from_details(&Details::from_iter(schemas));
    }

    /// Returns the number of the schema that its result had before any conversion.
    pub fn own_schema(&self) -> Option<u64> {
        match &self.conversion {
            Some(conversion) => conversion.own_schema,
            None => self.schema_number(),
        }
    }

    /// Returns false if its result may have a column or type that none of these schemas needs.
    pub fn fits(&self, schemas: &OwnSchemas) -> bool {
        self.conversion.as_ref().is_none_or(|conversion| {
            self.schema_number()
                .is_none_or(|schema| schemas.require(schema, conversion))
        })
    }

    /// Returns the name of each result, with the input.
    fn result_names(&self) -> impl Iterator<Item = (&str, &str)> + Clone {
        self.files
            .iter()
            .map(|file| (file.name.as_str(), self.input.as_str()))
    }

    fn has_bytes(&self) -> bool {
        self.files.iter().any(|file| file.bytes > 0)
    }

    fn schema_number(&self) -> Option<u64> {
        let schemas = self.schemas()?;
        (schemas.files > 0).then_some(schemas.sum)
    }

    /// Returns the record of an input of which only its failure is known.
    pub fn from_failure(number: u32, failure: FailedInput) -> Self {
        Self {
            number,
            input: failure.input.clone(),
            failure: Some(failure),
            ..Self::default()
        }
    }
}

/// One result of an input.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ResultFile {
    /// The path below the output.
    pub name: String,
    /// The size.
    pub bytes: u64,
    /// The checksum.
    pub crc32c: u32,
    /// The inode and time of the file that had this checksum, or the entity tag of the object.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stamp: Option<String>,
    /// The mode that the command gave it, unless that is the mode of any new file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mode: Option<u32>,
    /// Where it is, unless it is in the result under its name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at: Option<Source>,
    /// What the log of a Delta table will say of it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub facts: Option<FileFacts>,
}

/// Where a result is before the commit.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Source {
    /// Under this key.
    Pending(String),
    /// At this offset of its attempt's part.
    Part(u64),
    /// At this offset of a dataset.
    Dataset(DatasetId, u64),
}

impl ResultFile {
    /// Returns the record of an empty file.
    pub fn new(name: String, at: Source) -> Self {
        Self {
            name,
            at: Some(at),
            ..Self::default()
        }
    }

    /// Counts bytes that were appended to it.
    pub fn add(&mut self, bytes: &[u8]) {
        self.bytes += bytes.len() as u64;
        self.crc32c = crc32c::crc32c_append(self.crc32c, bytes);
    }

    /// Returns its key, if it is pending.
    pub fn staged_at(&self) -> Option<&str> {
        match &self.at {
            Some(Source::Pending(key)) => Some(key),
            Some(Source::Part(_) | Source::Dataset(..)) | None => None,
        }
    }
}

/// The records in a journal or a manifest.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Journal {
    /// One record for each input.
    #[serde(default)]
    pub inputs: Vec<Record>,
    /// No input of the attempt has succeeded. An attempt that writes a part records only failures.
    #[serde(default)]
    pub has_no_success: bool,
    /// The new result lacks files of the earlier one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub drops_results: bool,
    /// Earlier jobs had inputs that this one does not name. Their pending results stay.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_other_inputs: bool,
    /// The Delta table for which the files were written.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub table: Option<TableDefinition>,
    /// The files of that table which they replace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rewrite: Option<Rewrite>,
    /// What a merge has done with the deleted keys of that table.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deleted_keys: Option<KeyChange>,
}

impl Journal {
    /// Returns no records if the bytes are not a journal.
    pub fn decode(json: &[u8]) -> Self {
        serde_json::from_slice(json).unwrap_or_default()
    }

    /// Returns the bytes that are stored.
    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("texts, numbers and lists always encode")
    }

    /// Returns the results of all inputs.
    pub fn files(&self) -> impl Iterator<Item = &ResultFile> {
        self.inputs.iter().flat_map(|record| &record.files)
    }

    /// Like [`Self::files`], to change them.
    pub fn files_mut(&mut self) -> impl Iterator<Item = &mut ResultFile> {
        self.inputs.iter_mut().flat_map(|record| &mut record.files)
    }

    /// Returns the records of the inputs that the job has named.
    pub fn named(&self) -> impl Iterator<Item = &Record> {
        self.inputs.iter().filter(|record| !record.is_other)
    }

    /// Returns true if the job has named inputs, and all of them have failed.
    pub fn has_only_failures(&self) -> bool {
        self.named().next().is_some() && self.named().all(|record| record.failure.is_some())
    }

    /// Adds the journal of another attempt.
    pub fn append(&mut self, other: Self) {
        self.inputs.extend(other.inputs);
        self.drops_results |= other.drops_results;
        self.has_other_inputs |= other.has_other_inputs;
    }

    /// Puts the records of several attempts in order, and checks the names of their files.
    pub fn settle(&mut self) -> Result<(), FailureCause> {
        if self.inputs.iter().any(|record| record.gives_way) {
            let taken: HashSet<String> = self
                .named()
                .flat_map(|record| &record.files)
                .map(|file| file.name.clone())
                .collect();
            self.inputs.retain(|record| {
                !record.gives_way || !record.files.iter().any(|file| taken.contains(&file.name))
            });
        }
        self.inputs.sort_by_key(|record| record.number);
        let named = self.inputs.iter().filter(|record| !record.is_other);
        check_beside(&self.inputs, named.flat_map(Record::result_names))
    }

    /// Refuses a job of `each` whose command has given no result for any input, if it has written
    /// elsewhere or would delete earlier results (S20). `replaces_files` if the output has some.
    ///
    /// One input without a result is no mistake if the same command has given one for another.
    pub fn check_results(
        &self,
        spec: Option<&JobSpec>,
        replaces_files: bool,
    ) -> Result<(), FailureCause> {
        // A flow whose inputs have no rows rightly saves no files.
        let step = spec.and_then(|spec| spec.steps.last());
        if !step.is_some_and(|step| names_results(step) && !saves_records(step)) {
            return Ok(());
        }
        let Some(first) = self.named().find(|record| record.failure.is_none()) else {
            return Ok(());
        };
        let mut records = self
            .inputs
            .iter()
            .filter(|record| !record.is_other || record.made_with.is_like(&first.made_with));

        // Standard output is a file even if nothing was printed.
        if let Some(path) = self.named().find_map(|record| record.left_file.as_deref())
            && !records.clone().any(Record::has_bytes)
        {
            return Err(FailureCause::no_result(Some(path)));
        }
        let drops_results = self.drops_results || self.files().next().is_none();
        if replaces_files && drops_results && records.all(|record| record.files.is_empty()) {
            return Err(FailureCause::no_result(None));
        }
        Ok(())
    }
}
