//! `vivat data ...`

mod check;
mod cutting;
mod front;
mod get;
mod prune;
mod put;
mod sources;
mod table;
mod transfer;

pub use front::front;
pub use get::{cat, get};
pub use put::{put, put_sources};
pub use sources::{Origin, Source, Sources};
pub use table::{fetch_parts, get_table};

use vivat_client::data::{BlockCopy, BlockView, DatasetView};
use vivat_proto::v1::error_detail::Kind;
use vivat_shared::identity::Name;
use vivat_shared::sharing::SharedWith;

use crate::app::App;
use crate::args::Print;
use crate::args::data::DataCommand;
use crate::commands::confirm::confirm;
use crate::commands::share;
use crate::failure::Failure;
use crate::form::{age, data as form};
use crate::quantity::ByteSize;
use crate::table::{TextTable, number, text};
use crate::worker_names::{self, WorkerNames};

/// Runs the command.
pub async fn data(app: &App, command: DataCommand) -> Result<(), Failure> {
    match command {
        DataCommand::Put(args) => put(app, args).await,
        DataCommand::Get {
            name,
            dest,
            output_format,
        } => match output_format {
            Some(format) => get_table(app, &name, &dest, format).await,
            None => get(app, &name, &dest).await,
        },
        DataCommand::Cat { name } => cat(app, &name).await,
        DataCommand::Ls => {
            let client = app.client()?;
            let datasets = client.list_datasets().await?;
            // The list names workers only for copies that are being made.
            let names = match datasets.iter().all(|it| it.copying.is_empty()) {
                true => WorkerNames::new(),
                false => worker_names::fetch(&client).await,
            };
            list(app, &datasets, &names)
        }
        DataCommand::Rm { name, yes } => remove(app, &name, yes).await,
        DataCommand::Share { name, share } => {
            share::dataset(app, &name, share.shared_with().as_ref()).await
        }
        DataCommand::Where { name } => {
            let client = app.client()?;
            let (view, _) = client.get_dataset(&name).await?;
            let blocks = client.list_all_blocks(view.id).await?;
            places(
                app,
                &blocks,
                &view.copying,
                &worker_names::fetch(&client).await,
            )
        }
        DataCommand::Check { name } => check::check(app, name.as_deref()).await,
        DataCommand::Prune { yes } => prune::prune(app, yes).await,
    }
}

fn list(app: &App, datasets: &[DatasetView], names: &WorkerNames) -> Result<(), Failure> {
    let wide = match app.print {
        Print::Json | Print::Ndjson => {
            let datasets = datasets.iter().map(|it| form::dataset(it, names));
            return app.json_list(&datasets.collect::<Vec<_>>());
        }
        Print::Name => {
            let names: String = datasets
                .iter()
                .map(|dataset| format!("{}\n", dataset.name))
                .collect();
            return app.data(&names);
        }
        Print::Table => false,
        Print::Wide => true,
    };
    let mut heads = vec!["NAME", "SIZE", "FILES", "BLOCKS", "COPIES", "AGE", "OWNER"];
    if wide {
        heads.extend(["ID", "FORMAT", "SHAPE", "JOB", "SHARED WITH"]);
    }
    let mut sheet = TextTable::new(app, &heads);
    for dataset in datasets {
        sheet.row(row(dataset, wide));
    }
    sheet.print(app, "there are no datasets: `vivat data put` makes one")?;
    tell_copying(app, datasets, names);
    Ok(())
}

/// Says which copies are being made, and how many are missing.
fn tell_copying(app: &App, datasets: &[DatasetView], names: &WorkerNames) {
    let mut lines = Vec::new();
    for dataset in datasets {
        for copy in &dataset.copying {
            lines.push(format!(
                "{}: {} ({}) is {}",
                dataset.name,
                copy.block.id,
                ByteSize(copy.block.bytes),
                form::route(copy, names)
            ));
        }
    }
    let missing = form::missing_copies(datasets);
    lines.extend(missing.map(|missing| format!("missing copies: {missing}")));
    if !lines.is_empty() {
        app.note(&lines.join("\n"));
    }
}

fn row(dataset: &DatasetView, wide: bool) -> Vec<comfy_table::Cell> {
    let mut cells = vec![
        text(&dataset.name),
        number(ByteSize(dataset.bytes)),
        number(dataset.files),
        number(dataset.blocks),
        copies(dataset),
        number(age(dataset.created_at_ms)),
        text(dataset.owner.as_ref().map_or("-", Name::as_str)),
    ];
    if wide {
        let job = dataset.job.map(|job| job.to_string());
        let shared_with = dataset.shared_with.as_ref().map(SharedWith::to_string);
        cells.extend([
            text(dataset.id),
            text(dataset.format),
            text(form::shape(dataset.shape)),
            text(job.unwrap_or_else(|| "-".to_owned())),
            text(shared_with.unwrap_or_else(|| "-".to_owned())),
        ]);
    }
    cells
}

/// Returns how many copies are wanted, and how many blocks lack some.
fn copies(dataset: &DatasetView) -> comfy_table::Cell {
    let wanted = dataset.replicas;
    match (dataset.lost_blocks, dataset.short_blocks) {
        (0, 0) => text(wanted),
        (0, short) => text(format!("{wanted}, {short} short")).fg(comfy_table::Color::Yellow),
        (lost, _) => text(format!("{wanted}, {lost} lost")).fg(comfy_table::Color::Red),
    }
}

fn places(
    app: &App,
    blocks: &[BlockView],
    copying: &[BlockCopy],
    names: &WorkerNames,
) -> Result<(), Failure> {
    match app.print {
        Print::Json | Print::Ndjson => {
            let blocks = blocks.iter().map(|it| form::block(it, copying, names));
            return app.json_list(&blocks.collect::<Vec<_>>());
        }
        Print::Name => {
            let ids: String = blocks
                .iter()
                .map(|block| format!("{}\n", block.summary.id))
                .collect();
            return app.data(&ids);
        }
        Print::Table | Print::Wide => {}
    }
    let mut sheet = TextTable::new(app, &["BLOCK", "BYTES", "CHECKSUM", "WORKERS"]);
    for block in blocks {
        let mut workers = form::workers(block, names);
        let lost = form::lost_workers(block, names);
        workers.extend(lost.into_iter().map(|worker| format!("{worker} (lost)")));
        if workers.is_empty() {
            workers.push("none".to_owned());
        }
        workers.extend(form::copy_of(block, copying).map(|it| form::route(it, names)));
        sheet.row([
            text(block.summary.id),
            number(block.summary.bytes),
            text(form::checksum(block.summary.crc32c)),
            text(workers.join(", ")),
        ]);
    }
    sheet.print(app, "it has no blocks: all its files are empty")
}

async fn remove(app: &App, name: &str, yes: bool) -> Result<(), Failure> {
    let client = app.client()?;
    let (view, _) = client.get_dataset(name).await?;
    confirm(
        yes,
        &format!("remove dataset {name} ({})?", ByteSize(view.bytes)),
    )
    .await?;
    match client.remove_dataset(name).await {
        Ok(()) => {}
        // It existed a moment ago, so an earlier try removed it and its answer was lost.
        Err(error) if matches!(error.detail(), Some(Kind::UnknownDataset(_))) => {}
        Err(error) => return Err(error.into()),
    }
    app.print_change(&serde_json::json!({"name": name}), name, "removed")
}
