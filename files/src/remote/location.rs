//! Parses URLs, and derives the names of their files.

use url::Url;
use vivat_shared::networks::Networks;

use super::web::{Closed, check_host};

/// The kind of store.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Scheme {
    /// `s3://BUCKET/KEY`
    S3,
    /// `gs://BUCKET/KEY`
    Google,
    /// `az://CONTAINER/KEY`
    Azure,
    /// `http://` and `https://`
    Web,
}

impl Scheme {
    /// Returns what its URLs begin with.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::S3 => "s3",
            Self::Google => "gs",
            Self::Azure => "az",
            Self::Web => "http",
        }
    }
}

/// What a URL names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Location {
    /// The kind of store.
    pub scheme: Scheme,
    /// Bucket or container. For the web, the whole URL.
    pub bucket: String,
    /// As the user wrote it: keys of object stores are not percent-encoded.
    pub key: String,
}

impl Location {
    /// Parses a URL.
    ///
    /// # Errors
    ///
    /// Returns what is wrong with the URL, without repeating it.
    pub fn parse(url: &str) -> Result<Self, &'static str> {
        let (scheme, rest) = url.split_once("://").ok_or("not a URL")?;
        let scheme = match scheme {
            "s3" => Scheme::S3,
            "gs" => Scheme::Google,
            "az" => Scheme::Azure,
            "http" | "https" => return web(url),
            _ => return Err("not one of s3://, gs://, az://, http:// and https://"),
        };
        let (bucket, key) = rest.split_once('/').unwrap_or((rest, ""));
        if bucket.contains(['@', ':']) {
            return Err(NO_CREDENTIALS);
        }
        if bucket.is_empty() || bucket.contains(char::is_whitespace) {
            return Err("it names no bucket");
        }
        Ok(Self {
            scheme,
            bucket: bucket.to_owned(),
            key: key.to_owned(),
        })
    }

    /// Returns the bucket or the web server, without a path: `s3://lake`, `https://host:8443`.
    pub(super) fn store_name(&self) -> String {
        match self.scheme {
            Scheme::S3 | Scheme::Google | Scheme::Azure => {
                format!("{}://{}", self.scheme.name(), self.bucket)
            }
            Scheme::Web => Url::parse(&self.bucket)
                .map(|url| url.origin().ascii_serialization())
                .unwrap_or_default(),
        }
    }
}

const NO_CREDENTIALS: &str = "a URL with credentials would be stored in the job for everybody to \
    read: give the workers credentials through their environment";

fn web(url: &str) -> Result<Location, &'static str> {
    let parsed = Url::parse(url).map_err(|_| "not a URL")?;
    if !parsed.username().is_empty() || parsed.password().is_some() {
        return Err(NO_CREDENTIALS);
    }
    if parsed.cannot_be_a_base() || parsed.host_str().is_none() {
        return Err("it names no host");
    }
    // The client that submits a job does not know which networks a worker allows. Workers check
    // that before each request.
    if check_host(&parsed, &Networks::default()).is_err() {
        return Err(Closed::CREDENTIALS);
    }
    Ok(Location {
        scheme: Scheme::Web,
        bucket: url.to_owned(),
        key: String::new(),
    })
}

/// Returns the name of the file at a URL: it lacks the query, whose signature changes, and the user
/// and password. In URLs of object stores `?` is a glob character, and stays.
///
/// Manifests and ledgers store these names, so they must not change. For a text that only mentions
/// URLs, use [`vivat_shared::masking::masked`].
pub fn shown(url: &str) -> String {
    let Some((scheme, rest)) = url.split_once("://") else {
        return url.to_owned();
    };
    let rest = if scheme.starts_with("http") {
        rest.split(['?', '#']).next().unwrap_or_default()
    } else {
        rest
    };
    let (host, path) = match rest.find('/') {
        Some(slash) => rest.split_at(slash),
        None => (rest, ""),
    };
    let host = host.rsplit('@').next().unwrap_or_default();
    format!("{scheme}://{host}{path}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_is_what_the_user_wrote_behind_the_bucket() {
        let location = Location::parse("s3://logs/2016/a b%20#?.txt").unwrap();
        assert_eq!(location.bucket, "logs");
        assert_eq!(location.key, "2016/a b%20#?.txt");
        assert_eq!(Location::parse("gs://b").unwrap().key, "");
        assert_eq!(Location::parse("az://b/").unwrap().key, "");
    }

    #[test]
    fn name_of_a_store_has_no_path_and_no_query() {
        let name = |url| Location::parse(url).unwrap().store_name();
        assert_eq!(name("gs://lake/a/b"), "gs://lake");
        assert_eq!(name("https://h:8/a?secret"), "https://h:8");
    }

    #[test]
    fn url_with_credentials_or_without_a_place_is_refused_without_being_repeated() {
        for url in [
            "https://ada:secret@host/x",
            "https://ada@host/x",
            "s3://key:secret@bucket/x",
            "s3:///x",
            "https:///",
            "ftp://host/x",
            "x",
            "http://169.254.169.254/latest/meta-data/",
        ] {
            let reason = Location::parse(url).unwrap_err();
            assert!(!reason.contains("secret"), "{reason}");
        }
    }

    #[test]
    fn what_is_shown_holds_no_query_and_no_credentials() {
        for (url, expected) in [
            ("https://h/a.gz?X-Amz-Signature=secret", "https://h/a.gz"),
            ("https://ada:secret@h:8/a#secret", "https://h:8/a"),
            ("https://h?secret", "https://h"),
            ("s3://key:secret@b/x@y", "s3://b/x@y"),
            ("s3://b/a?.txt", "s3://b/a?.txt"),
            ("in/put", "in/put"),
        ] {
            assert_eq!(shown(url), expected);
        }
    }
}
