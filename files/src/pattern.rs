//! Matches paths with patterns like those of shells, git and Python, in the file system and in
//! object stores.
//!
//! `*`, `?` and `[...]` match within a name. `**` matches zero or more folders. `{a,b}` matches
//! either text. A name that begins with a dot matches only if the pattern has the dot too.
//!
//! A path is matched name by name, so that folders which cannot contain a match are not read.

use vivat_shared::files::GLOB_CHARACTERS;

/// Limit of the patterns that braces may expand to: `{a,b}` twenty times would give a million.
const ALTERNATIVES_MAX: usize = 10_000;

const OPTIONS: glob::MatchOptions = glob::MatchOptions {
    case_sensitive: true,
    require_literal_separator: true,
    require_literal_leading_dot: true,
};

/// A pattern without braces.
#[derive(Debug)]
pub(crate) struct Pattern {
    parts: Vec<Component>,
    /// The last name begins with `_`, so marker files match too.
    pub(crate) has_markers: bool,
    /// Globs match names that begin with a dot, too.
    pub(crate) has_dot_names: bool,
}

#[derive(Debug)]
enum Component {
    Name(String),
    Like(glob::Pattern),
    /// `**`: zero or more folders.
    Folders,
}

/// The positions in a pattern that the next name may match. The position after the last part means
/// that the path may end here.
pub(crate) type Reached = Vec<usize>;

impl Pattern {
    /// Returns the pattern for all files below a folder.
    pub(crate) fn all() -> Self {
        let any = glob::Pattern::new("*").expect("a star is a pattern");
        Self {
            parts: vec![Component::Folders, Component::Like(any)],
            has_markers: false,
            has_dot_names: false,
        }
    }

    /// Parses a pattern. Braces expand to several patterns.
    ///
    /// # Errors
    ///
    /// Returns what is wrong with the pattern.
    pub(crate) fn parse(text: &str) -> Result<Vec<Self>, String> {
        alternatives(text)?
            .iter()
            .map(|text| Self::parse_one(text))
            .collect()
    }

    /// Parses one of the [`alternatives`].
    pub(crate) fn parse_one(text: &str) -> Result<Self, String> {
        let mut parts = Vec::new();
        for name in text.split('/').filter(|name| !name.is_empty()) {
            match name {
                "**" if matches!(parts.last(), Some(Component::Folders)) => {}
                "**" => parts.push(Component::Folders),
                _ if name.contains(['*', '?', '[']) => parts.push(Component::Like(like(name)?)),
                _ => parts.push(Component::Name(name.to_owned())),
            }
        }
        // `logs/` stands for everything in the folder.
        if text.ends_with('/') && !matches!(parts.last(), Some(Component::Folders)) {
            parts.push(Component::Folders);
        }
        if matches!(parts.last(), Some(Component::Folders)) {
            parts.push(Component::Like(like("*")?));
        }
        let last = text.rsplit('/').next().unwrap_or_default();
        Ok(Self {
            parts,
            has_markers: last.starts_with('_'),
            has_dot_names: false,
        })
    }

    /// Returns the path if the pattern has no glob.
    pub(crate) fn literal(&self) -> Option<String> {
        let names: Option<Vec<&str>> = self.parts.iter().map(Component::name).collect();
        names.map(|names| names.join("/"))
    }

    /// Returns the positions at the beginning of a path.
    pub(crate) fn begin(&self) -> Reached {
        self.with_folders([0])
    }

    /// Returns the positions after one more name. Empty if the path does not match.
    pub(crate) fn step(&self, reached: &Reached, name: &str) -> Reached {
        let options = glob::MatchOptions {
            require_literal_leading_dot: !self.has_dot_names,
            ..OPTIONS
        };
        let next = reached.iter().filter_map(|at| match self.parts.get(*at)? {
            Component::Name(part) => (part == name).then_some(at + 1),
            Component::Like(part) => part.matches_with(name, options).then_some(at + 1),
            Component::Folders => (self.has_dot_names || !name.starts_with('.')).then_some(*at),
        });
        self.with_folders(next)
    }

    /// Adds the positions that are reached because `**` may match no folder.
    fn with_folders(&self, places: impl IntoIterator<Item = usize>) -> Reached {
        let mut reached = Reached::new();
        for at in places {
            reached.push(at);
            if matches!(self.parts.get(at), Some(Component::Folders)) {
                reached.push(at + 1);
            }
        }
        reached.sort_unstable();
        reached.dedup();
        reached
    }

    /// Returns true if a path may end here.
    pub(crate) fn may_end(&self, reached: &Reached) -> bool {
        reached.last() == Some(&self.parts.len())
    }

    /// Returns true if a longer path may match.
    pub(crate) fn goes_on(&self, reached: &Reached) -> bool {
        reached.iter().any(|at| *at < self.parts.len())
    }

    /// Returns true if any number of folders may follow.
    pub(crate) fn is_deep(&self, reached: &Reached) -> bool {
        let mut parts = reached.iter().filter_map(|at| self.parts.get(*at));
        parts.any(|part| matches!(part, Component::Folders))
    }

