//! Words as people write and store them. Each program is compared with its oracle.

use crate::common::{Inputs, Shape};
use proptest::prelude::*;
use vivat_shared::passed_over::PassedOver;

const LARGE: usize = 64 << 20;
const ONE: Shape = Shape {
    split_bytes: 1 << 20,
    reducers: 1,
    memory_bytes: LARGE,
};

/// Words of many scripts as people write them, each with its composed form.
const WORDS_WITH_MARKS: [(&str, &str); 11] = [
    ("हिन्दी", "हिन्दी"),
    ("தமிழ்", "தமிழ்"),
    ("مُحَمَّد", "مُحَمَّد"),
    ("น้ำ", "น้ำ"),
    ("שָׁלוֹם", "שָׁלוֹם"),
    // Decomposed, as in the names of files from a Mac.
    ("cafe\u{301}", "caf\u{E9}"),
    ("mu\u{308}ller", "m\u{FC}ller"),
    ("\u{1112}\u{1161}\u{11AB}", "\u{D55C}"),
    // With joiners inside the word and, only in Malayalam, after it.
    ("می\u{200C}خواهم", "می\u{200C}خواهم"),
    ("ක්\u{200D}ෂ", "ක්\u{200D}ෂ"),
    ("അവന്\u{200D}", "അവന്\u{200D}"),
];

#[test]
fn letters_keep_their_marks_and_are_one_word_as_they_are_stored() {
    for (word, composed) in WORDS_WITH_MARKS {
        let lines = "line ".repeat(20);
        let text = format!(
            "{word}, {}{word}\u{200C} {lines}\n{word}",
            "long ".repeat(12)
        );
        let inputs = Inputs::new(&[text.as_bytes()]);
        for program in ["word-count", "inverted-index", "term-vector"] {
            inputs.check(program, &[], &[1 << 20], &[LARGE]);
            inputs.check(program, &[("words", "whitespace")], &[1 << 20], &[LARGE]);
        }
        for (fold_case, word) in [("false", word), ("true", composed)] {
            let (out, _) = inputs.run("word-count", &[("fold-case", fold_case)], ONE);
            let mut expected = [
                "line\t20\n".to_owned(),
                "long\t12\n".to_owned(),
                format!("{word}\t3\n"),
            ];
            expected.sort();
            assert_eq!(String::from_utf8(out).unwrap(), expected.concat());
        }
    }
}

#[test]
fn folded_words_are_one_however_they_are_stored() {
    let inputs = Inputs::new(&["Cafe\u{301} caf\u{E9} CAFE\u{301}".as_bytes()]);
    let (out, _) = inputs.run("word-count", &[("fold-case", "true")], ONE);
    assert_eq!(String::from_utf8(out).unwrap(), "caf\u{E9}\t3\n");
}

#[test]
fn soft_hyphens_are_no_letters() {
    let inputs = Inputs::new(&["Donau\u{AD}dampf Donaudampf\u{AD} \u{AD}".as_bytes()]);
    let (out, _) = inputs.run("word-count", &[], ONE);
    assert_eq!(out, b"Donaudampf\t2\n");
}

#[test]
fn marks_without_a_letter_and_joiners_at_the_end_are_no_part_of_words() {
    let text = "1\u{20E3} \u{301}a\u{200C}\u{200D} b\u{200D}";
    let inputs = Inputs::new(&[text.as_bytes()]);
    let (out, _) = inputs.run("word-count", &[], ONE);
    assert_eq!(String::from_utf8(out).unwrap(), "a\t1\nb\t1\n");
    inputs.check("word-count", &[], &[1 << 20], &[LARGE]);
}

#[test]
fn lines_that_are_not_utf_8_are_told_and_their_words_counted_as_far_as_they_go() {
    let text = b"one caf\xE9 \xFF\nplain\nna\xEFve\n\xC3\xA9t\xC3\xA9\n";
    let inputs = Inputs::new(&[text]);
    for program in ["word-count", "inverted-index", "term-vector"] {
        for parameters in [
            &[][..],
            &[("words", "whitespace")],
            &[("fold-case", "true")],
        ] {
            let (_, counters) = inputs.run(program, parameters, ONE);
            assert_eq!(counters[PassedOver::NoUtf8.counter()], 2, "{program}");
        }
    }
    let (_, counters) = inputs.run("inverted-index", &[("positions", "true")], ONE);
    assert_eq!(counters[PassedOver::NoUtf8.counter()], 2);
    let (_, counters) = Inputs::new(&["Ünïcode\n".as_bytes()]).run("word-count", &[], ONE);
    assert!(!counters.contains_key(PassedOver::NoUtf8.counter()));
}

#[test]
fn stop_words_leave_out_what_is_found_of_them() {
    let text = "Don't go, cafe\u{301} Ahab don't";
    let inputs = Inputs::new(&[text.as_bytes()]);
    let parameters = [("stop-words", "don't, Caf\u{E9}")];
    let (out, _) = inputs.run("term-vector", &parameters, ONE);
    assert_eq!(out, b"in/0.txt\tahab:1\tgo:1\n");
    inputs.check("term-vector", &parameters, &[1 << 20], &[LARGE]);
}

/// Makes texts of letters, marks, joiners and separators in any order.
fn any_letters() -> impl Strategy<Value = Vec<u8>> {
    let pieces = [
        "a",
        "E",
        "é",
        "Ω",
        "\u{212B}",
        "ẛ",
        "അ",
        "क",
        "가",
        "\u{11A8}",
        "\u{301}",
        "\u{323}",
        "\u{93F}",
        "\u{94D}",
        "\u{D4D}",
        "\u{AD}",
        "\u{200C}",
        "\u{200D}",
        "\u{FE0F}",
        " ",
        "\n",
        "’",
        "1",
        "\u{A0}",
        "a long word ",
        "without_a_blank_in_it_and_longer_than_a_window_of_bytes_is",
    ];
    let pieces = pieces
        .map(str::as_bytes)
        .into_iter()
        .chain([&b"\xFF"[..], b"\xE2\x80"]);
    let pieces: Vec<&[u8]> = pieces.collect();
    let pieces = prop::collection::vec(prop::sample::select(pieces), 0..60);
    pieces.prop_map(|pieces| pieces.concat())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn any_letters_and_marks_are_the_words_that_the_oracle_finds(
        text in any_letters(),
        words in prop::sample::select(&["letters", "whitespace"][..]),
        fold_case in prop::sample::select(&["true", "false"][..]),
    ) {
        let inputs = Inputs::new(&[&text]);
        let parameters = [("words", words), ("fold-case", fold_case)];
        inputs.check("word-count", &parameters, &[1 << 20], &[LARGE]);
        let parameters = [("words", words), ("positions", "true")];
        inputs.check("inverted-index", &parameters, &[1 << 20], &[LARGE]);
    }
}
