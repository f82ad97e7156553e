//! Stores files as a dataset, which appears whole or not at all.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use vivat_client::data::{
    BlockBytes, BlockSender, DatasetView, OpenOptions, Opened, Sealed, SendProgress, Workers,
    encode_files, files_fit_the_log,
};
use vivat_client::{LeaderClient, Refusal};
use vivat_master::Level;
use vivat_shared::dataset::{DatasetSpec, check_name};
use vivat_shared::limits::INPUT_FILES_MAX;
use vivat_view::data::Dataset;
use vivat_view::failure::{Failure, exit};
use vivat_view::quantity::{ByteSize, TimeSpan, counted};
use vivat_view::worker_names::WorkerNames;

use super::cutting::{Cut, Cutting, Watch};
use super::sources::{self, Sources};
use super::uploads::Uploads;
use crate::access::level::require_level;
use crate::app::App;
use crate::app::transfer::{Transfer, Transferred};
use crate::args::Print;
use crate::args::data::PutArgs;
use crate::process::signals::Interrupt;
use crate::process::terminal::note;

/// How often progress is updated.
const TICK: Duration = Duration::from_millis(100);
/// How long to try to abandon the dataset. If that fails, the leader does it after a while.
const ABANDON_TIMEOUT: Duration = Duration::from_secs(3);

/// Finds the files that the arguments of `data put` name, and puts them.
pub async fn put(app: &App, mut args: PutArgs) -> Result<(), Failure> {
    check_name("NAME", &args.name)?;
    let typed = args.sources.clone();
    let sources = tokio::task::spawn_blocking(move || sources::find(&typed)).await??;
    // A pipe has no suffix. As text, the header of a table would become a row.
    if args.overwrite && args.format.is_none() && sources.bytes().is_none() {
        args.format = match app.client()?.get_dataset(&args.name).await {
            Ok((former, _)) => former.sealed.then_some(former.format),
            Err(error) if error.refusal() == Refusal::NotFound => None,
            Err(error) => return Err(error.into()),
        };
    }
    put_sources(app, args, sources, None).await
}

/// Puts files that were already found, and ignores the sources that `args` names. With `uploads`,
/// the dataset becomes one of them.
///
/// # Errors
///
/// Those of `data put`.
pub async fn put_sources(
    app: &App,
    args: PutArgs,
    sources: Sources,
    uploads: Option<&mut Uploads>,
) -> Result<(), Failure> {
    let client = app.client()?;
    if sources.files.len() > INPUT_FILES_MAX as usize {
        return Err(Failure::usage(format!(
            "{} files: a dataset has at most {INPUT_FILES_MAX}",
            sources.files.len()
        ))
        .hint("put them together first, as an archive or one after the other"));
    }
    let spec = DatasetSpec {
        name: args.name.clone(),
        format: sources.format(args.format)?,
        shape: sources.shape,
        replicas: args.replicas,
    };
    for remark in &sources.remarks {
        app.note(remark);
    }
    let mut interrupt = Interrupt::new()?;
    let began = Instant::now();
    let (workers, opened) = tokio::select! {
        opened = open(&client, &spec, sources.known_bytes(), args.overwrite, uploads) => opened?,
        // If it was opened anyway, the leader abandons it after a while.
        () = interrupt.wait() => return Err(given_up(&spec.name)),
    };
    let putting = Putting {
        client: &client,
        workers,
        opened,
        spec,
        block_bytes: args.block_size.0,
        overwrite: args.overwrite,
    };
    let mut transfer = Transfer::new(app, &args.name);
    let outcome = putting.run(sources, &mut interrupt, &mut transfer).await;
    drop(transfer);
    let short_blocks = match outcome {
        Ok(short_blocks) => short_blocks,
        // The dataset is sealed after all: the answer was lost, or came too late.
        Err(_) if putting.abandon().await => 0,
        Err(failure) => return Err(failure),
    };
    let (view, _) = client.get_dataset(&args.name).await?;
    if view.bytes == 0
        && args
            .sources
            .iter()
            .any(|it| it == crate::draft::piped::TYPED)
    {
        app.note(crate::draft::piped::EMPTY);
    }
    report(app, &view, short_blocks, began.elapsed())
}

async fn open(
    client: &LeaderClient,
    spec: &DatasetSpec,
    bytes: u64,
    overwrite: bool,
    uploads: Option<&mut Uploads>,
) -> Result<(Workers, Opened), Failure> {
    if overwrite {
        require_level(client, "--overwrite", Level::V0_6).await?;
    }
    let workers = Workers::of(client).await?;
    // All tries have the same key, so a try whose answer was lost opens no second dataset.
    let key = format!("put-{:032x}", rand::random::<u128>());
    let opened = OpenOptions::default()
        .overwrite(overwrite)
        .bytes(bytes)
        .upload(uploads.is_some())
        .open(client, &key, spec)
        .await?;
    if let Some(uploads) = uploads {
        uploads.add(client, &spec.name, opened).await?;
    }
    Ok((workers, opened))
}

/// A command that has failed before a pipe must not wipe a dataset.
fn nothing_piped(name: &str) -> Failure {
    Failure::failed(format!(
        "the pipe gave no bytes, so `{name}` was not overwritten"
    ))
    .hint("check the command before the pipe; to empty the dataset, put an empty file")
}

