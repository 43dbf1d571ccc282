//! Keeps datagrams for vanished hosts from blocking a UDP socket.
//!
//! Suppose that member A sends to B, C and D on its own subnet, and that C and D lose power. Linux queues A's datagrams
//! for them while ARP fails, three seconds at a time, and charges these datagrams to A's send buffer. One such queue
//! may be as large as the whole buffer. Soon A cannot send to B either, so B suspects A although A is healthy.
//!
//! When the buffer is full, the guard therefore asks the kernel which hosts are unresolved. If there are any, the guard
//! *sheds* (drops) further datagrams for those hosts. It also doubles the buffer, because datagrams that are already
//! queued cannot be removed. When the kernel gives up on a host, the guard lets datagrams through again. They trigger
//! another round of ARP, so a host that comes back is found.
//!
//! If the buffer is full only because the link is slow, the caller *retains* the datagram and retries, so nothing is
//! lost. But streams and events wait behind a retained datagram. So if the socket accepts nothing for [`WAIT_MAX`], the
//! guard drops datagrams after all.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use rumormill::Instant;
use socket2::SockRef;

use crate::offload;

/// Interval at which a retained datagram is retried, unless the socket becomes writable earlier.
pub const RETRY_AFTER: Duration = Duration::from_millis(5);
/// Maximum time to wait for a full socket before dropping datagrams. Even a link of 128 kbit/s sends a full-sized
/// datagram within this time.
const WAIT_MAX: Duration = Duration::from_millis(100);
/// Replaces [`WAIT_MAX`] once the socket has sent a [run](offload). A run may overfill the buffer by 64 kB, and a slow
/// link must carry all of that before the socket accepts another datagram.
const WAIT_MAX_WITH_RUNS: Duration = Duration::from_secs(1);
/// Age at which the list of unresolved hosts is read again.
const LOOKUP_INTERVAL: Duration = Duration::from_millis(50);
/// Maximum number of datagrams sent between two reads of the neighbour table while shedding. This many fit into the
/// added half of the buffer, even if all of them go to hosts that have vanished since the last read, and a run
/// has overfilled the other half.
const SENDS_PER_LOOKUP: u32 = 48;
/// Time after the last shed datagram at which shedding ends. It exceeds the three seconds for which Linux queues
/// datagrams, so the buffer is empty when it shrinks.
const SHEDDING_TIMEOUT: Duration = Duration::from_secs(10);
/// Minimum time between two warnings about refused datagrams. A host without a route refuses every datagram.
const REFUSAL_LOG_INTERVAL: Duration = Duration::from_secs(60);

/// Result of sending a datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SendOutcome {
    /// The system has accepted the datagram.
    Sent,
    /// The socket buffer is full. The caller should keep the datagram, and send it again within [`RETRY_AFTER`].
    Retained,
    /// The system refused the datagram, as for an unreachable network.
    Refused,
    /// The datagram was dropped, because its host is unresolved or the socket has been full for too long.
    Shed,
}

/// The sending side of a UDP socket, as a trait so that tests can provide a full socket buffer.
pub trait SendSocket {
    /// Sends one datagram without blocking.
    fn send(&self, bytes: &[u8], to: SocketAddr) -> io::Result<usize>;

    /// Returns whether [`send_run`](Self::send_run) may be called.
    fn can_send_runs(&self) -> bool {
        false
    }

    /// Sends a run of equally long datagrams with one system call.
    fn send_run(&self, _bytes: &[u8], _segment_len: usize, _to: SocketAddr) -> io::Result<usize> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Returns the size of the send buffer in bytes.
    fn buffer_size(&self) -> io::Result<usize>;

    /// Sets the size that [`buffer_size`](Self::buffer_size) returns, as far as the system allows.
    fn set_buffer_size(&self, size: usize) -> io::Result<()>;

    /// Returns the hosts that are waiting for ARP. Datagrams for these hosts occupy the send buffer.
    fn unresolved_hosts(&self) -> io::Result<BTreeSet<IpAddr>> {
        #[cfg(target_os = "linux")]
        return crate::neighbors::unresolved_hosts();
        #[cfg(not(target_os = "linux"))]
        Ok(BTreeSet::new())
    }
}

