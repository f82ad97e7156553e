//! The rule for the types of texts that go into a Delta table: a guess never changes or joins keys,
//! and never changes a value that becomes a text.
//!
//! | The values of a column | If the guess would | Then |
//! |---|---|---|
//! | become a text | print one in another form | the column is read as written |
//! | are a key of a new table | make one value of two texts | the same |
//! | are a key that has another type in the table | do that | the job asks for a cast |
//!
//! In all other cases the guess stays. It also stays within a key that the table has in its printed
//! [`spelling`], and behind a cast in a job that is neither a merge nor a load.
//!
//! A plan may know only a sample, so it tells the scans what it has concluded. If they meet a value
//! of another form, the query is planned again.

mod collisions;
mod flows;
mod refusals;
mod spelling;

use std::collections::{BTreeMap, BTreeSet};

use datafusion::arrow::datatypes::{DataType, Field, Fields, Schema};
use vivat_engine::{CancelFlag, EngineError, WholeInput};
use vivat_shared::details::{Details, TextKey};
use vivat_shared::shown::{shown, thousands};

pub(crate) use self::flows::required_sources;
use self::flows::{Flow, Source, flows};
use self::spelling::Spellings;
use crate::delta::write::stored_field;
use crate::dialect::syntax::SqlError;
use crate::lineage::passed_on;
use crate::plan::logical::Logical;
use crate::plan::script::Script;
use crate::source::{Form, FormCheck, Guess, InspectedInput, Selection, TextReason};
use crate::types::{counterpart, leaf_paths, leaf_within};

/// What a plan must do after [`AsWritten::apply`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Next {
    #[default]
    GoOn,
    /// A column has another type now.
    PlanAgain,
    /// The rule needs more than the samples.
    ReadAllValues,
}

/// Applies the rule to the plans of one attempt.
pub(crate) struct AsWritten<'a> {
    script: &'a Script,
    cancel: &'a CancelFlag,
    /// The keys that are read as written, by the names of their sources.
    text_keys: BTreeMap<String, TextKey>,
    spellings: Spellings<'a>,
    /// The keys whose texts have all been compared, and are different values.
    distinct_keys: BTreeSet<String>,
}

/// A column of the query, or a field within one.
struct Target<'t> {
    name: &'t str,
    /// Its type in the table.
    data_type: &'t DataType,
    is_key: bool,
    is_in_new_table: bool,
}

/// A source whose type is a guess.
struct Guessed<'f> {
    source: &'f Source,
    /// The position of its input.
    input: usize,
    guess: Guess,
}

impl Guessed<'_> {
    fn is_changed_by_printing(&self) -> bool {
        let guess = &self.guess;
        !guess.is_written && !guess.form.is_printed_by(&guess.data_type)
    }
}

/// What one application has found so far.
struct Turn<'i> {
    inputs: &'i mut [InspectedInput],
    /// For each input.
    checks: Vec<Vec<FormCheck>>,
    next: Next,
    /// It holds unless the query is planned again.
    refusal: Option<String>,
}

impl<'a> AsWritten<'a> {
    /// `log` is that of the table, if the job removes files from it.
    pub(crate) fn new(script: &'a Script, log: Option<WholeInput>, cancel: &'a CancelFlag) -> Self {
        Self {
            script,
            cancel,
            text_keys: BTreeMap::new(),
            spellings: Spellings::new(log, cancel),
            distinct_keys: BTreeSet::new(),
        }
    }

    /// Returns what the user and the commit must know of the keys.
    pub(crate) fn details(&self) -> Details {
        let mut details = Details::from_iter(self.text_keys.values().cloned());
        details.extend(self.spellings.details());
        details
    }

