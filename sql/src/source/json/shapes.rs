//! Finds the fields of objects, and their types.

use std::collections::HashMap;

use datafusion::arrow::datatypes::{DataType, Field};
use serde::{Deserialize, Serialize};
use vivat_engine::json_object::{DEPTH_MAX, NoObject, elements, members, text as text_of};
use vivat_engine::scalar::Values;
use vivat_engine::{EngineError, FileSplit};
use vivat_shared::details::Observations;
use vivat_shared::shown::shown;

use super::each_object;
use crate::source::forms::{FieldPath, Form, Forms};
use crate::source::pass::RecordCounter;
use crate::source::spellings::{JsonTexts, Spellings};
use crate::source::values::arrow_type;
use crate::source::{HAS_JSON, Selection};

/// An object with more fields has ids as keys. If it is nested, it stays JSON.
const FIELDS_MAX: usize = 2_000;

/// What the values of a field have been so far.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
enum Shape {
    #[default]
    Null,
    Plain(Values, #[serde(skip)] Box<JsonTexts>),
    Object(Object),
    List(Box<Shape>),
    Mixed,
}

/// Where a pass is within a record.
#[derive(Clone, Copy)]
struct Place {
    depth: usize,
    notes_forms: bool,
}

impl Place {
    fn inner(self) -> Self {
        let depth = self.depth + 1;
        Self { depth, ..self }
    }
}

/// The fields of some objects.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(in crate::source) struct Object {
    fields: Vec<(String, Shape)>,
    positions: HashMap<String, usize>,
}

impl Object {
    fn field(&mut self, key: &str) -> &mut Shape {
        let position = self.positions.get(key).copied().unwrap_or_else(|| {
            self.positions.insert(key.to_owned(), self.fields.len());
            self.fields.push((key.to_owned(), Shape::Null));
            self.fields.len() - 1
        });
        &mut self.fields[position].1
    }

    fn add(&mut self, json: &str, place: Place) -> Result<(), NoObject> {
        members(json, |key, value| self.field(key).add(value, place.inner()))
    }

    /// Adds the records of a split, and tells `seen` of each. Returns what it has passed over.
    pub(in crate::source) fn read(
        &mut self,
        split: &FileSplit,
        seen: &mut RecordCounter<'_>,
        notes_forms: bool,
    ) -> Result<Observations, EngineError> {
        let depth = 0;
        each_object(split, |json, offset| {
            self.add(json, Place { depth, notes_forms })?;
            if let Some((key, _)) = self.fields.get(FIELDS_MAX) {
                let key = shown(key);
                let detail = format!("there are too many columns, such as `{key}`: are they ids?");
                let is_cut = false;
                return Err(NoObject { detail, is_cut });
            }
            Ok(seen.record(offset))
        })
    }

    /// Adds the records that follow.
    pub(in crate::source) fn merge(&mut self, later: Self) {
        for (key, shape) in later.fields {
            self.field(&key).merge(shape);
        }
    }

    /// Moves what [`Self::read`] has noticed of strings. `path` has the keys that lead here.
    pub(in crate::source) fn take_strings(&mut self, path: &[String], spellings: &mut Spellings) {
        for (key, shape) in &mut self.fields {
            let path = [path, std::slice::from_ref(key)].concat();
            match shape {
                Shape::Plain(_, texts) => {
                    spellings.strings.insert(path, std::mem::take(&mut **texts));
                }
                Shape::Object(object) => object.take_strings(&path, spellings),
                Shape::Null | Shape::List(_) | Shape::Mixed => {}
            }
        }
    }

    /// Returns the forms that [`Self::read`] has noted.
    pub(in crate::source) fn forms(&self) -> Forms {
        let mut forms = Forms::default();
        self.for_each_leaf(&[], &mut |path, shape| match shape {
            Shape::Plain(_, texts) => forms.add(path, &texts.form),
            Shape::Mixed => forms.add(path, &Form::from_loaded_type(&DataType::Utf8)),
            Shape::Null | Shape::Object(_) | Shape::List(_) => {}
        });
        forms
    }

    /// Returns the type of each field that has had a plain value.
    pub(in crate::source) fn types(&self) -> Vec<(FieldPath, DataType)> {
        let mut types = Vec::new();
        self.for_each_leaf(&[], &mut |path, shape| {
            if !shape.is_undecided() {
                types.push((path.to_vec(), shape.data_type()));
            }
        });
        types
    }

    /// Returns the keys that have been null so far.
    pub(in crate::source) fn null_keys(&self) -> Vec<FieldPath> {
        let mut paths = Vec::new();
        self.for_each_leaf(&[], &mut |path, shape| {
            if matches!(shape, Shape::Null) {
                paths.push(path.to_vec());
            }
        });
        paths
    }

    /// Visits all that are neither objects nor lists. `path` has the keys that lead here.
    fn for_each_leaf(&self, path: &[String], visit: &mut dyn FnMut(&[String], &Shape)) {
        for (key, shape) in &self.fields {
            let path = [path, std::slice::from_ref(key)].concat();
            let mut shape = shape;
            while let Shape::List(item) = shape {
                shape = item;
            }
            match shape {
                Shape::Object(object) => object.for_each_leaf(&path, visit),
                Shape::Null | Shape::Plain(..) | Shape::List(_) | Shape::Mixed => {
                    visit(&path, shape);
                }
            }
        }
    }

