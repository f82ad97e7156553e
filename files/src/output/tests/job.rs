//! A job that plans, stages and commits as workers do, and its oracle.

use std::fs;
use std::io::{self, Write};

use vivat_engine::table_files::Header;
use vivat_shared::attempt::{CommittedPart, OutputIdentity};
use vivat_shared::cause::FailureCause;
use vivat_shared::dataset::part_name;
use vivat_shared::failed_inputs::FailedInput;
use vivat_shared::ids::AttemptId;
use vivat_shared::job::{InputPattern, Visibility};

use super::place::{Backend, Files, Place};
use crate::datasets::PlannedFile;
use crate::output::{AcceptedTask, Layout, NewResult, Output, Part, PartWriter, PendingFiles};
use crate::results::{Journal, Recipe};
use crate::reuse::{Earlier, Input, named_inputs};

/// The text of an input at which every command fails.
pub const BAD: &str = "bad";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Program {
    /// Writes a part for each input, with this suffix.
    Parts(&'static str),
    /// Writes a file for each input, and command 2 a second one.
    Each(u8),
    /// Writes a partition for each input.
    Partitions,
    /// Fails at every input.
    Typo,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Flag {
    None,
    Overwrite,
    Reuse,
}

#[derive(Clone)]
pub struct Job {
    pub program: Program,
    pub flag: Flag,
    pub output: Output,
    pub replaces: Option<OutputIdentity>,
    /// How many inputs did not run.
    pub reused: usize,
    /// It writes a journal after each input, and not only at the end.
    pub journals_often: bool,
    parts: Vec<CommittedPart>,
    tasks: Vec<AcceptedTask>,
}

pub fn attempt() -> AttemptId {
    "job-1.0.0.reduce-0.1".parse().unwrap()
}

impl Job {
    pub fn new(place: &Place, program: Program, flag: Flag) -> Self {
        let layout = match program {
            Program::Parts(suffix) => Layout::Parts(suffix.to_owned()),
            Program::Each(_) | Program::Typo => Layout::Files,
            Program::Partitions => Layout::Partitions(".csv".to_owned()),
        };
        Self {
            program,
            flag,
            output: place.output(layout),
            replaces: None,
            reused: 0,
            journals_often: true,
            parts: Vec::new(),
            tasks: Vec::new(),
        }
    }

    /// Returns the files that the command makes of an input. There are none if it fails.
    fn results_of(&self, name: &str, text: &str) -> Files {
        let mut files = Files::new();
        if let Program::Each(command) = self.program
            && text != BAD
        {
            files.insert(format!("{name}.out"), format!("{command}:{text}"));
            if command == 2 {
                files.insert(format!("more/{name}"), text.to_owned());
            }
        }
        files
    }

    /// Returns the result of a fresh run.
    pub fn expected(&self, place: &Place) -> Files {
        let inputs = place.inputs().into_iter();
        if self.program == Program::Partitions {
            let file = |(number, (name, text)): (_, (String, _))| {
                let last = self.output.owner.table_file(0, number, ".csv");
                (partition(&name) + &last, text)
            };
            return inputs.enumerate().map(file).collect();
        }
        let Program::Parts(suffix) = self.program else {
            return inputs
                .flat_map(|(name, text)| self.results_of(&name, &text))
                .collect();
        };
        let ending = match place.backend {
            Backend::Objects => format!(".{}.2{suffix}", self.output.owner.tag()),
            Backend::Directory | Backend::Lacking(_) => suffix.to_owned(),
        };
        (0..)
            .zip(inputs)
            .map(|(number, (_, text))| (part_name(number) + &ending, text))
            .collect()
    }

    pub fn run(&mut self, place: &Place) -> Result<(), FailureCause> {
        self.stage(place)?;
        self.commit()
    }

    pub fn stage(&mut self, place: &Place) -> Result<(), FailureCause> {
        let prepared = self.output.prepare(self.flag != Flag::None)?;
        self.replaces = prepared.replaces;
        if let Program::Parts(_) = self.program {
            self.write_part(0, 1, "of an attempt that was not accepted")?;
            for (partition, text) in (0..).zip(place.inputs().values()) {
                self.parts.push(self.write_part(partition, 2, text)?);
            }
            return Ok(());
        }
        if self.program == Program::Partitions {
            return self.write_partitions(place);
        }
        let may_keep = |_: &str| self.flag == Flag::Reuse;
        let earlier = Earlier::from_output(&self.output, prepared.contents, may_keep)?;
        self.write_files(place, earlier)
            .map_err(|error| self.output.cause(&error))
    }

    fn write_partitions(&mut self, place: &Place) -> Result<(), FailureCause> {
        let mut files = self.output.table_files(attempt());
        for (name, text) in place.inputs() {
            let header = Header::File {
                folder: partition(&name),
                bytes: text.len() as u64,
                facts: None,
            };
            header
                .write(&mut files)
                .and_then(|()| files.write_all(text.as_bytes()))
                .map_err(|error| files.cause(&error))?;
        }
        let (_, bytes) = files.finish()?;
        let attempt = attempt();
        self.tasks.push(AcceptedTask { attempt, bytes });
        Ok(())
    }

    fn write_part(
        &self,
        partition: u32,
        attempt: u16,
        text: &str,
    ) -> Result<CommittedPart, FailureCause> {
        let mut file = self.output.create_part(Part {
            attempt,
            ..Part::first_attempt(partition)
        })?;
        let mut part = PartWriter::new(&mut file);
        let (written, output) = (part.write_all(text.as_bytes()), part.sums);
        written
            .and_then(|()| file.finish())
            .map_err(|error| self.output.cause(&error))?;
        Ok(CommittedPart { attempt, output })
    }

    fn write_files(&mut self, place: &Place, mut earlier: Earlier) -> io::Result<()> {
        let recipe = Recipe {
            command: format!("{:?}", self.program),
            ..Recipe::default()
        };
        let mut pending = PendingFiles::new(self.output.clone(), attempt());
        let mut journal = Journal::default();
        for (number, input) in (0..).zip(list(place)) {
            if let Ok(record) = earlier.take(&input, &recipe) {
                journal.inputs.push(record);
                self.reused += 1;
                continue;
            }
            for (name, text) in self.results_of(&input.name, &fs::read_to_string(&input.file.path)?)
            {
                pending.begin(name)?;
                pending.write_all(text.as_bytes())?;
            }
            let mut record = input.record(number, &recipe);
            record.files = pending.keep()?;
            record.failure = record.files.is_empty().then(|| FailedInput {
                input: input.name,
                cause: BAD.to_owned(),
                log: String::new(),
            });
            journal.inputs.push(record);
            if self.journals_often || pending.has_lost_file() {
                pending.write_journal(&mut journal)?;
            }
        }
        pending.write_journal(&mut journal)
    }

    pub fn commit(&self) -> Result<(), FailureCause> {
        if self.program == Program::Partitions {
            return self
                .output
                .commit_table(self.replaces.as_ref(), &self.tasks, &[]);
        }
        self.output.commit(self.replaces.as_ref(), |_| {
            let journal = self
                .output
                .read_journals(&[self.output.owner.journal_key(attempt())])?
                .remove(0);
            Ok(NewResult {
                parts: &self.parts,
                has_all_failed: journal.has_only_failures(),
                journal,
                ..NewResult::default()
            })
        })
    }
}

fn list(place: &Place) -> Vec<Input> {
    let pattern = InputPattern {
        path: place.path("in").display().to_string(),
        display: "in".to_owned(),
        visibility: Visibility::Everyone,
    };
    let files =
        crate::source::list_inputs(std::slice::from_ref(&pattern), &Default::default()).unwrap();
    let files = files.into_iter().map(PlannedFile::from_file).collect();
    named_inputs([(pattern, files)])
}

/// Returns the folder of the partition with this value.
fn partition(value: &str) -> String {
    format!("k={}/", value.replace('/', "-"))
}
