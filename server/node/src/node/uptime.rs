//! Tells the servers of a cell that this node has just started, so that the sessions of an earlier boot end.

use std::time::Duration;

use kv_config::member_role::CELL;
use rumormill::{Delivery, Instant, Node};
use rumormill_host::uptime::{self, CHANNEL, NODE_UNMET_FOR};

/// Interval between two reports. Repeating a datagram needs no state, and a stream could deliver a stale uptime.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(super) struct UptimeReporter {
    started_at: Instant,
    report_at: Instant,
}

impl UptimeReporter {
    pub(super) const fn new(started_at: Instant) -> Self {
        Self { started_at, report_at: started_at }
    }

    pub(super) fn on_turn(&mut self, node: &mut Node, now: Instant) {
        let uptime = now.saturating_since(self.started_at);
        // After the leader's longest wait, no leader can have missed this node since before its start.
        if now < self.report_at || uptime > NODE_UNMET_FOR {
            return;
        }
        self.report_at = now + REPORT_INTERVAL;
        let servers = node.members().live().filter(|member| member.tag(CELL).is_some());
        let servers: Vec<_> = servers.map(|server| server.name.clone()).collect();
        for server in servers {
            // The next report makes up for one that cannot be sent.
            let _ = node.send(now, &server, CHANNEL, &uptime::encode(uptime), Delivery::BestEffort);
        }
    }
}
