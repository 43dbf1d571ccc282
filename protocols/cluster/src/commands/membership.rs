//! The commands for joining, tags and leaving.

use core::net::SocketAddr;
use core::time::Duration;

use rumormill::{MetaError, Node};

use crate::error::JoinError;
use crate::event::ProtocolEvent;
use crate::id::JoinId;
use crate::leave::Leave;
use crate::protocols::Protocols;
use crate::tags::Crowding;
use crate::time::Time;

/// Joining, tags and leaving.
impl Protocols {
    /// Joins the cluster through any of these seeds, in place of [`Node::join`]. [`ProtocolEvent::JoinEnded`] follows.
    ///
    /// The join ends when a seed has answered and the open maps have loaded, or when every seed has failed once. The node
    /// retries the seeds in the background in either case. Only the first 64 seeds are used. This member's own address is
    /// ignored, so all members can use the same list, and a list without other addresses succeeds at once.
    pub fn join(&mut self, node: &mut Node, time: Time, seeds: &[SocketAddr]) -> JoinId {
        let id = self.joins.next_id();
        if self.has_stopped || !node.local().state.is_live() {
            self.outcomes.push_back(ProtocolEvent::JoinEnded { id, result: Err(JoinError::Left) });
        } else {
            self.joins.begin(node, time.now, id, seeds, &mut self.machines.maps);
            self.joins.advance(node, time.now, &self.machines.maps, &mut self.outcomes);
        }
        self.on_call(node, time);
        id
    }

    /// Stops waiting for the result of a join. The node still retries its seeds, until later joins need their room.
    pub fn forget_join(&mut self, id: JoinId) {
        self.joins.forget(id);
    }

    /// Makes a lone member [wait for a seed](Self::awaits_seed) whose name has not resolved yet.
    ///
    /// Call it if your runtime looks up the seeds in the background, as `rumormill-mio` does. It holds until the node has the
    /// address of any seed, even its own, or until you call [`join`](Self::join).
    pub fn expect_seed(&mut self, node: &mut Node, time: Time) {
        self.machines.maps.seeds.is_name_expected = true;
        self.on_call(node, time);
    }

    /// Lets the node try a further seed, for example a new address of a name in DNS. No event follows.
    pub fn add_seed(&mut self, node: &mut Node, time: Time, seed: SocketAddr) {
        self.joins.seeds.add(node, time.now, seed);
        // The next turn judges all new seeds together. Alone, the member's own address would end its wait.
        self.note_input(time);
    }

    /// Makes the node [forget](Node::forget_seeds) a seed. Returns `false`, and does nothing, while a join waits for that seed.
    pub fn forget_seed(&mut self, node: &mut Node, seed: SocketAddr) -> bool {
        self.joins.seeds.forget(node, seed)
    }

    /// Returns whether a seed has not answered yet, and this member has never met another member.
    ///
    /// All of the node's seeds count, also those that a runtime has given to it. The member is not [ready](Self::is_ready) in
    /// that time, and its maps are incomplete. But a member or map that was 30 s old when the wait began is probably in service,
    /// and is not affected.
    #[must_use]
    pub fn awaits_seed(&self, node: &Node) -> bool {
        self.machines.maps.seeds.is_waiting(node)
    }

    /// Lets a lone member become [ready](Self::is_ready) once no seed has answered for this long. Call it before you join.
    ///
    /// By default, a member waits for ever, and its maps stay incomplete. Set a timeout for the first member of a cluster whose
    /// seeds start only after it is ready. The price is that a member which is cut off at its start serves empty maps.
    pub const fn set_seed_timeout(&mut self, timeout: Duration) {
        self.machines.maps.seeds.timeout = Some(timeout);
    }

    /// Replaces the application's tags, in place of [`Node::set_tags`]. If a key is repeated, the last value wins.
    ///
    /// Tags may total 512 bytes, including one internal tag for each election and group, and 8 bytes for each group's
    /// epoch. Keys that begin with `in:` are
    /// reserved for internal tags.
    ///
    /// # Errors
    ///
    /// [`MetaError`]; the tags stay as they were.
    pub fn set_tags<K: AsRef<str>, V: AsRef<str>>(
        &mut self,
        node: &mut Node,
        time: Time,
        tags: &[(K, V)],
    ) -> Result<(), MetaError> {
        let tags = tags.iter().map(|(key, value)| (key.as_ref(), value.as_ref()));
        let meta = self.machines.tags.compose(tags, Crowding::Refuse)?;
        node.set_meta(time.now, &meta)?;
        self.on_call(node, time);
        Ok(())
    }

    /// Sets one of the application's tags, or removes it with `None`. The other tags stay.
    ///
    /// # Errors
    ///
    /// [`MetaError`]; the tags stay as they were.
    pub fn set_tag(
        &mut self,
        node: &mut Node,
        time: Time,
        key: &str,
        value: Option<&str>,
    ) -> Result<(), MetaError> {
        let others = node.local().user_tags().filter(|(other, _)| *other != key);
        let tags = others.chain(value.map(|value| (key, value)));
        let tags: Vec<_> = tags.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        self.set_tags(node, time, &tags)
    }

    /// Begins to leave the cluster, in place of [`Node::leave`]. Keep driving the node until [`ProtocolEvent::Left`], which
    /// follows within `limit`. [`LEAVE_LIMIT`](rumormill::LEAVE_LIMIT) suits supervisors that kill a process after 30 s.
    ///
    /// 1. New and unread requests are refused, so their callers can safely try another member.
    /// 2. The member waits until you have replied to the requests that you have read, for at most half of the
    ///    [`drain_limit`](rumormill::drain_limit). Maps and groups stay open in that time. A leader resigns after 3 s.
    /// 3. A member that stays receives all values of the maps, the groups deliver this member's messages, and the answers arrive.
    ///    The last member with a map waits only if it has heard from a successor.
    /// 4. The node delivers its queued broadcasts and messages, and announces the leave.
    ///
    /// When the whole cluster stops, no member stays to take the maps, so expect a [`LeaveError`](crate::LeaveError) that lists
    /// them. To keep their values, store a [snapshot](crate::MapReader::snapshot) after `Left`.
    ///
    /// A second call can shorten the leave, but not prolong it.
    pub fn leave(&mut self, node: &mut Node, time: Time, limit: Duration) {
        if self.has_stopped {
            return;
        }
        if let Some(leave) = &mut self.leave {
            leave.shorten(node, time.now, limit);
        } else {
            self.requests.start_draining(node, time.now);
            self.machines.maps.await_broadcasts(node, time.now);
            self.leave = Some(Leave::new(time.now, limit));
        }
        self.on_call(node, time);
        self.advance_leave(node, time);
    }

    /// Returns whether a leave has closed the maps and groups, or the member has stopped. Start no further broadcasts then.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.has_stopped || self.leave.as_ref().is_some_and(Leave::is_closed)
    }
}
