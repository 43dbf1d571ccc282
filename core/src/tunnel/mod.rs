//! Carries datagrams over a stream, to a member that UDP does not reach (`docs/reference/protocol.md#tunnels`).
//!
//! The rest of the node composes and handles datagrams as usual, and only reports a *doubt* when a member owes an answer. Suppose
//! that a firewall drops all datagrams between A and B:
//!
//! 1. B misses a probe, so A doubts B. A sends B a few *tests*, which are pings that always take UDP.
//! 2. No test is acknowledged, so A dials B. When B has accepted that stream as a *tunnel*, A knows that B is alive, and sends many
//!    more tests. A member that is merely lossy acknowledges one of those.
//! 3. No test is acknowledged, so A's datagrams for B take the tunnel. Until then they have taken UDP, and a copy of each has waited.
//! 4. A's dial has made B doubt A, and B takes the same steps for its own direction.
//! 5. A sends one test per probe interval, whose ack may take the tunnel. Each direction thus returns to UDP as soon as UDP works.
//!
//! A node diverts its datagrams only after its own tests have failed and its own dial has succeeded. A forged hello therefore cannot
//! divert working UDP, and a member that advertises a wrong address is still found dead.
//!
//! | file | contents |
//! |---|---|
//! | `mod` | doubts, the diversion of datagrams, and the timer |
//! | `path` | the schedule of the tests of one member, and their verdict |
//! | `queues` | the datagrams that wait for a tunnel |
//! | `pool` | the tunnels' streams, and their share of all streams |
//! | `transfer` | the handshake, and the reading and writing of frames |

mod path;
mod pool;
mod queues;
mod transfer;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use crate::context::Context;
use crate::identity::SeqNo;
use crate::log::debug;
use crate::membership::detection::reach::TunnelState;
use crate::membership::member::MemberState;
use crate::membership::table::Table;
use crate::outbox::Intent;
use crate::streams::{Streams, user_message_max};
use crate::time::Instant;
use path::{Path, PathStep, Stage};
use pool::{IDLE_FOR, Pool};
use queues::Queues;

/// Maximum number of members that are doubted or blocked. Datagrams for further members take UDP.
const PATHS_MAX: usize = 1_024;

/// Number of blocked members in a row after which this node assumes that its own UDP is blocked. It then doubts every member at
/// once, so that the first datagram for each member need not wait for a timeout and for tests.
const STREAK_MIN: u32 = 2;

/// The doubted members and the tunnels. All maps are empty in a healthy cluster.
#[derive(Debug, Default)]
pub(crate) struct Tunnels {
    /// The members that have not acknowledged a test since they were doubted, by their addresses.
    paths: BTreeMap<SocketAddr, Path>,
    queues: Queues,
    pool: Pool,
    /// Number of members that were found blocked since the last ack of any test.
    streak: u32,
    /// The new states of the tunnels to these addresses, of which membership has yet to learn.
    verdicts: BTreeMap<SocketAddr, TunnelState>,
    /// No path and no tunnel has an earlier deadline. Finding the exact time after every input would visit all of them.
    wake_at: Option<Instant>,
}

impl Tunnels {
    // ── Doubts and tests ────────────────────────────────────────────────────────────────────────

    /// Follows up on the doubts that the other parts have reported.
    pub(crate) fn take_doubts(&mut self, cx: &mut Context, table: &Table, streams: &mut Streams) {
        while let Some(member) = cx.doubted.pop_first() {
            let addr = table.get(member).map(|record| record.addr.socket_addr());
            let Some(addr) = addr.filter(|&addr| may_have_tunnels(table, addr)) else { continue };
            // TCP backs off for long after losses, and a firewall may have forgotten the connection. A new dial is quicker.
            if let Some(id) = self.pool.find_stalled(cx, addr).filter(|_| self.is_blocked(addr)) {
                self.close(cx, streams, id);
            }
            self.doubt(cx, table, streams, addr);
        }
    }

