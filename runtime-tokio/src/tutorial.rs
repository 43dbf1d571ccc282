//! Tutorial: a notice board without a server. Each member writes notes, and all members see the last note of each.
//!
//! The program is `examples/notices`. In two terminals:
//!
//! ```text
//! cargo run --example notices -- ada 127.0.0.1:7001
//! cargo run --example notices -- bob 127.0.0.1:7002 127.0.0.1:7001
//! ```
//!
//! Text typed in one terminal appears in both. A third member also sees earlier notes.
//!
//! # 1. Broadcasts and state
//!
//! Two mechanisms keep the members in sync. [`broadcast`](rumormill::Node::broadcast) sends a message to all current
//! members. A member that joins later, or returns from a partition, instead receives the whole
//! [state](rumormill::Node::set_channel_state) of another member. So a note may arrive twice or out of order. The board
//! handles that by numbering the notes of each member, and keeping the note with the highest number.
//!
//! [`Cluster::map`](crate::Cluster::map) does all of this for keys and values. Follow the board's pattern if your data
//! needs other merge rules.
//!
//! The board uses neither sockets nor tokio, so step 4 can run it in a simulator.
//!
//! ```
#![doc = include_str!("../examples/notices/board.rs")]
//! ```
//!
//! # 2. The program
//!
//! One task waits for events and for input. [`Cluster::call`](crate::Cluster::call) gives the board the node. A tag
//! marks the members that run this program, in case other programs share the cluster.
//!
//! ```ignore
#![doc = include_str!("../examples/notices/main.rs")]
//! ```
//!
//! # 3. Encryption
//!
//! Start all members with the same 16, 24 or 32 bytes in `NOTICES_KEY`. Messages are then encrypted with AES-GCM, and
//! members without the key can neither read nor write. A member that listens beyond loopback starts only with a key:
//!
//! ```text
//! NOTICES_KEY=0123456789abcdef cargo run --example notices -- ada 127.0.0.1:7001
//! ```
//!
//! # 4. Test under packet loss
//!
//! To test a service that uses [`Cluster`](crate::Cluster), see this crate's module `simulation`. The board needs only
//! a node, so it can use the core's simulator `rumormill-sim` instead. That simulator also models clock skew and
//! limited bandwidth, and scales to thousands of members.
//!
//! The following test runs the unchanged board in virtual time. The network loses a fifth of all datagrams, and a sixth
//! member joins late. A failure prints a seed that reproduces the run exactly.
//!
//! ```
//! # mod board {
//! #     include!(concat!(env!("CARGO_MANIFEST_DIR"), "/examples/notices/board.rs"));
//! # }
//! # use board::Board;
//! use std::time::Duration;
//!
//! use rumormill::{Event, Params};
//! use rumormill_sim::{App, Ctl, Latency, Network, ProcessId, Ratio, Spawn, World};
//!
//! struct Member(Board);
//!
//! impl App for Member {
//!     fn on_event(&mut self, ctl: &mut Ctl<'_>, event: Event) {
//!         ctl.call(|node, _| self.0.on_event(node, &event));
//!     }
//! }
//!
//! for seed in 0..10 {
//!     let latency = Latency::Uniform(Duration::from_millis(5));
//!     let network = Network { latency, loss: Ratio::percent(20), ..Network::default() };
//!     let mut world = World::new(seed, network);
//!     let mut add_member = |world: &mut World<Member>, index| {
//!         let params = Params::quick();
//!         let id = world.spawn(Spawn::numbered(index, params), Member(Board::default()));
//!         let first = world.addr(ProcessId::new(0));
//!         world.call(id, |ctl, _| ctl.call(|node, now| node.join(now, &[first])));
//!         id
//!     };
//!     let members: Vec<ProcessId> = (0..5).map(|index| add_member(&mut world, index)).collect();
//!     let writer = members[3];
//!     let name = world.addr(writer).to_string();
//!     // Longer than a datagram, which `Params::quick` allows.
//!     let note = "hello".repeat(400);
//!     let all_see = |world: &World<Member>, members: &[ProcessId]| {
//!         members.iter().all(|&id| world.app(id).unwrap().0.note_of(&name) == Some(&note))
//!     };
//!
//!     world.run_until(Duration::from_secs(10), |world| world.node(writer).unwrap().live_members() == 5);
//!     world.call(writer, |ctl, member| {
//!         ctl.call(|node, now| member.0.post(node, now, &note)).unwrap();
//!     });
//!     assert!(world.run_until(Duration::from_secs(60), |world| all_see(world, &members)), "seed {seed}");
//!
//!     let late = add_member(&mut world, 5);
//!     assert!(world.run_until(Duration::from_secs(60), |world| all_see(world, &[late])), "seed {seed}");
//! }
//! ```
