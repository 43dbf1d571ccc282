//! Parses addresses as people write them, whether in a flag, a variable, a file or a request.
//!
//! A host that ends in a number must be a complete IP address. Operating systems read `192.168.1` as
//! 192.168.0.1 and `10.0.0.010` as 10.0.0.8, which is hardly ever intended.

use core::fmt;
use core::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use super::{SEED_PORT, Seed, SeedAddr};

/// Default port of the HTTP API.
pub const HTTP_PORT: u16 = 30_500;
/// Default port of Redis.
pub const RESP_PORT: u16 = 6_379;
/// Default port of DNS servers.
pub const DNS_PORT: u16 = 53;
/// Default port of a node's own DNS server, as for Consul's agents.
pub const NODE_DNS_PORT: u16 = 8_600;

/// Minimum number of digits for a number at the end of an IPv6 address to be taken for a port.
const PORT_DIGITS_MIN: usize = 3;

/// Advice on the form of an address with a port.
pub(super) const ADDR_FORM: &str = "write ip:port, such as 10.0.0.1:30000 or [::1]:30000";

/// Parses an IP address with a port, by default `port`. Brackets are accepted around IPv4 addresses, too,
/// since templates put them around any address. An IPv6 address whose end looks like a port needs brackets.
/// `localhost` is 127.0.0.1.
///
/// ```
/// use kv_config::read_addr;
///
/// let addr = |text| read_addr(text, 7_946).map(|addr| addr.to_string());
/// assert_eq!(addr("[192.0.2.1]:80").as_deref(), Ok("192.0.2.1:80"));
/// assert_eq!(addr("::1").as_deref(), Ok("[::1]:7946"));
/// assert!(addr("192.168.1:80").is_err());
/// assert!(addr("::1:8080").is_err());
/// ```
///
/// # Errors
///
/// [`AddrFix`] with the correct form.
pub fn read_addr(text: &str, port: u16) -> Result<SocketAddr, AddrFix> {
    let text = text.trim();
    // Only the standard library parses the index of an interface: `[fe80::1%2]:7946`.
    if let Ok(addr) = text.parse() {
        return Ok(addr);
    }
    let found = split(text).and_then(|(host, given)| {
        let is_local = host.eq_ignore_ascii_case("localhost");
        let ip = if is_local { Ipv4Addr::LOCALHOST.into() } else { host.parse::<IpAddr>().ok()? };
        Some(SocketAddr::new(ip, given.unwrap_or(port)))
    });
    found.ok_or_else(|| AddrFix::about(text, ADDR_FORM))
}

/// Parses an IP address without a port, with or without brackets.
pub(super) fn read_ip(text: &str) -> Option<IpAddr> {
    let text = text.trim();
    // No port is accepted here, so the end of an IPv6 address is never taken for one.
    if let Ok(ip) = text.parse() {
        return Some(ip);
    }
    match split(text)? {
        (host, None) => host.parse().ok(),
        _ => None,
    }
}

/// Parses the HTTP address of a node. The form in which the node prints it, `http://127.0.0.1:30500/`, is
/// accepted, and the port may be omitted.
///
/// # Errors
///
/// [`AddrFix`] with the correct form.
pub fn read_http_addr(text: &str) -> Result<SeedAddr, AddrFix> {
    let bare = strip_http(text);
    let found =
        split(bare).and_then(|(host, port)| SeedAddr::from_parts(host, port.unwrap_or(HTTP_PORT)));
    found.ok_or_else(|| {
        if is_list_with_blanks(text) {
            return AddrFix(Fix::Commas);
        }
        AddrFix::of_host(bare, "write it as host:port, such as 127.0.0.1:30500 or [::1]:30500")
    })
}

/// Parses the address on which a node should serve HTTP: an IP address, in the forms that [`read_http_addr`]
/// accepts.
///
/// # Errors
///
/// [`AddrFix`] with the correct form.
pub fn read_http_bind(text: &str) -> Result<SocketAddr, AddrFix> {
    read_addr(strip_http(text), HTTP_PORT)
}

fn strip_http(text: &str) -> &str {
    let text = text.trim();
    text.strip_prefix("http://").map_or(text, |bare| bare.trim_end_matches('/'))
}

