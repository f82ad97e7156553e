//! Opens a dataset for writing, and tells the leader what is known about it.

use vivat_proto::convert::dataset::open_to_wire;
use vivat_proto::v1;
use vivat_shared::dataset::DatasetSpec;
use vivat_shared::ids::DatasetId;

use super::directory::Opened;
use crate::error::ClientError;
use crate::leader::LeaderClient;
use crate::services::Data;

/// How to open a dataset. The default does what [`LeaderClient::open_dataset`] does.
#[derive(Debug, Clone, Copy, Default)]
pub struct OpenOptions {
    overwrite: bool,
    bytes: u64,
    is_upload: bool,
}

impl OpenOptions {
    /// Sets whether another dataset may have the name.
    #[must_use]
    pub fn overwrite(self, overwrite: bool) -> Self {
        Self { overwrite, ..self }
    }

    /// Sets the size that it will have at least. The leader then refuses it at once if it exceeds
    /// its owner's limit.
    #[must_use]
    pub fn bytes(self, bytes: u64) -> Self {
        Self { bytes, ..self }
    }

    /// Sets whether the caller will pass it to [`LeaderClient::mark_upload`].
    #[must_use]
    pub fn upload(self, is_upload: bool) -> Self {
        Self { is_upload, ..self }
    }

    /// Begins the dataset.
    ///
    /// # Errors
    ///
    /// Those of [`LeaderClient::open_dataset`]. `NotAllowed` beyond the owner's limit, or if the
    /// caller may not replace the dataset of that name.
    pub async fn open(
        self,
        client: &LeaderClient,
        key: &str,
        spec: &DatasetSpec,
    ) -> Result<Opened, ClientError> {
        let request = v1::OpenDatasetRequest {
            overwrite: self.overwrite,
            bytes: self.bytes,
            is_upload: self.is_upload,
            ..open_to_wire(key.to_owned(), spec.clone())
        };
        let answer = client.ask(Data::open_dataset, request).await?;
        Ok(Opened {
            dataset: DatasetId(answer.dataset),
            idle_ms: answer.idle_ms,
            is_sealed: answer.sealed,
            blocks: answer.blocks,
        })
    }
}
