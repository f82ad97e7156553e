//! `vivat cluster join`: gives a person or a program an identity, and a master the authority.

use std::fs::OpenOptions;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde_json::json;
use vivat_client::enrolment::Joined;
use vivat_client::host::host_name;
use vivat_identity::files::{self, AUTHORITY_FILE};
use vivat_identity::{Credential, Fingerprint, IdentityError};
use vivat_shared::caller::Principal;
use vivat_shared::identity::{Access, Identity, Role};
use vivat_shared::joining::Digest;
use vivat_view::failure::Failure;

use super::members::note_other_keys;
use crate::access::joining::Invitation;
use crate::app::App;
use crate::args::admission::JoinArgs;
use crate::config::{self, Context};

/// Runs the command.
pub async fn join(app: &App, args: &JoinArgs) -> Result<(), Failure> {
    let mut invitation = Invitation::read(&args.join, args.party_password_file.as_deref())?;
    // A token names the masters as the cluster's own network knows them.
    let relay = app
        .cluster
        .iter()
        .flatten()
        .find(|it| it.starts_with(vivat_ground::relay::SCHEME));
    if let (Invitation::Token(token), Some(relay)) = (&mut invitation, relay) {
        token.masters = vec![relay.clone()];
    }
    let user = std::env::var("USER").unwrap_or_else(|_| host_name());
    let identity = invitation.identity(args.id.clone(), Role::Client(Access::Submit), &user);
    match identity.role {
        Role::Client(_) => join_as_client(app, args, &invitation, &identity).await,
        Role::Master => join_as_master(app, args, &invitation, &identity).await,
        Role::Worker => {
            Err(Failure::usage("the token is for a worker")
                .hint("vivat worker --dir DIR --join TOKEN"))
        }
    }
}

async fn join_as_client(
    app: &App,
    args: &JoinArgs,
    invitation: &Invitation,
    identity: &Identity,
) -> Result<(), Failure> {
    let config_file = app.config.path.clone();
    let config_file = config_file
        .or_else(|| Some(config::folder()?.join("config.toml")))
        .ok_or_else(|| Failure::usage("there is no home for a config file: set HOME"))?;
    let name = &args.known_as;
    let folder = config_file.parent().unwrap_or(Path::new("."));
    let known = app.config.contexts.get(name.as_str());
    let identity_file = match known {
        None => folder.join(format!("{name}.pem")),
        Some(known) => former_identity(known, invitation, identity).ok_or_else(|| {
            Failure::conflict(format!(
                "{} already has a [context.{name}]",
                config_file.display()
            ))
            .hint("call this cluster something else: --as NAME")
        })?,
    };
    let Joined {
        credential,
        other_keys,
        authority: _,
    } = invitation.join(identity).await?;
    vivat_disk::create_private_dir(folder)
        .map_err(|error| Failure::file("make", folder, &error))?;
    files::replace(&identity_file, &credential.to_pem())?;
    if known.is_none() {
        add_context(app, &config_file, args, invitation.masters())?;
    }
    // The master that has just answered may be dead by the next command, so ask for the others now.
    let member = App {
        cluster: Some(invitation.masters().to_vec()),
        identity: Some(identity_file.clone()),
        connection: Arc::default(),
        ..app.clone()
    };
    if member.client().is_ok() {
        member.finish().await;
    }
    if app.print.is_json() {
        return app.json(&json!({
            "name": identity.to_string(),
            "context": name,
            "identity": identity_file,
            "other_keys": other_keys.iter().map(Digest::to_string).collect::<Vec<_>>(),
        }));
    }
    app.data(&format!("{identity}\n"))?;
    app.note(&format!(
        "\n{} knows the cluster as `{name}`:\n\n  vivat cluster status --context {name}",
        config_file.display()
    ));
    note_other_keys(app, &Principal::from(identity), &other_keys);
    Ok(())
}

/// Returns a context's identity file if it may be replaced: it is missing, or belongs to the same
/// member of the same cluster. A member may join again to get another role, or because the
/// authority was replaced. Any other identity file holds the only copy of its key, and must not be
/// overwritten.
fn former_identity(
    known: &Context,
    invitation: &Invitation,
    identity: &Identity,
) -> Option<PathBuf> {
    let path = known.identity.as_ref()?;
    let masters = invitation.masters();
    let has_its_masters = known.cluster.iter().any(|it| masters.contains(it));
    let may_replace = match (Credential::load(path), invitation) {
        (Ok(former), Invitation::Token(token)) => {
            let is_same_member = Principal::from(former.identity()) == Principal::from(identity);
            let is_same_authority = Fingerprint::of(former.authority()) == token.authority;
            is_same_member && (is_same_authority || has_its_masters)
        }
        (Ok(_), Invitation::Password { .. }) => false,
        (Err(error), _) => error.is_missing() && has_its_masters,
    };
    may_replace.then(|| path.clone())
}

