//! Connects one node to its UDP socket and its TCP connections.
//!
//! If the UDP send buffer is full, the datagram is *retained*: we keep it for a retry, and take no further output from
//! the node until it has been sent.

mod streams;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use mio::Interest;
use mio::net::{TcpListener, UdpSocket};
use rumormill::{Datagram, Instant, Node, Output, StreamId};
use rumormill_net::{
    AddressGuess, RECEIVE_BATCH_MAX, RETRY_AFTER, StartError, enable_receive_offload,
    has_room_for_input,
};

use self::streams::AcceptPause;
use crate::common::Common;
use crate::delay::DelayQueue;
use crate::poller::{NodeKey, Target};
use crate::tcp::Connection;
use crate::udp::{DatagramSocket, PolledSocket, ReceiveOutcome, UdpPort};

/// A node of the loop with its sockets.
#[derive(Debug)]
pub(crate) struct NodeIo<S = PolledSocket> {
    pub(crate) key: NodeKey,
    node: Node,
    udp: UdpPort<S>,
    /// Whether the poll reports space in the UDP send buffer; see `update_write_interest`.
    has_write_interest: bool,
    delayed: DelayQueue,
    pub(crate) guess: AddressGuess,
    listener: TcpListener,
    /// Whether connections may be waiting. Readiness is edge-triggered; see `UdpPort`.
    is_acceptable: bool,
    /// Pause in accepting streams after an error.
    accept_pause: Option<AcceptPause>,
    connections: BTreeMap<StreamId, Connection>,
    /// Time at which the node asked to be woken.
    wake_at: Option<Instant>,
    /// Whether the node was called since its output was last polled.
    is_dirty: bool,
    /// One bit for each class of traffic that has been backlogged since the last report.
    backlogged_classes: u8,
    /// Whether the node has left its cluster.
    pub(crate) has_left: bool,
}

impl NodeIo {
    /// Registers the sockets of a node with the poll.
    pub(crate) fn start(
        key: NodeKey,
        bound: crate::Bound,
        common: &mut Common,
    ) -> Result<Self, StartError> {
        let crate::Bound { local, udp_offload, .. } = bound;
        let guess = AddressGuess::new(&bound);
        common.stats.receive_buffer_bytes = bound.receive_buffer_bytes();
        let (node, udp, listener) = bound.into_node(common.clock.now());
        let (mut udp, mut listener) = (UdpSocket::from_std(udp), TcpListener::from_std(listener));
        if udp_offload {
            enable_receive_offload(&udp);
        }
        let poller = &mut common.poller;
        poller
            .add(&mut udp, Target::Udp(key), Interest::READABLE)
            .and_then(|_| poller.add(&mut listener, Target::Listener(key), Interest::READABLE))
            .map_err(StartError::system("watch a socket"))?;
        let udp = UdpPort::new(PolledSocket(udp), local, udp_offload);
        Ok(Self { guess, ..Self::new(key, node, udp, listener) })
    }

    /// Removes all sockets of the node from the poll, and closes them.
    pub(crate) fn close_sockets(mut self, common: &mut Common) {
        while let Some(&stream) = self.connections.keys().next() {
            self.close(common, stream);
        }
        let poller = &mut common.poller;
        let udp = poller.token_of(Target::Udp(self.key));
        let udp = udp.and_then(|token| poller.remove(&mut self.udp.socket_mut().0, token));
        let tcp = poller.token_of(Target::Listener(self.key));
        let tcp = tcp.and_then(|token| poller.remove(&mut self.listener, token));
        // The sockets are closed in any case, so the port becomes free.
        if let Err(error) = udp.and(tcp) {
            tracing::debug!(%error, "failed to remove the gossip port from the poll");
        }
    }

    /// Registers the UDP socket for writable events, but only while a datagram is retained. A permanent registration
    /// would wake the loop after every sent datagram.
    pub(crate) fn update_write_interest(&mut self, common: &Common) {
        let is_blocked = self.udp.is_blocked();
        if self.has_write_interest == is_blocked {
            return;
        }
        let readable = Interest::READABLE;
        let interest = if is_blocked { readable | Interest::WRITABLE } else { readable };
        let target = Target::Udp(self.key);
        match common.poller.change(&mut self.udp.socket_mut().0, target, interest) {
            Ok(()) => self.has_write_interest = is_blocked,
            // This is not fatal, because a timer also retries the retained datagram.
            Err(error) => {
                tracing::debug!(%error, "failed to change the poll's interest in the gossip port");
            }
        }
    }
}

