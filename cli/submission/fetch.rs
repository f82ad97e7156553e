//! Fetches a result that no worker can write in place. The job writes a dataset, and this process
//! stages and commits its files as a worker would.

use std::collections::HashSet;
use std::io::{self, Write};
use std::time::Duration;

use vivat_client::LeaderClient;
use vivat_files::output::{
    AcceptedTask, Layout, NewResult, Output, Owner, Part, PendingFiles, StagedFile,
};
use vivat_files::results::{Journal, Record};
use vivat_shared::attempt::{CommittedPart, OutputIdentity};
use vivat_shared::dataset::SCHEME;
use vivat_shared::details::Inputs;
use vivat_shared::ids::{AttemptId, JobId, RoundId, TaskId, TaskKind};
use vivat_shared::job::JobSpec;
use vivat_shared::table_output::TableOutput;
use vivat_shared::view::{JobState, JobView};
use vivat_view::details::undeleted_files;
use vivat_view::failed_inputs::{self, InputCounts};
use vivat_view::failure::Failure;

use super::directory::{directory_output, first_attempt};
use crate::app::App;
use crate::datasets::{Download, download, uploads};
use crate::draft::Draft;
use crate::draft::paths::Location;

const KEEP_TIMEOUT: Duration = Duration::from_secs(2);

/// A directory of this machine that will get a job's result.
pub struct Fetch {
    pub place: Location,
    /// The result that was there before the job was submitted.
    replaces: Option<OutputIdentity>,
    /// The files that `each` has made of that result's inputs.
    earlier_results: Vec<String>,
    /// The dataset stays for a repeated line.
    keeps_dataset: bool,
}

impl Fetch {
    /// Checks that this command can write the result there.
    ///
    /// # Errors
    ///
    /// Exit 2 if the command does not wait for the job, 4 if the output exists.
    pub fn new(place: Location, draft: &Draft, waits: bool) -> Result<Self, Failure> {
        if !waits {
            return Err(Failure::usage(format!(
                "no worker can write to `{}`, and this command does not wait to fetch the result",
                place.display
            ))
            .hint(
                "add --wait, or leave --output out: then the result is a dataset. Workers write in \
                 place where their --files allows it",
            ));
        }
        let output = directory_output(&place, Owner::NOBODY, Layout::Files)?;
        let prepared = output.prepare(draft.overwrites());
        output.abandon();
        let found = prepared?;
        if let Some(step) = draft
            .steps
            .last()
            .filter(|_| found.contents.has_result_files())
        {
            vivat_exec::check_leaves_results(step, &place.display)?;
        }
        let records = found
            .contents
            .result
            .filter(|_| draft.table_output().is_none())
            .into_iter()
            .flat_map(|result| result.inputs);
        Ok(Self {
            earlier_results: records
                .flat_map(|record| record.files)
                .map(|file| file.name)
                .collect(),
            place,
            keeps_dataset: super::repeat::keeps_result(draft),
            replaces: found.replaces,
        })
    }

    /// Tells a job how many earlier results its fetch will drop, because its summary and its JSON
    /// are printed first. The fetch itself reports any error.
    pub async fn add_details(&self, client: &LeaderClient, job: &mut JobView) {
        let may_drop = job.state == JobState::Succeeded && !self.earlier_results.is_empty();
        if may_drop
            && let Ok((_, layout)) = spec_and_layout(client, job).await
            && let Ok(journal) = records(client, job, &layout).await
        {
            job.details.add(&Inputs {
                results_dropped: self.dropped(&journal),
                ..Inputs::default()
            });
        }
    }

    /// Counts the earlier results that a new result lacks.
    fn dropped(&self, new: &Journal) -> u64 {
        let kept: HashSet<&String> = new.files().map(|file| &file.name).collect();
        self.earlier_results
            .iter()
            .filter(|name| !kept.contains(name))
            .count() as u64
    }

