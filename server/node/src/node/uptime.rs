//! Tells the servers of a cell that this node has just started, so that the sessions of an earlier boot end.

use std::time::Duration;

use kv_common::uptime::{self, CHANNEL, NODE_UNMET_FOR};
use kv_status::member_role::CELL;
use rumormill::{Delivery, Instant, Node};

use super::host::Host;

/// Interval between two reports. Repeating a datagram needs no state, and a stream could deliver a stale uptime.
pub(super) const REPORT_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(super) struct UptimeReporter {
    started_at: Instant,
    uptime_at_start: Duration,
    report_at: Instant,
}

impl UptimeReporter {
    pub(super) const fn new(started_at: Instant, uptime_at_start: Duration) -> Self {
        Self { started_at, uptime_at_start, report_at: started_at }
    }

    pub(super) fn on_turn(&mut self, node: &mut Node, now: Instant, host: &dyn Host) {
        if now < self.report_at {
            return;
        }
        self.report_at = now + REPORT_INTERVAL;
        let age = now.saturating_since(self.started_at);
        // A node that knows no server, live or dead, owns no session, and so leaves an idle disk alone.
        if age <= NODE_UNMET_FOR || node.members().any(|member| member.tag(CELL).is_some()) {
            host.record_running();
        }
        // After the leader's longest wait, no leader can have missed this node since before its start.
        let uptime = self.uptime_at_start + age;
        if uptime > NODE_UNMET_FOR {
            return;
        }
        let servers = node.members().live().filter(|member| member.tag(CELL).is_some());
        let servers: Vec<_> = servers.map(|server| server.name.clone()).collect();
        for server in servers {
            // The next report makes up for one that cannot be sent.
            let _ = node.send(now, &server, CHANNEL, &uptime::encode(uptime), Delivery::BestEffort);
        }
    }
}
