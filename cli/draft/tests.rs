//! Tests how flags and job files become a job.

use clap::{CommandFactory, FromArgMatches};

use super::*;
use crate::args::{Cli, Command};

fn draft(words: &[&str], configured: &[String]) -> Result<Draft, Failure> {
    let all = ["vivat", "run"].iter().chain(words);
    let matches = Cli::command().try_get_matches_from(all).unwrap();
    let Command::Run(args) = Cli::from_arg_matches(&matches).unwrap().command else {
        panic!("not the command that was typed");
    };
    let matches = matches.subcommand_matches("run").unwrap();
    let given = FlagSources::new(matches, configured);
    Draft::new(
        args.what,
        &args.job,
        &given,
        Path::new("/project"),
        SecretSource::Workers,
    )
}

fn job_file(text: &str) -> (tempfile::TempDir, String) {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("job.toml");
    std::fs::write(&path, text).unwrap();
    let path = path.to_string_lossy().into_owned();
    (directory, path)
}

const FILE: &str = "input = \"a.txt\"\nreducers = 6\nsplit-size = \"1KiB\"\n\
    [[step]]\nprogram = \"grep\"\nparams.pattern = \"x\"\n";

#[test]
fn flag_goes_before_job_file_and_job_file_before_config_and_default() {
    let (_directory, path) = job_file(FILE);
    let configured = ["reducers".to_owned()];
    let of_file = draft(&[&path], &configured).unwrap();
    assert_eq!(of_file.steps[0].reducers, 6);
    assert_eq!(of_file.settings.split_size, ByteSize(1_024));
    assert_eq!(of_file.settings.priority, 50);
    let typed = ["--reducers", "2", "-p", "pattern=y", "--input", "b.txt"];
    let typed = draft(&[&[path.as_str()], &typed[..]].concat(), &[]).unwrap();
    assert_eq!(typed.steps[0].reducers, 2);
    assert_eq!(typed.steps[0].parameters["pattern"], "y");
    assert_eq!(typed.inputs.len(), 1);
    assert_eq!(typed.inputs[0].path, "/project/b.txt");
}

#[test]
fn flag_that_is_typed_with_its_default_value_goes_before_the_job_file() {
    let (_directory, path) = job_file(
        "input = \"a.csv\"\nformat = \"csv\"\npriority = 7\noverwrite = true\n\
         delimiter = \"|\"\nskip_lines = 2\n[[step]]\nprogram = \"group-by\"\n\
         params = { key = \"city\", aggregate = \"count\" }\n",
    );
    let of_file = draft(&[&path], &[]).unwrap();
    assert_eq!((of_file.settings.priority, of_file.overwrites()), (7, true));
    assert_eq!(of_file.steps[0].parameters["input.delimiter"], "|");
    let words = [
        path.as_str(),
        "--priority=50",
        "--overwrite=false",
        "--delimiter=;",
    ];
    let typed = draft(&words, &[]).unwrap();
    assert_eq!((typed.settings.priority, typed.overwrites()), (50, false));
    assert_eq!(typed.steps[0].parameters["input.delimiter"], ";");
    assert_eq!(typed.steps[0].parameters["input.skip-lines"], "2");
}

#[test]
fn what_is_wrong_is_found_before_anything_is_submitted() {
    for (words, exit) in [
        (&["wordcount", "a.txt"][..], 3),
        (&["word-count", "a.txt", "-p", "shape=round"], 2),
        (&["grep", "a.txt"], 2),
        (&["grep", "a.txt", "-p", "pattern=("], 2),
        (&["word-count"], 2),
        (&["word-count", "a.txt", "--format", "csv"], 2),
        (&["/nowhere/job.toml"], 3),
    ] {
        assert_eq!(draft(words, &[]).unwrap_err().exit, exit, "{words:?}");
    }
}

