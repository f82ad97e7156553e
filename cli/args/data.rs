//! Arguments of `vivat data` and `vivat value`.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{Args, Subcommand};
use vivat_shared::identity::Name;
use vivat_shared::job::InputFormat;
use vivat_shared::reading::Layout;
use vivat_shared::sharing::SharedWith;
use vivat_view::quantity::{ByteSize, TimeSpan};

use super::job::ResultFormat;
use super::reading::{FormatArg, formats};

/// Maximum size of a block, which is kept in memory while it is sent.
const BLOCK_BYTES_MAX: u64 = 256 * 1024 * 1024;

/// `vivat data ...`
#[derive(Debug, Subcommand)]
pub enum DataCommand {
    #[command(about = "Put files into the cluster as a dataset")]
    Put {
        /// The dataset and its sources.
        #[command(flatten)]
        args: PutArgs,
        /// How long to wait for an object store or a web server that is away; 0: fail at once
        /// [default: 15m]
        #[arg(long, value_name = "TIME")]
        outage_wait: Option<TimeSpan>,
        /// Your file NAME.toml with keys for URLs; this machine reads them, not the workers
        #[arg(long = "secret", value_name = "NAME")]
        secrets: Vec<String>,
    },
    /// Fetch a dataset: a file if it came from one source, else a directory
    #[command(after_help = "Examples:\n  vivat data get books here/books\n  \
        vivat data get regions regions.parquet --output-format parquet\n\n\
        DEST appears when it is complete. Every byte is checked.\n\
        Exit codes: 3 no such dataset; 4 DEST exists; 5 the workers that have a block are away, \
        but may come back; 1 a block is lost or damaged everywhere.")]
    Get {
        /// The dataset
        #[arg(value_name = "NAME")]
        name: String,
        /// A path that does not exist yet
        #[arg(value_name = "DEST")]
        dest: PathBuf,
        /// Write one file in this format; only for tables that a job wrote
        #[arg(long, value_name = "FORMAT")]
        output_format: Option<ResultFormat>,
    },
    /// Print a dataset's files, one after the other
    #[command(after_help = "Example:\n  vivat data cat logs | head\n\n\
        Exit codes: 3 no such dataset; 5 the workers that have a block are away, but may come \
        back; 1 a block is lost or damaged everywhere. Blocks are checked before printing.")]
    Cat {
        /// The dataset
        #[arg(value_name = "NAME")]
        name: String,
    },
    /// All datasets
    #[command(after_help = "Example:\n  vivat data ls -o wide")]
    #[command(visible_alias = "list")]
    Ls,
    /// Remove a dataset
    #[command(after_help = "Example:\n  vivat data rm books --yes")]
    Rm {
        /// The dataset
        #[arg(value_name = "NAME")]
        name: String,
        /// Do not ask; needed where there is no terminal to ask on
        #[arg(short, long)]
        yes: bool,
    },
    /// Let others read or change a dataset, or stop sharing it
    #[command(
        after_help = "Examples:\n  vivat data share books --with alice,bob\n  \
        vivat data share books --with all --may-change bob\n  vivat data share books --stop\n\n\
        They can read the dataset and use it in their jobs. Only --may-change clients can also \
        replace it, with --overwrite, and remove it. It stays yours."
    )]
    Share {
        /// The dataset
        #[arg(value_name = "NAME")]
        name: String,
        /// With whom.
        #[command(flatten)]
        share: ShareArgs,
    },
    /// Which workers have which block
    #[command(after_help = "Example:\n  vivat data where books -o json")]
    Where {
        /// The dataset
        #[arg(value_name = "NAME")]
        name: String,
    },
    /// Compare the directory with the workers' disks, both ways, and read every copy
    #[command(after_help = "Example:\n  vivat data check && echo all the same\n\n\
        Exit codes: 1 there is a difference; 5 there is none, but a worker could not be asked.\n\
        Damaged copies are dropped, and replaced from intact ones.")]
    Check {
        /// The dataset [default: all]
        #[arg(value_name = "NAME")]
        name: Option<String>,
    },
    /// Remove what is left of datasets that are newer than the restored backup
    #[command(after_help = "Example:\n  vivat data prune --yes\n\n\
        A cluster that was restored from a backup does not know the datasets that were made after \
        it. Nobody can read them, but their blocks stay on the workers' disks: `vivat data check` \
        finds them. Do not remove them if you may restore a later backup.\n\
        Exit codes: 4 a master runs an older release; 7 not confirmed.")]
    Prune {
        /// Do not ask; needed where there is no terminal to ask on
        #[arg(short, long)]
        yes: bool,
    },
}

/// With whom something is shared.
#[derive(Debug, Clone, Args)]
pub struct ShareArgs {
    /// Who may read it: names of clients, or `all` for every client; replaces the previous list
    #[arg(
        long,
        value_name = "NAME,...",
        value_delimiter = ',',
        required_unless_present_any = ["may_change", "stop"],
        conflicts_with = "stop"
    )]
    pub with: Vec<Name>,
    /// Who may read and change it, in the same form
    #[arg(
        long,
        value_name = "NAME,...",
        value_delimiter = ',',
        conflicts_with = "stop"
    )]
    pub may_change: Vec<Name>,
    /// Share it with nobody
    #[arg(long)]
    pub stop: bool,
}

