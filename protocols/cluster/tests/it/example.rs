//! The program of the example `flags` in the simulator, with a disk and a terminal in memory.

#[path = "../../examples/flags/program.rs"]
mod program;

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::time::Duration;

use program::{Host, Program, Result, Settings, load_keyring};
use rumormill::{Config, Event, Instant, Key, Keyring, Node, Params};
use rumormill_cluster::{RequestError, Time};
use rumormill_sim::{App, Chance, Ctl, Latency, Network, Part, ProcessId, Ratio, Spawn, World};

const MINUTE: Duration = Duration::from_secs(60);
const MEMBERS: NonZeroUsize = NonZeroUsize::new(3).unwrap();

struct Memory {
    lines: Vec<String>,
    files: BTreeMap<String, Vec<u8>>,
    chance: Chance,
}

impl Host for Memory {
    fn print(&mut self, line: String) {
        self.lines.push(line);
    }

    fn draw_random<const N: usize>(&mut self) -> Result<[u8; N]> {
        Ok(self.chance.node_seed()[..N].try_into()?)
    }

    fn load(&self, file: &str) -> Result<Option<Vec<u8>>> {
        Ok(self.files.get(file).cloned())
    }

    fn store(&mut self, file: &str, bytes: &[u8]) -> Result {
        self.files.insert(file.to_owned(), bytes.to_vec());
        Ok(())
    }
}

/// The program needs the node for its start, so it is set after the process has been spawned.
struct Member(Option<Program<Memory>>);

impl Member {
    fn call(
        &mut self,
        ctl: &mut Ctl<'_>,
        call: impl FnOnce(&mut Program<Memory>, &mut Node, Time),
    ) {
        let wall = ctl.unix_time();
        if let Some(program) = &mut self.0 {
            ctl.call(|node, now| call(program, node, Time { now, wall }));
        }
    }
}

impl App for Member {
    fn on_event(&mut self, ctl: &mut Ctl<'_>, event: Event) {
        self.call(ctl, |program, node, time| {
            if !program.protocols.on_event(node, time, &event) {
                program.on_node_event(&event);
            }
        });
    }

    fn on_turn(&mut self, ctl: &mut Ctl<'_>) {
        self.call(ctl, |program, node, time| {
            program.protocols.turn(node, time);
            program.step(node, time);
        });
    }

    fn wake_at(&self) -> Option<Instant> {
        self.0.as_ref()?.protocols.wake_at()
    }
}

fn configure(keyring: Keyring) -> Params {
    Params::try_from(Config { keyring, ..Config::quick() }).expect("the settings are valid")
}

fn start(world: &mut World<Member>, id: ProcessId, host: Memory) {
    let settings =
        Settings { seeds: vec![world.addr(ProcessId::FIRST)], seed_timeout: None, voters: MEMBERS };
    world.call(id, |ctl, member| {
        let wall = ctl.unix_time();
        let program =
            ctl.call(|node, now| Program::start(node, Time { now, wall }, host, &settings));
        member.0 = Some(program.expect("the program starts"));
    });
    expect(world, id, "joined");
}

fn enter(world: &mut World<Member>, id: ProcessId, line: &str) {
    world.call(id, |ctl, member| member.call(ctl, |it, node, time| it.on_line(node, time, line)));
}

fn find_program(world: &World<Member>, id: ProcessId) -> &Program<Memory> {
    world.app(id).and_then(|member| member.0.as_ref()).expect("the program runs")
}

#[track_caller]
fn expect(world: &mut World<Member>, id: ProcessId, line: &str) {
    let has_line =
        |world: &World<_>| find_program(world, id).host.lines.iter().any(|it| it == line);
    assert!(world.run_until(MINUTE, has_line), "{line}: {:?}", find_program(world, id).host.lines);
}

