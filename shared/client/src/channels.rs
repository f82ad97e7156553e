//! Keeps one channel per server, created when first needed and replaced when broken.
//!
//! tonic reconnects a channel by itself. But a channel that is stuck in a half-dead connection
//! delays every later request, while a new one doesn't.

use std::collections::HashMap;

use parking_lot::Mutex;
use tonic::transport::{Channel, Endpoint};
use vivat_identity::Dialled;

use crate::options::ClientOptions;

/// A channel, with a generation number that distinguishes it from its replacements.
#[derive(Debug, Clone)]
pub(crate) struct Built {
    pub(crate) channel: Channel,
    generation: u64,
}

#[derive(Debug, Default)]
struct Pool {
    built: HashMap<String, Built>,
    generation: u64,
}

/// Channels by endpoint (`HOST:PORT`). One pool serves either masters or workers, never both.
#[derive(Debug)]
pub(crate) struct Channels {
    dialled: Dialled,
    pool: Mutex<Pool>,
    options: ClientOptions,
}

impl Channels {
    pub(crate) fn new(dialled: Dialled, options: ClientOptions) -> Self {
        Self {
            dialled,
            pool: Mutex::default(),
            options,
        }
    }

    /// Returns the channel to an endpoint, which connects at its first request. Returns `None` if
    /// `endpoint` can't be parsed.
    pub(crate) fn get(&self, endpoint: &str) -> Option<Built> {
        let mut pool = self.pool.lock();
        if let Some(built) = pool.built.get(endpoint) {
            return Some(built.clone());
        }
        let target = Endpoint::from_shared(format!("http://{endpoint}"))
            .ok()?
            .connect_timeout(self.options.connect_timeout)
            .tcp_nodelay(true)
            .http2_keep_alive_interval(self.options.keepalive_interval)
            .keep_alive_timeout(self.options.keepalive_timeout)
            .keep_alive_while_idle(true);
        let channel = self.options.transport.channel(&target, self.dialled);
        pool.generation += 1;
        let built = Built {
            channel,
            generation: pool.generation,
        };
        pool.built.insert(endpoint.to_owned(), built.clone());
        Some(built)
    }

    /// Drops a broken channel, so that the next request creates a new one. Does nothing if another
    /// caller has replaced it already.
    pub(crate) fn give_up(&self, endpoint: &str, broken: &Built) {
        let mut pool = self.pool.lock();
        if pool
            .built
            .get(endpoint)
            .is_some_and(|built| built.generation == broken.generation)
        {
            pool.built.remove(endpoint);
        }
    }
}
