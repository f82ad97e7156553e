//! Describes the files of an input on the machine of a client.

use std::sync::Arc;

use vivat_client::LeaderClient;
use vivat_client::data::DatasetView;
use vivat_engine::{Description, InputOpener, LocalFiles, ResultKind, describe, table_format_of};
use vivat_shared::attempt::InputFile;
use vivat_shared::cause::FailureCause;
use vivat_shared::dataset::SCHEME;
use vivat_shared::job::{InputFormat, InputPattern};
use vivat_shared::reading::{Reading, TableFormat};

use super::dataset::DatasetOpener;
use super::list::{leave_empty_tables, list, list_inputs};
use super::own_output::OwnOutput;
use super::parts::{Parts, part_of};
use super::remote::{RemoteOpener, list_remote};
use super::urls;
use crate::datasets::{self, PlannedFile};
use crate::remote::Stores;

/// Approximate number of bytes of an input that are sampled.
pub const LOOKED_BYTES: u64 = 64 * 1024 * 1024;

/// Files of the same format, with the same columns.
#[derive(Debug, Clone, PartialEq)]
pub struct DescribedFiles {
    /// The name of the first one.
    pub first: String,
    /// How many there are.
    pub files: u64,
    /// Their total size.
    pub bytes: u64,
    /// Their format, columns and record count.
    pub description: Description,
}

/// Describes the files of this machine that a pattern names.
///
/// # Errors
///
/// Returns the cause with which a job would fail.
pub fn describe_files(
    pattern: &InputPattern,
    reading: &Reading,
) -> Result<Vec<DescribedFiles>, FailureCause> {
    let files = list(std::slice::from_ref(pattern))?;
    let mut planned: Vec<_> = files.into_iter().map(PlannedFile::from_file).collect();
    leave_empty_tables(&mut planned);
    let files = planned.into_iter().map(|planned| planned.file);
    described(files.collect(), &LocalFiles, reading, LOOKED_BYTES)
}

/// Returns the table format of the first non-empty local file that a pattern names. Returns `None`
/// for CSV and for files that are not tables.
#[must_use]
pub fn other_table_format(pattern: &InputPattern, own: &OwnOutput) -> Option<TableFormat> {
    if super::delta::is_local_table(pattern.path.as_ref()) {
        return Some(TableFormat::Parquet);
    }
    let files = list_inputs(std::slice::from_ref(pattern), own).ok()?;
    let mut files = files
        .into_iter()
        .map(|file| PlannedFile::from_file(file).file);
    let first = files.find(|file| file.bytes > 0)?;
    table_format_of(&first, &LocalFiles).ok()?
}

/// Describes the files at a URL, with the credentials of this environment. Must be called within a
/// runtime, on a thread that may block.
///
/// # Errors
///
/// Returns the cause with which a job would fail.
pub fn describe_url(
    pattern: &InputPattern,
    reading: &Reading,
) -> Result<Vec<DescribedFiles>, FailureCause> {
    let waiting = urls::waiting();
    let (pattern, reading) = (pattern.clone(), reading.clone());
    // A thread of the runtime cannot wait for the runtime's tasks.
    crate::remote::block_off_runtime(move || {
        let stores = Arc::new(Stores::for_client());
        let mut planned = list_remote(&stores, &pattern, &waiting)?;
        leave_empty_tables(&mut planned);
        let opener = RemoteOpener {
            ahead: None,
            stores: &stores,
            waiting,
        };
        let files = planned.into_iter().map(|planned| planned.file);
        described(files.collect(), &opener, &reading, LOOKED_BYTES)
    })
}

/// Describes the files of a dataset, from about `bytes_max` of them.
///
/// # Errors
///
/// Returns the cause with which a job would fail.
pub async fn describe_dataset(
    client: &LeaderClient,
    view: &DatasetView,
    reading: Reading,
    bytes_max: u64,
) -> Result<Vec<DescribedFiles>, FailureCause> {
    let display = format!("{SCHEME}{}", view.name);
    let mut planned = datasets::files(client, view.id, &display).await?;
    leave_empty_tables(&mut planned);
    let files = planned.into_iter().map(|planned| planned.file).collect();
    let opener = DatasetOpener::new(client, view)
        .await
        .map_err(|error| datasets::of_data(&display, &error))?;

    let describing =
        tokio::task::spawn_blocking(move || described(files, &opener, &reading, bytes_max));
    describing.await.map_err(|_| FailureCause::Internal {
        detail: format!("reading {display} panicked"),
    })?
}

