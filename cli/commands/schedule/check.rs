//! Checks that a job can run again and again, with no client.

use std::collections::BTreeSet;
use std::path::Path;

use vivat_client::{LeaderClient, host};
use vivat_view::details::Remark;
use vivat_view::failure::{Failure, exit};
use vivat_view::query;

use crate::app::App;
use crate::args::placeholders::Placeholders;
use crate::args::{FlagSources, Rank};
use crate::commands::job::plan;
use crate::draft::paths::Location;
use crate::draft::{Draft, piped};
use crate::submission::transfer::{Attendance, Transfer};

/// The parameter of `each` whose change makes all results outdated.
const VERSION: &str = "version";
/// Flags that say where the command goes or what it prints, and nothing about the job.
const GLOBAL_FLAGS: [&str; 5] = ["cluster", "context", "identity", "config", "print"];

/// Refuses the commands that need a client.
pub fn command(line: &[String]) -> Result<(), Failure> {
    let first = line.first().map_or("", String::as_str);
    let is_script = Path::new(first)
        .extension()
        .is_some_and(|suffix| suffix == "py");
    match first {
        "sql" | "each" | "submit" => Ok(()),
        "run" => Err(
            Failure::usage("`run` waits for its job, and a schedule has no client")
                .hint("write `submit` in its place, with --output DEST"),
        ),
        _ if first == "mrjob" || first.starts_with("python") || is_script => Err(Failure::usage(
            "a Python script submits its jobs itself, and a schedule has no client to run it",
        )
        .hint(
            "let workers run it for each file: -- each INPUT --output DEST --reuse -- python3 \
             SCRIPT {} {out}; or start it from cron or Airflow, with a key",
        )),
        _ => Err(other_command()),
    }
}

/// Returns the failure for a line that is no job.
pub fn other_command() -> Failure {
    Failure::usage("the job after `--` must begin with sql, each or submit")
        .hint("for a program or a job file: -- submit JOB.toml")
}

/// Refuses the flags that would have no effect in the job's line.
pub fn flags(given: &FlagSources<'_>) -> Result<(), Failure> {
    let is_typed = |flag: &str| given.rank(flag) == Some(Rank::Typed);
    if let Some(flag) = GLOBAL_FLAGS.into_iter().find(|flag| is_typed(flag)) {
        return Err(Failure::usage(format!("--{flag} is no part of the job"))
            .hint("put it before the `--`"));
    }
    if is_typed("timeout") {
        return Err(
            Failure::usage("--timeout ends a client's wait, and a schedule has none")
                .hint("--job-timeout fails a run that takes too long"),
        );
    }
    Ok(())
}

/// Checks a drafted job against the cluster.
pub struct Checker<'a> {
    pub app: &'a App,
    pub client: &'a LeaderClient,
    pub placeholders: &'a Placeholders,
    /// Another schedule runs first, and may write the inputs.
    pub follows: bool,
}

