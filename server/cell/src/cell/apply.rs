//! Handles Raft's output: sends messages, starts disk writes and applies committed entries.

use raft::eraftpb::EntryType;
use rumormill::codec::Malformed;

use super::message::MessageBody;
use super::request::{ClientResponse, RequestError};
use super::saves::AfterSave;
use super::{Cell, Output, storage};
use crate::command::{Command, Entry, Outcome, RedisWrites};
use crate::consensus::{self, ConsensusOutput, ServerId};

impl Cell {
    pub(super) fn handle_consensus_output(&mut self, output: ConsensusOutput) {
        if let Some((snapshot, payload)) = output.restored {
            let (membership, state) = storage::unpack_payload(&payload);
            self.membership.replace(membership);
            (self.state, self.applied) = (state, snapshot.get_metadata().index);
            self.clock.on_time_received(self.now, snapshot.get_metadata().term);
            (self.bytes_since_snapshot, self.bytes_since_disk_snapshot) = (0, 0);
            self.disk_snapshot_bytes = self.state.bytes();
            self.writes.on_snapshot();
            // The cell's time starts with the first Redis write, so an earlier snapshot hides no published message.
            if self.state.data().now_ms > 0 {
                self.outputs.push_back(Output::RedisWritesSkipped);
            }
            let finished = self.reads.end_all_watches();
            finished.into_iter().for_each(|id| self.reply(id, Ok(ClientResponse::ReadAllowed)));
        }
        if let Some(save) = output.save {
            let after = AfterSave::Raft(save.number);
            self.save(storage::raft(&save), after);
        }
        for mut message in output.messages {
            self.consensus.add_acked_index_to_vote_request(&mut message);
            self.consensus.add_electorate_to_vote_request(&mut message);
            self.consensus.add_commit_to_heartbeat(&mut message);
            let to = ServerId(message.to);
            let is_withheld = self.leads() && self.is_only_voter() && !self.is_cleared(to);
            if !message.get_snapshot().is_empty() {
                self.start_snapshot_timeout(to);
                if is_withheld {
                    self.doubt_snapshot(to);
                }
            }
            if is_withheld {
                continue;
            }
            let payload = self.consensus.payload(message.get_snapshot());
            self.send_to_cell(to, MessageBody::Raft(message.into(), payload));
        }
        for entry in output.committed {
            if let Err(error) = self.apply(&entry) {
                self.failure = Some(error);
                return;
            }
        }
        if self.saved_level < self.state.level() {
            self.saved_level = self.state.level();
            self.save(storage::level(self.saved_level), AfterSave::Nothing);
        }
        self.send_committed_replies();
        for (number, index) in output.reads {
            self.reads.on_confirmed(number, index);
        }
    }

    fn apply(&mut self, entry: &raft::eraftpb::Entry) -> Result<(), Malformed> {
        let (index, term) = (entry.index, entry.term);
        self.bytes_since_snapshot += consensus::size(entry);
        self.bytes_since_disk_snapshot += consensus::size(entry);
        self.on_marker(&entry.data);
        if let Some((change, context)) = self.consensus.apply_change(entry)? {
            // Check again at once: after a dead voter is removed, its replacement is usually waiting for promotion.
            self.check_members_at = self.now;
            self.membership.apply(change, &context);
            // Persist the commit index now. Otherwise this server could restart and request votes from removed servers.
            self.save(storage::hard_state(self.consensus.hard_state()), AfterSave::Nothing);
        } else if entry.get_entry_type() == EntryType::EntryNormal && !entry.data.is_empty() {
            let entry = Entry::decode(&entry.data)?;
            let mut events = Vec::new();
            let dataset = self.speculation.as_mut().and_then(|it| it.take_dataset(term, index));
            let outcome = match (&entry.command, dataset) {
                (Command::RedisWrites(writes), Some(dataset)) => {
                    self.state.apply_executed(index, writes, dataset);
                    Outcome::Done(Vec::new())
                }
                _ => self.state.apply(index, &entry, &mut events),
            };
            if let Command::RedisWrites(writes) = &entry.command {
                self.clock.on_time_received(self.now, term);
                let writes =
                    RedisWrites { writes: writes.writes.clone(), answers: Vec::new(), ..*writes };
                self.outputs.push_back(Output::RedisWrites(index, writes));
            }
            if let Some(leases) = &mut self.leases {
                events.iter().for_each(|event| leases.on_event(self.now, event));
            }
            let finished = self.reads.on_events(&events);
            finished.into_iter().for_each(|id| self.reply(id, Ok(ClientResponse::ReadAllowed)));
            if let Some(ticket) = entry.ticket {
                // If the only copy of a dated request is refused as too old, the node sends the request again with a
                // new ticket. So we must not report that refusal if we may have missed an earlier copy.
                let is_unknown = outcome == Outcome::Forgotten
                    && matches!(entry.command, Command::Dated { .. })
                    && self.writes.may_be_in_snapshot(ticket.id());
                for caller in self.writes.settle(ticket.id()) {
                    let result = match is_unknown {
                        true => Err(RequestError::NoMajority),
                        false => Ok(ClientResponse::Changed(outcome.clone())),
                    };
                    self.reply(caller.id, result);
                }
            }
        }
        self.applied = index;
        self.consensus.on_applied(index);
        Ok(())
    }
}
