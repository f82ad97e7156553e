//! Remembers the masters of a cluster in a file beside the identity, so one address is enough.
//!
//! The list has a file of its own, because older releases must read the identity, and others may
//! manage that file. The list is only a help: a command works without it, and a folder that cannot
//! be written is no error. Commands replace the file atomically, so any number may run at once.
//!
//! One authority may serve several clusters, such as a restored copy. So a command uses the list
//! only if it was given one of the addresses in it.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use tokio::sync::watch;
use vivat_client::{
    Backoff, ClientOptions, ClusterView, Fallback, FallbackCondition, LeaderClient,
};
use vivat_ground::relay;
use vivat_identity::files;
use vivat_shared::shown::with_sources;
use vivat_view::parse::endpoint;

/// What the list's file adds to the name of the identity's.
const SUFFIX: &str = ".masters";
/// The first line of the file, with the version of its format.
const HEADER: &str = "vivat-masters 1";
/// Maximum number of typed addresses, and of masters. The oldest are dropped.
const ADDRESSES_MAX: usize = 16;

/// A command does not ask for the masters at its start if another one has just done so.
const FRESH_FOR: Duration = Duration::from_secs(2);
/// Shortest pause between two refreshes of a process that keeps running.
const PAUSE_MIN: Duration = Duration::from_secs(10);
/// All workers refresh their lists, so the pause grows with their number.
const PAUSE_PER_WORKER: Duration = Duration::from_millis(100);
/// First pause after no master knew a leader.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// How long the end of a command waits for the cluster's answer, if there is a list already.
const REFRESH_WAIT: Duration = Duration::from_millis(100);
/// How long it waits for a first list, and for the disk.
const FIRST_WAIT: Duration = Duration::from_secs(2);

/// The content of the file.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Addresses {
    /// What the user has typed for this cluster. These stay, because this machine may reach the
    /// masters only by other addresses than they advertise.
    typed: Vec<String>,
    /// What the masters advertise.
    masters: Vec<String>,
}

impl Addresses {
    /// Reads the file. A missing or damaged one has no addresses.
    fn load(file: &Path) -> Self {
        Self::from_text(&files::read(file).unwrap_or_default())
    }

    fn from_text(text: &str) -> Self {
        let mut lines = text.lines();
        if lines.next() != Some(HEADER) {
            return Self::default();
        }
        let with_prefix = |prefix| {
            let addresses = lines.clone().filter_map(|line| line.strip_prefix(prefix));
            joined(&[], addresses)
        };
        Self {
            typed: with_prefix("typed "),
            masters: with_prefix("master "),
        }
    }

    fn to_text(&self) -> String {
        let typed = self.typed.iter().map(|typed| format!("typed {typed}\n"));
        let masters = self
            .masters
            .iter()
            .map(|master| format!("master {master}\n"));
        format!("{HEADER}\n{}", typed.chain(masters).collect::<String>())
    }

    /// Returns each address once, the typed ones first.
    fn all(&self) -> Vec<String> {
        let advertised = self
            .masters
            .iter()
            .filter(|master| !self.typed.contains(master));
        self.typed.iter().chain(advertised).cloned().collect()
    }

    fn has_any(&self, addresses: &[String]) -> bool {
        self.all().iter().any(|known| addresses.contains(known))
    }

    /// Returns the addresses after the cluster at `typed` has listed its masters. An address in
    /// `listed` is empty if that master has been away since the answering one started. Then no
    /// earlier address is dropped, because it may be that master's.
    fn updated(&self, typed: &[String], listed: &[String]) -> Self {
        let is_same_cluster = self.has_any(typed) || self.has_any(listed);
        let mut earlier = if is_same_cluster {
            self.clone()
        } else {
            Self::default()
        };
        if listed.iter().all(|address| !address.is_empty()) {
            earlier.masters.clear();
        }
        Self {
            typed: joined(&earlier.typed, typed.iter().map(String::as_str)),
            masters: joined(&earlier.masters, listed.iter().map(String::as_str)),
        }
    }
}

