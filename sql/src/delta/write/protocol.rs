//! Decides whether Vivat can do all that a table's protocol asks of a writer.
//!
//! The kernel refuses each table that *may* have constraints or identity columns, which is every
//! one of the writer versions 3 to 6. Vivat refuses only those that have one.

use delta_kernel::table_features::{ColumnMappingMode, Operation, TableFeature};
use delta_kernel::{KernelError, KernelResult, Snapshot, SnapshotRef};
use serde_json::{Value, json};
use vivat_shared::shown::shown;

use crate::delta::errors::kernel_error;
use crate::delta::properties::reconfigure;

/// From these versions on, a protocol lists its features.
const LISTING_READER_VERSION: i32 = 3;
const LISTING_WRITER_VERSION: i32 = 7;
/// Earlier versions imply some of these.
const LEGACY_FEATURES: [TableFeature; 7] = [
    TableFeature::AppendOnly,
    TableFeature::Invariants,
    TableFeature::CheckConstraints,
    TableFeature::ChangeDataFeed,
    TableFeature::GeneratedColumns,
    TableFeature::ColumnMapping,
    TableFeature::IdentityColumns,
];
/// These let a table state rules for its rows. Without such a rule, they ask nothing of a writer.
const RULE_FEATURES: [TableFeature; 4] = [
    TableFeature::Invariants,
    TableFeature::CheckConstraints,
    TableFeature::GeneratedColumns,
    TableFeature::IdentityColumns,
];
/// How the keys of those rules begin in the metadata of a column, and what a refusal calls them.
const COLUMN_RULES: [(&str, &str); 3] = [
    ("delta.invariants", "invariants on the column"),
    ("delta.generationExpression", "the generated column"),
    ("delta.identity.", "the identity column"),
];
/// Vivat can write and vacuum tables with these features, beside the legacy ones. The kernel
/// accepts more, and each of its releases adds some. With those, a catalogue or another format may
/// name files that the log does not, or the log must not be cleaned.
const KNOWN_FEATURES: [TableFeature; 16] = [
    TableFeature::AllowColumnDefaults,
    TableFeature::ClusteredTable,
    TableFeature::DeletionVectors,
    TableFeature::DomainMetadata,
    TableFeature::InCommitTimestamp,
    TableFeature::MaterializePartitionColumns,
    TableFeature::RowTracking,
    TableFeature::TimestampWithoutTimezone,
    TableFeature::TypeWidening,
    TableFeature::TypeWideningPreview,
    TableFeature::V2Checkpoint,
    TableFeature::VacuumProtocolCheck,
    TableFeature::VariantShredding,
    TableFeature::VariantShreddingPreview,
    TableFeature::VariantType,
    TableFeature::VariantTypePreview,
];

/// Returns a feature that keeps Vivat from changing or deleting any file of a table.
pub(super) fn unknown_feature(snapshot: &Snapshot) -> Option<&TableFeature> {
    let features = snapshot
        .table_configuration()
        .protocol()
        .writer_features()?;
    features
        .iter()
        .find(|feature| !LEGACY_FEATURES.contains(feature) && !KNOWN_FEATURES.contains(feature))
}

/// Returns why no job can write a table.
pub(super) fn obstacle(snapshot: &Snapshot) -> Option<String> {
    if let Some(what) = unwritten_part(snapshot) {
        return Some(format!("Vivat cannot write a Delta table with {what}"));
    }
    let error = without_rules(snapshot).err()?;
    let version = snapshot
        .table_configuration()
        .protocol()
        .min_writer_version();
    Some(format!(
        "Vivat cannot write this Delta table of writer version {version}: {error}"
    ))
}

