//! The driver for `rumormill-mio`, which owns the sockets and the node, and calls the program through the hooks of an `App`.

use std::{thread, time::Duration};

use rumormill_cluster::Time;
use rumormill_cluster::rumormill::{Event, Instant, Node};
use rumormill_mio::{App, Ctl, HandleError, NodeKey, NodeOptions, Runtime, wall_clock};

use crate::program::{Program, Result, Settings};
use crate::system::{System, forward_lines};

pub(crate) fn run(options: NodeOptions, system: System, settings: &Settings) -> Result {
    let (mut runtime, handle) = Runtime::with_node(options, |key| Member { key, program: None })?;
    forward_lines(move |mut line| {
        // A pipe can deliver lines faster than the loop executes them.
        while let Err(HandleError::Full(refused)) = handle.send(line) {
            line = refused;
            thread::sleep(Duration::from_millis(1));
        }
    })?;
    let program = runtime.call(runtime.app().key, |node, now| {
        Program::start(node, Time { now, wall: wall_clock() }, system, settings)
    })?;
    runtime.app_mut().program = Some(program);
    loop {
        runtime.turn(None)?;
        if let Some(outcome) = runtime.app_mut().program.as_mut().and_then(|it| it.outcome.take()) {
            return outcome;
        }
    }
}

struct Member {
    key: NodeKey,
    /// The program needs the node for its start, so it is set after the runtime has been created.
    program: Option<Program<System>>,
}

impl Member {
    fn call(
        &mut self,
        ctl: &mut Ctl<'_>,
        call: impl FnOnce(&mut Program<System>, &mut Node, Time),
    ) {
        if let Some(program) = &mut self.program {
            ctl.call(self.key, |node, now| call(program, node, Time { now, wall: wall_clock() }));
        }
    }
}

impl App for Member {
    type Command = String;

    fn on_command(&mut self, ctl: &mut Ctl<'_>, line: String) {
        self.call(ctl, |program, node, time| program.on_line(node, time, &line));
    }

    fn on_event(&mut self, ctl: &mut Ctl<'_>, _: NodeKey, event: Event) {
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
        self.program.as_ref()?.protocols.wake_at()
    }
}