impl SendSocket for SockRef<'_> {
    fn send(&self, bytes: &[u8], to: SocketAddr) -> io::Result<usize> {
        self.send_to(bytes, &to.into())
    }

    fn can_send_runs(&self) -> bool {
        offload::can_send_runs(self)
    }

    fn send_run(&self, bytes: &[u8], segment_len: usize, to: SocketAddr) -> io::Result<usize> {
        offload::send_run(self, bytes, segment_len, to)
    }

    fn buffer_size(&self) -> io::Result<usize> {
        self.send_buffer_size()
    }

    fn set_buffer_size(&self, size: usize) -> io::Result<()> {
        // Linux doubles the requested size, to allow for its own bookkeeping.
        self.set_send_buffer_size(if cfg!(target_os = "linux") { size / 2 } else { size })
    }
}

/// A socket whose owner makes the system call that sends a datagram.
struct CustomSocket<'a> {
    socket: SockRef<'a>,
    send: &'a dyn Fn(&[u8]) -> io::Result<usize>,
}

impl SendSocket for CustomSocket<'_> {
    fn send(&self, bytes: &[u8], _: SocketAddr) -> io::Result<usize> {
        (self.send)(bytes)
    }

    fn buffer_size(&self) -> io::Result<usize> {
        self.socket.buffer_size()
    }

    fn set_buffer_size(&self, size: usize) -> io::Result<()> {
        self.socket.set_buffer_size(size)
    }
}

/// Decides for each datagram of one socket whether it is sent, retained or shed.
#[derive(Debug, Default)]
pub struct SendGuard {
    /// Time since which the socket has taken no datagram.
    full_since: Option<Instant>,
    looked_up_at: Option<Instant>,
    shedding: Option<Shedding>,
    has_sent_run: bool,
    refusals: Refusals,
}

/// The datagrams that the system has refused since the last warning.
#[derive(Debug, Default)]
struct Refusals {
    unreported: u64,
    next_warning_at: Instant,
}

impl Refusals {
    /// Counts a refusal. If a warning is due, returns the number of refusals that the warning covers.
    fn record(&mut self, now: Instant) -> Option<u64> {
        self.unreported += 1;
        (now >= self.next_warning_at).then(|| {
            self.next_warning_at = now + REFUSAL_LOG_INTERVAL;
            std::mem::take(&mut self.unreported)
        })
    }
}

/// State of the guard while hosts are unresolved.
#[derive(Debug)]
struct Shedding {
    unresolved: BTreeSet<IpAddr>,
    sends_since_lookup: u32,
    ends_at: Instant,
    /// Size of the send buffer before it was doubled, in bytes.
    usual_buffer_size: usize,
}

