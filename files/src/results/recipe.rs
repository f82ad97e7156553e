//! What results depend on beside their input.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;

use serde::{Deserialize, Serialize};
use vivat_engine::{EngineError, FileProgram};
use vivat_mapreduce::SideFiles;
use vivat_shared::cause::FailureCause;
use vivat_shared::job::StepSpec;
use vivat_shared::{input_list, task_settings};
use xxhash_rust::xxh3::Xxh3;

/// Several hashes, so that a plan can say which has changed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recipe {
    /// Of the program and its parameters.
    pub command: String,
    /// Of the names and bytes of the side files.
    pub side_files: String,
    /// Of the programs that a command finds in `PATH`. Records before release 0.8.0 lack it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub programs: Option<String>,
}

impl Recipe {
    /// Creates the recipe of a step.
    pub fn new(
        step: &StepSpec,
        program: &dyn FileProgram,
        files: &SideFiles,
    ) -> Result<Self, FailureCause> {
        let (mut command, mut side_files) = (Xxh3::new(), Xxh3::new());
        add(&mut command, step.program.as_bytes());
        for (name, value) in &step.parameters {
            let is_own = name != input_list::PARAMETER && !task_settings::NAMES.contains(&&**name);
            // Another secret may stand for another database. Its values are never known here.
            if name == task_settings::SECRETS || (is_own && program.depends_on_parameter(name)) {
                add(&mut command, name.as_bytes());
                add(&mut command, value.as_bytes());
            }
        }
        for (name, path) in files.iter().filter(|it| program.depends_on_side_file(it.0)) {
            add(&mut side_files, name.as_bytes());
            let display = name.to_owned();
            add_tree(&mut side_files, path)
                .map_err(|source| EngineError::Input { display, source }.cause())?;
        }
        Ok(Self {
            command: text(&command),
            side_files: text(&side_files),
            programs: None,
        })
    }

    /// Returns true if both have the same command. Its programs count only if both know them.
    pub fn has_command_of(&self, other: &Self) -> bool {
        let programs = self.programs.as_ref().zip(other.programs.as_ref());
        self.command == other.command && programs.is_none_or(|(own, other)| own == other)
    }

    /// Returns true if both make the same results of an input.
    pub fn is_like(&self, other: &Self) -> bool {
        self.has_command_of(other) && self.side_files == other.side_files
    }

    /// Lets results depend on the columns of the table that all inputs form, if they form one.
    pub fn add_columns(&mut self, columns: &str) {
        if !columns.is_empty() {
            let mut hash = Xxh3::new();
            add(&mut hash, self.command.as_bytes());
            add(&mut hash, columns.as_bytes());
            self.command = text(&hash);
        }
    }

    /// Returns the hash of a local input.
    pub fn hash_of(path: &str) -> Option<String> {
        let mut hash = Xxh3::new();
        add_tree(&mut hash, Path::new(path))
            .ok()
            .map(|()| text(&hash))
    }
}

fn text(hash: &Xxh3) -> String {
    format!("{:016x}", hash.digest())
}

fn add(hash: &mut Xxh3, bytes: &[u8]) {
    hash.update(&(bytes.len() as u64).to_le_bytes());
    hash.update(bytes);
}

/// Adds a file, or all below a directory. Links in there count by where they point: what is outside
/// is closed to commands, and its hash must not reach their owner.
fn add_tree(hash: &mut Xxh3, path: &Path) -> io::Result<()> {
    let found = fs::metadata(path)?;
    if found.is_file() {
        let (mut file, mut piece) = (File::open(path)?, [0; 16 * 1024]);
        while let read @ 1.. = file.read(&mut piece)? {
            hash.update(&piece[..read]);
        }
    } else if found.is_dir() {
        let mut entries = fs::read_dir(path)?.collect::<io::Result<Vec<_>>>()?;
        entries.sort_by_key(fs::DirEntry::file_name);
        for entry in entries {
            add(hash, entry.file_name().as_encoded_bytes());
            match fs::read_link(entry.path()) {
                Ok(target) => add(hash, target.as_os_str().as_encoded_bytes()),
                Err(_no_link) => add_tree(hash, &entry.path())?,
            }
        }
    }
    Ok(())
}
