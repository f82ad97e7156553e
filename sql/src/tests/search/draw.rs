//! Draws a query from the grammar.
//!
//! Each seed leaves out a random part of each rule's alternatives, and weighs the rest. So a few
//! forms occur several times in one query, and meet each other.

use std::collections::BTreeMap;

use vivat_testkit::dice::Dice;

use super::grammar::{self, Alternative, GRAMMAR, Placeholder};
use super::tree::{Aliases, Node, Part, QUERY};

/// The rule of a table or a subquery. It takes a subquery while queries may nest.
const FROM: &str = "from";
/// The rule whose text is replaced by the name of a `with` or a view, if there is one.
const TABLE: &str = "table";
/// How many percent of a rule's alternatives a seed keeps. It keeps at least one.
const KEPT_PERCENT: [u64; 5] = [100, 60, 40, 25, 12];
const EXPRESSION_DEPTHS: [u64; 10] = [0, 0, 0, 0, 1, 1, 1, 2, 3, 6];

/// The features of the grammar that a seed has.
#[derive(Debug, Clone, Copy)]
pub(super) struct Features {
    pub(super) nested: bool,
    pub(super) extreme: bool,
    pub(super) failing: bool,
    pub(super) differs: bool,
    /// All tables are large, and half of their rows share each column's first value.
    pub(super) crowded: bool,
    /// Only the marked alternatives are taken, of the rules that have such.
    everyday: bool,
}

impl Features {
    pub(super) fn draw(dice: &mut Dice) -> Self {
        let everyday = dice.chance(40);
        Self {
            nested: dice.chance(20),
            extreme: dice.chance(10),
            failing: dice.chance(20),
            differs: dice.chance(10),
            crowded: dice.chance(if everyday { 10 } else { 3 }),
            everyday,
        }
    }

    fn allow(self, alternative: &Alternative) -> bool {
        let mut needed = alternative.features.iter();
        needed.all(|feature| match feature.as_str() {
            "nested" => self.nested,
            "flat" => !self.nested,
            "modest" => !self.extreme,
            "failing" => self.failing,
            "differs" => self.differs,
            other => panic!("there is no feature {other}"),
        })
    }
}

/// What a node may refer to, and how much deeper it may nest.
#[derive(Clone, Default)]
struct Scope {
    aliases: Aliases,
    common_tables: Vec<String>,
    views: Vec<String>,
    query_depth: u64,
    expression_depth: u64,
}

pub(super) struct Drawer {
    /// Without dice, it takes the first alternative of each rule.
    dice: Option<Dice>,
    features: Features,
    expression_depth: u64,
    /// The alternatives that the seed keeps, each as often as its weight says. A rule has one list
    /// of those that nest, and one of the others.
    weighted: BTreeMap<(&'static str, bool), Vec<&'static Alternative>>,
    names: usize,
}

impl Drawer {
    pub(super) fn statement(mut dice: Dice, features: Features) -> Node {
        let scope = Scope {
            query_depth: dice.between(1, 4),
            ..Scope::default()
        };
        let mut drawer = Self {
            expression_depth: *dice.pick(&EXPRESSION_DEPTHS).unwrap(),
            ..Self::new(Some(dice), features)
        };
        drawer.node("statement", &scope)
    }

    /// Returns the simplest node that can stand in the place of another.
    pub(super) fn simplest(node: &Node, features: Features) -> Node {
        let scope = Scope {
            aliases: node.aliases.clone(),
            ..Scope::default()
        };
        Self::new(None, features).node(node.rule(), &scope)
    }

    fn new(dice: Option<Dice>, features: Features) -> Self {
        Self {
            dice,
            features,
            expression_depth: 0,
            weighted: BTreeMap::new(),
            names: 0,
        }
    }

    fn up_to(&mut self, most: u64) -> u64 {
        self.dice.as_mut().map_or(0, |dice| dice.up_to(most))
    }

