//! Why a worker cannot start.

use std::net::SocketAddr;
use std::path::PathBuf;

use vivat_store::StoreError;

use crate::dir::DirError;

/// Why a worker cannot start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The worker's directory cannot be used, or another process uses it.
    #[error(transparent)]
    Dir(DirError),
    /// The store of blocks in the worker's directory cannot be used.
    #[error("cannot open the blocks of datasets in {}", path.display())]
    Blocks {
        /// Its directory.
        path: PathBuf,
        /// Why.
        #[source]
        source: StoreError,
    },
    /// The address is taken, or does not belong to this machine.
    #[error("cannot listen on {address}")]
    Listen {
        /// The address.
        address: SocketAddr,
        /// Why.
        #[source]
        source: std::io::Error,
    },
    /// Without an identity, everybody who can connect may call everything. So other machines must
    /// not be able to connect.
    #[error("{address} can be reached from other machines, and this worker has no identity")]
    Exposed {
        /// The address.
        address: SocketAddr,
    },
    /// A bound socket cannot be used.
    #[error("cannot use the bound socket")]
    Socket(#[source] std::io::Error),
    /// A setting is out of its bounds.
    #[error("{setting}: {problem}")]
    Setting {
        /// Its name.
        setting: &'static str,
        /// The allowed values.
        problem: String,
    },
    /// A thread for a slot or for the background check of blocks cannot be started.
    #[error("cannot start a thread")]
    Thread(#[source] std::io::Error),
}

impl StartError {
    /// Returns true if another worker uses the directory.
    #[must_use]
    pub fn is_dir_in_use(&self) -> bool {
        matches!(self, Self::Dir(DirError::InUse { .. }))
    }

    /// Returns true if another process uses the port.
    #[must_use]
    pub fn is_port_taken(&self) -> bool {
        matches!(self, Self::Listen { source, .. }
            if source.kind() == std::io::ErrorKind::AddrInUse)
    }
}
