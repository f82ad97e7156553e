//! Converts the stored bits of a number.

#![expect(
    clippy::cast_possible_truncation,
    reason = "the column's type states the range"
)]

pub(super) trait Number {
    /// Takes four or eight stored bytes, which were read as a signed integer.
    fn from_word(word: i64) -> Self;
}

macro_rules! integers {
    ($($integer:ty),*) => {$(
        impl Number for $integer {
            #[inline]
            fn from_word(word: i64) -> Self {
                word as Self
            }
        }
    )*};
}
integers!(i8, i16, i32, i64, i128, u8, u16, u32, u64);

impl Number for f32 {
    #[inline]
    fn from_word(word: i64) -> Self {
        Self::from_bits(word as u32)
    }
}

impl Number for f64 {
    #[inline]
    fn from_word(word: i64) -> Self {
        Self::from_bits(word.cast_unsigned())
    }
}
