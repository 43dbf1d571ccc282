//! Chooses the nearby members with which this node has *links* for forwarding broadcasts.
//!
//! Each node requests a link from the three nearest members that it has measured. A member accepts, unless it has
//! already accepted six requests. The requester renews the link periodically, and a link that is not renewed expires.
//!
//! A link is replaced only by a clearly shorter one. Links therefore change while network coordinates converge, and
//! rarely afterwards. `find_near.rs` sends the *queries* that discover and measure candidates.

use alloc::collections::{BTreeMap, VecDeque};
use core::time::Duration;

use smallvec::SmallVec;

use crate::identity::SeqNo;
use crate::membership::coordinates::vivaldi::Coordinate;
use crate::membership::member::MemberId;
use crate::time::Instant;
use crate::wire::nearby::LinkStep;

/// Number of near members that a node asks for a link.
const CHOSEN: usize = 3;

/// Maximum number of links that a node accepts at the request of other members.
const AGREED_MAX: usize = 6;

/// Maximum number of near links. It includes one extra link, which exists while a new link replaces an old one.
pub(super) const NEAR_LINKS_MAX: usize = CHOSEN + 1 + AGREED_MAX;

/// Maximum number of candidates, which are members that were reported as nearby and have not been measured yet.
const CANDIDATES_MAX: usize = 32;

/// Maximum number of remembered members that refused a link.
const REFUSED_MAX: usize = 16;

/// Time for which a member that refused a link is not asked again.
const REFUSED_FOR: Duration = Duration::from_secs(60);

/// Timeout for the answer to a query or to a link request.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// Minimum interval at which the node that requested a link renews it.
const CONFIRM_INTERVAL: Duration = Duration::from_secs(20);

/// Time after which a link expires if it has not been renewed.
const LINK_TTL: Duration = Duration::from_secs(200);

/// Maximum number of queries answered per second. Each costs a scan of all known coordinates.
const ANSWERS_PER_SECOND_MAX: u32 = 64;

/// Maximum number of outstanding queries.
const QUERIES_MAX: usize = 4;

/// Minimum saving in round-trip time for which a link is replaced. The saving must also be at least a fifth.
const NEARER_BY: Duration = Duration::from_millis(2);

/// Interval between rounds of discovery while links are changing.
const ROUND_INTERVAL: Duration = Duration::from_millis(500);

/// Number of rounds without a change after which the interval starts to double.
const FAST_ROUNDS: u32 = 40;
const ROUNDS_PER_DOUBLING: u32 = 4;
const DOUBLINGS_MAX: u32 = 7;

// Even at the longest interval between rounds, a link must survive the loss of two renewals in a row.
const _: () = assert!(LINK_TTL.as_millis() > 3 * (ROUND_INTERVAL.as_millis() << DOUBLINGS_MAX));

/// A link with a near member, or a request for a link.
#[derive(Clone, Copy, Debug)]
struct NearLink {
    /// Whether this node chose the link.
    is_ours: bool,
    is_agreed: bool,
    asked_at: Instant,
    confirmed_at: Instant,
}

/// An outstanding query.
#[derive(Clone, Copy, Debug)]
struct SentQuery {
    number: SeqNo,
    member: MemberId,
    at: Instant,
}

/// A member whose round trip was measured.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Measured<'a> {
    pub(crate) member: MemberId,
    /// The member advertises a different zone than this node.
    pub(crate) is_in_other_zone: bool,
    pub(crate) rtt: Duration,
    pub(crate) at: &'a Coordinate,
}

/// Link messages to send, each with the recipient.
pub(crate) type LinkMessages = SmallVec<(MemberId, LinkStep), 4>;

#[derive(Debug, Default)]
pub(crate) struct Vicinity {
    links: BTreeMap<MemberId, NearLink>,
    /// Members that were reported as nearby and have not been queried yet, with their estimated round-trip times.
    candidates: BTreeMap<MemberId, Duration>,
    refused: VecDeque<(MemberId, Instant)>,
    queries: VecDeque<SentQuery>,
    /// Start of the current one-second window, and the number of answers in it.
    answers: (Instant, u32),
    next_round_at: Option<Instant>,
    /// Rounds since the last change.
    quiet_rounds: u32,
}

