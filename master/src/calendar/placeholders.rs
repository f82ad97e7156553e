//! Fills the placeholders `{due}` and `{previous}` with the times of one run.

use vivat_core::schedules::{Piece, Syntax, WindowEnd, pieces};
use vivat_shared::job::{JobSpec, OutputLocation};
use vivat_shared::submission::Submission;

use super::{CalendarError, Due, Zone};

/// The times of one run, and how its schedule writes them.
#[derive(Debug, Clone)]
pub struct Filler {
    zone: Zone,
    pub syntax: Syntax,
    pub due: Due,
}

impl Filler {
    #[must_use]
    pub fn new(zone: Zone, syntax: Syntax, due: Due) -> Self {
        Self { zone, syntax, due }
    }

    /// Replaces the placeholders of a text. All other braces stay.
    ///
    /// # Errors
    ///
    /// If a placeholder has a wrong format.
    pub fn fill(&self, text: &str) -> Result<String, CalendarError> {
        let mut filled = String::new();
        for piece in pieces(text, self.syntax) {
            match piece {
                Piece::Text(text) => filled += text,
                Piece::Escaped(typed) => filled += &typed[1..typed.len() - 1],
                Piece::Placeholder { typed, end, format } => {
                    let time = self.time(end, format).map_err(|error| {
                        let (placeholder, problem) = (typed.to_owned(), error.to_string());
                        CalendarError::Placeholder {
                            placeholder,
                            problem,
                        }
                    })?;
                    // A server would read the sign as a blank.
                    if self.syntax == Syntax::V0_7 && ends_in_url_query(&filled) {
                        filled += &time.replace('+', "%2B");
                    } else {
                        filled += &time;
                    }
                }
            }
        }
        Ok(filled)
    }

    fn time(&self, end: WindowEnd, format: Option<&str>) -> Result<String, jiff::Error> {
        let time_ms = match end {
            WindowEnd::Previous => self.due.previous_ms,
            WindowEnd::Due => self.due.at_ms,
        };
        self.zone.format(time_ms, format)
    }

    /// Fills the name, inputs, side files, output and parameters of a job.
    ///
    /// # Errors
    ///
    /// The same as [`Self::fill`].
    pub fn fill_job(&self, job: &JobSpec) -> Result<JobSpec, CalendarError> {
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
            *text = self.fill(text)?;
        }
        Ok(job)
    }

    pub(crate) fn fill_submission(&self, typed: &Submission) -> Result<Submission, CalendarError> {
        let mut typed = typed.clone();
        let parameters = typed
            .steps
            .iter_mut()
            .flat_map(|step| step.parameters.values_mut());
        for text in typed.inputs.iter_mut().chain(parameters) {
            *text = self.fill(text)?;
        }
        Ok(typed.shortened())
    }
}

/// Returns true if a text ends within the query of an http or https URL. The URL may be a word of a
/// command, or a literal of SQL.
fn ends_in_url_query(text: &str) -> bool {
    let ends_word = |letter: char| letter.is_whitespace() || "'\"".contains(letter);
    let word = text.rsplit(ends_word).next().unwrap_or_default();
    word.split_once('?').is_some_and(|(address, query)| {
        let address = address.to_ascii_lowercase();
        (address.contains("http://") || address.contains("https://")) && !query.contains('#')
    })
}
