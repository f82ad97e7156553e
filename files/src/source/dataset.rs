//! Opens the files of a dataset on a client. Only the blocks that are read are fetched.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use vivat_client::LeaderClient;
use vivat_client::data::{BlockFetch, BlockView, DataError, DatasetView, Workers};
use vivat_engine::{InputError, InputOpener, InputReader};
use vivat_shared::attempt::{InputFile, InputOrigin};
use vivat_shared::shown::with_sources;

/// Its readers block, so they need a thread outside the runtime.
#[derive(Debug)]
pub(super) struct DatasetOpener(Arc<Blocks>);

#[derive(Debug)]
struct Blocks {
    client: LeaderClient,
    workers: Workers,
    name: String,
    /// Each with its offset in the dataset.
    located: Vec<(u64, BlockView)>,
    runtime: Handle,
    last: Mutex<Option<OpenBlock>>,
}

/// A block, as far as it was fetched.
#[derive(Debug)]
struct OpenBlock {
    position: usize,
    fetch: BlockFetch,
    bytes: Vec<u8>,
}

impl DatasetOpener {
    pub(super) async fn new(client: &LeaderClient, view: &DatasetView) -> Result<Self, DataError> {
        let (mut located, mut start) = (Vec::new(), 0);
        for block in client.list_all_blocks(view.id).await? {
            let bytes = block.summary.bytes;
            located.push((start, block));
            start += bytes;
        }
        Ok(Self(Arc::new(Blocks {
            client: client.clone(),
            workers: Workers::of(client).await?,
            name: view.name.clone(),
            located,
            runtime: Handle::current(),
            last: Mutex::new(None),
        })))
    }
}

impl Blocks {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> Result<usize, DataError> {
        let Some(position) = self
            .located
            .partition_point(|(start, _)| *start <= offset)
            .checked_sub(1)
        else {
            return Ok(0);
        };
        let (start, block) = &self.located[position];
        let mut last = self.last.lock();
        last.take_if(|open| open.position != position);
        let open = last.get_or_insert_with(|| OpenBlock {
            position,
            fetch: BlockFetch::new(
                self.client.clone(),
                self.workers.clone(),
                self.name.clone(),
                position.try_into().unwrap_or(u32::MAX),
                block.clone(),
            ),
            bytes: Vec::new(),
        });

        let from = usize::try_from(offset - start).unwrap_or(usize::MAX);
        while open.bytes.len() <= from {
            let Some(more) = self.runtime.block_on(open.fetch.next())? else {
                return Ok(0);
            };
            open.bytes.extend_from_slice(&more);
        }
        let count = buffer.len().min(open.bytes.len() - from);
        buffer[..count].copy_from_slice(&open.bytes[from..from + count]);
        Ok(count)
    }
}

impl InputOpener for DatasetOpener {
    fn open(&self, file: &InputFile) -> Result<Box<dyn InputReader>, InputError> {
        let InputOrigin::Dataset { start, .. } = file.origin else {
            return Err(InputError::Io(std::io::ErrorKind::NotFound.into()));
        };
        Ok(Box::new(FileReader {
            blocks: self.0.clone(),
            start,
            bytes: file.bytes,
        }))
    }
}

#[derive(Debug)]
struct FileReader {
    blocks: Arc<Blocks>,
    start: u64,
    bytes: u64,
}

impl InputReader for FileReader {
    fn length(&self) -> Option<u64> {
        Some(self.bytes)
    }

    fn check(&mut self) -> Result<(), InputError> {
        Ok(())
    }

    fn read_at(&mut self, buffer: &mut [u8], offset: u64) -> Result<usize, InputError> {
        let left = usize::try_from(self.bytes.saturating_sub(offset)).unwrap_or(usize::MAX);
        let count = buffer.len().min(left);
        if count == 0 {
            return Ok(0);
        }
        self.blocks
            .read_at(&mut buffer[..count], self.start + offset)
            .map_err(|error| InputError::Unreachable {
                detail: with_sources(&error),
            })
    }
}
