//! Turns a script's description into the text of a job file.

use std::collections::BTreeMap;

use toml::{Table, Value};
use vivat_view::failure::{Failure, exit};

use super::describe::{Description, Step};
use super::jobconf::{self, Shape};

/// Where Python looks for additional modules. It must include a task's working directory, which has
/// the job's files.
const MODULES: &str = "PYTHONPATH";
/// Where Python looks for packages that users installed for themselves. The default is below the
/// user's home, and tasks have no home.
const USER_BASE: &str = "PYTHONUSERBASE";

/// The variable in which Hadoop tells tasks the name of their job.
const JOB_NAME: &str = "env.mapreduce_job_name";
/// The scheme that is put before the name of a map's input, as mrjob's own runners do.
const INPUT_SCHEME: (&str, &str) = ("env.VIVAT_INPUT_SCHEME", "file");

/// Says that the mapper tells several files apart, so that a task may have more than one.
const READS_FRAMES: &str = "env.VIVAT_READS_FRAMES";

/// The input format for mappers that get whole files.
const WHOLE_FILES: &str = "whole-file";

/// What the user typed.
#[derive(Debug)]
pub struct Invocation {
    /// The path of the script.
    pub script: String,
    /// The inputs before `--`.
    pub inputs: Vec<String>,
    /// The job's name, if it is not that of the script.
    pub name: Option<String>,
}

/// A job file, plus the settings that it cannot express.
#[derive(Debug)]
pub struct JobText {
    /// The text of the file.
    pub toml: String,
    /// The number of partitions of each step, if the script sets it.
    pub reducers: Vec<Option<u32>>,
    /// Warnings for the user.
    pub warnings: Vec<String>,
}

impl JobText {
    /// Creates a job file from a description. `parameters` are for `exec`, and go to every step.
    ///
    /// # Errors
    ///
    /// Exit 2 if there is no input, or if a property is refused.
    pub fn new(
        job: &Description,
        args: &Invocation,
        parameters: &[(String, String)],
        near: bool,
    ) -> Result<Self, Failure> {
        let inputs: Vec<Value> = inputs(job, args)?.into_iter().map(Value::from).collect();
        let mut warnings = unread(job);
        let mut reducers = Vec::new();
        let mut steps = Vec::new();
        for (position, step) in job.steps.iter().enumerate() {
            let shape = jobconf::shape(job, step, position + 1)?;
            let is_reduced = step.reducer.is_some() && !shape.map_only;
            if !is_reduced && step.combiner.is_some() {
                warnings.push(format!(
                    "step {}: the combiner is ignored, because there is no reducer",
                    position + 1
                ));
            }
            let mut params = params(job, step, &shape, parameters, near);
            let name = args.name.as_deref().unwrap_or(script_name(&args.script));
            params.entry(JOB_NAME).or_insert(name.into());
            let mut table = Table::new();
            table.insert("program".to_owned(), "exec".into());
            table.insert("params".to_owned(), params.into());
            steps.push(Value::from(table));
            reducers.push(shape.reducers);
            warnings.extend(shape.warnings);
        }
        let mut file = Table::new();
        let mut set = |key: &str, value: Value| file.insert(key.to_owned(), value);
        set("name", script_name(&args.script).into());
        set("input", inputs.into());
        if job.steps.first().is_some_and(|step| step.raw) {
            set("format", WHOLE_FILES.into());
        }
        if let Some(output) = &job.output {
            set("output", output.as_str().into());
        }
        let files = job.files.iter();
        let files = files.map(|(name, path)| (name.clone(), Value::from(path.as_str())));
        set("side-files", files.collect::<Table>().into());
        set("step", steps.into());
        Ok(Self {
            toml: file.to_string(),
            reducers,
            warnings,
        })
    }
}

/// Returns true if the job may still be running after this failure of the wait.
pub fn may_live_on(failure: &Failure) -> bool {
    [exit::TIMEOUT, exit::TEMPORARY, exit::INTERRUPTED].contains(&failure.exit)
}

fn inputs(job: &Description, args: &Invocation) -> Result<Vec<String>, Failure> {
    let all: Vec<String> = args.inputs.iter().chain(&job.inputs).cloned().collect();
    if all.is_empty() {
        return Err(Failure::usage("no input is named")
            .hint(format!("vivat mrjob {} FILE... [-- ARGS]", args.script)));
    }
    Ok(all)
}

fn script_name(script: &str) -> &str {
    script.rsplit('/').next().unwrap_or(script)
}

