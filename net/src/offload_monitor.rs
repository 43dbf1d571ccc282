//! Detects the destinations for which [runs](crate::offload) are lost without an error.
//!
//! Some kernels, drivers and hypervisors accept a run, and then drop or mangle it, while single datagrams pass. Only the
//! node can notice that, through missing acks. Suppose that the path from A to B has such a defect:
//!
//! 1. A sends 18 datagrams in a run, which is lost. A's node retransmits them. Retransmissions never join a run, and arrive.
//! 2. The next two runs are lost in the same way. That is a *burst* of retransmissions each time.
//! 3. A now sends all datagrams for B singly. After five minutes it tries runs again, because the route may have changed.
//!
//! A receive buffer that overflows loses whole runs too, but only for a moment. If runs have ever got through to B, the losses
//! must therefore last for a second. Heavy congestion can still look like a defect. The
//! mistake then costs only processor time, of which such a path needs little.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use rumormill::Instant;

/// Number of bursts of retransmissions that prove a defect. A peer that stalls for a moment causes one burst.
const BURSTS_MIN: usize = 3;
/// Number of datagrams in runs that must have arrived before earlier losses are forgotten.
const ARRIVALS_MIN: usize = 64;
/// Time for which losses must last at a destination to which runs have got through before.
const PATIENCE: Duration = Duration::from_secs(1);
/// Time for which a destination with a defect gets no runs.
const PAUSE: Duration = Duration::from_secs(300);
/// Maximum number of destinations that are tracked. At the limit, the monitor starts afresh.
const DESTINATIONS_MAX: usize = 16_384;

#[derive(Debug, Default)]
struct Destination {
    datagrams_in_runs: usize,
    retransmissions: usize,
    bursts: usize,
    /// Whether a run has been sent since the last retransmission.
    has_new_run: bool,
    /// Whether runs have got through since the last pause.
    has_worked: bool,
    /// The time since which the losses have looked like a defect.
    suspected_since: Option<Instant>,
    paused_until: Instant,
}

/// The recent runs and retransmissions of one socket, for each destination.
#[derive(Debug, Default)]
pub(crate) struct OffloadMonitor(BTreeMap<SocketAddr, Destination>);

impl OffloadMonitor {
    /// Returns whether a run of this many datagrams may be sent, and if so records it.
    pub(crate) fn admit_run(&mut self, now: Instant, to: SocketAddr, datagrams: usize) -> bool {
        if self.0.len() >= DESTINATIONS_MAX {
            self.0.clear();
        }
        let state = self.0.entry(to).or_default();
        let is_suspect =
            state.bursts >= BURSTS_MIN && state.retransmissions * 2 >= state.datagrams_in_runs;
        state.suspected_since = is_suspect.then(|| state.suspected_since.unwrap_or(now));
        if state.suspected_since.is_some_and(|since| !state.has_worked || now >= since + PATIENCE) {
            tracing::warn!(
                %to,
                "batches of datagrams for this member are lost, so they are now sent singly; unless the network is \
                 congested or has a firewall, UDP offload may be broken, and RUMORMILL_UDP_OFFLOAD=off turns it off"
            );
            *state = Destination { paused_until: now + PAUSE, ..Destination::default() };
        } else if state.datagrams_in_runs > 4 * state.retransmissions + ARRIVALS_MIN {
            *state = Destination { has_worked: true, ..Destination::default() };
        }
        let is_admitted = now >= state.paused_until;
        if is_admitted {
            state.datagrams_in_runs += datagrams;
            state.has_new_run = true;
        }
        is_admitted
    }

    pub(crate) fn on_retransmission(&mut self, to: SocketAddr) {
        if let Some(state) = self.0.get_mut(&to).filter(|state| state.datagrams_in_runs > 0) {
            state.bursts += usize::from(std::mem::take(&mut state.has_new_run));
            state.retransmissions = state.datagrams_in_runs.min(state.retransmissions + 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Offers a run of 20 datagrams at each of 100 seconds, of which `lost` says how many are retransmitted. Returns the
    /// monitor, and the seconds at which the run was refused.
    fn offer_runs(lost: impl Fn(u64) -> usize) -> (OffloadMonitor, Vec<u64>) {
        let mut monitor = OffloadMonitor::default();
        let is_refused = |&second: &u64| {
            let is_admitted = monitor.admit_run(at(second), addr(1), 20);
            (0..lost(second)).for_each(|_| monitor.on_retransmission(addr(1)));
            !is_admitted
        };
        let refused = (0..100).filter(is_refused).collect();
        (monitor, refused)
    }

    fn at(second: u64) -> Instant {
        Instant::ZERO + Duration::from_secs(second)
    }

    fn addr(port: u16) -> SocketAddr {
        SocketAddr::from(([192, 0, 2, 1], port))
    }

    #[test]
    fn a_defect_pauses_the_runs_for_one_destination_whenever_it_begins() {
        for start in [0, 41, 42, 43] {
            let (mut monitor, refused) = offer_runs(|second| if second < start { 0 } else { 20 });
            let patience = if start == 0 { 0 } else { PATIENCE.as_secs() };
            assert!(
                refused[0] <= start + 4 + patience && refused.ends_with(&[98, 99]),
                "{refused:?}"
            );
            assert!(monitor.admit_run(at(100), addr(2), 20));
            assert!(monitor.admit_run(at(100) + PAUSE, addr(1), 20));
        }
    }

    #[test]
    fn a_receive_buffer_that_overflows_now_and_then_is_no_defect() {
        let mut monitor = OffloadMonitor::default();
        for ms in 0..5_000 {
            assert!(monitor.admit_run(at(0) + Duration::from_millis(ms), addr(1), 20), "{ms} ms");
            if ms % 100 >= 90 {
                (0..20).for_each(|_| monitor.on_retransmission(addr(1)));
            }
        }
    }

    #[test]
    fn neither_random_loss_nor_an_occasional_stall_is_a_defect() {
        assert_eq!(offer_runs(|_| 6).1, []);
        assert_eq!(offer_runs(|second| if second % 20 == 0 { 60 } else { 0 }).1, []);
    }
}
