//! Members in virtual time, each a whole node with a driver in the election.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use rumormill::{Channel, Config, Event as NodeEvent, Instant, Params};
use rumormill_group::MachineDriver;
use rumormill_group::election::{Algorithm, Basis, Election, Event, Leadership, Terms};
use rumormill_group::votes::{Ballot, Position};
use rumormill_sim::{App, Clock, Ctl, Link, Network, ProcessId, Spawn, World};
use rumormill_sim::{Chance, Part};

const CHANNEL: Channel = Channel(1);
/// The Unix time at which every world starts.
const UNIX_TIME_AT_START: Duration = Duration::from_secs(1_800_000_000);

/// What a member does beside its node.
pub(crate) struct Candidate {
    terms: Terms,
    position: Position,
    /// The wall clock at the member's start. The election is told only once, and must advance the time by itself.
    started_at: Duration,
    driver: Option<MachineDriver<Election>>,
    /// What outlives it.
    saved: Option<Bytes>,
    /// The leader that its election has told last.
    told: Option<Leadership>,
}

impl Candidate {
    /// Whether it would act as the leader now, and in which epoch if there are any.
    fn leads(&self, now: Instant) -> Option<Option<u64>> {
        let election = &self.driver.as_ref()?.machine;
        election.leads(now).then(|| match election.leadership(now)?.basis {
            Basis::Quorum { epoch } => Some(epoch),
            Basis::Hint { .. } => None,
        })
    }
}

impl App for Candidate {
    fn on_event(&mut self, ctl: &mut Ctl<'_>, event: NodeEvent) {
        if let Some(driver) = &mut self.driver {
            driver.on_event(ctl.now(), &event);
        }
    }

    fn on_turn(&mut self, ctl: &mut Ctl<'_>) {
        let (terms, position, now) = (&self.terms, self.position, ctl.now());
        let driver = self.driver.get_or_insert_with(|| {
            MachineDriver::new(ctl.node(), CHANNEL, "test", Box::new(|_| true), |own| {
                let mut election = Election::new(now, own, terms.clone());
                election.set_position(position);
                election.set_unix_time(now, self.started_at);
                election
            })
        });
        while let Some(event) = ctl.call(|node, now| driver.poll(node, now)) {
            match event {
                Event::Save(ballot) => self.saved = Some(ballot),
                Event::Changed(leadership) => self.told = leadership,
            }
        }
    }

    fn wake_at(&self) -> Option<Instant> {
        self.driver.as_ref().and_then(MachineDriver::wake_at)
    }
}

/// A cluster whose members know each other and elect a leader.
pub(crate) struct Cluster {
    pub(crate) world: World<Candidate>,
    pub(crate) ids: Vec<ProcessId>,
    pub(crate) rng: Chance,
    params: Params,
    /// Who has led in which epoch.
    led: BTreeMap<u64, ProcessId>,
    /// The longest time for which two led at once.
    pub(crate) two: Duration,
}

impl Cluster {
    /// Members with clocks that run up to `drift` parts per million fast or slow.
    pub(crate) fn new(
        seed: u64,
        count: usize,
        algorithm: &Algorithm,
        network: Network,
        drift: i32,
    ) -> Self {
        let config = Config { heal_interval: Some(Duration::from_secs(3)), ..Config::memberlist() };
        let params = Params::try_from(config).unwrap();
        let mut rng = Chance::child(seed, Part::Workload);
        let members: Vec<_> = (0..count)
            .map(|index| {
                let ahead = rng.below_duration(Duration::from_secs(3_600));
                let gains =
                    i32::try_from(rng.below(u64::from(2 * drift.unsigned_abs() + 1))).unwrap();
                let clock = Clock::new(ahead, gains - drift);
                let spawn = Spawn { clock, ..Spawn::numbered(index, params.clone()) };
                (spawn, candidate(algorithm, count, None, &mut rng))
            })
            .collect();
        let mut world = World::new(seed, network);
        let ids = world.spawn_known(members);
        Self { world, ids, rng, params, led: BTreeMap::new(), two: Duration::ZERO }
    }

    /// Lets time pass, and looks after every step who leads. Of those that a majority has agreed on there is one at
    /// most, and in each epoch. The epochs never fall.
    pub(crate) fn run(&mut self, time: Duration) {
        self.run_until(time, |_| false);
    }

    /// The same, until something holds; `false` if it does not in that time.
    pub(crate) fn run_until(
        &mut self,
        limit: Duration,
        mut reached: impl FnMut(&World<Candidate>) -> bool,
    ) -> bool {
        let Self { world, ids, led, two, .. } = self;
        let mut two_since = None;
        world.run_until(limit, |world| {
            let leaders: Vec<_> =
                ids.iter().filter_map(|&id| Some((id, leads(world, id)?))).collect();
            for &(id, epoch) in &leaders {
                let Some(epoch) = epoch else { continue };
                let first = *led.entry(epoch).or_insert(id);
                assert_eq!(first, id, "two leaders in epoch {epoch} at {:?}", world.now());
                assert_eq!(led.keys().last(), Some(&epoch), "the epoch falls at {:?}", world.now());
                assert_eq!(leaders.len(), 1, "two leaders at {:?}: {leaders:?}", world.now());
            }
            two_since = (leaders.len() > 1).then(|| two_since.unwrap_or(world.now()));
            let lasted =
                two_since.map_or(Duration::ZERO, |since| world.now().saturating_since(since));
            *two = lasted.max(*two);
            reached(world)
        })
    }

