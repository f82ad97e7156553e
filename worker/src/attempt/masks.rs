//! Gives commands the variables of their job's secrets, and remembers the values to mask.
//!
//! A replaced value stays masked until the job ends: it may be valid still, and be in a record.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use vivat_exec::Mask;
use vivat_files::secrets::JobSecrets;
use vivat_shared::cause::FailureCause;
use vivat_shared::ids::JobId;
use vivat_shared::job::JobSpec;
use vivat_shared::masking::{is_sensitive_variable, masked_ranges};

/// A worker does not learn of the end of every job, so the least recently used ones are dropped.
const JOBS_MAX: usize = 256;

/// The masks of the running jobs that have credentials, the most recently used first.
#[derive(Debug, Default)]
pub(super) struct MaskCache(Mutex<Vec<(JobId, Arc<Mutex<Masks>>)>>);

#[derive(Default)]
struct Masks {
    /// What the latest command got. Most commands get the same, which is masked already.
    latest: BTreeMap<String, String>,
    /// The credentials in the job's parameters.
    typed: Vec<String>,
    /// The values that commands have got.
    commands: Mask,
    /// Also the keys for object stores, which a server may quote in an error.
    failures: Mask,
}

impl Masks {
    /// Masks all that commands get now. It takes one call of `add`, because each call keeps only
    /// some of the earlier values.
    fn add_current(&mut self) {
        let current = self.latest.iter().chain(unnamed(&self.typed));
        self.commands.add(current.clone());
        self.failures.add(current);
    }
}

/// Gives values an empty name, so that none of them counts as a harmless host or region.
fn unnamed(values: &[String]) -> impl Iterator<Item = (&String, &String)> + Clone {
    static NO_NAME: String = String::new();
    values.iter().map(|value| (&NO_NAME, value))
}

impl fmt::Debug for Masks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Masks").finish_non_exhaustive()
    }
}

impl MaskCache {
    /// Returns the secrets of an attempt that begins now.
    pub(crate) fn attach(&self, job: JobId, secrets: JobSecrets, spec: &JobSpec) -> MaskedSecrets {
        let typed = credentials_in_parameters(spec);
        if secrets.is_empty() && typed.is_empty() {
            return MaskedSecrets::default();
        }
        let mut jobs = self.0.lock();
        let index = jobs.iter().position(|(known, _)| *known == job);
        let masks = index.map(|index| jobs.remove(index).1).unwrap_or_default();
        jobs.insert(0, (job, masks.clone()));
        jobs.truncate(JOBS_MAX);
        drop(jobs);

        let masked = MaskedSecrets { secrets, masks };
        {
            let mut masks = masked.masks.lock();
            if masks.typed != typed {
                masks.typed = typed;
                masks.add_current();
            }
        }
        masked.note_values();
        // Commands on other workers may have put them into records.
        let _noted = masked.variables();
        masked
    }

    pub(crate) fn forget(&self, jobs: &[JobId]) {
        self.0.lock().retain(|(job, _)| !jobs.contains(job));
    }
}

/// Returns the credentials in a job's parameters. A command may print one of them outside
/// of its URL, where no pattern would find it.
fn credentials_in_parameters(spec: &JobSpec) -> Vec<String> {
    let mut found = Vec::new();
    for (name, value) in spec.steps.iter().flat_map(|step| &step.parameters) {
        if is_sensitive_variable(name, value) {
            found.push(value.clone());
        }
        for range in masked_ranges(value) {
            let part = &value[range.clone()];
            if value[range.end..].starts_with('@') {
                let password = part.split_once(':').map_or(part, |(_, password)| password);
                found.push(password.to_owned());
            } else if part.contains('=') {
                found.push(part.to_owned());
            }
        }
    }
    found
}

/// The secrets of a job. Whatever they give out is masked from then on.
#[derive(Debug, Default)]
pub(crate) struct MaskedSecrets {
    secrets: JobSecrets,
    masks: Arc<Mutex<Masks>>,
}

impl MaskedSecrets {
    /// Returns the variables for a command that starts now.
    pub(crate) fn variables(&self) -> Result<BTreeMap<String, String>, String> {
        let variables = self
            .secrets
            .variables()
            .map_err(|error| error.to_string())?;
        let mut masks = self.masks.lock();
        if masks.latest != variables {
            masks.latest.clone_from(&variables);
            masks.add_current();
        }
        Ok(variables)
    }

