//! The two rules that keep strangers out of a member.
//!
//! 1. A port that listens beyond loopback needs a secret. DNS has no secret, so it needs the operator's consent.
//! 2. One secret closes every port. A token would be worthless if a stranger could join the cluster instead, or could
//!    ask the Redis port. So a member with a token, a password or an access file needs the secrets of all its ports,
//!    even on loopback.
//!
//! The operator can waive some of these requirements with `--insecure`.

use std::fmt;
use std::net::SocketAddr;

use clap::ValueEnum;
use clap::builder::{EnumValueParser, TypedValueParser};

/// A word of `--insecure`, which waives one requirement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Insecure {
    /// Run without a gossip key
    Gossip,
    /// Serve a node's HTTP API to other hosts without a token
    Http,
    /// Answer the DNS queries of other hosts
    Dns,
    /// Admit the clients of every user of this machine without a secret
    Loopback,
    /// Forward requests in clear to an address in a node's `--cell` that refuses the gossip key
    Cell,
}

impl fmt::Display for Insecure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_possible_value().map_or(Ok(()), |word| f.write_str(word.get_name()))
    }
}

/// Returns the words of a command's `--insecure`, or else those of `KV_DEMO_INSECURE`, for commands other than `node` and
/// `cell`. An unknown word in the variable waives nothing, so the command is then refused if it needs that word.
#[must_use]
pub fn waived(flag: &[Insecure]) -> Vec<Insecure> {
    let variable = kv_terminal::program::variable("KV_DEMO_INSECURE").filter(|_| flag.is_empty());
    let variable = variable.unwrap_or_default();
    let text = variable.to_string_lossy();
    let words = kv_terminal::text_file::unquoted(&text).split(',');
    let known = words.filter_map(|word| Insecure::from_str(word.trim(), true).ok());
    known.chain(flag.iter().copied()).collect()
}

/// Parser for the words of `--insecure`, which ignores the blanks that people write after commas.
#[derive(Clone, Copy, Debug)]
pub struct InsecureParser;

impl TypedValueParser for InsecureParser {
    type Value = Insecure;

    fn parse_ref(
        &self,
        command: &clap::Command,
        flag: Option<&clap::Arg>,
        value: &std::ffi::OsStr,
    ) -> Result<Insecure, clap::Error> {
        EnumValueParser::new().parse_ref(command, flag, value.to_string_lossy().trim().as_ref())
    }

    fn possible_values(
        &self,
    ) -> Option<Box<dyn Iterator<Item = clap::builder::PossibleValue> + '_>> {
        Some(Box::new(Insecure::value_variants().iter().filter_map(ValueEnum::to_possible_value)))
    }
}

/// A secret that a member can have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Credential {
    /// The gossip key, which also protects Raft and the traffic between datacentres.
    Key,
    /// The token of the HTTP API.
    Token,
    /// The password of the Redis port.
    Password,
    /// The access file, whose tokens protect both HTTP and Redis.
    AccessFile,
}

/// The kind of traffic that a port accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PortKind {
    /// Gossip, or Raft between the servers of a cell.
    Members,
    /// Requests that the servers of other datacentres forward.
    Datacenters,
    /// The HTTP API of a node.
    NodeHttp,
    /// The HTTP API of a cell's server.
    ServerHttp,
    /// Redis clients.
    Redis,
    /// DNS queries.
    Dns,
}

impl PortKind {
    /// Returns the secret that protects such a port, if there can be one.
    #[must_use]
    pub const fn credential(self) -> Option<Credential> {
        match self {
            Self::Members | Self::Datacenters => Some(Credential::Key),
            Self::NodeHttp | Self::ServerHttp => Some(Credential::Token),
            Self::Redis => Some(Credential::Password),
            Self::Dns => None,
        }
    }

    /// Returns the word that lets such a port listen beyond loopback without a secret. Some ports never may.
    const fn waiver(self) -> Option<Insecure> {
        match self {
            Self::Members => Some(Insecure::Gossip),
            Self::NodeHttp => Some(Insecure::Http),
            Self::Dns => Some(Insecure::Dns),
            Self::Datacenters | Self::ServerHttp | Self::Redis => None,
        }
    }
}

/// A port that a member is going to bind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Port {
    /// The flag that sets the address, such as `--http`.
    pub flag: &'static str,
    /// The traffic that the port accepts.
    pub kind: PortKind,
    /// The address to bind. The advertised address does not matter, because it keeps nobody out.
    pub addr: SocketAddr,
}

/// A port through which a stranger could get in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenPort {
    /// The port that lacks its secret.
    pub port: Port,
    /// The secret of another port that this port would bypass, by rule 2. `None` if the port breaks rule 1.
    pub bypasses: Option<Credential>,
}

impl OpenPort {
    /// Returns the word of `--insecure` with which the operator can accept this port, if there is one.
    #[must_use]
    pub const fn waiver(&self) -> Option<Insecure> {
        match (self.bypasses, self.port.kind.credential()) {
            (None, _) => self.port.kind.waiver(),
            (Some(_), Some(Credential::Key)) => Some(Insecure::Gossip),
            (Some(_), _) => Some(Insecure::Loopback),
        }
    }
}

/// The settings of a member that decide who can get in.
#[derive(Clone, Debug, Default)]
pub struct Exposure {
    /// All ports of the member.
    pub ports: Vec<Port>,
    /// The secrets that the member has.
    pub credentials: Vec<Credential>,
    /// The requirements that the operator has waived.
    pub waived: Vec<Insecure>,
}

