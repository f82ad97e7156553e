//! Collects the fields of objects as the columns that a plan has found.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, ListArray, NullBufferBuilder, StructArray};
use datafusion::arrow::buffer::OffsetBuffer;
use datafusion::arrow::datatypes::{DataType, FieldRef, Fields};
use datafusion::arrow::error::ArrowError;
use vivat_engine::json_object::{NoObject, elements, members, text as text_of};
use vivat_shared::shown::shown;

use crate::source::column::{Column, misfit};
use crate::source::forms::FormCheck;

/// Collects some fields of objects.
pub(super) struct Objects {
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
    pub(super) fn new(needed: &Fields, known: &Fields) -> Self {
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

    /// Has the values at a path checked, if they are needed.
    pub(super) fn add_check(&mut self, path: &[String], check: &FormCheck) {
        if let [key, rest @ ..] = path
            && let Some(position) = self.positions.get(key)
            && let Some(builder) = self.keys[*position].1
        {
            self.builders[builder].add_check(rest, check);
        }
    }

    pub(super) fn add(&mut self, json: Option<&str>) -> Result<(), NoObject> {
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

    pub(super) fn finish(&mut self) -> Result<Vec<ArrayRef>, ArrowError> {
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
    /// With the error for the first value that fails the check.
    Checked(Box<Builder>, FormCheck, Option<ArrowError>),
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

    fn add_check(&mut self, path: &[String], check: &FormCheck) {
        match self {
            Self::Plain(_) | Self::Checked(..) => {
                let values = Box::new(std::mem::replace(self, Self::Mixed));
                *self = Self::Checked(values, check.clone(), None);
            }
            Self::Struct(_, objects, _) => objects.add_check(path, check),
            Self::List(_, items, _) => items.add_check(path, check),
            Self::Mixed => {}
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
            (Self::Checked(values, check, error), json) => {
                if let (Some(json), None) = (json, &error) {
                    *error = check.check(text_of(json).as_bytes()).err();
                }
                values.add(json);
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
            Self::Checked(values, _, error) => error.take().map_or_else(|| values.finish(), Err),
            Self::Mixed => Err(misfit("a field has values of several kinds")),
        }
    }
}
