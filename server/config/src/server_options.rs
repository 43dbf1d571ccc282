//! Flags that nodes and servers of cells both take, and that reach each of them unchanged.

use clap::{Args, ValueEnum};

use crate::switch;

/// Settings of any server. A field is a flag, a variable and a key of the file at once; nodes and cells find it in their
/// `ExtraSettings`.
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
    /// Whether to forward the broadcasts of other memberlist programs, such as Alertmanager or Serf. If this is off,
    /// other members may miss a broadcast, because the sender counts on this member to pass it on. If this is on, a
    /// datagram that was meant for this member alone also reaches all members, unless Serf sent it. Use the same
    /// value on all members [default: on]
    #[arg(long, value_name = "on|off", hide_possible_values = true, value_parser = switch())]
    pub forward_foreign: Option<bool>,
    /// Require the HTTP token from clients on this machine, too. Set this flag if a proxy or a service mesh connects
    /// over loopback on behalf of other hosts. A cell's server that has a token always requires the token
    #[arg(long)]
    pub require_token: bool,
}

impl ServerOptions {
    /// Returns whether the server forwards the broadcasts of other memberlist programs, which is the default.
    #[must_use]
    pub fn forwards_foreign(&self) -> bool {
        self.forward_foreign.unwrap_or(true)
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
