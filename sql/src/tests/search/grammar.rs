//! Reads `queries.grammar`, whose head explains its form.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use regex::Regex;

/// The file is read when the test runs, so that a change of it needs no build.
pub(super) static GRAMMAR: LazyLock<Grammar> = LazyLock::new(|| {
    let path = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/src/tests/search/queries.grammar"
    );
    Grammar::parse(&std::fs::read_to_string(path).unwrap())
});

static PLACEHOLDER: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"\{([a-z-]+)(?: ([a-z|,-]+))?(\$)?(?:#(\d))?\}").unwrap());

pub(super) struct Grammar {
    pub(super) rules: BTreeMap<String, Vec<Alternative>>,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Alternative {
    pub(super) rule: String,
    pub(super) text: String,
    pub(super) nests: bool,
    pub(super) is_everyday: bool,
    /// A seed must have all of these features.
    pub(super) features: Vec<String>,
}

/// A place in an alternative that another rule fills.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Placeholder<'g> {
    pub(super) rule: &'g str,
    pub(super) aliases: Option<&'g str>,
    pub(super) sees_name: bool,
    pub(super) label: Option<&'g str>,
}

impl Grammar {
    fn parse(text: &str) -> Self {
        let mut rules = BTreeMap::<String, Vec<Alternative>>::new();
        let mut rule = "";
        for line in text.lines() {
            if line.is_empty() || line.trim_start().starts_with('#') {
                continue;
            }
            let Some(mut line) = line.strip_prefix("  ") else {
                rule = line.strip_suffix(':').unwrap();
                assert!(!rules.contains_key(rule), "there are two rules {rule}");
                continue;
            };
            let nests = line.starts_with("+ ");
            line = line.trim_start_matches("+ ");
            let mut features = Vec::new();
            while let Some((feature, rest)) = line.strip_prefix('?').and_then(|l| l.split_once(' '))
            {
                features.push(feature.to_owned());
                line = rest;
            }
            let alternatives = line.split(" ; ").map(|text| Alternative {
                rule: rule.to_owned(),
                text: text.trim_start_matches('!').replace('~', ""),
                is_everyday: text.starts_with('!'),
                nests,
                features: features.clone(),
            });
            rules
                .entry(rule.to_owned())
                .or_default()
                .extend(alternatives);
        }
        Self { rules }
    }

    pub(super) fn alternatives(&self, rule: &str) -> &[Alternative] {
        self.rules
            .get(rule)
            .unwrap_or_else(|| panic!("there is no rule {rule}"))
    }
}

/// Returns the placeholders of a text, and the texts before, between and after them.
pub(super) fn split(text: &str) -> (Vec<Placeholder<'_>>, Vec<&str>) {
    let placeholders = PLACEHOLDER.captures_iter(text).map(|found| {
        let group = |number| found.get(number).map(|group| group.as_str());
        Placeholder {
            rule: group(1).unwrap(),
            aliases: group(2),
            sees_name: group(3).is_some(),
            label: group(4),
        }
    });
    (placeholders.collect(), PLACEHOLDER.split(text).collect())
}