/// Splits a host from an optional port. The host is returned without brackets and is not validated.
pub(super) fn split(text: &str) -> Option<(&str, Option<u16>)> {
    if let Some(rest) = text.strip_prefix('[') {
        let (host, rest) = rest.split_once(']')?;
        // Only addresses may have brackets, not names.
        host.parse::<IpAddr>().ok()?;
        return match rest {
            "" => Some((host, None)),
            _ => Some((host, Some(read_port(rest.strip_prefix(':')?)?))),
        };
    }
    match text.rsplit_once(':') {
        None => Some((text, None)),
        Some((host, port)) if !host.contains(':') => Some((host, Some(read_port(port)?))),
        Some(_) => {
            let is_plain = text.parse::<IpAddr>().is_ok() && port_without_brackets(text).is_none();
            is_plain.then_some((text, None))
        }
    }
}

/// Detects an IPv6 address followed by a port, but without brackets, and returns the probable meaning:
/// `::1:8080` hardly ever stands for an address.
///
/// The last group of an address is seldom as long as a port and free of letters. A number of fewer than three
/// digits counts as a port only if the whole text cannot be in use as an address: addresses that begin with
/// six zero groups are reserved.
pub(super) fn port_without_brackets(text: &str) -> Option<SocketAddr> {
    let (host, digits) = text.rsplit_once(':')?;
    let host: Ipv6Addr = host.parse().ok()?;
    let port = read_port(digits).filter(|_| digits == "0" || !digits.starts_with('0'))?;
    let is_likely = text.parse::<Ipv6Addr>().map_or(true, |whole| {
        digits.len() >= PORT_DIGITS_MIN || whole.segments()[..6].iter().all(|part| *part == 0)
    });
    is_likely.then(|| SocketAddr::new(host.into(), port))
}

fn read_port(text: &str) -> Option<u16> {
    // The standard library would accept a plus sign, too.
    text.bytes().all(|byte| byte.is_ascii_digit()).then(|| text.parse().ok())?
}

/// Whether a host is an incomplete IP address, which operating systems complete in unexpected ways.
#[must_use]
pub fn is_partial_ip(host: &str) -> bool {
    ends_in_number(host) && host.parse::<IpAddr>().is_err()
}

/// Whether a host is meant to be an IP address: the last part is a decimal or hexadecimal number.
pub(super) fn ends_in_number(host: &str) -> bool {
    let last = host.strip_suffix('.').unwrap_or(host).rsplit('.').next().unwrap_or_default();
    let hex = last.strip_prefix("0x").or_else(|| last.strip_prefix("0X"));
    !last.is_empty()
        && match hex {
            Some(digits) => digits.bytes().all(|byte| byte.is_ascii_hexdigit()),
            None => last.bytes().all(|byte| byte.is_ascii_digit()),
        }
}

/// Whether a text consists of several addresses with blanks between them. A host and a port are not such a list.
fn is_list_with_blanks(text: &str) -> bool {
    let words = || text.split_whitespace();
    words().nth(1).is_some() && words().all(|word| strip_http(word).parse::<Seed>().is_ok())
}

/// Whether a character is a quotation mark: plain, or as used by text processors and web pages.
pub(super) const fn is_quote(letter: char) -> bool {
    matches!(letter, '"' | '\'' | '\u{2018}'..='\u{201f}' | '\u{ab}' | '\u{bb}')
}

