//! Makes bitmaps of values.

use datafusion::arrow::buffer::{BooleanBuffer, Buffer};

/// Returns a bit for each value. The loop over the values of one byte is unrolled, so it needs
/// neither a branch nor a variable shift.
#[inline]
pub(crate) fn pack<T: Copy>(values: &[T], test: impl Fn(T) -> bool) -> BooleanBuffer {
    let push = |byte: u8, value: &T| (byte << 1) | u8::from(test(*value));
    let (chunks, rest) = values.as_chunks::<8>();
    let mut bytes: Vec<u8> = Vec::with_capacity(chunks.len() + 1);
    bytes.extend(chunks.iter().map(|chunk| chunk.iter().rfold(0, push)));
    bytes.push(rest.iter().rfold(0, push));
    BooleanBuffer::new(Buffer::from_vec(bytes), 0, values.len())
}
