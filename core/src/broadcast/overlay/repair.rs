//! Anti-entropy for rumours: members compare recent ids, and request the payloads that they lack (Demers et al. 1987
//! §1.3-1.4).
//!
//! A *digest* is a list of rumour ids, each with the number of its broadcast tree. There are two kinds:
//!
//! - A *whole* digest lists all recent rumours. Every probe carries one.
//! - A *hot* digest lists only the rumours for which a loss is suspected. Each gossip tick sends one to a neighbour and
//!   to a random member.
//!
//! Suppose that A sends a digest with a rumour that B lacks. B answers at once that it lacks the rumour, which tells A
//! to keep spreading the id. B requests the payload later, and only if the tree has not delivered it by then.
//!
//! A member that was unreachable must catch up quickly. So if none of its whole digests has been answered for ten
//! ticks, the member also sends whole digests on every tick, until it gets an answer. If the member has received no
//! datagram at all for a while, it even sends digests that are empty. The answer then lists the rumours that it missed.

use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use smallvec::SmallVec;

use super::Overlay;
use super::broadcast_state::RumorPhase;
use super::controls::Digest;
use crate::broadcast::epidemic::Exchange;
use crate::broadcast::links::LinkId;
use crate::broadcast::rumor::ShortId;
use crate::broadcast::rumors::Rumors;
use crate::context::Context;
use crate::membership::detection::ring::{Sampling, sample};
use crate::membership::member::MemberId;
use crate::membership::table::{Record, Table};
use crate::time::Instant;
use crate::wire::control::{Branch, Entries, Entry};
use crate::wire::envelope::Envelope;
use crate::wire::packet::PART_OVERHEAD;

/// Number of ticks without an answer to a whole digest, after which every tick sends a whole digest.
const WHOLE_AFTER: u32 = 10;

/// Time for which a rumour counts as new. The answer to a hot digest lists new rumours even if no loss is suspected.
const NEW_FOR: Duration = Duration::from_secs(1);

/// Maximum number of ids in a digest. This many fit a datagram of the default size. If there are more recent rumours,
/// successive whole digests list different pages of them.
const DIGEST_IDS_MAX: usize = 128;

/// Number of probe intervals without any incoming datagram after which this node assumes that it was cut off.
const USUAL_PROBES: u32 = 3;

/// Maximum number of remembered members that got a whole digest and may still answer.
const ASKED_MAX: usize = 4;

/// A sent digest, kept to evaluate the answer.
#[derive(Debug)]
struct SentDigest {
    to: SocketAddr,
    ids: Vec<ShortId>,
}

/// Digests sent by this node, and their results.
#[derive(Debug, Default)]
pub(crate) struct Digests {
    /// Digests of the last tick.
    sent: SmallVec<SentDigest, 2>,
    /// Number of gossip ticks that have run with repair enabled.
    pub(crate) ticks: u32,
    /// The target of the last probe that carried a whole digest. `None` once the digest has been answered.
    probed: Option<SocketAddr>,
    /// The last tick at which a whole digest was answered, or at which there were no recent rumours.
    compared_at: u32,
    /// Number of whole digests that were answered.
    comparisons: u32,
    /// `Some` while ticks must send whole digests. Holds their latest recipients, newest first.
    whole: Option<SmallVec<SocketAddr, 4>>,
    /// Time of the last datagram of any kind.
    datagram_at: Instant,
    /// Whether this node received nothing for an unusually long time, and has not had a whole digest answered since.
    was_cut_off: bool,
}

impl Digests {
    /// Records that a whole digest was answered, or needs no answer.
    fn on_compared(&mut self) {
        (self.whole, self.probed, self.compared_at) = (None, None, self.ticks);
        self.comparisons = self.comparisons.wrapping_add(1);
    }
}

/// Set of rumours that a digest covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DigestScope {
    /// Rumours whose repair is still active at the sender.
    Hot,
    /// All recent rumours.
    Whole,
}

impl Overlay {
    /// Sends the digests of a gossip tick.
    pub(crate) fn repair(&mut self, cx: &mut Context, table: &Table, me: MemberId) {
        self.digests.sent.clear();
        let Some(epidemic) = cx.params.repair.filter(|_| cx.params.has_overlay()) else {
            return;
        };
        self.broadcasts.stop_old_repairs(cx.now, cx.params.payload_cache_for);
        self.digests.ticks = self.digests.ticks.wrapping_add(1);
        let then = cx.now.before(cx.params.payloads_found_for());
        if !self.broadcasts.any_since(then) {
            self.digests.compared_at = self.digests.ticks;
        }
        if self.digests.ticks.wrapping_sub(self.digests.compared_at) >= WHOLE_AFTER {
            self.digests.whole.get_or_insert_default();
        }
        let is_whole = self.digests.whole.is_some();
        let scope = if is_whole { DigestScope::Whole } else { DigestScope::Hot };
        let ids = self.digest_ids(cx, scope, &[]);
        if ids.is_empty() && !(is_whole && self.digests.was_cut_off) {
            return;
        }
        let near = self.digest_to_neighbor(cx, table, me, &ids);
        // A whole digest may go to the neighbour chosen above, because that may be the only other member.
        let except = near.filter(|_| !is_whole);
        if let Some(addr) = random_digest_target(cx, table, me, except) {
            self.send_digest(cx, scope, addr, ids.clone());
        }
        if !epidemic.feedback {
            ids.iter().for_each(|&id| self.count_contact(cx, id, false));
        }
    }

