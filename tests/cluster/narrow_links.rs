//! Links that pass small messages and lose large ones, in one direction and for good (L2, L12).

use std::{fs, thread};

use vivat_testkit::proxy::{Direction, Rule};

use crate::faults::{leader_of, others};
use crate::harness::network::{Link, way};
use crate::harness::{Cluster, Shape};

/// Writes so many files that their list fills several packets.
fn write_inputs(cluster: &Cluster) {
    fs::create_dir(cluster.path("in")).expect("it is ours");
    for number in 900..1_200 {
        let path = cluster.path(&format!("in/{number}.csv"));
        fs::write(path, format!("n\n{number}\n")).expect("it is ours");
    }
}

/// Runs a query with a long text and a long plan, and checks its answer.
fn run_long_query(cluster: &Cluster, output: &str) {
    let numbers: Vec<String> = (1_000..1_500).map(|number| number.to_string()).collect();
    let numbers = numbers.join(",");
    let query = format!("select count(*) as n from 'in/*.csv' where n in ({numbers})");
    let output = format!("vivat://{output}");
    let id = cluster.submit_line(&["sql", &query, "--output", &output, "--detach"]);
    cluster.await_success(&id);
    let answer = cluster.run(&["sql", &format!("from '{output}'")]);
    assert_eq!(answer, b"n\n200\n");
}

#[test]
fn leader_behind_a_narrow_link_is_replaced() {
    for is_outbound in [true, false] {
        let cluster = Cluster::start_proxied(Shape {
            masters: 3,
            workers: 1,
            slots: 1,
        });
        write_inputs(&cluster);
        let (leader, _) = leader_of(&cluster);
        let narrow = |other| {
            if is_outbound {
                way(leader, other)
            } else {
                way(other, leader)
            }
        };
        let ways: Vec<_> = others(leader).into_iter().flat_map(narrow).collect();

        let fault = cluster.network().set_ways(&ways, Rule::LoseLarge);

        fault.await_somewhere();
        cluster.await_status("another leader", |status| {
            status.leader().is_some_and(|now| now != leader)
        });
        run_long_query(&cluster, "count");
    }
}

#[test]
#[ignore = "slow"]
fn tasks_leave_a_worker_whose_grants_or_reports_are_lost() {
    let run = |direction: Direction| {
        let cluster = Cluster::start_proxied(Shape {
            masters: 1,
            workers: 2,
            slots: 1,
        });
        write_inputs(&cluster);
        let link = Link::Work {
            worker: 0,
            master: 0,
        };
        let network = cluster.network();
        let fault = network.set_ways(&[(link, direction)], Rule::LoseLarge);

        // Four at once leave no worker without a task.
        thread::scope(|scope| {
            for output in ["a", "b", "c", "d"] {
                scope.spawn(|| run_long_query(&cluster, output));
            }
        });

        fault.await_somewhere();
        let nodes = cluster.run(&["node", "list"]);
        let nodes = String::from_utf8_lossy(&nodes);
        assert!(nodes.contains("has not got through"), "{nodes}");
    };
    thread::scope(|scope| {
        scope.spawn(|| run(Direction::ToCaller));
        scope.spawn(|| run(Direction::ToTarget));
    });
}
