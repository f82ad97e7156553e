//! The datasets that a command stores only for its job.
//!
//! They are marked as uploads before they are sealed. From then on the masters remove them: with
//! the job, or a minute after this command is killed without having submitted one.

use std::time::Duration;

use tokio::task::JoinSet;
use vivat_client::data::Opened;
use vivat_client::{ClientError, LeaderClient};
use vivat_view::failure::{Failure, exit};

/// What the names of uploaded files begin with.
pub const PREFIX: &str = "upload-";
/// An upload is renewed this often within the time after which the leader would remove it.
const RENEWALS: u32 = 3;
const RENEWAL_PAUSE_MIN: Duration = Duration::from_secs(1);

/// The uploads of one job.
#[derive(Debug)]
pub struct Uploads {
    /// The number in their names.
    id: u64,
    has_key: bool,
    uploads: Vec<Upload>,
    renewals: JoinSet<()>,
}

#[derive(Debug)]
struct Upload {
    name: String,
    /// False if the masters are too old to know uploads.
    is_marked: bool,
}

impl Uploads {
    /// Begins the uploads of a job. The same `--key` gives them the same names, and so makes the
    /// same job.
    pub fn new(key: Option<&str>) -> Self {
        Self {
            id: key.map_or_else(rand::random, sum),
            has_key: key.is_some(),
            uploads: Vec::new(),
            renewals: JoinSet::new(),
        }
    }

    /// Returns a free name for the next one.
    ///
    /// # Errors
    ///
    /// Those of [`remove`].
    pub async fn next_name(&self, client: &LeaderClient) -> Result<String, Failure> {
        let name = format!("{PREFIX}{:016x}-{}", self.id, self.uploads.len());
        // An earlier command with this key may have left it. Its job keeps the data.
        if self.has_key {
            remove(client, &name).await?;
        }
        Ok(name)
    }

    /// Marks a dataset that was just opened, and keeps it until [`Self::release`].
    ///
    /// # Errors
    ///
    /// If there is no leader.
    pub async fn add(
        &mut self,
        client: &LeaderClient,
        name: &str,
        opened: Opened,
    ) -> Result<(), ClientError> {
        let is_marked = client.mark_upload(opened.dataset).await?;
        if is_marked {
            self.renewals.spawn(renew(client.clone(), opened));
        }
        let name = name.to_owned();
        self.uploads.push(Upload { name, is_marked });
        Ok(())
    }

    /// Exempts those whose names begin like this from [`Self::release`].
    pub fn keep(&mut self, prefix: &str) {
        self.uploads
            .retain(|upload| !upload.name.starts_with(prefix));
    }

    /// Leaves the uploads to their job, or removes them if none was submitted.
    pub async fn release(self, client: &LeaderClient, is_submitted: bool) {
        drop(self.renewals);
        for Upload { name, is_marked } in self.uploads {
            // If the key was that of an earlier job, the masters remove the upload by themselves.
            // With a key, the name may be that of another command's upload by now.
            if is_marked && (is_submitted || self.has_key) {
                continue;
            }
            if let Err(failure) = remove(client, &name).await {
                tracing::warn!(
                    dataset = name,
                    error = failure.message,
                    "an upload was not removed"
                );
                return;
            }
        }
    }
}

fn sum(key: &str) -> u64 {
    let (forth, back) = (key.as_bytes(), key.bytes().rev().collect::<Vec<_>>());
    u64::from(crc32c::crc32c(forth)) << 32 | u64::from(crc32c::crc32c(&back))
}

async fn renew(client: LeaderClient, opened: Opened) {
    let pause = RENEWAL_PAUSE_MIN.max(Duration::from_millis(opened.idle_ms) / RENEWALS);
    loop {
        tokio::time::sleep(pause).await;
        if let Err(error) = client.mark_upload(opened.dataset).await {
            tracing::debug!(dataset = %opened.dataset, error = %error, "upload not renewed");
        }
    }
}

/// Removes a dataset as soon as no job reads it. It need not exist.
///
/// # Errors
///
/// If there is no leader, or the dataset is somebody else's.
pub async fn remove(client: &LeaderClient, name: &str) -> Result<(), Failure> {
    match client
        .remove_dataset_when_unread(name)
        .await
        .map_err(Failure::from)
    {
        Err(failure) if failure.exit == exit::NOT_FOUND => Ok(()),
        removed => removed,
    }
}
