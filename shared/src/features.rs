//! What a worker can do that older workers cannot.
//!
//! A worker announces its features when it registers. They travel among its labels, because masters
//! of every release store those: a worker need not register again after the masters are upgraded.
//! Only this module knows that, and what older releases can do without saying so.

use std::collections::BTreeMap;

use crate::commands::{EACH_PROGRAM, reads_batches};
use crate::compat::IMPLIED_FEATURES;
use crate::job::{StepKind, StepSpec};
use crate::reading::{Layout, PREFIX, Reading, TableFormat};
use crate::table_output::{Operation, TableOutput};
use crate::view::RELEASE_LABEL;
use crate::{query, stage, task_settings};

/// The label with the features and the settings of steps that came after release 0.2.0.
pub const FEATURES_LABEL: &str = "setting.features";

/// What a binary without tables says if it is asked for them.
pub const LACKS_TABLES: &str = "vivat-lite has no SQL, Parquet, Arrow or Delta, \
    and converts no tables; \
    `cargo install --locked --path .` builds the whole vivat";
/// The word among the features of such a worker.
const NO_TABLES: &str = "no-tables";

/// Something that a worker can do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Feature {
    /// It runs maps that read several files.
    CombinedFiles,
    /// It shows tickets to other workers.
    Tickets,
    /// It fetches a job's side files again for a retry, although it has kept the job's segments.
    KeptTasks,
    /// It hands over segments, and takes those of others.
    Handover,
    /// It knows a result by its cluster and job, and keeps the user's files when it replaces one.
    OutputHashes,
    /// It writes the result of a query in a given number of parts.
    QueryParts,
    /// It reads a split of CSV that has another dialect, a title, or no header.
    DialectSplits,
    /// It writes the result of a query in partitions, or into a Delta table.
    TableOutputs,
    /// It finds the records of a split of CSV that was cut at any offset.
    CsvAnywhere,
    /// It knows `--single-writer`.
    SingleWriter,
    /// It replaces, deletes and compacts the rows of a Delta table, and changes its columns.
    TableUpkeep,
    /// Its plans tell what they have found absent.
    Absences,
    /// It merges rows into a Delta table by their keys.
    Merges,
    /// It returns a Delta table to an earlier version.
    Restores,
    /// It takes several columns for `--newest-by`.
    NewestColumns,
    /// It neither leaks, loses nor doubles data where release 0.7.0 did: in `each`, with `--reuse`,
    /// and in Delta tables. Its `validate-sort` fails for an unsorted file.
    SafeDefaults,
}

impl Feature {
    const ALL: [Self; 16] = [
        Self::CombinedFiles,
        Self::Tickets,
        Self::KeptTasks,
        Self::Handover,
        Self::OutputHashes,
        Self::QueryParts,
        Self::DialectSplits,
        Self::TableOutputs,
        Self::CsvAnywhere,
        Self::SingleWriter,
        Self::TableUpkeep,
        Self::Absences,
        Self::Merges,
        Self::Restores,
        Self::NewestColumns,
        Self::SafeDefaults,
    ];

    fn word(self) -> &'static str {
        match self {
            Self::CombinedFiles => "combined-files",
            Self::Tickets => "tickets",
            Self::KeptTasks => "kept-tasks",
            Self::Handover => "handover",
            Self::OutputHashes => "output-hashes",
            Self::QueryParts => "query-parts",
            Self::DialectSplits => "dialect-splits",
            Self::TableOutputs => "table-outputs",
            Self::CsvAnywhere => "csv-anywhere",
            Self::SingleWriter => "single-writer",
            Self::TableUpkeep => "table-upkeep",
            Self::Absences => "absences",
            Self::Merges => "merges",
            Self::Restores => "restores",
            Self::NewestColumns => "newest-columns",
            Self::SafeDefaults => "safe-defaults",
        }
    }

    /// Returns true if the parameters of a step ask for this feature.
    fn is_needed_by(self, step: &StepSpec) -> bool {
        match self {
            Self::QueryParts => {
                step.program == query::PROGRAM
                    && step.has_stages()
                    && task_settings::has(step, query::PARTS)
            }
            Self::TableOutputs => TableOutput::from_step(step).is_some(),
            Self::TableUpkeep => TableOutput::needs_upkeep(step),
            Self::Restores => TableOutput::from_step(step)
                .is_some_and(|table| table.operation == Some(Operation::Restore)),
            Self::Merges => TableOutput::from_step(step).is_some_and(|table| table.merge.is_some()),
            Self::NewestColumns => TableOutput::from_step(step)
                .and_then(|table| table.merge?.newest_by)
                .is_some_and(|names| names.contains(',')),
            Self::SafeDefaults => {
                [EACH_PROGRAM, "validate-sort"].contains(&step.program.as_str())
                    || task_settings::has(step, task_settings::REUSE)
                    || TableOutput::from_step(step).is_some_and(|table| table.is_delta)
            }
            Self::SingleWriter => {
                step.program == query::PROGRAM
                    && step.has_stages()
                    && step.parameters.contains_key(query::SINGLE_WRITER)
            }
            Self::CombinedFiles
            | Self::Tickets
            | Self::KeptTasks
            | Self::Handover
            | Self::OutputHashes
            | Self::DialectSplits
            | Self::CsvAnywhere
            | Self::Absences => false,
        }
    }
}

/// Adds what a worker of this release can do to its labels.
pub fn announce(labels: &mut BTreeMap<String, String>) {
    let all = Feature::ALL.map(Feature::word).into_iter();
    let all = all.chain(stage::PROGRAMS).chain(Reading::names());
    let all = all.chain(task_settings::NAMES);
    let later: Vec<&str> = all
        .filter(|word| !IMPLIED_FEATURES.contains(word))
        .collect();
    let release = env!("CARGO_PKG_VERSION");
    labels.insert(RELEASE_LABEL.to_owned(), release.to_owned());
    labels.insert(FEATURES_LABEL.to_owned(), later.join(","));
}

