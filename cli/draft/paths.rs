//! Places of data: on this machine, on every worker, in the cluster or elsewhere.
//!
//! A plain path is a file of the machine where the command is typed, relative to the current
//! directory. `file:///x` is a path that every worker sees, `vivat://NAME` a dataset, and a URL is
//! read by the workers. `~` is the home directory, because no shell sees queries and job files.

use std::borrow::Cow;
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::path::{Component, Path, PathBuf};

use vivat_shared::dataset;
use vivat_shared::job::{HostIdentity, InputPattern, OutputLocation, Visibility, is_url};
use vivat_shared::masking::{has_masked_url, is_signed_output};
use vivat_view::failure::Failure;

use super::{credentials, piped};
use crate::config::home::expand_home;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LocationKind {
    /// Files, or a directory for output.
    Files,
    Dataset,
    Url,
}

/// A path as typed, and what it stands for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Location {
    pub kind: LocationKind,
    /// The absolute path, or the text as typed if it is not a path.
    pub path: String,
    /// As typed.
    pub display: String,
    /// Whether every worker sees it.
    pub everyone: bool,
}

impl Location {
    /// Returns true for a folder that only this machine has.
    pub fn is_local_folder(&self) -> bool {
        !self.everyone && Path::new(&self.path).is_dir()
    }

    /// Resolves what was typed against a directory.
    ///
    /// # Errors
    ///
    /// Exit 2 for unsupported schemes, and for paths that are not UTF-8.
    pub fn parse(typed: &str, what: &str, directory: &Path) -> Result<Self, Failure> {
        if typed.is_empty() {
            return Err(Failure::usage(format!("the {what} has an empty name")));
        }
        if has_masked_url(typed) {
            return Err(credentials::masked_copy(what));
        }
        // It would become part of the objects' names, which every reader of the job gets.
        if what == "output" && is_signed_output(typed) {
            return Err(
                Failure::usage("the URL of the output has credentials in it")
                    .hint("remove the password or signature, and give the job a --secret"),
            );
        }
        if let Some(rest) = typed.strip_prefix("file://") {
            let path = rest.strip_prefix("localhost").unwrap_or(rest);
            if !path.starts_with('/') {
                return Err(
                    Failure::usage(format!("{what} `{typed}`: a host is not allowed"))
                        .hint("three slashes: file:///absolute/path"),
                );
            }
            return Ok(Self {
                kind: LocationKind::Files,
                path: tidy(&decoded(path), typed)?,
                display: typed.to_owned(),
                everyone: true,
            });
        }
        if let Some((scheme, _)) = typed.split_once("://") {
            let url = canonical_url(typed);
            let elsewhere = |kind, display| Self {
                kind,
                path: url.to_string(),
                display,
                everyone: true,
            };
            return match typed {
                _ if typed.starts_with(dataset::SCHEME) => {
                    Ok(elsewhere(LocationKind::Dataset, typed.to_owned()))
                }
                _ if is_url(&url) => match vivat_files::remote::display_url(&url) {
                    Ok(display) => {
                        let rest = display.split_once("://").map_or("", |(_, rest)| rest);
                        Ok(elsewhere(LocationKind::Url, format!("{scheme}://{rest}")))
                    }
                    // The URL is not repeated, because it may contain credentials.
                    Err(reason) => Err(Failure::usage(format!("the URL of the {what}: {reason}"))),
                },
                _ => Err(Failure::usage(format!(
                    "{what} `{typed}`: `{scheme}://` is not supported"
                ))
                .hint(
                    "use a path, file:///PATH if every worker sees it, vivat://DATASET, \
                     s3://, gs://, az:// or, for input, http(s)://",
                )),
            };
        }
        if typed == piped::TYPED {
            return Err(
                Failure::usage(format!("{what} `-`: only an input of a job can be piped"))
                    .hint("write it to a file first"),
            );
        }
        let expanded = expand_home(typed.into(), directory)
            .map_err(|error| Failure::usage(format!("{what} `{typed}`: {error}")))?;
        Ok(Self {
            kind: LocationKind::Files,
            path: tidy(&directory.join(&expanded), typed)?,
            display: expanded.display().to_string(),
            everyone: false,
        })
    }

    fn visibility(&self, host: &HostIdentity) -> Visibility {
        if self.everyone {
            Visibility::Everyone
        } else {
            Visibility::Host(host.clone())
        }
    }

    /// Returns the place as a job's input.
    pub fn input(self, host: &HostIdentity) -> InputPattern {
        InputPattern {
            visibility: self.visibility(host),
            path: self.path,
            display: self.display,
        }
    }

