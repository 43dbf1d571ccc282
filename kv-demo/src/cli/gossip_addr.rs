//! The values of `--bind` and `--advertise`, which may name an interface or a subnet instead of an address.

use std::net::SocketAddr;
use std::time::Duration;

use kv_config::SEED_PORT;
use rumormill_mio::StartError;
use rumormill_net::{AddressSelector, HostNames, NETWORK_TIMEOUT};

/// A gossip address as the operator has written it.
#[derive(Clone, Debug)]
pub(super) enum GossipAddr {
    Fixed(SocketAddr),
    Selected { selector: AddressSelector, default_port: u16 },
}

/// The reason why a flag gives no address.
#[derive(Debug, thiserror::Error)]
pub(crate) enum GossipAddrError {
    #[error("{flag}: {source}")]
    Unresolved { flag: &'static str, source: StartError },
    #[error("--advertise gives the IPv6 address {}, but --bind has only IPv4: use --bind [::]", .0.ip())]
    OtherFamily(SocketAddr),
}

impl GossipAddr {
    /// Parses the address on which a node or a server listens.
    pub(super) fn parse_bind(text: &str) -> Result<Self, String> {
        Self::parse(text, SEED_PORT, HostNames::Refused)
    }

    /// Parses an address to advertise. Without a port, the port is 0, which stands for the bound port.
    pub(super) fn parse_advertise(text: &str) -> Result<Self, String> {
        Self::parse(text, 0, HostNames::Reachable)
    }

    pub(super) fn parse(
        text: &str,
        default_port: u16,
        host_names: HostNames,
    ) -> Result<Self, String> {
        match (kv_config::read_addr(text, default_port), AddressSelector::parse(text, host_names)) {
            (Ok(addr), _) => Ok(Self::Fixed(addr)),
            (_, Some(selector)) => Ok(Self::Selected { selector, default_port }),
            (Err(fix), None) => {
                Err(format!("{fix}; or name an interface or a subnet, such as eth1 or 10.0.0.0/24"))
            }
        }
    }

    pub(super) const fn needs_lookup(&self) -> bool {
        matches!(self, Self::Selected { .. })
    }
}

/// The way in which interfaces, subnets and host names are resolved.
#[derive(Clone, Copy, Debug)]
pub(super) struct AddrLookup {
    /// Whether a missing address is awaited. Somebody who runs `--check` or a chat gets the error at once.
    pub(super) waits: bool,
    /// Whether IPv6 is chosen from an interface or a host name that has both families.
    pub(super) prefers_v6: bool,
}

impl AddrLookup {
    /// Resolves the value of a flag, if the flag was given.
    pub(super) fn resolve(
        self,
        flag: &'static str,
        addr: Option<&GossipAddr>,
    ) -> Result<Option<SocketAddr>, GossipAddrError> {
        match addr {
            None => Ok(None),
            Some(GossipAddr::Fixed(addr)) => Ok(Some(*addr)),
            Some(GossipAddr::Selected { selector, default_port }) => {
                let timeout = if self.waits { NETWORK_TIMEOUT } else { Duration::ZERO };
                let resolved = selector.resolve(*default_port, self.prefers_v6, timeout);
                resolved.map(Some).map_err(|source| GossipAddrError::Unresolved { flag, source })
            }
        }
    }
}
