//! The UDP socket of the DNS server.
//!
//! Suppose that a machine has the addresses A and B, the socket is bound to a wildcard address, and a client sends its
//! query to B. The system would choose the answer's source address by the route to the client, and that may be A.
//! Resolvers drop such an answer, so RFC 2181, section 4.1, requires B. On Linux, the socket therefore learns the
//! destination of each query, and specifies it as the source of the answer. Other systems choose the source themselves.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Mutex, PoisonError};

use rumormill_mio::Clock;
use rumormill_net::{RETRY_AFTER, SendGuard, SendOutcome};
use tokio::net::UdpSocket;
use tokio::time::sleep;

pub(super) use system::report_destinations;

/// The sender of a query.
#[derive(Clone, Copy, Debug)]
pub(super) struct UdpClient {
    pub(super) addr: SocketAddr,
    /// Address of this machine from which the client expects the answer. `None`: the system chooses.
    #[cfg_attr(not(target_os = "linux"), expect(dead_code, reason = "only Linux reports it"))]
    local_ip: Option<IpAddr>,
}

/// The UDP socket, with a guard that keeps answers for vanished clients from blocking those for all others.
pub(super) struct DnsSocket {
    udp: UdpSocket,
    guard: Mutex<SendGuard>,
    clock: Clock,
}

impl DnsSocket {
    pub(super) fn new(udp: UdpSocket) -> Self {
        Self { udp, guard: Mutex::default(), clock: Clock::start() }
    }

    /// Waits for a query. Returns its length in bytes, and its sender.
    pub(super) async fn receive(&self, buffer: &mut [u8]) -> io::Result<(usize, UdpClient)> {
        system::receive(&self.udp, buffer).await
    }

    /// Sends an answer. If the answer is lost, the client repeats its query.
    pub(super) async fn send(&self, answer: &[u8], client: UdpClient) {
        let try_send = || {
            let mut guard = self.guard.lock().unwrap_or_else(PoisonError::into_inner);
            system::send(&mut guard, &self.udp, self.clock.now(), client, answer)
        };
        while try_send() == SendOutcome::Retained {
            sleep(RETRY_AFTER).await;
        }
    }
}

#[cfg(target_os = "linux")]
mod system {
    use std::io::{self, IoSlice, IoSliceMut};
    use std::net::{IpAddr, Ipv6Addr, SocketAddr};
    use std::os::fd::AsRawFd as _;

    use nix::libc::{in_addr, in_pktinfo, in6_addr, in6_pktinfo};
    use nix::sys::socket::{
        ControlMessage, ControlMessageOwned, MsgFlags, SockaddrStorage, recvmsg, sendmsg,
        setsockopt, sockopt,
    };
    use rumormill::Instant;
    use rumormill_net::{SendGuard, SendOutcome};
    use tokio::io::Interest;
    use tokio::net::UdpSocket;

    use super::UdpClient;

    /// Makes the system report the destination of each datagram, if the socket is bound to a wildcard address.
    pub(in super::super) fn report_destinations(udp: &std::net::UdpSocket) -> io::Result<()> {
        let ip = udp.local_addr()?.ip();
        if ip.to_canonical().is_unspecified() {
            // A dual-stack socket needs this option too, for its IPv4 clients.
            setsockopt(udp, sockopt::Ipv4PacketInfo, &true)?;
            if ip.is_ipv6() {
                setsockopt(udp, sockopt::Ipv6RecvPacketInfo, &true)?;
            }
        }
        Ok(())
    }

    pub(super) async fn receive(
        udp: &UdpSocket,
        buffer: &mut [u8],
    ) -> io::Result<(usize, UdpClient)> {
        let try_receive = || {
            let mut control = nix::cmsg_space!(in_pktinfo, in6_pktinfo);
            let mut parts = [IoSliceMut::new(buffer)];
            let (fd, flags) = (udp.as_raw_fd(), MsgFlags::empty());
            let message = recvmsg::<SockaddrStorage>(fd, &mut parts, Some(&mut control), flags)?;
            let addr = message.address.as_ref().and_then(to_socket_addr);
            let addr = addr.ok_or(io::ErrorKind::InvalidData)?;
            let local_ip = message.cmsgs().into_iter().flatten().find_map(|it| answer_source(&it));
            Ok((message.bytes, UdpClient { addr, local_ip }))
        };
        udp.async_io(Interest::READABLE, try_receive).await
    }