    /// Returns the names that may follow, or `None` if a glob may follow.
    pub(crate) fn names(&self, reached: &Reached) -> Option<Vec<&str>> {
        let parts = reached.iter().filter_map(|at| self.parts.get(*at));
        parts.map(Component::name).collect()
    }

    /// Returns true if the pattern matches the whole path.
    pub(crate) fn matches(&self, path: &str) -> bool {
        let step = |reached: Reached, name| self.step(&reached, name);
        let reached = path.split('/').fold(self.begin(), step);
        self.may_end(&reached)
    }
}

impl Component {
    fn name(&self) -> Option<&str> {
        match self {
            Self::Name(name) => Some(name),
            Self::Like(_) | Self::Folders => None,
        }
    }
}

fn like(name: &str) -> Result<glob::Pattern, String> {
    // Within a name, `**` means the same as `*`.
    let mut single = name.to_owned();
    while single.contains("**") {
        single = single.replace("**", "*");
    }
    glob::Pattern::new(&single).map_err(|error| format!("not a glob: {}", error.msg))
}

/// Expands braces, in the order in which the texts are written.
///
/// # Errors
///
/// Returns an error if there are too many.
pub fn alternatives(text: &str) -> Result<Vec<String>, String> {
    let mut found = Vec::new();
    let mut waiting = vec![text.to_owned()];
    while let Some(next) = waiting.pop() {
        match first_braces(&next) {
            Some((before, options, behind)) => {
                let chosen = options.iter().rev();
                waiting.extend(chosen.map(|option| format!("{before}{option}{behind}")));
            }
            None => found.push(next),
        }
        if found.len() + waiting.len() > ALTERNATIVES_MAX {
            return Err(format!(
                "its braces expand to more than {ALTERNATIVES_MAX} patterns"
            ));
        }
    }
    Ok(found)
}

/// Splits at the first pair of braces that contains a comma: returns the text before it, the
/// options, and the text after it. Other braces are literal.
fn first_braces(text: &str) -> Option<(&str, Vec<&str>, &str)> {
    for (open, _) in text.match_indices('{') {
        let (mut depth, mut from, mut options) = (0, open + 1, Vec::new());
        for (at, byte) in text.bytes().enumerate().skip(open) {
            match byte {
                b'{' => depth += 1,
                b',' if depth == 1 => {
                    options.push(&text[from..at]);
                    from = at + 1;
                }
                b'}' if depth > 1 => depth -= 1,
                b'}' if options.is_empty() => break,
                b'}' => {
                    options.push(&text[from..at]);
                    return Some((&text[..open], options, &text[at + 1..]));
                }
                _ => {}
            }
        }
    }
    None
}

/// Returns the directory in which a pattern begins, or the path itself if it has no glob.
pub fn above_glob(path: &str) -> &str {
    split_at_glob(path).map_or(path, |(directory, _)| directory)
}

/// Splits before the component with the first glob character.
pub(crate) fn split_at_glob(path: &str) -> Option<(&str, &str)> {
    let glob = path.find(GLOB_CHARACTERS)?;
    let start = path[..glob].rfind('/').map_or(0, |slash| slash + 1);
    Some(path.split_at(start))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn matches(text: &str, path: &str) -> bool {
        let patterns = Pattern::parse(text).unwrap();
        patterns.iter().any(|pattern| pattern.matches(path))
    }

    #[test]
    fn two_stars_stand_for_folders_of_any_depth_and_for_none() {
        for (text, path, expected) in [
            ("logs/**/*.log", "logs/a.log", true),
            ("logs/**/*.log", "logs/1/2/3/a.log", true),
            ("logs/**/*.log", "logs/1/.hidden/a.log", false),
            ("logs/**/*.log", "logs/1/.a.log", false),
            ("logs/**/*.log", "other/a.log", false),
            ("logs/**", "logs/1/a.txt", true),
            ("logs/**", "logs", false),
            ("**/2026/**/a?", "x/2026/a1", true),
            ("**/2026/**/a?", "2026/y/z/a1", true),
            ("**/2026/**/a?", "2025/y/z/a1", false),
            ("**/**/a", "a", true),
            ("a**b", "a/b", false),
            ("a**b", "axxb", true),
            ("logs/*", "logs/1/a.log", false),
            ("logs/20*/", "logs/2026/a/b.log", true),
            ("[!a]*", "b.txt", true),
        ] {
            assert_eq!(matches(text, path), expected, "{text} {path}");
        }
    }

    #[test]
    fn braces_stand_for_one_or_the_other_and_may_be_nested() {
        let of = |text| alternatives(text).unwrap();
        assert_eq!(of("{b,a}.txt"), ["b.txt", "a.txt"]);
        assert_eq!(
            of("x{1,{2,3}y}{,z}"),
            ["x1", "x1z", "x2y", "x2yz", "x3y", "x3yz"]
        );
        for itself in ["{}", "{a}", "a{", "}a,b{", "{a,b"] {
            assert_eq!(of(itself), [itself]);
        }
        assert_eq!(of("{a{b,c}}"), ["{ab}", "{ac}"]);
        assert!(alternatives(&"{a,b}".repeat(20)).is_err());
        assert!(matches("{logs,old}/**/*.{log,txt}", "old/1/a.txt"));
    }
}
