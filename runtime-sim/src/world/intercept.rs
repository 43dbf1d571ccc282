//! Lets a world's observer decide what happens to single datagrams and writes, where the network would draw at random.

use core::net::SocketAddr;
use core::time::Duration;

use rumormill::Instant;

use super::{PipeEnd, Watch, World, WorldEvent};
use crate::process::{App, ProcessId};
use crate::trace::Sent;

/// A datagram, or one write on a stream, that is about to travel.
#[derive(Clone, Copy, Debug)]
pub struct Transit {
    /// When the message is sent.
    pub at: Instant,
    /// The sender.
    pub from: ProcessId,
    /// The recipient.
    pub to: ProcessId,
    /// The length of the message in bytes.
    pub len: usize,
}

/// A fault of one datagram.
#[derive(Clone, Copy, Debug)]
pub enum DatagramFault {
    /// The datagram never arrives.
    Lost,
    /// The datagram arrives this much later than usual.
    Late(Duration),
    /// The datagram arrives as usual, and again this much later.
    Repeated(Duration),
}

/// A fault of a stream, which takes effect before the bytes of one write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamFault {
    /// Both ends are told that the stream has failed.
    Reset,
    /// The stream delivers nothing more, and neither end is told.
    BlackHole,
}

/// The functions of the observer `W` that choose the faults.
#[derive(Debug)]
pub struct Interceptor<W> {
    /// Returns the fault of a datagram, or `None` to leave the datagram to the network.
    pub on_datagram: fn(&mut W, Transit) -> Option<DatagramFault>,
    /// Returns the fault of a write, or `None` to leave the write to the network.
    pub on_write: fn(&mut W, Transit) -> Option<StreamFault>,
}

impl<A: App, W: Watch> World<A, W> {
    /// Lets the observer choose the faults of all further datagrams and writes.
    pub const fn set_interceptor(&mut self, interceptor: Interceptor<W>) {
        self.interceptor = Some(interceptor);
    }

    /// Applies the interceptor's fault to a datagram. Returns `None` if the datagram is left to the network.
    pub(super) fn intercept_datagram(
        &mut self,
        from: ProcessId,
        source: SocketAddr,
        to: ProcessId,
        bytes: &[u8],
    ) -> Option<Sent> {
        let transit = Transit { at: self.now, from, to, len: bytes.len() };
        let fault = (self.interceptor.as_ref()?.on_datagram)(&mut self.watch, transit)?;
        let usual = self.now + self.network.latency.between(from.index(), to.index());
        let mut arrive = |at| {
            self.queue.plan(at, WorldEvent::Packet { from: source, to, bytes: bytes.into() });
        };
        Some(match fault {
            DatagramFault::Lost => Sent::Lost,
            DatagramFault::Late(by) => {
                arrive(usual + by);
                Sent::Once
            }
            DatagramFault::Repeated(after) => {
                arrive(usual);
                arrive(usual + after);
                Sent::Twice
            }
        })
    }

    /// Returns the interceptor's fault for a write. A stream that delivers nothing anyway has no further faults.
    pub(super) fn intercept_write(&mut self, end: PipeEnd, len: usize) -> Option<StreamFault> {
        let on_write = self.interceptor.as_ref()?.on_write;
        let pipe = self.pipes.get(&end).filter(|pipe| !pipe.is_black_hole)?;
        on_write(&mut self.watch, Transit { at: self.now, from: end.0, to: pipe.peer, len })
    }
}
