//! Replies that wait until the disk has the client's writes.
//!
//! Suppose that a client sends `SET` to a node with `--fsync always`:
//!
//! 1. [`Clients::serve`] executes the command, and leaves the reply in the client's output buffer.
//! 2. [`Clients::has_writer`] tells the store to queue its changes for the disk in this turn, instead of batching them.
//! 3. [`Clients::send_replies`] gets the number of that change. The client's output is held back, and none of its
//!    further commands is executed.
//! 4. In the turn in which the change is durable, the client gets its output and continues.

use rumormill_mio::Ctl;
use rumormill_redis::reply::Fault;

use super::Clients;
use crate::node::StoreFault;

impl Clients {
    /// Returns whether a client has executed a write command in this turn. Call this between [`serve`](Self::serve) and
    /// [`send_replies`](Self::send_replies).
    ///
    /// A write that changed nothing counts too. For example, `SADD` may find a member that has just arrived from another
    /// node, and its reply promises that this member is durable.
    pub(crate) fn has_writer(&self) -> bool {
        let mut served = self.served.iter().filter_map(|token| self.clients.get(token));
        served.any(|client| client.session.has_written)
    }

    /// Resumes the clients whose writes are on disk, now that all changes up to `saved` are synced.
    pub(super) fn resume_synced(&mut self, saved: u64) {
        for token in core::mem::take(&mut self.awaiting_disk) {
            let Some(client) = self.clients.get_mut(&token) else { continue };
            client.awaited_change.take_if(|change| *change <= saved);
            if client.awaited_change.is_some() {
                self.awaiting_disk.insert(token);
            } else {
                // The replies must leave before the client's next write holds its output back again. Otherwise a client
                // that keeps sending would get no reply. `send_replies` notices if the connection has failed.
                let _ = client.write();
                self.enqueue(token);
            }
        }
    }

    /// Ends the sessions of the clients that wait for a failing disk. Their writes may be lost, so the replies that report
    /// success must never be sent. The error `UNSURE` replaces all of those replies.
    pub(super) fn fail_unsynced(&mut self, ctl: &mut Ctl<'_>, fault: StoreFault) {
        for token in core::mem::take(&mut self.awaiting_disk) {
            let Some(client) = self.clients.get_mut(&token) else { continue };
            if client.has_earlier_output {
                // The error could land in the middle of a reply. A broken connection also tells that the outcome is unknown.
                self.remove(ctl, token);
                continue;
            }
            let session = &mut client.session;
            let withheld_len = session.unsent_len();
            session.on_sent(withheld_len);
            session.refuse(Fault::new("UNSURE", fault.unknown_outcome()));
            (session.wait, session.is_blocked, client.awaited_change) = (None, false, None);
            self.enqueue(token);
        }
    }
}
