//! JSON objects, in lines or in an array. Nested objects stay structs, and arrays stay lists. A
//! field whose values are of different kinds is text, with objects and arrays as JSON.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, ListArray, NullBufferBuilder, StructArray};
use datafusion::arrow::buffer::OffsetBuffer;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Fields};
use datafusion::arrow::error::ArrowError;
use serde::{Deserialize, Serialize};
use vivat_engine::json_object::{self, DEPTH_MAX, NoObject, elements, members, text as text_of};
use vivat_engine::scalar::Values;
use vivat_engine::{EngineError, FileSplit};
use vivat_shared::attempt::Counters;
use vivat_shared::details::Observations;
use vivat_shared::passed_over::PassedOver;
use vivat_shared::shown::shown;

use super::column::{Column, misfit};
use super::pass::RecordCounter;
use super::spellings::{JsonTexts, Spellings};
use super::text::Batches;
use super::values::arrow_type;
use super::{HAS_JSON, Selection};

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

/// The fields of some objects.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Object {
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

    fn add(&mut self, json: &str, depth: usize) -> Result<(), NoObject> {
        members(json, |key, value| self.field(key).add(value, depth + 1))
    }

    /// Adds the records of a split, and tells `seen` of each. Returns what it has passed over.
    pub(super) fn read(
        &mut self,
        split: &FileSplit,
        seen: &mut RecordCounter<'_>,
    ) -> Result<Observations, EngineError> {
        each_object(split, |json, offset| {
            self.add(json, 0)?;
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
    pub(super) fn merge(&mut self, later: Self) {
        for (key, shape) in later.fields {
            self.field(&key).merge(shape);
        }
    }

    /// Moves what [`Self::read`] has noticed of strings. `path` has the keys that lead here.
    pub(super) fn take_strings(&mut self, path: &[String], spellings: &mut Spellings) {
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

    /// Adds a key that has had no value.
    pub(super) fn add_key(&mut self, key: &str) {
        self.field(key);
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &String> {
        self.fields.iter().map(|(key, _)| key)
    }

    /// Returns true if a key has had a value that tells some of its type.
    pub(super) fn has_values(&self, key: &str) -> bool {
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

    pub(super) fn fields(&self) -> Vec<Field> {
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
    pub(super) fn is_undecided(&self, selection: &Selection) -> bool {
        let mut selected = self.fields.iter().filter(|(key, _)| selection.has(key));
        self.fields.is_empty() || selected.any(|(_, shape)| shape.is_undecided())
    }
}

impl Shape {
    fn add(&mut self, json: &str, depth: usize) {
        let first = json.bytes().next();
        if matches!(self, Self::Null) {
            *self = match first {
                Some(b'{' | b'[') if depth > DEPTH_MAX => Self::Mixed,
                Some(b'{') => Self::Object(Object::default()),
                Some(b'[') => Self::List(Box::default()),
                Some(b'n') | None => Self::Null,
                Some(_) => Self::Plain(Values::default(), Box::default()),
            };
        }
        match (&mut *self, first) {
            (Self::Null | Self::Mixed, _) | (_, Some(b'n') | None) => {}
            (Self::Object(object), Some(b'{')) => {
                if object.add(json, depth).is_err() || object.fields.len() > FIELDS_MAX {
                    *self = Self::Mixed;
                }
            }
            (Self::List(item), Some(b'[')) => {
                elements(json).for_each(|element| item.add(element, depth + 1))
            }
            (Self::Plain(values, texts), Some(b'"')) => {
                let text = text_of(json);
                values.add_text(&text);
                if values.stays_text() {
                    texts.add_string(&text);
                } else {
                    texts.add_value(&text);
                }
            }
            (Self::Plain(values, texts), Some(b'-' | b'0'..=b'9' | b't' | b'f')) => {
                values.add(json);
                texts.add_value(json);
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

pub(super) fn read(
    split: &FileSplit,
    batches: &mut Batches<'_>,
) -> Result<Observations, EngineError> {
    let mut objects = Objects::new(batches.schema.fields(), batches.known.fields());
    let passed_over = each_object(split, |json, offset| {
        objects.add(Some(json))?;
        Ok(if batches.count(offset, json.len()) {
            batches.send(objects.finish())
        } else {
            Ok(())
        })
    })?;
    batches.send(objects.finish()).map(|()| passed_over)
}

/// Passes each record to `each`, with its offset. The last one of a file may be incomplete, because
/// it is still being written: that is counted.
fn each_object(
    split: &FileSplit,
    mut each: impl FnMut(&str, u64) -> Result<Result<(), EngineError>, NoObject>,
) -> Result<Observations, EngineError> {
    let mut cut: Option<(u64, u64, u64, String)> = None;
    split.lines(&mut |record, number| {
        if let Some((offset, _, number, detail)) = cut.take() {
            return Err(split.bad_line(offset, number, detail));
        }
        let offset = record.offset;
        json_object::of_line(record.bytes)
            .and_then(|json| json.map_or(Ok(Ok(())), |json| each(&json, offset)))
            .unwrap_or_else(|NoObject { detail, is_cut }| {
                if is_cut {
                    cut = Some((offset, offset + record.bytes.len() as u64, number, detail));
                    Ok(())
                } else {
                    Err(split.bad_line(offset, number, detail))
                }
            })
    })?;
    let bytes = split.whole.file.bytes;
    match cut {
        None => Ok(Observations::default()),
        // In a compressed file, offsets go beyond its size.
        Some((_, end, ..)) if end >= bytes => {
            Ok(Counters::from([(PassedOver::CutOff.counter().to_owned(), 1)]).into())
        }
        Some((offset, _, number, detail)) => Err(split.bad_line(offset, number, detail)),
    }
}

/// Collects some fields of objects.
struct Objects {
    builders: Vec<Builder>,
    /// All known keys, each with its builder if it is needed.
    keys: Vec<(String, Option<usize>)>,
    positions: HashMap<String, usize>,
    /// Where the current object has the value for each builder.
    places: Vec<Option<Range<usize>>>,
    /// A key that the plan has not seen.
    unknown: Option<String>,
}

impl Objects {
    fn new(needed: &Fields, known: &Fields) -> Self {
        let builders: HashMap<&String, usize> =
            needed.iter().map(|field| field.name()).zip(0..).collect();
        let names = known.iter().map(|field| field.name());
        let keys = names
            .clone()
            .map(|name| (name.clone(), builders.get(name).copied()));
        Self {
            builders: needed
                .iter()
                .map(|field| Builder::new(field.data_type()))
                .collect(),
            keys: keys.collect(),
            positions: names.cloned().zip(0..).collect(),
            places: vec![None; needed.len()],
            unknown: None,
        }
    }

    fn add(&mut self, json: Option<&str>) -> Result<(), NoObject> {
        let (mut next, text) = (0, json.unwrap_or("{}"));
        let read = members(text, |key, value| {
            // Most objects have their keys in the same order.
            let position = match self.keys.get(next) {
                Some((expected, _)) if expected == key => Some(next),
                Some(_) | None => self.positions.get(key).copied(),
            };
            let Some(position) = position else {
                self.unknown = Some(key.to_owned());
                return;
            };
            next = position + 1;
            if let Some(builder) = self.keys[position].1 {
                let start = value.as_ptr().addr() - text.as_ptr().addr();
                self.places[builder] = Some(start..start + value.len());
            }
        });
        read.inspect_err(|_| self.places.fill(None))?;
        for (builder, place) in self.builders.iter_mut().zip(&mut self.places) {
            builder.add(place.take().map(|place| &text[place]));
        }
        Ok(())
    }

    fn finish(&mut self) -> Result<Vec<ArrayRef>, ArrowError> {
        if let Some(key) = &self.unknown {
            return Err(misfit(&format!("there is another key, `{}`", shown(key))));
        }
        self.builders.iter_mut().map(Builder::finish).collect()
    }
}

/// Collects the values of one field.
enum Builder {
    Plain(Column),
    Struct(Fields, Objects, NullBufferBuilder),
    /// With the length of each list.
    List(FieldRef, Box<Builder>, Vec<Option<usize>>),
    /// A value was not of the planned kind.
    Mixed,
}

impl Builder {
    fn new(data_type: &DataType) -> Self {
        match data_type {
            DataType::Struct(fields) => {
                let objects = Objects::new(fields, fields);
                Self::Struct(fields.clone(), objects, NullBufferBuilder::new(0))
            }
            DataType::List(item) => {
                let items = Box::new(Self::new(item.data_type()));
                Self::List(item.clone(), items, Vec::new())
            }
            plain => Self::Plain(Column::new(plain.clone())),
        }
    }

    fn add(&mut self, json: Option<&str>) {
        match (&mut *self, json.filter(|json| *json != "null")) {
            (Self::Plain(column), Some(json)) if !json.starts_with('"') => {
                column.add_field(json.as_bytes());
            }
            (Self::Plain(column), json) => column.add_text(json.map(text_of).as_deref()),
            (Self::Struct(_, objects, nulls), json) => match objects.add(json) {
                Ok(()) => nulls.append(json.is_some()),
                Err(_) => *self = Self::Mixed,
            },
            (Self::List(_, items, lengths), json)
                if json.is_none_or(|json| json.starts_with('[')) =>
            {
                let add = |json| elements(json).map(|item| items.add(Some(item))).count();
                lengths.push(json.map(add));
            }
            (Self::List(..) | Self::Mixed, _) => *self = Self::Mixed,
        }
    }

    fn finish(&mut self) -> Result<ArrayRef, ArrowError> {
        match self {
            Self::Plain(column) => column.finish(),
            Self::Struct(fields, objects, nulls) => {
                let built = StructArray::try_new(fields.clone(), objects.finish()?, nulls.finish());
                Ok(Arc::new(built?))
            }
            Self::List(item, items, lengths) => {
                let nulls = Some(lengths.iter().map(Option::is_some).collect());
                let offsets =
                    OffsetBuffer::from_lengths(lengths.drain(..).map(|length| length.unwrap_or(0)));
                let built = ListArray::try_new(item.clone(), offsets, items.finish()?, nulls);
                Ok(Arc::new(built?))
            }
            Self::Mixed => Err(misfit("a field has values of several kinds")),
        }
    }
}
