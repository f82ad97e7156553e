//! Each kind of link is stalled, half-open and reset in turn while a job needs it. Then all
//! links are slow, and a reply is lost. Deadlines pass as they should, and nothing hangs (S1,
//! S5, L1, L5).

use std::thread;
use std::time::{Duration, Instant};

use vivat_testkit::proxy::Rule;

use crate::faults::{
    SHAPE, assert_accounted, assert_ended_after, assert_nothing_again, assert_sound, leader_of,
    many_maps, many_reduces, others,
};
use crate::harness::network::{Link, between};
use crate::harness::{
    Cluster, Extras, Job, JobView, Setup, assert_same_as_oracle, describe, parse, vivat,
};

/// How long each rule is in force. A stall lasts longer than every deadline of the product
/// except that of long polls. Half-open connections stay half-open after the rule is removed.
const RULES: [(&str, Rule, Duration); 3] = [
    ("stalled", Rule::Stall, Duration::from_secs(6)),
    ("half-open", Rule::HalfOpen, Duration::from_millis(300)),
    ("reset", Rule::Reset, Duration::from_secs(2)),
];
const INPUT_BYTES: usize = 2 * 1024 * 1024;
/// How soon after a job's end a client must be told of it over a healed link.
const TOLD_WITHIN: Duration = Duration::from_secs(15);
/// Larger than the requests that precede a submission, which ask for its key and for the workers.
/// They have about 780 bytes. The test makes the submission long, so that it adds 1,000.
const SUBMISSION_BYTES_MIN: u64 = 1_300;

/// For each rule, runs a job, applies the rule to the links in the middle of it, and checks
/// the job.
fn run_under_faults(
    cluster: &Cluster,
    job: &Job,
    is_amid: fn(&JobView) -> bool,
    links: impl Fn(&Cluster) -> Vec<Link>,
    judge: fn(&JobView, jiff::Timestamp),
) {
    cluster.write_words(&job.input, INPUT_BYTES, 91);
    for (name, rule, lasts) in RULES {
        let job = Job {
            output: format!("{}-{name}", job.output),
            ..job.clone()
        };
        let id = cluster.submit(&job);
        cluster.await_job(&id, "the work that needs the link", is_amid);
        let links = links(cluster);
        let fault_at = jiff::Timestamp::now();
        let fault = cluster.network().set(&links, rule);
        fault.await_somewhere();
        // The fault lasts for a fixed time.
        thread::sleep(lasts);
        cluster.network().heal(&links);
        let view = cluster.await_success(&id);
        judge(&view, fault_at);
        assert_same_as_oracle(cluster, &job);
    }
    assert_sound(cluster);
}

#[test]
#[ignore = "slow"]
fn a_job_outlives_bad_links_between_masters() {
    let cluster = Cluster::start_proxied(SHAPE);
    let of_the_leader = |cluster: &Cluster| {
        let (leader, _) = leader_of(cluster);
        let links = others(leader).into_iter();
        links.flat_map(|other| between(leader, other)).collect()
    };
    run_under_faults(
        &cluster,
        &many_maps("out"),
        JobView::is_amid_maps,
        of_the_leader,
        assert_nothing_again,
    );
}

#[test]
#[ignore = "slow"]
fn a_job_outlives_bad_links_from_workers_to_masters() {
    let cluster = Cluster::start_proxied(SHAPE);
    let all = |cluster: &Cluster| {
        let network = cluster.network();
        network.links(|link| matches!(link, Link::Work { .. }))
    };
    run_under_faults(
        &cluster,
        &many_maps("out"),
        JobView::is_amid_maps,
        all,
        assert_nothing_again,
    );
    let status = cluster.await_status("a leader", |status| status.leader().is_some());
    assert_eq!(status.workers_lost(), 0, "L5: {}", status.0);
}

#[test]
#[ignore = "slow"]
fn a_job_outlives_bad_links_between_workers() {
    let cluster = Cluster::start_proxied(SHAPE);
    let all = |cluster: &Cluster| {
        let network = cluster.network();
        network.links(|link| matches!(link, Link::Segments { .. }))
    };
    let job = Job {
        split_bytes: 32 * 1024,
        reducers: 150,
        ..many_reduces("out")
    };
    // A worker that nobody can reach has lost its map outputs, so those maps may run again.
    let judge = |view: &JobView, fault_at| {
        assert_ended_after(view, fault_at);
        assert_accounted(view);
        assert_eq!(view.attempts("failed"), 0, "{}", view.0);
    };
    run_under_faults(&cluster, &job, JobView::is_amid_reduces, all, judge);
}

