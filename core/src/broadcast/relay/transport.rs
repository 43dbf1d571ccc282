//! Reliable, rate-limited delivery of broadcast data over one hop of the relay route.
//!
//! The unit of delivery is a *copy*: one datagram-sized piece of a broadcast, addressed to one peer. Acks refer to a
//! copy by a number, its *ticket*. A copy may carry a *scope*, which is a set of members to which the peer must forward
//! it.
//!
//! A copy passes through these states:
//!
//! 1. **Queued.** The copy waits for room in the peer's window, and for the pacer to allow another datagram.
//! 2. **In flight.** The copy waits for an ack. After a timeout it is queued again. It fails if the peer is silent, or
//!    after six timeouts. If the ack says that the peer has nothing left to forward, the copy is done.
//! 3. **Delegated.** The peer has the piece and is forwarding it. The peer sends a second, *deferred* ack when it has
//!    finished. If that ack is overdue, the transport *polls* the peer, which may have died or whose ack may be lost.
//!
//! The transport reports the end of each copy as an [`Outcome`]. The [forwarder](super::forwarder) then chooses another
//! peer for a failed copy.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;
use core::time::Duration;

use super::duties::Task;
use super::pacer::{Pacer, SendState};
use super::peers::{Fitness, Peer, Peers};
use crate::membership::member::MemberId;
use crate::membership::table::Table;
use crate::time::Instant;
use crate::wire::relay::{PieceAck, Scope, Ticket};

/// Bytes of a peer's receive buffer that this node may fill, in addition to the bandwidth-delay product of the path.
/// The default buffer on Linux is about 208 kB.
const PEER_WINDOW: usize = 128 << 10;

/// Bytes that the kernel charges to a receive buffer for each datagram, in addition to its length.
///
/// Because of this charge, a burst of small broadcasts fills the window early. The remaining broadcasts queue up, and
/// are then packed into shared datagrams.
const DATAGRAM_CHARGE: usize = 900;

/// Number of timeouts after which a peer counts as silent, if it has answered nothing meanwhile.
const SILENT_AFTER: u8 = 2;

/// Number of timeouts after which a copy fails, even if the peer acknowledges other copies.
const TIMEOUTS_MAX: u8 = 6;

/// Delay between the first ack of a delegated copy and the first poll. Two retransmission timeouts are added to it.
const POLL_AFTER: Duration = Duration::from_millis(300);

/// Maximum number of doublings of a timeout.
const BACKOFF_MAX: u8 = 3;

/// Age at which a copy fails at its next timeout. Otherwise a peer that never finishes could tie up memory forever.
const LIFETIME: Duration = Duration::from_secs(30);

/// Queueing delay from which a copy reports congestion to the origin of the broadcast.
const CONGESTED_WAIT: Duration = Duration::from_millis(250);

/// Increase of the round-trip time from which a loss is reported as congestion. A full queue causes both delay and
/// loss, whereas an unreliable link causes only loss.
const CONGESTED_EXCESS: Duration = Duration::from_millis(50);

/// The result of sending a copy.
#[derive(Debug)]
pub(super) enum Outcome {
    /// The recipient has the piece, and has finished forwarding it.
    Done { task: Task, is_congested: bool },
    /// The recipient did not acknowledge the piece, or did not finish forwarding it.
    Failed(Task),
}

/// A message that the transport wants to write into a datagram.
#[derive(Clone, Copy, Debug)]
pub(super) enum Transmission<'a> {
    /// The piece of a task.
    Piece(&'a Task, Ticket),
    /// A poll for the deferred ack.
    Poll(Ticket),
}

#[derive(Clone, Copy, Debug)]
enum State {
    Queued,
    InFlight { sent_at: Instant, len: usize, charge: usize, pacer: SendState },
    Delegated,
}

/// A task on its way to one recipient.
#[derive(Debug)]
struct OutgoingCopy {
    task: Task,
    to: MemberId,
    state: State,
    /// The copy's deadline in `Transport::timers`. `None` while the copy is queued.
    deadline: Option<Instant>,
    created_at: Instant,
    /// The time and attempt number of the oldest transmission that has not been acknowledged.
    unanswered_since: Option<(Instant, u8)>,
    /// Number of transmissions so far; wraps around.
    transmissions: u8,
    /// Number of timeouts since the last ack of this copy.
    timeouts: u8,
    /// Number of acks in which the recipient reported that it is still forwarding the piece.
    delegations: u8,
    is_congested: bool,
}