    /// Records the arrival of a datagram. After a long silence, schedules a whole digest, because datagrams may have
    /// been lost.
    pub(crate) fn on_datagram(&mut self, cx: &Context) {
        let before = core::mem::replace(&mut self.digests.datagram_at, cx.now);
        if !cx.params.has_overlay() {
            return;
        }
        let probes = cx.params.probe_interval.unwrap_or_default();
        let ticks = cx.params.gossip_interval.unwrap_or_default();
        let usual = (probes * USUAL_PROBES).max(ticks * WHOLE_AFTER);
        if cx.now.saturating_since(before) > usual {
            self.digests.whole.get_or_insert_default();
            self.digests.was_cut_off = true;
        }
    }

    /// Returns as many ids as fit a digest, without those in `known`, which must be sorted.
    fn digest_ids(&self, cx: &Context, scope: DigestScope, known: &[ShortId]) -> Vec<ShortId> {
        let broadcasts = &self.broadcasts;
        let max = digest_ids_max(cx);
        let is_news = |id: &ShortId| known.binary_search(id).is_err();
        if scope == DigestScope::Hot {
            return broadcasts.hot().filter(is_news).take(max).collect();
        }
        let turn = self.digests.comparisons as usize;
        let then = cx.now.before(cx.params.payloads_found_for());
        broadcasts.page_since(then, turn, max).filter(is_news).collect()
    }

    /// Returns the ids for the answer to a digest. These are the [`digest_ids`](Self::digest_ids), plus very recent
    /// rumours that are not under repair here, because the requester may lack those too.
    fn answer_ids(&self, cx: &Context, scope: DigestScope, known: &[ShortId]) -> Vec<ShortId> {
        let mut ids = self.digest_ids(cx, scope, known);
        if scope == DigestScope::Hot {
            let (broadcasts, max) = (&self.broadcasts, digest_ids_max(cx));
            let is_calm = |id: &ShortId| {
                broadcasts.get(*id).is_some_and(|broadcast| broadcast.phase == RumorPhase::Calm)
            };
            let young = broadcasts.page_since(cx.now.before(NEW_FOR), 0, max);
            let young = young.filter(|id| is_calm(id) && known.binary_search(id).is_err());
            ids.extend(young);
            ids.truncate(max);
        }
        ids
    }

    /// Sends a digest to a neighbour that was unreachable and may have missed any cached rumour.
    pub(super) fn send_catch_up_digest(&mut self, cx: &mut Context, addr: SocketAddr) {
        let ids = self.digest_ids(cx, DigestScope::Whole, &[]);
        if cx.params.repair.is_some() && !ids.is_empty() {
            self.send_digest(cx, DigestScope::Whole, addr, ids);
        }
    }

    /// Sends a neighbour a digest of the rumours that it is not known to have.
    fn digest_to_neighbor(
        &mut self,
        cx: &mut Context,
        table: &Table,
        me: MemberId,
        ids: &[ShortId],
    ) -> Option<SocketAddr> {
        let live = self.links.live(table, me);
        let nth = cx.rngs.gossip.below(live.len() as usize);
        let link = live.iter().nth(nth)?;
        let addr = self.links.get(link)?.addr;
        let takes = table.find_addr(addr).and_then(|id| table.get(id));
        if !takes.is_some_and(Record::takes_envelopes) {
            return None;
        }
        let broadcasts = &self.broadcasts;
        let is_new = |id: &&ShortId| {
            broadcasts.get(**id).is_some_and(|broadcast| !broadcast.known_by.contains(link))
        };
        let news: Vec<ShortId> = ids.iter().filter(is_new).copied().collect();
        if news.is_empty() {
            return None;
        }
        self.send_digest(cx, DigestScope::Hot, addr, news);
        Some(addr)
    }

    fn send_digest(
        &mut self,
        cx: &mut Context,
        scope: DigestScope,
        to: SocketAddr,
        ids: Vec<ShortId>,
    ) {
        let whole = scope == DigestScope::Whole;
        let (answer, listed) = match cx.params.repair.unwrap_or_default().exchange {
            Exchange::Push => (false, ids),
            Exchange::Pull => (true, Vec::new()),
            Exchange::PushPull => (true, ids),
        };
        self.digests.sent.retain(|told| told.to != to);
        self.digests.sent.push(SentDigest { to, ids: listed.clone() });
        if let Some(asked) = self.digests.whole.as_mut().filter(|_| whole) {
            asked.truncate(ASKED_MAX - 1);
            asked.insert(0, to);
            if !answer {
                self.digests.on_compared();
            }
        }
        let digest = Digest { answer, whole, entries: self.with_trees(&listed) };
        self.send_urgent(cx, to, |pending| pending.set_digest(digest));
    }