    /// Somebody leads, and all that run say so.
    pub(crate) fn agrees(&mut self, limit: Duration) -> Option<ProcessId> {
        let ids = self.ids.clone();
        self.run_until(limit, |world| agreed(world, &ids).is_some());
        agreed(&self.world, &self.ids)
    }

    /// No datagram gets from these to the others, nor back.
    pub(crate) fn cut_off(&mut self, side: &[ProcessId]) {
        for &one in &self.ids {
            for &other in &self.ids {
                if side.contains(&one) != side.contains(&other) {
                    self.world.set_link(one, other, Link::Cut);
                }
            }
        }
    }

    /// A member dies without a word; what it had stored remains. Another one takes its place when it is due.
    pub(crate) fn crash(&mut self, id: ProcessId) -> Option<Candidate> {
        self.world.crash(id)
    }

    pub(crate) fn restart(&mut self, id: ProcessId, before: Candidate) {
        let Candidate { terms, position, saved, .. } = before;
        let algorithm = &terms.algorithm;
        let saved = saved.or_else(|| Some(terms.ballot.to_bytes()));
        let again = candidate(algorithm, terms.expected, saved, &mut self.rng);
        let again = Candidate { position, started_at: self.unix_time(), ..again };
        self.world.restart(id, self.params.clone(), again);
        let others: Vec<_> = self.ids.iter().filter(|&&other| other != id).collect();
        let seeds: Vec<_> = others.iter().map(|&&other| self.world.addr(other)).collect();
        self.world.call(id, |ctl, _| ctl.call(|node, now| node.join(now, &seeds)));
    }

    /// Restarts a member without its ballot, as after its disk has been replaced.
    pub(crate) fn restart_wiped(&mut self, id: ProcessId, mut before: Candidate) {
        (before.saved, before.terms.ballot) = (None, Ballot::default());
        self.restart(id, before);
    }

    /// Starts a voter with a new name and no ballot, which joins through `seed`.
    pub(crate) fn add_voter(&mut self, seed: ProcessId) -> ProcessId {
        let terms = &self.world.app(seed).unwrap().terms;
        let new = candidate(&terms.algorithm, terms.expected, None, &mut self.rng);
        let new = Candidate { started_at: self.unix_time(), ..new };
        let id = self.world.spawn(Spawn::numbered(self.ids.len(), self.params.clone()), new);
        self.ids.push(id);
        let seed = self.world.addr(seed);
        self.world.call(id, |ctl, _| ctl.call(|node, now| node.join(now, &[seed])));
        id
    }

    /// Returns the true Unix time.
    pub(crate) fn unix_time(&self) -> Duration {
        UNIX_TIME_AT_START + self.world.now().saturating_since(Instant::ZERO)
    }

    /// Sets the wall clock of a running member.
    pub(crate) fn set_unix_time(&mut self, id: ProcessId, unix_time: Duration) {
        self.world.call(id, |ctl, candidate| {
            candidate.driver.as_mut().unwrap().machine.set_unix_time(ctl.now(), unix_time);
        });
    }

    /// Tells a member how much it knows.
    pub(crate) fn set_position(&mut self, id: ProcessId, position: Position) {
        self.world.call(id, |_, candidate| {
            candidate.position = position;
            candidate.driver.as_mut().unwrap().machine.set_position(position);
        });
    }
}

fn candidate(
    algorithm: &Algorithm,
    expected: usize,
    saved: Option<Bytes>,
    rng: &mut Chance,
) -> Candidate {
    let ballot =
        saved.as_ref().map_or_else(Ballot::default, |saved| Ballot::from_bytes(saved).unwrap());
    let terms = Terms { algorithm: algorithm.clone(), expected, ballot, seed: rng.node_seed() };
    let started_at = UNIX_TIME_AT_START;
    Candidate { terms, position: (0, 0), started_at, driver: None, saved, told: None }
}

/// Whether a member would act as the leader, and in which epoch.
pub(crate) fn leads(world: &World<Candidate>, id: ProcessId) -> Option<Option<u64>> {
    world.app(id)?.leads(world.local_now(id))
}

/// Whom a member takes for the leader.
pub(crate) fn leadership(world: &World<Candidate>, id: ProcessId) -> Option<&Leadership> {
    world.app(id)?.driver.as_ref()?.machine.leadership(world.local_now(id))
}

/// Whom a member was told to take for the leader, by the last event.
pub(crate) fn told(world: &World<Candidate>, id: ProcessId) -> Option<&Leadership> {
    world.app(id)?.told.as_ref()
}

fn agreed(world: &World<Candidate>, ids: &[ProcessId]) -> Option<ProcessId> {
    let leader = *ids.iter().find(|&&id| leads(world, id).is_some())?;
    let mut running = ids.iter().filter(|&&id| world.node(id).is_some());
    let name = world.name(leader);
    running
        .all(|&id| leadership(world, id).is_some_and(|known| known.leader.name == *name))
        .then_some(leader)
}