/// Takes the tables out of what a worker has announced. Masters of earlier releases then give it no
/// queries, either.
pub fn withdraw_tables(labels: &mut BTreeMap<String, String>) {
    if let Some(words) = labels.get_mut(FEATURES_LABEL) {
        let kept = words
            .split(',')
            .filter(|word| !stage::PROGRAMS.contains(word));
        *words = Vec::from_iter(kept.chain([NO_TABLES])).join(",");
    }
}

/// Returns true if a step is a query, or reads binary tables or batches.
#[must_use]
pub fn needs_tables(step: &StepSpec) -> bool {
    let format = step.parameters.get(&format!("{PREFIX}format"));
    let layout = format
        .and_then(|name| TableFormat::named(name))
        .map(TableFormat::layout);
    step.kind() == StepKind::Query
        || matches!(layout, Some(Layout::Typed(_)))
        || reads_batches(step)
}

/// The features of one worker.
#[derive(Debug, Clone, Copy)]
pub struct Features<'l>(&'l BTreeMap<String, String>);

impl<'l> Features<'l> {
    /// Reads them from the worker's labels.
    #[must_use]
    pub fn from_labels(labels: &'l BTreeMap<String, String>) -> Self {
        Self(labels)
    }

    /// Returns true if the worker has the feature.
    #[must_use]
    pub fn has(self, feature: Feature) -> bool {
        self.has_word(feature.word())
    }

    /// Returns false for a worker of `vivat-lite`.
    #[must_use]
    pub fn has_tables(self) -> bool {
        !self.has_word(NO_TABLES)
    }

    /// Returns true if the worker knows all settings of a step, and its program if that has
    /// stages. Otherwise it would refuse the step, and name what it lacks.
    #[must_use]
    pub fn knows_settings(self, step: &StepSpec) -> bool {
        let names = step.parameters.keys();
        let mut settings = names.filter_map(|name| name.strip_prefix(PREFIX));
        let lacks = |name: &&str| task_settings::has(step, name) && !self.has_word(name);
        let suffices = |feature: Feature| !feature.is_needed_by(step) || self.has(feature);
        settings.all(|setting| self.has_word(setting))
            && Feature::ALL.into_iter().all(suffices)
            && !task_settings::NAMES.iter().any(lacks)
            && (step.kind() != StepKind::Query || self.has_word(&step.program))
    }

    /// Returns false if the worker would run the step with a fault that a later release has mended.
    /// It cannot refuse such a step, because nothing in it is new to the worker.
    #[must_use]
    pub fn is_safe_for(self, step: &StepSpec) -> bool {
        self.has(Feature::SafeDefaults) || !Feature::SafeDefaults.is_needed_by(step)
    }

    fn has_word(self, word: &str) -> bool {
        if IMPLIED_FEATURES.contains(&word) {
            return self.0.contains_key(RELEASE_LABEL);
        }
        let announced = self.0.get(FEATURES_LABEL);
        announced.is_some_and(|words| words.split(',').any(|known| known == word))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_release_has_its_own_features_and_those_of_the_releases_before() {
        let first = BTreeMap::new();
        let second = BTreeMap::from([(RELEASE_LABEL.to_owned(), "0.2.0".to_owned())]);
        let mut own = BTreeMap::new();
        announce(&mut own);
        let mut later = own.clone();
        later.insert(FEATURES_LABEL.to_owned(), "handover,sheet".to_owned());
        let workers = [&first, &second, &own, &later].map(Features::from_labels);
        let have = |feature| workers.map(|worker| worker.has(feature));
        assert_eq!(have(Feature::Tickets), [false, true, true, true]);
        assert_eq!(have(Feature::Handover), [false, false, true, true]);
        let know = |parameter: &str| {
            let mut step = StepSpec::once("sort", 1);
            step.parameters.insert(parameter.to_owned(), String::new());
            workers.map(|worker| worker.knows_settings(&step))
        };
        assert_eq!(know("key"), [true; 4]);
        assert_eq!(know("input.delimiter"), [false, true, true, true]);
        assert_eq!(know("input.sheet"), [false, false, false, true]);
        let run = |step| workers.map(|worker| worker.knows_settings(&step));
        assert_eq!(run(StepSpec::once("sql", 0)), [false, false, true, false]);
        // With reducers, it is a binary's own program of that name.
        assert_eq!(run(StepSpec::once("sql", 1)), [true; 4]);
    }

    #[test]
    fn older_worker_is_not_safe_for_each_or_a_delta_table() {
        let older = BTreeMap::from([(RELEASE_LABEL.to_owned(), "0.7.0".to_owned())]);
        let mut own = BTreeMap::new();
        announce(&mut own);
        let query_into = |format: &str| {
            let mut step = StepSpec::once(query::PROGRAM, 0);
            step.parameters
                .insert(query::PARTS_FORMAT.to_owned(), format.to_owned());
            step
        };
        for (step, expected) in [
            (StepSpec::once(EACH_PROGRAM, 1), [false, true]),
            (query_into("delta"), [false, true]),
            (query_into("parquet"), [true; 2]),
            (StepSpec::once("sort", 1), [true; 2]),
        ] {
            let is_safe = |labels| Features::from_labels(labels).is_safe_for(&step);
            assert_eq!([is_safe(&older), is_safe(&own)], expected, "{step:?}");
        }
    }
}
