//! `vivat cluster check`: checks that all masters have the same state.
//!
//! Every master chains a hash over the entries that it applied. It keeps the hash at its last entry
//! and at the recent multiples of 64. Masters may be at different entries, so the command compares
//! them at the highest index for which every responding master still has a hash.
//!
//! The command exits with 1 if the states differ, or if the cluster works without one of its
//! masters, which may have any state.
//!
//! It exits with 5 (try again later) if fewer than two masters respond, if a responding
//! master does not follow the leader, or if one is so new or so far behind that it shares no index
//! with the others. It names workers that are not healthy, but they do not change the exit code.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};
use vivat_client::{ClusterView, MasterView, NodeView};
use vivat_shared::shown::shown;
use vivat_view::failure::{Failure, exit};
use vivat_view::health::unhealthy;

use crate::app::App;
use crate::app::table::{TextTable, number, state, text};
use crate::args::Print;
use crate::commands::cluster;

/// Maximum number of retries while the masters share no index, which happens during writes.
pub const LOOKS_MAX: u32 = 10;
/// Pause before asking again.
pub const PAUSE: Duration = Duration::from_millis(200);
/// Fewer masters cannot be compared.
const COMPARED_MIN: usize = 2;

/// The result of comparing the masters' hashes.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Comparison {
    /// All masters that answered have the same hash at this index.
    Equal(u64),
    /// The hashes at this index differ.
    Different(u64),
    /// Too few masters answered: only this many.
    TooFew(usize),
    /// The masters that answered share no index.
    Apart,
}

/// Returns false if enough masters answered, but share no index.
pub fn is_comparable(view: &ClusterView) -> bool {
    compare(&view.masters) != Comparison::Apart
}

/// Compares the masters and prints the result. `nodes` is `None` if no leader has listed them.
pub fn check(app: &App, view: &ClusterView, nodes: Option<&[NodeView]>) -> Result<(), Failure> {
    let result = check_masters(app, view, nodes);
    for worker in unhealthy(nodes.unwrap_or_default()) {
        app.footnote(&shown(&worker.text));
    }
    cluster::note_unknown_health(app, view, nodes);
    result
}

fn check_masters(app: &App, view: &ClusterView, nodes: Option<&[NodeView]>) -> Result<(), Failure> {
    let (index, equal) = match compare(&view.masters) {
        Comparison::Equal(index) => (index, true),
        Comparison::Different(index) => (index, false),
        Comparison::TooFew(count) => return Err(too_few(count, view.masters.len())),
        Comparison::Apart => return Err(apart()),
    };
    print(app, view, nodes, index, equal)?;
    if !equal {
        return Err(different(index));
    }
    cluster::warn(app, view);
    check_presence(&view.masters)
}

/// Checks that all masters answer and follow the leader.
fn check_presence(masters: &[MasterView]) -> Result<(), Failure> {
    if let Some(master) = masters.iter().find(|master| !master.reachable) {
        return Err(unreachable(master));
    }
    match masters.iter().find(|master| master.not_following.is_some()) {
        Some(master) => Err(not_following(master)),
        None => Ok(()),
    }
}

fn compare(masters: &[MasterView]) -> Comparison {
    let answered: Vec<&MasterView> = masters.iter().filter(|master| master.reachable).collect();
    if answered.len() < COMPARED_MIN {
        return Comparison::TooFew(answered.len());
    }
    // Masters of 0.1.0 send only the hashes at multiples of 64, so none before entry 64.
    let is_old = answered.iter().any(|master| master.newest_hash.is_none());
    let points: Vec<BTreeMap<u64, u64>> = answered
        .iter()
        .map(|master| {
            let newest = master.newest_hash.filter(|_| !is_old);
            master
                .hash_points
                .clone()
                .into_iter()
                .chain(newest)
                .collect()
        })
        .collect();
    if is_old && points.iter().all(BTreeMap::is_empty) {
        return Comparison::Equal(0);
    }
    let common = points[0].keys().rev().find(|index| {
        let mut others = points[1..].iter();
        others.all(|points| points.contains_key(index))
    });
    let Some(&index) = common else {
        return Comparison::Apart;
    };
    let first = points[0][&index];
    if points.iter().all(|points| points[&index] == first) {
        Comparison::Equal(index)
    } else {
        Comparison::Different(index)
    }
}

fn print(
    app: &App,
    view: &ClusterView,
    nodes: Option<&[NodeView]>,
    index: u64,
    equal: bool,
) -> Result<(), Failure> {
    match app.print {
        Print::Json | Print::Ndjson => {
            let mut json = comparison(view, index, equal);
            json["unhealthy_workers"] = json!(nodes.map(unhealthy));
            app.json(&json)
        }
        Print::Name => app.data(if equal { "equal\n" } else { "different\n" }),
        Print::Table | Print::Wide => {
            let mut sheet = TextTable::new(app, &["SEAT", "ROLE", "APPLIED", "HASH AT", "HASH"]);
            for master in &view.masters {
                sheet.row([
                    number(master.seat.0),
                    state(&master.role),
                    number(master.applied_index),
                    number(index),
                    text(hash_at(master, index).unwrap_or_else(|| "-".to_owned())),
                ]);
            }
            sheet.print(app, "no masters")
        }
    }
}

fn comparison(view: &ClusterView, index: u64, equal: bool) -> Value {
    let masters = view.masters.iter().map(|master| {
        json!({
            "id": master.seat.0,
            "reachable": master.reachable,
            "applied_index": master.applied_index,
            "state_hash": hash_at(master, index),
            "not_following": master.not_following,
        })
    });
    json!({
        "cluster_id": view.cluster_id,
        "equal": equal,
        "hash_index": index,
        "masters": masters.collect::<Vec<_>>(),
    })
}

