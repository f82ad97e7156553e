//! The names of functions in expressions.

use vivat_mapreduce::edits;

/// A function of expressions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Function {
    Abs,
    Sqrt,
    Floor,
    Ceil,
    Round,
    Number,
    Size,
    Lower,
    Upper,
    Trim,
    Length,
    Substr,
    Replace,
    Contains,
    StartsWith,
    EndsWith,
    SplitPart,
    Extract,
    Path,
    If,
    Coalesce,
    Year,
    Quarter,
    Month,
    Week,
    Day,
    Weekday,
    Hour,
    Minute,
    Second,
    Date,
    Time,
    Truncate,
    Epoch,
    Strptime,
}

/// A function's name, its smallest and largest number of arguments, and the function.
type Row = (&'static str, usize, usize, Function);

const MANY: usize = 1_000;

const FUNCTIONS: [Row; 37] = [
    ("abs", 1, 1, Function::Abs),
    ("sqrt", 1, 1, Function::Sqrt),
    ("floor", 1, 1, Function::Floor),
    ("ceil", 1, 1, Function::Ceil),
    ("round", 1, 2, Function::Round),
    ("number", 1, 1, Function::Number),
    ("size", 1, 1, Function::Size),
    ("lower", 1, 1, Function::Lower),
    ("upper", 1, 1, Function::Upper),
    ("trim", 1, 1, Function::Trim),
    ("length", 1, 1, Function::Length),
    ("substr", 2, 3, Function::Substr),
    ("replace", 3, 3, Function::Replace),
    ("contains", 2, 2, Function::Contains),
    ("starts_with", 2, 2, Function::StartsWith),
    ("ends_with", 2, 2, Function::EndsWith),
    ("split_part", 3, 3, Function::SplitPart),
    ("extract", 2, 2, Function::Extract),
    ("path", 1, 1, Function::Path),
    ("if", 2, 3, Function::If),
    ("coalesce", 1, MANY, Function::Coalesce),
    ("year", 1, 2, Function::Year),
    ("quarter", 1, 2, Function::Quarter),
    ("month", 1, 2, Function::Month),
    ("week", 1, 2, Function::Week),
    ("day", 1, 2, Function::Day),
    ("weekday", 1, 2, Function::Weekday),
    ("hour", 1, 2, Function::Hour),
    ("minute", 1, 2, Function::Minute),
    ("second", 1, 2, Function::Second),
    ("date", 1, 2, Function::Date),
    ("time", 1, 2, Function::Time),
    ("date_trunc", 2, 3, Function::Truncate),
    ("epoch", 1, 1, Function::Epoch),
    ("strptime", 2, 2, Function::Strptime),
    ("strlen", 1, 1, Function::Length),
    ("substring", 2, 3, Function::Substr),
];

impl Function {
    /// Returns the function for a name and a number of arguments.
    ///
    /// # Errors
    ///
    /// Returns what is wrong with the name or the number.
    pub(super) fn find(name: &str, given: usize) -> Result<Self, String> {
        let lower = name.to_ascii_lowercase();
        let Some((_, least, most, function)) = FUNCTIONS.iter().find(|row| row.0 == lower) else {
            let near = FUNCTIONS.iter().map(|row| (edits(row.0, &lower), row.0));
            let near = near.min().filter(|(edits, _)| *edits <= 2);
            return Err(match near {
                Some((_, near)) => {
                    format!("there is no function `{name}`, did you mean `{near}`?")
                }
                None => {
                    let all: Vec<&str> = FUNCTIONS.iter().map(|row| row.0).collect();
                    format!(
                        "there is no function `{name}`, there are: {}; `vivat sql` has more",
                        all.join(", ")
                    )
                }
            });
        };
        if (*least..=*most).contains(&given) {
            return Ok(*function);
        }
        let wanted = match (least, most) {
            (least, most) if least == most => least.to_string(),
            (least, &MANY) => format!("{least} or more"),
            (least, most) => format!("{least} to {most}"),
        };
        Err(format!("`{name}` takes {wanted} arguments, not {given}"))
    }

    /// Returns true if the function makes a number of a number.
    pub(super) fn is_arithmetic(self) -> bool {
        matches!(
            self,
            Self::Abs | Self::Sqrt | Self::Floor | Self::Ceil | Self::Round
        )
    }

    /// Returns true if the result is a small whole number.
    #[must_use]
    pub fn counts(self) -> bool {
        use Function::{Day, Hour, Length, Minute, Month, Quarter, Second, Week, Weekday, Year};
        [
            Length, Year, Quarter, Month, Week, Day, Weekday, Hour, Minute, Second,
        ]
        .contains(&self)
    }

    /// Returns true if the result is true or false.
    #[must_use]
    pub fn tests(self) -> bool {
        matches!(self, Self::Contains | Self::StartsWith | Self::EndsWith)
    }

    /// Returns true if the result is a double whenever an argument is one.
    pub(super) fn passes_numbers_on(self) -> bool {
        self.is_arithmetic() || matches!(self, Self::If | Self::Coalesce)
    }
}
