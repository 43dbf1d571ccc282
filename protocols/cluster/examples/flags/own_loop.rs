//! The part of an event loop that does not depend on the runtime.
//!
//! One task or thread owns the [`Member`]. Others wait for the sockets, and send it each [`Input`] through a bounded channel.
//! So the member never waits for a peer, which would make it miss its pings.

use std::collections::BTreeMap;
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::ops::ControlFlow;
use std::time::Duration;

use rumormill_cluster::Time;
use rumormill_cluster::rumormill::{Node, Output, StreamId, StreamInput};
use rumormill_net::{Clock, NodeOptions, wall_clock};

use crate::program::{Program, Result, Settings};
use crate::system::System;

/// Capacity of the channel of inputs. The readers of the sockets pause while it is full.
pub(crate) const INPUTS_MAX: usize = 256;
/// Length of a buffer that holds any datagram.
pub(crate) const BUF_LEN: usize = 65_536;
/// Pause after a failed `accept`, for example while the process has no file descriptors left.
pub(crate) const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

pub(crate) enum Input<Tcp> {
    Line(String),
    Datagram(SocketAddr, Vec<u8>),
    Accepted(SocketAddr, Tcp),
    Bytes(StreamId, Vec<u8>),
    /// Any progress of a stream other than received bytes.
    Stream(StreamId, StreamInput<'static>),
}

pub(crate) enum Opening<Tcp> {
    Accepted(Tcp),
    Dial(SocketAddr),
}

/// The sockets of a runtime. No method may wait for a peer.
pub(crate) trait Sockets {
    type Tcp;
    /// The handle of a stream. Dropping it closes the stream.
    type Stream;

    /// Sends a datagram. A failure counts as packet loss, which the node repairs.
    fn send(&self, to: SocketAddr, datagram: &[u8]);
    /// Starts to serve a stream, which reports its progress as inputs.
    fn open(&self, id: StreamId, opening: Opening<Self::Tcp>) -> Self::Stream;
    fn write(stream: &Self::Stream, bytes: Vec<u8>);
}

pub(crate) struct Member<S: Sockets> {
    node: Node,
    program: Program<System>,
    clock: Clock,
    streams: BTreeMap<StreamId, S::Stream>,
    buf: Vec<u8>,
}

impl<S: Sockets> Member<S> {
    /// Starts the program. Also returns the member's sockets, which are non-blocking.
    pub(crate) fn start(
        options: NodeOptions,
        system: System,
        settings: &Settings,
    ) -> Result<(Self, UdpSocket, TcpListener)> {
        let clock = Clock::start();
        let (mut node, udp, tcp) = options.bind()?.into_node(clock.now());
        let program = Program::start(&mut node, read_time(&clock), system, settings)?;
        let (streams, buf) = (BTreeMap::new(), vec![0; BUF_LEN]);
        Ok((Self { node, program, clock, streams, buf }, udp, tcp))
    }

    /// Performs all pending actions. Returns how long to wait for the next input, or the outcome of the program.
    pub(crate) fn turn(&mut self, sockets: &S) -> ControlFlow<Result, Duration> {
        let Self { node, program, clock, streams, buf } = self;
        let time = read_time(clock);
        node.handle_tick(time.now);
        let node_wakes_at = loop {
            match program.protocols.poll_output(node, time, buf) {
                Output::Send { to, len } => sockets.send(to, &buf[..len]),
                Output::Connect { stream, to } => {
                    streams.insert(stream, sockets.open(stream, Opening::Dial(to)));
                }
                Output::Write { stream, len } => {
                    if let Some(stream) = streams.get(&stream) {
                        S::write(stream, buf[..len].to_vec());
                    }
                }
                Output::Close { stream } => drop(streams.remove(&stream)),
                Output::Event(event) => program.on_node_event(&event),
                Output::Timer(wake_at) => break wake_at,
            }
        };
        program.step(node, time);
        if let Some(outcome) = program.outcome.take() {
            return ControlFlow::Break(outcome);
        }
        // A command in `step` makes the protocols due at once.
        let wake_at = node_wakes_at.into_iter().chain(program.protocols.wake_at()).min();
        ControlFlow::Continue(wake_at.map_or(Duration::MAX, |at| at.saturating_since(clock.now())))
    }

    /// Passes an input on. The errors of the node are about a peer's bad bytes, which the node has counted and dropped.
    pub(crate) fn handle(&mut self, sockets: &S, input: Input<S::Tcp>) {
        let (node, time) = (&mut self.node, read_time(&self.clock));
        match input {
            Input::Line(line) => self.program.on_line(node, time, &line),
            Input::Datagram(from, bytes) => _ = node.handle_packet(time.now, from, &bytes),
            Input::Accepted(from, tcp) => {
                if let Some(id) = node.handle_accept(time.now, from) {
                    self.streams.insert(id, sockets.open(id, Opening::Accepted(tcp)));
                }
            }
            Input::Bytes(id, bytes) => {
                _ = node.handle_stream(time.now, id, StreamInput::Bytes(&bytes));
            }
            Input::Stream(id, input) => {
                // The node emits no `Close` for a stream that has failed.
                if matches!(input, StreamInput::Failed) {
                    self.streams.remove(&id);
                }
                _ = node.handle_stream(time.now, id, input);
            }
        }
    }
}

fn read_time(clock: &Clock) -> Time {
    Time { now: clock.now(), wall: wall_clock() }
}
