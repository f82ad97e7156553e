//! A random number generator that gives the same numbers on every machine: Steele, Lea and Flood,
//! Fast Splittable Pseudorandom Number Generators, 2014.

/// The generator; the number is its state.
#[derive(Debug, Clone)]
pub struct SplitMix64(pub u64);

impl SplitMix64 {
    /// Returns the next 64 random bits.
    #[inline]
    pub fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut bits = self.0;
        bits = (bits ^ (bits >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        bits = (bits ^ (bits >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        bits ^ (bits >> 31)
    }

    /// Returns a number below `bound`, which is at most 2^32. Uses multiply-and-shift, whose bias
    /// is below bound / 2^32.
    #[inline]
    pub fn below(&mut self, bound: u64) -> u64 {
        ((self.next_u64() >> 32) * bound) >> 32
    }
}

/// Returns a hash of a number: the first output of a generator that is seeded with it.
#[inline]
pub fn mixed(number: u64) -> u64 {
    SplitMix64(number).next_u64()
}
