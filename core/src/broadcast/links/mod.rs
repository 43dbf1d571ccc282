//! The *links* along which a node forwards rumours (broadcasts), with the latency and health of each link.
//!
//! The member at the other end of a link is a *neighbour*. In a broadcast tree, a link is *eager* if it carries
//! payloads, and *lazy* if it carries only rumour ids. A neighbour *confirms* a payload by echoing its id.
//!
//! A link stores an address, which is looked up in the member table at each use. There is thus no second copy of the
//! member's state that could go stale. A link is skipped while no live member has its address.

pub(crate) mod find_near;
pub(crate) mod floor;
pub(crate) mod vicinity;

use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use crate::membership::detection::ring::Draw;
use crate::membership::member::MemberId;
use crate::membership::table::{Rtt, Table};
use crate::time::Instant;
use vicinity::NEAR_LINKS_MAX;

/// Maximum number of ring links: a successor and a predecessor in each ring.
pub(super) const FLOOR_LINKS_MAX: usize = 2 * floor::RINGS_MAX;

/// Maximum number of links besides the configured ones.
const OTHERS_MAX: usize = FLOOR_LINKS_MAX + NEAR_LINKS_MAX;

/// Index of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LinkId(u8);

/// A set of links.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LinkSet(u128);

const _: () = assert!(crate::config::NEIGHBORS_MAX + OTHERS_MAX <= u128::BITS as usize);

impl LinkSet {
    pub(super) const EMPTY: Self = Self(0);

    pub(crate) const fn contains(self, link: LinkId) -> bool {
        self.0 >> link.0 & 1 == 1
    }

    pub(crate) const fn insert(&mut self, link: LinkId) {
        self.0 |= 1 << link.0;
    }

    pub(crate) const fn remove(&mut self, link: LinkId) {
        self.0 &= !(1 << link.0);
    }

    pub(crate) const fn without(mut self, link: Option<LinkId>) -> Self {
        if let Some(link) = link {
            self.remove(link);
        }
        self
    }

    pub(crate) const fn intersection(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }

    pub(crate) const fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    pub(super) const fn difference(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    pub(crate) const fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub(crate) const fn len(self) -> u32 {
        self.0.count_ones()
    }

    /// Removes and returns the link with the lowest index.
    pub(crate) fn pop(&mut self) -> Option<LinkId> {
        let first = u8::try_from(self.0.trailing_zeros()).ok().filter(|_| self.0 != 0)?;
        self.0 &= self.0 - 1;
        Some(LinkId(first))
    }

    pub(crate) fn iter(mut self) -> impl Iterator<Item = LinkId> {
        core::iter::from_fn(move || self.pop())
    }
}

/// The reason why a link exists. If several kinds apply, the link has the kind that is listed first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    /// Configured as a neighbour.
    Static,
    /// A ring link that starts eager, on nodes that discover their links.
    Ring,
    /// A ring link that starts lazy. It keeps the cluster connected when other links fail.
    Floor,
    /// Negotiated with a nearby member.
    Near,
}

impl Kind {
    /// Returns whether the link was discovered rather than configured.
    pub(super) const fn is_discovered(self) -> bool {
        matches!(self, Self::Ring | Self::Near)
    }

    /// Returns whether the link becomes eager as soon as its member is live.
    pub(super) const fn starts_eager(self) -> bool {
        matches!(self, Self::Static | Self::Ring)
    }
}

/// A link to a neighbour, with measurements of its latency and traffic.
#[derive(Clone, Debug)]
pub(crate) struct Link {
    pub(crate) addr: SocketAddr,
    pub(crate) kind: Kind,
    /// Whether a live member was at the other end at the last update.
    pub(crate) up: bool,
    /// The member has failed to answer, but has not been declared dead yet.
    pub(crate) silent: bool,
    pub(crate) received_at: Option<Instant>,
    /// Time at which this node last sent a payload on the link.
    sent_at: Option<Instant>,
    /// Time at which the last payload arrived.
    payload_received_at: Option<Instant>,
    /// Whether the last payload arrived soon after the previous one, so that the sender expects a confirmation.
    pub(crate) expects_confirmation: bool,
    unanswered: Unanswered,
    rtt: Rtt,
}

/// The traffic that this node has sent on a link since the neighbour's last message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Unanswered {
    Nothing,
    /// A payload that was not late, and that closely followed another payload.
    Payload,
    /// The payload of a late rumour.
    LatePayload,
    /// A payload, and an id that asks for an answer.
    Answer,
}

