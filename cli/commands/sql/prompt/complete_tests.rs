//! What is offered where. In each line, `|` is the cursor.

use vivat_table::ColumnName;

use super::complete::{Names, complete};

struct Shop;

fn column(name: &str) -> ColumnName {
    ColumnName {
        name: name.to_owned(),
        fields: Vec::from_iter((name == "owner").then(|| column("email"))),
    }
}

impl Names for Shop {
    fn tables(&self) -> Vec<String> {
        ["sales", "shops", "game-logs"].map(String::from).into()
    }

    fn columns(&self, queries: &[String]) -> Vec<ColumnName> {
        let names = |query: &String| match query.replace('"', "").as_str() {
            "select * from sales" => vec!["price", "Order Date", "end", "pr\x1b[2J"],
            "select * from shops" => vec!["city", "owner"],
            "select * from 'a.csv'" | "select * from read ('a.csv')" => vec!["größe"],
            "with t as (select 1 one) select * from t" => vec!["one"],
            _ => Vec::new(),
        };
        queries.iter().flat_map(names).map(column).collect()
    }

    fn entries(&self, folder: &str) -> Vec<String> {
        let names = if folder.is_empty() {
            "data/ .git/"
        } else {
            "it's.csv \x1b[2J"
        };
        names.split(' ').map(String::from).collect()
    }
}

const CASES: &[(&str, &str)] = &[
    ("sel|", "select"),
    ("select 1; SEL|", "SELECT"),
    ("select * fr|", "from"),
    ("select * from s|", "sales shops"),
    ("from sales, g|", "\"game-logs\""),
    ("from sales order |", "by"),
    ("select | from sales", "\"end\" \"Order Date\" price"),
    ("select \"Order D| from sales", "\"Order Date\""),
    ("select \"Order D|\" from sales", "\"Order Date"),
    ("select cit| from sales", ""),
    ("select cit|", "city"),
    ("select grö|", "größe"),
    ("select sum(|) from read('a.csv')", "größe"),
    ("select b.| from sales a join shops as b", "city owner"),
    ("select shops.owner.| from shops", "email"),
    ("select owner.e| from shops", "email"),
    ("select extract(year from |) from shops", "city owner"),
    ("from shops where city in (from sales) and |", "city owner"),
    ("with t as (select 1 one) select | from t", "one"),
    ("with top as (select 1) from t|", "top"),
    ("select 1 as total from sales order by tot|", "total"),
    ("select strpt|", "strptime("),
    ("select cast(price as big|", "bigint"),
    ("from '|", "'data/"),
    ("from 'data/|", "'data/it''s.csv'"),
    ("from 'data/it''|' limit 1", "'data/it''s.csv"),
    ("select 1 -- fr|", ""),
    ("select ';' /* ' */ fr|", "from"),
    (".ta|", ".tables"),
    (".mode l|", "line"),
    ("\\d sa|", "sales"),
    (".read d|", "data/"),
];

#[test]
fn candidates_fit_the_place_of_the_cursor() {
    for (line, expected) in CASES {
        let cursor = line.find('|').unwrap();
        let (_, found) = complete(&line.replace('|', ""), cursor, "from 'a.csv';", &Shop);
        let found: Vec<_> = found.into_iter().map(|pair| pair.replacement).collect();
        assert_eq!(found.join(" "), *expected, "{line}");
    }
}

#[test]
fn any_part_of_a_statement_can_be_completed_anywhere() {
    for (line, _) in CASES {
        for (cut, _) in line.char_indices() {
            for text in [&line[..cut], &line[cut..]] {
                for cursor in (0..=text.len()).filter(|at| text.is_char_boundary(*at)) {
                    let (start, _) = complete(text, cursor, text, &Shop);
                    assert!(text.get(start..cursor).is_some(), "{text} at {cursor}");
                }
            }
        }
    }
}