#[test]
#[ignore = "slow"]
fn a_client_that_waits_over_a_bad_link_is_told_of_the_end() {
    let cluster = Cluster::start_proxied(SHAPE);
    cluster.write_words("words.txt", INPUT_BYTES, 92);
    let links = cluster
        .network()
        .links(|link| matches!(link, Link::Client { .. }));
    let addresses = cluster.network().client_addresses();
    for (name, rule, lasts) in RULES {
        let job = many_maps(name);
        let id = cluster.submit(&job);
        let untouched = cluster.network().set(&links, Rule::Pass);
        let waited = thread::scope(|scope| {
            let client = scope.spawn(|| {
                let args = ["job", "wait", id.as_str()];
                let output = vivat(cluster.dir(), Some(&addresses), &args);
                (output, Instant::now())
            });
            untouched.await_passed();
            let fault = cluster.network().set(&links, rule);
            fault.await_somewhere();
            // The fault lasts for a fixed time.
            thread::sleep(lasts);
            cluster.network().heal(&links);
            cluster.await_success(&id);
            let ended_at = Instant::now();
            let (output, told_at) = client.join().expect("the client's thread ends");
            assert!(output.status.success(), "{name}: {}", describe(&output));
            told_at.saturating_duration_since(ended_at)
        });
        assert!(
            waited < TOLD_WITHIN,
            "{name}: the client heard of the end after {waited:?}"
        );
        assert_same_as_oracle(&cluster, &job);
    }
    assert_sound(&cluster);
}

#[test]
fn a_submission_whose_reply_is_lost_after_its_commit_is_one_job() {
    let cluster = Cluster::start_proxied_in_clear(SHAPE);
    cluster.write_words("words.txt", 64 * 1024, 93);
    let (leader, _) = leader_of(&cluster);
    let addresses = cluster.network().client_addresses();
    // Long names make the submission larger than the requests that precede it.
    let job = Job {
        key: Some("k".repeat(128)),
        ..many_maps(&"o".repeat(200))
    };
    let mut args = job.submit_args();
    args.extend(["--name".to_owned(), "n".repeat(128)]);
    args.extend(["-o".to_owned(), "json".to_owned()]);
    let args: Vec<&str> = args.iter().map(String::as_str).collect();

    let link = Link::Client { master: leader };
    let fault = cluster
        .network()
        .lose_next_response(link, SUBMISSION_BYTES_MIN);
    let output = vivat(cluster.dir(), Some(&addresses), &args);
    assert!(output.status.success(), "{}", describe(&output));
    fault.await_somewhere();
    let first = parse(&output);
    // This reply belongs to the second try. The first had already created the job.
    assert_eq!(first["created"], false, "S5: {}", describe(&output));
    let again = parse(&cluster.vivat(&args));
    assert_eq!(again["job_id"], first["job_id"], "S5");
    let jobs = cluster.jobs();
    assert_eq!(jobs.len(), 1, "{jobs:?}");
    let view = cluster.await_success(&jobs[0]);
    assert_accounted(&view);
    assert_same_as_oracle(&cluster, &job);
    assert_sound(&cluster);
}

#[test]
#[ignore = "slow"]
fn with_every_link_slow_a_job_is_slow_and_correct() {
    // On slow links masters need longer times: an answer must arrive within a heartbeat.
    let flags = [
        "--heartbeat-ms",
        "700",
        "--election-min-ms",
        "2000",
        "--election-max-ms",
        "4000",
    ];
    let cluster = Cluster::start_as(&Setup {
        shape: SHAPE,
        extras: Extras {
            master_args: flags.map(str::to_owned).to_vec(),
            ..Extras::default()
        },
        proxied: true,
        ..Setup::default()
    });
    cluster.write_words("words.txt", 512 * 1024, 94);
    let (leader, term) = leader_of(&cluster);
    let slow = Rule::Delay {
        fixed: Duration::from_millis(50),
        jitter: Duration::from_millis(250),
        seed: 94,
    };
    // All links except those for hints, which refuse connections.
    let all = cluster
        .network()
        .links(|link| !matches!(link, Link::Hint { .. }));
    let fault = cluster.network().set(&all, slow);
    let job = Job {
        split_bytes: 8 * 1024,
        reducers: 24,
        ..many_maps("out")
    };
    let addresses = cluster.network().client_addresses();
    let args = job.submit_args();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let begun_at = jiff::Timestamp::now();
    let output = vivat(cluster.dir(), Some(&addresses), &args);
    assert!(output.status.success(), "{}", describe(&output));
    let id = String::from_utf8_lossy(&output.stdout).trim().to_owned();
    let view = cluster.await_success(&id);
    for other in others(leader) {
        fault.await_both(between(leader, other)[0]);
    }
    for worker in 0..SHAPE.workers {
        fault.await_both(Link::Work {
            worker,
            master: leader,
        });
        fault.await_both(Link::Segments { worker });
    }
    fault.await_both(Link::Client { master: leader });
    assert_nothing_again(&view, begun_at);
    assert_same_as_oracle(&cluster, &job);
    assert_eq!(leader_of(&cluster), (leader, term), "there was an election");
    cluster.network().heal(&all);
    assert_sound(&cluster);
}
