//! Commands that describe the cell: `INFO`, `ROLE`, `CONFIG GET`, `SENTINEL`. Client libraries send them when they
//! connect.

use std::fmt::Write as _;

use bytes::Bytes;
use kv_common::socket::KEEPALIVE_AFTER;
use rumormill_redis::data::{Context, DATABASES, Dataset, Memory, run};
use rumormill_redis::pages::{self, ServerReport};
use rumormill_redis::reply::{Fault, Reply};

use super::errors::read_error;
use super::{Outcome, SharedState};
use crate::cell::Cell;
use crate::cell::request::Freshness;
use crate::command::ahead_ms;
use crate::consensus::ServerId;
use crate::serve::{memory_limits, redis_addresses, wall_ms};

/// Master name reported to Sentinel clients. Any other name that a client asks for is accepted, too.
pub(super) const DEFAULT_MASTER_NAME: &str = "mymaster";

/// The cell as this server sees it.
#[derive(Debug)]
pub(super) struct CellView<'a> {
    pub(super) shared: &'a SharedState,
    /// The port number, if the client connected to the Sentinel port rather than the Redis port.
    sentinel_port: Option<u16>,
    leader: Option<ServerId>,
    pub(super) voters: usize,
    applied: u64,
    data: Option<(Dataset, u64)>,
    /// The leader's memory limit and eviction policy.
    memory: Memory,
    endpoints: Vec<RedisEndpoint>,
    blocked_clients: usize,
}

/// Identity and Redis address of a server.
#[derive(Clone, Debug)]
struct RedisEndpoint {
    id: ServerId,
    name: String,
    ip: String,
    port: u16,
}

impl<'a> CellView<'a> {
    pub(super) async fn read(shared: &'a SharedState) -> Result<Self, Fault> {
        let read = |cell: &Cell| {
            let voters = cell.servers().iter().filter(|(_, _, votes)| *votes).count();
            (cell.leader(), voters, cell.applied(), cell.data(), cell.blocked_clients())
        };
        let result = shared.handle.read(Freshness::Local, None, read).await;
        let (leader, voters, applied, data, blocked_clients) = result.map_err(read_error)?;
        let memory = leader.and_then(|leader| Some(memory_limits(&shared.cluster).get(&leader)?.1));
        let endpoints = redis_addresses(&shared.cluster).into_iter();
        let endpoints = endpoints.map(|(id, name, addr)| RedisEndpoint {
            id,
            name,
            ip: addr.ip().to_canonical().to_string(),
            port: addr.port(),
        });
        Ok(Self {
            shared,
            sentinel_port: None,
            leader,
            voters,
            applied,
            data,
            memory: memory.unwrap_or(shared.stats.memory),
            endpoints: endpoints.collect(),
            blocked_clients,
        })
    }

    /// Sets the Sentinel port to which the client connected. `None` means the normal Redis port.
    pub(super) fn at(self, sentinel_port: Option<u16>) -> Self {
        Self { sentinel_port, ..self }
    }

    fn leader(&self) -> Option<&RedisEndpoint> {
        self.endpoints.iter().find(|endpoint| Some(endpoint.id) == self.leader)
    }

    /// Returns the leader's address in Sentinel's format, `ip port`.
    pub(super) fn leader_address(&self) -> Option<String> {
        self.leader().map(|RedisEndpoint { ip, port, .. }| format!("{ip} {port}"))
    }

    fn is_leader(&self) -> bool {
        self.leader == Some(self.shared.me)
    }

    /// Returns whether the leader is another server that has a Redis port.
    pub(super) fn is_follower(&self) -> bool {
        self.leader().is_some() && !self.is_leader()
    }

    fn followers(&self) -> impl Iterator<Item = &RedisEndpoint> {
        self.endpoints.iter().filter(|endpoint| Some(endpoint.id) != self.leader)
    }

    /// Collects the data for `INFO` and `CONFIG GET`. It shows the leader's memory settings, because only the leader
    /// evicts keys.
    fn report(&self) -> ServerReport {
        ServerReport {
            port: self.shared.port,
            uptime: self.shared.started_at.elapsed(),
            clients: self.shared.stats.client_metrics(),
            used_memory: self.data.as_ref().map_or(0, |(dataset, _)| dataset.bytes()),
            memory: self.memory,
            is_loading: false,
            is_on_disk: true,
            databases: DATABASES,
            events: self.shared.pubsub.topics().wish().clone(),
            keepalive: KEEPALIVE_AFTER,
        }
    }

    /// Returns the number of keys in a database, and the number of keys with an expiry.
    fn count_keys(&self, db: u8) -> (i64, usize) {
        let Some((dataset, now_ms)) = &self.data else { return (0, 0) };
        let mut ctx = Context { db, now_ms: *now_ms, ..Context::default() };
        match run(&mut dataset.clone(), &mut ctx, &[Bytes::from_static(b"dbsize")]) {
            Reply::Number(keys) => (keys, dataset.ending(db, *now_ms)),
            _ => (0, 0),
        }
    }
}

pub(super) fn info(words: &[Bytes], view: &CellView<'_>) -> Outcome {
    if let Some(port) = view.sentinel_port {
        let server =
            pages::server_in_mode("sentinel", port, view.shared.started_at.elapsed().as_secs());
        return Ok(pages::info(words, &[server, ("Sentinel", sentinel_section(view))]));
    }
    let keyspace =
        (0..DATABASES).map(|db| (db, view.count_keys(db))).filter(|(_, keys)| keys.0 > 0);
    let keyspace = keyspace
        .map(|(db, (keys, expiring))| format!("db{db}:keys={keys},expires={expiring},avg_ttl=0\n"));
    let rate = view.shared.stats.commands_per_second();
    let own = vec![
        ("Clients", format!("blocked_clients:{}\n", view.blocked_clients)),
        ("Stats", format!("instantaneous_ops_per_sec:{rate}\n")),
        ("Replication", replication_section(view)),
        ("Cluster", "cluster_enabled:0\n".to_owned()),
        ("Keyspace", keyspace.collect()),
    ];
    Ok(view.report().info(words, own))
}

