//! The network between workers and masters breaks: no worker reaches the leader, a worker
//! reaches no master, and replies are lost while the leader dies (S4, S5, L1, L5).

use vivat_testkit::proxy::{Direction, Rule};

use crate::faults::{
    SHAPE, assert_ended_after, assert_nothing_again, assert_sound, await_true, begin, begin_large,
    begin_reduces, leader_of, many_maps, many_reduces,
};
use crate::harness::network::Link;
use crate::harness::{Cluster, Extras, Job, Setup, assert_same_as_oracle, parse};
use crate::zombie::{assert_replaced, epoch_of, map_on_disk};

/// How many replies each worker loses.
const ROUNDS: usize = 12;
/// Every request is larger than a ping, which has 17 bytes.
const REQUEST_BYTES_MIN: u64 = 18;

#[test]
fn a_leader_whom_no_worker_reaches_hands_over_and_loses_no_worker() {
    let mut cluster = Cluster::start_proxied(SHAPE);
    // Masters use these links to ask one another which of them the workers reach.
    cluster.network().open_hint_links();
    let job = many_maps("out");
    let (id, held) = begin(&cluster, &job, 71);

    let (old, term) = leader_of(&cluster);
    let cut = cluster.network().links(|link| match link {
        Link::Work { master, .. } | Link::Hint { master } => master == old,
        Link::Raft { .. } | Link::Client { .. } | Link::Segments { .. } => false,
    });
    let cut_at = jiff::Timestamp::now();
    let fault = cluster.network().set(&cut, Rule::Drop);
    fault.await_somewhere();
    held.release_worker(0);
    cluster.await_status("another leader in a later term", |status| {
        status.leader().is_some_and(|leader| leader != old) && status.term() > term
    });
    held.release();
    let log = cluster.master(old).log();
    assert!(
        log.contains("handing over"),
        "the leader did not hand over by itself: {log}"
    );
    let view = cluster.await_success(&id);
    assert_nothing_again(&view, cut_at);
    let status = cluster.await_status("a leader", |status| status.leader().is_some());
    assert_eq!(status.workers_lost(), 0, "L5: {}", status.0);
    cluster.network().heal(&cut);
    assert_same_as_oracle(&cluster, &job);
    assert_sound(&cluster);
}

#[test]
fn a_worker_that_nobody_leads_serves_on_and_its_late_report_is_refused() {
    let mut cluster = Cluster::start_as(&Setup {
        shape: SHAPE,
        extras: Extras::short_lease(),
        proxied: true,
        ..Setup::default()
    });
    let job = many_reduces("out");
    let (id, held) = begin_reduces(&cluster, &job, 72);
    let zombie = epoch_of(&mut cluster, 0);
    let map = map_on_disk(&cluster, &id);

    let cut = cluster
        .network()
        .links(|link| matches!(link, Link::Work { worker: 0, .. }));
    let cut_at = jiff::Timestamp::now();
    let fault = cluster.network().set(&cut, Rule::Drop);
    let segments = Link::Segments { worker: 0 };
    let served = cluster.network().set(&[segments], Rule::Pass);
    fault.await_somewhere();
    // The isolated worker finishes its reduces and cannot report them. The others fetch segments
    // from it for their next ones.
    held.release();
    cluster.await_status("one worker lost", |status| {
        status.workers_lost() == 1 && status.workers_live() == 2
    });
    assert!(
        served.passed_bytes() > 0,
        "no segment was fetched from the isolated worker"
    );
    cluster.network().heal(&cut);
    // S4: the worker has outcomes to report, but none is accepted.
    await_true("the zombie is told that its registration is stale", || {
        let log = cluster.worker(0).log();
        let refused = log
            .lines()
            .find(|line| line.contains("registration is stale"));
        refused.is_some_and(|line| unreported(line) > 0)
    });
    assert_replaced(&mut cluster, zombie, map, cut_at, &job);
}

/// How many outcomes a worker had to discard, from a line of its log.
fn unreported(line: &str) -> u32 {
    let field = line.split_whitespace();
    let mut counts = field.filter_map(|field| field.strip_prefix("unreported="));
    let count = counts
        .next()
        .unwrap_or_else(|| panic!("no count in {line}"));
    count
        .parse()
        .unwrap_or_else(|error| panic!("{count}: {error}"))
}

#[test]
#[ignore = "slow"]
fn replies_that_workers_never_get_leak_no_slot_though_the_leader_dies_over_them() {
    let mut cluster = Cluster::start_proxied_in_clear(SHAPE);
    let job = Job {
        split_bytes: 1024,
        ..many_maps("out")
    };
    let id = begin_large(&cluster, &job, 73);

    let (leader, _) = leader_of(&cluster);
    let lose = |cluster: &Cluster| {
        (0..SHAPE.workers)
            .map(|worker| {
                let link = Link::Work {
                    worker,
                    master: leader,
                };
                let fault = cluster
                    .network()
                    .lose_next_response(link, REQUEST_BYTES_MIN);
                (link, fault)
            })
            .collect::<Vec<_>>()
    };
    let began_at = jiff::Timestamp::now();
    for _ in 0..ROUNDS {
        for (link, fault) in lose(&cluster) {
            fault.await_at(&[(link, Direction::ToCaller)]);
        }
    }
    let running = cluster.show(&id).expect("the leader is well");
    assert!(
        !running.is_final(),
        "the job had ended before: {}",
        running.0
    );
    let last = lose(&cluster);
    last[0].1.await_somewhere();
    let kill = cluster.kill_leader();
    assert_eq!(
        kill.seat, leader,
        "another master leads than the one whose replies were lost"
    );
    cluster.await_other_leader(kill);
    let view = cluster.await_success(&id);
    // Everything that was granted ran once and was reported.
    assert_nothing_again(&view, began_at);
    assert_ended_after(&view, kill.at);
    assert_same_as_oracle(&cluster, &job);
    await_true("every slot is free", || {
        let nodes = parse(&cluster.vivat(&["node", "list", "-o", "json"]));
        let nodes = nodes.as_array().expect("a list").clone();
        nodes.len() == SHAPE.workers && nodes.iter().all(|node| node["busy"] == 0)
    });
    let (next, _) = leader_of(&cluster);
    await_true("every worker asks for work", || {
        cluster.metric(next, "pulls_waiting") == Some(3)
    });
    cluster.restart_master(kill.seat);
    assert_sound(&cluster);
}
