//! The driver for the blocking sockets of the standard library, with two threads for each stream.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::sync::mpsc::{self, Receiver, Sender, SyncSender};
use std::{ops::ControlFlow, thread, time::Duration};

use rumormill_cluster::rumormill::{StreamId, StreamInput};
use rumormill_net::NodeOptions;

use crate::own_loop::{ACCEPT_PAUSE, BUF_LEN, INPUTS_MAX, Input, Member, Opening, Sockets};
use crate::program::{Result, Settings};
use crate::system::{System, forward_lines};

/// Maximum time for which a thread waits to connect or to write. Closing a stream cannot interrupt those calls.
const BLOCKED_MAX: Duration = Duration::from_secs(30);

type Inputs = SyncSender<Input<TcpStream>>;

pub(crate) fn run(options: NodeOptions, system: System, settings: &Settings) -> Result {
    let (inputs, received) = mpsc::sync_channel(INPUTS_MAX);
    let (lines, datagrams, accepted) = (inputs.clone(), inputs.clone(), inputs.clone());
    forward_lines(move |line| _ = lines.send(Input::Line(line)))?;
    let (mut member, udp, tcp) = Member::start(options, system, settings)?;
    udp.set_nonblocking(false)?;
    tcp.set_nonblocking(false)?;
    let sockets = Threads { udp: udp.try_clone()?, inputs };
    thread::spawn(move || receive(&udp, &datagrams));
    thread::spawn(move || accept(&tcp, &accepted));
    loop {
        let wait = match member.turn(&sockets) {
            ControlFlow::Continue(wait) => wait,
            ControlFlow::Break(outcome) => return outcome,
        };
        if let Ok(input) = received.recv_timeout(wait) {
            member.handle(&sockets, input);
        }
    }
}

struct Threads {
    udp: UdpSocket,
    inputs: Inputs,
}

impl Sockets for Threads {
    type Tcp = TcpStream;
    type Stream = Sender<Vec<u8>>;

    fn send(&self, to: SocketAddr, datagram: &[u8]) {
        _ = self.udp.send_to(datagram, to);
    }

    fn open(&self, id: StreamId, opening: Opening<TcpStream>) -> Self::Stream {
        // The node asks for one write at a time, so this channel holds at most one.
        let (writes, unwritten) = mpsc::channel();
        let inputs = self.inputs.clone();
        thread::spawn(move || {
            if serve(id, opening, &unwritten, &inputs).is_err() {
                _ = inputs.send(Input::Stream(id, StreamInput::Failed));
            }
        });
        writes
    }

    fn write(writes: &Self::Stream, bytes: Vec<u8>) {
        _ = writes.send(bytes);
    }
}

fn receive(udp: &UdpSocket, inputs: &Inputs) {
    let mut buf = vec![0; BUF_LEN];
    loop {
        // Some systems report here that an earlier datagram was refused.
        if let Ok((len, from)) = udp.recv_from(&mut buf) {
            _ = inputs.send(Input::Datagram(from, buf[..len].to_vec()));
        }
    }
}

fn accept(listener: &TcpListener, inputs: &Inputs) {
    loop {
        match listener.accept() {
            Ok((tcp, from)) => _ = inputs.send(Input::Accepted(from, tcp)),
            Err(_) => thread::sleep(ACCEPT_PAUSE),
        }
    }
}

/// Writes to a stream until its handle is dropped, while a second thread reads.
fn serve(
    id: StreamId,
    opening: Opening<TcpStream>,
    unwritten: &Receiver<Vec<u8>>,
    inputs: &Inputs,
) -> io::Result<()> {
    let tcp = match opening {
        Opening::Accepted(tcp) => tcp,
        Opening::Dial(to) => {
            let tcp = TcpStream::connect_timeout(&to, BLOCKED_MAX)?;
            _ = inputs.send(Input::Stream(id, StreamInput::Connected));
            tcp
        }
    };
    tcp.set_nodelay(true)?;
    tcp.set_write_timeout(Some(BLOCKED_MAX))?;
    thread::scope(|scope| {
        scope.spawn(|| read(id, &tcp, inputs));
        let written = unwritten.iter().try_for_each(|bytes| {
            (&tcp).write_all(&bytes)?;
            _ = inputs.send(Input::Stream(id, StreamInput::Written));
            Ok(())
        });
        // This ends the reading thread too.
        _ = tcp.shutdown(Shutdown::Both);
        written
    })
}

fn read(id: StreamId, mut tcp: &TcpStream, inputs: &Inputs) {
    let mut buf = vec![0; BUF_LEN];
    let end = loop {
        match tcp.read(&mut buf) {
            Ok(0) => break StreamInput::Closed,
            Ok(len) => _ = inputs.send(Input::Bytes(id, buf[..len].to_vec())),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(_) => break StreamInput::Failed,
        }
    };
    _ = inputs.send(Input::Stream(id, end));
}