impl Vicinity {
    pub(crate) const fn deadline(&self) -> Option<Instant> {
        self.next_round_at
    }

    /// Schedules the first round of discovery, unless one is scheduled. Call this when the node is no longer alone.
    pub(crate) fn start(&mut self, now: Instant, pause: impl FnOnce(Duration) -> Duration) {
        if self.next_round_at.is_none() {
            self.next_round_at = Some(now + pause(ROUND_INTERVAL));
        }
    }

    /// Ends the rounds of discovery. After the next [`start`](Self::start), they are frequent again.
    pub(super) const fn stop(&mut self) {
        self.next_round_at = None;
        self.quiet_rounds = 0;
    }

    /// Returns whether a round is due, and if so schedules the next.
    pub(super) fn poll_round(&mut self, now: Instant) -> bool {
        if self.next_round_at.is_none_or(|at| at > now) {
            return false;
        }
        let doublings = self.quiet_rounds.saturating_sub(FAST_ROUNDS) / ROUNDS_PER_DOUBLING;
        self.next_round_at = Some(now + ROUND_INTERVAL * (1 << doublings.min(DOUBLINGS_MAX)));
        self.quiet_rounds = self.quiet_rounds.saturating_add(1);
        true
    }

    /// Members with a link to this node.
    pub(crate) fn linked(&self) -> impl Iterator<Item = MemberId> {
        self.links.iter().filter(|(_, link)| link.is_agreed).map(|(&member, _)| member)
    }

    /// Resets the backoff after a change, so that the next round comes soon.
    fn reset_backoff(&mut self, now: Instant) {
        self.quiet_rounds = 0;
        self.next_round_at = self.next_round_at.map(|at| at.min(now + ROUND_INTERVAL));
    }

    /// Extends the timeouts after a pause of the local process.
    pub(crate) fn postpone(&mut self, by: Duration) {
        self.queries.clear();
        for link in self.links.values_mut() {
            link.asked_at += by;
            link.confirmed_at += by;
        }
    }

    /// Forgets members that are gone.
    pub(crate) fn retain_members(&mut self, now: Instant, is_there: impl Fn(MemberId) -> bool) {
        let before = self.links.len();
        self.links.retain(|&member, _| is_there(member));
        self.candidates.retain(|&member, _| is_there(member));
        if self.links.len() < before {
            self.reset_backoff(now);
        }
    }

    // ── Near members ────────────────────────────────────────────────────────────────────────────

    /// Returns whether this round should query a linked member whose round-trip time is unknown. Only half of the
    /// rounds do, so that a member that never answers cannot block discovery.
    pub(super) const fn should_query_linked(&self) -> bool {
        self.quiet_rounds % 4 >= 2
    }

    /// Takes the nearest candidate. Returns `None` in every other round, so that random members are queried too.
    pub(super) fn take_candidate(&mut self) -> Option<MemberId> {
        let nearest = self.candidates.iter().min_by_key(|&(member, rtt)| (rtt, member));
        let (&member, _) = nearest.filter(|_| self.quiet_rounds.is_multiple_of(2))?;
        self.candidates.remove(&member);
        Some(member)
    }

    pub(crate) fn on_query_sent(&mut self, number: SeqNo, member: MemberId, at: Instant) {
        if self.queries.len() >= QUERIES_MAX {
            self.queries.pop_front();
        }
        self.queries.push_back(SentQuery { number, member, at });
    }

    /// Returns whether another query may be answered, and counts the answer.
    pub(crate) fn may_answer(&mut self, now: Instant) -> bool {
        if now.saturating_since(self.answers.0) >= Duration::from_secs(1) {
            self.answers = (now, 0);
        }
        self.answers.1 += 1;
        self.answers.1 <= ANSWERS_PER_SECOND_MAX
    }

    /// Matches an answer to its query. Returns the round trip, unless the answer is unexpected or late.
    pub(super) fn on_answer(
        &mut self,
        number: SeqNo,
        member: MemberId,
        now: Instant,
    ) -> Option<Duration> {
        let is_answered = |asked: &SentQuery| asked.number == number && asked.member == member;
        let asked = self.queries.remove(self.queries.iter().position(is_answered)?)?;
        Some(now.saturating_since(asked.at)).filter(|&rtt| rtt <= ANSWER_TIMEOUT)
    }

