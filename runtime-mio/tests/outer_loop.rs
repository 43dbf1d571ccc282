//! A runtime inside another event loop. That loop is edge-triggered, so a wake-up that gets lost is never repeated.

use std::os::fd::AsRawFd;
use std::time::Duration;

use rumormill::{Config, Event};
use rumormill_mio::mio::unix::SourceFd;
use rumormill_mio::mio::{Events, Interest, Poll, Token};
use rumormill_mio::{App, COMMANDS_MAX, Ctl, NodeKey, NodeOptions, Runtime};

struct CommandCounter(usize);

impl App for CommandCounter {
    type Command = ();

    fn on_event(&mut self, _: &mut Ctl<'_>, _: NodeKey, _: Event) {}

    fn on_command(&mut self, _: &mut Ctl<'_>, (): ()) {
        self.0 += 1;
    }
}

type Inner = Runtime<CommandCounter>;

/// Runs the outer loop without any timer: only the descriptor and a timeout of zero can cause a turn.
fn run_until(runtime: &mut Inner, is_done: impl Fn(&Inner) -> bool) {
    let (mut poll, mut events) = (Poll::new().unwrap(), Events::with_capacity(1));
    let descriptor = runtime.as_raw_fd();
    poll.registry().register(&mut SourceFd(&descriptor), Token(0), Interest::READABLE).unwrap();
    for _ in 0..1_000 {
        if is_done(runtime) {
            return;
        }
        if runtime.timeout() != Some(Duration::ZERO) {
            poll.poll(&mut events, Some(Duration::from_secs(30))).unwrap();
            assert!(!events.is_empty(), "the descriptor did not wake the outer loop");
        }
        runtime.turn(Some(Duration::ZERO)).unwrap();
    }
    panic!("the outer loop spins");
}

/// Adds a node that has no periodic timers.
fn add(runtime: &mut Inner, name: &str) -> NodeKey {
    let options = NodeOptions::quick(name, "127.0.0.1:0").unwrap().configure(|config| {
        *config = Config::memberlist();
        (config.probe_interval, config.gossip_interval) = (None, None);
        (config.push_pull_interval, config.heal_interval) = (None, None);
    });
    runtime.add(options.unwrap()).unwrap()
}

#[test]
fn commands_wake_the_outer_loop_until_all_have_run() {
    let (mut runtime, handle) = Runtime::new(CommandCounter(0)).unwrap();
    (0..COMMANDS_MAX).for_each(|_| handle.send(()).unwrap());
    assert_eq!(runtime.timeout(), None);
    run_until(&mut runtime, |runtime| {
        runtime.app().0 == COMMANDS_MAX && runtime.timeout().is_none()
    });
    assert!(runtime.stats().turns > 1, "a turn has left commands for the next turn");
}

#[test]
fn a_lookup_and_the_streams_of_a_join_wake_the_outer_loop() {
    let (mut runtime, _) = Runtime::new(CommandCounter(0)).unwrap();
    let [ada, bob] = ["ada", "bob"].map(|name| add(&mut runtime, name));
    run_until(&mut runtime, |runtime| runtime.timeout() != Some(Duration::ZERO));
    runtime.join_hosts(bob, [format!("localhost:{}", runtime.local_addr(ada).port())]).unwrap();
    run_until(&mut runtime, |runtime| runtime.node(bob).live_members() == 2);
}

#[test]
fn a_call_between_turns_asks_for_a_turn_at_once() {
    let (mut runtime, _) = Runtime::new(CommandCounter(0)).unwrap();
    let ada = add(&mut runtime, "ada");
    run_until(&mut runtime, |runtime| runtime.timeout() != Some(Duration::ZERO));
    runtime.call(ada, |node, now| node.set_tags(now, [("role", "web")])).unwrap();
    assert_eq!(runtime.timeout(), Some(Duration::ZERO));
}
