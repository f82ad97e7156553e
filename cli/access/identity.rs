//! The identity that commands show to a cluster, and files of identities.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use vivat_client::enrolment::keep_renewed_through;
use vivat_client::{ClientOptions, LeaderClient};
use vivat_ground::Transport;
use vivat_identity::files::{self, AUTHORITY_FILE, IDENTITY_FILE};
use vivat_identity::{Authority, IdentityError, Keyring, Validity};
use vivat_shared::identity::{Access, Identity, NAME_BYTES_MAX, Name, Role};
use vivat_shared::joining::Digest;
use vivat_shared::shown::with_sources;
use vivat_view::failure::{Failure, exit};

use crate::args::{FlagSources, GlobalArgs, Rank};
use crate::config::{self, Context};

/// The value of `--identity` that means no identity, whatever the config file says.
const NONE: &str = "none";
/// The first administrator's identity file, next to the cluster's authority.
pub const ADMIN_FILE: &str = "admin.pem";
/// Used if a user's name cannot be turned into a valid one.
const NAME_DEFAULT: &str = "admin";

/// Returns the identity's file. The order of precedence is: the command line, the environment, the
/// context, the config file, and the file beside the config file if it exists.
pub fn choose(
    global: &GlobalArgs,
    given: &FlagSources<'_>,
    context: Option<&Context>,
) -> Option<PathBuf> {
    let named = global.identity.clone();
    let strong = given.rank("identity") >= Some(Rank::Environment);
    let chosen = match context.and_then(|context| context.identity.clone()) {
        Some(of_context) if !strong => Some(of_context),
        Some(_) | None => named,
    };
    match chosen {
        Some(path) if path == Path::new(NONE) || path.as_os_str().is_empty() => None,
        Some(path) => Some(path),
        None => config::folder()
            .map(|folder| folder.join(IDENTITY_FILE))
            .filter(|path| path.exists()),
    }
}

/// Returns the options for a client with this identity. Without one, connections are unencrypted.
///
/// # Errors
///
/// If the file cannot be used.
pub fn client_options(identity: Option<&Path>) -> Result<ClientOptions, Failure> {
    let transport = match identity {
        Some(path) => transport(path).map_err(|failure| match failure.exit {
            exit::NOT_FOUND => failure.hint(
                "after `vivat dev` has ended, `unset VIVAT_CLUSTER VIVAT_IDENTITY`; otherwise \
                 name another file with --identity, or join again with a token for your name: an \
                 admin types `vivat cluster token create --role client --id NAME`",
            ),
            _ => failure,
        })?,
        // Root may call anybody's cluster.
        None if rustix::process::geteuid().is_root() => Transport::default(),
        None => Transport::default().among_own_user(),
    };
    Ok(ClientOptions {
        transport,
        ..ClientOptions::default()
    })
}

/// Returns a transport with the identity in the file. If the file changes later, the new identity
/// is used from then on.
///
/// # Errors
///
/// If the file cannot be used.
pub fn transport(path: &Path) -> Result<Transport, Failure> {
    let keyring = Keyring::load(path).map_err(|error| unusable_file(path, error))?;
    let (followed, path) = (keyring.clone(), path.to_owned());
    tokio::spawn(async move { vivat_ground::follow_file(followed, &path).await });
    Ok(Transport::default().secured(keyring))
}

/// Keeps the identity in a file valid as long as this process runs: the leader issues a new one in
/// time.
pub fn renew(client: &LeaderClient, path: PathBuf) {
    let Some(keyring) = client.options().transport.keyring().cloned() else {
        return;
    };
    let client = client.clone();
    tokio::spawn(async move { keep_renewed_through(keyring, &path, client).await });
}

/// Explains to the user why a file cannot be used as an identity or as an authority.
pub fn unusable_file(path: &Path, error: IdentityError) -> Failure {
    match error {
        IdentityError::File { .. }
        | IdentityError::Exists { .. }
        | IdentityError::Exposed { .. } => error.into(),
        IdentityError::Malformed { .. }
        | IdentityError::OtherAuthority
        | IdentityError::Crypto { .. } => Failure::failed(format!(
            "{}: {}",
            path.display(),
            with_sources(&error)
        ))
        .hint("`vivat cluster identity issue` makes identities, `vivat cluster init` an authority"),
    }
}

