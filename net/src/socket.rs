//! Binds a node's sockets, UDP and TCP on one port, and chooses the address to advertise.

use std::io;
use std::net::{Ipv6Addr, SocketAddr, TcpListener, UdpSocket};

use rumormill::wire::packet::PACKET_SIZES;
use socket2::{Domain, Protocol, Socket, Type};

use crate::error::StartError;
use crate::host_network::{is_link_local, own_address};

/// Requested UDP receive buffer in bytes, which holds the bursts that arrive while the process is busy. Linux silently
/// limits the size to `net.core.rmem_max`. Other systems refuse a size that is too large, and we then halve it.
///
/// The send buffer keeps the system's default size, if that holds one datagram. On a slow link, a larger buffer would only
/// delay the probes.
const RECEIVE_BUFFER: usize = 8 << 20;
/// Smallest receive buffer to request, in bytes.
const RECEIVE_BUFFER_MIN: usize = 64 << 10;
/// Maximum number of connections that wait to be accepted. There are many after a partition or at a start, when many
/// members exchange their states at once. The system may allow fewer.
const BACKLOG: i32 = 4_096;
/// Number of attempts to find a port that is free for both UDP and TCP.
const FREE_PORT_ATTEMPTS: usize = 10;

/// The sockets of a node, on one port.
#[derive(Debug)]
pub(crate) struct Sockets {
    pub(crate) udp: UdpSocket,
    pub(crate) tcp: TcpListener,
    pub(crate) local: SocketAddr,
}

/// Binds UDP and TCP to the same port. Port 0 chooses a port that is free for both.
pub(crate) fn bind(addr: SocketAddr) -> Result<Sockets, StartError> {
    if addr.port() != 0 {
        return bind_both(addr);
    }
    for _ in 0..FREE_PORT_ATTEMPTS {
        match bind_both(addr) {
            Err(StartError::AddressInUse { .. }) => {}
            result => return result,
        }
    }
    Err(StartError::NoFreePort { addr })
}

fn bind_both(addr: SocketAddr) -> Result<Sockets, StartError> {
    let tcp = bind_tcp(addr).map_err(|error| StartError::bind("TCP", addr, error))?;
    let local = tcp.local_addr().map_err(StartError::system("name the bound port"))?;
    let udp = bind_udp(local).map_err(|error| StartError::bind("UDP", local, error))?;
    Ok(Sockets { udp, tcp, local })
}

fn bind_tcp(addr: SocketAddr) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(addr), Type::STREAM, Some(Protocol::TCP))?;
    prepare(&socket, addr)?;
    // A restarted process must not wait until the system has forgotten the connections of the previous process.
    #[cfg(unix)]
    socket.set_reuse_address(true)?;
    socket.bind(&addr.into())?;
    socket.listen(BACKLOG)?;
    Ok(socket.into())
}

fn bind_udp(addr: SocketAddr) -> io::Result<UdpSocket> {
    let socket = Socket::new(Domain::for_address(addr), Type::DGRAM, Some(Protocol::UDP))?;
    prepare(&socket, addr)?;
    let mut size = RECEIVE_BUFFER;
    while socket.set_recv_buffer_size(size).is_err() && size > RECEIVE_BUFFER_MIN {
        size /= 2;
    }
    // Linux sends a datagram of any size, even if the operator has chosen a smaller buffer.
    if !cfg!(target_os = "linux")
        && let Err(error) = make_room_for_datagram(&socket)
    {
        tracing::debug!(%error, "the system's send buffer limits the size of datagrams");
    }
    socket.bind(&addr.into())?;
    Ok(socket.into())
}

/// Enlarges a send buffer that is smaller than the largest datagram. macOS refuses a datagram that exceeds the buffer,
/// which has 9 216 bytes by default.
fn make_room_for_datagram(socket: &Socket) -> io::Result<()> {
    let (_, largest) = PACKET_SIZES;
    if socket.send_buffer_size()? < largest { socket.set_send_buffer_size(largest) } else { Ok(()) }
}

fn prepare(socket: &Socket, addr: SocketAddr) -> io::Result<()> {
    socket.set_nonblocking(true)?;
    if addr.is_ipv6() {
        // `[::]` accepts IPv4 as well where the system allows it; a specific address only its own family.
        let only_v6 = !addr.ip().is_unspecified();
        if let Err(error) = socket.set_only_v6(only_v6) {
            tracing::debug!(%error, "the system decides whether [::] accepts IPv4");
        }
    }
    Ok(())
}

/// The address to advertise.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AdvertisedAddr {
    /// The configured or bound address.
    Given(SocketAddr),
    /// An address of this host, chosen because all are bound. Other members may need a different address.
    Guessed(SocketAddr),
}

impl AdvertisedAddr {
    pub(crate) const fn addr(self) -> SocketAddr {
        match self {
            Self::Given(addr) | Self::Guessed(addr) => addr,
        }
    }
}

/// Chooses the address to advertise: `requested` if it is set, or else the bound address.
///
/// If the bound address is `0.0.0.0` or `[::]`, we have to guess. We prefer the source address of the default route,
/// and fall back to the first usable address of any interface.
pub(crate) fn advertise(
    requested: Option<SocketAddr>,
    bound: SocketAddr,
) -> Result<AdvertisedAddr, StartError> {
    let mut addr = requested.unwrap_or(bound);
    if addr.port() == 0 {
        addr.set_port(bound.port());
    }
    if addr.ip().is_unspecified() && requested.is_none() {
        let none = || match own_address(Ipv6Addr::UNSPECIFIED.into()) {
            Some(_) => StartError::OnlyIpv6 { port: addr.port() },
            None => StartError::NoAdvertiseAddress,
        };
        addr.set_ip(own_address(addr.ip()).ok_or_else(none)?);
        tracing::info!(%addr, "advertising an address of this host; a better one may replace it when the first peer appears");
        return Ok(AdvertisedAddr::Guessed(addr));
    }
    if is_link_local(addr.ip()) {
        return Err(StartError::LinkLocal { addr });
    }
    if is_unspecified(addr) || addr.ip().is_multicast() {
        return Err(StartError::BadAdvertiseAddress { addr });
    }
    Ok(AdvertisedAddr::Given(addr))
}