impl Checker<'_> {
    /// Checks the job, and returns the local paths that workers open at each run.
    ///
    /// # Errors
    ///
    /// Exit 2 if the job needs a client, and those of `job plan`.
    pub async fn check(&self, draft: &mut Draft) -> Result<Vec<String>, Failure> {
        if draft.key.is_some() {
            return Err(
                Failure::usage("a schedule takes no --key: it runs each due time once")
                    .hint("leave it out"),
            );
        }
        let mut sample = draft.clone();
        sample
            .inputs
            .retain(|place| !piped::is_piped(Path::new(&place.path)));
        sample
            .side_files
            .retain(|(_, place)| self.placeholders.are_in(&place.path));
        let in_place: Vec<String> = sample
            .files_of_this_host()
            .map(|path| path.to_string_lossy().into_owned())
            .collect();
        self.check_reach(&sample.sample(self.placeholders)).await?;

        self.check_inputs(draft).await?;
        self.check_output(draft).await?;
        self.note_fixed_versions(draft);
        self.note_names(draft);
        self.unbind(draft, &in_place).await?;
        Ok(in_place)
    }

    fn remark(&self, kind: &'static str, text: &str) {
        let text = self.placeholders.unmask(text);
        self.app.note_own(Remark { kind, text });
    }

    /// Refuses local files that a client would upload or fetch.
    async fn check_reach(&self, sample: &Draft) -> Result<(), Failure> {
        let files: Vec<&Path> = sample.files_of_this_host().collect();
        let transfer = Transfer::choose(self.client, sample, &files, Attendance::Detaches).await?;
        let Some(first) = files.first().filter(|_| transfer != Transfer::Nothing) else {
            return Ok(());
        };
        Err(Failure::usage(format!(
            "the workers cannot open all paths of this machine, like {}, and a schedule has no \
             client to upload or fetch them",
            first.display()
        ))
        .hint(
            "write file:///PATH if every worker sees it and has it in --files, or use an object \
             store. Or store an input with `vivat data put NAME FILE`, and read and write \
             vivat://NAME",
        ))
    }

    /// Lists the inputs. One that may arrive before the first run need not exist.
    async fn check_inputs(&self, draft: &Draft) -> Result<(), Failure> {
        let is_load = draft
            .table_output()
            .is_some_and(|table| table.only_new.is_some());
        let (later, present): (Vec<_>, Vec<_>) = draft.inputs.iter().cloned().partition(|input| {
            self.follows
                || is_load
                || self.placeholders.are_in(&input.path)
                || draft.output.as_ref() == Some(input)
                // This machine need not have the workers' mounts.
                || input.display.starts_with("file://")
        });
        self.list(draft, present).await.map_err(|mut failure| {
            if failure.exit == exit::NOT_FOUND {
                failure.hint += "; a file that arrives later can be named as file:///PATH";
            }
            failure
        })?;
        match self.list(draft, later).await {
            Err(failure) if failure.exit == exit::NOT_FOUND && draft.has_detected_format() => {
                Err(failure.hint("name its format, like --format csv; a Delta table is parquet"))
            }
            Err(failure) if failure.exit == exit::NOT_FOUND => {
                let text = format!("{}; each run looks for its inputs again", failure.message);
                self.remark("missing-input", &text);
                Ok(())
            }
            listed => listed,
        }
    }

    async fn list(&self, draft: &Draft, inputs: Vec<Location>) -> Result<(), Failure> {
        if inputs.is_empty() {
            return Ok(());
        }
        let mut draft = draft.clone();
        draft.inputs = inputs;
        plan::check_inputs(self.client, &draft.sample(self.placeholders)).await
    }

    /// Warns of an output that the first or the second run cannot write.
    async fn check_output(&self, draft: &Draft) -> Result<(), Failure> {
        let Some(output) = &draft.output else {
            self.remark(
                "unnamed-output",
                "each run leaves a dataset that is named after its job",
            );
            return Ok(());
        };
        if !self.placeholders.repeats(&output.path) {
            return Ok(());
        }
        let changes_table = draft
            .table_output()
            .is_some_and(|table| table.appends || table.rewrites() || table.operation.is_some());
        let place = &output.display;
        if !(changes_table || draft.overwrites() || draft.reuses()) {
            let text = format!(
                "a run fails once {place} exists: add --overwrite, or put {{due:%Y%m%d-%H%M}} into \
                 its name"
            );
            self.remark("output-exists", &text);
        } else if let Some(refusal) =
            plan::output_refusal(self.client, &draft.sample(self.placeholders)).await?
        {
            self.remark("output-exists", &format!("{place}: {refusal}"));
        }
        Ok(())
    }

    /// Warns of names that will not follow the files or the time, as the user may expect.
    fn note_names(&self, draft: &Draft) {
        for place in draft.inputs.iter().chain(&draft.output) {
            let path = place.path.replace("${", "");
            if path.contains("{due") || path.contains("{previous") {
                let text = format!(
                    "the braces of {} stay as they are; a placeholder looks like {{due:%Y-%m-%d}}",
                    place.display
                );
                self.remark("no-placeholder", &text);
            }
        }
        let files = draft
            .inputs
            .iter()
            .filter(|input| Path::new(&input.path).is_file());
        if !query::reads_input(&draft.steps) && files.count() > 1 {
            let text = "each run reads these very files; for new ones, put a pattern in quotes";
            self.remark("fixed-inputs", text);
        }
    }

    /// Says so if the draft has noted versions of files for `--reuse`. No run can note them again.
    fn note_fixed_versions(&self, draft: &Draft) {
        let mut steps = draft.steps.iter().zip(&draft.typed.steps);
        if draft.reuses()
            && steps
                .any(|(step, typed)| step.parameters.get(VERSION) != typed.parameters.get(VERSION))
        {
            let text = "--reuse will not notice a change of the files that the command names by \
                        their paths: put the schedule again after one";
            self.remark("fixed-versions", text);
        }
    }

    /// Lets the local paths outlive a restart of this machine, which changes its identity. That is
    /// right only if all workers see them.
    async fn unbind(&self, draft: &mut Draft, in_place: &[String]) -> Result<(), Failure> {
        let Some(first) = in_place.first() else {
            return Ok(());
        };
        let (nodes, host) = (self.client.list_workers().await?, host::identity());
        if !nodes.is_empty() && nodes.iter().all(|node| node.host != host) {
            return Err(
                Failure::usage(format!("no worker of this machine can open {first}"))
                    .hint("start one, or write file:///PATH if every worker sees it"),
            );
        }
        if nodes
            .iter()
            .any(|node| node.worker.state.is_connected() && node.host != host)
        {
            let text = format!(
                "only workers of this machine open {first}, and only until it restarts: then put \
                 the schedule again. Write file://{first} if every worker sees it"
            );
            self.remark("local-paths", &text);
            return Ok(());
        }

        let in_place: BTreeSet<&String> = in_place.iter().collect();
        for place in draft.places_mut() {
            place.everyone |= in_place.contains(&place.path);
        }
        let text = format!("any worker that joins later must also see local paths like {first}");
        self.remark("local-paths", &text);
        Ok(())
    }
}
