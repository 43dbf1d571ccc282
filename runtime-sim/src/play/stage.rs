//! Runs a playground plan (a cluster and a list of timed actions) in the simulator.
//!
//! A run starts with an unrecorded *warm-up*, in which members find their links and build their broadcast trees. The
//! plan's clock starts after the warm-up. The user may add further actions while the plan runs.

use core::time::Duration;
use std::collections::{BTreeSet, VecDeque};

use rumormill::{Channel, Config, ConfigError, Instant, Mode, Node, Params};

use super::film::{Film, FilmEvent, State, member_at};
use super::plan::{Act, ActKind, Plan};
use crate::chance::Ratio;
use crate::process::{ProcessId, Silent, Spawn};
use crate::trace::Hash;
use crate::world::{Link, World};

const CHANNEL: Channel = Channel(1);
/// Minimum interval between warm-up messages. Two messages of the same member are at least `WARM_ROUND` apart.
const WARM_EVERY: Duration = Duration::from_millis(20);
const WARM_ROUND: Duration = Duration::from_secs(1);
/// Maximum number of copies during warm-up; in a large cluster only the first members broadcast.
const WARM_COPIES_MAX: usize = 12_000;
/// Time for which members look for links before the first broadcast.
const FINDING: Duration = Duration::from_secs(60);
/// Idle time at the end of the warm-up, in which the last warm-up message reaches all members and leaves their queues.
const SETTLING: Duration = Duration::from_secs(5);
/// Time for which a run continues after its last action.
const AFTER_MS: u32 = 10_000;
/// Maximum number of probe intervals to wait for all members to detect the crashes.
///
/// The longest suspicion in the largest allowed cluster takes 80 intervals.
const PROBES_MAX: u32 = 100;

/// A simulation of one plan in one gossip mode.
#[derive(Debug)]
pub struct Stage {
    world: World<Silent, Film>,
    params: Vec<Params>,
    links: Option<Vec<Vec<usize>>>,
    /// The remaining warm-up messages, as pairs of time and sender.
    warm: VecDeque<(Instant, usize)>,
    acts: VecDeque<Act>,
    /// Start of the plan.
    begins: Instant,
    loss: Ratio,
}

impl Stage {
    /// Creates a cluster whose members already know each other.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] if the plan's numbers do not fit together.
    pub fn new(plan: &Plan, mode: Mode) -> Result<Self, ConfigError> {
        let params = (0..plan.nodes).map(|node| Params::try_from(config(plan, mode, node)));
        let params = params.collect::<Result<Vec<Params>, ConfigError>>()?;
        let network = crate::Network { loss: Ratio::ZERO, ..plan.network };
        let mut world = World::watched(plan.seed, network, Film::default());
        let spawn =
            |(node, params): (usize, &Params)| (Spawn::numbered(node, params.clone()), Silent);
        world.spawn_known(params.iter().enumerate().map(spawn));
        let finds = mode == Mode::Matching && plan.links.is_none();
        let first = if finds { FINDING } else { Duration::ZERO };
        // Only broadcast trees learn from earlier messages, so the other modes need no warm-up.
        let rounds = if mode == Mode::Matching { plan.warm } else { 0 };
        let writers = (WARM_COPIES_MAX / plan.nodes / rounds.max(1) as usize).clamp(1, plan.nodes);
        let pause = WARM_EVERY.max(WARM_ROUND / u32::try_from(writers).unwrap_or(u32::MAX));
        let writers = (0..rounds).flat_map(|_| 0..writers);
        let mut at = Instant::ZERO + first;
        let warm = writers.map(|writer| {
            at += pause;
            (at, writer)
        });
        let warm = warm.collect();
        let begins = at + SETTLING;
        let (links, acts, loss) = (plan.links.clone(), plan.acts.clone().into(), plan.network.loss);
        Ok(Self { world, params, links, warm, acts, begins, loss })
    }

    /// Schedules more actions. An action whose time has already passed runs at the next opportunity.
    pub fn add(&mut self, acts: impl IntoIterator<Item = Act>) {
        self.acts.extend(acts);
        self.acts.make_contiguous().sort_by_key(|act| act.at_ms);
    }

