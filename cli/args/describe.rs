//! Arguments of `vivat describe`.

use clap::Args;

use super::reading::{FormatArg, ReadingArgs, table_formats};

/// `vivat describe`
#[derive(Debug, Args)]
#[command(
    long_about = "Tell what is in files: their format, encoding and compression, the columns with \
        types, examples and the share of missing values, and the number of records.\n\nOnly the \
        first 64 MiB of a large input are read; the output says so.",
    after_help = "Examples:\n  vivat describe data/input/game-logs.csv\n  \
        vivat describe access.log.gz\n  \
        vivat describe counts -o json\n  \
        zcat orders.csv.gz | vivat describe -"
)]
pub struct DescribeArgs {
    /// Files, folders, quoted globs, datasets (`vivat://NAME`), URLs, or `-`
    #[arg(value_name = "INPUT", required = true)]
    pub inputs: Vec<String>,
    /// The format, if it cannot be detected.
    #[arg(
        long,
        value_name = "FORMAT",
        help = format!("The format, if it cannot be detected: {}", table_formats())
    )]
    pub format: Option<FormatArg>,
    /// Your file NAME.toml with keys for URLs; this machine reads them, also with a cluster
    #[arg(long = "secret", value_name = "NAME")]
    pub secrets: Vec<String>,
    /// How it is written.
    #[command(flatten)]
    pub reading: ReadingArgs,
}
