//! Clients of a server, for `CLIENT LIST` and `CLIENT KILL`, and the metrics about them.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use bytes::Bytes;

use crate::introduction::Names;
use crate::reply::{Fault, Protocol, Reply};
use crate::topics::{ClientKey, TopicKind, Topics};
use crate::words::{SYNTAX, option, shown, whole};

/// Details of a client that other clients can list.
#[derive(Clone, Debug)]
pub struct ClientInfo {
    /// Number of the connection, counted from 1.
    pub id: u64,
    /// Address of the client.
    pub addr: SocketAddr,
    /// Address of the server's end of the connection.
    pub local: SocketAddr,
    /// Time of the connection, on the steady clock in milliseconds.
    pub since_ms: u64,
    /// Name and library of the client.
    pub names: Names,
}

/// State of a client's session after its last command.
#[derive(Clone, Copy, Debug, Default)]
pub struct Activity {
    /// Time of the command, on the steady clock in milliseconds.
    pub(crate) at_ms: u64,
    /// Name of the command. `None`: there was none yet, or an unknown one.
    pub(crate) command: Option<&'static str>,
    pub(crate) db: u8,
    pub(crate) protocol: Protocol,
    /// Number of commands since `MULTI`. `None`: outside a transaction.
    pub(crate) queued: Option<usize>,
    pub(crate) is_blocked: bool,
}

impl ClientInfo {
    /// A line of `CLIENT LIST`. `subscriptions` has the numbers of channels, patterns and shard channels.
    fn line(&self, activity: &Activity, now_ms: u64, subscriptions: [usize; 3]) -> String {
        let Self { id, addr, local, since_ms, names } = self;
        let Activity { at_ms, command, db, protocol, queued, is_blocked } = *activity;
        let [age, idle] = [*since_ms, at_ms].map(|ms| now_ms.saturating_sub(ms) / 1_000);
        let flags = [('P', subscriptions != [0; 3]), ('x', queued.is_some()), ('b', is_blocked)];
        let flags: String = flags.into_iter().filter(|flag| flag.1).map(|flag| flag.0).collect();
        let [channels, patterns, shards] = subscriptions;
        let text = String::from_utf8_lossy;
        format!(
            "id={id} addr={addr} laddr={local} name={} age={age} idle={idle} flags={} db={db} sub={channels} \
             psub={patterns} ssub={shards} multi={} cmd={} user=default resp={} lib-name={} lib-ver={}\n",
            text(&names.name),
            if flags.is_empty() { "N" } else { &flags },
            queued.map_or_else(|| "-1".to_owned(), |count| count.to_string()),
            command.unwrap_or("NULL"),
            if protocol == Protocol::Resp3 { 3 } else { 2 },
            text(&names.library),
            text(&names.library_version),
        )
    }
}

/// All clients of a server.
#[derive(Debug, Default)]
pub struct Clients {
    infos: BTreeMap<ClientKey, (ClientInfo, Activity)>,
    /// Clients that have yet to give the password, by their address and then by their id.
    unauthenticated: BTreeMap<IpAddr, BTreeMap<u64, ClientKey>>,
    /// Clients removed by `CLIENT KILL`. The server still has to close the connections.
    killed: Vec<ClientKey>,
    /// Number of clients since the start.
    connections: u64,
}

/// A number about the clients of a server, which both `INFO` and `/metrics` report.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct ClientMetric {
    /// Section and field in `INFO`.
    pub info: (&'static str, &'static str),
    /// Name for Prometheus, without the program's prefix. Names of counters end in `_total`.
    pub name: &'static str,
    /// Description for Prometheus.
    pub help: &'static str,
    /// Present value.
    pub value: u64,
}

impl Clients {
    /// Returns all metrics of the clients. The server counts the `commands`, so that it need not lock this list for each.
    #[must_use]
    pub fn metrics(&self, commands: u64) -> Vec<ClientMetric> {
        vec![
            ClientMetric {
                info: ("Clients", "connected_clients"),
                name: "redis_clients",
                help: "Redis clients connected to this server.",
                value: self.len() as u64,
            },
            ClientMetric {
                info: ("Stats", "total_connections_received"),
                name: "redis_connections_total",
                help: "Connections of Redis clients accepted by this server.",
                value: self.connections,
            },
            ClientMetric {
                info: ("Stats", "total_commands_processed"),
                name: "redis_commands_total",
                help: "Redis commands received by this server.",
                value: commands,
            },
        ]
    }

    /// Returns the [`id`](ClientInfo::id) for the next client.
    #[must_use]
    pub const fn next_id(&self) -> u64 {
        self.connections + 1
    }

    /// Adds a client.
    pub fn insert(&mut self, client: ClientKey, info: ClientInfo) {
        let activity = Activity { at_ms: info.since_ms, ..Activity::default() };
        self.infos.insert(client, (info, activity));
        self.connections += 1;
    }