    /// Advances the simulation to `to_ms` on the plan's clock, but stops after at most `steps` steps.
    ///
    /// Returns the milliseconds that remain until `to_ms`. During the warm-up, the result exceeds `to_ms`.
    pub fn advance(&mut self, to_ms: u32, steps: u64) -> u32 {
        let target = self.begins + Duration::from_millis(to_ms.into());
        let mut left = steps;
        while left > 0
            && (self.world.now() < target || self.next_at().is_some_and(|at| at <= target))
        {
            let next = self.next_at().unwrap_or(target).min(target).max(self.world.now());
            let span = next.saturating_since(self.world.now());
            let is_there = !self.world.run_until(span, |_| {
                left = left.saturating_sub(1);
                left == 0
            });
            if is_there {
                self.run_due_actions();
            }
        }
        let togo = target.saturating_since(self.world.now()).as_micros().div_ceil(1_000);
        u32::try_from(togo).unwrap_or(u32::MAX)
    }

    /// Returns the time of the next warm-up message, of the plan's start, or of the next action.
    fn next_at(&self) -> Option<Instant> {
        if let Some(&(at, _)) = self.warm.front() {
            return Some(at);
        }
        if self.has_not_begun() {
            return Some(self.begins);
        }
        self.acts.front().map(|act| self.begins + Duration::from_millis(act.at_ms.into()))
    }

    const fn has_not_begun(&self) -> bool {
        !self.world.watch().has_begun()
    }

    /// Runs all warm-up messages and actions that are due.
    fn run_due_actions(&mut self) {
        while let Some(&(at, writer)) = self.warm.front() {
            if at > self.world.now() {
                return;
            }
            self.warm.pop_front();
            self.write(writer);
        }
        if self.has_not_begun() && self.world.now() >= self.begins {
            self.world.network_mut().loss = self.loss;
            self.world.watch_mut().begin(self.begins, self.params.len());
        }
        while self.next_at().is_some_and(|at| at <= self.world.now()) {
            let Some(act) = self.acts.pop_front() else { return };
            self.act(act.deed);
        }
    }

    fn act(&mut self, deed: ActKind) {
        let now = self.world.now();
        let id = ProcessId::new;
        match deed {
            ActKind::Write(node) => self.write(node),
            ActKind::Kill(node) => {
                if self.world.crash(id(node)).is_some() {
                    self.world.watch_mut().see(now, FilmEvent::Changes(node, State::Down));
                }
            }
            ActKind::Pause(node) => {
                if self.world.node(id(node)).is_some() {
                    self.world.pause(id(node));
                    self.world.watch_mut().see(now, FilmEvent::Changes(node, State::Still));
                }
            }
            ActKind::Wake(node) => self.wake(node),
            ActKind::Cut(a, b) => self.cut(a, b),
            ActKind::Part(nodes) => {
                let others = (0..self.params.len()).filter(|node| !nodes.contains(node));
                for other in others {
                    nodes.iter().for_each(|&node| self.cut(node, other));
                }
            }
            ActKind::Mend => self.world.open_links(),
            ActKind::Loss(loss) => self.world.network_mut().loss = loss,
            ActKind::Delay(latency, jitter) => {
                let network = self.world.network_mut();
                (network.latency, network.jitter) = (latency, jitter);
            }
        }
    }

    /// Starts a broadcast, unless the member is down or paused.
    fn write(&mut self, node: usize) {
        let (now, id) = (self.world.now(), ProcessId::new(node));
        if self.world.node(id).is_none() || self.world.is_paused(id) {
            return;
        }
        self.world.act_watched(id, |ctl, _, film| {
            if let Ok(message) = ctl.call(|node, now| node.broadcast(now, CHANNEL, b"color=green"))
            {
                film.wrote(now, node, message.short());
            }
        });
    }

