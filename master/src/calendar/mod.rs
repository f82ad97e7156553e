//! Cron lines, zones and placeholders. Only a leader and the command line use them; the log has
//! their results.
//!
//! Zones come from the data in the binary, so all machines with one release agree.

mod cron;
mod placeholders;
#[cfg(test)]
mod tests;
mod zone;

pub use vivat_core::command::Due;
pub use vivat_core::schedules::{Piece, Syntax, pieces};
use vivat_shared::schedule::{ScheduleSpec, Trigger};

pub use self::cron::CronLine;
pub use self::placeholders::Filler;
pub use self::zone::Zone;

/// Says where release 0.6.0 and later ones read a schedule differently, and which reading it has.
pub(crate) fn syntax_warnings(spec: &ScheduleSpec, zone: &Zone, syntax: Syntax) -> Vec<String> {
    // Any time will do, if the zone's offset has a plus sign then.
    let due = Due {
        at_ms: 1_782_864_000_000,
        previous_ms: 1_782_777_600_000,
    };
    let fill = |syntax| Filler::new(zone.clone(), syntax, due).fill_job(&spec.job);
    let mut differences = Vec::new();
    if matches!(&spec.trigger, Trigger::Cron(line) if cron::has_other_days_in_0_6(line)) {
        differences.push("runs its cron line every day; later ones read `*/1` as `*`");
    }
    if fill(Syntax::V0_6) != fill(Syntax::V0_7) {
        differences.push(
            "also fills `${due}` and `{{due}}`, and leaves a `+` in the query of a URL; later ones \
             keep `${due}`, write `{due}` for `{{due}}`, and encode that `+`",
        );
    }
    let own = match syntax {
        Syntax::V0_6 => "It keeps the reading of 0.6.0 until it is put again",
        Syntax::V0_7 => "It has the later reading",
    };
    let warning = |difference| format!("release 0.6.0 {difference}. {own}");
    differences.into_iter().map(warning).collect()
}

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
