//! Default address of the HTTP API.

use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// Default IP address of the HTTP API of a node that gossips on `host`. This is `host` itself if that is a
/// loopback address, so that 127.0.0.1 and 127.0.0.2 can play two hosts; otherwise the loopback address of
/// the same family.
#[must_use]
pub fn http_ip(host: IpAddr) -> IpAddr {
    match host {
        host if host.is_loopback() => host,
        IpAddr::V4(_) => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(_) => Ipv6Addr::LOCALHOST.into(),
    }
}
