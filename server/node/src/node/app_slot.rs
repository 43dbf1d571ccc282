//! Late initialization of the application: the runtime exists before its node, and the application needs the node's
//! key.

use std::net::SocketAddr;

use kv_node_shared::{Observer, wall};
use mio::Token;
use rumormill::{Datagram, Event, Instant};
use rumormill_mio::{App, Ctl, NodeKey};

use super::app::KvApp;
use super::command::Command;

/// Holds the application. Filled before the event loop runs.
#[derive(Debug, Default)]
pub(super) struct AppSlot(pub(super) Option<Box<KvApp>>);

impl AppSlot {
    pub(super) fn observer(&mut self) -> Option<&mut Box<dyn Observer>> {
        self.0.as_mut()?.observer.as_mut()
    }
}

impl App for AppSlot {
    type Command = Command;

    fn on_event(&mut self, ctl: &mut Ctl<'_>, _: NodeKey, event: Event) {
        if let Some(app) = &mut self.0 {
            app.on_event(ctl, event);
        }
    }

    fn on_command(&mut self, ctl: &mut Ctl<'_>, command: Command) {
        if let Some(app) = &mut self.0 {
            app.on_command(ctl, command);
        }
    }

    fn on_source(&mut self, ctl: &mut Ctl<'_>, token: Token, event: &mio::event::Event) {
        if let Some(clients) = self.0.as_mut().and_then(|app| app.clients.as_mut()) {
            clients.on_ready(ctl.now(), token, event);
        }
    }

    fn on_datagram(&mut self, _: NodeKey, to: SocketAddr, len: usize, datagram: &Datagram) {
        if let Some(observer) = self.observer() {
            observer.on_datagram(wall(), to, len, datagram);
        }
    }

    fn on_turn(&mut self, ctl: &mut Ctl<'_>) {
        if let Some(app) = &mut self.0 {
            app.on_turn(ctl);
        }
    }

    fn on_sent(&mut self, ctl: &mut Ctl<'_>) {
        if let Some(app) = &mut self.0 {
            app.answer_clients(ctl);
        }
    }

    fn wake_at(&self) -> Option<Instant> {
        self.0.as_ref()?.wake_at()
    }
}
