//! Errors that prevent a node from starting. I/O errors after the start are only counted, because a node must keep
//! running through network outages.

use std::io;
use std::net::SocketAddr;

use rumormill::{ConfigError, KeyError, MetaError, NameError, NodeName};
use thiserror::Error;

/// Reason why a node could not start. Each message explains how to fix the problem.
#[derive(Error)]
#[non_exhaustive]
pub enum StartError {
    /// Invalid node name.
    #[error(transparent)]
    Name(#[from] NameError),
    /// Malformed address.
    #[error(
        "{address:?} is not an address: write HOST:PORT, such as 192.0.2.7:7946 or localhost:7946"
    )]
    BadAddress {
        /// The address as it was given.
        address: String,
    },
    /// Unknown host name.
    #[error("the host in {address:?} cannot be found: {source}")]
    UnknownHost {
        /// The address as it was given.
        address: String,
        /// Error of the system.
        source: io::Error,
    },
    /// The port is in use by another process.
    #[error("{protocol} port {addr} is in use by another process: stop it, or bind another port")]
    AddressInUse {
        /// Requested address.
        addr: SocketAddr,
        /// `UDP` or `TCP`.
        protocol: &'static str,
    },
    /// The address does not belong to this host.
    #[error("{} is not an address of this host: bind one of its own, or 0.0.0.0 for all", addr.ip())]
    AddressNotLocal {
        /// Requested address.
        addr: SocketAddr,
    },
    /// The port is privileged.
    #[error(
        "no permission to bind {addr}: choose a port above 1023, or grant the process the capability to bind it"
    )]
    PermissionDenied {
        /// Requested address.
        addr: SocketAddr,
    },
    /// Other failure to bind.
    #[error("{protocol} {addr} cannot be bound: {source}")]
    Bind {
        /// Requested address.
        addr: SocketAddr,
        /// `UDP` or `TCP`.
        protocol: &'static str,
        /// Error of the system.
        source: io::Error,
    },
    /// No port that the system offered was free for both UDP and TCP.
    #[error("found no port on {} that is free for both UDP and TCP: choose one yourself", addr.ip())]
    NoFreePort {
        /// Requested address, with port 0.
        addr: SocketAddr,
    },
    /// The node listens on all interfaces, but none of them has an address that other hosts could reach.
    #[error(
        "this host has no address yet that others could reach: connect it to a network, \
         or bind 127.0.0.1 to stay alone"
    )]
    NoAdvertiseAddress,
    /// The node listens on `0.0.0.0`, but this host has only IPv6 addresses.
    #[error("this host has only IPv6 addresses: bind [::]:{port}")]
    OnlyIpv6 {
        /// Requested port.
        port: u16,
    },
    /// The address is link-local. It is valid only together with an interface, so it cannot be advertised.
    #[error("{} is link-local, so other hosts cannot use it: advertise another address", addr.ip())]
    LinkLocal {
        /// The configured or bound address.
        addr: SocketAddr,
    },
    /// Advertised address that is unspecified or multicast.
    #[error(
        "{addr} cannot be advertised, as other members could not send to it: choose a unicast address of this host"
    )]
    BadAdvertiseAddress {
        /// The configured address.
        addr: SocketAddr,
    },
    /// Other failure of a system call.
    #[error("the system refused to {what}: {source}")]
    System {
        /// The failed operation, as a verb with its object.
        what: &'static str,
        /// Error of the system.
        source: io::Error,
    },
    /// Invalid setting.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The tags are too long, or use a reserved key.
    #[error(transparent)]
    Tags(MetaError),
    /// The cluster of the node's seeds has another member with its name.
    #[error("the member at {by} has the name {name} already: choose another name")]
    NameTaken {
        /// The name of both members.
        name: NodeName,
        /// Address of the other member.
        by: SocketAddr,
    },
    /// Invalid encryption key.
    #[error(transparent)]
    Key(KeyError),
    /// The node has no key, and would listen on an address that other hosts can reach.
    #[error("anybody who reaches {addr} could join: call `key`, bind loopback, or call `insecure`")]
    Unprotected {
        /// Requested address.
        addr: SocketAddr,
    },
    /// The builder was given a keyring without a key.
    #[error("the keyring is empty: install a key, or call `insecure` instead of `keyring`")]
    EmptyKeyring,
    /// An interface, a subnet or a host name does not stand for one usable address.
    #[error("{address:?} {reason}")]
    #[non_exhaustive]
    NoMatchingAddress {
        /// The setting as it was given.
        address: String,
        /// The fault and its fix, followed by the addresses of this host.
        reason: String,
    },
    /// The given tags leave no room for the tags that a server needs itself.
    #[error(
        "the tags leave no room for the server's own tags: shorten --tag by at least {excess} bytes"
    )]
    TagsTooLong {
        /// Number of bytes by which all tags together exceed their limit.
        excess: usize,
    },
}

rumormill::debug_as_message!(StartError);

impl StartError {
    pub(crate) fn lookup(address: &str, source: io::Error) -> Self {
        let address = address.to_owned();
        match source.kind() {
            io::ErrorKind::InvalidInput => Self::BadAddress { address },
            _ => Self::UnknownHost { address, source },
        }
    }

    pub(crate) fn bind(protocol: &'static str, addr: SocketAddr, source: io::Error) -> Self {
        match source.kind() {
            io::ErrorKind::AddrInUse => Self::AddressInUse { addr, protocol },
            io::ErrorKind::AddrNotAvailable => Self::AddressNotLocal { addr },
            io::ErrorKind::PermissionDenied => Self::PermissionDenied { addr },
            _ => Self::Bind { addr, protocol, source },
        }
    }

    /// Returns a function that turns the failure of a system call into an error that names `what` was tried.
    pub fn system(what: &'static str) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::System { what, source }
    }
}
