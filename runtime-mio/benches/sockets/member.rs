//! Process with members of this crate.

use rumormill::{Channel, Config, Event, EventKind, Mode, NodeName, Params};
use rumormill_mio::{App, Ctl, NodeKey, NodeOptions, Runtime};

use crate::{Result, cpu, storm};

struct Members {
    nodes: Vec<NodeKey>,
    /// Number of received messages, and the number at which the controller gets its answer.
    come: usize,
    awaited: Option<usize>,
}

pub(crate) fn run(mode: &str, first: &str, count: &str) -> Result {
    let rumor_mode = if mode == "storm" { Mode::Matching } else { Mode::Classic };
    let params = Params::try_from(Config { rumor_mode, ..Config::memberlist() })?;
    let (first, count): (usize, usize) = (first.parse()?, count.parse()?);
    let members = Members { nodes: Vec::new(), come: 0, awaited: None };
    let (mut runtime, handle) = Runtime::new(members)?;
    for number in first..first + count {
        let name = NodeName::new(format!("member-{number:05}"))?;
        let node = NodeOptions::new(name, "127.0.0.1:0".parse()?, params.clone());
        let node = runtime.add(node)?;
        runtime.app_mut().nodes.push(node);
    }
    println!("{}", runtime.local_addr(runtime.app().nodes[0]));
    std::thread::spawn(move || {
        for line in std::io::stdin().lines().map_while(std::io::Result::ok) {
            if handle.send(line).is_err() {
                return;
            }
        }
        // The measuring process has ended.
        std::process::exit(0);
    });
    Ok(runtime.run()?)
}

impl Members {
    fn execute(&mut self, ctl: &mut Ctl<'_>, words: &[&str]) -> Result {
        match words {
            ["join", seeds @ ..] => {
                let seeds = seeds.iter().map(|seed| seed.parse()).collect::<Result<Vec<_>, _>>()?;
                for &node in &self.nodes {
                    ctl.call(node, |node, now| node.join(now, &seeds));
                }
                println!();
            }
            ["members"] => {
                let known = self.nodes.iter().map(|&node| ctl.node(node).live_members());
                println!("{}", known.min().unwrap_or_default());
            }
            ["cpu"] => println!("{}", cpu::used().as_micros()),
            ["storm", count, total] => {
                for _ in 0..count.parse::<usize>()? {
                    let message = storm::MESSAGE;
                    ctl.call(self.nodes[0], |node, now| node.broadcast(now, Channel(1), &message))?;
                }
                self.awaited = Some(total.parse()?);
                self.answer_if_complete();
            }
            _ => return Err(format!("not understood: {words:?}").into()),
        }
        Ok(())
    }

    /// Answers the controller once the awaited number of messages has arrived.
    fn answer_if_complete(&mut self) {
        if self.awaited.take_if(|awaited| *awaited <= self.come).is_some() {
            println!();
        }
    }
}

impl App for Members {
    type Command = String;

    fn on_event(&mut self, _: &mut Ctl<'_>, _: NodeKey, event: Event) {
        if let EventKind::Rumor { .. } = event.fact {
            self.come += 1;
            self.answer_if_complete();
        }
    }

    fn on_command(&mut self, ctl: &mut Ctl<'_>, line: String) {
        let words: Vec<&str> = line.split_whitespace().collect();
        self.execute(ctl, &words).expect("the bench sends valid commands");
    }
}
