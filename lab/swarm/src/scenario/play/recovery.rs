//! The second phase of a scenario: all faults end, and the cluster must converge.

use core::net::SocketAddr;
use core::time::Duration;
use std::collections::BTreeMap;

use rumormill::{Incarnation, Member, MemberState, Node};
use rumormill_sim::{Firewall, ProcessId};

use super::ScenarioRun;
use crate::check::{Breach, Rule};
use crate::scenario::adversary::Stage;
use crate::scenario::listener::Listener;
use crate::scenario::{Violation, do_addresses_change};

/// Interval at which the second phase checks for convergence.
const CHECK_INTERVAL: Duration = Duration::from_millis(5);
/// Number of broadcasts in the second phase. Each must reach every node.
const PROOFS: u64 = 4;
/// Maximum duration of a push/pull without faults.
const LAST_EXCHANGES: Duration = Duration::from_secs(3);
/// Time within which gossip alone must reach half of the cluster. It allows for hop-by-hop travel along a ring.
const GOSSIP_WITHIN: Duration = Duration::from_secs(30);

/// Whether nodes exchange state by push/pull.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Exchanges {
    On,
    Off,
}

/// Whether all nodes must see the same meta.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Metas {
    Equal,
    Any,
}

/// Expected view of every node: name, address, incarnation and meta of all members.
type View<'a> = BTreeMap<&'a [u8], (SocketAddr, Incarnation, &'a [u8])>;

impl ScenarioRun<'_> {
    /// Ends all faults, restarts all processes, and waits for the member lists to converge.
    pub(super) fn heal(&mut self) -> Result<(), Violation> {
        *self.world.network_mut() = self.scenario.network.healed();
        self.open_links();
        for id in self.ids() {
            self.resume(id);
            self.world.set_lag(id, Duration::ZERO);
            self.world.set_bandwidth(id, None);
            self.world.set_firewall(id, Firewall::Open);
            if self.has_left(id) {
                self.crash(id);
            }
            self.restart(id, None);
        }
        // Join again if a seed node has not answered, because it may have moved to an address that nobody knows.
        for id in self.ids() {
            let is_lost = self.world.node(id).is_some_and(|node| node.gauges().seeds_waiting() > 0);
            if self.scenario.operators || is_lost {
                self.join(id);
            }
        }
        let (began, bound) = (self.world.now(), self.scenario.heals_within());
        let nodes = self.scenario.nodes;
        // If corruption changes both the metadata and the incarnation, nodes cannot tell the result from a real update.
        let metas = if self.scenario.is_garbling() { Metas::Any } else { Metas::Equal };
        self.settle(bound, |world| find_divergence(world, nodes, metas).is_none())?;
        if let Some(who) = find_divergence(&self.world, nodes, metas) {
            return Err(Violation::MembersApart { bound, who });
        }
        self.healed_after = self.world.now().saturating_since(began);
        let names: Vec<_> = self.ids().map(|id| self.world.name(id).clone()).collect();
        self.world.watch_mut().is_healthy(names);
        Ok(())
    }

    fn has_left(&self, id: ProcessId) -> bool {
        self.world.node(id).is_some_and(Node::is_leaving)
    }

    /// Runs until a condition holds or the bound has passed. Fails only if a rule is broken.
    pub(super) fn settle(
        &mut self,
        bound: Duration,
        reached: impl Fn(&Stage) -> bool,
    ) -> Result<bool, Violation> {
        let done = |world: &Stage| world.watch().breach().is_some() || reached(world);
        let is_reached = self.world.run_until_seen(bound, CHECK_INTERVAL, done);
        self.check().map(|()| is_reached)
    }

    /// Enables or disables push/pulls; without them, only gossip is left.
    fn exchange(&mut self, exchanges: Exchanges) {
        for id in self.ids() {
            let mut config = self.scenario.config(id.index());
            if exchanges == Exchanges::Off {
                config.push_pull_interval = None;
            }
            let params = self.scenario.params(id.index(), config);
            self.world.call(id, |ctl, _| ctl.call(|node, now| node.set_params(now, params)));
        }
    }

    /// Checks that a message reaches half of the nodes with push/pull disabled.
    ///
    /// Otherwise push/pull would hide broken gossip. `say` sends the message, and `heard` counts the nodes with it.
    fn spread(
        &mut self,
        what: &'static str,
        say: impl FnOnce(&mut Self),
        heard: impl Fn(&Stage) -> usize,
    ) -> Result<(), Violation> {
        // Skip the check where a new rumour may legitimately starve. The thesis modes waste transmissions on dead
        // members, and a mode that forwards duplicates keeps old rumours circulating forever.
        let mode = self.scenario.mode;
        let are_dead = || nodes_of(&self.world, self.scenario.nodes).any(knows_dead);
        if !mode.drops_duplicates() || mode.is_thesis() && are_dead() {
            say(self);
            return Ok(());
        }
        self.exchange(Exchanges::Off);
        // Let push/pulls in flight finish first: they must not count as gossip.
        let settled = self.world.now() + LAST_EXCHANGES;
        self.run_to(settled)?;
        say(self);
        let nodes = self.scenario.nodes;
        let half = 1 + (nodes - 1).div_ceil(2);
        if !self.settle(GOSSIP_WITHIN, |world| heard(world) >= half)? {
            let reached = heard(&self.world);
            return Err(Violation::GossipSilent { bound: GOSSIP_WITHIN, what, reached, nodes });
        }
        self.exchange(Exchanges::On);
        Ok(())
    }

    /// Checks that new broadcasts, and all earlier broadcasts that any node has, reach every node.
    pub(super) fn check_delivery(&mut self) -> Result<(), Violation> {
        let (bound, nodes) = (self.scenario.heals_within(), self.scenario.nodes);
        // Configured links refer to addresses, so gossip along them cannot reach a process that has moved.
        if !(self.scenario.mode.follows_links() && do_addresses_change(self.scenario.faults)) {
            let number = self.told + 1;
            let say = |play: &mut Self| play.broadcast(ProcessId::new(0));
            self.spread("a broadcast", say, |world| count_receivers(world, nodes, number))?;
        }
        for proof in 0..PROOFS {
            let began = self.world.now();
            let teller = usize::try_from(proof).unwrap_or_default() * 7 % nodes;
            self.broadcast(ProcessId::new(teller));
            let last = self.told;
            if !self.settle(bound, |world| count_up_to_date(world, nodes, last) == nodes)? {
                let reached = count_up_to_date(&self.world, nodes, last);
                return Err(Violation::KnowledgeApart { bound, reached, nodes });
            }
            self.delivered_after = self.world.now().saturating_since(began);
        }
        Ok(())
    }

    /// Makes a member leave, and checks that every node sees the leave.
    pub(super) fn check_leave(&mut self) -> Result<(), Violation> {
        let (bound, nodes) = (self.scenario.heals_within(), self.scenario.nodes);
        let leaver = ProcessId::new(nodes - 1);
        let name = self.world.name(leaver).clone();
        self.world.watch_mut().leaves(name.clone());
        let say = |play: &mut Self| {
            play.leave(leaver);
        };
        self.spread("a leave message", say, |world| {
            count_aware_of_leave(world, nodes, name.as_bytes())
        })?;
        if !self
            .settle(bound, |world| count_aware_of_leave(world, nodes, name.as_bytes()) == nodes)?
        {
            let reached =
                count_aware_of_leave(&self.world, nodes, name.as_bytes()).saturating_sub(1);
            let who = name.to_string();
            return Err(Violation::GoodbyeUnheard { bound, who, reached, nodes: nodes - 1 });
        }
        Ok(())
    }

    /// Checks that applications received only payloads that were sent, barring undetected corruption.
    pub(super) fn check_payloads(&self) -> Result<(), Violation> {
        if self.scenario.is_garbling() {
            return Ok(());
        }
        let garbled = |id: &ProcessId| self.world.app(*id).is_some_and(|app| app.garbled > 0);
        let Some(process) = self.ids().find(garbled) else { return Ok(()) };
        let (at, detail) = (self.world.now(), "of a broadcast or of a state".to_owned());
        Err(Breach { rule: Rule::Garbled, at, process, detail }.into())
    }
}

