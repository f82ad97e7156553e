//! The address of a page: its path and its query. Links are built from the current address, so a
//! filter survives a change of the sort order.

use std::collections::BTreeMap;

use axum::http::Uri;
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use url::form_urlencoded::{Serializer, parse};

/// The parameter that asks for JSON.
const FORMAT: &str = "format";
const JSON: &str = "json";

/// An address, decoded.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Address {
    path: String,
    query: BTreeMap<String, String>,
}

impl Address {
    /// Reads an address. Empty parameters count as missing, because forms send all their fields.
    pub fn from_uri(uri: &Uri) -> Self {
        let query = parse(uri.query().unwrap_or_default().as_bytes());
        let query = query.into_owned().filter(|(_, value)| !value.is_empty());
        Self {
            path: uri.path().to_owned(),
            query: query.collect(),
        }
    }

    /// Returns the parts of the path, decoded.
    pub fn parts(&self) -> Vec<String> {
        let parts = self.path.split('/').filter(|part| !part.is_empty());
        let decoded = parts.map(|part| percent_decode_str(part).decode_utf8_lossy().into_owned());
        decoded.collect()
    }

    /// Returns a parameter of the query.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.query.get(name).map(String::as_str)
    }

    /// Returns true if the request asks for JSON.
    pub fn wants_json(&self) -> bool {
        self.get(FORMAT) == Some(JSON)
    }

    /// Returns this address with `changes` applied to its query. An empty value removes a
    /// parameter.
    pub fn with(&self, changes: &[(&str, &str)]) -> String {
        let mut query = self.query.clone();
        for (name, value) in changes {
            if value.is_empty() {
                query.remove(*name);
            } else {
                query.insert((*name).to_owned(), (*value).to_owned());
            }
        }
        if query.is_empty() {
            return self.path.clone();
        }
        let query = Serializer::new(String::new()).extend_pairs(query).finish();
        format!("{}?{query}", self.path)
    }

    /// Returns the address of the page's JSON.
    pub fn json_link(&self) -> String {
        self.with(&[(FORMAT, JSON)])
    }

    /// Returns true if the page belongs to a section like `/jobs`.
    pub fn is_in(&self, section: &str) -> bool {
        match section {
            "/" => self.path == "/" || self.path.starts_with("/workers/"),
            _ => self.path.starts_with(section),
        }
    }
}

/// Encodes a part of a path.
pub fn encoded(part: &str) -> String {
    utf8_percent_encode(part, NON_ALPHANUMERIC).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(text: &str) -> Address {
        Address::from_uri(&text.parse().unwrap())
    }

    #[test]
    fn links_keep_the_other_parameters_and_drop_empty_ones() {
        let address = address("/jobs?text=a%26b+c&owner=&sort=name");
        assert_eq!(address.get("text"), Some("a&b c"));
        assert_eq!(address.get("owner"), None);
        assert_eq!(
            address.with(&[("sort", ""), ("from", "100")]),
            "/jobs?from=100&text=a%26b+c"
        );
        assert!(!address.wants_json());
        assert!(Address::from_uri(&address.json_link().parse().unwrap()).wants_json());
    }

    #[test]
    fn part_of_a_path_survives_its_encoding() {
        for name in ["books", "a b/c", "1+1=2", "50%", "a=", "ä?&<"] {
            let parts = address(&format!("/data/{}", encoded(name))).parts();
            assert_eq!(parts, ["data", name]);
        }
    }
}