#[test]
fn sort_into_several_parts_takes_a_sample_first_and_into_one_part_none() {
    let words = [
        "sort",
        "a.bin",
        "--format",
        "fixed:100",
        "-p",
        "key-bytes=10",
    ];
    let several = draft(&words, &[]).unwrap();
    let programs: Vec<&str> = several
        .steps
        .iter()
        .map(|step| step.program.as_str())
        .collect();
    assert_eq!(programs, ["sort-sample", "sort"]);
    let [sample, sort] = &several.steps[..] else {
        panic!("{programs:?}");
    };
    assert!(sample.closes && sample.reducers == 1 && !sort.closes);
    assert_eq!(sample.parameters["parts"], "4");
    assert_eq!(sort.parameters["record-bytes"], "100");
    assert_eq!((sample.input, sort.input), (StepInput::Job, StepInput::Job));
    let table = ["sort", "a.txt", "-p", "csv-column=name"];
    assert_eq!(draft(&table, &[]).unwrap().format, InputFormat::Csv);
    let one = draft(&["sort", "a.txt", "--reducers", "1"], &[]).unwrap();
    assert_eq!(one.steps.len(), 1);
}

#[test]
fn later_step_reads_what_was_written_before_it_unless_the_file_says_otherwise() {
    let (_directory, path) = job_file(
        "input = \"a.txt\"\n[[step]]\nprogram = \"word-count\"\n\
         [[step]]\nprogram = \"sort\"\nreducers = 1\n\
         [[step]]\nprogram = \"sort\"\ninput = \"job\"\nreducers = 1\n",
    );
    let draft = draft(&[&path], &[]).unwrap();
    let inputs: Vec<StepInput> = draft.steps.iter().map(|step| step.input).collect();
    let expected = [StepInput::Job, StepInput::Step(0), StepInput::Job];
    assert_eq!(inputs, expected);
    for wrong in ["input = \"previous\"\n", "rounds = 0\n"] {
        let text = format!("input = \"a.txt\"\n[[step]]\nprogram = \"sort\"\n{wrong}");
        let (_directory, path) = job_file(&text);
        let refused = self::draft(&[&path], &[]).and_then(|draft| {
            let output = OutputLocation::Dataset { name: None };
            draft.spec(output, &HostIdentity("x".to_owned())).map(drop)
        });
        assert_eq!(refused.unwrap_err().exit, 2, "{wrong}");
    }
}

#[test]
fn file_urls_alone_need_no_worker_on_this_machine() {
    let words = ["word-count", "file:///a", "--output", "file:///o"];
    let files = |args: &[&str]| draft(args, &[]).unwrap().files_of_this_host().count();
    assert_eq!(files(&words), 0);
    assert_eq!(files(&["word-count", "file:///a", "b"]), 1);
}

#[test]
fn tables_on_this_machine_need_no_flag_for_their_format() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("app");
    std::fs::write(&path, "{\"level\":\"info\"}\n").unwrap();
    let path = path.to_string_lossy();
    let words = [
        "group-by",
        &path,
        "-p",
        "key=level",
        "-p",
        "aggregate=count",
    ];
    let table = |words: &[&str]| draft(words, &[]).unwrap().steps[0].parameters.clone();
    assert!(table(&words).values().any(|value| value == "jsonl"));
    let csv = [&words[..], &["--format", "csv"]].concat();
    assert!(!table(&csv).values().any(|value| value == "jsonl"));
}

/// Masters keep these hashes for months. If one changed, a repeated append would run again.
#[test]
fn request_of_a_key_keeps_its_form_and_has_no_defaults() {
    let line = ["grep", "a", "-ppattern=x", "--priority=7", "--key=k"];
    let values = serde_json::json!({
        "inputs": r#"["/project/a"]"#,
        "priority": "7",
        "secrets": "[]",
        "skip-bad-records": "0",
        "step.0": r#"["grep",null,1]"#,
        "step.0.pattern": r#""x""#,
    });
    let expected = vivat_identity::sha256(values.to_string().as_bytes());
    assert_eq!(draft(&line, &[]).unwrap().request.hash(), expected.0);
}
