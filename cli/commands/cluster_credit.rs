//! `vivat cluster credit`: what each member gave to the cluster and used of it.
//!
//! A worker gives and a client uses. Both can have the same name, and then share a line.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};
use vivat_client::CreditView;
use vivat_shared::caller::Sort;

use crate::app::App;
use crate::args::Print;
use crate::failure::Failure;
use crate::quantity::{ByteSize, TimeSpan};
use crate::table::{TextTable, number, state, text};

/// The credit of one name: what its worker gave, and what its client used.
#[derive(Debug, Default)]
struct Balance {
    name: String,
    worker: Option<CreditView>,
    client: Option<CreditView>,
}

impl Balance {
    /// Returns the worker's state; `None` if the name has no worker.
    fn worker_state(&self) -> Option<&'static str> {
        self.worker.as_ref().map(|worker| {
            if worker.shut_out {
                "revoked"
            } else if worker.is_connected {
                "live"
            } else {
                "away"
            }
        })
    }

    /// Says whether the client may call the cluster; `None` if the name has no client.
    fn client_state(&self) -> Option<&'static str> {
        let client = self.client.as_ref();
        client.map(|client| {
            if client.shut_out {
                "revoked"
            } else {
                "allowed"
            }
        })
    }

    fn given_ms(&self) -> u64 {
        self.worker.as_ref().map_or(0, |worker| worker.ran_ms)
    }

    fn given_bytes(&self) -> u64 {
        self.worker.as_ref().map_or(0, |worker| worker.bytes)
    }

    fn used_ms(&self) -> u64 {
        self.client.as_ref().map_or(0, |client| client.ran_ms)
    }

    fn used_bytes(&self) -> u64 {
        self.client.as_ref().map_or(0, |client| client.bytes)
    }

    fn form(&self) -> Value {
        json!({
            "name": self.name,
            "worker": self.worker_state(),
            "client": self.client_state(),
            "given_ms": self.given_ms(),
            "used_ms": self.used_ms(),
            "given_bytes": self.given_bytes(),
            "used_bytes": self.used_bytes(),
        })
    }
}

/// Pairs workers and clients by name, and sorts by time given, largest first.
fn balances(credits: Vec<CreditView>) -> Vec<Balance> {
    let mut by_name: BTreeMap<String, Balance> = BTreeMap::new();
    for credit in credits {
        let name = credit.who.name.to_string();
        let balance = by_name.entry(name.clone()).or_default();
        balance.name = name;
        match credit.who.sort {
            Sort::Worker => balance.worker = Some(credit),
            Sort::Client => balance.client = Some(credit),
            Sort::Master => {}
        }
    }
    let mut balances: Vec<Balance> = by_name.into_values().collect();
    balances.sort_by_key(|balance| Reverse(balance.given_ms()));
    balances
}

/// Lists what each member gave and used.
pub async fn list(app: &App) -> Result<(), Failure> {
    let balances = balances(app.client()?.list_credits().await?);
    match app.print {
        Print::Json | Print::Ndjson => {
            let forms: Vec<_> = balances.iter().map(Balance::form).collect();
            return app.json_list(&forms);
        }
        Print::Name => {
            let names = balances.iter().map(|balance| format!("{}\n", balance.name));
            return app.data(&names.collect::<String>());
        }
        Print::Table | Print::Wide => {}
    }
    let heads = [
        "NAME",
        "WORKER",
        "CLIENT",
        "TIME GIVEN",
        "TIME USED",
        "BYTES GIVEN",
        "BYTES USED",
    ];
    let mut sheet = TextTable::new(app, &heads);
    let time = |ms| number(TimeSpan(Duration::from_millis(ms)));
    for balance in &balances {
        sheet.row([
            text(&balance.name),
            state(balance.worker_state().unwrap_or("-")),
            text(balance.client_state().unwrap_or("-")),
            time(balance.given_ms()),
            time(balance.used_ms()),
            number(ByteSize(balance.given_bytes())),
            number(ByteSize(balance.used_bytes())),
        ]);
    }
    sheet.print(
        app,
        "nobody has joined or changed anything yet: only members with an identity are listed",
    )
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
            .map(|it| (it.name.as_str(), it.given_ms(), it.used_ms()))
            .collect();
        assert_eq!(lines, [("bob", 9, 0), ("ann", 5, 7), ("eve", 0, 8)]);
    }
}