    /// `table` has the columns of the table, unless the job creates it.
    pub(crate) fn apply(
        &mut self,
        logical: &Logical,
        table: Option<&Schema>,
        inputs: &mut [InspectedInput],
    ) -> Result<Next, EngineError> {
        let follows_casts = self.script.merges() || inputs.iter().any(InspectedInput::is_source);
        let mut turn = Turn {
            checks: vec![Vec::new(); inputs.len()],
            inputs,
            next: Next::GoOn,
            refusal: None,
        };
        for (position, stored) in stored_columns(logical, table).iter().enumerate() {
            let is_key = self.script.merges_on(stored.name());
            for path in leaf_paths(logical.query().schema().field(position).data_type()) {
                let Some(leaf) = leaf_within(stored, &path) else {
                    continue;
                };
                if !leaf.data_type().is_string() && !self.script.merges() {
                    continue;
                }
                let target = Target {
                    name: stored.name(),
                    data_type: leaf.data_type(),
                    is_key,
                    is_in_new_table: table.is_none(),
                };
                for flow in flows(logical.query(), position, &path, is_key) {
                    if follows_casts || !flow.is_printed {
                        self.apply_to_flow(&flow, &target, &mut turn)?;
                    }
                }
                // A later merge may take the column for its key.
                if !self.script.merges()
                    && flows(logical.query(), position, &path, true)
                        .iter()
                        .any(|flow| turn.prints_another_form(flow))
                {
                    self.spellings.note_printed(stored.name());
                }
            }
        }

        for (input, checks) in turn.inputs.iter_mut().zip(turn.checks) {
            input.check_forms(checks);
        }
        match (turn.next, turn.refusal) {
            (Next::GoOn, Some(refusal)) => Err(SqlError::new(&refusal).into()),
            (next, _) => Ok(next),
        }
    }

    fn apply_to_flow(
        &mut self,
        flow: &Flow,
        target: &Target<'_>,
        turn: &mut Turn<'_>,
    ) -> Result<(), EngineError> {
        let is_text = target.data_type.is_string() || flow.is_printed && target.is_key;
        let (guessed, has_texts) = turn.classify(flow);
        let former = if is_text {
            turn.former_guesses(flow)
        } else {
            Vec::new()
        };
        let has_guesses = !guessed.is_empty() || !former.is_empty();
        if target.is_key
            && flow.is_printed
            && has_guesses
            && self.spellings.is_printed(target.name)?
        {
            turn.check_printed_key(&guessed, target);
            return Ok(());
        }
        // A load would else stop, because it seems to print them in another way now.
        for (input, source) in former {
            turn.inputs[input].read_as_written(&source.path, TextReason::Stored);
        }
        let Some(first) = guessed.first() else {
            return Ok(());
        };
        if !is_text && flow.is_printed {
            return Ok(());
        }
        if !is_text && !has_texts {
            return self.keep_apart(&guessed, target, turn);
        }

        let data_type = &first.guess.data_type;
        let is_unchanged = guessed.iter().all(|Guessed { guess, .. }| {
            !guess.is_written
                && guess.data_type == *data_type
                && guess.form.is_printed_by(data_type)
        });
        if is_unchanged && !has_texts {
            for Guessed { source, input, .. } in &guessed {
                turn.checks[*input].push(FormCheck::printed(source.path.clone(), data_type));
            }
            return Ok(());
        }

        // The query could no longer test a text like `True`.
        if flow.is_printed && !target.is_key && *data_type == DataType::Boolean && !has_texts {
            return Ok(());
        }
        let reason = if flow.is_printed {
            TextReason::Printed
        } else {
            TextReason::Stored
        };
        turn.read_as_written(&guessed, reason, target);
        if target.is_key && flow.is_printed && !has_texts {
            self.note_text_key(first.source, [&united_form(&guessed).example, ""]);
        }
        // A column of the new table may get the guessed type, which no scan of texts checks.
        if flow.is_printed && target.is_in_new_table && !turn.has_all_values(&guessed) {
            turn.next = Next::ReadAllValues;
        }
        Ok(())
    }

