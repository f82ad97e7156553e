//! The file `revoked`: the leader's last list of revoked identities, as a message in base64.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use prost::Message;
use vivat_proto::v1;

use super::{DirError, WorkerDir, checked, writer_of_notes};

pub(super) const FILE: &str = "revoked";

impl WorkerDir {
    /// Returns the saved list, if there is one.
    pub(crate) fn revocations(&self) -> Result<Option<v1::ShutOut>, DirError> {
        let path = self.root.join(FILE);
        let Some(text) = checked::read(&path).map_err(DirError::read(&path))? else {
            return Ok(None);
        };
        STANDARD
            .decode(text)
            .ok()
            .and_then(|bytes| v1::ShutOut::decode(&bytes[..]).ok())
            .map(Some)
            .ok_or(DirError::Damaged { path })
    }

    /// Saves the list, and returns it. It is asked for under a lock, so that of two calls the later
    /// list stays.
    pub(crate) fn save_revocations(
        &self,
        current: impl FnOnce() -> v1::ShutOut,
    ) -> Result<v1::ShutOut, DirError> {
        let _saving = self.revocations.lock();
        let path = self.root.join(FILE);
        let write = writer_of_notes(self.is_temporary(&path));
        let list = current();
        write(&path, &STANDARD.encode(list.encode_to_vec()))
            .map_err(DirError::io("write", &path))?;
        Ok(list)
    }
}
