//! Parsers for values on the command line: addresses, sizes, lists.

use std::net::SocketAddr;

use kv_config::tag::Tag;
use kv_config::{DNS_PORT, NODE_DNS_PORT, RESP_PORT, Seed, SeedAddr};

pub(crate) use kv_config::flag_values::{Listed, algorithm, unlisted};
pub(crate) use kv_config::{millis, pause, retention};

/// Advice for a tag that was split at a comma by mistake.
pub(crate) const COMMA_IN_TAG: &str =
    r"commas separate tags, so write a comma within a tag as '\,'";

/// Parses members to join.
pub(crate) fn seeds(text: &str) -> Result<Listed<Seed>, String> {
    let seeds = kv_config::split_seeds(text).map(str::parse::<Seed>);
    seeds.collect::<Result<_, _>>().map(Listed).map_err(|error| error.to_string())
}

/// Parses the tags of a member.
pub(crate) fn tags(text: &str) -> Result<Listed<Tag>, String> {
    let items = split_tags(text);
    let tags = items.iter().map(|item| item.trim()).filter(|item| !item.is_empty());
    tags.map(str::parse::<Tag>).collect::<Result<_, _>>().map(Listed).map_err(|error| {
        if items.len() > 1 { format!("{error}; {COMMA_IN_TAG}") } else { error.to_string() }
    })
}

/// Splits tags at their commas. `\,` stands for a comma within a tag, and any other backslash for itself.
pub(crate) fn split_tags(text: &str) -> Vec<String> {
    let mut tags: Vec<String> = Vec::new();
    for piece in text.split(',') {
        match tags.last_mut().filter(|tag| tag.ends_with('\\')) {
            Some(tag) => {
                tag.pop();
                tag.extend([",", piece]);
            }
            None => tags.push(piece.to_owned()),
        }
    }
    tags
}

/// Parses a whole number of seconds, with or without the unit.
pub(crate) fn seconds(text: &str) -> Result<u32, String> {
    let seconds = text.strip_suffix('s').unwrap_or(text).parse();
    seconds.map_err(|_| "write whole seconds, such as 10 or 10s".to_owned())
}

/// Minimum size of a memory limit, in bytes.
const SIZE_MIN: usize = 1 << 20;

/// Parses a size as in Redis' configuration: in bytes, or with the unit k, m, g, kb, mb or gb.
pub(crate) fn size(text: &str) -> Result<usize, String> {
    let text = text.trim().to_ascii_lowercase();
    let digits = text.trim_end_matches(|char: char| char.is_ascii_alphabetic());
    let unit = match &text[digits.len()..] {
        "" | "b" => Some(1),
        "k" => Some(1_000),
        "kb" => Some(1 << 10),
        "m" => Some(1_000_000),
        "mb" => Some(1 << 20),
        "g" => Some(1_000_000_000),
        "gb" => Some(1 << 30),
        _ => None,
    };
    let size = unit.zip(digits.parse::<usize>().ok());
    let size = size.and_then(|(unit, number)| number.checked_mul(unit));
    size.filter(|&size| size >= SIZE_MIN)
        .ok_or_else(|| "give a size of at least 1mb, such as 512mb or 2gb".to_owned())
}

/// Parses addresses of neighbours. Without a port, the port is 0, which stands for the node's own.
pub(crate) fn neighbors(text: &str) -> Result<Listed<SocketAddr>, String> {
    let read = |item: &str| kv_config::read_addr(item, 0).map_err(|fix| format!("`{item}`: {fix}"));
    Listed::read(text, read)
}

/// Parses the address of a DNS server.
pub(crate) fn dns_addr(text: &str) -> Result<SocketAddr, String> {
    kv_config::read_addr(text, DNS_PORT).map_err(|fix| fix.to_string())
}

/// Parses the address of a node's own DNS server.
pub(crate) fn dns_bind(text: &str) -> Result<SocketAddr, String> {
    kv_config::read_addr(text, NODE_DNS_PORT).map_err(|fix| fix.to_string())
}

/// Parses the address of a Redis port.
pub(crate) fn resp_addr(text: &str) -> Result<SocketAddr, String> {
    kv_config::read_addr(text, RESP_PORT).map_err(|fix| fix.to_string())
}

/// Parses the address of a node's own HTTP API.
pub(crate) fn http_bind(text: &str) -> Result<SocketAddr, String> {
    kv_config::read_http_bind(text).map_err(|fix| fix.to_string())
}

