//! Seeds, the members that a node joins: memberlist's forms of an address
//! (`docs/how-to/nodes.md#find-the-cluster`), and names of services.

use core::fmt;
use core::net::{IpAddr, SocketAddr};
use core::str::FromStr;

use super::address::{AddrFix, is_partial_ip, is_quote, port_without_brackets, split};

/// Port of a seed without one, tried after the node's own port: memberlist's default.
pub const SEED_PORT: u16 = 7_946;

/// Host name or IP address, with a port.
///
/// Names are not resolved here, but again at each attempt to connect.
///
/// ```
/// use kv_config::SeedAddr;
///
/// let addr: SeedAddr = "node.example.org:30500".parse().unwrap();
/// assert_eq!(addr.host, "node.example.org");
/// let addr: SeedAddr = "[::1]:30500".parse().unwrap();
/// assert_eq!(addr.host, "::1");
/// assert_eq!(addr.to_string(), "[::1]:30500");
/// ```
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SeedAddr {
    /// Host name or IP address; IPv6 addresses are without brackets.
    pub host: String,
    /// Port from 1 to 65535.
    pub port: u16,
}

impl SeedAddr {
    /// Maximum length of a host name in the DNS, in bytes.
    pub(crate) const HOST_LEN_MAX: usize = 253;

    /// Socket address, if `host` is an IP address.
    #[must_use]
    pub fn socket_addr(&self) -> Option<SocketAddr> {
        self.host.parse::<IpAddr>().ok().map(|ip| SocketAddr::new(ip, self.port))
    }

    /// Combines a host and a port. `None` if `host` is neither a valid name nor an address.
    pub(crate) fn from_parts(host: &str, port: u16) -> Option<Self> {
        let fits = port != 0 && is_host(host);
        fits.then(|| Self { host: host.to_owned(), port })
    }
}

/// Whether a text is an IP address, or a name that no operating system takes for an address.
fn is_host(host: &str) -> bool {
    host.parse::<IpAddr>().is_ok() || (is_name(host) && !is_partial_ip(host))
}

/// Whether the DNS can contain a name; a final dot is allowed.
fn is_name(host: &str) -> bool {
    let bare = host.strip_suffix('.').unwrap_or(host);
    let fits = |c: char| match c {
        '-' | '_' | '.' => true,
        // Names in other scripts are left to the resolver.
        _ if c.is_ascii() => c.is_ascii_alphanumeric(),
        _ => !(c.is_whitespace() || c.is_control() || is_quote(c)),
    };
    !bare.is_empty() && bare.len() <= SeedAddr::HOST_LEN_MAX && bare.chars().all(fits)
}

impl fmt::Display for SeedAddr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}

impl From<SocketAddr> for SeedAddr {
    fn from(address: SocketAddr) -> Self {
        Self { host: address.ip().to_string(), port: address.port() }
    }
}

/// Error for a text that is not `host:port`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{given}` is not an HTTP address: {}", AddrFix::about(.given, "write it as host:port, an IPv6 address in brackets"))]
pub struct BadAddr {
    /// Text that was given.
    pub given: String,
}

impl FromStr for SeedAddr {
    type Err = BadAddr;

    fn from_str(text: &str) -> Result<Self, BadAddr> {
        let parts = split(text.trim()).and_then(|(host, port)| Self::from_parts(host, port?));
        parts.ok_or_else(|| BadAddr { given: text.to_owned() })
    }
}

/// Place where members to join are found.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SeedPlace {
    /// Host with a port. All addresses of a name are tried.
    Host(SeedAddr),
    /// Host without a port: the joining node's own port is tried, then [`SEED_PORT`].
    AnyPort(String),
    /// Name of a service, whose SRV records list hosts and ports.
    Service(String),
    /// All members with the same label on the local network.
    Lan {
        /// Whether a cluster without keys is accepted, which any host on the network can join.
        is_open: bool,
    },
}

/// Member to join.
///
/// ```
/// use kv_config::{Seed, SeedPlace};
///
/// let seed: Seed = "seed.example.org".parse().unwrap();
/// assert!(matches!(seed.place, SeedPlace::AnyPort(_)));
/// let seed: Seed = "_rumormill._udp.example.org".parse().unwrap();
/// assert!(matches!(seed.place, SeedPlace::Service(_)));
/// let seed: Seed = "alpha/192.0.2.7:7946".parse().unwrap();
/// assert_eq!(seed.member.as_deref(), Some("alpha"));
/// ```
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Seed {
    /// Name of the member, in memberlist's form `name/host:port`. Not verified: whichever member answers is
    /// joined.
    pub member: Option<String>,
    /// Place where the member is found.
    pub place: SeedPlace,
}

impl Seed {
    /// Name or IP address of the seed, unless it is a service or the local network.
    #[must_use]
    pub fn host(&self) -> Option<&str> {
        match &self.place {
            SeedPlace::Host(SeedAddr { host, .. }) | SeedPlace::AnyPort(host) => Some(host),
            SeedPlace::Service(_) | SeedPlace::Lan { .. } => None,
        }
    }

