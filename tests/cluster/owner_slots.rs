//! `vivat cluster limit --slots`.

use serde_json::{Value, json};

use crate::each::write;
use crate::each_cluster::{run, start};
use crate::harness::{Cluster, describe};
use crate::owners::write_identity;

fn owners(cluster: &Cluster, flags: &str) -> Value {
    let output = run(cluster, &format!("cluster limit -o json {flags}"), 0);
    let limits: Value = serde_json::from_slice(&output.stdout).expect("it is JSON");
    limits["owners"].clone()
}

#[test]
fn owner_at_its_limit_waits_across_an_election_while_others_run_and_goes_on_when_it_rises() {
    let mut cluster = start(3, 1, &[]);
    write(cluster.dir(), "in", "word\n");
    write_identity(&cluster, "ann", "client/submit/ann");
    run(&cluster, "cluster limit --slots 1", 2);
    run(&cluster, "cluster limit ann --slots none --identity ann", 6);
    run(&cluster, "cluster limit bob --identity ann", 6);
    let told = describe(&run(&cluster, "cluster limit bob --disk 1GiB", 0));
    assert!(told.contains("nobody called client/bob"), "{told}");
    run(&cluster, "cluster limit ann --slots 0", 0);

    let job = cluster.submit_line(&["submit", "word-count", "in", "--identity", "ann"]);
    cluster.await_job(&job, "it waits", |view| {
        view.0["reason"] == "WAITING_FOR_OWNER_LIMIT"
    });
    let kill = cluster.kill_leader();
    cluster.await_other_leader(kill);
    run(&cluster, "submit word-count in --wait", 0);
    let why = describe(&run(&cluster, &format!("job why {job}"), 0));
    assert!(why.contains("slots granted to ann: 0 of 0"), "{why}");

    let own = owners(&cluster, "--identity ann");
    assert_eq!(
        json!([own[0]["owner"], own[0]["slots_max"], own[1]]),
        json!(["ann", 0, null])
    );
    assert_eq!(owners(&cluster, "bob")[0]["disk_bytes_max"], 1 << 30);

    run(&cluster, "cluster limit --default --slots 1", 0);
    assert_eq!(owners(&cluster, "ann --slots default")[0]["slots_max"], 1);
    cluster.await_success(&job);
}