impl OutgoingCopy {
    /// Returns whether the next transmission is only a poll. After an unanswered poll, the whole piece is sent again.
    const fn is_poll(&self) -> bool {
        self.delegations > 0 && self.timeouts == 0
    }
}

/// The unfinished copies of this node, with their queues and timers.
#[derive(Debug)]
pub(super) struct Transport {
    copies: BTreeMap<u32, OutgoingCopy>,
    timers: BTreeSet<(Instant, u32)>,
    /// The peers with queued copies and an open window, in the order in which they are served.
    ready: VecDeque<MemberId>,
    queued_bytes: usize,
    next_ticket: u32,
    outcomes: VecDeque<Outcome>,
    peers: Peers,
    pacer: Pacer,
}

impl Transport {
    /// Creates a transport. `first_ticket` must be random, so that acks for an earlier boot match nothing.
    pub(super) fn new(first_ticket: u32) -> Self {
        Self {
            copies: BTreeMap::new(),
            timers: BTreeSet::new(),
            ready: VecDeque::new(),
            queued_bytes: 0,
            next_ticket: first_ticket,
            outcomes: VecDeque::new(),
            peers: Peers::default(),
            pacer: Pacer::new(),
        }
    }

    pub(super) const fn pacer(&self) -> &Pacer {
        &self.pacer
    }

    pub(super) const fn peers(&self) -> &Peers {
        &self.peers
    }

    /// Number of unfinished copies.
    pub(super) fn len(&self) -> usize {
        self.copies.len()
    }

    /// Returns whether sending all queued copies at the current rate would take longer than `time`.
    pub(super) fn has_queue_beyond(&self, time: Duration) -> bool {
        self.queued_bytes > self.pacer.bytes_in(time)
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        let timer = self.timers.first().map(|&(at, _)| at);
        Instant::first([timer, (!self.ready.is_empty()).then(|| self.pacer.ready_at())])
    }

    pub(super) fn pop_outcome(&mut self) -> Option<Outcome> {
        self.outcomes.pop_front()
    }

    // ── Sending ─────────────────────────────────────────────────────────────────────────────────

    /// Queues a copy for a member.
    pub(super) fn send(&mut self, now: Instant, to: MemberId, task: Task) {
        let number = self.next_ticket;
        self.next_ticket = number.wrapping_add(1);
        self.queued_bytes += task.fragment.wire_len();
        let copy = OutgoingCopy {
            task,
            to,
            state: State::Queued,
            deadline: None,
            created_at: now,
            unanswered_since: None,
            transmissions: 0,
            timeouts: 0,
            delegations: 0,
            is_congested: false,
        };
        self.copies.insert(number, copy);
        self.peers.entry(to).queue.push_back(number);
        self.wake(to);
    }

    /// Puts a peer into the list of those to serve, if it has queued copies and its window is open.
    fn wake(&mut self, member: MemberId) {
        let peer = self.peers.entry(member);
        if !peer.is_ready && !peer.queue.is_empty() && peer.in_flight < window(peer, &self.pacer) {
            peer.is_ready = true;
            self.ready.push_back(member);
        }
    }

    /// Returns the peer that gets the next datagram, if the pacer allows one. The caller must pass the peer to
    /// [`fill`](Self::fill), or the peer's queue stalls.
    pub(super) fn next_recipient(&mut self, now: Instant) -> Option<MemberId> {
        if self.pacer.ready_at() > now {
            return None;
        }
        self.ready.pop_front()
    }