fn hash_at(master: &MasterView, index: u64) -> Option<String> {
    let newest = master.newest_hash.filter(|(at, _)| *at == index);
    let newest = newest.map(|(_, hash)| hash);
    let hash = master.hash_points.get(&index).copied().or(newest)?;
    Some(format!("{hash:016x}"))
}

fn too_few(answered: usize, of: usize) -> Failure {
    Failure::new(
        "too-few-masters",
        exit::TEMPORARY,
        format!("{answered} of {of} masters answered; two are needed to compare"),
    )
    .hint("try again when more masters run: `vivat cluster members`")
}

fn apart() -> Failure {
    Failure::new(
        "masters-apart",
        exit::TEMPORARY,
        "the masters that answered are too far apart to be compared at one index",
    )
    .hint("try again when the last one has caught up: `vivat cluster members`")
}

fn unreachable(master: &MasterView) -> Failure {
    let seat = master.seat.0;
    Failure::new(
        "master-unreachable",
        exit::FAILED,
        format!("seat {seat} did not answer, and was not compared; the others are equal"),
    )
    .hint(format!(
        "start that master; if its disk is lost, type `vivat cluster replace {seat}`"
    ))
}

fn not_following(master: &MasterView) -> Failure {
    let seat = master.seat.0;
    Failure::new(
        "not-following",
        exit::TEMPORARY,
        format!("seat {seat} answers and does not follow the leader"),
    )
    .hint("`vivat cluster status` says why; what was compared is equal")
}

fn different(index: u64) -> Failure {
    Failure::new(
        "states-differ",
        exit::FAILED,
        format!("the masters' states differ at entry {index}"),
    )
    .hint("keep the directories of all masters, and report it: this must never happen")
}

#[cfg(test)]
mod tests {
    use vivat_shared::ids::{NodeId, Seat};

    use super::*;

    fn master(seat: u32, points: &[(u64, u64)]) -> MasterView {
        MasterView {
            seat: Seat(seat),
            node_id: NodeId(u64::from(seat) + 1),
            role: "follower".to_owned(),
            client_address: String::new(),
            raft_address: String::new(),
            http_address: String::new(),
            pid: 1,
            reachable: true,
            votes: true,
            last_log_index: 0,
            applied_index: 0,
            purged_index: 0,
            hash_index: 0,
            state_hash: String::new(),
            hash_points: points.iter().copied().collect(),
            version: "0.2.0".to_owned(),
            reads_level: 1,
            newest_hash: None,
            not_following: None,
        }
    }

    fn silent(seat: u32) -> MasterView {
        MasterView {
            reachable: false,
            ..master(seat, &[])
        }
    }

    #[test]
    fn masters_are_compared_at_the_highest_index_that_all_know() {
        let first = master(0, &[(64, 1), (128, 2), (192, 3)]);
        let second = master(1, &[(64, 1), (128, 2)]);
        let all = [first, second, master(2, &[(128, 2), (192, 9)])];
        assert_eq!(compare(&all), Comparison::Equal(128));
    }

    #[test]
    fn one_other_hash_at_the_common_index_is_a_difference() {
        let all = [
            master(0, &[(64, 1)]),
            master(1, &[(64, 1)]),
            master(2, &[(64, 7)]),
        ];
        assert_eq!(compare(&all), Comparison::Different(64));
    }

    #[test]
    fn a_silent_master_is_left_out_and_one_alone_cannot_be_compared() {
        let (first, second) = (master(0, &[(64, 1)]), master(1, &[(64, 1)]));
        let two = [first.clone(), second, silent(2)];
        assert_eq!(compare(&two), Comparison::Equal(64));
        assert_eq!(
            compare(&[first, silent(1), silent(2)]),
            Comparison::TooFew(1)
        );
    }

    #[test]
    fn a_silent_master_fails_the_check_although_the_others_are_equal() {
        let mut all = vec![master(0, &[(64, 1)]), master(1, &[(64, 1)])];
        assert!(check_presence(&all).is_ok());
        all.push(silent(2));
        assert_eq!(check_presence(&all).unwrap_err().exit, exit::FAILED);
    }

    #[test]
    fn masters_without_a_common_index_are_apart_and_young_ones_are_equal() {
        let far = [master(0, &[(640, 1)]), master(1, &[(64, 2)])];
        assert_eq!(compare(&far), Comparison::Apart);
        let fresh = [master(0, &[(64, 1)]), master(1, &[])];
        assert_eq!(compare(&fresh), Comparison::Apart);
        assert_eq!(
            compare(&[master(0, &[]), master(1, &[])]),
            Comparison::Equal(0)
        );
    }

    #[test]
    fn young_masters_are_compared_at_their_last_entry_or_not_at_all() {
        let young = |seat, newest| MasterView {
            newest_hash: Some(newest),
            ..master(seat, &[])
        };
        let compare_both = |first, second| compare(&[young(0, first), young(1, second)]);
        assert_eq!(compare_both((9, 1), (9, 1)), Comparison::Equal(9));
        assert_eq!(compare_both((9, 1), (9, 2)), Comparison::Different(9));
        assert_eq!(compare_both((9, 1), (8, 2)), Comparison::Apart);
        let old = [young(0, (9, 1)), master(1, &[])];
        assert_eq!(compare(&old), Comparison::Equal(0), "0.1.0 does not say");
    }
}
