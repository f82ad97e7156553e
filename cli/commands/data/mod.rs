//! `vivat data ...`

mod check;
mod prune;

use vivat_client::data::DatasetView;
use vivat_view::data::{self as form, Block, Dataset};
use vivat_view::failure::{Failure, exit};
use vivat_view::format::age;
use vivat_view::quantity::ByteSize;
use vivat_view::worker_names::{self, WorkerNames};

use crate::app::App;
use crate::app::confirm::confirm;
use crate::app::table::{Column, number, or_dash, text};
use crate::args::data::DataCommand;
use crate::commands::share;
use crate::datasets::{cat, get, get_table, put};
use crate::draft::outages::wait_for_stores;
use crate::draft::secrets::{NamedSecrets, SecretSource};

const COLUMNS: &[Column<DatasetView>] = &[
    Column::Usual("NAME", |it| text(&it.name)),
    Column::Usual("SIZE", |it| number(ByteSize(it.bytes))),
    Column::Usual("FILES", |it| number(it.files)),
    Column::Usual("BLOCKS", |it| number(it.blocks)),
    Column::Usual("COPIES", copies),
    Column::Usual("AGE", |it| number(age(it.created_at_ms))),
    Column::Usual("OWNER", |it| or_dash(it.owner.as_ref())),
    Column::Wide("ID", |it| text(it.id)),
    Column::Wide("FORMAT", |it| text(it.format)),
    Column::Wide("SHAPE", |it| text(it.shape)),
    Column::Wide("JOB", |it| or_dash(it.job)),
    Column::Wide("SHARED WITH", |it| or_dash(it.shared_with.as_ref())),
];

const BLOCK_COLUMNS: &[Column<Block>] = &[
    Column::Usual("BLOCK", |it| text(&it.block)),
    Column::Usual("BYTES", |it| number(it.bytes.0)),
    Column::Usual("CHECKSUM", |it| text(&it.checksum)),
    Column::Usual("WORKERS", |it| {
        let mut words = it.holders.clone();
        words.extend(it.holders.is_empty().then(|| "none".to_owned()));
        words.extend(it.copying.as_ref().map(|copy| copy.route.clone()));
        text(words.join(", "))
    }),
];

/// Explains a missing secret. Jobs of the same cluster use those of the workers.
fn own_secret_needed(failure: Failure) -> Failure {
    if failure.exit != exit::NOT_FOUND {
        return failure;
    }
    failure.hint(
        "`data put` reads on this machine, so it needs your own NAME.toml. With a secret of the \
         workers: vivat each URL --secret NAME --output vivat://DATASET -- cp {} {out}",
    )
}

/// Runs the command.
pub async fn data(app: &App, command: DataCommand) -> Result<(), Failure> {
    match command {
        DataCommand::Put {
            args,
            outage_wait,
            secrets,
        } => {
            if !secrets.is_empty() {
                NamedSecrets::open(&secrets, SecretSource::Caller).map_err(own_secret_needed)?;
            }
            let _wait = wait_for_stores(app, outage_wait);
            put(app, args).await
        }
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
            let names = worker_names::fetch(&client).await;
            let blocks = Vec::from_iter(blocks.iter().map(|it| Block::new(it, &view, &names)));
            let when_empty = "it has no blocks: all its files are empty";
            app.list(&blocks, |it| it, BLOCK_COLUMNS, when_empty)
        }
        DataCommand::Check { name } => check::check(app, name.as_deref()).await,
        DataCommand::Prune { yes } => prune::prune(app, yes).await,
    }
}

fn list(app: &App, datasets: &[DatasetView], names: &WorkerNames) -> Result<(), Failure> {
    let when_empty = "there are no datasets: `vivat data put` makes one";
    app.list(datasets, |it| Dataset::new(it, names), COLUMNS, when_empty)?;
    for dataset in datasets {
        for copy in Dataset::new(dataset, names).copying {
            app.footnote(&format!("{}: {copy}", dataset.name));
        }
    }
    if let Some(missing) = form::missing_copies(datasets) {
        app.footnote(&format!("missing copies: {missing}"));
    }
    Ok(())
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

async fn remove(app: &App, name: &str, yes: bool) -> Result<(), Failure> {
    let client = app.client()?;
    let (view, _) = client.get_dataset(name).await?;
    confirm(
        yes,
        &format!("remove dataset {name} ({})?", ByteSize(view.bytes)),
    )
    .await?;
    client.remove_dataset(name).await?;
    app.print_change(&serde_json::json!({"name": name}), name, "removed")
}
