//! Flags that nodes and servers of cells both take, and that reach each of them unchanged.

use clap::{Args, ValueEnum};

/// Settings of any server. A field is a flag, a variable and a key of the file at once; nodes and cells find it in their
/// `ExtraSettings`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
#[non_exhaustive]
pub struct ServerOptions {
    /// Least severe messages that are logged: debug adds the causes of suspicions, elections and repairs, trace each
    /// datagram [default: the filter in RUST_LOG, else info]
    #[arg(long, value_name = "LEVEL")]
    pub log: Option<LogLevel>,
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
