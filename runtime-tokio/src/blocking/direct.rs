//! Reliable messages to one member, with blocking calls.

use rumormill::{Channel, MessageFailure, NodeName, SendError};

use super::{Blocking, Cluster};

/// Outcome of a message that [`Cluster::send`] has queued. Dropping it does not cancel the message.
pub type Receipt = Blocking<crate::Receipt>;

impl Cluster {
    /// Sets a channel apart as bulk data; see [`rumormill_tokio::Cluster`](crate::Cluster::set_bulk).
    pub fn set_bulk(&self, channel: Channel) {
        self.inner.set_bulk(channel);
    }

    /// Sends a message to one member, in order and at most once; see
    /// [`rumormill_tokio::Cluster`](crate::Cluster::send). Returns when the message is queued, and blocks while the
    /// queue for the recipient is full.
    ///
    /// # Errors
    ///
    /// [`SendError`]; the message was not sent.
    pub fn send(
        &self,
        to: &NodeName,
        channel: Channel,
        payload: &[u8],
    ) -> Result<Receipt, SendError> {
        let inner = self.runtime.block_on(self.inner.send(to, channel, payload))?;
        Ok(Receipt { inner, runtime: self.runtime.clone() })
    }
}

impl Receipt {
    /// Blocks until the recipient has acknowledged the message.
    ///
    /// # Errors
    ///
    /// [`MessageFailure`] if no acknowledgement will come. The message may still have been delivered.
    pub fn wait(self) -> Result<(), MessageFailure> {
        self.runtime.block_on(self.inner)
    }
}