    /// Records the [activity](crate::session::Session::activity) of a client. Once for all commands of a pipeline is
    /// enough.
    pub fn set_activity(&mut self, client: ClientKey, activity: Activity) {
        if let Some((_, last)) = self.infos.get_mut(&client) {
            *last = activity;
        }
    }

    /// Removes a client, if present.
    pub fn remove(&mut self, client: ClientKey) -> Option<ClientInfo> {
        self.set_authenticated(client, true);
        self.infos.remove(&client).map(|(info, _)| info)
    }

    /// A client, if present.
    #[must_use]
    pub fn get(&self, client: ClientKey) -> Option<&ClientInfo> {
        self.infos.get(&client).map(|(info, _)| info)
    }

    /// Like [`get`](Self::get), for a client that asks about itself.
    ///
    /// # Errors
    ///
    /// The client has been removed.
    pub fn get_mut(&mut self, client: ClientKey) -> Result<&mut ClientInfo, Fault> {
        self.infos
            .get_mut(&client)
            .map(|(info, _)| info)
            .ok_or_else(|| "this connection has been closed".into())
    }

    /// Number of clients.
    #[must_use]
    pub fn len(&self) -> usize {
        self.infos.len()
    }

    /// Returns whether there is no client.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.infos.is_empty()
    }

    /// Notes whether a client has given the password, or needs none.
    pub fn set_authenticated(&mut self, client: ClientKey, is_authenticated: bool) {
        let Some((ip, id)) = self.get(client).map(|info| (info.addr.ip(), info.id)) else { return };
        if !is_authenticated {
            self.unauthenticated.entry(ip).or_default().insert(id, client);
        } else if let Some(of_address) = self.unauthenticated.get_mut(&ip) {
            of_address.remove(&id);
            if of_address.is_empty() {
                self.unauthenticated.remove(&ip);
            }
        }
    }

    /// The connection that the server closes when there are too many clients: the oldest connection without a password,
    /// from the address that has the most such connections. A crowd at one address thus displaces only itself.
    #[must_use]
    pub fn first_unauthenticated(&self) -> Option<ClientKey> {
        let oldest_of_each = self.unauthenticated.values().filter_map(|of_address| {
            Some((Reverse(of_address.len()), of_address.first_key_value()?))
        });
        oldest_of_each.min().map(|(_, (_, &client))| client)
    }

    /// Number of clients that have not given the password.
    #[must_use]
    pub fn count_unauthenticated(&self) -> usize {
        self.unauthenticated.values().map(BTreeMap::len).sum()
    }

    /// Clients whose connections must be closed after `CLIENT KILL`.
    pub fn take_killed(&mut self) -> Vec<ClientKey> {
        core::mem::take(&mut self.killed)
    }

    /// `CLIENT LIST`.
    pub(crate) fn list(&self, filter: &ClientFilter, topics: &Topics, now_ms: u64) -> Reply {
        let all = self.infos.iter();
        let found = all.filter(|(client, (info, _))| filter.matches(info, topics.count(**client)));
        let lines = found.map(|(&client, (info, activity))| {
            let kinds = [TopicKind::Channel, TopicKind::Pattern, TopicKind::Shard];
            info.line(activity, now_ms, kinds.map(|kind| topics.of(client, kind).len()))
        });
        Reply::Page(lines.collect())
    }

    /// Executes `CLIENT KILL` for one of the clients. Returns the number of removed clients, and whether that client is
    /// among them: the server sends the reply before closing the connection.
    pub(crate) fn kill(
        &mut self,
        filter: &ClientFilter,
        topics: &Topics,
        asker: ClientKey,
    ) -> (usize, bool) {
        let found = self.infos.iter().filter(|(client, (info, _))| {
            !(filter.skips_asker && **client == asker)
                && filter.matches(info, topics.count(**client))
        });
        let found: Vec<ClientKey> = found.map(|(client, _)| *client).collect();
        for &client in found.iter().filter(|client| **client != asker) {
            self.remove(client);
            self.killed.push(client);
        }
        (found.len(), found.contains(&asker))
    }
}

/// Conditions of `CLIENT LIST` and `CLIENT KILL`. A client must meet all of them.
#[derive(Debug, Default)]
pub(crate) struct ClientFilter {
    ids: Option<Vec<i64>>,
    /// Condition on subscriptions: some, or none. `None` within: no client is of this type.
    is_subscribed: Option<Option<bool>>,
    addr: Option<String>,
    local: Option<String>,
    /// Whether `CLIENT KILL` skips the calling client (`SKIPME`).
    skips_asker: bool,
}

impl ClientFilter {
    /// Reads the options of `CLIENT LIST`.
    pub(crate) fn for_list(words: &[Bytes]) -> Result<Self, Fault> {
        let mut filter = Self::default();
        match words {
            [] => {}
            [by, kind] if option(by) == "TYPE" => filter.is_subscribed = Some(client_type(kind)?),
            [by, ids @ ..] if option(by) == "ID" && !ids.is_empty() => {
                let id = |word: &Bytes| whole(word).ok_or_else(|| Fault::from("Invalid client ID"));
                filter.ids = Some(ids.iter().map(id).collect::<Result<_, _>>()?);
            }
            _ => return Err(SYNTAX.into()),
        }
        Ok(filter)
    }

