//! Arguments of `vivat cluster` and `vivat node`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use vivat_shared::identity::Identity;
use vivat_shared::ids::Seat;
use vivat_view::quantity::TimeSpan;

use super::admission::{
    AllowArgs, JoinArgs, PartyCommand, RevokeArgs, TokenCommand, certificate_life,
};
use super::limit::LimitArgs;
use super::process::Peer;

/// `vivat cluster ...`
#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Make a new cluster's authority, and its first administrator's identity
    Init(InitArgs),
    /// Leader, term, masters, workers and jobs; exits with 0 if any master answers
    #[command(after_help = "Example:\n  vivat cluster status -o json")]
    Status,
    /// All masters
    #[command(after_help = "Example:\n  vivat cluster members -o wide")]
    Members,
    /// Compare the masters' states; exits with 0 if all answer, and are equal at one index
    #[command(
        after_help = "Example:\n  vivat cluster check && echo all the same\n\n\
        Exit codes: 1 the states differ or a master is unreachable, 5 fewer than two masters can \
        be compared now."
    )]
    Check,
    /// Let a new master take the place of one whose disk is lost
    Replace(ReplaceArgs),
    /// Let one more master join
    Add(AddArgs),
    /// Remove a master from the cluster, or cancel the joining of a new one
    #[command(after_help = "Example:\n  vivat cluster remove 3\n\n\
        The process of that master ends by itself within seconds; its directory is no longer \
        needed.\n\
        Exit codes: 3 no master has the seat; 4 it is the only voter, or too few of the others \
        run for a majority.")]
    Remove {
        /// Its seat
        #[arg(value_name = "SEAT", value_parser = parse_seat)]
        seat: Seat,
    },
    /// Back up the masters' state, or begin a cluster from a backup
    #[command(after_help = "Example:\n  vivat cluster snapshot save state.vivat")]
    Snapshot {
        /// What to do.
        #[command(subcommand)]
        command: SnapshotCommand,
    },
    /// Hand leadership over to another master
    #[command(after_help = "Example:\n  vivat cluster transfer-leader --to 2")]
    TransferLeader {
        /// Seat of the new leader [default: the other master that has caught up most]
        #[arg(long, value_name = "SEAT", value_parser = parse_seat)]
        to: Option<Seat>,
    },
    /// Make the master on this machine hand over leadership, if it leads
    #[command(
        after_help = "Example:\n  vivat cluster step-down --dir /var/lib/vivat/master\n\n\
        It asks the process itself, on this machine. A master that gets SIGTERM does the same \
        before it ends."
    )]
    StepDown {
        /// The master's directory
        #[arg(long, value_name = "DIR")]
        dir: PathBuf,
    },
    /// Join a cluster that somebody else made
    Join(JoinArgs),
    /// Tokens with which other machines and people join
    #[command(after_help = "Example:\n  vivat cluster token create --role worker")]
    Token {
        /// What to do.
        #[command(subcommand)]
        command: TokenCommand,
    },
    /// A password with which members join
    #[command(after_help = "Example:\n  vivat cluster party set --password-file party.txt")]
    Party {
        /// What to do.
        #[command(subcommand)]
        command: PartyCommand,
    },
    /// All members, with the time and bytes that each gave to the cluster and used of it
    #[command(after_help = "Example:\n  vivat cluster credit\n\n\
        Counts the time of all attempts that have ended, whatever their outcome. A worker gives, \
        and the owner of a job uses. A worker and a client with the same name share a line.")]
    Credit,
    /// Show or set the limits on each owner's slots and stored bytes
    Limit(LimitArgs),
    /// The slots that jobs could use now, and those that are live, for each kind of --needs
    #[command(after_help = "Example:\n  vivat cluster demand -o json\n\n\
        Counts the tasks that run or are ready. The first row is always that without needs. Start \
        workers while more slots are wanted than live.")]
    Demand,
    /// The identities of the cluster's members
    #[command(after_help = "Example:\n  \
        vivat cluster identity issue worker/attic --authority authority.pem attic.pem")]
    Identity {
        /// What to do.
        #[command(subcommand)]
        command: IdentityCommand,
    },
}

/// `vivat cluster init`
#[derive(Debug, Clone, Args)]
#[command(
    after_help = "Examples:\n  vivat cluster init --dir /var/lib/vivat/master\n  \
    vivat cluster init --dir /var/lib/vivat/master --admin-file ~/vivat-admin.pem\n\n\
    Keep a copy of the administrator's identity on another machine: in --dir it would be lost \
    with the master's disk.\n\
    Exit codes: 4 there is an authority already, or --admin-file exists."
)]
pub struct InitArgs {
    /// Where to write authority.pem and admin.pem: the directory of the first master
    #[arg(long, value_name = "DIR")]
    pub dir: PathBuf,
    /// Where to write the administrator's identity [default: admin.pem in --dir]
    #[arg(long, value_name = "FILE")]
    pub admin_file: Option<PathBuf>,
    /// Also write a new password to this file; `vivat cluster party set` lets workers join with it
    #[arg(long, value_name = "FILE")]
    pub party_password: Option<PathBuf>,
    /// If there is an authority already, change nothing and exit with 0
    #[arg(long)]
    pub keep: bool,
    /// How long the administrator's identity is valid
    #[arg(long, value_name = "TIME", default_value = "2160h", value_parser = certificate_life)]
    pub life: TimeSpan,
}

