//! Discovers which members have opened which maps. Those members are the *holders* of a map.
//!
//! Tags are not enough for this purpose. They have room for only about thirty maps, and they spread by gossip, so the
//! tag of a new map arrives late. A member that opens a map therefore asks all other members directly.
//!
//! For example, A opens `flags` and asks B and C: "I have `flags`; do you?" Both say no, and A writes a key. Then B
//! opens `flags` and asks in turn. A learns from the question that B has the map, and B learns from the answer that A
//! has it. B now fetches the key before its application sees the map. Maps are never closed, so an answer stays valid
//! until the member fails or restarts.
//!
//! We treat another member according to its tags:
//!
//! - A member with the tag `in:m` has maps and answers questions. We ask until it answers, and wait up to 10 s for
//!   that. A map that is still loading stays incomplete until the answer comes.
//! - Any other member that understands Rumormill's messages is a *stranger*. It may have just opened its first map, or
//!   it may never answer. We ask it for 10 s, but wait only during the first second after meeting it.
//!   If the stranger's metadata cannot carry the tag, a map that knows no established holder stays incomplete until we have
//!   [checked the silence](silence).
//!
//! We cannot answer a member that we do not list yet, for example because its name still belongs to its old address.
//! But its questions show that a *successor* is on its way, for which the last holder of a map waits before it leaves.
//! The name of a killed member may be reserved for longer than that wait, so the holder makes its node admit the successor.

mod message;
mod silence;

use core::net::SocketAddr;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use rumormill::wire::META_LEN_MAX;
use rumormill::{
    BootEpoch, Delivery, Event, EventKind, Incarnation, Instant, Member, Node, NodeName, SendError,
    Sender,
};

use super::replication::Holders;
use crate::channels::MAPS;
use crate::tags::MAPS_TAG;
use message::{DiscoveryMessage, NAMES_LEN_MAX};
use silence::SilenceCheck;

/// Maximum time for which opening a map waits for a member that is known to answer questions.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum time for which opening a map waits for a stranger, counted from when we met the stranger.
const STRANGER_TIMEOUT: Duration = Duration::from_secs(1);
/// Delay before the first retransmission of a question. The delay doubles during the first `QUICK_ATTEMPTS` attempts.
const FIRST_PAUSE: Duration = Duration::from_millis(50);
/// Number of attempts with growing pauses, which take about 10 s. A stranger is not asked again afterwards.
const QUICK_ATTEMPTS: u32 = 8;
/// Attempt from which questions are sent over a stream, in case a firewall drops datagrams.
const FIRST_STREAM_ATTEMPT: u32 = 4;
/// Maximum number of questions in a millisecond, so that the answers of a large cluster fit the socket's buffer.
const QUESTIONS_PER_MS: usize = 32;
/// Time after its last question for which a member counts as a successor. It repeats an open question every 6.4 s, so
/// one repetition may be lost.
const ASKER_TIMEOUT: Duration = Duration::from_secs(14);
/// Maximum number of recent askers that are remembered.
const ASKERS_MAX: usize = 64;

/// Free bytes in a member's metadata from which that member would certainly have published the tag `in:m`.
const TAG_ROOM: usize = 16;
/// Milliseconds by which a copy must be older than ours to count as established. A younger one may be loading too.
const ESTABLISHED_AFTER_MS: u64 = 30_000;

/// The sender of a recent question.
#[derive(Debug)]
struct Asker {
    name: NodeName,
    asked_at: Instant,
    /// The source of its datagrams, if no live member has that address.
    unlisted_addr: Option<SocketAddr>,
}

impl Asker {
    fn is_waiting(&self, now: Instant) -> bool {
        now < self.asked_at + ASKER_TIMEOUT
    }
}

/// A member's support for maps, as its tags announce it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Support {
    Answers,
    Unknown,
}

/// A member's support for maps, and an identifier of its current process: the boot epoch, or else the incarnation. When
/// the fingerprint changes, the member's earlier answers may be outdated.
type Fingerprint = (Support, Result<BootEpoch, Incarnation>);

fn fingerprint(member: &Member<'_>) -> Fingerprint {
    let support = if member.tag(MAPS_TAG).is_some() { Support::Answers } else { Support::Unknown };
    (support, member.advert.map(|advert| advert.epoch).ok_or(member.incarnation))
}

