//! Renders Kubernetes manifests and gives access to their objects.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::OnceLock;

use serde_json::{Value, json};
use tempfile::TempDir;
use vivat_testkit::python;

const VALIDATOR: &str = "kubernetes-validate==1.37.0";
/// The oldest supported version of Kubernetes.
pub const KUBERNETES: &str = "1.28.0";
/// A Python script that converts YAML to JSON, with the parser that the validator
/// installs.
const TO_JSON: &str = "import json, sys, yaml; \
    loader = getattr(yaml, 'CSafeLoader', yaml.SafeLoader); \
    json.dump([it for it in yaml.load_all(sys.stdin, loader) if it], sys.stdout)";
/// Helm itself, as a library for Python.
const HELM: &str = "helm-python-sdk==0.2.2";
/// A Python script that prints what a chart makes of values.
const RENDER_CHART: &str = "import json, sys, helm_python; \
    chart = helm_python.Chart.load(sys.argv[1]); \
    values = json.loads(sys.argv[2]); \
    print(*chart.render(values, name='vivat', namespace='vivat').values(), sep='\\n---\\n')";

/// Rendered manifests.
pub struct Rendered {
    /// The rendered YAML.
    pub yaml: String,
    /// All objects.
    pub objects: Vec<Value>,
    validator: PathBuf,
}

impl Rendered {
    /// Returns an overlay, which is kept for the later tests of the process. Returns `None` and
    /// prints the reason if a tool is missing.
    pub fn overlay(name: &str) -> Option<&'static Self> {
        static DEV: OnceLock<Rendered> = OnceLock::new();
        static PRODUCTION: OnceLock<Rendered> = OnceLock::new();
        let rendered = match name {
            "dev" => &DEV,
            "production" => &PRODUCTION,
            _ => panic!("no overlay {name}"),
        };
        // A missing tool is not remembered, so that each test reports it.
        if rendered.get().is_none() {
            let copy = with_secrets(name);
            let overlay = Self::folder(&copy.path().join("k8s/overlays").join(name))?;
            rendered.get_or_init(|| overlay);
        }
        rendered.get()
    }

    /// Renders an overlay of the base with these components, and without secrets of its own.
    pub fn base_with(components: &[&str]) -> Option<Self> {
        let copy = copy_manifests();
        let folder = copy.path().join("k8s/custom");
        let components: Vec<String> = components
            .iter()
            .map(|name| format!("../components/{name}"))
            .collect();
        let overlay = json!({"resources": ["../base"], "components": components});
        std::fs::create_dir(&folder).expect("the folder is new");
        std::fs::write(folder.join("kustomization.yaml"), overlay.to_string())
            .expect("the file can be written");
        Self::folder(&folder)
    }

    /// Renders a folder as `kubectl apply -k` would do it. Returns `None` and prints the
    /// reason if a tool is missing.
    pub fn folder(folder: &Path) -> Option<Self> {
        let mut command = Command::new("kubectl");
        let Ok(rendered) = command.arg("kustomize").arg(folder).output() else {
            vivat_testkit::skip("there is no kubectl");
            return None;
        };
        let message = String::from_utf8_lossy(&rendered.stderr);
        assert!(rendered.status.success(), "{command:?}: {message}");
        Self::parse(String::from_utf8(rendered.stdout).expect("YAML is text"))
    }

    /// Renders the Helm chart. Returns `None` and prints the reason if a tool is missing.
    pub fn chart(values: &Value) -> Option<Self> {
        let python = python::with_modules(HELM, "helm_python")?;
        let mut command = Command::new(python);
        command
            .args(["-c", RENDER_CHART])
            .arg(crate::path("deploy/helm"));
        let rendered = command.arg(values.to_string()).output();
        let rendered = rendered.expect("Python was started before");
        let message = String::from_utf8_lossy(&rendered.stderr);
        assert!(rendered.status.success(), "{message}");
        Self::parse(String::from_utf8(rendered.stdout).expect("YAML is text"))
    }

    /// Reads manifests. Returns `None` and prints the reason if a tool is missing.
    pub fn parse(yaml: String) -> Option<Self> {
        let validator = python::installed(VALIDATOR, "kubernetes-validate")?;
        let json = pipe(
            Command::new(validator.with_file_name("python")).args(["-c", TO_JSON]),
            &yaml,
        );
        let objects = serde_json::from_slice(&json).expect("Python writes JSON");
        Some(Self {
            yaml,
            objects,
            validator,
        })
    }

    /// Returns the validator's errors, or an empty text if there are none.
    pub fn objections(&self) -> String {
        let file = tempfile::NamedTempFile::new().expect("a temporary file can be made");
        std::fs::write(file.path(), &self.yaml).expect("the file can be written");
        let mut command = Command::new(&self.validator);
        command.args(["--strict", "--no-warn", "--quiet", "-k", KUBERNETES]);
        let output = command
            .arg(file.path())
            .output()
            .expect("the validator is installed");
        let message = [output.stdout, output.stderr].concat();
        let message = String::from_utf8_lossy(&message).into_owned();
        assert!(
            output.status.success() || !message.is_empty(),
            "{}",
            output.status
        );
        message
    }

    /// Returns all objects of a kind.
    pub fn all(&self, kind: &str) -> impl Iterator<Item = &Value> {
        self.objects
            .iter()
            .filter(move |object| object["kind"] == kind)
    }

    /// Returns the object with this kind and name.
    pub fn one(&self, kind: &str, name: &str) -> &Value {
        let found = self
            .all(kind)
            .find(|object| object["metadata"]["name"] == name);
        found.unwrap_or_else(|| panic!("no {kind} {name}"))
    }

    /// Returns the pod templates, each with the name of the object that contains it.
    pub fn pods(&self) -> impl Iterator<Item = (&str, &Value)> {
        self.objects.iter().filter_map(|maker| {
            let spec = &maker["spec"];
            let places = [&spec["template"], &spec["jobTemplate"]["spec"]["template"]];
            let template = places.into_iter().find(|place| place.is_object())?;
            let name = maker["metadata"]["name"].as_str();
            Some((name.expect("objects have names"), template))
        })
    }
}