/// Takes three members through all commands on a lossy network, and returns their world.
fn run(seed: u64) -> Result<World<Member>> {
    let latency = Latency::Uniform(Duration::from_millis(5));
    let network = Network { latency, loss: Ratio::percent(5), ..Network::default() };
    let mut world = World::new(seed, network);
    let mut keyring = Keyring::new();
    keyring.install(Key::new(b"the first secret")?)?;
    let all @ [ada, bob, eve] = [0, 1, 2].map(|index: u8| {
        let id =
            world.spawn(Spawn::numbered(index.into(), configure(keyring.clone())), Member(None));
        let chance = Chance::child(seed + u64::from(index), Part::Workload);
        start(&mut world, id, Memory { lines: Vec::new(), files: BTreeMap::new(), chance });
        id
    });
    let names = all.map(|id| world.name(id).to_string());

    enter(&mut world, ada, "set colour red");
    all.into_iter().for_each(|id| expect(&mut world, id, "colour = red"));
    enter(&mut world, bob, &format!("ask {} colour", names[0]));
    expect(&mut world, bob, "answer: red");
    enter(&mut world, ada, "ask-all colour");
    names.iter().for_each(|name| expect(&mut world, ada, &format!("answer of {name}: red")));

    let has_one_leader = |world: &World<_>| {
        let leader = |id| find_program(world, id).protocols.leader(world.local_now(id), "job");
        let [first, rest @ ..] = all.map(|id| leader(id).map(|it| &it.leader.name));
        first.is_some() && rest == [first; 2]
    };
    assert!(world.run_until(MINUTE, has_one_leader));
    enter(&mut world, bob, "rotate second-secret-16");
    expect(&mut world, bob, "rotated");

    // The others must fetch a value of this length while its writer still runs.
    let value = "x".repeat(20_000);
    enter(&mut world, eve, &format!("set last {value}"));
    enter(&mut world, eve, "leave");
    assert!(world.run_until(MINUTE, |world| find_program(world, eve).outcome.is_some()));
    let ended = world.crash(eve).and_then(|member| member.0).ok_or("the program has run")?;
    ended.outcome.transpose()?;
    expect(&mut world, ada, &format!("{} has left", names[2]));

    let keyring = load_keyring(&ended.host)?.ok_or("the rotation has stored no keys")?;
    world.restart(eve, configure(keyring), Member(None));
    start(&mut world, eve, Memory { lines: Vec::new(), ..ended.host });
    all.into_iter().for_each(|id| expect(&mut world, id, &format!("last = {value}")));
    Ok(world)
}

#[test]
fn the_example_runs_in_the_simulator_and_a_seed_replays_it() {
    let [first, again, other] = [1, 1, 2].map(|seed| run(seed).unwrap().hash());
    assert_eq!(first, again);
    assert_ne!(first, other);
}

#[test]
fn the_example_answers_only_after_its_seed_timeout_if_its_seed_is_absent() {
    let mut world = World::new(1, Network::default());
    let [ada, absent] =
        [0, 1].map(|index| world.spawn(Spawn::numbered(index, Params::quick()), Member(None)));
    world.crash(absent);
    let settings =
        Settings { seeds: vec![world.addr(absent)], seed_timeout: Some(MINUTE), voters: MEMBERS };
    let chance = Chance::child(1, Part::Workload);
    let host = Memory { lines: Vec::new(), files: BTreeMap::new(), chance };
    world.call(ada, |ctl, member| {
        let wall = ctl.unix_time();
        let program =
            ctl.call(|node, now| Program::start(node, Time { now, wall }, host, &settings));
        member.0 = Some(program.unwrap());
    });
    enter(&mut world, ada, "set colour red");
    let question = format!("ask {} colour", world.name(ada));
    for answer in [RequestError::Dropped.to_string(), "red".to_owned()] {
        enter(&mut world, ada, &question);
        expect(&mut world, ada, &format!("answer: {answer}"));
        world.run_for(2 * MINUTE);
    }
}