    /// Returns the place as a job's output.
    pub fn output(self, host: &HostIdentity) -> OutputLocation {
        match self.kind {
            LocationKind::Files => OutputLocation::Directory {
                visibility: self.visibility(host),
                path: self.path,
                display: self.display,
            },
            LocationKind::Dataset => OutputLocation::Dataset {
                name: Some(self.path.trim_start_matches(dataset::SCHEME).to_owned()),
            },
            LocationKind::Url => OutputLocation::Objects { url: self.path },
        }
    }
}

/// Returns a URL with the usual name of its scheme: Hadoop has three names for S3.
pub fn canonical_url(typed: &str) -> Cow<'_, str> {
    let other = ["s3a://", "s3n://"];
    let rest = other.iter().find_map(|scheme| typed.strip_prefix(scheme));
    rest.map_or(Cow::Borrowed(typed), |rest| {
        Cow::Owned(format!("s3://{rest}"))
    })
}

/// Decodes the path of a file URL: `%20` is a space. A `%` is kept unless two hex digits follow.
fn decoded(path: &str) -> PathBuf {
    OsString::from_vec(percent_encoding::percent_decode_str(path).collect()).into()
}

/// Removes `.` and doubled slashes. `..` stays, because only the file system knows what it means
/// after a link.
fn tidy(path: &Path, typed: &str) -> Result<String, Failure> {
    let tidied: PathBuf = path
        .components()
        .filter(|component| *component != Component::CurDir)
        .collect();
    tidied
        .into_os_string()
        .into_string()
        .map_err(|_| Failure::usage(format!("`{typed}` resolves to a path that is not UTF-8")))
}

/// Returns the current directory.
///
/// # Errors
///
/// If it no longer exists.
pub fn current_dir() -> Result<PathBuf, Failure> {
    std::env::current_dir()
        .map_err(|error| Failure::failed(format!("cannot find the current directory: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(typed: &str) -> Result<Location, Failure> {
        Location::parse(typed, "input", Path::new("/project"))
    }

    #[test]
    fn plain_path_is_of_this_machine_and_keeps_its_typed_form() {
        let place = parse("./books//a*.txt").unwrap();
        assert_eq!(place.path, "/project/books/a*.txt");
        assert_eq!(place.display, "./books//a*.txt");
        assert!(!place.everyone);
        assert_eq!(parse("/x/../y").unwrap().path, "/x/../y");
    }

    #[test]
    fn file_url_is_a_path_that_everyone_sees() {
        let place = parse("file:///srv/logs/*.txt").unwrap();
        assert_eq!(
            (place.path.as_str(), place.everyone),
            ("/srv/logs/*.txt", true)
        );
        let path = |typed| parse(typed).unwrap().path;
        assert_eq!(path("file://localhost/srv/a"), "/srv/a");
        assert_eq!(
            path("file:///my%20logs/caf%C3%A9/100%.txt"),
            "/my logs/café/100%.txt"
        );
        assert_eq!(parse("file:///%FF").unwrap_err().exit, 2);
    }

    #[test]
    fn datasets_and_urls_are_the_workers_business() {
        let place = parse("vivat://words 2016").unwrap();
        assert_eq!((place.kind, place.everyone), (LocationKind::Dataset, true));
        let output = place.output(&HostIdentity("here".to_owned()));
        assert_eq!(
            output,
            OutputLocation::Dataset {
                name: Some("words 2016".to_owned())
            }
        );
        let place = parse("s3://bucket/logs/*.txt").unwrap();
        assert_eq!((place.kind, place.everyone), (LocationKind::Url, true));
        assert_eq!(place.display, place.path);
        for typed in ["s3a://bucket/x", "s3n://bucket/x"] {
            let place = parse(typed).unwrap();
            assert_eq!(
                (place.path.as_str(), place.display.as_str()),
                ("s3://bucket/x", typed)
            );
        }
    }

    #[test]
    fn url_is_shown_without_its_query_and_refused_with_credentials() {
        let place = parse("https://host/a.txt?sig=secret").unwrap();
        assert_eq!(place.display, "https://host/a.txt");
        assert_eq!(place.path, "https://host/a.txt?sig=secret");
        let refused = parse("https://ada:secret@host/a.txt").unwrap_err();
        assert_eq!(refused.exit, 2);
        assert!(!format!("{refused:?}").contains("secret"));
    }

    #[test]
    fn what_is_no_file_is_refused_as_usage() {
        for typed in [
            "",
            "-",
            "file://host/x",
            "file://localhosts/x",
            "ftp://host/x",
            "s4://bucket/x",
        ] {
            assert_eq!(parse(typed).unwrap_err().exit, 2, "{typed}");
        }
    }

    #[test]
    fn output_with_a_password_or_a_signature_is_refused() {
        let parse = |typed| Location::parse(typed, "output", Path::new("/"));
        assert!(parse("s3://id:se/cret@b/out").is_err());
        assert!(parse("az://c/out?sv=1&sig=2").is_err());
        assert!(parse("s3://b/out;v=2").is_ok());
    }
}
