//! How the team's commands reach the cluster, and the faults of that: an expired identity, and the
//! loss of the only master that the team was told.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::SystemTime;

use vivat_identity::{Credential, files};

use crate::harness::{command, describe};
use crate::home::{Home, JOB_DEADLINE, poll_within};
use crate::partial::Damage;

/// What the team has in its environment.
#[derive(Debug)]
pub struct Access {
    pub addresses: String,
    pub identity: PathBuf,
}

/// The access that each new command of the team gets. A command holds it until it ends.
#[derive(Debug, Clone)]
pub struct TeamAccess(Arc<Mutex<Arc<Access>>>);

impl TeamAccess {
    pub fn new(access: Access) -> Self {
        Self(Arc::new(Mutex::new(Arc::new(access))))
    }

    pub fn current(&self) -> Arc<Access> {
        self.lock().clone()
    }

    fn lock(&self) -> MutexGuard<'_, Arc<Access>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Another access of the team, until this is dropped.
pub struct OtherAccess {
    team: TeamAccess,
    usual: Arc<Access>,
}

impl OtherAccess {
    /// Gives the team an identity that has expired. Commands that are running keep theirs.
    pub fn with_identity(home: &Home, expired: &Credential) -> Self {
        let addresses = home.team.current().addresses.clone();
        Self::begin(home, addresses, expired)
    }

    /// Tells the team only one master, and runs one command with that address.
    pub fn with_one_address(home: &Home, seat: usize, admin: &Credential) -> Self {
        let usual = home.team.current();
        let address = usual
            .addresses
            .split(',')
            .nth(seat)
            .expect("each seat has one");
        let other = Self::begin(home, address.to_owned(), admin);
        let mut first = command(&home.path(""));
        first.args(["job", "list"]);
        let output = home.run_once(first);
        assert!(output.status.success(), "{}", describe(&output));
        other
    }

    /// Returns to the usual access, and waits for the commands that still have this one.
    pub fn finish(self) {
        let other = self.team.current();
        drop(self);
        let holders = || Some(Arc::strong_count(&other));
        poll_within(JOB_DEADLINE, "the team's commands", holders, |count| {
            *count == 1
        });
    }

    /// The identity gets a new folder, so that no masters are remembered beside it.
    fn begin(home: &Home, addresses: String, credential: &Credential) -> Self {
        let folder = tempfile::tempdir_in(home.path("")).expect("the test owns it");
        let identity = folder.keep().join("team.pem");
        files::create(&identity, &credential.to_pem()).expect("the test owns it");
        let other = Access {
            addresses,
            identity,
        };
        let usual = std::mem::replace(&mut *home.team.lock(), Arc::new(other));
        Self {
            team: home.team.clone(),
            usual,
        }
    }
}

impl Damage for OtherAccess {
    /// Returns true once a command has used the identity: it is valid, and has masters beside it.
    fn has_struck(&self) -> bool {
        let identity = self.team.current().identity.clone();
        let credential = Credential::load(&identity).expect("commands replace it atomically");
        credential.validity().until > SystemTime::now()
            && identity.with_extension("pem.masters").exists()
    }
}

impl Drop for OtherAccess {
    fn drop(&mut self) {
        *self.team.lock() = self.usual.clone();
    }
}