    /// Begins to test the member at an address, unless that member is doubted already.
    fn doubt(&mut self, cx: &mut Context, table: &Table, streams: &mut Streams, addr: SocketAddr) {
        if !Pool::is_enabled(&cx.params)
            || self.paths.contains_key(&addr)
            || table.find_member_at(addr).is_none()
        {
            return;
        }
        if self.paths.len() >= PATHS_MAX {
            cx.stats.tunnels_refused += 1;
            return;
        }
        let mut path = Path::new(cx.now, cx.pings.next());
        if self.streak >= STREAK_MIN {
            // The ack of this test needs one round trip, and the handshake two.
            send_tests(cx, table, addr, path.test, 1);
            path.skip_tests();
        }
        self.paths.insert(addr, path);
        self.advance(cx, table, streams, addr);
    }

    /// Takes the step that is due on a path, if there is one.
    fn advance(&mut self, cx: &mut Context, table: &Table, streams: &mut Streams, to: SocketAddr) {
        let Some(path) = self.paths.get_mut(&to) else { return };
        let rtt = table.find_addr(to).and_then(|member| table.rtt(member)).unwrap_or_default();
        let step = path.take_step(cx.now, cx.params.probe_timeout, rtt);
        self.wake_at = Instant::first([self.wake_at, path.deadline()]);
        match step {
            None => {}
            Some(PathStep::Test { count }) => send_tests(cx, table, to, path.test, count),
            Some(PathStep::Dial) if self.pool.has_open_dial(to) => {
                self.on_dial_answered(cx, table, streams, to);
            }
            Some(PathStep::Dial) => self.dial(cx, streams, to),
            Some(PathStep::Block) => self.on_blocked(cx, table, streams, to),
            Some(PathStep::Forget) => self.forget(to),
        }
    }

    /// Handles the proof that a doubted member is alive, and that streams reach it at its address.
    fn on_dial_answered(
        &mut self,
        cx: &mut Context,
        table: &Table,
        streams: &mut Streams,
        to: SocketAddr,
    ) {
        let path = self.paths.get_mut(&to).filter(|path| path.stage == Stage::Dialing);
        let Some(path) = path else { return };
        path.begin_confirmation(cx.now);
        if self.streak >= STREAK_MIN {
            path.skip_tests();
        }
        self.advance(cx, table, streams, to);
    }

    fn on_blocked(
        &mut self,
        cx: &mut Context,
        table: &Table,
        streams: &mut Streams,
        to: SocketAddr,
    ) {
        debug!(%to, "no test was acknowledged, so datagrams take a tunnel");
        self.streak = self.streak.saturating_add(1);
        self.verdicts.insert(to, TunnelState::Open);
        self.wake_by(cx.now + IDLE_FOR);
        self.flush(cx, streams, to);
        // A distant member is suspected before its tunnel opens. This ping tells the member so, and the ack brings its refutation.
        if let Some(target) = table.find_addr(to)
            && table.get(target).is_some_and(|record| record.state == MemberState::Suspect)
        {
            let seq = cx.pings.next();
            cx.intend(Intent::Ping { target, seq });
        }
    }

    /// Handles an ack, which may have taken a tunnel itself. Returns `false` if the ack answers no test.
    pub(crate) fn on_ack(&mut self, cx: &mut Context, streams: &mut Streams, seq: SeqNo) -> bool {
        let Some((&addr, _)) = self.paths.iter().find(|(_, path)| path.test == seq) else {
            return false;
        };
        self.streak = 0;
        self.forget(addr);
        self.verdicts.insert(addr, TunnelState::Unneeded);
        // An open tunnel stays until it is idle, because the member may need it for its own direction.
        if let Some(id) = self.pool.find_pending_dial(addr) {
            self.close(cx, streams, id);
        }
        true
    }

