//! The settings of a job. A flag and a key of the job file fill the same field, so a new setting is
//! one field here, or in [`ReadingArgs`].
//!
//! Keys have the names of the flags, and `_` may stand for `-`.

use clap::{ArgAction, Args};
use serde::Deserialize;
use vivat_shared::job::Policy;
use vivat_shared::resources::Resources;
use vivat_view::quantity::{ByteSize, TimeSpan};

use super::Switch;
use super::amounts::Reducers;
use super::file_value::{list, scalar, text};
use super::reading::{FormatArg, ReadingArgs, formats};

/// Parses `on` or `off`.
pub(crate) fn switch(text: &str) -> Result<bool, String> {
    match text {
        "on" => Ok(true),
        "off" => Ok(false),
        _ => Err("on or off".to_owned()),
    }
}

/// The settings of a job. `Default` only provides placeholders for keys that a job file omits. The
/// flags and their defaults replace them later.
#[derive(Debug, Clone, Default, Args, Deserialize)]
#[command(next_help_heading = "Job options")]
#[serde(default, rename_all = "kebab-case")]
pub struct JobArgs {
    /// Directory for the result: new, empty, or one to replace
    #[arg(long, value_name = "DEST")]
    pub output: Option<String>,
    /// A parameter of the program (`vivat program show NAME`)
    #[arg(short = 'p', long = "param", value_name = "KEY=VALUE")]
    #[serde(skip)]
    pub params: Vec<Param>,
    /// A file that every task can read besides its input; commands of `exec` find it in their
    /// working directory, as NAME or under its own name
    #[arg(long = "side-file", value_name = "[NAME=]PATH")]
    #[serde(skip)]
    pub side_files: Vec<SideFileArg>,
    /// Number of partitions, and so of the result's parts; auto: by the size of the input; 0: no
    /// shuffle, and a part for each task [default: 4, and auto above 1 GiB of input]
    #[arg(long, value_name = "N")]
    #[serde(deserialize_with = "scalar::<Reducers, _, _>")]
    pub reducers: Option<Reducers>,
    /// A name for people
    #[arg(long, value_name = "TEXT")]
    pub name: Option<String>,
    /// A remark for people
    #[arg(long, value_name = "TEXT")]
    pub comment: Option<String>,
    /// Where the input comes from, for people
    #[arg(long, value_name = "TEXT")]
    pub source: Option<String>,
    /// How large the input is expected to be, for people, `job plan` and --reducers auto
    #[arg(long, value_name = "BYTES")]
    #[serde(alias = "size_hint", deserialize_with = "scalar::<ByteSize, _, _>")]
    pub size_hint: Option<ByteSize>,
    /// The format of the input.
    #[arg(long, value_name = "FORMAT", help = formats())]
    #[serde(deserialize_with = "text::<FormatArg, _, _>")]
    pub format: Option<FormatArg>,
    /// Bytes of input that one map task reads
    #[arg(
        long,
        value_name = "BYTES",
        default_value_t = ByteSize(vivat_shared::job::SPLIT_BYTES_DEFAULT)
    )]
    #[serde(alias = "split_size", deserialize_with = "scalar::<ByteSize, _, _>")]
    pub split_size: ByteSize,
    /// 0 to 100; higher goes first
    #[arg(
        long,
        value_name = "0..100",
        default_value_t = vivat_shared::job::PRIORITY_DEFAULT,
        value_parser = clap::value_parser!(u8).range(0..=100)
    )]
    pub priority: u8,
    /// Placement: locality, least-loaded, round-robin, random or score
    #[arg(long, value_name = "POLICY", default_value_t = Policy::Locality)]
    #[serde(deserialize_with = "text::<Policy, _, _>")]
    pub policy: Policy,
    /// Fail the job after this many failures of one task
    #[arg(
        long = "max-attempts",
        value_name = "N",
        default_value_t = vivat_shared::job::ATTEMPTS_DEFAULT,
        value_parser = clap::value_parser!(u8).range(1..)
    )]
    #[serde(rename = "max-attempts", alias = "max_attempts")]
    pub attempts_max: u8,
    /// Run at most this many tasks at once; turns --speculation off unless that is given
    #[arg(long = "max-running", value_name = "N")]
    #[serde(rename = "max-running", alias = "max_running")]
    pub running_max: Option<u32>,
    /// How many bad records the whole job may skip; a record is bad when the program fails on it
    /// twice
    #[arg(long = "skip-bad-records", value_name = "N", default_value_t = 0)]
    #[serde(rename = "skip-bad-records", alias = "skip_bad_records")]
    pub skipped_max: u64,
    /// Whether a slow task may get a second attempt while the first still runs
    #[arg(
        long,
        value_name = "on|off",
        action = ArgAction::Set,
        default_value = "on",
        value_parser = switch
    )]
    pub speculation: bool,
    /// Replace the result at the output; other files there stay
    #[arg(long, switch())]
    pub overwrite: bool,
    /// Leave out inputs on which a command fails, and exit with 8
    #[arg(long, switch())]
    #[serde(alias = "keep_going")]
    pub keep_going: bool,
    /// Replace the output of `each`, but run only inputs that are new, changed or failed
    #[arg(long, switch())]
    pub reuse: bool,
    /// With --reuse: also keep the results of inputs that are gone
    #[arg(long, switch())]
    #[serde(alias = "keep_others")]
    pub keep_others: bool,
    /// Where a later job will put what it makes of this result; for the Python module
    #[arg(long, hide = true, value_name = "DEST")]
    #[serde(skip)]
    pub final_output: Option<String>,
    /// What each task needs: cores=2,memory=3GiB,gpu=1
    #[arg(long, value_name = "NAME=AMOUNT,...")]
    #[serde(deserialize_with = "text::<Resources, _, _>")]
    pub needs: Option<Resources>,
    /// A secret of the workers: variables for commands, or keys for URLs. Without a cluster, your
    /// variable NAME, or your file NAME.toml or NAME
    #[arg(long = "secret", value_name = "NAME")]
    #[serde(rename = "secret", deserialize_with = "list")]
    pub secrets: Vec<String>,
    /// Submit only once: the same key and line give the same job
    #[arg(long, value_name = "KEY")]
    pub key: Option<String>,
    /// What --key compares in the place of this line, or `none`; for the Python module
    #[arg(long, hide = true, value_name = "HASH")]
    #[serde(skip)]
    pub fingerprint: Option<String>,
    /// Stop waiting after this time; the job keeps running
    #[arg(long, value_name = "TIME")]
    #[serde(skip)]
    pub timeout: Option<TimeSpan>,
    /// Fail the job after this time
    #[arg(long, value_name = "TIME")]
    #[serde(alias = "job_timeout", deserialize_with = "scalar::<TimeSpan, _, _>")]
    pub job_timeout: Option<TimeSpan>,
    /// Wait so long for a store that is away; 0: never [default: 15m]
    #[arg(long, value_name = "TIME")]
    #[serde(alias = "outage_wait", deserialize_with = "scalar::<TimeSpan, _, _>")]
    pub outage_wait: Option<TimeSpan>,
    /// Notify when the job ends, at least once: a URL gets a POST; a command runs on a worker that
    /// gives commands network access
    #[arg(long, value_name = "URL|CMD")]
    pub notify: Option<String>,
    /// How the input is written.
    #[command(flatten)]
    #[serde(skip)]
    pub reading: ReadingArgs,
}