impl SendGuard {
    /// Sends a datagram through a non-blocking socket.
    ///
    /// The guard makes the system call directly instead of going through tokio. After a full buffer, tokio would wait
    /// until half of the buffer is free, which takes seconds while ARP fails.
    pub fn send<'a>(
        &mut self,
        socket: impl Into<SockRef<'a>>,
        now: Instant,
        to: SocketAddr,
        bytes: &[u8],
    ) -> SendOutcome {
        self.send_through(&socket.into(), now, to, bytes)
    }

    /// Like [`send`](Self::send), but `send` makes the system call, for example to choose the source address.
    pub fn send_with<'a>(
        &mut self,
        socket: impl Into<SockRef<'a>>,
        now: Instant,
        to: SocketAddr,
        bytes: &[u8],
        send: &'a dyn Fn(&[u8]) -> io::Result<usize>,
    ) -> SendOutcome {
        self.send_through(&CustomSocket { socket: socket.into(), send }, now, to, bytes)
    }

    /// Tries to send a [run](offload). If the result is `false`, nothing was sent, and the caller must send the
    /// datagrams singly. That is always so while the guard is shedding, because it must then count each datagram.
    pub(crate) fn try_send_run(
        &mut self,
        socket: &impl SendSocket,
        to: SocketAddr,
        bytes: &[u8],
        segment_len: usize,
    ) -> bool {
        let is_sent = self.shedding.is_none() && socket.send_run(bytes, segment_len, to).is_ok();
        if is_sent {
            (self.full_since, self.has_sent_run) = (None, true);
        }
        is_sent
    }

    pub(crate) fn send_through(
        &mut self,
        socket: &impl SendSocket,
        now: Instant,
        to: SocketAddr,
        bytes: &[u8],
    ) -> SendOutcome {
        self.update_shedding(socket, now);
        loop {
            if let Some(shedding) = &mut self.shedding {
                if shedding.unresolved.contains(&to.ip().to_canonical()) {
                    shedding.ends_at = now + SHEDDING_TIMEOUT;
                    return SendOutcome::Shed;
                }
                shedding.sends_since_lookup += 1;
            }
            match socket.send(bytes, to) {
                Ok(_) => {
                    self.full_since = None;
                    return SendOutcome::Sent;
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    if !self.start_shedding(socket, now) {
                        let waited = now.saturating_since(*self.full_since.get_or_insert(now));
                        let limit = if self.has_sent_run { WAIT_MAX_WITH_RUNS } else { WAIT_MAX };
                        let may_wait = waited < limit;
                        return if may_wait { SendOutcome::Retained } else { SendOutcome::Shed };
                    }
                }
                Err(error) => {
                    if let Some(count) = self.refusals.record(now) {
                        tracing::warn!(%to, %error, count, "the system refuses to send datagrams");
                    } else {
                        tracing::trace!(%to, %error, "failed to send a datagram");
                    }
                    return SendOutcome::Refused;
                }
            }
        }
    }

    /// Starts shedding if the buffer is full because of unresolved hosts. Returns `true` if shedding has just started,
    /// in which case the buffer was enlarged and the caller should retry.
    fn start_shedding(&mut self, socket: &impl SendSocket, now: Instant) -> bool {
        if self.shedding.is_some() || !self.is_lookup_due(now) {
            return false;
        }
        let unresolved = self.look_up(socket, now);
        let Some(example) = unresolved.first() else { return false };
        let Ok(usual_buffer_size) = socket.buffer_size() else { return false };
        tracing::warn!(
            hosts = unresolved.len(),
            %example,
            "the UDP send buffer is full, and hosts on this subnet do not answer ARP or neighbour discovery: datagrams \
             for them are dropped until they do"
        );
        resize_buffer(socket, usual_buffer_size.saturating_mul(2));
        let ends_at = now + SHEDDING_TIMEOUT;
        self.shedding =
            Some(Shedding { unresolved, sends_since_lookup: 0, ends_at, usual_buffer_size });
        true
    }

    /// Ends shedding if it is no longer needed, or else keeps the list of unresolved hosts fresh.
    fn update_shedding(&mut self, socket: &impl SendSocket, now: Instant) {
        let Some(mut shedding) = self.shedding.take() else { return };
        if now >= shedding.ends_at {
            // Shrink the buffer, so that doubling it makes room again when the next hosts vanish.
            return resize_buffer(socket, shedding.usual_buffer_size);
        }
        if self.is_lookup_due(now) || shedding.sends_since_lookup >= SENDS_PER_LOOKUP {
            shedding.unresolved = self.look_up(socket, now);
            shedding.sends_since_lookup = 0;
        }
        self.shedding = Some(shedding);
    }

    fn is_lookup_due(&self, now: Instant) -> bool {
        self.looked_up_at.is_none_or(|at| now.saturating_since(at) >= LOOKUP_INTERVAL)
    }

    fn look_up(&mut self, socket: &impl SendSocket, now: Instant) -> BTreeSet<IpAddr> {
        self.looked_up_at = Some(now);
        socket.unresolved_hosts().unwrap_or_else(|error| {
            tracing::debug!(%error, "failed to read the neighbour table");
            BTreeSet::new()
        })
    }
}

fn resize_buffer(socket: &impl SendSocket, size: usize) {
    if let Err(error) = socket.set_buffer_size(size) {
        tracing::debug!(%error, size, "failed to resize the UDP send buffer");
    }
}

#[cfg(test)]
mod tests {
    use std::cell::{Cell, RefCell};
    use std::collections::BTreeMap;

    use super::*;

    const MS: Duration = Duration::from_millis(1);
    /// Number of full datagrams in Linux' default send buffer.
    const BUFFER: usize = 92;

