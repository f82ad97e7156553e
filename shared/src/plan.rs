//! The checksum that seals a plan, and the samples that travel beside it.
//!
//! The worker computes it over the chunks that it sends, and `apply` over those that it receives.
//! `apply` accepts the plan only if both are equal. Both call [`checksum`], so there is one
//! definition of the encoded bytes.

use crate::attempt::{InputFile, PlanChunk};

/// Adds the next chunk to `running`, a CRC-32C that starts at 0. The chunk is summed in its
/// canonical encoding (postcard). Returns the number of encoded bytes, which
/// [`crate::limits::PLAN_CHUNK_BYTES_MAX`] limits.
pub fn checksum(running: &mut u32, chunk: &PlanChunk) -> usize {
    let bytes = postcard::to_vec(chunk)
        .expect("strings, integers and vectors of known length always encode");
    *running = crc32c::crc32c_append(*running, &bytes);
    bytes.len()
}

/// Returns the [samples](InputFile::sample) of files, unless none has one.
pub fn samples<'f>(files: impl IntoIterator<Item = &'f InputFile>) -> Option<Vec<Option<u32>>> {
    let samples: Vec<_> = files.into_iter().map(|file| file.sample).collect();
    samples.iter().any(Option::is_some).then_some(samples)
}

/// Gives decoded files their samples. Returns `None` if there are too few files.
pub fn set_samples<'f>(
    files: impl IntoIterator<Item = &'f mut InputFile>,
    samples: &[Option<u32>],
) -> Option<()> {
    let mut files = files.into_iter();
    for sample in samples {
        files.next()?.sample = *sample;
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::attempt::{InputOrigin, SplitRange};

    fn chunk(path: &str) -> PlanChunk {
        PlanChunk {
            files: vec![InputFile {
                path: path.to_owned(),
                display: path.to_owned(),
                bytes: 10,
                origin: InputOrigin::FileSystem { modified_ns: -1 },
                header: Vec::new(),
                sample: None,
            }],
            splits: vec![SplitRange {
                file: 0,
                offset: 0,
                bytes: 10,
            }],
        }
    }

    /// Worker and master may run different releases, and a plan is accepted only if both compute
    /// the same sum. So a new field in a chunk must not change the summed bytes.
    #[test]
    fn checksum_of_a_chunk_is_what_0_1_0_makes_of_it() {
        let mut sum = 0;
        assert_eq!(checksum(&mut sum, &chunk("/a")), 15);
        assert_eq!(sum, 0xa270_59f8);
    }

    #[test]
    fn checksum_depends_on_the_order_of_chunks() {
        let (mut forth, mut back) = (0, 0);
        let bytes = checksum(&mut forth, &chunk("/a")) + checksum(&mut forth, &chunk("/b"));
        let same = checksum(&mut back, &chunk("/b")) + checksum(&mut back, &chunk("/a"));
        assert_eq!(bytes, same);
        assert_ne!(forth, back);
    }
}