    /// Lets the datagrams for an address take UDP, and ignores new doubts for the time `rest`.
    fn give_up(&mut self, now: Instant, addr: SocketAddr, rest: Duration) {
        let Some(mut path) = self.paths.get(&addr).copied() else { return };
        self.forget(addr);
        if path.stage == Stage::Blocked {
            self.verdicts.insert(addr, TunnelState::Broken);
        }
        path.rest_until(now + rest);
        self.paths.insert(addr, path);
        self.wake_by(now + rest);
    }

    fn forget(&mut self, addr: SocketAddr) {
        self.queues.take(addr);
        if self.paths.remove(&addr).is_some_and(|path| path.stage == Stage::Blocked) {
            debug!(to = %addr, "datagrams no longer take a tunnel");
            self.verdicts.insert(addr, TunnelState::Unneeded);
        }
    }

    fn is_blocked(&self, addr: SocketAddr) -> bool {
        self.paths.get(&addr).is_some_and(|path| path.stage == Stage::Blocked)
    }

    /// Returns an address, and the new state of its tunnel. The node passes that on to membership.
    pub(crate) fn take_verdict(&mut self) -> Option<(SocketAddr, TunnelState)> {
        self.verdicts.pop_first()
    }

    // ── Datagrams ───────────────────────────────────────────────────────────────────────────────

    /// Returns whether every datagram takes UDP, so that none needs a call of [`divert`](Self::divert).
    pub(crate) fn is_dormant(&self) -> bool {
        self.paths.is_empty() && self.streak < STREAK_MIN
    }

    /// Queues a copy of a datagram if its recipient is doubted. Returns `true` if the datagram must not take UDP too.
    pub(crate) fn divert(
        &mut self,
        cx: &mut Context,
        table: &Table,
        streams: &mut Streams,
        to: SocketAddr,
        datagram: &[u8],
    ) -> bool {
        if self.streak >= STREAK_MIN && !self.paths.contains_key(&to) && may_have_tunnels(table, to)
        {
            self.doubt(cx, table, streams, to);
        }
        let Some(path) = self.paths.get_mut(&to).filter(|path| path.stage != Stage::Resting) else {
            return false;
        };
        path.used_at = cx.now;
        let is_queued = self.queues.push(to, datagram, user_message_max(cx));
        if path.stage != Stage::Blocked {
            return false;
        }
        if path.take_routine_test(cx.now, cx.params.usual_probe_interval()) {
            send_tests(cx, table, to, path.test, 1);
            // Membership forgets the verdict when the member restarts or returns.
            self.verdicts.insert(to, TunnelState::Open);
        }
        cx.stats.tunnel_packets_dropped += u64::from(!is_queued);
        self.flush(cx, streams, to);
        self.pool.find_open(to).is_some()
    }

    /// Returns whether datagrams for a blocked member have yet to be written. A leave waits for them.
    pub(crate) fn is_busy(&self, streams: &Streams) -> bool {
        let will_be_written = |addr| self.is_blocked(addr) || self.streak >= STREAK_MIN;
        self.queues.recipients().any(will_be_written) || self.pool.is_writing(streams)
    }

    // ── Time ────────────────────────────────────────────────────────────────────────────────────

    pub(crate) const fn deadline(&self) -> Option<Instant> {
        self.wake_at
    }

    fn wake_by(&mut self, at: Instant) {
        self.wake_at = Instant::first([self.wake_at, Some(at)]);
    }

