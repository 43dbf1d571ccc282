//! Hubs: the path of rumours in clusters with more members than trees (`docs/design/overlay.md#hubs`).
//!
//! Each region, or named zone, elects one member as its *hub*, which says so in its tag. The other members of the region form a shallow
//! tree below it. An origin sends a rumour to every hub, and each member forwards it to its children. So a rumour
//! crosses once to each region, on the direct path, and no state depends on its origin.
//!
//! Nothing here is reliable. The [overlay](super::overlay) announces each id along the ring, and a member that the
//! hubs did not reach pulls the payload.
//!
//! | file | contents |
//! |---|---|
//! | `mod` | the election, the messages, the recipients of a rumour |
//! | `directory` | all hubs, with their round trips |
//! | `attachment` | this node's parent and children |

mod attachment;
mod directory;

use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use super::Broadcast;
use super::rumor::Rumor;
use crate::context::Context;
use crate::log::debug;
use crate::membership::Membership;
use crate::membership::member::MemberId;
use crate::outbox::Intent;
use crate::wire::encoded;
use crate::wire::hub::HubMessage;
use attachment::{CHILDREN_MAX, Children, Parent, Placement};
use directory::{Directory, HUBS_MAX};

/// Timeout for the answer to a ping or to a request to attach.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// Number of unanswered messages after which a hub or a parent counts as unreachable.
const TRIES: u8 = 3;

/// Gossip ticks in a round of the election: about the time in which all members learn of a new hub.
const TICKS_PER_ROUND: u32 = 10;

/// Ticks without a change of hubs after which the first election counts as over.
const SETTLED_AFTER: u32 = 2 * TICKS_PER_ROUND;

/// State of this node regarding hubs.
#[derive(Debug, Default)]
pub(crate) struct Hubs {
    directory: Directory,
    parent: Option<Parent>,
    children: Children,
    /// Whether every live member that follows links supports hubs.
    is_supported: bool,
    /// Ticks until this node becomes a hub, while no hub is near.
    election_in: Option<u32>,
    /// Ticks since the set of hubs last changed.
    quiet_ticks: u32,
    /// Whether the first election is over. Later changes affect one region each, and rumours keep going by hubs.
    is_settled: bool,
}

impl Hubs {
    pub(crate) fn check(&self) {
        assert!(self.directory.members().count() <= HUBS_MAX, "hubs are bounded");
        assert!(self.children.members().count() <= CHILDREN_MAX, "children are bounded");
    }
}

impl Broadcast {
    /// Updates the hubs after a change of membership.
    pub(super) fn reconcile_hubs(&mut self, cx: &mut Context, membership: &Membership) {
        let hubs = &mut self.overlay.hubs;
        let mut linked = membership
            .table()
            .iter()
            .filter(|(_, record)| record.state.is_live() && record.follows_links());
        hubs.is_supported = linked.all(|(_, record)| record.supports_hubs());
        let (zone, rng) = (cx.params.zone, &mut cx.rngs.gossip);
        if hubs.directory.reconcile(membership.table(), membership.me().id, zone, rng) {
            hubs.quiet_ticks = 0;
        }
    }

    /// Returns whether both this node's parameters, which may have changed since it wrote its tag, and the tag allow
    /// hubs.
    fn supports_hubs(&self, cx: &Context, membership: &Membership) -> bool {
        membership.my_record().supports_hubs() && cx.params.supports_hubs()
    }

    /// Returns whether the cluster is too large for a tree per member, and all its members can use hubs.
    fn needs_hubs(&self, cx: &Context, membership: &Membership) -> bool {
        self.overlay.hubs.is_supported
            && self.supports_hubs(cx, membership)
            && membership.table().live() > usize::from(cx.params.trees)
    }

    /// Returns whether this node starts its rumours by way of hubs.
    pub(super) fn sends_by_hubs(&self, cx: &Context, membership: &Membership) -> bool {
        self.overlay.hubs.is_settled
            && self.needs_hubs(cx, membership)
            && self.position_below_hub(membership).is_some()
    }

    /// Returns this node's hub and the hops from there, if the node is a hub or attached to one.
    fn position_below_hub(&self, membership: &Membership) -> Option<(MemberId, u8)> {
        if membership.my_record().is_hub() {
            return Some((membership.me().id, 0));
        }
        self.overlay.hubs.parent.and_then(|parent| Some((parent.hub, parent.depth()?)))
    }

