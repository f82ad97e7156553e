//! Names the rules, and lets tests and benchmarks turn each of them off or force it.

use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// Only the plan attempt reads this variable. Tasks get its value with the plan.
const VARIABLE: &str = "VIVAT_PLAN_RULES";

/// A rewrite that changes the cost of a query, but not its answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
#[display(rename_all = "kebab-case")]
pub(crate) enum Rule {
    SharedWith,
    JoinOrder,
    RangeIndex,
    RollupOnce,
    OrUnion,
    DistinctPairs,
    KeysFirst,
}

impl Rule {
    pub(crate) const ALL: [Self; 7] = [
        Self::SharedWith,
        Self::JoinOrder,
        Self::RangeIndex,
        Self::RollupOnce,
        Self::OrUnion,
        Self::DistinctPairs,
        Self::KeysFirst,
    ];
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Switch {
    Off,
    /// The rule applies where the estimates promise a gain.
    #[default]
    On,
    /// The rule applies wherever it keeps the answer, so that tiny tables can test it.
    Always,
}

/// A switch for each rule, written like `all=off,join-order=always`.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct Switches([Switch; Rule::ALL.len()]);

impl Switches {
    /// Reads the variable. The tests of this crate share one environment, so their queries have a
    /// comment like `/* rules: all=off */` instead.
    pub(crate) fn for_query(query: &str) -> Result<Self, String> {
        if cfg!(test)
            && let Some((_, rest)) = query.split_once("/* rules:")
            && let Some((list, _)) = rest.split_once("*/")
        {
            return list.parse();
        }
        std::env::var(VARIABLE).unwrap_or_default().parse()
    }

    pub(super) fn get(self, rule: Rule) -> Switch {
        self.0[rule as usize]
    }
}

impl FromStr for Switches {
    type Err = String;

    fn from_str(list: &str) -> Result<Self, String> {
        let mut switches = Self::default();
        for item in list
            .split(',')
            .map(str::trim)
            .filter(|item| !item.is_empty())
        {
            let (name, switch) = match item.split_once('=') {
                Some((name, "off")) => (name, Switch::Off),
                Some((name, "on")) => (name, Switch::On),
                Some((name, "always")) => (name, Switch::Always),
                _ => return Err(refusal(item)),
            };
            match Rule::ALL.iter().find(|rule| rule.to_string() == name) {
                Some(rule) => switches.0[*rule as usize] = switch,
                None if name == "all" => switches.0.fill(switch),
                None => return Err(refusal(item)),
            }
        }
        Ok(switches)
    }
}

fn refusal(item: &str) -> String {
    format!(
        "{VARIABLE} has `{item}` where the query is planned: write RULE=off, RULE=on or \
         RULE=always, with one of all, {}",
        Rule::ALL.map(|rule| rule.to_string()).join(", ")
    )
}
