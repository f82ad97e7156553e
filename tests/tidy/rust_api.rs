//! Lists the structs and enums of the Rust API, for the lists in `tests/surface`.
//!
//! A user's `match` or struct literal stops compiling if its type gains a variant or a field. So a
//! type that can be matched or built is one line with all its members, and any change makes that
//! line disappear. Other types have a line for each public member, and may gain more.
//!
//! The API includes what its signatures take from internal crates, like `WorkerView`. Tools that
//! read rustdoc's output do not follow types into other crates. This module goes by names: of two
//! types with one name in one crate, it lists both. It does not see generated messages.

use std::collections::{BTreeMap, BTreeSet};

use syn::visit::{self, Visit};
use syn::{Attribute, Fields, ImplItem, Item, UseTree, Visibility};

use crate::tree::Tree;

/// Begins the line of a type that cannot gain members.
pub const EXHAUSTIVE: &str = "exhaustive ";

/// The crates that the API takes types from, with their sources.
const CRATES: [(&str, &str); 9] = [
    ("vivat", "cli/lib.rs"),
    ("vivat_client", "shared/client/src/"),
    ("vivat_mapreduce", "shared/mapreduce/src/"),
    ("vivat_engine", "engine/src/"),
    ("vivat_ground", "shared/ground/src/"),
    ("vivat_identity", "shared/identity/src/"),
    ("vivat_programs", "engine/programs/src/"),
    ("vivat_proto", "proto/src/"),
    ("vivat_shared", "shared/src/"),
];
/// All that these declare or export as `pub` is in the API.
const PUBLIC_CRATES: [&str; 3] = ["vivat", "vivat_client", "vivat_mapreduce"];

/// A crate, and a name in it.
type Name = (String, String);

/// What is known of a name.
#[derive(Default)]
struct Entry {
    lines: Vec<String>,
    /// The names in its public fields and signatures, or the one that it re-exports.
    exposes: BTreeSet<Name>,
}

/// Returns the lines of all types that users can reach.
pub fn list(tree: &Tree) -> BTreeSet<String> {
    let mut entries: BTreeMap<Name, Entry> = BTreeMap::new();
    for (krate, sources) in CRATES {
        let files = tree.with_suffix(".rs");
        for file in files.filter(|file| file.path.starts_with(sources)) {
            let parsed = syn::parse_file(&file.text);
            let parsed = parsed.unwrap_or_else(|error| panic!("{}: {error}", file.path));
            Module::new(krate, &parsed.items).add_entries(&parsed.items, &mut entries);
        }
    }

    let is_public = |name: &&Name| PUBLIC_CRATES.contains(&name.0.as_str());
    let mut waiting: Vec<&Name> = entries.keys().filter(is_public).collect();
    let mut reached = BTreeSet::new();
    let mut lines = BTreeSet::new();
    while let Some(name) = waiting.pop() {
        if let Some(entry) = entries.get(name)
            && reached.insert(name)
        {
            lines.extend(entry.lines.iter().cloned());
            waiting.extend(&entry.exposes);
        }
    }
    lines
}

/// Resolves the names of one file.
struct Module<'a> {
    krate: &'a str,
    imports: BTreeMap<String, Name>,
}

impl<'a> Module<'a> {
    fn new(krate: &'a str, items: &[Item]) -> Self {
        let mut module = Self {
            krate,
            imports: BTreeMap::new(),
        };
        for item in items {
            if let Item::Use(import) = item {
                module.imports.extend(module.imported(&import.tree, None));
            }
        }
        module
    }