    /// Fills one datagram by passing the peer's queued copies to `write`.
    ///
    /// `write` must return the number of bytes written, or `None` if the datagram is full. A copy that does not fit an
    /// empty datagram fails.
    pub(super) fn fill(
        &mut self,
        now: Instant,
        table: &Table,
        to: MemberId,
        mut write: impl FnMut(Transmission<'_>) -> Option<usize>,
    ) {
        let timeout = self.peers.timeout(table, to);
        let peer = self.peers.entry(to);
        peer.is_ready = false;
        let earlier_timeouts = if peer.is_silent() { SILENT_AFTER } else { 0 };
        let (mut overhead, mut unfit) = (Some(DATAGRAM_CHARGE), None);
        while let Some(&number) = peer.queue.front() {
            let copy =
                self.copies.get_mut(&number).filter(|copy| matches!(copy.state, State::Queued));
            let Some(copy) = copy else {
                peer.queue.pop_front();
                continue;
            };
            let ticket = Ticket { number, attempt: copy.transmissions };
            let transmission = match copy.is_poll() {
                true => Transmission::Poll(ticket),
                false => Transmission::Piece(&copy.task, ticket),
            };
            let Some(len) = write(transmission) else {
                unfit = overhead.map(|_| number);
                break;
            };
            peer.queue.pop_front();
            let charge = len + overhead.take().unwrap_or(0);
            peer.in_flight += charge;
            self.queued_bytes -= copy.task.fragment.wire_len();
            copy.state =
                State::InFlight { sent_at: now, len, charge, pacer: self.pacer.on_send(now, len) };
            copy.is_congested |= copy.transmissions == 0 && now >= copy.created_at + CONGESTED_WAIT;
            copy.unanswered_since.get_or_insert((now, copy.transmissions));
            copy.transmissions = copy.transmissions.wrapping_add(1);
            let deadline = now + back_off(timeout, copy.timeouts + earlier_timeouts);
            copy.deadline = Some(deadline);
            self.timers.insert((deadline, number));
        }
        if let Some(number) = unfit {
            self.fail(number);
        }
        self.wake(to);
    }

    // ── Answers ─────────────────────────────────────────────────────────────────────────────────

    /// Handles an ack. The ticket alone identifies the copy, because a peer may answer from another address.
    pub(super) fn on_ack(&mut self, now: Instant, table: &Table, ack: PieceAck, is_busy: bool) {
        let Some(mut copy) = self.take(ack.ticket.number, Some(now)) else { return };
        self.peers.on_answer(now, copy.to);
        if !ack.is_deferred {
            self.measure(now, table, &mut copy, ack.ticket.attempt);
        }
        self.peers.note_busy(now, copy.to, is_busy);
        self.wake(copy.to);
        // If the recipient has nothing to forward, the copy is done even if the ack claims otherwise.
        if ack.is_done || copy.task.scope == Scope::Recipient {
            let is_congested = copy.is_congested || ack.is_congested;
            self.outcomes.push_back(Outcome::Done { task: copy.task, is_congested });
            return;
        }
        let wait = POLL_AFTER + self.peers.timeout(table, copy.to) * 2;
        let deadline = (now + back_off(wait, copy.delegations)).min(copy.created_at + LIFETIME);
        (copy.state, copy.deadline) = (State::Delegated, Some(deadline));
        (copy.timeouts, copy.unanswered_since) = (0, None);
        copy.delegations = copy.delegations.saturating_add(1);
        self.timers.insert((deadline, ack.ticket.number));
        self.copies.insert(ack.ticket.number, copy);
    }

    /// Updates the round-trip time, the loss statistics and the pacer from the ack of transmission number `attempt`.
    fn measure(&mut self, now: Instant, table: &Table, copy: &mut OutgoingCopy, attempt: u8) {
        let is_last = attempt == copy.transmissions.wrapping_sub(1);
        match (copy.state, copy.unanswered_since) {
            (State::InFlight { sent_at, pacer, .. }, _) if is_last => {
                let (rtt, follows_loss) = (now.saturating_since(sent_at), copy.timeouts > 0);
                if follows_loss {
                    self.peers.entry(copy.to).mark_strained(now);
                }
                if let Some(excess) = self.peers.measure(table, copy.to, rtt) {
                    copy.is_congested |= follows_loss && excess >= CONGESTED_EXCESS;
                    self.pacer.on_ack(now, pacer, rtt, excess, follows_loss);
                }
            }
            // The ack is for the first transmission, which was delayed and not lost. The timeout was too short.
            (_, Some((sent_at, first))) if first == attempt => {
                self.peers.measure(table, copy.to, now.saturating_since(sent_at));
            }
            _ => {}
        }
    }

    /// Handles the answer to a ping, which ends the peer's silence.
    pub(super) fn on_pong(&mut self, now: Instant, table: &Table, from: MemberId, rtt: Duration) {
        self.peers.on_answer(now, from);
        self.peers.measure(table, from, rtt);
        self.wake(from);
    }

    // ── Timeouts ────────────────────────────────────────────────────────────────────────────────

    /// Handles the copies whose deadline has come.
    pub(super) fn run_timers(&mut self, now: Instant, table: &Table) {
        while let Some(&(_, number)) = self.timers.first().filter(|&&(at, _)| at <= now) {
            if self.extend_deadline(now, table, number) {
                continue;
            }
            let Some(mut copy) = self.take(number, None) else { break };
            copy.timeouts += u8::from(matches!(copy.state, State::InFlight { .. }));
            let to = copy.to;
            let answered_at = self.peers.get(to).and_then(|peer| peer.answered_at);
            let is_ignored =
                copy.unanswered_since.is_some_and(|(since, _)| answered_at < Some(since));
            let is_silent = is_ignored && copy.timeouts >= SILENT_AFTER;
            if is_silent || copy.timeouts >= TIMEOUTS_MAX || now >= copy.created_at + LIFETIME {
                self.peers.entry(to).mark_strained(now);
                self.outcomes.push_back(Outcome::Failed(copy.task));
            } else {
                (copy.state, copy.deadline) = (State::Queued, None);
                self.queued_bytes += copy.task.fragment.wire_len();
                self.copies.insert(number, copy);
                self.peers.entry(to).queue.push_front(number);
            }
            if is_silent && self.peers.mark_silent(now, to) {
                self.fail_queued(to);
            }
            self.wake(to);
        }
    }

    /// Extends the deadline of an in-flight copy if the timeout has grown since it was sent. Returns `true` if
    /// extended.
    fn extend_deadline(&mut self, now: Instant, table: &Table, number: u32) -> bool {
        let Some(copy) = self.copies.get_mut(&number) else { return false };
        let (State::InFlight { sent_at, .. }, Some(before)) = (copy.state, copy.deadline) else {
            return false;
        };
        let deadline = sent_at + self.peers.timeout(table, copy.to);
        if deadline <= now {
            return false;
        }
        self.timers.remove(&(before, number));
        self.timers.insert((deadline, number));
        copy.deadline = Some(deadline);
        true
    }

    /// Runs the periodic work of a gossip tick, and fails the queued copies of unreachable peers.
    pub(super) fn on_tick(&mut self, now: Instant, table: &Table) {
        self.pacer.relax(now);
        self.peers.expire(now);
        let is_lost = |&peer: &MemberId| self.peers.fitness(now, table, peer) > Fitness::Silent;
        for peer in self.peers.silent().filter(is_lost).collect::<Vec<_>>() {
            self.fail_queued(peer);
        }
    }

    fn fail_queued(&mut self, to: MemberId) {
        let Some(queue) = self.peers.take_queue(to) else { return };
        for number in queue {
            if self.copies.get(&number).is_some_and(|copy| matches!(copy.state, State::Queued)) {
                self.fail(number);
            }
        }
    }

    fn fail(&mut self, number: u32) {
        if let Some(copy) = self.take(number, None) {
            self.outcomes.push_back(Outcome::Failed(copy.task));
        }
    }

    /// Removes a copy, and releases its timer and its share of the queue or of the window.
    fn take(&mut self, number: u32, acknowledged_at: Option<Instant>) -> Option<OutgoingCopy> {
        let copy = self.copies.remove(&number)?;
        if let Some(deadline) = copy.deadline {
            self.timers.remove(&(deadline, number));
        }
        match copy.state {
            State::Queued => self.queued_bytes -= copy.task.fragment.wire_len(),
            State::InFlight { len, charge, .. } => {
                self.pacer.on_settled(len, acknowledged_at);
                self.peers.entry(copy.to).in_flight -= charge;
            }
            State::Delegated => {}
        }
        Some(copy)
    }

    pub(super) fn check(&self) {
        let is_queued = |copy: &&OutgoingCopy| matches!(copy.state, State::Queued);
        let queued = self.copies.values().filter(is_queued);
        let bytes: usize = queued.clone().map(|copy| copy.task.fragment.wire_len()).sum();
        assert_eq!(bytes, self.queued_bytes, "the queued bytes are counted");
        let timers = self.copies.len() - queued.count();
        assert_eq!(timers, self.timers.len(), "every copy that is not queued has a timer");
    }
}

/// Returns the maximum bytes in flight to a peer. A silent peer gets one datagram at a time.
fn window(peer: &Peer, pacer: &Pacer) -> usize {
    if peer.is_silent() {
        return 1;
    }
    PEER_WINDOW.saturating_add(pacer.bytes_in(peer.base_rtt().unwrap_or_default()))
}

fn back_off(timeout: Duration, doublings: u8) -> Duration {
    timeout * (1 << doublings.min(BACKOFF_MAX))
}

#[cfg(test)]
mod tests {
    use alloc::sync::Arc;