    fn pick<'i, T>(&mut self, items: &'i [T]) -> Option<&'i T> {
        let last = items.len().checked_sub(1)?;
        items.get(usize::try_from(self.up_to(last as u64)).unwrap())
    }

    fn choose(&mut self, rule: &'static str, may_nest: bool) -> &'static Alternative {
        let features = self.features;
        let mut allowed = Vec::from_iter(GRAMMAR.alternatives(rule));
        allowed.retain(|alternative| features.allow(alternative));
        let nests = may_nest && allowed.iter().any(|alternative| alternative.nests);
        allowed.retain(|alternative| alternative.nests == nests);
        if self.dice.is_none() {
            return allowed[0];
        }
        if features.everyday && allowed.iter().any(|alternative| alternative.is_everyday) {
            allowed.retain(|alternative| alternative.is_everyday);
        }

        if !self.weighted.contains_key(&(rule, nests)) {
            let percent = *self.pick(&KEPT_PERCENT).unwrap();
            let mut weighted = vec![*self.pick(&allowed).unwrap()];
            for alternative in allowed {
                if self.up_to(99) < percent {
                    weighted.extend((0..=self.up_to(2)).map(|_| alternative));
                }
            }
            self.weighted.insert((rule, nests), weighted);
        }
        let kept = self.weighted[&(rule, nests)].clone();
        self.pick(&kept).unwrap()
    }

    fn node(&mut self, rule: &'static str, scope: &Scope) -> Node {
        let mut scope = scope.clone();
        if rule == QUERY || rule == "statement" {
            scope.expression_depth = self.up_to(self.expression_depth * 2).div_ceil(2);
        }
        let depth = if is_table(rule) {
            &mut scope.query_depth
        } else {
            &mut scope.expression_depth
        };
        let alternative = self.choose(rule, *depth > 0);
        *depth -= u64::from(alternative.nests && rule != FROM);

        let mut node = Node {
            alternative,
            parts: Vec::new(),
            children: Vec::new(),
            name: None,
            aliases: scope.aliases.clone(),
        };
        let named = [&scope.common_tables[..], &scope.views].concat();
        if rule == TABLE && !named.is_empty() && self.up_to(9) < 7 {
            node.parts = vec![Part::Text(self.pick(&named).unwrap().clone())];
            return node;
        }
        if alternative.text.contains("$}") || alternative.text.contains("$ ") {
            self.names += 1;
            node.name = Some(format!("w{}", self.names));
        }
        self.fill(&mut node, &scope);
        node
    }

    fn fill(&mut self, node: &mut Node, scope: &Scope) {
        let (placeholders, texts) = grammar::split(&node.alternative.text);
        // One expression and one table keep all of the depth. So queries are deep, but not large.
        let positions = Vec::from_iter(0..placeholders.len());
        let (tables, others): (Vec<usize>, Vec<usize>) = positions
            .iter()
            .partition(|position| is_table(placeholders[**position].rule));
        let deep_table = self.pick(&tables).copied();
        let deep_expression = self.pick(&others).copied();

        let mut drawn: Vec<Placeholder<'_>> = Vec::new();
        let mut is_left_out = false;
        for (position, text) in texts.into_iter().enumerate() {
            let text = self.text(text, &mut is_left_out, node);
            node.parts.push(Part::Text(text));
            if is_left_out {
                continue;
            }
            let Some(placeholder) = placeholders.get(position) else {
                continue;
            };
            if placeholder.label.is_some()
                && let Some(child) = drawn.iter().position(|other| other == placeholder)
            {
                node.parts.push(Part::Child(child));
                continue;
            }

            let mut below = inner_scope(scope, placeholder, node);
            if deep_table.is_some_and(|deep| deep != position) {
                below.query_depth = self.up_to(below.query_depth).min(self.up_to(2));
            }
            if deep_expression != Some(position) {
                below.expression_depth = below.expression_depth.min(self.up_to(3) / 3);
            }
            node.parts.push(Part::Child(drawn.len()));
            node.children.push(self.node(placeholder.rule, &below));
            drawn.push(*placeholder);
        }
    }

    /// Replaces the marks in a text. `is_left_out` is true within brackets for nested columns.
    fn text(&mut self, marked: &str, is_left_out: &mut bool, node: &Node) -> String {
        let mut text = String::new();
        for character in marked.chars() {
            match character {
                '«' => *is_left_out = !self.features.nested,
                '»' => *is_left_out = false,
                _ if *is_left_out => {}
                '@' => match self.pick(&node.aliases.own).unwrap().as_str() {
                    "-" => {}
                    alias => text.extend([alias, "."]),
                },
                '$' => text.push_str(node.name.as_ref().unwrap()),
                other => text.push(other),
            }
        }
        text
    }
}

/// Returns true for the rules that nest queries. All others nest expressions.
fn is_table(rule: &str) -> bool {
    rule == FROM || rule == QUERY
}

fn inner_scope(scope: &Scope, placeholder: &Placeholder<'_>, parent: &Node) -> Scope {
    let Aliases { own, other } = &scope.aliases;
    let resolve = |list: &str| -> Vec<String> {
        let aliases = list.split('|').flat_map(|alias| match alias {
            "own" => own.clone(),
            "other" => other.clone(),
            alias => vec![alias.to_owned()],
        });
        aliases.collect()
    };
    let mut inner = scope.clone();
    if let Some(aliases) = placeholder.aliases {
        let (own, other) = aliases.split_once(',').unwrap_or((aliases, "other"));
        inner.aliases = Aliases {
            own: resolve(own),
            other: resolve(other),
        };
    }

    let defines_view = parent.alternative.text.starts_with("create view");
    match (placeholder.sees_name, defines_view) {
        (true, true) => inner.views.extend(parent.name.clone()),
        (true, false) => inner.common_tables.extend(parent.name.clone()),
        // A view is created before the statement that has the `with`.
        (false, true) => inner.common_tables.clear(),
        (false, false) => {}
    }
    inner
}
