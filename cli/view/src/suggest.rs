//! "Did you mean": the known name that is closest to the one typed.

/// Returns the known name that is closest to the typed one, if it is close enough.
pub fn closest<'a>(typed: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let limit = (typed.chars().count() / 3).max(2);
    known
        .into_iter()
        .map(|name| (distance(typed, name), name))
        .filter(|(distance, name)| {
            *distance <= limit || (typed.len() >= 3 && name.starts_with(typed))
        })
        .min()
        .map(|(_, name)| name)
}

/// Returns the file or folder that is closest to a path that does not exist, if it is close enough.
pub fn closest_file(typed: &str) -> Option<String> {
    let (folder, name) = match typed.rfind('/') {
        Some(slash) => typed.split_at(slash + 1),
        None => ("", typed),
    };
    if typed.contains("://") || name.contains(vivat_shared::files::GLOB_CHARACTERS) {
        return None;
    }
    let searched = if folder.is_empty() { "." } else { folder };
    let entries = std::fs::read_dir(searched).ok()?.flatten();
    let names: Vec<String> = entries
        .filter_map(|entry| entry.file_name().into_string().ok())
        .collect();
    let close = closest(name, names.iter().map(String::as_str))?;
    Some(format!("{folder}{close}"))
}

/// Returns the edit distance, ignoring case. A swap of two letters counts as one edit.
fn distance(one: &str, two: &str) -> usize {
    strsim::osa_distance(&one.to_lowercase(), &two.to_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slip_of_the_fingers_finds_the_program() {
        let known = ["word-count", "grep"];
        assert_eq!(closest("wordcount", known), Some("word-count"));
        assert_eq!(closest("gerp", known), Some("grep"));
        assert_eq!(closest("word", known), Some("word-count"));
        assert_eq!(closest("k-means", known), None);
    }

    #[test]
    fn slip_of_the_fingers_finds_the_file_beside() {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("server.log"), "").unwrap();
        let at = |name: &str| format!("{}/{name}", directory.path().display());
        assert_eq!(closest_file(&at("sever.log")), Some(at("server.log")));
        assert_eq!(closest_file(&at("notes.txt")), None);
        assert_eq!(closest_file(&at("sever*")), None);
        assert_eq!(closest_file(&at("nowhere/server.log")), None);
    }
}
