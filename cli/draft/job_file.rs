//! A job file: the flags of `run`, written down.
//!
//! Most keys are settings that flags have too: they fill the fields of [`JobArgs`]. This module
//! defines the remaining keys.

use std::collections::BTreeMap;
use std::path::Path;

use clap::{Arg, Args, Command};
use serde::de::value::Error as NoValue;
use serde::de::{DeserializeOwned, Error as _, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::json;
use toml::de::DeTable;
use vivat_view::failure::Failure;

use crate::args::FlagSources;
use crate::args::file_value::{OneOrMany, Scalar, UNPARSED};
use crate::args::reading::ReadingArgs;
use crate::args::settings::JobArgs;

/// The content of a job file.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub struct JobFile {
    /// Paths and globs.
    pub input: OneOrMany,
    /// Files that every worker reads besides the input, by the names under which programs ask for
    /// them.
    #[serde(alias = "side_files")]
    pub side_files: BTreeMap<String, String>,
    /// The steps, at least one.
    pub step: Vec<StepFile>,
    /// The settings of the job. Only the fields named in `keys` come from the file.
    #[serde(skip)]
    settings: JobArgs,
    /// All keys of the file, with `-` for `_`.
    #[serde(skip)]
    keys: Vec<String>,
}

impl JobFile {
    /// Returns true if the file sets this key.
    pub fn has_key(&self, name: &str) -> bool {
        self.keys.iter().any(|key| key == name)
    }

    /// Returns the file of a job that runs one program and sets nothing.
    pub fn for_program(program: &str) -> Self {
        let step = StepFile {
            name: None,
            program: program.to_owned(),
            params: BTreeMap::new(),
            reducers: None,
            input: None,
            rounds: None,
        };
        Self {
            step: vec![step],
            ..Self::default()
        }
    }

    /// Returns the job's settings. A flag overrides the file, and the file overrides the flag's
    /// default, which may come from the config file.
    ///
    /// # Errors
    ///
    /// Exit 2 if clap refuses the flags, which it has accepted before.
    pub fn settings(&self, given: &FlagSources<'_>) -> Result<JobArgs, Failure> {
        let grammar = JobArgs::augment_args(Command::new("job"));
        let is_in_file = |flag: &&Arg| {
            let name = flag.get_long();
            self.keys.iter().any(|key| name == Some(key.as_str()))
        };
        let in_file = grammar.get_arguments().filter(is_in_file);
        let in_file: Vec<&str> = in_file.map(|flag| flag.get_id().as_str()).collect();
        let mut settings = self.settings.clone();
        given
            .fill(&mut settings, &in_file)
            .map_err(|error| Failure::usage(error.to_string()))?;
        Ok(settings)
    }
}

/// One `[[step]]`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct StepFile {
    /// The name by which later steps refer to this one's output.
    pub name: Option<String>,
    /// Name in the catalogue.
    pub program: String,
    /// `[step.params]`.
    #[serde(default)]
    pub params: BTreeMap<String, ParamFile>,
    /// Partitions of this step.
    #[serde(default, deserialize_with = "step_reducers")]
    pub reducers: Option<u32>,
    /// What it reads: `job` (the job's input, the first step always), `previous`
    /// (what the step before wrote) or the name of an earlier step.
    pub input: Option<String>,
    /// The maximum number of rounds, for programs that run in rounds.
    pub rounds: Option<u32>,
}

/// Reads the `reducers` of a step. `auto` follows the job's input, which a step may not read.
fn step_reducers<'de, D: Deserializer<'de>>(value: D) -> Result<Option<u32>, D::Error> {
    let count = Scalar::deserialize(value)?.to_string().parse();
    count.map(Some).map_err(|_| {
        D::Error::custom(
            "`reducers` of a step takes a number; put reducers = \"auto\" above the first [[step]]",
        )
    })
}

/// A parameter's value. A list means its items joined by commas, or the words of a command.
#[derive(Debug, Clone, Deserialize)]
#[serde(untagged)]
pub enum ParamFile {
    /// One value.
    One(Scalar),
    /// A list.
    Many(Vec<Scalar>),
}

impl ParamFile {
    /// Returns the value as it would be typed after `-p KEY=`.
    pub fn text(&self) -> String {
        self.joined(",")
    }

    /// Returns the value with this text between the items of a list.
    pub fn joined(&self, separator: &str) -> String {
        match self {
            Self::One(scalar) => scalar.to_string(),
            Self::Many(items) => items
                .iter()
                .map(ToString::to_string)
                .collect::<Vec<_>>()
                .join(separator),
        }
    }

