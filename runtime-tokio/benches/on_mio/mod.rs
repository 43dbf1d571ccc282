//! Members that run `Protocols` on one mio event loop, for comparison with the same load on tokio.

use std::error::Error;
use std::net::SocketAddr;
use std::time::Duration;

use rumormill_cluster::rumormill::{Event, Instant, Node};
use rumormill_cluster::{ProtocolEvent, Protocols, Time};
use rumormill_mio::{App, Clock, Ctl, NodeKey, NodeOptions, Runtime, wall_clock};

type Result<T = ()> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

/// Handler of the protocols' events.
pub(crate) trait React: FnMut(&mut Protocols, &mut Node, Time, ProtocolEvent) {}

impl<F: FnMut(&mut Protocols, &mut Node, Time, ProtocolEvent)> React for F {}

struct Members<F> {
    all: Vec<(NodeKey, Protocols)>,
    react: F,
}

impl<F: React> App for Members<F> {
    type Command = ();

    fn on_event(&mut self, ctl: &mut Ctl<'_>, key: NodeKey, event: Event) {
        if let Some((_, protocols)) = self.all.iter_mut().find(|(own, _)| *own == key) {
            ctl.call(key, |node, now| protocols.on_event(node, read_time(now), &event));
        }
    }

    fn on_turn(&mut self, ctl: &mut Ctl<'_>) {
        for (key, protocols) in &mut self.all {
            ctl.call(*key, |node, now| {
                let time = read_time(now);
                protocols.turn(node, time);
                while let Some(event) = protocols.poll_event(now) {
                    (self.react)(protocols, node, time, event);
                }
            });
        }
    }

    fn wake_at(&self) -> Option<Instant> {
        self.all.iter().filter_map(|(_, protocols)| protocols.wake_at()).min()
    }
}

fn read_time(now: Instant) -> Time {
    Time { now, wall: wall_clock() }
}

pub(crate) struct EventLoop<F: React>(Runtime<Members<F>>);

impl<F: React> EventLoop<F> {
    pub(crate) fn new(react: F) -> Result<Self> {
        Ok(Self(Runtime::new(Members { all: Vec::new(), react })?.0))
    }

    /// Starts a member that joins the seeds, and returns its address.
    pub(crate) fn add(&mut self, name: &str, seeds: &[SocketAddr]) -> Result<SocketAddr> {
        let key = self.0.add(NodeOptions::quick(name, "127.0.0.1:0")?)?;
        let mut protocols = Protocols::new(self.0.node(key));
        self.0.call(key, |node, now| protocols.join(node, read_time(now), seeds));
        self.0.app_mut().all.push((key, protocols));
        Ok(self.0.local_addr(key))
    }

    /// Gives the same command to each member.
    pub(crate) fn call_each(
        &mut self,
        mut command: impl FnMut(&mut Protocols, &mut Node, Time) -> Result,
    ) -> Result {
        let mut all = std::mem::take(&mut self.0.app_mut().all);
        let result = all.iter_mut().try_for_each(|(key, protocols)| {
            self.0.call(*key, |node, now| command(protocols, node, read_time(now)))
        });
        self.0.app_mut().all = all;
        result
    }

    pub(crate) fn run_for(&mut self, duration: Duration) -> Result {
        let (clock, end) = (Clock::start(), Instant::ZERO + duration);
        while clock.now() < end {
            self.0.turn(Some(end.saturating_since(clock.now())))?;
        }
        Ok(())
    }
}
