//! Generated messages and services, and their conversion to domain types.

pub mod convert;
pub mod error;
pub mod rules;

/// Messages between clients, workers and masters, and among workers.
#[expect(
    unused_qualifications,
    clippy::allow_attributes,
    clippy::allow_attributes_without_reason,
    clippy::too_many_lines,
    reason = "generated"
)]
pub mod v1 {
    tonic::include_proto!("vivat.v1");
}

/// Messages among masters.
pub mod raft {
    /// Version 1.
    #[expect(
        unused_qualifications,
        clippy::allow_attributes,
        clippy::allow_attributes_without_reason,
        clippy::too_many_lines,
        reason = "generated"
    )]
    pub mod v1 {
        tonic::include_proto!("vivat.raft.v1");
    }
}

/// Every message and service, with their imports, for gRPC reflection.
pub const FILE_DESCRIPTOR_SET: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));
