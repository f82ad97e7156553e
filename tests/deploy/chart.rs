//! Checks that the Helm chart makes what kustomize makes, and that its values have an effect.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::certificates::mounted;
use crate::kubernetes::assert_memory_suffices;
use crate::rendered::{Rendered, containers};

/// Returns the objects by kind and name, without the annotation that restarts pods.
fn by_name(objects: Vec<Value>) -> BTreeMap<String, Value> {
    let objects = objects.into_iter().map(|mut object| {
        for place in ["/metadata", "/spec/template/metadata"] {
            if let Some(metadata) = object.pointer_mut(place).and_then(Value::as_object_mut) {
                metadata.remove("annotations");
            }
        }
        let name = format!("{} {}", object["kind"], object["metadata"]["name"]);
        (name, object)
    });
    objects.collect()
}

/// Returns what kustomize makes of the base, without the hashes in the names of settings. The chart
/// has an annotation instead.
fn base_with(components: &[&str]) -> Option<Vec<Value>> {
    let rendered = Rendered::base_with(components)?;
    let mut objects = Value::from(rendered.objects.clone()).to_string();
    for settings in rendered.all("ConfigMap") {
        let name = settings["metadata"]["name"].as_str().expect("a name");
        let (plain, _hash) = name.rsplit_once('-').expect("the name has a hash");
        objects = objects.replace(name, plain);
    }
    Some(serde_json::from_str(&objects).expect("names have no special characters"))
}

#[test]
fn chart_makes_the_objects_of_the_base_unless_values_say_otherwise() {
    assert_chart_equals_base(&json!({}), &[]);
}

/// Helm cannot apply the components' patches, so the chart repeats them.
#[test]
fn chart_changes_workers_as_the_components_do() {
    let components = ["autoscaling", "secrets"];
    // The values of release 0.5.0 lack `autoscaling`.
    let values = json!({"components": components, "autoscaling": null});
    assert_chart_equals_base(&values, &components);
}

fn assert_chart_equals_base(values: &Value, components: &[&str]) {
    let (Some(base), Some(chart)) = (base_with(components), Rendered::chart(values)) else {
        return;
    };
    let (base, chart) = (by_name(base), by_name(chart.objects));
    assert!(base.keys().eq(chart.keys()), "{:?}", chart.keys());
    for (name, object) in &base {
        assert_eq!(chart[name], *object, "{name}");
    }
}

#[test]
fn values_of_the_chart_reach_its_objects() {
    let values = json!({
        "images": {"prefix": "registry.example.org/", "tag": "1.2.3"},
        "storageClass": "fast",
        "masters": {"storage": "20Gi", "memory": "2Gi"},
        "workers": {"replicas": 5, "storage": "500Gi", "slots": 4, "memoryMiB": 2048},
        "secrets": {"party": "guests"},
        "autoscaling": {"maxReplicas": 50},
        "components": ["autoscaling", "backup", "monitoring", "secrets"],
    });
    let Some(chart) = Rendered::chart(&values) else {
        return;
    };
    assert_eq!(chart.objections(), "");
    assert_memory_suffices("chart", &chart);
    let mut claims: Vec<&Value> = chart.all("PersistentVolumeClaim").collect();
    for (name, storage, memory) in [
        ("vivat-master", "20Gi", "2Gi"),
        // 2,048 and 256 MiB, and 8 commands with 512 MiB each.
        ("vivat-worker", "500Gi", "6400Mi"),
    ] {
        let set = &chart.one("StatefulSet", name)["spec"];
        let claim = &set["volumeClaimTemplates"][0];
        assert_eq!(claim["spec"]["resources"]["requests"]["storage"], storage);
        let container = &set["template"]["spec"]["containers"][0];
        assert_eq!(container["resources"]["limits"]["memory"], memory);
        claims.push(claim);
    }
    assert_eq!(claims.len(), 3, "masters, workers and backups have volumes");
    assert!(
        claims
            .iter()
            .all(|it| it["spec"]["storageClassName"] == "fast")
    );
    let workers = &chart.one("StatefulSet", "vivat-worker")["spec"];
    assert_eq!(workers["replicas"], 5);
    let scaler = &chart.one("HorizontalPodAutoscaler", "vivat-worker")["spec"];
    assert_eq!(scaler["maxReplicas"], 50);
    let target = &scaler["metrics"][0]["external"]["target"];
    assert_eq!(target["averageValue"], "4");
    let volumes = &workers["template"]["spec"]["volumes"];
    assert!(volumes.to_string().contains("\"guests\""), "{volumes}");
    for container in chart.pods().flat_map(|(_, pod)| containers(pod)) {
        let image = container["image"].as_str().expect("a text");
        let is_ours = image.starts_with("registry.example.org/vivat-") && image.ends_with(":1.2.3");
        assert!(is_ours || image.starts_with("busybox:"), "{image}");
    }
}

#[test]
fn secrets_of_jobs_are_on_workers_alone() {
    let values = json!({
        "workers": {"ownCredentials": "keep"},
        "secrets": {"jobs": "team-keys"},
        "components": ["backup", "secrets"],
    });
    let Some(chart) = Rendered::chart(&values) else {
        return;
    };
    assert_eq!(mounted(&chart, "vivat-worker", "/secrets"), "team-keys");
    assert_eq!(chart.yaml.matches("team-keys").count(), 1);

    let pod = &chart.one("StatefulSet", "vivat-worker")["spec"]["template"]["spec"];
    let variables = pod["containers"][0]["env"].as_array().unwrap();
    for (name, value) in [
        ("VIVAT_WORKER_SECRETS", "/secrets"),
        ("VIVAT_WORKER_OWN_CREDENTIALS", "keep"),
    ] {
        let variable = json!({"name": name, "value": value});
        assert!(variables.contains(&variable), "{variables:?}");
    }
}

#[test]
fn labels_an_ingress_class_and_a_tag_of_digits_stay_as_they_were_written() {
    let values = json!({
        "images": {"tag": 20_261_226},
        "labels": {"release": "stack"},
        "ingress": {"className": "edge"},
        "components": ["ingress", "monitoring"],
    });
    let Some(chart) = Rendered::chart(&values) else {
        return;
    };
    let first = |kind| chart.all(kind).next().unwrap();
    assert_eq!(
        first("ServiceMonitor")["metadata"]["labels"]["release"],
        "stack"
    );
    assert_eq!(first("Ingress")["spec"]["ingressClassName"], "edge");
    assert_eq!(
        first("Deployment")["spec"]["template"]["spec"]["containers"][0]["image"],
        "vivat-cli:20261226"
    );
    assert_eq!(
        chart.all("Job").count(),
        0,
        "a Job cannot get another image"
    );
}