    use super::super::fragment::Fragment;
    use super::*;
    use crate::broadcast::rumor::Rumor;
    use crate::identity::Channel;
    use crate::wire::relay::{Position, Scope};

    /// A transport with one copy for one peer.
    struct Sender {
        transport: Transport,
        table: Table,
        peer: MemberId,
        now: Instant,
    }

    impl Sender {
        fn new() -> Self {
            let (table, _) = Table::sample(1);
            let (peer, now) = (table.find(b"0").unwrap(), Instant::ZERO);
            let position = Position { feed: 1, serial: 0 };
            let fragment =
                Arc::new(Fragment::whole(&Rumor::sample(Channel(1)), position, now).unwrap());
            let task = Task {
                fragment,
                scope: Scope::Cluster,
                duty: None,
                may_detour: false,
                failures: 0,
            };
            let mut transport = Transport::new(7);
            transport.send(now, peer, task);
            Self { transport, table, peer, now }
        }

        /// Advances to the next transmission, and returns its ticket and whether it is a poll. `None` if the copy has
        /// ended.
        fn transmit(&mut self) -> Option<(Ticket, bool)> {
            let mut sent = None;
            while sent.is_none() {
                self.now = self.now.max(self.transport.deadline()?);
                self.transport.run_timers(self.now, &self.table);
                let Some(to) = self.transport.next_recipient(self.now) else { continue };
                self.transport.fill(self.now, &self.table, to, |transmission| {
                    sent = Some(match transmission {
                        Transmission::Piece(_, ticket) => (ticket, false),
                        Transmission::Poll(ticket) => (ticket, true),
                    });
                    Some(100)
                });
                self.transport.check();
            }
            sent
        }