    /// Adds a candidate, evicting the farthest at the limit.
    pub(crate) fn add_candidate(&mut self, member: MemberId, rtt: Duration) {
        self.candidates.insert(member, rtt);
        if self.candidates.len() > CANDIDATES_MAX {
            let farthest = self.candidates.iter().max_by_key(|&(member, rtt)| (rtt, member));
            if let Some((&farthest, _)) = farthest {
                self.candidates.remove(&farthest);
            }
        }
    }

    // ── Near links ──────────────────────────────────────────────────────────────────────────────

    /// Renews the existing links, and adds or replaces at most one link. Returns the messages that the caller must
    /// send.
    pub(crate) fn choose_links(&mut self, now: Instant, measured: &[Measured<'_>]) -> LinkMessages {
        let mut messages = self.refresh_links(now);
        let distance_to = |member: MemberId| {
            let found = measured.iter().find(|other| other.member == member);
            found.map_or((false, Duration::MAX), |found| (found.is_in_other_zone, found.rtt))
        };
        let ours = || self.links.iter().filter(|(_, link)| link.is_ours);
        let farthest = ours().map(|(&member, _)| (distance_to(member), member)).max();
        if ours().count() > CHOSEN {
            // A link is being replaced. As soon as the new link has been accepted, drop the longest link.
            if let Some((_, member)) = farthest.filter(|_| ours().all(|(_, link)| link.is_agreed)) {
                self.drop_link(now, member);
                messages.push((member, LinkStep::Close));
            }
            return messages;
        }
        let Some((is_beside, nearest)) = self.nearest(measured) else { return messages };
        let clearly = |rtt: Duration| rtt.saturating_sub((rtt / 5).max(NEARER_BY));
        let is_better = |(is_elsewhere, rtt)| {
            let is_nearer = !is_beside && nearest.rtt < clearly(rtt);
            if nearest.is_in_other_zone == is_elsewhere { is_nearer } else { is_elsewhere }
        };
        let is_wanted =
            ours().count() < CHOSEN || farthest.is_some_and(|(farthest, _)| is_better(farthest));
        if is_wanted {
            let link =
                NearLink { is_ours: true, is_agreed: false, asked_at: now, confirmed_at: now };
            self.links.insert(nearest.member, link);
            messages.push((nearest.member, LinkStep::Request));
        }
        messages
    }

    /// Returns the best member for a new link, and whether that member is close to an already linked member.
    ///
    /// Members of this node's zone rank first. Within a zone, members that are close to a linked member rank last,
    /// because links in different directions spread broadcasts better. The round-trip time decides the rest.
    fn nearest<'a>(&self, measured: &'a [Measured<'a>]) -> Option<(bool, &'a Measured<'a>)> {
        let linked = measured.iter().filter(|other| self.links.contains_key(&other.member));
        let linked: SmallVec<&Measured<'_>, NEAR_LINKS_MAX> = linked.collect();
        let is_beside = |new: &Measured<'_>| {
            linked.iter().any(|other| other.at.distance(new.at) * 3 < new.rtt.min(other.rtt))
        };
        let is_refused = |member| self.refused.iter().any(|&(other, _)| other == member);
        let free = measured
            .iter()
            .filter(|new| !self.links.contains_key(&new.member) && !is_refused(new.member));
        let ranked = free.map(|new| (is_beside(new), new));
        ranked
            .min_by_key(|(is_beside, new)| (new.is_in_other_zone, *is_beside, new.rtt, new.member))
    }

    /// Renews the links that this node requested, and drops the links that have expired.
    fn refresh_links(&mut self, now: Instant) -> LinkMessages {
        let mut messages = LinkMessages::new();
        while self
            .refused
            .front()
            .is_some_and(|&(_, since)| now.saturating_since(since) > REFUSED_FOR)
        {
            self.refused.pop_front();
        }
        let mut silent = SmallVec::<MemberId, 4>::new();
        for (&member, link) in &mut self.links {
            let within = if link.is_agreed { LINK_TTL } else { ANSWER_TIMEOUT };
            if now.saturating_since(link.confirmed_at) > within {
                silent.push(member);
            } else if link.is_ours
                && link.is_agreed
                && now.saturating_since(link.asked_at) >= CONFIRM_INTERVAL
            {
                link.asked_at = now;
                messages.push((member, LinkStep::Request));
            }
        }
        silent.into_iter().for_each(|member| self.drop_link(now, member));
        messages
    }

