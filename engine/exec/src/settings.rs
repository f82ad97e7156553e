//! The parameters of `exec`, parsed once for a step.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::OnceLock;
use std::time::Duration;

use derive_more::Display;
use vivat_engine::program::parameters::{ParameterError, Parameters};
use vivat_mapreduce::Host;
use vivat_shared::commands::SETUP_PARAMETER;
use vivat_shared::quantity::{bytes, millis};

use super::fields::Fields;
use super::pip::PipSettings;
use super::wire::{Guest, Limits};
use vivat_shared::resources::MEMORY;

/// How much of a command is shown in messages.
const SHOWN_CHARS_MAX: usize = 120;
/// The search path for commands if the worker has no `PATH`.
pub(super) const PATH_DEFAULT: &str = "/usr/local/bin:/usr/bin:/bin";
/// Prefix of parameters that set variables.
pub(super) const ENVIRONMENT: &str = "env.";
/// Lets a mapper read several small files as if they were one.
pub(super) const COMBINE_FILES: &str = "combine-files";
/// Says that the mapper reads frames, see [`Files::Framed`]. It is an environment variable, because
/// workers of earlier releases refuse unknown parameters. Such workers give the mapper one file
/// without frames.
const FRAMES_WANTED: &str = "env.VIVAT_READS_FRAMES";

/// What a command is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Display)]
#[display("{}", self.word())]
pub(super) enum Role {
    Mapper,
    Combiner,
    Reducer,
    /// Reports that the job has ended.
    Notice,
    /// Runs for each file.
    Each,
    /// Builds the environment of the others.
    Setup,
}

impl Role {
    pub const ALL: [Self; 6] = [
        Self::Mapper,
        Self::Combiner,
        Self::Reducer,
        Self::Notice,
        Self::Each,
        Self::Setup,
    ];

    /// Returns the name of the parameter with this command.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Mapper => "mapper",
            Self::Combiner => "combiner",
            Self::Reducer => "reducer",
            Self::Notice => "notify",
            Self::Each => "command",
            Self::Setup => SETUP_PARAMETER,
        }
    }
}

/// How a mapper reads several small files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Files {
    /// It reads one file only.
    Apart,
    /// As if they were one.
    Together,
    /// In frames, which say where each begins and what it is called.
    Framed,
}

impl Files {
    fn from_parameters(parameters: &Parameters) -> Self {
        if !parameters.text(FRAMES_WANTED).is_empty() {
            Self::Framed
        } else if parameters.is_true(COMBINE_FILES) {
            Self::Together
        } else {
            Self::Apart
        }
    }
}

/// The checked parameters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Settings {
    mapper: Vec<String>,
    combiner: Vec<String>,
    reducer: Vec<String>,
    notice: Vec<String>,
    each: Vec<String>,
    setup: Vec<String>,
    /// The environment that `setup` has built.
    pub built: OnceLock<PathBuf>,
    /// What else the commands may read, because the worker's own settings name it.
    pub files_of_worker: Vec<PathBuf>,
    /// Leading fields of a line that are its key, at least 1.
    pub key_fields: usize,
    /// How many leading fields of the key decide the partition. `None` means all.
    pub partition_fields: Option<usize>,
    pub sort_values: bool,
    /// The parts of the key that decide its order.
    pub sort_by: Fields,
    /// The parts of the key that decide the partition. Takes precedence over `partition_fields`.
    pub partition_by: Fields,
    /// True if the mapper gets the path of a file instead of its bytes.
    pub raw: bool,
    pub files: Files,
    /// Variables by name.
    pub environment: BTreeMap<String, String>,
    pub timeout: Duration,
    pub limits: Limits,
    /// True if commands ask for a network.
    pub network: bool,
    /// Limits of the WebAssembly module. `None` for ordinary commands.
    pub guest: Option<Guest>,
}

impl Settings {
    /// Reads the settings for commands.
    pub fn from_parameters(parameters: &Parameters) -> Result<Self, ParameterError> {
        Self::with(parameters, None)
    }

