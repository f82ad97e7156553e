//! Cron lines, zones and placeholders. Only a leader and the command line use them; the log has
//! their results.
//!
//! Zones come from the data in the binary, so all machines with one release agree.

mod cron;
#[cfg(test)]
mod tests;
mod zone;

pub use vivat_core::command::Due;

pub use self::cron::CronLine;
pub use self::zone::Zone;

/// Why the times of a schedule cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CalendarError {
    /// The line has too few or too many fields, or is an unknown word.
    #[error(
        "cron line `{line}` needs five fields: minute, hour, day of month, month and day of week; \
         a first field of seconds is optional"
    )]
    Fields { line: String },
    /// One field is wrong.
    #[error(
        "cron line `{line}`: the {field} is `{value}`: expected {range}, `*`, or lists, ranges and \
         steps like `1,3`, `1-5` and `*/2`"
    )]
    Field {
        line: String,
        field: &'static str,
        value: String,
        range: &'static str,
    },
    /// No date matches.
    #[error("cron line `{line}` never fires: its day of month does not occur in its month")]
    NeverFires { line: String },
    /// The zone is unknown.
    #[error("unknown zone `{name}`: expected a name like Europe/Berlin or UTC")]
    Zone { name: String },
    /// A placeholder has a wrong format.
    #[error("cannot fill `{placeholder}`: {problem}; a format looks like `{{due:%Y-%m-%d}}`")]
    Placeholder {
        placeholder: String,
        problem: String,
    },
}
