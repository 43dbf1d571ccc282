//! Turns `NodeOptions` into bound sockets and a node. Both this runtime and the tokio runtime start their nodes this
//! way.

use std::net::{SocketAddr, TcpListener, UdpSocket};

use rumormill::wire::META_LEN_MAX;
use rumormill::wire::tags::write_tags;
use rumormill::{Identity, Instant, MetaError, Node, NodeName, Params};

use crate::clock::{entropy, wall_clock};
use crate::error::StartError;
use crate::options::NodeOptions;
use crate::resolve::host_name;
use crate::socket::{self, AdvertisedAddr};

/// The bound sockets and the identity of a node that is not running yet.
///
/// You need this type only to write your own runtime. Our runtimes bind the sockets themselves.
#[derive(Debug)]
#[non_exhaustive]
pub struct Bound {
    /// Non-blocking socket for datagrams.
    pub udp: UdpSocket,
    /// Non-blocking listener for streams, on the same port.
    pub tcp: TcpListener,
    /// Address to which both sockets are bound.
    pub local: SocketAddr,
    /// Whether the advertised address was chosen by this crate rather than configured. If so, pass the local address of
    /// each dialled stream to [`address_by`](crate::address_by) to find a better address.
    pub is_addr_guessed: bool,
    /// The value of [`NodeOptions::udp_offload`].
    pub udp_offload: bool,
    identity: Identity,
    params: Params,
    seed: [u8; 32],
    meta: Option<Vec<u8>>,
}

impl NodeOptions {
    /// Binds the sockets and chooses the address to advertise.
    ///
    /// # Errors
    ///
    /// [`StartError`], whose message explains how to fix the problem. No socket stays bound.
    pub fn bind(self) -> Result<Bound, StartError> {
        self.check_protection()?;
        self.check_seeds()?;
        let (udp_offload, meta) = (self.udp_offload, self.encode_tags()?);
        let socket::Sockets { udp, tcp, local } = socket::bind(self.bind)?;
        let advertised = socket::advertise(self.advertise, local)?;
        let is_addr_guessed = matches!(advertised, AdvertisedAddr::Guessed(_));
        let (identity, params, seed) = self.identify(advertised.addr())?;
        let (name, addr) = (&identity.name, identity.addr);
        tracing::info!(%name, bound = %local, advertised = %addr, "node starts");
        Ok(Bound { udp, tcp, local, is_addr_guessed, udp_offload, identity, params, seed, meta })
    }

    /// Creates a node without binding any socket, for a runtime with its own transport.
    ///
    /// The node announces the address [`advertise`](Self::advertise), or [`bind`](Self::bind) if `advertise` is unset.
    /// The node needs no key, because the transport decides who can reach it.
    ///
    /// # Errors
    ///
    /// [`StartError::BadAdvertiseAddress`] if `advertise` is `0.0.0.0` or `[::]`, and [`StartError::System`] if the
    /// system provides no random numbers. An unspecified address in `bind` only logs a warning, because it works among
    /// members on a single host.
    pub fn into_node(self, now: Instant) -> Result<Node, StartError> {
        let addr = self.advertise.unwrap_or(self.bind);
        if socket::is_unspecified(addr) {
            if self.advertise.is_some() {
                return Err(StartError::BadAdvertiseAddress { addr });
            }
            tracing::warn!(
                %addr,
                "other hosts cannot reach this member: set `NodeOptions::advertise` to an address of this host"
            );
        }
        self.check_seeds()?;
        let meta = self.encode_tags()?;
        let (identity, params, seed) = self.identify(addr)?;
        Ok(with_meta(Node::new(now, identity, params, seed), now, meta))
    }

    /// Returns the metadata for the tags, or `None` if there are no tags.
    pub(crate) fn encode_tags(&self) -> Result<Option<Vec<u8>>, StartError> {
        let meta = write_tags(self.tags.iter().map(|(key, value)| (key, value)));
        match meta.ok_or(StartError::Tags(MetaError::OwnTag))? {
            meta if meta.len() > META_LEN_MAX => {
                Err(StartError::Tags(MetaError::TooLong { len: meta.len(), max: META_LEN_MAX }))
            }
            meta => Ok((!self.tags.is_empty()).then_some(meta)),
        }
    }

    /// Checks the form of the seeds, without looking them up.
    pub(crate) fn check_seeds(&self) -> Result<(), StartError> {
        self.seeds.iter().try_for_each(|seed| host_name(self.bind, seed).map(drop))
    }

    fn identify(self, addr: SocketAddr) -> Result<(Identity, Params, [u8; 32]), StartError> {
        let random = entropy().map_err(StartError::system("give random numbers"))?;
        let by_address = || NodeName::new(addr.to_string());
        let name =
            self.name.map_or_else(by_address, Ok).expect("an address in text has 1 to 255 bytes");
        let (mut identity, seed) = Identity::derive(name, addr, wall_clock(), random);
        identity.incarnation = self.incarnation.unwrap_or(identity.incarnation);
        Ok((identity, self.params, seed))
    }
}

impl Bound {
    /// Returns the size in bytes of the receive buffer that the system has granted to the UDP socket, or 0 if it does not say.
    #[must_use]
    pub fn receive_buffer_bytes(&self) -> u64 {
        socket2::SockRef::from(&self.udp).recv_buffer_size().map_or(0, |size| size as u64)
    }

    /// Creates the node. Returns the sockets for datagrams and for streams, too.
    #[must_use]
    pub fn into_node(self, now: Instant) -> (Node, UdpSocket, TcpListener) {
        let node = Node::new(now, self.identity, self.params, self.seed);
        (with_meta(node, now, self.meta), self.udp, self.tcp)
    }
}

fn with_meta(mut node: Node, now: Instant, meta: Option<Vec<u8>>) -> Node {
    if let Some(meta) = meta {
        node.set_meta(now, &meta).expect("the tags were checked, and a new node is not leaving");
    }
    node
}
