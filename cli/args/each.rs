//! Arguments of `vivat each`.

use clap::Args;

use super::settings::JobArgs;

/// `vivat each`
#[derive(Debug, Args)]
#[command(
    mut_args = super::tailored::for_each,
    long_about = "Run a command for each file.\n\n{} is the file, {name} and {stem} its name with \
        and without suffix, and {out} an empty folder whose files become results. Without {}, the \
        file is the command's standard input. Without --output, standard output is printed in the \
        order of the input.",
    after_help = "Examples:\n  \
        vivat each data/input/*.txt -- wc -l {}\n  \
        vivat each logs --output packed --stdout '{name}.gz' -- gzip -c {}\n  \
        vivat each photos --output png --keep-going --reuse -- convert {} {out}/{stem}.png"
)]
pub struct EachArgs {
    /// Files, folders, globs, datasets or URLs
    #[arg(value_name = "INPUT", required = true)]
    pub inputs: Vec<String>,
    /// The program and its arguments; no shell reads them
    #[arg(value_name = "COMMAND", last = true, required = true)]
    pub command: Vec<String>,
    /// Keep standard output as a result with this name
    #[arg(long, value_name = "NAME")]
    pub stdout: Option<String>,
    /// Python packages for the command: a requirements or lock file, pyproject.toml, a project's
    /// folder, or one like pillow==11.0.0
    #[arg(long, value_name = "FROM")]
    pub requirements: Vec<String>,
    /// Submit the job to the cluster, and print its id
    #[arg(long)]
    pub detach: bool,
    /// How to run it.
    #[command(flatten)]
    pub job: JobArgs,
}
