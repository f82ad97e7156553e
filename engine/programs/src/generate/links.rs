//! Generates the links of an invented web.

use std::io::{self, Write};

use vivat_engine::program::splitmix::SplitMix64;

use super::random::AliasTable;

/// Number of pages.
const PAGES: u32 = 50_000;
/// Number of hosts for the pages.
const HOSTS: u32 = 997;
/// A page has between 1 and this many links.
const LINKS_SPREAD: u64 = 16;
const BUFFER_BYTES: usize = 256 * 1024;

/// Writes tab-separated lines: a page, then the pages that it links to. A few pages get most of the
/// links, as in Zipf's law. Some links are repeated. Stops after the line that reaches
/// `size_bytes`.
///
/// # Errors
///
/// `out` fails.
pub fn links(size_bytes: u64, seed: u64, out: &mut dyn Write) -> io::Result<()> {
    let pages = AliasTable::zipf(PAGES);
    let mut random = SplitMix64(seed);
    let mut buffer = Vec::with_capacity(BUFFER_BYTES + 4096);
    let (mut written, mut number) = (0, 0);
    while written + (buffer.len() as u64) < size_bytes {
        // Each page is a source once before any is repeated. The least popular ones come first.
        page(&mut buffer, PAGES - 1 - number % PAGES)?;
        number = number.wrapping_add(1);
        for _ in 0..=random.below(LINKS_SPREAD) {
            buffer.push(b'\t');
            page(&mut buffer, pages.draw(&mut random))?;
        }
        buffer.push(b'\n');
        if buffer.len() >= BUFFER_BYTES {
            out.write_all(&buffer)?;
            written += buffer.len() as u64;
            buffer.clear();
        }
    }
    out.write_all(&buffer)
}

fn page(out: &mut Vec<u8>, rank: u32) -> io::Result<()> {
    let (host, place) = (rank % HOSTS, rank / HOSTS);
    write!(out, "https://host{host}.example/page{place}.html")
}
