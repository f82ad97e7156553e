//! A schedule's zone, and the placeholders `{due}` and `{previous}` that are filled in it.

use jiff::Timestamp;
use jiff::fmt::strtime;
use jiff::tz::{TimeZone, TimeZoneDatabase};
use vivat_shared::job::{JobSpec, OutputLocation};
use vivat_shared::submission::Submission;

use super::{CalendarError, Due};

/// A named time zone.
#[derive(Debug, Clone)]
pub struct Zone(TimeZone);

impl Zone {
    /// Returns the zone with a name like `Europe/Berlin`, or UTC.
    ///
    /// # Errors
    ///
    /// If the name is unknown.
    pub fn new(name: Option<&str>) -> Result<Self, CalendarError> {
        let Some(name) = name else {
            return Ok(Self(TimeZone::UTC));
        };
        TimeZoneDatabase::bundled()
            .get(name)
            .map(Self)
            .map_err(|_| CalendarError::Zone {
                name: name.to_owned(),
            })
    }

    #[must_use]
    pub fn time_zone(&self) -> &TimeZone {
        &self.0
    }

    /// Replaces the placeholders of a text. All other braces stay.
    ///
    /// # Errors
    ///
    /// If a placeholder has a wrong format.
    pub fn fill(&self, text: &str, due: Due) -> Result<String, CalendarError> {
        let mut pieces = text.split('{');
        let mut filled = pieces.next().unwrap_or_default().to_owned();
        for piece in pieces {
            if let Some((inside, rest)) = piece.split_once('}')
                && let Some((time_ms, format)) = parse_placeholder(inside, due)
            {
                let time =
                    self.format(time_ms, format)
                        .map_err(|error| CalendarError::Placeholder {
                            placeholder: format!("{{{inside}}}"),
                            problem: error.to_string(),
                        })?;
                filled.extend([time.as_str(), rest]);
            } else {
                filled.extend(["{", piece]);
            }
        }
        Ok(filled)
    }

    /// Fills the name, inputs, side files, output and parameters of a job.
    ///
    /// # Errors
    ///
    /// The same as [`Self::fill`].
    pub fn fill_job(&self, job: &JobSpec, due: Due) -> Result<JobSpec, CalendarError> {
        let mut job = job.clone();
        let mut texts = vec![&mut job.name, &mut job.comment, &mut job.source];
        for file in &mut job.side_files {
            // A parameter may refer to the file by a name that has the placeholders of its path.
            texts.push(&mut file.name);
            texts.extend([&mut file.location.path, &mut file.location.display]);
        }
        for input in &mut job.inputs {
            texts.extend([&mut input.path, &mut input.display]);
        }
        match &mut job.output {
            OutputLocation::Directory { path, display, .. } => texts.extend([path, display]),
            OutputLocation::Dataset { name } => texts.extend(name),
            OutputLocation::Objects { url } => texts.push(url),
        }
        texts.extend(
            job.steps
                .iter_mut()
                .flat_map(|step| step.parameters.values_mut()),
        );
        for text in texts {
            *text = self.fill(text, due)?;
        }
        Ok(job)
    }

    pub(crate) fn fill_submission(
        &self,
        typed: &Submission,
        due: Due,
    ) -> Result<Submission, CalendarError> {
        let mut typed = typed.clone();
        let parameters = typed
            .steps
            .iter_mut()
            .flat_map(|step| step.parameters.values_mut());
        for text in typed.inputs.iter_mut().chain(parameters) {
            *text = self.fill(text, due)?;
        }
        Ok(typed.shortened())
    }

    /// Writes a time in this zone, by default as RFC 3339 has it.
    fn format(&self, time_ms: u64, format: Option<&str>) -> Result<String, jiff::Error> {
        let time = Timestamp::from_millisecond(i64::try_from(time_ms).unwrap_or(i64::MAX))?
            .to_zoned(self.0.clone());
        let default = if self.0.iana_name() == Some("UTC") {
            "%FT%TZ"
        } else {
            "%FT%T%:z"
        };
        strtime::format(format.unwrap_or(default), &time)
    }
}

/// Returns the time and the format that the text between two braces asks for.
fn parse_placeholder(inside: &str, due: Due) -> Option<(u64, Option<&str>)> {
    let (name, format) = match inside.split_once(':') {
        // `{due: day}` is a struct in SQL, and an object in jq.
        Some((_, format)) if !format.contains('%') || format.starts_with(char::is_whitespace) => {
            return None;
        }
        Some((name, format)) => (name, Some(format)),
        None => (inside, None),
    };
    match name {
        "due" => Some((due.at_ms, format)),
        "previous" => Some((due.previous_ms, format)),
        _ => None,
    }
}
