//! `vivat worker`: runs attempts, until a signal comes or it leaves by itself.

mod dirs;
pub(crate) mod labels;
mod sandbox;

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use vivat_client::host::host_name;
use vivat_client::{ClientOptions, FallbackCondition, LeaderClient};
use vivat_files::secrets::{OwnCredentials, Secrets};
use vivat_identity::files::{self, IDENTITY_FILE};
use vivat_identity::{Credential, Fingerprint};
use vivat_shared::files::{OPEN_FILES_LABEL, OpenFiles};
use vivat_shared::identity::Role;
use vivat_shared::networks::{NETWORKS_LABEL, Networks};
use vivat_shared::settings::{ADMIN_FILES_LABEL, ON};
use vivat_shared::shown::with_sources;
use vivat_view::failure::{Failure, exit};
use vivat_view::quantity::{ByteSize, TimeSpan};
use vivat_worker::{DepartureEnd, DirError, Listen, Worker, WorkerConfig};

use crate::access::identity;
use crate::access::joining::{Invitation, own_address, retry_for};
use crate::access::masters::{self, MasterList};
use crate::app::App;
use crate::args::amounts::{MEMORY_DEFAULT, Memory};
use crate::args::process::WorkerArgs;
use crate::args::secrets::SecretsArgs;
use crate::process::parent;
use crate::process::signals::Interrupt;

/// How long a worker that is asked to end waits for its attempts. Longer ones run again elsewhere.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(3);

/// The `--leave-within` of a worker that leaves by itself. It still stops within ten seconds.
const LEAVE_WITHIN_DEFAULT: Duration = Duration::from_secs(8);

/// With less memory in a slot, ordinary queries spill or are planned again.
const SMALL_SLOT_BYTES: u64 = 128 << 20;

/// Marks the directory of a worker that joined a party, so later starts need not name the party.
const PARTY_FILE: &str = "party";

/// Runs the command.
pub async fn worker(app: &App, args: WorkerArgs) -> Result<(), Failure> {
    parent::bind(args.parent)?;
    let mut interrupt = Interrupt::new()?;
    let dir = args.dir.clone();
    let shared = args.dirs.as_deref();
    let _taken = shared
        .map(|all| dirs::take(&dir, all).map_err(|error| Failure::file("share", all, &error)))
        .transpose()?;
    let began = tokio::time::Instant::now();
    let leaves_by_itself = args.leaves_by_itself();
    let [leave_within, idle, after] = [args.leave_within, args.leave_when_idle, args.leave_after]
        .map(|time| time.map(|span| span.0));
    warn_of_small_slots(&args);
    warn_of_memory_high(&args);
    let config = config(app, args).await?;
    let mut worker = Worker::start(config).map_err(|error| {
        let message = with_sources(&error);
        if error.is_dir_in_use() {
            Failure::conflict(message).hint("choose another --dir, or end the worker that has it")
        } else if error.is_port_taken() {
            Failure::conflict(format!("{message}: the port is taken"))
                .hint("choose another --listen; port 0 takes a free one")
        } else if matches!(error, vivat_worker::StartError::Exposed { .. }) {
            Failure::usage(message).hint(
                "a worker has its identity in its --dir, as identity.pem: `vivat cluster identity \
                 issue --help` tells how to make one; or listen on 127.0.0.1",
            )
        } else if matches!(error, vivat_worker::StartError::Setting { .. }) {
            Failure::usage(message)
        } else {
            Failure::failed(message)
        }
    })?;
    tracing::info!(address = worker.address(), "worker started");
    let _control_socket = super::health::open_socket(&worker, &dir);
    let departure = worker.departure();
    let after = after.map(|after| after.saturating_sub(began.elapsed()));
    tokio::select! {
        broke = worker.join() => return Err(ended(broke)),
        end = Box::pin(departure.when_due(idle, after)) => {
            worker.shutdown().await;
            return left(end);
        }
        () = interrupt.wait() => {}
    }
    tracing::info!("ending");
    let ending = async {
        if leaves_by_itself {
            let within = leave_within.unwrap_or(LEAVE_WITHIN_DEFAULT);
            Box::pin(worker.leave_for_good(within)).await;
        } else if let Some(within) = leave_within {
            Box::pin(worker.leave(within)).await;
        } else {
            worker.shutdown().await;
        }
    };
    tokio::select! {
        () = ending => {}
        // A second signal ends the process at once.
        () = interrupt.wait_for_second() => {}
    }
    Ok(())
}

