//! `docs/metrics.md` lists exactly the metrics that masters and workers serve.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use crate::harness::{Cluster, Extras, Identities, Shape, free_address, web};
use crate::programs::ROOT;
use crate::surface::metric_names;

/// Returns the metrics in the first column of the page's tables, like `vivat_master_jobs{state}`.
fn documented() -> BTreeSet<String> {
    let page = fs::read_to_string(Path::new(ROOT).join("docs/metrics.md"));
    page.expect("it is in the checkout")
        .lines()
        .filter_map(|line| line.split('|').nth(1))
        .flat_map(|cell| cell.split('`'))
        .filter(|word| word.starts_with("vivat_"))
        // It needs a broken worker. A unit test of the master has its name.
        .filter(|word| !word.starts_with("vivat_master_workers_unhealthy"))
        .map(str::to_owned)
        .collect()
}

#[test]
fn page_lists_what_masters_and_workers_serve() {
    let address = free_address();
    let extras = Extras {
        worker_args: vec![format!("--metrics={address}")],
        ..Extras::default()
    };
    let shape = Shape {
        workers: 1,
        ..Shape::default()
    };
    let mut cluster = Cluster::start_with(shape, &extras);

    // A metric with labels appears only when there is something to count: a master that does not
    // follow, an attempt, a member who joins, and a refused call.
    let kill = cluster.kill_leader();
    cluster.await_other_leader(kill);
    cluster.assert_serves_another_job();
    let token = cluster.run(&[
        "cluster",
        "token",
        "create",
        "--role=client",
        "--access=read",
    ]);
    let token = String::from_utf8(token).expect("it is text");
    fs::write(cluster.path("guest.toml"), "").expect("the test owns it");
    cluster.run(&[
        "cluster",
        "join",
        "--config=guest.toml",
        "--id=guest",
        "--as=guest",
        token.trim(),
    ]);
    let refused = cluster.vivat(&["value", "put", "a", "1", "--identity=guest.pem"]);
    assert_eq!(refused.status.code(), Some(6));

    let admin = cluster
        .identities()
        .map(Identities::admin)
        .expect("it uses TLS");
    let read_all = || {
        let masters = (0..shape.masters)
            .filter(|seat| *seat != kill.seat)
            .map(|seat| web::get(cluster.web_address_of(seat), "/metrics", Some(admin)));
        let worker = web::get_from_worker(&address, "/metrics", admin);
        Some(metric_names(masters.chain([worker])))
    };
    let served = cluster.poll("a master that does not follow", read_all, |names| {
        names.iter().any(|name| name.contains("not_following"))
    });
    let served: BTreeSet<String> = served.iter().map(|name| name.replace("{}", "")).collect();
    let documented = documented();
    let differences: Vec<_> = served.symmetric_difference(&documented).collect();
    assert!(
        differences.is_empty(),
        "only served, or only in docs/metrics.md: {differences:?}"
    );
}