    /// Socket address of the seed, if no lookup is needed.
    #[must_use]
    pub fn socket_addr(&self) -> Option<SocketAddr> {
        match &self.place {
            SeedPlace::Host(host) => host.socket_addr(),
            SeedPlace::AnyPort(_) | SeedPlace::Service(_) | SeedPlace::Lan { .. } => None,
        }
    }
}

impl SeedPlace {
    fn host(text: &str) -> Option<Self> {
        let (host, port) = split(text)?;
        let addr = SeedAddr::from_parts(host, port.unwrap_or(SEED_PORT))?;
        Some(if port.is_some() { Self::Host(addr) } else { Self::AnyPort(addr.host) })
    }
}

impl From<SeedAddr> for Seed {
    fn from(addr: SeedAddr) -> Self {
        Self { member: None, place: SeedPlace::Host(addr) }
    }
}

impl fmt::Display for Seed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(member) = &self.member {
            write!(f, "{member}/")?;
        }
        match &self.place {
            SeedPlace::Host(host) => host.fmt(f),
            // In brackets, because the text must parse to the same seed.
            SeedPlace::AnyPort(host) if port_without_brackets(host).is_some() => {
                write!(f, "[{host}]")
            }
            SeedPlace::AnyPort(host) => f.write_str(host),
            SeedPlace::Service(name) if name.starts_with('_') => f.write_str(name),
            SeedPlace::Service(name) => write!(f, "srv:{name}"),
            SeedPlace::Lan { is_open: false } => f.write_str(LAN),
            SeedPlace::Lan { is_open: true } => f.write_str(LAN_OPEN),
        }
    }
}

/// Seed that stands for all members on the local network.
const LAN: &str = "lan";
/// Like `lan`, but also for clusters without keys, which any host on the network can join.
pub const LAN_OPEN: &str = "lan-open";

/// Advice on the form of a seed.
pub(super) const SEED_FORM: &str =
    "write it as host, host:port, [IPv6]:port or _service._udp.domain";

/// Error for a text that is not a seed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadSeed {
    /// The text is neither a host nor a service.
    #[error("`{given}` is not a seed: {}", AddrFix::about(.given, SEED_FORM))]
    Malformed {
        /// Text that was given.
        given: String,
    },
    /// The member's name before the slash is empty.
    #[error("`{given}` has no name before the slash: write it as name/host:port, or host:port")]
    Nameless {
        /// Text that was given.
        given: String,
    },
    /// A service has a port, although SRV records contain the ports.
    #[error("`{given}` is a service, whose ports its SRV records tell: leave the port out")]
    ServiceWithPort {
        /// Text that was given.
        given: String,
    },
}

/// Splits a list of seeds that are separated by commas, line ends or blanks, as in the output of `dig +short`.
///
/// A member's name may contain blanks, so `my node/db1` stays one seed.
pub fn split_seeds(text: &str) -> impl Iterator<Item = &str> {
    let items = text.split([',', '\n', '\r']).map(str::trim);
    let words = items.flat_map(|item| {
        let is_one_seed = item.parse::<Seed>().is_ok();
        item.split(move |letter: char| !is_one_seed && letter.is_whitespace())
    });
    words.filter(|word| !word.is_empty())
}

impl FromStr for Seed {
    type Err = BadSeed;