/// Correction for an address that could not be parsed, printed after the text and a colon.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct AddrFix(Fix);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Fix {
    /// Leading zeros, which some programs read as octal.
    Padded(IpAddr),
    /// Numbers that do not form an address.
    Numbers,
    /// An IPv6 address and port without brackets, and the address that the whole text could also mean.
    Brackets(SocketAddr, Option<Ipv6Addr>),
    /// An HTTP URL where a gossip address is needed.
    Gossip,
    /// Several addresses that are separated by blanks.
    Commas,
    /// Text with quotation marks that the shell did not remove, and the correct form.
    Quoted(&'static str),
    /// Any other text, and the correct form.
    Form(&'static str),
}

impl AddrFix {
    /// Finds the correction for a gossip address; `form` is the general advice.
    pub(super) fn about(text: &str, form: &'static str) -> Self {
        let text = text.trim();
        if text.starts_with("http://") || text.starts_with("https://") {
            return Self(Fix::Gossip);
        }
        if is_list_with_blanks(text) {
            return Self(Fix::Commas);
        }
        Self::of_host(text.rsplit_once('/').map_or(text, |(_, place)| place), form)
    }

    /// Finds the correction for an address without a port.
    pub(super) fn about_ip(text: &str, form: &'static str) -> Self {
        match Self::about(text, form) {
            Self(Fix::Brackets(..)) => Self(Fix::Form(form)),
            fix => fix,
        }
    }

    fn of_host(text: &str, form: &'static str) -> Self {
        if let Some(addr) = port_without_brackets(text) {
            return Self(Fix::Brackets(addr, text.parse().ok()));
        }
        if text.contains(is_quote) {
            return Self(Fix::Quoted(form));
        }
        let host = text.trim_start_matches('[').split([']', ':']).next().unwrap_or_default();
        let is_v6 = text.matches(':').count() > 1;
        // A number alone is a port, not a host.
        let has_parts = host.starts_with(|c: char| c.is_ascii_digit()) && host.contains(['.', 'x']);
        if is_v6 || !has_parts || !is_partial_ip(host) {
            return Self(Fix::Form(form));
        }
        let unpadded = host.split('.').map(|part| match part.trim_start_matches('0') {
            "" => "0",
            part => part,
        });
        let unpadded = unpadded.collect::<Vec<_>>().join(".").parse();
        Self(unpadded.map_or(Fix::Numbers, Fix::Padded))
    }
}

impl fmt::Display for AddrFix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Fix::Padded(ip) => write!(f, "write {ip}, without zeros in front of its numbers"),
            Fix::Numbers => f.write_str(
                "an IP address has four numbers from 0 to 255, such as 192.168.0.1: write all of them",
            ),
            Fix::Brackets(addr, None) => write!(f, "write {addr}"),
            Fix::Brackets(addr, Some(whole)) => {
                write!(f, "write {addr}, or [{whole}] if all of it is the address")
            }
            Fix::Gossip => f.write_str("this is an HTTP address: write the node's gossip address"),
            Fix::Commas => f.write_str("give only one address, or use commas instead of blanks where a list is allowed"),
            Fix::Quoted(form) => write!(f, "leave the quotes out, and {form}"),
            Fix::Form(form) => f.write_str(form),
        }
    }
}