    fn to_socket_addr(addr: &SockaddrStorage) -> Option<SocketAddr> {
        let v4 = addr.as_sockaddr_in().map(|addr| SocketAddr::V4((*addr).into()));
        v4.or_else(|| addr.as_sockaddr_in6().map(|addr| SocketAddr::V6((*addr).into())))
    }

    /// Returns the source address for an answer, if this control message of the query determines it.
    fn answer_source(message: &ControlMessageOwned) -> Option<IpAddr> {
        match message {
            // This field is the query's destination, or for a broadcast the address of the receiving interface.
            ControlMessageOwned::Ipv4PacketInfo(info) => {
                Some(info.ipi_spec_dst.s_addr.to_ne_bytes().into())
            }
            // A multicast address cannot be a source. An IPv4 query has the other control message as well.
            ControlMessageOwned::Ipv6PacketInfo(info) => {
                let ip = Ipv6Addr::from(info.ipi6_addr.s6_addr);
                (!ip.is_multicast() && ip.to_ipv4_mapped().is_none()).then_some(ip.into())
            }
            _ => None,
        }
    }

    pub(super) fn send(
        guard: &mut SendGuard,
        udp: &UdpSocket,
        now: Instant,
        client: UdpClient,
        answer: &[u8],
    ) -> SendOutcome {
        // Interface 0 leaves the route to the system. The address of a link-local client already specifies its interface.
        let (v4, v6);
        let source = match client.local_ip {
            Some(IpAddr::V4(ip)) => {
                let ipi_spec_dst = in_addr { s_addr: u32::from_ne_bytes(ip.octets()) };
                v4 = in_pktinfo { ipi_ifindex: 0, ipi_spec_dst, ipi_addr: in_addr { s_addr: 0 } };
                Some(ControlMessage::Ipv4PacketInfo(&v4))
            }
            Some(IpAddr::V6(ip)) => {
                v6 = in6_pktinfo { ipi6_addr: in6_addr { s6_addr: ip.octets() }, ipi6_ifindex: 0 };
                Some(ControlMessage::Ipv6PacketInfo(&v6))
            }
            None => None,
        };
        let to = SockaddrStorage::from(client.addr);
        let send = |bytes: &[u8]| {
            let (parts, flags) = ([IoSlice::new(bytes)], MsgFlags::empty());
            match sendmsg(udp.as_raw_fd(), &parts, source.as_slice(), flags, Some(&to)) {
                // Linux refuses some sources, such as a link-local address for a client that has a global address. An
                // answer from another address is still better than none.
                Err(nix::Error::EINVAL) => sendmsg(udp.as_raw_fd(), &parts, &[], flags, Some(&to)),
                sent => sent,
            }
            .map_err(io::Error::from)
        };
        guard.send_with(udp, now, client.addr, answer, &send)
    }
}

#[cfg(not(target_os = "linux"))]
mod system {
    use std::io;

    use rumormill::Instant;
    use rumormill_net::{SendGuard, SendOutcome};
    use tokio::net::UdpSocket;

    use super::UdpClient;

    pub(in super::super) const fn report_destinations(_: &std::net::UdpSocket) -> io::Result<()> {
        Ok(())
    }

    pub(super) async fn receive(
        udp: &UdpSocket,
        buffer: &mut [u8],
    ) -> io::Result<(usize, UdpClient)> {
        let (len, addr) = udp.recv_from(buffer).await?;
        Ok((len, UdpClient { addr, local_ip: None }))
    }

    pub(super) fn send(
        guard: &mut SendGuard,
        udp: &UdpSocket,
        now: Instant,
        client: UdpClient,
        answer: &[u8],
    ) -> SendOutcome {
        guard.send(udp, now, client.addr, answer)
    }
}
