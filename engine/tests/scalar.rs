//! Tests the parsers of numbers, dates and times.

use proptest::prelude::*;
use vivat_engine::scalar::{
    Moment, Numeral, ValueKind, double, is_ambiguous, short, shown, sorted_text, time_key,
};

#[test]
fn times_are_read_as_people_and_logs_write_them() {
    for (text, clock, seconds) in [
        ("2026-11-21", "2026-11-21 00:00:00", 1_795_219_200),
        ("2026/11/21 16:48", "2026-11-21 16:48:00", 1_795_279_680),
        ("2026-11-21T16:48:21Z", "2026-11-21 16:48:21", 1_795_279_701),
        (
            "2026-11-21 16:48:21.5+01:00",
            "2026-11-21 16:48:21.5",
            1_795_276_101,
        ),
        (
            "[21/Nov/2026:16:48:21 -0130]",
            "2026-11-21 16:48:21",
            1_795_285_101,
        ),
        ("21.11.2026 8:05", "2026-11-21 08:05:00", 1_795_248_300),
        ("1.2.2026", "2026-02-01 00:00:00", 1_769_904_000),
        ("2026-2-1", "2026-02-01 00:00:00", 1_769_904_000),
        ("1-Feb-2026", "2026-02-01 00:00:00", 1_769_904_000),
        ("20260201", "2026-02-01 00:00:00", 1_769_904_000),
        ("1795279701.25", "2026-11-21 16:48:21.25", 1_795_279_701),
        ("1795279701000", "2026-11-21 16:48:21", 1_795_279_701),
    ] {
        let moment = Moment::read(text.as_bytes()).expect(text);
        assert_eq!(moment.clock(None).map(shown).as_deref(), Some(clock));
        assert_eq!(moment.since_1970().map(|it| it.0), Some(seconds), "{text}");
    }
    for text in [
        "",
        "12",
        "2026-13-01",
        "2026-11-21 25:00",
        "21-11-2026",
        "2026-11-21x",
        "3/4/2026",
        "21.11.26",
        "10.10.10.2026",
        "20261301",
    ] {
        assert!(Moment::read(text.as_bytes()).is_none(), "{text}");
    }
}

#[test]
fn times_are_sorted_by_their_instant_and_other_texts_as_they_are() {
    for (text, expected) in [
        ("21/Nov/2026:16:48:21 +0100", "2026-11-21 15:48:21"),
        ("2026-11-21T16:48:21+01:00", "2026-11-21 15:48:21"),
        ("2026-11-21T16:48:21", "2026-11-21 16:48:21"),
        ("2026-11-21 16:48:21", "2026-11-21 16:48:21"),
        ("2026-11-21 00:00:00", "2026-11-21"),
        ("2026-11-21", "2026-11-21"),
        ("21.11.2026", "2026-11-21"),
        ("8:05", "08:05:00.000000000"),
        ("2026-11-21x", "2026-11-21x"),
        ("Oslo", "Oslo"),
    ] {
        let sorted = sorted_text(text.as_bytes());
        assert_eq!(&*sorted, expected.as_bytes(), "{text}");
    }
}

fn in_utc(text: &str) -> Option<String> {
    Moment::read(text.as_bytes()).map(|moment| shown(moment.utc()))
}

#[test]
fn one_instant_is_the_same_in_every_form() {
    for text in [
        "20261121 16:48",
        "202611211648",
        "20261121164800",
        "20261121T164800Z",
        "2026-11-21 4:48 PM",
        "2026-11-21 04:48:00pm",
        "2026-11-21 16:48:00,000",
        "2026-11-21 16:48:00 +0000 UTC",
        "2026.11.21 16:48:00",
        "2026-Nov-21 16:48",
        "Nov 21 2026 16:48",
        "Nov. 21, 2026, 4:48 p.m.",
        "November 21st, 2026 at 4:48 PM",
        "21 November 2026 16:48",
        "Sat, 21 Nov 2026 17:48:00 +0100",
        "Sat Nov 21 16:48:00 2026",
        "Sat Nov 21 16:48:00 UTC 2026",
        "1795279680",
        "1795279680000",
        "1795279680000000",
        "1795279680000000000",
    ] {
        assert_eq!(
            in_utc(text).as_deref(),
            Some("2026-11-21 16:48:00"),
            "{text}"
        );
    }
    for (text, expected) in [
        ("2026-01-01 12:30 AM", "2026-01-01 00:30:00"),
        ("2026-01-01 12:30 PM", "2026-01-01 12:30:00"),
        ("Dec 1 2024", "2024-12-01 00:00:00"),
        ("Sept 3, 2024", "2024-09-03 00:00:00"),
        ("Feb 29 08:00:00", "0000-02-29 08:00:00"),
        ("946684800000", "2000-01-01 00:00:00"),
    ] {
        assert_eq!(in_utc(text).as_deref(), Some(expected), "{text}");
    }
}