    /// Returns the members to which this node sends a rumour that goes by hubs: its children, and all hubs if the node
    /// is the origin. The origin and the sender, `from`, have the rumour already.
    pub(super) fn hub_recipients(
        &self,
        membership: &Membership,
        rumor: &Rumor,
        from: Option<MemberId>,
    ) -> Vec<MemberId> {
        let hubs = &self.overlay.hubs;
        let lacks = |&member: &MemberId| {
            Some(member) != from
                && membership.table().get(member).map(|record| &record.name) != rumor.id.origin()
        };
        // Copies go out from the end of the list, so those with the longest way are first.
        let other_hubs = hubs.directory.members().filter(|_| from == Some(membership.me().id));
        hubs.children.members().chain(other_hubs).filter(lacks).collect()
    }

    // ── Election ────────────────────────────────────────────────────────────────────────────────

    /// Runs the work of a gossip tick: measures hubs, takes part in the election, and keeps this node attached.
    /// Returns whether this node is a hub from now on, if that has changed; the caller must advertise the new role.
    pub(crate) fn maintain_hubs(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
    ) -> Option<bool> {
        let (now, is_hub) = (cx.now, membership.my_record().is_hub());
        if membership.leaving().has_begun() || !is_hub && !self.supports_hubs(cx, membership) {
            return None;
        }
        let hubs = &mut self.overlay.hubs;
        hubs.quiet_ticks = hubs.quiet_ticks.wrapping_add(1);
        let has_hubs = is_hub || hubs.directory.members().next().is_some();
        hubs.is_settled = has_hubs && (hubs.is_settled || hubs.quiet_ticks >= SETTLED_AFTER);
        let is_live = |id| membership.table().get(id).is_some_and(|record| record.state.is_live());
        hubs.children.expire(now, is_live);
        let repeats = hubs.election_in.is_some()
            || is_hub && hubs.quiet_ticks.is_multiple_of(TICKS_PER_ROUND);
        hubs.directory.ping(now, repeats, |hub| {
            let number = cx.pings.next();
            cx.intend(intent(hub, HubMessage::Ping(number)));
            number
        });
        if !is_hub {
            self.keep_attached(cx, membership);
            self.stand_for_election(cx, membership)
        } else if hubs.directory.supersedes_me()
            || !self.supports_hubs(cx, membership)
            || membership.table().live() <= usize::from(cx.params.trees / 2)
        {
            Some(self.change_role(cx, false))
        } else {
            None
        }
    }

    /// Makes this node a hub if none is near, after a random wait. The number of members whose wait ends doubles with
    /// each round, so a region of any size elects only a few hubs before it learns of the first.
    fn stand_for_election(&mut self, cx: &mut Context, membership: &Membership) -> Option<bool> {
        let is_candidate =
            self.needs_hubs(cx, membership) && !self.overlay.hubs.directory.has_near_hub();
        let hubs = &mut self.overlay.hubs;
        hubs.election_in = is_candidate.then(|| match hubs.election_in {
            Some(ticks) => ticks.saturating_sub(1),
            None => {
                let rng = &mut cx.rngs.gossip;
                let round = (1 + rng.below(membership.table().live())).ilog2();
                round * TICKS_PER_ROUND + rng.next_u32() % TICKS_PER_ROUND
            }
        });
        let is_elected = hubs.election_in == Some(0) && hubs.directory.has_vacancy();
        is_elected.then(|| self.change_role(cx, true))
    }

    fn change_role(&mut self, cx: &mut Context, is_hub: bool) -> bool {
        debug!(is_hub, "role changed");
        self.detach(cx);
        (self.overlay.hubs.election_in, self.overlay.hubs.quiet_ticks) = (None, 0);
        is_hub
    }

    // ── The tree below a hub ────────────────────────────────────────────────────────────────────

    /// Attaches this node to the nearest hub, and replaces a parent that is gone.
    fn keep_attached(&mut self, cx: &mut Context, membership: &Membership) {
        if let Some(parent) = self.overlay.hubs.parent {
            let is_live =
                membership.table().get(parent.member).is_some_and(|record| record.state.is_live());
            let directory = &mut self.overlay.hubs.directory;
            let is_lost = !is_live || parent.is_lost(cx.now);
            if is_lost {
                directory.mark_unreachable(parent.member);
            }
            if is_lost || directory.choose(Some(parent.hub)) != Some(parent.hub) {
                self.detach(cx);
            }
        }
        let hubs = &mut self.overlay.hubs;
        if hubs.parent.is_none() {
            hubs.parent = hubs.directory.choose(None).map(|hub| Parent::hub(hub, cx.now));
        }
        self.request_attachment(cx, membership, false);
    }