impl<S: DatagramSocket> NodeIo<S> {
    fn new(key: NodeKey, node: Node, udp: UdpPort<S>, listener: TcpListener) -> Self {
        Self {
            key,
            node,
            udp,
            has_write_interest: false,
            delayed: DelayQueue::default(),
            guess: AddressGuess::default(),
            listener,
            is_acceptable: false,
            accept_pause: None,
            connections: BTreeMap::new(),
            wake_at: None,
            is_dirty: true,
            backlogged_classes: 0,
            has_left: false,
        }
    }

    pub(crate) const fn node(&self) -> &Node {
        &self.node
    }

    pub(crate) const fn local_addr(&self) -> SocketAddr {
        self.udp.local()
    }

    pub(crate) fn call<R>(
        &mut self,
        now: Instant,
        call: impl FnOnce(&mut Node, Instant) -> R,
    ) -> R {
        let result = call(&mut self.node, now);
        self.on_called();
        result
    }

    fn on_called(&mut self) {
        self.is_dirty = true;
        self.backlogged_classes |= self.find_backlogged_classes();
    }

    fn find_backlogged_classes(&self) -> u8 {
        if !self.node.is_backlogged() {
            return 0;
        }
        let classes = rumormill::TrafficClass::ALL.into_iter();
        classes.fold(0, |bits, class| bits << 1 | u8::from(self.node.is_backlogged_for(class)))
    }

    /// Returns `true` once after each backlog of a class, when that backlog has cleared.
    pub(crate) fn take_backlog_cleared(&mut self) -> bool {
        let classes = self.find_backlogged_classes();
        std::mem::replace(&mut self.backlogged_classes, classes) & !classes != 0
    }

    /// Returns whether the loop should poll this node's output now. That is the case if the node has been called since
    /// the last poll, and no datagram is retained.
    pub(crate) fn wants_drain(&self) -> bool {
        self.is_dirty && !self.udp.is_blocked()
    }

    /// Polls the node's next output, performs its socket I/O, and returns the output. Returns `None` while a datagram
    /// is retained.
    ///
    /// Consecutive datagrams are sent together. Call [`flush`](Self::flush) if you stop polling after a datagram.
    pub(crate) fn next_output(
        &mut self,
        common: &mut Common,
        on_datagram: impl FnOnce(SocketAddr, usize, &Datagram),
    ) -> Option<Output> {
        if self.udp.is_blocked() {
            return None;
        }
        let output = self.node.poll_output(&mut common.send_buffer);
        if !matches!(output, Output::Send { .. }) {
            self.flush(common);
        }
        match output {
            Output::Send { to, len } => {
                on_datagram(to, len, self.node.last_datagram());
                self.send(common, to, len);
            }
            Output::Connect { stream, to } if self.delayed.has_delay(to) => {
                self.delayed.delay_dial(common.clock.now(), stream, to);
            }
            Output::Connect { stream, to } => self.connect(common, stream, to),
            Output::Write { stream, len } => self.write(common, stream, len),
            Output::Close { stream } => self.close(common, stream),
            Output::Timer(wake_at) => {
                self.wake_at = wake_at;
                self.is_dirty = self.udp.is_blocked();
            }
            Output::Event(_) => {}
        }
        Some(output)
    }

    /// Sends the queued datagrams, as far as the socket buffer has space.
    pub(crate) fn flush(&mut self, common: &mut Common) {
        self.udp.flush(&common.clock, &mut common.stats);
    }

    /// Returns whether the node has left its cluster, and its last datagrams have been sent.
    pub(crate) const fn is_finished(&self) -> bool {
        self.has_left && !self.udp.is_blocked()
    }

    /// Sets the latency towards an address.
    pub(crate) fn set_delay(&mut self, to: SocketAddr, delay: Duration) {
        self.delayed.set_delay(to, delay);
    }