    /// Returns what to mask in the logs of commands.
    pub(crate) fn masked_texts(&self) -> Arc<[String]> {
        self.masks.lock().commands.texts()
    }

    /// Returns an error if a variable has two sources. A plan asks, so that no task starts in vain.
    pub(crate) fn check_variables(&self, spec: &JobSpec) -> Result<(), FailureCause> {
        let variables = self.variables();
        for step in &spec.steps {
            let detail = match &variables {
                Ok(variables) => variables
                    .keys()
                    .find(|name| step.parameters.contains_key(&format!("env.{name}")))
                    .map(|name| format!("both a secret and env.{name} set {name}: remove one")),
                Err(detail) => Some(detail.clone()),
            };
            if let Some(detail) = detail {
                return Err(FailureCause::InvalidParameter {
                    program: step.program.clone(),
                    parameter: "secret".to_owned(),
                    detail,
                });
            }
        }
        Ok(())
    }

    fn note_values(&self) {
        // A secret that is gone has no new values.
        let secrets = self.secrets.current().unwrap_or_default();
        let variables = secrets.iter().flat_map(|secret| &secret.env);
        let masks = &mut *self.masks.lock();
        masks.failures.add(variables.chain(unnamed(&masks.typed)));
    }

    /// Returns a message without the values.
    pub(crate) fn mask(&self, text: &str) -> String {
        self.note_values();
        self.masks.lock().failures.text(text)
    }

    /// Returns a cause without the values. Its paths stay, because the job's owner has typed them.
    pub(crate) fn mask_cause(&self, mut cause: FailureCause) -> FailureCause {
        match &mut cause {
            FailureCause::InputUnreadable { detail, .. }
            | FailureCause::InputChanged { detail, .. }
            | FailureCause::InvalidInput { detail, .. }
            | FailureCause::InputUnreachable { detail, .. }
            | FailureCause::InvalidParameter { detail, .. }
            | FailureCause::OutputUnwritable { detail, .. }
            | FailureCause::CommandNotFound { detail, .. }
            | FailureCause::PlanTooLarge { detail }
            | FailureCause::Program { detail }
            | FailureCause::Storage { detail }
            | FailureCause::Internal { detail }
            | FailureCause::Refused { detail }
            | FailureCause::Panicked { message: detail }
            | FailureCause::DiskFull { what: detail } => *detail = self.mask(detail),
            FailureCause::OutputConflict(conflict) => conflict.reason = self.mask(&conflict.reason),
            FailureCause::InputNotFound { .. }
            | FailureCause::InputIsDirectory { .. }
            | FailureCause::ProgramNotFound { .. }
            | FailureCause::OutputExists { .. }
            | FailureCause::WorkerCrashed
            | FailureCause::LostTooOften { .. }
            | FailureCause::JobTimeout { .. }
            | FailureCause::TooManySkipped { .. } => {}
        }
        cause
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use vivat_files::secrets::Secrets;
    use vivat_shared::job::{OutputLocation, StepSpec};

    use super::*;

    #[test]
    fn every_attempt_masks_all_values_of_a_large_secret_and_of_the_parameters() {
        let folder = tempfile::tempdir().unwrap();
        let values = Vec::from_iter((0..400).map(|number| format!("value-{number:03}")));
        let lines = values.iter().enumerate();
        let lines = Vec::from_iter(lines.map(|(number, value)| format!("V{number} = '{value}'")));
        let file = folder.path().join("big.toml");
        fs::write(&file, format!("[env]\n{}", lines.join("\n"))).unwrap();
        let secrets = Secrets::from_caller(&[file.display().to_string()]).unwrap();

        for typed in [None, Some("zz-typed".to_owned())] {
            let mut step = StepSpec::once("each", 1);
            let parameter = typed
                .clone()
                .map(|value| ("env.API_TOKEN".to_owned(), value));
            step.parameters.extend(parameter);
            let output = OutputLocation::Dataset { name: None };
            let spec = JobSpec::new(Vec::new(), vec![step], output);

            let cache = MaskCache::default();
            for _attempt in 0..2 {
                let masked = cache.attach(JobId(1), secrets.for_caller(), &spec);
                assert_eq!(masked.variables().unwrap().len(), values.len());
                let texts = masked.masked_texts();
                for value in values.iter().chain(&typed) {
                    assert!(texts.contains(value), "{value}");
                }
                assert_eq!(masked.mask("value-399"), "***");
                assert_eq!(masked.mask("zz-typed") == "***", typed.is_some());
            }
        }
    }
}
