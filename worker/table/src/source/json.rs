//! JSON lines, and arrays of objects. Nested objects stay structs, and arrays stay lists. A field
//! whose values are of different kinds is text, with objects and arrays as JSON.

use std::borrow::Cow;
use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, ListArray, StructArray};
use datafusion::arrow::buffer::{NullBuffer, OffsetBuffer};
use datafusion::arrow::datatypes::{DataType, Field, Fields};
use datafusion::arrow::error::ArrowError;
use serde::de::{Deserializer as _, MapAccess, Visitor};
use serde_json::value::RawValue;
use vivat_engine::{EngineError, WholeFile};
use vivat_mapreduce::Record;
use vivat_shared::attempt::Counters;
use vivat_shared::reading::{Reading, TableFormat};

use super::text::{Batches, NO_UTF_8, Seen};
use super::values::{Texts, Values};
use super::{Found, Looking};

/// An object with more fields has ids as keys. If it is nested, it stays JSON.
const FIELDS_MAX: usize = 2_000;
/// What is nested more deeply stays JSON.
const DEPTH_MAX: usize = 16;

/// The keys of an object with the JSON of their values, in order.
type Members<'j> = Vec<(Cow<'j, str>, &'j str)>;

/// What the values of a field have been so far.
#[derive(Debug, Default)]
enum Shape {
    #[default]
    Null,
    Plain(Values),
    Object(Object),
    List(Box<Shape>),
    Mixed,
}

#[derive(Debug, Default)]
struct Object {
    fields: Vec<(String, Shape)>,
    positions: HashMap<String, usize>,
}

impl Object {
    fn add(&mut self, members: Members<'_>, depth: usize) {
        for (key, value) in members {
            let position = self.positions.get(&*key).copied().unwrap_or_else(|| {
                self.positions.insert(key.to_string(), self.fields.len());
                self.fields.push((key.into_owned(), Shape::Null));
                self.fields.len() - 1
            });
            self.fields[position].1.add(value, depth + 1);
        }
    }

    fn fields(&self) -> Vec<Field> {
        let fields = self.fields.iter();
        let fields = fields.map(|(name, shape)| Field::new(name, shape.data_type(), true));
        fields.collect()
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
                Some(_) => Self::Plain(Values::default()),
            };
        }
        match (&mut *self, first) {
            (Self::Null | Self::Mixed, _) | (_, Some(b'n') | None) => {}
            (Self::Object(object), Some(b'{')) => {
                object.add(members(json).unwrap_or_default(), depth);
                if object.fields.len() > FIELDS_MAX {
                    *self = Self::Mixed;
                }
            }
            (Self::List(item), Some(b'[')) => elements(json).for_each(|it| item.add(it, depth + 1)),
            (Self::Plain(values), Some(b'"')) => values.add_text(&text_of(json)),
            (Self::Plain(values), Some(b'-' | b'0'..=b'9' | b't' | b'f')) => values.add(json),
            (Self::Plain(_) | Self::Object(_) | Self::List(_), Some(_)) => *self = Self::Mixed,
        }
    }

    fn data_type(&self) -> DataType {
        match self {
            Self::Plain(values) => values.data_type(),
            Self::Object(object) if !object.fields.is_empty() => {
                DataType::Struct(object.fields().into())
            }
            Self::List(item) => DataType::new_list(item.data_type(), true),
            Self::Null | Self::Object(_) | Self::Mixed => DataType::Utf8,
        }
    }
}

pub(super) fn look(files: &[WholeFile], looking: &Looking<'_>) -> Result<Found, EngineError> {
    let (mut columns, mut seen) = (Object::default(), Seen::new(looking));
    for file in files {
        let reading = looking.settings.reading(file, Some(TableFormat::JsonLines));
        let read = file.lines(&reading, &mut |record, number| {
            let bad = |detail| file.bad_record(record.offset, Some(number), detail);
            let Some(json) = json_of(record).map_err(bad)? else {
                return Ok(());
            };
            columns.add(members(json).map_err(|it| bad(no_object(&it)))?, 0);
            if columns.fields.len() > FIELDS_MAX {
                let detail = format!("there are more than {FIELDS_MAX} columns: are the keys ids?");
                return Err(bad(detail));
            }
            seen.record()
        });
        seen.end(read.map(|()| Counters::new()))?;
    }
    Ok(seen.found(columns.fields(), files))
}