/// Returns warnings for Hadoop-only options. They do not affect the result here.
fn unread(job: &Description) -> Vec<String> {
    let options = job.unread.iter().map(|option| match option.as_str() {
        "step_output_dir" => "--step-output-dir is not read: what one step writes for the next \
            is not kept; to see it, run the steps up to there as a job of their own"
            .to_owned(),
        other => format!("--{other} is Java and not used: leave it out"),
    });
    let formats = [
        ("HADOOP_INPUT_FORMAT", &job.input_format),
        ("HADOOP_OUTPUT_FORMAT", &job.output_format),
    ]
    .into_iter()
    .filter_map(|(name, value)| {
        let value = value.as_ref()?;
        Some(format!("{name} is Java and not used: {value}"))
    });
    options.chain(formats).collect()
}

fn params(
    job: &Description,
    step: &Step,
    shape: &Shape,
    parameters: &[(String, String)],
    near: bool,
) -> Table {
    let mut table = Table::new();
    let mut set = |key: String, value: String| table.insert(key, value.into());
    let reducer = step.reducer.as_ref().filter(|_| !shape.map_only);
    // A step without a reducer needs a mapper, even one that changes nothing.
    let as_it_is = vec!["cat".to_owned()];
    // Without a reducer, the combiner is ignored.
    let (mapper, combiner) = match (&step.map_combine, reducer) {
        (Some(both), Some(_)) => (Some(both), None),
        (None, Some(_)) => (step.mapper.as_ref(), step.combiner.as_ref()),
        (_, None) => (step.mapper.as_ref().or(Some(&as_it_is)), None),
    };
    let commands = [
        ("mapper", mapper),
        ("combiner", combiner),
        ("reducer", reducer),
    ];
    for (name, command) in commands {
        if let Some(command) = command {
            set(name.to_owned(), serde_json::json!(command).to_string());
        }
    }
    if step.raw {
        set("raw".to_owned(), "true".to_owned());
        // The job's format has the same effect. This is for code that sees only the step.
        set("format".to_owned(), WHOLE_FILES.to_owned());
    }
    if shape.sort_values {
        set("sort-values".to_owned(), "true".to_owned());
    }
    let fields = [
        ("key-fields", shape.key_fields),
        ("partition-fields", shape.partition_fields),
    ];
    for (name, fields) in fields {
        if let Some(fields) = fields {
            set(name.to_owned(), fields.to_string());
        }
    }
    let parts = [
        ("sort-by", &shape.sort_by),
        ("partition-by", &shape.partition_by),
    ];
    for (name, parts) in parts {
        if let Some(parts) = parts {
            set(name.to_owned(), parts.clone());
        }
    }
    set(INPUT_SCHEME.0.to_owned(), INPUT_SCHEME.1.to_owned());
    // A separate combiner process shares the directory, and is not told the current file.
    let is_given = |role: &str| parameters.iter().any(|(key, _)| key == role);
    if step.frames && combiner.is_none() && !is_given("mapper") && !is_given("combiner") {
        set(READS_FRAMES.to_owned(), "1".to_owned());
    }
    for (name, value) in environment(job, step, near) {
        set(format!("env.{name}"), value);
    }
    for (key, value) in parameters {
        set(key.clone(), value.clone());
    }
    table
}

/// Returns the variables of the tasks: properties as Hadoop Streaming passes them, then the
/// script's own variables.
fn environment(job: &Description, step: &Step, near: bool) -> BTreeMap<String, String> {
    let variable = |name: &str| -> String {
        let letter = |letter: char| {
            if letter.is_ascii_alphanumeric() {
                letter
            } else {
                '_'
            }
        };
        name.chars().map(letter).collect()
    };
    let mut all: BTreeMap<String, String> = step
        .jobconf
        .iter()
        .map(|(name, value)| (variable(name), value.clone()))
        .collect();
    all.extend(job.environment.clone());
    if let Some(base) = job.user_base.as_ref().filter(|_| near) {
        all.entry(USER_BASE.to_owned()).or_insert(base.clone());
    }
    let own = job.environment.get(MODULES).cloned();
    let here = std::env::var(MODULES).ok().filter(|_| near);
    let modules = [Some(".".to_owned()), own, here.map(absolute)];
    let modules: Vec<String> = modules.into_iter().flatten().collect();
    all.insert(MODULES.to_owned(), modules.join(":"));
    all
}

/// Makes a search path absolute, so that it works in another directory.
fn absolute(search: String) -> String {
    let Ok(here) = std::env::current_dir() else {
        return search;
    };
    let parts = search.split(':').map(|part| here.join(part));
    let parts: Vec<String> = parts
        .map(|part| part.to_string_lossy().into_owned())
        .collect();
    parts.join(":")
}

#[cfg(test)]
mod tests {

    use super::*;

    fn args(words: &[&str]) -> Invocation {
        Invocation {
            script: words[0].to_owned(),
            inputs: words[1..].iter().map(ToString::to_string).collect(),
            name: None,
        }
    }

