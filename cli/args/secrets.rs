//! The flags that say which credentials the jobs of a worker get.

use std::path::PathBuf;

use clap::Args;
use clap::error::ContextKind;
use vivat_files::secrets::OwnCredentials;

/// They have no defaults here, so that `vivat dev` passes on only what was set.
#[derive(Debug, Clone, Default, Args)]
pub struct SecretsArgs {
    /// Directory with a file NAME.toml for each job's --secret NAME
    #[arg(long, value_name = "DIR")]
    pub secrets: Option<PathBuf>,
    /// If jobs get its store keys [default: share; in a party: keep]
    #[arg(long, value_name = "share|keep")]
    pub own_credentials: Option<OwnCredentials>,
}

impl SecretsArgs {
    /// Returns these flags as the arguments of a worker.
    pub fn words(&self) -> Vec<String> {
        let mut words = Vec::new();
        if let Some(folder) = &self.secrets {
            words.push(format!("--secrets={}", folder.display()));
        }
        if let Some(choice) = self.own_credentials {
            words.push(format!("--own-credentials={choice}"));
        }
        words
    }
}

/// Returns what to type in place of a flag with which other tools take credentials.
pub fn hint_for_foreign_flag(error: &clap::Error) -> Option<&'static str> {
    match error.get(ContextKind::InvalidArg)?.to_string().as_str() {
        "--env" | "--env-file" => {
            Some("--secret NAME gives a job a token, and -p env.NAME=VALUE a plain variable")
        }
        "--join" | "--party-password-file" => {
            Some("to submit jobs, run `vivat cluster join` once; later commands need no such flag")
        }
        "--profile" => Some("use --secret NAME, or set AWS_PROFILE where the job runs"),
        _ => None,
    }
}
