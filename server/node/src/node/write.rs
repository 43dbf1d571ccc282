//! Replies to HTTP writes. A write is answered after it has been broadcast and, if required, synced to disk.

use std::collections::VecDeque;

use kv_config::answers::HostFault;
use kv_store::plain::Version;
use thiserror::Error;
use tokio::sync::oneshot;

use crate::thesis::ThesisError;

/// Receives the version of the write.
pub(crate) type Reply = oneshot::Sender<Result<Version, WriteRejection>>;

/// Reason for rejecting a write.
#[derive(Debug, Error)]
pub(crate) enum WriteRejection {
    /// The store rejected the write.
    #[error(transparent)]
    Store(#[from] kv_store::WriteError),
    /// The thesis' modes carry only text.
    #[error(transparent)]
    Thesis(#[from] ThesisError),
    /// In the thesis' modes a write must fit one datagram.
    #[error("key and value make {len} bytes, at most {max} fit a datagram: shorten the value")]
    TooLarge {
        /// Size of the message in bytes.
        len: usize,
        /// Maximum size in bytes.
        max: usize,
    },
    /// The disk is failing.
    #[error("{0}")]
    Disk(HostFault),
    /// The node is leaving.
    #[error("the node is leaving the cluster and takes no more writes")]
    Leaving,
}

impl From<HostFault> for WriteRejection {
    fn from(fault: HostFault) -> Self {
        Self::Disk(fault)
    }
}

/// Writes that have not been answered yet.
#[derive(Debug, Default)]
pub(crate) struct PendingWrites {
    /// Writes of this turn.
    new: Vec<(Version, Reply)>,
    /// Earlier writes, each with the number of the change that must be durable first.
    held: VecDeque<(u64, Version, Reply)>,
}

impl PendingWrites {
    pub(super) fn add(&mut self, version: Version, reply: Reply) {
        self.new.push((version, reply));
    }

    /// Answers the writes of this turn, or holds them back until the change `awaited_change` is durable.
    pub(super) fn answer(&mut self, awaited_change: Option<u64>) {
        let change = awaited_change.unwrap_or_default();
        self.held.extend(self.new.drain(..).map(|(version, reply)| (change, version, reply)));
        if awaited_change.is_none() {
            self.release(u64::MAX);
        }
    }

    /// Fails all pending writes because of a disk fault. They may or may not persist.
    pub(super) fn fail_all(&mut self, fault: HostFault) {
        let held = self.held.drain(..).map(|(_, _, reply)| reply);
        for reply in held.chain(self.new.drain(..).map(|(_, reply)| reply)) {
            let _ = reply.send(Err(fault.into()));
        }
    }

    /// Answers the writes whose changes are durable, now that all changes up to `saved` are.
    pub(super) fn release(&mut self, saved: u64) {
        let ready = self.held.iter().take_while(|(change, ..)| *change <= saved).count();
        for (_, version, reply) in self.held.drain(..ready) {
            // The receiver is gone if the client has given up.
            let _ = reply.send(Ok(version));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pending_writes_fail_with_the_disk() {
        let mut writes = PendingWrites::default();
        let mut answers = Vec::new();
        for is_held in [true, false] {
            let (reply, answer) = oneshot::channel();
            writes.add(Version { at: kv_store::hlc::Hlc::ZERO, origin: Default::default() }, reply);
            if is_held {
                writes.answer(Some(1));
            }
            answers.push(answer);
        }
        writes.fail_all(HostFault::DiskFull);
        for mut answer in answers {
            let refused = answer.try_recv().unwrap().unwrap_err().to_string();
            assert!(refused.contains("full") && refused.contains("make room"), "{refused}");
        }
    }
}
