//! All nodes of an event loop, with the resources that they share.
//!
//! This state is separate from `Runtime`, so that the loop can lend it to the application through `Ctl`.

use std::net::SocketAddr;
use std::sync::mpsc::Sender;
use std::time::Duration;

use rumormill::{Abandoned, Instant, Node};

use crate::bound::Bound;
use crate::common::Common;
use crate::error::StartError;
use crate::node_io::NodeIo;
use crate::poller::{NodeKey, Target};

#[derive(Debug)]
pub(crate) struct Nodes {
    pub(crate) all: Vec<NodeIo>,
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
    pub(crate) const fn new(common: Common) -> Self {
        Self {
            all: Vec::new(),
            common,
            is_stopped: false,
            is_leaving: false,
            leave_replies: Vec::new(),
            has_leftover_work: false,
        }
    }

    pub(crate) fn add(&mut self, bound: Bound) -> Result<NodeKey, StartError> {
        let key = NodeKey(self.all.len());
        self.all.push(NodeIo::start(key, bound, &mut self.common)?);
        Ok(key)
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = NodeKey> + use<> {
        (0..self.all.len()).map(NodeKey)
    }

    pub(crate) fn contains(&self, key: NodeKey) -> bool {
        key.0 < self.all.len()
    }

    pub(crate) fn leave_and_stop(&mut self, limit: Duration) {
        self.is_leaving = true;
        for key in self.keys() {
            if !self.all[key.0].has_left {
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
        for abandoned in self.all.iter().map(|node_io| node_io.node().abandoned()) {
            sum.broadcasts += abandoned.broadcasts;
            sum.messages += abandoned.messages;
        }
        sum
    }

    pub(crate) fn node(&self, key: NodeKey) -> &Node {
        self.all[key.0].node()
    }

    pub(crate) fn call<R>(
        &mut self,
        key: NodeKey,
        call: impl FnOnce(&mut Node, Instant) -> R,
    ) -> R {
        let now = self.common.clock.now();
        self.all[key.0].call(now, call)
    }

    pub(crate) fn set_delay(&mut self, key: NodeKey, to: SocketAddr, delay: Duration) {
        self.all[key.0].set_delay(to, delay);
    }

    pub(crate) fn local_addr(&self, key: NodeKey) -> SocketAddr {
        self.all[key.0].local_addr()
    }

    /// Updates which events the poll reports for each node.
    pub(crate) fn update_write_interest(&mut self) {
        self.all.iter_mut().for_each(|node_io| node_io.update_write_interest(&self.common));
    }

    /// Timeout of the next poll. `None`: no limit.
    pub(crate) fn timeout(
        &mut self,
        app: Option<Instant>,
        wait: Option<Duration>,
    ) -> Option<Duration> {
        let has_leftover_work = std::mem::take(&mut self.has_leftover_work);
        if has_leftover_work || self.is_stopped || self.all.iter().any(NodeIo::has_work) {
            return Some(Duration::ZERO);
        }
        let now = self.common.clock.now();
        let next = self.all.iter().filter_map(|node_io| node_io.next_turn(now)).chain(app).min();
        let until_next = next.map(|at| round_up(at.saturating_since(now)));
        until_next.into_iter().chain(wait).min()
    }

    /// Handles a readiness event of a socket.
    pub(crate) fn on_ready(&mut self, target: Target, event: &mio::event::Event) {
        match target {
            Target::Free | Target::App | Target::Waker => {}
            Target::Udp(key) => {
                self.all[key.0].on_udp_ready(event, &mut self.common);
            }
            Target::Listener(key) => self.all[key.0].on_listener_ready(),
            Target::Stream(key, stream) => self.all[key.0].on_stream_ready(stream, event),
        }
    }
}

/// Rounds up to milliseconds: some systems round a poll's timeout down, and waking early would spin.
fn round_up(wait: Duration) -> Duration {
    let micros = u64::try_from(wait.as_micros()).unwrap_or(u64::MAX);
    Duration::from_millis(micros.div_ceil(1_000))
}