    /// A model of Linux' socket, whose buffer is measured in datagrams.
    #[derive(Default)]
    struct LanSocket {
        now: Cell<u32>,
        size: Cell<usize>,
        vanished: RefCell<BTreeSet<IpAddr>>,
        /// For each unresolved host, the millisecond at which ARP began, and the number of queued datagrams.
        queues: RefCell<BTreeMap<IpAddr, (u32, usize)>>,
    }

    impl LanSocket {
        fn advance_to(&self, ms: u32) -> Instant {
            self.now.set(ms);
            let vanished = self.vanished.borrow();
            let mut queues = self.queues.borrow_mut();
            queues.retain(|host, (since, _)| vanished.contains(host) && ms < *since + 3_000);
            Instant::ZERO + ms * MS
        }
    }

    impl SendSocket for LanSocket {
        fn send(&self, bytes: &[u8], to: SocketAddr) -> io::Result<usize> {
            let mut queues = self.queues.borrow_mut();
            if queues.values().map(|(_, len)| len).sum::<usize>() >= self.size.get() {
                return Err(io::ErrorKind::WouldBlock.into());
            }
            if self.vanished.borrow().contains(&to.ip()) {
                let (_, len) = queues.entry(to.ip()).or_insert((self.now.get(), 0));
                *len = BUFFER.min(*len + 1);
            }
            Ok(bytes.len())
        }

        fn buffer_size(&self) -> io::Result<usize> {
            Ok(self.size.get())
        }

        fn set_buffer_size(&self, size: usize) -> io::Result<()> {
            self.size.set(size);
            Ok(())
        }

        fn unresolved_hosts(&self) -> io::Result<BTreeSet<IpAddr>> {
            Ok(self.queues.borrow().keys().copied().collect())
        }
    }

    fn host(number: u8) -> SocketAddr {
        SocketAddr::from(([192, 0, 2, number], 7_946))
    }

    #[test]
    fn vanished_hosts_cost_a_healthy_host_no_datagram() {
        for count in [1, 2, 10, 50] {
            let socket = LanSocket { size: BUFFER.into(), ..LanSocket::default() };
            let (mut guard, mut shed) = (SendGuard::default(), 0);
            // The hosts vanish twice, each time for 20 s.
            for ms in 0..80_000 {
                let is_outage = ms % 40_000 < 20_000;
                if ms % 20_000 == 0 {
                    let vanished = (1..=count).filter(|_| is_outage);
                    socket.vanished.replace(vanished.map(|number| host(number).ip()).collect());
                }
                let now = socket.advance_to(ms);
                let mut send = |number| guard.send_through(&socket, now, host(number), b"news");
                assert_eq!(send(0), SendOutcome::Sent, "{count} hosts, {ms} ms");
                match send(u8::try_from(ms % u32::from(count)).unwrap() + 1) {
                    SendOutcome::Sent => {}
                    SendOutcome::Shed if ms % 40_000 <= 20_050 => shed += 1,
                    other => panic!("{other:?} with {count} hosts at {ms} ms"),
                }
            }
            assert!(shed > 30_000, "{count} hosts: {shed}");
            assert_eq!(socket.size.get(), BUFFER, "the buffer has its usual size again");
        }
    }

    #[test]
    fn refusals_are_reported_at_once_and_then_once_a_minute() {
        let mut refusals = Refusals::default();
        let counts = [0, 1, 59_999, 60_000].map(|ms| refusals.record(Instant::ZERO + ms * MS));
        assert_eq!(counts, [Some(1), None, None, Some(3)]);
    }

    #[test]
    fn output_waits_for_a_full_socket_only_briefly() {
        let (socket, mut guard) = (LanSocket::default(), SendGuard::default());
        let mut send_at = |ms| guard.send_through(&socket, socket.advance_to(ms), host(0), b"news");
        assert_eq!([0, 99].map(&mut send_at), [SendOutcome::Retained; 2]);
        assert_eq!([100, 101].map(&mut send_at), [SendOutcome::Shed; 2]);
        socket.size.set(1);
        assert_eq!(send_at(102), SendOutcome::Sent);
        socket.size.set(0);
        assert_eq!(send_at(103), SendOutcome::Retained, "a slow link loses nothing");
    }
}
