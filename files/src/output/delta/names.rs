//! What the paths of two files say about whether they are one file. It reads no file.

use vivat_engine::Compression;

/// A longer number after a name is a date, and stays with its file.
const ROTATION_DIGITS_MAX: usize = 3;
/// A shorter number before the extension counts files, and is no date.
const DATE_DIGITS_MIN: usize = 6;
/// What programs add to the name of a file until it is complete.
const PARTIAL_SUFFIXES: [&str; 5] = [".part", ".partial", ".filepart", ".crdownload", ".tmp"];

/// Returns a path without a suffix like `.gz`.
pub(super) fn stem(path: &str) -> &str {
    Compression::strip_suffix(path)
}

pub(super) fn is_packed(path: &str) -> bool {
    stem(path) != path
}

/// Returns the name of a file without its folder and without a suffix like `.gz`.
pub(super) fn file_stem(path: &str) -> &str {
    stem(path).rsplit('/').next().unwrap_or_default()
}

/// The name of a rotated log, like `app.log.2.gz` or `app.log-20260131`.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Rotated<'p> {
    /// The path of the live log.
    pub live: &'p str,
    /// The number rises with each rotation. A log with a date has none.
    pub number: Option<u32>,
}

impl<'p> Rotated<'p> {
    pub(super) fn parse(path: &'p str) -> Option<Self> {
        let path = stem(path);
        let live =
            path.trim_end_matches(|letter: char| letter.is_ascii_digit() || "-._".contains(letter));
        let suffix = &path[live.len()..];
        if live.ends_with('/') || !suffix.starts_with(['-', '.', '_']) {
            return None;
        }
        let number = suffix
            .strip_prefix('.')
            .filter(|digits| digits.len() <= ROTATION_DIGITS_MAX && !is_padded(digits))
            .and_then(|digits| digits.parse().ok());
        Some(Self { live, number })
    }
}

/// Returns true for a number like `002`, which counts exports and not rotations.
fn is_padded(digits: &str) -> bool {
    digits.len() > 1 && digits.starts_with('0')
}

/// Returns the paths that a file may have had while it was written: `a.csv.part` for `a.csv`, and
/// `app.log` for `app-2026-01-31.log`.
pub(super) fn former_paths(path: &str) -> Vec<String> {
    let path = stem(path);
    let mut paths = Vec::from(PARTIAL_SUFFIXES.map(|suffix| format!("{path}{suffix}")));
    let Some((name, extension)) = path.rsplit_once('.').filter(|(_, end)| !end.contains('/'))
    else {
        return paths;
    };

    let mut digits = 0;
    for (start, letter) in name.char_indices().rev() {
        if letter.is_ascii_digit() {
            digits += 1;
        } else if !"-._".contains(letter) {
            break;
        } else if digits >= DATE_DIGITS_MIN {
            paths.push(format!("{}.{extension}", &name[..start]));
        }
    }
    paths
}

/// Returns true if a rotation of logs, or the end of a download, could have renamed `old` to `new`.
pub(super) fn is_rotation(old: &str, new: &str) -> bool {
    if former_paths(new).iter().any(|former| former == stem(old)) {
        return true;
    }
    let Some(new) = Rotated::parse(new) else {
        return false;
    };
    stem(old) == new.live
        || Rotated::parse(old).is_some_and(|old| {
            old.live == new.live && old.number.is_some() && old.number < new.number
        })
}

/// Returns true if two paths differ only in numbers, or in the values of folders like `shop=north`.
/// Such files come from a program, which may well write the same bytes on two days.
pub(super) fn is_series(one: &str, other: &str) -> bool {
    stem(one) != stem(other) && shape(one) == shape(other)
}

/// Returns a path with a zero for each number, and without the values of folders.
fn shape(path: &str) -> String {
    let mut shape = String::new();
    for part in stem(path).split('/') {
        let name = part.split_once('=').map_or(part, |(column, _)| column);
        for letter in name.chars() {
            if !letter.is_ascii_digit() {
                shape.push(letter);
            } else if !shape.ends_with('0') {
                shape.push('0');
            }
        }
        shape.push('/');
    }
    shape
}

/// Where a file is, seen from a table.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) struct Relative<'p> {
    /// The table's path below the folder that has both, like `/lake/orders`.
    pub table: &'p str,
    /// The file's path below that folder, like `/in/1.csv`.
    pub file: &'p str,
}

impl<'p> Relative<'p> {
    /// Returns `None` unless the two share a folder or a bucket.
    pub(super) fn new(table: &'p str, file: &'p str) -> Option<Self> {
        let (end, _) = table.rmatch_indices('/').find(|(end, _)| {
            let rest = file.strip_prefix(&table[..*end]);
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        })?;
        let is_folder = end > 0 && !table[..end].ends_with([':', '/']);
        is_folder.then(|| Self {
            table: &table[end..],
            file: &file[end..],
        })
    }

    /// Returns the file's path when the table was at another place.
    pub(super) fn beside(&self, place: &str) -> Option<String> {
        let depth = self.table.matches('/').count();
        let (end, _) = place.rmatch_indices('/').nth(depth - 1)?;
        Some(format!("{}{}", &place[..end], self.file))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rotation_adds_a_suffix_or_raises_a_number() {
        for (old, new) in [
            ("/a.log", "/a.log.1"),
            ("/a.log.9", "/a.log.10.gz"),
            ("/a2.log", "/a2.log-2026-01-31.zst"),
            ("/a-2.log", "/a-2-2026-01-31.log.gz"),
            ("/a.csv.part", "/a.csv"),
        ] {
            assert!(is_rotation(old, new), "{old} {new}");
            assert!(!is_rotation(new, old), "{old} {new}");
        }
        assert!(!is_rotation("/a.log-20260130", "/a.log-20260131"));
        assert!(!is_rotation("/in/1", "/in/2"));
        assert!(!is_rotation("/day-1.csv", "/day-1-2.csv"));
        assert!(!is_rotation("/stock.001", "/stock.002"));
        assert!(!is_rotation("/a.1.csv", "/a.2.csv"));
    }

    #[test]
    fn series_differs_only_in_numbers_and_values_of_folders() {
        assert!(is_series("/in/01-09.csv", "/in/01-10.csv.gz"));
        assert!(is_series("/shop=north/a.csv", "/shop=south/a.csv"));
        for copy in [
            "/in/1.csv.gz",
            "/in/1 (2).csv",
            "/in/1-2.csv",
            "/old/1.csv",
            "/in2/1.csv",
        ] {
            assert!(!is_series("/in/1.csv", copy), "{copy}");
        }
    }

    #[test]
    fn file_keeps_its_way_from_a_table_that_has_moved() {
        let before = |table, file, place| Relative::new(table, file)?.beside(place);
        assert_eq!(
            before("/new/lake/t", "/new/in/1.csv", "s3://b/old/lake/u").as_deref(),
            Some("s3://b/old/in/1.csv")
        );
        assert_eq!(before("/a/t", "/a", "/b/t").as_deref(), Some("/b"));
        assert_eq!(before("/new/t", "/newer/1.csv", "/old/t"), None);
        assert_eq!(before("s3://a/t", "s3://b/1.csv", "s3://c/t"), None);
    }
}
