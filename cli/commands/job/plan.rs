//! `vivat job plan`: shows what a job would do. It sends and writes nothing.

use std::fmt::Write as _;
use std::path::Path;

use serde_json::{Value, json};
use vivat_client::data::DatasetView;
use vivat_client::{ClientError, LeaderClient, host};
use vivat_shared::cause::FailureCause;
use vivat_shared::dataset::SCHEME;
use vivat_shared::job::{JobSpec, OutputLocation, StepInput};
use vivat_shared::shown::shown;
use vivat_shared::task_settings::{self, REUSE, is_map_only};
use vivat_worker::{Cutting, InputPreview, Preview, Sharing, ExistingOutput, UrlFile, preview, existing_output};

use super::plan_reuse::Reuse;
use super::plan_workers::Workers;
use crate::app::App;
use crate::args::job::PlanArgs;
use crate::args::{FlagSources, Print};
use crate::embedded;
use crate::failure::{Failure, exit};
use crate::paths;
use crate::quantity::{ByteSize, counted};
use crate::query;
use crate::reading::reading_of;
use crate::spec::{Draft, sharing};
use crate::worker_names::label_of;

/// How many inputs are listed one by one: a shell may have expanded a glob to thousands.
const INPUTS_TOLD_MAX: usize = 64;

/// Prints the plan.
pub async fn plan(app: &App, mut args: PlanArgs, given: &FlagSources<'_>) -> Result<(), Failure> {
    crate::commands::each::take_command(&mut args)?;
    let draft = Draft::new(args.what, &args.job, given, &paths::current_dir()?)?;
    let client = match &app.cluster {
        Some(_) => Some(app.client()?),
        None => None,
    };
    let host = host::identity();
    let output = draft.output.clone().map(|place| place.output(&host));
    let spec = draft.spec(
        output.unwrap_or(OutputLocation::Dataset { name: None }),
        &host,
    )?;
    let (workers, slots) = match &client {
        Some(client) => {
            let workers = Workers::fetch(client, &draft).await?;
            let slots = workers.slots();
            (workers, slots)
        }
        None => (Workers::default(), embedded::slots()),
    };
    let inputs = inputs(&spec, client.as_ref(), slots).await?;
    let action = match &draft.output {
        Some(_) => action(&spec, client.as_ref()).await?,
        None => OutputAction::Unnamed,
    };
    let found = Plan {
        reuse: Reuse::find(&draft, &spec, client.as_ref(), workers.needs_upload).await?,
        spec,
        inputs,
        workers,
        embedded: client.is_none(),
        action,
    };
    match app.print {
        Print::Json | Print::Ndjson => app.json(&found.form()),
        Print::Name => app.data(&format!("{}\n", found.spec.name)),
        Print::Table | Print::Wide => app.data(&found.text()),
    }
}

async fn inputs(
    spec: &JobSpec,
    client: Option<&LeaderClient>,
    slots: u32,
) -> Result<InputPreview, Failure> {
    let multiline = spec
        .steps
        .first()
        .and_then(|it| it.parameters.get("multiline"));
    let first = spec.steps.first().map(|step| step.parameters.clone());
    let cutting = Cutting {
        format: spec.format,
        table: reading_of(&mut first.unwrap_or_default())?.table,
        split_bytes: spec.split_bytes,
        multiline: multiline.is_none_or(|value| value != "false"),
        sharing: match spec.steps.first() {
            Some(step) if spec.skipped_max == 0 => sharing(step, spec.format, slots),
            Some(_) | None => Sharing::Nothing,
        },
    };
    let found = preview(&spec.inputs, cutting, client).await;
    let mut found = found.map_err(|cause| Failure::from(&cause))?;
    // A query has no maps.
    if query::has_no_maps(&spec.steps) {
        let all = found.patterns.iter_mut().chain([&mut found.sum]);
        all.for_each(|preview| preview.splits = 0);
    }
    Ok(found)
}

/// What happens to something that already exists at the output's place.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum OutputAction {
    /// No output is named.
    Unnamed,
    /// Nothing is there.
    Created,
    /// The existing output is replaced. It has this many files and bytes.
    Replaced { files: u64, bytes: u64 },
    /// The existing files stay, and the job would fail.
    Refused { by_overwrite: bool },
}

impl OutputAction {
    fn word(self) -> &'static str {
        match self {
            Self::Unnamed => "none",
            Self::Created => "created",
            Self::Replaced { .. } => "replaced",
            Self::Refused { .. } => "refused",
        }
    }

    fn text(self) -> String {
        match self {
            Self::Unnamed => "printed by `run`, kept as a dataset by `submit`".to_owned(),
            Self::Created => "nothing is there".to_owned(),
            Self::Replaced { files, bytes } => {
                format!("replaces what is there: {files} files, {}", ByteSize(bytes))
            }
            Self::Refused {
                by_overwrite: false,
            } => "something is there: the job would fail; --overwrite replaces a job's output"
                .to_owned(),
            Self::Refused { by_overwrite: true } => {
                "the existing files are not a complete job output: the job would fail".to_owned()
            }
        }
    }
}

