//! Query for the leader and its response body.

use bytes::Bytes;
use rumormill_group::election::Algorithm;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// Response body of `/leader`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaderView {
    /// Name of the node that answered.
    pub node: String,
    /// Name of the leader. `None` if the node knows of none.
    pub leader: Option<String>,
    /// Election algorithm that determined the leader.
    #[serde(serialize_with = "name_of", deserialize_with = "named")]
    pub algorithm: Algorithm,
    /// Guarantee behind the answer: a local view or a quorum.
    pub basis: Option<BasisView>,
    /// Time for which the leader has led, in milliseconds, as far back as the node remembers.
    pub since_ms: Option<u64>,
}

fn name_of<S: Serializer>(algorithm: &Algorithm, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(algorithm.name())
}

fn named<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Algorithm, D::Error> {
    let name = String::deserialize(deserializer)?;
    Algorithm::named(&name).ok_or_else(|| de::Error::custom(format!("`{name}` is no algorithm")))
}

/// Guarantee behind the name of a leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum BasisView {
    /// The leader follows from the node's own view of the members. Other nodes may see another leader.
    Hint {
        /// Number of the last membership change, or the number of members that take part in the election.
        view: u64,
    },
    /// A majority elected the leader.
    Quorum {
        /// Fencing token: each election has a larger one than those before.
        epoch: u64,
    },
}

impl LeaderView {
    /// Epoch in which a majority elected the leader.
    #[must_use]
    pub fn epoch(&self) -> Option<u64> {
        match self.basis? {
            BasisView::Quorum { epoch } => Some(epoch),
            BasisView::Hint { .. } => None,
        }
    }

    /// Whether the leader differs from `known`, or is the same one elected again.
    #[must_use]
    pub fn is_other_than(&self, known: &KnownLeader) -> bool {
        self.leader.as_deref().unwrap_or_default() != known.leader || self.epoch() != known.epoch
    }
}

/// Leader that a client already knows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KnownLeader {
    /// Name of the leader; empty if there is none.
    pub leader: String,
    /// Epoch in which a majority elected the leader.
    pub epoch: Option<u64>,
}

impl From<&LeaderView> for KnownLeader {
    fn from(view: &LeaderView) -> Self {
        Self { leader: view.leader.clone().unwrap_or_default(), epoch: view.epoch() }
    }
}

/// Parameters of a query for the leader.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeaderQuery {
    /// Election algorithm. `None`: the one in which the node takes part, or else the highest name.
    pub algorithm: Option<Algorithm>,
    /// Key whose leader is wanted. `None`: the leader of the cluster.
    pub key: Option<Bytes>,
}