    fn wake(&mut self, node: usize) {
        let (now, id) = (self.world.now(), ProcessId::new(node));
        if self.world.is_paused(id) {
            self.world.resume(id);
        } else if self.world.node(id).is_none() {
            self.world.restart(id, self.params[node].clone(), Silent);
            // Join through two running members, because one of them may be unreachable.
            let running =
                self.world.ids().filter(|&other| other != id && self.world.node(other).is_some());
            let seeds: Vec<_> = running.take(2).map(|other| self.world.addr(other)).collect();
            self.world.call(id, |ctl, _| ctl.call(|node, now| node.join(now, &seeds)));
        } else {
            return;
        }
        self.world.watch_mut().see(now, FilmEvent::Changes(node, State::Runs));
    }

    fn cut(&mut self, a: usize, b: usize) {
        let (a, b) = (ProcessId::new(a), ProcessId::new(b));
        self.world.set_link(a, b, Link::Cut);
        self.world.set_link(b, a, Link::Cut);
    }

    /// Runs a plan to its end, and returns the end time in milliseconds.
    ///
    /// After the last action, the run waits until all members have detected all crashes, but no longer than
    /// [`patience_ms`](Self::patience_ms).
    pub fn finish(&mut self, plan: &Plan) -> u32 {
        let last = plan.acts.last().map_or(0, |act| act.at_ms);
        let mut at = last + AFTER_MS;
        loop {
            while self.advance(at, u64::MAX) > 0 {}
            let do_all_know = self.film().deaths().values().all(|death| death.took.is_some());
            if do_all_know || at >= last + Self::patience_ms(plan) {
                return at;
            }
            at += 1_000;
        }
    }

    /// Maximum duration of a plan after its last event, in milliseconds.
    #[must_use]
    pub fn patience_ms(plan: &Plan) -> u32 {
        let probe = u32::try_from(plan.probe.as_millis()).unwrap_or(u32::MAX);
        probe.saturating_mul(PROBES_MAX).saturating_add(AFTER_MS)
    }

    /// Present time of the world.
    #[must_use]
    pub const fn now(&self) -> Instant {
        self.world.now()
    }

    /// Recording of the world.
    #[must_use]
    pub const fn film(&self) -> &Film {
        self.world.watch()
    }

    /// Mutable recording, for taking events out.
    pub const fn film_mut(&mut self) -> &mut Film {
        self.world.watch_mut()
    }

