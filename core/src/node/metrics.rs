//! Metrics in the text format of Prometheus.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;
use core::fmt::Write as _;
use core::time::Duration;

use super::{BroadcastRoute, Node};
use crate::identity::NodeName;
use crate::membership::member::Reach;
use crate::time::Instant;

/// Time for which a rejected packet counts as recent. A misconfigured node retries its seeds every 30 s by default, so
/// the gauges stay at 1 for as long as that node runs.
const RECENT: Duration = Duration::from_secs(60);

/// Maximum number of members that a metric names in its labels.
const NAMED_MAX: usize = 16;

/// # Metrics
impl Node {
    /// Returns the node's metrics in the text format of Prometheus. Serve them as `text/plain; version=0.0.4`.
    ///
    /// No metric has a label for every member, because a cluster of 100 nodes would then export 10 000 series for it.
    #[must_use]
    #[doc(alias("metrics", "prometheus"))]
    pub fn figures(&self) -> String {
        let mut out = String::new();
        let mut states: BTreeMap<String, u64> = BTreeMap::new();
        for member in self.members() {
            *states.entry(member.state.to_string()).or_default() += 1;
        }
        out.push_str(
            "# HELP rumormill_members Known members in each state, including this member.\n",
        );
        out.push_str("# TYPE rumormill_members gauge\n");
        for (state, members) in states {
            let _ = writeln!(out, "rumormill_members{{state=\"{state}\"}} {members}");
        }
        self.add_steady_view(&mut out);
        self.add_reach(&mut out);
        self.add_counters(&mut out);
        self.add_path_counters(&mut out);
        self.add_relay_gauges(&mut out);
        self.add_left_behind(&mut out);
        self.add_route(&mut out);
        self.add_rejection_gauges(&mut out);
        let health = self.health().into();
        let help = "Lifeguard's health score. It rises from 0 when this member misses acks.";
        add(&mut out, "health_score", "gauge", help, health);
        out
    }

    fn add_path_counters(&self, out: &mut String) {
        let stats = self.stats();
        let help = "Pieces of this member's broadcasts that followed its shortest-path tree.";
        add(out, "pieces_on_paths_total", "counter", help, stats.pieces_on_paths);
        let help = "Pieces of this member's broadcasts that fell back to ordinary relays, although it is set to follow paths.";
        add(out, "pieces_off_paths_total", "counter", help, stats.pieces_off_paths);
        let help =
            "Times that this member sent a piece past a region that was unfit to pass it on.";
        add(out, "regions_bypassed_total", "counter", help, stats.regions_bypassed);
    }

    fn add_steady_view(&self, out: &mut String) {
        let help = "Hash of the names in the steady view. Members that agree have the same hash.";
        add(out, "steady_view_hash", "gauge", help, self.steady_view_hash().into());
        let help = "Live members that are excluded from the steady view, because they flap or lose packets.";
        add(out, "members_excluded", "gauge", help, self.excluded_members().count() as u64);
        let name = "rumormill_member_excluded";
        let help =
            "1 for each of the first 16 excluded members, with the labels `member` and `reason`.";
        let _ = writeln!(out, "# HELP {name} {help}\n# TYPE {name} gauge");
        for (member, exclusion) in self.excluded_members().take(NAMED_MAX) {
            let member = escape_label(member.name);
            let reason = exclusion.reason;
            let _ = writeln!(out, "{name}{{member=\"{member}\",reason=\"{reason}\"}} 1");
        }
    }

    fn add_reach(&self, out: &mut String) {
        let count = |reach| self.members().live().filter(|it| it.reach == reach).count() as u64;
        let help =
            "Live members that UDP does not reach, and whose datagrams take a tunnel over TCP.";
        add(out, "members_tunneled", "gauge", help, count(Reach::Tunneled));
        let help = "Live members that only TCP reaches, without a tunnel. They get no broadcasts.";
        add(out, "members_streams_only", "gauge", help, count(Reach::StreamsOnly));
        let stats = self.stats();
        let help = "Datagrams that took a tunnel over TCP instead of UDP.";
        add(out, "tunnel_packets_sent_total", "counter", help, stats.tunnel_packets_sent);
        let help = "Datagrams that were lost because the queue of their tunnel was full.";
        add(out, "tunnel_packets_dropped_total", "counter", help, stats.tunnel_packets_dropped);
        let help = "Tunnels that were closed to make room for another tunnel.";
        add(out, "tunnels_evicted_total", "counter", help, stats.tunnels_evicted);
    }

