//! Wrapper of `mio::Poll` that remembers which socket each token belongs to.

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use mio::event::Source;
use mio::{Events, Interest, Poll, Token, Waker};
use rumormill::StreamId;

const WAKER: Token = Token(0);

/// Identifies a node within its [`Runtime`](crate::Runtime).
///
/// No two nodes of a process ever have the same key. So the key of a removed node, or a key of another runtime, never
/// refers to the wrong node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeKey {
    runtime: usize,
    /// Number of nodes that were added to the runtime before this node.
    serial: u64,
}

impl NodeKey {
    /// Returns the key for the first node of a new runtime.
    pub(crate) fn first() -> Self {
        static RUNTIMES: AtomicUsize = AtomicUsize::new(0);
        Self { runtime: RUNTIMES.fetch_add(1, Ordering::Relaxed), serial: 0 }
    }

    /// Returns the key for the next node of the same runtime.
    pub(crate) const fn next(self) -> Self {
        Self { serial: self.serial + 1, ..self }
    }

    /// Panics unless both keys come from the same runtime.
    pub(crate) fn assert_same_runtime(self, other: Self) {
        assert!(self.runtime == other.runtime, "the node's key belongs to another runtime");
    }
}

/// Source of events that a token identifies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    Free,
    Waker,
    Udp(NodeKey),
    Listener(NodeKey),
    Stream(NodeKey, StreamId),
    App,
}

/// The poll with all registered sources.
#[derive(Debug)]
pub(crate) struct Poller {
    pub(crate) poll: Poll,
    targets: Vec<Target>,
    /// Tokens of removed sources. They are reused only in the next iteration of the loop, because events that were
    /// already polled may still refer to them.
    freed: Vec<Token>,
}

impl Poller {
    pub(crate) fn new() -> io::Result<Self> {
        Ok(Self { poll: Poll::new()?, targets: vec![Target::Waker], freed: Vec::new() })
    }

    /// Creates the waker for other threads. A poll can have only one.
    pub(crate) fn waker(&self) -> io::Result<Waker> {
        Waker::new(self.poll.registry(), WAKER)
    }

    /// Waits until a source is ready, the timeout expires or a signal arrives.
    pub(crate) fn wait(
        &mut self,
        events: &mut Events,
        timeout: Option<Duration>,
    ) -> io::Result<()> {
        match self.poll.poll(events, timeout) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => Ok(()),
            result => result,
        }
    }

    pub(crate) fn add(
        &mut self,
        source: &mut impl Source,
        target: Target,
        interest: Interest,
    ) -> io::Result<Token> {
        let token = self.take_token(target);
        let added = self.poll.registry().register(source, token, interest);
        if added.is_err() {
            self.freed.push(token);
        }
        added.map(|()| token)
    }

    pub(crate) fn remove(&mut self, source: &mut impl Source, token: Token) -> io::Result<()> {
        self.freed.push(token);
        self.poll.registry().deregister(source)
    }

    /// Changes the interest in a source. Readiness that was reported before is reported again.
    pub(crate) fn change(
        &self,
        source: &mut impl Source,
        target: Target,
        interest: Interest,
    ) -> io::Result<()> {
        self.poll.registry().reregister(source, self.token_of(target)?, interest)
    }

    pub(crate) fn token_of(&self, target: Target) -> io::Result<Token> {
        let index = self.targets.iter().position(|&slot| slot == target);
        Ok(Token(index.ok_or(io::ErrorKind::NotFound)?))
    }

    pub(crate) fn target(&self, token: Token) -> Target {
        self.targets.get(token.0).copied().unwrap_or(Target::Free)
    }

    /// Releases the tokens of removed sources at the end of a turn, when no event can carry them any more.
    pub(crate) fn reuse_tokens(&mut self) {
        for token in self.freed.drain(..) {
            self.targets[token.0] = Target::Free;
        }
    }

    fn take_token(&mut self, target: Target) -> Token {
        match self.targets.iter().position(|&slot| slot == Target::Free) {
            Some(index) => {
                self.targets[index] = target;
                Token(index)
            }
            None => {
                self.targets.push(target);
                Token(self.targets.len() - 1)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use mio::net::UdpSocket;

    use super::*;

    #[test]
    fn writability_is_reported_only_while_it_is_requested() {
        let mut poller = Poller::new().unwrap();
        let mut socket = UdpSocket::bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let target = Target::Udp(NodeKey::first());
        poller.add(&mut socket, target, Interest::READABLE).unwrap();
        let mut events = Events::with_capacity(8);
        let mut reported = |poller: &mut Poller| {
            // On Windows, the first poll after a change only cancels the pending request, and the second poll reports.
            (0..2).any(|_| {
                poller.wait(&mut events, Some(Duration::from_millis(50))).unwrap();
                events
                    .iter()
                    .any(|event| event.is_writable() && poller.target(event.token()) == target)
            })
        };
        assert!(!reported(&mut poller));
        poller.change(&mut socket, target, Interest::READABLE | Interest::WRITABLE).unwrap();
        assert!(reported(&mut poller));
        poller.change(&mut socket, target, Interest::READABLE).unwrap();
        assert!(!reported(&mut poller));
    }
}
