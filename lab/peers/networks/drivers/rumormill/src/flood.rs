//! All members of a flood, each on a thread of its own. `flood.py` describes the protocol.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::{Sender, channel};
use std::time::Duration;

use rumormill_mio::rumormill::{Channel, Event, EventKind, Key, Node};
use rumormill_mio::{App, Ctl, NodeKey, NodeOptions, Runtime};
use rumormill_tokio::Cluster;

const IDLE_TURN: Duration = Duration::from_millis(20);

static HAS_BEGUN: AtomicBool = AtomicBool::new(false);
/// Bytes in all datagrams of the first writer.
static WRITER_BYTES: AtomicU64 = AtomicU64::new(0);

#[derive(Clone)]
struct Member {
    index: usize,
    members: usize,
    payload: Vec<u8>,
    unsent: usize,
    owed: usize,
    /// Gets one message when this member lists all others, and one when it has received all that it is owed.
    milestones: Sender<()>,
}

impl Member {
    fn count(&mut self, event: &Event) {
        match &event.fact {
            EventKind::Rumor { payload, .. } => {
                assert_eq!(payload.len(), self.payload.len());
                self.owed = self.owed.checked_sub(1).expect("no broadcast arrives twice");
                if self.owed == 0 {
                    self.milestones.send(()).unwrap();
                }
            }
            EventKind::RumorsMissed { .. } | EventKind::Resync { .. } => panic!("{event:?}"),
            _ => {}
        }
    }

    fn publish_bytes(&self, node: &Node) {
        if self.index == 0 {
            WRITER_BYTES.store(node.stats().bytes_sent, Relaxed);
        }
    }
}

impl App for Member {
    type Command = ();

    fn on_event(&mut self, _: &mut Ctl<'_>, _: NodeKey, event: Event) {
        self.count(&event);
    }
}

fn format_address(index: usize) -> String {
    format!("127.0.0.1:{}", 7_946 + index)
}

fn run_mio(member: Member, options: NodeOptions) {
    let (members, payload, mut unsent) = (member.members, member.payload.clone(), member.unsent);
    let (mut runtime, _handle) = Runtime::new(member).unwrap();
    let key = runtime.add(options).unwrap();
    runtime.call(key, |node, now| node.join(now, &[format_address(0).parse().unwrap()]));
    while runtime.node(key).live_members() < members {
        runtime.turn(Some(IDLE_TURN)).unwrap();
    }
    runtime.app().milestones.send(()).unwrap();
    loop {
        let may_write = unsent > 0 && HAS_BEGUN.load(Relaxed) && !runtime.node(key).is_backlogged();
        if may_write {
            runtime.call(key, |node, now| {
                while unsent > 0 && !node.is_backlogged() {
                    node.broadcast(now, Channel(1), &payload).unwrap();
                    unsent -= 1;
                }
            });
        }
        runtime.turn(Some(if may_write { Duration::ZERO } else { IDLE_TURN })).unwrap();
        runtime.app().publish_bytes(runtime.node(key));
    }
}

#[tokio::main(flavor = "current_thread")]
async fn run_tokio(mut member: Member, options: NodeOptions) {
    let cluster = Cluster::start(options).await.unwrap();
    let mut events = cluster.events();
    while member.index > 0 && cluster.join(&[format_address(0).parse().unwrap()]).await.is_err() {}
    while cluster.members().len() < member.members {
        tokio::time::sleep(IDLE_TURN).await;
    }
    member.milestones.send(()).unwrap();
    let writer = member.clone();
    tokio::spawn(async move {
        while let Some(event) = events.next().await {
            member.count(&event);
        }
    });
    while !HAS_BEGUN.load(Relaxed) {
        tokio::time::sleep(IDLE_TURN).await;
    }
    for _ in 0..writer.unsent {
        cluster.broadcast(Channel(1), &writer.payload).await.unwrap();
    }
    loop {
        cluster.call(|node, _| writer.publish_bytes(node));
        tokio::time::sleep(IDLE_TURN).await;
    }
}

fn main() {
    let words: Vec<String> = std::env::args().collect();
    let [members, writers, len, count]: [usize; 4] =
        [1, 2, 3, 4].map(|at| words[at].parse().unwrap());
    let has = |option: &str| words.iter().any(|word| word == option);
    let (milestones, reached) = channel();
    for index in 0..members {
        let options = NodeOptions::quick(format!("n{index}"), &format_address(index)).unwrap();
        let options = options.configure(|config| {
            if has("key") {
                config.keyring.install(Key::new(&[7; 32]).unwrap()).unwrap();
            }
            if has("jumbo") {
                config.packet_size_max = 8_900;
            }
        });
        let unsent = if index < writers { count } else { 0 };
        let (owed, milestones) = (writers * count - unsent, milestones.clone());
        let member = Member { index, members, payload: vec![7; len], unsent, owed, milestones };
        let run = if has("tokio") { run_tokio } else { run_mio };
        std::thread::spawn(move || run(member, options.unwrap()));
    }
    let wait_for =
        |count| (0..count).for_each(|_| reached.recv_timeout(Duration::from_secs(60)).unwrap());
    let mut commands = std::io::stdin().lines();
    wait_for(members);
    println!("ready");
    commands.next();
    HAS_BEGUN.store(true, Relaxed);
    wait_for(members - usize::from(writers == 1));
    println!("done");
    commands.next();
    std::thread::sleep(2 * IDLE_TURN);
    println!("{}", WRITER_BYTES.load(Relaxed));
}