/// Appends the cluster to the config file. In a new file, it becomes the current context.
fn add_context(
    app: &App,
    config_file: &Path,
    args: &JoinArgs,
    masters: &[String],
) -> Result<(), Failure> {
    let name = &args.known_as;
    let is_new = !config_file.exists();
    let first = match is_new {
        true => format!("current-context = \"{name}\"\n"),
        false => String::new(),
    };
    let context = format!(
        "{first}\n[context.\"{name}\"]\ncluster = \"{}\"\nidentity = \"{name}.pem\"\n",
        masters.join(",")
    );
    let written = OpenOptions::new()
        .append(true)
        .create(true)
        .open(config_file)
        .and_then(|mut file| file.write_all(context.as_bytes()));
    written.map_err(|error| Failure::file("write", config_file, &error))?;
    if is_new {
        app.note(&format!("{} is new", config_file.display()));
    }
    Ok(())
}

async fn join_as_master(
    app: &App,
    args: &JoinArgs,
    invitation: &Invitation,
    identity: &Identity,
) -> Result<(), Failure> {
    let Some(dir) = &args.dir else {
        return Err(Failure::usage("a master needs a directory to join")
            .hint("say where the master keeps its data: --dir DIR"));
    };
    let path = dir.join(AUTHORITY_FILE);
    // Check before joining, which uses up the token.
    if path.exists() {
        return Err(Failure::from(IdentityError::Exists { path }));
    }
    let joined = invitation.join(identity).await?;
    let authority = joined
        .authority
        .ok_or_else(|| Failure::failed("the cluster sent no authority"))?;
    vivat_disk::create_private_dir(dir).map_err(|error| Failure::file("make", dir, &error))?;
    files::create(&path, &authority)?;
    if app.print.is_json() {
        return app.json(&json!({"name": identity.to_string(), "authority": path}));
    }
    app.data(&format!("{}\n", path.display()))?;
    let shown = dir.display();
    app.note(&format!(
        "\nNow `vivat master --dir {shown} ...` belongs to the cluster."
    ));
    Ok(())
}

#[cfg(test)]
mod tests {
    use vivat_identity::{Authority, JoinToken, Secret, Validity};
    use vivat_shared::joining::TokenId;

    use super::*;
    use crate::access::identity::issue;

    #[test]
    fn identity_is_replaced_by_the_same_member_of_the_same_cluster_alone() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("vivat.pem");
        let (former, new) = (Authority::create().unwrap(), Authority::create().unwrap());
        let reader = "client/read/bob".parse().unwrap();
        let day = Validity::lasting(Validity::LIFE_DEFAULT);
        issue(&former, &reader, day, &file).unwrap();
        let known = Context {
            cluster: vec!["one:7070".to_owned()],
            identity: Some(file.clone()),
        };
        let replaced = |authority: &Authority, master: &str, who: &str| {
            let invitation = Invitation::Token(JoinToken {
                role: Role::Client(Access::Submit),
                name: None,
                authority: authority.fingerprint(),
                token: TokenId(1),
                secret: Secret::random(),
                masters: vec![master.to_owned()],
            });
            former_identity(&known, &invitation, &who.parse().unwrap())
        };
        for (authority, master) in [(&former, "two:7070"), (&new, "one:7070")] {
            let by = |who: &str| replaced(authority, master, who);
            assert_eq!(by("client/submit/bob").as_ref(), Some(&file), "{master}");
            assert_eq!(by("client/submit/eve"), None, "{master}");
        }
        assert_eq!(replaced(&new, "two:7070", "client/submit/bob"), None);
        // If the file is gone, there is no key to protect.
        std::fs::remove_file(&file).unwrap();
        let again = replaced(&former, "one:7070", "client/submit/bob");
        assert_eq!(again.as_ref(), Some(&file));
        assert_eq!(replaced(&former, "two:7070", "client/submit/bob"), None);
    }
}