/// Whether a rumour was older on arrival than an intact tree would allow. A late rumour suggests that members have
/// died.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Late(pub(crate) bool);

/// Timeout for a confirmation on a link whose round-trip time is unknown. The neighbour is asked twice, so round trips
/// of up to twice this time are tolerated.
pub(super) const ANSWER_UNMEASURED: Duration = Duration::from_millis(500);

/// Round-trip time that is assumed when a payload is requested on an unmeasured link. If the value is too short, the
/// only cost is a duplicate payload.
const RTT_UNMEASURED: Duration = Duration::from_millis(250);

/// Margin added to the round trip and its jitter when waiting for a requested payload.
const SUPPLY_MARGIN: Duration = Duration::from_millis(20);

/// Minimum answer timeout, long enough for a busy process.
const ANSWER_MIN: Duration = Duration::from_millis(200);

/// Minimum time to wait for a payload after its id has arrived on another link.
const GRAFT_MIN: Duration = Duration::from_millis(30);

/// Silence after which a member with an unanswered payload gets only ids until it answers.
const QUIET_TIMEOUT: Duration = Duration::from_secs(1);

/// Maximum interval between two payloads for which the sender expects a confirmation of the second.
///
/// Confirmations keep a busy link from sending many payloads to a dead member. Occasional payloads need none.
const BUSY_INTERVAL: Duration = Duration::from_secs(1);

/// The receiver's version of [`BUSY_INTERVAL`]. It is longer, so that jitter cannot make the receiver omit a
/// confirmation that the sender expects.
const BUSY_INTERVAL_RECEIVER: Duration = Duration::from_secs(2);

impl Link {
    fn new(addr: SocketAddr, kind: Kind) -> Self {
        Self {
            addr,
            kind,
            up: false,
            silent: false,
            received_at: None,
            sent_at: None,
            payload_received_at: None,
            expects_confirmation: false,
            unanswered: Unanswered::Nothing,
            rtt: Rtt::default(),
        }
    }

    pub(super) const fn on_message(&mut self, now: Instant) {
        self.received_at = Some(now);
        self.clear_doubt();
    }

    /// Records the arrival of a payload.
    pub(super) fn on_payload(&mut self, now: Instant) {
        let before = self.payload_received_at.replace(now);
        self.expects_confirmation =
            before.is_some_and(|at| now.saturating_since(at) <= BUSY_INTERVAL_RECEIVER);
        self.on_message(now);
    }

    /// Clears the signs that the member may be dead.
    pub(super) const fn clear_doubt(&mut self) {
        (self.silent, self.unanswered) = (false, Unanswered::Nothing);
    }

    /// Returns whether the neighbour may be dead, because it has not answered a payload and has been quiet for a while.
    ///
    /// Silence alone is normal. It counts only if the unanswered payload or the one about to be sent is late, which
    /// suggests failures nearby.
    fn is_doubtful(&self, now: Instant, Late(late): Late) -> bool {
        let is_tried = match self.unanswered {
            Unanswered::Nothing => false,
            Unanswered::Payload => late,
            Unanswered::LatePayload | Unanswered::Answer => true,
        };
        is_tried && self.received_at.is_none_or(|at| now.saturating_since(at) > QUIET_TIMEOUT)
    }

    pub(crate) fn measure(&mut self, sample: Duration) {
        self.rtt.measure(sample);
    }

    pub(crate) fn rtt(&self) -> Option<Duration> {
        self.rtt.get()
    }

    /// Returns the timeout for the confirmation of a payload.
    pub(super) fn confirm_timeout(&self) -> Duration {
        self.rtt().map_or(ANSWER_UNMEASURED, |rtt| (rtt * 4).max(ANSWER_MIN))
    }

    /// Returns the timeout for a requested payload, given the round trip.
    pub(super) fn request_timeout(rtt: Option<Duration>) -> Duration {
        let rtt = rtt.unwrap_or(RTT_UNMEASURED);
        rtt + rtt * 3 / 20 + SUPPLY_MARGIN
    }

    /// Returns how long to wait for a payload that this neighbour has announced, before requesting it with GRAFT.
    pub(super) fn graft_timeout(&self) -> Duration {
        self.rtt().map_or(GRAFT_MIN, |rtt| (rtt * 2).max(GRAFT_MIN))
    }
}

