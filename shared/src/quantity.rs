//! Parses and shows sizes, and parses the times in the parameters of steps.

/// The units of sizes, in ascending order.
pub const SIZES: [(&str, u64); 6] = [
    ("B", 1),
    ("KiB", 1 << 10),
    ("MiB", 1 << 20),
    ("GiB", 1 << 30),
    ("TiB", 1 << 40),
    ("PiB", 1 << 50),
];
const TIMES: [(&str, u64); 4] = [("ms", 1), ("s", 1_000), ("m", 60_000), ("h", 3_600_000)];

/// Parses a number of bytes.
///
/// # Errors
///
/// Returns what is accepted.
pub fn bytes(text: &str) -> Result<u64, String> {
    scaled(text, &SIZES)
        .ok_or_else(|| "it takes a number of bytes, like 65536, 512MiB or 2GiB".to_owned())
}

/// Shows a number of bytes with at most one decimal, like `1.5GiB`.
#[must_use]
pub fn describe_bytes(bytes: u64) -> String {
    let (unit, factor) = SIZES
        .into_iter()
        .rev()
        .find(|(_, factor)| bytes >= *factor)
        .unwrap_or(SIZES[0]);
    if bytes.is_multiple_of(factor) {
        return format!("{}{unit}", bytes / factor);
    }
    #[expect(clippy::cast_precision_loss, reason = "one decimal is shown")]
    let value = bytes as f64 / factor as f64;
    format!("{value:.1}{unit}")
}

/// Parses a time. A number without a unit is in seconds. Returns milliseconds.
///
/// # Errors
///
/// Returns what is accepted.
pub fn millis(text: &str) -> Result<u64, String> {
    let alone = text.trim().parse::<u64>().ok();
    let millis = match alone {
        Some(seconds) => seconds.checked_mul(1_000),
        None => scaled(text, &TIMES),
    };
    millis.ok_or_else(|| "it takes a time, like 500ms, 30s, 10m or 2h".to_owned())
}

fn scaled(text: &str, units: &[(&str, u64)]) -> Option<u64> {
    let text = text.trim();
    let digits = text.find(|letter: char| !letter.is_ascii_digit() && letter != '.');
    let (number, unit) = text.split_at(digits.unwrap_or(text.len()));
    let unit = unit.trim();
    let named = |(name, _): &&(&str, u64)| {
        unit.eq_ignore_ascii_case(name) || (unit.is_empty() && *name == "B")
    };
    let (_, factor) = units.iter().find(named)?;
    scale(number, *factor)
}

/// Returns `number` times `factor`, exactly for whole numbers, or `None` if it is not a number or
/// too large.
fn scale(number: &str, factor: u64) -> Option<u64> {
    let Some((whole, fraction)) = number.split_once('.') else {
        return number.parse::<u64>().ok()?.checked_mul(factor);
    };
    if fraction.is_empty() || fraction.len() > 6 {
        return None;
    }
    let parts = 10_u64.pow(u32::try_from(fraction.len()).ok()?);
    let whole = whole.parse::<u64>().ok()?.checked_mul(factor)?;
    let rest = fraction.parse::<u64>().ok()?.checked_mul(factor)? / parts;
    whole.checked_add(rest)
}
