//! A firmware that joins, lists members and leaves with foca, without broadcasts of its own. It has no network stack.

#![no_std]
#![no_main]

mod board;

use core::hint::black_box;
use core::net::SocketAddrV4;
use core::time::Duration;

use board::read_input;
use foca::{Config, Foca, Identity, Notification, PostcardCodec, Runtime, Timer};
use rand::SeedableRng as _;
use rand::rngs::SmallRng;
use serde::{Deserialize, Serialize};

/// An address, and a number that makes a restarted member another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Id {
    addr: SocketAddrV4,
    renewed: u16,
}

impl Identity for Id {
    type Addr = SocketAddrV4;

    fn renew(&self) -> Option<Self> {
        Some(Self { renewed: self.renewed.wrapping_add(1), ..*self })
    }

    fn addr(&self) -> SocketAddrV4 {
        self.addr
    }

    fn win_addr_conflict(&self, adversary: &Self) -> bool {
        self.renewed > adversary.renewed
    }
}

/// A runtime that discards all outputs.
struct Sink;

impl Runtime<Id> for Sink {
    fn notify(&mut self, notification: Notification<'_, Id>) {
        black_box(notification);
    }

    fn send_to(&mut self, to: Id, data: &[u8]) {
        black_box((to, data));
    }

    fn submit_after(&mut self, event: Timer<Id>, after: Duration) {
        black_box((event, after));
    }
}

#[unsafe(no_mangle)]
extern "C" fn _start() -> ! {
    let rng = SmallRng::from_seed(read_input());
    let mut node = Foca::new(read_input::<Id>(), Config::simple(), rng, PostcardCodec);
    loop {
        match read_input::<u8>() {
            0 => _ = black_box(node.handle_data(read_input(), Sink)),
            1 => _ = black_box(node.handle_timer(read_input(), Sink)),
            2 => _ = black_box(node.announce(read_input(), Sink)),
            3 => node.iter_members().for_each(|member| _ = black_box(member)),
            _ => _ = black_box(node.leave_cluster(Sink)),
        }
    }
}