impl Exposure {
    /// Returns the ports that break a rule, with one port for each missing secret. The member may start if there is none.
    ///
    /// The list is complete: a member that gets these secrets breaks no further rule.
    #[must_use]
    pub fn open_ports(&self) -> Vec<OpenPort> {
        let is_beyond_loopback = |port: &&Port| !port.addr.ip().to_canonical().is_loopback();
        let unprotected = || self.ports.iter().filter(|port| !self.is_protected(port.kind));
        let is_refused =
            |open: &OpenPort| open.waiver().is_none_or(|it| !self.waived.contains(&it));
        let reachable = unprotected().filter(is_beyond_loopback);
        let mut open: Vec<_> =
            reachable.map(|&port| OpenPort { port, bypasses: None }).filter(is_refused).collect();
        // A secret that rule 1 demands counts like one that the member has, so that the operator learns everything at once.
        let is_expected = |secret: &Credential| {
            self.credentials.contains(secret)
                || open.iter().any(|open| open.port.kind.credential() == Some(*secret))
        };
        let secrets = [Credential::AccessFile, Credential::Token, Credential::Password];
        if let Some(secret) = secrets.into_iter().find(is_expected) {
            let others = unprotected().filter(|port| port.kind.credential().is_some());
            let others = others.map(|&port| OpenPort { port, bypasses: Some(secret) });
            open.extend(others.filter(is_refused));
        }
        // Among the ports that lack the same secret, we name one without a waiver, so as not to suggest a useless word.
        let first_lacking = |secret: Option<Credential>| {
            let lacking = open.iter().filter(|open| open.port.kind.credential() == secret);
            lacking.min_by_key(|open| open.waiver().is_some()).copied()
        };
        let lacked =
            [Some(Credential::Key), Some(Credential::Token), Some(Credential::Password), None];
        lacked.into_iter().filter_map(first_lacking).collect()
    }

    fn is_protected(&self, kind: PortKind) -> bool {
        let has = |credential| self.credentials.contains(&credential);
        kind.credential()
            .is_some_and(|it| has(it) || it != Credential::Key && has(Credential::AccessFile))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::sample::{select, subsequence};

    use super::Credential::{AccessFile, Key, Password, Token};
    use super::PortKind::{Datacenters, Dns, Members, NodeHttp, Redis, ServerHttp};
    use super::*;

    const ALL: [Insecure; 5] =
        [Insecure::Gossip, Insecure::Http, Insecure::Dns, Insecure::Loopback, Insecure::Cell];
    const KINDS: [PortKind; 6] = [Members, Datacenters, NodeHttp, ServerHttp, Redis, Dns];

    fn port(kind: PortKind, addr: &str) -> Port {
        Port { flag: "", kind, addr: addr.parse().unwrap() }
    }

    fn open(ports: &[Port], credentials: &[Credential], waived: &[Insecure]) -> Vec<PortKind> {
        let (ports, credentials, waived) = (ports.into(), credentials.into(), waived.into());
        Exposure { ports, credentials, waived }.open_ports().iter().map(|it| it.port.kind).collect()
    }

    #[test]
    fn every_port_is_refused_beyond_loopback_and_only_three_can_be_waived() {
        for kind in KINDS {
            for addr in ["127.0.0.1:1", "127.8.0.1:1", "[::1]:1", "[::ffff:127.0.0.1]:1"] {
                assert_eq!(open(&[port(kind, addr)], &[], &[]), []);
            }
            for addr in ["0.0.0.0:1", "[::]:1", "192.0.2.1:1", "[::ffff:0.0.0.0]:1"] {
                let ports = [port(kind, addr)];
                assert_eq!(open(&ports, &[], &[Insecure::Loopback]), [kind]);
                let can_be_waived = [Members, NodeHttp, Dns].contains(&kind);
                assert_eq!(open(&ports, &[], &ALL).is_empty(), can_be_waived, "{kind:?}");
                assert_eq!(open(&ports, &[Key, AccessFile], &[]).is_empty(), kind != Dns);
            }
        }
    }

    #[test]
    fn one_secret_closes_every_port_on_loopback() {
        let ports = [Members, NodeHttp, Redis, Dns].map(|kind| port(kind, "127.0.0.1:1"));
        assert_eq!(open(&ports, &[Key], &[]), []);
        assert_eq!(open(&ports, &[Token], &[]), [Members, Redis]);
        assert_eq!(open(&ports, &[Password], &[]), [Members, NodeHttp]);
        assert_eq!(open(&ports, &[AccessFile], &[]), [Members]);
        assert_eq!(open(&ports, &[Token], &[Insecure::Loopback]), [Members]);
        assert_eq!(open(&ports, &[Password], &[Insecure::Gossip, Insecure::Http]), [NodeHttp]);
    }

    proptest! {
        #[test]
        fn the_named_secrets_are_all_that_a_member_lacks(
            ports in prop::collection::vec((select(&KINDS[..5]), select(&["[::1]:1", "[::]:1"][..])), 0..6),
            credentials in subsequence(&[Key, Token, Password, AccessFile][..], 0..=4),
            waived in subsequence(&ALL[..], 0..=4),
        ) {
            let ports: Vec<_> = ports.into_iter().map(|(kind, addr)| port(kind, addr)).collect();
            let named = open(&ports, &credentials, &waived).into_iter().filter_map(PortKind::credential);
            let all: Vec<_> = credentials.iter().copied().chain(named).collect();
            prop_assert_eq!(open(&ports, &all, &waived), []);
        }
    }
}