fn left(end: DepartureEnd) -> Result<(), Failure> {
    match end {
        DepartureEnd::Left => Ok(()),
        DepartureEnd::NoLeader => {
            let message = "the worker is due to leave, and no leader has answered it";
            Err(Failure::new("no-leader", exit::TEMPORARY, message)
                .hint("it had no data; see the log above, and check --cluster"))
        }
    }
}

/// Warns if the default memory is too little for the slots of a large machine.
fn warn_of_small_slots(args: &WorkerArgs) {
    let slot_bytes = args.memory.bytes() / u64::from(args.slots_or_default());
    let is_default = MEMORY_DEFAULT.parse() == Ok(args.memory);
    if is_default
        && slot_bytes < SMALL_SLOT_BYTES
        && Memory::Percent(50).bytes() > args.memory.bytes()
    {
        tracing::warn!(
            slot_memory = %ByteSize(slot_bytes),
            "slots have little memory; --memory 50% gives them half of the machine's"
        );
    }
}

/// Warns if the kernel would slow the worker down before its own limits are reached.
fn warn_of_memory_high(args: &WorkerArgs) {
    let command_bytes = args.commands.command_memory.map_or(0, |memory| memory.0);
    let commands_bytes = command_bytes.saturating_mul(args.slots_or_default().into());
    let bytes = args.memory.bytes().saturating_add(commands_bytes);
    if let Some(high_bytes) = vivat_exec::group_memory_high_bytes().filter(|high| *high < bytes) {
        tracing::warn!(
            memory = %ByteSize(bytes),
            memory_high = %ByteSize(high_bytes),
            "the worker may use more than memory.high of its control group, where the kernel \
             stalls it; lower --memory and --command-memory, or raise that limit"
        );
    }
}

/// Explains why a worker ended by itself.
fn ended(broke: Option<DirError>) -> Failure {
    match broke {
        Some(error @ DirError::OtherCluster { .. }) => Failure::conflict(with_sources(&error))
            .hint(
                "check --cluster; for a worker of that cluster too, choose another --dir; \
             when the first cluster is gone for good, delete the directory",
            ),
        Some(error) => Failure::new("fatal", exit::FATAL, with_sources(&error))
            .hint("repair the directory, then start the worker again"),
        None => Failure::new("fatal", exit::FATAL, "the worker ended by itself")
            .hint("see the log above; start it again"),
    }
}

/// Joins the cluster at the first start. Returns the masters that the invitation names, if there is
/// one.
async fn join(args: &WorkerArgs) -> Result<Option<Vec<String>>, Failure> {
    let joining = &args.joining;
    let Some(typed) = &joining.join else {
        return Ok(None);
    };
    let invitation = Invitation::read(typed, joining.party_password_file.as_deref())?;
    let masters = invitation.masters().to_vec();
    let path = args.dir.join(IDENTITY_FILE);
    if path.exists() {
        warn_of_other_authority(&path, &invitation);
        return Ok(Some(masters));
    }
    let in_party = joining.party_password_file.is_some();
    let identity = invitation.identity(joining.id.clone(), Role::Worker, &host_name());
    if identity.role != Role::Worker {
        return Err(
            Failure::usage(format!("the token is for a {}", identity.role))
                .hint("ask an admin for another one: `vivat cluster token create --role worker`"),
        );
    }
    let joined = match joining.join_within {
        Some(TimeSpan(time_max)) => {
            retry_for(time_max, async || invitation.join(&identity).await).await?
        }
        None => invitation.join(&identity).await?,
    };
    vivat_disk::create_private_dir(&args.dir)
        .map_err(|error| Failure::file("make", &args.dir, &error))?;
    if in_party {
        let party = args.dir.join(PARTY_FILE);
        std::fs::write(&party, "").map_err(|error| Failure::file("write", &party, &error))?;
    }
    files::create(&path, &joined.credential.to_pem())?;
    tracing::info!(%identity, "joined");
    Ok(Some(masters))
}