    /// Handles a link request, acceptance or refusal. Returns the answer.
    pub(super) fn on_link_message(
        &mut self,
        now: Instant,
        member: MemberId,
        step: LinkStep,
    ) -> Option<LinkStep> {
        let theirs = self.links.values().filter(|link| !link.is_ours).count();
        match (step, self.links.get_mut(&member)) {
            (LinkStep::Close, None) => None,
            (LinkStep::Close, Some(_)) => {
                self.drop_link(now, member);
                None
            }
            (LinkStep::Request | LinkStep::Accept, Some(link)) => {
                link.confirmed_at = now;
                if !core::mem::replace(&mut link.is_agreed, true) {
                    self.reset_backoff(now);
                }
                (step == LinkStep::Request).then_some(LinkStep::Accept)
            }
            (LinkStep::Request, None) if theirs < AGREED_MAX => {
                let link =
                    NearLink { is_ours: false, is_agreed: true, asked_at: now, confirmed_at: now };
                self.links.insert(member, link);
                Some(LinkStep::Accept)
            }
            (LinkStep::Request | LinkStep::Accept, None) => Some(LinkStep::Close),
        }
    }

    fn drop_link(&mut self, now: Instant, member: MemberId) {
        let Some(link) = self.links.remove(&member) else { return };
        if link.is_agreed {
            self.reset_backoff(now);
        }
        if self.refused.len() >= REFUSED_MAX {
            self.refused.pop_front();
        }
        self.refused.push_back((member, now));
    }

    pub(crate) fn check(&self) {
        assert!(self.links.len() <= NEAR_LINKS_MAX, "no more links than there may be");
        assert!(self.candidates.len() <= CANDIDATES_MAX && self.refused.len() <= REFUSED_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::table::Table;
    use alloc::vec::Vec;

    /// Members on a line, at the given distances from its origin in milliseconds.
    fn measured<'a>(ids: &[MemberId], places: &'a [(u64, Coordinate)]) -> Vec<Measured<'a>> {
        let members = ids.iter().zip(places);
        members
            .map(|(&member, (millis, at))| Measured {
                member,
                is_in_other_zone: false,
                rtt: Duration::from_millis(*millis),
                at,
            })
            .collect()
    }

    fn place(millis: u64, axis: usize) -> (u64, Coordinate) {
        let mut position = [0.0; 8];
        position[axis] = millis as f64 / 1e3;
        (millis, Coordinate::new(position, 0.0, 0.0, 0.1).unwrap())
    }

    fn ids(count: u16) -> Vec<MemberId> {
        Table::sample(count).0.iter().map(|(id, _)| id).collect()
    }

    fn at(secs: u64) -> Instant {
        Instant::ZERO + Duration::from_secs(secs)
    }

