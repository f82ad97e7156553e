//! Runs a drafted job to its end, on a cluster or inside this process, and prints its result.

use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};

use vivat_client::{LeaderClient, Submitted, host};
use vivat_shared::dataset::SCHEME;
use vivat_shared::ids::JobId;
use vivat_shared::job::JobSpec;
use vivat_shared::view::JobView;
use vivat_view::failed_inputs::{self, InputCounts};
use vivat_view::failure::{Failure, exit};
use vivat_view::hints::check_success;
use vivat_view::quantity::TimeSpan;

use super::embedded::Embedded;
use super::fetch::{self, Fetch};
use super::first_worker::choose_transfer;
use super::reupload::Reupload;
use super::submit::{submit_draft, upload_and_submit};
use super::transfer::{Attendance, Transfer};
use super::{fit, remarks, repeat};
use crate::app::ended_job::{rounds_table, summary};
use crate::app::follow::{Ended, end_of, follow};
use crate::app::page_server::{PageServer, serve_in_background};
use crate::app::progress::Progress;
use crate::app::{App, logs};
use crate::args::ProgressChoice;
use crate::datasets;
use crate::draft::paths::{Location, LocationKind};
use crate::draft::{Draft, local_output};
use crate::process::signals::Interrupt;
use crate::results::{parts, table_file};

/// Reports the end of a job, and returns a failure if it did not succeed.
pub type OnEnd<'a> = dyn Fn(&JobView) -> Result<(), Failure> + 'a;

/// Runs a drafted job. `ended` reports its end, and returns a failure if it did not succeed.
/// The draft must have been through [`repeat::look_up`].
///
/// # Errors
///
/// What the cluster refuses, and the failures of `ended`.
pub async fn run_draft(
    app: &App,
    draft: Draft,
    timeout: Option<TimeSpan>,
    ended: &OnEnd<'_>,
) -> Result<(), Failure> {
    run_watched(app, draft, timeout, ended, false).await
}

/// Like [`run_draft`]. With `ui`, the job can be watched in a browser, also after its end.
///
/// # Errors
///
/// What the cluster refuses, and the failures of `ended`.
pub async fn run_watched(
    app: &App,
    mut draft: Draft,
    timeout: Option<TimeSpan>,
    ended: &OnEnd<'_>,
    ui: bool,
) -> Result<(), Failure> {
    if app.cluster.is_none() {
        prepare_embedded(app, &mut draft)?;
    }
    if let Some(record) = draft.earlier.filter(|record| record.is_forgotten) {
        return repeat::end_forgotten(app, &draft, record).await;
    }
    remarks::note_early(app, &mut draft);
    fit::note_missing_secrets(app, &draft.secrets.names).await?;
    // From here on this process handles the signals, to clean up what it starts.
    let mut interrupt = Interrupt::new()?;
    if app.cluster.is_some() {
        let client = app.client()?;
        // If no output is named, the result goes to the directory for temporary files.
        let scratch = std::env::temp_dir();
        let result = draft.output.is_none().then_some(scratch.as_path());
        let files: Vec<&Path> = draft.files_of_this_host().chain(result).collect();
        let choosing = choose_transfer(app, &client, &draft, &files, Attendance::Prints, timeout);
        let (transfer, time_left) = tokio::select! {
            chosen = choosing => chosen?,
            () = interrupt.wait() => return Err(interrupted("the job")),
        };
        let run = Run {
            app,
            client: &client,
            embedded: None,
            timeout,
            time_left,
            ended,
        };
        let page = page(app, &client, ui).await?;
        let transfer = repeat::transfer(&draft, transfer);
        let result = if transfer == Transfer::Nothing && !draft.has_temporary_side_file() {
            run.run(&draft, &mut interrupt).await
        } else {
            run.run_copying(&mut draft, transfer, &mut interrupt).await
        };
        keep(app, page, &mut interrupt).await;
        return result;
    }
    let embedded = tokio::select! {
        started = Embedded::start(&draft) => started?,
        () = interrupt.wait() => return Err(interrupted("the start")),
    };
    let run = Run {
        app,
        client: embedded.client(),
        embedded: Some(embedded.directory()),
        timeout,
        time_left: timeout,
        ended,
    };
    let result = match page(app, embedded.client(), ui).await {
        Ok(page) => {
            let result = run.run(&draft, &mut interrupt).await;
            keep(app, page, &mut interrupt).await;
            result
        }
        Err(failure) => Err(failure),
    };
    embedded.stop().await;
    // After Ctrl-C or a timeout, the last lines are still queued.
    logs::finish_echo(app);
    result
}

