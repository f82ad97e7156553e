//! The identity of a master: a file on its disk, written when the cluster forms.
//!
//! The seat comes from the configuration. The node id is created once for a disk, and never used
//! again after that disk is lost. The file is plain text, so that an operator can read it, and ends
//! with a checksum. It is replaced atomically and durably.
//!
//! The file is read before anything else on the disk. So it also holds the cluster's level, and the
//! first version of vivat that can read that level: an older program stops there and changes
//! nothing.
//!
//! | Format | Since | What changed |
//! |---|---|---|
//! | 1 | 0.1.0 | the first; written while the cluster is at level 0 |
//! | 2 | 0.2.0 | `level` and `needs` |

use std::path::{Path, PathBuf};
use std::str::FromStr;

use vivat_core::Level;
use vivat_shared::ids::{ClusterId, NodeId, Seat};

use crate::storage::{StorageError, durable_file};

const FILE: &str = "identity";
const TITLE: &str = "vivat-identity";
const FORMAT: u32 = 2;

/// How far a master has come in joining its cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// The founder has created the cluster's ids, and is telling its peers.
    Forming,
    /// The founder has told all peers their identities, and may initialize Raft.
    Formed,
    /// This master is a peer, and the founder has told it its identity.
    Adopted,
    /// Raft has been initialized. From now on an empty log means that the disk was lost.
    Member,
}

impl Stage {
    const ALL: [Self; 4] = [Self::Forming, Self::Formed, Self::Adopted, Self::Member];

    fn word(self) -> &'static str {
        match self {
            Self::Forming => "forming",
            Self::Formed => "formed",
            Self::Adopted => "adopted",
            Self::Member => "member",
        }
    }
}

/// The identity of a master. See the module.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Identity {
    /// The cluster.
    pub cluster_id: ClusterId,
    /// The node id of the Raft member.
    pub node_id: NodeId,
    /// The seat for which the node id was created.
    pub seat: Seat,
    /// How far the master has come in joining.
    pub stage: Stage,
    /// The cluster's level when this master last saw it.
    pub level: Level,
}

impl Identity {
    /// Reads the identity of a directory. Returns `None` if there is none.
    ///
    /// # Errors
    ///
    /// Returns [`StorageError::Damaged`] if the file is damaged.
    pub fn load(directory: &Path) -> Result<Option<Self>, StorageError> {
        let path = path(directory);
        let Some(bytes) = durable_file::read(&path)? else {
            return Ok(None);
        };
        parse(&path, &bytes).map(Some)
    }

    /// Saves the identity durably. Blocks.
    ///
    /// # Errors
    ///
    /// Returns an error if the file cannot be written.
    pub fn save(&self, directory: &Path) -> Result<(), StorageError> {
        let body = self.body();
        let checksum = format!("checksum {:08x}\n", crc32c::crc32c(body.as_bytes()));
        let parts = [body.as_bytes(), checksum.as_bytes()];
        durable_file::replace(&path(directory), &parts, "identity")
    }

    fn body(&self) -> String {
        let (format, level) = match self.level {
            Level(0) => (1, String::new()),
            level => (
                FORMAT,
                format!("level {}\nneeds {}\n", level.0, level.needs()),
            ),
        };
        format!(
            "{TITLE} {format}\ncluster {}\nnode {}\nseat {}\nstage {}\n{level}",
            self.cluster_id,
            self.node_id.0,
            self.seat.0,
            self.stage.word()
        )
    }
}

fn path(directory: &Path) -> PathBuf {
    directory.join(FILE)
}

fn parse(path: &Path, bytes: &[u8]) -> Result<Identity, StorageError> {
    let damaged = |problem: &str| StorageError::Damaged {
        what: "identity",
        path: path.to_owned(),
        problem: problem.to_owned(),
    };
    let text = std::str::from_utf8(bytes).map_err(|_| damaged("it is not text"))?;
    let format: u32 = field(text, TITLE).ok_or_else(|| damaged("it has no format version"))?;
    let level = Level(field(text, "level").unwrap_or(0));
    if format > FORMAT || level > Level::NEWEST {
        return Err(StorageError::Newer {
            path: path.to_owned(),
            needs: field(text, "needs").unwrap_or_default(),
        });
    }
    let read = || {
        let stage = field::<String>(text, "stage")?;
        Some(Identity {
            cluster_id: field(text, "cluster")?,
            node_id: NodeId(field(text, "node")?),
            seat: Seat(field(text, "seat")?),
            stage: Stage::ALL.into_iter().find(|known| known.word() == stage)?,
            level,
        })
    };
    let identity = read().ok_or_else(|| damaged("a line is missing or wrong"))?;
    let checksum = format!(
        "checksum {:08x}\n",
        crc32c::crc32c(identity.body().as_bytes())
    );
    if !text.ends_with(&checksum) || text.len() != identity.body().len() + checksum.len() {
        return Err(damaged("its checksum differs"));
    }
    Ok(identity)
}

fn field<T: FromStr>(text: &str, name: &str) -> Option<T> {
    text.lines()
        .filter_map(|line| line.split_once(' '))
        .find(|(key, _)| *key == name)
        .and_then(|(_, value)| value.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity() -> Identity {
        Identity {
            cluster_id: ClusterId(0xabc),
            node_id: NodeId(2),
            seat: Seat(1),
            stage: Stage::Adopted,
            level: Level(0),
        }
    }

    #[test]
    fn identity_reads_back_as_saved() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(Identity::load(dir.path()).unwrap(), None);
        identity().save(dir.path()).unwrap();
        assert_eq!(Identity::load(dir.path()).unwrap(), Some(identity()));
    }

    #[test]
    fn edited_identity_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        identity().save(dir.path()).unwrap();
        let path = dir.path().join(FILE);
        let text = std::fs::read_to_string(&path).unwrap();
        std::fs::write(&path, text.replace("node 2", "node 3")).unwrap();
        assert!(Identity::load(dir.path()).is_err_and(|error| error.is_damage()));
    }

    #[test]
    fn first_version_of_the_file_stays_readable() {
        let bytes = b"vivat-identity 1\ncluster 00000000000000000000000000000abc\n\
            node 2\nseat 1\nstage adopted\nchecksum d957266c\n";
        assert_eq!(parse(Path::new("identity"), bytes).unwrap(), identity());
        assert!(bytes.starts_with(identity().body().as_bytes()));
    }

    #[test]
    fn identity_of_a_later_level_is_refused_with_the_version_that_reads_it() {
        let raised = Identity {
            level: Level(1),
            ..identity()
        };
        let dir = tempfile::tempdir().unwrap();
        raised.save(dir.path()).unwrap();
        assert_eq!(Identity::load(dir.path()).unwrap(), Some(raised));
        let path = dir.path().join(FILE);
        let text = std::fs::read_to_string(&path).unwrap();
        assert!(
            text.starts_with("vivat-identity 2\n"),
            "0.1.0 must refuse it: {text}"
        );
        let later = text.replace("level 1", "level 9").replace("0.2.0", "9.8.7");
        std::fs::write(&path, later).unwrap();
        let refused = Identity::load(dir.path()).unwrap_err();
        assert!(!refused.is_damage());
        assert!(refused.to_string().contains("vivat 9.8.7"), "{refused}");
    }
}
