//! Values of flags that are a number, or follow the size of the input or of the machine.

use std::str::FromStr;

use vivat_shared::job::REDUCERS_DEFAULT;
use vivat_shared::limits::REDUCERS_MAX;
use vivat_view::quantity::ByteSize;

/// The value of `--reducers`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reducers {
    /// As many as the size of the input asks for.
    Auto,
    /// This many. With 0 there is no shuffle.
    Count(u32),
}

impl Reducers {
    /// Returns their number. Until the input is measured, `auto` has the default.
    pub fn count(self) -> u32 {
        match self {
            Self::Auto => REDUCERS_DEFAULT,
            Self::Count(count) => count,
        }
    }
}

impl FromStr for Reducers {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.parse() {
            Ok(count) if count <= REDUCERS_MAX => Ok(Self::Count(count)),
            Err(_) if text == "auto" => Ok(Self::Auto),
            Ok(_) | Err(_) => Err(format!(
                "auto or a number from 0 to {REDUCERS_MAX} is needed"
            )),
        }
    }
}

/// The default of a worker's `--memory`.
pub const MEMORY_DEFAULT: &str = "512MiB";

/// The value of a worker's `--memory`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Memory {
    /// This much.
    Bytes(ByteSize),
    /// A share of the machine's memory, or of its control group's.
    Percent(u8),
}

impl Memory {
    /// Returns how much that is for this process.
    pub fn bytes(self) -> u64 {
        match self {
            Self::Bytes(ByteSize(bytes)) => bytes,
            Self::Percent(percent) => {
                vivat_worker::usable_memory_bytes().saturating_mul(percent.into()) / 100
            }
        }
    }
}

impl FromStr for Memory {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let memory = match text.strip_suffix('%') {
            Some(percent) => percent
                .trim()
                .parse()
                .ok()
                .filter(|percent| (1..=100).contains(percent))
                .map(Self::Percent),
            None => text.parse().ok().map(Self::Bytes),
        };
        memory
            .ok_or("a size like 512MiB or 1.5GiB is needed, or a whole percentage from 1% to 100%")
    }
}