/// Discovery state for one other live member.
#[derive(Debug)]
struct MemberMaps {
    fingerprint: Fingerprint,
    addr: SocketAddr,
    /// Time at which the member was met with this fingerprint.
    met_at: Instant,
    has_spoken: bool,
    /// Whether the member has said that it has one of our maps, but does not list us yet.
    has_deferred: bool,
    /// Whether the member's metadata has another format or is too long, so that a missing tag says nothing.
    may_lack_tag: bool,
    silence: SilenceCheck,
    /// Maps that both members have, each with the generation of the other member's copy.
    shared: BTreeMap<String, u64>,
    /// Maps about which the member has not answered yet, each with the deadline for the answer.
    unanswered: BTreeMap<String, Instant>,
    attempts: u32,
    ask_at: Option<Instant>,
}

impl MemberMaps {
    fn is_stranger(&self) -> bool {
        self.fingerprint.0 == Support::Unknown && !self.has_spoken
    }

    /// Returns whether the member is a stranger whose silence does not count as a "no" yet.
    fn is_unchecked(&self) -> bool {
        self.is_stranger() && (self.has_deferred || !self.silence.is_over())
    }

    /// Returns whether a loading map must wait for the check of this member's silence.
    ///
    /// `has_source` says that an established holder has answered. A dead stranger then delays nothing. But after a move,
    /// this member must not be ready while the others cannot reach it.
    fn is_doubtful(&self, has_source: bool) -> bool {
        self.may_lack_tag && self.is_unchecked() && (!has_source || self.silence.follows_move())
    }

    fn add_question(&mut self, now: Instant, map: &str) {
        if self.is_stranger() {
            self.unanswered.insert(map.to_owned(), self.met_at + STRANGER_TIMEOUT);
        } else {
            self.unanswered.insert(map.to_owned(), now + ANSWER_TIMEOUT);
            (self.attempts, self.ask_at) = (0, Some(now));
        }
    }

    /// Records whether the member has a map, and returns whether that changed anything. `copy` is the generation of
    /// the member's copy, or `None` if the member lacks the map.
    fn set_shared(&mut self, map: &str, copy: Option<u64>) -> bool {
        let before = match copy {
            Some(generation) => self.shared.insert(map.to_owned(), generation),
            None => self.shared.remove(map),
        };
        before != copy
    }
}

/// This member's maps, and the other members that have them.
#[derive(Debug, Default)]
pub(super) struct Discovery {
    /// Generation of this member's copy of each map.
    own: BTreeMap<String, u64>,
    members: BTreeMap<NodeName, MemberMaps>,
    /// The latest senders of questions, oldest first.
    askers: VecDeque<Asker>,
    /// Version of the node's member list that `members` reflects.
    members_version: Option<u64>,
    /// Maps whose holders have changed since the last call of [`take_changed`](Self::take_changed).
    changed: BTreeSet<String>,
    wake_at: Option<Instant>,
}

impl Discovery {
    /// Adds a map of this member, and starts to ask the others about it.
    pub(super) fn add_map(&mut self, now: Instant, map: &str, generation: u64) {
        self.own.insert(map.to_owned(), generation);
        self.members.values_mut().for_each(|member| member.add_question(now, map));
        self.members_version = None;
        self.wake_at = Some(now);
    }

    /// Handles an event of the node. Returns `true` if the event was a discovery message.
    pub(super) fn on_event(&mut self, node: &mut Node, now: Instant, event: &Event) -> bool {
        if let EventKind::Left { name, .. } = &event.fact {
            self.forget_asker(name);
        }
        let EventKind::Message { channel: MAPS, payload, delivery, from, .. } = &event.fact else {
            return false;
        };
        let Some(message) = DiscoveryMessage::decode(payload) else { return false };
        self.read_members(node, now);
        // The source port of a stream is not the address of its sender.
        let source = match from {
            _ if *delivery != Delivery::BestEffort => None,
            Sender::Addr(addr) => Some(*addr),
            Sender::Member(name) => node.member(name.as_bytes()).map(|member| member.addr),
        };
        let listed = self.members.get_mut(&message.from).filter(|it| Some(it.addr) == source);
        if !message.is_question && message.maps.is_empty() {
            if let Some(member) = listed {
                member.has_deferred = true;
            }
            return true;
        }
        if let Some(source) = source.filter(|_| message.is_question && listed.is_none()) {
            self.defer_answer(node, now, source, &message);
        }
        self.on_message(now, &message);
        if message.is_question {
            let unlisted_addr = source.filter(|_| matches!(from, Sender::Addr(_)));
            self.note_asker(Asker { name: message.from.clone(), asked_at: now, unlisted_addr });
            let maps = message.maps.iter().map(|&(map, _)| (map, self.own.get(map).copied()));
            let from = node.local().name.clone();
            let answer = DiscoveryMessage { is_question: false, from, maps: maps.collect() };
            // Sending fails if we do not know the asker yet. The asker will then repeat its question.
            let answer = answer.encode();
            let mut send = |delivery| node.send(now, &message.from, MAPS, &answer, delivery);
            // Our datagrams may be smaller than those of the asker.
            if matches!(send(*delivery), Err(SendError::TooLarge { .. })) {
                let _ = send(Delivery::Reliable);
            }
        }
        true
    }