/// Warns if the worker's identity and the token come from different authorities. Either may be
/// outdated, because a service keeps using the token of its first start.
fn warn_of_other_authority(file: &Path, invitation: &Invitation) {
    let Invitation::Token(token) = invitation else {
        return;
    };
    // If the file is unusable, the worker soon fails with its own error.
    let Ok(own) = Credential::load(file) else {
        return;
    };
    if Fingerprint::of(own.authority()) != token.authority {
        tracing::warn!(
            file = %file.display(),
            "the worker has an identity of another authority than the token, and uses it; if no \
             master accepts it, move the file away and start again with a token for this name"
        );
    }
}

/// Joins the cluster if that is asked for. Returns the masters that were named, or else those that
/// the worker remembers.
async fn find_masters(app: &App, args: &WorkerArgs) -> Result<Vec<String>, Failure> {
    let invited = join(args).await?;
    if let Some(mut named) = app.cluster.clone() {
        // A token of the same cluster may know the masters that are still alive.
        let mut invited = invited.unwrap_or_default();
        if invited.iter().any(|master| named.contains(master)) {
            invited.retain(|master| !named.contains(master));
            named.extend(invited);
        }
        return Ok(named);
    }
    if let Some(invited) = invited {
        return Ok(invited);
    }
    let remembered = masters::remembered(&args.dir.join(IDENTITY_FILE));
    if remembered.is_empty() {
        return Err(Failure::usage("a worker needs --cluster or --join").hint(
            "name its masters: --cluster HOST:PORT[,HOST:PORT...]; or repeat the --join of its \
             first start: it keeps its identity",
        ));
    }
    Ok(remembered)
}

/// Gives the worker its identity and the masters that it remembers, and keeps both up to date. A
/// worker that has just joined waits a moment for the masters: it may know only one so far.
async fn set_identity(
    config: &mut WorkerConfig,
    file: PathBuf,
    has_joined: bool,
) -> Result<(), Failure> {
    let transport = identity::transport(&file)?;
    config.environment.transport = transport.clone();
    let options = ClientOptions {
        transport,
        ..ClientOptions::default()
    };
    let client = LeaderClient::new(config.cluster.clone(), options);
    if let Some(list) = MasterList::open(&file, &config.cluster, FallbackCondition::NoLeader) {
        client.set_fallback(list.fallback());
        let refresh = list.keep_current(client.clone());
        if has_joined {
            refresh.finish().await;
        }
        config.cluster = client.endpoints();
    }
    identity::renew(&client, file);
    Ok(())
}

async fn config(app: &App, args: WorkerArgs) -> Result<WorkerConfig, Failure> {
    let identity = args.dir.join(IDENTITY_FILE);
    let had_identity = identity.exists();
    let cluster = find_masters(app, &args).await?;
    let labels = labels::from_flags(&args);
    let slots = args.slots_or_default();
    let slot_bytes = args.memory.bytes() / u64::from(slots);
    let in_party = args.joining.party_password_file.is_some() || args.dir.join(PARTY_FILE).exists();
    let listen = match &args.listen {
        Some(listen) => resolve("listen", listen).await?,
        None if identity.exists() => {
            // The name of a dead master may have no address any more.
            let known = [cluster.clone(), masters::remembered(&identity)].concat();
            let own = own_address(&known).await;
            SocketAddr::new(own.unwrap_or(Ipv4Addr::LOCALHOST.into()), 0)
        }
        None => SocketAddr::new(Ipv4Addr::LOCALHOST.into(), 0),
    };
    let metrics = match &args.metrics {
        Some(address) => Some(resolve("metrics", address).await?),
        None => None,
    };
    let mut config = WorkerConfig::new(args.dir, cluster);
    config.metrics = metrics;
    if identity.exists() {
        set_identity(&mut config, identity, !had_identity).await?;
    }
    config.slots = slots;
    config.spare_slot = args.spare_slot;
    config.slot_memory_bytes = usize::try_from(slot_bytes).unwrap_or(usize::MAX);
    config.has_tables = crate::tables::require().is_ok();
    crate::tables::isolate_queries(slot_bytes * u64::from(slots))
        .map_err(|error| Failure::failed(format!("cannot start a thread: {error}")))?;
    config.segment_compression = args.segment_compression;
    config.disk_bytes = args.disk.map(|disk| disk.0);
    config.listen = Listen::Address(listen);
    config.advertise_host = args.advertise;
    if config.advertise_host.is_none() && listen.ip().is_unspecified() {
        let own = own_address(&config.cluster).await;
        let own = own.unwrap_or(Ipv4Addr::LOCALHOST.into());
        config.advertise_host = Some(own.to_string());
    }
    config.labels = labels;
    set_files(&mut config, args.files, listen)?;
    set_networks(&mut config, args.url_networks, in_party);
    set_credentials(&mut config, args.credentials, in_party)?;
    sandbox::set(&mut config, args.commands).await?;
    config.hours = args.hours;
    config.bandwidth_bytes_per_second = args.bandwidth.map(|bytes| bytes.0);
    labels::publish(&mut config, args.memory.bytes());
    labels::check_length(&config)?;
    config.fail_after = args.fail_after;
    config.load_probability = args.load_probability;
    config.shutdown_grace = SHUTDOWN_GRACE;
    Ok(config)
}

