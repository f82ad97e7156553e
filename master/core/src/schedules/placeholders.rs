//! Finds the placeholders `{due}` and `{previous}` in the texts of a job.

use std::borrow::Cow;

use vivat_shared::ids::JobId;
use vivat_shared::job::JobSpec;

use crate::state::Syntax;

/// Which end of a run's window a placeholder names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WindowEnd {
    Previous,
    Due,
}

/// A part of a text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Piece<'t> {
    /// It stays as it is.
    Text(&'t str),
    /// A placeholder in double braces. It loses the outer ones.
    Escaped(&'t str),
    Placeholder {
        typed: &'t str,
        end: WindowEnd,
        /// A format of `strftime`.
        format: Option<&'t str>,
    },
}

impl Piece<'_> {
    /// Returns the end that it names, if it is a placeholder.
    pub(super) fn end(&self) -> Option<WindowEnd> {
        match self {
            Self::Placeholder { end, .. } => Some(*end),
            Self::Text(_) | Self::Escaped(_) => None,
        }
    }
}

/// Divides a text at its placeholders. All other braces are text.
#[must_use]
pub fn pieces(text: &str, syntax: Syntax) -> Vec<Piece<'_>> {
    let (mut pieces, mut done) = (Vec::new(), 0);
    for (start, _) in text.match_indices('{') {
        let Some((placeholder, length)) = parse(&text[start..]) else {
            continue;
        };
        let (before, end) = (&text[done..start], start + length);
        let is_doubled = before.ends_with('{') && text[end..].starts_with('}');
        let (start, end, piece) = match syntax {
            Syntax::V0_7 if before.ends_with('$') => continue,
            Syntax::V0_7 if is_doubled => {
                (start - 1, end + 1, Piece::Escaped(&text[start - 1..=end]))
            }
            Syntax::V0_6 | Syntax::V0_7 => (start, end, placeholder),
        };
        pieces.extend([Piece::Text(&text[done..start]), piece]);
        done = end;
    }
    pieces.push(Piece::Text(&text[done..]));
    pieces
}

/// Returns the placeholder at the start of a text, and its length.
fn parse(text: &str) -> Option<(Piece<'_>, usize)> {
    let length = text[1..].find(['{', '}'])? + 2;
    let typed = &text[..length];
    let inside = typed[1..].strip_suffix('}')?;
    let (name, format) = match inside.split_once(':') {
        // `{due: day}` is a struct in SQL, and an object in jq.
        Some((_, format)) if !format.contains('%') || format.starts_with(char::is_whitespace) => {
            return None;
        }
        Some((name, format)) => (name, Some(format)),
        None => (inside, None),
    };
    let end = match name {
        "due" => WindowEnd::Due,
        "previous" => WindowEnd::Previous,
        _ => return None,
    };
    Some((Piece::Placeholder { typed, end, format }, length))
}

/// Returns the texts of a job that may have placeholders.
pub(super) fn texts(job: &JobSpec) -> impl Iterator<Item = Cow<'_, str>> {
    let paths = job.inputs_and_side_files().map(|input| &input.path);
    let parameters = job.steps.iter().flat_map(|step| step.parameters.values());
    paths
        .chain(parameters)
        .map(Cow::from)
        .chain([Cow::from(job.output.display(JobId(0)))])
}

/// Returns the ends of its window that a job names, once for each placeholder.
pub(crate) fn named_ends(job: &JobSpec, syntax: Syntax) -> Vec<WindowEnd> {
    let mut ends = Vec::new();
    for text in texts(job) {
        ends.extend(pieces(&text, syntax).iter().filter_map(Piece::end));
    }
    ends
}
