//! Tells that a worker installs a job's packages, or why it could not.
//!
//! The installer is a program of the job (`installer.py` of the module), so workers of all releases
//! run it. They pass on only its status and its last line, which are known here by their text.

use vivat_shared::cause::FailureCause;
use vivat_shared::commands::SETUP_PARAMETER;
use vivat_shared::view::JobView;

/// What to do after a failed installation.
pub(crate) const HINT: &str = "correct the requirements. If they are right, check that the workers \
    reach their index: see docs/python-packages.md";

const STATUS_PREFIX: &str = "installing packages";
/// Stands before the error. A user's own `setup` may also say "cannot install".
const FAILURE_MARK: &str = "vivat-installer: ";

/// Returns true if workers may have to install something for the job.
pub fn is_possible(job: &JobView) -> bool {
    let mut steps = job.submission.steps.iter();
    steps.any(|step| step.parameters.contains_key(SETUP_PARAMETER))
}

/// Returns the status of a task that is installing, if there is one.
pub fn status(job: &JobView) -> Option<&str> {
    job.statuses
        .iter()
        .find(|status| status.text.starts_with(STATUS_PREFIX))
        .map(|status| status.text.as_str())
}

/// Returns the installer's error. Workers report it as a refusal, because no input is at fault.
pub fn error(cause: &FailureCause) -> Option<&str> {
    let FailureCause::Refused { detail } = cause else {
        return None;
    };
    let after_role = detail.strip_prefix(SETUP_PARAMETER)?;
    Some(after_role.split_once(FAILURE_MARK)?.1)
}
