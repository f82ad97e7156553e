//! `vivat job plan`: shows what a job would do. It sends and writes nothing.

use std::path::Path;

use vivat_client::data::DatasetView;
use vivat_client::{ClientError, LeaderClient};
use vivat_files::output::{Contents, Layout, Output, Owner};
use vivat_files::remote::{Stores, off_runtime};
use vivat_files::source::{Cutting, InputPreview, Preview, Sharing, preview, waiting};
use vivat_shared::ids::JobId;
use vivat_shared::job::{JobSpec, OutputLocation, StepInput, is_url};
use vivat_shared::masking::masked_spec;
use vivat_view::failure::{Failure, exit};
use vivat_view::quantity::ByteSize;
use vivat_view::query;

use super::plan_reuse::Reuse;
use super::plan_view::{Input, Plan, Replaced, Step};
use super::plan_workers::candidates;
use crate::app::App;
use crate::app::table::facts;
use crate::args::FlagSources;
use crate::args::job::PlanArgs;
use crate::draft::reading::reading_of;
use crate::draft::{Draft, paths, sharing};
use crate::submission::embedded;
use crate::submission::transfer::{Attendance, Transfer};

/// Prints the plan.
pub async fn plan(app: &App, mut args: PlanArgs, given: &FlagSources<'_>) -> Result<(), Failure> {
    crate::submission::each::take_command(&mut args)?;
    let draft = Draft::sized(app, args.what, &args.job, given, &paths::current_dir()?).await?;
    let client = match &app.cluster {
        Some(_) => Some(app.client()?),
        None => None,
    };
    let spec = draft.spec_in_place()?;
    let files: Vec<&Path> = draft.files_of_this_host().collect();
    let (mut nodes, mut uploads) = (Vec::new(), false);
    if let Some(client) = &client {
        nodes = client.list_workers().await?;
        let transfer = Transfer::choose(client, &draft, &files, Attendance::Waits).await?;
        uploads = transfer == Transfer::Everything;
    }
    let is_for_admin = client.as_ref().is_none_or(|client| client.is_admin());
    let workers = candidates(
        &nodes,
        spec.clone(),
        !files.is_empty() && !uploads,
        is_for_admin,
    );
    let slots = workers.iter().filter(|it| it.fits).map(|it| it.slots).sum();
    let client = client.as_ref();
    let map_slots = client.map_or(embedded::slots(), |_| slots);
    let found = inputs(&draft, &spec, client, map_slots).await?;
    let action = action(&draft, &spec, client).await?;
    let reuse = Reuse::find(&draft, &spec, client, uploads).await?;

    let spec = masked_spec(&spec);
    let inputs = named_inputs(&draft, &spec, client, found.patterns);
    let steps = spec.steps.iter().map(|step| Step {
        program: &step.program,
        parameters: &step.parameters,
        splits: (step.input == StepInput::Job).then_some(found.sum.splits),
        parts: step.reducers,
        rounds_max: step.rounds_max,
    });
    let plan = Plan {
        spec: &spec,
        inputs,
        secrets: &draft.secrets.names,
        sum: found.sum,
        steps: steps.collect(),
        parts: spec.steps.last().map_or(0, |step| step.reducers),
        workers,
        slots,
        embedded: client.is_none(),
        uploads,
        // The job's id names only an output that has no name.
        output: draft.output.as_ref().map(|_| spec.output.display(JobId(0))),
        output_action: action.word(),
        replaced: match action {
            OutputAction::Replaced { files, bytes } => Some(Replaced { files, bytes }),
            OutputAction::Unnamed
            | OutputAction::Created
            | OutputAction::Unknown
            | OutputAction::Refused { .. }
            | OutputAction::Delta { .. } => None,
        },
        reuse,
    };
    app.show(&plan, &spec.name, &facts(plan.facts(action.text()), 10))
}

/// Lists the inputs as the plan does.
///
/// # Errors
///
/// If one is missing or cannot be read.
pub async fn check_inputs(client: &LeaderClient, draft: &Draft) -> Result<(), Failure> {
    inputs(draft, &draft.spec_in_place()?, Some(client), 1)
        .await
        .map(drop)
}

/// Returns what the plan says if the job could not write its output now.
///
/// # Errors
///
/// If the output cannot be listed.
pub async fn output_refusal(
    client: &LeaderClient,
    draft: &Draft,
) -> Result<Option<String>, Failure> {
    let action = action(draft, &draft.spec_in_place()?, Some(client)).await?;
    Ok(matches!(action, OutputAction::Refused { .. }).then(|| action.text()))
}

