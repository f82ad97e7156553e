//! The error of a program.

use crate::counter::CounterError;

/// The error of a program that cannot go on. The attempt fails with it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{detail}")]
pub struct ProgramError {
    /// What is wrong, for the user who submitted the job.
    pub detail: String,
    /// Offset of the record that caused the error, if one did.
    pub offset: Option<u64>,
    /// The cause.
    pub blame: Blame,
}

/// The cause of a [`ProgramError`].
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum Blame {
    /// The program or its input.
    #[default]
    Program,
    /// A command that does not exist. A retry would not find it either.
    MissingCommand(String),
    /// The program tried something that it is not allowed to do here.
    Refused,
}

impl ProgramError {
    /// Makes an error that was not caused by a single record.
    pub fn new(detail: impl Into<String>) -> Self {
        Self {
            detail: detail.into(),
            offset: None,
            blame: Blame::Program,
        }
    }

    /// Makes an error about the record that begins at `offset`.
    pub fn at(offset: u64, detail: impl Into<String>) -> Self {
        Self {
            detail: detail.into(),
            offset: Some(offset),
            blame: Blame::Program,
        }
    }

    /// Adds the offset of the record that caused the error, unless the error already has one.
    #[cold]
    #[must_use]
    pub fn or_at(self, offset: u64) -> Self {
        Self {
            offset: self.offset.or(Some(offset)),
            ..self
        }
    }

    /// Makes an error about a command that does not exist.
    pub fn no_command(command: impl Into<String>, detail: impl Into<String>) -> Self {
        Self {
            detail: detail.into(),
            offset: None,
            blame: Blame::MissingCommand(command.into()),
        }
    }

    /// Makes an error about something that the program is not allowed to do here.
    pub fn refused(detail: impl Into<String>) -> Self {
        Self {
            detail: detail.into(),
            offset: None,
            blame: Blame::Refused,
        }
    }

    /// Makes an error about a part that cannot be read. The engine knows more about the failure and
    /// reports that instead.
    #[expect(
        clippy::needless_pass_by_value,
        reason = "callers pass it to `map_err`"
    )]
    #[must_use]
    pub fn part(error: std::io::Error) -> Self {
        Self::new(format!("a part cannot be read: {error}"))
    }

    pub(crate) fn counter(error: CounterError) -> Self {
        Self::new(error.to_string())
    }
}
