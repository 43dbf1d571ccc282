//! `/metrics`: the state of Raft, the health of the servers, the size of the data, and gossip, for Prometheus.

use core::sync::atomic::Ordering;

use axum::response::{IntoResponse as _, Response};
use kv_common::http_error::HttpError;
use kv_common::metrics::Metrics;
use kv_common::tls::expiry;
use kv_common::{log_output, strangers};

use super::redis_stats;
use super::request::ApiRequest;
use crate::cell::request::Freshness;
use crate::cell::{Cell, Health};
use crate::state::Usage;

/// Handles `/metrics`. Works without a quorum, which is when the metrics matter most. No metric may name a key,
/// because the permission `metrics` covers no keys.
pub(super) async fn handle(request: ApiRequest<'_>) -> Result<Response, HttpError> {
    let api = request.api;
    let read = |cell: &Cell| {
        let mut metrics = Metrics::default();
        add_health(&mut metrics, cell);
        add_raft(&mut metrics, cell);
        (metrics, cell.state().clone())
    };
    let (mut metrics, state) = api.handle.read(Freshness::Local, None, read).await?;
    let writes = &api.write_metrics;
    let help = "Writes sent to this server that were rejected or found no quorum.";
    metrics.add("cell_proposals_failed_total", help, writes.failed.load(Ordering::Relaxed));
    let help = "Time from the arrival of a write at this server until its result.";
    metrics.add_histogram("cell_commit_seconds", help, &writes.commits);
    metrics.add_histogram("cell_sync_seconds", "Duration of the disk's syncs.", &writes.syncs);
    add_usage(&mut metrics, state.usage());
    let help = "Datagrams dropped for hosts that do not answer ARP, or at a full socket.";
    metrics.add("packets_shed_total", help, api.cluster.datagrams_shed());
    let help = "Datagrams that the system refused to send; the log has the reason.";
    metrics.add("packets_unsendable_total", help, api.cluster.datagrams_refused());
    let help = "Size of the gossip socket's receive buffer, as the system has granted it.";
    metrics.add("receive_buffer_bytes", help, api.cluster.receive_buffer_bytes());
    add_gossip(&mut metrics, &api.cluster.call(|node, _| node.figures()));
    api.members.iter().for_each(|members| members.add_metrics(&mut metrics));
    api.access.add_metrics(&mut metrics);
    log_output::add_metrics(&mut metrics);
    strangers::add_metrics(&mut metrics);
    expiry::add_metrics(&mut metrics);
    redis_stats::add_metrics(&mut metrics, api).await?;
    let (help, version) = ("The program's version, as a label.", env!("CARGO_PKG_VERSION"));
    metrics.add_labelled("build_info", help, "version", [(version, 1)]);
    Ok(metrics.into_response())
}

/// Adds the metrics of gossip, except the number of members and the health score. The alerts for nodes select their
/// targets by these two, and would report a failed server a second time, as a node. `/members` has both values.
fn add_gossip(metrics: &mut Metrics, gossip: &str) {
    let is_for_nodes = |word: &str| matches!(word, "rumormill_members" | "rumormill_health_score");
    let lines = gossip.split_inclusive('\n');
    metrics.0.extend(lines.filter(|line| !line.split([' ', '{']).any(is_for_nodes)));
}

fn add_health(metrics: &mut Metrics, cell: &Cell) {
    let own = cell.health();
    let states = Health::ALL.into_iter().filter(|&state| state != Health::Unreachable);
    let states = states.map(|state| (state.name(), u64::from(state == own)));
    metrics.add_labelled(
        "cell_health",
        "1 for the state that this server is in, and 0 for the other states.",
        "state",
        states,
    );
    let voters = cell.voter_counts();
    metrics.add("cell_voters", "Number of servers with a vote.", voters.all as u64);
    let help = "Number of healthy voters, as this server sees them.";
    metrics.add("cell_healthy_voters", help, voters.healthy as u64);
    let help = "Number of further voters that can fail without loss of the quorum.";
    let tolerance = voters.failure_tolerance().unwrap_or_default();
    metrics.add("cell_failure_tolerance", help, tolerance as u64);

    // While a server is being replaced, two members may have one name. Prometheus refuses a repeated series.
    let servers = cell.servers();
    let label = |(id, name, _): &(crate::ServerId, bytes::Bytes, bool)| {
        let is_shared = servers.iter().any(|(other, its_name, _)| other != id && its_name == name);
        let name = String::from_utf8_lossy(name);
        if is_shared { format!("{name} ({:x})", id.0) } else { name.into_owned() }
    };
    let healthy = servers
        .iter()
        .map(|server| (label(server), u64::from(cell.health_of(server.0) == Health::Healthy)));
    let help = "1 for each member of the cell that is healthy, as this server sees it.";
    metrics.add_labelled("cell_server_healthy", help, "server", healthy);
    let lags = servers.iter().filter_map(|server| Some((label(server), cell.lag_of(server.0)?)));
    let help =
        "Committed entries that a follower has not acknowledged. Only the leader knows them.";
    metrics.add_labelled("cell_follower_lag_entries", help, "server", lags);
}

fn add_raft(metrics: &mut Metrics, cell: &Cell) {
    metrics.add(
        "cell_has_leader",
        "1 while this server hears a leader.",
        cell.hears_leader().into(),
    );
    metrics.add("cell_is_leader", "1 while this server leads.", cell.leads().into());
    let help = "New leaders that this server has seen.";
    metrics.add("cell_leader_changes_total", help, cell.leader_changes());
    metrics.add("cell_term", "Current Raft term at this server.", cell.term());
    metrics.add("cell_commit_index", "Index of the last committed entry.", cell.committed());
    metrics.add("cell_applied_index", "Index of the last applied entry.", cell.applied());
    let help = "Writes sent to this server that wait for their result.";
    metrics.add("cell_proposals_pending", help, cell.pending_writes() as u64);
}

fn add_usage(metrics: &mut Metrics, usage: Usage) {
    for (name, help, value) in [
        (
            "cell_bytes",
            "Size of keys, locks and sessions in bytes, without Redis data.",
            usage.bytes,
        ),
        (
            "cell_max_bytes",
            "Size in bytes at which the cell rejects further keys.",
            usage.max_bytes,
        ),
        ("cell_sessions", "Number of sessions.", usage.sessions),
        ("cell_locks", "Number of locks that are held.", usage.held_locks),
        ("cell_lock_waiters", "Number of requests in the queues of locks.", usage.lock_waiters),
    ] {
        metrics.add(name, help, value as u64);
    }
}
