//! The details with which workers share downloads, and tell a wrong setup from an outage.

use prost::Message;

use super::{Detail, Rule, Scope};

/// A plan has kept copies of web files. Masters pass this on with each grant of the job.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct DownloadHolder {
    /// The number of the plan's worker.
    #[prost(uint32, tag = "1")]
    pub worker: u32,
    /// How often the job had been retried. A retry fetches its files anew.
    #[prost(uint32, tag = "2")]
    pub retries: u32,
}

impl Detail for DownloadHolder {
    const KIND: &'static str = "holders-of-downloads";
    const RULE: Rule = Rule::list(u8::MAX).with_scope(Scope::Job);

    fn key(&self) -> String {
        // The holders of the oldest run are dropped first.
        format!("{:08x}{:08x}", !self.retries, self.worker)
    }
}

/// Where a grant's worker reaches a [`DownloadHolder`]. It is never stored.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct DownloadSource {
    /// `HOST:PORT` of the holder.
    #[prost(string, tag = "1")]
    pub address: String,
}

impl Detail for DownloadSource {
    const KIND: &'static str = "sources-of-downloads";
    const RULE: Rule = Rule::list(u8::MAX);

    fn key(&self) -> String {
        self.address.clone()
    }
}

/// The ticket for the job's segments, which also opens its downloads. It is never stored.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct DownloadTicket {
    /// Empty in a cluster without certificates.
    #[prost(bytes = "vec", tag = "1")]
    pub ticket: Vec<u8>,
}

impl Detail for DownloadTicket {
    const KIND: &'static str = "tickets-for-downloads";
    const RULE: Rule = Rule::ONE;
}

/// The version of a side file on the web that a job's first accepted plan has seen. Masters pass
/// this on with each grant, and no task uses another version.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct SideFilePin {
    /// Its position among the job's side files.
    #[prost(uint64, tag = "1")]
    pub number: u64,
    /// How often the job had been retried.
    #[prost(uint32, tag = "2")]
    pub retries: u32,
    /// Its size.
    #[prost(uint64, tag = "3")]
    pub bytes: u64,
    /// The checksum of all bytes, if tasks read a copy.
    #[prost(fixed32, optional, tag = "4")]
    pub crc32c: Option<u32>,
    /// Otherwise a hash of its version. The versions themselves might not fit into the details.
    #[prost(fixed64, tag = "5")]
    pub version_hash: u64,
}

impl Detail for SideFilePin {
    const KIND: &'static str = "pins-of-side-files";
    const RULE: Rule = Rule::list(u8::MAX).with_scope(Scope::Step);

    fn key(&self) -> String {
        // The pins of the oldest run are dropped first.
        format!("{:08x}{:02x}", !self.retries, self.number)
    }
}

/// An attempt has failed on a store's setting or a server's certificate, so it would fail again on
/// the same worker. `apply` acts on this from level 5 on.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct WrongSetup {}

impl WrongSetup {
    /// Begins the text of an error about a setting.
    pub const SETTING: &'static str = "wrong setting: ";
    /// Begins the text of an error of TLS that will not pass by itself.
    pub const TLS: &'static str = "no secure connection: ";

    /// Returns true for the text of such an error. Only that survives libraries and processes.
    #[must_use]
    pub fn is_told_by(text: &str) -> bool {
        text.contains(Self::SETTING) || text.contains(Self::TLS)
    }
}

impl Detail for WrongSetup {
    const KIND: &'static str = "wrong-setups";
    const RULE: Rule = Rule::ONE.with_scope(Scope::Failure);
}
