//! Tests of masters that have trouble following: on an older copy of their disk, at a wrong
//! address, or over a slow or broken link. They must either report it or follow anyway.

use std::assert_matches;
use std::fs;
use std::num::NonZeroU64;
use std::time::Duration;

use vivat_core::command::{Command, DataCommand};
use vivat_master::raft::{FatalReason, RaftLimits, StartError, StragglerReason, Timing};
use vivat_shared::ids::Seat;
use vivat_shared::limits::VALUE_BYTES_MAX;
use vivat_testkit::files::copy;
use vivat_testkit::proxy::{Direction, Rule};

use crate::cluster::{Cluster, TIMEOUT, command};

/// How many values of 48 KiB are written. Ten of them pass the slow link in a second.
const VALUES: u64 = 105;
const LINK_BYTES_PER_SECOND: u64 = 512 * 1024;

/// Returns a follower of the current leader.
async fn follower(cluster: &Cluster) -> Seat {
    let leader = cluster.leader().await;
    let mut seats = cluster.seats().into_iter();
    seats.find(|seat| *seat != leader).unwrap()
}

/// Stops a follower, copies its disk, lets it follow for a while, and puts the copy back.
async fn put_older_copy_back(cluster: &mut Cluster) -> Seat {
    let index = cluster.propose_many(5).await;
    cluster.applied_everywhere(index).await;
    let seat = follower(cluster).await;
    cluster.kill(seat).await;
    let (dir, kept) = (cluster.dir(seat), cluster.dir(seat).with_extension("copy"));
    copy(&dir, &kept);
    cluster.start(seat).await;
    let index = cluster.propose_many(60).await;
    cluster.applied_everywhere(index).await;
    for other in cluster.seats() {
        // Followers learn this from the leader within a second.
        let node_id = cluster.status(seat).node_id;
        let handle = cluster.handle(other);
        cluster
            .until("all to remember what it acknowledged", || {
                let known = handle.acknowledged().get(&node_id).copied();
                known.filter(|known| *known >= index)
            })
            .await;
    }
    cluster.kill(seat).await;
    fs::remove_dir_all(&dir).unwrap();
    fs::rename(&kept, &dir).unwrap();
    seat
}

/// Returns a command that stores a value of the largest size. Every later snapshot contains it.
fn large_value(number: u64) -> Command {
    DataCommand::PutValue {
        key: number.to_string(),
        name: format!("value-{number}"),
        value: vec![7; VALUE_BYTES_MAX],
        expect_version: None,
    }
    .into()
}

async fn assert_refused(cluster: &mut Cluster, seat: Seat) {
    let outcomes = cluster.try_start(&[seat]).await;
    let (_, outcome) = &outcomes[0];
    let Err(StartError::DiskOld {
        last_index,
        acknowledged,
        ..
    }) = outcome
    else {
        panic!("{outcome:?}");
    };
    assert!(last_index + 60 <= *acknowledged, "{outcome:?}");
    let message = outcome.as_ref().unwrap_err().to_string();
    let hint = format!("`vivat cluster replace {}`", seat.0);
    assert!(message.contains(&hint), "{message}");
}

#[tokio::test(flavor = "multi_thread")]
async fn master_on_an_older_copy_of_its_disk_does_not_start() {
    let mut cluster = Cluster::new(3);
    cluster.start_all().await;
    let seat = put_older_copy_back(&mut cluster).await;
    assert_refused(&mut cluster, seat).await;
    assert!(cluster.propose(command()).await.0 > 65);
}

#[tokio::test(flavor = "multi_thread")]
async fn older_copy_is_known_though_every_other_master_was_restarted_meanwhile() {
    let mut cluster = Cluster::new(3);
    cluster.start_all().await;
    let seat = put_older_copy_back(&mut cluster).await;
    let others = cluster.nodes.keys().copied().collect::<Vec<_>>();
    for other in &others {
        cluster.kill(*other).await;
        cluster.start(*other).await;
        cluster.leader().await;
        let handle = cluster.handle(*other);
        cluster
            .until("it to learn from the one that stayed", || {
                (!handle.acknowledged().is_empty()).then_some(())
            })
            .await;
        cluster.propose(command()).await;
    }
    assert_refused(&mut cluster, seat).await;
}

