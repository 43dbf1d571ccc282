//! Simulated streams, which behave like TCP under faults.
//!
//! Each direction of a stream is a [`Pipe`] with a task that carries its segments, one after the other. Suppose that A
//! writes to B during a partition. The write succeeds, since A's window has space. The task retransmits the segment
//! after 0.2 s, 0.4 s, 0.8 s and so on, and later segments wait behind it. If the partition heals, B reads all bytes in
//! order. If B has crashed in the meantime, B's host answers with a reset, and only then does A get an error.

use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::Endpoint;
use crate::simulation::world::{HostId, World};
use crate::sync::lock;

/// Maximum number of bytes that are written and not yet read, in each direction.
const WINDOW: usize = 256 << 10;
/// Length of a segment on the narrowest links, in bytes.
const SEGMENT_LEN_MIN: usize = 1_400;
/// Delay before the first retransmission. It doubles up to [`RETRANSMIT_MAX`]. All timeouts here are Linux's defaults.
const RETRANSMIT_MIN: Duration = Duration::from_millis(200);
const RETRANSMIT_MAX: Duration = Duration::from_secs(120);
/// Time after which a segment that cannot be delivered breaks its stream.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(924);
/// Time after which an unanswered attempt to connect fails.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(127);

#[derive(Hash)]
enum Segment {
    Data(Bytes),
    /// The orderly end of a direction.
    Fin,
    Reset,
}

/// One direction of a stream.
#[derive(Default)]
struct Pipe {
    /// Data that has arrived and is unread.
    arrived: VecDeque<Bytes>,
    /// Number of bytes that are under way or unread.
    window_used: usize,
    has_fin_arrived: bool,
    /// Whether the reader has dropped its end of the stream.
    is_abandoned: bool,
    /// Whether the segments in flight are lost, because the writer crashed before its host sent them.
    is_discarded: bool,
    read_error: Option<ErrorKind>,
    write_error: Option<ErrorKind>,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

/// One end of a stream.
pub(in crate::simulation) struct SimulatedStream {
    endpoint: Arc<Endpoint>,
    peer: HostId,
    pipes: Pipes,
    /// Segments for the task that carries them, each with the time at which it was sent.
    segments: mpsc::UnboundedSender<(Instant, Segment)>,
    is_shut_down: bool,
}

/// Both directions of a stream, as one end sees them.
#[derive(Clone, Default)]
struct Pipes {
    incoming: Arc<Mutex<Pipe>>,
    outgoing: Arc<Mutex<Pipe>>,
}

impl Pipes {
    /// The same pipes as the other end sees them.
    fn reversed(&self) -> Self {
        Self { incoming: Arc::clone(&self.outgoing), outgoing: Arc::clone(&self.incoming) }
    }

    /// Makes the reads and writes of this end fail. Data that has arrived can still be read.
    fn fail(&self, error: ErrorKind) {
        let (mut incoming, mut outgoing) = (lock(&self.incoming), lock(&self.outgoing));
        incoming.read_error.get_or_insert(error);
        outgoing.write_error.get_or_insert(error);
        incoming.reader.take().into_iter().chain(outgoing.writer.take()).for_each(Waker::wake);
    }
}

/// Waits until a segment that was sent at `sent_at` has arrived, and retransmits it whenever it is lost.
async fn travel(
    world: &World,
    from: HostId,
    to: HostId,
    sent_at: Instant,
) -> Result<(), ErrorKind> {
    let (mut attempt_at, mut pause) = (sent_at, RETRANSMIT_MIN);
    while attempt_at - sent_at < DELIVERY_TIMEOUT {
        if let Some(latency) = world.draw_latency(from, to) {
            sleep_until(attempt_at + latency).await;
            // TCP needs acknowledgements, so a cut in either direction stalls the stream.
            if !world.is_cut(from, to) && !world.is_cut(to, from) {
                return Ok(());
            }
        }
        attempt_at += pause;
        pause = RETRANSMIT_MAX.min(pause * 2);
        sleep_until(attempt_at).await;
    }
    Err(ErrorKind::TimedOut)
}

/// Opens a stream, which takes a round trip.
pub(in crate::simulation) async fn connect(
    own: &Arc<Endpoint>,
    to: SocketAddr,
) -> io::Result<SimulatedStream> {
    let world = &own.world;
    let handshake = async {
        let target = loop {
            // Nothing answers at an address that no host has yet.
            match world.find_host_at(to) {
                Some(target) => break target,
                None => sleep(Duration::from_secs(1)).await,
            }
        };
        travel(world, own.host, target, Instant::now()).await?;
        let listener = world.find_endpoint(to);
        travel(world, target, own.host, Instant::now()).await?;
        listener.filter(|peer| peer.is_open() && own.is_open()).ok_or(ErrorKind::ConnectionRefused)
    };
    let peer = timeout(CONNECT_TIMEOUT, handshake).await??;
    let pipes = Pipes::default();
    let source = SocketAddr::new(own.addr.ip(), world.assign_port());
    peer.streams.push(source, SimulatedStream::new(&peer, own.host, pipes.reversed()));
    Ok(SimulatedStream::new(own, peer.host, pipes))
}

/// Carries the segments of one direction, until the writer has dropped its end or the stream breaks.
async fn carry(
    world: Arc<World>,
    (from, to): (HostId, HostId),
    pipes: Pipes,
    mut segments: mpsc::UnboundedReceiver<(Instant, Segment)>,
) {
    let firewall_restarts = world.count_firewall_restarts(from, to);
    while let Some((sent_at, segment)) = segments.recv().await {
        world.record_traffic((from, to, &segment));
        let mut outcome = travel(&world, from, to, sent_at).await;
        if world.count_firewall_restarts(from, to) != firewall_restarts {
            // A firewall drops every retransmission of a stream that it has forgotten.
            sleep_until(sent_at + DELIVERY_TIMEOUT).await;
            outcome = Err(ErrorKind::TimedOut);
        }
        if let Err(error) = outcome {
            // The peer does not notice the broken stream until its next write, which is answered with a reset.
            lock(&pipes.incoming).is_abandoned = true;
            return pipes.fail(error);
        }
        if let Segment::Data(data) = &segment {
            // Tokio rounds a sleep up to a millisecond, which would allow only a thousand segments a second. We round down
            // instead. The link remembers the remainder, and adds it to the wait of the next segment.
            let wait = world.transmit(from, to, data.len());
            let wait = Duration::new(wait.as_secs(), wait.subsec_millis() * 1_000_000);
            if !wait.is_zero() {
                sleep(wait).await;
            }
        }
        if matches!(segment, Segment::Reset) {
            return pipes.reversed().fail(ErrorKind::ConnectionReset);
        }
        if !deliver(&mut lock(&pipes.outgoing), segment) {
            let reset = travel(&world, to, from, Instant::now()).await;
            return pipes.fail(reset.err().unwrap_or(ErrorKind::ConnectionReset));
        }
    }
}

/// Hands a segment to the reader. Returns `false` if the reader's host answers with a reset.
fn deliver(pipe: &mut Pipe, segment: Segment) -> bool {
    match segment {
        _ if pipe.is_discarded => {}
        Segment::Data(_) if pipe.is_abandoned => return false,
        Segment::Data(data) => pipe.arrived.push_back(data),
        Segment::Fin | Segment::Reset => pipe.has_fin_arrived = true,
    }
    pipe.reader.take().into_iter().for_each(Waker::wake);
    true
}

impl SimulatedStream {
    fn new(endpoint: &Arc<Endpoint>, peer: HostId, pipes: Pipes) -> Self {
        let (segments, carried) = mpsc::unbounded_channel();
        let world = Arc::clone(&endpoint.world);
        tokio::spawn(carry(world, (endpoint.host, peer), pipes.clone(), carried));
        Self { endpoint: Arc::clone(endpoint), peer, pipes, segments, is_shut_down: false }
    }

