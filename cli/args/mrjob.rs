//! Arguments of `vivat mrjob`.

use clap::Args;

use super::settings::JobArgs;

/// `vivat mrjob`
#[derive(Debug, Args)]
#[command(
    long_about = "Run an mrjob script as it is, and print its result.\n\nThe script is asked for \
        its steps; each becomes a step of one job, whose mappers, combiners and reducers are the \
        script's, run by `exec` on the workers. The script and the files that it names go with \
        the job; workers need Python, and mrjob unless --requirements installs it.",
    after_help = "Examples:\n  vivat mrjob word_freq.py 'books/*.txt'\n  \
        vivat mrjob top_words.py books/*.txt --reducers 2 -- --top 20\n  \
        vivat mrjob --python venv/bin/python stop_words.py a.txt --output out -- --stop s.txt\n  \
        vivat mrjob visits.py 'logs/*.gz' -D mapreduce.job.reduces=4 --output-dir out"
)]
pub struct MrjobArgs {
    /// The Python that has mrjob; tasks use it too
    #[arg(long, value_name = "PYTHON", env = "VIVAT_PYTHON")]
    pub python: Option<String>,
    /// Packages for the tasks: a file, a project's folder or NAME==VERSION
    #[arg(long, value_name = "FROM")]
    pub requirements: Vec<String>,
    /// The script
    #[arg(value_name = "SCRIPT.py")]
    pub script: String,
    /// Local files, folders or quoted globs, `-`, or file:///PATH for a path that every worker has
    #[arg(value_name = "INPUT")]
    pub inputs: Vec<String>,
    /// Arguments for the script itself, as when it runs alone
    #[arg(value_name = "ARGS", last = true)]
    pub arguments: Vec<String>,
    /// Options that mrjob has too.
    #[command(flatten)]
    pub known: KnownArgs,
    /// How to run it.
    #[command(flatten)]
    pub job: JobArgs,
}

/// mrjob's own options, which people type after a script and its inputs. They mean the same here as
/// after `--`.
#[derive(Debug, Args)]
#[command(next_help_heading = "Options of mrjob")]
pub struct KnownArgs {
    /// Directory for the result, like --output
    #[arg(long, value_name = "DEST")]
    pub output_dir: Option<String>,
    /// Print the result even if it is written to a directory
    #[arg(long, conflicts_with = "no_output")]
    pub cat_output: bool,
    /// Do not print the result
    #[arg(long, alias = "no-cat-output")]
    pub no_output: bool,
    /// A Hadoop property, for all steps
    #[arg(short = 'D', long, value_name = "KEY=VALUE")]
    pub jobconf: Vec<String>,
    /// An environment variable for the tasks
    #[arg(long, value_name = "KEY=VALUE")]
    pub cmdenv: Vec<String>,
    /// Files for the working directory of every task
    #[arg(long, value_name = "PATH[#NAME],...")]
    pub files: Vec<String>,
    /// Directories for the working directory of every task
    #[arg(long, value_name = "PATH[#NAME],...")]
    pub dirs: Vec<String>,
    /// Archives to unpack in the working directory of every task
    #[arg(long, value_name = "PATH[#NAME],...")]
    pub archives: Vec<String>,
    /// Modules and packages for Python
    #[arg(long, value_name = "PATH,...")]
    pub py_files: Vec<String>,
    /// A shell command to run before each task
    #[arg(long, value_name = "COMMAND")]
    pub setup: Vec<String>,
    /// Use this file instead of the usual mrjob.conf
    #[arg(short = 'c', long, value_name = "FILE")]
    pub conf_path: Vec<String>,
    /// Read no mrjob.conf
    #[arg(long)]
    pub no_conf: bool,
    /// Ignored, so that existing command lines work
    #[arg(short, long, value_name = "RUNNER")]
    pub runner: Option<String>,
}

impl KnownArgs {
    /// Returns these options as arguments for the script itself.
    #[must_use]
    pub fn words(&self) -> Vec<String> {
        let lists = [
            ("--jobconf", &self.jobconf),
            ("--cmdenv", &self.cmdenv),
            ("--files", &self.files),
            ("--dirs", &self.dirs),
            ("--archives", &self.archives),
            ("--py-files", &self.py_files),
            ("--setup", &self.setup),
            ("--conf-path", &self.conf_path),
        ];
        let lists = lists.into_iter();
        let lists = lists.flat_map(|(flag, values)| values.iter().map(move |it| (flag, it)));
        let single = [
            ("--output-dir", &self.output_dir),
            ("--runner", &self.runner),
        ];
        let single = single.into_iter();
        let single = single.filter_map(|(flag, value)| Some((flag, value.as_ref()?)));
        let valued = lists
            .chain(single)
            .map(|(flag, value)| format!("{flag}={value}"));
        let switches = [
            ("--cat-output", self.cat_output),
            ("--no-cat-output", self.no_output),
            ("--no-conf", self.no_conf),
        ];
        let switches = switches.into_iter().filter(|(_, is_set)| *is_set);
        valued
            .chain(switches.map(|(flag, _)| flag.to_owned()))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::args::amounts::Reducers;
    use crate::args::{Cli, Command};

    fn args(words: &[&str]) -> MrjobArgs {
        match Cli::parse_from(["vivat", "mrjob"].iter().chain(words)).command {
            Command::Mrjob(args) => *args,
            other => panic!("not the command that was typed: {other:?}"),
        }
    }

    #[test]
    fn arguments_behind_two_dashes_are_the_scripts_own() {
        let args = args(&["s.py", "a", "b", "--reducers", "2", "--", "--top", "3", "c"]);
        assert_eq!(args.script, "s.py");
        assert_eq!(args.inputs, ["a", "b"]);
        assert_eq!(args.arguments, ["--top", "3", "c"]);
        assert_eq!(args.job.reducers, Some(Reducers::Count(2)));
    }

    #[test]
    fn options_of_mrjob_mean_the_same_before_the_two_dashes() {
        let args = args(&[
            "s.py",
            "a",
            "-D",
            "x=1",
            "--jobconf",
            "y=2",
            "--no-output",
            "--output-dir",
            "o",
            "-r",
            "hadoop",
            "--no-conf",
        ]);
        let expected = [
            "--jobconf=x=1",
            "--jobconf=y=2",
            "--output-dir=o",
            "--runner=hadoop",
            "--no-cat-output",
            "--no-conf",
        ];
        assert_eq!(args.known.words(), expected);
        assert_eq!(args.inputs, ["a"]);
    }
}
