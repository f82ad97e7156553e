//! The SQL prompt in a terminal with colours: errors, commands, completion and wide tables.

use std::fs;

use crate::faults::await_true;
use crate::harness::{Cluster, Shape, Terminal, parse};

fn start() -> (Cluster, Terminal) {
    let cluster = Cluster::start(Shape {
        masters: 1,
        workers: 1,
        slots: 1,
    });
    fs::create_dir(cluster.path("shop")).expect("the test owns it");
    for (name, text) in [
        (
            "shop/sales.csv",
            "shop,price,Order Date\nnorth,1.10,2026-01-31\n",
        ),
        (
            "shop/shops.jsonl",
            "{\"city\":\"東京\",\"owner\":{\"email\":\"a@b\"}}\n",
        ),
        (
            "views.sql",
            "create view doubled as select price * 2 as twice from sales;",
        ),
    ] {
        fs::write(cluster.path(name), text).expect("the test owns it");
    }
    let terminal = Terminal::start(&cluster, &["sql", "--tables", "shop"]);
    terminal.await_text(0, |text| text.contains("sql> "));
    (cluster, terminal)
}

/// Types a line, and returns what is printed between it and the next prompt.
fn enter(terminal: &mut Terminal, line: &str) -> String {
    let offset = terminal.text().len();
    terminal.press(&format!("{line}\r"));
    let text = terminal.await_text(offset, |text| {
        text.contains('\n') && (text.ends_with("sql> ") || text.ends_with("...> "))
    });
    text.split_once('\n').expect("it was awaited").1.to_owned()
}

#[test]
fn errors_are_red_and_what_they_quote_is_escaped() {
    let (_cluster, mut terminal) = start();
    for line in [
        "selec 1;",
        "from sale;",
        "select prize from sales;",
        ".nonsense",
    ] {
        let answer = enter(&mut terminal, line);
        assert!(
            answer.contains("error: ") && !answer.contains("\\u{1b}"),
            "{answer}"
        );
    }
    assert_eq!(
        terminal
            .printed()
            .matches("\x1b[1;31merror:\x1b[0m")
            .count(),
        4
    );

    let answer = enter(&mut terminal, "select cast(chr(27) || '[41m' as int);");
    assert!(
        answer.contains("[41m") && !terminal.printed().contains("\x1b[41m"),
        "{answer}"
    );
}

#[test]
fn commands_of_other_prompts_work_without_a_semicolon() {
    let (_cluster, mut terminal) = start();
    for (lines, expected) in [
        (&["help", "HELP;", ".help", "\\?"][..], "Tab completes"),
        (&[".tables", "\\d", "\\dt"], "shop/sales.csv"),
        (&[".schema sales", "\\d 'shop/sales.csv'"], "Order Date"),
        (&["\\df strp"], "strptime"),
        (&[".read nothing.sql"], "nothing.sql"),
        (&[".mode html"], "table, wide or line"),
        (&["select 7 as"], "...> "),
        (&["exit"], "a statement is open"),
        (&[";"], "exit\n   7\n"),
    ] {
        for line in lines {
            let answer = enter(&mut terminal, line);
            assert!(answer.contains(expected), "{line}: {answer}");
        }
    }
    let offset = terminal.text().len();
    terminal.press("\x1b[200~.mode line\nselect 8\n\tas pasted;\x1b[201~\r");
    terminal.await_text(offset, |text| {
        text.contains("pasted = 8") && text.ends_with("sql> ")
    });

    terminal.press(".exit\r");
    await_true("the prompt's end", || terminal.exit_status().is_some());
    assert!(
        terminal
            .exit_status()
            .is_some_and(|status| status.success())
    );
    assert_eq!(terminal.settings(), terminal.before);
}

#[test]
fn tab_completes_names_without_starting_a_job() {
    let (cluster, mut terminal) = start();
    cluster.run(&["data", "put", "stored", "shop/sales.csv"]);
    cluster.run(&[
        "sql",
        "select price as quantity from 'shop/sales.csv'",
        "--output=lake",
        "--parts-format=delta",
    ]);
    enter(&mut terminal, ".read views.sql");
    for (typed, expected) in [
        ("from sal", "from sales"),
        ("select strpt", "strptime("),
        ("select \"ord", "\"Order Date\""),
        ("from shops s where s.owner.e", "s.owner.email"),
        ("from doubled where tw", "where twice"),
        ("from 'shop/sa", "'shop/sales.csv'"),
        ("from 'vivat://s", "'vivat://stored'"),
        ("from 'vivat://stored' where pric", "where price"),
        ("from 'lake' where quantit", "where quantity"),
        (
            "from read('shop/sales.csv', no_header => true) where colu",
            "where column",
        ),
    ] {
        let offset = terminal.text().len();
        terminal.press(&format!("\x15{typed}"));
        // On a busy machine, the columns may come too late for the first key.
        await_true(expected, || {
            terminal.press("\t");
            terminal.text()[offset..].contains(expected)
        });
    }
    let jobs = parse(&cluster.vivat(&["job", "list", "-o=json"]));
    assert_eq!(jobs.as_array().map(Vec::len), Some(1));
}

#[test]
fn tab_knows_the_columns_of_the_last_statement_after_a_comment() {
    let (cluster, mut terminal) = start();
    fs::write(cluster.path("other.csv"), "zebras,n\n1,2\n").expect("the test owns it");
    enter(&mut terminal, "from 'other.csv';");
    enter(&mut terminal, "-- a note");
    let offset = terminal.text().len();
    terminal.press("select zeb");
    await_true("the column", || {
        terminal.press("\t");
        terminal.text()[offset..].contains("zebras")
    });
}

#[test]
fn wide_result_fits_the_terminal_and_a_pipe_gets_all_of_it() {
    let (cluster, mut terminal) = start();
    let query = "select null a, x b, x c, x d, 12345 e from (select repeat('東京', 20) x);";
    let whole = "東京".repeat(20);
    let piped = format!("a,b,c,d,e\n,{whole},{whole},{whole},12345\n");
    assert_eq!(cluster.run(&["sql", query]), piped.as_bytes());

    terminal.resize(50);
    let answer = enter(&mut terminal, query);
    let row = answer
        .lines()
        .find(|line| line.starts_with("null"))
        .expect(&answer);
    assert!(
        console::measure_text_width(row) == 50 && row.ends_with("12345"),
        "{answer}"
    );
    assert!(answer.contains("2 of 5 columns left out: c, d"), "{answer}");
    assert!(terminal.printed().contains("\x1b[90mnull"));
    assert!(!enter(&mut terminal, &format!("explain {query}")).contains("shows all"));

    for mode in [".mode wide", "\\x"] {
        enter(&mut terminal, mode);
        assert_eq!(
            enter(&mut terminal, query).matches(&whole).count(),
            3,
            "{mode}"
        );
    }
}
