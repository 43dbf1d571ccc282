//! Outgoing datagrams on their way from a node to a socket.
//!
//! A runtime pushes datagrams until the node has no more or the queue is full, and then flushes the queue. The queue
//! gathers the datagrams for each destination into [runs](crate::offload). If a node sends equally long datagrams to A,
//! B, A and B, the flush thus takes two system calls. The datagrams for one destination always keep their order.
//!
//! If the socket buffer is full, the remaining datagrams are *retained*, and the queue is *blocked*. The runtime must
//! then flush again within [`RETRY_AFTER`](crate::RETRY_AFTER), and must not poll the node meanwhile.

use std::collections::VecDeque;
use std::net::SocketAddr;

use rumormill::Instant;

use crate::offload_monitor::OffloadMonitor;
use crate::send_guard::{SendGuard, SendOutcome, SendSocket};

/// Maximum number of datagrams in a run. Older versions of Linux accept no more.
const RUN_DATAGRAMS_MAX: usize = 64;
/// Maximum length of a run in bytes. Together with its headers, a run must fit into one IP packet.
const RUN_BYTES_MAX: usize = 65_000;
/// Number of runs at which the queue is full.
const RUNS_MAX: usize = 16;
/// Number of datagrams from which a run is sent as soon as it is complete.
const LONG_RUN_MIN: usize = 8;

/// Datagrams for one destination that can share a system call.
#[derive(Debug)]
struct Run {
    to: SocketAddr,
    bytes: Vec<u8>,
    /// Length of each datagram but the last, which may be shorter.
    segment_len: usize,
    /// Whether further datagrams may join.
    is_open: bool,
}

impl Run {
    fn new(to: SocketAddr, datagram: &[u8]) -> Self {
        Self { to, bytes: datagram.to_vec(), segment_len: datagram.len().max(1), is_open: true }
    }

    fn datagrams(&self) -> usize {
        self.bytes.len().div_ceil(self.segment_len).max(1)
    }

    fn can_append(&self, len: usize) -> bool {
        self.is_open
            && (1..=self.segment_len).contains(&len)
            && self.bytes.len() == self.datagrams() * self.segment_len
            && self.datagrams() < RUN_DATAGRAMS_MAX
            && self.bytes.len() + len <= RUN_BYTES_MAX
    }
}

/// The unsent datagrams of one socket.
#[derive(Debug, Default)]
pub struct SendQueue {
    runs: VecDeque<Run>,
    guard: SendGuard,
    is_blocked: bool,
    /// Whether the system can send runs. We ask when the first run is due.
    has_offload: Option<bool>,
    monitor: OffloadMonitor,
}

impl SendQueue {
    /// Creates a queue. Unless `may_offload` is true, each datagram gets a system call of its own.
    #[must_use]
    pub fn new(may_offload: bool) -> Self {
        Self { has_offload: (!may_offload).then_some(false), ..Self::default() }
    }

    /// Adds a datagram. `to` must have the address family of the socket.
    ///
    /// A [retransmission](rumormill::Datagram::is_retransmission) is sent singly, because runs may be what gets lost.
    pub fn push(&mut self, to: SocketAddr, datagram: &[u8], is_retransmission: bool) {
        if is_retransmission {
            self.monitor.on_retransmission(to);
            return self.runs.push_back(Run { is_open: false, ..Run::new(to, datagram) });
        }
        match self.runs.iter_mut().rfind(|run| run.to == to) {
            Some(run) if run.can_append(datagram.len()) => {
                // Growing step by step would copy a long run several times.
                run.bytes.reserve_exact(RUN_BYTES_MAX - run.bytes.len());
                run.bytes.extend_from_slice(datagram);
            }
            _ => self.runs.push_back(Run::new(to, datagram)),
        }
    }

    /// Returns whether no datagram waits.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }

    /// Returns whether the caller should flush before it pushes another datagram.
    #[must_use]
    pub fn is_full(&self) -> bool {
        // A long run that is complete gains nothing by waiting, and the next run can then reuse its memory. If many such buffers
        // were freed at once, the allocator would return them to the system, and each new run would cost page faults.
        let is_complete = |run: &Run| run.datagrams() >= LONG_RUN_MIN && !run.can_append(1);
        self.runs.len() >= RUNS_MAX || self.runs.back().is_some_and(is_complete)
    }

