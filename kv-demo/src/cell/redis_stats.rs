//! Statistics about the clients of Redis at a cell, for a terminal.

use std::fmt::Write as _;

use kv_terminal::terminal::escape;
use rumormill_lock::ClientError;
use rumormill_lock::blocking::Client;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// Maximum length of a displayed command, in characters.
const COMMAND_MAX: usize = 60;

/// Parses a JSON response.
pub(crate) fn parse<T: DeserializeOwned>(text: &str) -> Result<T, ClientError> {
    serde_json::from_str(text).map_err(|_| ClientError::NoCell)
}

/// Statistics as returned by a server.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct RedisStatistics {
    node: String,
    pub(crate) keys: usize,
    bytes: u64,
    max_bytes: u64,
    policy: String,
    others_allow: Vec<String>,
    clients: usize,
    commands: u64,
    commands_per_second: u64,
    slowest: Vec<SlowCommand>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct SlowCommand {
    command: String,
    took_us: u64,
}

impl RedisStatistics {
    /// Queries a server. Returns empty statistics if the server's version does not support Redis, or if a node does not
    /// forward the request.
    pub(crate) fn fetch(client: &Client, is_stale: bool) -> Result<Self, ClientError> {
        match client.get_path(if is_stale { "redis?stale" } else { "redis" }) {
            Ok(text) => parse(&text),
            // The caller has listed the servers, and that permission covers the statistics. So only a node refuses here.
            Err(ClientError::Refused { status: 403 | 404, .. }) => Ok(Self::default()),
            Err(error) => Err(error),
        }
    }

    /// Returns the size of the data as JSON, or null if no server has reported it.
    pub(crate) fn summary(&self) -> Value {
        if self.node.is_empty() {
            return Value::Null;
        }
        json!({"keys": self.keys, "bytes": self.bytes, "max_bytes": self.max_bytes, "policy": self.policy})
    }

    /// Formats the statistics. Empty if no client has used Redis.
    pub(crate) fn lines(&self) -> String {
        let Self { keys, clients, commands_per_second, policy, .. } = self;
        let mut text = String::new();
        if *keys > 0 || self.commands > 0 {
            let (bytes, max) = (size(self.bytes), size(self.max_bytes));
            let node = escape(&self.node);
            // Writing to a string cannot fail.
            let _ = writeln!(
                text,
                "\nRedis: {keys} keys take {bytes} of {max} ({policy}). Clients of {node}: {clients}; commands a second: {commands_per_second}"
            );
        }
        for SlowCommand { command, took_us } in &self.slowest {
            let shown: String = escape(command).chars().take(COMMAND_MAX).collect();
            let _ = writeln!(text, "{:>7} ms  {shown}", took_us / 1_000);
        }
        if !self.others_allow.is_empty() {
            let others: Vec<_> = self.others_allow.iter().map(|name| escape(name)).collect();
            let _ = writeln!(
                text,
                "the leader's settings apply: start {} with the same --maxmemory and --maxmemory-policy",
                others.join(", ")
            );
        }
        text
    }
}

/// Formats a size in bytes for people.
fn size(bytes: u64) -> String {
    match bytes {
        0..0x10_0000 => format!("{} KiB", bytes.div_ceil(1 << 10)),
        0x10_0000..0x2_8000_0000 => format!("{} MiB", bytes >> 20),
        _ => format!("{} GiB", bytes >> 30),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_in_commands_are_escaped() {
        let json = r#"{"Node":"a","Keys":7,"Bytes":5000,"MaxBytes":1073741824,"Policy":"noeviction","Commands":9,
            "Clients":3,"CommandsPerSecond":120,"OthersAllow":["b\u001b[2J"],
            "Slowest":[{"Command":"sort \u001b[31mkey","TookUs":12345,"At":7}],"Later":[]}"#;
        let text = serde_json::from_str::<RedisStatistics>(json).unwrap().lines();
        assert!(!text.contains('\u{1b}') && text.contains("12 ms  sort"), "{text}");
        assert!(
            text.contains("7 keys take 5 KiB of 1024 MiB (noeviction). Clients of a: 3;"),
            "{text}"
        );
        assert!(text.contains("start b\\u{1b}[2J with the same --maxmemory"), "{text}");
        assert_eq!(RedisStatistics::default().lines(), "");
    }
}