/// `vivat cluster replace`
#[derive(Debug, Clone, Args)]
#[command(after_help = "Examples:\n  vivat cluster replace 1 --wait\n  \
    vivat cluster replace 1=10.0.0.9:7071        # on another machine\n  \
    vivat cluster replace 1 --cancel             # keep the old master\n\n\
    Then start the new master with --id 1 and an empty directory: it gets the state from the \
    others, and its vote when it has caught up. The lost disk must not come back.\n\
    Until then, --cancel leaves the seat to the old master.\n\
    Exit codes: 3 nobody has the seat; 4 its master answers, or there is nothing to cancel any \
    more; 5 no majority of the masters runs; 124 --timeout passed.")]
pub struct ReplaceArgs {
    /// The seat; add HOST:PORT if the new master has a different Raft address
    #[arg(value_name = "SEAT[=HOST:PORT]")]
    pub place: SeatAddress,
    /// Replace the master even if it still answers; its data can then no longer be used
    #[arg(long)]
    pub although_it_answers: bool,
    /// Cancel the replacement, unless the new master votes already
    #[arg(long, conflicts_with_all = ["although_it_answers", "wait"])]
    pub cancel: bool,
    /// Whether to wait.
    #[command(flatten)]
    pub wait: WaitArgs,
}

/// `vivat cluster add`
#[derive(Debug, Clone, Args)]
#[command(
    after_help = "Example:\n  vivat cluster add 3=10.0.0.4:7071 --wait\n\n\
    Then start it with --id 3, an empty directory, and --peers that name itself and some of the \
    others. The others need no new flags: the cluster knows its masters.\n\
    Exit codes: 4 somebody has the seat; 5 no majority of the masters runs; 124 --timeout passed."
)]
pub struct AddArgs {
    /// Its seat and its Raft address
    #[arg(value_name = "SEAT=HOST:PORT")]
    pub peer: Peer,
    /// Whether to wait.
    #[command(flatten)]
    pub wait: WaitArgs,
}

/// `vivat cluster snapshot ...`
#[derive(Debug, Subcommand)]
pub enum SnapshotCommand {
    /// Write the masters' state to a file: jobs, locations of datasets, values, members
    #[command(
        after_help = "Examples:\n  vivat cluster snapshot save state.vivat\n  \
        vivat cluster snapshot save state.vivat --dir /var/lib/vivat/master\n\n\
        The file has everything that was acknowledged before, except the blocks of datasets, \
        which are on the workers. Keep it like a password: whoever has it can read the cluster's \
        values.\n\
        Exit codes: 4 FILE is no older backup of this cluster, or a master runs in --dir; \
        5 there is no leader."
    )]
    Save {
        /// The file; an older backup of this cluster is replaced when the new one is complete
        #[arg(value_name = "FILE")]
        file: PathBuf,
        /// Read the directory of a stopped master instead of asking a cluster
        #[arg(long, value_name = "DIR")]
        dir: Option<PathBuf>,
        /// Replace FILE, whatever it holds
        #[arg(long)]
        overwrite: bool,
    },
    /// Turn an empty directory into the first master of a cluster that continues from a backup
    #[command(after_help = "Example:\n  \
        vivat cluster snapshot restore state.vivat --dir /var/lib/vivat/master \\\n    \
        --id 0=10.0.0.1:7071\n\n\
        Stop all former masters first. Then start this one as always, and add the others with \
        empty directories: `vivat cluster add 1=10.0.0.2:7071`. Changes since the backup are \
        lost.\n\
        Exit codes: 4 the directory has a master's data already.")]
    Restore {
        /// What `vivat cluster snapshot save` wrote
        #[arg(value_name = "FILE")]
        file: PathBuf,
        /// The directory, empty except for the authority's file
        #[arg(long, value_name = "DIR")]
        dir: PathBuf,
        /// The master's seat and its Raft address
        #[arg(long, value_name = "SEAT=HOST:PORT")]
        id: Peer,
    },
}

/// How long a command waits for a master.
#[derive(Debug, Clone, Args)]
pub struct WaitArgs {
    /// Wait until the new master votes
    #[arg(long)]
    pub wait: bool,
    /// Stop waiting after this time; the master may still join
    #[arg(long, value_name = "TIME", requires = "wait")]
    pub timeout: Option<TimeSpan>,
}