/// The links of this node. Each link keeps its index until it is removed, and the index may then be reused.
#[derive(Debug, Default)]
pub(crate) struct Links {
    links: Vec<Option<Link>>,
}

impl Links {
    /// Creates the configured links. Duplicate addresses are ignored, because generated topology files may list a
    /// neighbour twice.
    pub(crate) fn new(neighbors: &[SocketAddr]) -> Self {
        let mut links: Vec<Option<Link>> = Vec::with_capacity(neighbors.len());
        for &addr in neighbors {
            if !links.iter().flatten().any(|link| link.addr == addr) {
                links.push(Some(Link::new(addr, Kind::Static)));
            }
        }
        Self { links }
    }

    pub(crate) fn get(&self, link: LinkId) -> Option<&Link> {
        self.links.get(usize::from(link.0))?.as_ref()
    }

    pub(crate) fn get_mut(&mut self, link: LinkId) -> Option<&mut Link> {
        self.links.get_mut(usize::from(link.0))?.as_mut()
    }

    /// Iterates over all links with their ids.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (LinkId, &Link)> {
        (0..).zip(&self.links).filter_map(|(index, link)| Some((LinkId(index), link.as_ref()?)))
    }

    pub(crate) fn find(&self, addr: SocketAddr) -> Option<LinkId> {
        self.iter().find(|(_, link)| link.addr == addr).map(|(id, _)| id)
    }

    /// Returns the configured links.
    pub(super) fn statics(&self) -> LinkSet {
        self.of_kinds(|kind| kind == Kind::Static)
    }

    /// Returns the links that are eager in a new tree.
    pub(super) fn initially_eager(&self) -> LinkSet {
        self.of_kinds(|kind| kind != Kind::Floor)
    }

    fn of_kinds(&self, is_wanted: impl Fn(Kind) -> bool) -> LinkSet {
        let mut set = LinkSet::EMPTY;
        self.iter().filter(|(_, link)| is_wanted(link.kind)).for_each(|(id, _)| set.insert(id));
        set
    }

    /// Returns the member at the other end of a link, if that member is live.
    pub(crate) fn member(&self, link: LinkId, table: &Table, me: MemberId) -> Option<MemberId> {
        let id = table.find_addr(self.get(link)?.addr)?;
        let live = table.get(id).is_some_and(|record| record.state.is_live());
        (live && id != me).then_some(id)
    }

    /// Returns the links whose member is live.
    pub(crate) fn live(&self, table: &Table, me: MemberId) -> LinkSet {
        let mut set = LinkSet::EMPTY;
        let ids = self.iter().map(|(id, _)| id);
        ids.filter(|&id| self.member(id, table, me).is_some()).for_each(|id| set.insert(id));
        set
    }

    /// Returns the links that are not marked silent.
    pub(super) fn answering(&self) -> LinkSet {
        let mut set = LinkSet::EMPTY;
        self.iter().filter(|(_, link)| !link.silent).for_each(|(id, _)| set.insert(id));
        set
    }

    /// Returns the links whose member may be dead.
    pub(super) fn doubtful(&self, now: Instant, late: Late) -> LinkSet {
        let mut set = LinkSet::EMPTY;
        let doubtful = self.iter().filter(|(_, link)| link.is_doubtful(now, late));
        doubtful.for_each(|(id, _)| set.insert(id));
        set
    }

    /// Records a payload sent on these links. Returns the links that will confirm it, because another payload was sent
    /// shortly before.
    pub(crate) fn on_payload_sent(
        &mut self,
        now: Instant,
        links: LinkSet,
        Late(late): Late,
    ) -> LinkSet {
        let mut busy = LinkSet::EMPTY;
        for id in links.iter() {
            let Some(link) = self.get_mut(id) else { continue };
            let before = link.sent_at.replace(now);
            let is_busy = before.is_some_and(|at| now.saturating_since(at) <= BUSY_INTERVAL);
            if is_busy {
                busy.insert(id);
            }
            if late {
                link.unanswered = Unanswered::LatePayload;
            } else if is_busy && link.unanswered == Unanswered::Nothing {
                link.unanswered = Unanswered::Payload;
            }
        }
        busy
    }

    /// Records that an id requesting an answer is sent on a doubtful link. Returns `true` for the first such id since
    /// the member's last message.
    pub(crate) fn on_answer_requested(&mut self, link: LinkId) -> bool {
        let Some(link) = self.get_mut(link) else { return false };
        core::mem::replace(&mut link.unanswered, Unanswered::Answer) != Unanswered::Answer
    }

    /// Returns the members at the other ends of the links, in link order, without `me`.
    pub(crate) fn members(&self, table: &Table, me: MemberId) -> Draw {
        let ends = self.iter().filter_map(|(_, link)| table.find_addr(link.addr));
        ends.filter(|&id| id != me).collect()
    }

    /// Replaces the links of one kind by links to the `wanted` addresses.
    ///
    /// Returns the indices that were freed or newly assigned. The caller must drop any state that it keeps for them.
    pub(crate) fn set(&mut self, kind: Kind, wanted: &[SocketAddr]) -> LinkSet {
        let mut wanted = wanted.to_vec();
        let mut changed = LinkSet::EMPTY;
        for index in 0..self.links.len() {
            let Some(link) = &mut self.links[index] else { continue };
            if let Some(found) = wanted.iter().position(|&addr| addr == link.addr) {
                wanted.swap_remove(found);
                link.kind = link.kind.min(kind);
            } else if link.kind == kind {
                self.links[index] = None;
                changed.insert(link_id(index));
            }
        }
        for addr in wanted {
            if self.find(addr).is_some() {
                // Two members may have the same address for a while.
                continue;
            }
            let free = self.links.iter().position(Option::is_none);
            let index = free.unwrap_or(self.links.len());
            if index == self.links.len() {
                self.links.push(None);
            }
            self.links[index] = Some(Link::new(addr, kind));
            changed.insert(link_id(index));
        }
        changed
    }

    pub(crate) fn check(&self) {
        assert!(
            self.iter().filter(|(_, link)| link.kind != Kind::Static).count() <= OTHERS_MAX,
            "no node has more links than it may"
        );
        assert!(self.links.len() <= u128::BITS as usize, "every slot has a bit in a set of links");
        for (id, link) in self.iter() {
            assert_eq!(self.find(link.addr), Some(id), "no two links lead to one address");
        }
    }
}

