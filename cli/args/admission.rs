//! Arguments of the commands that decide who may use a cluster.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum};
use vivat_identity::Validity;
use vivat_shared::caller::Principal;
use vivat_shared::identity::{Access, Name, Role};
use vivat_shared::joining::TokenId;
use vivat_view::quantity::{ParseQuantityError, TimeSpan};

/// Minimum number of digits that name a key. With fewer, a typing error could name another key.
const KEY_DIGITS_MIN: usize = 8;

/// `vivat cluster token ...`
#[derive(Debug, Subcommand)]
pub enum TokenCommand {
    /// Print a token with which another machine or person joins
    Create(TokenArgs),
    /// Tokens, with their remaining uses and time; their secrets are not stored
    #[command(after_help = "Example:\n  vivat cluster token list")]
    #[command(visible_alias = "ls")]
    List,
    /// Revoke a token; members who joined with it stay
    #[command(after_help = "Example:\n  vivat cluster token revoke token-3")]
    Revoke {
        /// Which
        #[arg(value_name = "TOKEN")]
        token: TokenId,
    },
}

/// What joins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum RoleArg {
    /// Runs attempts and keeps data
    Worker,
    /// A person or a program
    Client,
    /// Another replica of the control plane; it gets the cluster's authority
    Master,
}

/// How much a client may do.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum AccessArg {
    /// View its own jobs and data
    Read,
    /// Submit jobs and keep data
    Submit,
    /// Everything
    Admin,
}

/// `vivat cluster token create`
#[derive(Debug, Clone, Args)]
#[command(after_help = "Examples:\n  \
    vivat cluster token create --role worker\n  \
    vivat cluster token create --role worker --uses 20 --ttl 8h\n  \
    vivat cluster token create --role client --access submit --id alice\n\n\
    On the other machine: vivat worker --join TOKEN --dir DIR, or vivat cluster join TOKEN.\n\
    Whoever has the token can join with it: send it like a password.")]
pub struct TokenArgs {
    /// Role of the members who join with the token
    #[arg(long, value_name = "ROLE")]
    pub role: RoleArg,
    /// How much a client may do
    #[arg(long, value_name = "ACCESS", default_value = "submit")]
    pub access: AccessArg,
    /// How many may join with it
    #[arg(
        long,
        value_name = "N",
        default_value_t = 1,
        value_parser = clap::value_parser!(u32).range(1..=10_000)
    )]
    pub uses: u32,
    /// How long it is valid
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = token_life)]
    pub ttl: TimeSpan,
    /// The only name that may join with it; a member who has that name gets a new key
    #[arg(long, value_name = "NAME")]
    pub id: Option<Name>,
}

/// Parses how long a token is valid. Masters have the same limits.
fn token_life(text: &str) -> Result<TimeSpan, ParseQuantityError> {
    let limits = Duration::from_millis(1)..=Duration::from_secs(365 * 24 * 3_600);
    TimeSpan::limited(text, limits, "a time from 1ms to 8760h is needed")
}

/// Parses how long a certificate is valid.
pub(super) fn certificate_life(text: &str) -> Result<TimeSpan, ParseQuantityError> {
    let limits = Duration::from_secs(1)..=Validity::LIFE_MAX;
    TimeSpan::limited(text, limits, "a time from 1s to 175200h is needed")
}

impl TokenArgs {
    /// Returns the role with its access.
    pub fn role(&self) -> Role {
        let access = match self.access {
            AccessArg::Read => Access::Read,
            AccessArg::Submit => Access::Submit,
            AccessArg::Admin => Access::Admin,
        };
        match self.role {
            RoleArg::Worker => Role::Worker,
            RoleArg::Client => Role::Client(access),
            RoleArg::Master => Role::Master,
        }
    }
}

/// `vivat cluster party ...`
#[derive(Debug, Subcommand)]
pub enum PartyCommand {
    /// Admit everybody who knows a password; replaces the previous password
    #[command(after_help = "Example:\n  \
        vivat cluster party set --password-file party.txt --invite attic,cellar\n\n\
        On the other machines: vivat worker --join HOST:PORT --party-password-file party.txt \
        --id attic --dir DIR")]
    Set {
        /// A file whose first line is the password; `-` is standard input
        #[arg(long, value_name = "FILE")]
        password_file: PathBuf,
        /// Admit only these names [default: whoever knows the password]
        #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
        invite: Vec<Name>,
        /// Wait up to ten minutes for a leader, and do nothing if the cluster has had workers
        #[arg(long)]
        initial: bool,
    },
    /// Whether there is a party, and whom it invites
    #[command(after_help = "Example:\n  vivat cluster party show")]
    Show,
    /// Stop admitting new members by password; members who joined stay
    #[command(after_help = "Example:\n  vivat cluster party clear")]
    Clear,
}