    /// Returns each name that a `use` brings, with its origin. `root` is the start of its path.
    fn imported(&self, tree: &UseTree, root: Option<&str>) -> Vec<(String, Name)> {
        let origin = |name: &syn::Ident| (self.crate_of(root.unwrap_or("")), name.to_string());
        match tree {
            UseTree::Path(path) => {
                let segment = path.ident.to_string();
                self.imported(&path.tree, root.or(Some(&segment)))
            }
            UseTree::Name(name) => vec![(name.ident.to_string(), origin(&name.ident))],
            UseTree::Rename(name) => vec![(name.rename.to_string(), origin(&name.ident))],
            UseTree::Group(group) => {
                let trees = group.items.iter();
                trees.flat_map(|tree| self.imported(tree, root)).collect()
            }
            UseTree::Glob(_) => Vec::new(),
        }
    }

    /// Returns the crate of a path that begins with this segment.
    fn crate_of(&self, root: &str) -> String {
        if root.starts_with("vivat") || root == "std" {
            return root.to_owned();
        }
        let import = self.imports.get(root);
        import.map_or(self.krate, |name| &name.0).to_owned()
    }

    fn add_entries(&self, items: &[Item], entries: &mut BTreeMap<Name, Entry>) {
        for item in items {
            let mut exposed = Exposed {
                module: self,
                names: BTreeSet::new(),
            };
            match item {
                Item::Use(export) if is_pub(&export.vis) => {
                    for (name, origin) in self.imported(&export.tree, None) {
                        let entry = entries.entry((self.krate.to_owned(), name)).or_default();
                        entry.exposes.insert(origin);
                    }
                }
                _ => {
                    if let Some(name) = exposed.add_item(item) {
                        let path = format!("{}::{name}", self.krate);
                        let entry = entries.entry((self.krate.to_owned(), name)).or_default();
                        entry.lines.extend(lines_of(&path, item));
                        entry.exposes.extend(exposed.names);
                    }
                }
            }
        }
    }
}

/// Collects the names in the public parts of an item.
struct Exposed<'a> {
    module: &'a Module<'a>,
    names: BTreeSet<Name>,
}

impl Exposed<'_> {
    /// Returns the name that exposes them, or `None` if the item is private.
    fn add_item(&mut self, item: &Item) -> Option<String> {
        let name = match item {
            Item::Struct(item) if is_pub(&item.vis) => {
                for field in item.fields.iter().filter(|field| is_pub(&field.vis)) {
                    self.visit_type(&field.ty);
                }
                &item.ident
            }
            Item::Enum(item) if is_pub(&item.vis) => {
                for field in item.variants.iter().flat_map(|variant| &variant.fields) {
                    self.visit_type(&field.ty);
                }
                &item.ident
            }
            Item::Trait(item) if is_pub(&item.vis) => {
                self.visit_item_trait(item);
                &item.ident
            }
            Item::Type(item) if is_pub(&item.vis) => {
                self.visit_type(&item.ty);
                &item.ident
            }
            Item::Fn(item) if is_pub(&item.vis) => {
                self.visit_signature(&item.sig);
                &item.sig.ident
            }
            Item::Impl(block) if block.trait_.is_none() => {
                for member in &block.items {
                    if let ImplItem::Fn(method) = member
                        && is_pub(&method.vis)
                    {
                        self.visit_signature(&method.sig);
                    }
                }
                let syn::Type::Path(owner) = &*block.self_ty else {
                    return None;
                };
                &owner.path.segments.last()?.ident
            }
            _ => return None,
        };
        Some(name.to_string())
    }
}

impl Visit<'_> for Exposed<'_> {
    fn visit_path(&mut self, path: &syn::Path) {
        let segments = path.segments.iter();
        let segments: Vec<String> = segments.map(|segment| segment.ident.to_string()).collect();
        match &segments[..] {
            [name] if let Some(origin) = self.module.imports.get(name) => {
                self.names.insert(origin.clone());
            }
            [root, .., name] | [root @ name] => {
                let krate = self.module.crate_of(root);
                self.names.insert((krate, name.clone()));
            }
            [] => {}
        }
        visit::visit_path(self, path);
    }

    /// The body of a trait's method exposes nothing.
    fn visit_block(&mut self, _: &syn::Block) {}
}

fn is_pub(visibility: &Visibility) -> bool {
    matches!(visibility, Visibility::Public(_))
}

