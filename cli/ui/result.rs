//! The beginning of a job's result, and the sizes of its parts.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use serde::Deserialize;
use vivat_client::LeaderClient;
use vivat_client::data::{DatasetReader, Workers};
use vivat_shared::dataset::SCHEME;
use vivat_shared::ids::JobId;
use vivat_shared::view::JobView;

/// Maximum number of lines shown, and of characters per line.
const LINES_MAX: usize = 20;
const LINE_LETTERS_MAX: usize = 300;
/// Maximum number of bytes read to find those lines.
const BYTES_MAX: usize = 16 * 1024;
/// The file that says which job wrote a directory.
const MANIFEST: &str = "_manifest.json";

/// What is known of a result.
pub struct Beginning {
    /// Its first lines.
    pub lines: String,
    /// Its parts with their sizes in bytes.
    pub parts: Vec<(String, u64)>,
}

/// Returns the beginning of a result; `None` if it is elsewhere or cannot be read. A page is useful
/// without it.
pub async fn of(client: &LeaderClient, job: &JobView) -> Option<Beginning> {
    if let Some(name) = job.output.strip_prefix(SCHEME) {
        return of_dataset(client, name).await;
    }
    let (path, id) = (job.output_path.clone(), job.job_id);
    let reading = tokio::task::spawn_blocking(move || of_directory(Path::new(&path), id));
    reading.await.ok()?
}

async fn of_dataset(client: &LeaderClient, name: &str) -> Option<Beginning> {
    let (view, files) = client.get_dataset(name).await.ok()?;
    let workers = Workers::of(client).await.ok()?;
    let mut reader = DatasetReader::open(client, &workers, &view).await.ok()?;
    let mut bytes = Vec::new();
    while bytes.len() < BYTES_MAX
        && let Some(more) = reader.next().await.ok()?
    {
        bytes.extend_from_slice(&more);
    }
    let files = files.into_iter();
    Some(Beginning {
        lines: first_lines(&bytes),
        parts: files.map(|file| (file.name, file.bytes)).collect(),
    })
}

/// The part of a manifest that is needed here.
#[derive(Deserialize)]
struct Manifest {
    job_id: String,
    parts: Vec<Part>,
}

#[derive(Deserialize)]
struct Part {
    name: String,
    bytes: u64,
}

/// Reads a directory, if it is on this machine and this job wrote it.
fn of_directory(directory: &Path, job: JobId) -> Option<Beginning> {
    let manifest = std::fs::read(directory.join(MANIFEST)).ok()?;
    let manifest: Manifest = serde_json::from_slice(&manifest).ok()?;
    if manifest.job_id != job.to_string() {
        return None;
    }
    let mut bytes = Vec::new();
    for part in &manifest.parts {
        // A manifest names files of its own directory only.
        let name = Path::new(&part.name).file_name()?;
        let left = BYTES_MAX.saturating_sub(bytes.len()) as u64;
        let file = File::open(directory.join(name)).ok()?;
        file.take(left).read_to_end(&mut bytes).ok()?;
    }
    let parts = manifest.parts.into_iter();
    Some(Beginning {
        lines: first_lines(&bytes),
        parts: parts.map(|part| (part.name, part.bytes)).collect(),
    })
}

fn first_lines(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(&bytes[..bytes.len().min(BYTES_MAX)]);
    let lines = text.lines().take(LINES_MAX);
    let short = lines.map(|line| {
        let end = line.char_indices().nth(LINE_LETTERS_MAX);
        end.map_or_else(|| line.to_owned(), |(end, _)| format!("{}…", &line[..end]))
    });
    short.collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn only_the_directory_that_the_job_wrote_is_read() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path();
        assert!(of_directory(path, JobId(7)).is_none());
        let manifest = r#"{"format_version": 1, "job_id": "job-7", "parts": [
            {"name": "part-00000", "bytes": 4}, {"name": "part-00001", "bytes": 400}]}"#;
        fs::write(path.join(MANIFEST), manifest).unwrap();
        fs::write(path.join("part-00000"), "a\t1\n").unwrap();
        fs::write(path.join("part-00001"), "é".repeat(400)).unwrap();
        let found = of_directory(path, JobId(7)).unwrap();
        assert_eq!(
            found.lines,
            format!("a\t1\n{}…", "é".repeat(LINE_LETTERS_MAX))
        );
        assert_eq!(found.parts[1], ("part-00001".to_owned(), 400));
        assert!(of_directory(path, JobId(8)).is_none());
    }
}
