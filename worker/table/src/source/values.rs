//! Finds the type of a column of text from its values.

use std::sync::LazyLock;

use datafusion::arrow::array::timezone::Tz;
use datafusion::arrow::compute::kernels::cast_utils::{Parser, string_to_datetime};
use datafusion::arrow::datatypes::{DataType, Date32Type, Time64NanosecondType, TimeUnit};
use vivat_engine::ValueKind;
use vivat_programs::USUALLY_MISSING;

/// Numbers with more places are measurements, not prices. As decimals, their products would soon
/// have too many digits.
const PLACES_MAX: usize = 6;
/// The digits of a decimal that fits 64 bits, and of one that fits 128.
const DIGITS: [u8; 2] = [18, 38];
/// Places of seconds that microseconds hold.
const MICRO_PLACES: usize = 6;
/// The length of `2026-11-21T16:48`.
const MINUTES_END: usize = 16;
const UTC: &str = "+00:00";
static ZONE: LazyLock<Option<Tz>> = LazyLock::new(|| UTC.parse().ok());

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
}

impl Values {
    /// Returns values that have this type, and keep it as long as only such values are added.
    pub(super) fn of(data_type: &DataType) -> Self {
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
        }
    }

    /// Adds the values of another part of the column.
    pub(super) fn merge(&mut self, other: &Self) {
        other.kind.into_iter().for_each(|kind| self.widen(kind));
        self.whole = self.whole.max(other.whole);
        self.places = self.places.max(other.places);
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
        let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
        let places = fraction.bytes().take_while(u8::is_ascii_digit).count();
        self.places = self.places.max(places);
        self.whole = self.whole.max(whole.trim_start_matches('-').len());
        let is_moment = || ZONE.is_some_and(|zone| string_to_datetime(&zone, text).is_ok());
        match ValueKind::of(text.as_bytes()) {
            ValueKind::Boolean => Kind::Boolean,
            ValueKind::Integer if text.parse::<i64>().is_ok() => Kind::Integer,
            ValueKind::Integer | ValueKind::Decimal => Kind::Decimal,
            ValueKind::Float => Kind::Float,
            ValueKind::Text if text == "-inf" => Kind::Float,
            ValueKind::Date if Date32Type::parse(text).is_some() => Kind::Date,
            ValueKind::Time if Time64NanosecondType::parse(text).is_some() => Kind::TimeOfDay,
            ValueKind::Time if is_moment() => {
                let rest = text.get(MINUTES_END..).unwrap_or_default();
                match rest.contains(['Z', '+', '-']) {
                    true => Kind::ZonedTimestamp,
                    false => Kind::Timestamp,
                }
            }
            ValueKind::Date | ValueKind::Time | ValueKind::Text | ValueKind::Json => Kind::Text,
        }
    }

    /// Returns the type that holds all values.
    pub(super) fn data_type(&self) -> DataType {
        let unit = match self.places > MICRO_PLACES {
            true => TimeUnit::Nanosecond,
            false => TimeUnit::Microsecond,
        };
        let mut digits = DIGITS.into_iter();
        let digits = digits.find(|it| self.whole + self.places <= usize::from(*it));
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
            Kind::Timestamp => DataType::Timestamp(unit, None),
            Kind::ZonedTimestamp => DataType::Timestamp(unit, Some(UTC.into())),
            Kind::TimeOfDay => DataType::Time64(unit),
            Kind::Boolean => DataType::Boolean,
            Kind::Text => DataType::Utf8,
        }
    }
}

pub(super) fn is_missing(text: &str) -> bool {
    let may_be_word = text.starts_with(|it: char| it.is_ascii_alphabetic());
    text.is_empty() || may_be_word && USUALLY_MISSING.split(',').any(|word| word == text)
}
