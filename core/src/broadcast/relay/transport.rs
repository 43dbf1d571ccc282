//! Reliable, paced delivery of copies to the next member.
//!
//! A copy passes through these states:
//!
//! | state | ends with | then |
//! |---|---|---|
//! | queued | room in the peer's window, and the pacer's permission | in flight |
//! | in flight | an ack | done; or delegated, if the recipient has copies of its own to send |
//! | | a timeout | queued again; failed if the peer is silent, or after six transmissions |
//! | delegated | the deferred ack | done |
//! | | a timeout | queued as a poll, because the recipient may have died or its ack may be lost |
//!
//! The transport does not know where else a failed copy could go. It reports an [`Outcome`], and the
//! [forwarder](super::forwarder) decides.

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

/// Room in a peer's receive buffer that this node may fill, besides the bytes that the path holds. Linux gives a socket
/// some 208 kB by default.
const PEER_WINDOW: usize = 128 << 10;

/// Room that a datagram takes in a receive buffer besides its bytes. A burst of small broadcasts therefore closes the
/// window early, and the rest shares datagrams.
const DATAGRAM_CHARGE: usize = 900;

/// Number of timeouts after which a peer counts as silent, if it has answered nothing meanwhile.
const SILENT_AFTER: u8 = 2;

/// Number of timeouts after which a copy fails although its peer answers others.
const TIMEOUTS_MAX: u8 = 6;

/// Time after an ack until the first poll, besides two retransmission timeouts.
const POLL_AFTER: Duration = Duration::from_millis(300);

/// Maximum number of doublings of a timeout.
const BACKOFF_MAX: u8 = 3;

/// Age at which a copy fails in any state, so that a peer cannot hold memory by never being done.
const LIFETIME: Duration = Duration::from_secs(30);

/// A copy that waited this long in the queue reports congestion to the origin.
const CONGESTED_WAIT: Duration = Duration::from_millis(250);

/// A lost copy reports congestion if its peer's round trip has this excess. A full queue causes both, a bad link only
/// the loss.
const CONGESTED_EXCESS: Duration = Duration::from_millis(50);

/// The end of a copy.
#[derive(Debug)]
pub(super) enum Outcome {
    /// The recipient has done all that it can for the scope.
    Done { task: Task, is_congested: bool },
    /// The recipient did not take the piece.
    Failed(Task),
}

/// What the transport writes into a datagram.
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
    /// The entry in the transport's timers, unless the copy is queued.
    deadline: Option<Instant>,
    created_at: Instant,
    /// The first transmission since the last ack of this copy, with its attempt.
    unanswered_since: Option<(Instant, u8)>,
    /// Number of transmissions so far; wraps around.
    transmissions: u8,
    /// Number of timeouts since the last ack of this copy.
    timeouts: u8,
    /// Number of acks that said that the recipient is not done yet.
    delegations: u8,
    is_congested: bool,
}

impl OutgoingCopy {
    /// Returns whether a poll suffices, because the recipient has acknowledged the piece and has not been silent since.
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

    /// Returns whether the queued copies take longer than `time` at the pacer's rate.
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

    /// Offers a peer's queued copies to `write`, which returns the bytes that it has written, or `None` when the
    /// datagram is full. A copy that does not even fit an empty datagram fails.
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
        // A recipient without a scope has nothing to wait for, and must not hold the copy by claiming otherwise.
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

    /// Learns from the ack of one transmission: the round trip, and whether an earlier transmission was lost.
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
            // The timeout was too short: the first transmission was only late.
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

    /// Gives a copy in flight more time if round trips have grown since it was sent. Returns whether it did.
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

    /// Does the periodic work, and ends the wait for peers that have been silent for too long.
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

/// Returns the room that unacknowledged datagrams may take at a peer. A silent peer gets one datagram at a time.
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

        /// Advances to the next transmission, and returns its ticket and whether it is a poll. `None` if the copy has ended.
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
