//! The prefixes of URLs that a secret opens. A prefix always ends at a `/` of a key, or at its end.

use std::fmt;

use object_store::path::Path;

/// A bucket, or a folder or an object in it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UrlPrefix {
    scheme: String,
    bucket: String,
    path: Path,
    /// `team/` does not open an object that is called `team`.
    is_folder: bool,
}

impl UrlPrefix {
    /// Parses a prefix. The error does not repeat it.
    pub(super) fn parse(url: &str) -> Result<Self, &'static str> {
        let (scheme, rest) = url.split_once("://").unwrap_or_default();
        if !["s3", "gs", "az"].contains(&scheme) {
            return Err("must begin with s3://, gs:// or az://: secrets open only object stores");
        }
        if rest.contains('*') {
            return Err("has a `*`: write a prefix, like \"s3://bucket/folder/\"");
        }

        let (bucket, key) = rest.split_once('/').unwrap_or((rest, ""));
        let is_name = bucket
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"-_.$".contains(&byte));
        if !is_name || bucket.trim_matches('.').is_empty() {
            return Err("names no bucket: write it like \"s3://bucket/folder/\"");
        }
        Ok(Self {
            scheme: scheme.to_owned(),
            bucket: bucket.to_owned(),
            path: Path::parse(key).map_err(|_| "has an empty part, `.` or `..`")?,
            is_folder: key.is_empty() || key.ends_with('/'),
        })
    }

    pub(crate) fn is_in(&self, scheme: &str, bucket: &str) -> bool {
        self.scheme == scheme && self.bucket == bucket
    }

    /// Returns true if it opens all keys below a path of its bucket. A `Path` has no `..`, and
    /// clients encode its `%`, so a server sees the same parts.
    pub(crate) fn opens_folder(&self, path: &Path) -> bool {
        path.prefix_matches(&self.path)
    }

    /// Returns true if it opens the object at a path of its bucket.
    pub(crate) fn opens_object(&self, path: &Path) -> bool {
        self.opens_folder(path) && !(self.is_folder && *path == self.path)
    }

    /// Returns the number of parts after the bucket.
    pub(crate) fn depth(&self) -> usize {
        self.path.parts().count()
    }
}

impl fmt::Display for UrlPrefix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}/{}", self.scheme, self.bucket, self.path)?;
        if self.is_folder && self.depth() > 0 {
            f.write_str("/")?;
        }
        Ok(())
    }
}
