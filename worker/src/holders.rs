//! Keeps channels to other workers, by address.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use tonic::transport::{Channel, Endpoint};
use vivat_ground::Transport;
use vivat_identity::Dialled;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Interval of the pings that find out whether a holder has vanished.
const KEEPALIVE: Duration = Duration::from_secs(2);
/// Maximum number of cached channels. At this limit the cache is cleared.
const CHANNELS_MAX: usize = 4_096;
/// Flow-control windows of one stream and of one connection: enough for a batch of small segments,
/// or for several messages of a large one.
const STREAM_WINDOW_BYTES: u32 = 2 * 1024 * 1024;
const CONNECTION_WINDOW_BYTES: u32 = 8 * 1024 * 1024;

/// The channels.
#[derive(Debug)]
pub(crate) struct Holders {
    transport: Transport,
    channels: Mutex<HashMap<String, Channel>>,
}

impl Holders {
    pub(crate) fn new(transport: Transport) -> Self {
        Self {
            transport,
            channels: Mutex::default(),
        }
    }

    /// Returns the channel to an address. It connects lazily. Returns `None` if the address does
    /// not parse.
    pub(crate) fn get(&self, address: &str) -> Option<Channel> {
        let mut channels = self.channels.lock();
        if let Some(channel) = channels.get(address) {
            return Some(channel.clone());
        }
        let endpoint = Endpoint::from_shared(format!("http://{address}"))
            .ok()?
            .connect_timeout(CONNECT_TIMEOUT)
            .tcp_nodelay(true)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .http2_keep_alive_interval(KEEPALIVE)
            .keep_alive_timeout(KEEPALIVE);
        let channel = self.transport.channel(&endpoint, Dialled::Worker);
        if channels.len() >= CHANNELS_MAX {
            channels.clear();
        }
        channels.insert(address.to_owned(), channel.clone());
        Some(channel)
    }

    /// Drops a channel after a transport error. The next call opens a new one.
    pub(crate) fn give_up(&self, address: &str) {
        self.channels.lock().remove(address);
    }
}
