//! A job that is written as text becomes the same job when it is read again.

use vivat_shared::job::{JobSpec, OutputLocation};
use vivat_shared::submission::Submission;

use std::path::Path;

use clap::{CommandFactory, FromArgMatches};

use crate::args::{Cli, Command, FlagSources};
use crate::draft::Draft;
use crate::draft::paths::Location;
use crate::draft::secrets::SecretSource;
use vivat_view::job_text::{command_line, job_file};

fn drafted(words: &[&str], directory: &Path) -> (JobSpec, Submission) {
    let matches = Cli::command().try_get_matches_from(words).unwrap();
    let Command::Run(args) = Cli::from_arg_matches(&matches).unwrap().command else {
        panic!("not the command that was typed");
    };
    let given = FlagSources::new(matches.subcommand_matches("run").unwrap(), &[]);
    let draft = Draft::new(
        args.what,
        &args.job,
        &given,
        directory,
        SecretSource::Workers,
    )
    .unwrap();
    let host = vivat_shared::job::HostIdentity("here".to_owned());
    let output = match &draft.output {
        Some(output) => output.clone(),
        None => Location::parse("/out", "output", directory).unwrap(),
    };
    let spec = draft.spec(output.output(&host), &host).unwrap();
    (spec, draft.typed)
}

#[test]
fn job_that_is_written_as_a_file_and_as_a_command_is_the_same_job() {
    let directory = tempfile::tempdir().unwrap();
    let typed = [
        "vivat",
        "run",
        "group-by",
        "it's a \"table\".csv",
        "--format=csv",
        "--delimiter=;",
        "-pkey=team name",
        "-paggregate=sum(points)",
        "--output=out",
        "--reducers=7",
        "--priority=80",
        "--max-running=3",
        "--secret=lake",
        "--secret=TOKEN",
        "--name=by team",
        "--speculation=off",
        "--overwrite",
        "--job-timeout=90s",
        "--outage-wait=2m",
        "--split-size=1MiB",
    ];
    let (spec, submission) = drafted(&typed, directory.path());

    let file = directory.path().join("again.toml");
    std::fs::write(&file, job_file(&spec, &submission)).unwrap();
    let again = ["vivat", "run", file.to_str().unwrap()];
    let elsewhere = Path::new("/");
    assert_eq!(
        without_texts(drafted(&again, elsewhere).0),
        without_texts(spec.clone())
    );

    let line = command_line(&spec, &submission).unwrap();
    let words = shlex::split(&line).unwrap();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    assert_eq!(
        without_texts(drafted(&words, elsewhere).0),
        without_texts(spec)
    );
}

/// Clears the typed form of paths, which may differ.
fn without_texts(mut spec: JobSpec) -> JobSpec {
    for input in &mut spec.inputs {
        input.display.clear();
    }
    if let OutputLocation::Directory { display, .. } = &mut spec.output {
        display.clear();
    }
    spec
}

#[test]
fn pattern_of_a_log_belongs_to_the_job() {
    let pattern = "$time [$level] $message";
    let says = format!("--log-pattern={pattern}");
    let typed = [
        "vivat",
        "run",
        "group-by",
        "/app.log",
        "--format=log",
        &says,
        "-pkey=level",
        "-paggregate=count",
    ];
    let (spec, submission) = drafted(&typed, Path::new("/"));
    let line = command_line(&spec, &submission).unwrap();
    assert!(line.contains(pattern), "{line}");
    let file = job_file(&spec, &submission);
    assert!(file.contains(pattern), "{file}");
}

#[test]
fn steps_that_read_one_another_do_so_again() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("two.toml");
    let text = "input = \"/a.txt\"\noutput = \"/out\"\n[[step]]\nprogram = \"word-count\"\n\
                    [[step]]\nprogram = \"grep\"\nreducers = 2\n\
                    params = { pattern = \"x=\\\"1\" }\n";
    std::fs::write(&file, text).unwrap();
    let words = ["vivat", "run", file.to_str().unwrap()];
    let (spec, submission) = drafted(&words, directory.path());
    assert_eq!(command_line(&spec, &submission), None);
    std::fs::write(&file, job_file(&spec, &submission)).unwrap();
    assert_eq!(drafted(&words, directory.path()).0, spec);
}