    /// Returns the values of all fields, at any depth.
    pub(in crate::source) fn values_mut(&mut self) -> Vec<&mut Values> {
        let mut shapes: Vec<&mut Shape> = self.fields.iter_mut().map(|(_, shape)| shape).collect();
        let mut found = Vec::new();
        while let Some(shape) = shapes.pop() {
            match shape {
                Shape::Plain(values, _) => found.push(values),
                Shape::Object(object) => found.extend(object.values_mut()),
                Shape::List(item) => shapes.push(item),
                Shape::Null | Shape::Mixed => {}
            }
        }
        found
    }

    /// Adds a key that has had no value.
    pub(in crate::source) fn add_key(&mut self, key: &str) {
        self.field(key);
    }

    pub(in crate::source) fn keys(&self) -> impl Iterator<Item = &String> {
        self.fields.iter().map(|(key, _)| key)
    }

    /// Returns true if a key has had a value that tells some of its type.
    pub(in crate::source) fn has_values(&self, key: &str) -> bool {
        match self
            .positions
            .get(key)
            .map(|position| &self.fields[*position].1)
        {
            Some(Shape::Object(object)) => object.keys().any(|key| object.has_values(key)),
            Some(shape) => !shape.is_undecided(),
            None => false,
        }
    }

    pub(in crate::source) fn fields(&self) -> Vec<Field> {
        self.fields
            .iter()
            .map(|(name, shape)| {
                let field = Field::new(name, shape.data_type(), true);
                match shape {
                    Shape::Mixed => field.with_metadata([(HAS_JSON.to_owned(), String::new())]),
                    Shape::Null | Shape::Plain(..) | Shape::Object(_) | Shape::List(_) => field,
                }
            })
            .collect()
    }

    /// Returns true if a selected field has had no value that tells its type.
    pub(in crate::source) fn is_undecided(&self, selection: &Selection) -> bool {
        let mut selected = self.fields.iter().filter(|(key, _)| selection.has(key));
        self.fields.is_empty() || selected.any(|(_, shape)| shape.is_undecided())
    }
}

impl Shape {
    fn add(&mut self, json: &str, place: Place) {
        let first = json.bytes().next();
        if matches!(self, Self::Null) {
            *self = match first {
                Some(b'{' | b'[') if place.depth > DEPTH_MAX => Self::Mixed,
                Some(b'{') => Self::Object(Object::default()),
                Some(b'[') => Self::List(Box::default()),
                Some(b'n') | None => Self::Null,
                Some(_) => Self::Plain(Values::default(), Box::default()),
            };
        }
        match (&mut *self, first) {
            (Self::Null | Self::Mixed, _) | (_, Some(b'n') | None) => {}
            (Self::Object(object), Some(b'{')) => {
                if object.add(json, place).is_err() || object.fields.len() > FIELDS_MAX {
                    *self = Self::Mixed;
                }
            }
            (Self::List(item), Some(b'[')) => {
                elements(json).for_each(|element| item.add(element, place.inner()))
            }
            (Self::Plain(values, texts), Some(b'"')) => {
                let text = text_of(json);
                values.add_text(&text);
                if place.notes_forms {
                    texts.form.add(&text);
                }
                if values.stays_text() {
                    texts.add_string(&text);
                } else {
                    texts.add_value(&text);
                }
            }
            (Self::Plain(values, texts), Some(b'-' | b'0'..=b'9' | b't' | b'f')) => {
                values.add(json);
                texts.add_value(json);
                if place.notes_forms {
                    texts.form.add(json);
                }
            }
            (Self::Plain(..) | Self::Object(_) | Self::List(_), Some(_)) => *self = Self::Mixed,
        }
    }

    fn merge(&mut self, later: Self) {
        match (&mut *self, later) {
            (_, Self::Null) => {}
            (Self::Null, later) => *self = later,
            (Self::Plain(values, _), Self::Plain(later, _)) => values.merge(&later),
            (Self::List(item), Self::List(later)) => item.merge(*later),
            (Self::Object(object), Self::Object(later)) => {
                object.merge(later);
                if object.fields.len() > FIELDS_MAX {
                    *self = Self::Mixed;
                }
            }
            (Self::Plain(..) | Self::List(_) | Self::Object(_) | Self::Mixed, _) => {
                *self = Self::Mixed;
            }
        }
    }

    fn is_undecided(&self) -> bool {
        match self {
            Self::Null => true,
            Self::Plain(values, _) => values.is_undecided(),
            Self::Object(object) => object.is_undecided(&Selection::All),
            Self::List(item) => item.is_undecided(),
            Self::Mixed => false,
        }
    }

    fn data_type(&self) -> DataType {
        match self {
            Self::Plain(values, _) => arrow_type(values.column_type()),
            Self::Object(object) if !object.fields.is_empty() => {
                DataType::Struct(object.fields().into())
            }
            Self::List(item) => DataType::new_list(item.data_type(), true),
            Self::Null | Self::Object(_) | Self::Mixed => DataType::Utf8,
        }
    }
}