    /// Tells an asker that we do not list to wait for our answer, unless our tags say so already.
    fn defer_answer(
        &self,
        node: &mut Node,
        now: Instant,
        to: SocketAddr,
        question: &DiscoveryMessage<'_>,
    ) {
        if node.local().tag(MAPS_TAG).is_none()
            && question.maps.iter().any(|&(map, _)| self.own.contains_key(map))
        {
            let from = node.local().name.clone();
            let deferral = DiscoveryMessage { is_question: false, from, maps: Vec::new() };
            // The asker repeats its question, so a deferral may be lost.
            let _ = node.send_to_addr(now, to, MAPS, &deferral.encode());
        }
    }

    /// Records that a member no longer waits for our answer, so that a leave does not wait for it if it fails.
    pub(super) fn forget_asker(&mut self, name: &NodeName) {
        self.askers.retain(|asker| asker.name != *name);
    }

    fn note_asker(&mut self, mut asker: Asker) {
        let earlier = self.askers.iter().find(|earlier| earlier.name == asker.name);
        // Later attempts come over streams, so only the first questions tell the address.
        asker.unlisted_addr = asker.unlisted_addr.or(earlier.and_then(|it| it.unlisted_addr));
        self.forget_asker(&asker.name);
        if self.askers.len() == ASKERS_MAX {
            self.askers.pop_front();
        }
        self.askers.push_back(asker);
    }

    /// Returns the waiting askers that have the name of a member which is gone or at another address. Each comes with its
    /// address, if that address is new.
    pub(super) fn claimants(
        &self,
        node: &Node,
        now: Instant,
    ) -> Vec<(NodeName, Option<SocketAddr>)> {
        let claim = |asker: &Asker| {
            // An asker with an unknown name may belong to another cluster, in which a former member had our address.
            let known = node.member(asker.name.as_bytes())?;
            let new_addr = asker.unlisted_addr.filter(|&addr| addr != known.addr);
            (!known.state.is_live() || new_addr.is_some()).then(|| (asker.name.clone(), new_addr))
        };
        self.askers.iter().filter(|asker| asker.is_waiting(now)).filter_map(claim).collect()
    }

    fn on_message(&mut self, now: Instant, message: &DiscoveryMessage<'_>) {
        let Some(member) = self.members.get_mut(&message.from) else { return };
        let mut has_progress = !std::mem::replace(&mut member.has_spoken, true);
        if has_progress {
            member.unanswered.values_mut().for_each(|until| *until = now + ANSWER_TIMEOUT);
        }
        for &(map, generation) in &message.maps {
            let was_unanswered = member.unanswered.remove(map).is_some();
            has_progress |= was_unanswered;
            // Accept a "no" only while our question is open. A delayed "no" may be older than a question in which the
            // member has since announced the map.
            let counts = was_unanswered || generation.is_some() && self.own.contains_key(map);
            if counts && member.set_shared(map, generation) {
                self.changed.insert(map.to_owned());
            }
        }
        if has_progress && !member.unanswered.is_empty() {
            (member.attempts, member.ask_at, self.wake_at) = (0, Some(now), Some(now));
        }
    }

    /// Updates the members from the node's member list, and sends the questions that are due.
    pub(super) fn turn(&mut self, node: &mut Node, now: Instant) {
        self.read_members(node, now);
        if self.wake_at.is_none_or(|at| at > now) {
            return;
        }
        let is_due = |(_, member): &(_, &mut MemberMaps)| member.ask_at.is_some_and(|at| at <= now);
        for (name, member) in self.members.iter_mut().filter(is_due).take(QUESTIONS_PER_MS) {
            ask_member(node, now, &self.own, (name, member));
        }
        let times = self.members.values().flat_map(|member| {
            member.unanswered.values().copied().filter(|&until| until > now).chain(member.ask_at)
        });
        self.wake_at = times.min().map(|at| at.max(now + Duration::from_millis(1)));
    }

