//! Stores the names of inputs as a dataset if they do not fit into a job's specification.

use bytes::Bytes;
use vivat_client::LeaderClient;
use vivat_client::data::{BlockBytes, BlockSender, OpenOptions, Sealed, Workers};
use vivat_shared::dataset::{
    BLOCK_BYTES_DEFAULT, DatasetFile, DatasetSpec, REPLICAS_DEFAULT, Shape,
};
use vivat_shared::input_list::{apart, encode};
use vivat_shared::job::{InputFormat, JobSpec};
use vivat_view::failure::Failure;

use crate::datasets::uploads::Uploads;

/// Bytes that are sent as one block.
const BLOCK_BYTES: usize = 8 * 1024 * 1024;

/// The prefix of such a dataset's name. 16 digits follow.
pub const PREFIX: &str = "names-of-inputs-";

/// Stores the names, and returns the specification without them. The same key and names give the
/// same dataset, and so the same job.
///
/// # Errors
///
/// If there is no leader, or no worker takes them.
pub async fn store(
    client: &LeaderClient,
    uploads: &mut Uploads,
    key: &str,
    spec: &JobSpec,
) -> Result<JobSpec, Failure> {
    let list = encode(&spec.inputs);
    let list = list.map_err(|error| Failure::failed(format!("names of inputs: {error}")))?;
    let (of_key, of_list) = (crc32c::crc32c(key.as_bytes()), crc32c::crc32c(&list));
    let dataset = format!("{PREFIX}{of_key:08x}{of_list:08x}");
    put(client, uploads, &dataset, list.into()).await?;
    Ok(apart(spec, &dataset))
}

async fn put(
    client: &LeaderClient,
    uploads: &mut Uploads,
    name: &str,
    list: Bytes,
) -> Result<(), Failure> {
    let spec = DatasetSpec {
        name: name.to_owned(),
        // The list is read as a whole, so it may be cut anywhere.
        format: InputFormat::Fixed(1),
        shape: Shape::File,
        replicas: REPLICAS_DEFAULT,
    };
    let workers = Workers::of(client).await?;
    let opened = OpenOptions::default()
        .bytes(list.len() as u64)
        .upload(true)
        .open(client, name, &spec)
        .await?;
    uploads.add(client, name, opened).await?;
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
