//! Finds the type that holds values in their plain form, as databases write them.

use serde::{Deserialize, Serialize};

use super::{Moment, Numeral, ValueKind, time_of_day};

/// Numbers with more places are measurements, not prices. As decimals, their products would soon
/// have too many digits.
const PLACES_MAX: usize = 6;
/// The digits of a decimal that fits 64 bits, and of one that fits 128.
const DIGITS: [u8; 2] = [18, 38];
/// Places of seconds that microseconds hold.
const MICRO_PLACES: usize = 6;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Kind {
    Integer,
    /// Also integers beyond 64 bits.
    Decimal,
    Float,
    Date,
    Timestamp,
    ZonedTimestamp,
    TimeOfDay,
    Boolean,
    Text,
}

impl Kind {
    /// Returns the kind of a column that has values of both.
    fn and(self, other: Self) -> Self {
        match (self.min(other), self.max(other)) {
            (one, other) if one == other => one,
            (_, wider @ (Self::Decimal | Self::Float)) | (Self::Date, wider @ Self::Timestamp) => {
                wider
            }
            _ => Self::Text,
        }
    }
}

/// The type of a column of CSV, a log or JSON.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ColumnType {
    /// Integers of 64 bits.
    Integer,
    /// Exact numbers.
    Decimal {
        /// All digits.
        digits: u8,
        /// The digits after the point.
        places: i8,
    },
    /// Floats of 64 bits.
    Float,
    /// Days.
    Date,
    /// Dates with a time of day.
    Timestamp {
        /// Microseconds are too coarse.
        has_nanos: bool,
        /// They have offsets from UTC.
        has_zone: bool,
    },
    /// Times without a date.
    TimeOfDay {
        /// Microseconds are too coarse.
        has_nanos: bool,
    },
    /// `true` or `false`.
    Boolean,
    /// Anything.
    Text,
}

impl ColumnType {
    /// Returns the type without its sizes.
    #[must_use]
    pub fn kind(self) -> ValueKind {
        match self {
            Self::Integer => ValueKind::Integer,
            Self::Decimal { .. } => ValueKind::Decimal,
            Self::Float => ValueKind::Float,
            Self::Date => ValueKind::Date,
            Self::Timestamp { .. } | Self::TimeOfDay { .. } => ValueKind::Time,
            Self::Boolean => ValueKind::Boolean,
            Self::Text => ValueKind::Text,
        }
    }

    pub(super) fn is_number(self) -> bool {
        matches!(self, Self::Integer | Self::Decimal { .. } | Self::Float)
    }
}

/// What some plain values have in common.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PlainValues {
    kind: Option<Kind>,
    /// The most digits before the point, and after it.
    whole: usize,
    places: usize,
    /// A time is too far from 1970 to be counted in nanoseconds.
    overflows_nanos: bool,
    /// A number has a point that cannot separate thousands.
    has_decimal_point: bool,
}

impl PlainValues {
    pub(super) fn from_type(column_type: ColumnType) -> Self {
        let places_of = |has_nanos| if has_nanos { MICRO_PLACES + 1 } else { 0 };
        let (kind, whole, places) = match column_type {
            ColumnType::Integer => (Kind::Integer, 0, 0),
            ColumnType::Decimal { digits, places } => {
                let places = usize::from(places.unsigned_abs());
                (
                    Kind::Decimal,
                    usize::from(digits).saturating_sub(places),
                    places,
                )
            }
            ColumnType::Float => (Kind::Float, 0, 0),
            ColumnType::Date => (Kind::Date, 0, 0),
            ColumnType::Timestamp {
                has_nanos,
                has_zone,
            } => {
                let kind = if has_zone {
                    Kind::ZonedTimestamp
                } else {
                    Kind::Timestamp
                };
                (kind, 0, places_of(has_nanos))
            }
            ColumnType::TimeOfDay { has_nanos } => (Kind::TimeOfDay, 0, places_of(has_nanos)),
            ColumnType::Boolean => (Kind::Boolean, 0, 0),
            ColumnType::Text => (Kind::Text, 0, 0),
        };
        Self {
            kind: Some(kind),
            whole,
            places,
            ..Self::default()
        }
    }

    pub(super) fn merge(&mut self, other: Self) {
        other.kind.into_iter().for_each(|kind| self.widen(kind));
        self.whole = self.whole.max(other.whole);
        self.places = self.places.max(other.places);
        self.overflows_nanos |= other.overflows_nanos;
        self.has_decimal_point |= other.has_decimal_point;
    }

    pub(super) fn is_empty(&self) -> bool {
        self.kind.is_none()
    }

