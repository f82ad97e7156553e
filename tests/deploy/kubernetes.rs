//! Checks the Kubernetes manifests. Each rule prevents a certain loss or outage.

use serde_json::{Value, json};

use crate::rendered::{Rendered, containers};

const OVERLAYS: [&str; 2] = ["dev", "production"];

fn overlays() -> impl Iterator<Item = (&'static str, &'static Rendered)> {
    let overlays = OVERLAYS.into_iter();
    overlays.filter_map(|name| Some((name, Rendered::overlay(name)?)))
}

fn masters(rendered: &Rendered) -> &Value {
    &rendered.one("StatefulSet", "vivat-master")["spec"]
}

#[test]
fn schemas_of_kubernetes_have_nothing_against_the_manifests() {
    for (name, rendered) in overlays() {
        assert_eq!(rendered.objections(), "", "{name}");
    }
}

/// Neither scaling a set down to zero nor deleting it may delete the masters' logs
/// (S1).
#[test]
fn volumes_outlive_their_pods_their_scale_and_their_set() {
    for (name, rendered) in overlays() {
        for set in rendered.all("StatefulSet") {
            let policy = &set["spec"]["persistentVolumeClaimRetentionPolicy"];
            let kept = json!({"whenDeleted": "Retain", "whenScaled": "Retain"});
            assert_eq!(*policy, kept, "{name}: {}", set["metadata"]["name"]);
            let volumes = set["spec"]["volumeClaimTemplates"].as_array();
            assert_eq!(
                volumes.map(Vec::len),
                Some(1),
                "{name}: each pod needs its own disk"
            );
        }
    }
}

/// If the masters were started one after the other, the first would never become ready.
#[test]
fn masters_find_one_another_before_they_are_ready() {
    for (name, rendered) in overlays() {
        let set = masters(rendered);
        assert_eq!(set["replicas"], 3, "{name}");
        assert_eq!(set["podManagementPolicy"], "Parallel", "{name}");
        let service = set["serviceName"].as_str().expect("a name");
        let service = &rendered.one("Service", service)["spec"];
        assert_eq!(service["clusterIP"], "None", "{name}");
        assert_eq!(service["publishNotReadyAddresses"], true, "{name}");
        assert_eq!(
            service["selector"], set["selector"]["matchLabels"],
            "{name}"
        );
        let clients = &rendered.one("Service", "vivat")["spec"];
        assert_eq!(clients["publishNotReadyAddresses"], Value::Null, "{name}");
    }
}

#[test]
fn peers_are_the_names_that_the_pods_have() {
    for (name, rendered) in overlays() {
        let set = masters(rendered);
        let service = set["serviceName"].as_str().expect("a name");
        for seat in 0..3 {
            let peer = format!("{seat}=vivat-master-{seat}.{service}:7071");
            assert!(rendered.yaml.contains(&peer), "{name}: no {peer}");
        }
        let variables = &set["template"]["spec"]["containers"][0]["env"];
        let variables = variables.as_array().expect("there are variables");
        let seat = variables.iter().find(|it| it["name"] == "VIVAT_MASTER_ID");
        let ordinal = "metadata.labels['apps.kubernetes.io/pod-index']";
        let source = &seat.expect("masters have an id")["valueFrom"]["fieldRef"]["fieldPath"];
        assert_eq!(
            *source, ordinal,
            "{name}: the master id must be the ordinal of the pod"
        );
    }
}

/// A master without a majority is alive, and restarting it would not help.
#[test]
fn life_does_not_hang_on_a_majority_and_readiness_does() {
    for (name, rendered) in overlays() {
        let container = &masters(rendered)["template"]["spec"]["containers"][0];
        let path = |probe: &str| container[probe]["httpGet"]["path"].clone();
        assert_eq!(path("startupProbe"), "/livez", "{name}");
        assert_eq!(path("livenessProbe"), "/livez", "{name}");
        assert_eq!(path("readinessProbe"), "/readyz", "{name}");
        let hook = &container["lifecycle"]["preStop"]["exec"]["command"];
        assert_eq!(*hook, json!(["/vivat", "cluster", "step-down"]), "{name}");
        let grace = &masters(rendered)["template"]["spec"]["terminationGracePeriodSeconds"];
        assert!(grace.as_u64() >= Some(60), "{name}: {grace}");
    }
}

