//! The beginning of a job's result, and the sizes of its parts.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use maud::{Html, html};
use vivat_client::LeaderClient;
use vivat_client::data::{DatasetReader, Workers};
use vivat_engine::typed::Preview;
use vivat_files::output::{Manifest, Owner};
use vivat_shared::dataset::SCHEME;
use vivat_shared::ids::JobId;
use vivat_shared::job::{JobSpec, is_url};
use vivat_shared::shown::shown_lines;
use vivat_shared::table_output::TableOutput;
use vivat_shared::task_settings::writes_files;
use vivat_shared::view::JobView;
use vivat_view::query::no_table;
use vivat_view::result::{is_replaced, owner};

use super::frame::{lines, table, text};

/// Maximum number of lines shown, and of characters per line.
const LINES_MAX: usize = 10;
const LINE_LETTERS_MAX: usize = 300;
/// Maximum number of bytes read to find those lines.
const BYTES_MAX: usize = 16 * 1024;
/// Parquet is read from its end, so a part in a dataset must be fetched whole.
const PARQUET_BYTES_MAX: u64 = 8 << 20;
const PARQUET_MAGIC: &[u8] = b"PAR1";

/// What is known of a result.
#[derive(Default)]
pub struct ResultPreview {
    /// Its first bytes.
    bytes: Vec<u8>,
    /// Its first rows, if it is a table.
    table: Option<Preview>,
    /// What it is, if that is nothing to read.
    unreadable: Option<&'static str>,
    /// Its parts with their sizes in bytes.
    pub parts: Vec<(String, u64)>,
}

/// Returns the beginning of a result; `None` if it is elsewhere or cannot be read. A page is useful
/// without it.
pub async fn preview(
    client: &LeaderClient,
    job: &JobView,
    spec: Option<&JobSpec>,
) -> Option<ResultPreview> {
    // Pages read no object stores.
    if is_url(&job.output) {
        return None;
    }
    if spec.and_then(TableOutput::from_spec).is_some() {
        return Some(ResultPreview {
            unreadable: Some("a table, which a query can read"),
            ..ResultPreview::default()
        });
    }
    if is_replaced(client, job).await.ok()? {
        return Some(ResultPreview {
            unreadable: Some("gone: something else has replaced it"),
            ..ResultPreview::default()
        });
    }
    let mut found = read(client, job).await?;
    if job
        .programs
        .last()
        .is_some_and(|it| vivat_programs::writes_a_model(it))
    {
        found.unreadable = Some("a model");
    } else if spec.is_some_and(writes_files) {
        found.unreadable = Some("separate files");
    } else if found.bytes.contains(&0) {
        found.unreadable = Some("binary data");
    } else if spec.is_some_and(|it| no_table(&it.steps, it.format).is_none()) {
        found.table = first_rows(&found.bytes);
    }
    Some(found)
}

impl ResultPreview {
    pub fn markup(&self, job: JobId) -> Html {
        html! {
            h2 { "Result" }
            @match (&self.table, self.unreadable) {
                (Some(preview), _) => (rows(preview)),
                (None, Some(what)) => p { "The result is " (what) "." },
                (None, None) => {
                    (lines("First lines of the result", &shown_lines(&first_lines(&self.bytes))))
                },
            }
            @if self.unreadable.is_none() {
                p.quiet { "All of it: " code { "vivat job output " (job) } }
            }
        }
    }
}

fn rows(preview: &Preview) -> Html {
    let heads = html! {
        thead {
            tr { @for it in &preview.columns { th.number[it.1] scope="col" { (text(&it.0)) } } }
        }
    };
    let rows = html! {
        @for row in &preview.rows {
            tr {
                @for (cell, column) in row.iter().zip(&preview.columns) {
                    td.number[column.1] { (text(&clipped(cell.as_deref().unwrap_or_default()))) }
                }
            }
        }
    };
    table("First rows of the result", &heads, &rows)
}

fn first_rows(bytes: &[u8]) -> Option<Preview> {
    let text = String::from_utf8_lossy(&bytes[..bytes.len().min(BYTES_MAX)]);
    let mut reader = csv::ReaderBuilder::new()
        .flexible(true)
        .from_reader(text.as_bytes());
    let mut records: Vec<_> = reader.records().map_while(Result::ok).collect();
    // The last record may be cut short.
    if bytes.len() >= BYTES_MAX {
        records.pop()?;
    }
    records.truncate(LINES_MAX);
    let has_numbers = |at| {
        records
            .iter()
            .filter_map(|it| it.get(at))
            .all(|it: &str| it.is_empty() || it.parse::<f64>().is_ok())
    };
    let columns = reader
        .headers()
        .ok()?
        .iter()
        .enumerate()
        .map(|(at, name)| (name.to_owned(), has_numbers(at)))
        .collect();
    let rows = records
        .iter()
        .map(|it| it.iter().map(|cell| Some(cell.to_owned())).collect());
    Some(Preview {
        columns,
        rows: rows.collect(),
        total: 0,
    })
}

