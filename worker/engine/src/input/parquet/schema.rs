//! The columns of a Parquet file, and how their values are put together.

use parquet::basic::{ConvertedType, LogicalType, Repetition};
use parquet::schema::types::Type;

use super::leaf::Leaf;

#[derive(Debug)]
pub(super) struct Column {
    pub name: String,
    pub part: Part,
}

/// A value, or the parts that it is made of. It is present if its definition level is at least
/// `defined`.
#[derive(Debug)]
pub(super) enum Part {
    Value {
        leaf: usize,
    },
    Object {
        fields: Vec<(String, Part)>,
        defined: i16,
    },
    List {
        element: Box<Part>,
        level: ListLevel,
    },
    Map {
        key: Box<Part>,
        value: Box<Part>,
        level: ListLevel,
    },
}

/// The levels of a list. The list is present if the definition level is at least `defined`, and has
/// elements if the level is higher. Elements after the first have the repetition level `repeated`.
#[derive(Debug, Clone, Copy)]
pub(super) struct ListLevel {
    defined: i16,
    repeated: i16,
}

pub(super) fn columns(root: &Type) -> Vec<Column> {
    let mut walk = Walk {
        leaves: 0,
        columns: Vec::new(),
    };
    for field in root.get_fields() {
        walk.add("", field, 0);
    }
    walk.columns
}

struct Walk {
    /// How many leaf columns were found so far.
    leaves: usize,
    columns: Vec<Column>,
}

impl Walk {
    /// Adds the columns of a field. Groups are flattened; a list or a map is one column.
    fn add(&mut self, outer: &str, field: &Type, defined: i16) {
        let name = format!("{outer}{}", field.name());
        let is_plain_group = field.is_group() && !is_repeated(field) && !has_elements(field);
        if is_plain_group {
            let defined = defined + i16::from(field.is_optional());
            for inner in field.get_fields() {
                self.add(&format!("{name}."), inner, defined);
            }
            return;
        }
        let part = self.part(field, defined, 0);
        self.columns.push(Column { name, part });
    }

    fn part(&mut self, field: &Type, defined: i16, repeated: i16) -> Part {
        if is_repeated(field) {
            let level = ListLevel {
                defined,
                repeated: repeated + 1,
            };
            let element = self.unrepeated(field, defined + 1, repeated + 1);
            let element = Box::new(element);
            return Part::List { element, level };
        }
        let defined = defined + i16::from(field.is_optional());
        self.unrepeated(field, defined, repeated)
    }

    fn unrepeated(&mut self, field: &Type, defined: i16, repeated: i16) -> Part {
        if field.is_primitive() {
            self.leaves += 1;
            return Part::Value {
                leaf: self.leaves - 1,
            };
        }
        let Some(elements) = elements(field) else {
            let fields = field.get_fields().iter().map(|inner| {
                let part = self.part(inner, defined, repeated);
                (inner.name().to_owned(), part)
            });
            let fields = fields.collect();
            return Part::Object { fields, defined };
        };
        let level = ListLevel {
            defined,
            repeated: repeated + 1,
        };
        let (inside, again) = (defined + 1, repeated + 1);
        match elements {
            Elements::Of(element) => Part::List {
                element: Box::new(self.part(element, inside, again)),
                level,
            },
            Elements::Themselves(element) => Part::List {
                element: Box::new(self.unrepeated(element, inside, again)),
                level,
            },
            Elements::Pairs(key, value) => Part::Map {
                key: Box::new(self.part(key, inside, again)),
                value: Box::new(self.part(value, inside, again)),
                level,
            },
        }
    }
}

fn is_repeated(field: &Type) -> bool {
    let info = field.get_basic_info();
    info.has_repetition() && info.repetition() == Repetition::REPEATED
}

fn has_elements(group: &Type) -> bool {
    elements(group).is_some()
}

/// What a list or a map repeats.
enum Elements<'t> {
    /// The only field of a group that is repeated.
    Of(&'t Type),
    /// The repeated field itself, as older writers wrote it.
    Themselves(&'t Type),
    Pairs(&'t Type, &'t Type),
}

fn elements(group: &Type) -> Option<Elements<'_>> {
    let [repeated] = group.get_fields() else {
        return None;
    };
    if !is_repeated(repeated) {
        return None;
    }
    let info = group.get_basic_info();
    let is_list = info.logical_type_ref() == Some(&LogicalType::List)
        || info.converted_type() == ConvertedType::LIST;
    let is_map = info.logical_type_ref() == Some(&LogicalType::Map)
        || matches!(
            info.converted_type(),
            ConvertedType::MAP | ConvertedType::MAP_KEY_VALUE
        );
    let fields = match repeated.is_group() {
        true => repeated.get_fields(),
        false => &[],
    };
    let is_tuple =
        repeated.name() == "array" || repeated.name() == format!("{}_tuple", group.name());
    match fields {
        [key, value] if is_map => Some(Elements::Pairs(key, value)),
        [element] if is_list && !is_tuple => Some(Elements::Of(element)),
        _ if is_list => Some(Elements::Themselves(repeated)),
        _ => None,
    }
}

