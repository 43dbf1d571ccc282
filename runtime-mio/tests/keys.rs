//! The removal of nodes, and keys that no longer belong or never belonged to a runtime.

use std::io::Read;
use std::net::TcpStream;
use std::thread;
use std::time::Duration;

use rumormill::{Event, EventKind, MemberState, Node};
use rumormill_mio::{App, Clock, Ctl, NodeKey, NodeOptions, Runtime, Stopped};

const TIMEOUT: Duration = Duration::from_secs(30);

fn remove_after_leave(ctl: &mut Ctl<'_>, node: NodeKey, event: Event) {
    let Event { fact, .. } = event;
    if matches!(fact, EventKind::LeaveDone) {
        ctl.remove(node);
        assert!(ctl.contains(node), "the key is valid until the turn ends");
    }
}

/// Adds a node on a free port.
fn add(runtime: &mut Runtime<impl App>, name: &str) -> NodeKey {
    // On Linux, an address of our own keeps the other tests from taking a port that we have just freed.
    let addr = if cfg!(target_os = "linux") { "127.0.7.1:0" } else { "127.0.0.1:0" };
    runtime.add(NodeOptions::quick(name, addr).unwrap()).unwrap()
}

fn run_until<A: App>(runtime: &mut Runtime<A>, mut is_done: impl FnMut(&mut Runtime<A>) -> bool) {
    let clock = Clock::start();
    let deadline = clock.now() + TIMEOUT;
    while !is_done(runtime) {
        assert!(clock.now() < deadline, "the condition did not come true");
        runtime.turn(Some(Duration::from_millis(10))).unwrap();
    }
}

#[test]
#[should_panic = "belongs to another runtime"]
fn a_key_of_another_runtime_panics() {
    let [mut lan, mut wan] = [(); 2].map(|()| Runtime::new(remove_after_leave).unwrap().0);
    let key = add(&mut lan, "lan");
    add(&mut wan, "wan");
    assert!(!wan.contains(key));
    wan.call(key, Node::leave);
}

#[test]
#[should_panic = "has been removed"]
fn the_key_of_a_removed_node_does_not_reach_its_successor() {
    let (mut runtime, _) = Runtime::new(remove_after_leave).unwrap();
    let ada = add(&mut runtime, "ada");
    runtime.remove(ada);
    add(&mut runtime, "bob");
    runtime.call(ada, Node::leave);
}

#[test]
fn a_member_leaves_and_another_takes_its_port() {
    let (mut runtime, handle) = Runtime::new(remove_after_leave).unwrap();
    let [ada, bob] = ["ada", "bob"].map(|name| add(&mut runtime, name));
    let [freed, seed] = [ada, bob].map(|key| runtime.local_addr(key).to_string());
    runtime.join_hosts(ada, [&seed]).unwrap();
    run_until(&mut runtime, |runtime| {
        runtime.keys().all(|key| runtime.node(key).live_members() == 2)
    });
    runtime.call(ada, Node::leave);
    run_until(&mut runtime, |runtime| {
        !runtime.contains(ada) && runtime.node(bob).live_members() == 1
    });
    assert_eq!(runtime.node(bob).member(b"ada").unwrap().state, MemberState::Left);

    // A process that another test is just starting can hold a copy of the sockets for a moment.
    run_until(&mut runtime, |runtime| {
        runtime.add(NodeOptions::quick("cy", &freed).unwrap()).is_ok()
    });
    let cy = runtime.keys().last().unwrap();
    assert!(runtime.keys().eq([bob, cy]));
    runtime.join_hosts(cy, [&seed]).unwrap();
    run_until(&mut runtime, |runtime| runtime.node(bob).live_members() == 2);

    let caller = thread::spawn(move || [ada, cy].map(|key| handle.call(key, |_, _| ())));
    run_until(&mut runtime, |_| caller.is_finished());
    assert_eq!(caller.join().unwrap(), [Err(Stopped), Ok(())]);
    runtime.leave_and_stop().unwrap();
    assert_eq!(runtime.keys().count(), 0);
}

#[test]
fn a_removed_node_leaves_no_connection_and_no_timer() {
    let (mut runtime, _) = Runtime::new(remove_after_leave).unwrap();
    let ada = add(&mut runtime, "ada");
    let mut stream = TcpStream::connect(runtime.local_addr(ada)).unwrap();
    run_until(&mut runtime, |runtime| runtime.node(ada).gauges().streams_open() == 1);
    runtime.join_hosts(ada, [runtime.local_addr(ada).to_string()]).unwrap();
    runtime.remove(ada);
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    assert_eq!(stream.read(&mut [0]).unwrap(), 0);
    runtime.turn(Some(Duration::ZERO)).unwrap();
    assert_eq!(runtime.timeout(), None);
}