/// Appends the valid addresses that `known` lacks.
fn joined<'a>(known: &[String], more: impl Iterator<Item = &'a str>) -> Vec<String> {
    let mut all = known.to_vec();
    for address in more {
        let is_valid = endpoint(address).is_ok() && !address.contains(char::is_control);
        if is_valid && !all.iter().any(|known| known == address) {
            all.push(address.to_owned());
        }
    }
    all.split_off(all.len().saturating_sub(ADDRESSES_MAX))
}

/// Returns the list's file, or `None` if the identity is in no regular file.
fn file_of(identity: &Path) -> Option<PathBuf> {
    let identity = fs::canonicalize(identity).ok()?;
    if !identity.is_file() {
        return None;
    }
    let mut file = identity.into_os_string();
    file.push(SUFFIX);
    Some(file.into())
}

/// Returns all addresses that are remembered with an identity, whichever cluster they belong to.
pub fn remembered(identity: &Path) -> Vec<String> {
    file_of(identity).map_or_else(Vec::new, |file| Addresses::load(&file).all())
}

/// The masters of the cluster that this process was told to use.
#[derive(Debug)]
pub struct MasterList {
    file: Option<PathBuf>,
    typed: Vec<String>,
    known: Addresses,
    condition: FallbackCondition,
}

impl MasterList {
    /// Reads the list beside an identity. Returns `None` for a cluster behind a relay, because the
    /// relay chooses the masters.
    pub fn open(identity: &Path, typed: &[String], condition: FallbackCondition) -> Option<Self> {
        let typed = Vec::from_iter(typed.iter().map(|address| address.trim().to_owned()));
        if typed.iter().any(|typed| typed.starts_with(relay::SCHEME)) {
            return None;
        }
        let file = file_of(identity);
        let stored = file.as_deref().map(Addresses::load);
        let known = stored.filter(|stored| stored.has_any(&typed));
        Some(Self {
            file,
            typed,
            known: known.unwrap_or_default(),
            condition,
        })
    }

    /// Returns the masters to ask after the typed ones.
    pub fn fallback(&self) -> Fallback {
        Fallback {
            masters: self.known.all(),
            condition: self.condition,
        }
    }

    /// Keeps the file and the fallback of `client` up to date for as long as this process runs.
    pub fn keep_current(self, client: LeaderClient) -> Refresh {
        let (sender, phase) = watch::channel(Phase::Asking);
        let wait_max = if self.known.masters.is_empty() {
            FIRST_WAIT
        } else {
            REFRESH_WAIT
        };
        tokio::spawn(self.refresh_for_ever(client, sender));
        Refresh { phase, wait_max }
    }

    async fn refresh_for_ever(mut self, client: LeaderClient, phase: watch::Sender<Phase>) {
        if self.is_fresh() {
            phase.send_replace(Phase::Idle);
            tokio::time::sleep(PAUSE_MIN).await;
        }
        let mut retries = Backoff::new(RETRY_PAUSE, PAUSE_MIN);
        loop {
            let mut pause = retries.pause();
            // A master without a leader may have been removed, and know only the masters of old.
            if let Some(status) = ask(&client).await
                && (status.leader_seat.is_some() || self.known.masters.is_empty())
            {
                phase.send_replace(Phase::Writing);
                self.update(&status).await;
                client.set_fallback(self.fallback());
                if status.leader_seat.is_some() {
                    retries.reset();
                    pause = PAUSE_MIN.max(PAUSE_PER_WORKER * status.workers_live);
                }
            }
            phase.send_replace(Phase::Idle);
            tokio::time::sleep(pause).await;
        }
    }

    fn is_fresh(&self) -> bool {
        let age = || {
            fs::metadata(self.file.as_ref()?)
                .ok()?
                .modified()
                .ok()?
                .elapsed()
                .ok()
        };
        !self.known.masters.is_empty() && age().is_some_and(|age| age < FRESH_FOR)
    }

    async fn update(&mut self, status: &ClusterView) {
        let masters = status.masters.iter();
        let listed = Vec::from_iter(masters.map(|master| master.client_address.clone()));
        self.known = self.known.updated(&self.typed, &listed);
        let Some(file) = self.file.clone() else {
            return;
        };
        let typed = self.typed.clone();
        let saved = tokio::task::spawn_blocking(move || save(&file, &typed, &listed)).await;
        if let Ok(Err(error)) = saved {
            tracing::debug!(error, "list of masters not saved");
        }
    }
}

