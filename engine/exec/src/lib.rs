//! Runs commands as mappers, combiners and reducers, as Hadoop Streaming does.
//!
//! A command reads records as lines on its standard input and prints lines. The text before the
//! first tab is the key, and the rest is the value. A reducer reads the lines of its partition,
//! sorted by key, and prints the output.
//!
//! One thread writes a command's input and reads its output (see `child`). A process between the
//! worker and the command kills everything that the command leaves running (see `supervisor`). That
//! process is this binary, started with a special argument. The command begins as this binary, too:
//! it confines itself before it executes the real command (see `stage`).
//!
//! A WebAssembly module is a command that this binary runs itself.

mod attach;
mod child;
mod child_end;
mod combine;
mod confinement;
mod each;
pub mod echo;
mod environment;
mod fields;
mod frames;
mod idle;
mod interpreters;
mod key;
mod key_counts;
mod launcher;
mod left_files;
mod lines;
mod mapper;
mod mask;
#[cfg(feature = "wasm")]
mod module;
mod notice;
mod oracle;
mod pip;
mod reducer;
mod sandbox;
mod script;
mod settings;
mod setup;
mod shell;
mod shell_options;
mod stage;
mod stderr;
mod supervisor;
mod supervisors;
#[cfg(all(target_os = "linux", not(feature = "portable")))]
#[path = "linux/mod.rs"]
mod system;
#[cfg(not(all(target_os = "linux", not(feature = "portable"))))]
#[path = "portable.rs"]
mod system;
#[cfg(feature = "wasm")]
mod wasm;
mod wire;
mod workdir;

use std::sync::Arc;

use vivat_engine::program::entry::{Built, Format, ProgramEntry, Steps, built};
use vivat_engine::program::parameters::{ParameterSpec, Parameters, flag, integer, text};
use vivat_mapreduce::{EncodedKey, MapContext, Program, ProgramError, ReduceContext};
use vivat_shared::commands::SETUP_PARAMETER;
use vivat_shared::job::{InputFormat, StepSpec};

use key::Shape;
use settings::{COMBINE_FILES, Files, Role, Settings};

pub use self::attach::attach_scripts;
pub use each::{
    BatchReader, COMMAND, ENTRY as EACH_ENTRY, LITERAL_BRACES, ReadBatches, STDOUT,
    add_file_versions, check_leaves_results, foreign_placeholder, hash_programs, is_served,
    uses_out,
};
pub use environment::{ENVIRONMENT_FOLDER, HAS_PACKAGES};
pub use mask::Mask;
pub use notice::Notice;
pub use oracle::{run_alone, set_oracle_secrets};
pub use sandbox::missing_parts;
pub use supervisor::supervise;
pub use supervisors::set_supervisor;
pub use system::{
    commands_group, delegated as delegated_groups, group_memory_bytes, group_memory_high_bytes,
    own_binary,
};
#[cfg(feature = "wasm")]
pub use wasm::ENTRY as MODULE_ENTRY;

/// The first argument of a process that must call [`supervise`] and nothing else.
pub const SUPERVISOR_ARGUMENT: &str = "exec-supervisor";

/// The program's name.
pub const NAME: &str = vivat_shared::commands::COMMAND_PROGRAM;
/// The name of the same program with a WebAssembly module instead of commands. Only binaries with
/// the feature `wasm` have it.
pub const MODULE_NAME: &str = "wasm";
/// The parameter that names the module.
pub const MODULE: &str = "module";

/// Largest limit for a command's open files. Kernels allow no more.
const OPEN_FILES_MAX: i64 = 1_048_576;
/// Largest number of fields in a key.
const FIELDS_MAX: i64 = 1_000;
/// The parameters that are commands.
const COMMANDS: &[&str] = &[
    Role::Mapper.word(),
    Role::Combiner.word(),
    Role::Reducer.word(),
];

/// The entry of `exec` in the catalogue.
pub const ENTRY: ProgramEntry = ProgramEntry {
    parameters: &[
        text(
            "mapper",
            "command that reads the input's lines; a list in JSON or quoted words",
        ),
        text(
            "combiner",
            "command that reads sorted pairs before they leave the map task",
        ),
        text(
            "reducer",
            "command that reads sorted pairs and prints the output",
        ),
        flag("shell", "run the commands by /bin/sh -c"),
        KEY_FIELDS,
        PARTITION_FIELDS,
        SORT_VALUES,
        SORT_BY,
        PARTITION_BY,
        flag("raw", "give the mapper a file's path and name as arguments"),
        flag(
            COMBINE_FILES,
            "let one mapper read several small files, one after another",
        ),
        VARIABLES,
        TIMEOUT,
        MEMORY,
        CPU_TIME,
        OPEN_FILES,
        FILE_SIZE,
        NETWORK,
        SETUP,
        FORMAT,
    ],
    formats: &[Format::Text, Format::Csv, Format::WholeFile, Format::Fixed],
    example: "vivat run exec data/input/*.txt -p \"mapper=tr -cs '[:alpha:]' '\\n'\" \
        -p \"reducer=uniq -c\"",
    oracle: oracle::oracle,
    oracle_with_files: Some(run_alone),
    steps: Steps::OfFormat(of_format),
    commands: COMMANDS,
    writes_tables: true,
    ..ProgramEntry::new(
        NAME,
        "commands as mapper, combiner and reducer, as Hadoop Streaming runs them",
        build,
    )
};

