//! The situations in which the node is known to break its contract, although `docs/limits.md` admits none of them.
//!
//! The checks make no exception for these situations. The stories draw them only with `RUMORMILL_OPEN_FAULTS=1`, and
//! some seeds then fail. Remove a variant together with its fault.

#[derive(Clone, Copy, Debug)]
pub(super) enum OpenFault {
    /// The name of the seeds lists an unreachable newcomer. The sole node then waits for that seed, and is not ready.
    NewcomerAsSeed,
    /// A newcomer is cut off while it loads, until it has declared its peers dead. It then becomes ready without their keys.
    CutOffWhileLoading,
    /// A node restarts while the server suspects it, and hears of that server before any seed has sent the member list.
    /// The node then takes itself for the only node, and is ready without keys.
    ServerBeforeSeeds,
    /// A node leaves before its writer has noticed that the disk fails. The report then counts on that disk.
    UnnoticedDiskFault,
}

impl OpenFault {
    /// Returns whether the stories draw this situation. The variable may also name a single variant.
    pub(super) fn is_drawn(self) -> bool {
        std::env::var("RUMORMILL_OPEN_FAULTS")
            .is_ok_and(|it| it == "1" || it == format!("{self:?}"))
    }
}