    /// Checks the silence of the strangers that may have a map without showing it. Call this after each
    /// [`turn`](Self::turn) while the map is incomplete.
    ///
    /// `needs_any_answer` says that no member has answered. If all awaited members have died, we then check the remaining
    /// strangers, because only their acknowledgements can show that we are not cut off.
    pub(super) fn check_silence(
        &mut self,
        node: &mut Node,
        now: Instant,
        map: &str,
        needs_any_answer: bool,
    ) {
        if node.is_leaving() {
            return;
        }
        let has_source = self.has_established_holder(map);
        let checks_all = needs_any_answer && self.count_awaited(map) == 0;
        for (name, member) in &mut self.members {
            if member.is_doubtful(has_source) || checks_all && member.is_unchecked() {
                let next_at = member.silence.advance(node, now, name, |node| {
                    let from = node.local().name.clone();
                    let maps = vec![(map, self.own.get(map).copied())];
                    let question = DiscoveryMessage { is_question: true, from, maps }.encode();
                    node.send_reliable(now, name, MAPS, &question).ok()
                });
                self.wake_at = self.wake_at.into_iter().chain(next_at).min();
            }
        }
    }

    /// Deadline for the next call of [`turn`](Self::turn).
    pub(super) const fn wake_at(&self) -> Option<Instant> {
        self.wake_at
    }

    fn read_members(&mut self, node: &Node, now: Instant) {
        let version = Some(node.members_version());
        if self.own.is_empty() || std::mem::replace(&mut self.members_version, version) == version {
            return;
        }
        let (mut before, own) = (std::mem::take(&mut self.members), node.local().name);
        let others = node.members().live().filter(|member| member.name != own);
        for member in others.filter(Member::takes_envelopes) {
            let fingerprint = fingerprint(&member);
            let mut known = match before.remove(member.name) {
                Some(known) if known.fingerprint == fingerprint => known,
                // A stranger whose metadata keeps changing must not restart the waits for it. We only ask it again.
                Some(mut known)
                    if known.is_stranger()
                        && known.addr == member.addr
                        && known.fingerprint.1.is_err()
                        && matches!(fingerprint, (Support::Unknown, Err(_))) =>
                {
                    known.fingerprint = fingerprint;
                    // This may be another process, which never answers. A holder gets the time to defer again.
                    if std::mem::take(&mut known.has_deferred) {
                        known.silence = SilenceCheck::new(now);
                    }
                    (known.attempts, known.ask_at, self.wake_at) = (0, Some(now), Some(now));
                    known
                }
                earlier => self.meet_member(now, fingerprint, member.addr, earlier),
            };
            known.may_lack_tag =
                member.advert.is_none() || member.meta.len() + TAG_ROOM > META_LEN_MAX;
            if node.is_move_pending() {
                known.silence.note_move();
            }
            self.members.insert(member.name.clone(), known);
        }
        self.changed.extend(before.into_values().flat_map(|gone| gone.shared.into_keys()));
    }

    /// Creates the state for a member that is new or has a new fingerprint, and schedules questions about all our maps.
    fn meet_member(
        &mut self,
        now: Instant,
        fingerprint: Fingerprint,
        addr: SocketAddr,
        earlier: Option<MemberMaps>,
    ) -> MemberMaps {
        // We normally keep a member's earlier answers until it answers again, so that the entries that it owns stay
        // visible. We discard them if the member has restarted as a stranger, because it may now be another program
        // that never answers.
        let is_void =
            earlier.as_ref().is_some_and(|MemberMaps { fingerprint: (_, boot), .. }| {
                let has_restarted = boot.is_ok() && fingerprint.1.is_ok() && *boot != fingerprint.1;
                fingerprint.0 == Support::Unknown && has_restarted
            });
        let mut shared = earlier.map(|earlier| earlier.shared).unwrap_or_default();
        if is_void {
            self.changed.extend(std::mem::take(&mut shared).into_keys());
        }
        let mut member = MemberMaps {
            fingerprint,
            addr,
            met_at: now,
            has_spoken: false,
            has_deferred: false,
            may_lack_tag: false,
            silence: SilenceCheck::new(now),
            shared,
            unanswered: BTreeMap::new(),
            attempts: 0,
            ask_at: Some(now),
        };
        self.own.keys().for_each(|map| member.add_question(now, map));
        self.wake_at = Some(now);
        member
    }

