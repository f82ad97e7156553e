//! What the user has asked for, by which a repeated `--key` is recognised.
//!
//! A job's specification will not do. It also depends on the files, the workers and the output at
//! that moment, and it names temporary paths. Masters keep the hash for months, so the names and
//! the forms of these values must not change. A new setting is added only if it is set.

use std::collections::BTreeMap;
use std::path::Path;

use clap::ValueEnum;
use serde::Serialize;
use serde_json::json;
use vivat_shared::job::{StepInput, StepSpec};
use vivat_shared::reading::TableFormat;
use vivat_view::job_text::is_temporary_result;
use vivat_view::quantity::TimeSpan;

use super::job_file::JobFile;
use super::paths::Location;
use super::piped;
use crate::args::amounts::Reducers;
use crate::args::job::ResultFormat;
use crate::args::settings::JobArgs;
use crate::args::{FlagSources, Rank};

/// The settings that change how a job runs, and not its rows, with the ids of their flags.
const TUNING: [(&str, &str); 13] = [
    ("reducers", "reducers"),
    ("name", "name"),
    ("comment", "comment"),
    ("split-size", "split_size"),
    ("priority", "priority"),
    ("policy", "policy"),
    ("max-attempts", "attempts_max"),
    ("max-running", "running_max"),
    ("speculation", "speculation"),
    ("needs", "needs"),
    ("job-timeout", "job_timeout"),
    ("outage-wait", "outage_wait"),
    ("notify", "notify"),
];

/// The steps, places and settings of a job. It has the names of files, and not their contents.
#[derive(Debug, Clone, Default)]
pub struct Request {
    values: BTreeMap<String, String>,
    /// What the Python module has put in the place of the values.
    fingerprint: Option<String>,
}

impl Request {
    /// Describes the steps as they were typed, before they are expanded.
    pub(super) fn new(
        steps: &[StepSpec],
        settings: &JobArgs,
        inputs: &[Location],
        output: Option<&Location>,
        side_files: &[(String, Location)],
    ) -> Self {
        let mut request = Self {
            values: BTreeMap::new(),
            fingerprint: settings.fingerprint.clone(),
        };
        if settings.key.is_none() {
            return request;
        }

        for (number, step) in steps.iter().enumerate() {
            let input = match step.input {
                StepInput::Job => None,
                StepInput::Step(read) => Some(read),
            };
            let shape = (&step.program, input, step.rounds_max);
            request.set(&format!("step.{number}"), shape);
            for (name, value) in &step.parameters {
                request.set(&format!("step.{number}.{name}"), value);
            }
        }
        request.set_inputs(inputs);
        request.set("output", output.map(lasting_name));
        for (name, place) in side_files {
            request.set(&format!("side-file.{name}"), lasting_name(place));
        }
        request.add_settings(settings);
        request
    }

    /// Leaves out the tuning that is in neither the line nor the job file. Another release or
    /// machine may have other defaults.
    pub(super) fn without_defaults(mut self, file: &JobFile, given: &FlagSources<'_>) -> Self {
        for (name, flag) in TUNING {
            if given.rank(flag) != Some(Rank::Typed) && !file.has_key(name) {
                self.values.remove(name);
            }
        }
        for (number, step) in file.step.iter().enumerate() {
            self.set(&format!("reducers.{number}"), step.reducers);
        }
        self
    }

    /// Sets or replaces the inputs.
    pub fn set_inputs(&mut self, inputs: &[Location]) {
        self.set("inputs", Vec::from_iter(inputs.iter().map(lasting_name)));
    }

    /// Returns the request that a fingerprint of the Python module stands for.
    pub fn from_fingerprint(fingerprint: String) -> Self {
        Self {
            values: BTreeMap::new(),
            fingerprint: Some(fingerprint),
        }
    }

    fn add_settings(&mut self, settings: &JobArgs) {
        // Every field is named, so that a new one cannot be forgotten.
        let JobArgs {
            output: _,
            params: _,
            side_files: _,
            final_output: _,
            key: _,
            fingerprint: _,
            timeout: _,
            reducers,
            name,
            comment,
            source,
            size_hint,
            format,
            split_size,
            priority,
            policy,
            attempts_max,
            running_max,
            skipped_max,
            speculation,
            overwrite,
            keep_going,
            reuse,
            keep_others,
            needs,
            secrets,
            job_timeout,
            outage_wait,
            notify,
            reading,
        } = settings;
        let reducers = reducers.map(|reducers| (reducers == Reducers::Auto, reducers.count()));
        self.set("reducers", reducers);
        self.set("name", name);
        self.set("comment", comment);
        self.set("source", source);
        self.set("size-hint", size_hint.map(|size| size.0));
        self.set("format", format.map(|format| format.input.to_string()));
        self.set("split-size", split_size.0);
        self.set("priority", priority);
        self.set("policy", policy.to_string());
        self.set("max-attempts", attempts_max);
        self.set("max-running", running_max);
        self.set("skip-bad-records", skipped_max);
        self.set("speculation", if *speculation { "on" } else { "off" });
        self.set("overwrite", overwrite);
        self.set("keep-going", keep_going);
        self.set("reuse", reuse);
        self.set("keep-others", keep_others);
        self.set("needs", needs.as_ref().map(ToString::to_string));
        self.set("secrets", secrets);
        self.set("job-timeout", job_timeout.map(TimeSpan::as_ms));
        self.set("outage-wait", outage_wait.map(TimeSpan::as_ms));
        self.set("notify", notify);

        let table = format.map_or(TableFormat::Csv, |format| format.table);
        reading.reading(table).add_to(&mut self.values);
    }

    /// Sets a value. `None` and `false` are the same as no value.
    pub fn set(&mut self, name: &str, value: impl Serialize) {
        let value = json!(value);
        if !value.is_null() && value.as_bool() != Some(false) {
            self.values.insert(name.to_owned(), value.to_string());
        }
    }

    /// Adds `--output-format`, which is no setting of the job.
    pub fn set_output_format(&mut self, format: Option<ResultFormat>) {
        if let Some(format) = format.and_then(|format| format.to_possible_value()) {
            self.set("output-format", format.get_name());
        }
    }

    /// Leaves out a parameter of the first step that the command has chosen, and not the user.
    pub fn ignore_parameter(&mut self, name: &str) {
        self.values.remove(&format!("step.0.{name}"));
    }

    /// Leaves out the name of a temporary directory.
    pub fn ignore_directory(&mut self, directory: &Path) {
        let name = directory.file_name().unwrap_or_default().to_string_lossy();
        for value in self.values.values_mut() {
            *value = value.replace(&*name, "");
        }
    }

    /// Returns true if the Python module has made up the key, so that nobody can repeat it.
    pub fn is_unique(&self) -> bool {
        self.fingerprint.as_deref() == Some("none")
    }

    /// Returns the hash that the masters compare.
    pub fn hash(&self) -> Vec<u8> {
        let text = match &self.fingerprint {
            Some(fingerprint) => json!(fingerprint),
            None => json!(self.values),
        };
        vivat_identity::sha256(text.to_string().as_bytes())
            .0
            .to_vec()
    }
}

/// Returns the path of a place, unless it has another one in each command.
fn lasting_name(place: &Location) -> &str {
    if piped::is_piped(Path::new(&place.path)) || is_temporary_result(&place.path) {
        piped::TYPED
    } else {
        &place.path
    }
}