fn nodes_of(world: &Stage, nodes: usize) -> impl Iterator<Item = &Node> {
    (0..nodes).filter_map(|index| world.node(ProcessId::new(index)))
}

/// Compares each node's member list with the members' actual state, and describes the first difference, if any.
fn find_divergence(world: &Stage, nodes: usize, metas: Metas) -> Option<String> {
    // Do the cheap checks first, because this function runs often.
    if let Some(node) = nodes_of(world, nodes).find(|node| node.live_members() != nodes) {
        let (who, sees) = (node.local().name, node.live_members());
        let lacks = nodes_of(world, nodes).map(Node::local).find_map(|other| {
            let known = node.member(other.name.as_bytes());
            let is_live = known.is_some_and(|known| known.state.is_live());
            (!is_live).then(|| {
                let known = known.map_or("unknown".to_owned(), |known| {
                    format!("{} at {} as {}", known.state, known.incarnation, known.addr)
                });
                format!("; {} at {} is {known}", other.name, other.incarnation)
            })
        });
        return Some(format!("{who} sees {sees} of {nodes} nodes{}", lacks.unwrap_or_default()));
    }
    // A process whose address has just changed may be the last to notice.
    let stray =
        |id: &ProcessId| world.node(*id).is_some_and(|node| node.local().addr != world.addr(*id));
    if let Some(id) = (0..nodes).map(ProcessId::new).find(stray) {
        return Some(format!("{} does not know that it is at {}", world.name(id), world.addr(id)));
    }
    let view: View<'_> = nodes_of(world, nodes)
        .map(Node::local)
        .map(|local| (local.name.as_bytes(), (local.addr, local.incarnation, local.meta)))
        .collect();
    let sees = |member: &Member<'_>| {
        view.get(member.name.as_bytes()).is_some_and(|&(addr, incarnation, meta)| {
            (member.addr, member.incarnation) == (addr, incarnation)
                && (metas == Metas::Any || member.meta == meta)
        })
    };
    nodes_of(world, nodes).find_map(|node| {
        let live = node.members().filter(|member| member.state.is_live());
        let mut wrong = live.filter(|member| member.state != MemberState::Alive || !sees(member));
        let wrong = wrong.next()?;
        let (who, whom, state) = (node.local().name, wrong.name, wrong.state);
        let meta = String::from_utf8_lossy(wrong.meta);
        let as_what = format!("at {} as {} with {meta:?}", wrong.incarnation, wrong.addr);
        Some(format!("{who} sees {whom} {state} {as_what}"))
    })
}

/// Counts the nodes that have the same broadcasts as the first process. Returns 0 if that process lacks `last`.
fn count_up_to_date(world: &Stage, nodes: usize, last: u64) -> usize {
    let heard = |index| world.app(ProcessId::new(index)).map(|app: &Listener| &app.heard);
    let Some(first) = heard(0).filter(|heard| heard.contains(&last)) else { return 0 };
    (0..nodes).filter(|&index| heard(index) == Some(first)).count()
}

fn knows_dead(node: &Node) -> bool {
    node.members().any(|member| !member.state.is_live())
}

/// Number of nodes that received a broadcast.
fn count_receivers(world: &Stage, nodes: usize, number: u64) -> usize {
    let app = |index| world.app(ProcessId::new(index));
    let knows = |index: &usize| app(*index).is_some_and(|app| app.heard.contains(&number));
    (0..nodes).filter(knows).count()
}

/// Number of nodes that know of a member's departure.
fn count_aware_of_leave(world: &Stage, nodes: usize, name: &[u8]) -> usize {
    let has_left =
        |node: &&Node| node.member(name).is_some_and(|member| member.state == MemberState::Left);
    nodes_of(world, nodes).filter(has_left).count()
}
