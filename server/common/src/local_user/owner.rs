//! Asks Linux for the user who owns the other end of a TCP connection, with one exact request of `sock_diag(7)`.

use core::net::SocketAddr;
use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};

use netlink_packet_core::{NLM_F_REQUEST, NetlinkBuffer, NetlinkMessage, Parseable as _};
use netlink_packet_sock_diag::inet::{
    ExtensionFlags, InetRequest, InetResponseHeader, SocketId, StateFlags,
};
use netlink_packet_sock_diag::{
    AF_INET, AF_INET6, IPPROTO_TCP, SOCK_DIAG_BY_FAMILY, SockDiagMessage, TCP_LISTEN,
};
use nix::sys::socket::{AddressFamily, SockFlag, SockProtocol, SockType, socket};
use socket2::SockRef;

use super::UserRefusal;

const ROOT: u32 = 0;
/// The overflow user, unless the system has chosen another. A hardened unit cannot read that choice.
const USUAL_OVERFLOW_USER: u32 = 65_534;
/// The index of the loopback interface in every network namespace. A client may have bound its socket to that interface.
const LOOPBACK_INDEX: u32 = 1;

/// The kernel's list of sockets, and the users who count as the member's own.
#[derive(Debug)]
pub(super) struct SocketOwners {
    /// Opened by the first request, and again after an error.
    kernel: Option<File>,
    own_users: Vec<u32>,
}

impl SocketOwners {
    pub(super) fn new() -> Self {
        let read = |path| fs::read_to_string(path).unwrap_or_default();
        let overflow = read("/proc/sys/kernel/overflowuid").trim().parse();
        let own_users = list_own_users(
            nix::unistd::geteuid().as_raw(),
            overflow.unwrap_or(USUAL_OVERFLOW_USER),
            &read("/proc/self/uid_map"),
        );
        Self { kernel: None, own_users }
    }

    /// Refuses the connection `socket` from the address `from`, unless one of the member's own users holds its other end.
    pub(super) fn require_own(
        &mut self,
        socket: &SockRef<'_>,
        from: SocketAddr,
    ) -> Result<(), UserRefusal> {
        let to = socket.local_addr().ok().and_then(|addr| addr.as_socket());
        let found = self.find_socket(from, to.ok_or(UserRefusal::NoOwner)?);
        let found = found.map_err(|error| UserRefusal::Unanswered(error.kind()))?;
        // A socket that its client has closed shows the user root and no inode. Without any such socket, the kernel answers with
        // whichever socket listens at the client's address.
        let client = found.filter(|it| it.inode != 0 && it.state != TCP_LISTEN);
        // After a reset, the same two addresses may belong to a new connection of another user.
        let client = client.filter(|_| socket.peer_addr().is_ok()).ok_or(UserRefusal::NoOwner)?;
        self.own_users.contains(&client.uid).then_some(()).ok_or(UserRefusal::OtherUser(client.uid))
    }

    /// Returns the socket that has the address `from`, and is connected to the address `to`.
    fn find_socket(
        &mut self,
        from: SocketAddr,
        to: SocketAddr,
    ) -> io::Result<Option<InetResponseHeader>> {
        let mut kernel = self.kernel.take().map_or_else(connect_to_kernel, Ok)?;
        kernel.write_all(&encode_request(from, to))?;
        // The kernel has answered by the time that the write returns.
        let mut answer = [0; 1_024];
        let len = kernel.read(&mut answer)?;
        self.kernel = Some(kernel);
        let answer = NetlinkBuffer::new_checked(&answer[..len]).map_err(io::Error::other)?;
        let payload = answer.payload();
        if answer.message_type() == SOCK_DIAG_BY_FAMILY {
            // The attributes that follow differ between kernels, and are not needed.
            return InetResponseHeader::parse(payload).map(Some).map_err(io::Error::other);
        }
        let code = payload.first_chunk().copied().map_or(0, i32::from_ne_bytes);
        match io::Error::from_raw_os_error(code.wrapping_neg()) {
            error if error.kind() == io::ErrorKind::NotFound => Ok(None),
            error => Err(error),
        }
    }
}

/// Returns root and the member's `user`, without the overflow user of a user namespace. The kernel shows that id for every user
/// whom `uid_map` omits.
fn list_own_users(user: u32, overflow: u32, uid_map: &str) -> Vec<u32> {
    let maps_all = uid_map.split_whitespace().eq(["0", "0", "4294967295"]);
    [ROOT, user].into_iter().filter(|&user| maps_all || user != overflow).collect()
}

