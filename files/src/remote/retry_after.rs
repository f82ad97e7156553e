//! Reads for how long a server wants no further request.

use std::time::{Duration, SystemTime};

use reqwest::header::{DATE, HeaderMap, RETRY_AFTER};

/// No job waits longer, and a larger time could overflow a clock.
const WAIT_MAX: Duration = Duration::from_hours(24 * 365);

/// Returns `None` if the answer has no `Retry-After`, or one that is neither seconds nor a date.
pub(super) fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = |name| headers.get(name)?.to_str().ok();
    let date = |name| httpdate::parse_http_date(text(name)?).ok();
    let wait = match text(RETRY_AFTER)?.parse::<f64>() {
        Ok(seconds) if seconds.is_finite() => {
            Duration::try_from_secs_f64(seconds.min(WAIT_MAX.as_secs_f64())).ok()?
        }
        Ok(_) | Err(_) => {
            // The server's clock may differ from ours.
            let now = date(DATE).unwrap_or_else(SystemTime::now);
            date(RETRY_AFTER)?.duration_since(now).unwrap_or_default()
        }
    };
    Some(wait.min(WAIT_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seconds_and_dates_count_from_the_time_of_the_answer() {
        for (value, expected) in [
            ("120", Some(120)),
            ("Thu, 01 Jan 2026 08:01:00 GMT", Some(60)),
            ("Thursday, 01-Jan-26 08:00:30 GMT", Some(30)),
            ("Thu Jan  1 07:00:00 2026", Some(0)),
            ("99999999999999999999999", Some(WAIT_MAX.as_secs())),
            ("-1", None),
            ("NaN", None),
            ("soon", None),
        ] {
            let headers = HeaderMap::from_iter([
                (DATE, "Thu, 01 Jan 2026 08:00:00 GMT".parse().unwrap()),
                (RETRY_AFTER, value.parse().unwrap()),
            ]);
            let found = retry_after(&headers).map(|wait| wait.as_secs());
            assert_eq!(found, expected, "{value}");
        }
    }
}