        fn acknowledge(&mut self, ticket: Ticket, is_done: bool, is_congested: bool) {
            let ack = PieceAck { ticket, is_done, is_congested, is_deferred: false };
            self.transport.on_ack(self.now, &self.table, ack, false);
        }

        #[track_caller]
        fn assert_failed(&mut self, fitness: Fitness) {
            assert!(matches!(self.transport.pop_outcome(), Some(Outcome::Failed(_))));
            assert_eq!(self.transport.peers().fitness(self.now, &self.table, self.peer), fitness);
            assert_eq!(self.transport.peers().get(self.peer).unwrap().in_flight, 0);
            assert_eq!(self.transport.len(), 0);
        }
    }

    #[test]
    fn a_copy_fails_soon_if_its_peer_answers_nothing() {
        let mut sender = Sender::new();
        let attempts = core::iter::from_fn(|| sender.transmit()).map(|(ticket, _)| ticket.attempt);
        assert!(attempts.eq(0..SILENT_AFTER));
        sender.assert_failed(Fitness::Silent);
    }

    #[test]
    fn a_copy_is_retransmitted_longer_and_ever_more_rarely_if_its_peer_answers_pings() {
        let (mut sender, mut times) = (Sender::new(), Vec::new());
        while sender.transmit().is_some() {
            times.push(sender.now.saturating_since(Instant::ZERO));
            sender.transport.on_pong(
                sender.now,
                &sender.table,
                sender.peer,
                Duration::from_millis(1),
            );
        }
        assert_eq!(times.len(), usize::from(TIMEOUTS_MAX));
        assert_eq!(times[3] - times[2], (times[2] - times[1]) * 2);
        sender.assert_failed(Fitness::Strained);
    }

    #[test]
    fn a_peer_that_is_never_done_is_polled_until_the_copy_is_too_old() {
        let mut sender = Sender::new();
        while let Some((ticket, is_poll)) = sender.transmit() {
            assert!(is_poll == (ticket.attempt > 0) && sender.now < Instant::ZERO + LIFETIME);
            sender.acknowledge(ticket, false, false);
        }
        assert_eq!(sender.now, Instant::ZERO + LIFETIME);
        sender.assert_failed(Fitness::Strained);
    }

    #[test]
    fn a_copy_reports_congestion_of_its_own_queue_and_of_its_scope() {
        let cases = [(CONGESTED_WAIT / 2, false), (CONGESTED_WAIT, false), (Duration::ZERO, true)];
        let reports = cases.map(|(wait, is_congested)| {
            let mut sender = Sender::new();
            sender.now += wait;
            let (ticket, _) = sender.transmit().unwrap();
            sender.acknowledge(ticket, true, is_congested);
            let Some(Outcome::Done { is_congested, .. }) = sender.transport.pop_outcome() else {
                panic!("the copy is done");
            };
            is_congested
        });
        assert_eq!(reports, [false, true, true]);
    }

    #[test]
    fn only_an_immediate_ack_measures_the_round_trip() {
        let rtt = Duration::from_millis(5);
        let measured = [false, true].map(|is_deferred| {
            let mut sender = Sender::new();
            let (ticket, _) = sender.transmit().unwrap();
            let ack = PieceAck { ticket, is_done: true, is_congested: false, is_deferred };
            sender.transport.on_ack(sender.now + rtt, &sender.table, ack, false);
            sender.transport.peers().get(sender.peer).unwrap().base_rtt()
        });
        assert_eq!(measured, [Some(rtt), None]);
    }
}
