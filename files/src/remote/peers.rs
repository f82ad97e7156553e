//! Takes the copy of a web file from the worker that has downloaded it.
//!
//! This module knows no protocol: the worker brings its own [`Peer`].

use bytes::Bytes;
use futures_util::future::BoxFuture;

use super::error::RemoteError;
use super::object::ObjectStat;
use super::spool::{Download, PieceSource, Spool};

/// Another worker, which may have downloaded files for the same job.
pub trait Peer: Send + Sync {
    /// Returns a piece of its copy, or `None` if it has no copy or does not answer in time.
    fn read<'a>(&'a self, url: &'a str, offset: u64) -> BoxFuture<'a, Option<DownloadPiece>>;
}

/// Some bytes of a downloaded file.
#[derive(Debug)]
pub struct DownloadPiece {
    /// Empty only at the end of the file.
    pub data: Bytes,
    /// The size and version of the whole file.
    pub stat: ObjectStat,
    /// The checksum of the whole file.
    pub crc32c: u32,
    /// Its server sends ranges, so a plan may split it.
    pub has_ranges: bool,
}

struct Transfer<'t> {
    peer: &'t dyn Peer,
    url: &'t str,
    first: DownloadPiece,
    offset: u64,
    /// The checksum of the bytes before `offset`.
    crc32c: u32,
}

impl PieceSource for Transfer<'_> {
    /// A cut or damaged copy is an error, so that the spool frees its bytes.
    async fn next_piece(&mut self) -> Result<Option<Bytes>, RemoteError> {
        let data = if self.offset >= self.first.stat.bytes {
            None
        } else if self.offset == 0 {
            Some(self.first.data.clone())
        } else {
            let piece = self.peer.read(self.url, self.offset).await;
            piece.map(|piece| piece.data)
        };
        if let Some(data) = data.filter(|data| !data.is_empty()) {
            self.offset += data.len() as u64;
            self.crc32c = crc32c::crc32c_append(self.crc32c, &data);
            Ok(Some(data))
        } else if (self.offset, self.crc32c) == (self.first.stat.bytes, self.first.crc32c) {
            Ok(None)
        } else {
            Err(RemoteError::stalled())
        }
    }

    fn version(&self) -> String {
        self.first.stat.version.clone()
    }
}

/// Copies a file from the first peer that delivers all of it, with the `wanted` checksum if there
/// is one. Only this machine's disk causes an error.
pub(super) async fn copy_from(
    peers: &[Box<dyn Peer>],
    url: &str,
    wanted: Option<u32>,
    spool: &Spool,
) -> Result<Option<Download>, RemoteError> {
    for peer in peers {
        let Some(first) = peer.read(url, 0).await else {
            continue;
        };
        let has_ranges = first.has_ranges;
        if wanted.is_some_and(|wanted| wanted != first.crc32c) {
            continue;
        }
        let transfer = Transfer {
            peer: peer.as_ref(),
            url,
            first,
            offset: 0,
            crc32c: 0,
        };
        let kept = spool.keep(transfer, has_ranges).await;
        if !matches!(kept, Err(RemoteError::Temporary { .. })) {
            return kept.map(Some);
        }
    }
    Ok(None)
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// It announces one text, and sends another byte by byte.
    pub(crate) struct Holder(pub(crate) &'static str, pub(crate) &'static str);

    impl Peer for Holder {
        fn read<'a>(&'a self, _: &'a str, offset: u64) -> BoxFuture<'a, Option<DownloadPiece>> {
            let byte = self.1.as_bytes().get(usize::try_from(offset).unwrap());
            Box::pin(std::future::ready(byte.map(|byte| DownloadPiece {
                data: vec![*byte].into(),
                stat: ObjectStat {
                    bytes: self.0.len() as u64,
                    version: String::new(),
                },
                crc32c: crc32c::crc32c(self.0.as_bytes()),
                has_ranges: true,
            })))
        }
    }

    #[tokio::test]
    async fn absent_other_cut_and_damaged_copies_are_not_taken() {
        let spool = Spool::new(std::env::temp_dir(), u64::MAX);
        let peers: [Box<dyn Peer>; 5] = [
            Box::new(Holder("", "")),
            Box::new(Holder("old", "old")),
            Box::new(Holder("new", "ne")),
            Box::new(Holder("new", "now")),
            Box::new(Holder("new", "new")),
        ];
        let wanted = Some(crc32c::crc32c(b"new"));
        let found = copy_from(&peers[..4], "", wanted, &spool).await.unwrap();
        assert!(found.is_none());

        let found = copy_from(&peers, "", wanted, &spool).await.unwrap();
        let mut text = [0; 3];
        let found = found.unwrap();
        assert_eq!(found.spool_bytes(), 3);
        found.read_at(&mut text, 0).unwrap();
        assert_eq!(&text, b"new");
    }
}
