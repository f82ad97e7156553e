//! Hands the worker's settings for pip to the command that builds an environment.
//!
//! Only what says where packages come from is passed on. Jobs can read all of it, also a password
//! in the address of an index, because they choose what that command runs.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{env, fs};

/// Options of pip whose values may name files.
const WITH_FILES: [&str; 7] = [
    "index-url",
    "extra-index-url",
    "find-links",
    "cert",
    "client-cert",
    "constraint",
    "config-file",
];
const OTHER_OPTIONS: [&str; 8] = [
    "no-index",
    "trusted-host",
    "proxy",
    "timeout",
    "default-timeout",
    "retries",
    "only-binary",
    "prefer-binary",
];
const CERTIFICATES: [&str; 3] = ["SSL_CERT_FILE", "SSL_CERT_DIR", "REQUESTS_CA_BUNDLE"];
const PROXIES: [&str; 4] = ["http_proxy", "https_proxy", "all_proxy", "no_proxy"];
const OF_MACHINE: [&str; 2] = ["/etc/pip.conf", "/etc/xdg/pip/pip.conf"];
const LEGACY: &str = ".pip/pip.conf";
const OF_USER: &str = ".config/pip/pip.conf";

/// What pip finds when the worker's user runs it.
#[derive(Debug, Default)]
pub(super) struct PipSettings {
    pub variables: BTreeMap<String, String>,
    /// The files and folders that the settings are in, or name.
    pub files: Vec<PathBuf>,
    /// The user's own files, by their paths below a home.
    pub of_home: Vec<(&'static str, String)>,
}

impl PipSettings {
    /// Reads them for this interpreter, whose virtual environment may have some, too.
    pub fn read(python: &Path) -> Self {
        let mut found = Self::default();
        let variable = |option: &&str| format!("PIP_{}", option.to_uppercase().replace('-', "_"));
        let with_files = WITH_FILES.iter().map(variable);
        let with_files = Vec::from_iter(with_files.chain(CERTIFICATES.map(str::to_owned)));
        let proxies = PROXIES
            .iter()
            .flat_map(|name| [name.to_uppercase(), (*name).to_owned()]);
        let others = OTHER_OPTIONS.iter().map(variable).chain(proxies);
        for name in others.chain(with_files.clone()) {
            let Ok(value) = env::var(&name) else { continue };
            if with_files.contains(&name) {
                found.files.extend(paths_in(&value));
            }
            found.variables.insert(name, value);
        }

        let named = found.variables.get("PIP_CONFIG_FILE").map(PathBuf::from);
        // A job chooses the interpreter, and may have written the files around it. So the paths in
        // this file stay closed.
        let of_python = python
            .ancestors()
            .nth(2)
            .map(|prefix| prefix.join("pip.conf"));
        let is_plain = |file: &PathBuf| file.is_absolute() && file.is_file() && !file.is_symlink();
        found.files.extend(of_python.filter(is_plain));
        let in_place = OF_MACHINE.map(PathBuf::from).into_iter();
        for file in in_place.chain(named) {
            if let Ok(text) = fs::read_to_string(&file) {
                found.files.extend(paths_in_config(&text));
                found.files.push(file);
            }
        }
        let home = env::home_dir().unwrap_or_default();
        let config = env::var_os("XDG_CONFIG_HOME").filter(|value| !value.is_empty());
        let own = config.map_or(home.join(OF_USER), |folder| {
            Path::new(&folder).join("pip/pip.conf")
        });
        for (name, file) in [(LEGACY, home.join(LEGACY)), (OF_USER, own)] {
            if let Ok(text) = fs::read_to_string(file) {
                found.files.extend(paths_in_config(&text));
                found.of_home.push((name, text));
            }
        }
        found.files.retain(|file| file.exists());
        found
    }
}

fn paths_in(value: &str) -> impl Iterator<Item = PathBuf> {
    let words = value.split_whitespace();
    let paths = words.map(|word| PathBuf::from(word.strip_prefix("file://").unwrap_or(word)));
    paths.filter(|path| path.is_absolute() && path.parent().is_some())
}

/// Returns the paths that a `pip.conf` reads packages or certificates from.
fn paths_in_config(text: &str) -> Vec<PathBuf> {
    let (mut paths, mut has_files) = (Vec::new(), false);
    for line in text
        .lines()
        .filter(|line| !line.trim_start().starts_with(['#', ';']))
    {
        // An indented line continues the value above it.
        let mut value = line;
        if !line.starts_with([' ', '\t']) {
            let (option, rest) = line.split_once(['=', ':']).unwrap_or_default();
            has_files = WITH_FILES.contains(&option.trim().replace('_', "-").as_str());
            value = rest;
        }
        paths.extend(paths_in(value).filter(|_| has_files));
    }
    paths
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_sources_of_packages_are_opened() {
        let text = "[global]\ncache-dir = /var/cache/pip\nindex_url = https://b/c\n\
            find-links =\n  /srv/d\n  # /srv/e\n  file:///srv/f\nlog = /g\ncert: /h\n";
        let expected = ["/srv/d", "/srv/f", "/h"].map(PathBuf::from);
        assert_eq!(paths_in_config(text), expected);
    }
}