    /// Queues the first `len` bytes of the send buffer, or delays them.
    fn send(&mut self, common: &mut Common, to: SocketAddr, len: usize) {
        if !self.delayed.has_delay(to) {
            let (bytes, datagram) = (&common.send_buffer[..len], self.node.last_datagram());
            self.udp.push(
                &common.clock,
                &mut common.stats,
                to,
                bytes,
                datagram.is_retransmission(),
            );
            return;
        }
        if !self.delayed.push(common.clock.now(), to, &common.send_buffer[..len]) {
            if common.stats.datagrams_dropped == 0 {
                tracing::warn!("too many datagrams are delayed: further ones are dropped");
            }
            common.stats.datagrams_dropped += 1;
        }
        self.send_due(common, common.clock.now());
    }

    /// Dials the streams whose delay has passed.
    fn dial_due(&mut self, common: &mut Common, now: Instant) {
        while let Some((stream, to)) = self.delayed.pop_due_dial(now) {
            self.connect(common, stream, to);
        }
    }

    /// Sends the datagrams whose delay has passed, as far as the socket buffer has space.
    fn send_due(&mut self, common: &mut Common, now: Instant) {
        while !self.udp.is_blocked()
            && let Some((to, bytes)) = self.delayed.pop_due(now)
        {
            self.udp.push(&common.clock, &mut common.stats, to, &bytes, false);
            self.flush(common);
        }
    }

    /// Returns whether datagrams may be waiting, and the node has room for their events.
    fn can_receive(&self) -> bool {
        self.udp.is_readable() && has_room_for_input(&self.node)
    }

    /// Reads the datagrams that the node should answer together, and returns their number.
    ///
    /// Only pieces of the relay route are batched. A flood that reads two copies at once would forward fewer, so the
    /// copies that an experiment counts would depend on the load of the machine.
    pub(crate) fn receive_batch(&mut self, common: &mut Common) -> usize {
        let mut now = None;
        for count in 0..RECEIVE_BATCH_MAX {
            let pieces = self.node.stats().pieces_received;
            if !self.receive(common, &mut now) {
                return count;
            }
            if self.node.stats().pieces_received == pieces {
                return count + 1;
            }
        }
        RECEIVE_BATCH_MAX
    }

    /// Reads a datagram and passes it to the node. Returns `false` if there is none, or the node must be polled first.
    ///
    /// The datagrams of one system call share the time `now`.
    fn receive(&mut self, common: &mut Common, now: &mut Option<Instant>) -> bool {
        if !self.can_receive() {
            return false;
        }
        now.take_if(|_| !self.udp.has_unread());
        match self.udp.receive() {
            None => return false,
            Some(ReceiveOutcome::Error) => common.stats.receive_errors += 1,
            Some(ReceiveOutcome::Datagram { packet, from }) => {
                let now = *now.get_or_insert_with(|| common.clock.now());
                self.guess.handle_packet(&mut self.node, now, from, packet);
                self.on_called();
            }
        }
        true
    }

    /// Handles readiness of the gossip port.
    pub(crate) fn on_udp_ready(&mut self, event: &mio::event::Event, common: &mut Common) {
        if event.is_readable() || event.is_error() {
            self.udp.set_readable();
        }
        if event.is_writable() {
            self.on_writable(common);
        }
    }

    /// Retries the retained datagrams.
    fn on_writable(&mut self, common: &mut Common) {
        if self.udp.is_blocked() {
            self.flush(common);
            self.is_dirty |= !self.udp.is_blocked();
        }
    }

    /// Runs the node's timers if their deadline has passed, and sends the delayed traffic that is due.
    pub(crate) fn tick(&mut self, common: &mut Common) {
        let now = common.clock.now();
        // Retry even without a writable event. Space may have become free before we registered for that event.
        self.on_writable(common);
        if self.wake_at.is_some_and(|at| at <= now) {
            self.wake_at = None;
            self.call(now, Node::handle_tick);
        }
        self.send_due(common, now);
        self.dial_due(common, now);
    }

    /// Returns whether a turn could make progress with this node without waiting.
    pub(crate) fn has_work(&self) -> bool {
        self.can_receive() || self.wants_drain() || self.has_work_on_streams()
    }

