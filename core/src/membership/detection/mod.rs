//! Failure detection (SWIM §3-4, Lifeguard): probes, and the suspicion of members that do not answer.
//!
//! The `prober` runs one [`probe`] at a time, and takes the targets in round-robin order from the [`ring`]. A member
//! that does not answer becomes a suspect. The suspect is declared dead unless it refutes the suspicion in time.
//!
//! | module | holds |
//! |---|---|
//! | `pings` | incoming pings and acks |
//! | `stream_probe` | the fallback probe over a stream |
//! | `indirect_pings` | indirect probes that this node runs for other members |
//! | `awareness` | the local health score: a slow node accuses later |
//! | `responders` | relays that are known to be alive, and extra probes, after most members have died |
//! | `suspicion`, `suspicions` | the timeout of one suspicion; all suspicions and their expiry |
//! | `refutation` | refutation of accusations against this node |
//! | `reception`, `loss_check` | how well this node's probes are answered; the packet loss of one member |
//! | `reach` | whether datagrams or streams get through to a member |

pub(crate) mod awareness;
pub(crate) mod indirect_pings;
mod loss_check;
pub(crate) mod pings;
pub(crate) mod probe;
pub(crate) mod prober;
pub(crate) mod reach;
mod reception;
pub(crate) mod refutation;
mod responders;
pub(crate) mod ring;
mod stream_probe;
pub(crate) mod suspicion;
pub(crate) mod suspicions;
