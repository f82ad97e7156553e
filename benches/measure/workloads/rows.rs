//! The table of workloads: a line of data each.

use std::path::{Path, PathBuf};

use super::check::Check;
use crate::limit;
use crate::options::Options;
use crate::scale::Scaled;

/// What a workload reads.
#[derive(Debug, Clone, Copy)]
pub struct Input {
    /// The generator, as `vivat gen` calls it.
    pub kind: &'static str,
    /// The extension of the files.
    pub extension: &'static str,
    /// How many files share the size.
    pub files: u64,
    /// Factor for the size that was asked for.
    pub factor: u64,
    /// Bytes in all, whatever was asked for.
    pub fixed: Option<Scaled<u64>>,
    /// How the files are converted before they are read.
    pub form: Form,
}

/// The form in which all sides but the hand-written program read the files. That one always reads
/// them as they were generated.
#[derive(Debug, Clone, Copy)]
pub enum Form {
    /// As they were generated.
    Generated,
    /// The same rows in another format of tables, as `vivat run --output-format` calls it.
    Table(&'static str),
    /// Compressed.
    Packed {
        /// The command that compresses a file.
        by: Tool,
        /// The extension of what it writes.
        extension: &'static str,
    },
}

/// A command of the system that does the same; `{in}` and `{out}` stand for files.
#[derive(Debug, Clone, Copy)]
pub struct Tool {
    /// Its name in the table, and its binary.
    pub name: &'static str,
    /// The command line, for bash.
    pub line: &'static str,
}

impl Tool {
    /// Returns the arguments with which bash runs it for these files.
    pub fn bash_args(&self, inputs: &[PathBuf], output: &Path) -> [String; 4] {
        let inputs = inputs.iter().map(|input| input.display().to_string());
        let line = self
            .line
            .replace("{in}", &inputs.collect::<Vec<_>>().join(" "));
        let line = line.replace("{out}", &output.display().to_string());
        [
            "-o".to_owned(),
            "pipefail".to_owned(),
            "-c".to_owned(),
            line,
        ]
    }
}

/// A workload.
#[derive(Debug, Clone, Copy)]
pub struct Row {
    /// Its name here, and in the names of the peers' scripts.
    pub name: &'static str,
    /// Program of the catalogue.
    pub program: &'static str,
    /// Arguments of our command after the inputs.
    pub args: &'static [&'static str],
    /// What it reads.
    pub input: Input,
    /// The hand-written program.
    pub limit: limit::Program,
    /// Commands of the system that do the same.
    pub tools: &'static [Tool],
    /// How outputs are compared.
    pub check: Check,
    /// Goal: our time is at most this many times that of the hand-written program. `None` if that
    /// program reads another form of the input, or does not run Python, so that the times say
    /// little.
    pub goal: Option<f64>,
}

impl Row {
    /// Returns the same question in SQL, over the table `input`.
    pub fn query(&self) -> Option<&'static str> {
        self.name.starts_with("top-groups").then_some(
            "select player_id, count(*) games, sum(pts) points from input \
             where wl = 'W' and pts >= 10 group by 1 order by points desc, 1 limit 10",
        )
    }

    /// Returns the bytes of its input.
    pub fn bytes(&self, options: &Options) -> u64 {
        let asked = options.size() * self.input.factor;
        self.input.fixed.map_or(asked, |bytes| bytes.get())
    }
}

/// The peers. A workload without a script for a peer leaves it out.
pub const PEERS: [&str; 5] = ["duckdb", "polars", "pyspark", "dask", "mrjob"];
/// Of them, those that run on more than one machine.
pub const DISTRIBUTED: [&str; 2] = ["pyspark", "dask"];

const WORDS: Input = Input {
    kind: "words",
    extension: "txt",
    files: 1,
    factor: 1,
    fixed: None,
    form: Form::Generated,
};

const GAMES: Input = Input {
    kind: "game-logs",
    extension: "csv",
    files: 1,
    factor: 1,
    fixed: None,
    form: Form::Generated,
};

/// Filters, groups, orders and limits the rows of a table. The answer is the same in each form.
const fn top_groups(name: &'static str, form: Form) -> Row {
    Row {
        name,
        program: "group-by",
        args: &[
            "-p",
            "where=WL == 'W' and PTS >= 10",
            "-p",
            "key=PLAYER_ID",
            "-p",
            "aggregate=games=count,points=sum(PTS)",
            "-p",
            "order-by=points desc, PLAYER_ID",
            "-p",
            "limit=10",
        ],
        input: Input { form, ..GAMES },
        limit: limit::top_groups::run,
        tools: &[],
        check: Check::Bytes,
        goal: None,
    }
}

/// Counts words of a compressed file, beside a command that does the same.
const fn packed_word_count(name: &'static str, form: Form, tools: &'static [Tool]) -> Row {
    Row {
        name,
        program: "word-count",
        args: &[],
        input: Input { form, ..WORDS },
        limit: limit::word_count::run,
        tools,
        check: Check::Lines,
        goal: None,
    }
}

