//! Arguments of `vivat cluster limit`.

use clap::Args;
use vivat_shared::identity::Name;
use vivat_shared::owner_limits::Limit;
use vivat_view::quantity::ByteSize;

/// `vivat cluster limit`
#[derive(Debug, Clone, Args)]
#[command(after_help = "Examples:\n  vivat cluster limit\n  \
    vivat cluster limit --default --slots 8 --disk 100GiB\n  \
    vivat cluster limit ann --slots none\n\n\
    `none` lifts a limit, whatever the default is. With `default`, the owner follows the default \
    again. A lower limit stops no task and removes no data.\n\
    Exit codes: 6 only admins set limits, and see those of other owners.")]
pub struct LimitArgs {
    /// A client's name, like ann [default: list all that you may see]
    #[arg(value_name = "OWNER", value_parser = parse_owner)]
    pub owner: Option<Name>,
    /// The limits of each owner who has none of their own
    #[arg(long, conflicts_with = "owner")]
    pub default: bool,
    /// The slots that all jobs of the owner may have together; or none, or default
    #[arg(long, value_name = "N", value_parser = parse_slots)]
    pub slots: Option<Limit>,
    /// The bytes that the owner may store, with all copies; or none, or default
    #[arg(long, value_name = "BYTES", value_parser = parse_disk)]
    pub disk: Option<Limit>,
}

/// Parses `ann`, or `client/ann` as `cluster identity list` prints it.
fn parse_owner(text: &str) -> Result<Name, &'static str> {
    let name = text.strip_prefix("client/").unwrap_or(text);
    name.parse()
        .map_err(|_| "a client's name is needed, like ann")
}

fn parse_slots(text: &str) -> Result<Limit, &'static str> {
    text.parse()
        .map_err(|_| "a number is needed, or none, or default")
}

fn parse_disk(text: &str) -> Result<Limit, &'static str> {
    if let Ok(ByteSize(bytes)) = text.parse::<ByteSize>() {
        return Ok(Limit::Max(bytes));
    }
    text.parse()
        .map_err(|_| "a number of bytes like 100GiB is needed, or none, or default")
}