    /// Returns the maximum length of a segment. On a narrow link a segment takes about 20 ms, so that datagrams and
    /// other streams get their share of the link.
    fn segment_len(&self) -> usize {
        let links = self.endpoint.world.links(self.endpoint.host, self.peer);
        let len = links.map(|link| link.bits_per_second / 8 / 50).min();
        len.and_then(|len| usize::try_from(len).ok()).map_or(WINDOW, |len| len.max(SEGMENT_LEN_MIN))
    }

    fn send(&self, segment: Segment) {
        // Sending fails if the stream is broken. The next read or write reports that error.
        let _ = self.segments.send((Instant::now(), segment));
    }
}

impl AsyncRead for SimulatedStream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(self.endpoint.world.poll_running(self.endpoint.host, cx));
        let pipe = &mut *lock(&self.pipes.incoming);
        if pipe.arrived.is_empty() && !pipe.has_fin_arrived {
            pipe.reader = Some(cx.waker().clone());
            return pipe.read_error.map_or(Poll::Pending, |error| Poll::Ready(Err(error.into())));
        }
        // As with TCP, a read may join several writes, or end within one.
        while let Some(data) = pipe.arrived.front_mut().filter(|_| buf.remaining() > 0) {
            let len = data.len().min(buf.remaining());
            buf.put_slice(&data.split_to(len));
            pipe.window_used -= len;
            if data.is_empty() {
                pipe.arrived.pop_front();
            }
        }
        pipe.writer.take().into_iter().for_each(Waker::wake);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for SimulatedStream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.endpoint.world.poll_running(self.endpoint.host, cx));
        let mut pipe = lock(&self.pipes.outgoing);
        let is_closed = self.is_shut_down || self.endpoint.has_crashed();
        if let Some(error) = pipe.write_error.or(is_closed.then_some(ErrorKind::BrokenPipe)) {
            return Poll::Ready(Err(error.into()));
        }
        if pipe.window_used == WINDOW {
            pipe.writer = Some(cx.waker().clone());
            return Poll::Pending;
        }
        let len = data.len().min(WINDOW - pipe.window_used);
        if len > 0 {
            pipe.window_used += len;
            for segment in data[..len].chunks(self.segment_len()) {
                self.send(Segment::Data(Bytes::copy_from_slice(segment)));
            }
        }
        Poll::Ready(Ok(len))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        // A crashed process sends no FIN here. `drop` chooses between a FIN and a reset.
        if !self.is_shut_down && !self.endpoint.has_crashed() {
            self.is_shut_down = true;
            self.send(Segment::Fin);
        }
        Poll::Ready(Ok(()))
    }
}

impl Drop for SimulatedStream {
    fn drop(&mut self) {
        let mut incoming = lock(&self.pipes.incoming);
        incoming.is_abandoned = true;
        // A killed process may or may not get its last writes out, so the seed decides.
        let is_discarded =
            self.endpoint.has_crashed() && self.endpoint.world.entropy::<1>()[0] < 128;
        lock(&self.pipes.outgoing).is_discarded = is_discarded;
        // As on Linux, closing a stream with unread data resets it.
        let is_reset = is_discarded || !incoming.arrived.is_empty();
        self.send(if is_reset { Segment::Reset } else { Segment::Fin });
    }
}