/// Counts words. All sides but the hand-written program call functions in Python, ours by its
/// Python module.
const fn python_word_count(name: &'static str) -> Row {
    Row {
        program: "exec",
        ..packed_word_count(name, Form::Generated, &[])
    }
}

/// All workloads.
pub const ROWS: [Row; 15] = [
    Row {
        name: "word-count",
        program: "word-count",
        args: &[],
        input: WORDS,
        limit: limit::word_count::run,
        tools: &[Tool {
            name: "mawk",
            line: "mawk '{for (i = 1; i <= NF; i++) count[$i]++} \
                   END {for (word in count) print word \"\\t\" count[word]}' {in} >{out}",
        }],
        check: Check::Lines,
        goal: Some(1.5),
    },
    python_word_count("word-count-python"),
    python_word_count("word-pairs-python"),
    Row {
        name: "grep",
        program: "grep",
        args: &["-p", "pattern=xu[a-z]*qo"],
        input: WORDS,
        limit: limit::grep::run,
        tools: &[
            Tool {
                name: "grep",
                line: "LC_ALL=C grep -HE 'xu[a-z]*qo' {in} >{out}",
            },
            Tool {
                name: "rg",
                line: "rg -H --no-heading --color never 'xu[a-z]*qo' {in} >{out}",
            },
        ],
        check: Check::LinesWithoutFile,
        goal: Some(1.5),
    },
    Row {
        name: "url-count",
        program: "url-count",
        args: &[],
        input: Input {
            kind: "access-log",
            extension: "log",
            files: 1,
            factor: 1,
            fixed: None,
            form: Form::Generated,
        },
        limit: limit::url_count::run,
        tools: &[Tool {
            name: "mawk",
            line: "mawk '{count[$7]++} END {for (url in count) print url \"\\t\" count[url]}' \
                   {in} >{out}",
        }],
        check: Check::Lines,
        goal: Some(1.5),
    },
    Row {
        name: "group-by",
        program: "group-by",
        args: &[
            "--format",
            "csv",
            "-p",
            "key=PLAYER_ID",
            "-p",
            "aggregate=games=count,points=sum(PTS)",
        ],
        input: GAMES,
        limit: limit::group_by::run,
        tools: &[],
        check: Check::Lines,
        goal: Some(1.5),
    },
    Row {
        name: "inverted-index",
        program: "inverted-index",
        args: &[],
        input: Input { files: 16, ..WORDS },
        limit: limit::inverted_index::run,
        tools: &[],
        check: Check::Lines,
        goal: Some(1.5),
    },
    Row {
        name: "sort",
        program: "sort",
        args: &["--format", "fixed:100", "-p", "key-bytes=10"],
        input: Input {
            kind: "tera",
            extension: "bin",
            files: 1,
            factor: 2,
            fixed: None,
            form: Form::Generated,
        },
        limit: limit::sort::run,
        tools: &[],
        check: Check::Bytes,
        goal: Some(1.5),
    },
    Row {
        name: "federated",
        program: "mlp-train",
        args: &["-p", "epochs=75", "-p", "rounds=3"],
        input: Input {
            kind: "letters",
            extension: "txt",
            files: 11,
            factor: 1,
            // The size of the shards of the letter recognition data set.
            fixed: Some(Scaled::new(11 * 1_500 * 37, 11 * 20 * 37)),
            form: Form::Generated,
        },
        limit: limit::federated::run,
        tools: &[],
        check: Check::Weights,
        goal: Some(1.0),
    },
    top_groups("top-groups-csv", Form::Generated),
    top_groups("top-groups-jsonl", Form::Table("jsonl")),
    top_groups("top-groups-parquet", Form::Table("parquet")),
    packed_word_count(
        "word-count-gz",
        Form::Packed {
            by: Tool {
                name: "gzip",
                line: "gzip -n <{in} >{out}",
            },
            extension: "gz",
        },
        &[Tool {
            name: "mawk",
            line: "zcat {in} | mawk '{for (i = 1; i <= NF; i++) count[$i]++} \
                   END {for (word in count) print word \"\\t\" count[word]}' >{out}",
        }],
    ),
    packed_word_count(
        "word-count-bz2",
        Form::Packed {
            by: Tool {
                name: "bzip2",
                line: "bzip2 <{in} >{out}",
            },
            extension: "bz2",
        },
        &[Tool {
            name: "mawk",
            line: "bzcat {in} | mawk '{for (i = 1; i <= NF; i++) count[$i]++} \
                   END {for (word in count) print word \"\\t\" count[word]}' >{out}",
        }],
    ),
    packed_word_count(
        "word-count-zst",
        Form::Packed {
            by: Tool {
                name: "zstd",
                line: "zstd -q <{in} >{out}",
            },
            extension: "zst",
        },
        &[Tool {
            name: "mawk",
            line: "zstdcat {in} | mawk '{for (i = 1; i <= NF; i++) count[$i]++} \
                   END {for (word in count) print word \"\\t\" count[word]}' >{out}",
        }],
    ),
];
