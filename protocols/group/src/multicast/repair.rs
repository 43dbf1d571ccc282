//! Acknowledgement and retransmission of *parcels*, the numbered batches in which messages travel.
//!
//! Each sender's log of parcels has one *keeper*: the sender or, after its death, the next member by name. The other
//! members send their acknowledgements to the keeper, which retransmits the parcels that they lack. The keeper also
//! announces the *stable* number, up to which all members have the parcels and may drop them.
//!
//! A keeper that has taken over from a dead sender may lack parcels itself. It then sends its own acknowledgement to
//! the members that have more, and they retransmit to the keeper.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::time::Duration;

use rumormill::Instant;

use super::message::{LogStatus, Message, RANGES_MAX, SelectiveAck, id};
use super::parcel::Parcel;
use super::sender_log::{BACKOFF_MIN, KEEP_FOR_GONE, LOST_AFTER, LastReport, Receiver, SenderLog};
use super::{ACK_DELAY, ACK_DELAY_SHORT, KEPT_MAX, Multicast, set_earlier};
use crate::machine::Peer;

/// Interval at which a keeper looks for members that lack parcels.
const RETRANSMIT_INTERVAL: Duration = Duration::from_millis(100);
/// Interval at which we repeat the acknowledgement of a log that has no gaps but still holds parcels. We may be the
/// only member that has those parcels, so the keeper must learn of them.
const ACK_AGAIN_AFTER: Duration = Duration::from_secs(2);
/// Maximum number of parcels sent to one member at a time.
const PARCELS_AT_ONCE: usize = 32;

impl Multicast {
    pub(super) fn on_broadcast(&mut self, from: &Peer, stable: u64, parcel: Parcel) {
        let sender = parcel.id.from.clone();
        // Gossip replays old broadcasts, so a broadcast does not show that its sender belongs to the present order.
        let is_on_hold = self.total.is_some()
            && sender != self.own
            && self.logs.get(&sender).is_none_or(|log| log.is_on_hold);
        if sender == *from
            && let Some(log) = self.log(from)
        {
            log.mark_stable(stable);
        }
        self.on_parcel(parcel, ACK_DELAY);
        if is_on_hold && let Some(log) = self.logs.get_mut(&sender) {
            log.is_on_hold = true;
        }
    }

    pub(super) fn on_parcel(&mut self, parcel: Parcel, ack_after: Duration) {
        let now = self.now;
        let from = parcel.id.from.clone();
        // Only this member adds to its own log.
        if from == self.own {
            return;
        }
        let is_full = self.kept > KEPT_MAX;
        let Some(log) = self.log(&from) else { return };
        // When memory is short, accept only the next parcel in sequence. The keeper will retransmit the others.
        if is_full && parcel.id.number != log.received + 1 {
            return;
        }
        let is_new = log.accept(now, parcel.clone());
        let has_gap = log.has_gap();
        if !is_new {
            // A duplicate means that the keeper does not know that we have the parcel, so acknowledge it again.
            log.last_report = None;
        }
        set_earlier(
            &mut self.ack_at,
            now + if has_gap { ack_after.min(ACK_DELAY_SHORT) } else { ack_after },
        );
        if is_new {
            self.kept += parcel.cost();
            self.queue_for_delivery(parcel);
        }
        // With the sender gone, this member may be the keeper of the log.
        if !self.members.contains(&from) {
            set_earlier(&mut self.resend_at, now + RETRANSMIT_INTERVAL);
        }
    }

    /// Handles a change of members, which may give some logs a new keeper.
    pub(super) fn change_keepers(&mut self, before: BTreeSet<Peer>) {
        let (now, members) = (self.now, &self.members);
        self.gone.extend(before.into_iter().map(|peer| (peer, now)));
        self.gone.retain(|peer, _| !members.contains(peer));
        for (from, log) in &mut self.logs {
            log.last_report = None;
            log.gone_at = if members.contains(from) { None } else { log.gone_at.or(Some(now)) };
            for (peer, receiver) in &mut log.receivers {
                if members.contains(peer) {
                    receiver.gone_at = None;
                } else {
                    receiver.gone_at.get_or_insert(now);
                }
            }
        }
        self.other_order_peers.retain(|peer| members.contains(peer));
        self.state_requesters.retain(|peer| members.contains(peer));
        set_earlier(&mut self.ack_at, now + ACK_DELAY_SHORT);
        set_earlier(&mut self.resend_at, now + ACK_DELAY_SHORT);
    }

    /// Stops or restarts the time for which parcels are kept for dead members, as a total order loses or regains its majority.
    ///
    /// Suppose that A is cut off for minutes, sends a parcel, and then finds B before it finds C. If A had stopped waiting for C,
    /// B's acknowledgement would make both drop the parcel. C would then need a snapshot, although it has never left the majority.
    pub(super) fn on_majority_changed(&mut self) {
        if !self.serves {
            self.cut_off_at = Some(self.now);
        } else if let Some(since) = self.cut_off_at.take() {
            let pause = self.now.saturating_since(since);
            for (_, at) in self.gone.iter_mut().filter(|(peer, _)| self.dead.contains(&peer.name)) {
                *at = self.now.min(*at + pause);
            }
        }
    }

