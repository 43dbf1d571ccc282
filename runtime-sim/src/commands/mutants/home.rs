//! The crates that support mutation testing, with the locations of their patches and tests.

use clap::ValueEnum;

/// A crate that has a directory of patches, each of which adds a bug.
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

    /// Returns the packages whose tests can detect the bugs, each as `[directory, package, test program]`.
    ///
    /// Unit tests are always those of the first package.
    pub(super) const fn packages(self) -> &'static [[&'static str; 3]] {
        match self {
            Self::Core => &[["core", "rumormill", "it"], ["runtime-sim", "rumormill-sim", "it"]],
            Self::Group => &[["protocols/group", "rumormill-group", "main"]],
            Self::Coord => &[["server/cell", "rumormill-coord", "it"]],
            Self::Store => &[["protocols/store", "rumormill-store", "it"]],
        }
    }
}
