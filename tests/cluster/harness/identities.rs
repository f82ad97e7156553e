//! Identities for a test's cluster: an authority made for it, an administrator's identity
//! where clients look for one, and identities for workers.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use vivat_client::ClientOptions;
use vivat_ground::Transport;
use vivat_identity::files::{self, AUTHORITY_FILE, IDENTITY_FILE};
use vivat_identity::{Authority, Credential, Keyring, PendingCredential, Validity};

/// The directory in which commands of [`super::command`] look for their configuration.
pub const CONFIG_HOME: &str = "no-config";

/// The authority, and the administrator's identity that it issued.
pub struct Identities {
    dir: PathBuf,
    authority: Authority,
    admin: Keyring,
}

impl Identities {
    /// Creates them in the cluster's directory.
    pub fn create(dir: &Path) -> Self {
        let authority = Authority::create().expect("the system gives randomness");
        files::create(&dir.join(AUTHORITY_FILE), &authority.to_pem()).expect("the test owns it");
        let identities = Self {
            dir: dir.to_owned(),
            admin: Keyring::new(credential(&authority, "client/admin/test")).expect("just made"),
            authority,
        };
        let config = dir.join(CONFIG_HOME).join("vivat");
        fs::create_dir_all(&config).expect("the test owns it");
        let text = identities.admin.current().to_pem();
        files::create(&config.join(IDENTITY_FILE), &text).expect("the test owns it");
        identities
    }

    pub fn authority(&self) -> &Authority {
        &self.authority
    }

    /// Returns a credential with the same key, as it is five days after its 90 days have ended.
    pub fn expired(&self, credential: &Credential) -> Credential {
        const DAY: Duration = Duration::from_secs(24 * 3_600);
        let validity = Validity {
            from: SystemTime::now() - DAY * 95,
            until: SystemTime::now() - DAY * 5,
        };
        let pending = PendingCredential::of(credential).expect("its key is usable");
        let request = pending.request().expect("the system gives randomness");
        let certificate = self
            .authority
            .issue(&request, credential.identity(), validity);
        let certificate = certificate.expect("the request is signed");
        let accepted = pending.accept(certificate, self.authority.certificate().clone());
        accepted.expect("the certificate is for this key")
    }

    pub fn authority_file(&self) -> PathBuf {
        self.dir.join(AUTHORITY_FILE)
    }

    /// The administrator.
    pub fn admin(&self) -> &Keyring {
        &self.admin
    }

    /// Gives a worker an identity unless it has one.
    pub fn identify_worker(&self, dir: &Path, name: &str) {
        let path = self.dir.join(dir).join(IDENTITY_FILE);
        if path.exists() {
            return;
        }
        fs::create_dir_all(self.dir.join(dir)).expect("a worker can have a directory there");
        let credential = credential(&self.authority, &format!("worker/{name}"));
        files::create(&path, &credential.to_pem()).expect("a worker can have files there");
    }

    /// How the administrator connects.
    pub fn client_options(&self) -> ClientOptions {
        options_of(self.admin.clone())
    }

    /// How the worker with this directory connects.
    pub fn worker_options(&self, dir: &Path) -> ClientOptions {
        let keyring = Keyring::load(&self.dir.join(dir).join(IDENTITY_FILE));
        options_of(keyring.expect("it was given one"))
    }
}

fn options_of(keyring: Keyring) -> ClientOptions {
    ClientOptions {
        transport: Transport::default().secured(keyring),
        ..ClientOptions::default()
    }
}

fn credential(authority: &Authority, identity: &str) -> Credential {
    let identity = identity
        .parse()
        .expect("tests know how identities are written");
    let validity = Validity::lasting(Validity::LIFE_DEFAULT);
    let credential = authority.credential(&identity, validity);
    credential.expect("the system gives randomness")
}
