//! Checks that alarms, the dashboard and the autoscaler use only metrics that exist, and that
//! the runbook explains each alarm.

use regex::Regex;
use vivat_shared::health::HealthStatus;

use crate::read;

const ALARMS: &str = "deploy/k8s/components/monitoring/alarms.yaml";
const DASHBOARD: &str = "deploy/k8s/components/monitoring/dashboard.json";
const AUTOSCALER: &str = "deploy/k8s/components/autoscaling/autoscaler.yaml";
/// `tests/cluster/manual/metrics.rs` checks that this page lists exactly what is served.
const METRICS: &str = "docs/metrics.md";

fn found(pattern: &str, text: &str) -> Vec<String> {
    let pattern = Regex::new(pattern).expect("the pattern is valid");
    let found = pattern.captures_iter(text);
    found.map(|found| found[1].to_owned()).collect()
}

#[test]
fn alarms_dashboard_and_autoscaler_rest_on_metrics_that_masters_tell() {
    let served = found(r"`vivat_master_([a-z_]+)[`{]", &read(METRICS));
    for file in [ALARMS, DASHBOARD, AUTOSCALER] {
        let asked = found(r"vivat_master_([a-z_]+)", &read(file));
        assert!(!asked.is_empty(), "{file} uses no metrics");
        for name in asked {
            assert!(served.contains(&name), "{file}: no metric {name}");
        }
    }
}

#[test]
fn alarm_on_health_names_worker_and_cause_unless_the_worker_is_on_trial() {
    let alarms = read(ALARMS);
    let alarm = alarms
        .split("- alert: ")
        .find(|alarm| alarm.starts_with("VivatWorkerUnhealthy"))
        .expect("there is such an alarm");
    assert!(alarm.contains("by (cluster, namespace, worker, cause)"));
    assert!(alarm.contains("$labels.worker") && alarm.contains("$labels.cause"));
    assert!(read(METRICS).contains("_workers_unhealthy{worker,status,cause}`"));

    let chosen = found(r#"_workers_unhealthy\{status=~"([^"]*)""#, alarm);
    for status in [
        HealthStatus::Impaired,
        HealthStatus::Unhealthy,
        HealthStatus::OnTrial,
    ] {
        let fires = chosen[0].split('|').any(|word| word == status.word());
        assert_eq!(fires, status.needs_attention(), "{status:?}");
    }
}

#[test]
fn alarms_tell_clusters_apart() {
    let alarms = read(ALARMS);
    let sums = found(r"((?:sum|max|count) ?(?:by)? ?\([^)]*\))", &alarms);
    assert!(!sums.is_empty(), "no alarm adds anything up");
    for sum in sums {
        assert!(sum.contains("by (cluster, namespace"), "{sum}");
    }
}

#[test]
fn every_alarm_is_explained_to_whoever_is_woken_by_it() {
    let runbook = read("docs/alarms.md");
    let alarms = found(r"alert: (\w+)", &read(ALARMS));
    assert!(!alarms.is_empty(), "no alarms");
    for alarm in alarms {
        assert!(
            runbook.contains(&format!("## {alarm}\n")),
            "docs/alarms.md does not explain {alarm}"
        );
    }
}
