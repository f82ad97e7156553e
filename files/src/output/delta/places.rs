//! Gives files and sources one name each, however a load spells them.

use std::fs;
use std::path::Path;

use vivat_shared::job::is_url;

use crate::pattern::{Pattern, above_glob, alternatives};

pub(super) fn text(path: &Path) -> String {
    path.to_string_lossy().into_owned()
}

/// Returns a URL without empty parts, and without a query, which may be a signature.
pub(super) fn plain_url(url: &str) -> String {
    let url = crate::remote::shown(url);
    let (scheme, rest) = url.split_once("://").unwrap_or_default();
    let parts: Vec<&str> = rest.split('/').filter(|part| !part.is_empty()).collect();
    format!("{scheme}://{}", parts.join("/"))
}

/// Returns a plain URL, or a path without links. Returns `None` if there is no such path.
pub(super) fn real_place(place: &str) -> Option<String> {
    if is_url(place) {
        return Some(plain_url(place));
    }
    fs::canonicalize(place).ok().map(|path| text(&path))
}

/// Returns the place of a table, which need not exist yet.
pub(super) fn table_place(place: &str) -> String {
    let path = Path::new(place);
    let below_real_folder = |folder: &Path| {
        let real = fs::canonicalize(folder).ok()?;
        Some(text(&real.join(path.strip_prefix(folder).ok()?)))
    };
    real_place(place)
        .or_else(|| path.ancestors().find_map(below_real_folder))
        .unwrap_or_else(|| place.to_owned())
}

/// Returns what a source is known by: its name, and its [`source_place`] without dates.
pub(super) fn source_key(name: &str, place: &str) -> String {
    format!("{}={}", name.to_lowercase(), without_dates(place))
}

/// Returns a pattern without wildcards and suffix. A single file stands for its folder.
pub(super) fn source_place(pattern: &str, is_one_file: bool) -> String {
    let (folder, glob) = match pattern
        .split('?')
        .next()
        .and_then(|path| path.rsplit_once('/'))
    {
        Some((folder, _)) if is_one_file => (folder, ""),
        Some(_) | None => pattern.split_at(above_glob(pattern).len()),
    };
    let folder = real_place(folder).unwrap_or_default();
    let stem = glob
        .rsplit_once('.')
        .filter(|(_, suffix)| !suffix.contains('/'));
    let words = stem
        .map_or(glob, |(stem, _)| stem)
        .replace(['*', '?', '/'], "");
    format!("{folder}/{words}")
}

/// Replaces the numbers that may be parts of a date, because a load may name another day each time.
fn without_dates(mut rest: &str) -> String {
    let mut plain = String::new();
    while let Some(start) = rest.find(|letter: char| letter.is_ascii_digit()) {
        let after = rest[start..].trim_start_matches(|letter: char| letter.is_ascii_digit());
        let number = &rest[start..rest.len() - after.len()];
        plain.push_str(&rest[..start]);
        let may_be_date = number.len() > 1 || plain.ends_with(['/', '=']);
        plain.push_str(if may_be_date { "#" } else { number });
        rest = after;
    }
    plain + rest
}

/// The files that one `--reload` names.
#[derive(Debug)]
pub(super) struct Reload {
    pub(super) input: String,
    /// Files and folders, each with the glob below it.
    places: Vec<(String, Option<Pattern>)>,
    pub(super) has_matched: bool,
}

impl Reload {
    /// A malformed pattern matches nothing.
    pub(super) fn new(input: &str) -> Self {
        // The name of a file may have glob characters.
        let mut places = Vec::from_iter(real_place(input).map(|place| (place, None)));
        for text in alternatives(input).unwrap_or_default() {
            let (folder, glob) = text.split_at(above_glob(&text).len());
            let pattern = (!glob.is_empty()).then(|| Pattern::parse_one(glob));
            places.extend(real_place(folder).zip(pattern.transpose().ok()));
        }
        Self {
            input: input.to_owned(),
            places,
            has_matched: false,
        }
    }

    /// Returns true if it names the file with this real path, or a folder above it.
    pub(super) fn matches(&self, path: &str) -> bool {
        self.places.iter().any(|(place, pattern)| {
            let Ok(below) = Path::new(path).strip_prefix(place) else {
                return false;
            };
            let mut names = below.ancestors().map(text).filter(|name| !name.is_empty());
            pattern
                .as_ref()
                .is_none_or(|pattern| names.any(|name| pattern.matches(&name)))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn source_stays_the_same_from_day_to_day_but_not_from_shop_to_shop() {
        let key =
            |pattern: &str| source_key("raw", &source_place(pattern, pattern.ends_with("a.csv")));
        let monday = key("s3://b/shop1/2026-01-05/*.csv");
        assert_eq!(monday, key("s3://b/shop1/2026-01-06/"));
        assert_eq!(monday, key("s3://b/shop1/2026-01-07/a.csv"));
        assert_ne!(monday, key("s3://b/shop2/2026-01-05/*.csv"));
        assert_ne!(key("s3://b/*/de.csv"), key("s3://b/*/us.csv"));
        assert_ne!(key("s3://b/de-*"), key("s3://b/us-*"));
    }

    #[test]
    fn reload_takes_files_folders_and_globs() {
        let matches = |input| Reload::new(&format!("s3://b/{input}")).matches("s3://b/in/10/a.csv");
        for input in ["in/10/a.csv", "in/", "in/1*", "in/*/?.csv", "{in,out}/10"] {
            assert!(matches(input), "{input}");
        }
        for input in ["in/1", "in/*.csv", "in/10/b*", "in/10/?.tsv"] {
            assert!(!matches(input), "{input}");
        }
    }
}