    /// Parses the options of `CLIENT KILL` in its form with filters.
    pub(crate) fn for_kill(words: &[Bytes]) -> Result<Self, Fault> {
        let mut filter = Self { skips_asker: true, ..Self::default() };
        for pair in words.chunks(2) {
            let [by, value] = pair else { return Err(SYNTAX.into()) };
            match option(by).as_str() {
                "ID" => {
                    let id = whole(value).filter(|id| *id > 0);
                    filter.ids = Some(vec![id.ok_or("client-id should be greater than 0")?]);
                }
                "TYPE" => filter.is_subscribed = Some(client_type(value)?),
                "ADDR" => filter.addr = Some(shown(value)),
                "LADDR" => filter.local = Some(shown(value)),
                "USER" if **value == *b"default" => {}
                "USER" => return Err(format!("No such user '{}'", shown(value)).into()),
                "SKIPME" => match option(value).as_str() {
                    "YES" => filter.skips_asker = true,
                    "NO" => filter.skips_asker = false,
                    _ => return Err(SYNTAX.into()),
                },
                _ => return Err(SYNTAX.into()),
            }
        }
        Ok(filter)
    }

    /// Matches the client with an address.
    pub(crate) fn by_addr(addr: &[u8]) -> Self {
        Self { addr: Some(shown(addr)), ..Self::default() }
    }

    fn matches(&self, info: &ClientInfo, subscriptions: usize) -> bool {
        let is_id = |ids: &Vec<i64>| ids.contains(&info.id.cast_signed());
        self.ids.as_ref().is_none_or(is_id)
            && self.is_subscribed.is_none_or(|expected| expected == Some(subscriptions > 0))
            && self.addr.as_ref().is_none_or(|addr| *addr == info.addr.to_string())
            && self.local.as_ref().is_none_or(|addr| *addr == info.local.to_string())
    }
}

/// Returns whether clients of a type have subscriptions; `None`: there are no such clients.
fn client_type(kind: &Bytes) -> Result<Option<bool>, Fault> {
    match option(kind).as_str() {
        "NORMAL" => Ok(Some(false)),
        "PUBSUB" => Ok(Some(true)),
        // Servers are no clients of each other.
        "MASTER" | "REPLICA" | "SLAVE" => Ok(None),
        _ => Err(format!("Unknown client type '{}'", shown(kind)).into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::topics::TopicKind;
    use crate::words::words;

    #[test]
    fn clients_are_found_by_all_conditions() {
        let addr = |port: u64| ([127, 0, 0, 1], u16::try_from(port).unwrap()).into();
        let all = || {
            let mut clients = Clients::default();
            for id in 1..=3 {
                let info = ClientInfo {
                    id,
                    addr: addr(1_000 + id),
                    local: addr(6379),
                    since_ms: 0,
                    names: Names::default(),
                };
                clients.insert(id, info);
            }
            clients
        };
        let mut topics = Topics::default();
        topics.subscribe(2, TopicKind::Channel, &Bytes::from_static(b"news")).unwrap();
        for (line, ids) in [
            ("", &["1", "2", "3"][..]),
            ("type pubsub", &["2"]),
            ("type replica", &[]),
            ("id 3 1 9", &["1", "3"]),
        ] {
            let filter = ClientFilter::for_list(&words(line)).unwrap();
            let Reply::Page(page) = all().list(&filter, &topics, 0) else { panic!("no page") };
            let found = page.lines().map(|line| line[3..].split(' ').next().unwrap());
            assert_eq!(found.collect::<Vec<_>>(), ids, "{line}");
        }
        let kill = |filter: &ClientFilter| {
            let mut clients = all();
            let (count, is_asker) = clients.kill(filter, &topics, 1);
            let killed = clients.take_killed();
            assert_eq!(
                (count, clients.len()),
                (killed.len() + usize::from(is_asker), 3 - killed.len())
            );
            (killed, is_asker)
        };
        for (line, killed, is_asker) in [
            ("type normal", &[3][..], false),
            ("type normal skipme no", &[3], true),
            ("id 2 addr 127.0.0.1:1002 laddr 127.0.0.1:6379 user default", &[2], false),
            ("id 2 addr 127.0.0.1:1003", &[], false),
        ] {
            let filter = ClientFilter::for_kill(&words(line)).unwrap();
            assert_eq!(kill(&filter), (killed.to_vec(), is_asker), "{line}");
        }
        assert_eq!(kill(&ClientFilter::by_addr(b"127.0.0.1:1001")), (vec![], true));
        for line in ["id", "id 0", "type other", "id x y z", "user me"] {
            assert!(ClientFilter::for_kill(&words(line)).is_err(), "{line}");
        }
    }
}
