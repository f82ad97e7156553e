//! Looks up the names that the prompt completes.
//!
//! This process samples the files itself, so that a key starts no job. A failure only means fewer
//! candidates: a message would disturb the line that is being typed.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use futures_util::future::{BoxFuture, FutureExt, Shared, join_all};
use tokio::runtime::Handle;
use vivat_client::host;
use vivat_files::remote::off_runtime;
use vivat_files::source::{sample_dataset, sample_files};
use vivat_shared::dataset::SCHEME;
use vivat_shared::job::InputFormat;
use vivat_table::{Action, Catalog, ColumnName, Query};
use vivat_view::failure::Failure;

use super::complete::Names;
use crate::app::App;
use crate::args::settings::JobArgs;
use crate::commands::sql::Session;
use crate::draft::paths::{self, Location};

/// How long a key waits. A slower search for columns goes on, and answers a later key.
const WAIT_MAX: Duration = Duration::from_secs(2);

type Search = Shared<BoxFuture<'static, Vec<ColumnName>>>;

/// The names for one statement. The next one gets new ones, because views and files may change.
pub struct Lookup {
    app: App,
    flags: JobArgs,
    catalog: Catalog,
    runtime: Handle,
    searches: RefCell<BTreeMap<String, Search>>,
}

impl Lookup {
    pub(super) fn new(session: &Session<'_>) -> Self {
        Self {
            app: session.app.clone(),
            flags: session.args.job.clone(),
            catalog: session.catalog.clone(),
            runtime: Handle::current(),
            searches: RefCell::default(),
        }
    }

    /// Returns the search for the columns of a query, and starts it the first time.
    fn search(&self, text: &str) -> Option<Search> {
        let statement = vivat_table::statements(text).ok()?.pop()?;
        let Action::Run(query) = self.catalog.clone().take(statement, text).ok()? else {
            return None;
        };
        let mut searches = self.searches.borrow_mut();
        let search = searches.entry(text.to_owned()).or_insert_with(|| {
            self.runtime
                .spawn(columns(self.app.clone(), self.flags.clone(), query))
                .map(|ended| ended.ok().and_then(Result::ok).unwrap_or_default())
                .boxed()
                .shared()
        });
        Some(search.clone())
    }

    fn wait<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        self.runtime
            .block_on(async { tokio::time::timeout(WAIT_MAX, work).await.ok() })
    }
}

impl Names for Lookup {
    fn tables(&self) -> Vec<String> {
        self.catalog.names().map(str::to_owned).collect()
    }

    fn columns(&self, queries: &[String]) -> Vec<ColumnName> {
        let searches: Vec<_> = queries
            .iter()
            .filter_map(|text| self.search(text))
            .collect();
        self.wait(join_all(searches.clone()));
        searches
            .iter()
            .filter_map(Shared::peek)
            .flatten()
            .cloned()
            .collect()
    }

    fn entries(&self, folder: &str) -> Vec<String> {
        if folder == SCHEME {
            let listed = self.wait(async { self.app.client().ok()?.list_datasets().await.ok() });
            let datasets = listed.flatten().unwrap_or_default();
            return datasets.into_iter().map(|dataset| dataset.name).collect();
        }
        let folder = Path::new(".").join(folder.trim_start_matches("file://"));
        let entries = folder.read_dir().into_iter().flatten().flatten();
        entries
            .filter_map(|entry| {
                let end = if entry.path().is_dir() { "/" } else { "" };
                Some(entry.file_name().into_string().ok()? + end)
            })
            .collect()
    }
}

async fn columns(app: App, flags: JobArgs, query: Query) -> Result<Vec<ColumnName>, Failure> {
    let mut tables: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (table, input) in query.names.into_iter().zip(query.inputs) {
        let place = Location::parse(&input, "input", &paths::current_dir()?)?;
        let files = if let Some(name) = place.path.strip_prefix(SCHEME) {
            let client = app.client()?;
            let (dataset, _) = client.get_dataset(name).await?;
            sample_dataset(&client, &dataset).await?
        } else {
            sample_files(place.input(&host::identity())).await?
        };
        tables.entry(table).or_default().extend(files);
    }

    let format = flags.format.unwrap_or(InputFormat::WholeFile.into());
    let reading = flags.reading.reading(format.table);
    let planned = off_runtime(move || {
        vivat_table::column_names(&query.text, tables, format.input, &reading)
            .map_err(|error| error.cause())
    });
    Ok(planned.await?)
}
