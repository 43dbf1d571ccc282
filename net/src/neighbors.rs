//! Reads the kernel's neighbour table, which holds the state of ARP and of IPv6 neighbour discovery.
//!
//! On Linux, datagrams that wait for ARP count against the socket's send buffer, so `SendGuard` needs to know which
//! hosts are unresolved. Other systems do not have this problem. The message format is described in netlink(7) and
//! rtnetlink(7), and uses the host's byte order.

use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;
use std::os::fd::AsRawFd as _;

use nix::libc::{
    NDA_DST, NLM_F_DUMP, NLM_F_REQUEST, NLMSG_DONE, NLMSG_ERROR, NUD_INCOMPLETE, RTM_GETNEIGH,
};
use nix::sys::socket::{
    AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, recv, send, socket,
};

/// Length of `struct nlmsghdr` in bytes: length (4), type (2), flags (2), sequence number (4), port (4).
const HEADER_LEN: usize = 16;
/// Length of `struct ndmsg` in bytes, which follows the header, and the offset of the state (2) within it.
const NEIGHBOR_LEN: usize = 12;
const STATE_OFFSET: usize = 8;
/// Length of `struct rtattr` in bytes: length (2), type (2). Attributes follow the `ndmsg`.
const ATTRIBUTE_HEADER_LEN: usize = 4;
/// Maximum length in bytes of one part of the kernel's reply.
const PART_LEN_MAX: usize = 32 << 10;

/// Returns the hosts whose link-layer address the kernel is still resolving.
///
/// Never blocks, because the kernel prepares each part of its reply during our previous `send` or `recv`.
pub(crate) fn unresolved_hosts() -> io::Result<BTreeSet<IpAddr>> {
    let protocol = SockProtocol::NetlinkRoute;
    let netlink = socket(AddressFamily::Netlink, SockType::Raw, SockFlag::SOCK_CLOEXEC, protocol)?;
    send(netlink.as_raw_fd(), &dump_request(), MsgFlags::MSG_DONTWAIT)?;
    let (mut hosts, mut part) = (BTreeSet::new(), vec![0; PART_LEN_MAX]);
    loop {
        let len = recv(netlink.as_raw_fd(), &mut part, MsgFlags::MSG_DONTWAIT)?;
        let is_last = parse_part(&part[..len], &mut hosts).ok_or(io::ErrorKind::InvalidData)?;
        if is_last {
            return Ok(hosts);
        }
    }
}

/// Encodes the request for the neighbours of all families and interfaces.
#[allow(clippy::cast_possible_truncation, reason = "the length and the flags are small constants")]
fn dump_request() -> [u8; HEADER_LEN + NEIGHBOR_LEN] {
    let mut request = [0; HEADER_LEN + NEIGHBOR_LEN];
    request[..4].copy_from_slice(&((HEADER_LEN + NEIGHBOR_LEN) as u32).to_ne_bytes());
    request[4..6].copy_from_slice(&RTM_GETNEIGH.to_ne_bytes());
    request[6..8].copy_from_slice(&((NLM_F_REQUEST | NLM_F_DUMP) as u16).to_ne_bytes());
    request
}

/// Adds the unresolved hosts in one part of the reply. Returns whether the part was the last, or `None` if the kernel
/// reports an error or the part is malformed.
fn parse_part(mut part: &[u8], hosts: &mut BTreeSet<IpAddr>) -> Option<bool> {
    while !part.is_empty() {
        let len = usize::try_from(u32::from_ne_bytes(*part.first_chunk()?)).ok()?;
        let body = part.get(HEADER_LEN..len)?;
        match i32::from(read_u16(part, 4)?) {
            NLMSG_DONE => return Some(true),
            NLMSG_ERROR => return None,
            _ if read_u16(body, STATE_OFFSET)? & NUD_INCOMPLETE == 0 => {}
            _ => hosts.extend(parse_address(body.get(NEIGHBOR_LEN..)?)),
        }
        part = part.get(len.next_multiple_of(4)..).unwrap_or_default();
    }
    Some(false)
}

/// Finds the IP address among the attributes of a neighbour.
fn parse_address(mut attributes: &[u8]) -> Option<IpAddr> {
    loop {
        let len = usize::from(read_u16(attributes, 0)?);
        let value = attributes.get(ATTRIBUTE_HEADER_LEN..len)?;
        if read_u16(attributes, 2)? == NDA_DST {
            let v4 = <[u8; 4]>::try_from(value).map(IpAddr::from);
            return v4.or_else(|_| <[u8; 16]>::try_from(value).map(IpAddr::from)).ok();
        }
        attributes = attributes.get(len.next_multiple_of(4)..)?;
    }
}

fn read_u16(bytes: &[u8], offset: usize) -> Option<u16> {
    Some(u16::from_ne_bytes(*bytes.get(offset..)?.first_chunk()?))
}