    /// Handles values that keep a type other than text.
    fn keep_apart(
        &mut self,
        guessed: &[Guessed<'_>],
        target: &Target<'_>,
        turn: &mut Turn<'_>,
    ) -> Result<(), EngineError> {
        if !target.is_key {
            return Ok(());
        }
        let form = united_form(guessed);
        let data_type = target.data_type;
        let has_floats = guessed.iter().any(|one| one.guess.data_type.is_floating());
        if has_floats && !data_type.is_floating() && form.may_lose_digits() {
            // The table parses the texts exactly.
            for one in guessed {
                turn.retype(one, TextReason::Stored);
            }
        }

        let is_known = target.is_in_new_table
            || guessed
                .iter()
                .filter_map(|one| one.guess.earlier.as_ref())
                .any(Form::has_values);
        if !form.may_join_in(data_type) && (is_known || !form.is_unusual_for(data_type)) {
            let strictest = if has_floats {
                &DataType::Float64
            } else {
                data_type
            };
            for Guessed {
                source,
                input,
                guess,
            } in guessed
            {
                if !guess.is_written || !form.may_join_in(strictest) {
                    let check = FormCheck::apart(source.path.clone(), &form, strictest);
                    turn.checks[*input].push(check);
                }
            }
        } else if !target.is_in_new_table {
            turn.check_typed_key(guessed, target, is_known);
        } else if !turn.has_all_values(guessed) {
            turn.next = Next::ReadAllValues;
        } else if !self.distinct_keys.contains(target.name) {
            self.compare_all_texts(guessed, target, turn)?;
        }
        Ok(())
    }

    /// Reads the key of a new table as written, if two of its texts would be one value.
    fn compare_all_texts(
        &mut self,
        guessed: &[Guessed<'_>],
        target: &Target<'_>,
        turn: &mut Turn<'_>,
    ) -> Result<(), EngineError> {
        let rows = guessed
            .iter()
            .map(|one| turn.inputs[one.input].rows())
            .sum();
        if rows > collisions::ROWS_MAX {
            let problem = format!(
                "has values in several spellings, and more than the {} rows that Vivat compares",
                thousands(collisions::ROWS_MAX)
            );
            turn.refusal = Some(refusals::guessed_key(&guessed[0], &problem));
            return Ok(());
        }
        let read = |take: &mut dyn FnMut(&str)| {
            guessed.iter().try_for_each(|one| {
                let is_cancelled = || self.cancel.is_cancelled();
                turn.inputs[one.input].for_each_text(&one.source.path, take, &is_cancelled)
            })
        };
        match collisions::find(&read, rows, target.data_type.is_floating())? {
            Some([one, other]) => {
                turn.read_as_written(guessed, TextReason::Stored, target);
                self.note_text_key(guessed[0].source, [&one, &other]);
            }
            None => {
                self.distinct_keys.insert(target.name.to_owned());
            }
        }
        Ok(())
    }

    fn note_text_key(&mut self, source: &Source, texts: [&str; 2]) {
        let name = source.path.join(".");
        let remark = TextKey::new(&name, texts);
        self.text_keys.insert(name, remark);
    }
}

impl Turn<'_> {
    /// Returns the sources of a flow that have guessed types, and whether others are texts.
    fn classify<'f>(&self, flow: &'f Flow) -> (Vec<Guessed<'f>>, bool) {
        let (mut guessed, mut has_texts) = (Vec::new(), false);
        for source in &flow.sources {
            let Some(input) = self.position(source) else {
                continue;
            };
            let is_text = source.data_type.is_string() && !source.is_by_value;
            match self.inputs[input].guess(&source.path, &source.data_type) {
                None => has_texts |= is_text,
                Some(guess) if guess.data_type.is_null() => {}
                Some(guess) if guess.data_type.is_string() => {
                    has_texts |= is_text && guess.form.has_values();
                }
                Some(guess) => guessed.push(Guessed {
                    source,
                    input,
                    guess,
                }),
            }
        }
        (guessed, has_texts)
    }

