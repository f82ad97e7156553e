//! The program `wasm`: `exec` with a WebAssembly module in the place of commands.

use std::io::{self, Write};

use vivat_engine::program::entry::{Built, Format, OracleInput, ProgramEntry, Steps, built};
use vivat_engine::program::parameters::{ParameterKind, ParameterSpec, Parameters, integer, text};

use super::settings::Settings;
use super::{
    FORMAT, KEY_FIELDS, MODULE, MODULE_NAME, PARTITION_BY, PARTITION_FIELDS, SORT_BY, SORT_VALUES,
    TIMEOUT, VARIABLES, oracle,
};

/// The program `wasm`.
pub const ENTRY: ProgramEntry = ProgramEntry {
    parameters: &[
        ParameterSpec {
            kind: ParameterKind::Path,
            default: None,
            ..text(
                MODULE,
                "the module: a program of WASI preview 1, binary or text",
            )
        },
        text("mapper", "its arguments as mapper; empty: no mapper").or("mapper"),
        text("combiner", "its arguments as combiner; empty: no combiner"),
        text("reducer", "its arguments as reducer; empty: no reducer").or("reducer"),
        KEY_FIELDS,
        PARTITION_FIELDS,
        SORT_VALUES,
        SORT_BY,
        PARTITION_BY,
        VARIABLES,
        TIMEOUT,
        text("memory", "memory limit of one run of it").or("1GiB"),
        text("cpu-time", "CPU time of one run of it"),
        integer(
            "fuel",
            0..=i64::MAX,
            "instructions of one run of it; 0: no limit",
        )
        .or("0"),
        FORMAT,
    ],
    formats: &[Format::Text, Format::Csv, Format::WholeFile, Format::Fixed],
    example: "vivat run wasm data/input/*.txt -p module=data/examples/count-words.wat",
    oracle: run_oracle,
    steps: Steps::OfFormat(super::of_format),
    commands: super::COMMANDS,
    ..ProgramEntry::new(
        MODULE_NAME,
        "a WebAssembly module as mapper, combiner and reducer, which can do nothing else",
        build,
    )
};

fn build(parameters: &Parameters) -> Built {
    built(super::Exec::new(Settings::of_module(parameters)?))
}

/// Runs the oracle. Its parameters name the module by path.
fn run_oracle(
    parameters: &Parameters,
    inputs: &[OracleInput],
    reducers: u32,
    out: &mut dyn Write,
) -> io::Result<()> {
    let settings = Settings::of_module(parameters).map_err(io::Error::other)?;
    let format = oracle::format_of(parameters)?;
    let side_files = vivat_mapreduce::NO_SIDE_FILES;
    oracle::run_with(&settings, format, inputs, reducers, side_files, out)
}
