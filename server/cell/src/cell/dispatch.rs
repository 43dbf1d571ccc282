//! Passes each client request to the part of the cell that handles it.

use rumormill::Instant;

use super::Cell;
use super::reads::PendingRead;
use super::request::{Caller, ClientRequest, ClientResponse, Freshness, RequestError};
use super::sessions::Renewal;
use crate::command::REDIS_LEVEL;

/// Error for requests that need a newer log level than all servers support.
const UPGRADE_FIRST: &str =
    "some servers of the cell do not support this yet: upgrade all servers to the newest version";

impl Cell {
    /// Returns why a server that belongs to no cell serves no request.
    fn unfounded_error(&self) -> RequestError {
        match self.awaited_cell() {
            Some((_, founder)) if !self.membership.is_alive(founder) => RequestError::FounderGone,
            _ => RequestError::NotFounded,
        }
    }

    /// Handles a client's request. The response comes from [`poll_output`](Self::poll_output).
    pub fn handle_request(&mut self, now: Instant, caller: Caller, request: ClientRequest) {
        self.now = self.now.max(now);
        let error = match request {
            ClientRequest::Read { freshness: Freshness::Local, until: None } => {
                return self.reply(caller.id, Ok(ClientResponse::ReadAllowed));
            }
            ClientRequest::Change(..)
            | ClientRequest::RunBatch(_)
            | ClientRequest::RunBlocking(..)
                if self.saves.takes_no_writes() =>
            {
                Some(self.saves.refusal())
            }
            ClientRequest::Change(..)
            | ClientRequest::RunBatch(_)
            | ClientRequest::RunBlocking(..)
            | ClientRequest::Read { freshness: Freshness::Agreed, .. }
                if self.is_left_behind() =>
            {
                Some(self.saves.refusal())
            }
            _ if !self.serves_cell() => Some(self.unfounded_error()),
            ClientRequest::Read { freshness: Freshness::Local, until: Some(change) } => {
                if !self.reads.watch(&self.state, caller, change, Freshness::Local) {
                    self.reply(caller.id, Ok(ClientResponse::ReadAllowed));
                }
                None
            }
            ClientRequest::Read { until, .. } => {
                (!self.reads.add(PendingRead::Client(caller, until))).then_some(RequestError::Busy)
            }
            ClientRequest::Change(command, _) if command.level() > self.state.level() => {
                Some(RequestError::Refused(UPGRADE_FIRST))
            }
            ClientRequest::Change(command, ticket) => {
                (!self.writes.add(now, caller, command, ticket)).then_some(RequestError::Busy)
            }
            ClientRequest::RunBatch(_) | ClientRequest::RunBlocking(..)
                if self.state.level() < REDIS_LEVEL && !self.is_behind() =>
            {
                Some(RequestError::Refused(UPGRADE_FIRST))
            }
            ClientRequest::RunBatch(batch) => {
                (!self.writes.add_batch(now, caller, batch)).then_some(RequestError::Busy)
            }
            ClientRequest::RunBlocking(client, batch) => {
                (!self.blocking_commands.add(self.now, caller, client, batch))
                    .then_some(RequestError::Busy)
            }
            ClientRequest::Unblock(client, end) => {
                let was_blocked = self.blocking_commands.unblock(self.now, client, end);
                return self.reply(caller.id, Ok(ClientResponse::Unblocked(was_blocked)));
            }
            ClientRequest::RenewSession(session) => {
                self.last_renewal += 1;
                let renewal = Renewal { caller, session, sent: None };
                self.renewals.insert(self.last_renewal, renewal);
                self.send_renewals();
                None
            }
            ClientRequest::Operate(operation) => {
                let started = self.operate(operation).map(|()| ClientResponse::OperationStarted);
                return self.reply(caller.id, started.map_err(RequestError::Refused));
            }
        };
        if let Some(error) = error {
            self.reply(caller.id, Err(error));
        }
    }
}
