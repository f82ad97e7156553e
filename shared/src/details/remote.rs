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