    /// Returns true if no further value can make them anything but text.
    #[inline]
    pub(super) fn is_text(&self) -> bool {
        self.kind == Some(Kind::Text)
    }

    /// Returns what they are if a point separates thousands, or `None` if it cannot.
    pub(super) fn with_decimal_comma(mut self) -> Option<Self> {
        if self.kind == Some(Kind::Decimal) && self.places > 0 {
            self.kind = Some(Kind::Integer);
            self.whole += std::mem::take(&mut self.places);
        }
        (!self.has_decimal_point).then_some(self)
    }

    /// Adds a value and returns true, unless it is not plain.
    pub(super) fn add(&mut self, text: &str) -> bool {
        let kind = self.measure(text);
        if kind != Kind::Text {
            self.widen(kind);
        }
        kind != Kind::Text
    }

    /// Adds a value that is stored as a text. It may be a date or a time, but not a number.
    pub(super) fn add_text(&mut self, text: &str) {
        if self.kind != Some(Kind::Text) && !text.is_empty() {
            let kind = match self.measure(text) {
                Kind::Integer | Kind::Decimal | Kind::Float | Kind::Boolean => Kind::Text,
                other => other,
            };
            self.widen(kind);
        }
    }

    fn widen(&mut self, kind: Kind) {
        self.kind = Some(self.kind.map_or(kind, |before| before.and(kind)));
    }

    /// Returns the kind of a value, and notes its digits.
    fn measure(&mut self, text: &str) -> Kind {
        let bytes = text.as_bytes();
        if let Some(moment) = Moment::iso(bytes) {
            self.measure_time(moment.elapsed().as_nanos());
            return match (moment.has_clock(), moment.has_offset()) {
                (false, _) => Kind::Date,
                (true, false) => Kind::Timestamp,
                (true, true) => Kind::ZonedTimestamp,
            };
        }
        if let Some(number) = Numeral::parse(bytes) {
            self.whole = self.whole.max(number.whole.len());
            self.places = self.places.max(number.part.len());
            let may_be_group = number.part.len() == 3
                && matches!(number.whole, [b'1'..=b'9', rest @ ..] if rest.len() < 3);
            self.has_decimal_point |= number.has_point && !may_be_group;
        }
        match ValueKind::infer(bytes) {
            ValueKind::Boolean => Kind::Boolean,
            ValueKind::Integer if text.parse::<i64>().is_ok() => Kind::Integer,
            ValueKind::Integer | ValueKind::Decimal => Kind::Decimal,
            ValueKind::Float => Kind::Float,
            ValueKind::Time if let Some(time) = time_of_day(bytes) => {
                self.measure_time(time.as_nanos());
                Kind::TimeOfDay
            }
            ValueKind::Date | ValueKind::Time | ValueKind::Text | ValueKind::Json => Kind::Text,
        }
    }

    fn measure_time(&mut self, time_ns: i128) {
        self.overflows_nanos |= i64::try_from(time_ns).is_err();
        if time_ns % 1_000 != 0 {
            self.places = MICRO_PLACES + 1;
        }
    }

    /// Returns the type that holds all values.
    pub(super) fn column_type(&self) -> ColumnType {
        let has_nanos = self.places > MICRO_PLACES;
        let mut digits = DIGITS.into_iter();
        let digits = digits.find(|digits| self.whole + self.places <= usize::from(*digits));
        let places = i8::try_from(self.places).ok();
        match self.kind.unwrap_or(Kind::Text) {
            Kind::Integer => ColumnType::Integer,
            Kind::Decimal => match digits.zip(places.filter(|_| self.places <= PLACES_MAX)) {
                Some((digits, places)) => ColumnType::Decimal { digits, places },
                // Such a long run of digits is a code.
                None if self.places == 0 => ColumnType::Text,
                None => ColumnType::Float,
            },
            Kind::Float => ColumnType::Float,
            Kind::Date => ColumnType::Date,
            // No unit holds both the year and the last digits.
            Kind::Timestamp | Kind::ZonedTimestamp if self.overflows_nanos && has_nanos => {
                ColumnType::Text
            }
            Kind::Timestamp => ColumnType::Timestamp {
                has_nanos,
                has_zone: false,
            },
            Kind::ZonedTimestamp => ColumnType::Timestamp {
                has_nanos,
                has_zone: true,
            },
            Kind::TimeOfDay => ColumnType::TimeOfDay { has_nanos },
            Kind::Boolean => ColumnType::Boolean,
            Kind::Text => ColumnType::Text,
        }
    }
}
