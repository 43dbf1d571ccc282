//! Validation of an advertised address, for a member that has not bound its ports.

use std::net::{Ipv4Addr, SocketAddr};

use rumormill::Params;
use rumormill_net::{NodeOptions, StartError};

/// Checks that other members could reach the address of `--advertise`. `bind` gives the port if that address has none.
///
/// Only the runtime knows the rules, and applies them when it binds. So this function binds a free port on loopback.
///
/// # Errors
///
/// The [`StartError`] that the member would get for this address.
pub fn check(bind: SocketAddr, advertise: Option<SocketAddr>) -> Result<(), StartError> {
    let Some(mut addr) = advertise else { return Ok(()) };
    if addr.port() == 0 {
        addr.set_port(bind.port());
    }
    let mut options = NodeOptions::new(None, (Ipv4Addr::LOCALHOST, 0).into(), Params::quick());
    options.advertise = Some(addr);
    match options.bind() {
        Err(error @ (StartError::LinkLocal { .. } | StartError::BadAdvertiseAddress { .. })) => {
            Err(error)
        }
        // Other errors concern the throwaway port, not the address.
        _ => Ok(()),
    }
}