/// `vivat health` fails without a leader, and for a broken disk. A restart would mend neither.
#[test]
fn only_a_closed_port_restarts_a_worker() {
    for (name, rendered) in overlays() {
        let set = &rendered.one("StatefulSet", "vivat-worker")["spec"];
        let container = &set["template"]["spec"]["containers"][0];
        for probe in ["startupProbe", "livenessProbe"] {
            assert_eq!(container[probe]["tcpSocket"]["port"], "data", "{name}");
        }
        let readiness = &container["readinessProbe"]["exec"]["command"];
        assert_eq!(*readiness, json!(["/vivat", "health"]), "{name}");
    }
}

#[test]
fn one_master_at_a_time_may_be_taken_away() {
    for (name, rendered) in overlays() {
        let budget = &rendered.one("PodDisruptionBudget", "vivat-master")["spec"];
        assert_eq!(budget["maxUnavailable"], 1, "{name}");
        let labels = &masters(rendered)["selector"]["matchLabels"];
        assert_eq!(budget["selector"]["matchLabels"], *labels, "{name}");
        let apart = &masters(rendered)["template"]["spec"]["affinity"]["podAntiAffinity"];
        assert!(
            apart.is_object(),
            "{name}: masters may run on the same node"
        );
    }
    if let Some(production) = Rendered::overlay("production") {
        let apart = &masters(production)["template"]["spec"]["affinity"]["podAntiAffinity"];
        let required = &apart["requiredDuringSchedulingIgnoredDuringExecution"][0];
        assert_eq!(required["topologyKey"], "kubernetes.io/hostname");
    }
}

/// A worker that never becomes ready must not keep its node from being drained. A master
/// that is not ready may be needed for a majority.
#[test]
fn only_workers_may_be_evicted_while_others_are_not_ready() {
    for (name, rendered) in overlays() {
        for (set, policy) in [
            ("vivat-worker", "AlwaysAllow"),
            ("vivat-master", "IfHealthyBudget"),
        ] {
            let budget = &rendered.one("PodDisruptionBudget", set)["spec"];
            assert_eq!(
                budget["unhealthyPodEvictionPolicy"], policy,
                "{name}: {set}"
            );
        }
    }
}

#[test]
fn raft_is_reached_by_masters_alone() {
    for (name, rendered) in overlays() {
        let policy = &rendered.one("NetworkPolicy", "vivat-master")["spec"];
        let labels = &masters(rendered)["selector"]["matchLabels"];
        assert_eq!(policy["podSelector"]["matchLabels"], *labels, "{name}");
        let rules = policy["ingress"].as_array().expect("rules");
        let opens_raft = |rule: &&Value| {
            let ports = rule["ports"].as_array();
            ports.is_none_or(|ports| ports.iter().any(|port| port["port"] == "raft"))
        };
        let opening: Vec<&Value> = rules.iter().filter(opens_raft).collect();
        assert_eq!(opening.len(), 1, "{name}: {opening:?}");
        let from = json!([{"podSelector": {"matchLabels": labels}}]);
        assert_eq!(opening[0]["from"], from, "{name}");
    }
}

/// Whoever has the authority's key can issue itself any identity.
#[test]
fn authority_is_on_masters_alone() {
    for (name, rendered) in overlays() {
        for (maker, pod) in rendered.pods() {
            let volumes = pod["spec"]["volumes"].to_string();
            let has_it = volumes.contains("vivat-authority");
            assert_eq!(
                has_it,
                maker == "vivat-master",
                "{name}: {maker}: {volumes}"
            );
        }
    }
}

#[test]
fn no_pod_has_a_token_root_or_a_writable_root_file_system() {
    for (name, rendered) in overlays() {
        for (maker, pod) in rendered.pods() {
            let place = format!("{name}: {maker}");
            let spec = &pod["spec"];
            assert_eq!(spec["automountServiceAccountToken"], false, "{place}");
            assert_eq!(spec["securityContext"]["runAsNonRoot"], true, "{place}");
            let seccomp = &spec["securityContext"]["seccompProfile"]["type"];
            assert_eq!(*seccomp, "RuntimeDefault", "{place}");
            for container in containers(pod) {
                let context = &container["securityContext"];
                assert_eq!(context["allowPrivilegeEscalation"], false, "{place}");
                assert_eq!(context["readOnlyRootFilesystem"], true, "{place}");
                assert_eq!(context["capabilities"], json!({"drop": ["ALL"]}), "{place}");
                assert!(
                    container["resources"]["limits"]["memory"].is_string(),
                    "{place}"
                );
            }
        }
    }
}