    /// Reads the settings for a module. The words of each role are its arguments.
    #[cfg(feature = "wasm")]
    pub fn of_module(parameters: &Parameters) -> Result<Self, ParameterError> {
        match parameters.text(super::MODULE) {
            // Without a module, the arguments would be run as a command.
            "" => Err(parameters.error(super::MODULE, "its name is empty".to_owned())),
            module => Self::with(parameters, Some(module)),
        }
    }

    fn with(parameters: &Parameters, module: Option<&str>) -> Result<Self, ParameterError> {
        let command = |role: Role| {
            let words = command(parameters.text(role.word()), parameters.is_true("shell"));
            let mut words = words.map_err(|problem| parameters.error(role.word(), problem))?;
            if let Some(module) = module.filter(|_| !words.is_empty()) {
                words.insert(0, module.to_owned());
            }
            Ok(words)
        };
        let quantity =
            |name: &str, read: fn(&str) -> Result<u64, String>| match parameters.text(name) {
                "" => Ok(None),
                text => read(text)
                    .map(Some)
                    .map_err(|problem| parameters.error(name, problem)),
            };
        let parts = |name: &str| {
            let parts = Fields::parse(parameters.text(name));
            parts.map_err(|problem| parameters.error(name, problem))
        };
        let number = |name: &str| u64::try_from(parameters.integer(name)).unwrap_or(0);
        let fields = |name: &str| usize::try_from(number(name)).unwrap_or(usize::MAX);
        let some = |number: u64| Some(number).filter(|number| *number > 0);
        let memory_bytes = quantity("memory", bytes)?;
        let cpu_seconds = quantity("cpu-time", millis)?.map(|ms| ms.div_ceil(1_000).max(1));
        let (limits, guest) = match module {
            None => {
                let limits = Limits {
                    memory_bytes,
                    cpu_seconds,
                    open_files: some(number("open-files")),
                    file_bytes: quantity("file-size", bytes)?,
                };
                (limits, None)
            }
            Some(_) => {
                let guest = Guest {
                    memory_bytes: memory_bytes.unwrap_or(u64::MAX),
                    cpu_seconds,
                    fuel: some(number("fuel")),
                };
                (Limits::default(), Some(guest))
            }
        };
        let settings = Self {
            mapper: command(Role::Mapper)?,
            combiner: command(Role::Combiner)?,
            reducer: command(Role::Reducer)?,
            notice: Vec::new(),
            each: command(Role::Each)?,
            setup: command(Role::Setup)?,
            built: OnceLock::new(),
            files_of_worker: Vec::new(),
            key_fields: fields("key-fields").max(1),
            partition_fields: Some(fields("partition-fields")).filter(|count| *count > 0),
            sort_values: parameters.is_true("sort-values"),
            sort_by: parts("sort-by")?,
            partition_by: parts("partition-by")?,
            raw: parameters.is_true("raw"),
            files: Files::from_parameters(parameters),
            environment: environment(parameters)?,
            timeout: Duration::from_millis(quantity("timeout", millis)?.unwrap_or(u64::MAX)),
            limits,
            network: parameters.is_true("network"),
            guest,
        };
        settings.check_roles(parameters)?;
        Ok(settings)
    }

    fn check_roles(&self, parameters: &Parameters) -> Result<(), ParameterError> {
        if ![Role::Mapper, Role::Reducer, Role::Each]
            .iter()
            .any(|role| self.has(*role))
        {
            let detail = "there is neither a mapper nor a reducer: -p mapper=COMMAND".to_owned();
            return Err(parameters.error(Role::Mapper.word(), detail));
        }
        if self.raw && !self.has(Role::Mapper) {
            return Err(parameters.error("raw", "it needs a mapper".to_owned()));
        }
        Ok(())
    }

