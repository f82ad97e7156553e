//! The master process: Raft, storage, leadership and services.

pub mod calendar;
pub mod config;
pub mod disk;
pub(crate) mod grpc;
pub(crate) mod http;
pub mod identity;
pub mod leader;
pub(crate) mod metrics;
pub mod process;
pub mod raft;
pub mod storage;

pub use raft::bootstrap;
pub use vivat_core::Level;