/// The scheme in front of an HTTP address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scheme {
    Http,
    Https,
}

impl Scheme {
    /// Splits an address into its scheme, if it has one, and its host and port.
    pub(crate) fn split(text: &str) -> (Option<Self>, &str) {
        let (scheme, rest) = match text.trim().split_once("://") {
            Some((name, rest)) if name.eq_ignore_ascii_case("http") => (Self::Http, rest),
            Some((name, rest)) if name.eq_ignore_ascii_case("https") => (Self::Https, rest),
            _ => return (None, text),
        };
        (Some(scheme), rest.trim_end_matches('/'))
    }
}

/// Parses the HTTP address of another node. The result lacks the scheme, which `ClientSettings` reads for all addresses
/// of a command together.
pub(crate) fn http_addr(text: &str) -> Result<SeedAddr, String> {
    kv_config::read_http_addr(Scheme::split(text).1).map_err(|fix| fix.to_string())
}

/// Parses the HTTP address for a command that changes one particular member. A list is rejected, because the command
/// would change whichever member answers first.
pub(crate) fn one_http_addr(text: &str) -> Result<SeedAddr, String> {
    match text.split_once(',') {
        Some((first, _)) => Err(format!(
            "this command operates one member: name it alone, such as --http {}",
            first.trim()
        )),
        None => http_addr(text),
    }
}

/// Parses the HTTP addresses of one or more servers, each with its scheme.
pub(crate) fn http_urls(text: &str) -> Result<Listed<(Option<Scheme>, SeedAddr)>, String> {
    let read = |item: &str| http_addr(item).map(|addr| (Scheme::split(item).0, addr));
    let urls = Listed::read(text, read)?;
    // An unset variable in a script must not leave the choice of the cell to gossip.
    if urls.0.is_empty() {
        return Err("name at least one server, as HOST:PORT".to_owned());
    }
    Ok(urls)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_read_as_in_redis() {
        assert_eq!(
            ["1mb", "2GB", "3000k", "1048576"].map(size),
            [1 << 20, 2 << 30, 3_000_000, 1 << 20].map(Ok)
        );
        for odd in ["", "mb", "0", "100kb", "1.5gb", "2tb", "99999999999gb"] {
            assert!(size(odd).is_err(), "{odd}");
        }
    }

    #[test]
    fn seconds_may_have_a_unit() {
        assert_eq!(["0", "10", "10s"].map(seconds), [0, 10, 10].map(Ok));
        for odd in ["", "10x", "1.5s", "-1", "9999999999"] {
            assert!(seconds(odd).is_err(), "{odd}");
        }
    }

    #[test]
    fn lists_have_commas_and_any_blanks() {
        let listed =
            |text| seeds(text).map(|Listed(seeds)| seeds.iter().map(Seed::to_string).collect());
        assert_eq!(
            listed("a, b:1 ,c,"),
            Ok(vec!["a".to_owned(), "b:1".to_owned(), "c".to_owned()])
        );
        assert_eq!(listed(" "), Ok(vec![]));
        assert!(listed("a,:1").unwrap_err().contains("`:1` is not a seed"));
        assert!(neighbors("10.0.0.1:1,b").unwrap_err().starts_with("`b`: write ip:port"));
    }

    #[test]
    fn blanks_and_line_ends_separate_seeds_like_commas() {
        for list in ["a b:1\t[::1]:2", "a\r\nb:1\n\n[::1]:2\n", " a, b:1  [::1]:2"] {
            assert_eq!(seeds(list), seeds("a,b:1,[::1]:2"), "{list:?}");
        }
        assert_eq!(seeds("a/db1 b/db2"), seeds("a/db1,b/db2"));
        assert_eq!(seeds("db1\nb/db2"), seeds("db1,b/db2"));
        assert_eq!(seeds("my node/db1").unwrap().0[0].member.as_deref(), Some("my node"));
        for host_and_port in ["10.0.0.1 7946", "db1: 7946", "db1 :7946"] {
            assert!(seeds(host_and_port).is_err(), "{host_and_port}");
        }
    }

    #[test]
    fn an_escaped_comma_stays_in_its_tag() {
        assert_eq!(split_tags(r"a=1\,2\,3,b=c\d,e\"), ["a=1,2,3", r"b=c\d", r"e\"]);
        assert_eq!(tags(r"a=1\, 2, b=3").unwrap().0[0].value, "1, 2");
        assert!(tags("a=1,2").unwrap_err().contains(COMMA_IN_TAG));
    }
}