    /// Returns whether the last flush has found the socket buffer full.
    #[must_use]
    pub const fn is_blocked(&self) -> bool {
        self.is_blocked
    }

    /// Sends datagrams until the queue is empty or the socket buffer is full. Calls `count` for each datagram tried.
    pub fn flush(
        &mut self,
        socket: &impl SendSocket,
        now: Instant,
        mut count: impl FnMut(SendOutcome),
    ) {
        self.is_blocked = false;
        while !self.is_blocked
            && let Some(run) = self.runs.pop_front()
        {
            if run.datagrams() == 1 {
                let outcome = self.guard.send_through(socket, now, run.to, &run.bytes);
                count(outcome);
                if outcome == SendOutcome::Retained {
                    self.runs.push_front(run);
                    self.is_blocked = true;
                }
            } else if *self.has_offload.get_or_insert_with(|| socket.can_send_runs())
                && self.monitor.admit_run(now, run.to, run.datagrams())
                && self.guard.try_send_run(socket, run.to, &run.bytes, run.segment_len)
            {
                (0..run.datagrams()).for_each(|_| count(SendOutcome::Sent));
            } else {
                // Linux refuses a run whose datagrams exceed the path's MTU, although it fragments single datagrams.
                // Some interfaces refuse all runs. Both depend on the route, so we remember nothing of the failure.
                for datagram in run.bytes.chunks(run.segment_len).rev() {
                    self.runs.push_front(Run::new(run.to, datagram));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::{Cell, RefCell};
    use std::io;
    use std::net::UdpSocket;
    use std::time::Duration;

    use socket2::SockRef;

    use super::*;
    use crate::offload::{enable_receive_offload, receive_run};
    use crate::receive_queue::ReceiveQueue;

    /// A socket that records the port and the length of each system call that it accepts.
    #[derive(Default)]
    struct RecordingSocket {
        lacks_offload: bool,
        refuses_runs: Cell<bool>,
        is_full: Cell<bool>,
        calls: RefCell<Vec<(u16, usize)>>,
    }

    impl SendSocket for RecordingSocket {
        fn send(&self, bytes: &[u8], to: SocketAddr) -> io::Result<usize> {
            if self.is_full.get() {
                return Err(io::ErrorKind::WouldBlock.into());
            }
            self.calls.borrow_mut().push((to.port(), bytes.len()));
            Ok(bytes.len())
        }

        fn can_send_runs(&self) -> bool {
            !self.lacks_offload
        }

        fn send_run(&self, bytes: &[u8], _: usize, to: SocketAddr) -> io::Result<usize> {
            if self.refuses_runs.get() {
                return Err(io::ErrorKind::InvalidInput.into());
            }
            self.send(bytes, to)
        }

        fn buffer_size(&self) -> io::Result<usize> {
            Err(io::ErrorKind::Unsupported.into())
        }

        fn set_buffer_size(&self, _: usize) -> io::Result<()> {
            Err(io::ErrorKind::Unsupported.into())
        }
    }

    /// Sends datagrams with these ports and lengths, and returns the system calls.
    fn send(
        queue: &mut SendQueue,
        socket: &RecordingSocket,
        datagrams: &[(u16, usize)],
    ) -> Vec<(u16, usize)> {
        for &(port, len) in datagrams {
            queue.push(([127, 0, 0, 1], port).into(), &vec![0; len], false);
        }
        queue.flush(socket, Instant::ZERO, |_| ());
        socket.calls.take()
    }

    #[test]
    fn a_long_run_asks_for_a_flush_once_no_datagram_can_join_it() {
        for (equal, last_len, is_full) in
            [(7, 9, true), (7, 10, false), (6, 9, false), (63, 10, true)]
        {
            let mut queue = SendQueue::default();
            for len in std::iter::repeat_n(10, equal).chain([last_len]) {
                assert!(!queue.is_full());
                queue.push(([127, 0, 0, 1], 1).into(), &vec![0; len], false);
            }
            assert_eq!(queue.is_full(), is_full, "{equal} datagrams, and one of {last_len} bytes");
        }
    }

    #[test]
    fn datagrams_share_a_system_call_as_far_as_the_kernel_can_split_them() {
        let (queue, socket) = (&mut SendQueue::default(), &RecordingSocket::default());
        assert_eq!(send(queue, socket, &[(1, 9), (2, 8), (1, 9), (2, 8)]), [(1, 18), (2, 16)]);
        assert_eq!(send(queue, socket, &[(1, 9), (1, 5), (1, 5)]), [(1, 14), (1, 5)]);
        assert_eq!(send(queue, socket, &[(1, 5), (1, 9), (1, 5)]), [(1, 5), (1, 14)]);
        assert_eq!(send(queue, socket, &[(1, 10); 65]), [(1, 640), (1, 10)]);
        assert_eq!(send(queue, socket, &[(1, 30_000); 3]), [(1, 60_000), (1, 30_000)]);
    }

    #[test]
    fn a_refused_run_is_sent_singly_and_does_not_affect_the_next() {
        let (queue, socket) = (&mut SendQueue::default(), &RecordingSocket::default());
        let datagrams = [(1, 9), (1, 9), (1, 4)];
        socket.refuses_runs.set(true);
        assert_eq!(send(queue, socket, &datagrams), datagrams);
        socket.refuses_runs.set(false);
        assert_eq!(send(queue, socket, &datagrams), [(1, 22)]);

        let old_kernel = RecordingSocket { lacks_offload: true, ..RecordingSocket::default() };
        assert_eq!(send(&mut SendQueue::default(), &old_kernel, &datagrams), datagrams);
    }

    #[test]
    fn lost_runs_end_the_offload_for_their_destination_and_so_does_the_switch() {
        let (queue, socket) = (&mut SendQueue::default(), &RecordingSocket::default());
        for _ in 0..3 {
            assert_eq!(send(queue, socket, &[(1, 9); 2]), [(1, 18)]);
            (0..2).for_each(|_| queue.push(([127, 0, 0, 1], 1).into(), &[0; 9], true));
            assert_eq!(send(queue, socket, &[(1, 9)]), [(1, 9); 3]);
        }
        let datagrams = [(1, 9), (1, 9), (2, 9), (2, 9)];
        assert_eq!(send(queue, socket, &datagrams), [(1, 9), (1, 9), (2, 18)]);
        assert_eq!(send(&mut SendQueue::new(false), socket, &datagrams), datagrams);
    }

    #[test]
    fn datagrams_wait_while_a_slow_link_carries_an_earlier_run() {
        let (queue, socket) = (&mut SendQueue::default(), &RecordingSocket::default());
        send(queue, socket, &[(1, 1_400); 40]);
        socket.is_full.set(true);
        let datagrams = [(1, 9), (1, 4), (2, 7)];
        assert_eq!(send(queue, socket, &datagrams), []);
        queue.flush(socket, Instant::ZERO + Duration::from_millis(500), |_| ());
        assert!(queue.is_blocked());
        socket.is_full.set(false);
        assert_eq!(send(queue, socket, &[]), datagrams);
        assert!(queue.is_empty() && !queue.is_blocked());
    }

    #[test]
    fn real_sockets_keep_the_boundaries_of_datagrams_with_and_without_receive_offload() {
        for has_offload in [false, true] {
            let [sender, receiver] = [(); 2].map(|()| UdpSocket::bind("127.0.0.1:0").unwrap());
            receiver.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
            if has_offload {
                enable_receive_offload(&receiver);
            }
            let lengths = [1_200, 1_200, 1_200, 70, 70, 1_400, 0, 1, 1];
            let datagrams: Vec<_> = (0..).zip(lengths).map(|(byte, len)| vec![byte; len]).collect();
            let (mut outgoing, mut incoming) = (SendQueue::default(), ReceiveQueue::default());
            for datagram in &datagrams {
                outgoing.push(receiver.local_addr().unwrap(), datagram, false);
            }
            outgoing.flush(&SockRef::from(&sender), Instant::ZERO, |outcome| {
                assert_eq!(outcome, SendOutcome::Sent);
            });
            for datagram in &datagrams {
                let received = incoming.pop(|buffer| {
                    receive_run(&receiver, buffer, |buffer| receiver.recv_from(buffer))
                });
                assert_eq!(received.unwrap(), (sender.local_addr().unwrap(), &datagram[..]));
            }
        }
    }
}
