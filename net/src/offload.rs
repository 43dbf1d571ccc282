//! System calls that send or receive several UDP datagrams at once.
//!
//! A *run* is a sequence of datagrams between two addresses that all have the same length, except that the last one may
//! be shorter. Linux passes a run through its network stack as one buffer, which costs little more than one datagram.
//! This is called generic segmentation offload (GSO) and generic receive offload (GRO). The wire still carries separate
//! datagrams, so the peer needs neither feature. On other systems, we make one system call per datagram.

use std::io;
use std::net::SocketAddr;

use socket2::SockRef;

pub(crate) use system::{can_send_runs, send_run};
pub use system::{enable_receive_offload, receive_run};

/// The sender and the lengths of a run that was read into a buffer.
#[derive(Clone, Copy, Debug)]
pub struct ReceivedRun {
    pub(crate) from: SocketAddr,
    /// Total length of the datagrams in bytes.
    pub(crate) len: usize,
    /// Length of each datagram but the last.
    pub(crate) segment_len: usize,
}

#[cfg(target_os = "linux")]
mod system {
    use std::io::{IoSlice, IoSliceMut};
    use std::os::fd::AsRawFd;

    use nix::sys::socket::{
        ControlMessage, ControlMessageOwned, MsgFlags, SockaddrStorage, getsockopt, recvmsg,
        sendmsg, setsockopt, sockopt,
    };

    use super::{ReceivedRun, SockRef, SocketAddr, io};

    /// Room for the control message with the segment length, aligned like the header of such a message.
    #[repr(align(8))]
    struct ControlBuffer([u8; 32]);

    /// Returns whether the kernel can split a run. Before Linux 4.18, a run would leave as one long datagram.
    pub(crate) fn can_send_runs(socket: &SockRef<'_>) -> bool {
        getsockopt(&**socket, sockopt::UdpGsoSegment).is_ok()
    }

    /// Sends `bytes` as datagrams of `segment_len` bytes. The kernel accepts either all of the datagrams or none.
    pub(crate) fn send_run(
        socket: &SockRef<'_>,
        bytes: &[u8],
        segment_len: usize,
        to: SocketAddr,
    ) -> io::Result<usize> {
        let segment_len = u16::try_from(segment_len).map_err(io::Error::other)?;
        let control = [ControlMessage::UdpGsoSegments(&segment_len)];
        let (parts, to) = ([IoSlice::new(bytes)], SockaddrStorage::from(to));
        Ok(sendmsg(socket.as_raw_fd(), &parts, &control, MsgFlags::empty(), Some(&to))?)
    }

    /// Asks the system to deliver runs in one piece. Afterwards, read the socket only with [`receive_run`], because an
    /// ordinary read would mistake a run for one datagram.
    pub fn enable_receive_offload<'a>(socket: impl Into<SockRef<'a>>) {
        if let Err(error) = setsockopt(&*socket.into(), sockopt::UdpGroSegment, &true) {
            tracing::debug!(%error, "the system does not offer UDP receive offload");
        }
    }

    /// Reads the next run. The last argument reads a single datagram, and is used only on other systems.
    pub fn receive_run<'a>(
        socket: impl Into<SockRef<'a>>,
        buffer: &mut [u8],
        _receive_one: impl FnOnce(&mut [u8]) -> io::Result<(usize, SocketAddr)>,
    ) -> io::Result<ReceivedRun> {
        let (mut parts, mut control) = ([IoSliceMut::new(buffer)], ControlBuffer([0; 32]));
        let (fd, flags) = (socket.into().as_raw_fd(), MsgFlags::empty());
        let message = recvmsg::<SockaddrStorage>(fd, &mut parts, Some(&mut control.0), flags)?;
        let from = message.address.as_ref().and_then(to_socket_addr);
        let from = from.ok_or(io::ErrorKind::InvalidData)?;
        let segment_len = message.cmsgs()?.find_map(|control| match control {
            ControlMessageOwned::UdpGroSegments(len @ 1..) => usize::try_from(len).ok(),
            _ => None,
        });
        let len = message.bytes;
        Ok(ReceivedRun { from, len, segment_len: segment_len.unwrap_or(len) })
    }

    fn to_socket_addr(addr: &SockaddrStorage) -> Option<SocketAddr> {
        let v4 = addr.as_sockaddr_in().map(|addr| SocketAddr::V4((*addr).into()));
        v4.or_else(|| addr.as_sockaddr_in6().map(|addr| SocketAddr::V6((*addr).into())))
    }
}

#[cfg(not(target_os = "linux"))]
mod system {
    use super::{ReceivedRun, SockRef, SocketAddr, io};

    pub(crate) const fn can_send_runs(_: &SockRef<'_>) -> bool {
        false
    }

    pub(crate) fn send_run(
        _: &SockRef<'_>,
        _: &[u8],
        _: usize,
        _: SocketAddr,
    ) -> io::Result<usize> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Does nothing on this system.
    pub fn enable_receive_offload<'a>(_: impl Into<SockRef<'a>>) {}

    /// Reads a run of a single datagram with `receive_one`.
    pub fn receive_run<'a>(
        _: impl Into<SockRef<'a>>,
        buffer: &mut [u8],
        receive_one: impl FnOnce(&mut [u8]) -> io::Result<(usize, SocketAddr)>,
    ) -> io::Result<ReceivedRun> {
        receive_one(buffer).map(|(len, from)| ReceivedRun { from, len, segment_len: len })
    }
}
