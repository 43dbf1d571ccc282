//! Contract between a state machine and its runtime: inputs and outputs.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;
use rumormill::{BootEpoch, Instant, NAME_LEN_MAX, NodeName};

use crate::codec::{Malformed, Reader, Write as _};

/// A member in a single boot. After a restart, the memory of earlier messages is gone, and the member counts as another
/// peer.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Peer {
    /// The member's name in the cluster.
    pub name: NodeName,
    /// Different at every start.
    pub epoch: BootEpoch,
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.name.fmt(f)
    }
}

impl Peer {
    /// Appends the peer to other values.
    pub fn put(&self, out: &mut Vec<u8>) {
        out.put_bytes(self.name.as_bytes());
        out.put_u64(self.epoch.0.into());
    }

    /// Reads a peer written by [`put`](Self::put).
    ///
    /// # Errors
    ///
    /// [`Malformed`]
    pub fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let name = NodeName::new(reader.bytes(NAME_LEN_MAX, "name")?);
        let epoch = u32::try_from(reader.u64("boot epoch")?);
        Ok(Self {
            name: name.map_err(|_| Malformed("name"))?,
            epoch: BootEpoch(epoch.map_err(|_| Malformed("boot epoch"))?),
        })
    }
}

/// An output of a machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output<E> {
    /// A message to a single member. It may be lost, duplicated or delayed.
    Send(Peer, Bytes),
    /// A message to all members, which reaches each with high probability.
    Broadcast(Bytes),
    /// An event for the application.
    Event(E),
    /// Nothing is left to do before the next call. [`Machine::handle_tick`] must come no later than this.
    Timer(Option<Instant>),
}

/// A protocol among the members of a group, without sockets and clocks.
///
/// After any call, poll until [`Output::Timer`] comes. Time never goes back.
pub trait Machine {
    /// Event of the machine for its application.
    type Event;

    /// Sets the dead members of the group, as far as gossip remembers: each may come back. A member is added
    /// before [`handle_members`](Self::handle_members) drops it, and removed after that has listed it again.
    fn handle_dead(&mut self, now: Instant, dead: &BTreeSet<NodeName>) {
        let _ = (now, dead);
    }

    /// Sets the live members of the group by gossip, including this member. Called after a change.
    fn handle_members(&mut self, now: Instant, live: &BTreeSet<Peer>);

    /// Handles a message of another member, perhaps unknown to gossip.
    ///
    /// # Errors
    ///
    /// [`Malformed`]: the sender's fault, and nothing has changed.
    fn handle_message(&mut self, now: Instant, from: &Peer, bytes: &Bytes)
    -> Result<(), Malformed>;

    /// Runs the due timers.
    fn handle_tick(&mut self, now: Instant);

    /// The next output.
    fn poll_output(&mut self) -> Output<Self::Event>;
}