/// Returns the authority in a directory, and creates one if there is none.
///
/// # Errors
///
/// If it cannot be read or written.
pub fn authority_of(directory: &Path) -> Result<Authority, IdentityError> {
    match Authority::load(&directory.join(AUTHORITY_FILE)) {
        Err(missing) if missing.is_missing() => make_authority(directory),
        found => found,
    }
}

/// Creates an authority in a directory.
///
/// # Errors
///
/// If there is one already, or it cannot be written.
pub fn make_authority(directory: &Path) -> Result<Authority, IdentityError> {
    let path = directory.join(AUTHORITY_FILE);
    vivat_disk::create_private_dir(directory).map_err(|source| IdentityError::File {
        action: "make",
        path: directory.to_owned(),
        source,
    })?;
    let authority = Authority::create()?;
    files::create(&path, &authority.to_pem())?;
    Ok(authority)
}

/// Issues an identity and writes it into a file. Returns the digest of its key.
///
/// # Errors
///
/// If it cannot be written.
pub fn issue(
    authority: &Authority,
    identity: &Identity,
    validity: Validity,
    path: &Path,
) -> Result<Digest, IdentityError> {
    let credential = authority.credential(identity, validity)?;
    if path.is_dir() {
        for (name, text) in credential.to_secret() {
            files::replace(&path.join(name), &text)?;
        }
    } else {
        files::replace(path, &credential.to_pem())?;
    }
    Ok(credential.key_digest())
}

/// Returns an administrator's identity with the name of the current user.
pub fn admin() -> Identity {
    let user = std::env::var("USER").unwrap_or_default();
    Identity {
        role: Role::Client(Access::Admin),
        name: name_of(&user),
    }
}

/// Turns the name of a user or a machine into a valid one.
pub fn name_of(user: &str) -> Name {
    let known = |letter: char| match letter.to_ascii_lowercase() {
        letter @ ('a'..='z' | '0'..='9' | '-' | '_' | '.') => letter,
        _ => '-',
    };
    let text: String = user.chars().map(known).take(NAME_BYTES_MAX).collect();
    let text = text.trim_start_matches(['-', '_', '.']);
    text.parse()
        .unwrap_or_else(|_| NAME_DEFAULT.parse().expect("it is written as names are"))
}

/// Returns a transport with an identity that this process issues to itself, and keeps renewing.
pub fn self_issued(
    authority: &Arc<Authority>,
    role: Role,
    name: &str,
) -> Result<Transport, Failure> {
    let (name, life) = (name_of(name), Validity::LIFE_DEFAULT);
    let credential = authority.credential(&Identity { role, name }, Validity::lasting(life))?;
    let keyring = Keyring::new(credential)?;
    let renewal = vivat_ground::renew(keyring.clone(), authority.clone(), life);
    tokio::spawn(renewal);
    Ok(Transport::default().secured(keyring))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_that_holds_no_identity_is_named() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("notes.txt");
        files::create(&file, "no key\n").unwrap();
        let failure = transport(&file).unwrap_err();
        assert!(failure.message.contains("notes.txt"), "{failure:?}");
    }

    #[test]
    fn who_lost_an_identity_is_told_how_to_get_another() {
        let dir = tempfile::tempdir().unwrap();
        let failure = client_options(Some(&dir.path().join("ann.pem"))).unwrap_err();
        assert_eq!(failure.exit, exit::NOT_FOUND);
        assert!(failure.hint.contains("token create"), "{failure:?}");
    }

    #[test]
    fn every_user_has_a_name() {
        for (user, name) in [
            ("alice", "alice"),
            ("Bob Smith", "bob-smith"),
            ("_www", "www"),
            ("", "admin"),
            ("ä", "admin"),
            (&"x".repeat(99), &"x".repeat(63)),
        ] {
            assert_eq!(name_of(user).as_str(), name, "{user}");
        }
    }
}
