//! Metrics in the text format of Prometheus.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString as _};
use core::fmt::Write as _;

use super::Node;

impl Node {
    /// Returns the node's metrics in the text format of Prometheus. Serve them as `text/plain; version=0.0.4`.
    ///
    /// No metric has a label per member, because a cluster of 100 nodes would then export 10 000 series for it.
    #[must_use]
    pub fn figures(&self) -> String {
        let mut out = String::new();
        let mut states: BTreeMap<String, u64> = BTreeMap::new();
        for member in self.members() {
            *states.entry(member.state.to_string()).or_default() += 1;
        }
        out.push_str("# HELP rumormill_members Members as this node sees them, itself included.\n");
        out.push_str("# TYPE rumormill_members gauge\n");
        for (state, members) in states {
            let _ = writeln!(out, "rumormill_members{{state=\"{state}\"}} {members}");
        }
        let stats = self.stats();
        let counters = [
            ("packets_received", "Datagrams received.", stats.packets_received),
            ("packets_sent", "Datagrams sent.", stats.packets_sent),
            ("bytes_received", "Bytes of datagrams received.", stats.bytes_received),
            ("bytes_sent", "Bytes of datagrams sent.", stats.bytes_sent),
            ("messages_malformed", "Malformed messages.", stats.messages_malformed),
            (
                "label_mismatches",
                "Datagrams of clusters with another label.",
                stats.label_mismatches,
            ),
            ("undecryptable", "Datagrams that no key decrypts.", stats.undecryptable),
            ("probes_failed", "Probes without an answer.", stats.probes_failed),
            ("refutations", "Accusations of this node that it refuted.", stats.refutations),
            ("name_conflicts", "Claims of a name that another member has.", stats.conflicts),
            ("rumors_started", "Messages that this node started.", stats.rumors_started),
            ("rumors_received", "Messages received for the first time.", stats.rumors_received),
            ("rumor_duplicates", "Duplicate messages received.", stats.rumor_duplicates),
            ("rumors_dropped", "Messages for which the queue had no room.", stats.rumors_dropped),
            ("rumors_missed", "Messages of others that this node gave up.", stats.rumors_missed),
            ("pieces_sent", "Pieces of messages sent on the relay route.", stats.pieces_sent),
            (
                "pieces_retransmitted",
                "Pieces sent again for lack of an ack.",
                stats.pieces_retransmitted,
            ),
            (
                "messages_failed",
                "Reliable messages that were not acknowledged.",
                stats.messages_failed,
            ),
            ("streams_failed", "Failed streams.", stats.streams_failed),
            (
                "differences_pulled",
                "Exchanges of member list differences.",
                stats.differences_pulled,
            ),
        ];
        for (name, help, value) in counters {
            add(&mut out, &format!("{name}_total"), "counter", help, value);
        }
        self.add_relay_gauges(&mut out);
        let health = self.health().into();
        add(&mut out, "health_score", "gauge", "0 is healthy; higher is slower.", health);
        out
    }

    fn add_relay_gauges(&self, out: &mut String) {
        let relay = self.broadcast.relay_figures();
        let gauges = [
            // `hubs` and `is_hub` no longer describe the design, but existing dashboards depend on these names.
            ("hubs", "Regions of the cluster; a message enters each once.", relay.regions as u64),
            ("is_hub", "Always 0, because all members relay.", 0),
            ("relay_bytes", "Memory for messages on the relay route.", relay.bytes as u64),
            ("relay_rate_bytes", "Bytes per second that congestion control allows.", relay.rate),
            ("backlogged", "1 while this node's writers should wait.", self.is_backlogged().into()),
        ];
        for (name, help, value) in gauges {
            add(out, name, "gauge", help, value);
        }
    }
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
        let figures = Node::new(Instant::ZERO, identity, Params::lan(), [7; 32]).figures();
        assert!(figures.contains("\nrumormill_members{state=\"alive\"} 1\n"), "{figures}");
        assert!(
            figures.ends_with("\n# TYPE rumormill_health_score gauge\nrumormill_health_score 0\n")
        );
    }
}