    /// Fetches the result of a job that has succeeded, and removes it from the cluster.
    ///
    /// # Errors
    ///
    /// Those of `data get` and of a commit. The result then stays in the cluster.
    pub async fn run(
        &self,
        app: &App,
        client: &LeaderClient,
        job: &JobView,
    ) -> Result<(), Failure> {
        let name = job.output.trim_start_matches(SCHEME);
        let (spec, layout) = spec_and_layout(client, job).await?;
        let mut journal = records(client, job, &layout).await?;
        let owner = vivat_view::result::owner(client, job.job_id).await?;
        let output = directory_output(&self.place, owner, layout.clone())?;
        let inputs = InputCounts::new(job);
        let has_all_failed = inputs.failed > 0 && inputs.failed == inputs.done();

        let (writer, replaces) = (output.clone(), self.replaces.clone());
        let write = move |download| {
            let mut parts = Vec::new();
            match layout {
                Layout::Partitions(_) => {
                    let task = stage_table(&writer, owner.job, download)?;
                    let table = spec.as_ref().and_then(TableOutput::from_spec);
                    let columns = table.unwrap_or_default().partition_by;
                    return Ok(writer.commit_table(replaces.as_ref(), &[task], &columns)?);
                }
                Layout::Parts(_) => parts = stage_parts(&writer, download)?,
                Layout::Files => stage_files(&writer, owner.job, download, &mut journal)?,
            }
            let new = NewResult {
                parts: &parts,
                copied_by: None,
                journal,
                spec: spec.as_ref(),
                has_all_failed,
            };
            Ok(writer.commit(replaces.as_ref(), |_| Ok(new))?)
        };
        if let Err(failure) = download(app, name, write).await {
            output.abandon();
            if has_all_failed {
                remove_fetched(app, client, name).await;
                return Err(failure.hint(format!("`vivat job failures {}` says why", job.job_id)));
            }
            keep_result(app, client, job.job_id).await;
            app.note(&format!(
                "the result of {} stays in {}",
                job.job_id, job.output
            ));
            return Err(failure);
        }
        if let Some(files) = output.undeleted() {
            app.note(&undeleted_files(files).text);
        }
        if !self.keeps_dataset {
            remove_fetched(app, client, name).await;
        }
        Ok(())
    }
}

/// Waits for a job whose result this command will fetch. If the command is killed, the cluster
/// removes the result after some days. If it stops waiting by itself, the result stays.
pub async fn until_fetched(
    app: &App,
    client: &LeaderClient,
    job: JobId,
    waiting: impl Future<Output = Result<JobView, Failure>>,
) -> Result<JobView, Failure> {
    mark_temporary(client, job).await;
    let ended = waiting.await;
    if ended.is_err() {
        keep_result(app, client, job).await;
    }
    ended
}

/// Lets the cluster remove a result that nobody fetches.
pub async fn mark_temporary(client: &LeaderClient, job: JobId) {
    if let Err(error) = client.mark_result(job, true).await {
        tracing::debug!(%job, error = %error, "the result was not marked");
    }
}

/// Lets a result stay that this command will not fetch, or says that it may not.
async fn keep_result(app: &App, client: &LeaderClient, job: JobId) {
    // Ctrl-C and `--timeout` must not wait long for a leader.
    let kept = tokio::time::timeout(KEEP_TIMEOUT, client.mark_result(job, false)).await;
    if !matches!(kept, Ok(Ok(()))) {
        app.note(&format!(
            "the cluster removes the result three days after the job's end; \
             `vivat data get {job} DEST` fetches it"
        ));
    }
}

/// Removes a result from the cluster. The user has it by now, so a failure is only a remark.
pub async fn remove_fetched(app: &App, client: &LeaderClient, name: &str) {
    if let Err(failure) = uploads::remove(client, name).await {
        app.note(&format!(
            "`{name}` was not removed; `vivat data rm {name}` removes it: {}",
            failure.message
        ));
    }
}