    fn description() -> Description {
        let text = r##"{"steps": [
            {"mapper": ["python3", "a b.py", "--mapper"], "combiner": ["cat"], "raw": true},
            {"reducer": ["head", "-n", "1"], "jobconf": {"mapreduce.job.reduces": "1"}}],
            "files": {"a b.py": "/project/a b.py"}, "environment": {"MODE": "x"}}"##;
        serde_json::from_str(text).unwrap()
    }

    #[test]
    fn each_step_becomes_a_step_of_one_job_file() {
        let param = ("timeout".to_owned(), "1h".to_owned());
        let args = args(&["dir/s.py", "a.txt"]);
        let text = JobText::new(&description(), &args, &[param], false).unwrap();
        let file: Table = text.toml.parse().unwrap();
        assert_eq!(file["name"].as_str(), Some("s.py"));
        assert_eq!(file["format"].as_str(), Some("whole-file"));
        assert_eq!(
            file["side-files"]["a b.py"].as_str(),
            Some("/project/a b.py")
        );
        let [first, second] = &file["step"].as_array().unwrap()[..] else {
            panic!("{}", text.toml);
        };
        let first = first["params"].as_table().unwrap();
        assert_eq!(
            first["mapper"].as_str(),
            Some(r#"["python3","a b.py","--mapper"]"#)
        );
        assert_eq!(first["env.MODE"].as_str(), Some("x"));
        assert_eq!(first["env.PYTHONPATH"].as_str(), Some("."));
        assert!(!first.contains_key("combiner") && text.warnings.len() == 1);
        let second = second["params"].as_table().unwrap();
        assert_eq!(second["env.mapreduce_job_reduces"].as_str(), Some("1"));
        assert_eq!(second["timeout"].as_str(), Some("1h"));
        assert_eq!(text.reducers, [None, Some(1)]);
    }

    #[test]
    fn step_that_wants_no_reduces_is_its_mapper_alone() {
        let mut job = description();
        let none = [("mapred.reduce.tasks".to_owned(), "0".to_owned())];
        job.steps[1].jobconf = none.into();
        let text = JobText::new(&job, &args(&["s.py", "a.txt"]), &[], true).unwrap();
        let file: Table = text.toml.parse().unwrap();
        let params = file["step"][1]["params"].as_table().unwrap();
        assert_eq!(params["mapper"].as_str(), Some(r#"["cat"]"#));
        assert!(!params.contains_key("reducer"));
        assert_eq!(text.reducers, [None, None]);
    }

    #[test]
    fn mapper_and_combiner_share_a_process_only_before_a_reducer() {
        let text = r#"{"steps": [{"mapper": ["m"], "combiner": ["c"], "map_combine": ["both"],
            "reducer": ["r"]}], "files": {}, "environment": {}}"#;
        let params = |job: &Description| {
            let text = JobText::new(job, &args(&["s.py", "a.txt"]), &[], true).unwrap();
            let file: Table = text.toml.parse().unwrap();
            file["step"][0]["params"].as_table().unwrap().clone()
        };
        let mut job: Description = serde_json::from_str(text).unwrap();
        let reduced = params(&job);
        assert_eq!(reduced["mapper"].as_str(), Some(r#"["both"]"#));
        assert!(!reduced.contains_key("combiner") && reduced.contains_key("reducer"));
        job.steps[0].reducer = None;
        assert_eq!(params(&job)["mapper"].as_str(), Some(r#"["m"]"#));
    }

    #[test]
    fn only_the_script_itself_gets_several_files_in_frames() {
        let framed = |frames: bool, params: &[(String, String)]| {
            let mut job = description();
            job.steps[0].frames = frames;
            let text = JobText::new(&job, &args(&["s.py", "a.txt"]), params, true).unwrap();
            text.toml.contains(READS_FRAMES)
        };
        assert!(framed(true, &[]) && !framed(false, &[]));
        for role in ["mapper", "combiner"] {
            let other = (role.to_owned(), "cat".to_owned());
            assert!(!framed(true, &[other]), "{role}");
        }
    }

    #[test]
    fn mapper_beside_a_combiner_of_its_own_gets_one_file() {
        let mut job = description();
        job.steps[0].frames = true;
        job.steps[0].reducer = Some(vec!["cat".to_owned()]);
        let text = JobText::new(&job, &args(&["s.py", "a.txt"]), &[], true).unwrap();
        assert!(!text.toml.contains(READS_FRAMES), "{}", text.toml);
    }

    #[test]
    fn job_without_input_is_refused_and_inputs_may_stand_among_the_scripts_arguments() {
        let refused = JobText::new(&description(), &args(&["s.py"]), &[], true).unwrap_err();
        assert_eq!(refused.exit, 2);
        let mut job = description();
        job.inputs = vec!["x".to_owned()];
        let text = JobText::new(&job, &args(&["s.py"]), &[], true).unwrap();
        assert!(text.toml.contains(r#"input = ["x"]"#), "{}", text.toml);
    }
}
