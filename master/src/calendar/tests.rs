//! Changes of the clock, wrong cron lines, and placeholders.

use jiff::Timestamp;

use super::{CronLine, Due, Filler, Syntax, Zone};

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
        let cron = CronLine::new(line, &Zone::new(Some(zone)).unwrap(), Syntax::V0_7).unwrap();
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
        let error = CronLine::new(line, &utc, Syntax::V0_7)
            .unwrap_err()
            .to_string();
        assert!(error.contains(expected), "{error}");
    }
    for line in ["0 0 29 2 *", "0 0 L * *", "0 9 * jan mon-fri", "0 0 * * 7"] {
        CronLine::new(line, &utc, Syntax::V0_7).unwrap();
    }
}

/// The times are those of the fields that robfig/cron, the parser of Kubernetes, documents.
#[test]
fn steps_are_read_as_in_kubernetes_unless_release_0_6_has_stored_the_line() {
    let utc = Zone::new(None).unwrap();
    // This is a Friday.
    let times = |line, syntax| {
        let cron = CronLine::new(line, &utc, syntax).ok()?;
        let first = cron.after(ms("2030-03-01T00:00Z"))?;
        Some([first, cron.after(first)?])
    };
    let every_day = ["2030-03-01T06:00Z", "2030-03-02T06:00Z"];
    let mondays = ["2030-03-04T06:00Z", "2030-03-11T06:00Z"];
    for (line, new, old) in [
        ("0 6 */1 * MON", mondays, Some(every_day)),
        ("0 6 3,* * MON", mondays, Some(every_day)),
        ("0 6 4,11 * */1", mondays, Some(every_day)),
        ("0 6 */1 * */1", every_day, Some(every_day)),
        ("0 6 */1 * *", every_day, Some(every_day)),
        (
            "5/20 * * * *",
            ["2030-03-01T00:05Z", "2030-03-01T00:25Z"],
            None,
        ),
        (
            "0 6 * * MON/4",
            ["2030-03-01T06:00Z", "2030-03-04T06:00Z"],
            None,
        ),
    ] {
        assert_eq!(times(line, Syntax::V0_7), Some(new.map(ms)), "{line}");
        assert_eq!(
            times(line, Syntax::V0_6),
            old.map(|old| old.map(ms)),
            "{line}"
        );
        let differs = old.is_some_and(|old| old != new);
        assert_eq!(super::cron::has_other_days_in_0_6(line), differs, "{line}");
    }
}

fn fill(text: &str, zone: Option<&str>, syntax: Syntax) -> String {
    let due = Due {
        at_ms: ms("2027-01-01T23:00Z"),
        previous_ms: ms("2027-01-01T22:00Z"),
    };
    let filled = Filler::new(Zone::new(zone).unwrap(), syntax, due).fill(text);
    filled.unwrap_or_else(|error| error.to_string())
}

#[test]
fn placeholders_are_filled_in_the_zone_and_other_braces_stay() {
    for syntax in [Syntax::V0_6, Syntax::V0_7] {
        let in_berlin = |text| fill(text, Some("Europe/Berlin"), syntax);
        assert_eq!(fill("{due}", None, syntax), "2027-01-01T23:00:00Z");
        assert_eq!(
            in_berlin("{due} {{previous:%F},{due:%d/%H:%M}}"),
            "2027-01-02T00:00:00+01:00 {2027-01-01,02/00:00}"
        );
        let others = "{} {name} {dues} {due: n % 2} {due:1} }{ {{}} {due:%{x} ü{ü} {due";
        assert_eq!(in_berlin(others), others);
        assert!(in_berlin("{due:%!}").contains("cannot fill `{due:%!}`"));
    }
}

#[test]
fn shell_and_urls_get_what_they_expect_unless_release_0_6_has_stored_the_line() {
    for (text, new, old) in [
        ("${due:%d} $ {due:%d}", "${due:%d} $ 02", "$02 $ 02"),
        (
            "{{due:%d}}{due:%d}{{previous:%d}}",
            "{due:%d}02{previous:%d}",
            "{02}02{01}",
        ),
        (
            "https://h/{due:%z}?a+b={due:%z}",
            "https://h/+0100?a+b=%2B0100",
            "https://h/+0100?a+b=+0100",
        ),
        (
            "curl 'http://h?t={due:%z}' {due:%z}",
            "curl 'http://h?t=%2B0100' +0100",
            "curl 'http://h?t=+0100' +0100",
        ),
        (
            "s3://lake/a?{due:%z}",
            "s3://lake/a?+0100",
            "s3://lake/a?+0100",
        ),
    ] {
        assert_eq!(fill(text, Some("Europe/Berlin"), Syntax::V0_7), new);
        assert_eq!(fill(text, Some("Europe/Berlin"), Syntax::V0_6), old);
    }
}