    /// Returns a whole digest for a probe, with at most `room` ids.
    pub(super) fn digest_for_probe(
        &mut self,
        cx: &Context,
        to: SocketAddr,
        room: usize,
    ) -> Option<Digest> {
        let epidemic = cx.params.repair.filter(|_| cx.params.has_overlay())?;
        let mut ids = self.digest_ids(cx, DigestScope::Whole, &[]);
        if room == 0 || (ids.is_empty() && !self.digests.was_cut_off) {
            return None;
        }
        ids.truncate(room);
        let answer = epidemic.exchange != Exchange::Push;
        if epidemic.exchange == Exchange::Pull {
            ids.clear();
        }
        self.digests.probed = answer.then_some(to);
        Some(Digest { answer, whole: true, entries: self.with_trees(&ids) })
    }

    fn with_trees(&self, ids: &[ShortId]) -> Vec<(u8, ShortId)> {
        let broadcasts = &self.broadcasts;
        ids.iter().filter_map(|&id| Some((broadcasts.get(id)?.tree, id))).collect()
    }

    /// Handles a received digest.
    ///
    /// If `wants` is set, the sender expects a reply with two parts. One part lists the digest's ids that this node
    /// lacks. The other part is this node's own digest of the scope `wants`, without the ids that the sender listed.
    pub(super) fn on_digest(
        &mut self,
        cx: &mut Context,
        rumors: &mut Rumors,
        from: SocketAddr,
        link: Option<LinkId>,
        wants: Option<DigestScope>,
        entries: Entries<'_, Branch>,
    ) {
        let (mut lacking, mut known) = (Vec::new(), Vec::new());
        // Each id costs a lookup, so ignore any ids beyond the number that a valid digest can have.
        for Branch { tree, id } in entries.iter().take(DIGEST_IDS_MAX) {
            let id = ShortId(id);
            if rumors.knows(id) {
                known.push(id);
                self.on_known_by(id, link);
            } else {
                lacking.push(id);
                self.on_missing_in_digest(cx, from, (tree, id));
            }
        }
        if cx.params.repair.unwrap_or_default().feedback {
            known.iter().for_each(|&id| self.count_contact(cx, id, false));
        }
        let Some(scope) = wants else { return };
        known.sort_unstable();
        let own = self.with_trees(&self.answer_ids(cx, scope, &known));
        self.send_urgent(cx, from, |pending| {
            pending.lacking = Some(lacking);
            if !own.is_empty() {
                let whole = scope == DigestScope::Whole;
                pending.set_digest(Digest { answer: false, whole, entries: own });
            }
        });
    }

    fn on_known_by(&mut self, id: ShortId, link: Option<LinkId>) {
        if let Some((broadcast, link)) = self.broadcasts.get_mut(id).zip(link) {
            broadcast.known_by.insert(link);
        }
    }

    /// Handles the answer to a digest: the ids that the other side lacks.
    pub(super) fn on_lacking(
        &mut self,
        cx: &mut Context,
        from: SocketAddr,
        lacking: Entries<'_, u64>,
    ) {
        let was_asked = self.digests.whole.as_ref().is_some_and(|asked| asked.contains(&from));
        if was_asked || self.digests.probed == Some(from) {
            self.digests.on_compared();
            self.digests.was_cut_off = false;
        }
        let Some(index) = self.digests.sent.iter().position(|told| told.to == from) else { return };
        let told = self.digests.sent.swap_remove(index);
        if !cx.params.repair.unwrap_or_default().feedback {
            return;
        }
        for id in told.ids {
            let useful = lacking.iter().take(DIGEST_IDS_MAX).any(|other| other == id.0);
            self.count_contact(cx, id, useful);
        }
    }

    fn count_contact(&mut self, cx: &mut Context, id: ShortId, useful: bool) {
        let (epidemic, rng) = (cx.params.repair.unwrap_or_default(), &mut cx.rngs.gossip);
        let Some(broadcast) = self.broadcasts.get_mut(id) else { return };
        let toss = |k: u8| rng.below(usize::from(k)) == 0;
        if epidemic.cools(&mut broadcast.contacts, useful, toss) {
            self.broadcasts.stop_repair(id);
        }
    }
}

fn digest_ids_max(cx: &Context) -> usize {
    let room = cx.datagram_room(Envelope::CONTROL_OVERHEAD + PART_OVERHEAD);
    (room / Branch::LEN).clamp(1, DIGEST_IDS_MAX)
}

/// Chooses a random live member that supports digests.
fn random_digest_target(
    cx: &mut Context,
    table: &Table,
    me: MemberId,
    except: Option<SocketAddr>,
) -> Option<SocketAddr> {
    let rng = &mut cx.rngs.gossip;
    let drawn = sample(1, table.order(), table, Sampling::Exhaustive, rng, |id, record| {
        let takes_digests = record.state.is_live() && record.takes_envelopes();
        id != me && takes_digests && Some(record.addr.socket_addr()) != except
    });
    drawn.first().and_then(|&id| table.get(id)).map(|record| record.addr.socket_addr())
}