    /// Sends the tests that are due, and closes the tunnels that are idle or were never answered.
    pub(crate) fn run_timers(&mut self, cx: &mut Context, table: &Table, streams: &mut Streams) {
        while let Some(id) = self.pool.find_expired(cx) {
            self.abort(cx, streams, id, cx.params.usual_probe_interval());
        }
        // The verdict on a live member outlasts its tunnel, so that the member's next datagram need not wait for tests.
        let needs_attention = |(&addr, path): (&SocketAddr, &Path)| match path.stage {
            Stage::Blocked => (path.used_at + IDLE_FOR <= cx.now && !may_have_tunnels(table, addr))
                .then_some(addr),
            _ => path.deadline().is_some_and(|at| at <= cx.now).then_some(addr),
        };
        for addr in self.paths.iter().filter_map(needs_attention).collect::<Vec<_>>() {
            match self.is_blocked(addr) {
                true => self.forget(addr),
                false => self.advance(cx, table, streams, addr),
            }
        }
        let sweep_at = (!self.paths.is_empty()).then(|| cx.now + IDLE_FOR);
        let deadlines = self.paths.values().map(Path::deadline);
        self.wake_at = Instant::first(deadlines.chain([sweep_at, self.pool.deadline(&cx.params)]));
    }

    /// Extends all timeouts after a pause of the local process, in which the node could not read any ack.
    pub(crate) fn postpone(&mut self, by: Duration) {
        self.paths.values_mut().for_each(|path| path.postpone(by));
        self.pool.postpone(by);
    }

    pub(crate) fn check(&self, streams: &Streams) {
        assert!(self.paths.len() <= PATHS_MAX, "the doubted members stay within their limit");
        let mut deadlines = self.paths.values().filter_map(Path::deadline);
        assert!(deadlines.all(|at| self.wake_at.is_some_and(|it| it <= at)), "no test is late");
        let is_doubted = |addr| self.paths.contains_key(&addr);
        assert!(self.queues.recipients().all(is_doubted), "only doubted members have a queue");
        self.queues.check();
        self.pool.check(streams);
    }
}

/// Returns whether a live Rumormill member has this address. Only a dial shows whether its release has tunnels.
fn may_have_tunnels(table: &Table, addr: SocketAddr) -> bool {
    let record = table.find_addr(addr).and_then(|member| table.get(member));
    record.is_some_and(|record| record.state.is_live() && record.takes_envelopes())
}

/// Sends tests to the member at an address. Like all pings that measure loss, they never take a tunnel.
fn send_tests(cx: &mut Context, table: &Table, to: SocketAddr, seq: SeqNo, count: u8) {
    let Some(target) = table.find_addr(to) else { return };
    for _ in 0..count {
        cx.intend(Intent::LossCheckPing { target, seq });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::sample_parts;
    use crate::wire::tunnel::TunnelHello;

    #[test]
    fn doubts_beyond_the_limit_are_ignored_and_counted() {
        let (mut cx, membership) = sample_parts(u16::try_from(PATHS_MAX).unwrap() + 1);
        let (mut tunnels, mut streams) = (Tunnels::default(), Streams::default());
        let others = membership.table().iter().filter(|&(id, _)| id != membership.me().id);
        cx.doubted.extend(others.map(|(id, _)| id));
        tunnels.take_doubts(&mut cx, membership.table(), &mut streams);
        assert_eq!((tunnels.paths.len(), cx.stats.tunnels_refused), (PATHS_MAX, 1));
        tunnels.check(&streams);
    }

    #[test]
    fn a_hello_may_name_only_another_member_or_its_own_source() {
        let (mut cx, membership) = sample_parts(1);
        let (mut tunnels, mut streams) = (Tunnels::default(), Streams::default());
        let source: SocketAddr = "10.9.9.9:50000".parse().unwrap();
        let cases = [
            ("10.0.0.1:2", true),
            ("10.9.9.9:7", true),
            ("10.0.0.1:1", false),
            ("10.7.7.7:7", false),
        ];
        for (named, is_accepted) in cases {
            let id = streams.accept(&mut cx, source).unwrap();
            let hello = TunnelHello { addr: named.parse::<SocketAddr>().unwrap().into() };
            tunnels.on_hello(&mut cx, &membership, &mut streams, (id, source), hello).unwrap();
            assert_eq!([tunnels.has_stream(id), streams.is_open(id)], [is_accepted; 2], "{named}");
        }
        assert_eq!(cx.stats.tunnels_refused, 2);
    }
}