/// Images that were loaded directly into a single-node cluster are in no registry.
#[test]
fn images_that_are_there_are_not_asked_for_elsewhere() {
    let Some(rendered) = Rendered::overlay("dev") else {
        return;
    };
    for (maker, pod) in rendered.pods() {
        for container in containers(pod) {
            assert_eq!(container["imagePullPolicy"], "IfNotPresent", "{maker}");
        }
    }
}

/// A worker may hold the only copy of a block.
#[test]
fn autoscaler_removes_one_worker_at_a_time_and_keeps_its_volume() {
    assert!(crate::read("docs/kubernetes.md").contains("these steps have never run"));
    let Some(rendered) = Rendered::base_with(&["autoscaling"]) else {
        return;
    };
    assert_eq!(rendered.objections(), "");
    let scaler = &rendered.one("HorizontalPodAutoscaler", "vivat-worker")["spec"];
    assert_eq!(scaler["scaleTargetRef"]["kind"], "StatefulSet");
    assert_eq!(scaler["scaleTargetRef"]["name"], "vivat-worker");
    let policies = &scaler["behavior"]["scaleDown"]["policies"];
    let period_s = policies[0]["periodSeconds"].as_u64().unwrap();
    let one_pod = json!([{"type": "Pods", "value": 1, "periodSeconds": period_s}]);
    assert_eq!(*policies, one_pod);

    let set = &rendered.one("StatefulSet", "vivat-worker")["spec"];
    let retention = &set["persistentVolumeClaimRetentionPolicy"];
    assert_eq!(retention["whenScaled"], "Retain");
    let pod = &set["template"]["spec"];
    let grace_s = pod["terminationGracePeriodSeconds"].as_u64().unwrap();
    assert!(grace_s < period_s);
    let within = format!("{}s", grace_s - 15);
    let leave = json!({"name": "VIVAT_WORKER_LEAVE_WITHIN", "value": within});
    let variables = pod["containers"][0]["env"].as_array().unwrap();
    assert!(variables.contains(&leave), "{variables:?}");
}

#[test]
fn workers_have_more_memory_than_their_settings_take() {
    for (name, rendered) in overlays() {
        assert_memory_suffices(name, rendered);
    }
}

/// Checks that a worker's container has enough memory for the worker and for the commands
/// of jobs. If it is killed because it has too little, the worker loses its work.
pub fn assert_memory_suffices(name: &str, rendered: &Rendered) {
    let set = &rendered.one("StatefulSet", "vivat-worker")["spec"];
    let limits = &set["template"]["spec"]["containers"][0]["resources"]["limits"];
    let limit = mebibytes(limits["memory"].as_str().expect("a text"));
    let settings = rendered
        .all("ConfigMap")
        .find_map(|map| map["data"]["worker.toml"].as_str());
    let settings: toml::Table = settings
        .expect("workers have settings")
        .parse()
        .expect("TOML");
    let mebibytes_of = |key: &str| {
        let text = settings["worker"][key].as_str().expect("a text");
        mebibytes(text.trim_end_matches('B'))
    };
    let slots = settings["worker"]["slots"].as_integer().expect("a number");
    // A mapper waits while its combiner runs.
    let commands = 2 * u64::try_from(slots).expect("a positive number");
    let taken = mebibytes_of("memory") + 256 + commands * mebibytes_of("command-memory");
    assert!(taken <= limit, "{name}: {taken} of {limit} MiB");
}

fn mebibytes(text: &str) -> u64 {
    let (number, factor) = match (text.strip_suffix("Gi"), text.strip_suffix("Mi")) {
        (Some(number), _) => (number, 1024),
        (None, Some(number)) => (number, 1),
        (None, None) => panic!("{text}: must be in Gi or Mi"),
    };
    number.parse::<u64>().expect("a whole number") * factor
}