    /// Returns the settings for the command that reports the end of a job. No other role is set.
    pub fn for_notice(
        words: &[String],
        variables: &[(&str, String)],
        time_max: Duration,
        network: bool,
    ) -> Self {
        let variables = variables.iter();
        Self {
            notice: words.to_vec(),
            environment: variables
                .map(|(name, value)| ((*name).to_owned(), value.replace('\0', " ")))
                .collect(),
            ..Self::without_commands(time_max, network)
        }
    }

    /// Returns the settings for `setup`. Nothing else of the job is in them, because other jobs
    /// will use what it builds.
    pub fn of_setup(&self, timeout: Duration, network: bool, pip: &PipSettings) -> Self {
        Self {
            setup: self.setup.clone(),
            environment: pip.variables.clone(),
            files_of_worker: pip.files.clone(),
            ..Self::without_commands(timeout, network)
        }
    }

    fn without_commands(timeout: Duration, network: bool) -> Self {
        Self {
            mapper: Vec::new(),
            combiner: Vec::new(),
            reducer: Vec::new(),
            notice: Vec::new(),
            each: Vec::new(),
            setup: Vec::new(),
            built: OnceLock::new(),
            files_of_worker: Vec::new(),
            key_fields: 1,
            partition_fields: None,
            sort_values: false,
            sort_by: Fields::default(),
            partition_by: Fields::default(),
            raw: false,
            files: Files::Apart,
            environment: BTreeMap::new(),
            timeout,
            limits: Limits::default(),
            network,
            guest: None,
        }
    }

    /// Returns true if there is a command for this role.
    pub fn has(&self, role: Role) -> bool {
        !self.words(role).is_empty()
    }

    /// Returns program and arguments, or nothing if there is no such command.
    pub fn words(&self, role: Role) -> &[String] {
        match role {
            Role::Mapper => &self.mapper,
            Role::Combiner => &self.combiner,
            Role::Reducer => &self.reducer,
            Role::Notice => &self.notice,
            Role::Each => &self.each,
            Role::Setup => &self.setup,
        }
    }

    /// Returns only the program.
    pub fn program(&self, role: Role) -> &str {
        self.words(role).first().map_or("", String::as_str)
    }

    /// Returns the command for messages, shortened.
    pub fn shown(&self, role: Role) -> String {
        let text = self.words(role).join(" ");
        let text = text.replace(char::is_control, " ");
        match text.char_indices().nth(SHOWN_CHARS_MAX) {
            Some((end, _)) => format!("{}...", &text[..end]),
            None => text,
        }
    }

    /// Returns a signal's name, and the limit that may have caused it.
    pub fn signal(&self, signal: i32) -> String {
        let limits = &self.limits;
        match signal {
            4 => "signal 4 (SIGILL)".to_owned(),
            6 => "signal 6 (SIGABRT)".to_owned(),
            7 => "signal 7 (SIGBUS)".to_owned(),
            8 => "signal 8 (SIGFPE)".to_owned(),
            9 if limits.cpu_seconds.is_some() => {
                "signal 9 (SIGKILL), perhaps because of its `cpu-time`".to_owned()
            }
            9 => "signal 9 (SIGKILL)".to_owned(),
            11 => "signal 11 (SIGSEGV)".to_owned(),
            13 => "signal 13 (SIGPIPE)".to_owned(),
            15 => "signal 15 (SIGTERM)".to_owned(),
            24 => match limits.cpu_seconds {
                Some(seconds) => format!("signal 24 (SIGXCPU): `cpu-time` allows {seconds} s"),
                None => "signal 24 (SIGXCPU)".to_owned(),
            },
            25 => match limits.file_bytes {
                Some(bytes) => format!("signal 25 (SIGXFSZ): `file-size` allows {bytes} bytes"),
                None => "signal 25 (SIGXFSZ)".to_owned(),
            },
            other => format!("signal {other}"),
        }
    }
}

