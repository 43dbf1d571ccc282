//! A chat member that uses only the sockets of `std`. Start it with the arguments NAME ADDR [SEED]...
//! It joins through the seeds, broadcasts each line that you type, and prints what happens. It leaves at the end of input,
//! on Ctrl-C and on SIGTERM. `std` cannot catch signals, so `main` needs the crate `ctrlc` with its feature `termination`.

use rumormill::{Channel, Output, Params, StreamId, StreamInput};
use rumormill::{EventKind, Identity, Instant, Node, NodeName};
use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::io::{ErrorKind, Read, Write};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{TryRecvError, channel};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant as Clock, UNIX_EPOCH};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    static IS_SIGNALLED: AtomicBool = AtomicBool::new(false);
    ctrlc::set_handler(|| IS_SIGNALLED.store(true, Ordering::Relaxed))?;
    let mut args = std::env::args().skip(1);
    let (name, addr) = args.next().zip(args.next()).ok_or("say NAME ADDR [SEED]...")?;
    let seeds = args.map(|seed| seed.parse()).collect::<Result<Vec<_>, _>>()?;
    let mut member = Member::bind(&name, &addr)?;
    member.call(|node, now| node.set_tags(now, [("role", "chat")]))?;
    member.call(|node, now| node.join(now, &seeds));
    let (typed, lines) = channel();
    thread::spawn(move || std::io::stdin().lines().try_for_each(|line| typed.send(line)));
    loop {
        for fact in member.turn() {
            print(&fact);
            if matches!(fact, EventKind::LeaveDone) {
                return Ok(());
            }
        }
        match lines.try_recv() {
            _ if IS_SIGNALLED.load(Ordering::Relaxed) => member.call(Node::leave),
            Ok(line) => {
                let line = line?;
                let told =
                    member.call(|node, now| node.broadcast(now, Channel(100), line.as_bytes()));
                told.map_or_else(|error| println!("{error}"), drop);
            }
            Err(TryRecvError::Disconnected) => member.call(Node::leave),
            Err(TryRecvError::Empty) => {}
        }
    }
}

/// Prints the events that a chat shows. Print `fact` with `{:?}` to see all events.
fn print(fact: &EventKind) {
    match fact {
        EventKind::Joined { name, addr, .. } => println!("{name} joined at {addr}"),
        EventKind::Left { name, .. } => println!("{name} left"),
        EventKind::Failed { name, .. } => println!("{name} failed"),
        EventKind::SeedFailed { seed, reason, .. } => println!("cannot join {seed} yet: {reason}"),
        EventKind::NameTaken { by } => println!("{by} has this name: start again with another"),
        EventKind::RumorsMissed { origin, count, .. } => {
            println!("missed {count} lines of {origin}");
        }
        EventKind::Rumor { payload, .. } => {
            let origin = fact.origin().map_or_else(|| "somebody".to_owned(), ToString::to_string);
            // Another member's control characters must not reach the terminal.
            let line = String::from_utf8_lossy(payload).replace(char::is_control, " ");
            println!("{origin}: {line}");
        }
        _ => {}
    }
}

/// Maximum time for which a turn sleeps if no datagram has arrived.
const MOMENT: Duration = Duration::from_millis(5);
/// Time after which the thread that opens a connection gives up.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// A node with its sockets. It never waits for a peer, because a member that misses pings is declared dead.
pub(crate) struct Member {
    node: Node,
    udp: UdpSocket,
    tcp: TcpListener,
    /// `std` can only connect by blocking, so each attempt has a thread.
    dials: Vec<(StreamId, JoinHandle<std::io::Result<TcpStream>>)>,
    /// The open streams, each with the bytes that its socket has not accepted yet.
    streams: BTreeMap<StreamId, (TcpStream, Vec<u8>)>,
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
        let random_byte = |_| RandomState::new().hash_one(addr).to_le_bytes()[0];
        let (unix_time, random) = (UNIX_EPOCH.elapsed()?, std::array::from_fn(random_byte));
        let (identity, rng_seed) = Identity::derive(NodeName::new(name)?, addr, unix_time, random);
        let node = Node::new(Instant::ZERO, identity, Params::quick(), rng_seed);
        let udp = UdpSocket::bind(addr)?;
        udp.set_nonblocking(true)?;
        Ok(Self { node, udp, tcp, dials: Vec::new(), streams: BTreeMap::new(), start })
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
                    let dial = move || TcpStream::connect_timeout(&to, CONNECT_TIMEOUT);
                    self.dials.push((stream, thread::spawn(dial)));
                }
                Output::Write { stream, len } => self.write(stream, &buf[..len]),
                Output::Close { stream } => {
                    self.dials.retain(|(id, _)| *id != stream);
                    self.streams.remove(&stream);
                }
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

    /// Queues the bytes, and writes as much of the stream's queue as its socket accepts.
    fn write(&mut self, stream: StreamId, bytes: &[u8]) {
        let Some((tcp, unsent)) = self.streams.get_mut(&stream) else { return };
        unsent.extend(bytes);
        if unsent.is_empty() {
            return;
        }
        match tcp.write(unsent).map(|len| drop(unsent.drain(..len))) {
            Ok(()) if !unsent.is_empty() => {}
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            written => self.on_stream(stream, written.map(|()| StreamInput::Written)),
        }
    }

    fn listen(&mut self, wait: Duration) {
        let mut buf = [0; 65_536];
        if let Ok((len, from)) = self.udp.recv_from(&mut buf) {
            let _ = self.call(|node, now| node.handle_packet(now, from, &buf[..len]));
        } else {
            // A read timeout would react sooner, but Windows forbids the use of a socket after such a timeout.
            thread::sleep(wait);
        }
        if let Ok((tcp, from)) = self.tcp.accept()
            && tcp.set_nonblocking(true).is_ok()
            && let Some(stream) = self.call(|node, now| node.handle_accept(now, from))
        {
            self.streams.insert(stream, (tcp, Vec::new()));
        }
        while let Some(index) = self.dials.iter().position(|(_, dial)| dial.is_finished()) {
            let (stream, dial) = self.dials.swap_remove(index);
            let opened = dial.join().expect("connecting does not panic").and_then(|tcp| {
                tcp.set_nonblocking(true)?;
                self.streams.insert(stream, (tcp, Vec::new()));
                Ok(StreamInput::Connected)
            });
            self.on_stream(stream, opened);
        }
        for stream in self.streams.keys().copied().collect::<Vec<_>>() {
            self.write(stream, &[]);
            let Some((tcp, _)) = self.streams.get_mut(&stream) else { continue };
            let input = match tcp.read(&mut buf) {
                Ok(0) => Ok(StreamInput::Closed),
                Ok(len) => Ok(StreamInput::Bytes(&buf[..len])),
                Err(error) if error.kind() == ErrorKind::WouldBlock => continue,
                Err(error) => Err(error),
            };
            self.on_stream(stream, input);
        }
    }
}