/// Returns whether an address is `0.0.0.0`, `[::]` or `[::ffff:0.0.0.0]`.
pub(crate) const fn is_unspecified(addr: SocketAddr) -> bool {
    addr.ip().to_canonical().is_unspecified()
}

/// Converts the destination of a datagram for a socket bound to `local`: an IPv6 socket needs IPv4 addresses in mapped form.
///
/// Do not convert the address to which you open a connection. A mapped address would need a new IPv6 socket, and on Windows
/// and some other hosts such a socket cannot reach IPv4.
#[must_use]
pub fn for_family(to: SocketAddr, local: SocketAddr) -> SocketAddr {
    match (to, local.is_ipv6()) {
        (SocketAddr::V4(v4), true) => SocketAddr::from((v4.ip().to_ipv6_mapped(), v4.port())),
        _ => to,
    }
}

/// Converts an address reported by a socket to the form that nodes use: mapped IPv4 becomes IPv4.
#[must_use]
pub fn canonical(from: SocketAddr) -> SocketAddr {
    SocketAddr::new(from.ip().to_canonical(), from.port())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host_network::is_reachable;

    fn addr(text: &str) -> SocketAddr {
        text.parse().unwrap()
    }

    #[test]
    fn port_0_binds_udp_and_tcp_to_the_same_port() {
        let sockets = bind(addr("127.0.0.1:0")).unwrap();
        assert_ne!(sockets.local.port(), 0);
        assert_eq!(sockets.udp.local_addr().unwrap(), sockets.local);
    }

    #[test]
    fn only_a_send_buffer_that_is_smaller_than_a_datagram_grows() {
        let socket = Socket::new(Domain::IPV4, Type::DGRAM, None).unwrap();
        for requested in [9_216, 100_000] {
            socket.set_send_buffer_size(requested).unwrap();
            let before = socket.send_buffer_size().unwrap();
            make_room_for_datagram(&socket).unwrap();
            let after = socket.send_buffer_size().unwrap();
            assert!(after >= 65_507, "{after}");
            assert_eq!(after == before, requested == 100_000, "{before} became {after}");
        }
    }

    #[test]
    fn the_error_for_a_used_port_names_the_protocol() {
        let taken = bind(addr("127.0.0.1:0")).unwrap().local;
        let held = UdpSocket::bind(taken).unwrap();
        let error = bind(taken).unwrap_err();
        assert!(matches!(error, StartError::AddressInUse { protocol: "UDP", .. }), "{error}");
        drop(held);
        let _held = bind(taken).unwrap();
        let error = bind(taken).unwrap_err();
        assert!(matches!(error, StartError::AddressInUse { protocol: "TCP", .. }), "{error}");
    }

    #[test]
    fn an_address_of_another_host_is_refused() {
        let error = bind(addr("192.0.2.1:7946")).unwrap_err();
        assert!(matches!(error, StartError::AddressNotLocal { .. }), "{error}");
    }

    #[test]
    fn the_advertised_address_is_usable_and_has_a_port() {
        let bound = addr("127.0.0.1:4000");
        for (requested, advertised) in [
            (None, bound),
            (Some("192.0.2.7:0"), addr("192.0.2.7:4000")),
            (Some("192.0.2.7:9"), addr("192.0.2.7:9")),
        ] {
            assert_eq!(
                advertise(requested.map(addr), bound).unwrap(),
                AdvertisedAddr::Given(advertised)
            );
        }
        for bad in ["0.0.0.0:1", "[::]:1", "224.0.0.1:1"] {
            let refused = advertise(Some(addr(bad)), bound);
            assert!(matches!(refused, Err(StartError::BadAdvertiseAddress { .. })), "{bad}");
        }
        if let Ok(found) = advertise(None, addr("0.0.0.0:4000")) {
            assert!(
                matches!(found, AdvertisedAddr::Guessed(addr) if is_reachable(addr.ip())),
                "{found:?}"
            );
            assert_eq!(found.addr().port(), 4_000);
        }
    }

    #[test]
    fn a_link_local_address_is_refused_with_advice() {
        let bound = addr("[fe80::1%1]:4000");
        for requested in [None, Some(addr("[fe80::2]:0"))] {
            let refused = advertise(requested, bound).unwrap_err();
            assert!(matches!(refused, StartError::LinkLocal { .. }), "{refused}");
            assert!(refused.to_string().contains("advertise another"), "{refused}");
        }
    }

    #[test]
    fn ipv4_addresses_are_mapped_for_a_dual_stack_socket() {
        let v6 = addr("[::]:1");
        assert_eq!(for_family(addr("127.0.0.1:9"), v6), addr("[::ffff:127.0.0.1]:9"));
        assert_eq!(for_family(addr("127.0.0.1:9"), addr("0.0.0.0:1")), addr("127.0.0.1:9"));
        assert_eq!(canonical(addr("[::ffff:127.0.0.1]:9")), addr("127.0.0.1:9"));
    }
}
