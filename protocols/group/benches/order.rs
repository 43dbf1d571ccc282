//! How fast members agree on one order: eight processes on this host, messages of 64 bytes.
//!
//! `cargo bench -p rumormill-group --bench order` prints what each process delivers in a second when all send as much
//! as they may, and how long a message takes at a tenth of 20 000 a second.

#![allow(clippy::unwrap_used, reason = "a bench may end so")]

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use bytes::Bytes;
use rumormill::{Channel, Config, Instant, Mode, NodeName, Params};
use rumormill_group::MachineDriver;
use rumormill_group::multicast::total::Way;
use rumormill_group::multicast::{Event, Multicast, Order, Settings};
use rumormill_mio::{App, Ctl, NodeKey, NodeOptions, Runtime, entropy, wall_clock};

const MEMBERS: usize = 8;
const MESSAGE_LEN: usize = 64;
const PHASE: Duration = Duration::from_secs(10);
/// What all send together in a second to see how long it takes.
const CALM_RATE: u64 = 2_000;

struct Member {
    node: NodeKey,
    /// There once the node is.
    driver: Option<MachineDriver<Multicast>>,
    load: Option<Load>,
    delays_us: Vec<u64>,
}

/// Messages that are to be sent at a steady pace.
struct Load {
    per_second: u64,
    since: Instant,
    sent: u64,
}

impl Load {
    fn next_at(&self) -> Instant {
        self.since + Duration::from_micros(self.sent * 1_000_000 / self.per_second)
    }
}

impl Member {
    fn send(&mut self, now: Instant) {
        let (Some(load), Some(driver)) = (&mut self.load, &mut self.driver) else { return };
        while load.next_at() <= now {
            let mut message = wall_clock().as_micros().to_be_bytes().to_vec();
            message.resize(MESSAGE_LEN, 0);
            if driver.machine.multicast(now, message.into()).is_err() {
                return;
            }
            load.sent += 1;
        }
    }

    fn hear(&mut self, message: &Bytes) {
        let sent = u128::from_be_bytes(message[..16].try_into().unwrap());
        self.delays_us.push(u64::try_from(wall_clock().as_micros().saturating_sub(sent)).unwrap());
    }
}

impl App for Member {
    type Command = String;

    fn on_event(&mut self, ctl: &mut Ctl<'_>, _: NodeKey, event: rumormill::Event) {
        if let Some(driver) = &mut self.driver {
            driver.on_event(ctl.now(), &event);
        }
    }

    fn on_command(&mut self, ctl: &mut Ctl<'_>, line: String) {
        let words: Vec<&str> = line.split(' ').collect();
        match words[..] {
            ["join", seed] => {
                let seed = seed.parse().unwrap();
                ctl.call(self.node, |node, now| node.join(now, &[seed]));
            }
            ["serves"] => {
                let driver = self.driver.as_ref().unwrap();
                let total = driver.machine.total().unwrap();
                let serves = total.serves(ctl.now()) && driver.members().len() == MEMBERS;
                println!("{serves}");
            }
            ["send", rate] => {
                let per_second = rate.parse().unwrap();
                self.load = Some(Load { per_second, since: ctl.now(), sent: 0 });
                self.delays_us.clear();
                println!();
            }
            ["stop"] => {
                self.load = None;
                self.delays_us.sort_unstable();
                let delivered = self.delays_us.len();
                let median = self.delays_us.get(delivered / 2).copied();
                println!("{delivered} {}", median.unwrap_or(0));
            }
            _ => panic!("not understood: {line}"),
        }
    }

    fn on_turn(&mut self, ctl: &mut Ctl<'_>) {
        let (node, now) = (self.node, ctl.now());
        self.send(now);
        while let Some(driver) = &mut self.driver
            && let Some(event) = ctl.call(node, |node, _| driver.poll(node, now))
        {
            match event {
                Event::Message { message, .. } => self.hear(&message),
                Event::StateWanted(ticket) => {
                    driver.machine.give_state(now, &ticket, Bytes::new()).unwrap();
                }
                _ => {}
            }
        }
    }

