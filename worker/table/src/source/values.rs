//! Finds the type of a column of text from its values.

use datafusion::arrow::datatypes::{DataType, TimeUnit};
use vivat_engine::scalar::{Moment, Numeral, ValueKind, is_missing, time_of_day};

/// Numbers with more places are measurements, not prices. As decimals, their products would soon
/// have too many digits.
const PLACES_MAX: usize = 6;
/// The digits of a decimal that fits 64 bits, and of one that fits 128.
const DIGITS: [u8; 2] = [18, 38];
/// Places of seconds that microseconds hold.
const MICRO_PLACES: usize = 6;
const UTC: &str = "+00:00";

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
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

/// What the values of a column have been so far.
#[derive(Debug, Clone, Default)]
pub(super) struct Values {
    kind: Option<Kind>,
    /// The most digits before the point, and after it.
    whole: usize,
    places: usize,
    /// A time is too far from 1970 to be counted in nanoseconds.
    overflows_nanos: bool,
}

impl Values {
    /// Returns values that have this type, and keep it as long as only such values are added.
    pub(super) fn from_data_type(data_type: &DataType) -> Self {
        let places_of = |unit: &TimeUnit| match unit {
            TimeUnit::Nanosecond => MICRO_PLACES + 1,
            _ => 0,
        };
        let (kind, whole, places) = match data_type {
            DataType::Int64 => (Kind::Integer, 0, 0),
            DataType::Decimal128(digits, places) => {
                let places = usize::from(places.unsigned_abs());
                let whole = usize::from(*digits).saturating_sub(places);
                (Kind::Decimal, whole, places)
            }
            DataType::Float64 => (Kind::Float, 0, 0),
            DataType::Date32 => (Kind::Date, 0, 0),
            DataType::Timestamp(unit, None) => (Kind::Timestamp, 0, places_of(unit)),
            DataType::Timestamp(unit, Some(_)) => (Kind::ZonedTimestamp, 0, places_of(unit)),
            DataType::Time64(unit) => (Kind::TimeOfDay, 0, places_of(unit)),
            DataType::Boolean => (Kind::Boolean, 0, 0),
            _ => (Kind::Text, 0, 0),
        };
        let kind = Some(kind);
        Self {
            kind,
            whole,
            places,
            overflows_nanos: false,
        }
    }

    /// Adds the values of another part of the column.
    pub(super) fn merge(&mut self, other: &Self) {
        other.kind.into_iter().for_each(|kind| self.widen(kind));
        self.whole = self.whole.max(other.whole);
        self.places = self.places.max(other.places);
        self.overflows_nanos |= other.overflows_nanos;
    }

    /// Returns true if the column is text only for lack of values that tell another type.
    pub(super) fn is_undecided(&self) -> bool {
        self.kind != Some(Kind::Text) && self.data_type() == DataType::Utf8
    }

    /// Adds a value whose type only its text tells.
    pub(super) fn add(&mut self, text: &str) {
        let text = text.trim_ascii();
        if self.kind != Some(Kind::Text) && !is_missing(text) {
            let kind = self.measure(text);
            self.widen(kind);
        }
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
    pub(super) fn data_type(&self) -> DataType {
        let unit = if self.places > MICRO_PLACES {
            TimeUnit::Nanosecond
        } else {
            TimeUnit::Microsecond
        };
        let mut digits = DIGITS.into_iter();
        let digits = digits.find(|digits| self.whole + self.places <= usize::from(*digits));
        let places = i8::try_from(self.places).ok();
        match self.kind.unwrap_or(Kind::Text) {
            Kind::Integer => DataType::Int64,
            Kind::Decimal => match digits.zip(places.filter(|_| self.places <= PLACES_MAX)) {
                Some((digits, places)) => DataType::Decimal128(digits, places),
                // Such a long run of digits is a code.
                None if self.places == 0 => DataType::Utf8,
                None => DataType::Float64,
            },
            Kind::Float => DataType::Float64,
            Kind::Date => DataType::Date32,
            // No unit holds both the year and the last digits.
            Kind::Timestamp | Kind::ZonedTimestamp
                if self.overflows_nanos && self.places > MICRO_PLACES =>
            {
                DataType::Utf8
            }
            Kind::Timestamp => DataType::Timestamp(unit, None),
            Kind::ZonedTimestamp => DataType::Timestamp(unit, Some(UTC.into())),
            Kind::TimeOfDay => DataType::Time64(unit),
            Kind::Boolean => DataType::Boolean,
            Kind::Text => DataType::Utf8,
        }
    }
}
