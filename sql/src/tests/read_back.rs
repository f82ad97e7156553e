//! Every row that a query writes is there when another query reads the file.

use vivat_testkit::dice::Dice;
use vivat_testkit::seeds::of_simulation;

use super::{Files, ONE_TASK, TINY_SPLITS};

const SEEDS: u64 = 3;
/// Texts that a reader might take for the structure of a file.
const TEXTS: [&str; 16] = [
    "", " ", "\t", ",", ";", "\"", "\n", "\r", "\n,\n", "\r\n", "#", "Total", "null", "{}", "\\",
    "a, b",
];

/// Returns a row of `values`. Most fields are null, so that whole rows are blank.
fn draw_row(dice: &mut Dice, width: u64) -> String {
    let fields: Vec<_> = (0..width)
        .map(|_| {
            if dice.chance(60) {
                "null::text".to_owned()
            } else {
                format!("'{}'", dice.pick(&TEXTS).unwrap())
            }
        })
        .collect();
    format!("({})", fields.join(", "))
}

#[test]
fn rows_are_read_back_in_every_format() {
    let files = Files::new(&[]);
    for seed in of_simulation(SEEDS) {
        let (mut dice, width) = (Dice::new(seed), 1 + seed % 3);
        let count = dice.between(1, 30);
        let rows: Vec<_> = (0..count).map(|_| draw_row(&mut dice, width)).collect();
        let query = format!("select * from (values {})", rows.join(", "));
        let written = files.answer(ONE_TASK, &query);

        for format in ["csv", "csv.gz", "jsonl", "jsonl.zst", "parquet"] {
            files.save(&format!("t.{format}"), format, &query);
            let counted =
                files.answer(TINY_SPLITS, &format!("select count(*) n from 't.{format}'"));
            assert_eq!(
                counted,
                format!("n|{count}"),
                "seed {seed}, {format}: {query:?}"
            );
            let read = files.answer(ONE_TASK, &format!("from 't.{format}'"));
            assert_eq!(read, written, "seed {seed}, {format}");
        }
    }
}

#[test]
fn commas_within_fields_do_not_win_over_the_delimiter() {
    for table in [
        "\"id\"\t\"last, first\"\n\"1\"\t\"Oak, Al\"\n",
        "id;\"last, first\"\n1;\"Oak, Al\"\n",
        "id|\"last, first\"|n\r\n1|\"Oak, Al\"|\"\"\"\"\r\n",
        "id\tlast, first\tn\n1\tOak, Al\t3\n",
        "id,\"last, first\",\"a;b\"\n1,\"Oak, Al\",\"c;d\"\n",
    ] {
        Files::new(&[("t.csv", table)]).gives(
            "select id, \"last, first\" who from 't.csv'",
            "id,who|1,\"Oak, Al\"",
        );
    }
}

#[test]
fn name_of_the_only_column_suggests_no_delimiter() {
    let files = Files::new(&[]);
    files.save("t.csv", "csv", "from (values ('a;b'), (';')) t(\"x;y\")");
    files.gives("select count(\"x;y\") n from 't.csv'", "n|2");
}