/// `KEY=VALUE`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Param {
    /// Name of the parameter.
    pub key: String,
    /// Its value as text.
    pub value: String,
}

impl std::str::FromStr for Param {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (key, value) = text
            .split_once('=')
            .filter(|(key, _)| !key.is_empty())
            .ok_or_else(|| "KEY=VALUE is needed".to_owned())?;
        Ok(Self {
            key: key.to_owned(),
            value: value.to_owned(),
        })
    }
}

/// `PATH` or `NAME=PATH`. The text before an equals sign is a name unless it contains a slash.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SideFileArg {
    /// The name under which the job finds the file.
    pub name: String,
    /// The path as it was typed.
    pub path: String,
}

impl std::str::FromStr for SideFileArg {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let named = text.split_once('=').filter(|(name, _)| !name.contains('/'));
        // A shell completes the name of a folder with a slash.
        let own = text
            .trim_end_matches('/')
            .rsplit('/')
            .next()
            .unwrap_or(text);
        let (name, path) = named.unwrap_or((own, text));
        if name.is_empty() || path.is_empty() {
            return Err("the path of a file is needed, or NAME=PATH".to_owned());
        }
        Ok(Self {
            name: name.to_owned(),
            path: path.to_owned(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameter_keeps_everything_after_the_first_equals_sign() {
        let param: Param = "pattern=a=b".parse().unwrap();
        assert_eq!(
            (param.key.as_str(), param.value.as_str()),
            ("pattern", "a=b")
        );
        assert!("pattern".parse::<Param>().is_err());
        assert!("=x".parse::<Param>().is_err());
    }

    #[test]
    fn side_file_has_its_own_name_unless_it_is_given_another() {
        let parse = |text: &str| {
            let file: SideFileArg = text.parse()?;
            Ok::<_, String>((file.name, file.path))
        };
        let named = |name: &str, path: &str| Ok((name.to_owned(), path.to_owned()));
        assert_eq!(parse("lib/words.txt"), named("words.txt", "lib/words.txt"));
        assert_eq!(parse("stop=lib/w.txt"), named("stop", "lib/w.txt"));
        assert_eq!(parse("./a=b.txt"), named("a=b.txt", "./a=b.txt"));
        assert_eq!(parse("m=s3://b/k?v=1"), named("m", "s3://b/k?v=1"));
        assert_eq!(parse("lib/"), named("lib", "lib/"));
        for wrong in ["", "/", "=x", "x="] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }
}