/// Asks each master once, until one knows a leader. It uses connections of its own: they end with
/// the call, and the command's client learns of no masters that its user has not named.
async fn ask(client: &LeaderClient) -> Option<ClusterView> {
    let options = ClientOptions {
        call_budget: Duration::ZERO,
        ..client.options().clone()
    };
    let own = LeaderClient::new(client.endpoints(), options);
    own.cluster_status().await.ok()
}

/// Updates the file. It is read again, because another command may have added a typed address.
fn save(file: &Path, typed: &[String], listed: &[String]) -> Result<(), String> {
    let stored = Addresses::load(file);
    let updated = stored.updated(typed, listed);
    if updated == stored {
        let touched = File::open(file).and_then(|file| file.set_modified(SystemTime::now()));
        return touched.map_err(|error| format!("cannot touch {}: {error}", file.display()));
    }
    files::replace(file, &updated.to_text()).map_err(|error| with_sources(&error))
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// The first refresh waits for the cluster.
    Asking,
    Writing,
    Idle,
}

/// The refresh of a list, which runs beside the command.
#[derive(Debug, Clone)]
pub struct Refresh {
    phase: watch::Receiver<Phase>,
    wait_max: Duration,
}

impl Refresh {
    /// Waits a moment for the first refresh, which a short command would otherwise outrun.
    pub async fn finish(mut self) {
        for (phase, wait_max) in [(Phase::Asking, self.wait_max), (Phase::Writing, FIRST_WAIT)] {
            let left = self.phase.wait_for(|current| *current != phase);
            if tokio::time::timeout(wait_max, left).await.is_err() {
                tracing::debug!(?phase, "list of masters not refreshed in time");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(addresses: &str) -> Vec<String> {
        addresses.split(',').map(str::to_owned).collect()
    }

    #[test]
    fn removed_masters_are_dropped_and_typed_addresses_stay() {
        let first = Addresses::default().updated(&list("tunnel:1"), &list("a:1,b:1,c:1"));
        let changed = first.updated(&list("b:1"), &list("b:1,c:1,d:1"));
        assert_eq!(changed.all(), list("tunnel:1,b:1,c:1,d:1"));
        let one_is_away = changed.updated(&list("b:1"), &list("b:1,,e:1"));
        assert_eq!(one_is_away.masters, list("b:1,c:1,d:1,e:1"));
        let other_cluster = changed.updated(&list("x:1"), &list("y:1"));
        assert_eq!(other_cluster.all(), list("x:1,y:1"));
    }

    #[test]
    fn list_serves_only_the_cluster_that_it_is_of() {
        let dir = tempfile::tempdir().unwrap();
        let identity = dir.path().join("ann.pem");
        files::create(&identity, "").unwrap();
        let fallback = |typed| {
            let opened = MasterList::open(&identity, &list(typed), FallbackCondition::NoLeader);
            opened.map(|opened| opened.fallback().masters)
        };
        assert_eq!(fallback("a:1"), Some(Vec::new()));
        save(&file_of(&identity).unwrap(), &list("a:1"), &list("a:1,b:1")).unwrap();
        assert_eq!(fallback("a:1"), Some(list("a:1,b:1")));
        assert_eq!(fallback("b:1"), Some(list("a:1,b:1")));
        assert_eq!(fallback("x:1"), Some(Vec::new()));
        assert_eq!(fallback("relay://a:1"), None);
    }

    #[test]
    fn first_format_is_read_and_damage_is_passed_over() {
        let text = "vivat-masters 1\ntyped a:1\nmaster b:1\n";
        assert_eq!(Addresses::from_text(text).to_text(), text);
        let damaged = Addresses::from_text(&format!("{text}master c\n\0\0"));
        assert_eq!(damaged.all(), list("a:1,b:1"));
        assert!(Addresses::from_text("master b:1\n").all().is_empty());
    }
}