fn may_grow(attributes: &[Attribute]) -> bool {
    let mut paths = attributes.iter().map(Attribute::path);
    paths.any(|path| path.is_ident("non_exhaustive"))
}

/// Returns the names or positions of the fields that `wanted` accepts.
fn field_names(fields: &Fields, wanted: impl Fn(&syn::Field) -> bool) -> Vec<String> {
    let mut names = Vec::new();
    for (position, field) in fields.iter().enumerate() {
        if wanted(field) {
            let name = field.ident.as_ref();
            names.push(name.map_or_else(|| position.to_string(), ToString::to_string));
        }
    }
    names
}

fn lines_of(path: &str, item: &Item) -> Vec<String> {
    let (mut members, may_grow) = match item {
        Item::Struct(item) => {
            let public = field_names(&item.fields, |field| is_pub(&field.vis));
            let has_private = public.len() < item.fields.len();
            (public, has_private || may_grow(&item.attrs))
        }
        Item::Enum(item) => {
            let variants = item.variants.iter().map(|variant| {
                let fields = field_names(&variant.fields, |_| true);
                if fields.is_empty() || may_grow(&variant.attrs) {
                    variant.ident.to_string()
                } else {
                    format!("{}({})", variant.ident, fields.join(","))
                }
            });
            (variants.collect(), may_grow(&item.attrs))
        }
        _ => return Vec::new(),
    };
    members.sort();
    if !may_grow {
        let line = format!("{EXHAUSTIVE}{path} {}", members.join(" "));
        return vec![line.trim_end().to_owned()];
    }
    let members = members.iter().map(|member| format!("{path} {member}"));
    members.chain([path.to_owned()]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLIENT: &str = "use vivat_shared::view::{self, JobView};
        pub use vivat_shared::Reason as Why;
        pub struct Client { hidden: view::Hidden }
        impl Client {
            pub fn job(&self) -> Option<JobView> {}
            fn other(&self) -> view::Hidden {}
        }";
    const SHARED: &str = "pub struct JobView { pub id: u64, pub worker: Vec<WorkerView> }
        pub struct WorkerView { pub slots: u32 }
        pub enum Reason { Blank, Short { bytes: u64 } }
        pub struct Hidden;";

    fn lines(shared: &str) -> BTreeSet<String> {
        list(&Tree::of(&[
            ("shared/client/src/lib.rs", CLIENT),
            ("shared/src/view.rs", shared),
        ]))
    }

    fn lost_lines(before: &str, after: &str) -> usize {
        lines(before).difference(&lines(after)).count()
    }

    #[test]
    fn types_of_internal_crates_are_listed_if_the_api_exposes_them() {
        let expected = [
            "exhaustive vivat_shared::JobView id worker",
            "exhaustive vivat_shared::Reason Blank Short(bytes)",
            "exhaustive vivat_shared::WorkerView slots",
            "vivat_client::Client",
        ];
        assert_eq!(Vec::from_iter(lines(SHARED)), expected);
    }

    #[test]
    fn new_member_breaks_a_type_unless_it_is_non_exhaustive() {
        let open = SHARED.replace("pub enum", "#[non_exhaustive] pub enum");
        let open = open.replace("pub struct", "#[non_exhaustive] pub struct");
        for (old, new) in [
            ("Blank,", "Blank, NoLinks,"),
            ("slots: u32", "slots: u32, pub health: u8"),
            ("slots: u32", "slots: u32, health: u8"),
        ] {
            assert_eq!(lost_lines(SHARED, &SHARED.replace(old, new)), 1, "{new}");
            assert_eq!(lost_lines(&open, &open.replace(old, new)), 0, "{new}");
        }
        let wider = open.replace("bytes: u64", "bytes: u64, line: u64");
        assert_eq!(lost_lines(&open, &wider), 1);
        assert_eq!(lost_lines(SHARED, &open), 3);
    }
}