/// `vivat cluster join`
#[derive(Debug, Clone, Args)]
#[command(after_help = "Examples:\n  \
    vivat cluster join TOKEN\n  \
    vivat cluster join @token.txt --as lab\n  \
    vivat cluster join one:7070 --party-password-file party.txt --id alice\n\n\
    Writes an identity and a [context.NAME] beside the config file, so that commands find the \
    cluster. With a master's token it writes the authority into --dir.")]
pub struct JoinArgs {
    /// A token, or the masters HOST:PORT,... of a party; @FILE reads it from a file, `-` from
    /// standard input
    #[arg(value_name = "TOKEN")]
    pub join: String,
    /// Your name in the cluster [default: the token's name, else the user's]
    #[arg(long, value_name = "NAME")]
    pub id: Option<Name>,
    /// Name of the cluster in your config file
    #[arg(long = "as", value_name = "NAME", default_value = "vivat")]
    pub known_as: Name,
    /// Directory in which the master keeps its data
    #[arg(long, value_name = "DIR")]
    pub dir: Option<PathBuf>,
    /// A file whose first line is the party's password; `-` is standard input
    #[arg(long, value_name = "FILE")]
    pub party_password_file: Option<PathBuf>,
}

/// How a worker joins at its first start.
#[derive(Debug, Clone, Args)]
pub struct WorkerJoinArgs {
    /// Join a cluster, unless --dir has an identity already: a token, or the masters HOST:PORT,...
    /// of a party; @FILE reads it from a file, `-` from standard input
    #[arg(long, value_name = "TOKEN")]
    pub join: Option<String>,
    /// Name of the worker in the cluster [default: the token's name, else the machine's]
    #[arg(long, value_name = "NAME")]
    pub id: Option<Name>,
    /// A file whose first line is the party's password; `-` is standard input
    #[arg(long, value_name = "FILE")]
    pub party_password_file: Option<PathBuf>,
    /// Keep trying to join for this long, while the cluster is being set up
    #[arg(long, value_name = "TIME")]
    pub join_within: Option<TimeSpan>,
}

/// `vivat cluster identity revoke`
#[derive(Debug, Clone, Args)]
#[command(after_help = "Examples:\n  \
    vivat cluster identity revoke worker/attic\n  \
    vivat cluster identity revoke client/alice --cancel-jobs\n  \
    vivat cluster identity revoke client/alice --key 3f2a9c0b5d6e7f80\n\n\
    The member's jobs go on, unless --cancel-jobs is given. With --key, its other keys stay \
    valid.")]
pub struct RevokeArgs {
    /// Whom.
    #[command(flatten)]
    pub who: MemberArg,
    /// Refuse only the calls with this key, which `vivat cluster identity list` shows
    #[arg(long, value_name = "KEY", value_parser = parse_key)]
    pub key: Option<String>,
    /// Also cancel the member's jobs that have not ended
    #[arg(long, conflicts_with = "key")]
    pub cancel_jobs: bool,
}

/// `vivat cluster identity allow`
#[derive(Debug, Clone, Args)]
#[command(after_help = "Examples:\n  \
    vivat cluster identity allow worker/attic\n  \
    vivat cluster identity allow client/alice --key 3f2a9c0b5d6e7f80")]
pub struct AllowArgs {
    /// Whom.
    #[command(flatten)]
    pub who: MemberArg,
    /// Allow only this key again, after it was revoked with --key
    #[arg(long, value_name = "KEY", value_parser = parse_key)]
    pub key: Option<String>,
}

/// Parses a prefix of a key's digest.
fn parse_key(text: &str) -> Result<String, String> {
    let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    if text.len() >= KEY_DIGITS_MIN && text.bytes().all(is_digit) {
        return Ok(text.to_owned());
    }
    Err("type a key as `vivat cluster identity list` shows it".to_owned())
}

/// A member of the cluster.
#[derive(Debug, Clone, Args)]
pub struct MemberArg {
    /// worker/NAME or client/NAME
    #[arg(value_name = "MEMBER")]
    pub member: Principal,
}
