//! Decides whether a converted result is still what a fresh run would write (S19).
//!
//! The files of a table are converted to the schema that unites their own ones. So such a file
//! depends on other inputs: it may have a column or a wider type that only one of them had.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::Xxh3;

/// What a result was before it was converted. Schemas are known by their numbers.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Conversion {
    /// The schema that its own input gave it, unless it was empty.
    pub own_schema: Option<u64>,
    /// The digest of the own schemas that were united. `None` if not all of them are known.
    pub united: Option<String>,
}

/// The distinct schemas that the inputs of a table gave their results.
#[derive(Debug)]
pub struct OwnSchemas {
    numbers: BTreeSet<u64>,
    digest: String,
}

impl OwnSchemas {
    /// Collects them. Their order does not count.
    pub fn new(numbers: impl IntoIterator<Item = u64>) -> Self {
        let numbers = BTreeSet::from_iter(numbers);
        let mut hash = Xxh3::new();
        for number in &numbers {
            hash.update(&number.to_le_bytes());
        }
        let digest = format!("{:016x}", hash.digest());
        Self { numbers, digest }
    }

    /// Returns the value for [`Conversion::united`].
    pub fn digest(&self) -> &str {
        &self.digest
    }

    /// Returns true if they need every column and type of `schema`, which a conversion has written.
    pub(super) fn require(&self, schema: u64, conversion: &Conversion) -> bool {
        self.numbers.contains(&schema) || conversion.united.as_ref() == Some(&self.digest)
    }
}
