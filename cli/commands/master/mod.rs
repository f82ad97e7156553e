//! `vivat master`: runs one replica of the control plane, until a signal or a fatal error.

mod archive;

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::{FutureExt, ready};
use tokio::sync::Notify;
use tokio::task::JoinSet;
use vivat_identity::Authority;
use vivat_identity::files::AUTHORITY_FILE;
use vivat_master::Level;
use vivat_master::config::{Listen, MasterConfig, Retention};
use vivat_master::disk::Directory;
use vivat_master::process::{Fatal, HealthHandle, Master, StartError};
use vivat_master::raft::{FatalReason, RaftLimits, Timing};
use vivat_shared::ids::Seat;
use vivat_shared::shown::with_sources;
use vivat_view::failure::{Failure, exit};
use vivat_view::parse::endpoint;
use vivat_view::quantity::TimeSpan;

use self::archive::JobStore;
use crate::access::identity;
use crate::app::App;
use crate::args::process::MasterArgs;
use crate::process::control_socket::{self, ControlSocket, Question};
use crate::process::parent;
use crate::process::signals::Interrupt;

/// The value of `--http` that turns the listener off.
const NONE: &str = "none";
/// A follower's answer to a request to step down.
const NOTHING_TO_HAND_OVER: &str = "it has nothing to hand over";

/// Runs the command.
pub async fn master(_app: &App, args: MasterArgs) -> Result<(), Failure> {
    parent::bind(args.parent)?;
    let mut interrupt = Interrupt::new()?;
    let disk = Arc::new(Directory::new(args.dir.clone()));
    let oversight = Arc::new(OnceLock::new());
    // The socket closes when this handle is dropped.
    let _control_socket = tokio::spawn(open_socket(
        args.dir.clone(),
        disk.taken(),
        Arc::clone(&oversight),
    ));
    let every = args.finished_every.0;
    let store = args.finished_into.clone();
    let store = store.map(|name| JobStore { name, every });
    let mut config = config(args)?;
    config.disk = Some(disk);
    config.stores_jobs = store.is_some();
    let authority = config.authority.clone();
    let started = tokio::select! {
        started = Master::start(config) => started,
        () = interrupt.wait() => return Ok(()),
    };
    let mut master = started.map_err(refused)?;
    // This is the only place that sets it.
    let _first = oversight.set(master.health());
    // Dropping this set stops the background tasks.
    let mut beside = JoinSet::new();
    if let Some(store) = store {
        let client = archive::client(&master.addresses().client, authority)?;
        beside.spawn(store.run(master.gate(), client));
    }
    tokio::select! {
        fatal = master.fatal() => {
            return Err(ended(&fatal));
        }
        () = interrupt.wait() => {}
    }
    tracing::info!("ending");
    drop(beside);
    tokio::select! {
        () = master.shutdown() => {}
        // A second signal ends the process at once.
        () = interrupt.wait() => {}
    }
    Ok(())
}

/// Opens the socket in the master's directory as soon as this process has locked the directory. The
/// master may then wait a long time for its peers, and the socket must report that meanwhile.
async fn open_socket(
    dir: PathBuf,
    taken: Arc<Notify>,
    master: Arc<OnceLock<HealthHandle>>,
) -> Option<ControlSocket> {
    taken.notified().await;
    control_socket::open(&dir, move |question| match master.get() {
        Some(master) => answer(master.clone(), question).boxed(),
        None => ready(answer_early(question)).boxed(),
    })
}

/// Answers for a master that has not started yet.
fn answer_early(question: Question) -> control_socket::Answer {
    match question {
        Question::Live => Ok("ok".to_owned()),
        Question::Ready => Err(
            "it has not started yet: it reads its disk, or waits for the masters that --peers names"
                .to_owned(),
        ),
        Question::StepDown => Ok(NOTHING_TO_HAND_OVER.to_owned()),
    }
}

/// Answers a question that comes through the socket in the master's directory.
async fn answer(master: HealthHandle, question: Question) -> control_socket::Answer {
    let sound = |problem: Option<&str>| match problem {
        Some(problem) => Err(problem.to_owned()),
        None => Ok("ok".to_owned()),
    };
    match question {
        Question::Live => sound(master.dead()),
        // Scripts read the first line only.
        Question::Ready => sound(master.unready().as_deref()).map(|mut text| {
            for warning in master.warnings() {
                text.push('\n');
                text.push_str(&warning);
            }
            text
        }),
        Question::StepDown => match master.step_down().await {
            Ok(Some(seat)) => Ok(format!("seat {} leads now", seat.0)),
            Ok(None) => Ok(NOTHING_TO_HAND_OVER.to_owned()),
            Err(error) => Err(with_sources(&error)),
        },
    }
}