    /// Time at which this node needs the next turn.
    pub(crate) fn next_turn(&self, now: Instant) -> Option<Instant> {
        // While a datagram is retained, delayed datagrams cannot be sent either.
        let sending = if self.udp.is_blocked() {
            Some(now + RETRY_AFTER)
        } else {
            self.delayed.next_send_at()
        };
        let paused = self.accept_pause.map(|pause| pause.until);
        [self.wake_at, sending, self.delayed.next_dial_at(), paused].into_iter().flatten().min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::{Cell, RefCell};
    use std::io;
    use std::time::Duration;

    use rumormill::{BootEpoch, Channel, Config, Identity, Incarnation, Mode, NodeName, Params};

    use rumormill_net::{ReceivedRun, SendSocket};

    /// A socket whose buffer takes `room` datagrams and then is full.
    #[derive(Default)]
    struct FullSocket {
        room: Cell<usize>,
        sent: RefCell<Vec<Vec<u8>>>,
    }

    impl SendSocket for FullSocket {
        fn send(&self, bytes: &[u8], _: SocketAddr) -> io::Result<usize> {
            if self.room.get() == 0 {
                return Err(io::ErrorKind::WouldBlock.into());
            }
            self.room.set(self.room.get() - 1);
            self.sent.borrow_mut().push(bytes.to_vec());
            Ok(bytes.len())
        }

        fn buffer_size(&self) -> io::Result<usize> {
            Err(io::ErrorKind::Unsupported.into())
        }

        fn set_buffer_size(&self, _: usize) -> io::Result<()> {
            Err(io::ErrorKind::Unsupported.into())
        }
    }

    impl DatagramSocket for FullSocket {
        fn receive(&self, _: &mut [u8]) -> io::Result<ReceivedRun> {
            Err(io::ErrorKind::WouldBlock.into())
        }
    }

    fn addr(port: u16) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], port))
    }

    /// A node with four neighbours, whose socket buffer takes `room` datagrams.
    fn node_io(room: usize) -> NodeIo<FullSocket> {
        let config = Config {
            rumor_mode: Mode::Matching,
            neighbors: (2..6).map(addr).collect(),
            probe_interval: None,
            ..Config::memberlist()
        };
        let identity = Identity {
            name: NodeName::new("me").unwrap(),
            addr: addr(1),
            incarnation: Incarnation(1),
            boot_epoch: BootEpoch(1),
        };
        let params = Params::try_from(config).unwrap();
        let mut node = Node::new(Instant::ZERO, identity, params, [1; 32]);
        for port in 2..6 {
            node.handle_packet(Instant::ZERO, addr(port), &alive(port)).unwrap();
        }
        let narrow = FullSocket { room: Cell::new(room), ..FullSocket::default() };
        let listener = TcpListener::bind(addr(0)).unwrap();
        NodeIo::new(NodeKey::first(), node, UdpPort::new(narrow, addr(1), true), listener)
    }

    fn alive(port: u16) -> Vec<u8> {
        use rumormill::wire::message::{Alive, Message, NodeAddr};
        use rumormill::wire::msgpack::Blob;
        let (name, addr) = (format!("node-{port}"), NodeAddr::from(addr(port)));
        let advert = rumormill::wire::tags::Advert {
            capabilities: rumormill::wire::tags::CAPABILITY_ENVELOPE,
            epoch: BootEpoch(port.into()),
            zone: 0,
        };
        let alive = Alive {
            incarnation: Incarnation(1),
            node: name.as_bytes().into(),
            addr: addr.ip_bytes().into(),
            port,
            meta: Blob::Collected(advert.add_to(b"").unwrap()),
            vsn: (&[1, 5, 2, 0, 0, 0][..]).into(),
        };
        let mut bytes = Vec::new();
        Message::Alive(alive).encode(&mut bytes).unwrap();
        bytes
    }

    /// Carries out output until the node sleeps or the buffer is full. Returns the number of events.
    fn drain(node_io: &mut NodeIo<FullSocket>, common: &mut Common) -> usize {
        let mut events = 0;
        while let Some(output) = node_io.next_output(common, |_, _, _| ()) {
            match output {
                Output::Event(_) => events += 1,
                Output::Timer(_) => break,
                _ => {}
            }
        }
        events
    }

    /// Runs the same scenario with socket buffers of different sizes: the same datagrams and events must result.
    #[test]
    fn a_full_socket_buffer_loses_no_state() {
        let run = |room: usize| {
            let (mut node_io, mut common) = (node_io(room), Common::new().unwrap());
            let mut events = drain(&mut node_io, &mut common);
            let mut now = Instant::ZERO;
            for round in 0..40 {
                now += Duration::from_millis(200);
                node_io.call(now, Node::handle_tick);
                if round == 3 {
                    node_io
                        .call(now, |node, now| node.broadcast(now, Channel(1), b"news"))
                        .unwrap();
                }
                events += drain(&mut node_io, &mut common);
                // The buffer regains space for `room` datagrams at a time.
                while node_io.is_dirty {
                    assert!(node_io.udp.is_blocked(), "only a full socket keeps a node waiting");
                    node_io.udp.socket_mut().room.set(room);
                    node_io.on_writable(&mut common);
                    events += drain(&mut node_io, &mut common);
                }
                node_io.udp.socket_mut().room.set(room);
            }
            let sent = node_io.udp.socket_mut().sent.take();
            assert_eq!(sent.len() as u64, node_io.node.stats().packets_sent, "none was lost");
            assert_eq!(node_io.node.stats().outbox_overflows, 0);
            (sent, events, node_io.node.stats().clone(), common.stats.datagrams_retained)
        };
        let (sent, events, counted, retained) = run(usize::MAX);
        assert_eq!(retained, 0);
        assert!(sent.len() >= 8 && events >= 5, "there was something to lose");
        for room in [1, 2, 3] {
            let (narrow_sent, narrow_events, narrow_counted, retained) = run(room);
            assert!(retained > 0, "the buffer was full at times");
            assert_eq!(narrow_sent, sent);
            assert_eq!(narrow_events, events);
            assert_eq!(narrow_counted, counted);
        }
    }

    #[test]
    fn streams_are_dialled_although_the_socket_buffer_stays_full() {
        let (mut node_io, mut common) = (node_io(0), Common::new().unwrap());
        node_io.call(Instant::ZERO, |node, now| node.broadcast(now, Channel(1), b"news")).unwrap();
        drain(&mut node_io, &mut common);
        assert!(node_io.udp.is_blocked());
        let seed = node_io.listener.local_addr().unwrap();
        node_io.call(Instant::ZERO, |node, now| node.join(now, &[seed]));
        let is_dialled = (0..1_000).any(|_| {
            std::thread::sleep(RETRY_AFTER);
            node_io.on_writable(&mut common);
            drain(&mut node_io, &mut common);
            node_io.listener.accept().is_ok()
        });
        assert!(is_dialled);
        assert_eq!(common.stats.datagrams_shed, node_io.node.stats().packets_sent);
    }

    #[test]
    fn delayed_datagrams_survive_a_full_socket_buffer() {
        let (mut node_io, mut common) = (node_io(1), Common::new().unwrap());
        (2..6).for_each(|port| node_io.set_delay(addr(port), Duration::ZERO));
        node_io.call(Instant::ZERO, |node, now| node.broadcast(now, Channel(1), b"news")).unwrap();
        drain(&mut node_io, &mut common);
        while node_io.udp.is_blocked() {
            node_io.udp.socket_mut().room.set(1);
            node_io.tick(&mut common);
            drain(&mut node_io, &mut common);
        }
        assert_eq!(node_io.delayed.next_send_at(), None);
        let sent = node_io.udp.socket_mut().sent.take();
        assert!(sent.len() >= 4, "each neighbour was sent a datagram");
        assert_eq!(sent.len() as u64, node_io.node.stats().packets_sent);
    }

    #[test]
    fn delayed_streams_are_dialled_two_round_trips_later_unless_closed() {
        const MS: Duration = Duration::from_millis(1);
        let (mut node_io, start) = (node_io(1), Instant::ZERO);
        let [kept, given_up] = [7, 8].map(|port| {
            node_io.call(start, |node, now| node.handle_accept(now, addr(port))).unwrap()
        });
        node_io.set_delay(addr(2), 10 * MS);
        node_io.delayed.delay_dial(start, kept, addr(2));
        node_io.delayed.delay_dial(start, given_up, addr(2));
        node_io.delayed.cancel_dial(given_up);
        assert_eq!(node_io.delayed.next_dial_at(), Some(start + 40 * MS));
        assert_eq!(node_io.delayed.pop_due_dial(start + 39 * MS), None);
        assert_eq!(node_io.delayed.pop_due_dial(start + 40 * MS), Some((kept, addr(2))));
        assert_eq!(node_io.delayed.next_dial_at(), None);
    }
}
