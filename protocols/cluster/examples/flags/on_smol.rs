//! The driver for smol, with one task for each socket.

use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::{ops::ControlFlow, sync::Arc};

use rumormill_cluster::rumormill::{StreamId, StreamInput};
use rumormill_net::NodeOptions;
use smol::channel::{self, Receiver, Sender};
use smol::io::{AsyncReadExt as _, AsyncWriteExt as _};
use smol::{Async, Task, Timer, future};

use crate::own_loop::{ACCEPT_PAUSE, BUF_LEN, INPUTS_MAX, Input, Member, Opening, Sockets};
use crate::program::{Result, Settings};
use crate::system::{System, forward_lines};

type Tcp = Async<TcpStream>;
type Inputs = Sender<Input<Tcp>>;

pub(crate) fn run(options: NodeOptions, system: System, settings: &Settings) -> Result {
    let (inputs, received) = channel::bounded(INPUTS_MAX);
    let lines = inputs.clone();
    forward_lines(move |line| _ = lines.send_blocking(Input::Line(line)))?;
    let (mut member, udp, tcp) = Member::start(options, system, settings)?;
    let udp = Arc::new(Async::new(udp)?);
    // A task ends when its handle is dropped.
    let _receiving = smol::spawn(receive(Arc::clone(&udp), inputs.clone()));
    let _accepting = smol::spawn(accept(Async::new(tcp)?, inputs.clone()));
    let sockets = Tasks { udp, inputs };
    smol::block_on(async {
        loop {
            let wait = match member.turn(&sockets) {
                ControlFlow::Continue(wait) => wait,
                ControlFlow::Break(outcome) => return outcome,
            };
            let timeout = async {
                Timer::after(wait).await;
                None
            };
            if let Some(input) = future::or(async { received.recv().await.ok() }, timeout).await {
                member.handle(&sockets, input);
            }
        }
    })
}

struct Tasks {
    udp: Arc<Async<UdpSocket>>,
    inputs: Inputs,
}

impl Sockets for Tasks {
    type Tcp = Tcp;
    type Stream = (Sender<Vec<u8>>, Task<()>);

    fn send(&self, to: SocketAddr, datagram: &[u8]) {
        _ = self.udp.get_ref().send_to(datagram, to);
    }

    fn open(&self, id: StreamId, opening: Opening<Tcp>) -> Self::Stream {
        // The node asks for one write at a time, so this channel holds at most one.
        let (writes, unwritten) = channel::unbounded();
        let inputs = self.inputs.clone();
        let task = smol::spawn(async move {
            if serve(id, opening, &unwritten, &inputs).await.is_err() {
                _ = inputs.send(Input::Stream(id, StreamInput::Failed)).await;
            }
        });
        (writes, task)
    }

    fn write((writes, _): &Self::Stream, bytes: Vec<u8>) {
        _ = writes.try_send(bytes);
    }
}

async fn receive(udp: Arc<Async<UdpSocket>>, inputs: Inputs) {
    let mut buf = vec![0; BUF_LEN];
    loop {
        // Some systems report here that an earlier datagram was refused.
        if let Ok((len, from)) = udp.recv_from(&mut buf).await {
            _ = inputs.send(Input::Datagram(from, buf[..len].to_vec())).await;
        }
    }
}

async fn accept(listener: Async<TcpListener>, inputs: Inputs) {
    loop {
        match listener.accept().await {
            Ok((tcp, from)) => _ = inputs.send(Input::Accepted(from, tcp)).await,
            Err(_) => _ = Timer::after(ACCEPT_PAUSE).await,
        }
    }
}

/// Reads and writes a stream. This needs no timeout, because the node closes a stream that makes no progress.
async fn serve(
    id: StreamId,
    opening: Opening<Tcp>,
    unwritten: &Receiver<Vec<u8>>,
    inputs: &Inputs,
) -> std::io::Result<()> {
    let tcp = match opening {
        Opening::Accepted(tcp) => tcp,
        Opening::Dial(to) => {
            let tcp = Tcp::connect(to).await?;
            _ = inputs.send(Input::Stream(id, StreamInput::Connected)).await;
            tcp
        }
    };
    tcp.get_ref().set_nodelay(true)?;
    let read = async {
        let mut buf = vec![0; BUF_LEN];
        while let len @ 1.. = (&tcp).read(&mut buf).await? {
            _ = inputs.send(Input::Bytes(id, buf[..len].to_vec())).await;
        }
        _ = inputs.send(Input::Stream(id, StreamInput::Closed)).await;
        Ok(())
    };
    let write = async {
        while let Ok(bytes) = unwritten.recv().await {
            (&tcp).write_all(&bytes).await?;
            _ = inputs.send(Input::Stream(id, StreamInput::Written)).await;
        }
        Ok(())
    };
    future::try_zip(write, read).await.map(drop)
}
