//! Serves ranges of several blocks in one answer.

use std::ops::Range;

use tonic::Status;
use vivat_failpoint::point;
use vivat_identity::BlockRight;
use vivat_proto::error::required;
use vivat_proto::v1;
use vivat_shared::caller::Caller;
use vivat_shared::dataset::BlockSummary;

use super::read::refusal;
use super::{BlockServer, own};
use crate::blocks::gather::{REQUEST_BYTES_MAX, REQUEST_RANGES_MAX, RangesError, read_ranges};

impl BlockServer {
    pub(super) async fn ranges(
        &self,
        caller: &Caller,
        request: v1::ReadRangesRequest,
    ) -> Result<v1::ReadRangesResponse, Status> {
        self.check(request.worker, &request.cluster_id)?;
        let ranges = checked(request.ranges)?;
        // A ticket is for one dataset.
        let dataset = ranges.first().map(|(block, _)| block.id.dataset);
        let dataset = dataset
            .filter(|first| ranges.iter().all(|(block, _)| block.id.dataset == *first))
            .ok_or_else(|| Status::invalid_argument("the ranges must be of one dataset"))?;
        self.admit(caller, dataset, BlockRight::Read, own(request.ticket))?;

        let _turn = self.reads.turn().await?;
        point("block-serve").map_err(|error| Status::internal(error.to_string()))?;
        let store = self.blocks.store().clone();
        let read = move || read_ranges(&store, &ranges);
        match self.blocks.threads().run(read).await {
            Ok(Ok(data)) => Ok(v1::ReadRangesResponse {
                crc32c: crc32c::crc32c(&data),
                data,
            }),
            Ok(Err(RangesError::Store(block, error))) => Err(refusal(&self.blocks, block, &error)),
            Ok(Err(RangesError::Differs(block))) => Err(Status::failed_precondition(format!(
                "block {block} has other content here"
            ))),
            Err(_panicked) => Err(Status::internal("reading the blocks panicked")),
        }
    }
}

/// Returns an error if a range is outside its block, or if the answer would be too large.
fn checked(asked: Vec<v1::BlockRange>) -> Result<Vec<(BlockSummary, Range<u64>)>, Status> {
    let bytes = asked
        .iter()
        .map(|range| range.bytes)
        .fold(0, u64::saturating_add);
    if asked.len() > REQUEST_RANGES_MAX || bytes > REQUEST_BYTES_MAX {
        return Err(Status::invalid_argument(format!(
            "a request may have {REQUEST_RANGES_MAX} ranges with {REQUEST_BYTES_MAX} bytes"
        )));
    }
    let mut ranges = Vec::with_capacity(asked.len());
    for range in asked {
        let block = BlockSummary::try_from(required(range.block, "block")?)?;
        let end = range.offset.checked_add(range.bytes);
        let end = end
            .filter(|end| *end <= block.bytes)
            .ok_or_else(|| Status::out_of_range("a range is outside its block"))?;
        ranges.push((block, range.offset..end));
    }
    Ok(ranges)
}
