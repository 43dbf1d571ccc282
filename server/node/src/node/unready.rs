//! The reasons why a node is not ready, in the words that `/readyz`, `kv-demo doctor` and the log show.

use std::fmt;
use std::time::Duration;

use kv_config::greeting::NO_SEED_REACHED;
use kv_config::names;
use kv_status::answers::HostFault;
use kv_status::diagnosis::{WAITS_FOR, enumerate};
use rumormill::{Instant, NodeName};

use super::store_fault::StoreFault;

/// Interval at which the log looks at the reason. A start that takes less time logs nothing.
const LOG_INTERVAL: Duration = Duration::from_secs(5);

/// A reason why a node is not ready.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Unready {
    Leaving,
    NameTaken,
    NoSeedReached,
    SeedUnresolved,
    /// The node has no seed, but the members of an earlier run may yet contact it.
    MayBeKnown,
    /// These live nodes have not sent the status of their stores.
    SilentNodes(Vec<NodeName>),
    /// These nodes have gone without an answer, and no other member has answered since.
    GoneNodes(Vec<NodeName>),
    /// These nodes have gone before the first load was over, and may have the missing keys.
    LostSources(Vec<NodeName>),
    Fetching,
    NoCatalog,
    Store(StoreFault),
    Host(HostFault),
    TooManyWriters,
    DoubtfulVote(VoteDoubt),
}

/// The wait of a voter whose stored vote may be outdated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct VoteDoubt {
    /// The known voters that have not answered.
    pub(super) silent: Vec<NodeName>,
    /// Number of expected voters that the node does not know.
    pub(super) unknown: usize,
    /// The value of `--moved-store` that ends the wait.
    pub(super) copy_id: String,
}

fn list(members: &[NodeName], rest: Option<String>) -> String {
    let texts: Vec<_> = members.iter().map(names::text).chain(rest).collect();
    enumerate(&texts.iter().map(String::as_str).collect::<Vec<_>>())
}

impl fmt::Display for Unready {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Leaving => f.write_str("the node is leaving"),
            Self::NameTaken => f.write_str(
                "another node has this node's name, and others know only that one: give this one another --name",
            ),
            Self::NoSeedReached => f.write_str(NO_SEED_REACHED),
            Self::SeedUnresolved => f.write_str("a name in --join does not resolve yet"),
            Self::MayBeKnown => f.write_str("the node is waiting for members that may know it"),
            Self::SilentNodes(nodes) => write!(
                f,
                "{WAITS_FOR}{} to answer: if this lasts, check the route and \
                 the gossip port in both directions, and --advertise on both sides",
                list(nodes, None)
            ),
            Self::GoneNodes(nodes) => write!(
                f,
                "{WAITS_FOR}{}, which went away before answering, so this node may be cut off: check the network and --advertise, or run \
                 `kv-demo forget NAME` here for each node that is gone for good",
                list(nodes, None)
            ),
            Self::LostSources(nodes) => write!(
                f,
                "{WAITS_FOR}{}, which went away before this node had loaded all keys: check those nodes and the network, or run \
                 `kv-demo forget NAME` here for each node that is gone for good, which gives the missing keys up",
                list(nodes, None)
            ),
            Self::Fetching => f.write_str("the node is still fetching what others have written"),
            Self::NoCatalog => f.write_str("the node is still fetching the service catalog"),
            Self::Store(fault) => fault.fmt(f),
            Self::Host(fault) => fault.fmt(f),
            Self::TooManyWriters => f.write_str("the store has too many writers to accept this one: delete the keys of departed nodes"),
            Self::DoubtfulVote(doubt) => doubt.fmt(f),
        }
    }
}

impl fmt::Display for VoteDoubt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let unknown =
            (self.unknown > 0).then(|| format!("{} unknown voter(s) of --expect", self.unknown));
        write!(
            f,
            "{WAITS_FOR}{} before it votes, because its store is a copy or has lost data: start all voters. If you have \
             only moved the --data-dir, and no node has run on the original since, restart this node with --moved-store {}",
            list(&self.silent, unknown),
            self.copy_id
        )
    }
}

/// Logs each change of a node's readiness that lasts for a few seconds.
#[derive(Debug, Default)]
pub(super) struct ReadinessLog {
    check_at: Instant,
    /// The reason at the last check.
    previous: Option<Unready>,
    logged: Option<Unready>,
}

impl ReadinessLog {
    pub(super) fn is_due(&self, now: Instant) -> bool {
        self.check_at <= now
    }

    pub(super) fn record(&mut self, now: Instant, reason: Option<Unready>) {
        self.check_at = now + LOG_INTERVAL;
        let has_lasted = core::mem::replace(&mut self.previous, reason.clone()) == reason;
        match &reason {
            _ if reason == self.logged => return,
            None => tracing::info!("the node is ready"),
            Some(_) if !has_lasted => return,
            Some(
                why @ (Unready::SilentNodes(_)
                | Unready::GoneNodes(_)
                | Unready::LostSources(_)
                | Unready::DoubtfulVote(_)),
            ) => {
                tracing::warn!("this node is not ready: {why}");
            }
            // The other reasons are ordinary, or have warnings of their own.
            Some(why) => tracing::info!("this node is not ready: {why}"),
        }
        self.logged = reason;
    }
}