async fn action(spec: &JobSpec, client: Option<&LeaderClient>) -> Result<OutputAction, Failure> {
    let there = match (&spec.output, client) {
        (OutputLocation::Directory { path, .. }, _) => match existing_output(Path::new(path)) {
            ExistingOutput::Free => None,
            ExistingOutput::Output => Some(size_of(Path::new(path))),
            ExistingOutput::Other => {
                let by_overwrite = spec.overwrite;
                return Ok(OutputAction::Refused { by_overwrite });
            }
        },
        (OutputLocation::Dataset { name: Some(name) }, Some(client)) => dataset(client, name)
            .await?
            .map(|view| (view.files, view.bytes)),
        (OutputLocation::Dataset { .. }, _) => None,
        (OutputLocation::Objects { url }, _) => objects(url).await?,
    };
    Ok(match there {
        None => OutputAction::Created,
        Some((files, bytes)) if spec.overwrite => OutputAction::Replaced { files, bytes },
        Some(_) => OutputAction::Refused {
            by_overwrite: false,
        },
    })
}

async fn dataset(client: &LeaderClient, name: &str) -> Result<Option<DatasetView>, ClientError> {
    let all = client.list_datasets().await?;
    Ok(all
        .into_iter()
        .find(|view| view.name == name && view.sealed))
}

async fn objects(url: &str) -> Result<Option<(u64, u64)>, Failure> {
    let below = format!("{}/", url.trim_end_matches('/'));
    let listed = tokio::task::spawn_blocking(move || UrlFile::list(&below)).await;
    match listed.map_err(|_| Failure::failed("listing the output panicked"))? {
        Ok(files) => {
            let bytes = files.iter().map(UrlFile::bytes).sum();
            Ok(Some((files.len() as u64, bytes)))
        }
        Err(FailureCause::InputNotFound { .. }) => Ok(None),
        Err(cause) => Err(Failure::new(
            "output-unreachable",
            exit::TEMPORARY,
            format!("cannot look at the output: {cause}"),
        )),
    }
}

/// Returns how many files a directory has, and their bytes. Ignores what cannot be read.
fn size_of(directory: &Path) -> (u64, u64) {
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    entries
        .filter_map(|entry| Some((entry.path(), entry.metadata().ok()?)))
        .map(|(path, it)| {
            if it.is_dir() {
                size_of(&path)
            } else {
                (1, it.len())
            }
        })
        .fold((0, 0), |sum, it| (sum.0 + it.0, sum.1 + it.1))
}

/// What is known of a job before it is submitted.
struct Plan {
    spec: JobSpec,
    inputs: InputPreview,
    workers: Workers,
    /// `run` would start a cluster of its own.
    embedded: bool,
    reuse: Option<Reuse>,
    action: OutputAction,
}

impl Plan {
    /// Returns the number of map tasks of a step, if it is known before the previous step has run.
    fn splits(&self, step: usize) -> Option<u32> {
        match self.spec.steps[step].input {
            StepInput::Job => Some(self.inputs.sum.splits),
            StepInput::Step(_) => None,
        }
    }

    fn parts(&self) -> u32 {
        self.spec.steps.last().map_or(0, |step| step.reducers)
    }

    fn form(&self) -> Value {
        let (spec, sum) = (&self.spec, self.inputs.sum);
        let inputs = spec.inputs.iter().zip(&self.inputs.patterns);
        let inputs = inputs.map(|(input, found)| {
            json!({
                "input": input.display,
                "files": found.files,
                "bytes": found.bytes,
                "splits": found.splits,
            })
        });
        let steps = (0..spec.steps.len()).map(|number| {
            let step = &spec.steps[number];
            json!({
                "program": step.program,
                "parameters": step.parameters,
                "splits": self.splits(number),
                "parts": step.reducers,
                "rounds_max": step.rounds_max,
            })
        });
        let workers = self.workers.nodes.iter().map(|node| {
            let unfit = self.workers.unfit(node);
            json!({
                "worker_id": node.worker.worker_id.to_string(),
                "worker_name": Some(&node.name).filter(|name| !name.is_empty()),
                "slots": node.worker.slots,
                "fits": unfit.is_none(),
                "reason": unfit,
            })
        });
        let replaced = match self.action {
            OutputAction::Replaced { files, bytes } => json!({"files": files, "bytes": bytes}),
            OutputAction::Unnamed | OutputAction::Created | OutputAction::Refused { .. } => Value::Null,
        };
        json!({
            "name": spec.name,
            "comment": spec.comment,
            "source": spec.source,
            "size_hint_bytes": spec.size_hint_bytes,
            "format": spec.format.to_string(),
            "split_bytes": spec.split_bytes,
            "inputs": inputs.collect::<Vec<_>>(),
            "files": sum.files,
            "bytes": sum.bytes,
            "splits": sum.splits,
            "steps": steps.collect::<Vec<_>>(),
            "parts": self.parts(),
            "workers": workers.collect::<Vec<_>>(),
            "slots": self.workers.slots(),
            "embedded": self.embedded,
            "brought_over": self.workers.needs_upload,
            "output": self.named_output(),
            "output_fate": self.action.word(),
            "replaced": replaced,
            "reuse": self.reuse.as_ref().map(Reuse::form),
        })
    }

