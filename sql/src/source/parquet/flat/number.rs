//! Converts the stored bits of a number.

#![expect(
    clippy::cast_possible_truncation,
    reason = "the column's type states the range"
)]

pub(super) trait Number {
    /// Takes four or eight stored bytes, which were read as a signed integer.
    fn from_word(word: i64) -> Self;
}

impl Number for i8 {
    #[inline]
    fn from_word(word: i64) -> Self {
        word as Self
    }
}

impl Number for i16 {
    #[inline]
    fn from_word(word: i64) -> Self {
        word as Self
    }
}

impl Number for i32 {
    #[inline]
    fn from_word(word: i64) -> Self {
        word as Self
    }
}

impl Number for i64 {
    #[inline]
    fn from_word(word: i64) -> Self {
        word
    }
}

impl Number for i128 {
    #[inline]
    fn from_word(word: i64) -> Self {
        word.into()
    }
}

impl Number for u8 {
    #[inline]
    fn from_word(word: i64) -> Self {
        word as Self
    }
}

impl Number for u16 {
    #[inline]
    fn from_word(word: i64) -> Self {
        word as Self
    }
}

impl Number for u32 {
    #[inline]
    fn from_word(word: i64) -> Self {
        word as Self
    }
}

impl Number for u64 {
    #[inline]
    fn from_word(word: i64) -> Self {
        word.cast_unsigned()
    }
}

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
