//! Raft: the replicated log, and the state that results from it.
//!
//! [`Node`] owns everything that runs. It has a tokio runtime of its own, so that nothing else in
//! the process can disturb openraft, its transport and its server. The rest of the process uses a
//! [`Handle`]. openraft is not named outside this folder.
//!
//! A replica stops at the first failure. [`Handle::fatal`] reports a storage error, a stopped core,
//! or a state that differs from two other replicas'. The process watches it and exits. After a
//! restart it recovers from its disk or from its peers.

mod age;
pub mod api;
pub mod backup;
pub mod bootstrap;
mod codec;
mod duties;
mod early;
mod following;
mod formats;
mod handle;
mod latency;
mod leaderless;
mod log;
mod machine;
mod membership;
mod network;
mod node;
mod padding;
mod peers;
mod replay;
mod server;
mod settings;
#[cfg(test)]
mod suite;
mod types;
mod wire;

pub use api::{
    AppliedEvents, AppliedMembership, Committed, FatalReason, Follows, Formation, Leadership,
    Member, MembershipError, PeerDescription, PeerRaft, ProposeError, RaftStatus, Role, StartError,
    Straggler, StragglerReason, TransferError,
};
pub use formats::Format;
pub use handle::Handle;
pub use latency::MaxLatencies;
pub use node::{Node, NodeConfig};
pub use settings::{ConfigError, RaftLimits, Timing, validate};