/// openraft's leader relies on what a follower acknowledged. With assertions it would stop.
#[tokio::test(flavor = "multi_thread")]
async fn older_copy_that_started_unseen_ends_when_another_master_answers() {
    let mut cluster = Cluster::new(3).with_links().await;
    cluster.start_all().await;
    let seat = put_older_copy_back(&mut cluster).await;
    let leader = cluster.leader().await;
    let term = cluster.status(leader).term;
    let others = cluster.nodes.keys().copied().collect::<Vec<_>>();
    let own = others.iter().map(|other| (seat, *other));
    for link in own.clone() {
        cluster.links[&link].set(Direction::ToTarget, Rule::Reset);
    }
    cluster.start(seat).await;
    let handle = cluster.handle(leader);
    cluster
        .until("the leader to tell why it does not follow", || {
            let stragglers = handle.stragglers();
            let (found, straggler) = stragglers.first()?;
            (*found == seat && straggler.reason == StragglerReason::DiskOld).then_some(())
        })
        .await;
    for link in own {
        cluster.links[&link].heal();
    }
    let ended = tokio::time::timeout(TIMEOUT, cluster.handle(seat).wait_fatal()).await;
    assert_matches!(ended, Ok(FatalReason::DiskOld { .. }));
    assert_eq!(cluster.status(leader).term, term, "the leader stayed");
    assert!(cluster.propose(command()).await.0 > 65);
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_with_a_wrong_address_for_a_follower_finds_it_where_it_says_it_is() {
    let mut cluster = Cluster::new(3);
    // Nothing listens on this address, and no master can take it while the socket is bound.
    let nobody = tokio::net::TcpSocket::new_v4().unwrap();
    nobody.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let wrong = nobody.local_addr().unwrap().to_string();
    cluster.told.insert((Seat(1), Seat(2)), wrong);
    cluster.timing = Timing::default();
    cluster.start_all().await;
    let handle = cluster.handle(Seat(1));
    cluster
        .until("it to find the other master", || {
            let members = handle.members();
            let found = members.iter().find(|member| member.seat == Seat(2))?;
            (found.raft_address == cluster.addresses[&Seat(2)]).then_some(())
        })
        .await;
    cluster.hand_over(Seat(1)).await;
    cluster.kill(Seat(0)).await;
    let index = cluster.propose_many(3).await;
    cluster.applied_everywhere(index).await;
    assert_eq!(cluster.leader().await, Seat(1));
}

#[tokio::test(flavor = "multi_thread")]
async fn voter_that_does_not_follow_is_named_by_all_until_it_follows_again() {
    let mut cluster = Cluster::new(3);
    cluster.start_all().await;
    let absent = follower(&cluster).await;
    cluster.kill(absent).await;
    let named = |cluster: &Cluster| {
        let of = |seat: &Seat| cluster.handle(*seat).stragglers();
        let reported: Vec<_> = cluster.nodes.keys().map(of).collect();
        reported.iter().all(|reported| {
            let mut reported = reported.iter();
            let is_absent = reported.next().is_some_and(|(seat, straggler)| {
                *seat == absent && straggler.reason == StragglerReason::Unreachable
            });
            is_absent && reported.next().is_none()
        })
    };
    cluster
        .until("the absent one to be named", || {
            named(&cluster).then_some(())
        })
        .await;
    cluster.start(absent).await;
    cluster
        .until("nobody to be named", || {
            let silent = |seat: &Seat| cluster.handle(*seat).stragglers().is_empty();
            cluster.nodes.keys().all(silent).then_some(())
        })
        .await;
}

/// The leader reaches only master 1, which votes for another leader only when it no longer gets
/// messages from the old one.
#[tokio::test(flavor = "multi_thread")]
async fn five_masters_of_which_three_are_connected_have_a_leader() {
    let mut cluster = Cluster::new(5).with_links().await;
    cluster.start_all().await;
    cluster.hand_over(Seat(0)).await;
    let index = cluster.propose_many(3).await;
    cluster.applied_everywhere(index).await;
    // Masters 0 and 1 are connected, and so are 1, 2 and 3. Master 4 is alone.
    let cut = [(0, 2), (0, 3), (0, 4), (1, 4), (2, 4), (3, 4)];
    cluster.set_links(&cut, Rule::Reset);
    let connected = [Seat(1), Seat(2), Seat(3)];
    cluster
        .until("a leader among those who are connected", || {
            connected.into_iter().find(|seat| {
                let handle = cluster.handle(*seat);
                let leads = handle.leadership().borrow().is_leader;
                leads
                    && handle
                        .quorum_acked_ago()
                        .is_some_and(|ago| ago < handle.lease())
            })
        })
        .await;
}

/// The slow links stand for all that delays a vote, such as a handshake or the voter's disk.
#[tokio::test(flavor = "multi_thread")]
async fn votes_that_take_the_shortest_election_timeout_elect_a_leader() {
    let mut cluster = Cluster::new(3).with_links().await;
    cluster.timing.election_max_ms = 1_000;
    cluster.start_all().await;
    let index = cluster.propose_many(1).await;
    cluster.applied_everywhere(index).await;
    let old = cluster.leader().await;

    let late = Rule::Delay {
        fixed: Duration::from_millis(cluster.timing.election_min_ms),
        jitter: Duration::ZERO,
        seed: 0,
    };
    for link in cluster.links.values() {
        link.set(Direction::ToCaller, late);
    }
    cluster.kill(old).await;
    cluster
        .until("a winner of the election", || {
            let mut seats = cluster.nodes.keys().copied();
            seats.find(|seat| cluster.handle(*seat).leadership().borrow().is_leader)
        })
        .await;

    cluster.set_links(&[(0, 1), (0, 2), (1, 2)], Rule::Pass);
    let index = cluster.propose_many(1).await;
    cluster.applied_everywhere(index).await;
}

/// A keep-alive waits behind the snapshot, which must not break the connection.
#[tokio::test(flavor = "multi_thread")]
async fn snapshot_arrives_over_a_link_that_it_fills_for_seconds() {
    let mut cluster = Cluster::new(3).with_links().await;
    cluster.limits = RaftLimits {
        in_flight_max: 8,
        snapshot_interval_entries: 40,
        log_margin_entries: 20,
        ..RaftLimits::default()
    };
    cluster.start_all().await;
    let absent = follower(&cluster).await;
    let seen = cluster.status(absent).last_log_index;
    cluster.kill(absent).await;
    let leader = cluster.leader().await;
    for number in 0..VALUES {
        cluster.propose(large_value(number)).await;
    }
    let handle = cluster.handle(leader);
    cluster
        .until("a purge past the absent follower", || {
            (handle.status().purged_index > seen).then_some(())
        })
        .await;
    let bytes_per_second = NonZeroU64::new(LINK_BYTES_PER_SECOND).unwrap();
    let rule = Rule::Bandwidth { bytes_per_second };
    // Whoever leads: on a busy machine, that may change.
    for ((_, to), link) in &cluster.links {
        if *to == absent {
            link.set(Direction::ToTarget, rule);
        }
    }
    let began = tokio::time::Instant::now();
    cluster.start(absent).await;
    let deadline = Duration::from_secs(180);
    while cluster.status(absent).snapshot_index <= seen {
        assert!(began.elapsed() < deadline, "{:?}", cluster.status(absent));
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    eprintln!("the snapshot took {:?}", began.elapsed());
    assert!(
        began.elapsed() > Duration::from_secs(5),
        "the link was slow"
    );
}