    // ── Receiving side ──────────────────────────────────────────────────────────────────────────

    fn give_up_lost(&mut self) {
        self.kept = self.bytes_kept();
        for log in self.logs.values_mut() {
            if log.is_stuck() && log.is_lost(self.now) {
                log.give_up(self.order);
            }
        }
    }

    /// Acknowledges received parcels to the keepers of their logs.
    pub(super) fn send_acks(&mut self) {
        self.give_up_lost();
        let now = self.now;
        let mut acks: BTreeMap<&Peer, Vec<SelectiveAck>> = BTreeMap::new();
        let mut again_at = None;
        for (from, log) in &mut self.logs {
            let Some(keeper) = Self::keeper(&self.members, from) else { continue };
            if *keeper == self.own || (log.is_on_hold && keeper != from) {
                continue;
            }
            let is_due = log.last_report.is_none_or(|told| {
                told.received != log.received
                    || (told.again_at <= now && (log.has_gap() || !log.is_empty()))
            });
            if is_due {
                let ack =
                    SelectiveAck { upto: id(from, log.received), ranges: log.ranges(RANGES_MAX) };
                acks.entry(keeper).or_default().push(ack);
                log.last_report = Some(LastReport::now(now, log.received, log.last_report));
            }
            let pause = if log.has_gap() { Duration::ZERO } else { ACK_AGAIN_AFTER };
            if let Some(told) = log.last_report
                && (log.has_gap() || !log.is_empty())
            {
                set_earlier(&mut again_at, told.again_at.max(now + pause));
            }
        }
        let acks: Vec<_> = acks.into_iter().map(|(to, acks)| (to.clone(), acks)).collect();
        for (to, acks) in acks {
            self.send(&to, Message::SelectiveAck(acks));
        }
        if let Some(again_at) = again_at {
            set_earlier(&mut self.ack_at, again_at);
        }
    }

    /// Handles a keeper's report on the existing parcels of a log.
    pub(super) fn on_log_status(&mut self, from: &Peer, known: &LogStatus) {
        let now = self.now;
        // Ignore reports about our own log, for which we are the authority.
        if known.stable.from == self.own {
            return;
        }
        let Some(log) = self.log(&known.stable.from) else { return };
        log.note_last(now, known.last);
        log.mark_stable(known.stable.number);
        let is_behind = log.received + 1 < known.first;
        // The keeper is still waiting for acknowledgements, or we lack parcels. Either way it needs our
        // acknowledgement.
        if log.received < known.last || known.stable.number < known.last {
            log.last_report = None;
            set_earlier(&mut self.ack_at, now + ACK_DELAY);
        }
        if is_behind {
            self.request_state(from);
        }
    }

    // ── Retransmitting side ─────────────────────────────────────────────────────────────────────

    /// Handles a member's acknowledgement, which also shows its missing parcels.
    pub(super) fn on_ack(&mut self, from: &Peer, ack: &SelectiveAck) {
        let (now, keeps) = (self.now, self.keeps(&ack.upto.from));
        let (sender, upto) = (ack.upto.from.clone(), ack.upto.number);
        let is_own = sender == self.own;
        let keeps = keeps && self.members.contains(from);
        if let Some(log) =
            self.logs.get_mut(&sender).filter(|log| keeps && log.receivers.is_empty())
        {
            // Without the other receivers, the first acknowledgement would count as that of all members.
            log.set_receivers(now, &sender, &self.own, &self.members, &self.gone);
        }
        let Some(log) = self.log(&sender) else { return };
        let top = ack.top();
        if !is_own {
            log.note_last(now, top);
        }
        let mut may_resend = log.answer_at.is_none_or(|at| at <= now);
        if keeps {
            let receiver = log.receivers.entry(from.clone()).or_insert_with(|| Receiver::new(now));
            may_resend = upto > receiver.received || receiver.answer_at <= now;
            receiver.on_ack(now, upto);
            receiver.top = top;
            let all = log.received_by_all();
            log.mark_stable(all);
        }
        let mut replies: Vec<Message> = Vec::new();
        if may_resend {
            let parcels = missing_parcels(log, ack, top, now);
            replies.extend(parcels.into_iter().map(Message::Resent));
            let only_known = log.last_only_in_state(|number| ack.lacks(number));
            if upto + 1 < log.first() || only_known.is_some() {
                let mut known = log_status(&sender, log);
                known.first = known.first.max(only_known.map_or(0, |number| number + 1));
                replies.push(Message::LogStatus([known].into()));
            }
            if !replies.is_empty() {
                match log.receivers.get_mut(from) {
                    Some(receiver) => receiver.on_answered(now),
                    None => log.answer_at = Some(now + ACK_DELAY),
                }
            }
        }
        if keeps && log.announced_stable >= upto && log.received_by_all() >= upto {
            replies.push(Message::LogStatus([log_status(&sender, log)].into()));
        }
        for reply in replies {
            self.send(from, reply);
        }
        set_earlier(&mut self.resend_at, now + ACK_DELAY_SHORT);
    }

