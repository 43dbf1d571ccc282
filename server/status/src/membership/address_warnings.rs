//! Warns of the signs that a member advertises an address at which the others cannot reach it.

use std::time::Duration;

use rumormill::{EventKind, Instant, Node, Reach};
use rumormill_net::is_local_ip;

use kv_config::names;
use kv_terminal::terminal::escape;

/// Minimum time between two warnings. The signs repeat for as long as the address is wrong.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// Advice for a member that stays alone although a seed has answered. Two containers with the same address also have the
/// same default name, so each takes the other's answer for its own.
pub(crate) const ALONE_FIX: &str = "unless the seed is this member itself, give both an --advertise at which the other \
     reaches them, such as the address of a container's host";

/// The rate limit of the warnings.
#[derive(Debug, Default)]
pub struct AddressWarnings {
    warn_at: Instant,
}

impl AddressWarnings {
    /// Logs a warning that names `--advertise`, if the event points to a wrong address.
    pub fn on_event(&mut self, node: &Node, now: Instant, event: &EventKind) {
        if self.warn_at <= now
            && let Some(warning) = describe(node, event)
        {
            self.warn_at = now + WARNING_INTERVAL;
            tracing::warn!("{}", escape(&warning));
        }
    }
}

fn describe(node: &Node, event: &EventKind) -> Option<String> {
    let (name, other_cause) = match event {
        EventKind::SeedReached { seed }
            if node.members().nth(1).is_none() && !is_local_ip(seed.ip()) =>
        {
            let own = node.local().addr;
            return Some(format!(
                "the seed {seed} has answered, but this member at {own} stays alone: {ALONE_FIX}"
            ));
        }
        EventKind::Suspected { name, accuser, .. } if accuser == node.local().name => (name, ""),
        // An ack goes to the advertised address of the prober, whereas TCP answers on the same connection.
        EventKind::ReachChanged { name, reach: Reach::StreamsOnly } => (
            name,
            "; if a firewall blocks UDP instead, `doctor` shows whether a tunnel over TCP has opened",
        ),
        _ => return None,
    };
    // One answered probe proves that both addresses are right.
    let member = node.member(name.as_bytes()).filter(|member| member.rtt.is_none())?;
    Some(format!(
        "{} has not answered any probe by UDP: if it runs, check that its address {} and this member's address {} reach \
         each other, and correct them with --advertise{other_cause}",
        names::text(name),
        member.addr,
        node.local().addr
    ))
}