fn config(args: MasterArgs) -> Result<MasterConfig, Failure> {
    let checked = |flag: &str, text: &str| {
        endpoint(text).map_err(|problem| Failure::usage(format!("--{flag}: {problem}")))
    };
    let raft = &args.raft_settings;
    let timing = Timing {
        heartbeat_ms: raft.heartbeat_ms,
        election_min_ms: raft.election_min_ms,
        election_max_ms: raft.election_max_ms,
        ..Timing::default()
    };
    let raft_limits = RaftLimits {
        level_max: args.level_max.map_or(Level::NEWEST, Level),
        in_flight_max: raft.in_flight_max,
        snapshot_interval_entries: raft.snapshot_interval_entries,
        log_margin_entries: raft.log_margin_entries,
        log_margin_bytes: raft.log_margin_bytes.0,
        ..RaftLimits::default()
    };
    let peers = args
        .peers
        .iter()
        .map(|peer| (Seat(peer.seat), peer.address.clone()))
        .collect();
    let authority = authority(args.authority, &args.dir)?;
    let mut config = MasterConfig::new(Seat(args.id), args.dir, peers);
    config.authority = authority.map(Arc::new);
    config.certificate_life = args.certificate_life.0;
    config.client_priority_max = args.client_priority_max;

    config.replace_lost_after = args.replace_lost_after.map(|TimeSpan(after)| after);
    config.retention = Retention {
        jobs: usize::try_from(args.finished_jobs).unwrap_or(usize::MAX),
        for_ms: args.finished_for.map(TimeSpan::as_ms),
    };
    config.listen = Listen::Address(checked("listen", &args.listen)?);
    config.raft = Listen::Address(checked("raft", &args.raft)?);
    config.http = match args.http.as_str() {
        NONE => None,
        address => Some(Listen::Address(checked("http", address)?)),
    };
    config.advertise = args.advertise;
    config.timing = timing;
    config.raft_limits = raft_limits;
    // A proposal must outlive one election, however slow elections are.
    let two_elections_ms = config.timing.election_max_ms.saturating_mul(2);
    config.timing.propose_deadline_ms = config.timing.propose_deadline_ms.max(two_elections_ms);
    config.lease = config.lease.max(Duration::from_millis(two_elections_ms));
    Ok(config)
}

/// Loads the named authority, or else the one in the master's directory, if there is one.
fn authority(named: Option<PathBuf>, dir: &Path) -> Result<Option<Authority>, Failure> {
    let by_default = named.is_none();
    let path = named.unwrap_or_else(|| dir.join(AUTHORITY_FILE));
    match Authority::load(&path) {
        Ok(authority) => Ok(Some(authority)),
        Err(missing) if by_default && missing.is_missing() => Ok(None),
        Err(error) => Err(identity::unusable_file(&path, error)),
    }
}

fn ended(fatal: &Fatal) -> Failure {
    let message = with_sources(fatal);
    match fatal {
        Fatal::Raft(FatalReason::Retired { .. }) => Failure::new("retired", exit::FAILED, message)
            .hint(
                "leave it stopped; or add it again: `vivat cluster add`, and start it with an \
                 empty directory",
            ),
        Fatal::Raft(FatalReason::DiskOld { .. }) => {
            Failure::new("disk-lost", exit::FAILED, message)
        }
        Fatal::Raft(_) | Fatal::Services | Fatal::Leadership => {
            Failure::new("fatal", exit::FATAL, message)
                .hint("start it again: what was acknowledged is on its disk")
        }
    }
}

fn refused(error: StartError) -> Failure {
    let message = with_sources(&error);
    match error {
        StartError::Config(_) => Failure::usage(message),
        StartError::Exposed { .. } => Failure::usage(message).hint(
            "`vivat cluster init --dir DIR` makes an authority, which all masters share: put it \
             into --dir or name it by --authority; or listen on 127.0.0.1",
        ),
        StartError::PortInUse { .. } => {
            Failure::conflict(message).hint("choose another port, or end what listens there")
        }
        StartError::DirInUse { .. } => {
            Failure::conflict(message).hint("choose another --dir, or end the master that has it")
        }
        StartError::DiskLost(_) => Failure::new("disk-lost", exit::FAILED, message),
        StartError::Listen { .. } | StartError::Identity(_) | StartError::Raft(_) => {
            Failure::failed(message)
        }
    }
}
