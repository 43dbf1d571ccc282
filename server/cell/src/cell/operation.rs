//! Operator requests: promoting a learner, removing a server, and transferring leadership.

use super::membership::{can_spare, is_majority};
use super::message::MessageBody;
use super::request::Operation;
use super::{Cell, Health};
use crate::consensus::{MembershipChange, ServerId};

impl Cell {
    /// Starts an operation, or forwards the request to the leader.
    pub(super) fn operate(&mut self, operation: Operation) -> Result<(), &'static str> {
        let leader = self.consensus.leader().ok_or("the cell has no leader at the moment")?;
        // Validate before forwarding. The leader validates again, but does not send its errors back.
        self.check_operation(operation, leader)?;
        if leader != self.settings.id {
            self.send_to_cell(leader, MessageBody::Operate(operation));
            return Ok(());
        }
        let change = match operation {
            Operation::Promote(server) => MembershipChange::AddVoter(server),
            Operation::Remove(server) => MembershipChange::Remove(server),
            Operation::Transfer(to) => {
                let fitness = |&server: &ServerId| {
                    (self.is_healthy(server), self.consensus.matched(server), server)
                };
                let to = to.or_else(|| self.successors(leader).max_by_key(fitness));
                to.into_iter().for_each(|to| self.consensus.transfer_leadership(to));
                return Ok(());
            }
        };
        let is_proposed = self.propose_change(change, true);
        is_proposed
            .then_some(())
            .ok_or("another change of the members is in progress: try again later")
    }

    /// Voters that could take over leadership.
    fn successors(&self, leader: ServerId) -> impl Iterator<Item = ServerId> {
        let voters = self.consensus.voters().into_iter();
        voters.filter(move |&server| server != leader && self.can_lead(server))
    }

    /// Returns whether a voter could become leader. A lagging voter qualifies, because Raft catches it up first.
    fn can_lead(&self, server: ServerId) -> bool {
        matches!(self.health_of(server), Health::Healthy | Health::CatchingUp | Health::NoLeader)
    }

    /// Checks that an operation is possible and keeps a quorum. The error is a message for the operator.
    fn check_operation(&self, operation: Operation, leader: ServerId) -> Result<(), &'static str> {
        let voters = self.consensus.voters();
        let is_healthy = |server| self.is_healthy(server);
        let reason = match operation {
            Operation::Promote(server) if !self.consensus.learners().contains(&server) => {
                "only a learner can be promoted"
            }
            Operation::Promote(server)
                if !is_majority(&[&*voters, &[server]].concat(), is_healthy) =>
            {
                "too few servers are healthy: with another voter there would be no quorum. `kv-demo cell status` shows which are not"
            }
            Operation::Remove(server) if voters == [server] => "the only voter cannot be removed",
            Operation::Remove(server) if server == leader => {
                "this server leads: transfer the leadership first"
            }
            Operation::Remove(server) if !can_spare(&voters, server, is_healthy) => {
                "too few of the other servers are healthy: without this one there would be no quorum. `kv-demo cell status` shows \
                 which are not"
            }
            Operation::Transfer(Some(server)) if !voters.contains(&server) => {
                "only a voter can become leader"
            }
            Operation::Transfer(Some(server)) if self.health_of(server) == Health::Unreachable => {
                "this server does not respond, so it cannot become leader"
            }
            Operation::Transfer(Some(server)) if !self.can_lead(server) => {
                "the chosen server has a problem with its disk, so it cannot become leader: `kv-demo cell status` names it"
            }
            Operation::Transfer(None) if self.successors(leader).next().is_none() => {
                "no other voter responds and has a healthy disk, so none can become leader"
            }
            _ => return Ok(()),
        };
        Err(reason)
    }
}