/// A seat, and its master's Raft address if one is given.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SeatAddress {
    /// The seat.
    pub seat: Seat,
    /// `HOST:PORT`.
    pub address: Option<String>,
}

impl std::str::FromStr for SeatAddress {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if !text.contains('=') {
            let seat = parse_seat(text)?;
            return Ok(Self {
                seat,
                address: None,
            });
        }
        let peer: Peer = text.parse()?;
        Ok(Self {
            seat: Seat(peer.seat),
            address: Some(peer.address),
        })
    }
}

/// `vivat cluster identity ...`
#[derive(Debug, Subcommand)]
pub enum IdentityCommand {
    /// Issue an identity with the authority's file, for tools that set up machines
    Issue(IssueArgs),
    /// Everybody who joined or changed anything, and their keys
    #[command(after_help = "Example:\n  vivat cluster identity list")]
    #[command(visible_alias = "ls")]
    List,
    /// Refuse every call of a member, or of one of its keys, from now on
    Revoke(RevokeArgs),
    /// Allow the calls of a revoked member or key again
    Allow(AllowArgs),
}

/// `vivat cluster identity issue`
#[derive(Debug, Clone, Args)]
#[command(after_help = "Examples:\n  \
    vivat cluster identity issue worker/attic --authority authority.pem attic.pem\n  \
    vivat cluster identity issue client/read/prometheus --life 8760h \\\n    \
    --authority authority.pem prometheus.pem\n\n\
    A worker has its identity in its --dir as identity.pem; clients use --identity.")]
pub struct IssueArgs {
    /// master/SEAT, worker/NAME or client/read|submit|admin/NAME
    #[arg(value_name = "IDENTITY")]
    pub who: Identity,
    /// File to write; an existing one is replaced. A directory gets tls.key, tls.crt and ca.crt
    #[arg(value_name = "OUT")]
    pub out: PathBuf,
    /// The cluster's authority, of which every master has a copy
    #[arg(long, value_name = "FILE")]
    pub authority: PathBuf,
    /// How long it is valid
    #[arg(long, value_name = "TIME", default_value = "24h", value_parser = certificate_life)]
    pub life: TimeSpan,
}

/// `vivat node ...`
#[derive(Debug, Subcommand)]
pub enum NodeCommand {
    /// All workers
    #[command(after_help = "Example:\n  vivat node list -o wide")]
    #[command(visible_alias = "ls")]
    List,
    /// One worker, and what it still holds
    #[command(after_help = "Example:\n  vivat node show worker-2 -o json")]
    Show(WorkerRef),
    /// Give a worker no new work, and hand the blocks and segments that only it has to others
    #[command(after_help = "Examples:\n  vivat node drain worker-2 --wait\n  \
            vivat node drain worker-2 --wait --deadline 5m --timeout 30m\n\n\
            Without --wait the command returns at once; `vivat node show` tells when the worker \
            can be stopped.\n\
            Exit codes: 3 no such worker; 124 --timeout passed, and the worker keeps draining.")]
    Drain {
        /// Which one.
        #[command(flatten)]
        worker: WorkerRef,
        /// Wait until the worker can be stopped
        #[arg(long)]
        wait: bool,
        /// Stop waiting after this time; the worker keeps draining
        #[arg(long, value_name = "TIME", requires = "wait")]
        timeout: Option<TimeSpan>,
        /// Hand back attempts that still run after this time [default: let them finish]
        #[arg(long, value_name = "TIME")]
        deadline: Option<TimeSpan>,
    },
    /// Take a worker back into service
    #[command(after_help = "Example:\n  vivat node resume worker-2")]
    Resume(WorkerRef),
    /// Remove a lost or stopped worker from the list, and free its name
    #[command(after_help = "Examples:\n  vivat node remove worker-2\n  \
            vivat node remove attic\n\n\
            A worker that lost its directory can then join under its old name. One that still has \
            its directory can come back, and gets a new id.\n\
            Exit codes: 3 no such worker; 4 it is connected, or has the only copy of a block.")]
    Remove {
        /// Which one.
        #[command(flatten)]
        worker: WorkerRef,
        /// Remove the worker even if it has the only copies of some blocks
        #[arg(long)]
        force: bool,
    },
}

/// Names a worker.
#[derive(Debug, Clone, Args)]
pub struct WorkerRef {
    /// A worker's id like worker-2, or its name like attic or worker/attic
    #[arg(value_name = "WORKER")]
    pub worker: String,
}

/// Parses a seat, like `2` or `seat-2`.
pub fn parse_seat(text: &str) -> Result<Seat, String> {
    if let Ok(number) = text.parse() {
        return Ok(Seat(number));
    }
    text.parse()
        .map_err(|_| "a seat is needed, like 0".to_owned())
}
