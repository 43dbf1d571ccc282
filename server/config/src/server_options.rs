//! Flags that nodes and servers of cells both take, and that reach each of them unchanged.

use std::time::Duration;

use clap::{Args, ValueEnum, value_parser};
use rumormill::Config;

use crate::exposure::{Insecure, InsecureParser};
use crate::{millis, switch};

/// Settings of any server. A field is a flag, a variable and a key of the file at once; nodes and cells find it in their
/// `NodeSetup` or `CellSetup`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
#[non_exhaustive]
pub struct ServerOptions {
    /// Minimum severity of the messages that are logged. The level debug adds the causes of suspicions, elections and
    /// repairs. The level trace adds every datagram [default: the filter in RUST_LOG, else info]
    #[arg(long, value_name = "LEVEL")]
    pub log: Option<LogLevel>,
    /// Format of the log and of the audit log: text, or json with one object per line [default: text]
    #[arg(long, value_name = "FORMAT")]
    pub log_format: Option<LogFormat>,
    /// Whether to forward the datagrams of other memberlist programs to all members. If this is on, a datagram that was
    /// meant for this member alone also reaches all members, unless Serf sent it. If this is off, other members may
    /// miss a broadcast, because the sender counts on this member to pass it on. Use the same value on all members
    /// [default: only the broadcasts of Serf and Alertmanager are forwarded]
    #[arg(long, value_name = "on|off", hide_possible_values = true, value_parser = switch())]
    pub forward_foreign: Option<bool>,
    /// Send broadcasts to a distant site through the sites that lie on its path. A broadcast then crosses each link
    /// about once, as long as the traffic is light. This helps on chains, rings and meshes of distant sites, and gains
    /// nothing on a LAN or in a cloud. A slow site can delay the sites behind it. Set this flag on all members, because a
    /// member without it passes nothing on along the paths
    #[arg(long)]
    pub follow_paths: bool,
    /// Protections to waive, separated by commas. Without this flag, a port beyond loopback needs its
    /// secret, a port without a secret admits only this user and root, and a member with a token, a password or an access
    /// file needs the secrets of all its ports. No word opens
    /// the Redis port, a server's HTTP port or the port for other datacentres to other hosts
    #[arg(long, value_name = "WORD,...", value_delimiter = ',', value_parser = InsecureParser)]
    pub insecure: Vec<Insecure>,
    /// Require the HTTP token from clients on this machine even with `--insecure loopback`. Without that word, every client
    /// needs the token anyway
    #[arg(long)]
    pub require_token: bool,
    /// Time to wait for the answer to a probe before other members are asked to probe. It must be shorter than the
    /// probe interval. This is memberlist's `ProbeTimeout` [default: as in the profile]
    #[arg(long, value_name = "TIME", value_parser = millis)]
    pub probe_timeout: Option<u32>,
    /// Number of members that are asked to probe a member that has not answered. This is memberlist's `IndirectChecks`
    /// [default: as in the profile]
    #[arg(long, value_name = "N", value_parser = value_parser!(u8).range(0..=16))]
    pub indirect_checks: Option<u8>,
    /// Number of probe intervals for which a suspect member may refute its death. The time grows with log10 of the
    /// cluster's size. This is memberlist's `SuspicionMult` [default: as in the profile]
    #[arg(long, value_name = "FACTOR", value_parser = value_parser!(u32).range(1..=64))]
    pub suspicion_mult: Option<u32>,
    /// Factor by which a suspicion lasts longer while no other member confirms it. This is memberlist's
    /// `SuspicionMaxTimeoutMult` [default: as in the profile]
    #[arg(long, value_name = "FACTOR", value_parser = value_parser!(u32).range(1..=64))]
    pub suspicion_max_mult: Option<u32>,
    /// Each member sends a change of the membership FACTOR times log10 of the cluster's size. This is memberlist's
    /// `RetransmitMult` [default: as in the profile]
    #[arg(long, value_name = "FACTOR", value_parser = value_parser!(u32).range(1..=64))]
    pub membership_retransmit_mult: Option<u32>,
}

impl ServerOptions {
    /// Replaces the settings of failure detection that the user has given. The result is not yet validated.
    #[must_use]
    pub fn tune(&self, config: Config) -> Config {
        let probe_timeout = self.probe_timeout.map(|ms| Duration::from_millis(ms.into()));
        Config {
            probe_timeout: probe_timeout.unwrap_or(config.probe_timeout),
            indirect_checks: self.indirect_checks.map_or(config.indirect_checks, usize::from),
            suspicion_mult: self.suspicion_mult.unwrap_or(config.suspicion_mult),
            suspicion_max_mult: self.suspicion_max_mult.unwrap_or(config.suspicion_max_mult),
            retransmit_mult: self.membership_retransmit_mult.unwrap_or(config.retransmit_mult),
            ..config
        }
    }
}

/// Severity from which messages are logged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
#[expect(missing_docs, reason = "`--help` would list a comment for each")]
pub enum LogLevel {
    Off,
    Error,
    Warn,
    Info,
    Debug,
    Trace,
}

/// Format of the lines of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
#[expect(missing_docs, reason = "`--help` would list a comment for each")]
#[non_exhaustive]
pub enum LogFormat {
    Text,
    Json,
}