impl Part {
    /// Returns the index of the leaf column, or `None` if this is nested.
    pub fn leaf(&self) -> Option<usize> {
        match self {
            Self::Value { leaf } => Some(*leaf),
            Self::Object { .. } | Self::List { .. } | Self::Map { .. } => None,
        }
    }

    /// Calls `each` with the index of every leaf column in this part.
    pub fn each_leaf(&self, each: &mut dyn FnMut(usize)) {
        match self {
            Self::Value { leaf } => each(*leaf),
            Self::Object { fields, .. } => fields.iter().for_each(|(_, part)| part.each_leaf(each)),
            Self::List { element, .. } => element.each_leaf(each),
            Self::Map { key, value, .. } => {
                key.each_leaf(each);
                value.each_leaf(each);
            }
        }
    }

    /// Returns the levels of the next value, taken from one of the columns that it is made of.
    fn levels(&self, leaves: &[Leaf]) -> (i16, i16) {
        let leaf = match self {
            Self::Value { leaf } => return leaves[*leaf].levels().unwrap_or((0, 0)),
            Self::Object { fields, .. } => fields.first().map(|(_, part)| part),
            Self::List { element, .. } => Some(element.as_ref()),
            Self::Map { key, .. } => Some(key.as_ref()),
        };
        leaf.map_or((0, 0), |part| part.levels(leaves))
    }

    /// Returns the next value as JSON, or nothing if it is missing.
    pub fn json(&self, leaves: &mut [Leaf]) -> Vec<u8> {
        let mut json = Vec::new();
        self.write_json(leaves, &mut json);
        match json.as_slice() {
            b"null" => Vec::new(),
            _ => json,
        }
    }

    fn write_json(&self, leaves: &mut [Leaf], json: &mut Vec<u8>) {
        match self {
            Self::Value { leaf } => leaves[*leaf].write_json(json),
            Self::Object { fields, defined } => {
                if self.levels(leaves).0 < *defined {
                    self.skip(leaves);
                    json.extend_from_slice(b"null");
                    return;
                }
                json.push(b'{');
                for (place, (name, part)) in fields.iter().enumerate() {
                    if place > 0 {
                        json.push(b',');
                    }
                    write_text(name.as_bytes(), json);
                    json.push(b':');
                    part.write_json(leaves, json);
                }
                json.push(b'}');
            }
            Self::List { level, .. } | Self::Map { level, .. } => {
                let signs = match self {
                    Self::Map { .. } => b"{}",
                    _ => b"[]",
                };
                let defined = self.levels(leaves).0;
                if defined <= level.defined {
                    self.skip(leaves);
                    let is_there = defined == level.defined;
                    json.extend_from_slice(if is_there { signs } else { b"null" });
                    return;
                }
                json.push(signs[0]);
                loop {
                    self.write_element(leaves, json);
                    if self.levels(leaves).1 < level.repeated {
                        break;
                    }
                    json.push(b',');
                }
                json.push(signs[1]);
            }
        }
    }

    fn write_element(&self, leaves: &mut [Leaf], json: &mut Vec<u8>) {
        match self {
            Self::List { element, .. } => element.write_json(leaves, json),
            Self::Map { key, value, .. } => {
                let mut name = Vec::new();
                key.write_json(leaves, &mut name);
                // JSON keys are strings, whatever type the map's keys have.
                match name.first() {
                    Some(b'"') => json.extend_from_slice(&name),
                    Some(_) | None => write_text(&name, json),
                }
                json.push(b':');
                value.write_json(leaves, json);
            }
            Self::Value { .. } | Self::Object { .. } => {}
        }
    }

    /// Skips a missing value. Each leaf column has one entry for it.
    fn skip(&self, leaves: &mut [Leaf]) {
        self.each_leaf(&mut |leaf| {
            leaves[leaf].next();
        });
    }
}

impl Leaf {
    fn write_json(&mut self, json: &mut Vec<u8>) {
        let is_plain = self.meaning().is_json();
        match self.next() {
            // JSON has no number for infinity, for example.
            Some(value) if is_plain && !value.ends_with(b"N") && !value.ends_with(b"f") => {
                json.extend_from_slice(value);
            }
            Some(value) => write_text(value, json),
            None => json.extend_from_slice(b"null"),
        }
    }
}

fn write_text(text: &[u8], json: &mut Vec<u8>) {
    let text = String::from_utf8_lossy(text);
    // Text can always be written.
    json.extend_from_slice(serde_json::Value::from(text).to_string().as_bytes());
}
