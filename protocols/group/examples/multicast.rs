//! Three members on the loopback interface each send a message, and all deliver the messages in the same order.
//!
//! `cargo run -p rumormill-group --example multicast` prints the messages that each member delivers.

use rumormill::{Channel, Config, Event, Instant, NodeName, Params};
use rumormill_group::MachineDriver;
use rumormill_group::multicast::{self, Multicast, Order, Settings, total::Way};
use rumormill_mio::{App, Ctl, NodeKey, NodeOptions, Runtime, entropy};

/// The application: one driver for each node, and the total number of delivered messages.
#[derive(Default)]
struct Talk(Vec<(NodeKey, MachineDriver<Multicast>)>, usize);

impl App for Talk {
    type Command = ();

    fn on_event(&mut self, ctl: &mut Ctl<'_>, node: NodeKey, event: Event) {
        for (_, driver) in self.0.iter_mut().filter(|(own, _)| *own == node) {
            driver.on_event(ctl.now(), &event);
        }
    }

    fn on_command(&mut self, _: &mut Ctl<'_>, (): ()) {}

    fn on_turn(&mut self, ctl: &mut Ctl<'_>) {
        for (node, driver) in &mut self.0 {
            while let Some(event) = ctl.call(*node, |node, now| driver.poll(node, now)) {
                if let multicast::Event::Message { from, message } = event {
                    println!("{} hears {from} say {message:?}", driver.own());
                    self.1 += 1;
                }
            }
        }
        if self.1 == 3 * 3 {
            ctl.stop();
        }
    }

    fn wake_at(&self) -> Option<Instant> {
        self.0.iter().filter_map(|(_, driver)| driver.wake_at()).min()
    }
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let (mut runtime, _handle) = Runtime::new(Talk::default())?;
    for name in ["ann", "bob", "eve"] {
        let (bind, params) = ("127.0.0.1:0".parse()?, Params::try_from(Config::local())?);
        let node = runtime.add(NodeOptions::new(NodeName::new(name)?, bind, params))?;
        let ann = runtime.app().0.first().map(|(ann, _)| runtime.local_addr(*ann));
        let (order, seed) = (Order::Total(Way::Sequencer), entropy()?);
        let driver = runtime.call(node, |node, now| {
            node.join(now, ann.as_slice());
            let make = |own| Multicast::new(now, own, &Settings { order, expect: 3, seed });
            let mut driver =
                MachineDriver::new(node, Channel(100), "talk", Box::new(|_| true), make);
            driver.machine.multicast(now, "hello".into()).map(|()| driver)
        })?;
        runtime.app_mut().0.push((node, driver));
    }
    Ok(runtime.run()?)
}
