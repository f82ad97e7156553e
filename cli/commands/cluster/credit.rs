//! `vivat cluster credit`: what each member gave to the cluster and used of it.
//!
//! A worker gives and a client uses. Both can have the same name, and then share a line.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::Serialize;
use vivat_client::CreditView;
use vivat_shared::caller::Sort;
use vivat_view::failure::Failure;
use vivat_view::quantity::{ByteSize, TimeSpan};

use crate::app::App;
use crate::app::table::{Column, number, or_dash, state, text};

const COLUMNS: &[Column<Balance>] = &[
    Column::Usual("NAME", |it| text(&it.name)),
    Column::Usual("WORKER", |it| state(it.worker.unwrap_or("-"))),
    Column::Usual("CLIENT", |it| or_dash(it.client)),
    Column::Usual("TIME GIVEN", |it| number(TimeSpan::from_ms(it.given_ms))),
    Column::Usual("TIME USED", |it| number(TimeSpan::from_ms(it.used_ms))),
    Column::Usual("BYTES GIVEN", |it| number(ByteSize(it.given_bytes))),
    Column::Usual("BYTES USED", |it| number(ByteSize(it.used_bytes))),
];

/// What the worker and the client of one name gave and used.
#[derive(Debug, Default, Serialize)]
struct Balance {
    name: String,
    worker: Option<&'static str>,
    client: Option<&'static str>,
    given_ms: u64,
    used_ms: u64,
    given_bytes: u64,
    used_bytes: u64,
}

/// Pairs workers and clients by name, and sorts by time given, largest first.
fn balances(credits: Vec<CreditView>) -> Vec<Balance> {
    let mut by_name: BTreeMap<String, Balance> = BTreeMap::new();
    for credit in credits {
        let name = credit.who.name.to_string();
        let balance = by_name.entry(name.clone()).or_default();
        balance.name = name;
        let revoked = credit.shut_out.then_some("revoked");
        match credit.who.sort {
            Sort::Worker => {
                let state = if credit.is_connected { "live" } else { "away" };
                balance.worker = revoked.or(Some(state));
                (balance.given_ms, balance.given_bytes) = (credit.ran_ms, credit.bytes);
            }
            Sort::Client => {
                balance.client = revoked.or(Some("allowed"));
                (balance.used_ms, balance.used_bytes) = (credit.ran_ms, credit.bytes);
            }
            Sort::Master => {}
        }
    }
    let mut balances: Vec<Balance> = by_name.into_values().collect();
    balances.sort_by_key(|balance| Reverse(balance.given_ms));
    balances
}

/// Lists what each member gave and used.
pub async fn list(app: &App) -> Result<(), Failure> {
    let balances = balances(app.client()?.list_credits().await?);
    let when_empty =
        "nobody has joined or changed anything yet: only members with an identity are listed";
    app.list(&balances, |it| it, COLUMNS, when_empty)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn credit(who: &str, ran_ms: u64) -> CreditView {
        CreditView {
            who: who.parse().unwrap(),
            ran_ms,
            bytes: 0,
            is_connected: false,
            shut_out: false,
        }
    }

    #[test]
    fn worker_and_client_of_one_name_share_a_line_and_the_largest_giver_is_first() {
        let credits = [
            ("worker/ann", 5),
            ("worker/bob", 9),
            ("client/ann", 7),
            ("client/eve", 8),
        ];
        let credits = credits.map(|(who, ran_ms)| credit(who, ran_ms));
        let lines = balances(credits.to_vec());
        let lines: Vec<_> = lines
            .iter()
            .map(|it| (it.name.as_str(), it.given_ms, it.used_ms))
            .collect();
        assert_eq!(lines, [("bob", 9, 0), ("ann", 5, 7), ("eve", 0, 8)]);
    }
}
