//! A chat member that uses only the sockets of `std`. Start it with the arguments NAME ADDR [SEED]...
//! It joins through the seeds, broadcasts each line that you type, prints all events, and leaves at the end of input.

use rumormill::{BootEpoch, EventKind, Identity, Incarnation, Instant, Node, NodeName};
use rumormill::{Channel, Output, Params, StreamId, StreamInput};
use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::io::{ErrorKind, Read, Write};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::sync::mpsc::{TryRecvError, channel};
use std::time::{Duration, Instant as Clock};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut args = std::env::args().skip(1);
    let (name, addr) = args.next().zip(args.next()).ok_or("say NAME ADDR [SEED]...")?;
    let seeds = args.map(|seed| seed.parse()).collect::<Result<Vec<_>, _>>()?;
    let mut member = Member::bind(&name, &addr)?;
    member.call(|node, now| node.set_tags(now, [("role", "chat")]))?;
    member.call(|node, now| node.join(now, &seeds));
    let (typed, lines) = channel();
    std::thread::spawn(move || std::io::stdin().lines().try_for_each(|line| typed.send(line)));
    loop {
        for fact in member.turn() {
            println!("{fact:?}");
            if matches!(fact, EventKind::LeaveDone) {
                return Ok(());
            }
        }
        match lines.try_recv() {
            Ok(line) => {
                let line = line?;
                let told =
                    member.call(|node, now| node.broadcast(now, Channel(1), line.as_bytes()));
                told.map_or_else(|error| println!("{error}"), drop);
            }
            Err(TryRecvError::Disconnected) => member.call(Node::leave),
            Err(TryRecvError::Empty) => {}
        }
    }
}

/// Maximum time for which a turn waits for a datagram before it polls the streams.
const MOMENT: Duration = Duration::from_millis(5);
/// Timeout for connecting and writing. Both block the thread, so a slow peer delays everything else.
const TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) struct Member {
    node: Node,
    udp: UdpSocket,
    tcp: TcpListener,
    streams: BTreeMap<StreamId, TcpStream>,
    start: Clock,
}

impl Member {
    #[allow(clippy::disallowed_methods, reason = "this is the clock of the example")]
    pub(crate) fn bind(name: &str, bind: &str) -> Result<Self, Box<dyn std::error::Error>> {
        let start = Clock::now();
        let tcp = TcpListener::bind(bind).map_err(|error| format!("{bind}: {error}"))?;
        tcp.set_nonblocking(true)?;
        let addr = tcp.local_addr()?;
        if addr.ip().is_unspecified() {
            return Err(format!("others cannot send to {addr}: say an address of this host").into());
        }
        // The operating system seeds the hashers of `std`, so they provide randomness without another crate.
        let random = || RandomState::new().hash_one(addr);
        let rng_seed = std::array::from_fn(|_| random().to_le_bytes()[0]);
        let (name, boot_epoch) = (NodeName::new(name)?, BootEpoch(u32::try_from(random() >> 32)?));
        let identity = Identity { name, addr, incarnation: Incarnation(1), boot_epoch };
        let node = Node::new(Instant::ZERO, identity, Params::quick(), rng_seed);
        Ok(Self { node, udp: UdpSocket::bind(addr)?, tcp, streams: BTreeMap::new(), start })
    }

    /// Calls the node with the current time. The next turn performs the actions that result from the call.
    pub(crate) fn call<R>(&mut self, call: impl FnOnce(&mut Node, Instant) -> R) -> R {
        call(&mut self.node, Instant::ZERO + self.start.elapsed())
    }

    /// Performs the node's pending actions, then polls each socket briefly. Returns the node's events.
    pub(crate) fn turn(&mut self) -> Vec<EventKind> {
        let (mut buf, mut facts) = ([0; 16_384], Vec::new());
        let wake_at = loop {
            match self.node.poll_output(&mut buf) {
                Output::Send { to, len } => drop(self.udp.send_to(&buf[..len], to)),
                Output::Connect { stream, to } => {
                    let tcp = TcpStream::connect_timeout(&to, TIMEOUT);
                    let opened = tcp.map(|tcp| self.streams.insert(stream, tcp));
                    self.on_stream(stream, opened.map(|_| StreamInput::Connected));
                }
                Output::Write { stream, len } => {
                    let written = self.streams.get(&stream).map_or(Ok(()), |mut tcp| {
                        tcp.set_nonblocking(false).and(tcp.set_write_timeout(Some(TIMEOUT)))?;
                        tcp.write_all(&buf[..len])
                    });
                    self.on_stream(stream, written.map(|()| StreamInput::Written));
                }
                Output::Close { stream } => drop(self.streams.remove(&stream)),
                Output::Event(event) => facts.push(event.fact),
                Output::Timer(wake_at) => break wake_at,
            }
        };
        let wait = self.call(|_, now| wake_at.map_or(MOMENT, |at| at.saturating_since(now)));
        self.listen(wait.clamp(MOMENT / 100, MOMENT));
        self.call(Node::handle_tick);
        facts
    }

    /// Passes the result of a stream operation to the node. Drops the stream if the operation failed.
    fn on_stream(&mut self, stream: StreamId, input: std::io::Result<StreamInput<'_>>) {
        let input = input.inspect_err(|_| drop(self.streams.remove(&stream)));
        let input = input.unwrap_or(StreamInput::Failed);
        let _ = self.call(|node, now| node.handle_stream(now, stream, input));
    }

    fn listen(&mut self, wait: Duration) {
        let mut buf = [0; 65_536];
        let _ = self.udp.set_read_timeout(Some(wait));
        if let Ok((len, from)) = self.udp.recv_from(&mut buf) {
            let _ = self.call(|node, now| node.handle_packet(now, from, &buf[..len]));
        }
        if let Ok((tcp, from)) = self.tcp.accept()
            && let Some(stream) = self.call(|node, now| node.handle_accept(now, from))
        {
            self.streams.insert(stream, tcp);
        }
        for stream in self.streams.keys().copied().collect::<Vec<_>>() {
            let mut tcp = &self.streams[&stream];
            let input = match tcp.set_nonblocking(true).and_then(|()| tcp.read(&mut buf)) {
                Ok(0) => Ok(StreamInput::Closed),
                Ok(len) => Ok(StreamInput::Bytes(&buf[..len])),
                Err(error) if error.kind() == ErrorKind::WouldBlock => continue,
                Err(error) => Err(error),
            };
            self.on_stream(stream, input);
        }
    }
}
