//! Membership: the members of the cluster, as seen by this node.
//!
//! Members state their identity, and accuse members that do not answer. [`statements`] checks incoming statements,
//! [`precedence`] decides between contradictory ones, the [`table`] keeps the outcome, and [`updates`] sends it on.
//! [`detection`] probes members and suspects those that do not answer.
//!
//! | module | holds |
//! |---|---|
//! | `member`, `claim` | a member as programs see it; a statement of a member about itself |
//! | `table` | the records of all members, dead ones included |
//! | `local_node`, `leaving` | this node's own statements; its leave message |
//! | `names`, `plausibility` | name conflicts; implausibly high incarnations |
//! | `source_addresses`, `coordinates` | source addresses behind NAT; network coordinates |
//! | `approvals` | joins and merges that await the application's verdict |
//! | `anti_entropy` | when to ask whom for the difference between tables |
//! | `push_pull`, `healer` | addresses to join; members to look for after a partition |

pub(crate) mod anti_entropy;
pub(crate) mod approvals;
pub(crate) mod claim;
pub(crate) mod coordinates;
pub(crate) mod detection;
pub(crate) mod healer;
pub(crate) mod leaving;
pub(crate) mod local_node;
pub(crate) mod member;
pub(crate) mod names;
pub(crate) mod plausibility;
pub(crate) mod precedence;
pub(crate) mod push_pull;
pub(crate) mod source_addresses;
pub(crate) mod statements;
pub(crate) mod table;
pub(crate) mod updates;