/// Serves the pages if they are wanted.
async fn page(app: &App, client: &LeaderClient, ui: bool) -> Result<Option<PageServer>, Failure> {
    if !ui {
        return Ok(None);
    }
    Ok(Some(serve_in_background(app, client).await?))
}

/// Keeps serving the pages until Ctrl-C, if standard error is a terminal.
async fn keep(app: &App, page: Option<PageServer>, interrupt: &mut Interrupt) {
    if page.is_some() && io::stderr().is_terminal() {
        app.note("the page stays until Ctrl-C");
        interrupt.wait().await;
    }
}

/// Fits a job to a cluster inside this process, and says which flags have no effect there.
fn prepare_embedded(app: &App, draft: &mut Draft) -> Result<(), Failure> {
    const REASON: &str = "the cluster inside this process ends with the command";
    check_embedded(draft)?;
    repeat::without_cluster(draft)?;
    draft.details.add(&logs::start_echo(app));
    if draft.notifies() {
        app.note(&format!("no notification is sent: {REASON}"));
    }
    Ok(())
}

/// Refuses datasets. A cluster inside this process starts empty, and its data ends with it.
fn check_embedded(draft: &Draft) -> Result<(), Failure> {
    let mut places = draft.inputs.iter().chain(&draft.output);
    match places.find(|place| place.kind == LocationKind::Dataset) {
        Some(place) => Err(Failure::usage(format!(
            "`{}` is a dataset of a cluster, but no cluster is named",
            place.display
        ))
        .hint("name the cluster: --cluster HOST:PORT, or VIVAT_CLUSTER")),
        None => Ok(()),
    }
}

/// Returns true if the result is a model, which only programs can read, and would go to a terminal.
fn shows_rounds(draft: &Draft) -> bool {
    let last = draft.steps.last();
    let is_model = last.is_some_and(|step| vivat_programs::writes_a_model(&step.program));
    is_model && io::stdout().is_terminal()
}

/// One job on one cluster.
struct Run<'a> {
    app: &'a App,
    client: &'a LeaderClient,
    /// The directory of the cluster if it ends with this process.
    embedded: Option<&'a Path>,
    timeout: Option<TimeSpan>,
    /// What the wait for the first worker has left of `timeout`.
    time_left: Option<TimeSpan>,
    ended: &'a OnEnd<'a>,
}