fn sentinel_section(view: &CellView<'_>) -> String {
    let master = view.leader().map(|RedisEndpoint { ip, port, .. }| {
        let (replicas, sentinels) = (view.followers().count(), view.endpoints.len());
        format!("master0:name={DEFAULT_MASTER_NAME},status=ok,address={ip}:{port},slaves={replicas},sentinels={sentinels}\n")
    });
    format!(
        "sentinel_masters:{}\nsentinel_tilt:0\n{}",
        master.iter().len(),
        master.as_deref().unwrap_or("")
    )
}

pub(super) fn config_get(words: &[Bytes], view: &CellView<'_>) -> Outcome {
    Ok(view.report().config(words))
}

fn replication_section(view: &CellView<'_>) -> String {
    let mut text = match view.leader() {
        _ if view.is_leader() => {
            format!("role:master\nconnected_slaves:{}\n", view.followers().count())
        }
        Some(leader) => {
            let link = "master_link_status:up\n";
            format!("role:slave\nmaster_host:{}\nmaster_port:{}\n{link}", leader.ip, leader.port)
        }
        None => "role:slave\nmaster_link_status:down\n".to_owned(),
    };
    for (number, RedisEndpoint { ip, port, .. }) in
        view.followers().enumerate().filter(|_| view.is_leader())
    {
        let _ = writeln!(text, "slave{number}:ip={ip},port={port},state=online");
    }
    let _ = writeln!(text, "master_repl_offset:{}", view.applied);
    text
}

/// `ROLE`. All servers accept writes, but Sentinel clients check that the leader reports `master`.
pub(super) fn role(_: &[Bytes], view: &CellView<'_>) -> Outcome {
    if view.sentinel_port.is_some() {
        let names = Reply::List(vec![Reply::word(DEFAULT_MASTER_NAME)]);
        return Ok(Reply::List(vec![Reply::word("sentinel"), names]));
    }
    let offset = view.applied.cast_signed();
    if view.is_leader() {
        let followers = view.followers().map(|RedisEndpoint { ip, port, .. }| {
            let words = [ip.clone(), port.to_string(), offset.to_string()];
            Reply::List(words.map(Reply::text).into())
        });
        let followers = Reply::List(followers.collect());
        return Ok(Reply::List(vec![Reply::word("master"), Reply::Number(offset), followers]));
    }
    let (ip, port, link) = view
        .leader()
        .map_or(("", 0, "connect"), |RedisEndpoint { ip, port, .. }| (ip, *port, "connected"));
    Ok(Reply::List(vec![
        Reply::word("slave"),
        Reply::text(ip),
        Reply::Number(port.into()),
        Reply::word(link),
        Reply::Number(offset),
    ]))
}

/// `TIME`: the clock against which absolute expiry times are interpreted.
pub(super) fn time(_: &[Bytes], view: &CellView<'_>) -> Outcome {
    let wall_ms = wall_ms();
    let now_ms = view.data.as_ref().map_or(wall_ms, |(_, now_ms)| *now_ms);
    Ok(pages::time(now_ms.saturating_add_signed(ahead_ms(wall_ms, now_ms))))
}

// ── Sentinel ────────────────────────────────────────────────────────────────────────────────────

pub(super) fn sentinel_master_addr(words: &[Bytes], view: &CellView<'_>) -> Outcome {
    view.shared.master_names().insert(&words[2]);
    Ok(view.leader().map_or(Reply::NoList, |RedisEndpoint { ip, port, .. }| {
        Reply::List(vec![Reply::text(ip), Reply::text(port.to_string())])
    }))
}

pub(super) fn sentinel_master(_: &[Bytes], view: &CellView<'_>) -> Outcome {
    let leader = view.leader().ok_or("No such master with that name")?;
    Ok(describe(leader, DEFAULT_MASTER_NAME, "master", view))
}

pub(super) fn sentinel_masters(_: &[Bytes], view: &CellView<'_>) -> Outcome {
    let all = view.leader().map(|leader| describe(leader, DEFAULT_MASTER_NAME, "master", view));
    Ok(Reply::List(all.into_iter().collect()))
}

pub(super) fn sentinel_replicas(_: &[Bytes], view: &CellView<'_>) -> Outcome {
    let all = view.followers().map(|endpoint| describe(endpoint, &endpoint.name, "slave", view));
    Ok(Reply::List(all.collect()))
}

fn describe(
    endpoint: &RedisEndpoint,
    name: &str,
    flags: &'static str,
    view: &CellView<'_>,
) -> Reply {
    Reply::map(vec![
        ("name", Reply::text(name)),
        ("ip", Reply::text(&endpoint.ip)),
        ("port", Reply::text(endpoint.port.to_string())),
        ("runid", Reply::text(format!("{:040x}", endpoint.id.0))),
        ("flags", Reply::word(flags)),
        ("master-link-status", Reply::word("ok")),
        ("num-slaves", Reply::text(view.followers().count().to_string())),
        ("num-other-sentinels", Reply::text(view.followers().count().to_string())),
        ("quorum", Reply::text((view.voters / 2 + 1).to_string())),
    ])
}