/// Sets the files that jobs may use by path. A worker on loopback is on the machine of its masters,
/// so by default it trusts whoever runs them: its own user, or with identities the admins.
fn set_files(
    config: &mut WorkerConfig,
    typed: Option<Vec<PathBuf>>,
    listen: SocketAddr,
) -> Result<(), Failure> {
    let trusts_admins = typed.is_none() && listen.ip().is_loopback();
    if trusts_admins && config.environment.transport.keyring().is_none() {
        config.files = OpenFiles::all();
        return Ok(());
    }

    config.files = open_files(typed.unwrap_or_default())?;
    if !config.files.are_all() {
        let label = (OPEN_FILES_LABEL.to_owned(), config.files.to_string());
        config.labels.extend([label]);
    }
    if trusts_admins {
        config.admin_rights.all_files = true;
        config
            .labels
            .insert(ADMIN_FILES_LABEL.to_owned(), ON.to_owned());
    }
    Ok(())
}

/// Sets which credentials jobs get. Whoever lends a machine to a party does not lend their cloud
/// account with it.
fn set_credentials(
    config: &mut WorkerConfig,
    args: SecretsArgs,
    in_party: bool,
) -> Result<(), Failure> {
    config.is_credentials_default = args.own_credentials.is_none();
    config.own_credentials = match args.own_credentials {
        Some(chosen) => chosen,
        None if in_party => OwnCredentials::Keep,
        None => OwnCredentials::Share,
    };
    if let Some(folder) = args.secrets {
        config.secrets = Secrets::from_folder(&folder).map_err(|error| {
            Failure::usage(format!("--secrets: {error}"))
                .hint("name a directory that the worker's user can read, with a NAME.toml for each")
        })?;
    }
    Ok(())
}

/// Sets the networks that URLs of jobs may lead to. Members of a party may not know one another, so
/// by default their jobs reach no internal network.
fn set_networks(config: &mut WorkerConfig, typed: Option<Vec<Networks>>, in_party: bool) {
    config.networks = match typed {
        Some(lists) => lists.into_iter().collect(),
        None if in_party => Networks::public(),
        None => Networks::default(),
    };
    if !config.networks.are_all() {
        let label = (NETWORKS_LABEL.to_owned(), config.networks.to_string());
        config.labels.extend([label]);
    }
}

fn open_files(paths: Vec<PathBuf>) -> Result<OpenFiles, Failure> {
    let known = |path: PathBuf| {
        let found = std::fs::canonicalize(&path);
        found.map_err(|error| Failure::file("open to jobs", &path, &error))
    };
    let paths = paths.into_iter().map(known);
    Ok(OpenFiles::these(paths.collect::<Result<_, _>>()?))
}

async fn resolve(flag: &str, address: &str) -> Result<SocketAddr, Failure> {
    vivat_view::parse::endpoint(address)
        .map_err(|problem| Failure::usage(format!("--{flag}: {problem}")))?;
    let found = tokio::net::lookup_host(address).await;
    found
        .ok()
        .and_then(|mut addresses| addresses.next())
        .ok_or_else(|| Failure::usage(format!("--{flag}: `{address}` has no address here")))
}
