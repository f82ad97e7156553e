//! What the loads of a source have found in its files. A ledger keeps it for the next load.
//!
//! Unlike a plan, these bytes outlive a release. A test pins them, so a change to the types in
//! them needs a new [`FORMAT_VERSION`]. The forms follow the other fields: release 0.6.0 ignores
//! those bytes, and does not write them.
//!
//! They have no value of any row, because a `delete` would not remove it. Made-up values show the
//! notation of a column, so earlier releases read it in the same way.

use std::io;

use serde::{Deserialize, Serialize};
use vivat_shared::binary;

use super::folders::FolderValues;
use super::forms::{Form, Forms};
use super::values::arrow_type;
use super::{Findings, Selection, csv, json};
use crate::types::FileColumns;

const FORMAT_VERSION: u32 = 1;

/// Each kind of format has its own columns, because a source may change its format.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Remembered {
    pub(super) header: csv::Header,
    pub(super) object: json::Object,
    pub(super) stated: FileColumns,
    pub(super) folders: FolderValues,
    #[serde(skip)]
    pub(super) forms: Forms,
}

impl Remembered {
    pub(super) fn new(findings: &Findings, folders: FolderValues) -> Self {
        let mut remembered = Self {
            header: findings.header.remembered(),
            object: findings.object.clone(),
            stated: findings.footers.columns.clone(),
            folders,
            forms: findings.forms.remembered(),
        };
        remembered.forget_examples();
        remembered
    }

    /// Returns true if there was any.
    fn forget_examples(&mut self) -> bool {
        let columns = self.header.values_mut().chain(self.object.values_mut());
        let mut had_any = false;
        for values in columns.chain(self.folders.values_mut()) {
            had_any |= values.forget_examples();
        }
        had_any
    }

    pub(super) fn encode(&self) -> io::Result<Vec<u8>> {
        let stored = (FORMAT_VERSION, self, &self.forms);
        let bytes = postcard::to_vec(&stored).map_err(io::Error::other)?;
        zstd::bulk::compress(&bytes, 3)
    }

    /// Returns `None` for another format.
    pub(super) fn decode(packed: &[u8]) -> Option<Self> {
        let bytes = zstd::decode_all(packed).ok()?;
        let ((version, mut remembered), rest): ((u32, Self), _) =
            binary::decode_prefix(&bytes).ok()?;
        remembered.forms = if rest.is_empty() {
            remembered.forms_of_types()
        } else {
            binary::decode(rest).ok()?
        };
        (version == FORMAT_VERSION).then_some(remembered)
    }

    /// Returns what the types of an older ledger tell of the forms.
    fn forms_of_types(&self) -> Forms {
        let mut types = self.object.types();
        for (name, values) in self.header.columns(&Selection::All) {
            if values.kind().is_some() {
                types.push((vec![name.clone()], arrow_type(values.column_type())));
            }
        }
        let mut forms = Forms::default();
        for (path, data_type) in types {
            forms.add(&path, &Form::from_loaded_type(&data_type));
        }
        forms
    }

    /// Makes findings what they would be if their pass had read the earlier files first.
    pub(super) fn precede(&self, findings: &mut Findings) {
        let Self {
            header,
            object,
            mut stated,
            mut forms,
            ..
        } = self.clone();
        findings.header.prepend(header);
        let later = std::mem::replace(&mut findings.object, object);
        findings.object.merge(later);
        forms.merge(&findings.forms);
        findings.forms = forms;

        // Stated types are no guesses. If they have changed, the casts to the table decide.
        stated.merge(findings.footers.columns.clone());
        if stated.unite().is_ok() {
            findings.footers.columns = stated;
        }
    }

    pub(super) fn findings(&self) -> Findings {
        let mut findings = Findings::default();
        self.precede(&mut findings);
        findings
    }
}

/// Encodes what an earlier release has remembered again, without its example values. Returns `None`
/// if it has none, or another format.
pub(crate) fn without_examples(packed: &[u8]) -> io::Result<Option<Vec<u8>>> {
    let Some(mut remembered) = Remembered::decode(packed) else {
        return Ok(None);
    };
    if !remembered.forget_examples() {
        return Ok(None);
    }
    remembered.encode().map(Some)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Of loads with `1.234,50` in CSV, nested JSON, and Parquet.
    const FORMAT_1: &[u8] = include_bytes!("../tests/remembered-1.zst");

    #[test]
    fn first_format_still_decodes() {
        let Remembered {
            header,
            object,
            stated,
            ..
        } = Remembered::decode(FORMAT_1).unwrap();
        let notation = header.values("p").unwrap().notation();
        assert_eq!(notation, Some(vivat_engine::scalar::Notation::DecimalComma));
        assert!(object.fields()[1].data_type().is_nested());
        assert_eq!(Vec::from_iter(stated.names()), ["id", "q"]);
    }

    #[test]
    fn first_format_loses_its_values_and_keeps_its_notation() {
        let has_value = |packed: &[u8]| {
            String::from_utf8_lossy(&zstd::decode_all(packed).unwrap()).contains("1.234,50")
        };
        let cleaned = without_examples(FORMAT_1).unwrap().unwrap();
        assert!(has_value(FORMAT_1) && !has_value(&cleaned));
        assert_eq!(without_examples(&cleaned).unwrap(), None);

        let header = Remembered::decode(&cleaned).unwrap().header;
        let notation = header.values("p").unwrap().notation();
        assert_eq!(notation, Some(vivat_engine::scalar::Notation::DecimalComma));
    }
}