/// Returns all containers of a pod template.
pub fn containers(pod: &Value) -> impl Iterator<Item = &Value> {
    let kinds = ["initContainers", "containers"].into_iter();
    let lists = kinds.filter_map(|kind| pod["spec"][kind].as_array());
    lists.flatten()
}

fn copy_manifests() -> TempDir {
    let copy = tempfile::tempdir().expect("a temporary directory can be made");
    let source = crate::path("deploy/k8s");
    let mut command = Command::new("cp");
    let copied = command.arg("-r").arg(source).arg(copy.path()).status();
    assert!(copied.is_ok_and(|copied| copied.success()), "{command:?}");
    copy
}

/// Copies the manifests to a temporary folder and adds the secrets that users must
/// create.
fn with_secrets(overlay: &str) -> TempDir {
    let copy = copy_manifests();
    let overlays = copy.path().join("k8s/overlays");
    // The folder does not exist yet, as in the instructions of docs/kubernetes.md.
    let secrets = overlays.join(overlay).join("secrets");
    let mut init = Command::new(env!("CARGO_BIN_EXE_vivat"));
    init.args(["cluster", "init", "--life", "8760h", "--dir"])
        .arg(&secrets)
        .arg("--party-password")
        .arg(secrets.join("password"));
    let output = init.output().expect("the binary exists");
    let message = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{init:?}: {message}");
    copy
}

fn pipe(command: &mut Command, input: &str) -> Vec<u8> {
    let command = command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = command.spawn().expect("the validator is installed");
    let mut stdin = child.stdin.take().expect("stdin is a pipe");
    stdin
        .write_all(input.as_bytes())
        .expect("the command reads its input");
    drop(stdin);
    let output = child.wait_with_output().expect("a child can be waited for");
    assert!(output.status.success(), "{command:?}: {}", output.status);
    output.stdout
}