    fn add_left_behind(&self, out: &mut String) {
        let help = "Members that cannot keep up with the broadcasts of this member.";
        add(out, "members_left_behind", "gauge", help, self.members_left_behind().count() as u64);
        let name = "rumormill_member_left_behind";
        let help = "1 for each of the first 16 members that are left behind, with its name in the label `member`.";
        let _ = writeln!(out, "# HELP {name} {help}\n# TYPE {name} gauge");
        for member in self.members_left_behind().take(NAMED_MAX) {
            let _ = writeln!(out, "{name}{{member=\"{}\"}} 1", escape_label(member));
        }
    }

    fn add_route(&self, out: &mut String) {
        let name = "rumormill_broadcast_route";
        let help = "Always 1; the label is the route of this member's broadcasts: relays, trees, links or gossip.";
        let _ = writeln!(out, "# HELP {name} {help}\n# TYPE {name} gauge");
        let _ = writeln!(out, "{name}{{route=\"{}\"}} 1", self.broadcast_route());

        let mut members: Vec<_> = self.members_without_relays().collect();
        let help =
            "Live Rumormill members that do not relay, because of their settings or their release.";
        add(out, "members_without_relays", "gauge", help, members.len() as u64);
        let name = "rumormill_member_without_relays";
        let help = "1 for each of the first 16 members that do not relay, with the labels `member` and `route`.";
        let _ = writeln!(out, "# HELP {name} {help}\n# TYPE {name} gauge");
        // The members that force trees come first, so that the limit cannot hide the cause of the route.
        members.sort_by_key(|&(_, route)| route != BroadcastRoute::Trees);
        for (member, route) in members.into_iter().take(NAMED_MAX) {
            let member = escape_label(member);
            let _ = writeln!(out, "{name}{{member=\"{member}\",route=\"{route}\"}} 1");
        }

        let name = "rumormill_neighbor_unknown";
        let help = "1 for each of the first 16 configured neighbours that are not members, with the label `address`.";
        let _ = writeln!(out, "# HELP {name} {help}\n# TYPE {name} gauge");
        for addr in self.unknown_neighbors().take(NAMED_MAX) {
            let _ = writeln!(out, "{name}{{address=\"{addr}\"}} 1");
        }

        let help =
            "Times that this member gave up requesting a broadcast that was announced on a tree.";
        add(out, "rumors_given_up_total", "counter", help, self.stats().rumors_given_up);
    }

    fn add_counters(&self, out: &mut String) {
        let stats = self.stats();
        let counters = [
            ("packets_received", "Datagrams received.", stats.packets_received),
            ("packets_sent", "Datagrams sent.", stats.packets_sent),
            ("bytes_received", "Bytes of datagrams received.", stats.bytes_received),
            ("bytes_sent", "Bytes of datagrams sent.", stats.bytes_sent),
            (
                "messages_malformed",
                "Gossip messages that could not be decoded.",
                stats.messages_malformed,
            ),
            (
                "label_mismatches",
                "Datagrams rejected because they have another cluster label.",
                stats.label_mismatches,
            ),
            ("undecryptable", "Datagrams and streams that no key decrypts.", stats.undecryptable),
            ("probes_failed", "Probes of other members that got no ack.", stats.probes_failed),
            ("refutations", "Suspicions about this member that it refuted.", stats.refutations),
            (
                "exclusions",
                "Times that a member was excluded from the steady view.",
                stats.exclusions,
            ),
            (
                "name_conflicts",
                "Times that a node claimed the name of another member.",
                stats.conflicts,
            ),
            ("rumors_started", "Broadcasts that this member started.", stats.rumors_started),
            ("rumors_received", "Broadcasts received for the first time.", stats.rumors_received),
            ("rumor_duplicates", "Broadcasts received more than once.", stats.rumor_duplicates),
            (
                "rumors_dropped",
                "Broadcasts dropped because the send queue was full, or because they expired undelivered.",
                stats.rumors_dropped,
            ),
            (
                "rumors_missed",
                "Broadcasts of other members that never arrived here.",
                stats.rumors_missed,
            ),
            (
                "pieces_sent",
                "Datagram-sized pieces of broadcasts that this member sent or relayed.",
                stats.pieces_sent,
            ),
            (
                "pieces_retransmitted",
                "Pieces of broadcasts retransmitted because no ack arrived.",
                stats.pieces_retransmitted,
            ),
            (
                "messages_failed",
                "Reliable messages that were not acknowledged.",
                stats.messages_failed,
            ),
            ("streams_failed", "TCP connections for gossip that failed.", stats.streams_failed),
            (
                "differences_pulled",
                "Exchanges that compared and repaired the member list.",
                stats.differences_pulled,
            ),
        ];
        for (name, help, value) in counters {
            add(out, &format!("{name}_total"), "counter", help, value);
        }
    }

