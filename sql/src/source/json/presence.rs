//! Tells which fields the records of one file have. The columns of a table cannot, because they
//! unite all files, and read a missing field as null.

use std::collections::HashMap;

use vivat_engine::json_object::{NoObject, members};
use vivat_engine::{CancelFlag, EngineError, FileSplit};

use super::each_object;
use crate::source::FieldPath;

/// Whether a file has a field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Presence {
    /// Some record has it, if only as null.
    Present,
    Absent,
    /// The object around it is always null, as `after` is in a file of deletes.
    Unknown,
}

/// A key on the way to some wanted fields.
#[derive(Default)]
struct Key {
    is_present: bool,
    has_object: bool,
    inner: HashMap<String, Key>,
}

impl Key {
    fn add(&mut self, json: &str) -> Result<(), NoObject> {
        self.has_object = true;
        members(json, |name, value| {
            if let Some(key) = self.inner.get_mut(name) {
                key.is_present = true;
                if !key.inner.is_empty() && value.starts_with('{') {
                    // The scan reports what is wrong with it.
                    let _unreadable = key.add(value);
                }
            }
        })
    }

    fn is_complete(&self) -> bool {
        let mut keys = self.inner.values();
        keys.all(|key| key.is_present && key.is_complete())
    }

    fn presence(&self, path: &[String]) -> Presence {
        let [name, rest @ ..] = path else {
            return Presence::Present;
        };
        match self.inner.get(name) {
            Some(key) if key.is_present => key.presence(rest),
            Some(_) if self.has_object => Presence::Absent,
            Some(_) | None => Presence::Unknown,
        }
    }
}

/// Reads a file until it has met all fields. That is usually the case after one record.
pub(in crate::source) fn find_fields(
    split: &FileSplit,
    paths: &[FieldPath],
    cancel: &CancelFlag,
) -> Result<Vec<Presence>, EngineError> {
    let mut root = Key::default();
    for path in paths {
        let mut key = &mut root;
        for name in path {
            key = key.inner.entry(name.clone()).or_default();
        }
    }

    let read = each_object(split, |json, _| {
        root.add(json)?;
        if root.is_complete() || cancel.is_cancelled() {
            return Ok(Err(EngineError::Cancelled));
        }
        Ok(Ok(()))
    });
    if !root.is_complete() {
        read?;
    }
    Ok(paths.iter().map(|path| root.presence(path)).collect())
}
