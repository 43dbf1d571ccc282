//! Information about the server: `INFO`, `CONFIG GET`, `TIME`.

use std::fmt::Write as _;
use std::time::Duration;

use bytes::Bytes;

use crate::clients::ClientMetric;
use crate::commands::wrong_number;
use crate::data::Memory;
use crate::glob;
use crate::introduction::VERSION;
use crate::reply::{Fault, Reply};
use crate::topics::EventFilter;
use crate::words::{option, shown};

/// State that every server reports in `INFO` and `CONFIG GET`.
#[derive(Debug)]
pub struct ServerReport {
    /// Number of the Redis port.
    pub port: u16,
    /// Time since the port was opened.
    pub uptime: Duration,
    /// [Metrics of the clients](crate::clients::Clients::metrics).
    pub clients: Vec<ClientMetric>,
    /// Size of the data, in bytes.
    pub used_memory: usize,
    /// Memory limit and eviction policy.
    pub memory: Memory,
    /// Set while the server fetches its data.
    pub is_loading: bool,
    /// Set if the data is saved to a disk.
    pub is_on_disk: bool,
    /// Number of databases.
    pub databases: u8,
    /// Keyspace notifications that are published.
    pub events: EventFilter,
    /// Idle time before TCP keepalive probes are sent.
    pub keepalive: Duration,
}

impl ServerReport {
    /// Replies to `INFO`. `own` has further lines, each with its section, which may be a new one.
    #[must_use]
    pub fn info(&self, words: &[Bytes], own: Vec<(&'static str, String)>) -> Reply {
        let (used, Memory { max, policy }) = (self.used_memory, self.memory);
        let [loading, on_disk] = [self.is_loading, self.is_on_disk].map(u8::from);
        let mut sections = vec![
            server(self.port, self.uptime.as_secs()),
            ("Clients", String::new()),
            ("Memory", format!("used_memory:{used}\nmaxmemory:{max}\nmaxmemory_policy:{policy}\n")),
            ("Persistence", format!("loading:{loading}\naof_enabled:{on_disk}\n")),
        ];
        let clients = self.clients.iter();
        let clients = clients.map(|it| (it.info.0, format!("{}:{}\n", it.info.1, it.value)));
        for (section, lines) in clients.chain(own) {
            match sections.iter_mut().find(|(name, _)| *name == section) {
                Some((_, text)) => text.push_str(&lines),
                None => sections.push((section, lines)),
            }
        }
        info(words, &sections)
    }

    /// Replies to `CONFIG GET`.
    #[must_use]
    pub fn config(&self, words: &[Bytes]) -> Reply {
        let all = vec![
            ("appendonly", if self.is_on_disk { "yes" } else { "no" }.to_owned()),
            ("databases", self.databases.to_string()),
            ("maxmemory", self.memory.max.to_string()),
            ("maxmemory-policy", self.memory.policy.to_string()),
            (EVENTS, self.events.as_str().to_owned()),
            ("save", String::new()),
            ("tcp-keepalive", self.keepalive.as_secs().to_string()),
        ];
        config(words, all)
    }
}

/// Section `Server` of `INFO`, for a server with a port and an uptime in seconds.
#[must_use]
pub fn server(port: u16, uptime: u64) -> (&'static str, String) {
    server_in_mode("standalone", port, uptime)
}

/// Like [`server`], for a server in another `redis_mode`.
#[must_use]
pub fn server_in_mode(mode: &str, port: u16, uptime: u64) -> (&'static str, String) {
    let lines = format!(
        "redis_version:{VERSION}\nredis_mode:{mode}\nrumormill_version:{}\nprocess_id:{}\ntcp_port:{port}\nuptime_in_seconds:{uptime}\n",
        env!("CARGO_PKG_VERSION"),
        std::process::id(),
    );
    ("Server", lines)
}

/// Replies to `INFO` with the requested sections.
#[must_use]
pub fn info(words: &[Bytes], sections: &[(&str, String)]) -> Reply {
    let requested: Vec<String> = words[1..].iter().map(option).collect();
    let is_requested = |name: &str| {
        let has =
            |word: &str| requested.iter().any(|requested| requested.eq_ignore_ascii_case(word));
        requested.is_empty() || has(name) || has("all") || has("everything") || has("default")
    };
    let mut text = String::new();
    for (name, lines) in sections.iter().filter(|(name, _)| is_requested(name)) {
        let gap = if text.is_empty() { "" } else { "\r\n" };
        // Writing to a string cannot fail.
        let _ = write!(text, "{gap}# {name}\r\n{}", lines.replace('\n', "\r\n"));
    }
    Reply::Page(text)
}

/// Replies to `CONFIG GET` with the settings that match.
#[must_use]
pub fn config(words: &[Bytes], all: Vec<(&'static str, String)>) -> Reply {
    let is_requested = |name: &str| {
        let mut patterns = words[2..].iter().map(|pattern| pattern.to_ascii_lowercase());
        patterns.any(|pattern| glob::matches(&pattern, name.as_bytes()))
    };
    let found = all.into_iter().filter(|(name, _)| is_requested(name));
    Reply::map(found.map(|(name, value)| (name, Reply::text(value))).collect())
}

/// Setting that selects the published keyspace notifications.
pub const EVENTS: &str = "notify-keyspace-events";

/// Executes `CONFIG SET`. Clients may change only [`EVENTS`]: flags of the program determine all other settings.
/// Returns the new value.
///
/// # Errors
///
/// Another setting is named, or the value is invalid.
pub fn set_config(words: &[Bytes], program: &str) -> Result<EventFilter, Fault> {
    let (pairs, rest) = words[2..].as_chunks::<2>();
    if !rest.is_empty() {
        return Err(wrong_number("config|set"));
    }
    let mut filter = EventFilter::default();
    for [name, value] in pairs {
        if !name.eq_ignore_ascii_case(EVENTS.as_bytes()) {
            let name = shown(name);
            let reason = format!("flags of {program} say this");
            let failed = format!("CONFIG SET failed (possibly related to argument '{name}')");
            return Err(format!("{failed} - {reason}").into());
        }
        filter = EventFilter::read(value)?;
    }
    Ok(filter)
}

/// Replies to `TIME`, for a time in milliseconds since 1970.
#[must_use]
pub fn time(ms: u64) -> Reply {
    let parts = [(ms / 1_000).to_string(), (ms % 1_000 * 1_000).to_string()];
    Reply::List(parts.map(Reply::text).into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clients::Clients;
    use crate::words::words;

    #[test]
    fn metrics_of_clients_and_own_lines_join_their_sections() {
        let report = ServerReport {
            port: 6379,
            uptime: Duration::ZERO,
            clients: Clients::default().metrics(7),
            used_memory: 0,
            memory: Memory::default(),
            is_loading: false,
            is_on_disk: true,
            databases: 1,
            events: EventFilter::default(),
            keepalive: Duration::ZERO,
        };
        let own = vec![("Gossip", "health:0\n".to_owned()), ("Stats", "own:1\n".to_owned())];
        let expected = "# Stats\r\ntotal_connections_received:0\r\ntotal_commands_processed:7\r\nown:1\r\n\r\n\
                        # Gossip\r\nhealth:0\r\n";
        assert_eq!(report.info(&words("info gossip stats"), own), Reply::Page(expected.to_owned()));
    }
}