fn connect_to_kernel() -> io::Result<File> {
    let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
    let protocol = SockProtocol::NetlinkSockDiag;
    Ok(socket(AddressFamily::Netlink, SockType::Datagram, flags, protocol)?.into())
}

fn encode_request(from: SocketAddr, to: SocketAddr) -> Vec<u8> {
    // The kernel files a connection between IPv4 addresses under those addresses, even if its sockets are for IPv6.
    let source_address = from.ip().to_canonical();
    let request = InetRequest {
        family: if source_address.is_ipv4() { AF_INET } else { AF_INET6 },
        protocol: IPPROTO_TCP,
        extensions: ExtensionFlags::empty(),
        states: StateFlags::all(),
        socket_id: SocketId {
            source_address,
            source_port: from.port(),
            destination_address: to.ip().to_canonical(),
            destination_port: to.port(),
            interface_id: LOOPBACK_INDEX,
            // This cookie matches every socket.
            cookie: [0xff; 8],
        },
    };
    let mut message = NetlinkMessage::from(SockDiagMessage::InetRequest(request));
    message.header.flags = NLM_F_REQUEST;
    message.finalize();
    let mut bytes = vec![0; message.buffer_len()];
    message.serialize(&mut bytes);
    bytes
}

#[cfg(test)]
mod tests {
    use core::time::Duration;
    use std::net::{Shutdown, TcpListener, TcpStream};

    use super::*;

    /// Connects to a new listener at `listen` by the address `dial`, lets the client do something, and checks the connection.
    fn check<T>(
        owners: &mut SocketOwners,
        (listen, dial): (&str, &str),
        then: impl FnOnce(TcpStream) -> T,
    ) -> Result<(), UserRefusal> {
        let listener = TcpListener::bind((listen, 0)).unwrap();
        let client = TcpStream::connect((dial, listener.local_addr().unwrap().port())).unwrap();
        let (accepted, from) = listener.accept().unwrap();
        let _kept = then(client);
        owners.require_own(&SockRef::from(&accepted), from)
    }

    fn owners_with(own_users: &[u32]) -> SocketOwners {
        SocketOwners { kernel: None, own_users: own_users.to_vec() }
    }

    #[test]
    fn the_owner_is_found_in_both_address_families() {
        let user = nix::unistd::geteuid().as_raw();
        let mapped = "::ffff:127.0.0.1";
        for ends in [
            ("127.0.0.1", "127.0.0.1"),
            ("::1", "::1"),
            (mapped, "127.0.0.1"),
            ("127.0.0.1", mapped),
        ] {
            assert_eq!(check(&mut owners_with(&[user]), ends, |it| it), Ok(()), "{ends:?}");
            let refused = check(&mut owners_with(&[user + 1]), ends, |it| it);
            assert_eq!(refused, Err(UserRefusal::OtherUser(user)), "{ends:?}");
        }
    }

    #[test]
    fn a_client_may_end_its_output_but_must_keep_its_socket() {
        let mut owners = owners_with(&[ROOT, nix::unistd::geteuid().as_raw()]);
        let ends = ("127.0.0.1", "127.0.0.1");
        let end_output = |it: TcpStream| (it.shutdown(Shutdown::Write).unwrap(), it);
        assert_eq!(check(&mut owners, ends, end_output), Ok(()));
        assert_eq!(check(&mut owners, ends, drop), Err(UserRefusal::NoOwner));
        let reset = |it: TcpStream| SockRef::from(&it).set_linger(Some(Duration::ZERO)).unwrap();
        assert_eq!(check(&mut owners, ends, reset), Err(UserRefusal::NoOwner));
    }

    #[test]
    fn the_overflow_user_is_the_own_one_only_outside_a_user_namespace() {
        let (all, some) = ("         0          0 4294967295\n", "0 0 1\n61234 61234 1\n");
        assert_eq!(list_own_users(65_534, 65_534, all), [ROOT, 65_534]);
        assert_eq!(list_own_users(61_234, 65_534, some), [ROOT, 61_234]);
        for uid_map in [some, ""] {
            assert_eq!(list_own_users(65_534, 65_534, uid_map), [ROOT]);
        }
    }
}