    /// Retransmits missing parcels of the logs whose keeper is this member.
    pub(super) fn retransmit(&mut self) {
        self.give_up_lost();
        let now = self.now;
        // Stop keeping parcels for a departed member once it has restarted, since its earlier boot cannot return.
        let is_replaced = |peer: &Peer| self.members.iter().any(|other| other.name == peer.name);
        self.gone.retain(|peer, at| {
            let counted_until = self.cut_off_at.filter(|_| self.dead.contains(&peer.name));
            counted_until.unwrap_or(now) < *at + KEEP_FOR_GONE && !is_replaced(peer)
        });
        let mut known_to: BTreeMap<Peer, Vec<LogStatus>> = BTreeMap::new();
        let mut messages: Vec<(Peer, Message)> = Vec::new();
        let mut is_over = true;
        for (sender, log) in &mut self.logs {
            if let Some(gone_at) = log.gone_at.filter(|_| log.is_on_hold && log.is_stuck()) {
                set_earlier(&mut self.resend_at, gone_at + LOST_AFTER);
            }
            if log.is_on_hold || Self::keeper(&self.members, sender) != Some(&self.own) {
                log.receivers.clear();
                continue;
            }
            log.set_receivers(now, sender, &self.own, &self.members, &self.gone);
            let mut lacking = log.take_lagging(now);
            for peer in &lacking {
                let received = log.receivers.get(peer).map_or(0, |receiver| receiver.received);
                let old = log.older(received + 1, in_flight_since(now)).take(PARCELS_AT_ONCE / 4);
                if received < log.received && received + 1 >= log.first() {
                    messages
                        .extend(old.map(|parcel| (peer.clone(), Message::Resent(parcel.clone()))));
                } else {
                    // The member will answer with its missing parcels, or ask for a state.
                    known_to.entry(peer.clone()).or_default().push(log_status(sender, log));
                }
            }
            if log.update_stable() {
                lacking = log.receivers.keys().cloned().collect();
                for peer in &lacking {
                    known_to.entry(peer.clone()).or_default().push(log_status(sender, log));
                }
            }
            let ahead = log.members_ahead(now);
            if !ahead.is_empty() {
                let ack =
                    SelectiveAck { upto: id(sender, log.received), ranges: log.ranges(RANGES_MAX) };
                log.last_report = Some(LastReport::now(now, log.received, log.last_report));
                messages.extend(
                    ahead
                        .into_iter()
                        .map(|peer| (peer, Message::SelectiveAck([ack.clone()].into()))),
                );
            }
            is_over &= log.is_complete();
            if let Some(gone_at) = log.gone_at.filter(|_| log.is_stuck()) {
                set_earlier(&mut self.resend_at, gone_at + LOST_AFTER);
            }
        }
        for (to, known) in known_to {
            messages.push((to, Message::LogStatus(known)));
        }
        self.messages.extend(messages.into_iter().map(|(to, message)| (Some(to), message)));
        if !is_over {
            set_earlier(&mut self.resend_at, now + RETRANSMIT_INTERVAL);
        }
    }
}

/// Returns the time after which a parcel must have arrived here to count as still in flight to other members.
fn in_flight_since(now: Instant) -> Instant {
    let pause = u64::try_from(BACKOFF_MIN.as_micros()).unwrap_or(u64::MAX);
    Instant::from_micros(now.as_micros().saturating_sub(pause))
}

fn log_status(sender: &Peer, log: &SenderLog) -> LogStatus {
    // A member that has just joined may lack parcels that were already stable.
    let stable = log.stable.min(log.received_by_all());
    LogStatus { stable: id(sender, stable), first: log.first(), last: log.last }
}

/// Returns the parcels to retransmit for an acknowledgement: those in its gaps, and later ones that are overdue.
fn missing_parcels(log: &SenderLog, ack: &SelectiveAck, top: u64, now: Instant) -> Vec<Parcel> {
    let mut found = Vec::new();
    let mut next = ack.upto.number + 1;
    for &(missing, present) in &ack.ranges {
        let gap = log.between(next, next + missing).filter(|parcel| !log.is_in_transit(parcel));
        found.extend(gap.take(PARCELS_AT_ONCE - found.len()).cloned());
        next += missing + present;
    }
    // An acknowledgement with the maximum number of ranges may be truncated, so the member may have later parcels.
    if ack.ranges.len() < RANGES_MAX {
        let tail = log.older(top + 1, in_flight_since(now)).take(PARCELS_AT_ONCE - found.len());
        found.extend(tail.cloned());
    }
    found
}