const MEMORY: ParameterSpec = text(
    "memory",
    "memory limit for all processes of a command together",
);
const CPU_TIME: ParameterSpec = text("cpu-time", "CPU time of one process");
const OPEN_FILES: ParameterSpec = integer(
    "open-files",
    0..=OPEN_FILES_MAX,
    "open files of one process; 0: no limit",
)
.or("0");
const FILE_SIZE: ParameterSpec = text("file-size", "bytes of the largest file that may be written");
const NETWORK: ParameterSpec = flag(
    "network",
    "give commands a network, if the worker allows it",
);
const SETUP: ParameterSpec = text(
    SETUP_PARAMETER,
    "command that fills the folder `environment`, once for each worker",
);
const KEY_FIELDS: ParameterSpec = integer(
    "key-fields",
    1..=FIELDS_MAX,
    "fields of a line that are its key",
)
.or("1");
const PARTITION_FIELDS: ParameterSpec = integer(
    "partition-fields",
    0..=FIELDS_MAX,
    "fields of the key that decide its partition; 0: all",
)
.or("0");
const SORT_VALUES: ParameterSpec = flag("sort-values", "sort the values of a key as bytes");
const SORT_BY: ParameterSpec = text(
    "sort-by",
    "parts of the key that decide its order, as for sort: -k1,1 -k2,2nr",
);
const PARTITION_BY: ParameterSpec = text(
    "partition-by",
    "parts of the key that decide its partition: -k2,2",
);
const VARIABLES: ParameterSpec = text("env.*", "a variable of the environment: -p env.NAME=VALUE");
const TIMEOUT: ParameterSpec = text(
    "timeout",
    "fail a command that neither reads nor prints for this long",
)
.or("10m");
/// The format of the input. [`of_format`] sets it for the oracle.
const FORMAT: ParameterSpec =
    text("format", "how the input is read: follows from --format").or("text");

/// Returns the step with the format as a parameter.
fn of_format(step: &StepSpec, format: InputFormat) -> StepSpec {
    let format = step.format(format);
    let mut step = step.clone();
    step.parameters
        .insert(FORMAT.name.to_owned(), format.to_string());
    step
}

fn build(parameters: &Parameters) -> Built {
    let settings = Settings::from_parameters(parameters)?;
    let is_whole = parameters.text(FORMAT.name) == InputFormat::WholeFile.to_string();
    if settings.raw && !is_whole {
        let detail = "it gives whole files: --format whole-file".to_owned();
        return Err(parameters.error("raw", detail));
    }
    let is_lines = parameters.text(FORMAT.name) == InputFormat::Text.to_string();
    if settings.files == Files::Together && !is_lines {
        let detail = "it is for lines: --format text".to_owned();
        return Err(parameters.error(COMBINE_FILES, detail));
    }
    built(Exec::new(settings))
}

struct Exec {
    settings: Arc<Settings>,
    shape: Shape,
}

impl Exec {
    fn new(settings: Settings) -> Self {
        Self {
            shape: Shape::from_settings(&settings),
            settings: Arc::new(settings),
        }
    }
}

impl Program for Exec {
    type Key = Vec<u8>;
    type Value = Vec<u8>;
    type Mapper<'t> = mapper::MapSide<'t>;
    type Reducer<'t> = reducer::ReduceSide<'t>;

    /// A command may print something about each file.
    const COMBINES_FILES: bool = false;

    fn joins_files(&self) -> bool {
        self.settings.has(Role::Mapper) && self.settings.files != Files::Apart
    }

    fn mapper<'t>(
        &'t self,
        context: &'t MapContext<'t>,
    ) -> Result<mapper::MapSide<'t>, ProgramError> {
        mapper::MapSide::start(&self.settings, self.shape, context)
    }

    fn reducer<'t>(
        &'t self,
        context: &'t ReduceContext<'t>,
    ) -> Result<reducer::ReduceSide<'t>, ProgramError> {
        reducer::ReduceSide::start(&self.settings, self.shape, context)
    }

    fn partition(&self, key: EncodedKey<'_>, context: &MapContext<'_>) -> u32 {
        key::partition(&self.settings, self.shape, key, context.partitions)
    }
}