/// Default address for gossip: memberlist's port on all addresses, of IPv6 if a seed needs it.
#[must_use]
pub fn everywhere(seeds: &[Seed]) -> SocketAddr {
    let has_v6 = |host: &str| host.parse().is_ok_and(|ip: Ipv6Addr| ip.to_ipv4_mapped().is_none());
    SocketAddr::new(
        rumormill_net::everywhere(seeds.iter().filter_map(Seed::host).any(has_v6)),
        SEED_PORT,
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_read_in_all_usual_forms() {
        for (text, expected) in [
            ("192.0.2.1:80", "192.0.2.1:80"),
            ("192.0.2.1", "192.0.2.1:7"),
            ("[192.0.2.1]:80", "192.0.2.1:80"),
            ("[192.0.2.1]", "192.0.2.1:7"),
            (" 192.0.2.1:80\t", "192.0.2.1:80"),
            ("2001:db8::1", "[2001:db8::1]:7"),
            ("[2001:db8::1]", "[2001:db8::1]:7"),
            ("[2001:db8::1]:80", "[2001:db8::1]:80"),
            ("[fe80::1%2]:80", "[fe80::1%2]:80"),
            ("0.0.0.0:0", "0.0.0.0:0"),
            ("localhost:80", "127.0.0.1:80"),
        ] {
            assert_eq!(read_addr(text, 7).unwrap().to_string(), expected, "{text}");
        }
        for bad in
            ["", ":80", "a.example.org:80", "[localhost]:80", "192.0.2.1:", "192.0.2.1:+80", "[::1"]
        {
            assert!(read_addr(bad, 7).is_err(), "{bad}");
        }
        assert_eq!(read_ip(" [::1] "), "::1".parse().ok());
        assert_eq!(read_ip("127.0.0.1:80"), None);
    }

    #[test]
    fn invalid_addresses_are_refused_with_a_correction() {
        let refusal = |text: &str| read_addr(text, 7).unwrap_err().to_string();
        for (text, hint) in [
            ("127.000.000.010", "write 127.0.0.10, without zeros"),
            ("127.000.000.010:7946", "write 127.0.0.10, without zeros"),
            ("192.168.1", "four numbers"),
            ("192.168.1:7946", "four numbers"),
            ("10.0.0.256:1", "four numbers"),
            ("0x7f000001", "four numbers"),
            ("http://127.0.0.1:30500/", "is an HTTP address"),
            ("db1:30000", "ip:port"),
            ("7946", "ip:port"),
            ("\"10.0.0.1:1\"", "leave the quotes out, and write ip:port"),
            ("\u{201c}10.0.0.1:1\u{201d}", "leave the quotes out"),
        ] {
            assert!(refusal(text).contains(hint), "{text}: {}", refusal(text));
        }
    }

    #[test]
    fn a_list_with_blanks_is_refused_with_the_advice_to_use_commas() {
        let advises_commas = |text: &str| {
            let refusals = [
                text.parse::<Seed>().unwrap_err().to_string(),
                text.parse::<SeedAddr>().unwrap_err().to_string(),
                read_addr(text, 7).unwrap_err().to_string(),
                read_http_addr(text).unwrap_err().to_string(),
            ];
            refusals.map(|refusal| refusal.contains("commas"))
        };
        for list in ["10.0.0.1 10.0.0.2", "a:1\tb:2\n[::1]:3", "a/db1 b/db2", "_a._udp.org db1:1"] {
            assert_eq!(advises_commas(list), [true; 4], "{list}");
        }
        for single in ["10.0.0.1 7946", "10.0.0.1: 7946", "10.0.0. 1"] {
            assert_eq!(advises_commas(single), [false; 4], "{single}");
        }
    }

    #[test]
    fn an_ipv6_address_with_a_port_needs_brackets() {
        for (text, hint) in [
            ("::1:8080", "write [::1]:8080, or [::1:8080] if all of it is the address"),
            ("::1:80", "write [::1]:80, or [::1:80] if"),
            ("2001:db8::7:7946", "write [2001:db8::7]:7946, or [2001:db8::7:7946] if"),
            ("2001:db8::7:443", "write [2001:db8::7]:443, or"),
            ("::1:30500", "write [::1]:30500"),
            (":::8080", "write [::]:8080"),
            ("1:2:3:4:5:6:7:8:80", "write [1:2:3:4:5:6:7:8]:80"),
        ] {
            let refusal = read_addr(text, 7).unwrap_err().to_string();
            assert!(refusal.starts_with(hint), "{text}: {refusal}");
            assert_eq!(read_http_addr(text).unwrap_err().to_string(), refusal);
            assert_eq!(
                read_http_bind(&format!("http://{text}/")).unwrap_err().to_string(),
                refusal
            );
        }
        for address in [
            "::",
            "::1",
            "::8080",
            "fe80::1",
            "fe80::1234",
            "2001:db8::7",
            "2001:db8::7:42",
            "2001:db8::7:79a6",
            "2001:db8::7:0443",
            "2001:db8:1:2:3:4:5:7946",
            "::ffff:192.0.2.1",
        ] {
            let ip = address.parse().unwrap();
            assert_eq!(read_addr(address, 7), Ok(SocketAddr::new(ip, 7)), "{address}");
            assert_eq!(read_http_addr(address).unwrap().socket_addr().unwrap().ip(), ip);
        }
        assert!(read_addr("[2001:db8::7:7946]", 7).is_ok());
        assert_eq!(read_ip("2001:db8::7:7946"), "2001:db8::7:7946".parse().ok());
    }

    #[test]
    fn names_may_have_numbers_but_do_not_end_in_one() {
        for host in ["1", "127.1", "10.0.0.1", "0x7f.1", "127.0x1", "2130706433.", "a.0X"] {
            assert!(ends_in_number(host), "{host}");
        }
        assert!(is_partial_ip("192.168.1") && !is_partial_ip("192.168.0.1"));
        for host in ["", ".", "db1", "1.db", "4f66ad9b", "10.0.0.1.nip.io", "a.0xg"] {
            assert!(!ends_in_number(host), "{host}");
        }
    }

    #[test]
    fn an_http_address_is_read_as_the_node_prints_it() {
        for (text, expected) in [
            ("http://127.0.0.1:30501/", "127.0.0.1:30501"),
            ("http://127.0.0.1:30501", "127.0.0.1:30501"),
            ("127.0.0.1", "127.0.0.1:30500"),
            ("[127.0.0.1]:1", "127.0.0.1:1"),
            ("::1", "[::1]:30500"),
            ("node.example.org", "node.example.org:30500"),
        ] {
            assert_eq!(read_http_addr(text).unwrap().to_string(), expected, "{text}");
        }
        for bad in ["", "http://", "127.1:30500", "host:0", "host/path", "https://host:1"] {
            assert!(read_http_addr(bad).is_err(), "{bad}");
        }
    }
}