    /// Returns the sources that earlier loads have guessed, and that have become texts since. Each
    /// has the position of its input.
    fn former_guesses<'f>(&self, flow: &'f Flow) -> Vec<(usize, &'f Source)> {
        let was_guessed = |source: &'f Source| {
            let input = self.position(source)?;
            let guess = self.inputs[input].guess(&source.path, &source.data_type)?;
            (guess.data_type.is_string() && guess.earlier?.has_pattern()).then_some((input, source))
        };
        flow.sources.iter().filter_map(was_guessed).collect()
    }

    fn position(&self, source: &Source) -> Option<usize> {
        let mut inputs = self.inputs.iter();
        inputs.position(|input| input.name() == source.input)
    }

    fn prints_another_form(&self, flow: &Flow) -> bool {
        let (guessed, _) = self.classify(flow);
        flow.is_printed && guessed.iter().any(Guessed::is_changed_by_printing)
    }

    fn has_all_values(&self, guessed: &[Guessed<'_>]) -> bool {
        guessed
            .iter()
            .all(|one| self.inputs[one.input].is_complete())
    }

    /// Refuses a key of several spellings if they may be different codes, as `1.1` and `1.10` may.
    /// Nobody means two keys by `7` and `7.0`, or by two ways to write one time.
    fn check_typed_key(&mut self, guessed: &[Guessed<'_>], target: &Target<'_>, is_known: bool) {
        let form = united_form(guessed);
        let data_type = target.data_type;
        if !data_type.is_numeric() {
            return;
        }
        let is_unusual = !is_known && !data_type.is_integer() && form.is_unusual_for(data_type);
        if form.may_join_codes_in(data_type) || is_unusual {
            self.refusal = Some(refusals::joined_key(&guessed[0], target, &form.example));
        } else if !self.has_all_values(guessed) {
            self.next = Next::ReadAllValues;
        }
    }

    /// Refuses a key that the table has in its printed form, unless that form is certain. All files
    /// print a time or an integer in one way, but the places of a decimal depend on the others.
    fn check_printed_key(&mut self, guessed: &[Guessed<'_>], target: &Target<'_>) {
        for one in guessed {
            let input = &self.inputs[one.input];
            let data_type = &one.guess.data_type;
            if !data_type.is_numeric() || data_type.is_integer() {
                continue;
            }
            // A load stops by itself if it would print the values in another way than before.
            if !input.has_loaded(&one.source.path[0]) || one.guess.form.may_join_codes_in(data_type)
            {
                self.refusal = Some(refusals::printed_key(one, target));
            } else if !input.is_complete() {
                self.next = Next::ReadAllValues;
            }
        }
    }

    fn retype(&mut self, guessed: &Guessed<'_>, reason: TextReason) {
        if self.inputs[guessed.input].read_as_written(&guessed.source.path, reason) {
            self.next = self.next.max(Next::PlanAgain);
        }
    }

    /// Reads all sources as written. That does not help a key of which the query takes the value.
    fn read_as_written(
        &mut self,
        guessed: &[Guessed<'_>],
        reason: TextReason,
        target: &Target<'_>,
    ) {
        for one in guessed {
            self.retype(one, reason);
            if target.is_key && one.source.is_by_value {
                let problem = format!(
                    "is written like `{}`, but the query takes its value, as `max`, `to_json` \
                     and `coalesce` with a number do",
                    shown(&one.guess.form.example)
                );
                self.refusal = Some(refusals::guessed_key(one, &problem));
            }
        }
    }
}

fn united_form(guessed: &[Guessed<'_>]) -> Form {
    let mut form = Form::default();
    for one in guessed {
        form.merge(&one.guess.form);
    }
    form
}

/// Returns for each column of a query the table's column, or the one that it would become.
fn stored_columns(logical: &Logical, table: Option<&Schema>) -> Vec<Field> {
    let own = logical.query().schema().fields();
    let names = logical.names();
    let coerced = std::cell::LazyCell::new(|| logical.coerced_columns());
    let known = table.map_or_else(Fields::empty, |table| table.fields().clone());
    (0..own.len())
        .map(
            |position| match counterpart(&names[position], &Fields::empty(), &known) {
                Some(column) => Field::clone(&known[column]),
                None => stored_field(&coerced[position]).with_name(&names[position]),
            },
        )
        .collect()
}

/// Gives the columns of texts the types of the table into which the query passes them on.
///
/// `logical` has the guessed types. It is `None` if the query cannot be planned with those.
pub(crate) fn declare_types(
    logical: Option<&Logical>,
    table: &Schema,
    inputs: &mut [InspectedInput],
) {
    let passed_on = logical.map(|logical| passed_on(logical.query(), table));
    for input in inputs {
        let declared = match &passed_on {
            Some(all) => all
                .iter()
                .filter(|(name, _)| name == input.name())
                .map(|(_, field)| field.clone())
                .collect(),
            // The guesses may be what is wrong with the query, so the names must tell.
            None => table
                .fields()
                .iter()
                // A remembered notation must stay, or `1.200` could be parsed as 1.2.
                .filter(|field| {
                    !(input.is_source() && input.has_tags(&Selection::from_names([field.name()])))
                })
                .map(|field| (**field).clone())
                .collect(),
        };
        input.declare(declared);
    }
}