fn link_id(index: usize) -> LinkId {
    LinkId(u8::try_from(index).expect("there are at most 128 links"))
}

#[cfg(test)]
mod tests {
    use super::*;

    use crate::membership::member::MemberState;

    fn addr(port: u16) -> SocketAddr {
        SocketAddr::from(([10, 0, 0, 1], port))
    }

    fn ends(links: &Links, table: &Table, me: MemberId) -> Vec<u16> {
        let live = links.live(table, me);
        live.iter().map(|id| links.get(id).unwrap().addr.port()).collect()
    }

    #[test]
    fn links_lead_to_live_members_but_oneself() {
        let (mut table, _) = Table::sample(4);
        let id = |name: &[u8]| table.find(name).unwrap();
        let (me, one, two) = (id(b"0"), id(b"1"), id(b"2"));
        let links = Links::new(&[addr(2), addr(9), addr(1), addr(2), addr(0)]);
        assert_eq!(ends(&links, &table, me), [2, 1]);
        assert_eq!(*links.members(&table, me), [two, one]);
        table.set_state(two, MemberState::Dead, Instant::ZERO);
        assert_eq!(ends(&links, &table, me), [1]);
        assert_eq!(*links.members(&table, me), [two, one], "the dead stay listed for the tick");
    }

    #[test]
    fn the_floor_keeps_its_places_and_never_doubles_the_list() {
        let mut links = Links::new(&[addr(1), addr(2)]);
        let changed = links.set(Kind::Floor, &[addr(2), addr(3), addr(4)]);
        links.check();
        assert_eq!(changed.len(), 2, "one of the three is a neighbour anyway");
        let four = links.find(addr(4)).unwrap();
        let changed = links.set(Kind::Floor, &[addr(5), addr(4)]);
        links.check();
        assert_eq!((links.find(addr(4)), changed.contains(four)), (Some(four), false));
        assert_eq!((links.find(addr(3)), changed.len()), (None, 1));
        assert_eq!(links.set(Kind::Floor, &[]).len(), 2);
        assert_eq!(links.iter().count(), 2);
    }