/// Splits a command into program and arguments.
pub(super) fn command(text: &str, shell: bool) -> Result<Vec<String>, String> {
    let words = if text.trim().is_empty() {
        return Ok(Vec::new());
    } else if shell {
        ["/bin/sh", "-c", text].map(str::to_owned).to_vec()
    } else if text.trim_start().starts_with('[') {
        serde_json::from_str::<Vec<String>>(text)
            .map_err(|error| format!("it is not a JSON list of strings: {error}"))?
    } else {
        shlex::split(text).ok_or("a quote in it is never closed")?
    };
    match words.first() {
        None => Err("its list is empty".to_owned()),
        Some(program) if program.is_empty() => Err("its program has no name".to_owned()),
        Some(_) if words.iter().any(|word| word.contains('\0')) => {
            Err("it contains a byte 0".to_owned())
        }
        Some(_) => Ok(words),
    }
}

fn environment(parameters: &Parameters) -> Result<BTreeMap<String, String>, ParameterError> {
    let given = parameters.to_map().into_iter();
    let mut variables = BTreeMap::new();
    for (parameter, value) in given {
        let Some(name) = parameter.strip_prefix(ENVIRONMENT) else {
            continue;
        };
        if name.contains(['=', '\0']) || value.contains('\0') {
            let detail =
                "a variable's name cannot contain `=`, and neither name nor value a byte 0"
                    .to_owned();
            return Err(parameters.error(&parameter, detail));
        }
        variables.insert(name.to_owned(), value);
    }
    Ok(variables)
}

/// Formats a time for messages.
pub(super) fn span(time: Duration) -> String {
    match time.as_millis() {
        ms if !ms.is_multiple_of(1_000) => format!("{ms} ms"),
        ms if !ms.is_multiple_of(60_000) => format!("{} s", ms / 1_000),
        ms => format!("{} min", ms / 60_000),
    }
}

/// Combines the job's limits with the worker's.
pub(super) fn limits(settings: &Settings, host: &dyn Host) -> Limits {
    // What a task has reserved may be more than a slot's share.
    let reserved = host.allocation().needs.get(MEMORY);
    let allowed = host.rules().memory_bytes.map(|share| share.max(reserved));
    let memory = [settings.limits.memory_bytes, allowed];
    Limits {
        memory_bytes: memory.into_iter().flatten().min(),
        ..settings.limits
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_words_as_a_shell_quotes_them_or_a_json_list() {
        let words = |text: &str| command(text, false).unwrap();
        assert_eq!(
            words("tr -cs '[:alpha:]' '\\n'"),
            ["tr", "-cs", "[:alpha:]", "\\n"]
        );
        assert_eq!(words(r#"["a b", "c\td"]"#), ["a b", "c\td"]);
        assert!(words("  ").is_empty());
        let shell = command("a | b", true).unwrap();
        assert_eq!(shell, ["/bin/sh", "-c", "a | b"]);
        for (text, problem) in [
            ("[1]", "JSON"),
            ("[]", "empty"),
            ("['a']", "JSON"),
            ("awk '{", "never closed"),
            ("''", "no name"),
            ("[\"a\\u0000\"]", "byte 0"),
        ] {
            let error = command(text, false).unwrap_err();
            assert!(error.contains(problem), "{text}: {error}");
        }
    }

    #[test]
    fn sizes_and_times_have_units() {
        assert_eq!(bytes("65536"), Ok(65_536));
        assert_eq!(bytes("512 mib"), Ok(512 << 20));
        assert_eq!(millis("90"), Ok(90_000));
        assert_eq!(millis("500ms"), Ok(500));
        assert_eq!(millis("10m"), Ok(600_000));
        assert_eq!(bytes("1.5GiB"), Ok(3 << 29));
        for text in ["", "x", "-1", "1.GiB", "99999999999TiB", "10 parsec"] {
            assert!(bytes(text).is_err(), "{text}");
            assert!(millis(text).is_err(), "{text}");
        }
        assert_eq!(span(Duration::from_secs(600)), "10 min");
        assert_eq!(span(Duration::from_secs(90)), "90 s");
        assert_eq!(span(Duration::from_millis(1_500)), "1500 ms");
    }
}
