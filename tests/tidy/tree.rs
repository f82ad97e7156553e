//! The files of the repository, read again for each test.
//!
//! Build output, generated code and hidden folders are skipped.

use std::fs;
use std::path::{Path, PathBuf};

/// A file and its text.
pub struct SourceFile {
    /// The path relative to the repository's root, with `/`.
    pub path: String,
    /// The content.
    pub text: String,
}

/// The text files to which the rules apply.
pub struct Tree {
    /// The root folder.
    pub root: PathBuf,
    /// Sources, protos, manifests and documents, sorted by path.
    pub files: Vec<SourceFile>,
}

const SKIPPED_FOLDERS: [&str; 3] = ["target", "generated", "node_modules"];
const EXTENSIONS: [&str; 7] = ["rs", "proto", "toml", "md", "py", "yaml", "ipynb"];

/// Returns the root folder of the repository.
pub fn root() -> &'static Path {
    let mut folders = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors();
    folders.nth(2).expect("this crate is in tests/tidy")
}

impl Tree {
    /// Reads the repository from which this test was built.
    pub fn load() -> Self {
        let root = root().to_owned();
        let mut files = Vec::new();
        collect(&root, &root, &mut files);
        files.sort_by(|a, b| a.path.cmp(&b.path));
        assert!(
            files
                .iter()
                .any(|file| file.path == "master/core/src/lib.rs"),
            "this is not the root of the repository: {}",
            root.display()
        );
        Self { root, files }
    }

    /// Creates a tree for testing a rule.
    pub fn of(files: &[(&str, &str)]) -> Self {
        Self {
            root: PathBuf::from("/nowhere"),
            files: files
                .iter()
                .map(|&(path, text)| SourceFile {
                    path: path.to_owned(),
                    text: text.to_owned(),
                })
                .collect(),
        }
    }

    /// Returns the files whose path ends with this suffix.
    pub fn with_suffix<'a>(&'a self, suffix: &'a str) -> impl Iterator<Item = &'a SourceFile> {
        self.files
            .iter()
            .filter(move |file| file.path.ends_with(suffix))
    }
}

fn collect(root: &Path, folder: &Path, files: &mut Vec<SourceFile>) {
    let entries = fs::read_dir(folder).expect("the repository can be read");
    for entry in entries {
        let path = entry.expect("the repository can be read").path();
        let name = path
            .file_name()
            .map(|name| name.to_string_lossy().into_owned())
            .unwrap_or_default();
        if path.is_dir() {
            if !name.starts_with('.') && !SKIPPED_FOLDERS.contains(&name.as_str()) {
                collect(root, &path, files);
            }
            continue;
        }
        let known = path
            .extension()
            .is_some_and(|extension| EXTENSIONS.iter().any(|known| extension == *known));
        if known {
            let relative = path.strip_prefix(root).expect("found below the root");
            files.push(SourceFile {
                path: relative.to_string_lossy().replace('\\', "/"),
                text: fs::read_to_string(&path).expect("sources are UTF-8"),
            });
        }
    }
}
