//! The bounds of secrets. `scripts/secrets.txt` has the rules.

use vivat_core::snapshot::encode;
use vivat_shared::secrets::JOB_SECRETS_MAX;

use crate::script::Runner;

fn opened() -> Runner {
    let mut runner = Runner::default();
    runner.run("open 1");
    runner.run("raise-level 4");
    runner
}

#[test]
fn thousand_secrets_fit_and_workers_with_the_same_ones_store_them_once() {
    let mut runner = opened();
    runner.run("register alpha");
    runner.run("register beta");
    let secrets: Vec<String> = (0..2_000)
        .map(|user| format!("bucket-of-user-{user}=user-{user}"))
        .collect();
    let refused = runner.run(&format!("announce worker-1 1 {}", secrets.join(" ")));
    assert!(refused.contains("bytes of names and owners"), "{refused}");

    let bytes = ["worker-1", "worker-2"].map(|worker| {
        let reply = runner.run(&format!(
            "announce {worker} 2 {}",
            secrets[..1_000].join(" ")
        ));
        assert!(reply.contains("done"), "{reply}");
        encode(runner.state()).len()
    });
    assert!(bytes[0] > 20_000 && bytes[1] < bytes[0] + 100, "{bytes:?}");
}

#[test]
fn job_with_too_many_secrets_or_a_bad_name_is_refused_without_quoting_it() {
    let mut runner = opened();
    let names: Vec<String> = (0..=JOB_SECRETS_MAX)
        .map(|number| format!("s{number}"))
        .collect();
    for list in [
        "",
        "a,",
        "../hunter2",
        "A=hunter2",
        &"x".repeat(129),
        &names.join(","),
    ] {
        let reply = runner.run(&format!("submit job secrets={list}"));
        assert!(
            reply.contains("secret: ") && !reply.contains("hunter2"),
            "{list}: {reply}"
        );
    }
    let reply = runner.run(&format!("submit job secrets={}", names[1..].join(",")));
    assert!(reply.contains("created"), "{reply}");
}