fn described(
    files: Vec<InputFile>,
    opener: &dyn InputOpener,
    reading: &Reading,
    bytes_max: u64,
) -> Result<Vec<DescribedFiles>, FailureCause> {
    let mut groups: Vec<DescribedFiles> = Vec::new();
    let mut parts = Parts::default();
    let mut results = Results::default();
    let mut left = bytes_max;
    for (place, file) in files.iter().enumerate() {
        if left == 0 {
            // The sample is complete. Estimate the remaining files from their sizes.
            leave(&mut groups, file);
            continue;
        }
        let mut file = file.clone();
        let result = results.kind(&files[place..], opener, reading)?;
        let is_table = match result {
            Some(kind) => kind == ResultKind::Table,
            None => groups.last().is_some_and(is_csv),
        };
        if is_table {
            parts.complete(&mut file, opener, reading)?;
        }
        let description = describe(&file, opener, reading, left, result);
        let description = description.map_err(|error| error.cause())?;
        left = left.saturating_sub(file.bytes);
        let joined = groups.iter_mut().find_map(|group| {
            let is_same = group.description.join(&description);
            is_same.then_some(group)
        });
        match joined {
            Some(group) => {
                group.files += 1;
                group.bytes += file.bytes;
            }
            None => groups.push(DescribedFiles {
                first: file.display,
                files: 1,
                bytes: file.bytes,
                description,
            }),
        }
    }
    Ok(groups)
}

fn is_csv(files: &DescribedFiles) -> bool {
    let description = &files.description;
    description.format == InputFormat::Csv && description.table == TableFormat::Csv
}

/// The job's result whose parts are being described.
#[derive(Debug, Default)]
struct Results {
    /// Its directory and its kind.
    known: Option<(String, ResultKind)>,
}

impl Results {
    /// If the first of `files` is a part of a job's result, returns the kind of that result.
    /// Returns `None` otherwise, or if the user has set reading options.
    fn kind(
        &mut self,
        files: &[InputFile],
        opener: &dyn InputOpener,
        reading: &Reading,
    ) -> Result<Option<ResultKind>, FailureCause> {
        let is_open = *reading == Reading::default();
        let directory = |file: &InputFile| part_of(&file.path).map(|(it, _)| it.to_owned());
        let Some(own) = files.first().and_then(directory).filter(|_| is_open) else {
            return Ok(None);
        };
        if let Some((known, kind)) = &self.known
            && *known == own
        {
            return Ok(Some(*kind));
        }
        let parts = files.iter();
        let parts = parts.take_while(|file| directory(file).as_ref() == Some(&own));
        let kind = ResultKind::detect(parts, opener).map_err(|error| error.cause())?;
        self.known = Some((own, kind));
        Ok(Some(kind))
    }
}

/// Adds a file that was not looked at to the last group.
fn leave(groups: &mut [DescribedFiles], file: &InputFile) {
    let Some(group) = groups.last_mut() else {
        return;
    };
    let records = &mut group.description.records;
    let more = u128::from(records.all) * u128::from(file.bytes) / u128::from(group.bytes.max(1));
    records.all += u64::try_from(more).unwrap_or(u64::MAX);
    records.is_estimate = true;
    group.files += 1;
    group.bytes += file.bytes;
}

#[cfg(test)]
mod tests {
    use std::fs;

    use vivat_shared::job::Visibility;

    use super::*;

    /// Describes a result with these parts.
    fn of_parts(parts: &[&str]) -> DescribedFiles {
        let directory = tempfile::tempdir().unwrap();
        for (number, part) in parts.iter().enumerate() {
            fs::write(directory.path().join(format!("part-{number:05}")), part).unwrap();
        }
        let pattern = InputPattern {
            path: directory.path().to_str().unwrap().to_owned(),
            display: "counts".to_owned(),
            visibility: Visibility::Everyone,
        };
        let mut found = describe_files(&pattern, &Reading::default()).unwrap();
        assert_eq!(found.len(), 1, "{parts:?}: {found:?}");
        found.remove(0)
    }

    #[test]
    fn parts_of_a_result_are_one_table_however_short_they_are() {
        for (parts, rows) in [
            (&["city,sum\n", "Oslo,7\n", "", "Rome,20\n"][..], 2),
            (&["city,sum\nOslo,7\n", "Rome,20\nBern,\n"], 3),
            (&["city,sum\nOslo,7\n", "city,sum\nRome,20\n"], 2),
            (&["city,sum\nOslo,7\n", "\"a;b\nc;d\",20\n"], 2),
        ] {
            let description = of_parts(parts).description;
            let names = description.columns.iter().map(|it| it.name.as_str());
            assert_eq!(names.collect::<Vec<_>>(), ["city", "sum"], "{parts:?}");
            assert_eq!(description.records.all, rows, "{parts:?}");
            assert!(!description.records.is_estimate, "{parts:?}");
        }
    }

    #[test]
    fn lines_of_a_result_have_no_header() {
        let description = of_parts(&["boat\t2\n", "rope\t1\nsea\t4\n"]).description;
        assert_eq!(description.format, InputFormat::Text);
        assert!(description.columns.is_empty());
        assert_eq!(description.records.all, 3);
    }

    #[test]
    fn json_of_a_result_has_its_own_columns() {
        let description = of_parts(&["{\"a\":1}\n", "{\"a\":2}\n{\"a\":3}\n"]).description;
        assert_eq!(description.table, TableFormat::JsonLines);
        assert_eq!((description.columns.len(), description.records.all), (1, 3));
    }
}