async fn read(client: &LeaderClient, job: &JobView) -> Option<ResultPreview> {
    if let Some(name) = job.output.strip_prefix(SCHEME) {
        return of_dataset(client, name).await;
    }
    let (path, owner) = (
        job.output_path.clone(),
        owner(client, job.job_id).await.ok()?,
    );
    let reading = tokio::task::spawn_blocking(move || of_directory(Path::new(&path), owner));
    reading.await.ok()?
}

async fn of_dataset(client: &LeaderClient, name: &str) -> Option<ResultPreview> {
    let (view, files) = client.get_dataset(name).await.ok()?;
    let workers = Workers::of(client).await.ok()?;
    let mut reader = DatasetReader::open(client, &workers, &view).await.ok()?;
    let mut bytes = Vec::new();
    let first = files
        .iter()
        .map(|it| it.bytes)
        .find(|it| *it > 0)
        .filter(|it| *it <= PARQUET_BYTES_MAX);
    let first = first.and_then(|it| usize::try_from(it).ok()).unwrap_or(0);
    while (bytes.len() < BYTES_MAX || bytes.starts_with(PARQUET_MAGIC) && bytes.len() < first)
        && let Some(more) = reader.next().await.ok()?
    {
        bytes.extend_from_slice(&more);
    }
    let part = bytes
        .get(..first)
        .filter(|it| it.starts_with(PARQUET_MAGIC))
        .map(<[u8]>::to_vec);
    let table = tokio::task::spawn_blocking(move || {
        let (part, file) = (part?, tempfile::NamedTempFile::new().ok()?);
        std::fs::write(&file, part)
            .and_then(|()| Preview::from_parquet(file.path(), LINES_MAX))
            .ok()
    });
    let files = files.into_iter();
    Some(ResultPreview {
        bytes,
        table: table.await.ok()?,
        unreadable: None,
        parts: files.map(|file| (file.name, file.bytes)).collect(),
    })
}

/// Reads a directory, if it is on this machine and this job wrote it.
fn of_directory(directory: &Path, owner: Owner) -> Option<ResultPreview> {
    let manifest = Manifest::read(directory)
        .ok()?
        .filter(|manifest| manifest.is_of(owner))?;
    let (mut bytes, mut table) = (Vec::new(), None);
    for part in manifest.parts() {
        // A manifest names files of its own directory only.
        let name = Path::new(&part.name).file_name()?;
        let left = BYTES_MAX.saturating_sub(bytes.len()) as u64;
        let file = File::open(directory.join(name)).ok()?;
        file.take(left).read_to_end(&mut bytes).ok()?;
        if bytes.starts_with(PARQUET_MAGIC) && table.is_none() {
            table = Preview::from_parquet(&directory.join(name), LINES_MAX)
                .ok()
                .filter(|it| it.total > 0);
        }
    }
    let parts = manifest.parts().iter();
    Some(ResultPreview {
        bytes,
        table,
        unreadable: None,
        parts: parts.map(|part| (part.name.clone(), part.bytes)).collect(),
    })
}

fn first_lines(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(&bytes[..bytes.len().min(BYTES_MAX)]);
    let lines = text.lines().take(LINES_MAX);
    lines.map(clipped).collect::<Vec<_>>().join("\n")
}

fn clipped(line: &str) -> String {
    let end = line.char_indices().nth(LINE_LETTERS_MAX);
    end.map_or_else(|| line.to_owned(), |(end, _)| format!("{}…", &line[..end]))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn only_the_directory_that_the_job_wrote_is_read() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path();
        let owner = |job| Owner {
            job: JobId(job),
            ..Owner::NOBODY
        };
        assert!(of_directory(path, owner(7)).is_none());
        let manifest = r#"{"format_version": 1, "job_id": "job-7",
            "cluster_id": "00000000000000000000000000000000", "parts": [
            {"name": "part-00000", "bytes": 4, "records": 1, "crc32c": "0"},
            {"name": "part-00001", "bytes": 400, "records": 1, "crc32c": "0"}]}"#;
        fs::write(path.join("_manifest.json"), manifest).unwrap();
        fs::write(path.join("part-00000"), "a\t1\n").unwrap();
        fs::write(path.join("part-00001"), "é".repeat(400)).unwrap();
        let found = of_directory(path, owner(7)).unwrap();
        assert_eq!(
            first_lines(&found.bytes),
            format!("a\t1\n{}…", "é".repeat(LINE_LETTERS_MAX))
        );
        assert_eq!(found.parts[1], ("part-00001".to_owned(), 400));
        assert!(of_directory(path, owner(8)).is_none());
    }
}
