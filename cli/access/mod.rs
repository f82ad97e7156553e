//! How this process finds its cluster and proves who it is: masters, identities, and joining.

pub mod connection;
pub mod identity;
pub mod joining;
pub mod level;
pub mod masters;
