//! Simulated members that record their events.

use std::time::Duration;

use rumormill::{Config, Event, Instant, Node, NodeName, Params};
use rumormill_cluster::{ProtocolEvent, Protocols, Time};
use rumormill_sim::{App, Ctl, Latency, Network, ProcessId, Spawn, World};

pub(crate) const SECOND: Duration = Duration::from_secs(1);
pub(crate) const MINUTE: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct Member {
    protocols: Option<Protocols>,
    events: Vec<ProtocolEvent>,
    /// Whether the member leaves its next `Save` to the test, instead of confirming it.
    is_disk_manual: bool,
}

impl Member {
    fn call<R>(
        &mut self,
        ctl: &mut Ctl<'_>,
        call: impl FnOnce(&mut Protocols, &mut Node, Time) -> R,
    ) -> R {
        let wall = ctl.unix_time();
        ctl.call(|node, now| {
            let protocols = self.protocols.get_or_insert_with(|| Protocols::new(node));
            call(protocols, node, Time { now, wall })
        })
    }
}

impl App for Member {
    fn on_event(&mut self, ctl: &mut Ctl<'_>, event: Event) {
        self.call(ctl, |protocols, node, time| protocols.on_event(node, time, &event));
    }

    fn on_turn(&mut self, ctl: &mut Ctl<'_>) {
        self.call(ctl, Protocols::turn);
        while let Some(event) = self.call(ctl, |protocols, _, time| protocols.poll_event(time.now))
        {
            match event {
                ProtocolEvent::Save { ticket, .. } if !std::mem::take(&mut self.is_disk_manual) => {
                    self.call(ctl, |protocols, node, time| {
                        protocols.saved(node, time, ticket, Ok(()));
                    });
                }
                event => self.events.push(event),
            }
        }
    }

    fn wake_at(&self) -> Option<Instant> {
        self.protocols.as_ref()?.wake_at()
    }
}

/// A world whose members are known by their indexes.
pub(crate) struct Members(pub(crate) World<Member>);

impl Members {
    /// Starts members that have not joined.
    pub(crate) fn start(count: usize, config: &Config) -> Self {
        let latency = Latency::Uniform(Duration::from_millis(2));
        let mut world = World::new(1, Network { latency, ..Network::default() });
        for index in 0..count {
            let params = Params::try_from(config.clone()).expect("the settings are valid");
            world.spawn(Spawn::numbered(index, params), Member::default());
        }
        Self(world)
    }

    pub(crate) fn start_joined(count: usize, config: &Config) -> Self {
        let mut members = Self::start(count, config);
        for index in 0..count {
            let result = members.join(index, 0);
            assert_eq!(result, Ok(()));
        }
        members.0.run_for(5 * SECOND);
        members
    }

    pub(crate) fn join(
        &mut self,
        index: usize,
        seed: usize,
    ) -> Result<(), rumormill_cluster::JoinError> {
        let seed = self.0.addr(ProcessId::new(seed));
        let own = self.call(index, |protocols, node, time| protocols.join(node, time, &[seed]));
        self.expect(index, |event| match event {
            ProtocolEvent::JoinEnded { id, result } if id == own => Some(result),
            _ => None,
        })
    }

    pub(crate) fn name(&self, index: usize) -> NodeName {
        self.0.name(ProcessId::new(index)).clone()
    }

    pub(crate) fn call<R>(
        &mut self,
        index: usize,
        call: impl FnOnce(&mut Protocols, &mut Node, Time) -> R,
    ) -> R {
        self.0.call(ProcessId::new(index), |ctl, member| member.call(ctl, call))
    }

    pub(crate) fn make_disk_manual(&mut self, index: usize) {
        self.0.call(ProcessId::new(index), |_, member| member.is_disk_manual = true);
    }

    /// Runs the world until a member has an event that `select` accepts. The member's earlier events are discarded.
    #[track_caller]
    pub(crate) fn expect<R>(
        &mut self,
        index: usize,
        mut select: impl FnMut(ProtocolEvent) -> Option<R>,
    ) -> R {
        let id = ProcessId::new(index);
        loop {
            let has_event =
                |world: &World<Member>| world.app(id).is_some_and(|it| !it.events.is_empty());
            assert!(self.0.run_until(2 * MINUTE, has_event), "member {index} has no such event");
            if let Some(result) = select(self.0.call(id, |_, member| member.events.remove(0))) {
                return result;
            }
        }
    }
}