    fn wake_at(&self) -> Option<Instant> {
        // Who may send no more for now is woken when others have taken something.
        let driver = self.driver.as_ref()?;
        let may_send = |_: &&Load| driver.machine.room() >= MESSAGE_LEN;
        let load = self.load.as_ref().filter(may_send).map(Load::next_at);
        load.into_iter().chain(driver.wake_at()).min()
    }
}

/// The bench obeys lines on standard input.
fn member(number: &str) {
    let config = Config { rumor_mode: Mode::Matching, ..Config::memberlist() };
    let params = Params::try_from(config).unwrap();
    let name = NodeName::new(format!("member-{number}")).unwrap();
    let options = NodeOptions::new(name, "127.0.0.1:0".parse().unwrap(), params);
    let seed = entropy().unwrap();
    let settings = Settings { order: Order::Total(Way::Sequencer), expect: MEMBERS, seed };
    let belongs = Box::new(|_: &rumormill::Member<'_>| true);
    let (mut runtime, handle) = Runtime::with_node(options, |node| Member {
        node,
        driver: None,
        load: None,
        delays_us: Vec::new(),
    })
    .unwrap();
    let node = runtime.app().node;
    let now = runtime.call(node, |_, now| now);
    let driver = MachineDriver::new(runtime.node(node), Channel(1), "bench", belongs, |own| {
        Multicast::new(now, own, &settings)
    });
    runtime.app_mut().driver = Some(driver);
    println!("{}", runtime.local_addr(node));
    std::thread::spawn(move || {
        for line in std::io::stdin().lines().map_while(Result::ok) {
            handle.send(line).unwrap();
        }
        // Whoever measures has gone.
        std::process::exit(0);
    });
    runtime.run().unwrap();
}

struct Process {
    child: Child,
    answers: BufReader<std::process::ChildStdout>,
}

impl Process {
    fn start(number: usize) -> Self {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(["member", &number.to_string()]);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let answers = BufReader::new(child.stdout.take().unwrap());
        Self { child, answers }
    }

    fn tell(&mut self, what: &str) {
        writeln!(self.child.stdin.as_mut().unwrap(), "{what}").unwrap();
    }

    fn answer(&mut self) -> String {
        let mut line = String::new();
        self.answers.read_line(&mut line).unwrap();
        line.trim_end().to_owned()
    }

    fn ask(&mut self, what: &str) -> String {
        self.tell(what);
        self.answer()
    }
}

fn main() {
    let arguments: Vec<String> = std::env::args().collect();
    if let [_, word, number] = &arguments[..]
        && word == "member"
    {
        return member(number);
    }
    let mut members: Vec<Process> = (0..MEMBERS).map(Process::start).collect();
    let seed = members[0].answer();
    for member in &mut members[1..] {
        member.answer();
        member.tell(&format!("join {seed}"));
    }
    while !members.iter_mut().all(|member| member.ask("serves") == "true") {
        std::thread::sleep(Duration::from_millis(100));
    }
    println!("{MEMBERS} processes, {MESSAGE_LEN} bytes, order of a sequencer");
    let mut phase = |name: &str, per_second: u64| {
        for member in &mut members {
            member.ask(&format!("send {}", per_second / MEMBERS as u64));
        }
        std::thread::sleep(PHASE);
        for member in &mut members {
            member.tell("stop");
        }
        let results: Vec<(u64, u64)> = members
            .iter_mut()
            .map(|member| {
                let answer = member.answer();
                let (delivered, median) = answer.split_once(' ').unwrap();
                (delivered.parse().unwrap(), median.parse().unwrap())
            })
            .collect();
        let least = results.iter().map(|result| result.0).min().unwrap() / PHASE.as_secs();
        let slowest = results.iter().map(|result| result.1).max().unwrap();
        println!("{name}: each delivers {least} a second at least, median {slowest} µs at most");
        std::thread::sleep(Duration::from_secs(2));
    };
    phase("a tenth of 20 000 a second", CALM_RATE);
    phase("20 000 a second", 20_000);
    phase("as much as they may", 1_000_000);
}