    /// Returns the value as a command. A list becomes a JSON list of words.
    pub fn words(&self) -> String {
        match self {
            Self::One(scalar) => scalar.to_string(),
            Self::Many(items) => {
                let items: Vec<_> = items.iter().map(|item| json!(item.to_string())).collect();
                json!(items).to_string()
            }
        }
    }
}

/// Reads the job file that a word names, or makes one for the program of that name.
///
/// # Errors
///
/// Exit 3 if it does not exist, 2 if it is wrong, with the line.
pub fn load(word: &str, given: &FlagSources<'_>) -> Result<JobFile, Failure> {
    let Some(path) = &crate::args::job::job_file(word) else {
        return Ok(JobFile::for_program(word));
    };
    let text = std::fs::read_to_string(path)
        .map_err(|error| Failure::file("read the job file", path, &error))?;
    parse(&given.masked(text)?, path)
}

/// Reads a job file's text.
///
/// # Errors
///
/// Exit 2 if it is wrong, with the line.
pub fn parse(text: &str, path: &Path) -> Result<JobFile, Failure> {
    let refused = |error: toml::de::Error| {
        let at = error.span().map_or(0, |span| span.start);
        refusal(text, path, at, error.message())
    };
    let document = DeTable::parse(text).map_err(refused)?;
    let document = document.get_ref();
    let known = known_keys();
    for key in document.keys() {
        let name = &**key.get_ref();
        if !known.contains(&name) {
            let known = known.join("`, `");
            let problem = format!("unknown field `{name}`, expected one of `{known}`");
            return Err(refusal(text, path, key.span().start, &problem));
        }
    }
    // Each struct takes its own keys and ignores the others. With `#[serde(flatten)]` one pass
    // would do, but its errors name no line.
    let mut file: JobFile = toml::from_str(text).map_err(refused)?;
    file.settings = toml::from_str(text).map_err(refused)?;
    file.settings.reading = toml::from_str(text).map_err(refused)?;
    let keys = document.keys().map(|key| key.get_ref().replace('_', "-"));
    file.keys = keys.collect();
    if file.step.is_empty() {
        return Err(
            Failure::usage(format!("{}: there is no [[step]]", path.display()))
                .hint("add one: [[step]], and in it program = \"word-count\""),
        );
    }
    Ok(file)
}

/// Returns the failure for a problem at a byte of the text. It names the line, or the key whose
/// value cannot be parsed.
fn refusal(text: &str, path: &Path, at: usize, problem: &str) -> Failure {
    if let Some(problem) = problem.strip_prefix(UNPARSED) {
        let key = key_at(text, at).unwrap_or_default();
        return Failure::usage(format!("{UNPARSED}{key}: {problem}"));
    }
    let before = &text.as_bytes()[..at.min(text.len())];
    let line = before.iter().filter(|byte| **byte == b'\n').count() + 1;
    let failure = Failure::usage(format!("{}:{line}: {problem}", path.display()));
    match unknown_key(text) {
        Some((key, near)) => failure.hint(format!("did you mean `{near}` instead of `{key}`?")),
        None => failure,
    }
}

/// Returns the key whose value is at this byte of the text.
fn key_at(text: &str, at: usize) -> Option<String> {
    let document = DeTable::parse(text).ok()?;
    let mut entries = document.get_ref().iter();
    let (key, _) = entries.find(|(_, value)| value.span().contains(&at))?;
    Some(key.get_ref().replace('_', "-"))
}

/// Returns the first unknown key and the known one that it resembles, if there is one. Keys may be
/// written with `_` instead of `-`.
fn unknown_key(text: &str) -> Option<(String, &'static str)> {
    let table: toml::Table = text.parse().ok()?;
    let steps = table.get("step").and_then(toml::Value::as_array);
    let of_steps = steps.into_iter().flatten();
    let of_steps = of_steps.filter_map(toml::Value::as_table);
    let near = |key: &str, known: &[&'static str]| {
        let typed = key.replace('_', "-");
        let is_known = known.contains(&typed.as_str());
        let near = vivat_view::suggest::closest(&typed, known.iter().copied());
        near.filter(|_| !is_known)
            .map(|near| (key.to_owned(), near))
    };
    let known = known_keys();
    let of_job = table.keys().map(|key| near(key, &known));
    of_job
        .chain(of_steps.flat_map(|step| step.keys().map(|key| near(key, keys_of::<StepFile>()))))
        .flatten()
        .next()
}

/// Returns all keys of a job file outside its steps.
fn known_keys() -> Vec<&'static str> {
    [
        keys_of::<JobArgs>(),
        keys_of::<ReadingArgs>(),
        keys_of::<JobFile>(),
    ]
    .concat()
}

