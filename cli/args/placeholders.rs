//! Carries the placeholders of a scheduled job through the code that drafts a typed one.
//!
//! `{due:%Y}` is no valid number, name of a dataset or word of SQL. So each placeholder is masked
//! by a number of nine digits, which is valid in all these places. The finished specification gets
//! the placeholders back, and the leader fills them for each run.

use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use vivat_master::calendar::{Due, Filler, Piece, pieces};
use vivat_view::failure::Failure;

const PERIOD_MS_MAX: u64 = 7 * 24 * 60 * 60 * 1_000;

/// The placeholders of one job.
pub struct Placeholders {
    /// The run with which the job is checked.
    sample: Filler,
    masked: Mutex<Vec<Masked>>,
}

struct Masked {
    placeholder: String,
    mask: String,
}

impl std::fmt::Debug for Placeholders {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_struct("Placeholders").finish_non_exhaustive()
    }
}

impl Placeholders {
    /// Begins without any.
    pub fn new(sample: Filler) -> Self {
        Self {
            sample,
            masked: Mutex::default(),
        }
    }

    /// Masks the placeholders of a text. All other braces stay.
    ///
    /// # Errors
    ///
    /// Exit 2 if a format is invalid.
    pub fn mask(&self, text: &str) -> Result<String, Failure> {
        let mut result = String::new();
        for piece in pieces(text, self.sample.syntax) {
            match piece {
                Piece::Text(text) => result += text,
                Piece::Escaped(typed) | Piece::Placeholder { typed, .. } => {
                    let filled = self.sample.fill(typed);
                    filled.map_err(|error| Failure::usage(error.to_string()))?;
                    result += &self.mask_of(typed);
                }
            }
        }
        Ok(result)
    }

    fn mask_of(&self, placeholder: &str) -> String {
        let mut masked = self.masked.lock();
        if let Some(known) = masked.iter().find(|known| known.placeholder == placeholder) {
            return known.mask.clone();
        }
        let mask = (100_000_000 + rand::random::<u32>() % 900_000_000).to_string();
        masked.push(Masked {
            placeholder: placeholder.to_owned(),
            mask: mask.clone(),
        });
        mask
    }

    /// Returns true if a masked text has a placeholder.
    pub fn are_in(&self, text: &str) -> bool {
        self.masked
            .lock()
            .iter()
            .any(|known| text.contains(&known.mask))
    }

    /// Returns true if the job has a placeholder that begins like this.
    pub fn has(&self, beginning: &str) -> bool {
        self.masked
            .lock()
            .iter()
            .any(|known| known.placeholder.starts_with(beginning))
    }

    /// Returns true if a masked text is the same for the sample run and one of its neighbours.
    pub fn repeats(&self, text: &str) -> bool {
        let Due { at_ms, previous_ms } = self.sample.due;
        let period_ms = at_ms.saturating_sub(previous_ms);
        // Months differ in length, so their neighbours cannot be found in this way.
        if !(1..=PERIOD_MS_MAX).contains(&period_ms) {
            return !self.are_in(text);
        }
        [previous_ms, at_ms + period_ms].into_iter().any(|at_ms| {
            let previous_ms = at_ms.saturating_sub(period_ms);
            let mut neighbour = self.sample.clone();
            neighbour.due = Due { at_ms, previous_ms };
            let filled = neighbour.fill(&self.unmask(text));
            filled.is_ok_and(|filled| filled == self.fill(text))
        })
    }

    /// Fills a masked text as the sample run would.
    pub fn fill(&self, text: &str) -> String {
        // Only a text that was never masked can have a wrong format.
        let typed = self.unmask(text);
        self.sample.fill(&typed).unwrap_or(typed)
    }

    /// Returns a masked text as it was typed.
    pub fn unmask(&self, text: &str) -> String {
        let masked = self.masked.lock();
        masked.iter().fold(text.to_owned(), |text, known| {
            text.replace(&known.mask, &known.placeholder)
        })
    }

    /// Unmasks all texts of a value.
    ///
    /// # Errors
    ///
    /// Exit 2 if a placeholder is in a setting that is not a text.
    pub fn unmask_all<T: Serialize + DeserializeOwned>(&self, value: &T) -> Result<T, Failure> {
        let failed = |error| Failure::failed(format!("cannot restore the placeholders: {error}"));
        let mut value = serde_json::to_value(value).map_err(failed)?;
        self.unmask_value(&mut value);
        if self.are_in(&value.to_string()) {
            return Err(
                Failure::usage("a placeholder is in a setting that cannot have one").hint(
                    "{due} and {previous} are for inputs, the output, parameters and the query",
                ),
            );
        }
        serde_json::from_value(value).map_err(failed)
    }

    fn unmask_value(&self, value: &mut Value) {
        match value {
            Value::String(text) => *text = self.unmask(text),
            Value::Array(items) => items.iter_mut().for_each(|item| self.unmask_value(item)),
            Value::Object(fields) => fields.values_mut().for_each(|item| self.unmask_value(item)),
            Value::Null | Value::Bool(_) | Value::Number(_) => {}
        }
    }
}
