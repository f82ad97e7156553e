//! The worker's listener, the services behind it, and who may connect.

use std::net::TcpListener;
use std::time::Duration;

use tokio_util::sync::CancellationToken;
use tonic::transport::Server;
use vivat_ground::{Guard, Incoming, Listener, Transport};
use vivat_identity::{Admission, Spoken};
use vivat_proto::v1::block_service_server::BlockServiceServer;
use vivat_proto::v1::segment_service_server::SegmentServiceServer;
use vivat_shared::caller::Holder;
use vivat_shared::limits::MESSAGE_BYTES_MAX;

use crate::blocks::{self, BlockServer};
use crate::config::Listen;
use crate::session::ShutOut;
use crate::shuffle::SegmentServer;
use crate::start_error::StartError;

/// Interval of the pings that find out whether the other end of a connection has vanished.
const KEEPALIVE: Duration = Duration::from_secs(10);

/// Window for incoming bytes of one connection. Several blocks arrive over a connection, and one
/// that waits for the disk must not hold up the others.
const CONNECTION_WINDOW_BYTES: u32 = 8 * 1024 * 1024;

/// Opens the listener, with TLS if the worker has an identity. Without one, callers are known only
/// as users of this machine, so only loopback addresses are accepted.
pub(crate) fn listen(
    listen: Listen,
    host: Option<String>,
    transport: &Transport,
) -> Result<(Incoming, String), StartError> {
    let keyring = transport.keyring();
    let open = |listener: Listener| {
        let listener = match keyring {
            Some(keyring) => listener.secured(keyring, Admission::Known, Spoken::Http2),
            None => listener,
        };
        let throttle = transport.throttle().cloned();
        let incoming = listener.incoming().map_err(StartError::Socket);
        incoming.map(|incoming| incoming.throttled(throttle))
    };
    let listener = match listen {
        Listen::Other(listener) => {
            let address = listener.address().map_err(StartError::Socket)?;
            return Ok((open(listener)?, address));
        }
        Listen::Bound(listener) => listener,
        Listen::Address(address) => {
            TcpListener::bind(address).map_err(|source| StartError::Listen { address, source })?
        }
    };
    let bound = listener.local_addr().map_err(StartError::Socket)?;
    if keyring.is_none() && !bound.ip().is_loopback() {
        return Err(StartError::Exposed { address: bound });
    }
    let address = match host {
        Some(host) if host.contains(':') && !host.starts_with('[') => {
            format!("[{host}]:{}", bound.port())
        }
        Some(host) => format!("{host}:{}", bound.port()),
        None => bound.to_string(),
    };
    Ok((open(listener.into())?, address))
}

/// Serves segments and blocks until `stop` is cancelled.
pub(crate) async fn serve(
    segments: SegmentServer,
    blocks: BlockServer,
    incoming: Incoming,
    shut_out: ShutOut,
    stop: CancellationToken,
) {
    // The server and the session share `stop`, so when one ends, the other ends too.
    let _both = stop.clone().drop_guard();
    let segments = SegmentServiceServer::new(segments)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX);
    let blocks = BlockServiceServer::new(blocks)
        .max_decoding_message_size(blocks::MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX);
    let still = shut_out.clone();
    let incoming = incoming.attended(move |holder| still.check(Some(holder)).is_ok());
    let judge = move |path: &str, caller: Option<&Holder>| {
        shut_out.check(caller)?;
        vivat_proto::rules::judge(path, caller.map(|holder| &holder.identity))
    };
    let serving = Server::builder()
        .http2_keepalive_interval(Some(KEEPALIVE))
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .layer(Guard(judge))
        .add_service(segments)
        .add_service(blocks)
        .serve_with_incoming(incoming);
    // Open calls are not drained: readers retry them, here or at another worker.
    tokio::select! {
        served = serving => if let Err(error) = served {
            tracing::error!(error = %error, "the segment server ended");
        },
        () = stop.cancelled() => {}
    }
}
