//! Two nodes on loopback: one joins through the other, broadcasts a greeting, and leaves.
//!
//! `cargo run -p rumormill-mio --example two_nodes` prints the events of each node.

use std::error::Error;

use rumormill::{Channel, Event, EventKind, Node};
use rumormill_mio::{App, Ctl, NodeKey, NodeOptions, Runtime};

/// The channel of this example's own messages. Rumormill itself uses none from 100 to `0xffef`.
const GREETINGS: Channel = Channel(100);

/// The application, with the node that joins and leaves.
struct Greeter(Option<NodeKey>);

impl App for Greeter {
    /// No other thread sends commands.
    type Command = ();

    fn on_event(&mut self, ctl: &mut Ctl<'_>, node: NodeKey, event: Event) {
        let own_name = ctl.node(node).local().name.clone();
        match event.kind() {
            EventKind::Joined { name, addr, .. } => println!("{own_name}: {name} is at {addr}"),
            EventKind::SeedReached { seed } => {
                println!("{own_name}: {seed} answered, sending a broadcast");
                if let Err(error) =
                    ctl.call(node, |node, now| node.broadcast(now, GREETINGS, b"hi"))
                {
                    println!("{own_name}: the broadcast failed: {error}");
                }
            }
            EventKind::Rumor { payload, .. } => {
                println!("{own_name}: received {payload:?}; now bob may leave");
                if let Some(bob) = self.0 {
                    ctl.call(bob, Node::leave);
                }
            }
            EventKind::Left { name, .. } => {
                println!("{own_name}: {name} has left");
                ctl.stop();
            }
            other => println!("{own_name}: {other:?}"),
        }
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let (mut runtime, _handle) = Runtime::new(Greeter(None))?;
    // Port 0 chooses a free port.
    let ada = runtime.add(NodeOptions::quick("ada", "127.0.0.1:0")?)?;
    let bob = runtime.add(NodeOptions::quick("bob", "127.0.0.1:0")?)?;
    runtime.app_mut().0 = Some(bob);
    let seed = runtime.local_addr(ada);
    runtime.call(bob, |node, now| node.join(now, &[seed]));
    runtime.run()?;
    Ok(())
}