    /// Maps whose holders have changed since the last call.
    pub(super) fn take_changed(&mut self) -> BTreeSet<String> {
        std::mem::take(&mut self.changed)
    }

    /// The other live members that have a map.
    pub(super) fn holders(&self, map: &str) -> Holders {
        let members = self.members.iter();
        members
            .filter_map(|(name, member)| Some((name.clone(), *member.shared.get(map)?)))
            .collect()
    }

    /// Returns whether the discovery of a map is complete: every member has answered or timed out, and the caller has
    /// collected the result with `take_changed`.
    pub(super) fn is_complete(&self, node: &Node, now: Instant, map: &str) -> bool {
        let is_awaited =
            |member: &MemberMaps| member.unanswered.get(map).is_some_and(|&at| now < at);
        // If the member list has changed since our last turn, there may be members that we have not asked yet.
        self.members_version == Some(node.members_version())
            && !self.changed.contains(map)
            && !self.members.values().any(is_awaited)
    }

    /// Number of members that have maps but have not said whether they have this one.
    pub(super) fn count_silent(&self, map: &str) -> usize {
        let silent = self.members.values().filter(|member| member.unanswered.contains_key(map));
        silent.filter(|member| !member.is_stranger()).count()
    }

    /// Number of members whose silence keeps a loading map incomplete.
    pub(super) fn count_awaited(&self, map: &str) -> usize {
        let has_source = self.has_established_holder(map);
        self.count_silent(map)
            + self.members.values().filter(|it| it.is_doubtful(has_source)).count()
    }

    fn has_established_holder(&self, map: &str) -> bool {
        let oldest = self.members.values().filter_map(|member| member.shared.get(map)).min();
        oldest
            .zip(self.own.get(map))
            .is_some_and(|(&oldest, own)| own.saturating_sub(oldest) >= ESTABLISHED_AFTER_MS)
    }

    /// Number of members that are known to have this map, or known to lack it.
    pub(super) fn count_answers(&self, map: &str) -> usize {
        let is_known = |member: &&MemberMaps| {
            !member.unanswered.contains_key(map) || member.is_stranger() && !member.is_unchecked()
        };
        self.members.values().filter(is_known).count()
    }

    /// Returns whether a further holder of a map may be about to appear: a member has not answered yet, or we have
    /// recently been asked by a member that we do not list.
    pub(super) fn expects_successor(&self, node: &Node, now: Instant, map: &str) -> bool {
        let is_waiting =
            |asker: &Asker| asker.is_waiting(now) && !self.members.contains_key(&asker.name);
        !self.is_complete(node, now, map)
            || self.count_silent(map) > 0
            || self.askers.iter().any(is_waiting)
    }
}

/// Asks a member about as many of its unanswered maps as fit into a datagram, and schedules the next attempt.
fn ask_member(
    node: &mut Node,
    now: Instant,
    own: &BTreeMap<String, u64>,
    (name, member): (&NodeName, &mut MemberMaps),
) {
    let is_given_up =
        member.is_stranger() && !member.has_deferred && member.attempts >= QUICK_ATTEMPTS;
    // A question that arrives after our leave message would look like that of a successor.
    if member.unanswered.is_empty() || is_given_up || node.is_leaving() {
        member.ask_at = None;
        return;
    }
    let mut len = 0;
    let fitting = member.unanswered.keys().take_while(|map| {
        len += DiscoveryMessage::entry_len_max(map);
        len <= NAMES_LEN_MAX
    });
    let maps = fitting.map(|map| (map.as_str(), own.get(map).copied())).collect();
    let from = node.local().name.clone();
    let question = DiscoveryMessage { is_question: true, from, maps }.encode();
    let mut send = |delivery| node.send(now, name, MAPS, &question, delivery);
    let needs_stream = if member.is_stranger() {
        // No tag will ever reveal the maps of this member, so the last question must not be lost.
        member.may_lack_tag && member.attempts + 1 == QUICK_ATTEMPTS
    } else {
        member.attempts >= FIRST_STREAM_ATTEMPT
    };
    if needs_stream || send(Delivery::BestEffort).is_err() {
        // The question is repeated until it has an answer.
        let _ = send(Delivery::Reliable);
    }
    member.ask_at = Some(now + FIRST_PAUSE * 2_u32.pow(member.attempts.min(QUICK_ATTEMPTS - 1)));
    member.attempts = member.attempts.saturating_add(1);
}
