//! Changes of the clock, wrong cron lines, and placeholders.

use jiff::Timestamp;

use super::{CronLine, Due, Zone};

/// Due times in a row, from a loop over all minutes with Python's `zoneinfo`.
const CLOCK_CHANGES: [(&str, &str, &str); 7] = [
    (
        "Europe/Berlin",
        "30 2 * * *",
        "2027-03-27T01:30Z 2027-03-28T01:00Z 2027-03-29T00:30Z 2027-03-30T00:30Z",
    ),
    (
        "Europe/Berlin",
        "30 2 * * *",
        "2027-10-30T00:30Z 2027-10-31T00:30Z 2027-11-01T01:30Z 2027-11-02T01:30Z",
    ),
    (
        "Europe/Berlin",
        "*/20 * * * *",
        "2027-03-28T00:20Z 2027-03-28T00:40Z 2027-03-28T01:00Z 2027-03-28T01:20Z",
    ),
    (
        "Europe/Berlin",
        "*/20 * * * *",
        "2027-10-31T00:20Z 2027-10-31T00:40Z 2027-10-31T02:00Z 2027-10-31T02:20Z",
    ),
    (
        "Australia/Lord_Howe",
        "*/20 * * * *",
        "2027-10-02T15:10Z 2027-10-02T15:30Z 2027-10-02T15:40Z 2027-10-02T16:00Z",
    ),
    (
        "America/Santiago",
        "@daily",
        "2027-09-04T04:00Z 2027-09-05T04:00Z 2027-09-06T03:00Z 2027-09-07T03:00Z",
    ),
    (
        "Pacific/Apia",
        "30 2 * * *",
        "2011-12-29T12:30Z 2011-12-30T10:00Z 2011-12-30T12:30Z 2011-12-31T12:30Z",
    ),
];

fn ms(time: &str) -> u64 {
    time.parse::<Timestamp>()
        .unwrap()
        .as_millisecond()
        .try_into()
        .unwrap()
}

#[test]
fn skipped_time_is_due_after_the_gap_and_a_doubled_one_once() {
    for (zone, line, times) in CLOCK_CHANGES {
        let cron = CronLine::new(line, &Zone::new(Some(zone)).unwrap()).unwrap();
        let times: Vec<u64> = times.split(' ').map(ms).collect();
        for pair in times.windows(2) {
            for time_ms in (pair[0]..pair[1]).step_by(600_000).chain([pair[1] - 1]) {
                assert_eq!(cron.after(time_ms), Some(pair[1]), "{zone} {line}");
                assert_eq!(cron.before(time_ms + 1), Some(pair[0]), "{zone} {line}");
            }
        }
    }
}

#[test]
fn wrong_line_is_refused_with_its_field() {
    let utc = Zone::new(None).unwrap();
    for (line, expected) in [
        ("60 * * * *", "the minute is `60`"),
        ("60 * * * * *", "the second is `60`"),
        ("*/90 * * * *", "the minute"),
        ("*/0 * * * *", "the minute"),
        (", * * * *", "the minute"),
        ("0 24 * * *", "the hour"),
        ("0 22-2 * * *", "the hour"),
        ("0 0 0 * *", "the day of month"),
        ("0 0 * 13 *", "the month"),
        ("0 0 * * mön", "the day of week"),
        ("0 0 30 2 *", "never fires: its day of month"),
        ("0 0 31 4,6 *", "never fires"),
        ("", "five fields"),
        ("* * * *", "five fields"),
        ("0 0 0 1 1 * 2020", "five fields"),
        ("@reboot", "five fields"),
    ] {
        let error = CronLine::new(line, &utc).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
    for line in ["0 0 29 2 *", "0 0 L * *", "0 9 * jan mon-fri", "0 0 * * 7"] {
        CronLine::new(line, &utc).unwrap();
    }
}

#[test]
fn placeholders_are_filled_in_the_zone_and_other_braces_stay() {
    let due = Due {
        at_ms: ms("2027-01-01T23:00Z"),
        previous_ms: ms("2027-01-01T22:00Z"),
    };
    let utc = Zone::new(None).unwrap();
    assert_eq!(utc.fill("{due}", due).unwrap(), "2027-01-01T23:00:00Z");
    let berlin = Zone::new(Some("Europe/Berlin")).unwrap();
    assert_eq!(
        berlin
            .fill("{due} {{previous:%F},{due:%d/%H:%M}}", due)
            .unwrap(),
        "2027-01-02T00:00:00+01:00 {2027-01-01,02/00:00}"
    );
    let others = "{} {name} {dues} {due: n % 2} {due:1} }{ {due";
    assert_eq!(berlin.fill(others, due).unwrap(), others);
    let error = berlin.fill("{due:%!}", due).unwrap_err().to_string();
    assert!(error.contains("{due:%!}"), "{error}");
}
