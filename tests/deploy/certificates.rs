//! Checks the components for cert-manager: pods must find what it makes, and Vivat must accept it.

use serde_json::{Value, json};
use vivat_shared::identity::{Access, Identity, Role};

use crate::rendered::{Rendered, containers};

fn overlay() -> Option<Rendered> {
    Rendered::base_with(&["cert-manager", "ingress"])
}

/// Returns the name of the secret that pods mount in this directory.
pub fn mounted<'a>(rendered: &'a Rendered, maker: &str, directory: &str) -> &'a Value {
    let mut pods = rendered.pods();
    let (_, pod) = pods.find(|(name, _)| *name == maker).expect("the pod");
    let mut mounts = containers(pod).filter_map(|it| it["volumeMounts"].as_array());
    let mount = mounts.find_map(|all| all.iter().find(|it| it["mountPath"] == directory));
    let name = &mount.expect("it is mounted")["name"];
    let mut volumes = pod["spec"]["volumes"].as_array().expect("volumes").iter();
    let volume = volumes.find(|it| it["name"] == *name);
    &volume.expect("the volume")["secret"]["secretName"]
}

#[test]
fn secrets_of_cert_manager_are_those_that_pods_read_in_a_form_that_they_understand() {
    let Some(rendered) = overlay() else {
        return;
    };
    assert_eq!(rendered.objections(), "");
    let authority = &rendered.one("Certificate", "vivat-authority")["spec"];
    let admin = &rendered.one("Certificate", "vivat-admin")["spec"];
    for (certificate, maker, directory) in [
        (authority, "vivat-master", "/authority"),
        (admin, "vivat-relay", "/admin"),
        (admin, "vivat-ui", "/admin"),
    ] {
        let read = mounted(&rendered, maker, directory);
        assert_eq!(certificate["secretName"], *read, "{maker}");
        let key = &certificate["privateKey"];
        let form = json!(["ECDSA", 256, "PKCS8"]);
        assert_eq!(
            json!([key["algorithm"], key["size"], key["encoding"]]),
            form
        );
    }
    assert_eq!(authority["isCA"], true);
    assert_eq!(authority["privateKey"]["rotationPolicy"], "Never");
    let issuer = admin["issuerRef"]["name"].as_str().expect("a name");
    let issuer = &rendered.one("Issuer", issuer)["spec"]["ca"];
    assert_eq!(issuer["secretName"], authority["secretName"]);
    let uri = admin["uris"][0].as_str().expect("a text");
    let identity = Identity::from_uri(uri).expect("Vivat knows the URI");
    assert_eq!(identity.role, Role::Client(Access::Admin));
}

/// The page refuses requests for names that it doesn't know.
#[test]
fn page_knows_the_name_under_which_the_ingress_opens_it() {
    let values = json!({
        "components": ["cert-manager", "ingress"],
        "ingress": {"host": "page.example.net", "issuer": "ours"},
        "secrets": {"authority": "root"},
    });
    let chart = Rendered::chart(&values);
    let both = [
        (overlay(), "vivat.example.org"),
        (chart, "page.example.net"),
    ];
    for (rendered, host) in both {
        let Some(rendered) = rendered else {
            continue;
        };
        let ingress = &rendered.one("Ingress", "vivat-ui")["spec"];
        assert_eq!(ingress["rules"][0]["host"], host);
        assert_eq!(ingress["tls"][0]["hosts"], json!([host]));
        let page = &rendered.one("Deployment", "vivat-ui")["spec"]["template"];
        let variables = containers(page).filter_map(|it| it["env"].as_array());
        let known = json!({"name": "VIVAT_UI_HOST", "value": host});
        assert!(variables.flatten().any(|it| *it == known), "{page}");
        let authority = &rendered.one("Certificate", "vivat-authority")["spec"]["secretName"];
        assert_eq!(
            authority,
            mounted(&rendered, "vivat-master", "/authority"),
            "{host}"
        );
    }
}