fn given_up(name: &str) -> Failure {
    Failure::new(
        "cancelled",
        exit::CANCELLED,
        format!("putting `{name}` was cancelled: nothing of it is kept"),
    )
}

struct Putting<'a> {
    client: &'a LeaderClient,
    workers: Workers,
    opened: Opened,
    spec: DatasetSpec,
    block_bytes: u64,
    overwrite: bool,
}

impl Putting<'_> {
    /// Sends the bytes and makes the dataset visible. Returns how many of its blocks lack copies.
    async fn run(
        &self,
        sources: Sources,
        interrupt: &mut Interrupt,
        transfer: &mut Transfer,
    ) -> Result<u32, Failure> {
        let replicas = self.spec.replicas;
        let sender = BlockSender::start(
            self.client,
            &self.workers,
            self.opened,
            replicas,
            self.block_bytes,
        );
        let progress = sender.progress();
        let watch = Arc::new(Watch::default());
        let total = sources.bytes();
        let bringing = self.bring(sources, sender, Arc::clone(&watch));
        tokio::pin!(bringing);
        let leadership = self.client.leadership();
        let mut ticks = tokio::time::interval(TICK);
        loop {
            tokio::select! {
                biased;
                outcome = &mut bringing => return outcome,
                () = interrupt.wait() => {
                    watch.given_up.store(true, Ordering::Relaxed);
                    return Err(given_up(&self.spec.name));
                }
                _ = ticks.tick() => {
                    let gap = leadership.borrow().gone_for();
                    transfer.tick(done(&progress, &watch, total), gap);
                }
            }
        }
    }

    async fn bring(
        &self,
        sources: Sources,
        sender: BlockSender,
        watch: Arc<Watch>,
    ) -> Result<u32, Failure> {
        // Only a pipe has no size before it is read.
        let is_piped = sources.bytes().is_none();
        let cutting = Cutting::new(self.spec.format, self.block_bytes, sender, watch);
        let mut cut = tokio::task::spawn_blocking(move || cutting.run(&sources.files)).await??;
        if self.overwrite && is_piped && cut.bytes == 0 {
            return Err(nothing_piped(&self.spec.name));
        }
        let listed = files_fit_the_log(&cut.files);
        let list_blocks = if listed {
            0
        } else {
            self.send_list(&mut cut).await?
        };
        let sent = cut.sender.finish().await?;
        let sealed = Sealed {
            blocks: sent.blocks,
            list_blocks,
            file_count: cut.files.len() as u64,
            files: if listed { cut.files } else { Vec::new() },
            bytes: cut.bytes,
        };
        let sealing = self
            .client
            .seal_dataset_with(self.opened.dataset, &sealed, self.overwrite)
            .await;
        Ok(sealing?)
    }

    /// Sends the list of files after the files. Returns how many blocks it takes.
    async fn send_list(&self, cut: &mut Cut) -> Result<u32, Failure> {
        let mut list: bytes::Bytes = encode_files(&cut.files).into();
        let most = usize::try_from(self.block_bytes.max(LIST_BYTES_MIN)).unwrap_or(usize::MAX);
        let mut blocks = 0;
        while !list.is_empty() {
            let part = list.split_to(list.len().min(most));
            cut.sender.send(BlockBytes::new(vec![part])).await?;
            blocks += 1;
        }
        Ok(blocks)
    }

    /// Abandons the dataset unless it is sealed, and returns true if it is sealed. Errors are
    /// ignored, because the leader abandons idle datasets itself.
    async fn abandon(&self) -> bool {
        let dataset = self.opened.dataset;
        let abandoning = async {
            // This fails if the dataset is sealed. The next call finds that out.
            let _refused = self.client.abandon_dataset(dataset).await;
            self.client.get_dataset_by_id(dataset).await
        };
        match tokio::time::timeout(ABANDON_TIMEOUT, abandoning).await {
            Ok(Ok((view, _))) => view.sealed,
            Ok(Err(_)) | Err(_) => false,
        }
    }
}

/// Minimum size of the blocks for a list of files, however small the files' own blocks are.
const LIST_BYTES_MIN: u64 = 1024 * 1024;

/// Counts only bytes that were sent. Bytes that were merely read may still be lost.
fn done(progress: &SendProgress, watch: &Watch, total: Option<u64>) -> Transferred {
    let read = watch.read.load(Ordering::Relaxed);
    Transferred {
        bytes: progress.bytes().min(read),
        total,
        blocks: progress.blocks(),
    }
}

fn report(app: &App, view: &DatasetView, short_blocks: u32, took: Duration) -> Result<(), Failure> {
    if short_blocks > 0 && !app.quiet {
        note(&format!(
            "warning: {short_blocks} of {} blocks have fewer than {} copies; the cluster makes \
             the rest when it has the workers for it",
            view.blocks, view.replicas
        ));
    }
    match app.print {
        Print::Json | Print::Ndjson => app.json(&Dataset::new(view, &WorkerNames::new())),
        Print::Name => app.data(&format!("{}\n", view.name)),
        Print::Table | Print::Wide => {
            app.note(&format!(
                "{}: {} in {} and {}, put in {}",
                view.name,
                ByteSize(view.bytes),
                counted(view.files, "file"),
                counted(u64::from(view.blocks), "block"),
                TimeSpan(took)
            ));
            Ok(())
        }
    }
}
