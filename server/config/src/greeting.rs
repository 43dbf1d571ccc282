//! What a starting member tells its user: how others can join, and which port to open for a silent seed.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use rumormill::{EventKind, Instant, SEEDS_MAX, StreamFailure};

use crate::wire::WireSettings;

/// Reason why a node is not ready, while none of its seeds has answered.
pub const NO_SEED_REACHED: &str = "the node has not reached anybody yet: see --join";
/// Time after which a seed counts as silent. A firewall drops packets, and the attempt then takes ten seconds to fail.
const SILENT_AFTER: Duration = Duration::from_secs(3);

/// Returns the lines for a member that advertises `addr`. `command` is the command of another member, without `--join`.
#[must_use]
pub fn lines(addr: SocketAddr, wire: &WireSettings, command: &str) -> Vec<String> {
    let has_key = wire.keyring.primary().is_some();
    let encryption = describe_plaintext(wire).unwrap_or("is encrypted");
    let mut lines = vec![
        format!("this member's address is {addr}, and its gossip {encryption}"),
        format!("others join with: {command} --join {addr}"),
    ];
    if addr.ip().to_canonical().is_loopback() {
        let key = if has_key { "" } else { " and --encrypt-key-file" };
        lines.push(format!(
            "other machines cannot reach this loopback address: to let them join, start again with --bind 0.0.0.0{key}"
        ));
    } else if has_key {
        lines.push("copy the gossip key to the other machine first".to_owned());
    }
    lines
}

/// Returns the words that follow "gossip" if a member sends it unencrypted, with the flag that decides this.
#[must_use]
pub fn describe_plaintext(wire: &WireSettings) -> Option<&'static str> {
    match (wire.keyring.primary().is_some(), wire.verify_outgoing) {
        (true, true) => None,
        (true, false) => Some("is not encrypted, because --verify-outgoing is off"),
        (false, _) => Some("is not encrypted (see --encrypt-key-file)"),
    }
}

/// The seeds of a member, each with the time at which its silence is reported. Each seed is reported at most once.
#[derive(Debug, Default)]
pub struct SilentSeeds(BTreeMap<SocketAddr, Option<Instant>>);

impl SilentSeeds {
    /// Records that the member tries to join a seed. A repeated attempt changes nothing.
    pub fn on_join(&mut self, now: Instant, seed: SocketAddr) {
        // A host name may resolve to ever new addresses.
        if self.0.len() < SEEDS_MAX {
            self.0.entry(seed).or_insert(Some(now + SILENT_AFTER));
        }
    }

    /// Notices the answer of a seed. A refusal is an answer too, because it shows that the port is open.
    pub fn on_event(&mut self, event: &EventKind) {
        let (EventKind::SeedReached { seed } | EventKind::SeedFailed { seed, .. }) = event else {
            return;
        };
        let is_silence = matches!(
            event,
            EventKind::SeedFailed {
                reason: StreamFailure::Connection | StreamFailure::TimedOut,
                ..
            }
        );
        if !is_silence && let Some(report_at) = self.0.get_mut(seed) {
            *report_at = None;
        }
    }

    /// Returns the time of the next report.
    #[must_use]
    pub fn wake_at(&self) -> Option<Instant> {
        self.0.values().flatten().copied().min()
    }

    /// Returns a warning for each seed that has become silent. A member that has found others needs no warning.
    pub fn take_warnings(&mut self, now: Instant, is_alone: bool) -> Vec<String> {
        let mut warnings = Vec::new();
        for (seed, report_at) in &mut self.0 {
            if report_at.take_if(|at| *at <= now).is_some() && is_alone {
                warnings.push(format!(
                    "{seed} has not answered for {} s: check that a member runs there, and open port {} for UDP and \
                     TCP in the firewalls between",
                    SILENT_AFTER.as_secs(),
                    seed.port()
                ));
            }
        }
        warnings
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_silent_seed_is_reported_and_only_once() {
        let [silent, answering] =
            ["192.0.2.1:7000", "192.0.2.2:7946"].map(|it| it.parse().unwrap());
        let at = |seconds| Instant::ZERO + Duration::from_secs(seconds);
        let mut seeds = SilentSeeds::default();
        seeds.on_join(at(0), silent);
        seeds.on_join(at(0), answering);
        seeds.on_event(&EventKind::SeedReached { seed: answering });
        assert!(seeds.take_warnings(at(2), true).is_empty());
        let warnings = seeds.take_warnings(at(3), true);
        assert!(warnings.len() == 1 && warnings[0].contains("open port 7000 "), "{warnings:?}");
        seeds.on_join(at(4), silent);
        assert_eq!(seeds.wake_at(), None);
    }
}