/// Returns true if a secret of the workers may open a place. This machine's keys could then lead to
/// another server with a bucket of the same name.
pub(super) fn is_left_to_workers(draft: &Draft, client: Option<&LeaderClient>, path: &str) -> bool {
    client.is_some() && !draft.secrets.names.is_empty() && is_url(path)
}

/// Returns all inputs. `found` has the figures of those that this machine has listed.
fn named_inputs<'a>(
    draft: &Draft,
    spec: &'a JobSpec,
    client: Option<&LeaderClient>,
    found: Vec<Preview>,
) -> Vec<Input<'a>> {
    let mut found = found.into_iter();
    let mut inputs = Vec::new();
    for pattern in &spec.inputs {
        let is_unlisted = is_left_to_workers(draft, client, &pattern.path);
        let found = if is_unlisted { None } else { found.next() };
        inputs.push(Input {
            input: &pattern.display,
            found: found.unwrap_or_default(),
            is_unlisted,
        });
    }
    inputs
}

async fn inputs(
    draft: &Draft,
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
        splits_dialects: spec
            .steps
            .first()
            .is_none_or(|step| !vivat_programs::may_use_offsets(&step.program)),
        sharing: match spec.steps.first() {
            Some(step) if spec.skipped_max == 0 => sharing(step, spec.format, slots),
            Some(_) | None => Sharing::Nothing,
        },
    };
    let mut listed = spec.inputs.clone();
    listed.retain(|pattern| !is_left_to_workers(draft, client, &pattern.path));
    let found = preview(&listed, &draft.own_output(), cutting, client).await;
    let mut found = found?;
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
    /// Only the workers can look there.
    Unknown,
    /// Nothing is there.
    Created,
    /// The existing output is replaced. It has this many files and bytes.
    Replaced { files: u64, bytes: u64 },
    /// The existing files stay, and the job would fail.
    Refused { by_overwrite: bool },
    /// It is a Delta table, at which only the job looks.
    Delta { appends: bool },
}

impl OutputAction {
    fn word(self) -> &'static str {
        match self {
            Self::Unnamed => "none",
            Self::Unknown => "unknown",
            Self::Created => "created",
            Self::Replaced { .. } => "replaced",
            Self::Refused { .. } => "refused",
            Self::Delta { .. } => "delta",
        }
    }

    fn text(self) -> String {
        match self {
            Self::Unnamed => "printed by `run`, kept as a dataset by `submit`".to_owned(),
            Self::Unknown => "only the workers can look there".to_owned(),
            Self::Created => "nothing is there".to_owned(),
            Self::Delta { appends } => format!(
                "{} a Delta table; `explain` in `vivat sql` checks it, and counts new files",
                if appends { "adds to" } else { "writes" }
            ),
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

async fn action(
    draft: &Draft,
    spec: &JobSpec,
    client: Option<&LeaderClient>,
) -> Result<OutputAction, Failure> {
    let Some(place) = &draft.output else {
        return Ok(OutputAction::Unnamed);
    };
    if let Some(table) = draft.table_output().filter(|table| table.is_delta) {
        let appends = table.appends;
        return Ok(OutputAction::Delta { appends });
    }
    if is_left_to_workers(draft, client, &place.path) {
        return Ok(OutputAction::Unknown);
    }

    let layout = Layout::from_spec(spec);
    let output = Output::new(
        &spec.output,
        Owner::NOBODY,
        layout,
        &Stores::for_client(),
        waiting(),
    )?;
    let there = match (output, &spec.output, client) {
        (Some(output), ..) => {
            let contents = contents(output.clone()).await?;
            if output.check_contents(&contents, true).is_err() {
                return Ok(OutputAction::Refused { by_overwrite: true });
            }
            contents.result.is_some().then(|| contents.result_size())
        }
        (None, OutputLocation::Dataset { name: Some(name) }, Some(client)) => {
            match dataset(client, name).await? {
                Some(view) if !draft.may_replace(&view) => {
                    return Ok(OutputAction::Refused {
                        by_overwrite: false,
                    });
                }
                found => found.map(|view| (view.files, view.bytes)),
            }
        }
        (None, ..) => None,
    };
    Ok(match there {
        None => OutputAction::Created,
        Some((files, bytes)) if spec.overwrite || draft.reuses() => {
            OutputAction::Replaced { files, bytes }
        }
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

async fn contents(output: Output) -> Result<Contents, Failure> {
    off_runtime(move || output.contents())
        .await
        .map_err(|cause| {
            let message = format!("cannot list the output: {cause}");
            Failure::new("output-unreachable", exit::TEMPORARY, message)
        })
}
