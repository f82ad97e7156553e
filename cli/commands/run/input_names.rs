//! Stores the names of inputs as a dataset if they do not fit into a job's specification.
//!
//! A command that waits for its job removes the dataset at the end. Otherwise it stays for some
//! days, because a retry of the job needs it. The next command that stores names then removes it.

use bytes::Bytes;
use vivat_client::LeaderClient;
use vivat_client::data::{BlockBytes, BlockSender, DatasetView, Sealed, Workers};
use vivat_shared::dataset::{
    BLOCK_BYTES_DEFAULT, DatasetFile, DatasetSpec, REPLICAS_DEFAULT, Shape,
};
use vivat_shared::input_list::{apart, encode};
use vivat_shared::job::{InputFormat, JobSpec};
use vivat_view::failure::Failure;

/// Bytes that are sent as one block.
const BLOCK_BYTES: usize = 8 * 1024 * 1024;

/// The prefix of such a dataset's name. 16 digits follow.
const PREFIX: &str = "names-of-inputs-";
/// How long names are kept for a retry.
const KEPT_MS: u64 = 3 * 24 * 60 * 60 * 1_000;

/// Stored names, and the specification without them.
#[derive(Debug)]
pub struct Names {
    /// The dataset that has the names.
    pub dataset: String,
    /// The specification without the names.
    pub spec: JobSpec,
}

impl Names {
    /// Stores the names. The same key and names give the same dataset, and so the same job.
    ///
    /// # Errors
    ///
    /// If there is no leader, or no worker takes them.
    pub async fn put(client: &LeaderClient, key: &str, spec: &JobSpec) -> Result<Self, Failure> {
        let list = encode(&spec.inputs);
        let list = list.map_err(|error| Failure::failed(format!("names of inputs: {error}")))?;
        let (of_key, of_list) = (crc32c::crc32c(key.as_bytes()), crc32c::crc32c(&list));
        let dataset = format!("{PREFIX}{of_key:08x}{of_list:08x}");
        put(client, &dataset, list.into()).await?;
        Ok(Self {
            spec: apart(spec, &dataset),
            dataset,
        })
    }
}

/// Removes names that are too old for a retry. Names that a job still reads cannot be removed.
/// Other failures are left to the next call.
pub async fn remove_old(client: &LeaderClient) {
    let all = client.list_datasets().await.unwrap_or_default();
    let old: Vec<&str> = old(&all).collect();
    for name in old {
        if let Err(error) = client.remove_dataset(name).await {
            tracing::debug!(dataset = name, error = %error, "old names of inputs stay");
        }
    }
}

/// Returns the expired datasets of input names. The newest one's creation time stands in for the
/// cluster's current time.
fn old(all: &[DatasetView]) -> impl Iterator<Item = &str> {
    let is_list = |view: &&DatasetView| {
        let digits = view.name.strip_prefix(PREFIX).unwrap_or_default();
        let is_ours = digits.len() == 16 && digits.bytes().all(|it| it.is_ascii_hexdigit());
        is_ours && view.format == InputFormat::Fixed(1)
    };
    let lists = all.iter().filter(is_list);
    let newest = lists.clone().map(|view| view.created_at_ms).max();
    let kept_from = newest.unwrap_or(0).saturating_sub(KEPT_MS);
    lists
        .filter(move |view| view.created_at_ms < kept_from)
        .map(|view| view.name.as_str())
}

async fn put(client: &LeaderClient, name: &str, list: Bytes) -> Result<(), Failure> {
    let spec = DatasetSpec {
        name: name.to_owned(),
        // The list is read as a whole, so it may be cut anywhere.
        format: InputFormat::Fixed(1),
        shape: Shape::File,
        replicas: REPLICAS_DEFAULT,
    };
    let workers = Workers::of(client).await?;
    let opened = client.open_dataset(name, &spec).await?;
    if opened.is_sealed {
        return Ok(());
    }
    let (bytes, crc32c) = (list.len() as u64, crc32c::crc32c(&list));
    let mut sender = BlockSender::start(
        client,
        &workers,
        opened,
        REPLICAS_DEFAULT,
        BLOCK_BYTES_DEFAULT,
    );
    let mut rest = list;
    while !rest.is_empty() {
        let piece = rest.split_to(rest.len().min(BLOCK_BYTES));
        sender.send(BlockBytes::new(vec![piece])).await?;
    }
    let sent = sender.finish().await?;
    let sealed = Sealed {
        blocks: sent.blocks,
        list_blocks: 0,
        files: vec![DatasetFile {
            name: name.to_owned(),
            bytes,
            crc32c,
        }],
        file_count: 1,
        bytes,
    };
    client.seal_dataset(opened.dataset, &sealed).await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use vivat_shared::ids::DatasetId;

    use super::*;

    #[test]
    fn only_names_of_inputs_are_removed_and_only_old_ones() {
        let view = |name: &str, format, days: u64| DatasetView {
            id: DatasetId(1),
            name: name.to_owned(),
            format,
            shape: Shape::File,
            replicas: 2,
            sealed: true,
            bytes: 1,
            files: 1,
            blocks: 1,
            list_blocks: 0,
            created_at_ms: days * 24 * 60 * 60 * 1_000,
            job: None,
            short_blocks: 0,
            lost_blocks: 0,
            owner: None,
            shared_with: None,
            copying: Vec::new(),
            missing_copies: 0,
            missing_bytes: 0,
        };
        let list = InputFormat::Fixed(1);
        let all = [
            view("names-of-inputs-0123456789abcdef", list, 1),
            view("names-of-inputs-0123456789abcde0", list, 8),
            view("names-of-inputs-0123456789abcde1", list, 10),
            view("names-of-inputs-0123456789abcde2", InputFormat::Text, 1),
            view("names-of-inputs-2026", list, 1),
            view("names", list, 1),
        ];
        let found: Vec<&str> = old(&all).collect();
        assert_eq!(found, ["names-of-inputs-0123456789abcdef"]);
        assert_eq!(old(&all[3..]).count(), 0);
    }
}
