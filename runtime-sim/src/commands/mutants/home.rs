//! The crates that bugs are put into.

use clap::ValueEnum;

/// A crate with a folder of bugs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum TargetCrate {
    Core,
    Group,
    Coord,
    Store,
}

impl TargetCrate {
    /// Folder of the patches.
    pub(super) const fn mutants(self) -> &'static str {
        match self {
            Self::Core => "runtime-sim/mutants",
            Self::Group => "protocols/group/mutants",
            Self::Coord => "server/cell/mutants",
            Self::Store => "protocols/store/mutants",
        }
    }

    /// Packages whose tests see the bugs: folder, name and test program. Tests inside a crate belong to the first
    /// package.
    pub(super) const fn packages(self) -> &'static [[&'static str; 3]] {
        match self {
            Self::Core => &[["core", "rumormill", "it"], ["runtime-sim", "rumormill-sim", "it"]],
            Self::Group => &[["protocols/group", "rumormill-group", "main"]],
            Self::Coord => &[["server/cell", "rumormill-coord", "it"]],
            Self::Store => &[["protocols/store", "rumormill-store", "it"]],
        }
    }
}