    /// The links, each once: the links of the plan, or the links that members have found.
    #[must_use]
    pub fn links(&self) -> Vec<(usize, usize)> {
        let ends = |node: usize| match &self.links {
            Some(links) => links[node].clone(),
            None => {
                let found = self.world.node(ProcessId::new(node)).into_iter().flat_map(Node::links);
                found.filter_map(member_at).collect()
            }
        };
        let all = (0..self.params.len())
            .flat_map(|a| ends(a).into_iter().map(move |b| (a.min(b), a.max(b))));
        all.collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// Returns the total number of messages that members have queued for retransmission.
    #[must_use]
    pub fn waiting(&self) -> usize {
        self.world
            .ids()
            .filter_map(|id| self.world.node(id))
            .map(|node| node.gauges().rumors_waiting())
            .sum()
    }

    /// The hash of all that has happened.
    #[must_use]
    pub fn hash(&self) -> Hash {
        self.world.hash()
    }
}

fn config(plan: &Plan, mode: Mode, node: usize) -> Config {
    let usual = Config::memberlist();
    let ends = plan.links.as_ref().map_or(&[][..], |links| &links[node]);
    let addr = |&end: &usize| {
        let [_, high, middle, low] = u32::try_from(end + 1).unwrap_or_default().to_be_bytes();
        ([10, high, middle, low], 7_946).into()
    };
    Config {
        rumor_mode: mode,
        neighbors: if mode == Mode::Matching {
            ends.iter().map(addr).collect()
        } else {
            Vec::new()
        },
        gossip_interval: Some(plan.interval),
        gossip_fanout: plan.fanout,
        rumor_retransmit_mult: plan.repeats,
        probe_interval: Some(plan.probe),
        probe_timeout: usual.probe_timeout.min(plan.probe / 2),
        ..usual
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Plays a plan until 10 s after its last act, in slices of the given milliseconds and steps.
    fn played(plan: &str, mode: Mode, every_ms: usize, steps: u64) -> Stage {
        let plan: Plan = plan.parse().unwrap();
        let mut stage = Stage::new(&plan, mode).unwrap();
        let end = plan.acts.last().unwrap().at_ms + AFTER_MS;
        for ms in (0..end).step_by(every_ms).chain([end]) {
            while stage.advance(ms, steps) > 0 {}
        }
        stage
    }

    #[test]
    fn it_makes_no_difference_how_often_somebody_looks() {
        let plan = "nodes=8&loss=0.1&do=write.1@0,kill.2@700,wake.2@9000,pause.3@50,wake.3@4000";
        for mode in [Mode::Classic, Mode::Matching] {
            let hash = played(plan, mode, 100_000, u64::MAX).hash();
            assert_eq!(played(plan, mode, 7, 3).hash(), hash);
        }
    }

    #[test]
    fn a_warm_tree_needs_a_copy_for_each_and_a_cold_one_more() {
        let copies = |plan| played(plan, Mode::Matching, 1_000, 1_000).film().scenes()[0].copies;
        assert_eq!(copies("do=write.3@0"), 15);
        assert_eq!(copies("do=write.3@0&warm=0"), 49);
    }

    #[test]
    fn who_missed_a_message_gets_it_once_a_cut_is_mended_if_members_compare() {
        let plan = "nodes=8&do=part.1.2.3@0,write.1@0,mend@3000";
        let informed = |mode| played(plan, mode, 1_000, 1_000).film().scenes()[0].informed.len();
        assert!(informed(Mode::Classic) <= 3, "those on the writer's side");
        assert_eq!(informed(Mode::Matching), 8);
    }

    #[test]
    fn a_death_is_known_to_all_others() {
        for mode in [Mode::Classic, Mode::Matching] {
            let stage = played("do=write.1@0,kill.3@1313", mode, 1_000, 1_000);
            let (who, death) = stage.film().deaths().first_key_value().unwrap();
            assert_eq!((*who, stage.film().mourners_of(2)), (2, 15));
            assert!(death.took.is_some_and(|took| took > Duration::ZERO));
        }
        let back = played("do=kill.3@0,wake.3@9000", Mode::Classic, 1_000, 1_000);
        assert!(back.film().deaths().is_empty());
    }

    #[test]
    fn a_plan_goes_on_until_all_know_of_a_death_or_it_times_out() {
        let finished = |plan: &str| {
            let plan: Plan = plan.parse().unwrap();
            let mut stage = Stage::new(&plan, Mode::Classic).unwrap();
            let end = stage.finish(&plan);
            (end, stage.film().deaths()[&1].took.is_some())
        };
        let (end, do_all_know) = finished("nodes=4&probe=5000&do=kill.2@0");
        assert!(do_all_know && (20_000..510_000).contains(&end), "{end}");
        // A paused member receives nothing.
        assert_eq!(finished("nodes=4&probe=200&do=pause.1@0,kill.2@500"), (30_500, false));
    }

    #[test]
    fn who_starts_anew_and_hears_again_is_counted_once() {
        let stage = played("nodes=4&do=write.1@0,kill.2@1000,wake.2@2000", Mode::Matching, 999, 99);
        let scene = &stage.film().scenes()[0];
        let whole = scene.whole.unwrap();
        assert_eq!((scene.informed.len(), whole.members, whole.copies), (4, 4, 3));
        assert!(whole.took < Duration::from_secs(1) && scene.copies > 3, "{scene:?}");
        let stage = played("nodes=4&do=kill.2@0,write.1@9000", Mode::Matching, 9_999, 99);
        assert_eq!(stage.film().scenes()[0].whole.unwrap().members, 3, "all who are up");
    }

    #[test]
    fn what_is_done_later_is_done_as_if_it_had_been_planned() {
        let plan: Plan = "nodes=4&do=write.1@0".parse().unwrap();
        let mut stage = Stage::new(&plan, Mode::Matching).unwrap();
        while stage.advance(500, 99) > 0 {}
        stage.add(plan.acts_of("kill.2@500,write.3@800").unwrap());
        while stage.advance(10_800, 99) > 0 {}
        let planned = "nodes=4&do=write.1@0,kill.2@500,write.3@800";
        assert_eq!(played(planned, Mode::Matching, 10_800, 99).hash(), stage.hash());
    }
}