    /// Asks the parent to accept this node, if that is due. A parent is `in_doubt` after a rumour had to be pulled.
    pub(super) fn request_attachment(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        in_doubt: bool,
    ) {
        if let Some(parent) = &mut self.overlay.hubs.parent
            && parent.poll_request(cx.now, in_doubt)
            && let Some(hub) = membership.table().get(parent.hub)
        {
            cx.intend(intent(parent.member, HubMessage::Attach { hub: hub.addr.socket_addr() }));
        }
    }

    /// Leaves the parent and dismisses the children.
    fn detach(&mut self, cx: &mut Context) {
        let hubs = &mut self.overlay.hubs;
        let (parent, children) = (hubs.parent.take(), core::mem::take(&mut hubs.children));
        for member in children.members().chain(parent.map(|parent| parent.member)) {
            cx.intend(intent(member, HubMessage::Detach));
        }
    }

    /// Handles a message about hubs. Returns `false` if the sender is not a known member, or this node does not
    /// support hubs.
    pub(crate) fn on_hub_message(
        &mut self,
        cx: &mut Context,
        membership: &Membership,
        from: SocketAddr,
        message: HubMessage,
    ) -> bool {
        let takes_part = self.supports_hubs(cx, membership) && !membership.leaving().is_done();
        let sender = membership
            .table()
            .find_member_at(from)
            .filter(|&id| id != membership.me().id && takes_part);
        let Some(sender) = sender else {
            cx.stats.controls_refused += 1;
            return false;
        };
        let hubs = &mut self.overlay.hubs;
        let parent = hubs.parent.as_mut().filter(|parent| parent.member == sender);
        match (message, parent) {
            (HubMessage::Ping(number), _) => {
                cx.intend(intent(sender, HubMessage::Pong(number)));
            }
            (HubMessage::Pong(number), _) => hubs.directory.on_pong(cx.now, sender, number),
            (HubMessage::Attach { hub }, _) => {
                let answer =
                    self.place_child(cx, membership, sender, hub).unwrap_or(HubMessage::Detach);
                cx.intend(intent(sender, answer));
            }
            (HubMessage::Accept { depth }, Some(parent)) => {
                if !parent.on_accept(depth) {
                    self.detach(cx);
                }
            }
            // A late answer: this node has asked another member since.
            (HubMessage::Accept { .. }, None) => {
                cx.intend(intent(sender, HubMessage::Detach));
            }
            (HubMessage::Redirect { child }, Some(_)) => {
                let child =
                    membership.table().find_member_at(child).filter(|&id| id != membership.me().id);
                let next = hubs.parent.take().and_then(|parent| parent.redirected_to(child?));
                self.detach(cx);
                self.overlay.hubs.parent = next;
                self.request_attachment(cx, membership, false);
            }
            (HubMessage::Redirect { .. }, None) => {}
            (HubMessage::Detach, Some(_)) => {
                hubs.parent = None;
                self.detach(cx);
            }
            (HubMessage::Detach, None) => hubs.children.remove(sender),
        }
        true
    }

    /// Returns the answer to a member that asks to be a child; `None` if this node is not in the tree of that `hub`.
    fn place_child(
        &mut self,
        cx: &Context,
        membership: &Membership,
        member: MemberId,
        hub: SocketAddr,
    ) -> Option<HubMessage> {
        let position = self.position_below_hub(membership);
        let children = &mut self.overlay.hubs.children;
        children.remove(member);
        // A member that counts as dead here would be dropped at the next tick, and not know. Refused, it asks again.
        membership.table().get(member).filter(|record| record.state.is_live())?;
        let (_, depth) =
            position.filter(|&(mine, _)| membership.table().find_addr(hub) == Some(mine))?;
        Some(match children.place(cx.now, member, depth)? {
            Placement::Child(depth) => HubMessage::Accept { depth },
            Placement::Below(child) => {
                HubMessage::Redirect { child: membership.table().get(child)?.addr.socket_addr() }
            }
        })
    }
}

fn intent(to: MemberId, message: HubMessage) -> Intent {
    Intent::Nearby { to, message: encoded(|bytes| message.encode(bytes)).into() }
}
