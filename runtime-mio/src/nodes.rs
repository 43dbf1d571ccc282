//! All nodes of an event loop, with the resources that they share.
//!
//! This state is separate from `Runtime`, so that the loop can lend it to the application through `Ctl`.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::mpsc::Sender;
use std::time::Duration;

use rumormill::{Abandoned, Instant, Node};
use rumormill_net::{Bound, StartError};

use crate::common::Common;
use crate::node_io::NodeIo;
use crate::poller::{NodeKey, Target};

#[derive(Debug)]
pub(crate) struct Nodes {
    /// The nodes, sorted by key. An index is valid for one turn, because nodes are removed only after a turn's work.
    pub(crate) all: Vec<NodeIo>,
    pub(crate) next_key: NodeKey,
    /// The nodes that the application wants removed at the end of this turn.
    pub(crate) removals: BTreeSet<NodeKey>,
    /// The work given up by nodes that were removed while all nodes were leaving.
    abandoned_by_removed: Vec<Abandoned>,
    pub(crate) common: Common,
    pub(crate) is_stopped: bool,
    /// Whether the loop ends once all nodes have left.
    is_leaving: bool,
    /// Other threads that wait for the report of the leave.
    pub(crate) leave_replies: Vec<Sender<Abandoned>>,
    /// Whether the last turn left work, so that the next one must not wait.
    pub(crate) has_leftover_work: bool,
}

impl Nodes {
    pub(crate) fn new(common: Common) -> Self {
        Self {
            all: Vec::new(),
            next_key: NodeKey::first(),
            removals: BTreeSet::new(),
            abandoned_by_removed: Vec::new(),
            common,
            is_stopped: false,
            is_leaving: false,
            leave_replies: Vec::new(),
            has_leftover_work: false,
        }
    }

    pub(crate) fn add(&mut self, bound: Bound) -> Result<NodeKey, StartError> {
        let key = self.next_key;
        self.next_key = key.next();
        self.all.push(NodeIo::start(key, bound, &mut self.common)?);
        if self.is_leaving {
            // The loop stops only when all nodes have left. The new node knows no member, so it needs no time.
            self.call(key, |node, now| node.leave_within(now, Duration::ZERO));
        }
        Ok(key)
    }

    pub(crate) fn remove(&mut self, key: NodeKey) {
        let node_io = self.all.remove(self.index_of(key));
        self.removals.remove(&key);
        if self.is_leaving {
            self.abandoned_by_removed.push(node_io.node().abandoned());
            // The loop may have been waiting only for this node, and then needs another turn to stop.
            self.has_leftover_work = true;
        }
        node_io.close_sockets(&mut self.common);
    }

    pub(crate) fn remove_after_turn(&mut self, key: NodeKey) {
        // The lookup makes a wrong key panic in the application's call, and not at the end of the turn.
        self.index_of(key);
        self.removals.insert(key);
        // The turn may not have polled yet, and must not block before the removal.
        self.has_leftover_work = true;
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = NodeKey> + use<> {
        Vec::from_iter(self.all.iter().map(|node_io| node_io.key)).into_iter()
    }

    pub(crate) fn contains(&self, key: NodeKey) -> bool {
        self.find(key).is_some()
    }

    fn find(&self, key: NodeKey) -> Option<usize> {
        self.all.binary_search_by_key(&key, |node_io| node_io.key).ok()
    }

    fn index_of(&self, key: NodeKey) -> usize {
        key.assert_same_runtime(self.next_key);
        self.find(key).expect("the node has been removed from its runtime")
    }

    pub(crate) fn get(&self, key: NodeKey) -> &NodeIo {
        &self.all[self.index_of(key)]
    }

    pub(crate) fn get_mut(&mut self, key: NodeKey) -> &mut NodeIo {
        let index = self.index_of(key);
        &mut self.all[index]
    }

    pub(crate) fn leave_and_stop(&mut self, limit: Duration) {
        self.is_leaving = true;
        for key in self.keys() {
            if !self.get(key).has_left {
                self.call(key, |node, now| node.leave_within(now, limit));
            }
        }
        // Make the next poll return at once. A loop without nodes would otherwise never wake up to stop.
        self.has_leftover_work = true;
    }

    pub(crate) fn stop_if_left(&mut self) {
        if self.is_leaving && self.all.iter().all(NodeIo::is_finished) {
            self.is_stopped = true;
            for reply in std::mem::take(&mut self.leave_replies) {
                // The caller may have given up.
                let _ = reply.send(self.abandoned());
            }
        }
    }

    /// Adds up the work that the nodes have given up by leaving.
    pub(crate) fn abandoned(&self) -> Abandoned {
        let mut sum = Abandoned::default();
        let by_present = self.all.iter().map(|node_io| node_io.node().abandoned());
        for abandoned in by_present.chain(self.abandoned_by_removed.iter().copied()) {
            sum.broadcasts += abandoned.broadcasts;
            sum.messages += abandoned.messages;
        }
        sum
    }

    pub(crate) fn node(&self, key: NodeKey) -> &Node {
        self.get(key).node()
    }

    pub(crate) fn call<R>(
        &mut self,
        key: NodeKey,
        call: impl FnOnce(&mut Node, Instant) -> R,
    ) -> R {
        let now = self.common.clock.now();
        self.get_mut(key).call(now, call)
    }

    pub(crate) fn set_delay(&mut self, key: NodeKey, to: SocketAddr, delay: Duration) {
        self.get_mut(key).set_delay(to, delay);
    }

    pub(crate) fn local_addr(&self, key: NodeKey) -> SocketAddr {
        self.get(key).local_addr()
    }

    /// Updates which events the poll reports for each node.
    pub(crate) fn update_write_interest(&mut self) {
        self.all.iter_mut().for_each(|node_io| node_io.update_write_interest(&self.common));
    }

    /// Timeout of the next poll. `None`: no limit.
    pub(crate) fn timeout(&self, app: Option<Instant>) -> Option<Duration> {
        if self.has_leftover_work || self.is_stopped || self.all.iter().any(NodeIo::has_work) {
            return Some(Duration::ZERO);
        }
        let now = self.common.clock.now();
        let next = self.all.iter().filter_map(|node_io| node_io.next_turn(now)).chain(app).min();
        next.map(|at| round_up(at.saturating_since(now)))
    }

    /// Handles a readiness event of a socket.
    pub(crate) fn on_ready(&mut self, target: Target, event: &mio::event::Event) {
        let (Target::Udp(key) | Target::Listener(key) | Target::Stream(key, _)) = target else {
            return;
        };
        // Some systems still report an event of a socket that was closed together with its node.
        let Some(index) = self.find(key) else { return };
        match target {
            Target::Free | Target::App | Target::Waker => {}
            Target::Udp(_) => self.all[index].on_udp_ready(event, &mut self.common),
            Target::Listener(_) => self.all[index].on_listener_ready(),
            Target::Stream(_, stream) => self.all[index].on_stream_ready(stream, event),
        }
    }
}

/// Rounds up to milliseconds: some systems round a poll's timeout down, and waking early would spin.
fn round_up(wait: Duration) -> Duration {
    let micros = u64::try_from(wait.as_micros()).unwrap_or(u64::MAX);
    Duration::from_millis(micros.div_ceil(1_000))
}