fn unwritten_part(snapshot: &Snapshot) -> Option<String> {
    let table = snapshot.table_configuration();
    if table.column_mapping_mode() != ColumnMappingMode::None {
        return Some(format!("the feature {}", TableFeature::ColumnMapping));
    }
    if let Some(feature) = unknown_feature(snapshot) {
        return Some(format!("the feature {feature}"));
    }
    // Our data files lack the columns of their partitions.
    let materialized = TableFeature::MaterializePartitionColumns;
    if table.is_feature_supported(&materialized) {
        return Some(format!("the feature {materialized}"));
    }
    let keys = table.metadata().configuration().keys();
    if let Some(key) = keys.filter(|key| is_constraint(key)).min() {
        return Some(format!(
            "the constraint `{}` (checkConstraints)",
            shown(key)
        ));
    }
    column_rule(&json!(*snapshot.schema()))
}

fn is_constraint(property: &str) -> bool {
    property.to_lowercase().starts_with("delta.constraints.")
}

/// Names a rule on a field of this type, at any depth.
fn column_rule(data_type: &Value) -> Option<String> {
    for field in data_type["fields"].as_array().into_iter().flatten() {
        for (key, _) in field["metadata"].as_object().into_iter().flatten() {
            if let Some((_, rule)) = COLUMN_RULES
                .iter()
                .find(|(start, _)| key.starts_with(start))
            {
                return Some(format!(
                    "{rule} `{}`",
                    shown(field["name"].as_str().unwrap_or_default())
                ));
            }
        }
        if let Some(rule) = column_rule(&field["type"]) {
            return Some(rule);
        }
    }
    ["elementType", "keyType", "valueType"]
        .iter()
        .find_map(|inner| column_rule(data_type.get(inner)?))
}

/// Hides the rules for rows from the kernel, so that it agrees to encode a checkpoint. That still
/// gets the protocol and the metadata of the log. Returns an error if another feature is in the
/// way.
pub(super) fn without_rules(snapshot: &Snapshot) -> KernelResult<SnapshotRef> {
    let table = snapshot.table_configuration();
    if table.protocol().min_writer_version() > LISTING_WRITER_VERSION {
        table
            .ensure_operation_supported(Operation::Write)
            .map_err(kernel_error)?;
    }
    let mut features = Features::from_snapshot(snapshot);
    features
        .writers
        .retain(|feature| !RULE_FEATURES.contains(feature));
    let mut metadata = json!(table.metadata());
    if let Some(properties) = metadata["configuration"].as_object_mut() {
        properties.retain(|key, _| !is_constraint(key));
    }

    let plain = reconfigure(
        snapshot,
        serde_json::from_value(metadata).map_err(KernelError::MalformedJson)?,
        serde_json::from_value(features.to_protocol()).map_err(KernelError::MalformedJson)?,
    )?;
    plain
        .table_configuration()
        .ensure_operation_supported(Operation::Write)
        .map_err(kernel_error)?;
    Ok(plain)
}

/// The features of a protocol, with those that its versions only imply.
#[derive(Default)]
pub(super) struct Features {
    pub(super) readers: Vec<TableFeature>,
    writers: Vec<TableFeature>,
}

impl Features {
    pub(super) fn from_snapshot(snapshot: &Snapshot) -> Self {
        let table = snapshot.table_configuration();
        let mut readers = table
            .protocol()
            .reader_features()
            .unwrap_or_default()
            .to_vec();
        let mut writers = table
            .protocol()
            .writer_features()
            .unwrap_or_default()
            .to_vec();
        for feature in LEGACY_FEATURES {
            if table.is_feature_supported(&feature) && !writers.contains(&feature) {
                writers.push(feature);
            }
        }
        let mapping = TableFeature::ColumnMapping;
        if writers.contains(&mapping) && !readers.contains(&mapping) {
            readers.push(mapping);
        }
        Self { readers, writers }
    }

    /// Adds the feature that allows times without a zone.
    pub(super) fn with_local_times(mut self) -> Self {
        self.readers.push(TableFeature::TimestampWithoutTimezone);
        self.writers.push(TableFeature::TimestampWithoutTimezone);
        self
    }

    pub(super) fn to_protocol(&self) -> Value {
        json!({
            "minReaderVersion": LISTING_READER_VERSION,
            "minWriterVersion": LISTING_WRITER_VERSION,
            "readerFeatures": self.readers,
            "writerFeatures": self.writers,
        })
    }
}