    #[test]
    fn a_set_gives_back_what_was_put_in() {
        let mut set = LinkSet::EMPTY;
        for index in [127, 0, 64] {
            set.insert(LinkId(index));
        }
        assert_eq!(set.len(), 3);
        assert!(set.iter().eq([LinkId(0), LinkId(64), LinkId(127)]));
        set.remove(LinkId(64));
        assert!(!set.contains(LinkId(64)) && set.contains(LinkId(127)));
        assert!(set.without(Some(LinkId(0))).iter().eq([LinkId(127)]));
    }

    #[test]
    fn a_quiet_link_is_in_doubt_from_the_first_late_payload_until_it_is_heard() {
        let mut links = Links::new(&[addr(1), addr(2)]);
        let one = links.find(addr(1)).unwrap();
        let only_one = links.statics().without(links.find(addr(2)));
        let (late, young, none) = (Late(true), Late(false), LinkSet::EMPTY);
        let at = |micros| Instant::ZERO + QUIET_TIMEOUT + Duration::from_micros(micros);
        assert_eq!(links.doubtful(at(9), late), none, "nothing was sent");
        links.on_payload_sent(Instant::ZERO, only_one, late);
        assert_eq!(links.doubtful(at(0), late), only_one, "it was never heard");
        links.get_mut(one).unwrap().on_message(Instant::ZERO);
        assert_eq!(links.doubtful(at(1), late), none);
        links.on_payload_sent(Instant::ZERO, only_one, late);
        assert_eq!(links.doubtful(at(0), late), none, "a second ago");
        assert_eq!(links.doubtful(at(1), late), only_one);
        assert_eq!(links.doubtful(at(1), young), only_one, "what is late tells of deaths");
        assert_eq!(
            (links.on_answer_requested(one), links.on_answer_requested(one)),
            (true, false),
            "one answer is enough"
        );
        assert_eq!(links.doubtful(at(1), young), only_one);
        links.get_mut(one).unwrap().clear_doubt();
        assert_eq!(links.doubtful(at(1), late), none, "somebody else is there");
    }

    #[test]
    fn what_comes_in_time_casts_no_doubt_on_a_link() {
        let mut links = Links::new(&[addr(1)]);
        let at = Instant::ZERO + QUIET_TIMEOUT * 2;
        let send = |links: &mut Links, late| {
            links.on_payload_sent(Instant::ZERO, links.statics(), Late(late))
        };
        assert_eq!(send(&mut links, false), LinkSet::EMPTY);
        assert_eq!(links.doubtful(at, Late(true)), LinkSet::EMPTY, "nobody has to answer");
        assert_eq!(send(&mut links, false), links.statics());
        assert_eq!(links.doubtful(at, Late(false)), LinkSet::EMPTY);
        assert_eq!(links.doubtful(at, Late(true)), links.statics());
        send(&mut links, true);
        send(&mut links, false);
        assert_eq!(links.doubtful(at, Late(false)), links.statics(), "the late one is still there");
    }

    #[test]
    fn payloads_that_follow_each_other_are_confirmed_and_both_ends_agree() {
        let mut links = Links::new(&[addr(1)]);
        let (one, only) = (links.find(addr(1)).unwrap(), links.statics());
        let at = |millis: u64| Instant::from_micros(millis * 1_000);
        // Each case has the pause before a payload, and whether the receiver confirms it and the sender waits for that.
        let rows =
            [(0, false, false), (1_000, true, true), (1_001, true, false), (2_001, false, false)];
        let mut now = 0;
        for (pause, is_confirmed, is_awaited) in rows {
            now += pause;
            assert_eq!(
                links.on_payload_sent(at(now), only, Late(false)) == only,
                is_awaited,
                "at {now}"
            );
            let link = links.get_mut(one).unwrap();
            link.on_payload(at(now));
            assert_eq!(link.expects_confirmation, is_confirmed, "at {now}");
        }
    }

    #[test]
    fn answers_are_awaited_four_round_trips_and_never_less_than_a_busy_process_needs() {
        let mut link = Link::new(addr(1), Kind::Static);
        assert_eq!(link.confirm_timeout(), Duration::from_millis(500), "nothing is known yet");
        link.measure(Duration::from_millis(1));
        assert_eq!(link.confirm_timeout(), Duration::from_millis(200));
        assert_eq!(link.graft_timeout(), Duration::from_millis(30));
        for _ in 0..200 {
            link.measure(Duration::from_millis(500));
        }
        assert!(link.confirm_timeout() > Duration::from_millis(1_900));
        assert!(link.graft_timeout() > Duration::from_millis(950));
    }
}
