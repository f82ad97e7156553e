//! Finds programs by the names that users type.

use vivat_programs::ProgramEntry;
use vivat_shared::cause::FailureCause;
use vivat_view::failure::Failure;

/// Returns the program with this name, or a failure with the documented exit code.
pub fn find(name: &str) -> Result<&'static ProgramEntry, Failure> {
    vivat_programs::find(name).ok_or_else(|| {
        if name == vivat_shared::query::PROGRAM
            && let Err(refusal) = crate::tables::require()
        {
            return refusal;
        }
        let cause = FailureCause::ProgramNotFound {
            program: name.to_owned(),
        };
        let failure = Failure::from(&cause);
        if name == vivat_exec::MODULE_NAME {
            let install = "cargo install --locked --path . --features wasm";
            return failure.hint(format!("this vivat was built without it: `{install}`"));
        }
        let known = vivat_programs::catalogue().iter().map(|entry| entry.name);
        match vivat_view::suggest::closest(name, known) {
            Some(close) => failure.hint(format!(
                "did you mean `{close}`? `vivat program list` shows all"
            )),
            None => failure,
        }
    })
}