    fn named_output(&self) -> Option<String> {
        match &self.spec.output {
            OutputLocation::Directory { display, .. } => Some(display.clone()),
            OutputLocation::Dataset { name } => name.as_ref().map(|name| format!("{SCHEME}{name}")),
            OutputLocation::Objects { url } => Some(url.clone()),
        }
    }

    fn text(&self) -> String {
        let (spec, sum) = (&self.spec, self.inputs.sum);
        let mut lines = vec![("name", shown(&spec.name).into_owned())];
        for (head, text) in [("comment", &spec.comment), ("source", &spec.source)] {
            if !text.is_empty() {
                lines.push((head, shown(text).into_owned()));
            }
        }
        lines.push(("input", self.input_text(sum)));
        if spec.inputs.len() > 1 {
            let inputs = spec.inputs.iter().zip(&self.inputs.patterns);
            for (input, found) in inputs.take(INPUTS_TOLD_MAX) {
                lines.push(("", format!("{}: {}", shown(&input.display), preview_text(*found))));
            }
            let more = spec.inputs.len().saturating_sub(INPUTS_TOLD_MAX);
            if more > 0 {
                lines.push(("", format!("and {more} more")));
            }
        }
        let cut = format!("{}, cut every {}", spec.format, ByteSize(spec.split_bytes));
        lines.push(("format", cut));
        for (number, step) in spec.steps.iter().enumerate() {
            let reads = match self.splits(number) {
                Some(splits) => counted(u64::from(splits), "split"),
                None => format!("what step {number} writes"),
            };
            let mut text = format!("{}: {reads}", step.program);
            if is_map_only(step) {
                text = format!("{}: no shuffle", step.program);
            } else if step.has_stages() {
                text = format!(
                    "{}: a query, whose plan decides on the stages",
                    step.program
                );
            } else {
                let _infallible = write!(text, ", {}", counted(u64::from(step.reducers), "part"));
            }
            if step.rounds_max > 1 {
                let _infallible = write!(text, ", at most {} rounds", step.rounds_max);
            }
            lines.push((if number == 0 { "steps" } else { "" }, text));
        }
        if spec
            .steps
            .iter()
            .any(|step| task_settings::has(step, REUSE))
        {
            let unknown = || "only the workers can compare these files".to_owned();
            lines.push((
                "reuse",
                self.reuse.as_ref().map_or_else(unknown, Reuse::text),
            ));
        }
        lines.push(("workers", self.workers_text()));
        for node in &self.workers.nodes {
            if let Some(reason) = self.workers.unfit(node) {
                lines.push(("", format!("not {}: {reason}", label_of(node))));
            }
        }
        let output = self.named_output();
        let output = output.map_or_else(|| "not named".to_owned(), |it| shown(&it).into_owned());
        lines.push(("output", format!("{output}: {}", self.action.text())));
        let mut text = String::new();
        for (head, value) in lines {
            let _infallible = writeln!(text, "{head:<10}{value}");
        }
        text
    }

    fn input_text(&self, sum: Preview) -> String {
        let mut text = preview_text(sum);
        if let Some(hint) = self.spec.size_hint_bytes {
            let _infallible = write!(text, "; expected {}", ByteSize(hint));
        }
        text
    }

    fn workers_text(&self) -> String {
        if self.embedded {
            return "no cluster is named: `run` starts one, with a slot per core".to_owned();
        }
        let fit = self.workers.fit().count() as u64;
        let slots = counted(u64::from(self.workers.slots()), "slot");
        let mut text = match fit {
            0 => "none is suitable: the job would wait or be refused".to_owned(),
            1 => format!("1 fits, {slots}"),
            _ => format!("{fit} fit, {slots}"),
        };
        if self.workers.needs_upload {
            text.push_str("; the files of this machine are copied to the cluster first");
        }
        text
    }
}

fn preview_text(found: Preview) -> String {
    let (files, splits) = (
        counted(found.files, "file"),
        counted(u64::from(found.splits), "split"),
    );
    format!("{files}, {}, {splits}", ByteSize(found.bytes))
}
