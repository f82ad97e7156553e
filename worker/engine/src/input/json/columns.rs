//! Finds the columns of JSON fields.
//!
//! The keys of all objects form a tree. Most objects of a file have the same keys in the same
//! order, so each key remembers its successor. One comparison then usually finds the next key.

use std::collections::HashMap;

use memchr::memchr2;

/// The columns of a table of JSON objects.
#[derive(Debug)]
pub(super) struct Columns {
    /// The keys. The first one stands for the object itself.
    keys: Vec<Key>,
    /// The columns by name.
    places: HashMap<String, usize>,
    /// Their names, in order.
    names: Vec<String>,
    /// True if a column is added for each new key.
    is_growing: bool,
}

#[derive(Debug)]
struct Key {
    name: Vec<u8>,
    /// The name in quotes, as most records have it. Empty if it needs escapes.
    quoted: Vec<u8>,
    /// The column for its values, except objects. Unknown until the first such value is seen.
    column: Column,
    /// The start of its column name: the name of its parent and a dot. Empty at the top level.
    prefix: String,
    fields: HashMap<Vec<u8>, usize>,
    /// The keys that followed it last time: its first nested key, and its next sibling.
    first: usize,
    after: usize,
}

#[derive(Debug, Clone, Copy)]
enum Column {
    Unknown,
    None,
    At(usize),
}

/// The key that stands for the object itself.
pub(super) const ROOT: usize = 0;

impl Columns {
    /// Returns an empty list, to which columns are added when a record has them.
    pub fn of_all_records() -> Self {
        Self {
            is_growing: true,
            ..Self::named(Vec::new(), |_| true)
        }
    }

    /// Returns a list of these columns. Other fields are left out, and so are columns that are not
    /// needed.
    pub fn named(names: Vec<String>, is_needed: impl Fn(&str) -> bool) -> Self {
        let places = names.iter().cloned().zip(0..);
        let places = places.filter(|(name, _)| is_needed(name));
        Self {
            keys: vec![Key::new(Vec::new(), Vec::new(), String::new())],
            places: places.collect(),
            names,
            is_growing: false,
        }
    }

    /// Returns the number of columns.
    pub fn count(&self) -> usize {
        self.names.len()
    }

    /// Keeps only the first `count` columns. The others came from a record that is skipped.
    pub fn truncate(&mut self, count: usize) {
        self.names.truncate(count);
        self.places.retain(|_, place| *place < count);
        for key in &mut self.keys {
            if matches!(key.column, Column::At(place) if place >= count) {
                key.column = Column::Unknown;
            }
        }
    }

    /// Returns the names in order.
    pub fn into_names(self) -> Vec<String> {
        self.names
    }

    /// Predicts the next key from earlier records. If `text` begins with that key, returns it and
    /// its length including quotes. See [`Self::key`] for `parent` and `before`.
    #[inline]
    pub fn expected(
        &self,
        parent: usize,
        before: Option<usize>,
        text: &[u8],
    ) -> Option<(usize, usize)> {
        let guess = self.guess(parent, before);
        let quoted = self.keys[guess].quoted.as_slice();
        let is_next = !quoted.is_empty() && text.starts_with(quoted);
        is_next.then_some((guess, quoted.len()))
    }

    #[inline]
    fn guess(&self, parent: usize, before: Option<usize>) -> usize {
        match before {
            Some(before) => self.keys[before].after,
            None => self.keys[parent].first,
        }
    }

    /// Returns the key with this name in the object of `parent`. `before` is the key before it, or
    /// `None` if it is the first.
    pub fn key(&mut self, parent: usize, before: Option<usize>, name: &[u8]) -> usize {
        let guess = self.guess(parent, before);
        if guess != ROOT && self.keys[guess].name == name {
            return guess;
        }
        let found = match self.keys[parent].fields.get(name) {
            Some(found) => *found,
            None => self.add(parent, name),
        };
        match before {
            Some(before) => self.keys[before].after = found,
            None => self.keys[parent].first = found,
        }
        found
    }

    fn add(&mut self, parent: usize, name: &[u8]) -> usize {
        let prefix = match parent {
            ROOT => String::new(),
            _ => format!("{}.", self.name_of(parent)),
        };
        let quoted = match memchr2(b'"', b'\\', name) {
            Some(_) => Vec::new(),
            None => [b"\"".as_slice(), name, b"\""].concat(),
        };
        self.keys.push(Key::new(name.to_vec(), quoted, prefix));
        let added = self.keys.len() - 1;
        self.keys[parent].fields.insert(name.to_vec(), added);
        added
    }

    fn name_of(&self, key: usize) -> String {
        let key = &self.keys[key];
        format!("{}{}", key.prefix, String::from_utf8_lossy(&key.name))
    }

    /// Returns the column of a key's values, if the table has it.
    pub fn column(&mut self, key: usize) -> Option<usize> {
        match self.keys[key].column {
            Column::At(column) => Some(column),
            Column::None => None,
            Column::Unknown => {
                let name = self.name_of(key);
                let name = as_in_header(&name);
                let mut column = self.places.get(name).copied();
                if column.is_none() && self.is_growing {
                    column = Some(self.names.len());
                    self.places.insert(name.to_owned(), self.names.len());
                    self.names.push(name.to_owned());
                }
                self.keys[key].column = column.map_or(Column::None, Column::At);
                column
            }
        }
    }
}

/// Removes surrounding spaces and a byte order mark from a name, as reading a CSV header does. Such
/// marks come from tables that were converted to JSON.
fn as_in_header(name: &str) -> &str {
    let name = name.trim_start_matches(|it: char| it == '\u{FEFF}' || it.is_ascii_whitespace());
    name.trim_ascii_end()
}

impl Key {
    fn new(name: Vec<u8>, quoted: Vec<u8>, prefix: String) -> Self {
        Self {
            name,
            quoted,
            column: Column::Unknown,
            prefix,
            fields: HashMap::new(),
            first: ROOT,
            after: ROOT,
        }
    }
}