    /// Accepts every link request.
    fn settle(vicinity: &mut Vicinity, secs: u64, measured: &[Measured<'_>]) -> Vec<MemberId> {
        for _ in 0..9 {
            for (member, step) in vicinity.choose_links(at(secs), measured) {
                if step == LinkStep::Request {
                    assert_eq!(vicinity.on_link_message(at(secs), member, LinkStep::Accept), None);
                }
            }
            vicinity.check();
        }
        vicinity.linked().collect()
    }

    #[test]
    fn the_nearest_are_linked_and_only_clearly_nearer_ones_take_their_place() {
        let ids = ids(6);
        let places = [9, 10, 12, 30].map(|millis| place(millis, millis as usize % 8));
        let mut vicinity = Vicinity::default();
        assert_eq!(settle(&mut vicinity, 0, &measured(&ids, &places)), ids[..3]);
        // 12 ms less a fifth is 9.6 ms.
        let more = [places[0], places[1], places[2], places[3], place(11, 7), place(5, 6)];
        assert_eq!(settle(&mut vicinity, 1, &measured(&ids[..5], &more)), ids[..3]);
        assert_eq!(settle(&mut vicinity, 1, &measured(&ids, &more)), [ids[0], ids[1], ids[5]]);
    }

    #[test]
    fn members_of_the_own_zone_come_first_whatever_their_round_trips() {
        let ids = ids(6);
        let places = [1, 2, 3, 40, 50, 60].map(|millis| place(millis, 0));
        let mut measured = measured(&ids, &places);
        let mut vicinity = Vicinity::default();
        assert_eq!(settle(&mut vicinity, 0, &measured)[0], ids[0]);
        measured[..3].iter_mut().for_each(|other| other.is_in_other_zone = true);
        for secs in 1..9 {
            settle(&mut vicinity, secs, &measured);
        }
        assert!(vicinity.linked().eq(ids[3..].iter().copied()));
    }

    #[test]
    fn a_link_in_another_direction_is_worth_more_than_one_beside_another() {
        let ids = ids(5);
        // Three members are in one city, and the fourth lies in the opposite direction.
        let places = [place(20, 0), place(21, 0), place(22, 0), place(60, 1), place(61, 1)];
        let linked = settle(&mut Vicinity::default(), 0, &measured(&ids, &places));
        assert!(linked.contains(&ids[0]) && linked.contains(&ids[3]), "{linked:?}");
    }

    #[test]
    fn who_does_not_answer_or_refuses_is_not_asked_again_for_a_minute() {
        let ids = ids(1);
        let places = [place(9, 0)];
        let near = measured(&ids, &places);
        let mut vicinity = Vicinity::default();
        let approvals =
            |vicinity: &mut Vicinity, secs| vicinity.choose_links(at(secs), &near).len();
        assert_eq!([0, 1, 2].map(|secs| approvals(&mut vicinity, secs)), [1, 0, 0]);
        assert_eq!([3, 63, 64].map(|secs| approvals(&mut vicinity, secs)), [0, 0, 1]);
        assert_eq!(vicinity.on_link_message(at(64), ids[0], LinkStep::Close), None);
        assert_eq!([65, 124, 125].map(|secs| approvals(&mut vicinity, secs)), [0, 0, 1]);
        assert_eq!(vicinity.linked().count(), 0);
    }

    #[test]
    fn as_many_are_agreed_with_as_may_be_and_a_link_lasts_while_it_is_wanted() {
        let ids = ids(8);
        let mut vicinity = Vicinity::default();
        let answers: Vec<_> =
            ids.iter().map(|&id| vicinity.on_link_message(at(0), id, LinkStep::Request)).collect();
        let agreed = answers.iter().filter(|answer| **answer == Some(LinkStep::Accept)).count();
        assert_eq!((agreed, answers[7]), (AGREED_MAX, Some(LinkStep::Close)));
        assert_eq!(
            vicinity.on_link_message(at(60), ids[0], LinkStep::Request),
            Some(LinkStep::Accept)
        );
        assert!(vicinity.choose_links(at(201), &[]).is_empty());
        assert!(vicinity.linked().eq([ids[0]]), "of the others nothing was heard");
        vicinity.retain_members(at(201), |_| false);
        assert_eq!(vicinity.linked().count(), 0);
    }

    #[test]
    fn an_answer_counts_once_and_from_whom_was_asked() {
        let ids = ids(2);
        let mut vicinity = Vicinity::default();
        vicinity.on_query_sent(SeqNo(7), ids[0], at(1));
        assert_eq!(vicinity.on_answer(SeqNo(7), ids[1], at(2)), None);
        assert_eq!(vicinity.on_answer(SeqNo(8), ids[0], at(2)), None);
        assert_eq!(vicinity.on_answer(SeqNo(7), ids[0], at(2)), Some(Duration::from_secs(1)));
        assert_eq!(vicinity.on_answer(SeqNo(7), ids[0], at(2)), None);
        vicinity.on_query_sent(SeqNo(8), ids[0], at(3));
        assert_eq!(vicinity.on_answer(SeqNo(8), ids[0], at(6)), None, "that took too long");
    }

    #[test]
    fn looks_become_rare_where_nothing_changes() {
        let mut vicinity = Vicinity::default();
        vicinity.start(at(0), |pause| pause);
        let mut looks = 0;
        while vicinity.deadline().unwrap() < at(3_600) {
            assert!(vicinity.poll_round(vicinity.deadline().unwrap()));
            looks += 1;
        }
        assert!((80..160).contains(&looks), "{looks}");
    }
}
