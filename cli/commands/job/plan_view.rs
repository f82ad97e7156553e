//! What `job plan` prints.

use std::collections::BTreeMap;

use serde::Serialize;
use vivat_client::json;
use vivat_files::source::Preview;
use vivat_shared::job::{InputFormat, JobSpec, StepKind};
use vivat_shared::task_settings::{self, REUSE};
use vivat_view::quantity::{ByteSize, counted};

use super::plan_reuse::Reuse;
use super::plan_workers::Candidate;

/// How many inputs are listed one by one: a shell may have expanded a glob to thousands.
const INPUTS_SHOWN_MAX: usize = 64;
const UNLISTED: &str = "only the workers can list it";

#[derive(Serialize)]
pub struct Plan<'a> {
    #[serde(flatten, with = "Settings")]
    pub spec: &'a JobSpec,
    pub inputs: Vec<Input<'a>>,
    #[serde(flatten)]
    pub sum: Preview,
    pub steps: Vec<Step<'a>>,
    #[serde(skip_serializing_if = "<[String]>::is_empty")]
    pub secrets: &'a [String],
    pub parts: u32,
    pub workers: Vec<Candidate>,
    pub slots: u32,
    pub embedded: bool,
    #[serde(rename = "brought_over")]
    pub uploads: bool,
    pub output: Option<String>,
    #[serde(rename = "output_fate")]
    pub output_action: &'static str,
    pub replaced: Option<Replaced>,
    pub reuse: Option<Reuse>,
}

#[derive(Serialize)]
#[serde(remote = "JobSpec")]
struct Settings {
    name: String,
    comment: String,
    source: String,
    size_hint_bytes: Option<u64>,
    #[serde(serialize_with = "json::text")]
    format: InputFormat,
    split_bytes: u64,
}

#[derive(Serialize)]
pub struct Input<'a> {
    pub input: &'a str,
    #[serde(flatten)]
    pub found: Preview,
    /// Only the workers can list it, so it counts as empty.
    #[serde(rename = "unlisted", skip_serializing_if = "std::ops::Not::not")]
    pub is_unlisted: bool,
}

#[derive(Serialize)]
pub struct Step<'a> {
    pub program: &'a str,
    pub parameters: &'a BTreeMap<String, String>,
    /// Known only for a step that reads the job's input.
    pub splits: Option<u32>,
    pub parts: u32,
    pub rounds_max: u32,
}

#[derive(Serialize)]
pub struct Replaced {
    pub files: u64,
    pub bytes: u64,
}

impl Input<'_> {
    fn text(&self) -> String {
        if self.is_unlisted {
            format!("{}: {UNLISTED}", self.input)
        } else {
            format!("{}: {}", self.input, preview_text(self.found))
        }
    }
}

impl Plan<'_> {
    /// Returns the labels and texts. `action` says what happens at the output's path.
    pub fn facts(&self, action: String) -> Vec<(&'static str, String)> {
        let spec = self.spec;
        let unlisted = self.inputs.iter().filter(|input| input.is_unlisted).count();
        let mut input = match unlisted {
            0 => preview_text(self.sum),
            _ if unlisted == self.inputs.len() => UNLISTED.to_owned(),
            _ => format!("at least {}", preview_text(self.sum)),
        };
        if let Some(hint) = spec.size_hint_bytes {
            input += &format!("; expected {}", ByteSize(hint));
        }
        let mut lines = vec![
            ("name", spec.name.clone()),
            ("comment", spec.comment.clone()),
            ("source", spec.source.clone()),
            ("secrets", self.secrets.join(", ")),
            ("input", input),
        ];
        if self.inputs.len() > 1 {
            for it in self.inputs.iter().take(INPUTS_SHOWN_MAX) {
                lines.push(("", it.text()));
            }
        }
        if let more @ 1.. = self.inputs.len().saturating_sub(INPUTS_SHOWN_MAX) {
            lines.push(("", format!("and {more} more")));
        }
        let cut = format!("{}, cut every {}", spec.format, ByteSize(spec.split_bytes));
        lines.push(("format", cut));
        for (number, step) in spec.steps.iter().enumerate() {
            let parts = counted(step.reducers.into(), "part");
            let mut text = match (step.kind(), self.steps[number].splits) {
                (StepKind::PerInput, _) => "no shuffle".to_owned(),
                (StepKind::Query, _) => "a query, whose plan decides on the stages".to_owned(),
                (StepKind::Shuffle, Some(_)) if unlisted > 0 => parts,
                (StepKind::Shuffle, Some(splits)) => {
                    format!("{}, {parts}", counted(splits.into(), "split"))
                }
                (StepKind::Shuffle, None) => format!("what step {number} writes, {parts}"),
            };
            if step.rounds_max > 1 {
                text += &format!(", at most {} rounds", step.rounds_max);
            }
            let label = if number == 0 { "steps" } else { "" };
            lines.push((label, format!("{}: {text}", step.program)));
        }
        if spec.steps.iter().any(|it| task_settings::has(it, REUSE)) {
            let unknown = || "only the workers can compare these files".to_owned();
            let text = self.reuse.as_ref().map_or_else(unknown, Reuse::text);
            lines.push(("reuse", text));
        }
        lines.push(("workers", self.workers_text()));
        for it in &self.workers {
            lines.extend(
                it.reason
                    .map(|why| ("", format!("not {}: {why}", it.worker))),
            );
        }
        let output = self.output.as_deref().unwrap_or("not named");
        lines.push(("output", format!("{output}: {action}")));
        lines
    }

    fn workers_text(&self) -> String {
        if self.embedded {
            return "no cluster is named: `run` starts one, with a slot per core".to_owned();
        }
        let slots = counted(self.slots.into(), "slot");
        let mut text = match self.workers.iter().filter(|it| it.fits).count() {
            0 => "none is suitable: the job would wait or be refused".to_owned(),
            1 => format!("1 fits, {slots}"),
            fit => format!("{fit} fit, {slots}"),
        };
        if self.uploads {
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
