//! Why a master did not start, or must exit. The command line maps these to exit codes; see
//! [`crate::process`].

use std::io;
use std::path::PathBuf;

use crate::config::ConfigError;
use crate::raft::{self, FatalReason};

/// Why a master did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The settings contradict one another.
    #[error("settings of the master are wrong")]
    Config(#[source] ConfigError),
    /// Another process listens on this address.
    #[error("{address} is in use by another process")]
    PortInUse {
        /// The address as configured.
        address: String,
    },
    /// The operating system refuses to listen on this address.
    #[error("cannot listen on {address}")]
    Listen {
        /// The address as configured.
        address: String,
        /// The error of the operating system.
        #[source]
        source: io::Error,
    },
    /// Without an authority, anyone who can connect has full access, so only this machine may
    /// connect.
    #[error("{address} can be reached from other machines, and this master has no authority")]
    Exposed {
        /// The address that the master tried to listen on.
        address: String,
    },
    /// The master could not create its own certificate.
    #[error("cannot create this master's certificate")]
    Identity(#[source] vivat_identity::IdentityError),
    /// Another process uses the directory.
    #[error("{dir} is in use by another process")]
    DirInUse {
        /// The directory.
        dir: PathBuf,
    },
    /// The disk is empty, damaged or an old copy, while the peers have a cluster. The message says
    /// what to type next.
    #[error(transparent)]
    DiskLost(raft::StartError),
    /// Raft did not start.
    #[error("the master did not start")]
    Raft(#[source] raft::StartError),
}

impl From<raft::StartError> for StartError {
    fn from(error: raft::StartError) -> Self {
        match error {
            raft::StartError::DirInUse { dir } => Self::DirInUse { dir },
            lost @ (raft::StartError::DiskLost { .. }
            | raft::StartError::DiskDamaged { .. }
            | raft::StartError::DiskOld { .. }) => Self::DiskLost(lost),
            other @ (raft::StartError::Config(_)
            | raft::StartError::OtherSeat { .. }
            | raft::StartError::WrongPeer { .. }
            | raft::StartError::Io { .. }
            | raft::StartError::Storage(_)
            | raft::StartError::Raft { .. }) => Self::Raft(other),
        }
    }
}

/// Why a running master must exit.
#[derive(Debug, thiserror::Error)]
pub enum Fatal {
    /// Raft has stopped.
    #[error("this master's Raft has stopped")]
    Raft(#[source] FatalReason),
    /// The services stopped unexpectedly.
    #[error("this master's services have stopped")]
    Services,
    /// A loop that leadership needs stopped unexpectedly. This master could still be elected, but
    /// would do nothing.
    #[error("a part of this master's leadership has stopped")]
    Leadership,
}
