//! Refuses a job that would store a credential in a cluster, or that has `***` in the place of one.
//!
//! Masters do not check this. They must go on running what earlier releases have stored.

use std::collections::BTreeSet;

use vivat_shared::job::StepSpec;
use vivat_shared::masking::{MASK, credential_variable, has_masked_url, is_masked_variable};
use vivat_view::failure::Failure;

use super::secrets::SecretSource;

/// Checks the parameters of all steps, and the value of `--notify`.
pub(super) fn check(
    steps: &[StepSpec],
    notify: Option<&str>,
    source: SecretSource,
) -> Result<(), Failure> {
    let mut variables = BTreeSet::new();
    for (name, value) in steps.iter().flat_map(|step| &step.parameters) {
        if has_masked_url(value) || is_masked_variable(name, value) {
            return Err(masked_copy(&format!("parameter `{name}`")));
        }
        variables.extend(credential_variable(name, value));
    }
    let is_masked = |text: &str| has_masked_url(text) || text.ends_with(&format!("/{MASK}"));
    if notify.is_some_and(is_masked) {
        return Err(masked_copy("value of --notify"));
    }

    let Some(first) = variables
        .first()
        .filter(|_| source == SecretSource::Workers)
    else {
        return Ok(());
    };
    let names = Vec::from_iter(variables.iter().copied()).join(", ");
    Err(Failure::usage(format!(
        "the job sets {names}, and a cluster would keep such a credential in its log and backups: \
         use --secret"
    ))
    .hint(format!(
        "put {first} below [env] in a file NAME.toml of the workers' --secrets DIR, and type \
         --secret NAME; if it is no credential, rename it"
    )))
}

/// Returns the failure for a text that was copied from a job's description or the SQL history.
pub(super) fn masked_copy(what: &str) -> Failure {
    Failure::usage(format!(
        "the {what} has `{MASK}` where Vivat has masked a credential or the query of a URL"
    ))
    .hint("type that part again")
}
