//! Script lines about the masters' seats.
//!
//! ```text
//! want seat-1 retires=2 joins=h:7071 [node=77] [blind]      settle seat-1
//! begin-anew                                                seats
//! ```
//!
//! With `blind`, the caller assumes that no change was wanted before.

use std::fmt::Write as _;

use vivat_core::State;
use vivat_core::command::{Command, Joining, SeatChange, SeatCommand};
use vivat_shared::ids::{NodeId, Seat};

use super::Words;

pub fn command(words: &Words<'_>, state: &State) -> Option<Command> {
    let after = match words.at(0) {
        "want" => Some(SeatChange {
            retires: words
                .options
                .get("retires")
                .into_iter()
                .flat_map(|list| list.split(','))
                .map(|id| NodeId(words.value(id)))
                .collect(),
            joins: words.options.get("joins").map(|address| Joining {
                raft_address: (*address).to_owned(),
                node_id: words.options.get("node").map(|id| NodeId(words.value(id))),
            }),
        }),
        "settle" => None,
        "restore-at" => {
            let time_ms = words.parse(1);
            return Some(SeatCommand::Restore { time_ms }.into());
        }
        "begin-anew" => return Some(SeatCommand::BeginAnew.into()),
        _ => return None,
    };
    let seat: Seat = words.parse(1);
    let before = state.seats().get(&seat).filter(|_| !words.has("blind"));
    let before = before.cloned();
    let want = SeatCommand::Want {
        seat,
        before,
        after,
    };
    Some(want.into())
}

pub fn show(state: &State) -> String {
    let mut text = String::new();
    for (seat, change) in state.seats() {
        let retires: Vec<String> = change.retires.iter().map(ToString::to_string).collect();
        let joins = change.joins.as_ref().map_or_else(
            || "nobody".to_owned(),
            |joins| {
                let named = joins.node_id.map(|id| format!(" as {id}"));
                format!("{}{}", joins.raft_address, named.unwrap_or_default())
            },
        );
        writeln!(text, "{seat}: {} go, {joins} comes", retires.join(", ")).unwrap();
    }
    text
}
