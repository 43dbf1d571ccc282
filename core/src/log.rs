//! Debug logging of the protocol: changes of membership and of broadcast trees, with their reasons, and each datagram.
//!
//! The feature `tracing` enables logging. Without that feature, the macros of this module expand to nothing, and
//! their arguments are not evaluated.

#[cfg(feature = "tracing")]
macro_rules! debug {
    ($($line:tt)+) => { ::tracing::debug!($($line)+) };
}

#[cfg(feature = "tracing")]
macro_rules! trace {
    ($($line:tt)+) => { ::tracing::trace!($($line)+) };
}

#[cfg(not(feature = "tracing"))]
macro_rules! debug {
    ($($line:tt)+) => {};
}

#[cfg(not(feature = "tracing"))]
macro_rules! trace {
    ($($line:tt)+) => {};
}

/// Logs a verdict on a member at debug level, with the name that the member table has for that member.
macro_rules! verdict {
    ($table:expr, $member:expr, $($line:tt)+) => {{
        // Some callers have these arguments only for the log.
        let _ = (&$table, &$member);
        $crate::log::debug!(member = $table.name_of($member).map(::tracing::field::display), $($line)+);
    }};
}

pub(crate) use {debug, trace, verdict};

use core::net::SocketAddr;

use crate::event::EventKind;

/// Logs a warning if the advertised address is `0.0.0.0` or `[::]`, which other hosts cannot reach.
pub(crate) fn warn_if_unspecified(addr: SocketAddr) {
    if addr.ip().to_canonical().is_unspecified() {
        #[cfg(feature = "tracing")]
        ::tracing::warn!(%addr, "other hosts cannot reach this address: advertise an address of this host");
    }
}

/// Logs an event that changes the state of a member or of this node.
#[cfg(feature = "tracing")]
pub(crate) fn log_fact(fact: &EventKind) {
    match fact {
        EventKind::Joined { name, addr, .. } => debug!(member = %name, %addr, "member joined"),
        EventKind::Restarted { name, .. } => debug!(member = %name, "member restarted"),
        EventKind::Suspected { name, accuser, incarnation } => {
            debug!(member = %name, %accuser, %incarnation, "member suspected");
        }
        EventKind::Recovered { name, incarnation } => {
            debug!(member = %name, %incarnation, "member refuted the suspicion");
        }
        EventKind::ReachChanged { name, reach } => {
            debug!(member = %name, %reach, "member reached otherwise");
        }
        EventKind::Failed { name, addr, reported_by, accusers } => {
            debug!(member = %name, %addr, %reported_by, ?accusers, "member declared dead");
        }
        EventKind::Left { name, addr } => debug!(member = %name, %addr, "member left"),
        EventKind::Excluded { name, reason } => {
            debug!(member = %name, %reason, "member excluded from the steady view");
        }
        EventKind::Readmitted { name } => {
            debug!(member = %name, "member readmitted to the steady view");
        }
        EventKind::Reaped { name } => debug!(member = %name, "dead member forgotten"),
        EventKind::Conflict { name, existing, other } => {
            debug!(member = %name, %existing, %other, "two nodes claim one name");
        }
        EventKind::NameTaken { by } => debug!(%by, "another node owns the name of this one"),
        EventKind::Refuted { accuser, incarnation } => {
            let accuser = accuser.as_ref().map(tracing::field::display);
            debug!(accuser, %incarnation, "accusation of this node refuted");
        }
        EventKind::SeedReached { seed } => debug!(%seed, "joined through a seed"),
        EventKind::SeedFailed { seed, attempts, retry_after, reason } => {
            debug!(%seed, attempts, ?retry_after, ?reason, "seed not reached");
        }
        EventKind::OverlayDegraded { lost, .. } => debug!(?lost, "neighbors lost"),
        EventKind::BootEpochReused { epoch } => ::tracing::warn!(
            epoch = epoch.0,
            "an earlier boot had the same boot epoch, so broadcasts may be lost: choose a new epoch at each start"
        ),
        EventKind::DeadlineOverdue { by } => ::tracing::warn!(
            ?by,
            "a deadline is overdue, so failures go unnoticed: call `handle_tick` at the time in `Output::Timer`"
        ),
        _ => {}
    }
}

/// Does nothing without the feature `tracing`.
#[cfg(not(feature = "tracing"))]
pub(crate) const fn log_fact(_: &EventKind) {}