impl Run<'_> {
    async fn run(&self, draft: &Draft, interrupt: &mut Interrupt) -> Result<(), Failure> {
        let scratch = match (&draft.output, self.embedded) {
            (Some(_), _) => None,
            (None, Some(directory)) => Some(table_file::scratch_in(directory)?),
            (None, None) => Some(table_file::job_scratch(self.app)?),
        };
        let output = match (&draft.output, &scratch) {
            (Some(output), _) => output.clone(),
            (None, Some(scratch)) => local_output(scratch.path().join("result"))?,
            (None, None) => return Err(Failure::failed("there is no place for the output")),
        };
        let result = self.run_into(draft, output, interrupt).await;
        if let (Err(failure), Some(scratch)) = (&result, scratch) {
            // The job may still be running and write there, so the directory is kept.
            let lives = [exit::TIMEOUT, exit::TEMPORARY].contains(&failure.exit);
            if lives && self.embedded.is_none() {
                let kept = scratch.keep().join("result");
                self.app
                    .note(&format!("its result will be in {}", kept.display()));
            }
        }
        result
    }

    /// Uploads local files if `transfer` says so, and fetches the result at the end. `data put` and
    /// `data get` handle Ctrl-C themselves.
    async fn run_copying(
        &self,
        draft: &mut Draft,
        transfer: Transfer,
        interrupt: &mut Interrupt,
    ) -> Result<(), Failure> {
        let (mut job, fetched) = self.upload_and_follow(draft, transfer, interrupt).await?;
        if let Some(fetch) = &fetched {
            fetch.add_details(self.client, &mut job).await;
        }
        self.print_json(draft, &job).await?;
        self.check_end(draft, &job).await?;
        self.app.note(&summary(&job));
        match (&draft.output, fetched) {
            (_, Some(fetch)) => {
                fetch.run(self.app, self.client, &job).await?;
                self.tell_place(draft, &fetch.place.display);
            }
            (Some(place), None) if draft.earlier.is_some() && repeat::is_removed(draft) => {
                crate::process::terminal::note(&format!(
                    "{} no longer exists; another --key writes it again",
                    place.display
                ));
            }
            (Some(place), None) => self.tell_place(draft, &place.display),
            (None, None) => {
                let name = job.output.trim_start_matches(SCHEME);
                if shows_rounds(draft) {
                    self.show_rounds(&job)?;
                } else if !self.app.print.is_json() {
                    if draft.earlier.is_some()
                        && !repeat::has_result(self.client, job.job_id).await?
                    {
                        return Err(repeat::result_gone(job.job_id));
                    }
                    datasets::cat(self.app, name).await?;
                }
                if !repeat::keeps_result(draft) {
                    fetch::remove_fetched(self.app, self.client, name).await;
                }
            }
        }
        self.check_inputs(draft, &job).await
    }

    /// Uploads the files and waits for the job's end, and does both again if the upload is lost.
    async fn upload_and_follow(
        &self,
        draft: &mut Draft,
        transfer: Transfer,
        interrupt: &mut Interrupt,
    ) -> Result<(JobView, Option<Fetch>), Failure> {
        let Self { app, client, .. } = *self;
        let mut reupload = Reupload::new(draft);
        loop {
            let (submitted, fetched) =
                upload_and_submit(app, client, draft, transfer, true).await?;
            reupload.remove_obsolete(client).await;
            repeat::note_if_known(app, submitted);
            let time_left = reupload.time_left(self.time_left);
            let following = self.follow(submitted.job, time_left, interrupt);
            // If `submit` has used the key first, its dataset must stay.
            let job = if submitted.created && repeat::keeps_result(draft) {
                fetch::mark_temporary(client, submitted.job).await;
                following.await?
            } else if submitted.created && (fetched.is_some() || draft.output.is_none()) {
                fetch::until_fetched(app, client, submitted.job, following).await?
            } else {
                following.await?
            };
            match reupload.next_draft(app, client, draft, &job).await {
                Some(next) => *draft = next,
                None => return Ok((job, fetched)),
            }
        }
    }

    /// Like [`Self::upload_and_follow`], for a job whose files stay in place. A long list of their
    /// names is still an upload.
    async fn submit_and_follow(
        &self,
        draft: &Draft,
        spec: &JobSpec,
        interrupt: &mut Interrupt,
    ) -> Result<(Submitted, JobView), Failure> {
        let mut reupload = Reupload::new(draft);
        let mut repeated = None;
        loop {
            let draft = repeated.as_ref().unwrap_or(draft);
            let submitted = tokio::select! {
                submitted = submit_draft(self.client, draft, spec) => submitted?,
                () = interrupt.wait() => return Err(self.interrupted_early()),
            };
            let time_left = reupload.time_left(self.time_left);
            let job = self.follow(submitted.job, time_left, interrupt).await?;
            repeated = reupload
                .next_draft(self.app, self.client, draft, &job)
                .await;
            if repeated.is_none() {
                return Ok((submitted, job));
            }
        }
    }

    /// Prints the job if JSON is wanted. It names no place that is deleted when this command ends.
    async fn print_json(&self, draft: &Draft, job: &JobView) -> Result<(), Failure> {
        if !self.app.print.is_json() {
            return Ok(());
        }
        let mut job = job.clone();
        if draft.output.is_none() || draft.is_interim {
            let file = draft.final_file.as_ref();
            job.output = file.map(|file| file.display.clone()).unwrap_or_default();
            job.output_path = file.map(|file| file.path.clone()).unwrap_or_default();
        }
        // Programs read failures and progress from standard error, and expect only JSON beside
        // them.
        let is_whole = check_success(&job).is_ok() && InputCounts::new(&job).failed == 0;
        if job.output.is_empty()
            && is_whole
            && !self.app.quiet
            && self.app.progress != ProgressChoice::Json
        {
            crate::process::terminal::note(
                "the result was not kept: -o json prints the job. Add --output DEST",
            );
        }
        self.app.job_json(self.client, &job).await
    }

    /// Returns a failure if the job has no result. Its failed inputs may be the reason.
    async fn check_end(&self, draft: &Draft, job: &JobView) -> Result<(), Failure> {
        let ended = match (self.ended)(job) {
            Err(_) if InputCounts::new(job).failed > 0 => self.check_inputs(draft, job).await,
            ended => ended,
        };
        ended.map_err(|failure| repeat::with_retry_hint(failure, draft, job))?;
        failed_inputs::check_printed(job)
    }

    async fn check_inputs(&self, draft: &Draft, job: &JobView) -> Result<(), Failure> {
        if self.embedded.is_none() {
            return failed_inputs::check(self.client, job).await;
        }
        let stays = draft.output.is_some() && !draft.is_interim;
        let others =
            stays.then(|| format!("{}/_manifest.json lists them with their logs", job.output));
        failed_inputs::check_with(self.client, job, others).await
    }

    async fn run_into(
        &self,
        draft: &Draft,
        output: Location,
        interrupt: &mut Interrupt,
    ) -> Result<(), Failure> {
        let host = host::identity();
        let spec = draft.spec(output.output(&host), &host)?;
        let (submitted, job) = self.submit_and_follow(draft, &spec, interrupt).await?;
        self.print_json(draft, &job).await?;
        self.check_end(draft, &job).await?;
        // The summary goes first: what follows may be long, or end at a closed pipe.
        self.app.note(&summary(&job));
        if draft.output.is_some() {
            self.tell_place(draft, &job.output);
        } else if shows_rounds(draft) {
            self.show_rounds(&job)?;
        } else if !self.app.print.is_json()
            && let Some(path) = spec.output.path()
        {
            // If the key was used before, this is an earlier job, with its own output.
            let place = if submitted.created {
                path
            } else {
                &job.output_path
            };
            print_result(PathBuf::from(place), interrupt).await?;
        }
        self.check_inputs(draft, &job).await
    }

    /// Prints where the result is, unless that place is temporary.
    fn tell_place(&self, draft: &Draft, place: &str) {
        if !draft.is_interim {
            self.app.note(&format!("its result is in {place}"));
        }
    }

    /// Prints the metrics of the rounds instead of the model, which people cannot read.
    fn show_rounds(&self, job: &JobView) -> Result<(), Failure> {
        if !self.app.print.is_json() {
            rounds_table(self.app, job)?;
            self.app
                .note("the model was not kept; to keep it, add --output DEST or > FILE");
        }
        Ok(())
    }

    /// Returns the failure for Ctrl-C before the submission was answered.
    fn interrupted_early(&self) -> Failure {
        let failure = interrupted("the submission");
        if self.embedded.is_some() {
            failure
        } else {
            failure.hint("the job may have been submitted anyway: `vivat job list`")
        }
    }

    /// Waits for the job's end. Ctrl-C cancels the job, because it runs in the foreground.
    async fn follow(
        &self,
        job: JobId,
        time_left: Option<TimeSpan>,
        interrupt: &mut Interrupt,
    ) -> Result<JobView, Failure> {
        let progress = Progress::new(self.app);
        match follow(self.app, self.client, job, time_left, progress, interrupt).await? {
            Ended::Final(view) => Ok(*view),
            Ended::Interrupted if self.embedded.is_some() => Err(interrupted("the job")),
            Ended::Interrupted => {
                self.app.note(&format!("cancelling {job}"));
                tokio::select! {
                    cancelled = self.client.cancel_job(job) => cancelled?,
                    // A second signal ends the command at once.
                    () = interrupt.wait() => {
                        let message = format!("interrupted before {job} was cancelled");
                        return Err(Failure::interrupted(message)
                            .hint(format!("it may still be running: `vivat job cancel {job}`")));
                    }
                }
                Err(interrupted(&job.to_string()))
            }
            Ended::TimedOut if self.embedded.is_some() => Err(Failure::timeout(format!(
                "{job} has not ended within {}",
                self.timeout.unwrap_or_default()
            ))
            .hint("it ended with the cluster inside this process; with --cluster it would go on")),
            Ended::TimedOut => end_of(job, self.timeout, Ended::TimedOut),
        }
    }
}

/// Prints on a thread of its own, so that Ctrl-C works even if the reader is slow.
async fn print_result(place: PathBuf, interrupt: &mut Interrupt) -> Result<(), Failure> {
    let printing = tokio::task::spawn_blocking(move || parts::print_parts(&place));
    tokio::select! {
        printed = printing => printed.unwrap_or_else(|_| Err(Failure::failed("printing failed"))),
        () = interrupt.wait() => Err(interrupted("printing")),
    }
}

fn interrupted(what: &str) -> Failure {
    Failure::interrupted(format!("interrupted: {what} was cancelled"))
}