    fn from_str(text: &str) -> Result<Self, BadSeed> {
        let text = text.trim();
        if [LAN, LAN_OPEN].contains(&text) {
            return Ok(Self { member: None, place: SeedPlace::Lan { is_open: text == LAN_OPEN } });
        }
        let given = || text.to_owned();
        let (member, place) = match text.split_once('/') {
            Some(("", _)) => return Err(BadSeed::Nameless { given: given() }),
            Some((member, place)) => (Some(member.to_owned()), place),
            None => (None, text),
        };
        let service = place.strip_prefix("srv:");
        let place = match service.or_else(|| place.starts_with('_').then_some(place)) {
            Some(name) if is_name(name) && name.contains('.') => {
                SeedPlace::Service(name.to_owned())
            }
            Some(name) if name.contains(':') && !name.contains(char::is_whitespace) => {
                return Err(BadSeed::ServiceWithPort { given: given() });
            }
            Some(_) => return Err(BadSeed::Malformed { given: given() }),
            None => SeedPlace::host(place).ok_or_else(|| BadSeed::Malformed { given: given() })?,
        };
        Ok(Self { member, place })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn http_addresses_are_names_or_ips_with_a_port() {
        let parse = |text: &str| text.parse::<SeedAddr>();
        assert_eq!(parse("10.0.0.1:1").unwrap().socket_addr(), "10.0.0.1:1".parse().ok());
        assert_eq!(parse("[2001:db8::1]:65535").unwrap().host, "2001:db8::1");
        assert_eq!(parse("db-1.local:7946").unwrap().socket_addr(), None);
        for bad in [
            "",
            "host",
            "host:",
            ":7946",
            "host:0",
            "host:65536",
            "host:-1",
            "::1:7946",
            "[::1]",
            "[host]:1",
            "192.168.1:1",
            "127.000.000.010:1",
            "a b:1",
            "http://host:1",
            "\"host\":1",
            "a;b:1",
        ] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn host_names_have_the_maximum_length_of_the_dns() {
        let seed = |len: usize| format!("{}:1", "h".repeat(len)).parse::<SeedAddr>();
        assert!(seed(SeedAddr::HOST_LEN_MAX - 1).is_ok());
        assert!(seed(SeedAddr::HOST_LEN_MAX).is_ok());
        assert!(seed(SeedAddr::HOST_LEN_MAX + 1).is_err());
    }

    /// memberlist's `TestMemberList_ResolveAddr`: each form alone and after a member's name.
    #[test]
    fn a_seed_has_the_forms_of_memberlists_addresses() {
        let cases = [
            ("localhost", Some("localhost")),
            ("localhost:80", Some("localhost:80")),
            ("[::1]:80", Some("[::1]:80")),
            ("[::1]", Some("::1")),
            ("::1", Some("::1")),
            ("::1:7946", None),
            ("2001:db8::7:7946", None),
            ("[2001:db8::7:7946]", Some("[2001:db8::7:7946]")),
            ("2001:db8::7", Some("2001:db8::7")),
            ("127.0.0.1:80", Some("127.0.0.1:80")),
            ("127.0.0.1", Some("127.0.0.1")),
            ("[2001:db8:a0b:12f0::1]", Some("2001:db8:a0b:12f0::1")),
            ("[127.0.0.1]:80", Some("127.0.0.1:80")),
            (":80", None),
            ("192.168.1", None),
            ("127.000.000.010:80", None),
            ("localhost:80000", None),
            ("/localhost", None),
        ];
        for (text, address) in cases {
            let seed = text.parse::<Seed>().ok();
            assert_eq!(seed.as_ref().map(ToString::to_string).as_deref(), address, "{text}");
            assert!(seed.is_none_or(|seed| seed.member.is_none()), "{text}");

            let named = format!("foo.bar/{text}");
            let seed = named.parse::<Seed>().ok();
            let expected = address.map(|address| format!("foo.bar/{address}"));
            assert_eq!(seed.as_ref().map(ToString::to_string), expected, "{named}");
            assert!(seed.is_none_or(|seed| seed.member.as_deref() == Some("foo.bar")), "{named}");
        }
    }

    #[test]
    fn a_service_is_known_by_its_underscore_or_by_its_prefix() {
        for (text, name) in [
            ("_rumormill._udp.example.org", "_rumormill._udp.example.org"),
            ("_rumormill._udp.example.org.", "_rumormill._udp.example.org."),
            ("srv:gossip.default.svc.cluster.local", "gossip.default.svc.cluster.local"),
            ("alpha/_gossip._tcp.example.org", "_gossip._tcp.example.org"),
        ] {
            let seed: Seed = text.parse().unwrap();
            assert_eq!(seed.place, SeedPlace::Service(name.to_owned()), "{text}");
            assert_eq!((seed.socket_addr(), seed.to_string()), (None, text.to_owned()));
        }
        for bad in ["_", "srv:", "srv:.", "_gossip", "srv:a b.c"] {
            assert!(matches!(bad.parse::<Seed>(), Err(BadSeed::Malformed { .. })), "{bad}");
        }
    }

    #[test]
    fn a_host_named_lan_needs_a_dot_or_a_port() {
        for text in ["lan", "lan-open"] {
            let seed: Seed = text.parse().unwrap();
            assert_eq!(seed.place, SeedPlace::Lan { is_open: text.contains("open") });
            assert_eq!((seed.socket_addr(), seed.to_string()), (None, text.to_owned()));
            for host in [format!("{text}."), format!("{text}:7946")] {
                assert!(!matches!(host.parse::<Seed>().unwrap().place, SeedPlace::Lan { .. }));
            }
        }
    }

    #[test]
    fn what_is_no_seed_is_refused_with_the_form() {
        let refusal = |text: &str| text.parse::<Seed>().unwrap_err().to_string();
        assert!(refusal("").contains("host:port"), "{}", refusal(""));
        assert!(refusal("[::1").contains("[IPv6]:port"));
        assert!(refusal("[host]").contains("is not a seed"));
        assert!(refusal("host:").contains("is not a seed"));
        assert!(refusal("a/b/c").contains("is not a seed"));
        assert!(refusal("192.168.1").contains("four numbers"), "{}", refusal("192.168.1"));
        for quoted in ["\u{201c}10.0.0.1\u{201d}", "\u{201e}db1:1\u{201c}", "\"db1\""] {
            assert!(refusal(quoted).contains("leave the quotes out, and write it as host"));
        }
        assert!(refusal("a/127.000.000.010:1").contains("write 127.0.0.10,"));
        assert!(refusal("a/2001:db8::7:7946").contains("write [2001:db8::7]:7946, or"));
        assert!(refusal("http://127.0.0.1:30500/").contains("is an HTTP address"));
        assert!(refusal("/b:1").contains("before the slash"));
        assert!(refusal("_a._udp.b:7946").contains("leave the port out"));
    }
}