async fn spec_and_layout(
    client: &LeaderClient,
    job: &JobView,
) -> Result<(Option<JobSpec>, Layout), Failure> {
    let (_, spec) = client.get_submitted_job(job.job_id).await?;
    let layout = spec
        .as_ref()
        .map_or(Layout::Parts(String::new()), Layout::from_spec);
    Ok((spec, layout))
}

/// Returns what the manifest will say of the job's inputs.
async fn records(
    client: &LeaderClient,
    job: &JobView,
    layout: &Layout,
) -> Result<Journal, Failure> {
    if *layout == Layout::Files {
        let (dataset, _) = client
            .get_dataset(job.output.trim_start_matches(SCHEME))
            .await?;
        let manifest = vivat_files::datasets::manifest(client, dataset.id).await?;
        return Ok(Journal::decode(&manifest));
    }
    let failed = (0..).zip(failed_inputs::list(client, job).await?);
    Ok(Journal {
        inputs: failed
            .map(|(number, failure)| Record::from_failure(number, failure))
            .collect(),
        ..Journal::default()
    })
}

fn stage_parts(output: &Output, download: Download) -> Result<Vec<CommittedPart>, Failure> {
    let failed = |error: io::Error| output.cause(&error);
    let (mut parts, mut partition) = (Vec::new(), 0);
    let mut open: Option<(Box<dyn StagedFile>, u64)> = None;
    download.read(|file, bytes| {
        let (mut part, left) = match open.take() {
            Some(open) => open,
            None => (
                output.create_part(Part::first_attempt(partition))?,
                file.bytes,
            ),
        };
        part.write_all(bytes).map_err(failed)?;
        if left > bytes.len() as u64 {
            open = Some((part, left - bytes.len() as u64));
            return Ok(());
        }
        part.finish().map_err(failed)?;
        parts.push(first_attempt(file.bytes, file.crc32c));
        partition += 1;
        Ok(())
    })?;
    Ok(parts)
}

/// Returns the attempt under whose name this process stages files.
fn own_attempt(job: JobId) -> AttemptId {
    let task = TaskId {
        round: RoundId {
            job,
            step: 0,
            round: 0,
        },
        kind: TaskKind::Commit,
        index: 0,
    };
    AttemptId { task, number: 1 }
}

/// Stages the files of a result in partitions. Each part of the dataset has those of one task.
fn stage_table(output: &Output, job: JobId, download: Download) -> Result<AcceptedTask, Failure> {
    let attempt = own_attempt(job);
    let mut files = output.table_files(attempt);
    download.read(|_, bytes| {
        let written = files.write_all(bytes);
        written.map_err(|error| output.cause(&error).into())
    })?;
    let (_, bytes) = files.finish()?;
    Ok(AcceptedTask { attempt, bytes })
}

/// Stages the files of a dataset, which has them in the order of its records.
fn stage_files(
    output: &Output,
    job: JobId,
    download: Download,
    journal: &mut Journal,
) -> Result<(), Failure> {
    let failed = |error: io::Error| Failure::from(output.cause(&error));
    let mut pending = PendingFiles::new(output.clone(), own_attempt(job));
    let mut current = String::new();
    let mut modes = Vec::from_iter(journal.files().map(|file| file.mode)).into_iter();
    download.read(|file, bytes| {
        if file.name != current {
            current.clone_from(&file.name);
            pending.begin(current.clone()).map_err(failed)?;
            if let Some(mode) = modes.next().flatten() {
                pending.set_mode(mode);
            }
        }
        pending.write_all(bytes).map_err(failed)
    })?;
    let staged = pending.keep().map_err(failed)?;
    if !staged
        .iter()
        .map(|file| &file.name)
        .eq(journal.files().map(|file| &file.name))
    {
        return Err(Failure::failed(format!(
            "the result of {job} differs from its manifest"
        )));
    }
    for (file, staged) in journal.files_mut().zip(staged) {
        *file = staged;
    }
    pending.write_journal(journal).map_err(failed)
}
