//! Three members in one process elect a leader: `cargo run -p rumormill-group --example election`
use std::error::Error;

use rumormill::{Channel, Config, Event as NodeEvent, Instant, NodeName, Params};
use rumormill_group::MachineDriver;
use rumormill_group::election::{Algorithm, Election, Event, Terms};
use rumormill_mio::{App, Ctl, NodeKey, NodeOptions, Runtime, entropy, wall_clock};

struct Members(Vec<(NodeKey, MachineDriver<Election>)>);

impl App for Members {
    type Command = ();

    fn on_event(&mut self, ctl: &mut Ctl<'_>, node: NodeKey, event: NodeEvent) {
        for (_, driver) in self.0.iter_mut().filter(|(key, _)| *key == node) {
            driver.on_event(ctl.now(), &event);
        }
    }

    fn on_command(&mut self, _: &mut Ctl<'_>, (): ()) {}

    fn on_turn(&mut self, ctl: &mut Ctl<'_>) {
        for (key, driver) in &mut self.0 {
            // With the time, epochs keep growing even if a member loses its ballot.
            driver.machine.set_unix_time(ctl.now(), wall_clock());
            while let Some(event) = ctl.call(*key, |node, now| driver.poll(node, now)) {
                match event {
                    Event::Changed(Some(it)) => println!("{}: {} leads", driver.own(), it.leader),
                    Event::Changed(None) => println!("{}: nobody leads", driver.own()),
                    // A real program must persist the ballot before it polls again, and pass it to `Terms` after a
                    // restart.
                    Event::Save(_ballot) => {}
                }
            }
        }
        if self.0.iter().all(|(_, driver)| driver.machine.leadership(ctl.now()).is_some()) {
            ctl.stop();
        }
    }

    fn wake_at(&self) -> Option<Instant> {
        self.0.iter().filter_map(|(_, driver)| driver.wake_at()).min()
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let (mut runtime, _handle) = Runtime::new(Members(Vec::new()))?;
    let mut others = Vec::new();
    for name in ["ada", "bob", "eve"] {
        let (params, bind) = (Params::try_from(Config::local())?, "127.0.0.1:0".parse()?);
        let key = runtime.add(NodeOptions::new(NodeName::new(name)?, bind, params))?;
        let (algorithm, ballot, seed) = (Algorithm::Votes, Default::default(), entropy()?);
        let terms = Terms { algorithm, expected: 3, ballot, seed };
        let driver = runtime.call(key, |node, now| {
            let make = |own| Election::new(now, own, terms);
            MachineDriver::new(node, Channel(100), "example", Box::new(|_| true), make)
        });
        runtime.app_mut().0.push((key, driver));
        runtime.call(key, |node, now| node.join(now, &others));
        others.push(runtime.local_addr(key));
    }
    Ok(runtime.run()?)
}