    /// Adds gauges that tell a present fault from a repaired fault, which a single reading of a counter cannot do.
    fn add_rejection_gauges(&self, out: &mut String) {
        let is_recent = |at: Option<Instant>| {
            u64::from(at.is_some_and(|at| self.cx.now.saturating_since(at) < RECENT))
        };
        let help = "1 if a datagram or stream that no key decrypts arrived in the last minute.";
        add(out, "undecryptable_recently", "gauge", help, is_recent(self.cx.undecryptable_at));
        let help = "1 if a datagram with another cluster label arrived in the last minute.";
        add(out, "label_mismatches_recently", "gauge", help, is_recent(self.cx.label_mismatch_at));
    }

    fn add_relay_gauges(&self, out: &mut String) {
        let relay = self.broadcast.relay_figures();
        let gauges = [
            // `hubs` and `is_hub` no longer describe the design, but existing dashboards depend on these names.
            (
                "hubs",
                "Regions of the cluster. A broadcast enters each region once.",
                relay.regions as u64,
            ),
            ("is_hub", "Always 0. The metric exists for older dashboards.", 0),
            (
                "relay_bytes",
                "Bytes of memory for broadcasts that are being relayed.",
                relay.bytes as u64,
            ),
            (
                "relay_rate_bytes",
                "Bytes per second that congestion control allows for broadcasts.",
                relay.rate,
            ),
            (
                "backlogged",
                "1 while broadcasts are backlogged, so that writers must wait.",
                self.is_backlogged().into(),
            ),
        ];
        for (name, help, value) in gauges {
            add(out, name, "gauge", help, value);
        }
    }
}

fn escape_label(name: &NodeName) -> String {
    name.to_string().replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}

fn add(out: &mut String, name: &str, kind: &str, help: &str, value: u64) {
    let name = format!("rumormill_{name}");
    let _ = writeln!(out, "# HELP {name} {help}\n# TYPE {name} {kind}\n{name} {value}");
}

#[cfg(test)]
mod tests {
    use crate::{BootEpoch, Identity, Incarnation, Instant, Node, NodeName, Params};

    #[test]
    fn figures_have_the_form_of_prometheus() {
        let identity = Identity {
            name: NodeName::new("a").unwrap(),
            addr: "127.0.0.1:1".parse().unwrap(),
            incarnation: Incarnation(1),
            boot_epoch: BootEpoch(1),
        };
        let figures = Node::new(Instant::ZERO, identity, Params::memberlist(), [7; 32]).figures();
        assert!(figures.contains("\nrumormill_members{state=\"alive\"} 1\n"), "{figures}");
        assert!(
            figures.ends_with("\n# TYPE rumormill_health_score gauge\nrumormill_health_score 0\n")
        );
    }

    #[test]
    fn a_rejected_datagram_is_recent_for_a_minute() {
        let addr = "127.0.0.1:1".parse().unwrap();
        let name = NodeName::new("a").unwrap();
        let identity =
            Identity { name, addr, incarnation: Incarnation(1), boot_epoch: BootEpoch(1) };
        let mut node = Node::new(Instant::ZERO, identity, Params::memberlist(), [7; 32]);
        let is_recent = |node: &Node| node.figures().contains("label_mismatches_recently 1\n");
        assert!(!is_recent(&node));
        // A header with the label `x`, followed by a message type.
        node.handle_packet(Instant::ZERO, addr, &[244, 1, b'x', 0]).unwrap_err();
        assert!(is_recent(&node));
        node.cx.advance(Instant::ZERO + super::RECENT);
        assert!(!is_recent(&node) && node.figures().contains("label_mismatches_total 1\n"));
    }
}