#[test]
fn texts_that_only_resemble_dates_are_none() {
    for text in [
        "May",
        "Dec 2024",
        "Dec 1",
        "Marty 1 2024",
        "Mar 32 2024",
        "2024.1.5",
        "2026-11-21 13:00 PM",
        "11-21-2026",
        "12345678901",
        "-1795279680",
    ] {
        assert_eq!(in_utc(text), None, "{text}");
    }
    assert!(is_ambiguous(b"3/4/2026 8:05 PM") && !is_ambiguous(b"2026/3/4"));
}

#[test]
fn common_times_are_ordered_by_the_same_key_without_being_parsed() {
    for clock in ["", " 00:00:00", "T00:00:00", " 16:48:21", "T16:48:21"] {
        for end in ["", "Z", ".5", "+01:00"] {
            let text = format!("2026-11-21{clock}{end}").into_bytes();
            let parsed = time_key(&text).map_or(text.clone(), String::into_bytes);
            assert_eq!(sorted_text(&text), parsed, "{clock}{end}");
        }
    }
}

#[test]
fn numbers_and_times_without_a_year_are_read_only_where_a_time_is_expected() {
    for text in ["20261121", "202611211648", "1795279680", "Nov 21 16:48:00"] {
        let text = text.as_bytes();
        assert!(Moment::read(text).is_some() && Moment::written(text).is_none());
    }
    let without_year = Moment::read(b"11-21 16:48:00").unwrap();
    assert_eq!(without_year.since_1970(), None);
    assert!(sorted_text(b"Feb  1 00:00:01") < sorted_text(b"Apr 10 00:00:01"));
    assert!(sorted_text(b"11:00 AM") < sorted_text(b"1:00 PM"));
}

#[test]
fn last_day_of_the_calendar_is_a_time_like_others() {
    let last = Moment::written(b"9999-12-31T23:59:59Z").unwrap();
    assert_eq!(last.since_1970(), Some((253_402_300_799, 0)));
    assert!(last.clock(Some(&jiff::tz::TimeZone::UTC)).is_some());
    assert_eq!(&*sorted_text(b"31.12.9999"), b"9999-12-31");
}

#[test]
fn only_iso_forms_give_a_column_its_type() {
    for text in [
        "21.11.2026",
        "Dec 1 2024",
        "2026-11-21 04:48 PM",
        "2026-02-30",
        "25:00",
    ] {
        assert_eq!(ValueKind::infer(text.as_bytes()), ValueKind::Text, "{text}");
    }
    assert_eq!(ValueKind::infer(b"2026-11-21 16:48:21,5"), ValueKind::Time);
}

proptest! {
    #[test]
    fn fast_paths_agree_with_the_grammar_of_numbers(text in "[-+.e0-9n]{0,8}") {
        let number = Numeral::parse(text.as_bytes());
        prop_assert_eq!(double(&text).is_some(), number.is_some());
        let plain = number.filter(|it| it.exponent.is_none() && !text.starts_with('+'));
        let found = short(text.as_bytes());
        let found = found.map(|(units, places)| (Some(units.into()), places.into()));
        prop_assert_eq!(found, plain.map(|it| (it.units(), it.part.len())));
    }

    #[test]
    fn no_text_makes_the_parser_of_times_panic(
        text in "([0-9]{1,10}|[-/.:,+T \\[\\]]|Nov|Sat|PM|9999-12-31){0,12}",
    ) {
        let _ = (in_utc(&text), sorted_text(text.as_bytes()), ValueKind::infer(text.as_bytes()));
    }
}

proptest! {
    #[test]
    fn iso_time_is_what_the_general_parser_reads(
        date in "[12]9[67][09]-[01][0-3]-[0-3][019]",
        clock in "[T ][0-2][0-4]:[056]0(:[056][09]([.,][01]{0,10})?)?(Z|-01:30|Z0)?",
    ) {
        let text = date + &clock;
        let facts = |moment: Moment| (moment.elapsed(), moment.has_offset());
        let iso = Moment::iso(text.as_bytes());
        prop_assert_eq!(iso.map(facts), Moment::written(text.as_bytes()).map(facts));

        let elapsed_ns = iso.map(|moment| moment.elapsed().as_nanos());
        let exact = elapsed_ns.filter(|ns| ns % 1_000 == 0).map(|ns| ns / 1_000);
        prop_assert_eq!(iso.and_then(Moment::microseconds).map(i128::from), exact);
    }
}
