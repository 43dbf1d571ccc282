//! Resolves `HOST:PORT` strings to socket addresses.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, ToSocketAddrs as _};

use crate::error::StartError;
use crate::names::HostName;

/// Placeholder for the member's own address when that is unknown. It makes lookups prefer IPv4.
const ANY_IPV4: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);

/// Resolves addresses such as `192.0.2.7:7946` or `seeds.example:7946` for [`Node::join`](rumormill::Node::join).
///
/// A name resolves to all of its IPv4 addresses. If it has none, it resolves to all of its IPv6 addresses.
///
/// Looks names up once and blocks until the answer arrives. For seeds, prefer
/// the `join_hosts` of your runtime, which does not block, and looks names up again while the member
/// runs.
///
/// # Errors
///
/// [`StartError::BadAddress`] and [`StartError::UnknownHost`]; their messages contain the address.
pub fn resolve<T: AsRef<str>>(
    addresses: impl IntoIterator<Item = T>,
) -> Result<Vec<SocketAddr>, StartError> {
    let mut all = Vec::new();
    for address in addresses {
        all.extend(resolve_for(ANY_IPV4, address.as_ref())?);
    }
    Ok(all)
}

/// Resolves a name to its addresses in the same family as `own`, or to those of the other family if there are none.
///
/// The result never mixes IPv4 and IPv6, because both usually lead to the same hosts. A member would not recognise its
/// own address in the other family, and would keep retrying it as a seed that is down.
///
/// # Errors
///
/// Those of [`resolve`].
pub fn resolve_for(own: SocketAddr, address: &str) -> Result<Vec<SocketAddr>, StartError> {
    let bad_address = || StartError::BadAddress { address: address.to_owned() };
    // Go accepts `:7946`. Here the system would look up a host with an empty name.
    if address.starts_with(':') {
        return Err(bad_address());
    }
    let found = address.to_socket_addrs().map_err(|error| StartError::lookup(address, error))?;
    Some(of_one_family(own, found)).filter(|found| !found.is_empty()).ok_or_else(bad_address)
}

fn of_one_family(own: SocketAddr, found: impl Iterator<Item = SocketAddr>) -> Vec<SocketAddr> {
    // A hosts file may list an address twice.
    let mut seen = BTreeSet::new();
    let found = found.filter(|addr| seen.insert(*addr));
    let (same, other): (Vec<_>, _) = found.partition(|addr| addr.is_ipv4() == own.is_ipv4());
    if same.is_empty() { other } else { same }
}

/// Checks the form of a seed without a lookup, and returns a name that the system's resolver will resolve.
///
/// # Errors
///
/// [`StartError::BadAddress`] unless the seed has the form `HOST:PORT`.
pub fn host_name(own: SocketAddr, address: &str) -> Result<HostName, StartError> {
    if let Ok(addr) = address.parse() {
        return Ok(HostName::fixed(addr));
    }
    let address = address.to_owned();
    let is_valid = |(host, port): (&str, &str)| !host.is_empty() && port.parse::<u16>().is_ok();
    if !address.rsplit_once(':').is_some_and(is_valid) {
        return Err(StartError::BadAddress { address });
    }
    Ok(HostName::new(address.clone(), move || {
        resolve_for(own, &address).map(Into::into).map_err(|error| error.to_string())
    }))
}

/// Returns the first address of a name, to bind.
pub(crate) fn resolve_one(address: &str) -> Result<SocketAddr, StartError> {
    Ok(resolve_for(ANY_IPV4, address)?[0])
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;

    #[test]
    fn a_name_stands_for_all_its_addresses_of_one_family() {
        let [a, b, six] =
            ["192.0.2.9:1", "192.0.2.7:1", "[2001:db8::1]:1"].map(|it| it.parse().unwrap());
        assert_eq!(of_one_family(ANY_IPV4, [six, a, b, a].into_iter()), [a, b]);
        assert_eq!(of_one_family(six, [a, six, b].into_iter()), [six]);
        assert_eq!(of_one_family(ANY_IPV4, [six].into_iter()), [six]);
    }

    #[test]
    fn addresses_and_names_resolve_and_errors_name_the_bad_one() {
        let found = resolve(["192.0.2.7:7946", "[2001:db8::1]:1", "localhost:7001"]).unwrap();
        assert_eq!(found[..2], ["192.0.2.7:7946", "[2001:db8::1]:1"].map(|it| it.parse().unwrap()));
        assert!(found[2].ip().is_loopback() && found[2].port() == 7001);
        for bad in ["", "7001", "localhost", ":7001", "localhost:70010"] {
            let error = resolve([bad]).unwrap_err();
            assert!(matches!(&error, StartError::BadAddress { address } if address == bad));
            assert!(
                error.to_string().starts_with(&format!("{bad:?} is not an address")),
                "{error}"
            );
        }
        let unknown = StartError::lookup("nowhere:1", io::Error::other("no such name"));
        assert_eq!(unknown.to_string(), "the host in \"nowhere:1\" cannot be found: no such name");
    }
}