impl ShareArgs {
    /// Returns the clients to share with, or `None` to stop sharing.
    #[must_use]
    pub fn shared_with(self) -> Option<SharedWith> {
        if self.stop {
            return None;
        }
        SharedWith::of(
            self.with.into_iter().collect(),
            self.may_change.into_iter().collect(),
        )
    }
}

/// `vivat data put`
#[derive(Debug, Args)]
#[command(
    long_about = "Put files into the cluster as a dataset.\n\nThe files are cut into blocks at the \
        ends of records, and each block goes to several workers. The dataset appears under its \
        name when it is complete; a put that is interrupted leaves nothing.",
    after_help = "Examples:\n  vivat data put books 'books/*.txt'\n  \
        vivat data put games game-logs.csv --replicas 3\n  \
        zcat access.log.gz | vivat data put access -\n\n\
        A directory is put with all files below it, named by their paths there; links to files \
        are followed, links to directories are not. Other sources keep their file names. URLs \
        are read with --secret, or else with the credentials of this environment.\n\
        Exit codes: 3 a source does not exist; 4 the name is taken; 5 no leader or no worker for \
        too long; 6 a source cannot be read; 7 cancelled by Ctrl-C."
)]
pub struct PutArgs {
    /// Its name, for `vivat://NAME`
    #[arg(value_name = "NAME")]
    pub name: String,
    /// Files, quoted globs, directories, URLs (http, s3, gs, az); `-` is standard input
    #[arg(value_name = "SOURCE", required = true)]
    pub sources: Vec<OsString>,
    /// The format of the files.
    #[arg(
        long,
        value_name = "FORMAT",
        value_parser = stored_format,
        help = format!("{} [default: csv for .csv files, else text]", formats())
    )]
    pub format: Option<InputFormat>,
    /// How many workers get a copy of each block
    #[arg(
        long,
        value_name = "N",
        default_value_t = vivat_shared::dataset::REPLICAS_DEFAULT,
        value_parser = clap::value_parser!(u8)
            .range(1..=i64::from(vivat_shared::limits::REPLICAS_MAX))
    )]
    pub replicas: u8,
    /// Bytes of a block, unless a record is longer
    #[arg(
        long,
        value_name = "BYTES",
        default_value_t = ByteSize(vivat_shared::dataset::BLOCK_BYTES_DEFAULT),
        value_parser = block_size
    )]
    pub block_size: ByteSize,
    /// Replace a dataset of that name, once the new one is complete
    #[arg(long)]
    pub overwrite: bool,
}

/// Parses `--format`. The stored format only decides where blocks may end.
fn stored_format(text: &str) -> Result<InputFormat, String> {
    let format: FormatArg = text.parse()?;
    Ok(match format.table.layout() {
        Layout::Csv => format.input,
        Layout::JsonLines | Layout::Log => InputFormat::Text,
        Layout::Typed(_) => InputFormat::Fixed(1),
    })
}

/// `vivat value ...`
#[derive(Debug, Subcommand)]
pub enum ValueCommand {
    /// Write a value of at most 48 KiB, and print its version
    #[command(after_help = "Examples:\n  vivat value put rate 0.05\n  \
            vivat value put weights @weights.bin --if-version 3\n\n\
            Exit codes: 4 with --if-version when there is another version.")]
    Put {
        /// Its name
        #[arg(value_name = "NAME")]
        name: String,
        /// The value itself, or @FILE for what is in a file (@- is standard input)
        #[arg(value_name = "VALUE|@FILE", allow_hyphen_values = true)]
        value: OsString,
        /// Write only if the current version is this one; 0: only if there is no value
        #[arg(long, value_name = "N")]
        if_version: Option<u64>,
    },
    /// Print a value, byte for byte
    #[command(after_help = "Example:\n  vivat value get weights > weights.bin")]
    Get {
        /// Its name
        #[arg(value_name = "NAME")]
        name: String,
    },
    /// Remove a value
    #[command(after_help = "Example:\n  vivat value rm weights --if-version 4")]
    Rm {
        /// Its name
        #[arg(value_name = "NAME")]
        name: String,
        /// Remove only if the current version is this one
        #[arg(long, value_name = "N")]
        if_version: Option<u64>,
        /// Ignored, for scripts that always pass it: values are removed without asking
        #[arg(short, long)]
        yes: bool,
    },
    /// All values
    #[command(after_help = "Example:\n  vivat value ls")]
    #[command(visible_alias = "list")]
    Ls,
}

fn block_size(text: &str) -> Result<ByteSize, String> {
    let size: ByteSize = text
        .parse()
        .map_err(|error: vivat_view::quantity::ParseQuantityError| error.to_string())?;
    if (1..=BLOCK_BYTES_MAX).contains(&size.0) {
        return Ok(size);
    }
    Err(format!("1B to {}", ByteSize(BLOCK_BYTES_MAX)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn block_size_is_bounded_because_a_block_stands_in_memory() {
        assert_eq!(block_size("1MiB"), Ok(ByteSize(1 << 20)));
        assert!(block_size("0").is_err());
        assert!(block_size("1GiB").is_err());
        assert!(block_size("much").is_err());
    }
}
