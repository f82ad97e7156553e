//! A client that waits for its job goes on waiting while there is no leader, up to a limit.

use crate::faults::{await_true, leader_of, many_maps};
use crate::harness::{
    Cluster, DEADLINE, HeldTasks, Process, Shape, assert_same_as_oracle, command,
};

/// Starts `submit --wait`, and kills two masters amid the job. Returns their seats too.
fn wait_without_a_leader(variables: &[(&str, &str)]) -> (Cluster, Process, HeldTasks, [usize; 2]) {
    let mut cluster = Cluster::start(Shape::THREE_MASTERS);
    cluster.write_words("words.txt", 64 * 1024, 5);
    let held = cluster.hold_maps();
    let mut submit = command(cluster.dir());
    submit.env("VIVAT_CLUSTER", cluster.addresses());
    submit.envs(variables.iter().copied());
    submit.args(many_maps("out").submit_args()).arg("--wait");
    let client = Process::spawn("client", submit, &cluster.path("client.log"));
    held.await_each(&cluster);
    let (leader, _) = leader_of(&cluster);
    let seats = [leader, (leader + 1) % 3];
    for seat in seats {
        cluster.kill_master(seat);
    }
    (cluster, client, held, seats)
}

#[test]
#[ignore = "slow"]
fn client_waits_through_an_outage_of_more_than_ten_seconds_and_says_so() {
    let (mut cluster, mut client, held, seats) = wait_without_a_leader(&[]);
    // The second line comes after twelve seconds.
    await_true("a second line about the outage", || {
        assert_eq!(client.exit_status(), None, "{}", client.log());
        client.log().matches("job-1: no leader for").count() >= 2
    });
    for seat in seats {
        cluster.restart_master(seat);
    }
    held.release();

    assert!(client.await_end(DEADLINE).success(), "{}", client.log());
    assert_same_as_oracle(&cluster, &many_maps("out"));
    cluster.assert_serves_another_job();
}

#[test]
fn client_that_gives_up_names_its_job_and_the_job_goes_on() {
    let (mut cluster, mut client, held, seats) = wait_without_a_leader(&[("VIVAT_OUTAGE_S", "1")]);
    assert_eq!(
        client.await_end(DEADLINE).code(),
        Some(5),
        "{}",
        client.log()
    );
    let log = client.log();
    assert!(log.contains("this does not end job-1"), "{log}");
    for seat in seats {
        cluster.restart_master(seat);
    }
    held.release();

    cluster.await_success("job-1");
    assert_same_as_oracle(&cluster, &many_maps("out"));
}
