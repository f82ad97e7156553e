//! A master's own certificate: issued by the authority at the start, and renewed while the master
//! runs.

use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use vivat_identity::{Keyring, Validity};
use vivat_shared::identity::{Identity, Role};
use vivat_shared::ids::Seat;

use super::error::StartError;
use crate::config::MasterConfig;

/// Issues the master's certificate if there is an authority, and secures its connections from now
/// on. The returned task renews the certificate until `stop`.
pub(super) fn secure(
    config: &mut MasterConfig,
    stop: CancellationToken,
) -> Result<Option<JoinHandle<()>>, StartError> {
    let transport = std::mem::take(&mut config.environment.transport);
    let Some(authority) = config.authority.clone() else {
        config.environment.transport = transport.among_own_user();
        return Ok(None);
    };
    let life = config.certificate_life;
    let keyring = authority
        .credential(&identity(config.seat), Validity::lasting(life))
        .and_then(Keyring::new)
        .map_err(StartError::Identity)?;
    config.environment.transport = transport.secured(keyring.clone());
    Ok(Some(tokio::spawn(async move {
        tokio::select! {
            () = stop.cancelled() => {}
            () = vivat_ground::renew(keyring, authority, life) => {}
        }
    })))
}

fn identity(seat: Seat) -> Identity {
    let name = seat.0.to_string().parse();
    Identity {
        role: Role::Master,
        name: name.expect("digits make a name"),
    }
}
