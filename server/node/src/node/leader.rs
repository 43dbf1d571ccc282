//! Answers to leader queries, with the basis of each answer: a quorum, or only the local member list.

use kv_config::names;
use kv_status::answers::{BasisView, KnownLeader, LeaderQuery, LeaderView};
use kv_status::member_role::is_node;
use rumormill::{Instant, Member, MemberState, Node, NodeName};
use rumormill_group::election::{Algorithm, Basis, weight};
use thiserror::Error;
use tokio::sync::oneshot;

use super::election::Elector;

/// Maximum number of requests waiting for a change of leader.
const WATCHERS_MAX: usize = 64;

/// Failure of a leader query. Each message is one line that names the fix.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(crate) enum LeaderError {
    #[error(
        "this node takes no part in an election by {0}: start nodes with --election {0}, or ask one of those that \
         kv-demo members --tag election={0} shows"
    )]
    NotParticipating(&'static str),
    #[error("only rendezvous gives each key a leader: leave the key or the algorithm out")]
    UnexpectedKey,
    #[error("rendezvous gives each key a leader of its own: name one with --key, or ?key=K")]
    NoKey,
    #[error("too many requests wait for a change of leader: try again in a moment")]
    Busy,
}

/// Returns the leader for a query.
pub(super) fn find_leader(
    node: &Node,
    now: Instant,
    last_change: u64,
    elector: Option<&Elector>,
    question: &LeaderQuery,
) -> Result<LeaderView, LeaderError> {
    let own = elector.map_or(&Algorithm::Highest, Elector::algorithm);
    let algorithm = match (&question.algorithm, &question.key) {
        (None | Some(Algorithm::Rendezvous { .. }), Some(key)) => {
            Algorithm::Rendezvous { key: key.clone() }
        }
        (Some(_), Some(_)) => return Err(LeaderError::UnexpectedKey),
        (Some(Algorithm::Rendezvous { .. }), None) => return Err(LeaderError::NoKey),
        (asked, None) => asked.as_ref().unwrap_or(own).clone(),
    };
    let found = match elector.filter(|elector| *elector.algorithm() == algorithm) {
        Some(elector) => elector.leadership(now).map(|known| {
            let basis = match known.basis {
                Basis::Hint { view } => BasisView::Hint { view },
                Basis::Quorum { epoch } => BasisView::Quorum { epoch },
            };
            (names::text(&known.leader.name), basis, known.since)
        }),
        None => {
            let rank: &dyn Fn(&NodeName) -> u64 = match &algorithm {
                Algorithm::Highest => &|_| 0,
                Algorithm::Rendezvous { key } => &|name| weight(key, name),
                _ => return Err(LeaderError::NotParticipating(algorithm.name())),
            };
            let hint = BasisView::Hint { view: last_change };
            highest_ranked(node, rank).map(|(name, since)| (name, hint, since))
        }
    };
    let (leader, basis, since) = found.map_or((None, None, None), |(leader, basis, since)| {
        (Some(leader), Some(basis), Some(since))
    });
    let since_ms = since.map(|since| now.saturating_since(since).as_millis());
    Ok(LeaderView {
        node: names::text(node.local().name),
        leader,
        algorithm,
        basis,
        since_ms: since_ms.map(|ms| u64::try_from(ms).unwrap_or(u64::MAX)),
    })
}

/// Returns the live member with the highest rank, ties broken by the higher name, and the time since which it has been
/// first: since it is alive and all higher-ranked members are gone.
fn highest_ranked(node: &Node, rank: &dyn Fn(&NodeName) -> u64) -> Option<(String, Instant)> {
    let sort_key = |member: &Member<'_>| (rank(member.name), member.name.clone());
    let members = || node.members().filter(is_node);
    let first = members().filter(|member| member.state.is_live()).max_by_key(sort_key)?;
    let ranks_higher = |member: &Member<'_>| {
        matches!(member.state, MemberState::Dead | MemberState::Left)
            && sort_key(member) > sort_key(&first)
    };
    let gone = members().filter(ranks_higher).map(|member| member.since);
    Some((names::text(first.name), gone.fold(first.since, Instant::max)))
}

pub(super) type Reply = oneshot::Sender<Result<LeaderView, LeaderError>>;

/// Requests waiting for a change of leader.
#[derive(Debug, Default)]
pub(super) struct LeaderWatchers {
    all: Vec<(LeaderQuery, KnownLeader, Reply)>,
    /// Counts of membership changes and of leader changes at the last check.
    last_checked: Option<(u64, u64)>,
}

impl LeaderWatchers {
    pub(super) fn add(&mut self, question: LeaderQuery, known: KnownLeader, reply: Reply) {
        self.all.retain(|(_, _, reply)| !reply.is_closed());
        if self.all.len() < WATCHERS_MAX {
            self.all.push((question, known, reply));
            self.last_checked = None;
        } else {
            let _ = reply.send(Err(LeaderError::Busy));
        }
    }

    /// Answers the requests whose leader has changed. Does nothing unless membership or election changed.
    pub(super) fn settle(
        &mut self,
        last_change: u64,
        elector: Option<&Elector>,
        answer: impl Fn(&LeaderQuery) -> Result<LeaderView, LeaderError>,
    ) {
        let now = Some((last_change, elector.map_or(0, |elector| elector.changes)));
        if self.all.is_empty() || core::mem::replace(&mut self.last_checked, now) == now {
            return;
        }
        for (question, known, reply) in core::mem::take(&mut self.all) {
            match answer(&question) {
                Ok(view) if !view.is_other_than(&known) => self.all.push((question, known, reply)),
                // The receiver is gone if the client has given up.
                answer => drop(reply.send(answer)),
            }
        }
    }
}
