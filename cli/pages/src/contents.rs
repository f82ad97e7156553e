//! What a dataset contains: its files, and the columns of the first ones.

use std::time::Duration;

use maud::{Html, html};
use serde::Serialize;
use vivat_client::LeaderClient;
use vivat_client::data::{DatasetReader, DatasetView, Workers};
use vivat_files::source::describe_dataset;
use vivat_shared::cause::FailureCause;
use vivat_shared::dataset::DatasetFile;
use vivat_shared::reading::Reading;
use vivat_shared::shown::{shorten, thousands};
use vivat_view::failure::Failure;
use vivat_view::quantity::{ByteSize, TimeSpan};

use super::frame::{heads, table, text};

const FILES_MAX: usize = 1_000;
/// About how much is read to find the columns.
const SAMPLE_BYTES: u64 = 1 << 20;
const EXAMPLES_BYTES_MAX: usize = 80;
/// The page is needed most when workers are lost, so it does not wait for them for long.
const DEADLINE: Duration = Duration::from_secs(3);

#[derive(Default)]
pub struct Contents {
    /// The first files.
    pub files: Vec<DatasetFile>,
    pub columns: Vec<Column>,
    /// The first file that has these columns.
    sample: String,
    /// Why something is missing.
    pub problem: Option<String>,
}

#[derive(Serialize)]
pub struct Column {
    name: String,
    #[serde(rename = "type")]
    kind: Option<&'static str>,
    #[serde(skip)]
    examples: String,
}

impl Contents {
    /// Fetches as much as the workers give in time.
    pub async fn fetch(client: &LeaderClient, view: &DatasetView) -> Self {
        let mut contents = Self::default();
        contents.problem = match tokio::time::timeout(DEADLINE, contents.read(client, view)).await {
            Ok(read) => read.err().map(|failure| failure.message),
            Err(_elapsed) => Some(format!(
                "its workers have not sent it within {}",
                TimeSpan(DEADLINE)
            )),
        };
        contents
    }

    async fn read(&mut self, client: &LeaderClient, view: &DatasetView) -> Result<(), Failure> {
        let files = if view.list_blocks > 0 {
            DatasetReader::files(client, &Workers::of(client).await?, view).await?
        } else {
            client.get_dataset_by_id(view.id).await?.1
        };
        self.files.extend(files.into_iter().take(FILES_MAX));

        let groups = match describe_dataset(client, view, Reading::default(), SAMPLE_BYTES).await {
            // Pictures and archives have no columns.
            Err(FailureCause::InvalidInput { .. }) => Vec::new(),
            described => described.map_err(|cause| Failure::from(&cause))?,
        };
        if let Some(table) = groups
            .into_iter()
            .find(|files| !files.description.columns.is_empty())
        {
            self.sample = table.first;
            for column in table.description.columns {
                let mut examples = column.examples.join(", ");
                shorten(&mut examples, EXAMPLES_BYTES_MAX);
                self.columns.push(Column {
                    name: column.name,
                    kind: column.kind.map(|kind| kind.word()),
                    examples,
                });
            }
        }
        Ok(())
    }

    pub fn markup(&self, view: &DatasetView) -> Html {
        let shown = self.files.len() as u64;
        html! {
            @if let Some(problem) = &self.problem {
                p.warning { "Its content cannot be read: " (text(problem)) }
            }
            @if !self.columns.is_empty() {
                h2 { "Columns" }
                p.quiet {
                    "From a sample that begins with " (text(&self.sample)) ". "
                    code { "vivat describe" } " reads more."
                }
                (table("Columns", &heads(&["Column", "Type", "Examples"]), &html! {
                    @for column in &self.columns {
                        tr {
                            th scope="row" { (text(&column.name)) }
                            td { (column.kind.unwrap_or_default()) }
                            td { (text(&column.examples)) }
                        }
                    }
                }))
            }
            @if shown > 0 {
                h2 { "Files" }
                @if shown < view.files {
                    p.quiet { "The first " (thousands(shown)) " of " (thousands(view.files)) "." }
                }
                div.long {
                    (table("Files", &heads(&["File", ">Size"]), &html! {
                        @for file in &self.files {
                            tr {
                                th scope="row" { (text(&file.name)) }
                                td.number { (ByteSize(file.bytes)) }
                            }
                        }
                    }))
                }
            }
        }
    }
}
