//! Turns `--secret` into the names that a job has, and finds the values if no cluster has them.
//!
//! A refused text is never quoted, because the user may have typed a value in place of a name.

use std::collections::{BTreeMap, BTreeSet};

use vivat_files::remote::{ClientAccess, set_client_access};
use vivat_files::secrets::{SecretError, Secrets, caller_name};
use vivat_shared::job::StepSpec;
use vivat_shared::secrets::check_name;
use vivat_shared::task_settings::SECRETS;
use vivat_view::failure::Failure;

use crate::app::App;

const CREDENTIAL_ENDINGS: [&str; 4] = ["TOKEN", "PASSWORD", "API_KEY", "ACCESS_KEY"];
/// A short password, like `minioadmin`, may also be the name of its secret.
const CREDENTIAL_BYTES_MIN: usize = 12;

/// Who has the values of a job's secrets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SecretSource {
    /// This process runs the job, with the user's variables and files.
    Caller,
    /// The workers of a cluster.
    Workers,
}

impl SecretSource {
    /// Returns the source for a job that runs in the named cluster, if there is one.
    pub fn new(app: &App) -> Self {
        if app.cluster.is_some() {
            Self::Workers
        } else {
            Self::Caller
        }
    }
}

/// The secrets that a command names.
#[derive(Debug, Clone, Default)]
pub struct NamedSecrets {
    /// Their names, sorted.
    pub names: Vec<String>,
    /// Their values. It is empty if workers have them.
    pub values: Secrets,
}

impl NamedSecrets {
    /// Checks what was typed, and decides with which keys this process looks at object stores.
    /// Call it before the first look.
    ///
    /// # Errors
    ///
    /// Exit 2 for a text that is no name, or a broken file; 3 if the caller lacks a secret.
    pub fn open(typed: &[String], source: SecretSource) -> Result<Self, Failure> {
        let names = typed
            .iter()
            .map(|typed| name(typed, source))
            .collect::<Result<BTreeSet<_>, _>>()?;
        let mut values = Secrets::default();
        match source {
            SecretSource::Caller => {
                values = Secrets::from_caller(typed).map_err(|error| refusal(&error))?;
                set_client_access(ClientAccess::Caller(values.clone()));
            }
            SecretSource::Workers if names.is_empty() => {}
            SecretSource::Workers => set_client_access(ClientAccess::WorkersHaveKeys),
        }
        Ok(Self {
            names: Vec::from_iter(names),
            values,
        })
    }

    /// Returns the variables that the caller's secrets give to commands.
    ///
    /// # Errors
    ///
    /// Exit 2 if two secrets give one variable different values.
    pub fn variables(&self) -> Result<BTreeMap<String, String>, Failure> {
        self.values
            .for_job(self.names.clone(), None)
            .variables()
            .map_err(|error| refusal(&error))
    }

    /// Like [`Self::open`], with the secrets that the parameters of steps name. `job show` writes
    /// them there for a job that came through the API.
    pub(super) fn for_job(
        typed: &[String],
        steps: &[StepSpec],
        source: SecretSource,
    ) -> Result<Self, Failure> {
        let all: BTreeSet<String> = steps
            .iter()
            .filter_map(|step| step.parameters.get(SECRETS))
            .flat_map(|list| list.split(',').map(str::to_owned))
            .chain(typed.iter().cloned())
            .collect();
        Self::open(&Vec::from_iter(all), source)
    }
}

fn name(typed: &str, source: SecretSource) -> Result<String, Failure> {
    let name = caller_name(typed);
    // A value may have a slash, after which the rest of it looks like the name of a file.
    if typed.contains('=') && !std::path::Path::new(typed).is_file() {
        return Err(
            Failure::usage("--secret takes a name, and no value").hint(match source {
                SecretSource::Caller => "export NAME=VALUE, and then type --secret NAME",
                SecretSource::Workers => "the value belongs in the workers' --secrets DIR",
            }),
        );
    }
    if let Some(variable) = credential_with_value(typed) {
        return Err(Failure::usage(format!(
            "--secret takes a name, and got the value of ${variable}"
        ))
        .hint("type the secret's name, without `$`"));
    }
    let is_callers_file = source == SecretSource::Caller || name != typed;
    if is_callers_file
        && typed
            .rsplit_once('.')
            .is_some_and(|(_, suffix)| suffix == "env")
    {
        return Err(Failure::usage("--secret reads no dotenv file")
            .hint("write NAME.toml, with a line [env] and then lines like TOKEN = \"...\""));
    }
    check_name(name).map_err(|error| {
        Failure::usage(format!("--secret: {error}")).hint("repeat the flag for each secret")
    })?;
    if source == SecretSource::Workers && name != typed {
        return Err(
            Failure::usage("--secret names a file, and no secret is sent to a cluster")
                .hint("put NAME.toml into the workers' --secrets DIR, and type --secret NAME"),
        );
    }
    Ok(name.to_owned())
}

/// Returns the variable that a shell has expanded in `--secret $TOKEN`. A variable like `SECRET` is
/// left alone, because a script may keep a name in it.
fn credential_with_value(typed: &str) -> Option<String> {
    std::env::vars_os()
        .filter(|(_, value)| typed.len() >= CREDENTIAL_BYTES_MIN && value == typed)
        .filter_map(|(name, _)| name.into_string().ok())
        .find(|name| {
            CREDENTIAL_ENDINGS
                .iter()
                .any(|ending| name.ends_with(ending))
        })
}

fn refusal(error: &SecretError) -> Failure {
    let SecretError::NotFound { name } = error else {
        return Failure::usage(error.to_string());
    };
    if std::env::vars_os().any(|(_, value)| value == name.as_str()) {
        return Failure::not_found("--secret got the value of a variable, which names no secret")
            .hint("type the variable's name, without `$`");
    }
    Failure::not_found(error.to_string())
}
