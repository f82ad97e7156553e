//! How this process proves who it is: identities, and joining a cluster to get one.

pub mod identity;
pub mod joining;