pub(super) fn read(
    file: &WholeFile,
    reading: &Reading,
    batches: &mut Batches<'_>,
) -> Result<(), EngineError> {
    let mut records: Vec<String> = Vec::new();
    let send = |records: &mut Vec<String>, batches: &mut Batches<'_>| {
        let objects: Vec<_> = records.iter().map(|json| Some(json.as_str())).collect();
        let columns = children(&objects, batches.schema.fields());
        records.clear();
        batches.send(columns)
    };
    file.lines(reading, &mut |record, number| {
        let bad = |detail| file.bad_record(record.offset, Some(number), detail);
        let Some(json) = json_of(record).map_err(bad)? else {
            return Ok(());
        };
        records.push(json.to_owned());
        match batches.count(json.len()) {
            true => send(&mut records, batches),
            false => Ok(()),
        }
    })?;
    send(&mut records, batches)
}

/// Returns the text of a line, or `None` if it is blank or an empty array.
fn json_of(record: Record<'_>) -> Result<Option<&str>, String> {
    let json = str::from_utf8(record.bytes).map_err(|_| format!("it {NO_UTF_8}"))?;
    Ok(Some(json.trim_ascii()).filter(|json| !matches!(*json, "" | "[]")))
}

fn no_object(error: &serde_json::Error) -> String {
    let text = error.to_string();
    let problem = text.split(" at line ").next().unwrap_or_default();
    let column = error.column();
    format!("it is not a JSON object: {problem} at column {column}")
}

/// Returns an array for each field of the objects.
fn children(objects: &[Option<&str>], fields: &Fields) -> Result<Vec<ArrayRef>, ArrowError> {
    let names = fields.iter().map(|field| field.name().as_str());
    let positions: HashMap<&str, usize> = names.zip(0..).collect();
    let mut columns = vec![vec![None; objects.len()]; fields.len()];
    for (row, json) in objects.iter().enumerate() {
        let members = json.map(members).transpose();
        let members = members.map_err(|error| ArrowError::JsonError(no_object(&error)))?;
        for (key, value) in members.unwrap_or_default() {
            if let Some(position) = positions.get(&*key) {
                columns[*position][row] = unless_null(value);
            }
        }
    }
    let columns = columns.iter().zip(fields);
    let arrays = columns.map(|(values, field)| array(values, field.data_type()));
    arrays.collect()
}

fn array(values: &[Option<&str>], data_type: &DataType) -> Result<ArrayRef, ArrowError> {
    let nulls = || Some(values.iter().map(Option::is_some).collect::<NullBuffer>());
    match data_type {
        DataType::Struct(fields) => {
            let arrays = children(values, fields)?;
            Ok(Arc::new(StructArray::try_new(
                fields.clone(),
                arrays,
                nulls(),
            )?))
        }
        DataType::List(item) => {
            let (mut items, mut lengths) = (Vec::new(), Vec::new());
            for json in values {
                let before = items.len();
                items.extend(json.iter().flat_map(|json| elements(json)).map(unless_null));
                lengths.push(items.len() - before);
            }
            let (offsets, items) = (
                OffsetBuffer::from_lengths(lengths),
                array(&items, item.data_type())?,
            );
            Ok(Arc::new(ListArray::try_new(
                item.clone(),
                offsets,
                items,
                nulls(),
            )?))
        }
        plain => {
            let mut texts = Texts::new(plain.clone());
            for json in values {
                texts.add(json.map(text_of).as_deref());
            }
            texts.finish()
        }
    }
}

fn unless_null(json: &str) -> Option<&str> {
    (json != "null").then_some(json)
}

/// Returns the text of a string, and any other value as it is.
fn text_of(json: &str) -> Cow<'_, str> {
    let inner = json.strip_prefix('"').and_then(|it| it.strip_suffix('"'));
    match inner {
        // Half a surrogate pair has no text, and keeps its escape.
        Some(inner) if inner.contains('\\') => {
            serde_json::from_str(json).map_or(inner.into(), Cow::Owned)
        }
        Some(inner) => inner.into(),
        None => json.into(),
    }
}

/// Returns the elements of an array whose record has been parsed before.
fn elements(json: &str) -> impl Iterator<Item = &str> {
    let elements: Vec<&RawValue> = serde_json::from_str(json).unwrap_or_default();
    elements.into_iter().map(RawValue::get)
}

fn members(json: &str) -> Result<Members<'_>, serde_json::Error> {
    let mut reader = serde_json::Deserializer::from_str(json);
    let members = reader.deserialize_map(InOrder)?;
    reader.end().map(|()| members)
}

/// Reads an object and keeps the order of its keys, which is that of the columns.
struct InOrder;

impl<'j> Visitor<'j> for InOrder {
    type Value = Members<'j>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<M: MapAccess<'j>>(self, mut map: M) -> Result<Self::Value, M::Error> {
        let mut members = Vec::new();
        while let Some((key, value)) = map.next_entry::<&RawValue, &RawValue>()? {
            members.push((text_of(key.get()), value.get()));
        }
        Ok(members)
    }
}
