//! A query as the tree of the alternatives that it was drawn from.

use super::grammar::Alternative;

/// The rule of the subqueries that name no column from outside.
pub(super) const QUERY: &str = "query";
/// Ends the definition of a view. The rest of the alternative stays in its place.
const VIEW_END: &str = " => ";

#[derive(Debug, Clone)]
pub(super) struct Node {
    pub(super) alternative: &'static Alternative,
    pub(super) parts: Vec<Part>,
    pub(super) children: Vec<Node>,
    /// The name of the `with` or the view that it defines. Its only child of the rule [`QUERY`] has
    /// the rows.
    pub(super) name: Option<String>,
    /// The aliases of the tables that its columns, and those of the other side, may come from.
    pub(super) aliases: Aliases,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Aliases {
    pub(super) own: Vec<String>,
    pub(super) other: Vec<String>,
}

#[derive(Debug, Clone)]
pub(super) enum Part {
    Text(String),
    Child(usize),
}

/// The statements of a query.
#[derive(Default)]
pub(super) struct Script {
    pub(super) views: Vec<String>,
    pub(super) query: String,
}

impl Script {
    pub(super) fn text(&self) -> String {
        let views = self.views.iter().map(|view| format!("{view}; "));
        views.collect::<String>() + &self.query
    }
}

impl Node {
    pub(super) fn rule(&self) -> &'static str {
        &self.alternative.rule
    }

    pub(super) fn script(&self) -> Script {
        let mut views = Vec::new();
        let children = self.children.iter().map(|child| {
            let script = child.script();
            views.extend(script.views);
            script.query
        });
        let (view, query) = self.fill(&children.collect::<Vec<_>>());
        // The views of its readers may read this one, so it goes before them.
        let own_views = self.children.first().map_or(0, Self::views);
        views.splice(own_views..own_views, view);
        Script { views, query }
    }

    fn views(&self) -> usize {
        let is_view = |node: &&Self| node.alternative.text.contains(VIEW_END);
        self.nodes().into_iter().filter(is_view).count()
    }

    /// Returns the view that it defines, and its text with these texts for its children.
    pub(super) fn fill(&self, children: &[String]) -> (Option<String>, String) {
        let parts = self.parts.iter().map(|part| match part {
            Part::Text(text) => text.as_str(),
            Part::Child(child) => &children[*child],
        });
        let text: String = parts.collect();
        match text.split_once(VIEW_END) {
            Some((view, query)) => (Some(view.to_owned()), query.to_owned()),
            None => (None, text),
        }
    }

    /// Returns itself and all nodes below it, each before its children.
    pub(super) fn nodes(&self) -> Vec<&Self> {
        let below = self.children.iter().flat_map(Self::nodes);
        std::iter::once(self).chain(below).collect()
    }

    /// Returns a copy in which another node has the place of the one at a position of `nodes`.
    pub(super) fn replaced(&self, position: usize, new: &Self) -> Self {
        let Some(mut rest) = position.checked_sub(1) else {
            return new.clone();
        };
        let mut copy = self.clone();
        for child in &mut copy.children {
            let size = child.nodes().len();
            if rest < size {
                *child = child.replaced(rest, new);
                break;
            }
            rest -= size;
        }
        copy
    }

    pub(super) fn has_feature(&self, feature: &str) -> bool {
        let mut features = self
            .nodes()
            .into_iter()
            .flat_map(|node| &node.alternative.features);
        features.any(|own| own == feature)
    }
}