/// Returns the keys from which serde reads a struct, including their aliases.
pub fn keys_of<T: DeserializeOwned>() -> &'static [&'static str] {
    let mut keys: &'static [&'static str] = &[];
    let _no_value = T::deserialize(KeysOf(&mut keys));
    keys
}

/// A deserializer that has no value, and notes the keys that a struct asks for.
struct KeysOf<'a>(&'a mut &'static [&'static str]);

impl<'de> Deserializer<'de> for KeysOf<'_> {
    type Error = NoValue;

    fn deserialize_any<V: Visitor<'de>>(self, _visitor: V) -> Result<V::Value, NoValue> {
        Err(NoValue::custom("there is no value"))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        keys: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, NoValue> {
        *self.0 = keys;
        self.deserialize_any(visitor)
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option
        unit unit_struct newtype_struct seq tuple tuple_struct map enum identifier ignored_any
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn job_file_of_the_contract_is_read() {
        let text = r#"
            name     = "player-averages"
            comment  = "season averages by player"
            input    = ["data/input/game-logs.csv"]
            format   = "csv"
            output   = "out/player-averages"
            reducers = 4
            priority = 50

            [[step]]
            program = "group-by"
            [step.params]
            key = ["PLAYER_NAME"]
            limit = 3
        "#;
        let file = parse(text, Path::new("job.toml")).unwrap();
        assert_eq!(file.input.list(), ["data/input/game-logs.csv"]);
        assert_eq!(file.step[0].params["key"].text(), "PLAYER_NAME");
        assert_eq!(file.step[0].params["limit"].text(), "3");
        assert_eq!(file.step[0].params["key"].words(), r#"["PLAYER_NAME"]"#);
    }

    #[test]
    fn unknown_key_is_refused_with_its_line() {
        let text = "name = \"x\"\nreducer = 4\n[[step]]\nprogram = \"grep\"\n";
        let failure = parse(text, Path::new("job.toml")).unwrap_err();
        assert_eq!(failure.exit, 2);
        assert!(
            failure.message.starts_with("job.toml:2:"),
            "{}",
            failure.message
        );
        assert_eq!(
            failure.hint,
            "did you mean `reducers` instead of `reducer`?"
        );
        assert!(parse("name = \"x\"", Path::new("job.toml")).is_err());
    }

    #[test]
    fn key_of_a_step_that_is_misspelt_is_answered_with_the_one_that_was_meant() {
        let text = "input = \"x\"\n[[step]]\nprogram = \"grep\"\nround = 3\n";
        let failure = parse(text, Path::new("job.toml")).unwrap_err();
        assert!(failure.hint.contains("`rounds`"), "{failure:?}");
        let text = "size_hint = \"1GiB\"\n[[step]]\nprogram = \"grep\"\ncolour = 3\n";
        let failure = parse(text, Path::new("job.toml")).unwrap_err();
        assert!(failure.message.contains("colour"), "{failure:?}");
        assert_eq!(failure.hint, "");
    }

    #[test]
    fn key_of_a_setting_has_the_name_of_its_flag_and_may_be_written_with_underscores() {
        let flags = JobArgs::augment_args(Command::new("job"));
        let keys = [keys_of::<JobArgs>(), keys_of::<ReadingArgs>()].concat();
        assert!(keys.contains(&"max-attempts") && keys.contains(&"skip-lines"));
        for key in &keys {
            let name = key.replace('_', "-");
            let mut names = flags.get_arguments().filter_map(Arg::get_long);
            assert!(names.any(|flag| flag == name), "{key} has no flag");
            let underscored = name.replace('-', "_");
            assert!(keys.contains(&underscored.as_str()), "no {underscored}");
        }
    }

    #[test]
    fn value_that_cannot_be_parsed_is_refused_with_its_key() {
        for (line, message) in [
            ("delimiter = \"ab\"", "job file: delimiter: "),
            (
                "skip-lines = 1\ncomment_lines = \"ab\"",
                "job file: comment-lines: ",
            ),
            ("split_size = \"much\"", "job file: split-size: "),
            ("split-size = []", "job.toml:1: data did not match"),
            (
                "policy = 3",
                "job.toml:1: invalid type: integer `3`, expected a string",
            ),
            (
                "priority = 300",
                "job.toml:1: invalid value: integer `300`, expected u8",
            ),
        ] {
            let text = format!("{line}\n[[step]]\nprogram = \"grep\"\n");
            let failure = parse(&text, Path::new("job.toml")).unwrap_err();
            assert_eq!(failure.exit, 2);
            assert!(failure.message.starts_with(message), "{}", failure.message);
        }
    }
}
